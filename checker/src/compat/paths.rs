//! The former modules and items of the crate root, each with the former names of its own items.

#[doc(hidden)]
#[deprecated(note = "moved to `whitewater_history::analysis`")]
pub mod analysis {
    pub use whitewater_history::analysis::*;
}

#[doc(hidden)]
#[deprecated(note = "moved to `whitewater_checker::run::certainty`")]
pub mod certainty {
    pub use crate::run::certainty::*;
}

#[cfg(feature = "campaigns")]
#[doc(hidden)]
#[deprecated(note = "moved to `whitewater_checker::store::comparison`")]
pub mod comparison {
    pub use crate::store::comparison::*;

    use crate::store::run_folder::comparison::{ComparisonRecord, Conclusion};

    #[doc(hidden)]
    #[deprecated(note = "renamed to `evaluate`")]
    pub fn judge(record: &ComparisonRecord) -> Conclusion {
        evaluate(record)
    }
}

#[doc(hidden)]
#[deprecated(note = "moved to `whitewater_checker::run::conformance`")]
pub mod conformance {
    pub use crate::run::conformance::*;
}

#[doc(hidden)]
#[deprecated(note = "moved to `whitewater_history::custom` and `whitewater_checker::run::custom`")]
pub mod custom {
    pub use whitewater_history::custom::*;

    pub use crate::run::custom::*;
}

#[doc(hidden)]
#[deprecated(note = "moved to `whitewater_history::event`")]
pub mod event {
    pub use whitewater_history::event::*;

    #[doc(hidden)]
    #[deprecated(note = "renamed to `ObservedValue`")]
    pub type Seen = ObservedValue;
}

#[doc(hidden)]
#[deprecated(note = "moved to `whitewater_checker::recording::fact`")]
pub mod fact {
    pub use crate::recording::fact::*;

    #[doc(hidden)]
    #[deprecated(note = "renamed to `StallSymptom`")]
    pub use crate::recording::fact::StallSymptom as Sign;
}

#[doc(hidden)]
#[deprecated(note = "moved to `whitewater_checker::recording::fault`")]
pub mod fault {
    pub use crate::recording::fault::*;

    #[doc(hidden)]
    #[deprecated(note = "renamed to `LEGACY_FAMILIES`")]
    pub const FAMILIES_BEFORE: [(&str, Scope); 6] = LEGACY_FAMILIES;
}

#[doc(hidden)]
#[deprecated(note = "moved to `whitewater_history::generate`")]
pub mod generate {
    pub use whitewater_history::generate::*;
}

#[doc(hidden)]
#[deprecated(note = "moved to `whitewater_history::history`")]
pub mod history {
    pub use whitewater_history::history::*;

    use std::path::{Path, PathBuf};

    /// Like the function that it hides, but returns `None` for a run folder.
    pub fn in_store(folder: &Path) -> Option<PathBuf> {
        let is_run = crate::store::run_folder::is_run(folder);
        whitewater_history::history::in_store(folder).filter(|_| !is_run)
    }
}

#[doc(hidden)]
#[deprecated(note = "moved to `whitewater_history::linear`")]
pub mod linear {
    pub use whitewater_history::linear::*;

    #[doc(hidden)]
    #[deprecated(note = "renamed to `CallsResult`")]
    pub type Judgement = CallsResult;
}

#[doc(hidden)]
#[deprecated(note = "moved to `whitewater_history::linear`")]
pub mod model {
    pub use whitewater_history::linear::Model;
}

#[doc(hidden)]
#[deprecated(note = "moved to `whitewater_history::object`")]
pub mod object {
    pub use whitewater_history::object::*;
}

#[doc(hidden)]
#[deprecated(note = "moved to `whitewater_checker::store::objectives`")]
pub mod objectives {
    pub use crate::store::objectives::*;

    #[doc(hidden)]
    #[deprecated(note = "renamed to `MeasuredObjective`")]
    pub type Seen = MeasuredObjective;
}

#[doc(hidden)]
#[deprecated(note = "moved to `whitewater_checker::recording::observation`")]
pub mod observation {
    pub use crate::recording::observation::*;
}

#[doc(hidden)]
#[deprecated(note = "moved to `whitewater_history::options`")]
pub mod options {
    pub use whitewater_history::options::*;
}

#[doc(hidden)]
#[deprecated(note = "moved to `whitewater_checker::recording::bounds`")]
pub mod promises {
    pub use crate::recording::bounds::*;

    #[doc(hidden)]
    #[deprecated(note = "renamed to `LivenessBounds`")]
    pub type Promises = LivenessBounds;
    #[doc(hidden)]
    #[deprecated(note = "renamed to `VIOLATION_CHANCE`")]
    pub const BAD_LUCK: f64 = VIOLATION_CHANCE;
    #[doc(hidden)]
    #[deprecated(note = "renamed to `UNDECIDED_CHANCE`")]
    pub const RARE: f64 = UNDECIDED_CHANCE;
}

#[doc(hidden)]
#[deprecated(note = "moved to `whitewater_checker::recording::raft_event`")]
pub mod raft_event {
    pub use crate::recording::raft_event::*;
}

