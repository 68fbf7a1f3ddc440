//! Examines a new failure of a campaign, so that it arrives small and can be repeated.

use std::path::Path;
use std::time::Instant;

use whitewater_checker::internal::EXECUTION;
use whitewater_checker::store::run_folder::night::Investigation;
use whitewater_checker::store::run_folder::{REPORT, Shrunk, replays};

use super::plan::Examination;
use crate::campaign::child_run::FollowUp;
use crate::campaign::executor::Executor;
use crate::campaign::{replay, shrink};
use crate::console::exit::Exit;

/// Returns an exit status if a signal arrived.
pub(super) fn examine(
    executor: &mut Executor,
    folder: &Path,
    signature: &str,
    budget: Examination,
) -> Result<Investigation, Exit> {
    let began = Instant::now();
    let mut shrink = |time, deterministic| {
        let result = shrink::in_campaign(executor, folder, signature, time, deterministic);
        let result = FollowUp::from_result(result, "shrink");
        result.interrupted().map_or(Ok(result), Err)
    };
    let mut all = Vec::new();
    if folder.join(EXECUTION).exists() {
        // An exact run has no rate to measure.
        all.push(shrink(budget.shrink, false)?);
    } else {
        // Deterministic runs are faster and give an exact replay, but some servers and some bugs need real time.
        let mut exact = shrink(budget.shrink / 2, true)?;
        let is_exact = exact.exit == Exit::Pass;
        exact.missing = exact
            .missing
            .map(|why| format!("no exact replay, because deterministic runs gave this: {why}"));
        all.extend([exact, shrink(budget.shrink.saturating_sub(began.elapsed()), is_exact)?]);
        if !is_exact && budget.replays > 0 {
            let replayed = FollowUp::from_result(
                replay::after_run(executor, folder, budget.replays),
                "replay",
            );
            all.push(replayed.interrupted().map_or(Ok(replayed), Err)?);
        }
    }
    let mut others: Vec<_> = all.iter().flat_map(|it| &it.others).collect();
    others.sort();
    others.dedup_by_key(|it| it.0);
    let other = |(signature, run): (_, &std::path::PathBuf)| {
        format!("{signature}: {}", run.join(REPORT).display())
    };
    Ok(Investigation {
        replays: replays(folder),
        shrunk: Shrunk::read(folder),
        others: others.into_iter().map(other).collect(),
        missing: all.into_iter().filter_map(|it| it.missing).collect(),
        took_ms: began.elapsed().as_millis() as u64,
    })
}
