//! Decides whether a run that is still going has already shown a violation, so that it can stop
//! early.
//!
//! The clients' events so far are a prefix of the history. If a prefix is not linearizable, neither
//! is the whole history, so such a finding is certain at once. Only a lost write waits for the next
//! look: a later read may still show the write, which makes it a stale read with another signature.
//!
//! Server traces are read one by one while they are being written. One may be a few milliseconds
//! ahead of another, and the missing events can look like a broken invariant. A finding from traces
//! is therefore certain only if the next look finds it again.
//!
//! Checks that need the end of the run, or records that are written only when a fault ends, are
//! ignored here.

use std::collections::BTreeSet;

use whitewater_history::analysis::{Analysis, CheckState, Finding};

use crate::run::observed::step_down::STEP_DOWN;
use crate::run::ranking::{CheckLevel, check_level, leading, signature};

/// Checks that cannot be decided on a prefix: an active fault is not recorded yet, and the final
/// reads have not happened.
const NEED_MORE: [&str; 4] = ["undisturbed-leader", "outside", "agreement", "durability"];
/// This check cannot be decided on a prefix if the plan replaces nodes with empty ones, whose terms
/// restart.
const OF_LASTING_NODES: &str = "terms";
/// On a prefix, this check only reports state hashes that differ at the same applied index.
const OF_STATES: &str = "final-state";
/// An outage that has exceeded its bound can only grow. A stall that excuses it is recorded within
/// a second, so the next look would see it.
const OF_OUTAGES: &str = "liveness";

/// Follows the findings of a running test from one look to the next.
#[derive(Clone, Debug, Default)]
pub struct Certainty {
    /// The findings of the previous look.
    seen: BTreeSet<FindingId>,
    /// Whether the plan may replace nodes with empty ones.
    are_replaced: bool,
}

/// Identifies a finding across looks: check, anomaly, time and nodes.
type FindingId = (String, String, Option<u64>, Vec<String>);

/// The result of one look at a running test.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Look {
    /// There is no violation so far.
    Nothing,
    /// There seems to be a violation. Another look shortly afterwards will confirm or dismiss it.
    Perhaps,
    /// A violation with this signature is certain, whatever happens later.
    Certain(String),
}

impl Certainty {
    /// `are_replaced` says whether the plan may replace nodes with empty ones.
    pub fn new(are_replaced: bool) -> Self {
        Self { are_replaced, ..Self::default() }
    }

    /// Evaluates the analysis of everything recorded so far.
    pub fn look(&mut self, analysis: &Analysis) -> Look {
        let are_replaced = self.are_replaced;
        let of_beginning = |name: &str| {
            let needs_more = NEED_MORE.contains(&name) || are_replaced && name == OF_LASTING_NODES;
            (check_level(name) <= CheckLevel::Clients
                || [OF_STATES, OF_OUTAGES, STEP_DOWN].contains(&name))
                && !needs_more
        };
        let checks = analysis.checks.iter();
        let broken = checks.filter(|it| it.state == CheckState::Broken && of_beginning(&it.name));
        let broken = Analysis::from_checks(broken.cloned().collect());
        let marks = broken
            .checks
            .iter()
            .flat_map(|check| check.findings.iter().map(|finding| mark(&check.name, finding)));
        let seen = std::mem::replace(&mut self.seen, marks.collect());
        let Some((check, finding)) = leading(&broken) else { return Look::Nothing };
        let is_certain = match check_level(&check.name) {
            // Its witness may change as the history grows.
            CheckLevel::Clients if finding.anomaly == "lost-write" => {
                seen.iter().any(|it| it.1 == finding.anomaly)
            }
            CheckLevel::Clients => true,
            _ => seen.contains(&mark(&check.name, finding)),
        };
        match signature(&broken).filter(|_| is_certain) {
            Some(signature) => Look::Certain(signature),
            None => Look::Perhaps,
        }
    }
}

fn mark(check: &str, finding: &Finding) -> FindingId {
    (check.to_owned(), finding.anomaly.clone(), finding.at_ns, finding.nodes.clone())
}

