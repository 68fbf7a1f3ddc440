//! Reads the added lines of a unified diff.

use std::collections::BTreeMap;

use whitewater_checker::internal::ChangedLine;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum DiffError {
    #[error("line {0} is not a valid hunk header; expected a unified diff, as from `git diff`")]
    Header(usize),
    #[error("it has no changed file; expected a unified diff, as from `git diff`")]
    NoFile,
}

/// The added lines of each file. A binary file has none.
pub(super) fn parse(diff: &str) -> Result<BTreeMap<String, Vec<ChangedLine>>, DiffError> {
    let mut files: BTreeMap<String, Vec<ChangedLine>> = BTreeMap::new();
    // The next line of the new file, and how many more the hunk has. Inside it, `+++` is an added line.
    let (mut file, mut number, mut left) = (None, 0_u32, 0);
    for (at, line) in (1..).zip(diff.lines()) {
        if left > 0 && !line.starts_with(['-', '\\']) {
            if let Some((file, text)) = file.clone().zip(line.strip_prefix('+')) {
                files.entry(file).or_default().push(ChangedLine {
                    number,
                    text: text.into(),
                    runs: None,
                });
            }
            (number, left) = (number.saturating_add(1), left - 1);
        } else if let Some(path) = line.strip_prefix("+++ ") {
            file = Some(new_path(path.split('\t').next().unwrap_or_default()));
        } else if let Some(both) = line.strip_prefix("Binary files ") {
            let both = both.strip_suffix(" differ").unwrap_or(both);
            let at = both.rfind(" and b/").or(both.rfind(" and ")).map_or(0, |it| it + 5);
            file = Some(new_path(&both[at..]));
            files.extend(file.clone().filter(|it| it != "/dev/null").map(|it| (it, Vec::new())));
        } else if line.starts_with("@@ ") {
            let range =
                line.split(' ').nth(2).and_then(|it| it.strip_prefix('+')).unwrap_or_default();
            let (first, count) = range.split_once(',').unwrap_or((range, "1"));
            (number, left) =
                first.parse().ok().zip(count.parse::<u32>().ok()).ok_or(DiffError::Header(at))?;
        }
    }
    let binary = files.values_mut().filter(|lines| lines.iter().any(|it| it.text.contains('\0')));
    binary.for_each(Vec::clear);
    file.map(|_| files).ok_or(DiffError::NoFile)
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
        let files = parse(DIFF).unwrap();
        let lines = Vec::from_iter(files["src/lib.rs"].iter().map(|it| (it.number, &*it.text)));
        assert_eq!(
            (files.len(), lines),
            (1, vec![(5, "++ counter;"), (6, "// a comment"), (21, "new")])
        );
        assert_eq!(parse("+++ b/a\n@@ -1 +x @@"), Err(DiffError::Header(2)));
        assert_eq!(parse("fn main() {}"), Err(DiffError::NoFile));
    }

    #[test]
    fn a_quoted_path_is_decoded() {
        assert_eq!(unquoted(r#""b/\303\274/q\"t\\.c""#), "b/ü/q\"t\\.c");
    }

    #[test]
    fn a_binary_file_is_named_without_lines() {
        let said = parse("Binary files a/x and y.c and b/x and y.c differ\n").unwrap();
        assert_eq!(said, [("x and y.c".into(), vec![])].into());
        let shown = parse("+++ b/logo.png\n@@ -0,0 +1,2 @@\n+PNG\n+\0\0\n").unwrap();
        assert_eq!(shown, [("logo.png".into(), vec![])].into());
        assert!(parse("Binary files a/x and /dev/null differ\n").unwrap().is_empty());
    }
}
