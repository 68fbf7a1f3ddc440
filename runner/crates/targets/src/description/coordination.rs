//! Parses `[watch]` and `[lease]`. They define HTTP requests, or only settings if a shim or etcd's client sends the requests.

use std::collections::BTreeMap;
use std::time::Duration;

use toml::de::DeTable;
use whitewater_checker::internal::coordination::{LEASE, WATCH};

use super::client::ClientSection;
use super::error::FileError;
use super::keys::{self, CoordinationRequest, KeySpec, Lease, Reading, Top, Watch, WatchRequest};
use super::notation::{TIME, time};
use super::reader::{Reader, Value, optional};
use super::request::{Before, Capture, Extractor};
use crate::coordination::{Support, WatchSupport};

#[derive(Clone, Debug, Default)]
pub(crate) struct CoordinationSection {
    pub(crate) support: Support,
    /// The requests of both sections by their key, with what each captures.
    pub(crate) requests: BTreeMap<&'static str, Before>,
    pub(crate) response: WatchResponse,
}

/// How to read the response to a watch.
#[derive(Clone, Debug, Default)]
pub(crate) struct WatchResponse {
    /// The response stays open, and each of its lines is a message.
    pub(crate) is_streamed: bool,
    /// Where a message has `events`, `progress` and `oldest`, and where an event has `key`, `value` and `revision`.
    pub(crate) fields: BTreeMap<&'static str, Capture>,
    /// `deleted` applies to an event. `absent`, `compacted`, `ignored` and `ended` apply to a message.
    pub(crate) rules: BTreeMap<&'static str, Extractor>,
}

struct RequestSpec {
    key: KeySpec,
    is_required: bool,
    /// The request must use one placeholder of each group.
    needs: &'static [&'static [&'static str]],
    may_use: &'static [&'static str],
    captures: &'static str,
}

const TTL: &[&str] = &["ttl_ms", "ttl_s"];
const KEY: RequestSpec = RequestSpec {
    key: Watch::KEY.spec(),
    is_required: true,
    needs: &[&["key"], &["from", "after"]],
    may_use: &["wait_ms"],
    captures: "",
};
const WATCH_REQUESTS: [RequestSpec; 5] = [
    RequestSpec {
        key: Watch::PUT.spec(),
        is_required: true,
        needs: &[&["key"], &["value"]],
        may_use: &[],
        captures: "revision",
    },
    RequestSpec {
        key: Watch::DELETE.spec(),
        is_required: false,
        needs: &[&["key"]],
        may_use: &[],
        captures: "revision",
    },
    RequestSpec {
        key: Watch::COMPACT.spec(),
        is_required: false,
        needs: &[&["revision"]],
        may_use: &[],
        captures: "",
    },
    KEY,
    RequestSpec {
        key: Watch::PREFIX.spec(),
        is_required: false,
        may_use: &["wait_ms", "range_end"],
        ..KEY
    },
];
const RENEW: RequestSpec = RequestSpec {
    key: Lease::RENEW.spec(),
    is_required: true,
    needs: &[&["lease_id", "holder"]],
    may_use: &["key", "ttl_ms", "ttl_s"],
    captures: "granted_ms granted_s",
};
const LEASE_REQUESTS: [RequestSpec; 3] = [
    RequestSpec {
        key: Lease::ACQUIRE.spec(),
        is_required: true,
        needs: &[&["key"], TTL],
        may_use: &["holder"],
        captures: "lease_id token granted_ms granted_s",
    },
    RENEW,
    RequestSpec { key: Lease::RELEASE.spec(), captures: "", ..RENEW },
];

/// Reads a time to live from a response: a number of `unit`s, or a time with its own unit, such as Consul's `15s`.
pub(crate) fn granted_ttl(text: &str, unit: &str) -> Option<Duration> {
    time(text).or_else(|| time(&format!("{text}{unit}")))?.ok()
}

fn captures(request: &Before, name: &str) -> bool {
    request
        .exchange
        .before
        .iter()
        .flat_map(|it| &it.captures)
        .chain(&request.captures)
        .any(|it| it.0 == name)
}