#[doc(hidden)]
#[deprecated(note = "moved to `whitewater_checker::run::ranking`")]
pub mod ranking {
    pub use crate::run::ranking::*;

    use whitewater_history::analysis::Analysis;

    #[doc(hidden)]
    #[deprecated(note = "renamed to `CheckLevel`")]
    pub use crate::run::ranking::CheckLevel as Standing;

    #[doc(hidden)]
    #[deprecated(note = "renamed to `in_display_order`")]
    pub fn told(analysis: &Analysis) -> Vec<Found<'_>> {
        in_display_order(analysis)
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `check_level`")]
    pub fn standing(check: &str) -> CheckLevel {
        check_level(check)
    }
}

#[doc(hidden)]
#[deprecated(note = "moved to `whitewater_checker::store::rate`")]
pub mod rate {
    pub use crate::store::rate::*;
}

#[doc(hidden)]
#[deprecated(note = "moved to `whitewater_checker::store::run_folder`")]
pub mod run_folder {
    pub use crate::store::run_folder::*;

    #[doc(hidden)]
    #[deprecated(note = "renamed to `BACKGROUND_FAULTS`")]
    pub const WEATHER: &str = BACKGROUND_FAULTS;
    #[doc(hidden)]
    #[deprecated(note = "renamed to `CheckedBy`")]
    pub type Judged = CheckedBy;

    #[doc(hidden)]
    #[deprecated(note = "moved to `whitewater_checker::store::run_folder::comparison`")]
    pub mod comparison {
        pub use crate::store::run_folder::comparison::*;

        #[doc(hidden)]
        #[deprecated(note = "renamed to `MeasureResult`")]
        pub use crate::store::run_folder::comparison::MeasureResult as Word;
        #[doc(hidden)]
        #[deprecated(note = "renamed to `Conclusion`")]
        pub type Judgement = Conclusion;
    }

    #[doc(hidden)]
    #[deprecated(note = "moved to `whitewater_checker::store::run_folder::night`")]
    pub mod night {
        pub use crate::store::run_folder::night::*;

        #[doc(hidden)]
        #[deprecated(note = "renamed to `Campaign`")]
        pub type Night = Campaign;
        #[doc(hidden)]
        #[deprecated(note = "renamed to `ShardRecord`")]
        pub type NightRecord = ShardRecord;
        #[doc(hidden)]
        #[deprecated(note = "renamed to `CampaignRun`")]
        pub type NightRun = CampaignRun;
        #[doc(hidden)]
        #[deprecated(note = "renamed to `CampaignRunResult`")]
        pub type NightRunEnd = CampaignRunResult;
        #[doc(hidden)]
        #[deprecated(note = "renamed to `KnownFailure`")]
        pub type Known = KnownFailure;
        #[doc(hidden)]
        #[deprecated(note = "renamed to `Investigation`")]
        pub type Examined = Investigation;
    }
}

#[doc(hidden)]
#[deprecated(note = "moved to `whitewater_checker::recording::starvation`")]
pub mod starvation {
    pub use crate::recording::starvation::*;
}

#[doc(hidden)]
#[deprecated(note = "moved to `whitewater_checker::store::statistics`")]
pub mod statistics {
    pub use crate::store::statistics::*;

    #[doc(hidden)]
    #[deprecated(note = "renamed to `StateCoverage`")]
    pub type Situations = StateCoverage;
}

#[doc(hidden)]
#[deprecated(note = "moved to `whitewater_checker::run::strength`")]
pub mod strength {
    pub use crate::run::strength::*;
}

#[doc(hidden)]
#[deprecated(note = "moved to `whitewater_checker::recording::target`")]
pub mod target {
    pub use crate::recording::target::*;

    #[doc(hidden)]
    #[deprecated(note = "renamed to `Guarantees`")]
    pub type Promised = Guarantees;
}

#[doc(hidden)]
#[deprecated(note = "moved to `whitewater_history::txn`")]
pub mod txn {
    pub use whitewater_history::txn::*;
}

#[doc(hidden)]
#[deprecated(note = "moved to `whitewater_history`")]
pub mod verdict {
    pub use whitewater_history::Verdict;
}

#[doc(hidden)]
#[deprecated(note = "moved to `whitewater_history`")]
pub mod version {
    pub use whitewater_history::Newer;
}

#[doc(hidden)]
#[deprecated(note = "it is meant for Whitewater's own crates")]
pub use crate::internal::{MILLISECOND, grouped, text_of};
#[doc(hidden)]
#[deprecated(note = "moved to `whitewater_checker::recording::bounds`")]
pub use crate::recording::bounds::LivenessBounds;
#[doc(hidden)]
#[deprecated(note = "moved to `whitewater_history::analysis`")]
pub use whitewater_history::analysis::KeyReport;
#[doc(hidden)]
#[deprecated(note = "moved to `whitewater_history`")]
pub use whitewater_history::{
    HistoryReport, check_history, check_reader, check_source, check_source_at,
};

#[doc(hidden)]
#[deprecated(note = "renamed to `LivenessBounds`")]
pub type Promises = LivenessBounds;
