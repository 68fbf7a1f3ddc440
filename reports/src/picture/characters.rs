//! Draws the timeline of a finding as text, for the terminal, the step summary and explain.txt.

use whitewater_checker::recording::fault::Scope;
use whitewater_checker::store::statistics::{InForce, NodeRoles, Span, Statistics};
use whitewater_history::analysis::{Finding, WitnessOperation};

use super::ruler::Ruler;
use super::{Claim, Client, Lane, Picture, in_order, kind, operations, with_claims};
use crate::explanation::correlation::leads;
use crate::format::words::{Clock, cut, duration, plain, wrapped};

/// The maximum width of the row names.
const NAMES_MAX: usize = 12;
/// The maximum numbers of faults and nodes shown.
const MOST: (usize, usize) = (3, 5);
/// A narrower picture does not fit, and a wider one wraps in logs.
const WIDTH_MIN: usize = 32;
const WIDTH_MAX: usize = 110;

/// The legend of the symbols, for explain.txt.
pub(crate) const LEGEND: &str = "[ ] an operation from its request to its reply · ━ leader  · follower  ‖ paused  \
                                 ░ silent  ✝ down  ? candidate · seconds since the beginning of the run";

/// The ASCII replacement for a drawing symbol.
fn in_ascii(ink: char) -> char {
    match ink {
        '─' => '-',
        '━' => '=',
        '·' => '.',
        '‖' | '├' | '┤' => '|',
        '░' => '_',
        '✝' | '×' => 'x',
        '✕' => 'X',
        // The end of an operation that never completed.
        '…' => '>',
        other => other,
    }
}

/// Draws a finding's witness as lines of at most `width` characters. Empty if it has no witness.
pub(crate) fn draw(
    finding: &Finding,
    statistics: &Statistics,
    clock: Clock,
    width: usize,
    unicode: bool,
) -> Vec<String> {
    let (operations, width) = (operations(finding), width.clamp(WIDTH_MIN, WIDTH_MAX));
    let Some(first) = operations.iter().map(|one| one.invoked_at_ns).min() else {
        return Vec::new();
    };
    let last = operations.iter().map(end_of).max().unwrap_or(first);
    let pad = ((last - first) / 10).max(1_000_000);
    let longest = operations.iter().map(|one| client(one.process, one.node.as_deref()).len());
    // Leave room for a row name such as `fault 5`.
    let names = (longest.max().unwrap_or(0).max(7) + 2).min(NAMES_MAX);
    let window = (first.saturating_sub(pad), last + pad);
    let Some(ruler) = Ruler::of_operations(operations, window, width - names) else {
        let line = |one| cut(&listed(one, clock, unicode), width, unicode);
        return in_order(operations).into_iter().map(line).collect();
    };
    let picture = Picture::of(finding, statistics, ruler, MOST, unicode);
    let page = Page { ruler: &picture.ruler, names, unicode };
    let mut lines = vec![page.axis(clock)];
    lines.extend(picture.faults.iter().map(|fault| page.fault(fault)));
    lines.extend(picture.clients.iter().flat_map(|client| page.client(client)));
    lines.extend(picture.gap.map(|(before, after, gap_ns)| {
        page.gap(end_of(before), after.invoked_at_ns, &duration(gap_ns))
    }));
    lines.extend(picture.nodes.iter().map(|roles| page.node(roles, &statistics.nodes)));
    // Print truncated labels in full below the picture.
    let placed = picture.clients.iter().flat_map(|client| &client.operations);
    let is_cut: Vec<&String> =
        placed.filter(|(_, placed)| placed.is_cut).map(|(one, _)| &one.label).collect();
    let in_full = operations.iter().filter(|one| is_cut.contains(&&one.label));
    let in_full = in_full.map(|one| plain(&format!("{} = {}", one.label, one.text), unicode));
    lines.extend(in_full.flat_map(|text| wrapped(&text, width)));
    lines
}

/// One operation as a line of text. This is the fallback if there are too few columns for bars.
fn listed(one: &WitnessOperation, clock: Clock, unicode: bool) -> String {
    let end = one.completed_at_ns.map(|end| format!("to {} s", clock.bare(end)));
    let end = end.unwrap_or_else(|| "never answered".to_owned());
    let begin = clock.bare(one.invoked_at_ns);
    plain(&format!("{} {begin} {end} c{} {}", one.label, one.process, one.text), unicode)
}

fn end_of(operation: &WitnessOperation) -> u64 {
    operation.completed_at_ns.unwrap_or(operation.invoked_at_ns)
}

