//! The format of `checked.json`: results of a run's checks for which the released `run.json` has no
//! fields.

use std::collections::BTreeMap;
use std::path::Path;

use serde::{Deserialize, Serialize};
use whitewater_history::internal::Occurrences;
use whitewater_history::internal::SharedSort;

use super::read_optional;
use crate::recording::spans::Span;
use crate::timeline::Exemption;
use crate::timeline::state::Reason;

/// What a run's checks examined and found, beyond their listed findings.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Checked {
    /// When progress was required. `None` if `liveness` was not exercised.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub progress: Option<RequiredProgress>,
    /// For each violated check, where and when all of its violations occurred.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub occurrences: BTreeMap<String, Occurrences>,
}

impl Checked {
    /// The name of the file.
    pub const FILE: &str = "checked.json";

    /// Reads the file. No verdict depends on it, so reports do without one that is unreadable.
    pub fn read(folder: &Path) -> Checked {
        let stored = read_optional(&folder.join(Self::FILE), "expected the results of checks");
        stored.ok().flatten().unwrap_or_default()
    }
}

/// The part of the fault phase in which the cluster had to make progress.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RequiredProgress {
    /// The start of the fault phase.
    pub from_ns: u64,
    /// Its end.
    pub to_ns: u64,
    /// The share of it in which progress was required, from 0 to 1.
    pub share: f64,
    /// The rest of it, in order.
    pub exemptions: Vec<Exemption>,
}

impl RequiredProgress {
    /// `None` if the phase has no length.
    pub(crate) fn new(
        (from_ns, to_ns): Span,
        exemptions: Vec<Exemption>,
    ) -> Option<RequiredProgress> {
        let exempt_ns: u64 = exemptions.iter().map(|it| it.to_ns - it.from_ns).sum();
        let whole_ns = to_ns.checked_sub(from_ns).filter(|it| *it > 0)?;
        // Rounded down, so that 1 means all of it.
        let share = (u128::from(whole_ns - exempt_ns) * 10_000 / u128::from(whole_ns)) as f64 / 1e4;
        Some(RequiredProgress { from_ns, to_ns, share, exemptions })
    }

    /// For example `progress was required in 78% of the fault phase`.
    pub fn words(&self) -> String {
        format!(
            "progress was required in {}% of the fault phase",
            (self.share * 1e4).round() as u64 / 100
        )
    }

    /// The time that each reason has exempted, longest first.
    pub fn reasons(&self) -> Vec<(Reason, u64)> {
        let mut sums = BTreeMap::<Reason, u64>::new();
        for it in &self.exemptions {
            *sums.entry(it.excuse.reason).or_default() += it.to_ns - it.from_ns;
        }
        let mut sums = Vec::from_iter(sums);
        sums.order_by_key(|(_, length_ns)| std::cmp::Reverse(*length_ns));
        sums
    }
}
