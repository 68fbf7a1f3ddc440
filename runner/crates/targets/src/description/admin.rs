//! Parses `[admin]` and `[faults]`: the requests that change a running cluster.

use std::collections::BTreeMap;

use toml::de::DeTable;

use super::error::FileError;
use super::exchange::PROTOCOL_KEYS;
use super::keys::{Admin, AdminRequest, Fault, Members, Top};
use super::notation::Arguments;
use super::reader::{Reader, Value, optional};
use super::request::{Exchange, Extractor};
use super::status::StatusSource;
use crate::faults::{CustomFault, Rejoin};
use crate::profile::StatusFields;
use crate::template::{AllowedNames, NODE_WORDS, split_offset};

/// The name under which the `snapshot` request is listed as a custom fault.
pub(crate) const SNAPSHOT: &str = "snapshot";

/// The admin requests and custom faults of a target file.
#[derive(Clone, Debug, Default)]
pub(crate) struct AdminSection {
    /// The requests that change the members or the leader, by their keys.
    pub(crate) requests: BTreeMap<&'static str, Exchange>,
    pub(crate) members: Option<MembersSource>,
    pub(crate) rejoin: Rejoin,
    /// Whether an empty node becomes a voter without `add` and `promote`.
    pub(crate) joins_by_itself: bool,
    /// Whether the leader refuses its own removal.
    pub(crate) keeps_leader: bool,
    /// Extra arguments for every start of a node after it was wiped.
    pub(crate) rejoin_arguments: Option<Arguments>,
    /// The port that changes when a member gets a new address.
    pub(crate) readdress_port: Option<String>,
    pub(crate) faults: Vec<FaultRequests>,
}

impl AdminSection {
    /// The name under which each node's other value of that port is reserved.
    pub(crate) fn spare_port(&self) -> Option<String> {
        self.readdress_port.as_ref().map(|name| format!("{name}.spare"))
    }
}

/// How to get the cluster's members from a node.
#[derive(Clone, Debug)]
pub(crate) struct MembersSource {
    /// The request, which may be a copy of the status request, and the extractors.
    pub(crate) exchange: Exchange,
    /// Whether the status response has the members, so that a poll needs no second request.
    pub(crate) is_in_status: bool,
    /// Whether the list has uncommitted changes and no index, so that the leader's last index is used instead.
    pub(crate) infers_index: bool,
    pub(crate) is_committed: bool,
    /// Whether a node lists only its peers.
    pub(crate) omits_self: bool,
}

/// A custom fault and its requests.
#[derive(Clone, Debug)]
pub(crate) struct FaultRequests {
    pub(crate) fault: CustomFault,
    pub(crate) start: Exchange,
    pub(crate) stop: Option<Exchange>,
}

