//! Takes descriptions from the comments in source files, and puts them in Markdown tables.
//!
//! A description thus stands beside the code that it describes, and costs nothing in the binary.

use std::fs;
use std::path::{Path, PathBuf};

pub(super) fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..")
}

/// The texts of a file, or of all files in a folder in the order of their names, without tests.
pub(super) fn texts(path: impl AsRef<Path>) -> Vec<String> {
    let path = root().join(path);
    if path.file_stem().unwrap().to_string_lossy().ends_with("tests") {
        return Vec::new();
    }
    if path.is_dir() {
        let mut paths = Vec::from_iter(fs::read_dir(path).unwrap().map(|it| it.unwrap().path()));
        paths.retain(|it| it.extension().is_none_or(|it| it == "rs" || it == "faults"));
        paths.sort();
        return paths.into_iter().flat_map(texts).collect();
    }
    let text = fs::read_to_string(path).unwrap();
    vec![text.split("#[cfg(test)]\nmod tests {").next().unwrap().to_owned()]
}

/// For each line that starts with `pattern`: the pattern's group, and the comment above it, which must exist.
pub(super) fn described(text: &str, mark: &str, pattern: &str) -> Vec<(String, String)> {
    let item =
        regex::Regex::new(&format!(r"(?m)^((?: *{mark}.*\n)*)(?: *#\[.*\n)* *{pattern}")).unwrap();
    let entry = |found: regex::Captures<'_>| {
        assert!(!found[1].is_empty(), "{} needs a comment, which the reference shows", &found[2]);
        let words =
            found[1].lines().flat_map(|line| line.trim_start()[mark.len()..].split_whitespace());
        (found[2].to_owned(), Vec::from_iter(words).join(" "))
    };
    item.captures_iter(text).map(entry).collect()
}

pub(super) fn table<const N: usize>(
    header: [&str; N],
    rows: impl IntoIterator<Item = [String; N]>,
) -> String {
    let line =
        |row: [String; N]| format!("| {} |\n", row.map(|it| it.replace('|', "\\|")).join(" | "));
    let rows: String = rows.into_iter().map(line).collect();
    assert!(!rows.is_empty(), "nothing was found for {header:?}");
    format!("\n| {} |\n|{}\n{rows}", header.join(" | "), "---|".repeat(N))
}
