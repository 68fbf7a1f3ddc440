//! Checks one outage against the liveness bounds and describes it.

use whitewater_history::analysis::Finding;
use whitewater_history::history::{History, Operation};
use whitewater_history::internal::{MILLISECOND, seconds};

use super::conduct::{Conduct, IDLE_LEADER, NO_ELECTION, NO_LEADER};
use super::stretches::Stretch;
use super::{has_requests, stalled_ns};
use crate::recording::fault::FaultRecord;
use crate::recording::legacy::fault_words;
use crate::recording::spans::{Span, between, intersection};
use crate::recording::starvation::Starvation;
use crate::run::observed::Observed;
use crate::run::raft::Leadership;

/// A fault healed at most this long before an outage is mentioned as a possible cause.
const REACH_NS: u64 = 5_000_000_000;
/// A fault injected at most this long after the last success is mentioned as a possible cause.
const NEXT_NS: u64 = 1_000_000_000;
/// The maximum number of leaders listed in an explanation.
const LEADERS_MAX: usize = 3;

/// An interval without a successful operation, and its longest part with one healthy majority.
pub(super) struct Outage<'a> {
    /// From the last success to the next.
    pub(super) gap: Span,
    /// Whether any operation succeeded before the outage.
    pub(super) is_ended: bool,
    /// Whether any operation succeeded after the outage.
    pub(super) is_over: bool,
    pub(super) stretch: Stretch,
    /// The time within the stretch in which the clients were stalled. It is added to every bound.
    pub(super) stalled_ns: u64,
    /// The operations that count: all, or only the writes.
    pub(super) counted: &'a [Operation],
    /// The word for one of them.
    pub(super) noun: &'a str,
    pub(super) observed: &'a Observed,
}

