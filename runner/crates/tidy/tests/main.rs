//! Structural rules for the workspace's source files and documentation.

#![expect(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod cycles;
mod literals;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

/// Module names that do not describe their contents.
const BANNED_NAMES: [&str; 7] = ["util", "utils", "common", "helper", "helpers", "misc", "manager"];
/// Crates whose sources are examined.
const FOLDERS: [&str; 5] = ["proto", "server", "checker", "reports", "runner"];

/// The crates that execute a run, for the library and for the command line.
const ENGINE: [&str; 3] = ["schedule", "workload", "engine"];

fn is_in(path: &str, crates: &[&str]) -> bool {
    crates.iter().any(|it| path.starts_with(&format!("runner/crates/{it}/src/")))
}

fn is_in_runner(path: &str) -> bool {
    path.starts_with("runner/src/") || is_in(path, &ENGINE) || is_in(path, &["sim", "cli"])
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(3).unwrap().to_owned()
}

/// Returns every Rust file in the workspace, with its path relative to the root.
fn sources() -> Vec<(PathBuf, String)> {
    let mut found = Vec::new();
    let mut folders: Vec<PathBuf> = FOLDERS.iter().map(|folder| root().join(folder)).collect();
    while let Some(folder) = folders.pop() {
        for entry in
            fs::read_dir(&folder).unwrap_or_else(|error| panic!("{}: {error}", folder.display()))
        {
            let path = entry.unwrap().path();
            if path.is_dir() {
                if !path.ends_with("proto/generated") && !path.ends_with("target") {
                    folders.push(path);
                }
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                let text = fs::read_to_string(&path).unwrap();
                found.push((path.strip_prefix(root()).unwrap().to_owned(), text));
            }
        }
    }
    assert!(found.len() > 50, "only {} sources found: is the list of folders right?", found.len());
    found.sort();
    found
}

/// Fails with all offenders at once.
fn assert_none(what: &str, offenders: Vec<String>) {
    assert!(offenders.is_empty(), "{what}:\n  {}", offenders.join("\n  "));
}

/// Fails with every file whose path and text match the predicate.
fn assert_no_source(what: &str, is_so: impl Fn(&str, &str) -> bool) {
    let names = sources().into_iter().map(|(path, text)| (path.display().to_string(), text));
    let offenders = names.filter(|(path, text)| is_so(path, text));
    assert_none(what, offenders.map(|(path, _)| path).collect());
}

#[test]
fn every_file_starts_with_a_module_comment() {
    assert_no_source("no `//!` in the first line", |_, text| !text.starts_with("//!"));
}

