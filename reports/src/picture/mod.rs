//! Lays out the timeline of a finding: client operations, the nodes involved, leaders and faults.
//!
//! This module selects the elements and positions their labels. [`drawing`] renders the layout as
//! SVG, and [`characters`] renders it as text.

mod arrows;
pub(crate) mod characters;
pub(crate) mod drawing;
pub(crate) mod ruler;
mod vitals;

use whitewater_checker::store::statistics::{InForce, NodeRoles, Span, State, Statistics};
use whitewater_history::analysis::{Finding, WitnessOperation};
use whitewater_history::internal::SharedSort;
use whitewater_raft::event::Role;

use crate::explanation::correlation::leads;
use crate::explanation::isolation;
use crate::format::words::{cut, group_by_key, plain};
use ruler::Ruler;

struct Picture<'a> {
    ruler: Ruler,
    faults: Vec<InForce<'a>>,
    clients: Vec<Client<'a>>,
    /// The two operations whose real-time order is decisive, and the time between them.
    gap: Option<(&'a WitnessOperation, &'a WitnessOperation, u64)>,
    nodes: Vec<&'a NodeRoles>,
}

/// The operations that one client sent to one node, with their label positions.
struct Client<'a> {
    process: u64,
    node: Option<&'a str>,
    lanes: Vec<Lane>,
    operations: Vec<(&'a WitnessOperation, Placed)>,
}

impl<'a> Picture<'a> {
    /// `most` is the maximum number of faults and of nodes.
    fn of(
        finding: &'a Finding,
        statistics: &'a Statistics,
        ruler: Ruler,
        most: (usize, usize),
        unicode: bool,
    ) -> Picture<'a> {
        let gap = finding.witness.as_ref().and_then(|it| it.gap.as_ref()).and_then(|gap| {
            let at = |label: &str| operations(finding).iter().find(|one| one.label == label);
            Some((at(&gap.before)?, at(&gap.after)?, gap.gap_ns))
        });
        Picture {
            faults: faults_shown(statistics, &ruler, most.0),
            clients: clients(finding, &ruler, unicode),
            gap,
            nodes: nodes_shown(statistics, finding, &ruler, most.1),
            ruler,
        }
    }
}

/// The operations of a finding's witness. Empty if it has none.
pub(crate) fn operations(finding: &Finding) -> &[WitnessOperation] {
    finding.witness.as_ref().map_or(&[], |witness| &witness.operations)
}

fn clients<'a>(finding: &'a Finding, ruler: &Ruler, unicode: bool) -> Vec<Client<'a>> {
    let last = ruler.last_column();
    let cycle = finding.cycle();
    let bar = |one: &&WitnessOperation| {
        let caption = cycle.as_ref().and_then(|cycle| isolation::caption(cycle, &one.label));
        let rejected = if one.outcome == "fail" { " ×" } else { "" };
        let blocked = if is_blocked(one, finding) { " ✕" } else { "" };
        Bar {
            left: ruler.column(one.invoked_at_ns),
            right: one.completed_at_ns.map_or(last, |time| ruler.column(time)),
            close: if one.completed_at_ns.is_some() { ']' } else { '…' },
            words: plain(
                &format!("{} {}", one.label, caption.as_ref().unwrap_or(&one.text)),
                unicode,
            ),
            signs: format!("{rejected}{blocked}"),
        }
    };
    let by_client = in_order(operations(finding)).into_iter();
    let by_client = by_client.map(|one| ((one.process, one.node.as_deref()), one));
    let client = |((process, node), own): ((u64, Option<&'a str>), Vec<&'a WitnessOperation>)| {
        let bars: Vec<Bar> = own.iter().map(bar).collect();
        let (lanes, placed) = lay_out(&bars, last + 1, |text, columns| cut(text, columns, unicode));
        Client { process, node, lanes, operations: own.into_iter().zip(placed).collect() }
    };
    group_by_key(by_client).into_iter().map(client).collect()
}

fn in_order(operations: &[WitnessOperation]) -> Vec<&WitnessOperation> {
    let mut sorted: Vec<&WitnessOperation> = operations.iter().collect();
    sorted.order_by_key(|operation| operation.invoked_at_ns);
    sorted
}

