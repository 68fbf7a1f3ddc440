//! Sends the smoke test's requests, with retries, and evaluates the responses.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, sleep};
use whitewater_server::clock::monotonic_ns;
use whitewater_target::{Answer, Answered, Change, ClientError, Next, Reads, Request};

use super::{AGAIN, ELECTIONS_MAX, REQUEST, SmokeTest, TestResults, is_redirect};
use crate::nemesis::ProcessState;

/// The time limit for a signal to take effect.
const SIGNAL: Duration = Duration::from_secs(5);
/// The number of responses to show when no node succeeded.
const ANSWERS_SHOWN: usize = 3;
/// The number of election times after which every node should know the leader.
const ELECTIONS_TO_JOIN: u32 = 4;

pub(super) fn get(key: &str) -> Request {
    Request::Get { key: key.to_owned(), leader_only: false }
}

pub(super) fn put(key: &str, value: &str) -> Request {
    change(key, Change::Put(Bytes::copy_from_slice(value.as_bytes())))
}

/// Builds a write. Its session and sequence number are set when it is sent.
pub(super) fn change(key: &str, change: Change) -> Request {
    Request::Write { key: key.to_owned(), change, command: (0, 0) }
}

impl SmokeTest<'_> {
    pub(super) fn fresh_key(&mut self) -> String {
        self.keys += 1;
        format!("try-{}", self.keys)
    }

    pub(super) fn leader(&self) -> Option<u32> {
        self.stage.observer.view().leader(monotonic_ns()).map(|(leader, _)| leader)
    }

    pub(super) fn term(&self) -> Option<u64> {
        let view = self.stage.observer.view();
        view.fresh(monotonic_ns()).map(|(_, status)| status.term).max()
    }

    pub(super) async fn ask(&mut self, node: u32, mut request: Request) -> RequestResult {
        let Request::Write { command, .. } = &mut request else {
            return self.client.ask(node, request, REQUEST).await;
        };
        if self.session.is_none() {
            let opened = self.client.ask(node, Request::OpenSession, REQUEST).await?;
            if let Answered::Opened(session) = opened.result {
                self.session = Some((session, 0));
            }
        }
        let Some((session, sequence)) = &mut self.session else {
            return Err(ClientError::unreachable(false, "no session was opened"));
        };
        *sequence += 1;
        *command = (*session, *sequence);
        let response = self.client.ask(node, request, REQUEST).await;
        if response.is_err() {
            self.session = None;
        }
        response
    }

    /// Sends a request to `node`, or to each node in turn, until `is_enough` accepts the result or
    /// time runs out.
    async fn ask_until(
        &mut self,
        node: Option<u32>,
        request: Request,
        within: Duration,
        mut is_enough: impl FnMut(u32, &RequestResult) -> bool,
    ) -> RequestResult {
        let end = Instant::now() + within;
        loop {
            let mut last = Err(ClientError::unreachable(false, "there is no node"));
            for node in node.map_or_else(|| self.in_turn(), |node| vec![node]) {
                last = self.ask(node, request.clone()).await;
                if is_enough(node, &last) {
                    return last;
                }
            }
            if Instant::now() >= end {
                return last;
            }
            sleep(AGAIN).await;
        }
    }

    pub(super) async fn write_anywhere(&mut self, key: &str, value: &str) -> bool {
        self.anywhere(put(key, value)).await.is_ok()
    }

    /// Tries each node in turn until one responds.
    pub(super) async fn anywhere(&mut self, request: Request) -> RequestResult {
        let is_cas = matches!(request, Request::Write { change: Change::Cas { .. }, .. });
        // Do not retry a cas after an unknown outcome, because it could see its own write. A
        // mismatch is a final answer.
        let is_final =
            |failure: &ClientError| failure.is_indefinite || failure.next == Next::Reread;
        let is_answered = |_, response: &RequestResult| {
            response.as_ref().map_or_else(|it| is_cas && is_final(it), |_| true)
        };
        self.ask_until(None, request, self.patience(), is_answered).await
    }

    /// Sends a request to one node, and retries for a few election times: the node may have started
    /// last and not know its peers yet.
    pub(super) async fn through(&mut self, node: u32, request: Request) -> RequestResult {
        let within = self.stage.profile.manner.election * ELECTIONS_TO_JOIN;
        let is_enough =
            |_, response: &RequestResult| response.as_ref().map_or_else(is_redirect, |_| true);
        self.ask_until(Some(node), request, within, is_enough).await
    }

    /// Whether the target allows stale reads.
    pub(super) fn is_stale(&self) -> bool {
        self.stage.profile.promised.reads == Reads::Stale
    }

    /// Reads through any node. If stale reads are allowed, retries until the value is `wanted` or
    /// time runs out.
    pub(super) async fn read_anywhere(&mut self, key: &str, wanted: &str) -> RequestResult {
        match self.is_stale() {
            true => self.read_until(self.in_turn()[0], key, wanted).await,
            false => self.anywhere(get(key)).await,
        }
    }

    /// Reads through one node until the value is `wanted` or time runs out.
    pub(super) async fn read_until(&mut self, node: u32, key: &str, wanted: &str) -> RequestResult {
        let is_it = |_, response: &RequestResult| match response {
            Ok(answer) => {
                matches!(&answer.result, Answered::Value(Some(it)) if it == wanted.as_bytes())
            }
            Err(failure) => is_redirect(failure),
        };
        self.ask_until(Some(node), get(key), self.patience(), is_it).await
    }

    /// Writes until a node acknowledges. Returns that node and the milliseconds since `start`, or
    /// else each node's last error.
    pub(super) async fn served(
        &mut self,
        start: Instant,
        within: Duration,
    ) -> Result<(u32, u128), BTreeMap<u32, ClientError>> {
        let (write, mut answers, mut by) = (put(&self.fresh_key(), "1"), BTreeMap::new(), 0);
        let is_done = |node, response: &RequestResult| {
            by = node;
            let Err(failure) = response else { return true };
            // Keep the error of a write that was really sent, which is more informative.
            if !(failure.is_held_back() && answers.contains_key(&node)) {
                answers.insert(node, failure.clone());
            }
            false
        };
        match self.ask_until(None, write, within, is_done).await {
            Ok(_) => Ok((by, start.elapsed().as_millis())),
            Err(_) => Err(answers),
        }
    }

    /// Formats the nodes' errors, starting with node `first`, followed by that node's last log
    /// line.
    pub(super) fn last_answers(&self, answers: &BTreeMap<u32, ClientError>, first: u32) -> String {
        let mut all: Vec<(&u32, &ClientError)> = answers.iter().collect();
        all.sort_by_key(|(node, _)| (**node != first, **node));
        let all = all.into_iter().take(ANSWERS_SHOWN);
        let summary =
            all.map(|(node, failure)| format!("n{node}: {}", describe(&Err(failure.clone()))));
        let logged = self.stage.cluster.last_line(first);
        let logged = logged.map(|line| format!("last log line of n{first}: “{line}”"));
        summary.chain(logged).collect::<Vec<_>>().join("; ")
    }

    /// Waits for an acknowledged write and reports how long it took. On failure, the suggestion is
    /// based on the error from node `touched`.
    pub(super) async fn serves_again(
        &mut self,
        when: &str,
        touched: u32,
        advice: impl Fn(&ClientError) -> &'static str,
    ) -> bool {
        let (what, within) = (format!("a write {when}"), self.patience());
        match self.served(Instant::now(), within).await {
            Ok((_, ms)) => {
                self.facts.good(what, format!("acknowledged after {ms} ms"));
                true
            }
            Err(answers) => {
                let summary = self.last_answers(&answers, touched);
                let seen = format!("none acknowledged within {} s; {summary}", within.as_secs());
                self.facts.wrong(what, seen, advice(&answers[&touched]));
                false
            }
        }
    }

    /// Waits for a reported leader, because writes can succeed before any status shows one.
    pub(super) async fn await_leader(&self) -> Option<u32> {
        let tells = self.stage.profile.tells.leads;
        self.wait(self.elections(), |it| !tells || it.leader().is_some()).await;
        self.leader()
    }

    /// Waits until a condition holds or time runs out.
    pub(super) async fn wait(&self, within: Duration, is_seen: impl Fn(&Self) -> bool) {
        let end = Instant::now() + within;
        while !is_seen(self) && Instant::now() < end {
            sleep(AGAIN).await;
        }
    }

    pub(super) fn elections(&self) -> Duration {
        self.stage.profile.manner.election * ELECTIONS_MAX
    }

    /// All nodes, with the leader first if it is known.
    pub(super) fn in_turn(&self) -> Vec<u32> {
        let leader = self.leader();
        let mut nodes = self.nodes.clone();
        nodes.sort_by_key(|node| (Some(*node) != leader, *node));
        nodes
    }

    pub(super) fn patience(&self) -> Duration {
        self.elections().max(self.stage.profile.manner.ready_within)
    }

    pub(super) async fn kill(&self, nodes: &[u32]) -> Result<(), String> {
        for node in nodes {
            self.stage.cluster.kill(*node)?;
        }
        for node in nodes {
            self.until(*node, |state| matches!(state, ProcessState::Down(_))).await?;
        }
        Ok(())
    }

    pub(super) async fn until(
        &self,
        node: u32,
        is_it: impl Fn(&ProcessState) -> bool,
    ) -> Result<(), String> {
        let end = Instant::now() + SIGNAL;
        while !is_it(&self.stage.cluster.process(node)) {
            if Instant::now() >= end {
                return Err(format!(
                    "n{node} did not react to a signal within {} s",
                    SIGNAL.as_secs()
                ));
            }
            sleep(Duration::from_millis(1)).await;
        }
        Ok(())
    }
}

