//! The former names of methods. The former paths of these types are in `whitewater-checker`.

use crate::analysis::{Analysis, CheckResult};
use crate::options::{Progress, ProgressSink};

impl Analysis {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `from_checks`")]
    pub fn of(checks: Vec<CheckResult>) -> Analysis {
        Self::from_checks(checks)
    }
}

impl ProgressSink {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `report`")]
    pub fn tell(&self, progress: Progress) {
        self.report(progress)
    }
}
