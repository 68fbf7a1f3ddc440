//! Draws the dependencies between transactions as numbered arrows between their bars.

use whitewater_history::txn::{Edge, EdgeKind};

use crate::format::svg::Svg;

/// The outline of a transaction's bar.
#[derive(Clone, Copy, Debug)]
pub(super) struct Outline {
    pub(super) left: f64,
    pub(super) right: f64,
    pub(super) top: f64,
    pub(super) bottom: f64,
}

/// Arrows attach within this width from the start of a bar, because a bar without an end reaches
/// the edge of the picture.
const REACH: f64 = 360.0;
/// How far the control points of a curve are from its ends.
const BEND: f64 = 34.0;

type Point = (f64, f64);

/// The positions along an arrow at which its label is tried.
const LABEL_SHARES: [f64; 5] = [0.5, 0.35, 0.65, 0.2, 0.8];
const LABEL_HEIGHT: f64 = 16.0;

/// Draws the edges whose transactions have an outline.
pub(super) fn draw(svg: &mut Svg, edges: &[Edge], bars: &[(&str, Outline)]) {
    let outline = |label: &str| bars.iter().find(|bar| bar.0 == label).map(|bar| bar.1);
    // Captions are in the rows of the bars, so labels stay between the rows.
    let is_in_row =
        |y: f64| bars.iter().any(|(_, bar)| (bar.top - 4.0..bar.bottom + 4.0).contains(&y));
    let mut labels: Vec<(Point, f64)> = Vec::new();
    for (number, edge) in (1..).zip(edges) {
        let Some((from, to)) = outline(&edge.from).zip(outline(&edge.to)) else { continue };
        let (curve, name) = (curve(from, to), format!("{number} · {}", edge.kind.word()));
        let width = 7.0 * name.chars().count() as f64 + 6.0;
        let is_free = |(x, y): &Point| {
            !is_in_row(*y)
                && labels.iter().all(|((other_x, other_y), other_width)| {
                    (x - other_x).abs() > (width + other_width) / 2.0
                        || (y - other_y).abs() > LABEL_HEIGHT
                })
        };
        let label_points = LABEL_SHARES.map(|share| point_on(curve, share));
        let (x, y) = label_points.into_iter().find(is_free).unwrap_or(label_points[0]);
        labels.push(((x, y), width));
        let [start, first, second, end] = curve.map(|(x, y)| format!("{x:.1} {y:.1}"));
        let is_timed = matches!(edge.kind, EdgeKind::Process | EdgeKind::RealTime);
        let class = if is_timed { "dependency timed" } else { "dependency" };
        svg.group(class, &edge.reason, true, |svg| {
            svg.path("arrow", &format!("M{start}C{first} {second} {end}"));
            svg.rect("plate", x - width / 2.0, y - LABEL_HEIGHT / 2.0, width, LABEL_HEIGHT);
            svg.text("kind", x, y + 4.0, "middle", &name);
        });
    }
}

fn point_on(curve: [Point; 4], share: f64) -> Point {
    let rest = 1.0 - share;
    let weights =
        [rest.powi(3), 3.0 * rest * rest * share, 3.0 * rest * share * share, share.powi(3)];
    let add =
        |(x, y): Point, (point, weight): (Point, f64)| (x + weight * point.0, y + weight * point.1);
    curve.into_iter().zip(weights).fold((0.0, 0.0), add)
}

/// The points of a cubic Bézier curve. Arrows that go down keep to the left and those that go up to
/// the right, so that the two arrows of a short cycle do not overlap.
fn curve(from: Outline, to: Outline) -> [Point; 4] {
    let at = |bar: Outline, share: f64| bar.left + share * (bar.right - bar.left).min(REACH);
    if to.top == from.top {
        // Pass below the row, and above it on the way back.
        let (x1, x2) = (at(from, 0.75), at(to, 0.25));
        let (y, direction) = if x2 > x1 { (from.bottom, 1.0) } else { (from.top, -1.0) };
        let far = y + direction * 0.9 * BEND;
        return [(x1, y), (x1, far), (x2, far), (x2, y + direction * 2.0)];
    }
    let is_down = to.top > from.top;
    let share = if is_down { 0.25 } else { 0.75 };
    let (x1, x2) = (at(from, share), at(to, share));
    let (y1, y2) = if is_down { (from.bottom, to.top - 2.0) } else { (from.top, to.bottom + 2.0) };
    // Bow the arrow to its right-hand side, so that the arrow back bows the other way.
    let (dx, dy) = (x2 - x1, y2 - y1);
    let scale = BEND / dx.hypot(dy).max(1.0);
    let (bow_x, bow_y) = (-1.5 * dy * scale, dx * scale / 2.0);
    let point = |share: f64| (x1 + share * dx + bow_x, y1 + share * dy + bow_y);
    [(x1, y1), point(1.0 / 3.0), point(2.0 / 3.0), (x2, y2)]
}
