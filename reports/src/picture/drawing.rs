//! Draws timelines as SVG, one lane at a time from the top. Node roles differ in bar height,
//! hatching and label, so that they do not depend on colour.
//!
//! A finding with a witness shows its operations. A finding without one, such as two leaders or a
//! panic, shows the roles of all nodes around that time.

use whitewater_checker::internal::health::{is_examined, sign_of};
use whitewater_checker::internal::timeline::Exemption;
use whitewater_checker::store::statistics::{
    InForce, NodeRoles, Operation, Outcome, Recording, Span, State,
};
use whitewater_history::analysis::{Finding, WitnessOperation};

use super::arrows::{self, Outline};
use super::ruler::Ruler;
use super::{
    Bar, Claim, Client, Picture, Placed, Side, is_blocked, kind, lay_out, operations, with_claims,
};
use crate::explanation::correlation::{leads, term_after};
use crate::explanation::progress;
use crate::format::html::Html;
use crate::format::palette::fault_look;
use crate::format::svg::Svg;
use crate::format::words::{Clock, duration, shortened};
use crate::load::Run;

const WIDTH: f64 = 1120.0;
pub(crate) const LEFT: f64 = 118.0;
pub(crate) const RIGHT: f64 = LEFT + COLUMN * (COLUMNS - 1) as f64;
/// The width of a ruler column: the average width of a label character at 13 px bold.
const COLUMN: f64 = 7.4;
pub(crate) const COLUMNS: usize = 134;
/// The top of the fault labels, below the axis. `FAULT` is the height of one label row.
const TOP: f64 = 24.0;
const FAULT: f64 = 19.0;
/// The maximum number of label rows for faults. Further labels appear only as tooltips.
const FAULT_ROWS_MAX: usize = 4;
/// The height of a row of operations. `BAR` is the height of the bar in it.
const ROW: f64 = 50.0;
/// The height of a row of transactions, with room for the arrows between them.
const ROW_WITH_ARROWS: f64 = 78.0;
const BAR: f64 = 26.0;
const NODE: f64 = 26.0;
/// The maximum numbers of faults and nodes. More would clutter the picture and make it taller than
/// a screen.
const MOST: (usize, usize) = (12, 7);
/// The minimum width at which a bar can be seen and hovered.
const BAR_WIDTH_MIN: f64 = 7.0;
/// The time shown on each side of a finding without operations. It is long enough to include an
/// election.
const MOMENT_NS: u64 = 1_500_000_000;

/// Draws a finding. `None` if the finding has no time. `id` must be unique within the page.
pub(crate) fn draw(id: &str, run: &Run, finding: &Finding) -> Option<Html> {
    let operations = operations(finding);
    let (from_ns, to_ns) = match run.is_untimed {
        true => window_of_positions(operations)?,
        false => window(operations, finding, run.recording.last_ns)?,
    };
    // Do not show time before the start of the run.
    let window = (from_ns.max(run.record.origin_ns.min(to_ns.saturating_sub(1))), to_ns);
    let ruler = Ruler::of_operations(operations, window, COLUMNS);
    let ruler = ruler.unwrap_or_else(|| Ruler::plain(window, COLUMNS));
    let picture = Picture::of(finding, &run.statistics, ruler, MOST, true);
    let clock = Clock(run.record.origin_ns);
    let mut drawing = Drawing::new(&picture.ruler, clock, &picture.faults);
    drawing.has_axis = !run.is_untimed;
    drawing.clients(&picture, finding);
    if let Some(sign) = sign_of(&finding.anomaly) {
        drawing.vitals(&run.vitals, sign, &finding.nodes);
    } else if operations.is_empty() && finding.until_ns.is_some() {
        drawing.responses(&run.recording, window);
    }
    drawing.nodes(picture.nodes.iter().copied(), &run.statistics.nodes);
    if operations.is_empty() {
        let is_outage = is_outage(finding);
        drawing.moment(finding.at_ns, if is_outage { " · outage begins" } else { "" });
        let until_ns = finding.until_ns;
        drawing.moment(
            until_ns,
            until_ns.filter(|_| is_outage).map_or("", |until_ns| served_again(run, until_ns)),
        );
    }
    let title = match operations.len() {
        0 => "The nodes around the violation".to_owned(),
        count => format!("Minimal failing set of {count} operations on a time axis"),
    };
    Some(drawing.finish(id, &title, &finding.explanation))
}

