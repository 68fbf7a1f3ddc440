//! `whitewater prune`: deletes old runs and reports the space freed.
//!
//! Some runs are protected regardless of `--keep`, such as those that are still running, were never
//! checked, or show a known failure. The output gives the reason for each.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::str::FromStr;

use anyhow::Context;
use clap::Args;
use jiff::{SignedDuration, Span, SpanRelativeTo, Timestamp};
use whitewater_checker::Verdict;
use whitewater_checker::internal::is_covered;
use whitewater_checker::store::run_folder::{
    INDEX, LAST_FAILED, LATEST, Part, RunRecord, SHRUNK_PLAN, night,
};
use whitewater_engine::store::RunFolder;
use whitewater_engine::store::removal::MountPoints;

use crate::campaign::configuration::{Configuration, FILE};
use crate::console::exit::Exit;
use crate::console::flags::StoreArguments;
use crate::console::progress::{print, print_error};
use crate::console::stored_runs::read_record;

#[derive(Debug, Args)]
#[command(after_help = RULES)]
pub(crate) struct PruneArguments {
    /// Runs to keep: those newer than an age such as 30d, those that did not pass (`failed`), or
    /// the newest N. If repeated, a run is kept if any rule matches
    #[arg(long, required = true, value_name = "30d|failed|N")]
    keep: Vec<Keep>,
    /// Show which runs would be deleted, without deleting them
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    store: StoreArguments,
}

const RULES: &str = "\
Examples:
  # Show which runs are older than 30 days
  whitewater prune --keep 30d --dry-run
  # Keep only the runs that did not pass
  whitewater prune --keep failed

These runs are never deleted:
  - runs that are in progress or were never checked
  - the first run of each failure, and the first with a shrunk plan
  - runs with a known failure (`[[known]]` in whitewater.toml or a campaign)
  - the runs that `latest` and `last-failed` point to

The index keeps a line for each deleted run. Other folders are not touched.";

pub(crate) fn run(arguments: &PruneArguments) -> anyhow::Result<Exit> {
    let store = arguments.store.open();
    let now = Timestamp::now();
    if !arguments.dry_run {
        store.finish_removals();
    }
    let links = [LATEST, LAST_FAILED]
        .map(|name| (name, fs::canonicalize(store.root().join(name)).unwrap_or_default()));
    let (mut folders, mut runs) = (Vec::new(), Vec::new());
    for folder in store.list()? {
        // A folder without a run id as its name was not created by this tool.
        let Some(started) = folder.started() else { continue };
        let path = folder.path.canonicalize().unwrap_or_default();
        let linked = links.iter().find(|(_, target)| *target == path).map(|(name, _)| *name);
        let is_shrunk = folder.join(SHRUNK_PLAN).exists();
        runs.push(Candidate { started, checked: checked(&folder), linked, is_shrunk });
        folders.push(folder);
    }
    let known = known(store.root(), now)?;
    let decisions = decisions(&runs, &arguments.keep, &known, now);
    let has_index = !arguments.dry_run && store.root().join(INDEX).exists();
    // Update the index first, so that it keeps a line for every run that is about to be deleted.
    if has_index
        && decisions.iter().any(|decision| matches!(decision, Decision::Remove))
        && let Err(error) = whitewater_reports::write_index(store.root())
    {
        // Continue anyway: the likely cause is a full disk, which is the reason for pruning.
        print_error(&format!(
            "warning: could not update the index, so it will not list deleted runs that it did \
             not have yet: {error}"
        ));
    }
    let (mut bytes, mut removed, mut protected) = (0, 0, 0);
    for ((folder, run), decision) in folders.iter().zip(&runs).zip(&decisions) {
        let verdict = run.checked.as_ref().map_or("no verdict".into(), |(it, _)| it.to_string());
        match decision {
            Decision::Kept => {}
            Decision::Protected(reason) => {
                protected += 1;
                print(&format!("keep    {}  {verdict}: {reason}\n", folder.id));
            }
            Decision::Remove => {
                if let Err(reason) = MountPoints::find(&folder.path)?.ensure_none() {
                    protected += 1;
                    print(&format!("keep    {}  {verdict}: {reason}\n", folder.id));
                    continue;
                }
                let own = disk_bytes(&folder.path);
                // Another process may have started to use this run while the others were being
                // deleted.
                if !arguments.dry_run && !store.remove(folder)? {
                    protected += 1;
                    print(&format!("keep    {}  {}\n", folder.id, NoVerdict::Running));
                    continue;
                }
                (bytes, removed) = (bytes + own, removed + 1);
                print(&format!("remove  {}  {verdict}, {}\n", folder.id, size(own)));
            }
        }
    }
    if removed > 0 && has_index {
        whitewater_reports::write_index(store.root()).context("write the index")?;
    }
    let would = if arguments.dry_run { "would be removed" } else { "removed" };
    let beyond = match protected {
        0 => String::new(),
        _ => format!("; {protected} protected"),
    };
    print(&format!("{removed} of {} runs {would}: {}{beyond}\n", folders.len(), size(bytes)));
    Ok(Exit::Pass)
}

