//! Parses what a cluster needs besides its nodes: setup steps, `[services]` and `[tls]`.

use std::collections::BTreeMap;
use std::sync::Arc;

use toml::de::{DeTable, DeValue};

use super::error::FileError;
use super::keys::{self, AdminBefore, Top};
use super::notation::Arguments;
use super::reader::{Reader, Value, optional};
use super::request::Before;
use crate::node::SetupStep;
use crate::template::{AllowedNames, CAPTURED, CLUSTER_DIR, INCARNATION, is_identifier};
use crate::tls::Tls;

/// The words that already have a meaning before the dot of a placeholder.
const PREFIXES: [&str; 8] =
    ["first", "all", "others", "members", "member", "voters", "env", CAPTURED];

type Steps<T> = BTreeMap<SetupStep, Vec<T>>;

/// A process that all nodes share.
#[derive(Clone, Debug)]
pub(crate) struct ServiceSection {
    pub(crate) name: String,
    pub(crate) command: Arguments,
    /// Whether the command is given the service's port.
    pub(crate) listens: bool,
}

/// The name of a service's port, both as a placeholder and among the reserved ports.
pub(crate) fn service_port(service: &str) -> String {
    format!("{service}.port")
}

/// The requests of a setup step, or `None` if it only has plain commands.
pub(super) fn requests_in<'v, 't>(step: &'v Value<'t>) -> Option<&'v [Value<'t>]> {
    let all = match step.get_ref() {
        DeValue::Array(all) => &all[..],
        _ => std::slice::from_ref(step),
    };
    all.iter().any(|it| it.get_ref().is_table()).then_some(all)
}

impl Reader<'_> {
    /// Declares the variables that have a value before any node starts.
    pub(super) fn declare_cluster_variables(&mut self, top: &DeTable<'_>) -> Result<(), FileError> {
        self.variables.declare(CLUSTER_DIR.to_owned());
        // A port or a list of an existing file may have this name.
        if !self.ports.iter().chain(&self.lists).any(|it| it == INCARNATION) {
            self.variables.declare(INCARNATION.to_owned());
            self.variables.set(INCARNATION, 1.to_string());
        }
        for (name, _) in optional(top, &Top::SERVICES, |it| self.entries(it))?.into_iter().flatten()
        {
            if !is_identifier(name.get_ref()) || PREFIXES.contains(&&**name.get_ref()) {
                let error = self.error(name.span(), format!("`{name}` cannot name a service"));
                return Err(error.with_help(
                    "use letters, digits and _, and a word that no placeholder starts with",
                ));
            }
            self.variables.declare(service_port(name.get_ref()));
        }
        Ok(())
    }

    /// A reader for requests, which can use captured values and get the file's headers and TLS settings.
    pub(super) fn for_requests(&self, top: &DeTable<'_>) -> Result<Self, FileError> {
        let mut reader = self.clone();
        let steps = SetupStep::ALL.iter().filter_map(|step| requests_in(top.get(step.key())?));
        let captures =
            steps.flatten().filter_map(|it| it.get_ref().get("capture")?.get_ref().as_table());
        captures
            .flatten()
            .for_each(|(name, _)| reader.variables.declare(format!("{CAPTURED}.{name}")));
        if top.contains_key("headers") {
            reader.headers = reader.headers(top, &self.request_names(&["here"]))?;
        }
        reader.tls = optional(top, &Top::TLS, |tls| self.tls(tls))?.map(Arc::new);
        #[cfg(feature = "grpc")]
        {
            reader.api = Arc::new(self.grpc_api(top)?);
        }
        Ok(reader)
    }

    /// Parses the steps that are plain commands, and those that are requests.
    pub(super) fn setup_steps(
        &self,
        top: &DeTable<'_>,
    ) -> Result<(Steps<Arguments>, Steps<Before>), FileError> {
        let (mut commands, mut requests) = (Steps::new(), Steps::new());
        for step in SetupStep::ALL {
            let Some(value) = top.get(step.key()) else { continue };
            if let Some(all) = requests_in(value) {
                let all = all.iter().map(|it| self.setup_request(step, it));
                requests.insert(step, all.collect::<Result<_, _>>()?);
            } else {
                commands.insert(step, self.commands(value, &self.node_names())?);
            }
        }
        Ok((commands, requests))
    }

    fn setup_request(&self, step: SetupStep, value: &Value<'_>) -> Result<Before, FileError> {
        let known = self.node_names();
        let table = value.get_ref().as_table();
        let is_json = table.is_some_and(|it| !it.contains_key("run") && !it.contains_key("resp"));
        let captures = self.captures(table, is_json, &known, |_| false)?;
        let exchange = self.any_exchange(step.key(), value, AdminBefore::SECTION, &known)?;
        Ok(Before { exchange, captures })
    }

    pub(super) fn services(&self, top: &DeTable<'_>) -> Result<Vec<ServiceSection>, FileError> {
        let mut services = Vec::new();
        for (name, command) in
            optional(top, &Top::SERVICES, |it| self.entries(it))?.into_iter().flatten()
        {
            let command = self.arguments(command, &self.node_names())?;
            let port = format!("{{{}}}", service_port(name.get_ref()));
            let listens =
                command.words.iter().any(|word| word.unset_variables().any(|it| it == port));
            services.push(ServiceSection { name: name.to_string(), command, listens });
        }
        Ok(services)
    }

    fn tls(&self, value: &Value<'_>) -> Result<Tls, FileError> {
        let table = self.table(value, keys::Tls::SECTION)?;
        if !cfg!(feature = "tls") {
            return Err(self.error(value.span(), crate::missing_feature("[tls]", "tls")));
        }
        let known = AllowedNames { words: &["here", CLUSTER_DIR], ..AllowedNames::NONE };
        let path = |key| self.text(self.required(table, key, value.span())?, &known);
        let has_identity = table.contains_key("certificate") || table.contains_key("key");
        let ports = optional(table, &keys::Tls::PORTS, |all| self.list(all, |it| self.port(it)))?;
        Ok(Tls {
            ca: path(&keys::Tls::CA)?,
            identity: if has_identity {
                Some([path(&keys::Tls::CERTIFICATE)?, path(&keys::Tls::KEY)?])
            } else {
                None
            },
            server_name: self.value(table, &keys::Tls::SERVER_NAME)?,
            ports: ports.unwrap_or_else(|| self.ports[..1].to_vec()),
            state: Default::default(),
        })
    }
}
