//! Checks a run while it is in progress, so that it can end at its first violation.
//!
//! The check reads the run folder, and [`Certainty`] decides what a partial history proves. The
//! final verdict still comes from the complete history.

use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use whitewater_checker::run::certainty::{Certainty, Look};
use whitewater_checker::{Options, check_run};

use super::options::ANY;

/// The minimum time between two checks, which lets the nodes' traces catch up with each other.
const PAUSE_LEAST: Duration = Duration::from_secs(1);
/// The pause after a check, as a multiple of its duration, so that most CPU time goes to the
/// cluster.
const PAUSE_TIMES: u32 = 9;
/// An interim check has a smaller budget than the final one, which decides anything left open.
const SEARCH: Duration = Duration::from_secs(2);
const MEMORY_BYTES: u64 = 512 << 20;

/// Checks the run folder repeatedly until a violation with the signature `enough` (or [`ANY`]) is
/// certain, and stores its signature. Stops if a check panics.
pub(super) async fn check_continuously(
    folder: PathBuf,
    enough: String,
    mut certainty: Certainty,
    certain: Arc<OnceLock<String>>,
) {
    let mut pause = PAUSE_LEAST;
    loop {
        tokio::time::sleep(pause).await;
        let begun = Instant::now();
        let options = Options {
            budget: SEARCH,
            memory_bytes: MEMORY_BYTES,
            threads: 1,
            ..Options::default()
        };
        let path = folder.clone();
        let checked = tokio::task::spawn_blocking(move || check_run(&path, &options)).await;
        let Ok(checked) = checked else { return };
        // A file that is just being created may be unreadable; the next check will read it.
        let look = checked.map_or(Look::Nothing, |analysis| certainty.look(&analysis));
        pause = pause_after(&look, begun.elapsed());
        // Stop only for a violation that the rest of the history cannot explain away, and only for
        // the one that the user is looking for.
        if let Look::Certain(signature) = look
            && (enough == ANY || enough == signature)
        {
            return drop(certain.set(signature));
        }
    }
}

/// The pause after a check that lasted `took`.
fn pause_after(look: &Look, took: Duration) -> Duration {
    match look {
        // A violation is likely, so confirm it soon.
        Look::Perhaps => PAUSE_LEAST,
        Look::Nothing | Look::Certain(_) => PAUSE_LEAST.max(took * PAUSE_TIMES),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interim_checks_use_a_tenth_of_the_time_until_a_violation_is_likely() {
        let second = Duration::from_secs(1);
        assert_eq!(pause_after(&Look::Nothing, Duration::from_millis(20)), second);
        assert_eq!(pause_after(&Look::Nothing, second), 9 * second);
        assert_eq!(pause_after(&Look::Perhaps, second), second);
    }
}
