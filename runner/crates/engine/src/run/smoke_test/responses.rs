//! Evaluates the responses to the smoke test's requests. This file does no I/O.

use bytes::Bytes;
use whitewater_checker::internal::secrets;
use whitewater_target::{Answer, Answered, ClientError, Next};

use super::results::{Suspect, TestResults};

pub(super) type RequestResult = Result<Answer, ClientError>;

/// The suggestion for a node that is up but refuses requests.
pub(super) const AFTER_START: &str = "after_start: add the command that must run after every start of a node, for example to \
     unseal it or to log in; `setup` and `join_after` run only once";

/// Whether the node did nothing and answered "not leader", with or without naming the leader.
pub(super) fn is_redirect(failure: &ClientError) -> bool {
    let is_sent_on = matches!(failure.next, Next::Leader { .. } | Next::NotLeading);
    is_sent_on && !failure.is_indefinite
}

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

/// Whether a read returned something that no delay can explain: neither `wanted`, nor the key's
/// `earlier` value, nor an absent key.
pub(super) fn is_foreign_value(
    response: &RequestResult,
    wanted: &str,
    earlier: Option<&str>,
) -> bool {
    let Ok(Answer { result: Answered::Value(Some(value)), .. }) = response else { return false };
    value != wanted.as_bytes() && earlier.is_none_or(|earlier| value != earlier.as_bytes())
}

fn shown(value: &Bytes) -> String {
    const SHOWN_MAX: usize = 60;
    format!("`{}`", secrets::head(&String::from_utf8_lossy(value), SHOWN_MAX))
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
             value, or a regular expression with one group), and check that the request uses {key}; if this is \
             the server's text for a missing key, set absent = \"TEXT\"",
        ),
        Ok(Answer { result: Answered::Value(None), .. }) => facts.wrong_in(
            Suspect::Either,
            what,
            format!("absent, although a write of `{wanted}` was acknowledged"),
            "write: if the write failed, add an `ok` rule that matches only success, or an \
             [[errors]] rule; read: check that `value` points to the value and that `absent` does \
             not match too much; if reads may be stale, set reads = \"stale\" under [promises]",
        ),
        Ok(_) | Err(_) => facts.wrong(
            what,
            seen,
            "read: check the request, and that no [[errors]] rule matches a successful response; if this \
             is a follower's refusal, add a rule with means = \"not-leader\"",
        ),
    }
}

/// The suggestion for a node that stopped serving after a restart, based on its error for a write.
pub(super) fn advice_after_start(failure: &ClientError) -> &'static str {
    match failure.next {
        Next::Elsewhere => {
            "[times]: increase `election` and `restart` if the server needs more time; check \
             `after_start`, `join` and `prepare` if a restart must differ from the first start; \
             otherwise read the nodes' logs, because they may have lost their state"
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
        _ => facts.wrong_in(
            Suspect::Server,
            what,
            format!("{}, although a write of `{wanted}` was acknowledged", describe(response)),
            "an acknowledged write did not survive the restart; if the server loses data on a crash \
             by design, set persistent = false under [promises]",
        ),
    }
}

pub(super) fn check_absent(facts: &mut TestResults, response: &RequestResult) {
    let what = "a read of an absent key";
    let seen = match response {
        Ok(Answer { result: Answered::Value(None), .. }) => return facts.good(what, "absent"),
        Ok(_) => {
            let seen = format!("{}, although the key was never written", describe(response));
            return facts.wrong(
                what,
                seen,
                "read: if this is the server's text for a missing key, set absent = \"TEXT\"",
            );
        }
        Err(_) => describe(response),
    };
    let advice = "read: describe the response for a missing key, for example with absent = { status = 404 \
         }, or for gRPC with its status name or a `path`; a rule applies to a 3xx or 5xx response only if it lists that `status`";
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
        // The response says that the comparison failed, and few servers also say what they found.
        Err(ClientError { next: Next::Reread, .. }) if holds_new => {
            facts.good(what, "a mismatch, without the current value")
        }
        Err(_) if !holds_new => facts.wrong(
            what,
            format!("{}, and a read returns {}", describe(miss), describe(after)),
            advice,
        ),
        Err(_) => facts.limited(
            what,
            describe(miss),
            "[[errors]]: add a rule with means = \"mismatch\" if this response is a mismatch",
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
        (Ok(_), None) => facts.wrong_in(
            Suspect::Either,
            what,
            "acknowledged, although it cannot have reached a majority",
            "there are three possible causes: the paused nodes are not voters (check that \
             `join`, `join_after` or `setup` adds them as voters, not as learners); an error \
             response is mistaken for success (add `ok` or an [[errors]] rule); or the server \
             acknowledges writes before they are committed, and `whitewater run` can show what \
             that loses",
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
    use super::super::results::TestStatus;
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

    fn status(check_result: impl Fn(&mut TestResults)) -> TestStatus {
        let mut facts = TestResults::default();
        check_result(&mut facts);
        facts.tried.last().unwrap().status
    }

    #[test]
    fn a_read_passes_only_if_it_returns_the_written_value() {
        let read =
            |response: RequestResult| status(|facts| check_read(facts, "a read", "7", &response));
        assert_eq!(read(value("7")), TestStatus::Good);
        for wrong in [value("\"7\""), ok(Answered::Value(None)), no(false, Next::Later)] {
            assert_eq!(read(wrong), TestStatus::Wrong);
        }
        let absent = |response: RequestResult| status(|facts| check_absent(facts, &response));
        assert_eq!(absent(ok(Answered::Value(None))), TestStatus::Good);
        assert_eq!(absent(value("")), TestStatus::Wrong);
        assert_eq!(absent(no(false, Next::GiveUp)), TestStatus::Wrong);
    }

    #[test]
    fn only_a_value_that_was_never_written_is_foreign() {
        assert!(is_foreign_value(&value("\"8\""), "8", Some("7")));
        assert!(is_foreign_value(&value("7"), "8", None));
        for late in [value("7"), value("8"), ok(Answered::Value(None)), no(false, Next::Later)] {
            assert!(!is_foreign_value(&late, "8", Some("7")));
        }
    }

    #[test]
    fn a_cas_mismatch_must_be_distinguishable_from_success() {
        let missed = || ok(Answered::Mismatch(None));
        let cas = |hit: RequestResult, miss: RequestResult, after: RequestResult| {
            let mut facts = TestResults::default();
            check_cas(&mut facts, &hit, &miss, &after, "8");
            (facts.tried[0].status, facts.tried[1].status)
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
        assert_eq!(cas(done(), no(false, Next::Reread), value("8")).1, TestStatus::Good);
        assert_eq!(
            cas(done(), no(false, Next::Reread), value("9")).1,
            TestStatus::Wrong,
            "it reports a mismatch, but writes"
        );
    }

    #[test]
    fn a_write_acknowledged_without_a_majority_fails_the_test() {
        let write = |response: RequestResult| {
            status(|facts| check_without_majority(facts, "n2", None, &response))
        };
        assert_eq!(write(ok(Answered::Written)), TestStatus::Wrong);
        let alone = ok(Answered::Written);
        let alone = status(|facts| check_without_majority(facts, "n2", Some(1), &alone));
        assert_eq!(alone, TestStatus::Good, "it needs no other node");
        assert_eq!(write(no(true, Next::Elsewhere)), TestStatus::Good);
        assert_eq!(write(no(false, Next::Later)), TestStatus::Limited);
    }
}
