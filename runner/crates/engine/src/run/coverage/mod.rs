//! Writes `coverage.json`. The cells of the grid follow from the run's records alone, so a fault counts wherever it has
//! landed, whatever its sequence aimed at.

mod hits;
mod recoveries;
mod signs;
#[cfg(test)]
mod tests;

use whitewater_checker::internal::FaultCoverage;
use whitewater_checker::store::statistics::Recording;
use whitewater_schedule::nemesis::grid::Cell;
use whitewater_schedule::plan::Plan;
use whitewater_schedule::workload::Load;

use super::progress::Progress;
use super::setup::RunContext;
use crate::store::RunFolder;
use signs::Records;

/// Stores what only the running engine knows: the sequences and the durability steps.
pub(super) fn save(plan: &Plan, context: &RunContext) -> anyhow::Result<()> {
    let mut coverage = FaultCoverage {
        sequences: plan.covered.sequences.keys().map(|name| (name.clone(), 0)).collect(),
        steps: context.cluster.file_calls.coverage(),
        ..FaultCoverage::default()
    };
    for (name, is_complete) in context.backend.concluded().drain(..) {
        *coverage.aimed.entry(name.clone()).or_default() += 1;
        *coverage.sequences.entry(name).or_default() += u64::from(is_complete);
    }
    if coverage.is_empty() {
        Ok(())
    } else {
        context.folder.write_json(FaultCoverage::FILE, &coverage)
    }
}

/// Adds the grid. A failure here must not cost the verdict.
pub(super) fn complete(
    plan: &Plan,
    folder: &RunFolder,
    recording: &Recording,
    progress: &Progress,
) {
    match add_grid(plan, folder, recording) {
        Ok(coverage) if coverage.is_empty() => {}
        Ok(coverage) => progress.detail(&format!("covered {}", coverage.summary())),
        Err(error) => progress.info(&format!("the coverage could not be completed: {error:#}")),
    }
}

fn add_grid(
    plan: &Plan,
    folder: &RunFolder,
    recording: &Recording,
) -> anyhow::Result<FaultCoverage> {
    let mut coverage = FaultCoverage::read(&folder.join(FaultCoverage::FILE))?.unwrap_or_default();
    let cells = Cell::all(|family| {
        plan.nodes >= 3 && plan.families.iter().chain(&plan.extras).any(|it| it == family.name)
    });
    if cells.is_empty() {
        return Ok(coverage);
    }
    let names = Vec::from_iter(cells.iter().map(Cell::to_string));
    for name in &names {
        let [recovery, prolongation, ..] = Vec::from_iter(name.split(", "))[..] else { continue };
        *coverage
            .grid
            .entry(recovery.into())
            .or_default()
            .entry(prolongation.into())
            .or_default() += 1;
    }
    coverage.hits = hits::all(&Records::read(plan, &folder.path, recording));
    coverage.hits.retain(|it| names.contains(&it.cell));
    coverage.hits.iter().for_each(|it| *coverage.cells.entry(it.cell.clone()).or_default() += 1);
    if plan.faults.iter().all(|it| it.load != Some(Load::Flood)) {
        let snapshots = coverage.hits.iter().filter(|it| it.cell.starts_with("snapshot,"));
        coverage.cheap_snapshots = snapshots.count() as u64;
    }
    if !coverage.is_empty() {
        folder.write_json(FaultCoverage::FILE, &coverage)?;
    }
    Ok(coverage)
}
