//! Finds the first commit with a failure. `git bisect` chooses the commits, and the reproducer's rule marks each.
//!
//! One failure proves a commit bad, but a good one is only likely to be. The bug may be rarer where it began than where
//! its rate was measured. So the result's own rate is measured too, and its parents must pass the runs that this requires.

use std::path::PathBuf;

use serde::Serialize;
use serde_json::json;
use whitewater_engine::reproducer::rule::{Answer, HITS, Tally};
use whitewater_engine::reproducer::{Measured, Reproducer};

use super::conclusion::{Conclusion, Outcome};
use super::inquiry::Inquiry;
use crate::campaign::compare::side::{BuildSource, ReusedClone};
use crate::campaign::executor::End;
use crate::campaign::git;
use crate::campaign::reproducer::build::Build;
use crate::campaign::reproducer::seeds::{Context, Seeds};
use crate::console::exit::{SetupError, usage};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
enum Mark {
    Good,
    Bad,
    Skip,
}

#[derive(Debug, Serialize)]
struct Tested {
    commit: String,
    mark: Mark,
    why: String,
    seeds: Tally,
    /// A run that has the failure.
    run: Option<PathBuf>,
}

struct Bisection<'a, 'b> {
    inquiry: &'a mut Inquiry<'b>,
    tree: ReusedClone,
    reproducer: Reproducer,
    /// The revisions that the user has called good and bad.
    ends: [String; 2],
    /// The commit on which the rate was measured.
    measured_on: String,
    tested: Vec<Tested>,
    series: u64,
}

pub(super) fn search(inquiry: &mut Inquiry<'_>) -> anyhow::Result<Conclusion> {
    let ends = ends(inquiry)?;
    let tree = inquiry.cache.reused_clone(&format!("bisect-{}", inquiry.origin.name))?;
    let build = build(inquiry, &tree, &ends[1])
        .map_err(|why| usage(format!("could not build B: {why:#}")))?;
    let mut reproducer = match inquiry.reproducer_on(&build) {
        Ok(reproducer) => reproducer,
        Err(why) => {
            return Ok(Conclusion::new(
                Outcome::CannotTell,
                format!("{why}. That was on B, which must have the bug"),
            ));
        }
    };
    match inquiry.measure("B", &build, &reproducer)? {
        (measured, Ok(())) => reproducer.measured = measured,
        (_, Err(why)) => return Ok(Conclusion::new(Outcome::CannotTell, why)),
    }
    let measured_on = ends[1].clone();
    let mut bisection =
        Bisection { inquiry, tree, reproducer, ends, measured_on, tested: Vec::new(), series: 0 };
    let is_complete = bisection.narrow()?;
    bisection.conclude(is_complete)
}

fn ends(inquiry: &Inquiry<'_>) -> anyhow::Result<[String; 2]> {
    let [a, b] =
        [&inquiry.arguments.a, &inquiry.arguments.b].map(|it| it.as_deref().unwrap_or("HEAD"));
    let revision = |flag, name| match inquiry.cache.find(flag, name)? {
        BuildSource::Revision(commit) => Ok(commit),
        BuildSource::Program(_) => {
            Err(usage(format!("{flag} {name} is a program, but --bisect needs a git revision")))
        }
    };
    let (good, bad) = (revision("--a", a)?, revision("--b", b)?);
    let here = &inquiry.cache.here;
    let precedes = |one: &str, other: &str| match git::query(
        here,
        &["merge-base", "--is-ancestor", one, other],
    ) {
        Err(why) if !why.is_denial() => Err(SetupError::Environment(why.to_string())),
        answer => Ok(answer.is_ok()),
    };
    if good != bad && precedes(&good, &bad)? {
        return Ok([good, bad]);
    }
    Err(usage(match git::shallow_hint(here) {
        Some(hint) if !precedes(&bad, &good)? => {
            format!("--bisect: no commits lead from {a} to {b}; {hint}")
        }
        _ => format!(
            "--bisect: {a} does not come before {b}; pass an earlier revision without the bug as --a, and one with it as --b"
        ),
    }))
}

fn build(inquiry: &mut Inquiry<'_>, tree: &ReusedClone, commit: &str) -> anyhow::Result<Build> {
    inquiry.say(&format!("building {commit:.8}"));
    inquiry.while_building(|it| {
        Build::as_it_is(it.flags_with(&it.cache.build_in(tree, commit, it.arguments.quiet)?))
    })
}

