//! Benchmarks of the bundled server and etcd, using the same machine and load generator.
//!
//! - [`server`] measures throughput, latency, CPU and memory under a closed-loop load.
//! - [`failover`] measures the outage after a leader is killed, and the time to restart a node.
//! - [`soak`] tracks memory, disk usage and speed under a steady load, and checks them against
//!   objectives.
//!
//! Each starts fresh clusters of real processes, with fsync enabled and without proxies. They
//! record no history and do not check linearizability. [`table`] formats the results, and
//! docs/benchmarks.md explains how to read them.

pub mod failover;
pub mod server;
pub mod soak;

mod cluster;
mod counters;
mod direct;
mod load;
mod machine;
mod statistics;
pub mod table;

use std::fmt;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

use clap::builder::RangedU64ValueParser;
use serde::{Serialize, Serializer};

/// A server to measure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Contender {
    /// The bundled server.
    Bundled,
    /// etcd, found on PATH.
    Etcd,
}

impl fmt::Display for Contender {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.pad(match self {
            Contender::Bundled => "bundled",
            Contender::Etcd => "etcd",
        })
    }
}

/// The cluster settings that all benchmarks share.
#[derive(Clone, Debug)]
pub struct Clusters {
    /// The servers to measure, in the order of the first round.
    pub contenders: Vec<Contender>,
    /// The number of nodes.
    pub nodes: usize,
    /// Another build of the bundled server.
    pub server: Option<PathBuf>,
    /// The folder for temporary data folders.
    pub folder: PathBuf,
}

/// How long a fresh cluster may take to elect a leader. This is ten times the slowest etcd startup
/// that we have seen.
const READY_DEADLINE: Duration = Duration::from_secs(45);

/// All nodes share one machine, so more would only measure its scheduler.
const NODES_MAX: u64 = 9;
/// Each client needs two sockets, and the usual limit is 1,024 open files.
const CLIENTS_MAX: u64 = 400;

fn count(range: RangeInclusive<u64>) -> RangedU64ValueParser<usize> {
    RangedU64ValueParser::new().range(range)
}

/// An invalid duration on the command line.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum TimeError {
    #[error("write a number and its unit, for example 10s or 500ms")]
    Malformed,
    #[error("it must be between 100ms and 1h")]
    OutOfRange,
}

/// Parses a duration such as `10s`, `1m 30s` or `500ms`.
fn time(text: &str) -> Result<Duration, TimeError> {
    let time = text.parse::<jiff::SignedDuration>().ok().filter(|time| !time.is_negative());
    let time = time.ok_or(TimeError::Malformed)?.unsigned_abs();
    let is_usual = (Duration::from_millis(100)..=Duration::from_hours(1)).contains(&time);
    is_usual.then_some(time).ok_or(TimeError::OutOfRange)
}

fn as_seconds<S: Serializer>(time: &Duration, to: S) -> Result<S::Ok, S::Error> {
    to.serialize_f64(time.as_secs_f64())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_have_a_unit_and_a_range() {
        assert_eq!(time("10s"), Ok(Duration::from_secs(10)));
        assert_eq!(time("500ms"), Ok(Duration::from_millis(500)));
        assert!(time("10").unwrap_err().to_string().contains("unit"));
        assert!(time("0s").unwrap_err().to_string().contains("between"));
        assert!(time("-3s").unwrap_err().to_string().contains("unit"));
        assert!(time("2h").unwrap_err().to_string().contains("between"));
    }
}
