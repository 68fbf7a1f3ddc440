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
            if let Some((file, text)) = file.clone().zip(line.strip_prefix('+')) {
                files.entry(file).or_default().push(ChangedLine {
                    number,
                    text: text.into(),
                    runs: None,
                });
            }
            (number, left) = (number.saturating_add(1), left - 1);
        } else if let Some(path) = line.strip_prefix("+++ ") {
            let path = unquoted(path.split('\t').next().unwrap_or_default());
            file = Some(path.strip_prefix("b/").unwrap_or(&path).to_owned());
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

/// The files of the repository.
#[derive(Default)]
pub(super) struct KnownFiles {
    pub(super) paths: BTreeSet<String>,
    pub(super) is_complete: bool,
}

/// How recorded paths become those of the repository: the first prefix is replaced by the second.
type Prefixes<'a> = (&'a str, &'a str);

/// The prefixes that explain most files, because a short path such as `src/lib.rs` also ends those of other packages.
/// There are several if the paths do not decide it.
fn prefixes<'a>(run: &'a LineCoverage, files: &'a KnownFiles) -> Vec<Prefixes<'a>> {
    let mut by_name: BTreeMap<_, Vec<&str>> = BTreeMap::new();
    files.paths.iter().for_each(|it| by_name.entry(it.rsplit('/').next()).or_default().push(it));
    // The number of files, and the length of their matching ends.
    let mut votes: BTreeMap<Prefixes<'_>, (usize, usize)> = BTreeMap::new();
    for recorded in run.files.keys() {
        for own in by_name.get(&recorded.rsplit('/').next()).into_iter().flatten() {
            let shared = recorded.rsplit('/').zip(own.rsplit('/')).take_while(|it| it.0 == it.1);
            let length = shared.map(|it| it.0.len() + 1).sum::<usize>() - 1;
            let pair = (&recorded[..recorded.len() - length], &own[..own.len() - length]);
            // Without all files, the true one may be missing, and any file of its name would take its place.
            if pair.1.is_empty() || files.is_complete {
                let vote = votes.entry(pair).or_default();
                *vote = (vote.0 + 1, vote.1 + length);
            }
        }
    }
    let best = votes.values().max().copied();
    votes.into_iter().filter(|it| Some(it.1) == best).map(|it| it.0).collect()
}

/// Adds a run of B. Returns, for each changed line that only ran under
/// faults, when it first did and how many runs have reached it by now.
pub(super) fn add_run(
    changed: &mut ChangedLines,
    files: &KnownFiles,
    run: &LineCoverage,
) -> Vec<(u32, u32)> {
    if run.missing.is_some() {
        changed.missing = changed.missing.take().or(run.missing.clone());
        return Vec::new();
    }
    let prefixes = prefixes(run, files);
    if let [one, other, ..] = prefixes[..] {
        let why = format!(
            "the executable's source paths fit the repository in several ways (`{}` as `{}`, or `{}` as `{}`); build it with full paths",
            one.0, one.1, other.0, other.1
        );
        changed.missing.get_or_insert(why);
        return Vec::new();
    }
    changed.runs += 1;
    let find = |path: &str| {
        let (recorded, own) = prefixes.first()?;
        run.files.get(&format!("{recorded}{}", path.strip_prefix(own)?))
    };
    let mut under_faults = Vec::new();
    for (path, lines) in &mut changed.files {
        let Some(covered) = find(path) else {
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
            ("/b/store/src/lib.rs", file(&[(5, Some(500)), (21, None)])),
            ("/b/store/src/log.rs", file(&[])),
        ];
        let run = LineCoverage {
            files: files.map(|(path, it)| (path.to_owned(), it)).into(),
            faults_ms: (100, 900),
            ..LineCoverage::default()
        };
        let mut changed = ChangedLines { files: parse(DIFF).unwrap(), ..ChangedLines::default() };
        let known = KnownFiles {
            paths: ["src/lib.rs", "src/log.rs"].map(String::from).into(),
            is_complete: false,
        };
        assert_eq!(add_run(&mut changed, &known, &run), [(500, 1)]);
        assert_eq!(
            Vec::from_iter(changed.files["src/lib.rs"].iter().map(|it| it.runs)),
            [Some(1), None, Some(0)]
        );
    }

    #[test]
    fn a_quoted_path_is_decoded() {
        assert_eq!(unquoted(r#""b/\303\274/q\"t\\.c""#), "b/ü/q\"t\\.c");
    }

    #[test]
    fn a_build_in_a_subfolder_is_found_unless_its_paths_are_ambiguous() {
        let found = |recorded: &str, paths: &[&str], is_complete| {
            let run = LineCoverage {
                files: [(recorded.to_owned(), FileLines::default())].into(),
                ..LineCoverage::default()
            };
            let files =
                KnownFiles { paths: paths.iter().map(|it| it.to_string()).collect(), is_complete };
            Vec::from_iter(prefixes(&run, &files).iter().map(|it| format!("{}>{}", it.0, it.1)))
        };
        assert_eq!(
            found("example.com/kv/main.go", &["server/main.go"], true),
            ["example.com/kv/>server/"]
        );
        assert_eq!(
            found("/w/server/main.go", &["main.go", "server/main.go", "cli/main.go"], true),
            ["/w/>"]
        );
        assert_eq!(
            found("src/main.rs", &["src/main.rs", "server/src/main.rs"], true),
            [">", ">server/"]
        );
        assert_eq!(found("/w/server/main.go", &["cli/main.go"], false), [""; 0]);
    }
}
