//! A line of `faults.jsonl`. [`FaultRecord`] is released and cannot grow, so newer fields are here.

use std::ops::Deref;

use serde::{Deserialize, Serialize};

use super::crash_point::CrashPoint;
use super::fault::{FaultRecord, FaultStatus};
use super::legacy;
use super::skip::SkipCause;

/// Everything that a run records about one fault.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct StoredFault {
    /// The fields of all releases.
    #[serde(flatten)]
    pub record: FaultRecord,
    /// Why the fault was skipped. Older runs have only the text, so prefer [`Self::skip_cause`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub skip: Option<SkipCause>,
    /// For a fault that tests failover: whether an unaffected node acknowledged a write before the
    /// wait for it ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed_over: Option<bool>,
    /// The id of the planned fault that this one repeats.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repeats: Option<u32>,
    /// Whether the wait for its trigger or for a write ended without one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub timed_out: bool,
    /// Whether a run can pass although it has skipped this fault.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub optional: bool,
    /// In a run of an older release: whether none of its nodes could send to any other node.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub silenced: bool,
    /// The durability step at which its node was halted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub step: Option<CrashPoint>,
    /// The successor that a transfer names, or the member that a change is about.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subject: Option<String>,
    /// For a membership change: when the runner began to add its member again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rejoins_at_ns: Option<u64>,
}

impl StoredFault {
    /// The id of this fault's entry in the plan.
    pub fn planned_id(&self) -> u32 {
        self.repeats.unwrap_or(self.id)
    }

    /// Whether any try of the same planned fault was injected.
    pub fn was_injected_in(&self, all: &[StoredFault]) -> bool {
        all.iter().any(|it| it.planned_id() == self.planned_id() && it.was_injected())
    }

    /// Why the fault was skipped. `None` if it was or may have been injected.
    pub fn skip_cause(&self) -> Option<SkipCause> {
        let FaultStatus::Skipped { reason } = &self.status else { return None };
        Some(self.skip.clone().unwrap_or_else(|| legacy::skip_cause(reason)))
    }

    /// Whether this is an optional fault for which the run had no time left.
    pub fn is_out_of_time(&self) -> bool {
        self.skip_cause() == Some(SkipCause::OutOfTime)
    }
}

impl From<FaultRecord> for StoredFault {
    fn from(record: FaultRecord) -> Self {
        Self { record, ..Self::default() }
    }
}

impl Deref for StoredFault {
    type Target = FaultRecord;

    fn deref(&self) -> &FaultRecord {
        &self.record
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::recording::fault::OUT_OF_TIME;

    #[test]
    fn the_reason_is_read_only_if_the_line_has_no_cause() {
        let cause = |reason: &str, field: &str| {
            let line = format!(
                r#"{{"id":1,"kind":"kill","name":"","target":"","nodes":[],"detail":"","planned_at_ns":0,
                    {field}"status":"skipped","reason":"{reason}","effects":[],"effective":false}}"#
            );
            serde_json::from_str::<FaultRecord>(&line).expect("the released type reads the line");
            serde_json::from_str::<StoredFault>(&line).unwrap().skip_cause().unwrap()
        };
        assert_eq!(cause("too late", r#""skip":{"cause":"out-of-time"},"#), SkipCause::OutOfTime);
        assert_eq!(cause(OUT_OF_TIME, r#""skip":{"cause":"no-leader"},"#), SkipCause::NoLeader);
        assert_eq!(cause(OUT_OF_TIME, r#""skip":{"cause":"newer","x":1},"#), SkipCause::Other);
        assert_eq!(cause(OUT_OF_TIME, ""), SkipCause::OutOfTime);
        let nodes = vec!["n2".to_owned()];
        assert_eq!(cause("n2 did not recover", ""), SkipCause::NotRecovered { nodes });
    }
}
