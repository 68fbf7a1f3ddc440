//! Reports on a nightly campaign: a line per finished run, a terminal summary, a CI step summary
//! and one JUnit file.
//!
//! Runs with the same failure signature are reported as one problem. Controls are listed
//! separately, because they show whether the other results can be trusted.

use std::fmt::Write as _;
use std::path::Path;

use whitewater_checker::Verdict;
use whitewater_checker::internal::is_covered;
use whitewater_checker::store::run_folder::night::{
    CampaignRun, CampaignRunResult, Investigation, KnownFailure, ShardRecord,
};
use whitewater_checker::store::run_folder::{REPORT, RunLine, RunRecord, Shrunk, replays};
use whitewater_history::internal::SharedSort;

use crate::format::palette::verdict_style;
use crate::format::words::{clean, dotted, duration, group_by_key};
use crate::index;
use crate::text_output::junit::{Case, Ending, Suite, document, ending};
use crate::text_output::summary::{code, fenced, limited, plain};
use crate::triage::{self, Failed, Problem};

/// The maximum number of CI annotations, and of runs listed per problem.
const SHOWN_MAX: usize = 10;

/// The runs and the campaigns from which a failure gets its state.
type Past = (Vec<RunLine>, Vec<ShardRecord>);

/// A nightly campaign, or one shard of it.
#[derive(Clone, Copy, Debug)]
pub struct Night<'a> {
    /// The campaign's record.
    pub record: &'a ShardRecord,
    /// The directory that contains its runs.
    pub runs_dir: &'a Path,
    /// Descriptions of the planned work that the campaign did not complete.
    pub missing: &'a [String],
}

/// The results of replaying and shrinking a failure, one sentence each.
fn found(examined: &Investigation) -> Vec<String> {
    let rate = examined.replays.map(|rate| format!("the same plan fails again in {rate}"));
    let shrunk = examined.shrunk.iter().flat_map(|Shrunk { size, rate, command, .. }| {
        let found =
            format!("smallest plan that still fails ({} of {} runs): {size}", rate.hits, rate.runs);
        [found, format!("again: {command}")]
    });
    let others = examined
        .others
        .iter()
        .map(|other| format!("another violation found during the analysis: {other}"));
    rate.into_iter().chain(shrunk).chain(others).chain(examined.missing.iter().cloned()).collect()
}

fn beside(ended: &CampaignRunResult) -> Option<String> {
    let is_any = !ended.beside.is_empty();
    is_any.then(|| {
        format!("also has violations that are not listed as known: {}", ended.beside.join(", "))
    })
}

fn known_note(problem: &Problem<'_>) -> Option<String> {
    Some(format!("{}: {}", problem.known_note()?, problem.known.or(problem.expired)?.link))
}

/// The result word for a control run, given its expected outcome.
fn control_word(expect: &str, ended: &CampaignRunResult) -> &'static str {
    match (ended.exit, expect) {
        (0, "pass") => "PASS",
        (0, _) => "FOUND",
        (3, expect) if expect != "pass" => "MISSED",
        (70, _) => "BLIND",
        _ => verdict_style(ended.verdict).word,
    }
}

impl<'a> Night<'a> {
    /// The progress line of the run at index `at`. Empty if the run has not ended.
    pub fn line(&self, at: usize) -> String {
        let Some((run, ended)) =
            self.record.runs.get(at).and_then(|run| Some((run, run.ended.as_ref()?)))
        else {
            return String::new();
        };
        let word = match &run.expect {
            Some(expect) => control_word(expect, ended),
            None if ended.exit == 5 => "OBJECTIVE",
            None => verdict_style(ended.verdict).word,
        };
        let took = duration(ended.took_ms * 1_000_000);
        let kind = match (&run.expect, &run.again) {
            (Some(_), _) => "control",
            (None, Some(_)) => "again",
            (None, None) => "",
        };
        let mut line = format!(
            "{word:<9}  {:<14} {kind:<7}  seed {:<9} {took:>8}",
            run.scenario,
            run.plan_seed()
        );
        let is_as_wanted = ended.exit == 0;
        let why = ended.headline.as_ref().or(ended.failed.as_ref()).filter(|_| !is_as_wanted);
        line.extend(why.map(|why| format!("  {why}")));
        let known = self.known(ended.signature.as_deref()).filter(|_| run.expect.is_none());
        line.extend(known.map(|known| format!("  known failure, owner {}", known.owner)));
        line.extend(beside(ended).map(|text| format!(", {text}")));
        if let Some(id) = ended.run.as_ref().filter(|_| !is_as_wanted) {
            let _ = write!(line, "\n{:11}{}", "", self.report(id));
        }
        line.trim_end().to_owned()
    }

