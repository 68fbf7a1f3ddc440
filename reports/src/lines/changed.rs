//! The changed lines of a comparison, for its page, its summary and GitHub's annotations.

use whitewater_checker::internal::{ChangedLine, ChangedLines, LineCoverage};
use whitewater_history::internal::SharedSort;

use super::section::source_line;
use crate::format::html::{self, Html, code, each, prose, tag, text};
use crate::format::words::{beyond, counted, shortened, thousands};

/// The most source lines on the page.
const LINES_MAX: usize = 3_000;
/// The most ranges in a summary. GitHub also shows only ten warnings for each step.
const RANGES_MAX: usize = 10;
const NAMES_CHARS_MAX: usize = 400;

/// Changed lines with code that no run reached. Lines without code do not interrupt them.
#[derive(Debug, PartialEq, Eq)]
pub struct Unreached<'a> {
    /// The path in the repository.
    pub file: &'a str,
    /// The first line and the last.
    pub lines: (u32, u32),
    count: usize,
}

/// The largest ranges, the largest first.
pub fn unreached_ranges(changed: &ChangedLines) -> Vec<Unreached<'_>> {
    all_unreached(changed).into_iter().take(RANGES_MAX).collect()
}

fn all_unreached(changed: &ChangedLines) -> Vec<Unreached<'_>> {
    let mut all = Vec::new();
    for (file, lines) in &changed.files {
        let hunks = lines.chunk_by(|one, next| one.number + 1 == next.number);
        for part in hunks.flat_map(|it| it.split(|line| line.runs > Some(0))) {
            let own: Vec<u32> =
                part.iter().filter(|it| it.runs == Some(0)).map(|it| it.number).collect();
            all.extend(own.first().zip(own.last()).map(|(first, last)| Unreached {
                file,
                lines: (*first, *last),
                count: own.len(),
            }));
        }
    }
    all.order_by_key(|it| std::cmp::Reverse(it.count));
    all
}

/// The lines that were reached, those that were not, and those without code.
fn counts<'a>(lines: impl Iterator<Item = &'a ChangedLine>) -> [u64; 3] {
    lines.fold([0; 3], |mut counts, line| {
        counts[line.runs.map_or(2, |runs| usize::from(runs == 0))] += 1;
        counts
    })
}

pub(crate) fn sentence(changed: &ChangedLines) -> String {
    let [reached, unreached, without] = counts(changed.files.values().flatten());
    let (runs, with_code) =
        (counted(changed.runs.into(), "run"), counted(reached + unreached, "changed line"));
    match &changed.missing {
        Some(why) => format!("It is not known whether the change has run: {why}."),
        None if changed.runs == 0 => "No run of B has recorded its lines yet.".to_owned(),
        None if reached + unreached + without == 0 => "The diff adds no line.".to_owned(),
        None if reached + unreached == 0 => format!(
            "None of the {} has code in the covered part of the server.",
            counted(without, "changed line")
        ),
        None if unreached == 0 => format!("{runs} of B reached all {with_code} with code."),
        None => format!(
            "No run reached {} of the {with_code} with code, in {runs} of B.",
            thousands(unreached)
        ),
    }
}

/// Names the source files about whose changes the counts say nothing.
fn left_out(changed: &ChangedLines) -> Option<String> {
    let files = changed.files.iter().filter(|(path, lines)| {
        LineCoverage::is_source(path) && lines.iter().all(|it| it.runs.is_none())
    });
    let files: Vec<&str> = files.map(|it| it.0.as_str()).collect();
    (changed.runs > 0 && !files.is_empty()).then(|| {
        format!(
            "Nothing is known about the changes in {}: {}. They have no code, are not part of the server, are outside the covered paths (see `--line-coverage-path`), or are binary in the diff.",
            counted(files.len() as u64, "source file"),
            shortened(&files.join(", "), NAMES_CHARS_MAX),
        )
    })
}

/// What the counts do not show.
fn caveats(changed: &ChangedLines) -> Vec<String> {
    let is_covered = |lines: &[ChangedLine]| lines.iter().any(|it| it.runs.is_some());
    let covered = changed.files.iter().filter(|it| is_covered(it.1));
    let removals =
        changed.removals.iter().filter(|it| changed.runs > 0 && LineCoverage::is_source(it.0));
    let all = [
        places(
            "It is not known whether these changed lines have run. They are declarations, or the compiler has merged or removed them",
            covered,
            |it| it.runs.is_none() && may_be_code(&it.text),
        ),
        places(
            "No run reached the code around the lines that were removed before",
            removals.clone(),
            |it| it.runs == Some(0),
        ),
        places(
            "It is not known whether any run would have reached the lines that were removed before",
            removals,
            |it| it.runs != Some(0),
        ),
        left_out(changed),
    ];
    all.into_iter().flatten().collect()
}

