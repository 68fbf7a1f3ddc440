//! Smoke-tests the client's operations on a healthy cluster: writes, reads and cas.

use tokio::time::Instant;
use whitewater_target::{Answer, Answered, Change, ClientError, Next, OperationKind};

use super::SmokeTest;
use super::requests::{change, get, put};
use super::responses::{check_absent, check_cas, check_read, describe, is_redirect};
use super::results::Suspect;
use super::waiting::seconds_waited;

const ONLY_ONE_WRITE: &str = "write: if the server detects duplicates, give each request its own id with \
     {client_id} and {sequence}; otherwise it has stopped committing, so read its log";

impl SmokeTest<'_> {
    /// Waits for a first acknowledged write.
    pub(super) async fn first_write(&mut self, start: Instant) {
        let within = self.context.profile.manner.ready_within;
        let what = "first acknowledged write";
        let answers = match self.served(start, within.saturating_sub(start.elapsed())).await {
            Ok((node, ms)) => {
                self.facts.good(what, format!("through n{node}, {ms} ms after the start"));
                self.has_written = true;
                return;
            }
            Err(answers) => answers,
        };
        let summary = self.last_answers(&answers, self.nodes[0]);
        let seen =
            format!("none within {} s; last responses: {summary}", seconds_waited(start, within));
        let symptoms = self.symptoms(answers);
        self.report_no_service(what, seen, &symptoms).await;
    }

    pub(super) async fn through_each_node(&mut self) {
        let mut first = None;
        for node in self.nodes.clone() {
            let key = self.fresh_key();
            let value = format!("{}", 1000 + node);
            let result = self.through(node, put(&key, &value)).await;
            let quote = if result.is_ok() { self.quote() } else { String::new() };
            let refusal = self.certain_refusal(&put(&key, &value), &result);
            self.confirm_refusal(refusal).await;
            let what = format!("a write through n{node}");
            let wrote = match &result {
                Ok(_) => {
                    self.facts.good(what, format!("acknowledged{quote}"));
                    true
                }
                Err(ClientError { next: Next::Leader { node: leader, .. }, .. }) => {
                    self.facts.good(what, describe(&result));
                    self.send_once(*leader, put(&key, &value)).await.is_ok()
                        || self.write_anywhere(&key, &value).await
                }
                Err(failure) if is_redirect(failure) => {
                    self.facts.good(what, describe(&result));
                    self.write_anywhere(&key, &value).await
                }
                Err(failure) => {
                    self.facts.limited(
                        what,
                        describe(&result),
                        if failure.is_indefinite {
                            "[[errors]]: add a rule with means = \"not-leader\" for this \
                             response if such a write never takes effect, or set to = \"leader\" \
                             under [client.…]; otherwise every write through a follower has an unknown outcome"
                        } else {
                            "[[errors]]: if this is a follower's response, add a rule with means \
                             = \"not-leader\" for it"
                        },
                    );
                    self.write_anywhere(&key, &value).await
                }
            };
            if wrote {
                first.get_or_insert_with(|| (key.clone(), value.clone()));
                let what = format!("a read through n{node}");
                self.read(node, &key, &value, what).await;
            } else {
                let seen = "no node acknowledged it, although an earlier write succeeded";
                self.facts.wrong_in(Suspect::Either, "another write", seen, ONLY_ONE_WRITE);
            }
            if !self.facts.passed() {
                return;
            }
        }
        // Writing a second key detects a read that ignores the key and returns the last value
        // written.
        let other = self.fresh_key();
        if let Some((key, value)) = first
            && self.write_anywhere(&other, "2000").await
        {
            let node = self.in_turn()[0];
            let what = format!("a read through n{node} after a write to another key");
            self.read(node, &key, &value, what).await;
        }
    }

    async fn read(&mut self, node: u32, key: &str, value: &str, what: String) {
        let result = match self.is_stale() {
            true => self.read_until(node, key, value, None).await,
            false => self.through(node, get(key)).await,
        };
        let quote = self.quote();
        match &result {
            Err(failure) if is_redirect(failure) => self.facts.good(what, describe(&result)),
            Ok(Answer { result: Answered::Value(None), .. })
                if self.is_readable(key, value).await =>
            {
                self.facts.wrong_in(
                    Suspect::Server,
                    what,
                    format!("absent after a write of `{value}` was acknowledged, but a later read returns it{quote}"),
                    "a read was stale, so the requests are right, but the server is not linearizable. If that is by \
                     design, set reads = \"stale\" under [promises], or to = \"leader\" under [client.…]. If the response is a refusal, add an [[errors]] rule for it",
                );
            }
            Ok(answer) if answer.result != Answered::Value(Some(value.to_owned().into())) => {
                self.facts.quote = quote;
                check_read(&mut self.facts, &what, value, &result)
            }
            _ => check_read(&mut self.facts, &what, value, &result),
        }
    }

    pub(super) async fn cas(&mut self) {
        if !self.context.profile.offers.has(OperationKind::Cas) {
            self.facts.limited(
                "cas",
                "not defined, so the workload only reads and writes",
                "[client.…]: add a `cas` request if the server has compare-and-set; it finds \
                 more bugs",
            );
            return;
        }
        let key = self.fresh_key();
        if !self.write_anywhere(&key, "7").await {
            return;
        }
        let swap = |expected: &'static str, new: &'static str| {
            change(&key, Change::Cas { expected: Some(expected.into()), new: new.into() })
        };
        let hit = self.anywhere(swap("7", "8")).await;
        let miss = self.anywhere(swap("7", "9")).await;
        let after = self.read_anywhere(&key, "8", Some("7")).await;
        check_cas(&mut self.facts, &hit, &miss, &after, "8");
    }

    pub(super) async fn absent_key(&mut self) {
        let result = self.read_soon("never-written").await;
        check_absent(&mut self.facts, &result);
    }
}
