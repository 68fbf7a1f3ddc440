//! Checks one outage against the liveness bounds and describes it.

use whitewater_history::analysis::Finding;
use whitewater_history::history::{Operation, Outcome};
use whitewater_history::internal::{MILLISECOND, seconds};

use super::conduct::{Conduct, IDLE_LEADER, NO_ELECTION, NO_LEADER};
use super::{has_requests, invoked_during};
use crate::recording::cluster_fact::ClusterFact;
use crate::recording::fact::Fact;
use crate::recording::fault::FaultRecord;
use crate::recording::legacy::fault_words;
use crate::recording::spans::{Span, between, intersection};
use crate::recording::starvation::unproven;
use crate::run::observed::{Observed, facts};
use crate::run::raft::Leadership;
use crate::timeline::Stretch;

/// A fault healed at most this long before an outage is mentioned as a possible cause.
const REACH_NS: u64 = 5_000_000_000;
/// A fault injected at most this long after the last success is mentioned as a possible cause.
const NEXT_NS: u64 = 1_000_000_000;
/// Clients usually wait this long, so a slower success may follow others that they gave up on.
const USUAL_TIMEOUT_NS: u64 = 1_000_000_000;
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
    /// Whether stalls of the host are taken off its length.
    pub(super) is_discounted: bool,
    /// The operations that count: all, the writes or the reads.
    pub(super) counted: &'a [Operation],
    /// The word for one of them.
    pub(super) noun: &'a str,
    pub(super) observed: &'a Observed,
}

