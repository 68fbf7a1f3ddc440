//! Answers whether B fixes the failure of A.

use std::fs;
use std::path::Path;

use anyhow::Context;
use serde_json::json;
use whitewater_checker::internal::{is_covered, violation_signatures};
use whitewater_checker::store::run_folder::RunRecord;
use whitewater_engine::machine::environment::digest;
use whitewater_engine::reproducer::rule::{Answer, HITS, PASSES_MIN, Tally};
use whitewater_engine::reproducer::{Measured, Reproducer};
use whitewater_engine::run::relative_to_cwd;
use whitewater_history::internal::CRASHES;
use whitewater_target::internal::built_program;

use super::conclusion::{Conclusion, Outcome};
use super::inquiry::Inquiry;
use crate::campaign::executor::End;
use crate::campaign::git;
use crate::campaign::reproducer::build::{Build, parse_flags};
use crate::campaign::reproducer::file::keep_command;
use crate::campaign::reproducer::seeds::Seeds;
use crate::console::flags::ExplicitFlags;
use crate::console::progress::print_error;
use crate::console::run_options::has_build;

const PASS_A: &str = "Pass a build that has the bug as --a: a file, or a git revision";
/// If no number of passes could show a fix, B gets only this many chances to show that there is none.
const PASSES_IF_UNDECIDED: u64 = 5;

struct Side {
    name: String,
    build: Build,
}

pub(super) fn test(inquiry: &mut Inquiry<'_>) -> anyhow::Result<Conclusion> {
    let copies = tempfile::tempdir().context("create a temporary folder")?;
    let (mut a, b) = inquiry.while_building(|it| sides(it, copies.path()))?;
    // If the two look the same, a fix is in a library or a module, and so is in both.
    a.take_if(|a| {
        inquiry.reproducer.is_some()
            && inquiry.arguments.a.is_none()
            && a.build.words() == b.build.words()
    });
    a.iter().for_each(|a| inquiry.say(&format!("A is {}", a.name)));
    inquiry.say(&format!("B is {}", b.name));
    let reproducer = match &a {
        Some(a) => inquiry.reproducer_on(&a.build).map_err(|why| match (&inquiry.arguments.a, inquiry.end.signal()) {
            (None, None) => format!("{why}. If a library of the server has changed since the run, pass the old build as --a"),
            _ => why,
        }),
        None => inquiry.reproducer.clone().ok_or(format!(
            "the build that failed has changed, and the run has no reproducer yet. {PASS_A}"
        )),
    };
    match reproducer {
        Ok(reproducer) => compare(inquiry, &reproducer, a.as_ref(), &b),
        Err(why) => Ok(Conclusion::new(Outcome::CannotTell, why)),
    }
}

fn compare(
    inquiry: &mut Inquiry<'_>,
    reproducer: &Reproducer,
    a: Option<&Side>,
    b: &Side,
) -> anyhow::Result<Conclusion> {
    // One failure of B is an answer, whatever A does. So B has the runs that it needs in any case first.
    let mut seeds = Seeds::new("B", &b.build, reproducer, inquiry.context("b", 1));
    let mut enough = is_same_test(inquiry, reproducer, a.map(|it| &it.build), &b.build);
    let first = if enough.is_ok() { PASSES_MIN } else { PASSES_IF_UNDECIDED };
    let mut answer = seeds.confirm(&mut inquiry.executor, first, &Measured::default())?;
    let mut measured = reproducer.measured.clone();
    if seeds.tally.passed >= first {
        if let Some(a) = a.filter(|_| enough.is_ok()) {
            (measured, enough) = inquiry.measure("A", &a.build, reproducer)?;
        }
        answer = match enough {
            Ok(()) => seeds.test(&mut inquiry.executor, &measured)?,
            Err(why) => Answer::CannotTell(why),
        };
    }
    if answer == Answer::Fixed && inquiry.arguments.resume {
        answer = seeds.test_again(&mut inquiry.executor, &measured)?;
    }
    if inquiry.end == End::Done {
        inquiry.end = seeds.end.clone();
    }
    let mut conclusion = match answer {
        Answer::Fixed => Conclusion::new(Outcome::Fixed, "B served its clients through the same faults. If it failed as often as A, that would happen less than once in 1,000".into()),
        Answer::SameFailure => Conclusion::new(Outcome::NotFixed, "B fails in the same way".into()),
        Answer::OtherFailure(it) => other_failure(it, seeds.evidence.folder.as_deref()),
        Answer::CannotTell(why) => Conclusion::new(Outcome::CannotTell, why),
    };
    let (Measured { failed, runs, .. }, tally) = (measured, &seeds.tally);
    let name_a =
        a.filter(|_| inquiry.is_measured).map_or("as the reproducer records", |it| &it.name);
    conclusion.line("A", format!("failed in {failed} of {runs} runs: {name_a}"));
    let violations = tally.failed + tally.others.values().sum::<u64>();
    let undecided = Some(tally.runs - tally.passed - violations).filter(|it| *it > 0);
    let undecided = undecided.map(|it| format!(", and {it} were undecided")).unwrap_or_default();
    let how = if violations > 0 && tally.failed == 0 { ", never in A's way" } else { "" };
    let runs_b = tally.runs;
    conclusion
        .line("B", format!("failed in {violations} of {runs_b} runs{how}{undecided}: {}", b.name));
    if let Some(found) = seeds.found.as_ref().filter(|it| **it != inquiry.signature) {
        conclusion.line("note", format!("B has {found}, which counts as the same failure"));
    }
    if conclusion.outcome == Outcome::Fixed {
        assumptions(reproducer, a.is_some(), tally)
            .iter()
            .for_each(|it| conclusion.line("note", it));
        if inquiry.run.is_some() {
            conclusion.line("commit", keep_command(&inquiry.file, &inquiry.signature));
        }
    } else {
        conclusion.run = seeds.evidence.folder.clone();
    }
    conclusion.details = json!({ "a": { "failed": failed, "runs": runs, "is_measured": inquiry.is_measured }, "b": tally });
    Ok(conclusion)
}

