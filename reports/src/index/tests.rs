//! Tests of the index page on synthetic campaigns and runs.

use whitewater_checker::Verdict;
use whitewater_checker::store::rate::Rate;
use whitewater_checker::store::run_folder::night::{
    CampaignRun, CampaignRunResult, KnownFailure, Shard, ShardRecord,
};
use whitewater_checker::store::run_folder::{Figures, RunLine};

use super::*;

const STALE: &str = "linearizability/stale-read";

/// A manual run.
fn run(id: &str, verdict: Verdict, mutant: Option<&str>) -> Entry {
    Entry {
        began: format!("2026-11-24 {id}"),
        line: RunLine {
            id: id.to_owned(),
            mutant: mutant.map(str::to_owned),
            scenario: "register · kill".to_owned(),
            figures: Figures {
                verdict: Some(verdict),
                signature: (verdict == Verdict::Violation).then(|| STALE.to_owned()),
                ..Figures::default()
            },
            ..RunLine::default()
        },
        ..Entry::default()
    }
}

/// A run of the campaign on the given day in December, as an index entry.
fn nightly_entry(day: u32, scenario: &str, verdict: Verdict) -> Entry {
    let id = format!("2026-12-{day:02}T03-40-00Z-{scenario}");
    let mut entry = run(&id, verdict, None);
    entry.began = format!("2026-12-{day:02} 03:40:00");
    entry.line.scenario = scenario.to_owned();
    let (night, scenario) = (format!("2026-12-{day:02}"), scenario.to_owned());
    let control = scenario.starts_with("mutant");
    entry.line.part = Some(Part::Night { night, scenario, control });
    entry.has_folder = true;
    entry.link = format!("{id}/report.html");
    entry
}

/// The record of a shard that ran these entries.
fn shard(index: u32, of: u32, entries: &[Entry]) -> ShardRecord {
    let Some(Part::Night { night, .. }) = &entries[0].line.part else {
        panic!("not a campaign run")
    };
    let run = |entry: &Entry| CampaignRun {
        scenario: entry.line.scenario.clone(),
        expect: entry.campaign().unwrap().1.then(|| "violation".to_owned()),
        ended: Some(CampaignRunResult {
            run: Some(entry.line.id.clone()),
            verdict: entry.line.verdict(),
            signature: entry.line.figures.signature.clone(),
            ..CampaignRunResult::default()
        }),
        ..CampaignRun::default()
    };
    ShardRecord {
        night: night.clone(),
        shard: Shard { index, of },
        profile: "nightly".into(),
        started_at: format!("{night}T03:40:00Z"),
        ended_at: Some(format!("{night}T04:40:00Z")),
        runs: entries.iter().map(run).collect(),
        exit: Some(0),
        ..ShardRecord::default()
    }
}

fn night(records: impl IntoIterator<Item = ShardRecord>) -> Campaign {
    let files = records.into_iter().map(|record| (record.shard, Ok(record))).collect();
    Campaign::from_shards("2026-12-17", files).unwrap()
}

struct RenderedIndex {
    /// The class of the card at the top.
    class: String,
    headline: String,
    news: Vec<String>,
    size: String,
    html: String,
}

impl RenderedIndex {
    /// The text of a section, with one line per table cell.
    fn section(&self, id: &str) -> String {
        let from = self.html.find(&format!("<section id=\"{id}\">")).unwrap_or(self.html.len());
        let section = self.html[from..].split("</section>").next().unwrap();
        let lines = section.replace("</td>", "\n").replace("</tr>", "\n");
        let pieces = lines.split('<').map(|piece| piece.split_once('>').map_or("", |it| it.1));
        pieces.collect()
    }
}

fn shown(entries: &[Entry], campaigns: &[Campaign]) -> RenderedIndex {
    let (Headlines { size, news, .. }, html) =
        page(Path::new("none"), entries, campaigns, None, &[]);
    let between = |from: &str, to: &[char]| {
        html.split(from).nth(1).unwrap().split(to).next().unwrap().to_owned()
    };
    let (class, headline) =
        (between("class=\"verdict single ", &[' ', '"']), between("<h1>", &['<']));
    RenderedIndex { class, headline, news, size, html }
}

#[test]
fn a_failure_of_manual_runs_has_a_state_too() {
    let mut runs = vec![run("1", Verdict::Pass, None), run("2", Verdict::Pass, None)];
    assert_eq!(shown(&runs, &[]).headline, "register · kill passes in all 2 runs");
    runs.push(run("3", Verdict::Violation, None));
    assert_eq!(shown(&runs, &[]).news, ["✕ new: A violation was found"]);
    runs.push(run("4", Verdict::Violation, None));
    assert_eq!(shown(&runs, &[]).news, ["✕ still failing: A violation was found"]);
    runs.push(run("5", Verdict::Pass, None));
    let page = shown(&runs, &[]);
    assert!(page.section("failures").contains("? undecided"), "one pass proves no fix");
    assert!(!page.html.contains("flaky"));
    assert_eq!(shown(&[], &[]).headline, "No run yet");
}

