//! Reads the changes of a unified diff.

use std::collections::BTreeMap;

use whitewater_checker::internal::{ChangedLine, ChangedLines};

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum DiffError {
    #[error("line {0} is not a valid hunk header; expected a unified diff, as from `git diff`")]
    Header(usize),
    #[error("it has no changed file; expected a unified diff, as from `git diff`")]
    NoFile,
}

/// The added lines of each file, and the places where lines were only removed. A binary file has neither.
pub(super) fn parse(diff: &str) -> Result<ChangedLines, DiffError> {
    let mut files: BTreeMap<String, Vec<ChangedLine>> = BTreeMap::new();
    // The next line of the new file, and how many more the hunk has. Inside it, `+++` is an added line.
    let (mut file, mut number, mut left) = (None, 0_u32, 0);
    // How many more lines of the old file the hunk has.
    let (mut removals, mut old_left) = (files.clone(), 0_u32);
    for (at, line) in (1..).zip(diff.lines()) {
        if old_left > 0 && line.starts_with('-') {
            old_left -= 1;
            removals
                .entry(file.clone().unwrap_or_default())
                .or_default()
                .push(ChangedLine { number, ..ChangedLine::default() });
        } else if left > 0 && !line.starts_with(['-', '\\']) {
            if let Some((file, text)) = file.clone().zip(line.strip_prefix('+')) {
                files.entry(file).or_default().push(ChangedLine {
                    number,
                    text: text.into(),
                    runs: None,
                });
            }
            (number, left) = (number.saturating_add(1), left - 1);
            old_left = old_left.saturating_sub((!line.starts_with('+')).into());
        } else if let Some(path) = line.strip_prefix("+++ ") {
            file = Some(new_path(path.split('\t').next().unwrap_or_default()));
        } else if let Some(both) = line.strip_prefix("Binary files ") {
            let both = both.strip_suffix(" differ").unwrap_or(both);
            let at = both.rfind(" and b/").or(both.rfind(" and ")).map_or(0, |it| it + 5);
            file = Some(new_path(&both[at..]));
            files.extend(file.clone().filter(|it| it != "/dev/null").map(|it| (it, Vec::new())));
        } else if line.starts_with("@@ ") {
            ((_, old_left), (number, left)) =
                range(line, " -").zip(range(line, " +")).ok_or(DiffError::Header(at))?;
            // An empty range names the line before it.
            number = number.saturating_add((left == 0).into());
        }
    }
    removals.retain(|path, places| {
        let added = files.get(path).map_or(&[][..], Vec::as_slice);
        places.dedup();
        places.retain(|place| added.binary_search_by_key(&place.number, |it| it.number).is_err());
        !places.is_empty() && path != "/dev/null"
    });
    let binary = files.values_mut().filter(|lines| lines.iter().any(|it| it.text.contains('\0')));
    binary.for_each(Vec::clear);
    file.map(|_| ChangedLines { files, removals, ..ChangedLines::default() })
        .ok_or(DiffError::NoFile)
}

/// The first line and the number of lines after this sign in a hunk's header.
fn range(header: &str, sign: &str) -> Option<(u32, u32)> {
    let range = header.split_once(sign)?.1.split(' ').next()?;
    let (first, count) = range.split_once(',').unwrap_or((range, "1"));
    first.parse().ok().zip(count.parse().ok())
}

fn new_path(written: &str) -> String {
    let path = unquoted(written);
    path.strip_prefix("b/").unwrap_or(&path).to_owned()
}

/// Git and GNU diff write an unusual path as a string of C.
fn unquoted(path: &str) -> String {
    let Some(inside) = path.strip_prefix('"').and_then(|it| it.strip_suffix('"')) else {
        return path.to_owned();
    };
    let (mut rest, mut bytes) = (inside.bytes(), Vec::new());
    while let Some(byte) = rest.next() {
        bytes.push(match (byte == b'\\').then(|| rest.next()).flatten() {
            None => byte,
            Some(first @ b'0'..=b'3') => {
                rest.by_ref().take(2).fold(first & 7, |sum, it| sum << 3 | it & 7)
            }
            Some(b't') => b'\t',
            Some(b'n') => b'\n',
            Some(other) => other,
        });
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    const DIFF: &str = "\
diff --git a/src/lib.rs b/src/lib.rs
--- a/src/lib.rs
+++ b/src/lib.rs
@@ -4,3 +4,4 @@ fn apply() {
 kept
-gone
+++ counter;
+// a comment
 kept
@@ -20 +21 @@
-old
+new
\\ No newline at end of file
--- a/removed.rs
+++ /dev/null
@@ -1 +0,0 @@
-all
";

    #[test]
    fn a_diff_gives_the_added_lines_with_their_numbers() {
        let files = parse(DIFF).unwrap().files;
        let lines = Vec::from_iter(files["src/lib.rs"].iter().map(|it| (it.number, &*it.text)));
        assert_eq!(
            (files.len(), lines),
            (1, vec![(5, "++ counter;"), (6, "// a comment"), (21, "new")])
        );
        assert_eq!(parse("+++ b/a\n@@ -1 +x @@"), Err(DiffError::Header(2)));
        assert_eq!(parse("fn main() {}"), Err(DiffError::NoFile));
    }

    #[test]
    fn lines_that_nothing_replaces_are_a_removal_before_the_next_line() {
        assert!(parse(DIFF).unwrap().removals.is_empty());
        let diff = "+++ b/a\n@@ -3,2 +2,0 @@\n-x\n--- y\n@@ -9,3 +7,2 @@\n kept\n-z\n kept\n--- a/b\n+++ b/b\n";
        assert_eq!(
            Vec::from_iter(parse(diff).unwrap().removals["a"].iter().map(|it| it.number)),
            [3, 8]
        );
    }

    #[test]
    fn a_quoted_path_is_decoded() {
        assert_eq!(unquoted(r#""b/\303\274/q\"t\\.c""#), "b/ü/q\"t\\.c");
    }

    #[test]
    fn a_binary_file_is_named_without_lines() {
        let said = parse("Binary files a/x and y.c and b/x and y.c differ\n").unwrap();
        assert_eq!(said.files, [("x and y.c".into(), vec![])].into());
        let shown = parse("+++ b/logo.png\n@@ -0,0 +1,2 @@\n+PNG\n+\0\0\n").unwrap();
        assert_eq!(shown.files, [("logo.png".into(), vec![])].into());
        assert!(parse("Binary files a/x and /dev/null differ\n").unwrap().files.is_empty());
    }
}