// The rest of this file evaluates responses and does no I/O.

pub(super) type RequestResult = Result<Answer, ClientError>;

/// The suggestion for a node that is up but refuses requests.
pub(super) const AFTER_START: &str = "after_start: add the command that must run after every start of a node, for example to \
     unseal it or to log in; `setup` and `join_after` run only once";

pub(super) fn describe(response: &RequestResult) -> String {
    match response {
        Ok(answer) => match &answer.result {
            Answered::Opened(_) => "a session".into(),
            Answered::Value(None) => "absent".into(),
            Answered::Value(Some(value)) => format!("the value {}", shown(value)),
            Answered::Written => "done".into(),
            Answered::Mismatch(None) => "not swapped".into(),
            Answered::Mismatch(Some(seen)) => format!("not swapped, the key holds {}", shown(seen)),
        },
        Err(failure) => {
            let next = match &failure.next {
                Next::Leader { node, .. } => format!("interpreted as “retry at n{node}”"),
                Next::Later => "interpreted as “retry later”".into(),
                Next::Elsewhere => "interpreted as “retry at another node”".into(),
                Next::NotLeading => "interpreted as “not the leader”".into(),
                Next::NewSession => "interpreted as “session expired”".into(),
                Next::Reread => "interpreted as “cas mismatch”".into(),
                Next::GiveUp => "interpreted as “invalid request”".into(),
            };
            let certainty =
                if failure.is_indefinite { "outcome unknown" } else { "definitely failed" };
            format!("{} ({next}; {certainty})", failure.reason)
        }
    }
}

