//! `whitewater report`: regenerates a stored run's report, or merges several runs folders into one
//! index.

use std::path::PathBuf;

use anyhow::Context;
use clap::Args;
use whitewater_checker::store::run_folder::night::{Campaign, ShardFile, ShardRecord};
use whitewater_checker::store::run_folder::{INDEX, REPORT};
use whitewater_engine::store::{Store, retention};

use crate::campaign::merge::merge;
use crate::campaign::nightly::report_campaign;
use crate::campaign::nightly::{plan::campaign_exit, shard};
use crate::console::exit::Exit;
use crate::console::flags::StoreArguments;
use crate::console::progress::print_error;
use crate::console::progress::{Verbosity, print};
use crate::console::stored_runs::find_run;
use crate::console::stored_runs::read_record;
use crate::console::task_progress::TaskProgress;

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct ReportArguments {
    /// The run: a folder, an id prefix, `latest` or `last-failed`
    #[arg(required_unless_present = "merge")]
    pub(crate) run: Option<String>,
    /// Merge runs folders, such as a campaign's shards, into --runs-dir. Writes the index and exits
    /// with the campaign's exit code
    #[arg(long, value_name = "DIR", num_args = 1.., conflicts_with = "run")]
    pub(crate) merge: Vec<PathBuf>,
    /// The campaign that the folders must contain. If it is missing, the result is undecided, even
    /// if older campaigns passed [default: the newest one found]
    #[arg(long, requires = "merge", value_parser = shard::parse_campaign_name, value_name = "NAME")]
    pub(crate) night: Option<String>,
    #[command(flatten)]
    pub(crate) store: StoreArguments,
}

const EXAMPLES: &str = "\
Examples:
  # Regenerate the newest run's report
  whitewater report latest
  # Merge two shards into one index
  whitewater report --merge shard-1 shard-2 --runs-dir all";

pub(crate) fn run(arguments: &ReportArguments) -> anyhow::Result<Exit> {
    let store = arguments.store.open();
    let Some(run) = &arguments.run else { return merged(arguments, &store) };
    let folder = find_run(&store, run)?;
    let work = TaskProgress::start("generating the report", Verbosity::default());
    whitewater_reports::write_all(&folder.path)
        .with_context(|| format!("write the reports of {}", folder.path.display()))?;
    drop(work);
    // A run without a record may still be in progress.
    if read_record(&folder)?.is_some() {
        retention::compress_run(&folder, print_error);
    }
    print(&format!("{}\n", folder.join(REPORT).display()));
    Ok(Exit::Pass)
}

/// Merges runs folders, reports their campaign's result, and returns its exit status.
fn merged(arguments: &ReportArguments, store: &Store) -> anyhow::Result<Exit> {
    let work = TaskProgress::start("merging the folders", Verbosity::default());
    let merged = merge(&arguments.merge, store.root())?;
    let overview = whitewater_reports::write_index(store.root()).context("write the index")?;
    drop(work);
    // Use the campaign that was merged, not another one already in the destination.
    let campaign = match &arguments.night {
        Some(name) => Campaign::read(store.root(), name),
        None => Campaign::newest_of(store.root(), merged.campaigns.iter().cloned()),
    };
    let mut text = format!("{}\n", overview.size);
    let none = campaign.is_none().then(|| match &arguments.night {
        Some(name) => {
            format!("campaign {name} is not in these folders; none of its shards started")
        }
        None => "these folders contain no campaign".to_owned(),
    });
    let missing = merged.missing.iter().chain(&none).map(|gap| format!("? {gap}"));
    for line in overview.news.iter().cloned().chain(missing).chain(overview.remarks) {
        text.push_str(&format!("  {line}\n"));
    }
    let index = store.root().join(INDEX);
    text.push_str(&format!("  runs   {}\n  index  {}\n", merged.runs, index.display()));
    print(&text);
    let missing = merged.missing.iter().chain(&none).map(|_| Exit::Undecided);
    let left_out = merged.left_out.iter().flat_map(exits_of);
    let exit = Exit::worst(campaign.iter().flat_map(exits).chain(left_out).chain(missing));
    if let Some((campaign, joined)) =
        campaign.as_ref().and_then(|campaign| Some((campaign, campaign.joined()?)))
    {
        // Write a combined summary and JUnit file in addition to those of each shard.
        let not_made = campaign_exit(&joined.runs).1;
        let missing = [campaign.gaps(), merged.missing.clone(), not_made].concat();
        report_campaign(
            &ShardRecord { exit: Some(exit.code()), ..joined },
            store.root(),
            &missing,
        )?;
    }
    Ok(exit)
}

