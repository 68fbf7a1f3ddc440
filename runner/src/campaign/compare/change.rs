//! The lines that B has changed, and which of them its runs have reached.

use std::collections::{BTreeMap, BTreeSet};

use whitewater_checker::internal::{ChangedLine, ChangedLines, LineCoverage};

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum DiffError {
    #[error("line {0} is not a valid hunk header; expected a unified diff, as from `git diff`")]
    Header(usize),
    #[error("it has no changed file; expected a unified diff, as from `git diff`")]
    NoFile,
}

/// The added lines of a unified diff.
pub(super) fn parse(diff: &str) -> Result<BTreeMap<String, Vec<ChangedLine>>, DiffError> {
    let mut files: BTreeMap<String, Vec<ChangedLine>> = BTreeMap::new();
    // The next line of the new file, and how many more the hunk has. Inside it, `+++` is an added line.
    let (mut file, mut number, mut left) = (None, 0_u32, 0);
    for (at, line) in (1..).zip(diff.lines()) {
        if left > 0 && !line.starts_with(['-', '\\']) {
            if let Some((file, text)) = file.zip(line.strip_prefix('+')) {
                files.entry(String::from(file)).or_default().push(ChangedLine {
                    number,
                    text: text.into(),
                    runs: None,
                });
            }
            (number, left) = (number.saturating_add(1), left - 1);
        } else if let Some(path) = line.strip_prefix("+++ ") {
            let path = path.split('\t').next().unwrap_or_default().trim_matches('"');
            file = Some(path.strip_prefix("b/").unwrap_or(path));
        } else if line.starts_with("@@ ") {
            let range =
                line.split(' ').nth(2).and_then(|it| it.strip_prefix('+')).unwrap_or_default();
            let (first, count) = range.split_once(',').unwrap_or((range, "1"));
            (number, left) =
                first.parse().ok().zip(count.parse::<u32>().ok()).ok_or(DiffError::Header(at))?;
        }
    }
    file.map(|_| files).ok_or(DiffError::NoFile)
}

/// The start that an executable's paths have before their place in the repository. It is the one that explains most
/// of `files`, because a short path such as `src/lib.rs` also ends those of other packages.
fn root<'a>(run: &'a LineCoverage, files: &BTreeSet<String>) -> Option<&'a str> {
    let mut votes: BTreeMap<&str, usize> = BTreeMap::new();
    for path in run.files.keys() {
        let starts = [0].into_iter().chain(path.match_indices('/').map(|it| it.0 + 1));
        starts
            .filter(|at| files.contains(&path[*at..]))
            .for_each(|at| *votes.entry(&path[..at]).or_default() += 1);
    }
    votes
        .into_iter()
        .max_by_key(|(root, votes)| (*votes, std::cmp::Reverse(root.len())))
        .map(|it| it.0)
}

/// Adds a run of B. `files` are the known files of the repository. Returns, for each changed line that only ran under
/// faults, when it first did and how many runs have reached it by now.
pub(super) fn add_run(
    changed: &mut ChangedLines,
    files: &BTreeSet<String>,
    run: &LineCoverage,
) -> Vec<(u32, u32)> {
    if run.missing.is_some() {
        changed.missing = changed.missing.take().or(run.missing.clone());
        return Vec::new();
    }
    changed.runs += 1;
    let (root, mut under_faults) = (root(run, files), Vec::new());
    for (path, lines) in &mut changed.files {
        let Some(covered) = root.and_then(|root| run.files.get(&format!("{root}{path}"))) else {
            continue;
        };
        for line in lines {
            let Ok(at) = covered.lines.binary_search_by_key(&line.number, |it| it.0) else {
                continue;
            };
            let (first_ms, runs) = (covered.lines[at].1, line.runs.get_or_insert(0));
            *runs += u32::from(first_ms.is_some());
            under_faults
                .extend(first_ms.filter(|it| run.is_under_faults(*it)).map(|it| (it, *runs)));
        }
    }
    under_faults
}

#[cfg(test)]
mod tests {
    use whitewater_checker::internal::FileLines;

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
    fn another_package_with_the_same_file_does_not_count() {
        let file = |lines: &[(u32, Option<u32>)]| FileLines {
            lines: lines.into(),
            ..FileLines::default()
        };
        let files = [
            ("/a/raft/src/lib.rs", file(&[(5, Some(1)), (6, Some(1)), (21, Some(1))])),
            ("/work/store/src/lib.rs", file(&[(5, Some(500)), (21, None)])),
            ("/work/store/src/log.rs", file(&[])),
        ];
        let run = LineCoverage {
            files: files.map(|(path, it)| (path.to_owned(), it)).into(),
            faults_ms: (100, 900),
            ..LineCoverage::default()
        };
        let mut changed = ChangedLines { files: parse(DIFF).unwrap(), ..ChangedLines::default() };
        let known = ["src/lib.rs", "src/log.rs"].map(String::from).into();
        assert_eq!(add_run(&mut changed, &known, &run), [(500, 1)]);
        assert_eq!(
            Vec::from_iter(changed.files["src/lib.rs"].iter().map(|it| it.runs)),
            [Some(1), None, Some(0)]
        );
    }
}
