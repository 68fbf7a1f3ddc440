//! Renders the verdict for a terminal, and its longer form, `witness/explain.txt`.
//!
//! Unicode and colour are optional. Control characters in text from the system under test are
//! replaced, so that a value cannot move the cursor.

use std::fmt::Write as _;
use std::path::Path;

use anstyle::{AnsiColor, Style};
use whitewater_checker::Verdict;
use whitewater_checker::internal::StartedBy;
use whitewater_checker::internal::{evidence_check, is_record_line};
use whitewater_checker::store::run_folder::{REPORT, RunRecord};
use whitewater_checker::store::statistics::Statistics;
use whitewater_history::analysis::{Finding, Witness};
use whitewater_history::internal::{SharedSort, crash, is_violation_class};

use super::fitting::{BRIEF_LINES_MAX, Block, Rank, fit};
use crate::TerminalStyle;
use crate::explanation::causes::known_in_words;
use crate::explanation::isolation::{self, isolation_lines, recorded_lines};
use crate::explanation::progress;
use crate::format::palette::verdict_style;
use crate::format::words::{Clock, clean, counted, duration, plain, shortened, thousands, wrapped};
use crate::load::Run;
use crate::picture::characters;
use crate::story::{
    Story, as_executed, checks_in_words, confirm_fix, evidence_warnings, families_untested_briefly,
    lasted, path_shown, show_command, with_possible_checks,
};

/// The maximum number of server log lines shown. The report has all of them.
const EVIDENCE_MAX: usize = 4;
/// Narrower output does not fit, and wider lines are hard to read.
const WIDTH_MIN: usize = 32;
const WIDTH_MAX: usize = 110;
const FILE_WIDTH: usize = 100;

/// Renders the verdict of a run for a terminal.
pub fn terminal(record: &RunRecord, statistics: &Statistics, style: TerminalStyle) -> String {
    render(record, statistics, &Story::from_record(record, statistics), style)
}

/// Like [`terminal`], with the client errors and the pattern that the run's folder shows.
pub fn terminal_for_folder(
    folder: &Path,
    record: &RunRecord,
    statistics: &Statistics,
    style: TerminalStyle,
) -> String {
    let record = &with_possible_checks(record, folder);
    let story = Story::from_record(record, statistics).with_folder(folder, record, statistics);
    render(record, statistics, &story, style)
}

/// What a run prints: the parts of [`terminal_for_folder`] that fit, the `warnings`, and the next commands.
pub fn brief(
    (folder, record, statistics): (&Path, &RunRecord, &Statistics),
    warnings: &[String],
    style: TerminalStyle,
) -> String {
    let record = &with_possible_checks(record, folder);
    let story = Story::from_record(record, statistics).with_folder(folder, record, statistics);
    let style = TerminalStyle { width: style.width.clamp(WIDTH_MIN, WIDTH_MAX), ..style };
    let mut blocks = blocks(record, statistics, &story, style);
    blocks.retain(|it| it.0 != Rank::Omitted);
    // These are about the target file, and `show` does not have them.
    blocks.push((Rank::Always, warnings.iter().map(|it| format!("  warning: {it}")).collect()));
    let again = Some(&record.settings.command)
        .filter(|it| !it.is_empty() && record.verdict != Verdict::Pass);
    let next = [
        ("known? ", known_flag(record, &story)),
        ("again  ", again.cloned()),
        ("seed   ", record.known_seed().filter(|_| again.is_none()).map(|it| it.to_string())),
        ("fixed? ", confirm_fix(record, folder)),
        ("report ", Some(path_shown(&folder.join(REPORT)))),
    ];
    let next = next
        .into_iter()
        .filter_map(|(name, it)| Some(format!("  {name} {}", plain(&it?, style.unicode))));
    let mut next = Vec::from_iter(next);
    let (mut lines, is_cut) = fit(blocks, BRIEF_LINES_MAX - next.len());
    if is_cut {
        next.insert(0, format!("  more    {}", show_command(record, folder)));
    }
    lines.extend(next);
    lines.into_iter().map(|line| line + "\n").collect()
}

