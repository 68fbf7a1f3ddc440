//! Says in which part of the fault phase the cluster had to make progress, and why not in the rest.

use whitewater_checker::internal::RequiredProgress;
use whitewater_checker::internal::timeline::{Exemption, Reason};

use crate::format::words::duration;

/// For example `progress was required in 78% of the fault phase (not for 9.1 s: no healthy majority)`.
pub(crate) fn summary(progress: &RequiredProgress) -> String {
    let part =
        |(reason, length_ns): (Reason, u64)| format!("{}: {}", duration(length_ns), reason.words());
    match Vec::from_iter(progress.reasons().into_iter().map(part)).join("; ") {
        reasons if reasons.is_empty() => progress.words(),
        reasons => format!("{} (not for {reasons})", progress.words()),
    }
}

/// For example `no healthy majority (n1, n3)`.
pub(crate) fn reason(exemption: &Exemption) -> String {
    let excuse = exemption.excuse;
    let nodes = (!excuse.nodes.is_empty()).then(|| excuse.nodes.to_string());
    let causes =
        Vec::from_iter(nodes.into_iter().chain(excuse.fault.map(|id| format!("fault {id}"))));
    match causes.is_empty() {
        true => excuse.reason.words().to_owned(),
        false => format!("{} ({})", excuse.reason.words(), causes.join("; ")),
    }
}
