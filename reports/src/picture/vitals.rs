//! Draws the nodes' vital signs as lanes of a timeline, so that their changes can be seen beside the faults.

use whitewater_checker::internal::health::{Sign, Vitals, by_process};

use super::drawing::{Drawing, LEFT, RIGHT};

const HEIGHT: f64 = 72.0;
/// The most points of one curve. More would only make the page larger.
const POINTS_MAX: usize = 240;

/// The values of one process over time.
struct Curve {
    node: u32,
    points: Vec<(u64, f64)>,
}

/// A counter is shown as its rate between two points. An amount is shown as it was sampled.
fn curve(sign: Sign, samples: &[&Vitals]) -> Option<Curve> {
    let step = samples.len().div_ceil(POINTS_MAX).max(1);
    // Counting from the end keeps the last sample, which says what remained.
    let chosen = samples.iter().rev().step_by(step).rev();
    let mut points =
        Vec::from_iter(chosen.filter_map(|it| Some((it.time_ns, sign.of(it)? as f64))));
    if sign.is_counter() {
        let rate = |[(from_ns, first), (to_ns, last)]: &[(u64, f64); 2]| {
            (*to_ns, (last - first).max(0.0) * 1e9 / to_ns.saturating_sub(*from_ns).max(1) as f64)
        };
        points = points.array_windows().map(rate).collect();
    }
    (points.len() > 1).then(|| Curve { node: samples[0].node, points })
}

impl Drawing<'_> {
    /// Draws one lane with a curve for each process, unless the sign was not measured. `stressed` names nodes.
    pub(crate) fn vitals(&mut self, series: &[Vitals], sign: Sign, stressed: &[String]) {
        let shown = by_process(series).into_iter().filter_map(|mut samples| {
            samples.retain(|it| self.shows(it.time_ns));
            curve(sign, &samples)
        });
        let curves = Vec::from_iter(shown);
        let peak = |it: &Curve| it.points.iter().map(|it| it.1).fold(0.0, f64::max);
        let Some(highest) = curves.iter().max_by(|one, other| peak(one).total_cmp(&peak(other)))
        else {
            return;
        };
        let unit = if sign.is_counter() { "/s" } else { "" };
        let amount = |value: f64| sign.format(value.round()) + unit;
        let (most, bottom) = (peak(highest).max(1.0), self.y + HEIGHT + 22.0);
        let caption =
            format!("{}: up to {}, on n{}", sign.words(), amount(peak(highest)), highest.node);
        self.svg.text("name", LEFT + 4.0, self.y + 16.0, "start", &caption);
        for (y, value) in [(bottom - HEIGHT, most), (bottom, 0.0)] {
            self.svg.line("grid", (LEFT, y), (RIGHT, y));
            self.svg.text("axis", LEFT - 14.0, y + 4.0, "end", &amount(value));
        }
        for own in &curves {
            let name = format!("n{}", own.node);
            let class = if stressed.contains(&name) { "grown" } else { "median" };
            let points =
                own.points.iter().map(|it| Some((self.x(it.0), bottom - HEIGHT * it.1 / most)));
            let points = Vec::from_iter(points);
            let title = format!("{name} · {} · up to {}", sign.words(), amount(peak(own)));
            self.svg.group("vital", &title, false, |svg| svg.curve(class, points));
        }
        self.y = bottom + 10.0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_series_keeps_its_end_and_a_counter_becomes_a_rate() {
        let sample = |at: u64| Vitals {
            time_ns: at * 500_000_000,
            threads: Some(at),
            log_lines: 3 * at,
            ..Vitals::default()
        };
        let series = Vec::from_iter((0..1_000).map(sample));
        let of = |sign| curve(sign, &Vec::from_iter(&series)).map(|it| it.points);
        let threads = of(Sign::Threads).unwrap();
        assert!(threads.len() <= POINTS_MAX && threads.last().unwrap().1 == 999.0);
        assert!(of(Sign::LogLines).unwrap().iter().all(|it| it.1 == 6.0));
        assert!(of(Sign::Memory).is_none());
    }
}