impl Reader<'_> {
    /// Parses `[admin]` and `[faults]` in the top-level table.
    pub(super) fn admin(
        &self,
        top: &DeTable<'_>,
        status: Option<&StatusSource>,
        fields: StatusFields,
    ) -> Result<AdminSection, FileError> {
        let faults =
            optional(top, &Top::FAULTS, |faults| self.entries(faults))?.into_iter().flatten();
        let faults = faults.map(|(name, fault)| self.fault(name, fault));
        let mut faults: Vec<FaultRequests> = faults.collect::<Result<_, _>>()?;
        let Some(value) = top.get(Top::ADMIN.name) else {
            return Ok(AdminSection { faults, ..AdminSection::default() });
        };
        let table = self.table(value, Admin::SECTION)?;
        let members = optional(table, &Admin::MEMBERS, |members| self.members(members, status))?;
        if let Some(request) = table.get(SNAPSHOT) {
            if faults.iter().any(|other| other.fault.name == SNAPSHOT) {
                let error = self.error(request.span(), "[faults.snapshot] has the same name");
                return Err(error.with_help("remove or rename one of them"));
            }
            let start =
                self.any_exchange(SNAPSHOT, request, AdminRequest::SECTION, &self.node_names())?;
            let fault = CustomFault { disrupts: true, ..CustomFault::new(SNAPSHOT) };
            faults.push(FaultRequests { fault, start, stop: None });
        }
        let mut requests = BTreeMap::new();
        let about_member = [
            Admin::ADD,
            Admin::PROMOTE,
            Admin::DEMOTE,
            Admin::SET_VOTERS,
            Admin::REMOVE,
            Admin::TRANSFER,
            Admin::TRANSFER_ANY,
            Admin::READDRESS,
        ];
        for name in about_member.map(|key| key.name) {
            let Some(request) = table.get(name) else { continue };
            let exchange = self.admin_request(name, request, members.is_some(), fields)?;
            requests.insert(name, exchange);
        }
        if let Some(demote) = table.get("demote").filter(|_| !table.contains_key("promote")) {
            let error = self.error(demote.span(), "`demote` needs `promote`");
            return Err(error.with_help("add the request that makes a learner a voter again"));
        }
        if let Some(request) = requests.get(Admin::SET_VOTERS.name) {
            self.check_set_voters(request, table.contains_key(Admin::DEMOTE.name))?;
        }
        let (rejoin, joins_by_itself) = self.value(table, &Admin::REJOIN)?;
        let arguments = |arguments| self.arguments(arguments, &self.node_names());
        // A list without the leader cannot show its removal.
        let omits_self = members.as_ref().is_some_and(|it| it.omits_self);
        Ok(AdminSection {
            requests,
            members,
            readdress_port: self.readdress_port(table)?,
            keeps_leader: !self.value(table, &Admin::REMOVES_LEADER)? || omits_self,
            joins_by_itself,
            rejoin,
            rejoin_arguments: optional(table, &Admin::REJOIN_ARGUMENTS, arguments)?,
            faults,
        })
    }

    fn check_set_voters(&self, request: &Exchange, demotes: bool) -> Result<(), FileError> {
        let (message, help) = if !demotes {
            ("needs `demote`", "add the request that makes one voter a learner")
        } else if request.uses_member() {
            ("is not about one member", "replace `{member.X}` and `{member_id}` by `{voters.X}`")
        } else if !request.needs_members() {
            ("does not name the voters", "add a list such as `{voters.id}`")
        } else {
            return Ok(());
        };
        Err(self.error(request.span.clone(), format!("`set_voters` {message}")).with_help(help))
    }

    fn readdress_port(&self, admin: &DeTable<'_>) -> Result<Option<String>, FileError> {
        let value = match (admin.get(Admin::READDRESS.name), admin.get(Admin::READDRESS_PORT.name))
        {
            (None, None) => return Ok(None),
            (Some(_), Some(port)) => port,
            (Some(request), None) => {
                let error = self.error(request.span(), "`readdress` needs `readdress_port`");
                return Err(error.with_help("name the port at which peers reach a node"));
            }
            (None, Some(port)) => {
                let error = self.error(port.span(), "`readdress_port` needs `readdress`");
                return Err(error.with_help("add the request that gives a member a new address"));
            }
        };
        let name = self.string(value, "the name of a port")?;
        let is_derived = |it: &String| {
            split_offset(it).is_some_and(|it| it.0 == name || name.contains(['+', '-']))
        };
        if !self.ports.iter().skip(1).any(|it| it == name) || self.ports.iter().any(is_derived) {
            let error = self.error(value.span(), format!("the port `{name}` cannot change"));
            return Err(error.with_help(
                "name one of `ports` other than the first, which clients use; it must not have or be a derived port",
            ));
        }
        Ok(Some(name.to_owned()))
    }

    /// Parses a request about a member, and checks that a run can observe its effect.
    fn admin_request(
        &self,
        name: &str,
        value: &Value<'_>,
        has_members: bool,
        fields: StatusFields,
    ) -> Result<Exchange, FileError> {
        let words = [&NODE_WORDS[..], &["member_id"]].concat();
        let known = AllowedNames { words: &words, member: true, ..self.node_names() };
        let exchange = self.any_exchange(name, value, AdminRequest::SECTION, &known)?;
        let (message, help) = if !fields.leads {
            (
                "needs a status that reports the leader",
                "add [status.http] or another status source, with `leads`",
            )
        } else if !has_members && (!name.starts_with("transfer") || exchange.needs_members()) {
            ("needs the cluster's members", "add [admin.members], which says how to list them")
        } else {
            return Ok(exchange);
        };
        Err(self.error(exchange.span, format!("`{name}` {message}")).with_help(help))
    }

    fn members(
        &self,
        value: &Value<'_>,
        status: Option<&StatusSource>,
    ) -> Result<MembersSource, FileError> {
        let table = self.table(value, Members::SECTION)?;
        let known = self.node_names();
        let is_in_status = !PROTOCOL_KEYS.iter().any(|key| table.contains_key(*key));
        let status = status.and_then(StatusSource::request);
        let exchange = if is_in_status {
            let is_json = status.is_none_or(|status| status.request.answers_json());
            let extractors = self.extractors(table, Members::SECTION, is_json, &known)?;
            let Some(status) = status else {
                let message =
                    "[admin.members] has no request, and there is no status response to read";
                let error = self.error(value.span(), message);
                return Err(
                    error.with_help("add get = \"/members\", or post, call, run, resp or shim")
                );
            };
            Exchange { extractors, ..status.clone() }
        } else {
            self.any_exchange("[admin.members]", value, Members::SECTION, &known)?
        };
        self.required(table, &Members::VOTERS, value.span())?;
        let is_text = matches!(exchange.extractors["voters"], Extractor::Pattern(_));
        if let Some(key) = ["node", "id", "learner"].iter().find_map(|key| table.get(*key))
            && is_text
        {
            let error = self.error(key.span(), "this key works only with a JSON response");
            return Err(error.with_help("use the groups (?<node>…) and (?<id>…) in `voters`"));
        }
        let is_committed = self.value(table, &Members::COMMITTED)?;
        let reports = |field| status.is_some_and(|status| status.extractors.contains_key(field));
        let infers_index = !is_committed && !table.contains_key("index");
        if !(is_committed || reports("commit") && (!infers_index || reports("last_index"))) {
            let message = "[admin.members] does not say when a membership is committed";
            return Err(self.error(value.span(), message).with_help(
                "add `commit` to the status, with `last_index` there or the membership's `index` here; or add \
                 committed = true if the server lists only committed members",
            ));
        }
        let mut exchange = exchange;
        if is_committed {
            exchange.extractors.remove("index");
        }
        let omits_self = self.value(table, &Members::OMITS_SELF)?;
        Ok(MembersSource { exchange, is_in_status, infers_index, is_committed, omits_self })
    }

    fn fault(
        &self,
        name: &toml::Spanned<toml::de::DeString<'_>>,
        value: &Value<'_>,
    ) -> Result<FaultRequests, FileError> {
        let span = name.span();
        let name = &**name.get_ref();
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_".contains(c);
        if name.is_empty() || name.len() > 40 || !name.chars().all(is_allowed) {
            let message = "invalid fault name: use up to 40 letters, digits, - and _";
            return Err(self.error(span, message));
        }
        let table = self.table(value, Fault::SECTION)?;
        let request =
            |request| self.any_exchange(name, request, AdminRequest::SECTION, &self.node_names());
        let stop = optional(table, &Fault::STOP, request)?;
        let may_exit = self.value(table, &Fault::MAY_EXIT)?;
        let fault = CustomFault {
            nodes: self.value(table, &Fault::NODES)?,
            has_stop: stop.is_some(),
            may_exit,
            disrupts: self.value(table, &Fault::DISRUPTS)? || may_exit,
            ..CustomFault::new(name)
        };
        Ok(FaultRequests {
            fault,
            start: request(self.required(table, &Fault::START, span)?)?,
            stop,
        })
    }
}