    /// The results of replaying and shrinking the run at index `at`, indented to follow its line.
    pub fn examined(&self, at: usize) -> String {
        let ended = self.record.runs.get(at).and_then(|run| run.ended.as_ref());
        let examined = ended.and_then(|ended| ended.examined.as_ref());
        examined.into_iter().flat_map(found).map(|line| format!("{:11}{line}\n", "")).collect()
    }

    /// The small plan of a failure that has just been examined, indented to follow the lines of the runs.
    #[doc(hidden)]
    pub fn examined_failure(&self, signature: &str) -> String {
        let none = Past::default();
        let problems = self.problems(&none);
        let own = problems.iter().filter(|it| it.failure.signature == signature);
        own.map(|it| format!("{:11}{signature}: {}\n", "", clean(&it.plan()))).collect()
    }

    /// The replay and shrink results for a failure. They come from this campaign, from a later
    /// manual command, or from the earlier campaign in which the seed first failed.
    fn found_of(&self, run: &CampaignRun, ended: &CampaignRunResult) -> Option<Investigation> {
        let of_folder = |id: &String| {
            let folder = self.runs_dir.join(id);
            let (replays, shrunk) = (replays(&folder), Shrunk::read(&folder));
            let is_any = replays.is_some() || shrunk.is_some();
            is_any.then(|| Investigation { replays, shrunk, ..Investigation::default() })
        };
        let examined = ended.examined.clone();
        examined.or_else(|| ended.run.iter().chain(&run.again).find_map(of_folder))
    }