/// Whether the finding's period is one without service. The cluster may serve throughout a problem of one member.
pub(crate) fn is_outage(finding: &Finding) -> bool {
    const OF_A_MEMBER: [&str; 8] = [
        "node-hung",
        "left-behind",
        "member-not-working",
        "no-catch-up",
        "term-not-loaded",
        "leader-without-majority",
        "stop-hung",
        "change-unanswered",
    ];
    finding.until_ns.is_some()
        && !OF_A_MEMBER.contains(&&*finding.anomaly)
        && !is_examined(&finding.anomaly)
}

fn window(operations: &[WitnessOperation], finding: &Finding, last_ns: u64) -> Option<(u64, u64)> {
    let Some(first) = operations.iter().map(|operation| operation.invoked_at_ns).min() else {
        let at_ns = finding.at_ns?;
        // Show the whole outage, with a margin on both sides.
        let until_ns = finding.until_ns.unwrap_or(at_ns);
        let around_ns = match until_ns.saturating_sub(at_ns) / 8 {
            0 => MOMENT_NS,
            part_ns => part_ns.max(MOMENT_NS / 3),
        };
        return Some((at_ns.saturating_sub(around_ns), until_ns + around_ns));
    };
    let ends = operations.iter().map(|one| one.completed_at_ns.unwrap_or(one.invoked_at_ns));
    let last = ends.max().unwrap_or(first);
    let range = (last - first).max(2_000_000);
    // Leave room on the right, because a stale leader usually steps down soon afterwards.
    let right = (range / 4).min(last_ns.saturating_sub(last).max(range / 20));
    Some((first.saturating_sub(range / 12), last + right))
}

/// The window for a history whose times only count events.
fn window_of_positions(operations: &[WitnessOperation]) -> Option<(u64, u64)> {
    let times = || operations.iter().flat_map(|it| [Some(it.invoked_at_ns), it.completed_at_ns]);
    Some((times().flatten().min()?, times().flatten().max()? + 1))
}

/// The label for the end of an outage: either a success, or the point at which the clients stopped.
fn served_again(run: &Run, until_ns: u64) -> &'static str {
    let is_success =
        |one: &Operation| one.completed_at_ns == Some(until_ns) && one.outcome != Outcome::Info;
    match run.recording.operations.iter().any(is_success) {
        true => " · service resumes",
        false => " · still unavailable",
    }
}

pub(crate) struct Drawing<'a> {
    pub(crate) svg: Svg,
    ruler: &'a Ruler,
    clock: Clock,
    /// The faults and the positions of their labels.
    faults: Vec<(InForce<'a>, Placed)>,
    has_axis: bool,
    /// The top of the next lane.
    pub(crate) y: f64,
}

