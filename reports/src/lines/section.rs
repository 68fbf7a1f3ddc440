//! The "Source lines" section of a report and of the index.

use whitewater_checker::internal::LineCoverage;

use super::{Block, Lines, Reach};
use crate::format::html::{self, Html, code, each, link, prose, some, tag, text};
use crate::format::words::{counted, dotted, shortened};

const BLOCKS_MAX: usize = 15;
/// The first blocks are shown with their source, and the others on a click.
const OPEN_MAX: usize = 3;
const SOURCE_LINES_MAX: usize = 40;
const LINE_CHARS_MAX: usize = 200;

pub(crate) fn section(lines: &Lines) -> Html {
    let list = |title: &str, reach, open_max| {
        let blocks = lines.blocks(reach);
        let shown = blocks
            .iter()
            .take(BLOCKS_MAX)
            .enumerate()
            .map(|(at, it)| block(lines, it, reach, at < open_max));
        let title = format!(
            "{title} ({} of {})",
            blocks.len().min(BLOCKS_MAX),
            counted(blocks.len() as u64, "block")
        );
        (!blocks.is_empty()).then(|| [tag("h3", title), shown.collect()])
    };
    let lcov = (!lines.files.is_empty()).then(|| {
        [text(" For other tools: "), link(LineCoverage::LCOV, LineCoverage::LCOV), text(".")]
    });
    let inside = [
        tag("p", [prose(&lines.summary()), lcov.into()]),
        list("The largest blocks that no run reached", Reach::Never, OPEN_MAX).into(),
        list("The largest that ran only after faults had begun", Reach::UnderFaults, 0).into(),
    ];
    html::section(
        "lines",
        "Source lines",
        "a line is reached if a node has executed any of its code",
        tag("div.card", inside),
    )
}

fn block(lines: &Lines, block: &Block<'_>, reach: Reach, is_open: bool) -> Html {
    let (first, last) = (block.lines[0], block.lines[block.lines.len() - 1]);
    let about = dotted([
        block.function.map(str::to_owned),
        Some(counted(block.lines.len() as u64, "line")),
    ]);
    let end = if first == last { String::new() } else { format!("–{last}") };
    let summary =
        [code(&format!("{}:{first}{end}", block.file)), text(" "), tag("span.muted", about)];
    let Some(source) = lines.first.source(block.file) else {
        return tag("div.block", summary);
    };
    let class = if reach == Reach::Never { "unreached" } else { "reached" };
    let shown = (1..)
        .zip(source.lines())
        .skip(first.saturating_sub(3) as usize)
        .take_while(|it| it.0 <= last + 1);
    let shown = shown.take(SOURCE_LINES_MAX).map(|(number, line)| {
        source_line(number, line, if block.lines.contains(&number) { class } else { "" })
    });
    tag("details.block", [tag("summary", summary), each("pre.source", shown)])
        .with("open", if is_open { "open" } else { "" })
}

/// The sign repeats the colour.
pub(super) fn source_line(number: u32, line: &str, class: &str) -> Html {
    let sign = match class {
        "unreached" => '✕',
        "reached" => '✓',
        _ => ' ',
    };
    some(
        &format!("span.{class}"),
        format!("{sign}{number:5}  {}\n", shortened(&line.replace('\t', "    "), LINE_CHARS_MAX)),
    )
}

#[cfg(test)]
mod tests {
    use super::super::tests::run;
    use super::*;

    #[test]
    fn only_unchanged_source_files_are_quoted_and_they_stay_text() {
        let folder = tempfile::tempdir().unwrap();
        let page = |name: &str, built_at| {
            let path = folder.path().join(name);
            std::fs::write(&path, "one\n<b>two\nthree\n").unwrap();
            let run = LineCoverage {
                built_at,
                ..run("x", path.to_str().unwrap(), &[(1, Some(0)), (2, None)])
            };
            section(&Lines::merge([run]).unwrap()).into_string()
        };
        assert!(page("a.go", u64::MAX).contains("<span class=\"unreached\">✕    2  &lt;b&gt;two"));
        assert!(page("a.go", 1).contains("a.go:2<") && !page("a.go", 1).contains("two"));
        assert!(!page("id_rsa", u64::MAX).contains("two"));
    }
}
