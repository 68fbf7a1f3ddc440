//! The reference of faults, built-in sequences, and the roles, events and loads of programs.

use std::collections::BTreeMap;

use whitewater_schedule::nemesis::{FAMILIES, Family, Requirement, Targeting};

use super::source::{described, table, texts};

const INTRODUCTION: &str = "\
# List of faults

`--faults` takes the names of families, and plans and programs take those of single faults. `whitewater faults FILE.toml`
shows which ones your target supports. [Faults](../faults.md) explains how a run chooses them.

## Families
";

const SEQUENCES: &str = "
## Sequences

Reports name these sequences, and a [program](../programs.md) can execute one with `run NAME`. A run has only those that its
target supports. A name with underscores, such as `snapshot_throttle_kill_partner`, is a generated sequence instead.

A cluster usually repairs a damaged node before a client notices. Many sequences therefore end with `takeover`, and those
whose names end in \"decides\" do the same. In a cluster of an even size, they damage two followers.
";

fn when_injected(family: &Family) -> &'static str {
    let schema: serde_json::Value =
        serde_json::from_str(whitewater_target::description::SCHEMA).unwrap();
    let claims =
        schema["$defs"]["Promises"]["properties"]["survives"]["items"]["enum"].as_array().unwrap();
    if family.is_default {
        "It is injected by default, and a pass requires it."
    } else if claims.contains(&family.name.into()) {
        "It is injected with `--faults`, or if the target file lists it in `[promises] survives`."
    } else if family.is_opt_in() || family.needs == Requirement::OtherBuild {
        "It is injected only on request."
    } else {
        "It is injected by default if the target and the machine support it."
    }
}

/// The variants of an enum, under the names that programs use.
fn variants(file: &str, name: &str) -> Vec<[String; 2]> {
    let text = texts(format!("runner/crates/schedule/src/{file}")).concat();
    let body = text.split_once(&format!("enum {name} {{")).unwrap().1.split("\n}").next().unwrap();
    let boundary = regex::Regex::new(r"\B([A-Z])").unwrap();
    let word = |variant: &str| format!("`{}`", boundary.replace_all(variant, "-$1").to_lowercase());
    described(body, "///", r"(\w+),").into_iter().map(|(it, about)| [word(&it), about]).collect()
}

pub(super) fn page() -> String {
    let mut page = INTRODUCTION.to_owned();
    let catalogue = texts("runner/crates/schedule/src/nemesis/catalogue").concat();
    let about =
        described(&catalogue, "///", r#"pub\S* static \w+: Family = Family \{\s*name: "(\w+)""#);
    let about = BTreeMap::from_iter(about);
    for family in FAMILIES {
        page += &format!(
            "\n### {}\n\n{}\n\n{}\n",
            family.name,
            about[family.name],
            when_injected(family)
        );
        let rows = family.faults.iter().map(|fault| {
            let note = if fault.victims.aim == Targeting::ManualOnly {
                " (hand-written plans only)"
            } else {
                ""
            };
            [format!("`{}`", fault.slug), fault.name() + note, fault.nodes_min().to_string()]
        });
        page += &table(["Fault", "Effect", "Smallest cluster"], rows);
    }
    let library = texts("runner/crates/schedule/src/program/library").concat();
    let sequences = BTreeMap::from_iter(described(&library, "# ", r"sequence (\S+) \{"));
    page += SEQUENCES;
    page += &table(
        ["Sequence", "What happens"],
        sequences.into_iter().map(|(it, about)| [format!("`{it}`"), about]),
    );
    for (heading, purpose, rows) in [
        (
            "Roles",
            "A program's statement names its nodes with these words.",
            variants("nemesis/roles.rs", "Role"),
        ),
        (
            "Events",
            "A statement waits for one of these with `on`.",
            variants("nemesis/trigger.rs", "TriggerKind"),
        ),
        ("Loads", "`load` sets one of these.", variants("workload/load.rs", "Load")),
    ] {
        page += &format!("\n## {heading}\n\n{purpose}\n{}", table(["Word", "Meaning"], rows));
    }
    page
}
