//! The traffic and the logging of an idle cluster calm down again.

use whitewater_history::analysis::Finding;
use whitewater_history::internal::seconds;

use super::{Loss, Period, Records, anomaly_of, lasting, span_of};
use crate::recording::examination::Measurement;
use crate::recording::node_set::name;
use crate::recording::spans::Span;
use crate::recording::vitals::{Sign, Vitals, sampled_at};

/// How many times the reference a rate must be.
const BUSIER_TIMES: f64 = 10.0;
/// The signs that are compared, each with a rate that must be exceeded too. The reference is short, and may have missed
/// a periodic message.
const SIGNS: [(Sign, f64); 2] = [(Sign::Sent, 20_000.0), (Sign::LogLines, 5.0)];

/// What the nodes did each second between two samples.
#[derive(Clone, Copy, Debug)]
pub struct Idle([Rate; SIGNS.len()]);

#[derive(Clone, Copy, Debug, Default)]
struct Rate {
    of_cluster: f64,
    busiest_node: u32,
}

impl Idle {
    /// Only a process that has both samples counts.
    pub fn between(series: &[Vitals], (from_ns, to_ns): Span) -> Idle {
        let (before, after) = (sampled_at(series, from_ns), sampled_at(series, to_ns));
        Idle(SIGNS.map(|(sign, _)| {
            let amounts = before.iter().filter_map(|first| {
                let last =
                    after.iter().find(|it| (it.node, it.boot) == (first.node, first.boot))?;
                Some((sign.of(last)?.checked_sub(sign.of(first)?)?, first.node))
            });
            let sum: u64 = amounts.clone().map(|it| it.0).sum();
            Rate {
                of_cluster: sum as f64 * 1e9 / to_ns.saturating_sub(from_ns).max(1) as f64,
                busiest_node: amounts.max().map_or(0, |it| it.1),
            }
        }))
    }

    /// Whether the cluster sends or logs far more than it did.
    pub fn is_worse_than(self, reference: Idle) -> bool {
        (0..SIGNS.len()).any(|at| self.exceeds(reference, at))
    }

    fn exceeds(self, reference: Idle, at: usize) -> bool {
        self.0[at].of_cluster > BUSIER_TIMES * reference.0[at].of_cluster + SIGNS[at].1
    }
}

pub(super) fn losses(records: &Records<'_>, watch: &[Period]) -> Vec<Loss> {
    let idle = |measurement: &Measurement| match measurement {
        Measurement::Idle { samples_ns } => Some(Idle::between(records.series, *samples_ns)),
        _ => None,
    };
    let loss = |at: usize| {
        let (sign, reference) = (SIGNS[at].0, records.reference().find_map(idle)?);
        let watch = lasting(watch, |it| idle(it).is_some_and(|it| it.exceeds(reference, at)))?;
        let span = Some(span_of(watch)).filter(|it| records.is_calm(*it))?;
        let last = idle(&watch.last()?.examined.measurement)?.0[at];
        let (headline, verb, noun) = match sign {
            Sign::Sent => ("The traffic of an idle cluster did not calm down.", "sent", ""),
            _ => ("An idle cluster did not stop logging.", "logged", " lines"),
        };
        let explanation = format!(
            "Before the faults, the idle nodes {verb} {}{noun} per second. Afterwards, {} after the clients had stopped, they \
             still {verb} {}{noun} per second, n{} the most. No fault was active.",
            sign.format(reference.0[at].of_cluster.round()),
            seconds(span.1 - span.0),
            sign.format(last.of_cluster.round()),
            last.busiest_node,
        );
        let nodes = vec![name(last.busiest_node.into())];
        let finding = Finding { nodes, ..Finding::new(anomaly_of(sign), headline, explanation) };
        records.timed_loss(watch, finding)
    };
    (0..SIGNS.len()).filter_map(loss).collect()
}
