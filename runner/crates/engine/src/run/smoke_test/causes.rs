//! Finds out why a cluster that has started does not serve, and whether the target file or the server has to change.

use std::collections::BTreeMap;

use whitewater_checker::internal::UNSTABLE_LEADER_CHANGES;
use whitewater_target::{ClientError, Next};

use super::SmokeTest;
use super::responses::{AFTER_START, is_redirect};
use super::results::Suspect;

/// A term this high without any leader shows that the nodes campaign in vain.
const CAMPAIGNS_IN_VAIN: u64 = 3;

/// What was observed while waiting for the first write, or for the first leader.
#[derive(Debug, Default)]
pub(super) struct Symptoms {
    /// The last error of each node. It is empty without a client.
    pub(super) errors: BTreeMap<u32, ClientError>,
    /// A successful HTTP status that does not count as an acknowledgement by default.
    pub(super) unconfirmed_status: Option<i64>,
    pub(super) has_write_template: bool,
    pub(super) reports_leader: bool,
    pub(super) leader: Option<u32>,
    pub(super) leader_changes: u64,
    pub(super) term: u64,
    /// Whether there are several nodes, and none has connected to another.
    pub(super) are_apart: bool,
}

/// Advice, by what it is about.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Cause {
    TargetFile(String),
    Server(String),
    Either(String),
}

impl SmokeTest<'_> {
    pub(super) fn symptoms(&self, errors: BTreeMap<u32, ClientError>) -> Symptoms {
        let context = self.context;
        Symptoms {
            errors,
            unconfirmed_status: context.target.unconfirmed_status(),
            has_write_template: context.target.capabilities().has_write_template,
            reports_leader: context.profile.tells.leads,
            leader: self.leader(),
            leader_changes: (context.observer.leaders_since(0).len() as u64).saturating_sub(1),
            term: self.term().unwrap_or(0),
            are_apart: self.nodes.len() > 1
                && context
                    .dial_stats
                    .as_ref()
                    .is_some_and(|it| it.pairs().is_empty() && it.undeclared().is_empty()),
        }
    }

    /// Reports a failure to start serving. A node that listens elsewhere explains everything else.
    pub(super) async fn report_no_service(
        &mut self,
        what: &str,
        seen: String,
        symptoms: &Symptoms,
    ) {
        if let Some(explanation) = self.context.cluster.explain_not_ready().await {
            let advice = "command: make every node listen on {host} and the declared ports; \
                          if the first port is not TCP, set ready = \"log REGEX\"";
            return self.facts.wrong(what, explanation, advice);
        }
        match symptoms.cause() {
            Cause::TargetFile(advice) => self.facts.wrong(what, seen, advice),
            Cause::Either(advice) => self.facts.wrong_in(Suspect::Either, what, seen, advice),
            Cause::Server(advice) => self.facts.wrong_in(Suspect::Server, what, seen, advice),
        }
    }
}

impl Symptoms {
    pub(super) fn cause(&self) -> Cause {
        let Self { errors, leader_changes, term, .. } = self;
        if let Some(status) = self.unconfirmed_status {
            return Cause::TargetFile(format!(
                "write: the server responds with {status}, which does not promise that the write has taken effect; if \
                 it has, add ok = {{ status = {status} }}"
            ));
        }
        if errors.values().any(|it| it.next == Next::GiveUp) {
            return Cause::TargetFile(format!(
                "write: check the request; if it is right, see {AFTER_START}"
            ));
        }
        if *leader_changes >= UNSTABLE_LEADER_CHANGES {
            return Cause::Server(format!(
                "the leader changed {leader_changes} times without any fault; check that its heartbeats reach every \
                 node well within the election timeout"
            ));
        }
        if self.are_apart {
            return Cause::TargetFile(
                "command: no node has connected to another; check how the nodes get their peers' addresses, such as \
                 {others.PORT}, and whether the cluster needs `join` or `setup`; for UDP, use --tier namespaces"
                    .into(),
            );
        }
        match self.leader {
            None if self.reports_leader && *term >= CAMPAIGNS_IN_VAIN && *leader_changes == 0 => {
                Cause::Either(format!(
                    "[status.…] leads: the nodes are connected and the term has risen to {term}, but none reports being \
                     leader; if `leads` and the nodes' ids are right, the server's elections do not work"
                ))
            }
            None if errors.is_empty() => Cause::Either(
                "[status.…] leads: check that it matches the leader's response, or its line in the log, and that \
                 the server flushes its output; if so, it elects no leader".into(),
            ),
            Some(leader) if errors.get(&leader).is_some_and(is_redirect) => Cause::TargetFile(format!(
                "[[errors]]: n{leader} reports being leader, but its response counts as “not the leader”; check the \
                 rules, and `leads`"
            )),
            _ => self.cause_in_requests(),
        }
    }

    fn cause_in_requests(&self) -> Cause {
        let who = match self.leader {
            Some(leader) => format!("n{leader} is the leader"),
            None => "the nodes are up".to_owned(),
        };
        // A wrong request is usually rejected. A timeout or an internal error comes from the server's own work.
        let is_accepted = |(node, error): (&u32, &ClientError)| {
            error.is_indefinite && self.leader.is_none_or(|leader| leader == *node)
        };
        match self.has_write_template {
            true if self.errors.iter().any(is_accepted) => Cause::Server(format!(
                "write: {who}, and the request was not rejected as invalid. Unless a response above is a success that the `ok` \
                 rule misses, the server does not commit writes: read its log. If it has only elections so far, remove \
                 [client.…] and give it a [status.…]"
            )),
            true => Cause::TargetFile(
                "write: check the request and the port; add an [[errors]] rule if a response is misclassified, or set \
                 `ready` if the nodes need more time"
                    .into(),
            ),
            false => Cause::TargetFile(
                "[client.…]: check the program, and that it writes its responses to stdout; if a shim has no `write`, \
                 list its operations in `only`; add an [[errors]] rule if a response is misclassified, or set `ready` if \
                 the nodes need more time"
                    .into(),
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_server_is_blamed_only_if_it_has_accepted_the_request_or_loses_its_leaders() {
        let base = |is_indefinite, next| Symptoms {
            errors: [(1, ClientError { is_indefinite, next, reason: String::new() })].into(),
            has_write_template: true,
            reports_leader: true,
            leader: Some(1),
            ..Symptoms::default()
        };
        let unknown = || base(true, Next::Elsewhere);
        for (symptoms, is_server, part) in [
            (unknown(), true, "does not commit writes"),
            (Symptoms { leader_changes: 9, ..unknown() }, true, "changed 9 times"),
            (
                Symptoms { unconfirmed_status: Some(202), ..unknown() },
                false,
                "ok = { status = 202 }",
            ),
            (Symptoms { are_apart: true, ..unknown() }, false, "no node has connected"),
            (Symptoms { leader: None, term: 47, ..unknown() }, false, "risen to 47"),
            (base(false, Next::GiveUp), false, "write: check the request"),
            (base(false, Next::NotLeading), false, "[[errors]]"),
            (base(false, Next::Elsewhere), false, "the port"),
        ] {
            let (found, advice) = match symptoms.cause() {
                Cause::Server(advice) => (true, advice),
                Cause::TargetFile(advice) | Cause::Either(advice) => (false, advice),
            };
            assert!(found == is_server && advice.contains(part), "{symptoms:?}: {advice}");
        }
    }
}
