//! Without faults, writes are about as fast as they were, and the leader stays.

use whitewater_history::analysis::Finding;
use whitewater_history::internal::{MILLISECOND, seconds};

use super::{Loss, Period, Records, lasting, span_of};
use crate::recording::examination::{Measurement, Speed};
use crate::run::observed::UNSTABLE_LEADER_CHANGES;

/// Another leader can add a hop and a sync to each write, and a server may batch by a timer. Both margins must be exceeded.
const SLOWER_TIMES: u64 = 4;
const SLOWER_BY_NS: u64 = 50 * MILLISECOND;

impl Speed {
    /// Summarizes some latencies. `None` if there are none.
    pub fn of(mut latencies_ns: Vec<u64>) -> Option<Speed> {
        latencies_ns.sort_unstable();
        let count = latencies_ns.len();
        let (quartile_ns, median_ns) = (*latencies_ns.get(count / 4)?, latencies_ns[count / 2]);
        Some(Speed { writes: count as u64, quartile_ns, median_ns })
    }

    /// Whether even the fast writes are much slower than a typical one was. Large values and snapshots slow down only some.
    pub fn is_worse_than(self, reference: Speed) -> bool {
        self.quartile_ns > reference.median_ns.saturating_mul(SLOWER_TIMES)
            && self.quartile_ns > reference.median_ns.saturating_add(SLOWER_BY_NS)
    }
}

fn speed_of(measurement: &Measurement) -> Option<Speed> {
    if let Measurement::Speed(speed) = measurement { Some(*speed) } else { None }
}

pub(super) fn slow_writes(records: &Records<'_>, watch: &[Period], last: Speed) -> Option<Loss> {
    let reference = records.reference().find_map(speed_of)?;
    let watch = lasting(watch, |it| speed_of(it).is_some_and(|it| it.is_worse_than(reference)))?;
    let span = Some(span_of(watch)).filter(|it| records.is_calm(*it))?;
    let ms = |ns: u64| ns as f64 / MILLISECOND as f64;
    let explanation = format!(
        "Before the faults, the median write took {:.1} ms. Afterwards, with the same load and no fault, writes were \
         slower for {}, and the median was still {:.1} ms. If the server only needs more time, raise `[times] restart`.",
        ms(reference.median_ns),
        seconds(span.1 - span.0),
        ms(last.median_ns),
    );
    let headline = "Writes stayed slow after the faults had ended.";
    records.timed_loss(watch, Finding::new("slow-writes", headline, explanation))
}

pub(super) fn needless_elections(records: &Records<'_>, watch: &[Period]) -> Option<Loss> {
    let count =
        |it: &Measurement| if let Measurement::Elections { count } = it { *count } else { 0 };
    let changes: u64 = watch.iter().map(|it| count(&it.examined.measurement)).sum();
    let span = Some(span_of(watch))
        .filter(|it| changes >= UNSTABLE_LEADER_CHANGES && records.is_calm(*it))?;
    let explanation = format!(
        "The leader changed {changes} times in {}, although no fault was active and every node had caught up.",
        seconds(span.1 - span.0)
    );
    let headline = "The cluster kept electing new leaders without a fault.";
    let mut loss =
        records.timed_loss(watch, Finding::new("needless-elections", headline, explanation))?;
    if records.reference().any(|it| count(it) > 0) {
        let doubt = "It also changed before the faults, so check the server's timeouts and its peers' addresses.";
        loss.doubt = Some(doubt.into());
    }
    Some(loss)
}