impl Reader<'_> {
    pub(super) fn coordination(
        &self,
        top: &DeTable<'_>,
        client: Option<&ClientSection>,
    ) -> Result<CoordinationSection, FileError> {
        let has =
            |name| client.is_some_and(|it| matches!(it, ClientSection::Etcd(..)) || it.has(name));
        let watches = has(WATCH).then(|| WatchSupport {
            every_change: true,
            prefixes: has("watch_prefix"),
            deletes: has("delete"),
            compaction: has("compact"),
            streamed: matches!(client, Some(ClientSection::Etcd(..))),
            batches: matches!(client, Some(ClientSection::Shim { .. })),
        });
        let support = Support {
            watches,
            lease_ttl_ms: has(LEASE).then_some(self.default_ttl_ms()?),
            lock_delay_ms: None,
        };
        if let Some(name) =
            ["watch_prefix", "compact"].into_iter().find(|it| has(it) && watches.is_none())
        {
            return Err(self
                .error(
                    self.header(&top["client"]),
                    format!("the operation `{name}` is only used with watches"),
                )
                .with_help("list `watch` too, or remove it"));
        }
        let mut section = CoordinationSection { support, ..CoordinationSection::default() };
        let http = top.get("client").and_then(|it| it.get_ref().get("http")?.get_ref().as_table());
        let headers = http.map_or(Ok(self.headers.clone()), |it| {
            self.headers(it, &self.request_names(&["here"]))
        })?;
        let reader = Reader { headers, ..self.clone() };
        optional(top, &Top::WATCH, |it| reader.watch_section(it, &mut section))?;
        optional(top, &Top::LEASE, |it| reader.lease_section(it, &mut section))?;
        Ok(section)
    }

    fn watch_section(
        &self,
        value: &Value<'_>,
        section: &mut CoordinationSection,
    ) -> Result<(), FileError> {
        let table = self.table(value, Watch::SECTION)?;
        let every_change = self.get(table, &Watch::DELIVERS)?;
        if let Some((own, every_change)) =
            section.support.watches.as_mut().zip(every_change).filter(|_| table.len() == 1)
        {
            own.every_change = every_change;
            return Ok(());
        }
        let every_change = every_change.unwrap_or(true);
        section.response =
            optional(table, &Watch::RESPONSE, |it| self.watch_response(it, every_change))?
                .unwrap_or_default();
        self.add_requests(value, &WATCH_REQUESTS, section)?;
        self.required(table, &Watch::DELIVERS, value.span())?;
        self.required(table, &Watch::RESPONSE, value.span())?;
        // Without its revision, a delete that all watchers miss would go unnoticed.
        for name in ["put", "delete"].into_iter().filter(|it| every_change || *it == "put") {
            if let Some(write) = section.requests.get(name).filter(|it| !captures(it, "revision")) {
                let error = self.error(
                    write.exchange.span.clone(),
                    format!("`{name}` does not capture its revision"),
                );
                return Err(error.with_help("add capture = { revision = \"/pointer/to/it\" }"));
            }
        }
        let [prefixes, deletes, compaction] =
            ["prefix", "delete", "compact"].map(|it| table.contains_key(it));
        section.support.watches = Some(WatchSupport {
            every_change,
            prefixes,
            deletes,
            compaction,
            streamed: section.response.is_streamed,
            batches: false,
        });
        Ok(())
    }

    fn watch_response(
        &self,
        value: &Value<'_>,
        every_change: bool,
    ) -> Result<WatchResponse, FileError> {
        use keys::WatchResponse as Keys;
        let table = self.table(value, Keys::SECTION)?;
        let known = self.request_names(&[]);
        let is_streamed = self.value(table, &Keys::STREAMED)?;
        let mut response = WatchResponse { is_streamed, ..WatchResponse::default() };
        for key in &[Keys::EVENTS, Keys::PROGRESS, Keys::OLDEST] {
            let field = optional(table, key, |it| self.capture(it, true, &known))?;
            response.fields.extend(field.map(|it| (key.name, it)));
        }
        for key in &[Keys::DELETED, Keys::ABSENT, Keys::COMPACTED, Keys::IGNORED, Keys::ENDED] {
            let rule = optional(table, key, |it| self.rule(it, &known))?;
            response.rules.extend(rule.map(|it| (key.name, Extractor::Rule(it.into()))));
        }
        for key in &[Keys::KEY, Keys::VALUE, Keys::REVISION] {
            let field = self.required(table, key, value.span())?;
            let field = self.extractor((key.name, Reading::ValueField), field, true, &known)?;
            response.fields.insert(key.name, Capture::Body(field));
        }
        if !every_change && !table.contains_key("progress") {
            let error = self.error(
                value.span(),
                "a watch that delivers the latest state needs the revision of that state",
            );
            return Err(error.with_help(
                "add progress = \"/pointer/to/it\", or progress = { header = \"X-Index\" }",
            ));
        }
        Ok(response)
    }

    fn default_ttl_ms(&self) -> Result<u32, FileError> {
        Ok(self.value(None, &Lease::TTL)?.as_millis() as u32)
    }

    fn lease_section(
        &self,
        value: &Value<'_>,
        section: &mut CoordinationSection,
    ) -> Result<(), FileError> {
        let table = self.table(value, Lease::SECTION)?;
        let ttl_ms =
            optional(table, &Lease::TTL, |it| match self.parsed(it, TIME, time)?.as_millis() {
                ms @ 100..=60_000 => Ok(ms as u32),
                _ => Err(self.error(it.span(), "`ttl` must be between 100ms and 60s")),
            })?;
        section.support.lock_delay_ms = optional(table, &Lease::LOCK_DELAY, |it| {
            match self.parsed(it, TIME, time)?.as_millis() {
                ms @ ..=60_000 => Ok(ms as u32),
                _ => Err(self.error(it.span(), "`lock_delay` must be at most 60s")),
            }
        })?;
        let is_native = section
            .support
            .lease_ttl_ms
            .replace(ttl_ms.unwrap_or(self.default_ttl_ms()?))
            .is_some();
        if is_native && table.len() == ttl_ms.iter().chain(&section.support.lock_delay_ms).count() {
            return Ok(());
        }
        self.add_requests(value, &LEASE_REQUESTS, section)?;
        for name in ["acquire", "renew", "release"] {
            let exchange = &section.requests[name].exchange;
            let (message, help) = if exchange.uses("lease_id")
                && !captures(&section.requests["acquire"], "lease_id")
            {
                (
                    "uses {lease_id}, which `acquire` does not capture",
                    "add capture = { lease_id = \"/pointer/to/it\" } to `acquire` or to its `before`",
                )
            } else if name != "release" && !exchange.extractors.contains_key("refused") {
                (
                    "cannot recognize a lock that is held or a lease that has expired",
                    "add a rule such as refused = { status = 409 }",
                )
            } else {
                continue;
            };
            return Err(self
                .error(exchange.span.clone(), format!("`{name}` {message}"))
                .with_help(help));
        }
        Ok(())
    }

    fn add_requests(
        &self,
        parent: &Value<'_>,
        specs: &[RequestSpec],
        section: &mut CoordinationSection,
    ) -> Result<(), FileError> {
        let table = self.entries(parent)?;
        for (spec, value) in specs.iter().filter_map(|it| Some((it, table.get(it.key.name)?))) {
            let words = [&spec.needs.concat(), spec.may_use, &["here"]].concat();
            let known = self.request_names(&words);
            let keys = if spec.needs == KEY.needs {
                WatchRequest::SECTION
            } else {
                CoordinationRequest::SECTION
            };
            let exchange =
                self.exchange((spec.key.name, value.span()), value, None, keys, &known)?;
            if let Some(unused) =
                spec.needs.iter().find(|group| !group.iter().any(|it| exchange.uses(it)))
            {
                let message = format!(
                    "`{}` does not use the placeholder {{{}}}",
                    spec.key.name,
                    unused.join("} or {")
                );
                return Err(self
                    .error(exchange.span, message)
                    .with_help("add it to the path or the body"));
            }
            let own = value.get_ref().as_table();
            optional(own, &CoordinationRequest::CAPTURE, |it| match spec.captures {
                "" => Err(self.error(
                    it.span(),
                    format!("`{}` has nothing to capture; remove `capture`", spec.key.name),
                )),
                names => self.has_only(self.entries(it)?, &Vec::from_iter(names.split(' '))),
            })?;
            section.requests.insert(
                spec.key.name,
                Before { exchange, captures: self.captures(own, true, &known, |_| false)? },
            );
        }
        specs
            .iter()
            .filter(|it| it.is_required)
            .try_for_each(|it| self.required(table, &it.key, parent.span()).map(drop))
    }
}