/// Reasons for keeping a run whose verdict is not available.
#[derive(Clone, Copy, Debug, thiserror::Error)]
enum NoVerdict {
    #[error("still running, or being replayed")]
    Running,
    #[error("never checked; run `check RUN --write`")]
    Unchecked,
    #[error("its record is unreadable; run `show RUN` for details")]
    Unreadable,
}

/// A run's verdict and failure signature, or the reason why it has none.
type Checked = Result<(Verdict, Option<String>), NoVerdict>;

fn checked(folder: &RunFolder) -> Checked {
    if folder.is_in_use() {
        return Err(NoVerdict::Running);
    }
    match read_record(folder) {
        Ok(None) => Err(NoVerdict::Unchecked),
        // A record with a different id was copied from another run.
        Ok(Some(record)) if record.id == folder.id => Ok((record.verdict, failure(&record))),
        Ok(Some(_)) | Err(_) => Err(NoVerdict::Unreadable),
    }
}

/// The signature of a run's violation. Returns `None` if there is no violation, or if it was
/// intended.
fn failure(record: &RunRecord) -> Option<String> {
    let is_intended = match &record.settings.part {
        Some(Part::Night { control, .. }) => *control,
        Some(Part::Replay { .. } | Part::Shrink { .. }) => true,
        Some(Part::Compare { .. }) | None => false,
    };
    let is_own = record.settings.mutant.is_none() && !is_intended;
    // Older builds wrote no signature, so each of their failures counts as distinct.
    let signature = || record.signature.clone().unwrap_or_else(|| record.id.clone());
    (is_own && record.verdict == Verdict::Violation).then(signature)
}

/// The unexpired known failures from campaign records and whitewater.toml. Warns about any list
/// that is unreadable.
fn known(root: &Path, now: Timestamp) -> anyhow::Result<Known> {
    let today = now.strftime("%Y-%m-%d").to_string();
    let mut known = Known::default();
    let campaigns = night::shards(root).context("list the campaigns")?.into_iter();
    let campaigns = campaigns.map(|path| {
        let record = night::ShardRecord::read(&path).map_err(|error| error.to_string());
        record.map(|record| record.map(|record| record.known).unwrap_or_default())
    });
    let file = Some(Path::new(FILE)).filter(|file| file.exists());
    let own = file.map(|file| {
        let configuration = Configuration::read(file).map_err(|refusal| refusal.to_string());
        configuration.map(|configuration| configuration.known)
    });
    for list in campaigns.chain(own) {
        match list {
            Ok(list) => {
                let valid = list.into_iter().filter(|known| known.expires >= today);
                known.signatures.extend(valid.map(|known| known.signature));
            }
            Err(why) => {
                known.is_partial = true;
                print_error(&format!("warning: {why}"));
            }
        }
    }
    Ok(known)
}

/// The disk usage of a folder. Unreadable entries count as zero.
fn disk_bytes(path: &Path) -> u64 {
    const BLOCK_BYTES: u64 = 512;
    let Ok(metadata) = fs::symlink_metadata(path) else { return 0 };
    let own = metadata.blocks() * BLOCK_BYTES;
    if !metadata.is_dir() {
        return own;
    }
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    own + entries.map(|entry| disk_bytes(&entry.path())).sum::<u64>()
}