    /// What a problem's runs add to its failure, one sentence each.
    fn facts(&self, problem: &Problem<'_>, listed: &[Problem<'_>]) -> Vec<String> {
        let Problem { failure, runs, .. } = problem;
        // Replays and the campaign's record are about the violation that a run leads with.
        let leading = || {
            runs.iter().filter(|it| {
                it.ended.signature.as_ref().is_some_and(|it| is_covered(it, &failure.signature))
            })
        };
        let mut examined =
            leading().find_map(|it| self.found_of(it.run, it.ended)).unwrap_or_default();
        examined.shrunk.take_if(|_| failure.small.is_some());
        examined
            .missing
            .retain(|it| failure.search.as_ref().is_none_or(|ending| !it.ends_with(ending)));
        examined.others.retain(|other| {
            let signature = other.split(": ").next().unwrap_or(other);
            !listed.iter().any(|it| is_covered(signature, &it.failure.signature))
        });
        let commits = problem.commits().map(|(title, all)| format!("{title} {}", all.join("; ")));
        let exact = leading()
            .find_map(|it| self.exact_replay(it.ended))
            .filter(|_| failure.small.is_none());
        let beside = runs.iter().find_map(|it| beside(it.ended));
        let plan = examined.shrunk.is_none().then(|| problem.plan()).filter(|it| !it.is_empty());
        let exact = exact.map(|command| format!("exact replay: {command}"));
        problem
            .relations()
            .chain(beside)
            .chain(commits)
            .chain(found(&examined))
            .chain(exact)
            .chain(plan)
            .collect()
    }

    fn exact_replay(&self, ended: &CampaignRunResult) -> Option<String> {
        let folder = self.runs_dir.join(ended.run.as_ref()?);
        crate::story::exact_replay(&RunRecord::read(&folder).ok()??, &folder)
    }

    fn report(&self, run: &str) -> String {
        self.runs_dir.join(run).join(REPORT).display().to_string()
    }

    fn known(&self, signature: Option<&str>) -> Option<&'a KnownFailure> {
        let (signature, day) = (signature?, self.record.started_at.get(..10).unwrap_or_default());
        self.record.known.iter().find(|known| known.is_about(signature) && *day <= *known.expires)
    }

    fn ended(&self) -> impl Iterator<Item = (&'a CampaignRun, &'a CampaignRunResult)> + use<'a> {
        self.record.runs.iter().filter_map(|run| Some((run, run.ended.as_ref()?)))
    }

    /// Unreadable runs are left out here. Writing the index reports them.
    fn past(&self) -> Past {
        (index::run_lines(self.runs_dir).unwrap_or_default(), triage::campaigns(self.runs_dir))
    }

    fn problems<'b>(&'b self, past: &'b Past) -> Vec<Problem<'b>> {
        triage::problems(self.record, self.runs_dir, past)
    }

    /// The number of non-control runs with each outcome, such as `2 undecided`.
    fn others(&self) -> Vec<String> {
        let mut counts = [
            (0, "passed"),
            (0, "found a violation"),
            (0, "missed an objective"),
            (0, "undecided"),
            (0, "could not be executed"),
        ];
        for (_, ended) in self.ended().filter(|(run, _)| run.expect.is_none()) {
            let outcome = match (ended.verdict, ended.exit) {
                (Verdict::Pass, 0) => 0,
                (Verdict::Violation, _) => 1,
                (Verdict::Pass, _) => 2,
                (Verdict::Undecided, _) => 3,
                (Verdict::Error, _) => 4,
            };
            counts[outcome].0 += 1;
        }
        let counts = counts.iter().filter(|(count, _)| *count > 0);
        counts.map(|(count, label)| format!("{count} {label}")).collect()
    }

    fn controls(&self) -> Vec<String> {
        let controls = self.record.runs.iter().filter_map(|run| Some((run, run.expect.as_ref()?)));
        let describe = |(run, expect): (&CampaignRun, &String)| match &run.ended {
            None => format!("{} not run", run.scenario),
            Some(ended) => {
                format!("{} {}", run.scenario, control_word(expect, ended).to_lowercase())
            }
        };
        controls.map(describe).collect()
    }

    fn verdict(&self) -> (&'static str, &'static str) {
        let verdict = match self.record.exit {
            Some(0) => Verdict::Pass,
            Some(1) => Verdict::Violation,
            Some(5) => return ("✕", "OBJECTIVE MISSED"),
            Some(2 | 4 | 70) => Verdict::Error,
            _ => Verdict::Undecided,
        };
        let appearance = verdict_style(verdict);
        (appearance.sign, appearance.word)
    }

    fn name(&self) -> String {
        let ShardRecord { night, shard, profile, .. } = self.record;
        let part = if shard.of > 1 { format!(", shard {shard}") } else { String::new() };
        format!("campaign {night}{part} · {profile}")
    }

    /// Renders the campaign's result for a terminal.
    pub fn terminal(&self) -> String {
        let (_, word) = self.verdict();
        let mut text = format!("\n{word}  {}\n", self.name());
        let _ = writeln!(text, "  runs      {}", or_none(&self.others()));
        let _ = writeln!(text, "  controls  {}", or_none(&self.controls()));
        for missing in self.missing {
            let _ = writeln!(text, "  missing   {missing}");
        }
        let past = self.past();
        let problems = self.problems(&past);
        for (number, problem) in (1..).zip(&problems) {
            let failure = &problem.failure;
            let _ = writeln!(text, "\n  {number}. {}", clean(&failure.title));
            let about =
                [Some(failure.signature.clone()), Some(problem.seen()), known_note(problem)];
            let mut lines = vec![problem.status(), dotted(about)];
            lines.push(failure.explanation.clone());
            lines.extend(
                (!failure.trigger.is_empty())
                    .then(|| format!("{}: {}", problem.trigger_label(), failure.trigger)),
            );
            lines.extend(self.facts(problem, &problems));
            lines.extend(
                failure.small.iter().flat_map(|it| it.program.lines()).map(|it| format!("  {it}")),
            );
            lines.extend(
                (!failure.command.is_empty()).then(|| format!("next    {}", failure.command)),
            );
            lines.extend(failure.confirm.iter().map(|it| format!("fixed?  {it}")));
            lines.extend(problem.run_id().map(|run| format!("report  {}", self.report(run))));
            text.extend(
                lines
                    .iter()
                    .filter(|it| !it.is_empty())
                    .map(|line| format!("    {}\n", clean(line))),
            );
        }
        text.extend(triage::progress(self.record, self.runs_dir).map(|it| format!("\n{it}\n")));
        text
    }

    fn entry(&self, number: usize, problem: &Problem<'_>, listed: &[Problem<'_>]) -> String {
        let Problem { failure, runs, .. } = problem;
        let mut text = format!("\n### {number}. {}\n\n", plain(&failure.title));
        let about =
            dotted([Some(failure.server.clone()), Some(problem.seen()), known_note(problem)]);
        let _ = writeln!(text, "**{}.** {}\n", problem.state.word(), plain(&problem.reason()));
        let _ = writeln!(text, "`{}` · {}\n", code(&failure.signature), plain(&about));
        let _ = writeln!(text, "{}\n", plain(&failure.explanation));
        if !failure.trigger.is_empty() {
            let _ =
                writeln!(text, "**{}:** {}\n", problem.trigger_label(), plain(&failure.trigger));
        }
        text.extend(self.facts(problem, listed).iter().map(|fact| format!("- {}\n", plain(fact))));
        for Failed { run, ended, .. } in runs.iter().take(SHOWN_MAX) {
            let report_path = ended.run.as_deref().map(|id| self.report(id)).unwrap_or_default();
            let _ = writeln!(
                text,
                "- {} seed {}: `{}`",
                plain(&run.scenario),
                run.plan_seed(),
                code(&report_path)
            );
        }
        text.extend(
            (runs.len() > SHOWN_MAX).then(|| format!("- {} more\n", runs.len() - SHOWN_MAX)),
        );
        let program = failure.small.as_ref().map_or("", |it| it.program.trim_end());
        for (block, language) in [(program, "text"), (&failure.command, "sh")] {
            text.extend((!block.is_empty()).then(|| format!("\n{}", fenced(block, language))));
        }
        text.extend(
            failure.confirm.iter().map(|it| format!("\nConfirm a fix:\n\n{}", fenced(it, "sh"))),
        );
        text
    }

    /// Renders the campaign's result as Markdown, for a CI step summary.
    pub fn summary(&self) -> String {
        let (sign, word) = self.verdict();
        let mut text = format!("## {sign} {word} · {}\n\n", plain(&self.name()));
        let _ = writeln!(text, "{}\n", plain(&format!("Runs: {}.", or_none(&self.others()))));
        let _ = writeln!(text, "{}", plain(&format!("Controls: {}.", or_none(&self.controls()))));
        for missing in self.missing {
            let _ = writeln!(text, "\n**{}**", plain(missing));
        }
        let past = self.past();
        let problems = self.problems(&past);
        text.extend((1..).zip(&problems).map(|(number, it)| self.entry(number, it, &problems)));
        text.extend(
            triage::progress(self.record, self.runs_dir).map(|it| format!("\n{}\n", plain(&it))),
        );
        let _ = writeln!(text, "\nRun again: `{}`", code(&self.record.command));
        limited(text)
    }

    /// The CI annotations: whether each is an error, its title and its message.
    pub fn marks(&self) -> Vec<(bool, String, String)> {
        let problem = |problem: Problem<'_>| {
            let report = problem.run_id().map(|run| self.report(run)).unwrap_or_default();
            let word = if problem.known.is_some() { "known violation" } else { "violation" };
            let text =
                format!("{}. {}", problem.failure.title.trim_end_matches('.'), problem.seen());
            (problem.known.is_none(), word.to_owned(), format!("{text}, report {report}"))
        };
        let missing = self.missing.iter().map(|it| (false, "undecided".to_owned(), it.clone()));
        let controls = self.ended().filter_map(|(run, ended)| {
            let expect = run.expect.as_ref().filter(|_| run.is_to_fail() && ended.exit != 0)?;
            let text = format!(
                "the control `{}` must find a violation, but its result was: {}",
                run.scenario,
                control_word(expect, ended).to_lowercase()
            );
            Some((true, "control".to_owned(), text))
        });
        let none = Past::default();
        let problems = self.problems(&none).into_iter().map(problem);
        let mut marks = Vec::from_iter(controls.chain(problems).chain(missing));
        // The worst run decides the exit code, so an annotation must be at least as severe.
        let endings = self.ended().filter_map(|(run, _)| Some((run, self.ending(run)?)));
        if let Some((run, worst)) = endings.max_by_key(|it| it.1.is_failure())
            && marks.iter().all(|it| !it.0 && worst.is_failure())
        {
            let word = if worst.is_failure() { "failed" } else { "undecided" };
            marks.push((
                worst.is_failure(),
                word.into(),
                format!("{}, seed {}: {}", run.scenario, run.plan_seed(), worst.message),
            ));
        }
        marks.order_by_key(|it| !it.0);
        marks.truncate(SHOWN_MAX);
        marks
    }

    /// Renders all runs as JUnit XML, with one suite per scenario and one case per seed.
    pub fn junit(&self) -> String {
        let ShardRecord { runs, started_at, host, night, .. } = self.record;
        let cases = runs.iter().map(|run| {
            let again = if run.again.is_some() { ", again" } else { "" };
            let name = format!("seed {}{again}", run.plan_seed());
            let took_ms = run.ended.as_ref().map_or(0, |ended| ended.took_ms);
            (&run.scenario, Case { name, took_ms, ending: self.ending(run) })
        });
        let whole = "the campaign as a whole".to_owned();
        let gap = |it: &String| {
            (&whole, Case { name: it.clone(), took_ms: 0, ending: ending("skipped", "", it, "") })
        };
        let cases = cases.chain(self.missing.iter().map(gap));
        let suite = |(scenario, cases): (&String, Vec<Case>)| Suite {
            name: scenario.clone(),
            began: started_at.clone(),
            host: host.clone(),
            took_ms: cases.iter().map(|case| case.took_ms).sum(),
            properties: vec![("night", night.clone())],
            cases,
            outputs: Vec::new(),
        };
        document(&group_by_key(cases).into_iter().map(suite).collect::<Vec<_>>())
    }

    /// The JUnit result of a run. `None` if it ended as expected.
    fn ending(&self, run: &CampaignRun) -> Option<Ending> {
        let Some(ended) = &run.ended else {
            return ending("skipped", "", "not run: the campaign ended first", "");
        };
        let report = ended.run.as_deref().map(|id| self.report(id));
        let mut text: Vec<String> = report.into_iter().map(|it| format!("report {it}")).collect();
        text.extend(ended.commits.iter().cloned());
        let text = &text.join("\n");
        let headline = ended.headline.as_deref().or(ended.failed.as_deref()).unwrap_or_default();
        if let Some(expect) = run.expect.as_ref().filter(|_| run.is_to_fail()) {
            let word = control_word(expect, ended).to_lowercase();
            let message = format!("control run: expected {expect}, but the result was: {word}");
            return if ended.exit == 0 { None } else { ending("error", "control", &message, text) };
        }
        match (ended.verdict, ended.exit) {
            (Verdict::Pass, 0) => None,
            // The campaign tolerates this known failure, and its exit code says "undecided".
            (Verdict::Violation, 3) => {
                ending("skipped", "", &format!("known violation: {headline}"), text)
            }
            (Verdict::Violation, _) => {
                let signature = ended.signature.as_deref().unwrap_or("violation");
                let is_known = self.known(Some(signature)).is_some();
                ending("failure", if is_known { "known" } else { signature }, headline, text)
            }
            (Verdict::Pass, 5) => ending("failure", "objective-missed", headline, text),
            (Verdict::Pass | Verdict::Undecided, 3) => ending("skipped", "", headline, text),
            _ => ending("error", "error", headline, text),
        }
    }
}

fn or_none(parts: &[String]) -> String {
    if parts.is_empty() { "none".to_owned() } else { parts.join(", ") }
}
