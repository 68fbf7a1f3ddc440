//! The former names of methods.

use std::collections::BTreeMap;
use std::path::Path;

use whitewater_history::CheckError;
use whitewater_history::event::Event;

use crate::recording::bounds::{ElectionSettings, LivenessBounds};
use crate::recording::fact::Fact;
use crate::recording::starvation::Starvation;
use crate::run::certainty::Certainty;
use crate::store::objectives::{Objective, Outcomes};
use crate::store::run_folder::night::{Campaign, Shard, ShardRecord};
use crate::store::run_folder::{Figures, RunLine, RunRecord};
use crate::store::statistics::Statistics;

impl Campaign {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `from_shards`")]
    pub fn of(name: &str, files: BTreeMap<Shard, Result<ShardRecord, String>>) -> Option<Campaign> {
        Self::from_shards(name, files)
    }
}

impl Certainty {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `new`")]
    pub fn of_nodes_that(are_replaced: bool) -> Self {
        Self::new(are_replaced)
    }
}

impl Fact {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `from_event`")]
    pub fn of(event: &Event) -> Option<Fact> {
        Self::from_event(event)
    }
}

impl LivenessBounds {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `from_settings`")]
    pub fn of(settings: &ElectionSettings) -> LivenessBounds {
        Self::from_settings(settings)
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `with_recovery_allowance`")]
    pub fn allowing(self, settings: &ElectionSettings) -> LivenessBounds {
        self.with_recovery_allowance(settings)
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `with_expected_service`")]
    pub fn expecting(self, settings: &ElectionSettings) -> LivenessBounds {
        self.with_expected_service(settings)
    }
}

#[cfg(feature = "campaigns")]
impl crate::store::run_folder::comparison::Measured {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `from_statistics`")]
    pub fn of(statistics: &Statistics) -> Self {
        Self::from_statistics(statistics)
    }
}

impl Outcomes {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `evaluate`")]
    pub fn of(objectives: &[Objective], statistics: &Statistics) -> Outcomes {
        Self::evaluate(objectives, statistics)
    }
}

impl RunLine {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `from_record`")]
    pub fn of(
        record: &RunRecord,
        figures: Figures,
        words: impl FnOnce(&RunRecord) -> String,
    ) -> Self {
        Self::from_record(record, figures, words)
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `from_folder`")]
    pub fn of_folder(
        folder: &Path,
        words: impl FnOnce(&RunRecord) -> String,
        headline: impl FnOnce(&RunRecord) -> String,
    ) -> Result<Option<Self>, CheckError> {
        Self::from_folder(folder, words, headline)
    }
}

impl Starvation {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `from_events`")]
    pub fn of<'a>(events: impl IntoIterator<Item = &'a Event>) -> Starvation {
        Self::from_events(events)
    }
}
