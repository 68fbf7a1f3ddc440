//! The lines that B has changed, and which of them its runs have reached.

use std::collections::{BTreeMap, BTreeSet};

use whitewater_checker::internal::{ChangedLine, ChangedLines, LineCoverage};

/// The files of the repository.
#[derive(Default)]
pub(super) struct KnownFiles {
    pub(super) paths: BTreeSet<String>,
    pub(super) is_complete: bool,
    /// The import path of the Go module in each folder. A folder is empty or ends with a slash.
    go_modules: BTreeMap<String, String>,
    /// The Go modules that a `replace` directive takes from a folder.
    replaced: BTreeSet<String>,
}

impl KnownFiles {
    /// The files that `add_go_file` understands.
    pub(super) const GO_FILES: [&str; 2] = ["go.mod", "go.work"];

    pub(super) fn add_go_file(&mut self, path: &str, text: &str) {
        let folder = &path[..path.rfind('/').map_or(0, |it| it + 1)];
        for line in text.lines() {
            let line = line.split("//").next().unwrap_or_default();
            let words = line.split_whitespace().filter(|it| *it != "replace");
            match words.map(|it| it.trim_matches('"')).collect::<Vec<_>>()[..] {
                ["module", name] => drop(self.go_modules.insert(folder.into(), name.into())),
                // Only a folder has no version after it.
                [name, .., "=>", _] => drop(self.replaced.insert(name.into())),
                _ => {}
            }
        }
    }

    /// With `-trimpath`, Go records the import path, and adds a version for any module but the main ones.
    fn find_by_module<'a>(&self, path: &str, run: &'a LineCoverage) -> Option<&'a String> {
        let (folder, module) = self.go_modules.iter().rfind(|it| path.starts_with(it.0))?;
        run.files.keys().find(|recorded| {
            recorded.strip_prefix(module).and_then(|it| it.split_once('/')).is_some_and(
                |(version, rest)| {
                    let is_local = version.starts_with('@') && self.replaced.contains(module);
                    rest == &path[folder.len()..] && (version.is_empty() || is_local)
                },
            )
        })
    }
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

/// The first changed line that the source does not have at its place.
fn first_misfit(lines: &[ChangedLine], source: &str) -> Option<u32> {
    let source: Vec<&str> = source.lines().map(str::trim_end).collect();
    let fits = |line: &ChangedLine| {
        source.get((line.number as usize).wrapping_sub(1)) == Some(&line.text.trim_end())
    };
    lines.iter().find(|it| !fits(it)).map(|it| it.number)
}

/// Adds a run of B. `source` gives the text from which a recorded path was compiled, if that is known. Returns, for each
/// changed line that only ran under faults, when it first did and how many runs have reached it by now.
pub(super) fn add_run(
    changed: &mut ChangedLines,
    files: &KnownFiles,
    run: &LineCoverage,
    source: impl Fn(&str) -> Option<String>,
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
    let find = |path: &str| {
        files.find_by_module(path, run).cloned().or_else(|| {
            let (recorded, own) = prefixes.first()?;
            Some(format!("{recorded}{}", path.strip_prefix(own)?))
                .filter(|it| run.files.contains_key(it))
        })
    };
    // Lines of another version would get the results of their neighbours.
    let misfit = changed
        .files
        .iter()
        .find_map(|(path, lines)| Some((path, first_misfit(lines, &source(&find(path)?)?)?)));
    if let Some((path, number)) = misfit {
        changed.missing.get_or_insert(format!(
            "{path}:{number} differs between the diff and B's source; pass the diff from which B was built"
        ));
        return Vec::new();
    }
    changed.runs += 1;
    for (path, places) in &mut changed.removals {
        let Some(covered) = find(path).map(|it| &run.files[&it].lines) else { continue };
        for place in places {
            let (before, after) =
                covered.split_at(covered.partition_point(|it| it.0 < place.number));
            let is_near = before.last().into_iter().chain(after.first()).any(|it| it.1.is_some());
            *place.runs.get_or_insert(0) += u32::from(is_near);
        }
    }
    let mut under_faults = Vec::new();
    for (path, lines) in &mut changed.files {
        let Some(covered) = find(path).map(|it| &run.files[&it]) else {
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

    fn changed(path: &str, lines: &[u32]) -> ChangedLines {
        let line = |number: &u32| ChangedLine { number: *number, text: "new".into(), runs: None };
        let files = [(path.to_owned(), lines.iter().map(line).collect())].into();
        ChangedLines { files, ..ChangedLines::default() }
    }

    fn reaching(path: &str) -> LineCoverage {
        let file = FileLines { lines: vec![(2, Some(0))], ..FileLines::default() };
        LineCoverage { files: [(path.to_owned(), file)].into(), ..LineCoverage::default() }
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
        let mut changed = changed("src/lib.rs", &[5, 6, 21]);
        let known = KnownFiles {
            paths: ["src/lib.rs", "src/log.rs"].map(String::from).into(),
            ..KnownFiles::default()
        };
        assert_eq!(add_run(&mut changed, &known, &run, |_| None), [(500, 1)]);
        assert_eq!(
            Vec::from_iter(changed.files["src/lib.rs"].iter().map(|it| it.runs)),
            [Some(1), None, Some(0)]
        );
    }

    #[test]
    fn a_go_module_counts_only_if_the_build_took_it_from_the_repository() {
        let runs = |recorded: &str, main: &str| {
            let mut known = KnownFiles::default();
            known.add_go_file("lib/wal/go.mod", "module example.org/wal // logs\n");
            known.add_go_file("go.mod", &format!("module kv\n{main}"));
            let mut changed = changed("lib/wal/sync/a.go", &[2]);
            add_run(&mut changed, &known, &reaching(recorded), |_| None);
            changed.files["lib/wal/sync/a.go"][0].runs
        };
        let versioned = "example.org/wal@v0.0.0/sync/a.go";
        assert_eq!(runs(versioned, "replace example.org/wal => ./lib/wal"), Some(1));
        assert_eq!(runs(versioned, "replace (\n example.org/wal v1.0.0 => ../wal\n)"), Some(1));
        assert_eq!(runs(versioned, "replace example.org/wal => example.org/fork v1.0.0"), None);
        assert_eq!(runs(versioned, ""), None);
        // A member of a workspace has no version.
        assert_eq!(runs("example.org/wal/sync/a.go", ""), Some(1));
    }

    #[test]
    fn a_diff_that_does_not_fit_the_source_gives_no_counts() {
        let result = |source: &str| {
            let known = KnownFiles { paths: ["a.c".into()].into(), ..KnownFiles::default() };
            let mut changed = changed("a.c", &[2]);
            add_run(&mut changed, &known, &reaching("/w/a.c"), |_| Some(source.into()));
            (changed.runs, changed.missing.is_some_and(|it| it.contains("a.c:2")))
        };
        assert_eq!(result("old\r\nnew\r\n"), (1, false));
        assert_eq!(result("new\nold\n"), (0, true));
        assert_eq!(result("old\n"), (0, true));
    }

    #[test]
    fn a_build_in_a_subfolder_is_found_unless_its_paths_are_ambiguous() {
        let found = |recorded: &str, paths: &[&str], is_complete| {
            let run = LineCoverage {
                files: [(recorded.to_owned(), FileLines::default())].into(),
                ..LineCoverage::default()
            };
            let files = KnownFiles {
                paths: paths.iter().map(|it| it.to_string()).collect(),
                is_complete,
                ..KnownFiles::default()
            };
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