pub(crate) fn is_blocked(operation: &WitnessOperation, finding: &Finding) -> bool {
    let blocked = finding.witness.as_ref().and_then(|witness| witness.blocked.as_ref());
    blocked == Some(&operation.label)
}

/// The nodes to show: those that served an operation, that the finding lists, or that led in the
/// window. If the finding has no operations, all nodes are shown.
fn nodes_shown<'a>(
    statistics: &'a Statistics,
    finding: &Finding,
    ruler: &Ruler,
    most: usize,
) -> Vec<&'a NodeRoles> {
    let operations = operations(finding);
    let led = |span: &Span| {
        span.role == Role::Leader && ruler.stretch(span.start_ns, span.end_ns).is_some()
    };
    let is_shown = |roles: &&NodeRoles| {
        operations.is_empty()
            || operations.iter().any(|one| one.node.as_ref() == Some(&roles.node))
            || finding.nodes.contains(&roles.node)
            || roles.spans.iter().any(led)
    };
    statistics.nodes.iter().filter(is_shown).take(most).collect()
}

/// The faults active within the window. If there are more than `most`, the latest ones.
pub(crate) fn faults_shown<'a>(
    statistics: &'a Statistics,
    ruler: &Ruler,
    most: usize,
) -> Vec<InForce<'a>> {
    let is_inside = |(_, (from, to)): &InForce<'_>| ruler.stretch(*from, *to).is_some();
    let shown: Vec<InForce<'_>> = statistics.in_force().filter(is_inside).collect();
    shown[shown.len().saturating_sub(most)..].to_vec()
}

/// Whether another leader conflicts with a node's leadership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Claim {
    /// There is no conflict.
    Undisputed,
    /// Another node leads a higher term, so this node's responses may be stale.
    Stale,
    /// Another node leads the same term, which violates election safety.
    Rival,
}

/// A node's role spans, split where another leader starts to conflict with them.
pub(crate) fn with_claims(roles: &NodeRoles, all: &[NodeRoles]) -> Vec<(Span, Claim)> {
    let cut = |span: &Span| {
        let disputed = disputed_from(span, &roles.node, all);
        let (from_ns, claim) = disputed.unwrap_or((span.start_ns, Claim::Undisputed));
        let before = (Span { end_ns: from_ns, ..span.clone() }, Claim::Undisputed);
        let before = (span.start_ns < from_ns).then_some(before);
        before.into_iter().chain([(Span { start_ns: from_ns, ..span.clone() }, claim)])
    };
    roles.spans.iter().flat_map(cut).collect()
}

fn disputed_from(span: &Span, node: &str, all: &[NodeRoles]) -> Option<(u64, Claim)> {
    if !leads(span) {
        return None;
    }
    all.iter()
        .filter(|other| other.node != node)
        .flat_map(|other| &other.spans)
        // Without terms, there is no way to know which leader is stale.
        .filter(|there| leads(there) && there.term >= span.term && there.term > 0)
        .filter(|there| there.start_ns < span.end_ns && there.end_ns > span.start_ns)
        .map(|there| {
            let claim = if there.term == span.term { Claim::Rival } else { Claim::Stale };
            (there.start_ns.max(span.start_ns), claim)
        })
        .min_by_key(|(from_ns, _)| *from_ns)
}

/// The style of a span. The process state takes precedence over the node's last known role.
pub(crate) fn kind(span: &Span) -> &'static str {
    match (span.state, span.role) {
        (State::Down, _) => "down",
        (State::Silent, _) => "silent",
        (State::Paused | State::Stopped, _) => "paused",
        (_, Role::Leader) => "leader",
        (_, Role::Candidate | Role::PreCandidate) => "candidate",
        _ => "follower",
    }
}

/// One row of character cells.
#[derive(Clone, Debug)]
struct Lane {
    cells: Vec<char>,
}

impl Lane {
    fn new(columns: usize) -> Lane {
        Lane { cells: vec![' '; columns] }
    }

    fn fill(&mut self, left: usize, right: usize, mark: char) {
        self.cells[left..=right].fill(mark);
    }

    fn write(&mut self, at: usize, text: &str) {
        for (cell, c) in self.cells.iter_mut().skip(at).zip(text.chars()) {
            *cell = c;
        }
    }