#[test]
fn a_killed_run_stands_at_its_own_time_and_hides_no_later_failure() {
    let mut killed = run("3", Verdict::Undecided, None);
    killed.is_incomplete = true;
    let runs = [run("1", Verdict::Pass, None), run("2", Verdict::Violation, None), killed];
    let shown = shown(&runs, &[]);
    assert_eq!(shown.news, ["✕ new: A violation was found"]);
    let runs = shown.section("runs");
    let verdicts = ["… INCOMPLETE", "✕ VIOLATION", "✓ PASS"].map(|it| runs.find(it).unwrap());
    assert!(verdicts.is_sorted(), "{runs}");
}

#[test]
fn a_missed_objective_is_shown_and_keeps_the_verdict() {
    let mut run = run("1", Verdict::Pass, None);
    run.line.objectives = vec!["objective missed: served>=99%, measured 97.1%".to_owned()];
    let shown = shown(std::slice::from_ref(&run), &[]);
    assert_eq!(shown.class, "pass");
    assert!(shown.section("runs").contains("✓ PASS"));
    assert!(shown.html.contains("<div class=\"lead\">objective missed: served&gt;=99%"));
    let expected = "objective missed: served&gt;=99%, measured 97.1%";
    assert!(shown.section("runs").contains(expected), "as a row");
    assert!(shown.html.contains(&format!("{expected}\">")), "as a cell's title");
}

/// Twelve earlier campaigns in which everything passed.
fn earlier_campaigns() -> Vec<Entry> {
    let night = |day| {
        ["kills", "pauses"]
            .map(|name| nightly_entry(day, name, Verdict::Pass))
            .into_iter()
            .chain([nightly_entry(day, "mutant", Verdict::Violation)])
    };
    (5..17).flat_map(night).collect()
}

#[test]
fn a_campaign_leads_with_its_new_failures() {
    let mut runs = earlier_campaigns();
    let latest_campaign = [
        nightly_entry(17, "kills", Verdict::Violation),
        nightly_entry(17, "pauses", Verdict::Pass),
        nightly_entry(17, "mutant", Verdict::Violation),
    ];
    runs.extend(latest_campaign.clone());
    let mut record = shard(1, 1, &latest_campaign);
    record.runs[0].ended.as_mut().unwrap().commits = vec!["8c1e0d2 faster reads".into()];
    let page = shown(&runs, &[night([record])]);
    assert_eq!(
        (&*page.class, &page.news[..]),
        ("violation", &["✕ new: A violation was found".to_owned()][..])
    );
    for part in
        ["✕ 1 new", "8c1e0d2 faster reads", "whitewater replay 2026-12-17T", "1 run of kills"]
    {
        assert!(page.html.contains(part), "{part}");
    }
    assert!(page.size.starts_with("campaign 2026-12-17 · 2 scenarios · 2 runs"), "{}", page.size);
    assert_eq!(page.html.matches(STALE).count(), 1, "a control's violations have no entry");
    // The index lines give the same result without the campaign's record.
    assert_eq!(shown(&runs, &[]).news, page.news);
    // The same failure in a second campaign is not new.
    runs.push(nightly_entry(18, "kills", Verdict::Violation));
    let news = [
        "✕ still failing: A violation was found",
        "· The control mutant did not run to its end",
        "· pauses did not run",
    ];
    assert_eq!(shown(&runs, &[]).news, news);
    // A different signature in the same scenario is new.
    runs.last_mut().unwrap().line.figures.signature = Some("final-state/lost-write".into());
    assert_eq!(shown(&runs, &[]).news[0], "✕ new: A violation was found");
}

#[test]
fn a_control_that_passes_leads_before_everything_but_a_violation() {
    let mut runs = earlier_campaigns();
    runs.extend(["kills", "mutant"].map(|name| nightly_entry(17, name, Verdict::Pass)));
    let page = shown(&runs, &[]);
    assert_eq!(page.headline, "The control mutant missed its bug");
    assert_eq!(page.class, "violation");
    assert!(page.section("nights").contains("✕ MISSED"));
    // The control finds a violation, but not with the expected check.
    let latest_campaign = [
        nightly_entry(17, "kills", Verdict::Pass),
        nightly_entry(17, "mutant", Verdict::Violation),
    ];
    let mut record = shard(1, 1, &latest_campaign);
    record.runs[1].ended.as_mut().unwrap().exit = 3;
    let page = shown(&[earlier_campaigns(), latest_campaign.to_vec()].concat(), &[night([record])]);
    assert_eq!(page.headline, "The control mutant did not find the expected violation");
    assert_eq!(page.class, "undecided");
}