/// What a fix rests on that no run could show.
fn assumptions(reproducer: &Reproducer, has_a: bool, b: &Tally) -> Vec<String> {
    let unseen = match reproducer.measured_with.are_unknown() {
        true => {
            "the reproducer does not record its target file, variables and scripts, so this assumes that they are unchanged"
        }
        false => {
            "A was not run, so a change to a compiled client, a configuration file or a library counts as a fix too"
        }
    };
    let crash = "only the crash showed this bug, so removing an assertion would pass too";
    let notes = [(!has_a, unseen), (is_covered(CRASHES, &reproducer.signature), crash)];
    let known = b
        .known
        .iter()
        .map(|it| format!("B has the known finding {it}; this assumes that it is another bug"));
    notes.into_iter().filter(|it| it.0).map(|it| it.1.into()).chain(known).collect()
}

/// One bug often fails several checks, so the advice names all that the run has failed. Otherwise the user would
/// start again for each.
fn other_failure(leading: String, run: Option<&Path>) -> Conclusion {
    let record = run.and_then(|it| RunRecord::read(it).ok().flatten());
    let all = record.map(|it| violation_signatures(&it.analysis));
    let all = all.filter(|it| it.contains(&leading)).unwrap_or_else(|| vec![leading.clone()]);
    let flags = Vec::from_iter(all.iter().map(|it| format!("--known {it}"))).join(" ");
    let reason =
        format!("B fails in another way: {leading}. If that is an unrelated bug, add `{flags}`");
    let mut conclusion = Conclusion::new(Outcome::NotFixed, reason);
    conclusion.subject = Some("B has another failure");
    conclusion
}

/// Whether B differs from A only in its server. If A is gone, the reproducer's own rate must stand for it.
fn is_same_test(
    inquiry: &Inquiry<'_>,
    reproducer: &Reproducer,
    a: Option<&Build>,
    b: &Build,
) -> Result<(), String> {
    if let Some(a) = a {
        // A revision has its own version of each script that git tracks.
        let changed = a.conditions(reproducer).first_change(&b.conditions(reproducer));
        return changed.map_or(Ok(()), |it| Err(format!(
            "{it} differs between A and B, so B may pass without a fix. Give both the same one: pass their programs as --a and --b, or name a script by its absolute path"
        )));
    }
    if let Some(why) = b.changed_test(reproducer) {
        return Err(format!("{why}. Undo that change, or pass a build that has the bug as --a"));
    }
    let given = &inquiry.arguments.given;
    let mut changed = ["server_arg", "a_server_arg", "etcd_reads", "tier"]
        .into_iter()
        .filter(|it| given.get(it).is_some());
    let is_other_mode = inquiry.arguments.deterministic && !reproducer.deterministic;
    match changed.next().or(is_other_mode.then_some("deterministic")) {
        Some(key) => Err(format!(
            "the reproducer's rate may not hold with --{}. {PASS_A}",
            key.replace('_', "-")
        )),
        None if reproducer.measured.failed < HITS => {
            Err(format!("the reproducer's rate rests on fewer than {HITS} failures. {PASS_A}"))
        }
        None => Ok(()),
    }
}