/// Users assume that a cluster that passes has failed over, so a run that does not show it says so.
fn liveness_untested(record: &RunRecord) -> Option<String> {
    let check = record.analysis.checks.iter().find(|it| it.name == "liveness")?;
    let needed = check.exercise.as_ref().filter(|_| record.settings.nodes > 1)?;
    Some(format!("warning: liveness was not tested: {}. It needs {needed}.", check.summary))
}

fn render(
    record: &RunRecord,
    statistics: &Statistics,
    story: &Story<'_>,
    style: TerminalStyle,
) -> String {
    let style = TerminalStyle { width: style.width.clamp(WIDTH_MIN, WIDTH_MAX), ..style };
    let blocks =
        blocks(record, statistics, story, style).into_iter().filter(|it| it.0 != Rank::Failures);
    let spaced = blocks.flat_map(|(rank, lines)| {
        let is_note = matches!(rank, Rank::Always | Rank::Warning | Rank::Note);
        (!is_note).then(String::new).into_iter().chain(lines)
    });
    spaced.map(|line| line + "\n").collect()
}

/// All parts of the verdict, in order. None is empty.
fn blocks(
    record: &RunRecord,
    statistics: &Statistics,
    story: &Story<'_>,
    style: TerminalStyle,
) -> Vec<Block> {
    let mut notes =
        record.objectives.lines().into_iter().map(|it| (Rank::Always, it)).collect::<Vec<_>>();
    if record.verdict == Verdict::Pass && !record.analysis.checks.is_empty() {
        let evidence = evidence_check(&record.analysis).filter(|it| !it.summary.is_empty());
        let all = [
            (Rank::Note, Some(checks_in_words(&record.analysis))),
            (Rank::Note, isolation::satisfied(&record.analysis)),
            (Rank::Note, story.progress.as_ref().map(progress::summary)),
            (Rank::Warning, liveness_untested(record)),
            (Rank::Note, families_untested_briefly(record, statistics)),
            (Rank::Warning, evidence.map(|check| format!("note: {}", check.summary))),
        ];
        notes.extend(all.into_iter().filter_map(|(rank, text)| Some((rank, text?))));
    }
    let warnings = evidence_warnings(&record.analysis, story).into_iter();
    let warnings = warnings.chain(record.analysis.busy_machine());
    notes.extend(warnings.map(|it| (Rank::Warning, format!("warning: {it}"))));
    notes.extend(story.causes.absent.iter().map(|note| (Rank::Warning, format!("note: {note}"))));
    let notes = notes
        .into_iter()
        .map(|(rank, it)| (rank, wrapped(&plain(&it, style.unicode), style.width - 2)));
    let details =
        (record.verdict != Verdict::Pass).then(|| details(record, statistics, story, style));
    let known = story.causes.known.iter().map(|it| (Rank::Detail, known(it, story, style)));
    let rest =
        notes.chain(details.into_iter().flatten()).chain(known).filter(|it| !it.1.is_empty());
    let indent = |line: String| if line.is_empty() { line } else { format!("  {line}") };
    let rest = rest.map(|(rank, lines)| (rank, lines.into_iter().map(indent).collect()));
    [(Rank::Always, head(record, statistics, &story.tagline, style))]
        .into_iter()
        .chain(rest)
        .collect()
}