fn shown(value: &Bytes) -> String {
    const SHOWN_MAX: usize = 60;
    let text = String::from_utf8_lossy(value);
    let more = if text.chars().count() > SHOWN_MAX { "…" } else { "" };
    format!("`{}{more}`", text.chars().take(SHOWN_MAX).collect::<String>())
}

pub(super) fn check_read(
    facts: &mut TestResults,
    what: &str,
    wanted: &str,
    response: &RequestResult,
) {
    let seen = describe(response);
    match response {
        Ok(Answer { result: Answered::Value(Some(value)), .. }) if value == wanted.as_bytes() => {
            facts.good(what, "the value that was written");
        }
        Ok(Answer { result: Answered::Value(Some(_)), .. }) => facts.wrong(
            what,
            format!("{seen}, but `{wanted}` was written"),
            "read: set `value` to the JSON pointer of the value (or \"text\" if the body is the \
             value), and check that the request uses {key}",
        ),
        Ok(Answer { result: Answered::Value(None), .. }) => facts.wrong(
            what,
            format!("absent, although a write of `{wanted}` was acknowledged"),
            "write: if the write failed, add an `ok` rule that matches only success, or an \
             [[errors]] rule; read: check that `value` points to the value and that `absent` does \
             not match too much; if reads may be stale, set reads = \"stale\" under [promises]",
        ),
        Ok(_) | Err(_) => facts.wrong(
            what,
            seen,
            "read: check the request, and that no [[errors]] rule matches a successful response",
        ),
    }
}

