//! Generates the pages under `docs/reference/` from the code, and fails if one of them is stale.
//!
//! To update them, run `UPDATE_GOLDENFILES=1 cargo test --workspace --lib generated`. The crate
//! `whitewater-target` generates the page about target files.

mod checks;
mod commands;
mod faults;
mod source;

use whitewater_server::AnyMutant;

fn assert_current(name: &str, source: &str, page: &str) {
    let mut pages = goldenfile::Mint::new(source::root().join("docs/reference"));
    let text = format!("<!-- Generated from {source}. Do not edit. -->\n\n{page}");
    std::fs::write(pages.new_goldenpath(name).unwrap(), text).unwrap();
}

#[test]
fn the_page_of_commands_is_current() {
    assert_current("commands.md", "the help of each command", &commands::page());
}

#[test]
fn the_page_of_faults_is_current() {
    assert_current(
        "faults.md",
        "runner/crates/schedule/src/nemesis/ and runner/crates/schedule/src/program/library/",
        &faults::page(),
    );
}

#[test]
fn the_page_of_checks_is_current() {
    assert_current("checks.md", "the comment of each `Heading` in the checker", &checks::page());
}

#[test]
fn the_page_of_mutants_is_current() {
    let rows = AnyMutant::all().map(|it| [format!("`{it}`"), it.broken().to_owned()]);
    let introduction = "# List of mutants\n\n`--mutant NAME` adds one of these bugs to the bundled server. [Mutants](../mutants.md) says how many a run finds.\n";
    assert_current(
        "mutants.md",
        "server/src/mutants/",
        &(introduction.to_owned() + &source::table(["Mutant", "Bug"], rows)),
    );
}