#[cfg(test)]
mod tests {
    use whitewater_history::analysis::CheckResult;

    use super::*;

    fn broken(checks: &[(&str, &str, u64)]) -> Analysis {
        let result = |(name, anomaly, at_ns): &(&str, &str, u64)| CheckResult {
            name: (*name).to_owned(),
            state: CheckState::Broken,
            findings: vec![Finding {
                anomaly: (*anomaly).to_owned(),
                at_ns: Some(*at_ns),
                ..Finding::default()
            }],
            ..CheckResult::default()
        };
        Analysis::from_checks(checks.iter().map(result).collect())
    }

    #[test]
    fn a_lost_write_waits_for_one_more_look() {
        for later in ["lost-write", "stale-read"] {
            let mut certainty = Certainty::default();
            assert_eq!(
                certainty.look(&broken(&[("linearizability", "lost-write", 7)])),
                Look::Perhaps
            );
            let look = certainty.look(&broken(&[("linearizability", later, 9)]));
            assert_eq!(look, Look::Certain(format!("linearizability/{later}")));
        }
    }

    #[test]
    fn client_findings_are_certain_at_once_and_trace_findings_on_the_second_look() {
        let stale = broken(&[("linearizability", "stale-read", 7)]);
        let certain = |signature: &str| Look::Certain(signature.to_owned());
        assert_eq!(Certainty::default().look(&stale), certain("linearizability/stale-read"));
        let votes = |at_ns| broken(&[("vote-once", "two-votes", at_ns)]);
        let mut certainty = Certainty::default();
        assert_eq!(certainty.look(&votes(7)), Look::Perhaps);
        assert_eq!(
            certainty.look(&votes(9)),
            Look::Perhaps,
            "a different finding, seen for the first time"
        );
        assert_eq!(certainty.look(&votes(9)), certain("vote-once/two-votes"));
        assert_eq!(certainty.look(&Analysis::default()), Look::Nothing);
        assert_eq!(certainty.look(&votes(9)), Look::Perhaps, "the previous look did not have it");
    }

    #[test]
    fn differing_state_hashes_are_certain_on_the_second_look() {
        let (mut certainty, differ) =
            (Certainty::default(), broken(&[(OF_STATES, "states-diverge", 7)]));
        assert_eq!(certainty.look(&differ), Look::Perhaps);
        assert_eq!(certainty.look(&differ), Look::Certain("final-state/states-diverge".into()));
    }

    #[test]
    fn an_outage_is_certain_on_the_second_look() {
        let (mut certainty, stuck) =
            (Certainty::default(), broken(&[(OF_OUTAGES, "no-service", 7)]));
        assert_eq!(certainty.look(&stuck), Look::Perhaps);
        assert_eq!(certainty.look(&stuck), Look::Certain("liveness/no-service".into()));
    }

    #[test]
    fn the_finding_that_will_lead_the_report_decides() {
        let both = broken(&[("linearizability", "stale-read", 7), ("read-index", "behind", 8)]);
        let mut certainty = Certainty::default();
        assert_eq!(certainty.look(&both), Look::Perhaps);
        assert_eq!(certainty.look(&both), Look::Certain("read-index/behind".into()));
    }

    #[test]
    fn checks_that_need_the_whole_run_never_stop_it_early() {
        let late = ["recovery", "strength", "canary", "run"];
        for name in late.into_iter().chain(NEED_MORE).chain([OF_LASTING_NODES]) {
            let mut certainty = Certainty::new(true);
            for _ in 0..3 {
                assert_eq!(certainty.look(&broken(&[(name, "x", 1)])), Look::Nothing, "{name}");
            }
        }
        let back = broken(&[(OF_LASTING_NODES, "term-went-back", 1)]);
        let mut certainty = Certainty::default();
        assert_eq!(certainty.look(&back), Look::Perhaps);
        assert_eq!(certainty.look(&back), Look::Certain("terms/term-went-back".into()));
        let names = crate::check_names();
        for name in NEED_MORE.into_iter().chain([OF_LASTING_NODES]) {
            assert!(names.iter().any(|known| known == name), "there is no check {name}");
        }
    }
}