/// The summary line, such as `PASS  register · kill   98,732 ok operations, 6/7 faults had an
/// effect, failover p50 1.38 s  [57.0 s]`. It is wrapped if the terminal is too narrow.
fn head(
    record: &RunRecord,
    statistics: &Statistics,
    tagline: &str,
    style: TerminalStyle,
) -> Vec<String> {
    let word = verdict_style(record.verdict).word;
    let known = known_in_words(&record.analysis).filter(|_| record.verdict == Verdict::Pass);
    let word = &*known.map_or(word.to_owned(), |known| format!("{word} ({known})"));
    let scenario = plain(&as_executed(record, statistics), style.unicode);
    let took = plain(&lasted(record), style.unicode);
    let result = match record.verdict {
        Verdict::Pass => passed(record, statistics),
        _ => tagline.to_owned(),
    };
    let result = plain(&result, style.unicode);
    let length =
        [word, &scenario, &result, &took].iter().map(|text| text.chars().count()).sum::<usize>();
    let painted_word = painted(word, ink(record.verdict), style);
    // What is unknown, and what to do about it, always comes first.
    let is_undecided = record.verdict == Verdict::Undecided;
    // The spaces and brackets between the parts take nine columns.
    if length + 9 <= style.width && !is_undecided {
        return vec![format!("{painted_word}  {scenario}   {result}  [{took}]")];
    }
    let (first, second) = match (format!("{scenario} [{took}]"), is_undecided) {
        (scenario, true) => (result, scenario),
        (scenario, false) => (scenario, result),
    };
    let mut lines = wrapped(&first, style.width.saturating_sub(word.len() + 2));
    lines[0] = format!("{painted_word}  {}", lines[0]);
    let more = wrapped(&second, style.width - 2);
    let indented = lines.drain(1..).chain(more).map(|line| format!("  {line}")).collect::<Vec<_>>();
    lines.extend(indented);
    lines
}

fn passed(record: &RunRecord, statistics: &Statistics) -> String {
    let (effective, faults) = (statistics.effective_faults(), statistics.faults.len());
    let failover = statistics.median_failover_ns();
    let failover = failover.map(|median| format!(", failover p50 {}", duration(median)));
    let tested = match crate::story::has_clients(record) {
        true => format!("{} ok operations", thousands(statistics.operations.ok)),
        false => format!("no data was tested; {}", counted(statistics.elections.won, "election")),
    };
    format!("{tested}, {effective}/{faults} faults had an effect{}", failover.unwrap_or_default())
}

/// The details of a run that did not pass.
fn details(
    record: &RunRecord,
    statistics: &Statistics,
    story: &Story<'_>,
    style: TerminalStyle,
) -> Vec<Block> {
    // Every line is indented by two columns.
    let width = style.width - 2;
    let paragraph = |text: &str| wrapped(&plain(text, style.unicode), width);
    let bold = |line: String| painted(&line, Style::new().bold(), style);
    let head = paragraph(&story.headline).into_iter().map(bold);
    let head = head.chain(paragraph(&story.explanation)).collect();
    let lost = story.causes.data_lost.as_ref().map(|it| paragraph(&format!("Power loss: {it}")));
    let follow = story.finding.map(|finding| consequences(finding, story, style));
    let clients = story.client_impact.as_ref().map(|seen| {
        let relation = if seen.is_linked { paragraph(&seen.relation) } else { Vec::new() };
        [paragraph(&format!("{} {}", seen.lead(), seen.headline)), relation].concat()
    });
    let picture = story.witnessed().map(|finding| {
        characters::draw(finding, statistics, Clock(record.origin_ns), width, style.unicode)
    });
    let edges = story.witnessed().into_iter().flat_map(isolation_lines);
    let edges = edges.chain(isolation::satisfied(&record.analysis));
    let edges = edges.flat_map(|line| paragraph(&line)).collect();
    let log_lines = stack_lines(story).or(story.finding.map(log_lines)).into_iter().flatten();
    let log_lines = log_lines.take(EVIDENCE_MAX).map(|line| {
        // In ASCII, the ellipsis of a truncated line takes three columns.
        let line = shortened(&plain(&line.replace('\t', "    "), style.unicode), width - 4);
        format!("| {}", plain(&line, style.unicode))
    });
    let clues = Some(story.correlation.sentences.join(" ")).filter(|clues| !clues.is_empty());
    let clues = clues.map(|clues| paragraph(&format!("Where to look (not proof): {clues}")));
    let again = Some(&record.settings.command).filter(|line| !line.is_empty());
    let again = again.map(|line| command(&plain(line, style.unicode), width));
    // Keep the signature on one line, so that it can be copied.
    let crash = known_flag(record, story)
        .map(|it| vec!["To mark only this crash as known:".to_owned(), plain(&it, style.unicode)]);
    let more = more(story, story.others_total(&record.analysis)).map(|it| paragraph(&it));
    let signatures = story.failures.iter().map(|it| format!("- {}", plain(&it.1, style.unicode)));
    let title = format!("This run has {} failures:", story.failures.len());
    let signatures =
        (!story.failures.is_empty()).then(|| [title].into_iter().chain(signatures).collect());
    let pattern = story.pattern.as_ref().map(|it| paragraph(&format!("Pattern: {}", it.summary)));
    let blocks = [
        (Rank::Reason, Some(head)),
        (Rank::Detail, pattern),
        (
            Rank::Clue,
            story.needed.as_ref().map(|it| paragraph(&format!("Shrunk: {}", it.sentence))),
        ),
        (Rank::Clue, lost),
        (Rank::Clue, clients),
        (Rank::Evidence, picture),
        (Rank::Evidence, Some(edges)),
        (Rank::Evidence, Some(log_lines.collect())),
        (Rank::Detail, follow),
        (Rank::Clue, clues),
        (Rank::Detail, story.errors.as_ref().map(|it| list(&it.title, it.lines(), style))),
        (Rank::Omitted, crash),
        (Rank::Omitted, Some(failures(story, style))),
        (Rank::Failures, signatures),
        (Rank::Omitted, again),
        (Rank::OtherFindings, more),
    ];
    blocks.into_iter().filter_map(|(rank, lines)| Some((rank, lines?))).collect()
}