/// The row name for a client and the node that it used: `c56 > n3`.
fn client(process: u64, node: Option<&str>) -> String {
    let node = node.map(|node| format!(" > {node}")).unwrap_or_default();
    format!("c{process}{node}")
}

struct Page<'a> {
    ruler: &'a Ruler,
    /// The width of the row names, to the left of the ruler.
    names: usize,
    unicode: bool,
}

impl Page<'_> {
    fn lane(&self) -> Lane {
        Lane::new(self.ruler.last_column() + 1)
    }

    fn line(&self, name: &str, lane: &Lane) -> String {
        let (names, text) = (self.names, lane.text());
        let name = cut(&plain(name, self.unicode), names - 1, self.unicode);
        let text = if self.unicode { text } else { text.chars().map(in_ascii).collect() };
        format!("{name:<names$}{text}").trim_end().to_owned()
    }

    fn axis(&self, clock: Clock) -> String {
        let (mut lane, cells) = (self.lane(), self.ruler.last_column() + 1);
        let count = u32::try_from(cells / 14).unwrap_or(4).max(2);
        let mut free = 0;
        for (time_ns, text) in self.ruler.ticks(clock, count) {
            let (at, length) = (self.ruler.column(time_ns), text.chars().count());
            if at >= free && at + length <= cells {
                lane.write(at, &text);
                free = at + length + 1;
            }
        }
        self.line("", &lane)
    }

    fn fault(&self, (fault, (from_ns, to_ns)): &InForce<'_>) -> String {
        let mark = match fault.scope() {
            Scope::ProcessPaused => '‖',
            Scope::ProcessDown => '✝',
            Scope::LinksCut => '/',
            _ => '#',
        };
        let mut lane = self.lane();
        let (left, right) = (self.ruler.column(*from_ns), self.ruler.column(*to_ns));
        lane.fill(left, right, mark);
        self.caption(
            &mut lane,
            (left, right),
            &format!("{} {}", fault.nodes.join(" "), fault.name),
        );
        self.line(&format!("fault {}", fault.id), &lane)
    }

    /// Writes a caption in the middle of a bar, or next to it. If it fits in neither place, it is
    /// truncated to the widest one.
    fn caption(&self, lane: &mut Lane, (left, right): (usize, usize), text: &str) {
        let inside = (right - left + 1).saturating_sub(6);
        let (before, after) = (left, self.ruler.last_column() - right);
        let widest = inside.max(before.max(after).saturating_sub(1));
        let text = cut(&plain(text, self.unicode), widest, self.unicode);
        let length = text.chars().count();
        if length <= inside {
            lane.write(left + (right - left - length) / 2, &format!(" {text} "));
        } else if length < after {
            lane.write(right + 2, &text);
        } else {
            lane.write(left.saturating_sub(1 + length), &text);
        }
    }

    fn client(&self, of: &Client<'_>) -> Vec<String> {
        let name = client(of.process, of.node);
        of.lanes.iter().map(|lane| self.line(&name, lane)).collect()
    }

    fn gap(&self, from_ns: u64, to_ns: u64, length: &str) -> String {
        let mut lane = self.lane();
        let left = self.ruler.column(from_ns);
        let right = self.ruler.column(to_ns).max(left);
        lane.fill(left, right, '─');
        lane.write(left, "├");
        lane.write(right, "┤");
        self.caption(&mut lane, (left, right), length);
        self.line("gap", &lane)
    }

    fn node(&self, roles: &NodeRoles, all: &[NodeRoles]) -> String {
        let mut lane = self.lane();
        for (span, claim) in with_claims(roles, all) {
            if self.ruler.stretch(span.start_ns, span.end_ns).is_none() {
                continue;
            }
            let [left, right] = [span.start_ns, span.end_ns].map(|time| self.ruler.column(time));
            lane.fill(left, right, mark(&span));
            let stale = if claim == Claim::Stale { "stale " } else { "" };
            let term = if span.term > 0 { format!("t{} ", span.term) } else { String::new() };
            let text = format!(" {stale}leader {term}");
            if leads(&span) && right - left > text.chars().count() + 1 {
                lane.write(left + 2, &text);
            }
        }
        self.line(&roles.node, &lane)
    }
}

fn mark(span: &Span) -> char {
    match kind(span) {
        "down" => '✝',
        "silent" => '░',
        "paused" => '‖',
        "leader" => '━',
        "candidate" => '?',
        _ => '·',
    }
}