/// The exit statuses of a campaign's shards. A shard that did not finish is never a pass.
fn exits(campaign: &Campaign) -> Vec<Exit> {
    let of_shard = |file: &ShardFile| match file {
        ShardFile::Read(record) => exits_of(record),
        ShardFile::Unreadable(_) | ShardFile::Missing => vec![Exit::Undecided],
    };
    campaign.shards.iter().flat_map(|(_, file)| of_shard(file)).collect()
}

fn exits_of(record: &ShardRecord) -> Vec<Exit> {
    let known = |code: u8| Exit::from_code(code).unwrap_or(Exit::Internal);
    if let (Some(_), Some(code)) = (&record.ended_at, record.exit) {
        return vec![known(code)];
    }
    let ended = record.runs.iter().filter_map(|run| run.ended.as_ref());
    ended.map(|ended| known(ended.exit)).chain([Exit::Undecided]).collect()
}

#[cfg(test)]
mod tests {
    use whitewater_checker::store::run_folder::night::{CampaignRun, CampaignRunResult, Shard};
    use whitewater_checker::store::run_folder::{RUN, RunRecord};

    use super::*;

    /// A shard with this exit code. `None` means that it was killed after a run that exited with 1.
    fn record(shard: Shard, exit: Option<u8>) -> ShardRecord {
        let ended = CampaignRunResult { exit: exit.unwrap_or(1), ..CampaignRunResult::default() };
        ShardRecord {
            night: "n".into(),
            shard,
            ended_at: exit.map(|_| String::new()),
            runs: vec![CampaignRun { ended: Some(ended), ..CampaignRun::default() }],
            exit,
            ..ShardRecord::default()
        }
    }

    /// The exit code of a campaign whose shards exited with these codes.
    fn of(shards: &[Option<u8>], of: u32) -> u8 {
        let record = |(index, exit): (u32, &Option<u8>)| {
            let shard = Shard { index, of };
            (shard, Ok(record(shard, *exit)))
        };
        let campaign = Campaign::from_shards("n", (1..).zip(shards).map(record).collect()).unwrap();
        Exit::worst(exits(&campaign)).code()
    }

    /// A shard's folder contains earlier campaigns, even if the shard died before writing anything.
    #[test]
    fn an_earlier_campaign_does_not_replace_a_missing_one() {
        let folder = tempfile::tempdir().unwrap();
        let (part, runs_dir) = (folder.path().join("part"), folder.path().join("all"));
        record(Shard { index: 1, of: 1 }, Some(0)).write(&part).unwrap();
        let run = Store::new(part.clone()).create(jiff::Timestamp::now(), 1).unwrap();
        let of_run = RunRecord { id: run.id.clone(), ..RunRecord::default() };
        run.write_json(RUN, &of_run).unwrap();
        let store = Store::new(runs_dir.clone());
        for (campaign, exit) in
            [(None, Exit::Pass), (Some("n"), Exit::Pass), (Some("m"), Exit::Undecided)]
        {
            let arguments = ReportArguments {
                run: None,
                merge: vec![part.clone()],
                night: campaign.map(str::to_owned),
                store: StoreArguments { runs_dir: runs_dir.clone() },
            };
            assert_eq!(merged(&arguments, &store).unwrap(), exit, "{campaign:?}");
        }
    }

    #[test]
    fn a_campaign_is_as_bad_as_its_worst_or_missing_shard() {
        assert_eq!(of(&[Some(0), Some(0)], 2), 0);
        assert_eq!(of(&[Some(0), Some(5)], 2), 5);
        assert_eq!(of(&[Some(0), Some(0)], 3), 3, "one is missing");
        assert_eq!(of(&[Some(0), None], 2), 1, "a violation in a killed shard counts");
        assert_eq!(of(&[Some(70), Some(4)], 2), 70);
        assert_eq!(of(&[Some(99)], 1), 70, "an unknown exit code");
    }
}
