//! Follows the manual's guide as a reader would: page by page, in one folder.
//!
//! - Each line of a `sh` block is a command. It must exit with 0, or with the code in its comment `# exits with N`.
//! - A block that follows the line `<!-- Not run in CI: REASON -->` is left out.
//! - A `toml` block that begins with `# NAME.toml` is saved under that name.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use crate::deterministic;
use crate::harness::{Bench, WHITEWATER, all_cores, finish};

enum Step {
    Save { name: String, text: String },
    Run { line: String, exit: i32 },
}

fn repository(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path)
}

/// The text of each page that the table of contents lists under "Guide".
fn pages() -> Vec<String> {
    let read = |name: &str| fs::read_to_string(repository("docs").join(name)).unwrap();
    let contents = read("SUMMARY.md");
    let guide = contents.split("\n# ").find(|part| part.starts_with("Guide\n")).unwrap();
    guide.split("](").skip(1).map(|link| read(link.split_once(')').unwrap().0)).collect()
}

fn steps(page: &str) -> Vec<Step> {
    let mut steps = Vec::new();
    let mut parts = page.split("```");
    while let (Some(prose), Some(block)) = (parts.next(), parts.next()) {
        let (language, text) = block.split_once('\n').unwrap();
        match language {
            _ if prose.lines().last().is_some_and(|it| it.starts_with("<!-- Not run in CI: ")) => {}
            "sh" => steps.extend(text.replace("\\\n", "").lines().map(|line| {
                let exit = line.split_once("# exits with ").map_or(0, |it| it.1.parse().unwrap());
                Step::Run { line: line.into(), exit }
            })),
            "toml" => {
                let comment = text.lines().next().and_then(|it| it.strip_prefix("# "));
                if let Some(name) = comment.filter(|it| it.ends_with(".toml")) {
                    steps.push(Step::Save { name: name.into(), text: text.into() });
                }
            }
            "text" => {}
            _ => panic!("a `{language}` block would not be tested; use sh, toml or text:\n{text}"),
        }
    }
    steps
}

/// Replaces the block that installs the example server. Prints a skip if PySyncObj is missing.
fn provide_example(bench: &Bench) -> Option<()> {
    let python = env::var("WHITEWATER_TEST_PYSYNCOBJ").unwrap_or_else(|_| "python3".into());
    let import = Command::new(&python).args(["-c", "import pysyncobj"]).output();
    if !import.is_ok_and(|it| it.status.success()) {
        eprintln!("skipped: the guide needs PySyncObj (set WHITEWATER_TEST_PYSYNCOBJ)");
        return None;
    }
    let wrapper = bench.script(&format!("exec '{python}' \"$@\""));
    fs::create_dir_all(bench.path("env/bin")).unwrap();
    fs::rename(wrapper, bench.path("env/bin/python")).unwrap();
    let server = repository("runner/crates/targets/builtin/pysyncobj_kv.py");
    fs::copy(server, bench.path("store.py")).unwrap();
    Some(())
}

#[test]
#[ignore = "in .ci/acceptance"]
fn every_command_exits_as_the_guide_says() {
    let steps: Vec<Step> = pages().iter().flat_map(|page| steps(page)).collect();
    assert!(steps.len() > 10, "only {} steps were found in the guide", steps.len());
    let Some(bench) = deterministic::bench() else { return };
    let Some(()) = provide_example(&bench) else { return };
    let programs = Path::new(WHITEWATER).parent().unwrap();
    let path = format!("{}:{}", programs.display(), env::var("PATH").unwrap());
    let _slots = all_cores();
    for step in steps {
        match step {
            Step::Save { name, text } => fs::write(bench.path(&name), text).unwrap(),
            Step::Run { line, exit } => {
                let mut shell = bench.program("bash");
                shell.args(["-c", &line]).current_dir(bench.path("")).env("PATH", &path);
                finish(shell.spawn().unwrap(), line.trim_start_matches("whitewater ")).expect(exit);
            }
        }
    }
}