impl<'a> Drawing<'a> {
    pub(crate) fn new(ruler: &'a Ruler, clock: Clock, faults: &[InForce<'a>]) -> Drawing<'a> {
        let bar = |(fault, (from_ns, to_ns)): &InForce<'_>| Bar {
            left: ruler.column(*from_ns),
            right: ruler.column(*to_ns),
            close: ']',
            words: match faults.len() > MOST.0 {
                true => fault.id.to_string(),
                false => {
                    let ((_, sign), nodes) = (fault_look(fault.scope()), fault.nodes.join(" "));
                    format!("{sign} {} · {} · {nodes}", fault.id, fault.name)
                }
            },
            signs: String::new(),
        };
        let bars: Vec<Bar> = faults.iter().map(bar).collect();
        let (rows, placed) = lay_out(&bars, COLUMNS, shortened);
        let y = TOP + FAULT * rows.len().min(FAULT_ROWS_MAX) as f64 + 8.0;
        let faults = faults.iter().copied().zip(placed).collect();
        Drawing { svg: Svg::default(), ruler, clock, faults, has_axis: true, y }
    }

    pub(super) fn x(&self, time_ns: u64) -> f64 {
        LEFT + COLUMN * self.ruler.at(time_ns)
    }

    pub(super) fn shows(&self, time_ns: u64) -> bool {
        self.ruler.contains(time_ns)
    }

    /// Writes a lane's name, with a note in small print.
    pub(crate) fn name(&mut self, name: &str, minor: &str) {
        self.svg.text("name", LEFT - 14.0, self.y + 17.0, "end", name);
        self.svg.text("minor", LEFT - 14.0, self.y + 32.0, "end", minor);
    }

    /// Shades the periods in which progress was not required, in a lane of their own.
    pub(crate) fn exemptions(&mut self, exemptions: &[Exemption]) {
        if exemptions.is_empty() {
            return;
        }
        self.name("progress", "not required");
        let top = self.y + 8.0;
        for exemption in exemptions {
            let (left, reason) = (self.x(exemption.from_ns), progress::reason(exemption));
            let width = (self.x(exemption.to_ns) - left).max(1.0);
            let title =
                format!("{reason} · {}", self.clock.period((exemption.from_ns, exemption.to_ns)));
            self.svg.group("exempt", &title, false, |svg| {
                svg.rect("bar", left, top, width, 20.0);
                if width > COLUMN * reason.len() as f64 {
                    svg.text("minor", left + 5.0, top + 14.0, "start", &reason);
                }
            });
        }
        self.y += 40.0;
    }

    /// Draws how many writes and reads succeeded, and how many requests did not, over time.
    fn responses(&mut self, recording: &Recording, (from_ns, to_ns): (u64, u64)) {
        let mut lanes = [
            ("writes", "ok", "rate-ok"),
            ("reads", "ok", "rate-ok"),
            ("errors", "and timeouts", "rate-info"),
        ]
        .map(|it| (it, [0_u32; COLUMNS]));
        for one in &recording.operations {
            let Some(at_ns) = one.completed_at_ns.filter(|it| (from_ns..=to_ns).contains(it))
            else {
                continue;
            };
            let is_read =
                recording.functions.get(usize::from(one.function)).is_some_and(|it| it == "read");
            let lane = if one.outcome == Outcome::Ok { usize::from(is_read) } else { 2 };
            lanes[lane].1[self.ruler.column(at_ns)] += 1;
        }
        let most = lanes.iter().flat_map(|(_, counts)| counts).copied().max().unwrap_or(0);
        for ((name, minor, class), counts) in lanes {
            self.name(name, minor);
            self.y += ROW;
            for (column, count) in counts.into_iter().enumerate().filter(|(_, count)| *count > 0) {
                let height = 3.0 + (ROW - 14.0) * f64::from(count) / f64::from(most);
                self.svg.rect(
                    class,
                    LEFT + COLUMN * (column as f64 - 0.5),
                    self.y - height,
                    COLUMN - 1.0,
                    height,
                );
            }
            self.svg.line("separator", (LEFT, self.y), (RIGHT, self.y));
        }
    }

    fn clients(&mut self, picture: &Picture<'_>, finding: &Finding) {
        let edges = finding.cycle().map(|cycle| cycle.edges).unwrap_or_default();
        let row = if edges.is_empty() { ROW } else { ROW_WITH_ARROWS };
        let mut positions = Vec::new();
        for client in &picture.clients {
            let node_label = client.node.map(|node| format!("→ {}", shortened(node, 14)));
            self.name(&format!("client {}", client.process), &node_label.unwrap_or_default());
            positions.extend(self.client(client, finding, row));
            self.y += row * client.lanes.len() as f64;
            self.svg.line("grid", (LEFT, self.y - 6.0), (RIGHT, self.y - 6.0));
        }
        let lay_out =
            |of: &str| positions.iter().find(|(label, _)| *label == of).map(|(_, it)| *it);
        arrows::draw(&mut self.svg, &edges, &positions);
        if let Some((before, after, gap_ns)) = picture.gap
            && let (Some(from), Some(to)) = (lay_out(&before.label), lay_out(&after.label))
        {
            let (before, after) = (&before.label, &after.label);
            let text = format!("{before} ended {} before {after} began", duration(gap_ns));
            self.gap(from, to, &text);
        }
    }

    /// Draws a client's operations and returns the outline of each. `row` is the height of a row.
    fn client<'b>(
        &mut self,
        client: &'b Client<'_>,
        finding: &Finding,
        row: f64,
    ) -> Vec<(&'b str, Outline)> {
        let mut positions = Vec::new();
        for (operation, placed) in &client.operations {
            let (left, top) = (self.x(operation.invoked_at_ns), self.y + row * placed.row as f64);
            let right = operation.completed_at_ns.map_or(RIGHT, |time| self.x(time));
            let right = right.max(left + BAR_WIDTH_MIN);
            let outcome = match operation.outcome.as_str() {
                known @ ("ok" | "fail") => known,
                _ => "info",
            };
            let blocked = if is_blocked(operation, finding) { " blocked" } else { "" };
            let context = if operation.essential { "" } else { " context" };
            let class = format!("operation o-{outcome}{blocked}{context}");
            let title = self.title(operation) + &state_after(operation, finding);
            self.svg.group(&class, &title, true, |svg| {
                svg.rect("bar", left, top, right - left, BAR);
                caption(svg, "caption", (left, right), top + 18.0, placed);
            });
            positions
                .push((operation.label.as_str(), Outline { left, right, top, bottom: top + BAR }));
        }
        positions
    }

    fn title(&self, operation: &WitnessOperation) -> String {
        let begin = self.clock.bare(operation.invoked_at_ns);
        let time = match operation.completed_at_ns {
            Some(end) => {
                let took = duration(end.saturating_sub(operation.invoked_at_ns));
                format!("{begin} to {} s ({took})", self.clock.bare(end))
            }
            None => format!("from {begin} s, never answered"),
        };
        let node = operation.node.as_deref().map(|node| format!(" · {node}")).unwrap_or_default();
        let term = term_after("in", operation.term.unwrap_or_default());
        let context = if operation.essential { "" } else { " · shown for context" };
        let (label, process) = (&operation.label, operation.process);
        format!("{label} · client {process}{node}{term} · {} · {time}{context}", operation.text)
    }

    /// Draws the decisive real-time ordering as a labelled arrow in the space between the rows.
    fn gap(&mut self, before: Outline, after: Outline, text: &str) {
        let (x1, from, x2, to) = (before.right, before.top, after.left, after.top);
        let (y1, direction, words) = match to < from {
            true => (from, from - 15.0, from - 3.0),
            false => (from + BAR, from + BAR + 15.0, from + BAR + 12.0),
        };
        let (x2, y2) = (x2 + 2.0, if to > from { to - 2.0 } else { to + BAR + 2.0 });
        self.svg.path("order", &format!("M{x1:.1} {y1:.1}V{direction:.1}H{x2:.1}V{y2:.1}"));
        let width = COLUMN * text.chars().count() as f64;
        let x = (x1 + 6.0).min(RIGHT - width).max(LEFT);
        self.svg.text("order-name", x, words, "start", text);
    }

    /// Draws a lane of roles for each node, marking disputed leadership.
    pub(crate) fn nodes<'b>(
        &mut self,
        nodes: impl Iterator<Item = &'b NodeRoles>,
        all: &[NodeRoles],
    ) {
        for roles in nodes {
            self.name(&roles.node, "");
            for (span, claim) in with_claims(roles, all) {
                self.role(&roles.node, &span, claim);
            }
            self.y += NODE;
        }
    }

    fn role(&mut self, node: &str, span: &Span, claim: Claim) {
        let Some(stretch) = self.ruler.stretch(span.start_ns, span.end_ns) else { return };
        let (left, right) = (LEFT + COLUMN * stretch.0, LEFT + COLUMN * stretch.1);
        let (kind, width) = (kind(span), (right - left).max(1.5));
        let disputed = if claim == Claim::Undisputed { "" } else { " stale" };
        let (words, clock) = (words(span, claim), self.clock);
        let (begin, end) = (clock.bare(span.start_ns), clock.bare(span.end_ns));
        let (top, height) = match kind {
            "follower" => (self.y + 9.0, 5.0),
            "candidate" | "down" | "silent" => (self.y + 5.0, 14.0),
            _ => (self.y + 2.0, 20.0),
        };
        let title = format!("{node} · {words} · {begin} to {end} s");
        self.svg.group(&format!("role r-{kind}{disputed}"), &title, false, |svg| {
            svg.rect("bar", left, top, width, height);
            svg.rect("hatch", left, top, width, height);
            // Use the longest label that fits. For a leader, the shortest is just the term.
            let head = words.split(" · ").next().unwrap_or_default();
            let term = if leads(span) && span.term > 0 {
                format!("t{}", span.term)
            } else {
                String::new()
            };
            let fits = |text: &&str| COLUMN * text.chars().count() as f64 + 6.0 < width;
            let texts = [&*words, head, &*term];
            let has_words = !["follower", "candidate"].contains(&kind);
            if let Some(text) =
                texts.into_iter().find(fits).filter(|text| has_words && !text.is_empty())
            {
                svg.text("caption", left + 7.0, top + height / 2.0 + 4.0, "start", text);
            }
        });
    }

    /// Draws a labelled vertical marker across all lanes.
    pub(crate) fn moment(&mut self, at_ns: Option<u64>, meaning: &str) {
        let Some(at_ns) = at_ns.filter(|time| self.ruler.contains(*time)) else { return };
        let (x, text) = (self.x(at_ns), format!("◆ {}{meaning}", self.clock.moment(at_ns)));
        self.svg.line("moment", (x, TOP), (x, self.y));
        // Put the label to the left of the line if it would overflow on the right.
        let is_late = x + COLUMN * text.chars().count() as f64 > RIGHT;
        let (x, anchor) = if is_late { (x - 6.0, "end") } else { (x + 6.0, "start") };
        self.svg.text("moment-name", x, self.y + 8.0, anchor, &text);
    }

    /// Draws the axis and faults behind the lanes and returns the SVG.
    pub(crate) fn finish(self, id: &str, title: &str, description: &str) -> Html {
        let (mut svg, bottom) = (Svg::default(), self.y);
        for (time_ns, text) in
            self.ruler.ticks(self.clock, 10).into_iter().filter(|_| self.has_axis)
        {
            let x = self.x(time_ns);
            svg.line("tick", (x, TOP), (x, bottom));
            // Centre the label unless it would overflow the right edge.
            let anchor = if x > RIGHT - 20.0 { "end" } else { "middle" };
            svg.text("axis", x, TOP - 8.0, anchor, &text);
        }
        for ((fault, (from_ns, to_ns)), placed) in &self.faults {
            let ((class, sign), left) = (fault_look(fault.scope()), self.x(*from_ns));
            let right = self.x(*to_ns).max(left + 2.0);
            let row = placed.row.min(FAULT_ROWS_MAX - 1);
            let top = TOP + FAULT * row as f64;
            let [from, to] = [*from_ns, *to_ns].map(|time| self.clock.bare(time));
            let (id, name, nodes) = (fault.id, &fault.name, fault.nodes.join(" "));
            let title = format!("{sign} fault {id} · {name} · {nodes} · {from} to {to} s");
            svg.group("band", &title, false, |svg| {
                svg.rect(&format!("fault f-{class}"), left, top, right - left, bottom - top);
                svg.rect(&format!("hatch h-{class}"), left, top, right - left, FAULT - 2.0);
                svg.line(&format!("edge e-{class}"), (left, top), (left, top + FAULT - 2.0));
            });
            if row == placed.row {
                caption(&mut svg, "fault-name", (left, right), top + 13.0, placed);
            }
        }
        svg.append(self.svg);
        svg.finish(id, (WIDTH, bottom + 12.0), title, description)
    }
}

