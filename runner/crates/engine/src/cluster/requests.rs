//! Remembers which of the requests that observe a node have never succeeded.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::{Mutex, MutexGuard, PoisonError};

use whitewater_checker::internal::{ProbeRequest, SourceProblem};

/// For each node and request, its usual error, or `None` once it has succeeded.
type Errors = BTreeMap<(u32, ProbeRequest), Option<UsualError>>;

/// The error that most attempts got, by Boyer and Moore's majority vote. The first and the last
/// errors usually only show that the node was starting or stopping.
#[derive(Debug, Default)]
struct UsualError {
    text: String,
    lead: u64,
}

#[derive(Debug, Default)]
pub struct RequestResults(Mutex<Errors>);

impl RequestResults {
    pub fn note<T>(&self, node: u32, request: ProbeRequest, result: &Result<T, impl Display>) {
        let result = result.as_ref().map_err(ToString::to_string);
        let mut errors = self.errors();
        let known = errors.entry((node, request)).or_insert(Some(UsualError::default()));
        match (known.as_mut(), result) {
            (Some(usual), Err(error)) if usual.text == error => usual.lead += 1,
            (Some(usual), Err(_)) if usual.lead > 0 => usual.lead -= 1,
            (Some(usual), Err(error)) => *usual = UsualError { text: error, lead: 1 },
            _ => *known = None,
        }
    }

    /// The requests that were sent and never succeeded, each with its node.
    pub(super) fn failures(&self) -> Vec<(u32, SourceProblem)> {
        let failure = |(&(node, request), error): (&(u32, ProbeRequest), &Option<UsualError>)| {
            Some((
                node,
                SourceProblem::FailedRequest { request, error: error.as_ref()?.text.clone() },
            ))
        };
        self.errors().iter().filter_map(failure).collect()
    }

    fn errors(&self) -> MutexGuard<'_, Errors> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_success_is_enough_and_otherwise_the_usual_error_is_kept() {
        let (results, request) = (RequestResults::default(), ProbeRequest::Status);
        for result in [Err("starting"), Ok(()), Err("stopping")] {
            results.note(1, request, &result);
        }
        for error in ["starting", "404", "404", "404", "stopping"] {
            results.note(2, request, &Err::<(), _>(error));
        }
        let error = "404".to_owned();
        assert_eq!(results.failures(), [(2, SourceProblem::FailedRequest { request, error })]);
    }
}