fn size(bytes: u64) -> String {
    format!("{:.1} MB", bytes as f64 / 1e6)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Keep {
    Younger(SignedDuration),
    Failed,
    Newest(usize),
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected an age such as 30d, `failed`, or a number of runs")]
pub(crate) struct InvalidKeep;

impl FromStr for Keep {
    type Err = InvalidKeep;

    fn from_str(text: &str) -> Result<Self, InvalidKeep> {
        if text == "failed" {
            return Ok(Keep::Failed);
        }
        if let Ok(count) = text.parse() {
            return Ok(Keep::Newest(count));
        }
        let age = text.parse::<Span>().ok();
        let age = age.and_then(|span| span.to_duration(SpanRelativeTo::days_are_24_hours()).ok());
        age.filter(SignedDuration::is_positive).map(Keep::Younger).ok_or(InvalidKeep)
    }
}

struct Candidate {
    started: Timestamp,
    checked: Checked,
    /// The link that points to this run: `latest` or `last-failed`.
    linked: Option<&'static str>,
    /// The run folder contains a shrunk plan.
    is_shrunk: bool,
}

/// The known failures.
#[derive(Clone, Debug, Default)]
struct Known {
    signatures: BTreeSet<String>,
    /// A list was unreadable, so any failure might be known.
    is_partial: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Decision {
    Kept,
    /// No `--keep` rule matches, but the run is protected for this reason.
    Protected(String),
    Remove,
}

/// Decides which runs to keep. `runs` must be sorted oldest first.
fn decisions(runs: &[Candidate], keep: &[Keep], known: &Known, now: Timestamp) -> Vec<Decision> {
    let (mut seen, mut shrunk) = (BTreeSet::new(), BTreeSet::new());
    let decision = |(at, run): (usize, &Candidate)| {
        let failure = run.checked.as_ref().ok().and_then(|(_, failure)| failure.as_deref());
        let is_first = failure.is_some_and(|failure| seen.insert(failure.to_owned()));
        let has_first_plan =
            run.is_shrunk && failure.is_some_and(|failure| shrunk.insert(failure.to_owned()));
        let is_wanted = keep.iter().any(|keep| match keep {
            Keep::Younger(age) => now.duration_since(run.started) <= *age,
            Keep::Newest(count) => runs.len() - at <= *count,
            Keep::Failed => !matches!(run.checked, Ok((Verdict::Pass, _))),
        });
        let reason = match (&run.checked, failure) {
            (Err(why), _) => Some(why.to_string()),
            (_, Some(failure))
                if known
                    .signatures
                    .iter()
                    .any(|it| is_covered(it, failure) || is_covered(failure, it)) =>
            {
                Some(format!("{failure} is a known failure"))
            }
            (_, Some(_)) if known.is_partial => {
                Some("its failure may be in a list of known failures that is unreadable".to_owned())
            }
            // Keep the first example of each new failure.
            (_, Some(failure)) if is_first => Some(format!("the first run with {failure}")),
            (_, Some(failure)) if has_first_plan => {
                Some(format!("it has the smallest plan for {failure}"))
            }
            _ => run.linked.map(|name| format!("`{name}` points to it")),
        };
        match reason {
            _ if is_wanted => Decision::Kept,
            Some(reason) => Decision::Protected(reason),
            None => Decision::Remove,
        }
    };
    runs.iter().enumerate().map(decision).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_S: i64 = 86_400;

    /// A run that started `day` days after the Unix epoch.
    fn run(day: i64, checked: Checked) -> Candidate {
        let started = Timestamp::from_second(day * DAY_S).unwrap();
        Candidate { started, checked, linked: None, is_shrunk: false }
    }

    fn checked(verdict: Verdict, failure: Option<&str>) -> Checked {
        Ok((verdict, failure.map(str::to_owned)))
    }

    fn pass() -> Checked {
        checked(Verdict::Pass, None)
    }

    fn protected(why: &str) -> Decision {
        Decision::Protected(why.to_owned())
    }

    fn of(runs: &[Candidate], keep: &[&str], known: &[&str]) -> Vec<Decision> {
        let keep: Vec<Keep> = keep.iter().map(|keep| keep.parse().unwrap()).collect();
        let signatures = known.iter().map(|known| (*known).to_owned()).collect();
        let known = Known { signatures, is_partial: false };
        decisions(runs, &keep, &known, Timestamp::from_second(100 * DAY_S).unwrap())
    }

    #[test]
    fn keep_rules_are_parsed() {
        assert_eq!("failed".parse(), Ok(Keep::Failed));
        assert_eq!("20".parse(), Ok(Keep::Newest(20)));
        assert_eq!("30d".parse(), Ok(Keep::Younger(SignedDuration::from_hours(30 * 24))));
        assert_eq!("36h".parse(), Ok(Keep::Younger(SignedDuration::from_hours(36))));
        for wrong in ["", "soon", "-3d", "0d", "passed", "-1"] {
            assert!(wrong.parse::<Keep>().is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_run_is_kept_if_any_rule_matches() {
        let runs = [
            run(10, pass()),
            run(11, checked(Verdict::Undecided, None)),
            run(80, pass()),
            run(99, pass()),
        ];
        let (wanted, goes) = (Decision::Kept, Decision::Remove);
        let [w, g] = [&wanted, &goes].map(Clone::clone);
        assert_eq!(of(&runs, &["30d"], &[]), [g.clone(), g.clone(), w.clone(), w.clone()]);
        assert_eq!(of(&runs, &["1"], &[]), [g.clone(), g.clone(), g.clone(), w.clone()]);
        assert_eq!(of(&runs, &["failed"], &[]), [g.clone(), w.clone(), g.clone(), g.clone()]);
        assert_eq!(of(&runs, &["failed", "1"], &[]), [g.clone(), w.clone(), g.clone(), w]);
        assert_eq!(of(&runs, &["0"], &[]), [g.clone(), g.clone(), g.clone(), g]);
    }

    #[test]
    fn protected_runs_are_never_removed() {
        let stale = |day| run(day, checked(Verdict::Violation, Some("linearizability/stale-read")));
        let split = |day| run(day, checked(Verdict::Violation, Some("vote-once")));
        let mut last = run(9, pass());
        last.linked = Some("latest");
        let runs = [
            run(1, Err(NoVerdict::Running)),
            run(2, Err(NoVerdict::Unchecked)),
            run(3, Err(NoVerdict::Unreadable)),
            stale(4),
            stale(5),
            split(6),
            split(7),
            // An intended violation, from a mutant or a control.
            run(8, checked(Verdict::Violation, None)),
            last,
        ];
        let expected = [
            protected(&NoVerdict::Running.to_string()),
            protected(&NoVerdict::Unchecked.to_string()),
            protected(&NoVerdict::Unreadable.to_string()),
            protected("the first run with linearizability/stale-read"),
            Decision::Remove,
            protected("vote-once is a known failure"),
            protected("vote-once is a known failure"),
            Decision::Remove,
            protected("`latest` points to it"),
        ];
        assert_eq!(of(&runs, &["0"], &["vote-once"]), expected);
    }

    #[test]
    fn shrunk_plans_and_possibly_known_failures_are_protected() {
        let stale = |day, is_shrunk| {
            let checked = checked(Verdict::Violation, Some("linearizability/stale-read"));
            Candidate { is_shrunk, ..run(day, checked) }
        };
        let runs = [stale(1, false), stale(2, true), stale(3, true), run(4, pass())];
        let expected = [
            protected("the first run with linearizability/stale-read"),
            protected("it has the smallest plan for linearizability/stale-read"),
            Decision::Remove,
            Decision::Remove,
        ];
        assert_eq!(of(&runs, &["0"], &[]), expected);
        let known = Known { is_partial: true, ..Known::default() };
        let decisions = decisions(&runs, &[Keep::Newest(0)], &known, Timestamp::MAX);
        let unlisted = "its failure may be in a list of known failures that is unreadable";
        assert_eq!(decisions[..3], [(); 3].map(|()| protected(unlisted)));
        assert_eq!(decisions[3], Decision::Remove);
    }
}
