//! Arithmetic on time intervals.

/// The start and end of an interval, in nanoseconds.
pub(crate) type Span = (u64, u64);

/// Merges intervals into a sorted, disjoint list.
pub(crate) fn union(mut spans: Vec<Span>) -> Vec<Span> {
    spans.sort_unstable();
    let mut apart: Vec<Span> = Vec::new();
    for (from_ns, to_ns) in spans {
        match apart.last_mut() {
            Some(last) if from_ns <= last.1 => last.1 = last.1.max(to_ns),
            _ => apart.push((from_ns, to_ns)),
        }
    }
    apart
}

/// Subtracts `holes`, which must be sorted and disjoint, from each interval.
pub(crate) fn without(spans: impl IntoIterator<Item = Span>, holes: &[Span]) -> Vec<Span> {
    let mut left = Vec::new();
    for (mut from_ns, to_ns) in spans {
        for hole in holes {
            if hole.1 <= from_ns || hole.0 >= to_ns {
                continue;
            }
            if hole.0 > from_ns {
                left.push((from_ns, hole.0));
            }
            from_ns = hole.1;
        }
        if from_ns < to_ns {
            left.push((from_ns, to_ns));
        }
    }
    left
}

/// Splits an interval at the given points in time.
pub(crate) fn between(moments: impl Iterator<Item = u64>, (from_ns, to_ns): Span) -> Vec<Span> {
    let inside = moments.filter(|at_ns| (from_ns..to_ns).contains(at_ns));
    let mut edges: Vec<u64> = inside.chain([from_ns, to_ns.max(from_ns)]).collect();
    edges.sort_unstable();
    edges.windows(2).map(|two| (two[0], two[1])).collect()
}

/// The intersection of two intervals, unless it is empty.
pub(crate) fn intersection(one: Span, other: Span) -> Option<Span> {
    let (from_ns, to_ns) = (one.0.max(other.0), one.1.min(other.1));
    (from_ns < to_ns).then_some((from_ns, to_ns))
}

pub(crate) fn overlap_ns(one: Span, other: Span) -> u64 {
    intersection(one, other).map_or(0, |(from_ns, to_ns)| to_ns - from_ns)
}

pub(crate) fn length_ns(spans: &[Span]) -> u64 {
    spans.iter().map(|(from_ns, to_ns)| to_ns - from_ns).sum()
}
