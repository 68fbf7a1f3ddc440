//! Draws the dependencies between transactions as numbered arrows between their bars.

use whitewater_checker::txn::{Edge, EdgeKind};

use crate::svg::Svg;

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

/// Draws the edge with this number.
pub(super) fn draw(svg: &mut Svg, number: usize, edge: &Edge, (from, to): (Outline, Outline)) {
    let [start, first, second, end] = curve(edge.kind, from, to);
    let middle =
        |of: fn(Point) -> f64| (of(start) + 3.0 * (of(first) + of(second)) + of(end)) / 8.0;
    let (x, y) = (middle(|point| point.0), middle(|point| point.1));
    let [start, first, second, end] =
        [start, first, second, end].map(|(x, y)| format!("{x:.1} {y:.1}"));
    let name = format!("{number} · {}", edge.kind.word());
    let width = 7.0 * name.chars().count() as f64 + 6.0;
    let class = if is_order(edge.kind) { "dependency timed" } else { "dependency" };
    svg.group(class, &edge.reason, true, |svg| {
        svg.path("arrow", &format!("M{start}C{first} {second} {end}"));
        svg.rect("plate", x - width / 2.0, y - 8.0, width, 16.0);
        svg.text("kind", x, y + 4.0, "middle", &name);
    });
}

fn is_order(kind: EdgeKind) -> bool {
    matches!(kind, EdgeKind::Process | EdgeKind::RealTime)
}

/// The points of a cubic Bézier curve. Arrows that go down keep to the left and those that go up to
/// the right, so that the two arrows of a short cycle do not overlap.
fn curve(kind: EdgeKind, from: Outline, to: Outline) -> [Point; 4] {
    let at = |bar: Outline, share: f64| bar.left + share * (bar.right - bar.left).min(REACH);
    let (is_down, is_level) = (to.top > from.top, to.top == from.top);
    let share = if is_down { 0.25 } else { 0.75 };
    let (x1, x2) = match is_order(kind) {
        true => (from.right - 2.0, to.left + 2.0),
        false => (at(from, share), at(to, share)),
    };
    if is_level {
        // Pass below the row, and further below on the way back.
        let (y, depth) = (from.bottom, if x2 > x1 { 0.6 * BEND } else { 1.5 * BEND });
        return [(x1, y), (x1, y + depth), (x2, y + depth), (x2, y + 2.0)];
    }
    let (y1, y2) = if is_down { (from.bottom, to.top - 2.0) } else { (from.top, to.bottom + 2.0) };
    // Bow the arrow to its right-hand side, so that the arrow back bows the other way.
    let (dx, dy) = (x2 - x1, y2 - y1);
    let scale = BEND / dx.hypot(dy).max(1.0);
    let (bow_x, bow_y) = (-dy * scale, dx * scale / 2.0);
    let point = |share: f64| (x1 + share * dx + bow_x, y1 + share * dy + bow_y);
    [(x1, y1), point(1.0 / 3.0), point(2.0 / 3.0), (x2, y2)]
}
