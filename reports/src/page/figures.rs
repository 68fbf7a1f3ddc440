//! The key figures: availability, outages, failover time and latency.

use whitewater_checker::store::statistics::AVAILABILITY_GAP_NS;

use crate::format::html::{Html, each, tag};
use crate::format::words::{Clock, duration, listed, thousands};
use crate::load::Run;

/// The boxes with key figures. They are omitted for a standalone history, whose time unit may be
/// arbitrary and which has no defined availability.
pub(super) fn figures(run: &Run) -> Html {
    if run.is_history() {
        return Html::default();
    }
    let (statistics, clock) = (&run.statistics, Clock(run.record.origin_ns));
    let served = statistics.availability.map(|availability| {
        let limit = duration(AVAILABILITY_GAP_NS);
        let share = format!("{:.2} %", availability * 100.0);
        (share, format!("availability: time without gaps > {limit} between ok replies"))
    });
    let outage = statistics.longest_outage.as_ref().map(|outage| {
        let cause = match outage.faults.as_slice() {
            [] => "no fault active".to_owned(),
            ids => format!("fault {}", listed(&ids.iter().map(u32::to_string).collect::<Vec<_>>())),
        };
        // A gap below the availability threshold is not called an outage.
        let length = outage.end_ns - outage.start_ns;
        let is_outage = length > AVAILABILITY_GAP_NS;
        let subject = if is_outage { "longest outage" } else { "longest gap between ok replies" };
        (duration(length), format!("{subject}, at {} ({cause})", clock.moment(outage.start_ns)))
    });
    let failover = statistics.median_failover_ns().map(|median| {
        let losses = statistics.failovers_ns.len();
        let noun = if losses == 1 { "leader lost" } else { "leaders lost" };
        (duration(median), format!("median failover, loss to election ({losses} {noun})"))
    });
    let latency = Some(statistics.latency).filter(|latency| latency.count > 0).map(|latency| {
        let quiet = duration(statistics.latency_without_fault.p99_ns);
        let p99 = format!("p99 latency, ok operations ({quiet} without faults)");
        let p50 = "p50 latency, ok operations".to_owned();
        [(duration(latency.p50_ns), p50), (duration(latency.p99_ns), p99)]
    });
    let unknown = (thousands(statistics.operations.info), "△ unknown outcomes".to_owned());
    let known = [served, outage, failover].into_iter().flatten();
    let figures = known.chain(latency.into_iter().flatten()).chain([unknown]);
    let figures =
        figures.map(|(value, caption)| tag("div.figure", [tag("b", value), tag("span", caption)]));
    tag("section", each("div.figures", figures)).with("aria-label", "Key figures")
}