    fn text(&self) -> String {
        self.cells.iter().collect()
    }

    /// The numbers of blank columns before and after a bar.
    fn room(&self, bar: &Bar) -> (usize, usize) {
        let after = self.cells[bar.right + 1..].iter().take_while(|cell| **cell == ' ').count();
        let before = self.cells[..bar.left].iter().rev().take_while(|cell| **cell == ' ').count();
        (before, after)
    }

    /// Draws a bar. `None` if it would overlap or touch another bar.
    fn draw(&mut self, bar: &Bar) -> Option<()> {
        let around = bar.left.saturating_sub(1)..self.cells.len().min(bar.right + 2);
        self.cells[around].iter().all(|cell| *cell == ' ').then(|| {
            self.fill(bar.left, bar.right, '─');
            if bar.right > bar.left {
                self.write(bar.left, "[");
                self.write(bar.right, &bar.close.to_string());
            } else {
                self.write(bar.left, "|");
            }
        })
    }

    /// Writes a bar's full label inside it or next to it. `None` if there is no room.
    fn write_beside(&mut self, bar: &Bar) -> Option<Side> {
        let (text, (before, after)) = (bar.text(), self.room(bar));
        let length = text.chars().count();
        let end = bar.right + 1 + after;
        if length < bar.right - bar.left {
            // Separate the label from the rest of the bar, as in `[B write 41 ──]`.
            let blank = if length + 2 < bar.right - bar.left { " " } else { "" };
            self.write(bar.left + 1, &format!("{text}{blank}"));
            Some(Side::Inside)
        } else if length < after && (length + 1 < after || end == self.cells.len()) {
            self.write(bar.right + 2, &text);
            Some(Side::Right)
        } else if length < before && (length + 1 < before || before == bar.left) {
            self.write(bar.left - 1 - length, &text);
            Some(Side::Left)
        } else {
            None
        }
    }
}

/// A bar whose length shows a duration. It is never stretched to fit its label.
#[derive(Clone, Debug)]
struct Bar {
    left: usize,
    right: usize,
    /// The character the bar ends with.
    close: char,
    /// The label, which may be truncated.
    words: String,
    /// Symbols after the label, which are never truncated.
    signs: String,
}