#[test]
fn a_script_runs_every_ignored_test() {
    let tiers = [r#"#[ignore = "in .ci/run"]"#, r#"#[ignore = "in .ci/acceptance"]"#];
    assert_no_source("see CONTRIBUTING.md for the tiers of tests", |path, text| {
        let is_run = |line| path.starts_with("runner/tests/processes/") && tiers.contains(&line);
        // That one has a step of its own in .ci/acceptance.
        path != "server/raft/tests/model/main.rs"
            && text.lines().map(str::trim).any(|it| it.starts_with("#[ignore") && !is_run(it))
    });
}

#[test]
fn no_file_is_a_grab_bag() {
    assert_no_source("vague file or folder names", |path, _| {
        let mut names = path.trim_end_matches(".rs").split('/');
        names.any(|name| BANNED_NAMES.contains(&name))
    });
}

#[test]
fn generated_types_stay_in_the_rpc_layer() {
    let doors = [
        "server/src/rpc/",
        "runner/crates/client/src/node.rs",
        "runner/crates/client/src/member.rs",
        "runner/crates/client/src/coordination/bundled.rs",
        "runner/crates/client/src/coordination/etcd.rs",
        "proto/",
    ];
    assert_no_source("generated types used outside the RPC layer", |path, text| {
        let is_door = doors.iter().any(|door| path.starts_with(door)) || path.contains("/tests/");
        !is_door && text.contains(concat!("whitewater_", "proto"))
    });
}

#[test]
fn dependencies_point_down() {
    /// What only the feature `cli` compiles.
    const OPTIONAL: [&str; 4] = ["whitewater_cli", "whitewater_sim", "tonic", "whitewater_server"];
    let upward = [
        (
            "server/raft/",
            &["whitewater_server", "whitewater_checker", "whitewater_reports", "tokio"][..],
        ),
        ("server/src/", &["whitewater_checker", "whitewater_reports"]),
        ("checker/history/", &["whitewater_checker", "whitewater_raft", "tokio"]),
        ("checker/src/", &["whitewater_server", "whitewater_reports", "tokio"]),
        ("reports/src/", &["whitewater_server", "tokio"]),
        ("runner/crates/engine/src/", &OPTIONAL),
        ("runner/crates/schedule/src/", &OPTIONAL),
        ("runner/crates/workload/src/", &OPTIONAL),
        ("runner/crates/sim/src/", &["whitewater_engine"]),
        ("runner/src/api/", &OPTIONAL),
    ];
    let mut offenders = Vec::new();
    for (path, text) in sources() {
        let path = path.to_str().unwrap();
        let is_test = path.starts_with("runner/") && path.ends_with("tests.rs");
        let text =
            if is_test { "" } else { text.split("#[cfg(test)]\nmod tests {").next().unwrap() };
        let banned = upward.iter().filter(|(folder, _)| path.starts_with(folder));
        for name in banned.flat_map(|(_, names)| names.iter()) {
            if text.contains(&format!("use {name}")) || text.contains(&format!("{name}::")) {
                offenders.push(format!("{path} uses {name}"));
            }
        }
    }
    assert_none("imports against the direction of dependencies", offenders);
}

#[test]
fn the_runners_modules_are_layered() {
    const FROM_BELOW: [&str; 3] = [
        "rng timing workload cluster nemesis program plan lib",
        "history clients phases lib",
        "version error polling node_log record store proxy clients cluster machine observe nemesis reproducer run lib",
    ];
    let mut offenders = Vec::new();
    for (path, text) in sources().into_iter().filter(|it| !it.0.ends_with("tests.rs")) {
        let path = path.to_str().unwrap();
        let Some(at) = ENGINE.iter().position(|it| is_in(path, &[it])) else { continue };
        let own = path.split(['/', '.']).nth(4);
        let mut above = FROM_BELOW[at].split(' ').skip_while(|it| Some(*it) != own);
        assert!(above.next().is_some(), "{path} has no layer");
        let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
        let used = above.filter(|it| code.contains(&format!("crate::{it}::")));
        offenders.extend(used.map(|it| format!("{path} uses {it}")));
    }
    assert_none("imports from a higher layer", offenders);
}

#[test]
fn the_schedule_and_the_workload_do_no_io() {
    let io = r"std::process::(Command|\{)|Spawner|helper_command|Tcp[LS]|Udp|Unix[DLS]|std::(fs|thread)|tokio::(net|spawn|task|time)|monotonic_ns|Instant::now";
    let io = regex::Regex::new(io).unwrap();
    assert_no_source("processes, sockets, files and clocks belong in the engine", |path, text| {
        let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
        is_in(path, &["schedule", "workload"]) && !path.ends_with("tests.rs") && io.is_match(code)
    });
}

#[test]
fn the_engine_does_not_print_exit_or_handle_signals() {
    // That file is the main function of other processes.
    let subprocess = "runner/crates/engine/src/machine/subprocess.rs";
    assert_no_source("process-wide effects in the engine", |path, text| {
        let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
        let effects =
            ["print!", "println!", "stdout()", "stderr()", "process::exit", "tokio::signal"];
        let is_engine = is_in(path, &ENGINE) && !path.ends_with("tests.rs");
        is_engine && path != subprocess && effects.iter().any(|effect| code.contains(effect))
    });
}

#[test]
fn text_that_may_hold_a_secret_is_cut_in_one_place() {
    const UNREDACTED: [&str; 2] = ["checker/src/recording/", "runner/crates/targets/src/"];
    assert_no_source("use `secrets::head`, which redacts before it cuts", |path, text| {
        let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
        let code: String = code.split_whitespace().collect();
        // A fault program has no placeholders.
        (UNREDACTED.iter().any(|it| path.starts_with(it)) || is_in(path, &ENGINE))
            && !path.starts_with("runner/crates/schedule/src/program/")
            && [".chars().take(", ".char_indices().nth("].iter().any(|it| code.contains(it))
    });
}

#[test]
fn no_removal_crosses_a_mount_point() {
    assert_no_source("use `remove_tree`, which stops at mount points", |path, text| {
        let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
        // The simulator runs no commands of a target file.
        is_in_runner(path)
            && !path.starts_with("runner/crates/cli/src/simulated/")
            && !path.ends_with("tests.rs")
            && ["remove_dir_all", "rm -r"].iter().any(|it| code.contains(it))
    });
}

#[test]
fn the_engine_does_not_ask_for_a_targets_name() {
    assert_no_source("use a field of `Capabilities` instead of the name", |path, text| {
        let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
        let is_engine = is_in(path, &ENGINE) && !path.ends_with("tests.rs");
        is_engine && ["== BUNDLED", "!= BUNDLED", "BLACK_BOX"].iter().any(|it| code.contains(it))
    });
}

#[test]
fn former_names_are_in_the_compat_modules() {
    // A method of a trait cannot be defined anywhere else.
    let traits = ["runner/crates/targets/src/lib.rs"];
    let definition =
        regex::Regex::new(r"#\[deprecated.*\n\s*(#.*\n\s*)*(pub )?(fn|type|const) ").unwrap();
    assert_no_source("a deprecated item outside `compat`", |path, text| {
        !path.contains("/compat") && !traits.contains(&path) && definition.is_match(text)
    });
}

#[test]
fn unsafe_code_is_in_two_files() {
    let homes =
        ["runner/crates/redirect/src/kernel.rs", "runner/crates/tracer/src/x86_64/kernel.rs"];
    let crates = CRATES.map(|sources| root().join(sources).with_file_name("Cargo.toml"));
    let inherits =
        |path: &PathBuf| fs::read_to_string(path).unwrap().contains("[lints]\nworkspace = true\n");
    let (bound, others): (Vec<PathBuf>, Vec<PathBuf>) = crates.into_iter().partition(inherits);
    assert!(
        bound.len() + homes.len() == CRATES.len(),
        "these crates do not inherit the workspace lints: {others:?}"
    );
    assert_no_source("unsafe code outside kernel.rs", |path, text| {
        let is_unsafe =
            [concat!("unsafe", " {"), concat!("unsafe", " fn"), concat!("#[unsafe", "(")];
        !homes.contains(&path) && is_unsafe.iter().any(|code| text.contains(code))
    });
}

#[test]
fn the_checker_takes_only_event_types_from_the_protocol() {
    // Only trace events and the plain values in their fields, so no protocol logic.
    let allowed =
        ["event", "Chain", "HardState", "Index", "Membership", "NodeId", "Position", "Term"];
    let mut offenders = Vec::new();
    for (path, text) in sources() {
        if !path.starts_with("checker/src") && !path.starts_with("reports/src") {
            continue;
        }
        for line in text.lines().filter(|line| !line.trim_start().starts_with("//")) {
            for taken in line.split("whitewater_raft::").skip(1) {
                let list = match taken.strip_prefix('{') {
                    Some(list) => list.split('}').next().unwrap_or_default(),
                    None => taken,
                };
                let names = list.split(',').map(str::trim).filter(|name| !name.is_empty());
                for name in names {
                    let end = name.find(|c: char| !c.is_alphanumeric() && c != '_');
                    if !allowed.contains(&&name[..end.unwrap_or(name.len())]) {
                        offenders.push(format!("{}: {}", path.display(), line.trim()));
                    }
                    if !taken.starts_with('{') {
                        break; // What follows a single path belongs to the code around it.
                    }
                }
            }
        }
    }
    assert_none("imports from the Raft crate other than trace types", offenders);
}

/// The sources of each crate.
const CRATES: [&str; 21] = [
    "server/raft/src",
    "server/src",
    "checker/src",
    "checker/history/src",
    "checker/trace/src",
    "reports/src",
    "runner/src",
    "runner/crates/redirect/src",
    "runner/crates/tracer/src",
    "runner/crates/lines/src",
    "runner/crates/disk/src",
    "runner/crates/features/src",
    "runner/crates/processes/src",
    "runner/crates/client/src",
    "runner/crates/targets/src",
    "runner/crates/bench/src",
    "runner/crates/schedule/src",
    "runner/crates/workload/src",
    "runner/crates/sim/src",
    "runner/crates/engine/src",
    "runner/crates/cli/src",
];

#[test]
fn there_are_no_import_cycles() {
    let sources = sources();
    let mut found = Vec::new();
    for folder in CRATES {
        let own = sources.iter().filter_map(|(path, text)| {
            let name = path.to_str()?.strip_prefix(folder)?.strip_prefix('/')?;
            Some((name, text.as_str()))
        });
        let cycles = cycles::Crate::new(own).cycles();
        found.extend(cycles.into_iter().map(|cycle| (folder, cycle)));
    }
    assert_none(
        "import cycles (move the shared items to their own file)",
        found.iter().map(|(folder, cycle)| format!("{folder}: {cycle:?}")).collect(),
    );
}

#[test]
fn a_module_with_files_of_its_own_begins_in_its_folder() {
    let sources = sources();
    let folders: BTreeSet<&Path> = sources.iter().filter_map(|(path, _)| path.parent()).collect();
    let beside =
        sources.iter().filter(|(path, _)| folders.contains(path.with_extension("").as_path()));
    assert_none(
        "a file beside the folder of its module (make it the folder's mod.rs)",
        beside.map(|(path, _)| path.display().to_string()).collect(),
    );
}

/// The files that define the names of faults, workloads and built-in targets.
const SPECS: [&str; 7] = [
    "runner/crates/workload/src/clients/",
    "runner/crates/schedule/src/program/for_tests.rs",
    "runner/crates/schedule/src/nemesis/",
    "runner/crates/schedule/src/workload/",
    "runner/crates/targets/src/catalogue.rs",
    // The faults that are scheduled by name.
    "runner/crates/schedule/src/plan/opening.rs",
    "runner/crates/schedule/src/plan/generator/",
];
/// Places where such a name has another meaning.
const OTHER_MEANINGS: [(&str, &str); 7] = [
    // An object of nftables.
    ("runner/crates/engine/src/cluster/hosts/firewall.rs", "counter"),
    // A Cargo feature.
    ("runner/src/api/launch.rs", "power"),
    // A step of `kv txn`.
    ("runner/crates/cli/src/commands/bundled/kv.rs", "append"),
    // The alias of the `mutation-test` command.
    ("runner/crates/cli/src/commands/mod.rs", "power"),
    // A benchmark event.
    ("runner/crates/cli/src/commands/bundled/bench.rs", "kill"),
    // The URL of a known failure.
    ("runner/crates/cli/src/campaign/configuration/mod.rs", "link"),
    // A lock file that prevents concurrent builds.
    ("runner/crates/cli/src/campaign/compare/side.rs", "lock"),
];

#[test]
fn faults_workloads_and_targets_are_named_only_by_their_specs() {
    let sources = sources();
    let is_spec = |path: &Path| SPECS.iter().any(|place| path.starts_with(place));
    let mut names = BTreeSet::new();
    for (path, text) in sources.iter().filter(|(path, _)| is_spec(path)) {
        for (line, literal) in literals::of(path, text) {
            let code = text.lines().nth(line - 1).unwrap();
            let is_name = ["name: \"", "slug: \"", "NAME: &str = \""];
            if !literal.is_empty()
                && is_name.iter().any(|begin| code.contains(&format!("{begin}{literal}\"")))
            {
                names.insert(literal);
            }
        }
    }
    for known in ["partition", "kill-leader", "register", "nats"] {
        assert!(names.contains(known), "{known} is not among {names:?}");
    }
    let mut offenders = Vec::new();
    for (path, text) in &sources {
        if !is_in_runner(path.to_str().unwrap()) || is_spec(path) {
            continue;
        }
        for (line, literal) in literals::of(path, text) {
            let is_other = OTHER_MEANINGS.contains(&(path.to_str().unwrap(), &literal));
            if !is_other
                && !literal.is_empty()
                && literal.split(',').all(|word| names.contains(word))
            {
                offenders.push(format!("{}:{line}: {literal:?}", path.display()));
            }
        }
    }
    assert_none("names repeated outside their spec (refer to the spec instead)", offenders);
}

#[test]
fn only_the_run_folder_names_its_files() {
    let owner = Path::new("checker/src/store/run_folder/mod.rs");
    let text = fs::read_to_string(root().join(owner)).unwrap();
    // The history crate names its own file, because its findings cite lines of it.
    let owners = [owner, Path::new("checker/history/src/event.rs")];
    let own = literals::of(owner, &text).into_iter().map(|(_, name)| name);
    let names: Vec<String> = own.chain(["history.jsonl".into()]).collect();
    let (files, others): (Vec<&str>, Vec<&str>) = names
        .iter()
        .map(String::as_str)
        .filter(|name| !name.contains('{') && !name.starts_with('.'))
        .partition(|name| name.contains('.'));
    assert!(files.contains(&"run.json") && others.contains(&"trace"), "{files:?} {others:?}");
    let mut offenders = Vec::new();
    for (path, text) in sources().iter().filter(|(path, _)| !owners.contains(&path.as_path())) {
        for (line, literal) in literals::of(path, text) {
            // Example commands for the user may spell out the path.
            let said = literal.replace("runs/latest/plan.json", "");
            // Plans that come with a target are called `TARGET-AIM.plan.json`.
            let names_file =
                files.iter().any(|name| said.replace(&format!(".{name}"), "").contains(name));
            let is_within = others.iter().any(|name| said.starts_with(&format!("{name}/")));
            let is_joined =
                others.contains(&said.as_str()) && text.contains(&format!(".join(\"{said}\")"));
            let is_template = text.lines().nth(line - 1).unwrap().contains("template(path");
            if (names_file || is_within || is_joined) && !is_template {
                offenders.push(format!("{}:{line}: {literal:?}", path.display()));
            }
        }
    }
    assert_none("a file of the run folder is named outside the module that owns it", offenders);
}

/// The Markdown files of the manual, including the generated ones.
fn pages() -> impl Iterator<Item = PathBuf> {
    let folders = ["docs", "docs/reference"].map(|it| fs::read_dir(root().join(it)).unwrap());
    let files = folders.into_iter().flatten().map(|entry| entry.unwrap().path());
    files.filter(|path| path.extension().is_some_and(|extension| extension == "md"))
}

/// The manual and the Markdown files beside it, each with its text.
fn documents() -> Vec<(PathBuf, String)> {
    let all = pages().chain(["README.md", "CONTRIBUTING.md"].map(|name| root().join(name)));
    all.map(|path| (path.clone(), fs::read_to_string(path).unwrap())).collect()
}

/// Returns the repository paths in a document: words that start with a crate's folder.
fn paths_named(text: &str) -> Vec<&str> {
    let is_part = |c: char| c.is_alphanumeric() || "/_.-".contains(c);
    let words = text.split(|c: char| !is_part(c)).map(|word| word.trim_end_matches(['.', '-']));
    let is_path = |word: &&str| {
        word.split_once('/')
            .is_some_and(|(folder, rest)| FOLDERS.contains(&folder) && !rest.is_empty())
    };
    words.filter(is_path).collect()
}

#[test]
fn paths_in_the_documents_exist() {
    let mut named = 0;
    let mut offenders = Vec::new();
    for (document, text) in documents() {
        for path in paths_named(&text) {
            named += 1;
            if !root().join(path).exists() {
                offenders.push(format!("{}: {path}", document.display()));
            }
        }
    }
    assert!(named > 20, "only {named} paths are named: is the rule for what a path is right?");
    assert_none("paths that do not exist", offenders);
}

/// Returns the link anchor of a Markdown heading.
fn anchor(heading: &str) -> String {
    let letters = heading.trim_matches(['#', ' ']).to_lowercase().replace(' ', "-");
    letters.chars().filter(|c| c.is_alphanumeric() || "-_".contains(*c)).collect()
}

#[test]
fn links_between_the_documents_resolve() {
    let mut offenders = Vec::new();
    for (document, text) in documents() {
        let links = text.split("](").skip(1).filter_map(|rest| rest.split_once(')'));
        for link in links.map(|(link, _)| link).filter(|link| !link.contains("://")) {
            let (path, place) = link.split_once('#').unwrap_or((link, ""));
            let page =
                if path.is_empty() { document.clone() } else { document.with_file_name(path) };
            let is_there = place.is_empty() && page.exists()
                || fs::read_to_string(page).is_ok_and(|text| {
                    text.lines().any(|line| line.starts_with('#') && anchor(line) == place)
                });
            if !is_there {
                offenders.push(format!("{}: {link}", document.display()));
            }
        }
    }
    assert_none("broken links", offenders);
}

#[test]
fn the_table_of_contents_lists_every_page() {
    let docs = root().join("docs");
    let contents = fs::read_to_string(docs.join("SUMMARY.md")).unwrap();
    let names = pages().map(|path| path.strip_prefix(&docs).unwrap().display().to_string());
    let missing = names.filter(|it| it != "SUMMARY.md" && !contents.contains(&format!("]({it})")));
    assert_none("pages that docs/SUMMARY.md does not list", missing.collect());
}

#[test]
fn pages_that_the_code_names_exist() {
    assert_no_source("a page that does not exist is named in", |_, text| {
        let words = text.split(|c: char| !c.is_alphanumeric() && !"/_.-".contains(c));
        let mut words = words.map(|word| word.trim_end_matches('.'));
        words.any(|it| it.starts_with("docs/") && it.ends_with(".md") && !root().join(it).exists())
    });
}

#[test]
fn the_glossary_is_in_order() {
    let page = fs::read_to_string(root().join("docs/glossary.md")).unwrap();
    let words: Vec<&str> = page.lines().filter(|line| line.starts_with("| `")).collect();
    assert!(words.is_sorted(), "{words:?}");
}