/// A sentence that lists the chosen lines, if there are any.
fn places<'a>(
    about: &str,
    files: impl Iterator<Item = (&'a String, &'a Vec<ChangedLine>)>,
    is_chosen: impl Fn(&ChangedLine) -> bool,
) -> Option<String> {
    let listed = Vec::from_iter(files.filter_map(|(path, lines)| {
        let numbers =
            Vec::from_iter(lines.iter().filter(|it| is_chosen(it)).map(|it| it.number.to_string()));
        (!numbers.is_empty()).then(|| format!("{path}:{}", numbers.join(",")))
    }));
    (!listed.is_empty())
        .then(|| format!("{about}: {}.", shortened(&listed.join("; "), NAMES_CHARS_MAX)))
}

/// Whether a line has more than a comment, an attribute or the brackets of a block.
fn may_be_code(line: &str) -> bool {
    let code = line.split("//").next().unwrap_or_default().trim();
    let mut words = code.split(|it: char| !it.is_alphanumeric());
    !["/*", "* ", "#"].iter().any(|it| code.starts_with(it))
        && words.any(|it| !["", "else"].contains(&it))
}

/// The lines of a summary.
pub(crate) fn summary(changed: &ChangedLines) -> Vec<String> {
    let range = |Unreached { file, lines: (first, last), .. }| match first == last {
        true => format!("not reached: {file}:{first}"),
        false => format!("not reached: {file}:{first}-{last}"),
    };
    let ranges = unreached_ranges(changed).into_iter().map(range);
    let more = all_unreached(changed).len().saturating_sub(RANGES_MAX) as u64;
    [sentence(changed)]
        .into_iter()
        .chain(ranges)
        .chain(
            (more > 0).then(|| {
                format!("not reached: {}, shown on the page", counted(more, "more range"))
            }),
        )
        .chain(caveats(changed))
        .chain(changed.stored_failures.iter().cloned())
        .collect()
}

pub(crate) fn section(changed: &ChangedLines) -> Html {
    let mut files: Vec<_> =
        changed.files.iter().map(|(path, lines)| (counts(lines.iter()), path, lines)).collect();
    files.order_by_key(|([reached, unreached, _], ..)| std::cmp::Reverse((*unreached, *reached)));
    let mut room = LINES_MAX;
    let mut file =
        |([reached, unreached, without], path, lines): ([u64; 3], &String, &Vec<ChangedLine>)| {
            let shown = if reached + unreached == 0 { 0 } else { lines.len().min(room) };
            room -= shown;
            let about = match reached + unreached {
                0 => " no code in the covered part of the server".to_owned(),
                _ => format!(" {reached} reached, {unreached} not reached, {without} without code"),
            };
            let summary = [code(path), tag("span.muted", about)];
            let hunks = lines[..shown].chunk_by(|one, next| one.number + 1 == next.number);
            let line = |it: &ChangedLine| {
                source_line(
                    it.number,
                    &it.text,
                    it.runs.map_or("", |runs| if runs == 0 { "unreached" } else { "reached" }),
                )
            };
            let hunks = hunks.map(|it| each("pre.source", it.iter().map(line))).collect();
            match shown {
                0 => tag("div.block", summary),
                _ => tag(
                    "details.block",
                    [tag("summary", summary), hunks, text(beyond(lines.len(), shown))],
                )
                .with("open", "open"),
            }
        };
    let files = files.into_iter().filter(|it| changed.runs > 0 && !it.2.is_empty());
    let files: Html = files.map(&mut file).collect();
    let stored = caveats(changed)
        .iter()
        .chain(&changed.stored_failures)
        .map(|it| tag("p", prose(it)))
        .collect();
    let note = "unmarked lines have no code in the executable: comments, declarations, or code that was optimized away";
    html::section(
        "lines",
        "Changed lines",
        note,
        tag("div.card", [tag("p", prose(&sentence(changed))), files, stored]),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_without_code_are_not_unreached() {
        let lines = [
            (1, None),
            (2, Some(0)),
            (3, None),
            (4, Some(0)),
            (5, Some(2)),
            (6, None),
            (9, Some(0)),
        ];
        let lines = lines.map(|(number, runs)| ChangedLine { number, runs, text: "// <x>".into() });
        let changed = ChangedLines {
            files: [("a.rs".into(), lines.into())].into(),
            runs: 2,
            ..ChangedLines::default()
        };
        let expected = [
            "No run reached 3 of the 4 changed lines with code, in 2 runs of B.",
            "not reached: a.rs:2-4",
            "not reached: a.rs:9",
        ];
        assert_eq!(summary(&changed), expected);
        let mut more = changed.clone();
        for path in ["vendor/v.c", "README.md"] {
            more.files.insert(path.into(), vec![ChangedLine::default()]);
        }
        assert!(summary(&more)[3].contains("changes in 1 source file: vendor/v.c."));
        more.files.get_mut("a.rs").unwrap()[2].text = "commit = 0".into();
        more.removals.insert(
            "b.rs".into(),
            vec![ChangedLine { number: 7, runs: Some(0), ..ChangedLine::default() }],
        );
        assert!(
            summary(&more)[3].ends_with(": a.rs:3.") && summary(&more)[4].ends_with(": b.rs:7.")
        );
        let page = section(&changed).into_string();
        assert!(page.contains("1 reached, 3 not reached, 3 without code") && !page.contains("<x>"));
    }
}
