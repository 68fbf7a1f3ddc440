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
        let quoted = quoted.filter(|it| it.starts_with("    ")).map(|it| {
            hash(&format!("{} 0 1 {}", function.as_deref().unwrap_or_default(), it.trim()))
        });
        let statement = self.statement(printed, file, number).or(quoted);
        // Without a function either, only the line separates two equal assertions in a file.
        let line = || function.is_none().then(|| format!("line-{number}"));
        let statement = statement.or_else(|| position(printed, &place)).or_else(line);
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
        statement_hash(&Vec::from_iter(source.lines()), number.checked_sub(1)?)
    }
}

/// Identifies the line at `at` by its text and its function. Adding an equal line to that function changes the hashes of both,
/// so that the new one cannot take over the name of a known crash.
fn statement_hash(lines: &[&str], at: usize) -> Option<String> {
    let text = lines.get(at).map(|it| it.trim()).filter(|it| it.len() <= STATEMENT_BYTES_MAX)?;
    let indent = |at: usize| lines[at].find(|c: char| !c.is_whitespace()).unwrap_or(usize::MAX);
    let mut outer = indent(at);
    let header = (0..at).rev().find(|line| {
        let encloses = indent(*line) <= outer && indent(*line) < indent(at);
        outer = outer.min(indent(*line));
        encloses && function_in(lines[*line]).is_some()
    });
    let is_after = |line: &usize| {
        header.is_some_and(|it| indent(*line) <= indent(it) && function_in(lines[*line]).is_some())
    };
    let end = (at..lines.len()).find(is_after).unwrap_or(lines.len());
    let copies = |from, to| lines[from..to].iter().filter(|it| it.trim() == text).count();
    let function = header.and_then(|it| function_in(lines[it])).unwrap_or_default();
    Some(hash(&format!(
        "{function} {} {} {text}",
        copies(header.unwrap_or(0), at),
        copies(at, end)
    )))
}

/// The name, if a line looks like the beginning of a function.
fn function_in(line: &str) -> Option<&str> {
    const KEYWORDS: &str = "if elif else for while switch match try catch except with return let";
    let line = line.trim_start();
    // A method of Go has its receiver first.
    let line =
        line.strip_prefix("func (").and_then(|it| it.split_once(')')).map_or(line, |it| it.1);
    let head = line.replace("pub(", "pub ").find('(').map(|end| line[..end].trim())?;
    let is_code = head.contains(['=', '.', '}', '/', '#'])
        || head.split(' ').any(|word| KEYWORDS.split(' ').any(|it| it == word));
    head.split('<').next()?.rsplit([' ', '*', '&']).next().filter(|it| !it.is_empty() && !is_code)
}

fn hash(text: &str) -> String {
    format!("{:06x}", crc32fast::hash(text.as_bytes()) >> 8)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_edit_gives_the_hash_of_a_statement_to_another() {
        let hashes = |source: &str| {
            let lines = Vec::from_iter(source.lines());
            let own = (0..lines.len()).filter(|at| lines[*at].contains("crash"));
            Vec::from_iter(own.map(|at| statement_hash(&lines, at).unwrap()))
        };
        for function in [
            "    pub(crate) fn NAME<T>(\n        a: T,\n    ) {\n        if ok(a) {\n            crash();\n        }\n    }\n",
            "func (r *Raft) NAME() {\n\tcrash()\n}\n",
            "static int *NAME(void)\n{\n  while (1)\n    crash();\n}\n",
            "def NAME(self):\n    crash()\n",
        ] {
            let [vote, cut] = ["vote", "cut"].map(|it| function.replace("NAME", it));
            let (known, both) = (hashes(&vote), hashes(&format!("{cut}\n{vote}{cut}")));
            assert!(both[1] == known[0] && both[0] != known[0], "{function}");
            let line = vote.lines().find(|it| it.contains("crash")).unwrap();
            let twice = hashes(&vote.replace(line, &format!("{line}\n{line}")));
            assert!(twice[0] != twice[1] && !twice.contains(&known[0]), "{function}");
        }
    }
}
