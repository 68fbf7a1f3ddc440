//! The peaks of each run's vital signs, for trends. They are a field of its line in `index.jsonl` that [`RunLine`] cannot have,
//! because that type is released.

use std::collections::BTreeMap;
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::{RUN_LINES, RUN_LINES_NAME, RunLine, Stream, VITALS};
use crate::recording::vitals::Sign;

/// The most that any node has held.
pub type Peaks = BTreeMap<Sign, u64>;

#[derive(Serialize, Deserialize)]
struct Line<T> {
    #[serde(flatten)]
    line: T,
    #[serde(default, skip_serializing_if = "Peaks::is_empty")]
    peaks: Peaks,
}

#[derive(Deserialize)]
struct Id {
    id: String,
}

/// The peaks of many runs, by their IDs.
#[derive(Debug, Default)]
pub struct RunPeaks(pub BTreeMap<String, Peaks>);

impl RunPeaks {
    /// Adds those in the index of a runs directory. [`RunLine::read_all`] reports unreadable lines.
    pub fn add_index(&mut self, runs_dir: &Path) {
        RUN_LINES.each_line(runs_dir, &mut Vec::new(), |text| {
            let line =
                serde_json::from_slice::<Line<Id>>(text).ok().filter(|it| !it.peaks.is_empty());
            self.0.extend(line.map(|it| (it.line.id, it.peaks)));
            true
        });
    }

    /// Adds those of a run folder.
    pub fn add_run(&mut self, id: &str, folder: &Path) {
        let series = VITALS.read_leniently(folder, &mut Vec::new());
        let peak = |sign: Sign| Some((sign, series.iter().filter_map(|it| sign.of(it)).max()?));
        self.0.insert(
            id.into(),
            Sign::ALL.into_iter().filter(|it| !it.is_counter()).filter_map(peak).collect(),
        );
    }

    /// Writes an index of these runs.
    pub fn write_index<'a>(
        &self,
        runs_dir: &Path,
        lines: impl IntoIterator<Item = &'a RunLine>,
    ) -> std::io::Result<()> {
        let line = |it: &RunLine| Line {
            line: it.clone(),
            peaks: self.0.get(&it.id).cloned().unwrap_or_default(),
        };
        Stream::named(RUN_LINES_NAME).write(runs_dir, &Vec::from_iter(lines.into_iter().map(line)))
    }
}