impl Outage<'_> {
    /// The finding if this outage exceeds a bound.
    pub(super) fn check(&self) -> Option<Finding> {
        let nodes: Vec<u64> = self.stretch.nodes().collect();
        let (reigns, span) = (self.observed.nodes.leaderships(), self.stretch.span);
        let leads = |(id, reign): &(u64, &Leadership)| {
            let is_elected = (span.0..span.1).contains(&reign.span.0);
            is_elected || nodes.contains(id) && intersection(reign.span, span).is_some()
        };
        match !reigns.is_empty() && !reigns.iter().any(leads) {
            true => self.no_campaign().or_else(|| self.no_leader()),
            false => self.idle_leader(&nodes).or_else(|| self.no_service()),
        }
    }

    /// The times at which nodes campaigned, each with `true` for a real election and `false` for a
    /// pre-vote.
    fn stood(&self) -> impl Iterator<Item = (u64, bool)> {
        let stood = self.observed.nodes.nodes.values().flat_map(|node| &node.campaigns);
        stood.map(|(at_ns, term)| (*at_ns, term.is_some()))
    }

    /// The number of elections started in the stretch.
    fn elections(&self) -> usize {
        let (from_ns, to_ns) = self.stretch.span;
        self.stood().filter(|(at_ns, begun)| *begun && (from_ns..to_ns).contains(at_ns)).count()
    }

    fn no_campaign(&self) -> Option<Finding> {
        let rests = between(self.stood().map(|(at_ns, _)| at_ns), self.stretch.span).into_iter();
        let rest = rests.max_by_key(|(from_ns, to_ns)| to_ns - from_ns)?;
        // If the traces contain no campaign at all, they may simply not record campaigns.
        let within_ms = self.observed.bounds?.stands_within_ms;
        let within_ms = within_ms.filter(|_| self.stood().next().is_some());
        self.broken(within_ms, rest, "no-election", NO_ELECTION, || {
            let lasted = seconds(rest.1 - rest.0);
            format!("none of them was leader, and no node campaigned for {lasted} of that time")
        })
    }

    fn no_leader(&self) -> Option<Finding> {
        let within_ms = self.observed.bounds?.leader_within_ms;
        self.broken(within_ms, self.stretch.span, "no-leader", NO_LEADER, || {
            let begun = self.elections();
            format!("none of them was leader, and none of {begun} elections succeeded")
        })
    }

    fn idle_leader(&self, nodes: &[u64]) -> Option<Finding> {
        let reigns =
            self.observed.nodes.leaderships().into_iter().filter(|(id, _)| nodes.contains(id));
        let parts = reigns.filter_map(|(id, reign)| {
            Some((id, reign.term, intersection(reign.span, self.stretch.span)?))
        });
        let (node, term, reign) = parts.max_by_key(|(.., part)| part.1 - part.0)?;
        let within_ms = self.observed.bounds?.in_office_within_ms;
        let broken = self.broken(within_ms, reign, "no-service", IDLE_LEADER, || {
            let lasted = seconds(reign.1 - reign.0);
            format!(
                "no {} succeeded, although n{node} was the leader of term {term} for \
                 {lasted} of that time",
                self.noun
            )
        });
        broken.filter(|_| has_requests(self.counted, reign))
    }

    fn no_service(&self) -> Option<Finding> {
        let within_ms = self.observed.bounds?.service_within_ms;
        let broken = self.broken(within_ms, self.stretch.span, "no-service", "", || match self
            .stood()
            .next()
        {
            Some(_) => {
                format!("no {} succeeded ({} elections were started)", self.noun, self.elections())
            }
            // Only a trace shows every election.
            None => format!("no {} succeeded", self.noun),
        })?;
        Some(Finding { headline: self.conduct().headline().to_owned(), ..broken })
    }

    fn conduct(&self) -> Conduct {
        Conduct::of(self.observed, &self.names(), self.stretch.span)
    }

    /// Checks each of the given parts of the stretch separately.
    pub(super) fn check_parts(&self, history: &History, parts: &[Span]) -> Option<Finding> {
        let with_requests = parts.iter().filter(|part| has_requests(self.counted, **part));
        with_requests.copied().find_map(|part| {
            let (stretch, stalled_ns) = (self.stretch.within(part), stalled_ns(history, part));
            Outage { stretch, stalled_ns, ..*self }.check()
        })
    }

    /// The finding if the given part of the outage exceeds `within_ms`. The closure describes the
    /// symptom.
    fn broken(
        &self,
        within_ms: Option<u64>,
        (from_ns, to_ns): Span,
        anomaly: &str,
        headline: &str,
        symptom: impl FnOnce() -> String,
    ) -> Option<Finding> {
        let bound_ns = within_ms? * MILLISECOND;
        if (to_ns - from_ns).saturating_sub(self.stalled_ns) <= bound_ns {
            return None;
        }
        let stalled = match self.stalled_ns {
            0 => String::new(),
            stalled_ns => {
                format!(", plus {} in which the clients were stalled too", seconds(stalled_ns))
            }
        };
        let lead = match self.stretch.span.0 - self.gap.0 {
            0 => String::new(),
            later_ns => format!("Starting {} into the outage, ", seconds(later_ns)),
        };
        let explanation = format!(
            "{} {lead}{} were running, connected and free of faults for {}, but {}.{} The limit is \
             {}{stalled}.{}{}",
            self.ending(),
            self.names().join(", "),
            seconds(self.stretch.length_ns()),
            symptom(),
            self.conduct().sentence(),
            seconds(bound_ns),
            self.leaders(),
            self.how_to_set_the_limit(),
        );
        Some(self.finding(anomaly, headline, explanation))
    }

    /// The undecided finding for an outage that is within the bound but longer than expected.
    pub(super) fn later(&self, starvation: &Starvation) -> Option<Finding> {
        // An outage that is only excused by waiting clients is no proof that the bound holds.
        let bounds = self.observed.bounds?;
        let expected_ns = bounds.service_expected_ms.or(bounds.service_within_ms)? * MILLISECOND;
        if self.stretch.length_ns() <= expected_ns {
            return None;
        }
        let advice = match starvation.excuse(self.stretch.span, expected_ns) {
            Some(stalls) => format!("{stalls}. Run again on a less busy machine."),
            None if self.stalled_ns > 0 => format!(
                "No client began an operation for {} of that time, so the cluster may have recovered unnoticed.",
                seconds(self.stalled_ns)
            ),
            None => format!(
                "A violation needs more than {}. Look at the nodes' logs for that time.{}",
                seconds(bounds.service_within_ms? * MILLISECOND),
                self.how_to_set_the_limit()
            ),
        };
        let explanation = format!(
            "{} {} were running, connected and free of faults for {}, but no {} \
             succeeded.{} At most {} is expected.{} {advice}",
            self.ending(),
            self.names().join(", "),
            seconds(self.stretch.length_ns()),
            self.noun,
            self.conduct().sentence(),
            seconds(expected_ns),
            self.leaders(),
        );
        let headline = "A healthy majority was unavailable for longer than expected.";
        Some(self.finding("too-little-service", headline, explanation))
    }

    /// A sentence with a leading space, if the limit is not the one that the server promises.
    fn how_to_set_the_limit(&self) -> &'static str {
        match self.observed.bounds.filter(|_| self.observed.target.is_some()) {
            Some(it) if it.service_within_ms > it.leader_within_ms => {
                " A shorter operation deadline lowers the limit."
            }
            Some(it) if it.service_expected_ms.is_some() => {
                " If the server promises another limit, set `[times] liveness`."
            }
            _ => "",
        }
    }

    /// A finding that spans the whole outage.
    fn finding(&self, anomaly: &str, headline: &str, explanation: String) -> Finding {
        Finding {
            at_ns: Some(self.gap.0),
            until_ns: Some(self.gap.1),
            nodes: self.names(),
            ..Finding::new(anomaly, headline, explanation)
        }
    }

    fn names(&self) -> Vec<String> {
        self.stretch.nodes().map(|node| format!("n{node}")).collect()
    }

    /// Describes when service stopped and resumed, and which faults were active when it stopped.
    fn ending(&self) -> String {
        let (from_ns, to_ns) = self.gap;
        let began = match self.is_ended {
            true => &format!("The outage began with the last successful {}", self.noun),
            false => "The outage began when the clients started",
        };
        let back = match self.is_over {
            true => format!("the next success came {} later", seconds(to_ns - from_ns)),
            false => format!(
                "no {} succeeded in the {} until the clients stopped",
                self.noun,
                seconds(to_ns - from_ns)
            ),
        };
        format!("{began}; {back}. {}", in_force(&self.observed.faults, from_ns))
    }

    /// Describes the leaders during the outage. Empty if there are no traces.
    fn leaders(&self) -> String {
        let (reigns, (from_ns, to_ns)) = (self.observed.nodes.leaderships(), self.gap);
        let describe = |(node, reign): &(u64, &Leadership)| {
            let part = intersection(reign.span, self.gap)?;
            let [begin, end] = [part.0, part.1].map(|at_ns| at_ns - from_ns);
            let when = match (begin, part.1 == to_ns) {
                (0, true) => "throughout".to_owned(),
                (0, false) => format!("for the first {}", seconds(end)),
                (begin, true) => format!("from {} on", seconds(begin)),
                (begin, false) => format!("from {} to {}", seconds(begin), seconds(end)),
            };
            Some(match reign.term {
                0 => format!("n{node} led {when}"),
                term => format!("n{node} led term {term} {when}"),
            })
        };
        let mut parts: Vec<String> = reigns.iter().filter_map(describe).collect();
        if reigns.is_empty() {
            return String::new();
        }
        if parts.is_empty() {
            return " There was no leader during the outage.".to_owned();
        }
        if parts.len() > LEADERS_MAX {
            let more = parts.split_off(LEADERS_MAX).len();
            parts.push(format!("{more} more were elected"));
        }
        format!(" During the outage, {}.", parts.join(", "))
    }
}

