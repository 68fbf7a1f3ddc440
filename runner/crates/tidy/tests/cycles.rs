//! Finds import cycles between the files of a crate.
//!
//! The analysis is textual. A file has an edge to the file that defines each item it names by path:
//! in a `use`, through `crate::`, `super::` or `self::`, or through a module that it declares or
//! imports. A `pub use` adds no edge; its users are linked to the defining file instead. Methods,
//! macros, glob imports and tests are ignored.
//!
//! A module and its submodules may use each other (for example, a trait and its implementations),
//! so the search runs twice: without the edges from a module to its submodules, and without those in
//! the other direction. Only a cycle that needs both kinds is allowed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use regex::Regex;

/// Maximum length of a chain of re-exports.
const REEXPORT_DEPTH_MAX: u32 = 8;

/// The path of a module or item from the crate root.
type Path = Vec<String>;
/// A condition on the importing and the imported module.
type EdgeFilter = fn(&Path, &Path) -> bool;

/// A crate's files by module.
pub(crate) struct Crate {
    files: BTreeMap<Path, File>,
}

struct File {
    name: String,
    /// Paths used in the code.
    named: Vec<Path>,
    /// Imports, as the local name and its path.
    imports: Vec<(String, Path)>,
    /// Re-exports, in the same form.
    reexports: Vec<(String, Path)>,
}

impl Crate {
    /// Parses the files of a crate, given as their path relative to `src` and their text.
    pub(crate) fn new<'a>(sources: impl Iterator<Item = (&'a str, &'a str)>) -> Crate {
        let mut files = BTreeMap::new();
        for (name, text) in sources.filter(|(name, _)| !name.ends_with("tests.rs")) {
            let (text, imports, reexports) = split(text);
            files.insert(
                module(name),
                File { name: name.to_owned(), named: named(&text), imports, reexports },
            );
        }
        Crate { files }
    }

    /// Returns the cycles, as sets of files that all reach each other.
    pub(crate) fn cycles(&self) -> BTreeSet<BTreeSet<String>> {
        let upward = self.cycles_without(|from, to| to.starts_with(from));
        &upward | &self.cycles_without(|from, to| from.starts_with(to))
    }

    fn cycles_without(&self, is_ignored: EdgeFilter) -> BTreeSet<BTreeSet<String>> {
        let arrows: BTreeMap<&str, BTreeSet<&str>> = self
            .files
            .iter()
            .map(|(module, file)| (file.name.as_str(), self.arrows(module, file, is_ignored)))
            .collect();
        let reached: BTreeMap<&str, BTreeSet<&str>> =
            arrows.keys().map(|from| (*from, reached(&arrows, from))).collect();
        let cycle = |from: &&str| -> BTreeSet<String> {
            let back = reached[from].iter().filter(|to| reached[*to].contains(from));
            back.map(|name| (*name).to_owned()).collect()
        };
        arrows.keys().map(cycle).filter(|cycle| !cycle.is_empty()).collect()
    }

    /// Returns the files that `file` depends on.
    fn arrows(&self, module: &Path, file: &File, is_ignored: EdgeFilter) -> BTreeSet<&str> {
        // Importing a module is not a dependency; using an item from it is.
        let is_module =
            |path: &Path| self.module_of(module, path).is_some_and(|(_, rest)| rest.is_empty());
        let imported = file.imports.iter().map(|(_, path)| path.clone());
        let named = file.named.iter().map(|path| {
            let import = file.imports.iter().find(|(name, _)| *name == path[0]);
            import.map_or(path.clone(), |(_, import)| [import, &path[1..]].concat())
        });
        let paths = imported.filter(|path| !is_module(path)).chain(named);
        let definers = paths.filter_map(|path| self.definer(module, &path, 0));
        let others = definers.filter(|(other, _)| !is_ignored(module, other));
        others.map(|(_, name)| name).collect()
    }

    /// Returns the file that defines `path` as seen from module `from`, or `None` for another
    /// crate.
    fn definer(&self, from: &Path, path: &[String], depth: u32) -> Option<(&Path, &str)> {
        let (module, rest) = self.module_of(from, path)?;
        let (module, file) = self.files.get_key_value(&module)?;
        let handed =
            rest.first().and_then(|name| file.reexports.iter().find(|(own, _)| own == name));
        match handed {
            Some((_, path)) if depth < REEXPORT_DEPTH_MAX => self.definer(module, path, depth + 1),
            _ => Some((module, &file.name)),
        }
    }

    /// Splits a path into its innermost module and the remainder.
    fn module_of(&self, from: &Path, path: &[String]) -> Option<(Path, Path)> {
        let (mut at, mut rest) = match path.first()?.as_str() {
            "crate" => (Vec::new(), &path[1..]),
            "self" => (from.clone(), &path[1..]),
            "super" => (from[..from.len().checked_sub(1)?].to_vec(), &path[1..]),
            name => {
                let child = [from.clone(), vec![name.to_owned()]].concat();
                if !self.files.contains_key(&child) {
                    return None;
                }
                (from.clone(), path)
            }
        };
        while let Some(next) = rest.first() {
            if next == "super" {
                at.pop();
            } else {
                at.push(next.clone());
                if !self.files.contains_key(&at) {
                    at.pop();
                    break;
                }
            }
            rest = &rest[1..];
        }
        self.files.contains_key(&at).then(|| (at, rest.to_vec()))
    }
}

