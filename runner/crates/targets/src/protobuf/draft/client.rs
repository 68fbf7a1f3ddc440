//! Chooses a method for each operation, and writes `[client.grpc]` with its `[[errors]]`.

use prost_reflect::{MessageDescriptor, MethodDescriptor};

use super::errors;
use super::fields::Nouns;
use super::operation::Operation;
use super::request::{self, Evidence, Request};
use super::response::{self, Response};
use super::words::{Names, has};
use crate::protobuf::names::short_name;

/// Words in the names of the methods with which nodes talk to each other.
const PEER_METHODS: Names =
    "vote votes prevote entries appendentry appendlog snapshot heartbeat timeoutnow";

/// A large API has too many pairs of methods to try them all.
const NOUNS_MAX: usize = 20;

struct Call {
    operation: Operation,
    method: MethodDescriptor,
    request: Request,
    response: Response,
}

impl Call {
    /// Without `reads_value`, the response is only tested for success.
    fn keys(&self, reads_value: bool) -> String {
        let rules = self.response.keys.iter().filter(|it| reads_value || it.starts_with("ok ="));
        let rules = String::from_iter(rules.map(|it| format!(", {it}")));
        format!("call = \"{}\", body = {}{rules}", short_name(&self.method), self.request.body)
    }
}

pub(super) fn draft(all: &[MethodDescriptor]) -> String {
    let named =
        |operation: Operation| all.iter().filter(move |it| has(it.name(), operation.verbs()));
    let own = named(Operation::Read)
        .flat_map(|read| named(Operation::Write).filter_map(|write| Nouns::shared_by(read, write)));
    let mut nouns = [Nouns::usual()].into_iter().chain(own.take(NOUNS_MAX));
    let Some(calls) = nouns.find_map(|it| choose_service(all, &it)) else {
        return unknown_client(all);
    };
    let (read, write) = (&calls[0], &calls[1]);
    let mut text = "\n[client.grpc]".to_owned();
    let mut rules = Vec::new();
    for call in &calls {
        text += "\n";
        let guesses = call.request.guesses.iter().chain(&call.response.guesses);
        // If a write reports a timeout with `success = false`, a cas does too, and that looks like a mismatch.
        if call.operation == Operation::Cas
            && call.response.has_only_flag
            && write.response.has_only_flag
        {
            text += "# GUESS: a cas that times out looks like one that found another value. If not, enable this line.\n# ";
        } else {
            text.extend(guesses.map(|it| format!("# GUESS: {it}.\n")));
            rules.extend(call.response.errors.iter().cloned());
        }
        let version = read.response.version.as_ref().filter(|_| call.request.needs_version);
        // A cas compares the value that it has read. A write needs only the version.
        let first = read.keys(call.operation == Operation::Cas);
        let before =
            version.map(|it| format!(", before = {{ {first}, capture = {{ version = {it} }} }}"));
        text += &format!(
            "{} = {{ {}{} }}\n",
            call.operation.name(),
            call.keys(true),
            before.unwrap_or_default()
        );
    }
    let unused =
        all.iter().filter(|it| !is_for_peers(it) && calls.iter().all(|call| call.method != **it));
    let unused = Vec::from_iter(unused.map(short_name)).join(", ");
    if !unused.is_empty() {
        text += &format!("\n# Other methods: {unused}.\n");
    }
    text + &errors::to_toml(rules)
}

/// Different services may belong to different programs, so one that has both a read and a write gets all requests.
fn choose_service(all: &[MethodDescriptor], nouns: &Nouns) -> Option<Vec<Call>> {
    let services = all.chunk_by(|a, b| a.parent_service() == b.parent_service());
    let complete =
        services.filter_map(|it| Some((choose_methods(it, nouns)?, it.iter().any(is_for_peers))));
    // A service with Raft's own methods certainly belongs to a node. `rev` makes the first of equals win.
    let best = complete.rev().max_by_key(|(calls, is_node)| {
        (matches!(calls[0].request.evidence, Evidence::Name(_)), *is_node, calls.len())
    });
    best.map(|it| it.0).or_else(|| choose_methods(all, nouns))
}

/// Returns a read and then the other calls, or `None` if they are not enough for a workload.
fn choose_methods(methods: &[MethodDescriptor], nouns: &Nouns) -> Option<Vec<Call>> {
    let choose = |operation, has_version| {
        let calls = methods.iter().filter(|it| !is_for_peers(it)).filter_map(|method| {
            let request = request::draft(method, operation, has_version, nouns)?;
            let is_conditional = request.needs_version || operation == Operation::Cas;
            let response = response::draft(&method.output(), operation, is_conditional, nouns)?;
            Some(Call { operation, method: method.clone(), request, response })
        });
        // Next to a `LinearizableGet`, a plain `Get` may be stale.
        calls.min_by_key(|it| {
            (!has(it.method.name(), "linearizable strong consistent"), it.request.evidence)
        })
    };
    let mut calls = vec![choose(Operation::Read, false)?];
    let has_version = calls[0].response.version.is_some();
    calls.extend(Operation::ALL[1..].iter().filter_map(|it| choose(*it, has_version)));
    calls
        .iter()
        .any(|it| matches!(it.operation, Operation::Write | Operation::Append))
        .then_some(calls)
}

fn is_for_peers(method: &MethodDescriptor) -> bool {
    has(method.name(), PEER_METHODS)
}

/// For an API whose names do not show a read and a write.
fn unknown_client(all: &[MethodDescriptor]) -> String {
    let fields = |message: MessageDescriptor| {
        Vec::from_iter(message.fields().map(|it| it.name().to_owned())).join(", ")
    };
    let others = all.iter().filter(|it| !is_for_peers(it)).map(|it| {
        format!(
            "#   {}({}) returns ({})\n",
            short_name(it),
            fields(it.input()),
            fields(it.output())
        )
    });
    match String::from_iter(others).as_str() {
        "" => "\n# The API has no method for clients, so only elections can be tested. That needs a status.\n".into(),
        others => format!(
            "\n# CHANGE: no method looks like a read and a write. Without a client, only elections are tested. The API has:\n\
             {others}# [client.grpc]\n\
             # read = {{ call = \"Service/Method\", body = {{ command = \"get\", arguments = [\"{{key}}\"] }}, value = \"/value\" }}\n\
             # write = {{ call = \"Service/Method\", body = {{ command = \"set\", arguments = [\"{{key}}\", \"{{value}}\"] }}, ok = {{ path = \"/success\" }} }}\n"
        ),
    }
}