impl Bisection<'_, '_> {
    fn git(&self, words: &[&str]) -> anyhow::Result<String> {
        Ok(self.tree.clone.git(words).map_err(|it| SetupError::Environment(it.to_string()))?)
    }

    fn find(&self, commit: &str) -> Option<&Tested> {
        self.tested.iter().find(|it| it.commit == commit)
    }

    fn marked(&self, mark: Mark) -> impl DoubleEndedIterator<Item = &str> {
        self.tested.iter().filter(move |it| it.mark == mark).map(|it| &*it.commit)
    }

    /// The earliest commit that has failed. Each one that is tested comes before those.
    fn bad(&self) -> String {
        self.marked(Mark::Bad).next_back().unwrap_or(&self.ends[1]).into()
    }

    /// The commits that may be the first bad one, newest first.
    fn suspects(&self) -> anyhow::Result<Vec<String>> {
        let bad = self.bad();
        let words = Vec::from_iter(
            ["rev-list", &bad, "--not", &self.ends[0]].into_iter().chain(self.marked(Mark::Good)),
        );
        Ok(self.git(&words)?.lines().map(Into::into).collect())
    }

    /// Git gets all marks each time, because a good one can be withdrawn.
    fn next_commit(&self) -> anyhow::Result<Option<String>> {
        let bad = self.bad();
        let open = Vec::from_iter(
            self.suspects()?.into_iter().filter(|it| *it != bad && self.find(it).is_none()),
        );
        if open.is_empty() {
            return Ok(None);
        }
        let start = ["bisect", "start", "--no-checkout", &bad, &self.ends[0]];
        self.git(&Vec::from_iter(start.into_iter().chain(self.marked(Mark::Good)).chain(["--"])))?;
        self.marked(Mark::Skip).try_for_each(|it| self.git(&["bisect", "skip", it]).map(drop))?;
        let chosen = self.git(&["rev-parse", "BISECT_HEAD"])?;
        // On a branch, git may ask about a merge base, which the good commit after it has already answered for.
        Ok(Some(if open.contains(&chosen) { chosen } else { open[open.len() / 2].clone() }))
    }

    /// Returns whether nothing is left to test.
    fn narrow(&mut self) -> anyhow::Result<bool> {
        while matches!(self.inquiry.end, End::Done | End::Errors(_)) {
            let (bad, needed) = (self.bad(), self.reproducer.measured.passes_needed());
            let is_unproven = |it: &&str| {
                self.find(it).is_none_or(|it| it.mark == Mark::Good && it.seeds.passed < needed)
            };
            let parents = self.git(&["rev-parse", &format!("{bad}^@")])?;
            match (self.next_commit()?, parents.lines().find(is_unproven)) {
                (Some(commit), _) => self.test(&commit)?,
                _ if self.suspects()?.len() != 1 => return Ok(true),
                _ if self.measured_on != bad => self.measure(&bad)?,
                (None, Some(parent)) => self.test(parent)?,
                (None, None) => return Ok(true),
            }
        }
        Ok(false)
    }

    fn context(&mut self, commit: &str) -> Context {
        self.series += 1;
        self.inquiry.context(&commit[..8], self.series)
    }

    fn measure(&mut self, commit: &str) -> anyhow::Result<()> {
        let (build, context) = (build(self.inquiry, &self.tree, commit)?, self.context(commit));
        let mut seeds = Seeds::new(&commit[..8], &build, &self.reproducer, context);
        let measured = seeds.measure(&mut self.inquiry.executor)?;
        (self.inquiry.end, self.measured_on) = (seeds.end, commit.into());
        // It has failed before, so its rate is not zero.
        self.reproducer.measured = Measured { failed: measured.failed.max(1), ..measured };
        Ok(())
    }