impl Outage<'_> {
    /// The violation that this outage proves, or the undecided finding if it proves none but is too
    /// long for a pass.
    pub(super) fn verdict(&self) -> Option<Result<Finding, Finding>> {
        let Some(broken) = self.check() else { return self.later().map(Err) };
        if let Some(unproven) = self.leader_not_asked().or_else(|| self.never_worked()) {
            return Some(Err(unproven));
        }
        if let Some(stalls) = self.conduct().overload(self.observed, self.stretch.span) {
            return Some(Err(unproven(broken, &stalls)));
        }
        let stalls = self.observed.timeline().starvation.describe(self.stretch.span);
        let discounted = Outage { is_discounted: true, ..*self };
        Some(match (discounted.check(), stalls) {
            (None, Some(stalls)) => Err(unproven(broken, &stalls)),
            (proven, _) => discounted.only_slow().map_or(Ok(proven.unwrap_or(broken)), Err),
        })
    }

    /// The undecided finding if no request reached the leader. Clients of a third-party server leave a follower only if
    /// the target file has a rule for it, so that says nothing about the server.
    fn leader_not_asked(&self) -> Option<Finding> {
        let history = self.observed.history().filter(|_| self.observed.target.is_some())?;
        let Conduct::IdleLeader { node, .. } = self.conduct() else { return None };
        let sent = invoked_during(self.counted, self.stretch.span);
        // A follower that lets requests time out may be failing to forward them.
        let is_refused_elsewhere = |it: &Operation| {
            it.outcome == Outcome::Fail && history.node(it).is_some_and(|own| own != node)
        };
        sent.iter().all(is_refused_elsewhere).then(|| {
            let explanation = format!(
                "{} {node} was the leader, but each of {} {}s ended with a refusal from another node. If such a response \
                 means \"not the leader\", add an `[[errors]]` rule with `means = \"not-leader\"` to the target file. If it \
                 has one, check which leader the followers name.",
                self.ending(),
                sent.len(),
                self.noun
            );
            let headline = format!("Followers refused every {}, and the leader may not have been asked.", self.noun);
            self.finding("too-little-service", &headline, explanation)
        })
    }

    /// The undecided finding if the runner gave up before any fault, because these requests never
    /// succeeded. The runner waits about as long as the liveness bound, so without this rule a few
    /// milliseconds would decide between a setup error and a violation.
    fn never_worked(&self) -> Option<Finding> {
        let Observed { target, faults, .. } = self.observed;
        let is_given_up = |(_, fact)| matches!(fact, Fact::Environment { .. });
        let is_in_doubt = !self.is_ended
            && !self.is_over
            && target.is_some()
            && faults.iter().all(|it| it.started_at_ns.is_none())
            && facts(self.observed.history()?).any(is_given_up);
        is_in_doubt.then(|| {
            let headline = format!("No {} ever succeeded.", self.noun);
            let explanation = "No fault had been injected, so the target file may not fit the server. \
                               Check the node logs, and the file's client section.";
            self.finding("too-little-service", &headline, explanation.to_owned())
        })
    }

    /// The undecided finding if the server may have been answering within its bound, but later than
    /// the clients waited. The bundled server's bounds include the clients' timeouts.
    fn only_slow(&self) -> Option<Finding> {
        let bounds = self.observed.bounds.filter(|_| self.observed.target.is_some())?;
        let (bound_ns, span) = (bounds.service_within_ms? * MILLISECOND, self.stretch.span);
        let sent = invoked_during(self.counted, span);
        let last = sent.iter().find(|it| it.is_answered() && it.completed_at_ns == self.gap.1);
        let sign = match last.filter(|it| self.may_have_ended_in_time(it, bound_ns)) {
            Some(last) => {
                let took = seconds(last.completed_at_ns - last.invoked_at_ns);
                format!("the {} that succeeded took {took}", self.noun)
            }
            None if sent.iter().any(|it| it.outcome == Outcome::Info)
                && self.were_writes_abandoned() =>
            {
                "the leader kept committing, and no client waited for the whole bound".to_owned()
            }
            None => return None,
        };
        let advice =
            format!("The server may only have been slow: {sign}. Raise `--operation-deadline`.");
        Some(self.too_long(bound_ns, &advice))
    }

    /// Whether the leader committed writes for whose responses no client waited long enough.
    fn were_writes_abandoned(&self) -> bool {
        let nemesis = self.observed.history().into_iter().flat_map(|it| &it.nemesis);
        let mut facts = nemesis.filter_map(|(_, event)| ClusterFact::from_event(event)).peekable();
        let is_patient = |fact| match fact {
            ClusterFact::PatientWrite { invoked_at_ns } => {
                (self.gap.0..self.gap.1).contains(&invoked_at_ns)
            }
            _ => false,
        };
        // An older release recorded no facts, so nothing is known about its clients.
        matches!(self.conduct(), Conduct::IdleLeader { commit: Some((from, to)), .. } if from < to)
            && facts.peek().is_some()
            && !facts.any(is_patient)
    }

    /// Whether a slow success was requested before the bound had passed, and no healing helped it.
    fn may_have_ended_in_time(&self, success: &Operation, bound_ns: u64) -> bool {
        let (from_ns, to_ns) = (success.invoked_at_ns, success.completed_at_ns);
        let timeline = self.observed.timeline();
        let faults = &timeline.state_at(from_ns).faults;
        let stretch = Stretch { span: (self.stretch.span.0, from_ns), ..self.stretch };
        (USUAL_TIMEOUT_NS..=bound_ns).contains(&(to_ns - from_ns))
            && timeline.states((from_ns, to_ns)).all(|it| it.faults == *faults)
            && Outage { stretch, ..*self }.check().is_none()
    }

    /// The finding if this outage exceeds a bound.
    fn check(&self) -> Option<Finding> {
        let nodes: Vec<u64> = self.stretch.nodes.iter().collect();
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
        let length_ns = match self.is_discounted {
            true => self.observed.timeline().starvation.counted_ns((from_ns, to_ns)),
            false => to_ns - from_ns,
        };
        if length_ns.saturating_sub(self.stalled_ns) <= bound_ns {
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
    fn later(&self) -> Option<Finding> {
        // An outage that is only excused by waiting clients is no proof that the bound holds.
        let bounds = self.observed.bounds?;
        let expected_ns = bounds.service_expected_ms.or(bounds.service_within_ms)? * MILLISECOND;
        if self.stretch.length_ns() <= expected_ns {
            return None;
        }
        let advice = match self
            .observed
            .timeline()
            .starvation
            .excuse(self.stretch.span, expected_ns)
        {
            Some(stalls) => {
                format!("{stalls}. Run again on a less busy machine, or with `--deterministic`.")
            }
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
        Some(self.too_long(expected_ns, &advice))
    }

    /// The undecided finding for an outage beyond the bound in which too little was requested to
    /// prove anything.
    pub(super) fn with_few_requests(&self) -> Option<Finding> {
        let bound_ns = self.observed.bounds?.service_within_ms? * MILLISECOND;
        // Nearly all gaps are short, and a stall of the machine stops the clients too.
        let counted_ns = || self.observed.timeline().starvation.counted_ns(self.stretch.span);
        (self.stretch.length_ns() > bound_ns && counted_ns() > bound_ns).then(|| {
            let count = invoked_during(self.counted, self.stretch.span).len();
            let advice = format!("Only {count} began in that time, which proves nothing. Raise `--rate` or `--clients`.");
            self.too_long(bound_ns, &advice)
        })
    }

    fn too_long(&self, expected_ns: u64, advice: &str) -> Finding {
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
        self.finding("too-little-service", headline, explanation)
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
        self.stretch.nodes.names()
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