/// Writes a label at its computed position, inside a bar or next to it.
fn caption(svg: &mut Svg, class: &str, bar: (f64, f64), y: f64, placed: &Placed) {
    let (x, anchor, inside) = match placed.side {
        Side::Inside => (bar.0 + 7.0, "start", " inside"),
        Side::Right => (bar.1 + 7.0, "start", ""),
        Side::Left => (bar.0 - 7.0, "end", ""),
    };
    svg.text(&format!("{class}{inside}"), x, y, anchor, &placed.words);
}

/// The tooltip text for the key's state after an operation in the longest valid order.
fn state_after(operation: &WitnessOperation, finding: &Finding) -> String {
    let mut steps = finding.witness.iter().flat_map(|witness| &witness.order);
    let own = steps.find(|step| step.label == operation.label);
    own.map(|step| format!(" · state afterwards: {}", step.state)).unwrap_or_default()
}

pub(super) fn words(span: &Span, claim: Claim) -> String {
    let role = match claim {
        Claim::Undisputed => span.role.name(),
        Claim::Stale => "stale leader",
        Claim::Rival => "second leader",
    };
    let term = term_after("·", span.term);
    match span.state {
        State::Running => format!("{role}{term}"),
        State::Paused => format!("‖ paused · {role}{term}"),
        State::Stopped => "‖ stopped · from outside the run".to_owned(),
        State::Silent => "silent · no answer to status requests".to_owned(),
        State::Down => "✝ down".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use whitewater_history::analysis::Witness;

    use super::*;

    #[test]
    fn a_label_inside_the_blocked_bar_has_its_own_class() {
        let drawn = |end_ns: u64| {
            let one = |label: &str, from_ns: u64, to_ns: u64| WitnessOperation {
                label: label.to_owned(),
                text: "read → 1".to_owned(),
                invoked_at_ns: from_ns,
                completed_at_ns: Some(to_ns),
                ..WitnessOperation::default()
            };
            let operations = vec![one("B", 10_000_000, end_ns), one("C", 90_000_000, 90_100_000)];
            let witness =
                Witness { blocked: Some("B".to_owned()), operations, ..Witness::default() };
            let finding = Finding { witness: Some(witness), ..Finding::default() };
            draw("x", &Run::default(), &finding).unwrap().into_string()
        };
        // A label inside the bar needs a colour that contrasts with the bar.
        let inside = r#"class="caption inside" x="#;
        assert!(drawn(60_000_000).contains(" blocked") && drawn(60_000_000).contains(inside));
        assert!(drawn(11_000_000).contains(" blocked") && !drawn(11_000_000).contains(inside));
    }

    #[test]
    fn an_endless_operation_still_leaves_a_window() {
        let operation = WitnessOperation { invoked_at_ns: 50, ..WitnessOperation::default() };
        let (from, to) = window(&[operation], &Finding::default(), 60).unwrap();
        assert!(from < to);
        assert_eq!(window(&[], &Finding::default(), 60), None);
    }

    #[test]
    fn an_outage_is_shown_from_its_beginning_to_its_end() {
        let finding = Finding {
            at_ns: Some(10_000_000_000),
            until_ns: Some(26_000_000_000),
            ..Finding::default()
        };
        assert_eq!(window(&[], &finding, 60), Some((8_000_000_000, 28_000_000_000)));
        assert!(is_outage(&finding));
        assert!(!is_outage(&Finding { anomaly: "left-behind".into(), ..finding }));
    }
}