fn known_flag(record: &RunRecord, story: &Story<'_>) -> Option<String> {
    let signature = story.crash_signature.as_ref().filter(|_| !record.settings.is_simulated())?;
    Some(match story.started_by {
        StartedBy::Test => format!(".known({signature:?})"),
        _ => format!("--known {signature}"),
    })
}

/// A crash's message, and the server's own frames that are nearest to it.
fn stack_lines<'a>(story: &'a Story<'_>) -> Option<Vec<&'a String>> {
    let all = &story.crash.as_ref()?.last_lines;
    let message = all.iter().position(|it| it.is_message).unwrap_or(0);
    let mut shown =
        Vec::from_iter((0..all.len()).filter(|at| all[*at].is_own_frame || all[*at].is_message));
    // A process that survived a panic may have the stack of another one.
    let is_this = |it: &str| !all[message].is_message || it.contains(all[message].text.trim());
    (shown.iter().any(|at| all[*at].is_own_frame)
        && story.finding?.evidence.iter().any(|it| is_this(it)))
    .then_some(())?;
    shown.order_by_key(|at| at.abs_diff(message));
    shown.truncate(EVIDENCE_MAX);
    shown.sort_unstable();
    Some(shown.into_iter().map(|at| &all[at].text).collect())
}

/// The server's lines in the evidence. Raw JSON records are left to the report, and so are the last
/// errors before an exit if none of them explains it.
fn log_lines(finding: &Finding) -> Vec<&String> {
    let lines = Vec::from_iter(recorded_lines(finding).iter().filter(|it| !is_record_line(it)));
    let is_exit = ["unexpected-exit", "crash-on-stop"].contains(&&*finding.anomaly);
    let message = crash(finding).and_then(|it| it.message);
    let explains = |line: &&String| message.as_ref().is_some_and(|it| line.contains(it));
    if let Some(message) = message.as_ref().filter(|_| finding.anomaly == "panic") {
        return lines_of_panic(lines, message);
    }
    if is_exit && !lines.iter().any(explains) { Vec::new() } else { lines }
}

/// A process that survives a panic may end with the lines of other panics, which must not be quoted for this one.
fn lines_of_panic<'a>(lines: Vec<&'a String>, message: &str) -> Vec<&'a String> {
    let is_first = |line: &str| message.starts_with(line.trim()) || line.contains(message);
    let own = lines.into_iter().skip_while(|it| !is_first(it));
    own.filter(|it| !it.contains("::panic::")).collect()
}