    fn test(&mut self, commit: &str) -> anyhow::Result<()> {
        let earlier = self.find(commit).map(|it| it.seeds.clone()).unwrap_or_default();
        let mut tested = Tested {
            commit: commit.into(),
            mark: Mark::Skip,
            why: String::new(),
            seeds: earlier,
            run: None,
        };
        let (built, folder) = (build(self.inquiry, &self.tree, commit), self.inquiry.folder());
        // A commit's own target file may lack a fault or a promise.
        let usable = built.map_err(|why| format!("it does not build: {why:#}")).and_then(|it| {
            it.request(&self.reproducer, 0, &folder, None).map_err(|why| why.to_string())?;
            Ok(it)
        });
        match usable {
            Err(why) => {
                tested.why = why.lines().next().unwrap_or_default().trim_end_matches(':').into()
            }
            Ok(build) => {
                let context = self.context(commit);
                let mut seeds = Seeds::new(&commit[..8], &build, &self.reproducer, context);
                // An old commit may have other bugs, which say nothing about this one.
                (seeds.skips_others, seeds.tally) = (true, tested.seeds);
                (tested.mark, tested.why) = match seeds
                    .test(&mut self.inquiry.executor, &self.reproducer.measured)?
                {
                    Answer::Fixed => (Mark::Good, format!("{} runs passed", seeds.tally.passed)),
                    Answer::SameFailure => (Mark::Bad, format!("run {} failed", seeds.tally.runs)),
                    Answer::OtherFailure(why) | Answer::CannotTell(why) => (Mark::Skip, why),
                };
                tested.run = seeds.evidence.folder.filter(|_| tested.mark == Mark::Bad);
                (self.inquiry.end, tested.seeds) = (seeds.end, seeds.tally);
            }
        }
        self.inquiry.say(&format!("{commit:.8} is {}: {}", word(tested.mark), tested.why));
        if matches!(self.inquiry.end, End::Done | End::Errors(_)) {
            self.tested.retain(|it| it.commit != commit);
            self.tested.push(tested);
        }
        Ok(())
    }

    fn conclude(&self, is_complete: bool) -> anyhow::Result<Conclusion> {
        let (suspects, bad) = (self.suspects()?, self.bad());
        let title = |commit: &str| {
            self.git(&["log", "-1", "--no-show-signature", "--abbrev=8", "--format=%h %s", commit])
        };
        let parents = self.git(&["rev-parse", &format!("{bad}^@")])?;
        let are_good =
            parents.lines().all(|it| self.find(it).is_some_and(|it| it.mark == Mark::Good));
        let (count, Measured { failed, runs, .. }) = (suspects.len(), &self.reproducer.measured);
        let (outcome, reason) = match count {
            _ if !is_complete => {
                let why = if self.inquiry.end == End::Budget {
                    "the time ran out"
                } else {
                    "it was interrupted"
                };
                let left = if count == 1 {
                    format!("before {bad:.8} was confirmed")
                } else {
                    format!("with {count} commits left")
                };
                (Outcome::CannotTell, format!("{why} {left}"))
            }
            0 => (
                Outcome::CannotTell,
                format!(
                    "{bad:.8} fails too, although it should be good. Pass an earlier revision as --a"
                ),
            ),
            1 if are_good => (Outcome::Found, format!("the first bad commit is {}", title(&bad)?)),
            1 => (
                Outcome::CannotTell,
                format!(
                    "{bad:.8} fails, but its parent could not be tested. Pass an earlier revision as --a"
                ),
            ),
            _ => (
                Outcome::CannotTell,
                format!(
                    "the first bad commit is one of {count}, because those before {bad:.8} could not be tested"
                ),
            ),
        };
        let mut conclusion = Conclusion::new(outcome, reason);
        for commit in suspects.iter().filter(|_| is_complete && count > 1) {
            conclusion.line("suspect", title(commit)?);
        }
        if *failed >= HITS {
            conclusion
                .line("rate", format!("{:.8}: {failed} of {runs} runs failed", self.measured_on));
        }
        self.tested
            .iter()
            .for_each(|it| conclusion.line(word(it.mark), format!("{:.8}: {}", it.commit, it.why)));
        conclusion.run = self.find(&bad).and_then(|it| it.run.clone());
        let commit = (outcome == Outcome::Found).then_some(&bad);
        conclusion.details =
            json!({ "commit": commit, "suspects": suspects, "tested": self.tested });
        Ok(conclusion)
    }
}

fn word(mark: Mark) -> &'static str {
    match mark {
        Mark::Good => "good",
        Mark::Bad => "bad",
        Mark::Skip => "skipped",
    }
}