/// A, if it is available, and B. A's program may be copied into `copies`.
fn sides(inquiry: &Inquiry<'_>, copies: &Path) -> anyhow::Result<(Option<Side>, Side)> {
    let arguments = inquiry.arguments;
    // A typo in the second name is reported before the first is built.
    let find = |flag, name: &Option<String>| {
        name.clone().map(|it| inquiry.cache.find(flag, &it).map(|found| (it, found))).transpose()
    };
    let (a, b) = (find("--a", &arguments.a)?, find("--b", &arguments.b)?);
    let mut a = match a {
        Some((name, source)) => Some((name, inquiry.flags_for(source)?)),
        None => failed_build(inquiry)?,
    };
    let (name, mut flags) = match b {
        Some((name, source)) => (name, inquiry.flags_for(source)?),
        None => working_tree(inquiry, a.as_mut().map(|it| &mut it.1), copies)?,
    };
    // A mutant is the bug, and not a setting.
    let mutant =
        flags.get("mutant").map(|it| format!(", without the mutant {it}")).unwrap_or_default();
    flags.remove("mutant");
    let side = |(name, mut flags): (String, ExplicitFlags), own: &[String]| {
        flags.add("server_arg", own.iter());
        let name = name + if own.is_empty() { "" } else { ", with its own server arguments" };
        Build::as_it_is(flags).map(|build| Side { name, build })
    };
    let a = a.map(|it| side(it, &arguments.a_server_arg)).transpose()?;
    Ok((a, side((name + &mutant, flags), &arguments.b_server_arg)?))
}

fn failed_build(inquiry: &Inquiry<'_>) -> anyhow::Result<Option<(String, ExplicitFlags)>> {
    let Some(run) = &inquiry.run else { return Ok(None) };
    // The files of a built-in target are unpacked for each run, and are gone.
    let mut files = run.record.environment.server_files.iter();
    let is_unchanged = files.all(|(file, then)| digest(file).is_none_or(|now| now == *then));
    if is_unchanged && inquiry.flags.get("server").is_none_or(|it| Path::new(it).is_file()) {
        let is_own = |key: &str| key == "target" && inquiry.arguments.given.get(key).is_none();
        let flags = inquiry.flags.clone().overridden(&parse_flags(&run.setup())?, is_own);
        return Ok(Some(("the build that failed".into(), flags)));
    } else if inquiry.reproducer.is_some() {
        return Ok(None);
    }
    // It need not be the very same build, because it must show the failure before it counts.
    let before = format!("--before={}", run.record.started_at);
    let commit =
        git::query(&inquiry.cache.here, &["rev-list", "-1", "--abbrev-commit", &before, "HEAD"])
            .unwrap_or_default();
    let Ok(source) = inquiry.cache.find("--a", &commit) else { return Ok(None) };
    let flags = inquiry.flags_for(source).inspect_err(|why| inquiry.say(&format!("{why:#}")));
    Ok(flags.ok().map(|it| (format!("{commit}, the last commit before the run"), it)))
}

/// Builds the server, if the target says how. If that overwrites A's program, A gets a copy of it.
fn working_tree(
    inquiry: &Inquiry<'_>,
    a: Option<&mut ExplicitFlags>,
    copies: &Path,
) -> anyhow::Result<(String, ExplicitFlags)> {
    let (mut flags, target) = (inquiry.flags.clone(), &inquiry.cache.target);
    if std::env::var_os("WHITEWATER_SERVER").is_some() {
        print_error(
            "warning: compare does not read WHITEWATER_SERVER; to test that build, pass it as --b",
        );
    }
    let own = flags
        .get("server")
        .map(Path::new)
        .filter(|it| !has_build(target) && !inquiry.cache.holds(it));
    if let Some(server) = own {
        return Ok((format!("{} as it is now", relative_to_cwd(server).display()), flags));
    }
    flags.remove("server");
    let threatened = built_program(target)
        .zip(a)
        .filter(|(built, a)| a.get("server").is_none_or(|it| Path::new(it) == built));
    let copy = |built: &Path| copies.join(built.file_name().unwrap_or_default());
    if let Some((built, _)) = &threatened {
        fs::copy(built, copy(built)).with_context(|| format!("copy {}", built.display()))?;
    }
    let flags = Build::built(flags)?.flags;
    if let Some((built, a)) = threatened.filter(|it| digest(&it.0) != digest(&copy(&it.0))) {
        a.set("server", copy(&built).display());
    }
    Ok(("the working tree".into(), flags))
}
