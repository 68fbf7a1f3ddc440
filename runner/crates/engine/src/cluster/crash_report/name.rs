//! Names a crash, so that the name survives an edit that moves its line, and still separates it from other crashes.
//!
//! A name is `/FILE:FUNCTION/WORDS/@STATEMENT`, as far as those are known. The last part separates two statements that fail
//! with the same message in one function. It is a hash of the statement's text, and so needs the source.

use std::fs;
use std::path::{Path, PathBuf};

use whitewater_history::internal::place_and_words;

use super::frames::{function_of, place_of};

/// A longer line is minified code, which every edit changes.
const STATEMENT_BYTES_MAX: usize = 400;
const SOURCE_BYTES_MAX: u64 = 16 << 20;

/// The folders in which a source file with a relative path may be.
#[derive(Clone, Debug, Default)]
pub(in crate::cluster) struct Sources(Vec<PathBuf>);

impl Sources {
    /// A compiler's paths start at the root of its project, and the program is usually below that.
    pub(in crate::cluster) fn near(program: &Path, target_folder: Option<&Path>) -> Self {
        Self(program.ancestors().skip(1).chain(target_folder).map(Into::into).collect())
    }

    /// The name of a line that has no stack trace.
    pub(in crate::cluster) fn name_of_line(&self, line: &str) -> String {
        self.name(line, &[], None)
    }

    /// `frame` is the server's innermost frame in `lines`.
    pub(super) fn name(&self, message: &str, lines: &[&str], frame: Option<usize>) -> String {
        let (place, words) =
            place_and_words(message, frame.and_then(|at| place_of(lines, at)).as_deref());
        let Some(place) = place else { return format!("/{words}") };
        let numbered = place.rsplit_once(':').and_then(|it| Some((it.0, it.1.parse().ok()?)));
        let Some((file, number)) = numbered else { return format!("/{place}/{words}") };
        // A line that states its place gets the same name before and after its stack trace is read.
        let frame = frame.filter(|_| place_and_words(message, None).0.as_ref() != Some(&place));
        let printed = frame.map_or(message, |at| lines[at]);
        let function = frame.and_then(|at| function_of(lines, at));
        // Python prints the statement below its frame.
        let quoted = frame.filter(|_| file.ends_with(".py")).and_then(|at| lines.get(at + 1));
        let quoted = quoted.filter(|it| it.starts_with("    ")).map(|it| hash(it.trim(), 0));
        let statement = self.statement(printed, file, number).or(quoted).or_else(|| {
            let is_assertion = words.contains("assert") || words.contains("check-failed");
            // Only the line separates two equal assertions, and C code has many.
            position(printed, &place)
                .or((is_assertion && frame.is_none()).then(|| format!("line-{number}")))
        });
        let [function, statement] = [(":", function), ("/@", statement)]
            .map(|(mark, part)| part.map(|it| format!("{mark}{it}")).unwrap_or_default());
        format!("/{file}{function}/{words}{statement}")
    }

    /// The hash of a line of the source file that `printed` names.
    fn statement(&self, printed: &str, file: &str, number: usize) -> Option<String> {
        let mut tokens = printed.split(|c: char| c.is_whitespace() || "\"'()[]=:,".contains(c));
        let path = Path::new(tokens.rfind(|it| it.ends_with(file))?);
        let is_source = |it: &PathBuf| {
            it.metadata().is_ok_and(|it| it.is_file() && it.len() <= SOURCE_BYTES_MAX)
        };
        let source = fs::read(self.0.iter().map(|it| it.join(path)).find(is_source)?).ok()?;
        let source = String::from_utf8_lossy(&source);
        let mut lines = source.lines().map(str::trim);
        let text = lines.clone().nth(number.checked_sub(1)?)?;
        let copies_above = lines.by_ref().take(number - 1).filter(|it| *it == text).count();
        (text.len() <= STATEMENT_BYTES_MAX).then(|| hash(text, copies_above))
    }
}

fn hash(statement: &str, copies_above: usize) -> String {
    let hash = crc32fast::hash(format!("{copies_above} {statement}").as_bytes());
    format!("{:06x}", hash >> 8)
}

/// Without the source, the column or Go's offset in the function is what an edit above leaves alone.
fn position(printed: &str, place: &str) -> Option<String> {
    let rest = printed.rsplit_once(place)?.1;
    let (kind, rest) = match rest.strip_prefix(" +0x") {
        Some(rest) => ("offset", rest),
        None => ("column", rest.strip_prefix(':')?),
    };
    let value = rest.split(|c: char| !c.is_ascii_hexdigit()).next().filter(|it| !it.is_empty())?;
    Some(format!("{kind}-{value}"))
}
