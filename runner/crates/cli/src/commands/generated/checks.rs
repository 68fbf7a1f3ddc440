//! The reference of checks.

use std::collections::BTreeSet;

use super::source::{described, table, texts};

const INTRODUCTION: &str = "\
# List of checks

A finding's signature starts with the name of its check. [Checks](../checks.md) explains what a pass means.
";

/// Each heading, with the folder of its checks. A check is listed only under the first that has it.
const PARTS: [(&str, &str); 4] = [
    ("The clients' history", "checker/history/src"),
    (
        "Raft's invariants\n\nMost of these need [Raft events](../events.md). The numbers are sections of the Raft paper, or of Ongaro's thesis.",
        "checker/src/run/raft",
    ),
    ("Watches and leases", "checker/src/run/coordination"),
    ("The cluster and the run", "checker/src"),
];

/// The value of a literal or a constant. The check's own file is searched first.
fn string_value(expression: &str, own: &str) -> String {
    if expression.starts_with('"') {
        return expression.trim_matches('"').to_owned();
    }
    let all = [vec![own.to_owned()], texts("checker/history/src"), texts("checker/src")]
        .concat()
        .concat();
    let (_, value) = all.split_once(&format!("const {expression}: &str = \"")).expect(expression);
    value.split('"').next().unwrap().to_owned()
}

fn checks_in(text: &str) -> Vec<(String, String)> {
    let count = text.matches("Heading::new(").count();
    if count == 0 {
        return Vec::new();
    }
    let found =
        described(text, "///", r"(?:pub\S* )?const \w+: Heading =\s*Heading::new\(\s*([^,]+),");
    assert_eq!(
        found.len(),
        count,
        "make each heading a constant, in the file that starts with {text:.200}"
    );
    found.into_iter().map(|(name, about)| (string_value(&name, text), about)).collect()
}

pub(super) fn page() -> String {
    let (mut page, mut listed) = (INTRODUCTION.to_owned(), BTreeSet::new());
    for (heading, folder) in PARTS {
        let checks = BTreeSet::from_iter(texts(folder).iter().flat_map(|it| checks_in(it)));
        let new = checks.into_iter().filter(|check| listed.insert(check.clone()));
        page += &format!("\n## {heading}\n");
        page += &table(["Check", "Rule"], new.map(|(name, about)| [format!("`{name}`"), about]));
    }
    page
}