impl Bar {
    fn text(&self) -> String {
        format!("{}{}", self.words, self.signs)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Side {
    Inside,
    Right,
    Left,
}

#[derive(Clone, Debug)]
struct Placed {
    row: usize,
    side: Side,
    /// The label, truncated if necessary.
    words: String,
    is_cut: bool,
}

/// Assigns each bar a row and a label position. The label goes inside the bar if it fits, and
/// otherwise next to it. If neither works, the bar moves to another row. Returns the rows and the
/// placement of each bar.
fn lay_out(
    bars: &[Bar],
    columns: usize,
    cut: impl Fn(&str, usize) -> String,
) -> (Vec<Lane>, Vec<Placed>) {
    let whole = |row: usize, side: Side, bar: &Bar| {
        Some(Placed { row, side, words: bar.text(), is_cut: false })
    };
    // Draw all bars of the shared row first, so that no label covers a later bar.
    let mut shared = Lane::new(columns);
    let is_sharing: Vec<bool> = bars.iter().map(|bar| shared.draw(bar).is_some()).collect();
    let share = |(bar, is_sharing): (&Bar, bool)| {
        let side = is_sharing.then(|| shared.write_beside(bar))?;
        if side.is_none() {
            // Erase the bar, because it moves to another row with its label.
            shared.fill(bar.left, bar.right, ' ');
        }
        whole(0, side?, bar)
    };
    let mut placed: Vec<Option<Placed>> = bars.iter().zip(is_sharing).map(share).collect();
    let mut rows: Vec<Lane> = placed.iter().flatten().next().map(|_| shared).into_iter().collect();
    for (lay_out, bar) in placed.iter_mut().zip(bars).filter(|(lay_out, _)| lay_out.is_none()) {
        *lay_out = rows.iter_mut().enumerate().skip(1).find_map(|(row, lane)| {
            let mut with_bar = lane.clone();
            with_bar.draw(bar)?;
            let side = with_bar.write_beside(bar)?;
            *lane = with_bar;
            whole(row, side, bar)
        });
        if lay_out.is_some() {
            continue;
        }
        let mut lane = Lane::new(columns);
        lane.draw(bar);
        let side = lane.write_beside(bar);
        *lay_out = side.and_then(|side| whole(rows.len(), side, bar)).or_else(|| {
            // Truncate the label to the widest free space in the row.
            let (before, after) = lane.room(bar);
            let widest = (bar.right - bar.left).max(before).max(after).saturating_sub(1);
            let words = cut(&bar.words, widest.saturating_sub(bar.signs.chars().count()));
            let bar = Bar { words, ..bar.clone() };
            let side = lane.write_beside(&bar).unwrap_or(Side::Inside);
            Some(Placed { row: rows.len(), side, words: bar.text(), is_cut: true })
        });
        rows.push(lane);
    }
    (rows, placed.into_iter().flatten().collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn leader(node: &str, term: u64, start_ns: u64, end_ns: u64) -> NodeRoles {
        let span = Span { start_ns, end_ns, role: Role::Leader, term, state: State::Running };
        NodeRoles { node: node.to_owned(), from_trace: true, spans: vec![span] }
    }

    #[test]
    fn a_silent_or_stopped_node_is_not_drawn_as_leader() {
        let state = |state| Span { state, ..leader("n1", 7, 0, 50).spans[0].clone() };
        for (silent, drawn) in
            [(State::Silent, "silent"), (State::Stopped, "paused"), (State::Down, "down")]
        {
            let span = state(silent);
            assert_eq!(kind(&span), drawn);
            assert!(!leads(&span));
            let words = drawing::words(&span, Claim::Undisputed);
            assert!(!words.contains("leader"), "{words}");
        }
        assert_eq!(kind(&state(State::Running)), "leader");
    }

    #[test]
    fn a_reign_is_stale_from_the_election_of_a_higher_term() {
        let all = [leader("n1", 7, 0, 50), leader("n2", 8, 40, 90), leader("n3", 6, 45, 60)];
        let cut = |index: usize| -> Vec<(u64, u64, Claim)> {
            let spans = with_claims(&all[index], &all).into_iter();
            spans.map(|(span, claim)| (span.start_ns, span.end_ns, claim)).collect()
        };
        assert_eq!(cut(0), [(0, 40, Claim::Undisputed), (40, 50, Claim::Stale)]);
        assert_eq!(cut(1), [(40, 90, Claim::Undisputed)]);
        assert_eq!(cut(2), [(45, 60, Claim::Stale)]);
        let rivals = [leader("n1", 7, 0, 50), leader("n2", 7, 40, 90)];
        assert_eq!(with_claims(&rivals[1], &rivals)[0].1, Claim::Rival);
    }

    fn bar(left: usize, right: usize, words: &str) -> Bar {
        Bar { left, right, close: ']', words: words.to_owned(), signs: String::new() }
    }

    fn placed(bars: &[Bar]) -> (Vec<String>, Vec<Placed>) {
        let cut = |text: &str, columns: usize| text.chars().take(columns).collect();
        let (rows, placed) = lay_out(bars, 20, cut);
        (rows.iter().map(|row| row.text().trim_end().to_owned()).collect(), placed)
    }

    #[test]
    fn labels_go_inside_next_to_the_bar_or_in_a_new_row() {
        let drawn = |bars: &[Bar]| placed(bars).0;
        assert_eq!(drawn(&[bar(0, 10, "A r 1")]), ["[A r 1 ───]"]);
        assert_eq!(drawn(&[bar(2, 4, "A r 1")]), ["  [─] A r 1"]);
        assert_eq!(drawn(&[bar(15, 19, "A r 1")]), ["         A r 1 [───]"]);
        assert_eq!(
            drawn(&[bar(0, 2, "A r 1"), bar(5, 7, "B w 2")]),
            ["     [─] B w 2", "[─] A r 1"]
        );
    }

    #[test]
    fn words_without_room_are_cut_and_counted() {
        let (rows, placed) = placed(&[bar(4, 10, "A write 1234567890")]);
        assert_eq!(rows, ["    [─────] A write"]);
        assert!(placed[0].is_cut && placed[0].words == "A write ");
    }
}