/// Describes the faults active at `at_ns` and a fault injected right afterwards. If there are none,
/// mentions the most recently healed fault.
fn in_force(faults: &[FaultRecord], at_ns: u64) -> String {
    let (begun, later): (Vec<_>, Vec<_>) = faults
        .iter()
        .filter_map(|fault| Some((fault, fault.injected_at_ns()?)))
        .partition(|(_, began_ns)| *began_ns <= at_ns);
    // An outage is timed from the last success, which comes slightly before its cause.
    let next = later.into_iter().min_by_key(|(_, began_ns)| *began_ns);
    let next = next.filter(|(_, began_ns)| began_ns - at_ns <= NEXT_NS);
    let injected = next.map(|(fault, began_ns)| {
        format!(
            "{} was injected {} after the last success",
            fault_words(fault),
            seconds(began_ns - at_ns)
        )
    });
    let in_force: Vec<String> = begun
        .iter()
        .filter(|(fault, _)| fault.healed_at_ns.is_none_or(|healed_ns| healed_ns > at_ns))
        .map(|(fault, _)| fault_words(fault))
        .collect();
    if let Some(injected) = injected.as_ref().filter(|_| in_force.is_empty()) {
        return format!("{}{}.", injected[..1].to_uppercase(), &injected[1..]);
    }
    let now = match in_force.is_empty() {
        true => "No fault was active at its start".to_owned(),
        false => format!("Active at its start: {}", in_force.join(", ")),
    };
    let healed = begun.iter().filter_map(|(fault, _)| Some((fault, fault.healed_at_ns?)));
    let healed = healed.filter(|_| in_force.is_empty()).max_by_key(|(_, healed_ns)| *healed_ns);
    let healed =
        healed.filter(|(_, healed_ns)| at_ns - healed_ns <= REACH_NS).map(|(fault, it)| {
            format!("{} had been healed {} earlier", fault_words(fault), seconds(at_ns - it))
        });
    match injected.or(healed) {
        Some(more) => format!("{now}; {more}."),
        None => format!("{now}."),
    }
}
