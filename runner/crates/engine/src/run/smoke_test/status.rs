//! Smoke-tests the status source: the leader, the terms, the election time and the state hashes.

use std::time::Duration;

use tokio::time::Instant;
use whitewater_checker::internal::{ProbeRequest, SourceProblem};
use whitewater_processes::monotonic_ns;
use whitewater_schedule::cluster::{ClusterView, node_name};

use super::SmokeTest;

/// Enough for two requests for the member list to time out.
const MEMBERS_WITHIN: Duration = Duration::from_secs(11);

impl SmokeTest<'_> {
    pub(super) async fn report_status(&mut self) {
        let fields = self.context.profile.tells;
        if self.context.router.is_some() && !fields.any() {
            return self.facts.good(
                "status",
                "none, so faults hit random nodes and leaders and terms are not checked; add \
                 [status.wire] to read them from the messages",
            );
        }
        if !fields.any() {
            self.facts.limited(
                "status",
                "not defined, so faults hit random nodes and leaders and terms are not checked",
                "[status.…]: add [status.http], [status.grpc], [status.command], [status.log] or [status.resp]",
            );
            return;
        }
        self.await_leader().await;
        let view = self.context.observer.view();
        if view.answers.is_empty()
            && !fields.in_log
            && let Some(error) = self.context.observer.status_error(self.nodes[0]).await
        {
            let advice = "[status.…]: check the request, and each path against this response";
            return self.facts.wrong(
                "status",
                format!("no node reported a status: {error}"),
                advice,
            );
        }
        let now_ns = monotonic_ns();
        let reported = self.nodes.iter().map(|node| match view.answers.get(node) {
            None => format!("n{node} reported no status"),
            Some((_, status)) => match fields.term {
                true => format!("n{node} {} in term {}", status.role, status.term),
                false => format!("n{node} {}", status.role),
            },
        });
        let reported: Vec<String> = reported.collect();
        let by = match fields.source {
            "" => String::new(),
            source => format!(", from [status.{source}]"),
        };
        let reported = reported.join(", ") + &by;
        match (fields.leads, view.leader(now_ns)) {
            (false, _) => self.facts.limited(
                "leader",
                format!("{reported}; the status does not identify the leader"),
                "[status.…]: add `leads`, so that faults can be aimed at the leader",
            ),
            (true, Some((leader, _))) => {
                self.facts.good("leader", format!("{reported}; the leader is n{leader}"));
                self.report_role_lines();
                self.report_followers().await;
                self.report_candidates().await;
                self.report_members().await;
            }
            (true, None) => self.facts.wrong(
                "leader",
                format!(
                    "{reported}; no node reports being the leader, although writes are acknowledged"
                ),
                "[status.…] leads: check that it matches the leader's response",
            ),
        }
    }

    /// Tests that `campaigns` does not match a follower, which would make it seem to campaign as a learner too.
    async fn report_candidates(&mut self) {
        let candidate = |it: &Self| {
            let mut answers = it.context.observer.view().answers.into_iter();
            answers.find(|(_, (_, status))| status.role == "candidate").map(|it| it.0)
        };
        self.wait("all elections to end", self.elections(), |it| candidate(it).is_none()).await;
        if let Some(node) = candidate(self).filter(|_| self.facts.passed()) {
            self.facts.wrong(
                "followers",
                format!("n{node} reports being a candidate, although the cluster has a leader"),
                "[status.…] campaigns: check that it does not match a follower's response",
            );
        }
    }

    /// Tests that the leader lists its members, if the target file has `[admin.members]`.
    async fn report_members(&mut self) {
        if !self.context.target.capabilities().has_members_request {
            return;
        }
        let voters = |it: &Self| {
            let (_, status) = it.context.observer.view().answers.remove(&it.leader()?)?;
            Some(status.members.voters_words()).filter(|voters| !voters.is_empty())
        };
        self.wait("the member list", MEMBERS_WITHIN, |it| voters(it).is_some()).await;
        if let Some(voters) = voters(self) {
            return self.facts.good("members", format!("the voters are {voters}"));
        }
        let error = |(_, problem)| match problem {
            SourceProblem::FailedRequest { request: ProbeRequest::Members, error } => Some(error),
            _ => None,
        };
        let error = self.context.target.source_problems(false).into_iter().find_map(error);
        self.facts.wrong(
            "members",
            error.unwrap_or_else(|| "the leader did not list any".to_owned()),
            "[admin.members]: check the request and `voters`; the response must arrive within 5 s",
        );
    }

    /// Shows which log line set each node's role, if the status comes from the logs.
    fn report_role_lines(&mut self) {
        let Some(logs) = self.context.target.log_observer() else { return };
        for node in &self.nodes {
            if let Some(line) = logs.role_line(*node) {
                self.facts.good(format!("role of n{node}"), format!("set by the line: {line}"));
            }
        }
    }

    /// Measures the time to elect a new leader after a fault, and compares it with `[times]
    /// election`. Returns whether there is one.
    pub(super) async fn report_election(&mut self, old: u32, fault: &str, start: Instant) -> bool {
        let other = |it: &Self| it.leader().filter(|leader| *leader != old);
        self.wait("a new leader", self.patience(), |it| other(it).is_some()).await;
        let Some(leader) = other(self) else { return false };
        let took = start.elapsed();
        let configured = self.context.profile.manner.election;
        let what = format!("a new leader after {fault}");
        let seen = format!("n{leader}, after {} ms", took.as_millis());
        match is_far_off(configured, took) {
            false => self.facts.good(what, seen),
            true => self.facts.limited(
                what,
                format!("{seen}, but `[times] election` is {} ms", configured.as_millis()),
                format!(
                    "[times]: set election = \"{}\", because timeouts are derived from it",
                    written(took)
                ),
            ),
        }
        true
    }

    /// Tests that all nodes report the same state hash, if the target file has `[state.*]`.
    pub(super) async fn report_states(&mut self) {
        if !self.context.target.capabilities().has_state_request {
            return;
        }
        let states = self.context.observer.states(&self.nodes).await;
        let summary =
            states.iter().map(|(node, state)| format!("n{node} {} at {}", state.hash, state.at));
        let summary = summary.collect::<Vec<_>>().join(", ");
        let mut indexes = states.values().map(|state| state.at);
        let first = indexes.next();
        let is_same_index = indexes.all(|at| Some(at) == first);
        let is_same = states.values().zip(states.values().skip(1)).all(|(one, other)| one == other);
        let what = "state hashes";
        match (states.len() == self.nodes.len(), is_same_index, is_same) {
            (true, _, true) => self.facts.good(what, summary),
            (false, _, _) => self.facts.wrong(
                what,
                if summary.is_empty() {
                    "no node reported one".to_owned()
                } else {
                    format!("only {summary}")
                },
                "[state.…]: check the request, and that `hash` and `at` match the response",
            ),
            (_, true, false) => self.facts.wrong(
                what,
                format!("{summary}; they differ although no writes are in progress"),
                "[state.…] hash: it must be equal on nodes that have applied the same entries",
            ),
            (_, false, false) => self.facts.limited(
                what,
                format!(
                    "{summary}; the nodes were never at the same index, so the hashes cannot be \
                     compared"
                ),
                "[state.…] at: it must extract the applied index, which does not change while \
                 the cluster is idle",
            ),
        }
    }

    /// Tests that all nodes agree on the leader and the term, which a run waits for before it
    /// starts.
    pub(super) async fn report_followers(&mut self) {
        let fields = self.context.profile.tells;
        let is_healthy =
            |view: &ClusterView| view.is_healthy(self.nodes.len(), fields, monotonic_ns());
        let what = "all nodes to report the same leader and term";
        self.wait(what, self.elections(), |it| is_healthy(&it.context.observer.view())).await;
        let view = self.context.observer.view();
        let now_ns = monotonic_ns();
        if is_healthy(&view) {
            return;
        }
        let Some((leader, term)) = view.leader(now_ns) else { return };
        let differs = view.fresh(now_ns).find_map(|(node, status)| {
            let is_unnamed = fields.in_log && status.term < term && !status.is_leader();
            let of_term = fields.term && status.term != term && !is_unnamed;
            let other = status.leader.map_or("nobody".to_owned(), node_name);
            match (of_term, fields.leader && status.leader != Some(leader)) {
                (true, _) => Some((
                    format!(
                        "n{node} reports term {}, but n{leader} is the leader of term {term}",
                        status.term
                    ),
                    "term",
                )),
                (_, true) => Some((
                    format!("n{node} follows {other}, but the leader is n{leader}"),
                    "leader",
                )),
                _ => None,
            }
        });
        let (seen, key) =
            differs.unwrap_or(("some nodes do not report a status".into(), "port and request"));
        self.facts.wrong(
            "followers",
            format!("{seen}, so a run would never start"),
            format!("[status.{}] {key}: check this against a follower's response", fields.source),
        );
    }
}

/// Whether the configured election time would make faults far too short or too long for the
/// measured one.
fn is_far_off(configured: Duration, took: Duration) -> bool {
    took > configured * 2 || took * 6 < configured
}

/// Formats a duration for a target file, rounded up.
fn written(time: Duration) -> String {
    match time.as_millis() {
        ms @ ..900 => format!("{}ms", ms.next_multiple_of(100)),
        ms => format!("{}s", ms.div_ceil(1_000)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_very_different_election_time_is_suggested_in_target_file_syntax() {
        let ms = Duration::from_millis;
        for (configured, took, expected) in [
            (1_000, 300, None),
            (1_000, 1_900, None),
            (1_000, 2_300, Some("3s")),
            (8_000, 1_500, None),
            (8_000, 850, Some("900ms")),
            (60_000, 4_000, Some("4s")),
        ] {
            let advice = is_far_off(ms(configured), ms(took)).then(|| written(ms(took)));
            assert_eq!(advice.as_deref(), expected, "{took} ms, configured as {configured} ms");
        }
    }
}