/// The suggestion for a node that stopped serving after a restart, based on its error for a write.
pub(super) fn advice_after_start(failure: &ClientError) -> &'static str {
    match failure.next {
        Next::Elsewhere => {
            "[times]: increase `election` and `restart` if the server needs more time; check \
             `after_start`, `join` and `prepare` if a restart must differ from the first start"
        }
        _ => AFTER_START,
    }
}

/// Evaluates a read of a value that was acknowledged before nodes were killed.
pub(super) fn check_durable(
    facts: &mut TestResults,
    what: &str,
    wanted: &str,
    response: &RequestResult,
) {
    match response {
        Ok(Answer { result: Answered::Value(Some(value)), .. }) if value == wanted.as_bytes() => {
            facts.good(what, "still there");
        }
        _ => facts.wrong(
            what,
            format!("{}, although a write of `{wanted}` was acknowledged", describe(response)),
            "[promises]: set persistent = false if the server loses data on a crash by design; \
             otherwise this is a bug in the server",
        ),
    }
}

pub(super) fn check_absent(facts: &mut TestResults, response: &RequestResult) {
    let what = "a read of an absent key";
    let seen = match response {
        Ok(Answer { result: Answered::Value(None), .. }) => return facts.good(what, "absent"),
        Ok(_) => format!("{}, although the key was never written", describe(response)),
        Err(_) => describe(response),
    };
    let advice = "read: describe the response for a missing key, for example with absent = { status = 404 \
         }";
    facts.wrong(what, seen, advice);
}

/// Evaluates a cas with the right expected value and one with a wrong value. `after` is the read
/// that followed.
pub(super) fn check_cas(
    facts: &mut TestResults,
    hit: &RequestResult,
    miss: &RequestResult,
    after: &RequestResult,
    new: &str,
) {
    let advice =
        "cas: set `swapped` to the part of the response that shows whether the value was changed";
    match hit {
        Ok(Answer { result: Answered::Written, .. }) => {
            facts.good("a matching cas", "done");
        }
        _ => facts.wrong("a matching cas", describe(hit), advice),
    }
    let holds_new = matches!(after, Ok(Answer { result: Answered::Value(Some(value)), .. }) if value == new.as_bytes());
    let what = "a mismatching cas";
    match miss {
        Ok(Answer { result: Answered::Mismatch(Some(seen)), .. })
            if holds_new && seen != new.as_bytes() =>
        {
            facts.wrong(
                what,
                format!("{}, but a read returns `{new}`", describe(miss)),
                "cas: `value` must extract the key's current value; remove it if the response only \
             echoes the request",
            )
        }
        Ok(Answer { result: Answered::Mismatch(_), .. }) if holds_new => {
            facts.good(what, describe(miss))
        }
        Ok(Answer { result: Answered::Written, .. }) if holds_new => {
            facts.wrong(what, "interpreted as successful, but the value did not change", advice)
        }
        Ok(Answer { result: Answered::Written, .. }) => facts.wrong(
            what,
            format!("succeeded, and a read returns {}", describe(after)),
            "cas: the request does not compare the old value; fix it or remove `cas`",
        ),
        Ok(_) => facts.wrong(
            what,
            format!("{}, and a read returns {}", describe(miss), describe(after)),
            advice,
        ),
        Err(failure) if failure.is_indefinite => facts.wrong(
            what,
            describe(miss),
            "[[errors]]: add a rule with means = \"mismatch\" for this response; otherwise every \
             failed cas has an unknown outcome",
        ),
        Err(_) => facts.limited(
            what,
            describe(miss),
            "cas: set `value` if the response contains the current value, so that it can be \
             checked; add an [[errors]] rule with means = \"mismatch\" if this response is a \
             mismatch",
        ),
    }
}