fn reached<'a>(arrows: &BTreeMap<&'a str, BTreeSet<&'a str>>, from: &str) -> BTreeSet<&'a str> {
    let mut seen = BTreeSet::new();
    let mut open: Vec<&str> = arrows[from].iter().copied().collect();
    while let Some(next) = open.pop() {
        if seen.insert(next) {
            open.extend(&arrows[next]);
        }
    }
    seen
}

/// `page/section.rs` is `page::section`; `lib.rs` is the root.
fn module(name: &str) -> Path {
    let name = name.trim_end_matches(".rs").trim_end_matches("/mod");
    match name {
        "lib" | "main" | "mod" => Vec::new(),
        _ => name.split('/').map(str::to_owned).collect(),
    }
}

/// Returns the code without comments, tests and imports, then the imports and the re-exports.
#[expect(clippy::type_complexity, reason = "a private function with one caller")]
fn split(text: &str) -> (String, Vec<(String, Path)>, Vec<(String, Path)>) {
    let text = &text[..text.find("#[cfg(test)]\nmod tests {").unwrap_or(text.len())];
    let code = |line: &&str| !line.trim_start().starts_with("//");
    let text: String = text.lines().filter(code).flat_map(|line| [line, "\n"]).collect();
    let (mut rest, mut imports, mut reexports) = (String::new(), Vec::new(), Vec::new());
    let mut left = text.as_str();
    while let Some(line) = left.split_inclusive('\n').next() {
        let start = line.trim_start();
        let is_import = start.starts_with("use ");
        let is_reexport = start.starts_with("pub") && start.contains(" use ");
        if is_import || is_reexport {
            let end = left.find(';').map_or(left.len(), |end| end + 1);
            let tree = left[..end].trim_end_matches(';').split_once("use ").map_or("", |it| it.1);
            let list = if is_reexport { &mut reexports } else { &mut imports };
            expand(&tree.split_whitespace().collect::<Vec<_>>().join(" "), &[], list);
            left = &left[end..];
        } else {
            rest.push_str(line);
            left = &left[line.len()..];
        }
    }
    (rest, imports, reexports)
}

/// Flattens a `use` tree: `a::{b, c as d}` gives `a::b` named b and `a::c` named d.
fn expand(tree: &str, before: &[String], list: &mut Vec<(String, Path)>) {
    if let Some((head, group)) = tree.split_once('{') {
        let head = head.split("::").map(str::trim).filter(|it| !it.is_empty()).map(str::to_owned);
        let before = [before.to_vec(), head.collect()].concat();
        let group = &group[..group.rfind('}').unwrap_or(group.len())];
        let (mut depth, mut begin) = (0, 0);
        for (at, c) in group.char_indices().chain([(group.len(), ',')]) {
            depth += i32::from(c == '{') - i32::from(c == '}');
            if c == ',' && depth == 0 {
                expand(group[begin..at].trim(), &before, list);
                begin = (at + 1).min(group.len());
            }
        }
        return;
    }
    let (path, alias) = tree.split_once(" as ").map_or((tree, None), |(path, it)| (path, Some(it)));
    let own = path.split("::").map(str::trim).filter(|it| !it.is_empty() && *it != "self");
    let path: Path = before.iter().cloned().chain(own.map(str::to_owned)).collect();
    if let Some(last) = path.last() {
        list.push((alias.unwrap_or(last).to_owned(), path));
    }
}

/// Returns all paths with at least two segments.
fn named(text: &str) -> Vec<Path> {
    static PATH: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r"(?:^|[^[:word:]:.])([[:word:]]+(?:::[[:word:]]+)+)").unwrap()
    });
    let found = PATH.captures_iter(text);
    found.map(|found| found[1].split("::").map(str::to_owned).collect()).collect()
}

#[test]
fn a_cycle_through_a_reexport_is_found() {
    let house = |third: &'static str| {
        let sources = [
            ("lib.rs", "mod a;\nmod b;\npub use a::One;\n"),
            ("a/mod.rs", "mod deep;\npub(crate) use deep::Two;\npub struct One;\n"),
            ("a/deep.rs", third),
            ("b.rs", "use crate::{\n    a::{Two as Zwei, self},\n};\nfn f(_: a::One) {}\n"),
        ];
        Crate::new(sources.into_iter()).cycles()
    };
    assert!(house("pub struct Two;\n// crate::b::f\n").is_empty());
    assert!(house("pub struct Two;\n#[cfg(test)]\nmod tests {\n use crate::b::f;\n}\n").is_empty());
    let cycle: BTreeSet<String> = ["a/deep.rs", "b.rs"].map(str::to_owned).into();
    assert_eq!(house("pub struct Two;\nfn g() { crate::b::f(super::One) }\n"), [cycle].into());
}

#[test]
fn a_cycle_that_leaves_a_submodule_and_returns_to_its_parent_is_found() {
    let cycles = |availability: &'static str| {
        let sources = [
            ("lib.rs", ""),
            ("liveness/mod.rs", "fn check() { elections::check() }\n"),
            ("liveness/elections.rs", "use super::Outage;\nuse crate::strength::Weakness;\n"),
            ("strength.rs", "use crate::availability::Share;\n"),
            ("availability.rs", availability),
        ];
        Crate::new(sources.into_iter()).cycles().len()
    };
    assert_eq!([cycles(""), cycles("use crate::liveness::Outage;\n")], [0, 1]);
}
