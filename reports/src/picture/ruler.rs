//! Maps time to columns, for both text and SVG timelines.
//!
//! On a linear scale, the end of one operation and the start of the next often fall into the same
//! column, which would hide their order. The scale is therefore stretched where necessary. Distinct
//! times of the witness get distinct columns if there are enough, and an invocation is always to
//! the right of every earlier completion.

use whitewater_history::analysis::WitnessOperation;

use crate::format::words::Clock;

#[derive(Clone, Debug)]
pub(crate) struct Ruler {
    /// The points of the piecewise linear scale as (time, column), in increasing order. They
    /// include both ends of the window.
    knots: Vec<(u64, usize)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Edge {
    time_ns: u64,
    is_end: bool,
}

impl Ruler {
    pub(crate) fn plain((from_ns, to_ns): (u64, u64), columns: usize) -> Ruler {
        Ruler { knots: vec![(from_ns, 0), (to_ns.max(from_ns + 1), columns.max(2) - 1)] }
    }

    /// A ruler for a window that contains all the operations. `None` if there are too few columns
    /// to preserve their order.
    pub(super) fn of_operations(
        operations: &[WitnessOperation],
        window: (u64, u64),
        columns: usize,
    ) -> Option<Ruler> {
        let begins =
            operations.iter().map(|one| Edge { time_ns: one.invoked_at_ns, is_end: false });
        let ends = operations.iter().filter_map(|one| one.completed_at_ns);
        let ends = ends.map(|time_ns| Edge { time_ns, is_end: true });
        Ruler::of_edges(begins.chain(ends).collect(), window, columns)
    }

    fn of_edges(mut edges: Vec<Edge>, window: (u64, u64), columns: usize) -> Option<Ruler> {
        let plain = Ruler::plain(window, columns);
        let last = columns.checked_sub(1)?;
        edges.sort_unstable();
        let mut times: Vec<u64> = edges.iter().map(|edge| edge.time_ns).collect();
        times.dedup();
        let wanted: Vec<usize> = times.iter().map(|time_ns| plain.column(*time_ns)).collect();
        let all_apart = vec![1; times.len().saturating_sub(1)];
        let positions = spread(&wanted, &all_apart, last)
            .or_else(|| spread(&wanted, &steps(&times, &edges), last))?;
        let mut knots: Vec<(u64, usize)> = times.into_iter().zip(positions).collect();
        if knots.first().is_none_or(|knot| knot.0 > window.0) {
            knots.insert(0, (window.0, 0));
        }
        if knots.last().is_none_or(|knot| knot.0 < window.1) {
            knots.push((window.1, last));
        }
        Some(if knots.len() < 2 { plain } else { Ruler { knots } })
    }

    /// The position of a time in columns, clamped to the window.
    pub(crate) fn at(&self, time_ns: u64) -> f64 {
        let next = self.knots.partition_point(|knot| knot.0 < time_ns);
        let next = next.clamp(1, self.knots.len() - 1);
        let ((left_ns, left), (right_ns, right)) = (self.knots[next - 1], self.knots[next]);
        let share = (time_ns.clamp(left_ns, right_ns) - left_ns) as f64;
        left as f64 + share / (right_ns - left_ns) as f64 * (right - left) as f64
    }

    pub(super) fn column(&self, time_ns: u64) -> usize {
        self.at(time_ns).round() as usize
    }

    pub(super) fn last_column(&self) -> usize {
        self.column(u64::MAX)
    }

    /// The columns of the part of an interval that lies within the window. `None` if it is outside.
    pub(crate) fn stretch(&self, from_ns: u64, to_ns: u64) -> Option<(f64, f64)> {
        let (first_ns, last_ns) = self.window();
        (from_ns < last_ns && to_ns > first_ns).then(|| (self.at(from_ns), self.at(to_ns)))
    }

    pub(crate) fn contains(&self, time_ns: u64) -> bool {
        let (first_ns, last_ns) = self.window();
        (first_ns..=last_ns).contains(&time_ns)
    }

    fn window(&self) -> (u64, u64) {
        (self.knots[0].0, self.knots[self.knots.len() - 1].0)
    }