/// Evaluates a write made while a majority was paused. `keeper` is the node that alone stores all
/// data, if any.
pub(super) fn check_without_majority(
    facts: &mut TestResults,
    stopped: &str,
    keeper: Option<u32>,
    response: &RequestResult,
) {
    let what = format!("a write with {stopped} paused");
    match (response, keeper) {
        (Ok(_), Some(keeper)) => {
            facts.good(what, format!("acknowledged, because n{keeper} alone stores all data"));
        }
        (Ok(_), None) => facts.wrong(
            what,
            "acknowledged, although it cannot have reached a majority",
            "either an error response is mistaken for success (add `ok` or an [[errors]] rule), \
             or the server acknowledges writes before they are committed",
        ),
        (Err(failure), _) if failure.is_indefinite => {
            facts.good(what, format!("{} (outcome unknown)", failure.reason));
        }
        (Err(failure), _) => facts.limited(
            what,
            format!("{} (interpreted as a definite failure)", failure.reason),
            "[[errors]]: add a rule with means = \"unknown\" for this response, unless the \
             server is known to discard writes that it could not commit",
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::super::TestStatus;
    use super::*;

    fn ok(result: Answered) -> RequestResult {
        Ok(Answer { result, node: 0, term: None })
    }

    fn value(text: &str) -> RequestResult {
        ok(Answered::Value(Some(Bytes::copy_from_slice(text.as_bytes()))))
    }

    fn no(is_indefinite: bool, next: Next) -> RequestResult {
        Err(ClientError { is_indefinite, next, reason: "HTTP 500".into() })
    }

    fn standing(judge: impl Fn(&mut TestResults)) -> TestStatus {
        let mut facts = TestResults::default();
        judge(&mut facts);
        facts.tried.last().unwrap().standing
    }

    #[test]
    fn a_read_passes_only_if_it_returns_the_written_value() {
        let read =
            |response: RequestResult| standing(|facts| check_read(facts, "a read", "7", &response));
        assert_eq!(read(value("7")), TestStatus::Good);
        for wrong in [value("\"7\""), ok(Answered::Value(None)), no(false, Next::Later)] {
            assert_eq!(read(wrong), TestStatus::Wrong);
        }
        let absent = |response: RequestResult| standing(|facts| check_absent(facts, &response));
        assert_eq!(absent(ok(Answered::Value(None))), TestStatus::Good);
        assert_eq!(absent(value("")), TestStatus::Wrong);
        assert_eq!(absent(no(false, Next::GiveUp)), TestStatus::Wrong);
    }

    #[test]
    fn a_cas_mismatch_must_be_distinguishable_from_success() {
        let missed = || ok(Answered::Mismatch(None));
        let cas = |hit: RequestResult, miss: RequestResult, after: RequestResult| {
            let mut facts = TestResults::default();
            check_cas(&mut facts, &hit, &miss, &after, "8");
            (facts.tried[0].standing, facts.tried[1].standing)
        };
        let done = || ok(Answered::Written);
        assert_eq!(cas(done(), missed(), value("8")), (TestStatus::Good, TestStatus::Good));
        let seen = |text: &'static str| ok(Answered::Mismatch(Some(text.into())));
        assert_eq!(cas(done(), seen("8"), value("8")).1, TestStatus::Good);
        assert_eq!(
            cas(done(), seen("9"), value("8")).1,
            TestStatus::Wrong,
            "the response echoes the request"
        );
        assert_eq!(cas(missed(), missed(), value("8")).0, TestStatus::Wrong);
        assert_eq!(
            cas(done(), done(), value("8")).1,
            TestStatus::Wrong,
            "it always reports success"
        );
        assert_eq!(cas(done(), done(), value("9")).1, TestStatus::Wrong, "it does not compare");
        assert_eq!(cas(done(), no(true, Next::Later), value("8")).1, TestStatus::Wrong);
        assert_eq!(cas(done(), no(false, Next::GiveUp), value("8")).1, TestStatus::Limited);
    }

    #[test]
    fn a_write_acknowledged_without_a_majority_fails_the_test() {
        let write = |response: RequestResult| {
            standing(|facts| check_without_majority(facts, "n2", None, &response))
        };
        assert_eq!(write(ok(Answered::Written)), TestStatus::Wrong);
        let alone = ok(Answered::Written);
        let alone = standing(|facts| check_without_majority(facts, "n2", Some(1), &alone));
        assert_eq!(alone, TestStatus::Good, "it needs no other node");
        assert_eq!(write(no(true, Next::Elsewhere)), TestStatus::Good);
        assert_eq!(write(no(false, Next::Later)), TestStatus::Limited);
    }
}