#[test]
fn an_incomplete_campaign_is_not_a_pass() {
    let latest_campaign = [
        nightly_entry(17, "kills", Verdict::Pass),
        nightly_entry(17, "mutant", Verdict::Violation),
    ];
    let whole = shown(&latest_campaign, &[night([shard(1, 1, &latest_campaign)])]);
    assert_eq!((&*whole.class, &*whole.headline), ("pass", "The scenario passed"));
    let page = shown(&latest_campaign, &[night([shard(1, 2, &latest_campaign)])]);
    assert_eq!(page.class, "undecided");
    assert!(page.headline.starts_with("Shard 2/2 is missing"));
    let mut killed = shard(1, 1, &latest_campaign);
    killed.ended_at = None;
    killed.runs[0].ended = None;
    let page = shown(&latest_campaign[1..], &[night([killed])]);
    assert!(page.headline.starts_with("Shard 1/1 has not ended: 1 of 2 runs"));
    assert!(page.html.contains(">…</span>"));
    assert!(page.size.contains("0 of 1 run"), "{}", page.size);
}

#[test]
fn a_known_failure_is_named_as_one_until_it_expires() {
    let latest_campaign =
        ["kills", "mutant", "pauses"].map(|name| nightly_entry(17, name, Verdict::Violation));
    let mut latest_campaign = latest_campaign.to_vec();
    latest_campaign[2] = nightly_entry(17, "pauses", Verdict::Pass);
    let with = |expires: &str, link: &str| {
        let mut record = shard(1, 1, &latest_campaign);
        record.runs[0].ended.as_mut().unwrap().exit = 3;
        record.known = vec![KnownFailure {
            signature: STALE.into(),
            owner: "ada".into(),
            link: link.into(),
            expires: expires.into(),
        }];
        shown(&[earlier_campaigns(), latest_campaign.to_vec()].concat(), &[night([record])])
    };
    let page = with("2026-12-17", "https://tracker/7");
    assert_eq!(page.headline, "kills has a known failure");
    assert_eq!(page.class, "undecided", "never a pass");
    assert!(page.section("nights").contains("✕ KNOWN"));
    let known = "<a href=\"https://tracker/7\">known failure, owner ada, expires 2026-12-17";
    assert_eq!(page.html.matches(known).count(), 1);
    let page = with("2026-12-16", "javascript:alert(1)");
    assert_eq!(page.class, "violation");
    assert!(page.html.contains("known failure, owner ada, expired 2026-12-16"));
    assert!(!page.html.contains("javascript:"));
}

#[test]
fn replays_add_a_rate_and_only_a_failure_of_their_own() {
    let mut runs = earlier_campaigns();
    runs.push(nightly_entry(17, "kills", Verdict::Violation));
    runs.last_mut().unwrap().line.replays = Some(Rate { hits: 8, runs: 10 });
    let failed = runs.last().unwrap().line.id.clone();
    for number in 0..8 {
        let mut replay = run(&format!("replay-{number}"), Verdict::Violation, None);
        replay.line.part = Some(Part::Replay { run: failed.clone() });
        runs.push(replay);
    }
    let page = shown(&runs, &[]);
    for expected in ["✕ 1 new", "1 run of kills", "failed again in 8 of 10 (95 % CI 49–94 %)"] {
        assert!(page.html.contains(expected), "{expected}");
    }
    assert_eq!(page.section("failures"), "");
    assert_eq!(page.section("runs"), "");
    assert!(page.html.contains("Not in grids and trends: 8 replays."));
    runs.last_mut().unwrap().line.figures.signature = Some("final-state/lost-write".into());
    assert!(shown(&runs, &[]).section("failures").contains("Only replays"));
}

#[test]
fn runs_beyond_the_limit_are_counted() {
    let runs: Vec<Entry> =
        (0..1000).map(|number| run(&format!("{number:04}"), Verdict::Pass, None)).collect();
    let page = shown(&runs, &[]);
    assert!(page.section("runs").contains("600 more not shown"));
    assert_eq!(page.html.matches("<span class=\"mark good\">✓ PASS").count(), 400);
    assert_eq!(page.html.matches("class=\"cell pass\"").count(), 42);
}

#[test]
fn an_interrupted_attempt_that_was_repeated_is_not_listed() {
    let whole = nightly_entry(19, "kills", Verdict::Violation);
    let record = shard(1, 1, std::slice::from_ref(&whole));
    let campaigns =
        [Campaign::from_shards("2026-12-19", [(record.shard, Ok(record))].into()).unwrap()];
    let left = |verdict, seed| {
        let mut remnant = nightly_entry(19, "kills", verdict);
        remnant.line.id += "-begun";
        remnant.line.seed = Some(seed);
        let entries = [remnant, whole.clone()];
        calendar::columns_of_campaigns(&entries, &campaigns)[0].runs.len()
    };
    assert_eq!(left(Verdict::Undecided, 0), 1);
    assert_eq!(left(Verdict::Pass, 1), 1, "only the record has results");
    assert_eq!(left(Verdict::Violation, 0), 2, "a violation always counts");
}

#[test]
fn a_violation_that_a_later_check_finds_is_not_hidden_by_the_record() {
    let mut runs = [nightly_entry(17, "kills", Verdict::Pass)];
    let campaigns = [night([shard(1, 1, &runs)])];
    runs[0] = nightly_entry(17, "kills", Verdict::Violation);
    assert_eq!(shown(&runs, &campaigns).class, "violation");
}