/// The list of a run's failures, if it has several. A signature stays on one line, so that it can be copied.
fn failures(story: &Story<'_>, style: TerminalStyle) -> Vec<String> {
    let mut lines = Vec::new();
    for (title, signature) in &story.failures {
        lines.extend(item(title, style));
        lines.push(format!("  {}", plain(signature, style.unicode)));
    }
    if !lines.is_empty() {
        lines.insert(0, format!("This run has {} failures:", story.failures.len()));
    }
    lines
}

fn item(text: &str, style: TerminalStyle) -> Vec<String> {
    let lines = wrapped(&plain(text, style.unicode), style.width - 4).into_iter().enumerate();
    lines.map(|(at, line)| format!("{} {line}", if at == 0 { '-' } else { ' ' })).collect()
}

/// The list of findings that follow from a crash. Empty if there are none.
fn consequences(cause: &Finding, story: &Story<'_>, style: TerminalStyle) -> Vec<String> {
    list("Consequences:", story.causes.consequences(cause).into_iter(), style)
}

/// A list under a title. Empty if there are no items.
fn list(title: &str, items: impl Iterator<Item = String>, style: TerminalStyle) -> Vec<String> {
    let items: Vec<String> = items.flat_map(|it| item(&it, style)).collect();
    if items.is_empty() { items } else { [wrapped(title, style.width - 2), items].concat() }
}

fn known(finding: &Finding, story: &Story<'_>, style: TerminalStyle) -> Vec<String> {
    let texts = [&format!("Known: {}", finding.anomaly), &finding.headline, &finding.explanation];
    let lines = texts.map(|text| wrapped(&plain(text, style.unicode), style.width - 2));
    [lines.concat(), consequences(finding, story, style)].concat()
}

/// Indents blocks of lines and puts an empty line before each block.
#[cfg(feature = "campaigns")]
pub(crate) fn indented(
    blocks: impl IntoIterator<Item = Vec<String>>,
) -> impl Iterator<Item = String> {
    let lines = blocks.into_iter().flat_map(|block| [vec![String::new()], block].concat());
    lines.map(|line| if line.is_empty() { line } else { format!("  {line}") })
}

/// Counts the findings not shown here. The report lists only the first few findings of each check.
///
/// The earliest finding leads, and that is often a crash. So the other violated checks are named, because one may be far worse.
fn more(story: &Story<'_>, more: u64) -> Option<String> {
    let location = match story.others.len() as u64 {
        listed if listed == more => " in the report".to_owned(),
        listed => format!(", {listed} of them listed in the report"),
    };
    let mut checks = Vec::new();
    for (check, finding) in &story.others {
        let is_violation =
            check.state.verdict() == Verdict::Violation && is_violation_class(&finding.anomaly);
        if is_violation && !checks.contains(&&*check.name) {
            checks.push(&*check.name);
        }
    }
    let checks = (!checks.is_empty()).then(|| format!(" Violated there: {}.", checks.join(", ")));
    let count = counted(more, "more finding");
    (more > 0).then(|| format!("{count}{location}.{}", checks.unwrap_or_default()))
}

/// The command that repeats the run, wrapped so that it can still be pasted into a shell.
fn command(line: &str, width: usize) -> Vec<String> {
    const NAME: &str = "again   ";
    if NAME.len() + line.chars().count() <= width {
        return vec![format!("{NAME}{line}")];
    }
    // Do not wrap a command with quotes, because the break might fall inside them.
    if line.contains(['\'', '"']) {
        return vec!["again".to_owned(), line.to_owned()];
    }
    // A break inside a long path or signature would make two arguments of it.
    let longest = line.split_whitespace().map(|it| it.chars().count()).max().unwrap_or(0);
    let parts = wrapped(line, longest.max(width - NAME.len() - 2));
    let last = parts.len() - 1;
    let part = |(index, part): (usize, String)| {
        let name = if index == 0 { NAME } else { "        " };
        let end = if index < last { " \\" } else { "" };
        format!("{name}{part}{end}")
    };
    parts.into_iter().enumerate().map(part).collect()
}

pub(crate) fn ink(verdict: Verdict) -> Style {
    let colour = match verdict {
        Verdict::Pass => AnsiColor::Green,
        Verdict::Violation => AnsiColor::Red,
        Verdict::Undecided => AnsiColor::Yellow,
        Verdict::Error => AnsiColor::Magenta,
    };
    colour.on_default().bold()
}