    /// About `count` axis ticks at round values, as times with labels.
    pub(super) fn ticks(&self, clock: Clock, count: u32) -> Vec<(u64, String)> {
        let (from_ns, to_ns) = self.window();
        let range = (to_ns - from_ns) as f64 / 1e9;
        let mut step = 1e-6;
        for factor in [2.0, 2.5, 2.0].iter().cycle() {
            if range / step <= f64::from(count) {
                break;
            }
            step *= factor;
        }
        let decimals = (-(step * 1.000_001).log10().floor()).max(0.0) as usize;
        let first = (clock.seconds(from_ns) / step).ceil() as i64;
        (first..first + i64::from(count) + 2)
            .map(|index| index as f64 * step)
            .map(|seconds| (clock.time_ns(seconds), format!("{seconds:.decimals$} s")))
            .filter(|(time_ns, _)| self.contains(*time_ns))
            .collect()
    }
}

/// The minimum distance in columns between each pair of adjacent times, so that every invocation is
/// to the right of all earlier completions. It is 1 before the first invocation that follows a
/// completion, and 0 otherwise.
fn steps(times: &[u64], edges: &[Edge]) -> Vec<usize> {
    let any = |time_ns: u64, is_end: bool| edges.contains(&Edge { time_ns, is_end });
    let mut ended = false;
    let step = |pair: &[u64]| {
        ended |= any(pair[0], true);
        let step = ended && any(pair[1], false);
        ended &= !step;
        usize::from(step)
    };
    times.windows(2).map(step).collect()
}

/// Moves the `wanted` columns as little as necessary to keep the minimum `steps` and end by `last`.
fn spread(wanted: &[usize], steps: &[usize], last: usize) -> Option<Vec<usize>> {
    if steps.iter().sum::<usize>() > last {
        return None;
    }
    let mut positions = wanted.to_vec();
    for index in 1..positions.len() {
        positions[index] = positions[index].max(positions[index - 1] + steps[index - 1]);
    }
    let mut limit = last;
    for index in (0..positions.len()).rev() {
        positions[index] = positions[index].min(limit);
        limit = positions[index].saturating_sub(index.checked_sub(1).map_or(0, |step| steps[step]));
    }
    Some(positions)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ruler(window: (u64, u64), operations: &[(u64, u64)], columns: usize) -> Option<Ruler> {
        let edge = |time_ns, is_end| Edge { time_ns, is_end };
        let edges = operations.iter().flat_map(|(from, to)| [edge(*from, false), edge(*to, true)]);
        Ruler::of_edges(edges.collect(), window, columns)
    }

    /// Checks every set of three operations over seven points in time.
    #[test]
    fn order_is_kept_whatever_the_times_and_however_few_the_columns() {
        let spans: Vec<(u64, u64)> =
            (0..7).flat_map(|from| (from..7).map(move |to| (from, to))).collect();
        let mut drawn = 0;
        for columns in [2, 3, 5, 40] {
            for one in &spans {
                for two in &spans {
                    for three in &spans {
                        // The hardest case: all times are close together at the end of a long
                        // window.
                        let set = [*one, *two, *three].map(|(a, b)| (9_990 + a, 9_990 + b));
                        let Some(ruler) = ruler((0, 10_000), &set, columns) else {
                            assert!(columns < 3, "three operations need three columns");
                            continue;
                        };
                        drawn += 1;
                        for (a, b) in set.iter().flat_map(|a| set.iter().map(move |b| (a, b))) {
                            if a.1 < b.0 {
                                let (end, begin) = (ruler.column(a.1), ruler.column(b.0));
                                assert!(end < begin, "{set:?} in {columns}: {end} {begin}");
                            }
                            assert!(ruler.column(a.1) < columns);
                        }
                    }
                }
            }
        }
        assert!(drawn > 3 * 20_000, "{drawn}");
    }

    #[test]
    fn a_ruler_with_room_is_a_plain_scale() {
        let ruler = ruler((0, 100), &[(20, 40), (60, 80)], 101).unwrap();
        for time in [0, 10, 20, 33, 40, 60, 79, 100] {
            assert_eq!(ruler.column(time), time as usize);
        }
        assert_eq!(ruler.column(500), 100);
        assert_eq!(ruler.stretch(100, 200), None);
    }

    #[test]
    fn columns_that_cannot_keep_the_order_give_no_ruler() {
        let many: Vec<(u64, u64)> = (0..10).map(|n| (10 * n, 10 * n + 5)).collect();
        assert!(ruler((0, 100), &many, 9).is_none());
        assert!(ruler((0, 100), &many, 10).is_some());
    }

    #[test]
    fn ticks_are_round_and_inside() {
        let ruler = Ruler::plain((36_750_000_000, 37_400_000_000), 101);
        let ticks = ruler.ticks(Clock(0), 8);
        let texts: Vec<&str> = ticks.iter().map(|tick| tick.1.as_str()).collect();
        assert_eq!(texts, ["36.8 s", "36.9 s", "37.0 s", "37.1 s", "37.2 s", "37.3 s", "37.4 s"]);
        assert!((ruler.at(37_075_000_000) - 50.0).abs() < 1e-9);
    }
}
