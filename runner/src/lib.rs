//! Jepsen-style chaos tests for Raft servers, inside `cargo test`.
//!
//! A test starts a cluster of your real server, sends it operations through your own client library,
//! and injects kills, pauses and network partitions. It then checks the history for
//! linearizability, and writes an HTML report. It needs Linux, but no Docker, SSH or root, and no
//! other program. The server need not use Raft, and may be a single node.
//!
//! The crates are not on crates.io. Clone the repository into a folder named `whitewater` beside
//! your package, and add:
//!
//! ```toml
//! [target.'cfg(target_os = "linux")'.dev-dependencies]
//! whitewater = { path = "../whitewater/runner", default-features = false }
//! ```
//!
//! Start each file of chaos tests with `#![cfg(target_os = "linux")]`, so that your other tests still
//! build on macOS and Windows.
//!
//! The default feature `cli` builds the `whitewater` command, which a test does not need. The
//! feature `power` adds simulated power losses, and `etcd`, `postgres` and `tls` add those sections of
//! target files. A test that needs a missing feature fails with an error that names it.
//!
//! # Example
//!
//! This is `tests/chaos.rs` in a package whose binary `kv` is the server:
//!
//! ```no_run
//! use whitewater::{ChaosTest, Client, ClientError, KeyValue, Node, Server, Status};
//! # mod kv {
//! #     use std::io::Result;
//! #     pub struct Connection;
//! #     pub struct Status { pub is_leader: bool, pub term: u64 }
//! #     pub async fn connect(_: std::net::SocketAddr) -> Result<Connection> { Ok(Connection) }
//! #     impl Connection {
//! #         pub async fn get(&mut self, _: &str) -> Result<Option<String>> { Ok(None) }
//! #         pub async fn put(&mut self, _: &str, _: &str) -> Result<()> { Ok(()) }
//! #         pub async fn swap(&mut self, _: &str, _: &str, _: &str) -> Result<bool> { Ok(true) }
//! #         pub async fn status(&mut self) -> Result<Status> { Ok(Status { is_leader: true, term: 1 }) }
//! #     }
//! # }
//! # macro_rules! env { ($name:literal) => { "kv" } }
//!
//! struct Kv(kv::Connection);
//!
//! impl Client for Kv {
//!     async fn connect(node: &Node) -> Result<Self, ClientError> {
//!         Ok(Kv(kv::connect(node.address()).await?))
//!     }
//! }
//!
//! impl KeyValue for Kv {
//!     async fn read(&mut self, key: &str) -> Result<Option<String>, ClientError> {
//!         Ok(self.0.get(key).await?)
//!     }
//!     async fn write(&mut self, key: &str, value: &str) -> Result<(), ClientError> {
//!         Ok(self.0.put(key, value).await?)
//!     }
//!     async fn cas(&mut self, key: &str, old: &str, new: &str) -> Result<bool, ClientError> {
//!         Ok(self.0.swap(key, old, new).await?)
//!     }
//! }
//!
//! # /*
//! #[test]
//! # */
//! fn survives_faults() -> Result<(), whitewater::Error> {
//!     let server = Server::new(env!("CARGO_BIN_EXE_kv"))
//!         .ports(["client", "raft"])
//!         .args("--id {id} --data {dir} --listen {host}:{client} --peers={all.raft}");
//!     let test = ChaosTest::new(server).key_value::<Kv>().status(async |node: &Node| {
//!         let status = kv::connect(node.address()).await?.status().await?;
//!         Ok(Status::new(status.is_leader, status.term))
//!     });
//!     test.run()?.assert_passed();
//!     Ok(())
//! }
//! ```
//!
//! If the run finds a violation, the test fails with an explanation, the path of the report, and a
//! command that repeats the run.
//!
//! # Where to go next
//!
//! | To | See |
//! |---|---|
//! | Start your server | [`Server`] |
//! | Say whether a failed request took effect | [`ClientError`] |
//! | Test transactions for an isolation level | [`Transactions`] |
//! | Test your own operations against your own model | [`ChaosTest::model`], [`Operations`], [`Model`] |
//! | Write a regression test with exact steps | [`ChaosTest::scenario`], [`Cluster`] |
//! | Check Raft's own invariants | [`Server::preset`], [`Server::trace`], [`Status`] |
//! | Add a fault or a check | [`Fault`], [`ChaosTest::check`] |
//! | Transfer leadership and change members | [`ChaosTest::transfer_leadership`], [`ChaosTest::membership`] |
//! | Inspect the result | [`Outcome`] |
//!
//! # Environment variables
//!
//! These override the test's own settings.
//!
//! | Variable | Effect |
//! |---|---|
//! | `WHITEWATER_SEED` | Repeats a run's random choices. Real processes have their own timing, so a rare bug may need several tries. |
//! | `WHITEWATER_TIME` | The length of the fault phase, such as `10m` for a nightly job. |
//! | `WHITEWATER_RUNS_DIR` | The folder for run folders, instead of `target/whitewater`. |

mod api;

pub use api::{
    ChaosTest, Check, Client, ClientError, Cluster, Error, Fault, FaultHandle, Finding, Generator,
    InjectedFault, KeyValue, Leases, MembershipChange, Node, Operations, Outcome, Pending, Preset,
    Server, Status, Transactions, Watches,
};
#[doc(inline)]
pub use whitewater_checker::Verdict;
#[doc(inline)]
pub use whitewater_checker::recording::raft_event::Guarantee;
#[cfg(feature = "cli")]
#[doc(hidden)]
pub use whitewater_cli::main;
pub use whitewater_history::custom::{Call, CallOutcome, Model, Violation};
pub use whitewater_history::txn::Level;
#[doc(inline)]
pub use whitewater_target::TransactionStep;
#[doc(inline)]
pub use whitewater_target::coordination::{Grant, Lease, Notification, Watch, WatchEvent};

whitewater_redirect::call_before_main!(before_main);

/// A user's test harness has its own `main`.
fn before_main() {
    whitewater_engine::version::set_commit(env!("WHITEWATER_COMMIT"));
    whitewater_engine::machine::subprocess::perform_role();
}