pub(crate) fn painted(text: &str, style: Style, terminal: TerminalStyle) -> String {
    if terminal.color { format!("{style}{text}{style:#}") } else { text.to_owned() }
}

/// Renders witness/explain.txt for use in a bug report: the terminal verdict plus all operations,
/// the longest valid order and the evidence. `None` if there is no finding.
pub(crate) fn explanation(run: &Run, story: &Story<'_>) -> Option<String> {
    let leading = story.finding?;
    let finding = story.witnessed().unwrap_or(leading);
    let style = TerminalStyle { color: false, unicode: true, width: FILE_WIDTH };
    let mut text = render(&run.record, &run.statistics, story, style);
    if let Some(witness) = &finding.witness {
        let _ = writeln!(text, "\n{}", wrapped(characters::LEGEND, FILE_WIDTH).join("\n"));
        operations(&mut text, Clock(run.record.origin_ns), witness);
        order(&mut text, witness);
    }
    if !recorded_lines(leading).is_empty() {
        text.push_str("\nEvidence\n");
        for line in recorded_lines(leading) {
            let _ = writeln!(text, "  {}", clean(line));
        }
    }
    // Sanitize every line, because any of them may contain recorded text.
    Some(text.lines().map(|line| clean(line) + "\n").collect())
}

fn operations(text: &mut String, clock: Clock, witness: &Witness) {
    text.push_str("\nOperations (times in seconds since the start of the run)\n");
    for operation in &witness.operations {
        let end = operation.completed_at_ns.map_or("never answered".to_owned(), |end| {
            let took = duration(end.saturating_sub(operation.invoked_at_ns));
            format!("{} ({took})", clock.bare(end))
        });
        let node = operation.node.as_deref().unwrap_or("?");
        let context = if operation.essential { "" } else { "  (context)" };
        let _ = writeln!(
            text,
            "  {}  client {:<5} {node:<4} {} to {end}  {}{context}",
            operation.label,
            operation.process,
            clock.bare(operation.invoked_at_ns),
            clean(&operation.text),
        );
    }
}

fn order(text: &mut String, witness: &Witness) {
    let Some(blocked) = &witness.blocked else { return };
    let _ = write!(text, "\nThe longest valid order\n  {}", clean(&witness.initial));
    for step in &witness.order {
        let _ = write!(text, "  {} → {}", step.label, clean(&step.state));
    }
    let _ = writeln!(text, "\n\nWhy {blocked} cannot be linearized");
    for slot in &witness.slots {
        let (state, reason) = (clean(&slot.state), clean(&slot.reason));
        let _ = writeln!(text, "  {:<18} state {state:<8} {reason}", slot.place);
    }
    if let Some(weaker) = &witness.weaker {
        let _ = writeln!(
            text,
            "\nWeaker guarantee that still holds: {}.",
            weaker.trim_end_matches('.')
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lines_of_another_panic_are_not_quoted() {
        let lines =
            ["panicked at a.rs:1:", "one", "panicked at b.rs:2:", "two", " 4: std::panic::f"];
        let lines = lines.map(String::from);
        let quoted = |message| lines_of_panic(lines.iter().collect(), message);
        assert_eq!(quoted("panicked at b.rs:2: two"), [&lines[2], &lines[3]]);
        assert!(quoted("panicked at c.rs:3: three").is_empty());
    }

    #[test]
    fn a_long_path_is_wrapped_before_its_file_name() {
        assert_eq!(wrapped("at /deep/src/a.rs:363", 16), ["at", "/deep/src/", "a.rs:363"]);
    }

    #[test]
    fn a_wrapped_command_has_the_same_arguments() {
        let line = format!("whitewater run --known processes/panic/{} --seed 3", "a-b".repeat(20));
        for width in 30..130 {
            let shown = command(&line, width).join("\n").replace("\\\n", "");
            assert!(shown.split_whitespace().skip(1).eq(line.split(' ')), "{width}: {shown}");
        }
    }
}
