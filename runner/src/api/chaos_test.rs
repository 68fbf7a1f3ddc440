//! The builder with which a test describes and starts a run.

use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::sync::oneshot;
use whitewater_checker::internal::StartedBy;
use whitewater_engine::run::Cancellation;
use whitewater_history::custom::{Call, Model, Violation, check_with};
use whitewater_schedule::cluster::tier::Tier;
use whitewater_schedule::plan::ProgramFile;
use whitewater_schedule::plan::for_target::PlanOptions;
use whitewater_target::Level;
use whitewater_workload::phases::CancelReason;

use super::adapter::{Callback, RustParts, SharedState, Workload};
use super::client::{KeyValue, Operations, Transactions};
use super::coordination::{Leases, Watches};
use super::error::{ClientError, Error};
use super::fault::Fault;
use super::harness::Harness;
use super::launch::Settings;
use super::node::{MembershipChange, Node, Status};
use super::outcome::Outcome;
use super::scenario::Cluster;
use super::server::Server;

/// One run: it starts a cluster, runs clients, injects faults and checks what happened.
///
/// Give it a client with [`key_value`](Self::key_value), [`transactions`](Self::transactions) or
/// [`model`](Self::model), unless the server's target file has one. Add [`status`](Self::status)
/// so that faults can aim at the leader. Then call [`run`](Self::run).
///
/// ```
/// use std::time::Duration;
/// use whitewater::{ChaosTest, Server};
///
/// let test = ChaosTest::new(Server::from_file("kv.toml"))
///     .nodes(5)
///     .time(Duration::from_secs(60))
///     .faults(["kill", "partition"]);
/// # fn run(test: ChaosTest) -> Result<(), whitewater::Error> {
/// test.run()?.assert_passed();
/// # Ok(()) }
/// ```
#[must_use = "a test does nothing until `run` is called"]
pub struct ChaosTest(Settings);

impl fmt::Debug for ChaosTest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ChaosTest").field("server", &self.0.server).finish_non_exhaustive()
    }
}

impl ChaosTest {
    /// A test of `server` with 3 nodes, 30 seconds of faults and a random seed.
    pub fn new(server: Server) -> Self {
        let plan = PlanOptions {
            started_by: StartedBy::Test,
            nodes: 3,
            is_lean: false,
            tries_sizes: false,
            time: Duration::from_secs(30),
            workload: None,
            covered: Default::default(),
            faults: Vec::new(),
            clients: 10,
            keys: 10,
            rate: 300,
            consistency: None,
            snapshot_entries: None,
            operation_deadline: Duration::from_secs(1),
            tier: Tier::Auto,
            has_server_arguments: false,
            fixed: Default::default(),
            program: None,
            objectives: Vec::new(),
            known: Vec::new(),
        };
        Self(Settings {
            server,
            parts: RustParts::default(),
            shared: SharedState::default(),
            plan,
            workload: None,
            seed: None,
            runs_dir: None,
            fail_fast: false,
            is_deterministic: false,
            check_budget: whitewater_history::options::BUDGET_DEFAULT,
            checks: Vec::new(),
            progress: None,
            scenario: None,
            reproducer: None,
        })
    }

    /// Reads and writes keys with the client `C`, and checks that the history is linearizable.
    pub fn key_value<C: KeyValue>(mut self) -> Self {
        self.0.parts.set_workload(Workload::key_value::<C>(self.0.shared.clone()));
        self
    }

    /// Like [`Self::key_value`], and also checks that watches deliver the right changes in the right order.
    pub fn watches<C: Watches>(mut self) -> Self {
        self.0.parts.set_workload(Workload::watches::<C>(self.0.shared.clone()));
        self
    }

    /// Like [`Self::key_value`], and also checks that a lock has one holder at a time, and that it expires.
    pub fn leases<C: Leases>(mut self) -> Self {
        self.0.parts.set_workload(Workload::leases::<C>(self.0.shared.clone()));
        self
    }

    /// Runs transactions with the client `C`, and checks that the history has this isolation level.
    pub fn transactions<C: Transactions>(mut self, level: Level) -> Self {
        self.0.parts.set_workload(Workload::transactions::<C>(self.0.shared.clone(), level));
        self
    }

    /// Runs the operations of the client `C`, and checks that the history is linearizable with
    /// respect to `model`. Call it as `.model::<MyClient, _>(MyModel)`.
    ///
    /// A model's types must implement `serde`'s traits, so add `serde` with the feature `derive` to
    /// your dependencies.
    ///
    /// # Example
    ///
    /// A lock whose fencing tokens must increase:
    ///
    /// ```no_run
    #[doc = include_str!("../../examples/fenced_lock/main.rs")]
    /// ```
    pub fn model<C: Operations<M>, M: Model + 'static>(mut self, model: M) -> Self {
        self.0.parts.set_workload(Workload::model::<C, M>(self.0.shared.clone(), model));
        self
    }

    /// Asks each node for its role and term, several times per second. Faults can then aim at the
    /// leader, and the run checks that no term has two leaders. The node's address bypasses all
    /// network faults.
    ///
    /// ```
    /// use whitewater::{ChaosTest, Node, Server, Status};
    /// # async fn get(_: std::net::SocketAddr, _: &str) -> std::io::Result<String> { Ok("leader 7".into()) }
    ///
    /// let test = ChaosTest::new(Server::from_file("kv.toml")).status(async |node: &Node| {
    ///     let text = get(node.address(), "/status").await?;
    ///     let (role, term) = text.split_once(' ').ok_or("no term")?;
    ///     Ok(Status::new(role == "leader", term.parse()?))
    /// });
    /// ```
    pub fn status(
        mut self,
        status: impl AsyncFn(&Node) -> Result<Status, ClientError> + Send + Sync + 'static,
    ) -> Self {
        self.0.parts.status = Some(Callback::new(status));
        self
    }

    /// Enables the fault family `transfer`. `transfer` asks the leader, its first argument, to hand
    /// over to the second. The effect is read from the nodes' status.
    pub fn transfer_leadership(
        mut self,
        transfer: impl AsyncFn(&Node, &Node) -> Result<(), ClientError> + Send + Sync + 'static,
    ) -> Self {
        let call = async move |(leader, to): &(Node, Node)| transfer(leader, to).await;
        self.0.parts.admin.transfer = Some(Callback::new(call));
        self
    }

    /// Enables the fault family `membership`. `change` asks the leader, its first argument, to make
    /// a change. It is repeated until [`Status::members`] shows the effect.
    ///
    /// A removed node is added again with its data. If your server also survives that the node is
    /// wiped in between and returns with its old id, say so with
    /// `Server::survives(["replacement"])`. Then let every node report
    /// [`Status::commit`] or [`Status::members`], because a node is wiped only once all voters are
    /// known to have its removal.
    pub fn membership(
        mut self,
        change: impl AsyncFn(&Node, &MembershipChange) -> Result<(), ClientError>
        + Send
        + Sync
        + 'static,
    ) -> Self {
        let call = async move |(leader, it): &(Node, MembershipChange)| change(leader, it).await;
        self.0.parts.admin.membership = Some(Callback::new(call));
        self
    }

    /// Adds the [`Fault`] `snapshot`, for which `snapshot` asks a node to take one and to compact its log.
    pub fn snapshot(
        self,
        snapshot: impl AsyncFn(&Node) -> Result<(), ClientError> + Send + Sync + 'static,
    ) -> Self {
        let inject = async move |node: &Node| {
            snapshot(node).await.map(|()| "the request succeeded".to_owned())
        };
        self.fault(Fault::new("snapshot", inject).disrupts())
    }

    /// Fixes the value of `{snapshot_entries}` in the server's arguments. By default it varies with the seed.
    pub fn snapshot_entries(mut self, entries: u64) -> Self {
        self.0.plan.snapshot_entries = Some(entries);
        self
    }

    /// Replaces the random faults with a script, which runs on its own thread and may block.
    ///
    /// The workload runs before and after the script, and all checks apply. The script's keys are read
    /// through every node at the end. A panic in the script, as from a failed assertion, is a violation.
    /// [`time`](Self::time) is the script's time limit, and [`faults`](Self::faults) lists the families
    /// that it may use. Each family that it does use must have an effect.
    ///
    /// ```
    /// use whitewater::{ChaosTest, Server};
    ///
    /// let test = ChaosTest::new(Server::from_file("kv.toml")).scenario(|cluster| {
    ///     let old = cluster.leader();
    ///     cluster.isolate([old]);
    ///     let doomed = cluster.write(old, "x", 1);
    ///     let new = cluster.leader_other_than(old);
    ///     cluster.write(new, "x", 2).wait().unwrap();
    ///     cluster.heal();
    ///     assert!(doomed.wait().is_err());
    /// });
    /// ```
    pub fn scenario(mut self, script: impl FnOnce(&Cluster) + Send + Sync + 'static) -> Self {
        self.0.scenario = Some(match self.0.scenario.take() {
            // Several scripts run one after the other.
            Some(first) => Box::new(|cluster| {
                first(cluster);
                script(cluster);
            }),
            None => Box::new(script),
        });
        self
    }

    /// Adds a fault of your own. If you also call [`faults`](Self::faults), include `custom` there.
    pub fn fault(mut self, fault: Fault) -> Self {
        self.0.parts.admin.faults.push(fault);
        self
    }

    /// Adds a check over the whole history. `name` states the invariant. `check` gets every client
    /// operation in the order of invocation, and returns the violations.
    ///
    /// ```
    /// use whitewater::{Call, CallOutcome, ChaosTest, Server, Violation};
    ///
    /// let test = ChaosTest::new(Server::from_file("kv.toml")).check("reads are never empty", |calls| {
    ///     let is_empty = |call: &&Call| call.outcome == CallOutcome::Ok && call.output == Some("".into());
    ///     let reads = calls.iter().filter(|call| call.name == "read");
    ///     reads.filter(is_empty).map(|read| Violation::new("A read returned \"\".", [read])).collect()
    /// });
    /// ```
    pub fn check(
        mut self,
        name: &str,
        check: impl FnOnce(&[Call]) -> Vec<Violation> + Send + Sync + 'static,
    ) -> Self {
        let name = name.to_owned();
        self.0.checks.push(Box::new(move |calls| check_with(&name, calls, check)));
        self
    }

    /// The number of nodes, from 1 to 15. The default is 3.
    pub fn nodes(mut self, nodes: u32) -> Self {
        self.0.plan.nodes = nodes;
        self
    }

    /// The length of the fault phase. The default is 30 seconds, and `WHITEWATER_TIME` overrides it.
    /// The phase is extended if the faults that a pass requires take longer.
    pub fn time(mut self, time: Duration) -> Self {
        self.0.plan.time = time;
        self
    }

    /// Fixes the seed. By default, each run has a new one. `WHITEWATER_SEED` overrides it.
    pub fn seed(mut self, seed: u64) -> Self {
        self.0.seed = Some(seed);
        self
    }

    /// Selects the fault families, or `none`. Each must have an effect for the run to pass.
    ///
    /// | Family | Effect | By default |
    /// |---|---|---|
    /// | `kill` | SIGKILL, and a restart | Yes |
    /// | `pause` | SIGSTOP, and SIGCONT | Yes |
    /// | `partition` | Blocks the traffic between nodes | With several nodes |
    /// | `link` | Delays, throttles or resets connections | With several nodes |
    /// | `disk` | Slow or failing fsync. The server may exit, and is then restarted | Yes |
    /// | `power` | A kill that also loses unsynced writes. Needs FUSE, and the Cargo feature `power` | If the server claims to survive it |
    /// | `clock` | Clock skew | If the server claims to survive it |
    /// | `transfer` | A leadership transfer | With [`transfer_leadership`](Self::transfer_leadership) |
    /// | `membership` | Removes and adds a node | With [`membership`](Self::membership) |
    /// | `custom` | Your own faults | With [`fault`](Self::fault) |
    ///
    /// A server makes that claim with [`Server::survives`].
    /// `docs/reference/faults.md` in Whitewater's repository describes every fault.
    pub fn faults<'a>(mut self, families: impl IntoIterator<Item = &'a str>) -> Self {
        self.0.plan.faults = families.into_iter().map(Into::into).collect();
        self
    }

    /// Injects the faults of a program instead of generated ones, as in
    /// `program(include_str!("lost-write.faults"))`. `docs/programs.md` teaches the language.
    /// The fault phase ends with the program, unless a later call sets a longer [`time`](Self::time).
    pub fn program(mut self, text: &str) -> Self {
        self.0.plan.program =
            Some(ProgramFile { name: "the program".into(), text: text.to_owned() });
        self.time(Duration::from_secs(1))
    }

    /// Fixes a setting that the seed would choose: `cold_keys`, `value_bytes`, or one that the target file
    /// lists. With `choice("value_bytes", 0)`, clients write only numbers.
    pub fn choice(mut self, name: &str, value: impl ToString) -> Self {
        self.0.plan.fixed.insert(name.to_owned(), value.to_string());
        self
    }

    /// Selects the workload of a [`KeyValue`] client or a target file. The default is `register`,
    /// together with `append` or `counter` if the target file has such a request.
    /// A client with compare-and-set can also run `append`, `set` and `counter`.
    pub fn workload(mut self, name: &str) -> Self {
        self.0.workload = Some(name.to_owned());
        self
    }

    /// The number of concurrent clients. The default is 10.
    pub fn clients(mut self, clients: u32) -> Self {
        self.0.plan.clients = clients;
        self
    }

    /// The number of keys in use at a time. The default is 10.
    pub fn keys(mut self, keys: u32) -> Self {
        self.0.plan.keys = keys;
        self
    }

    /// The operations per second of all clients together, or 0 for no limit. The default is 300.
    pub fn rate(mut self, rate: u32) -> Self {
        self.0.plan.rate = rate;
        self
    }

    /// The time after which an operation's outcome is unknown. The default is one second. Some
    /// requests are abandoned after 200 ms, so that clients find a new leader quickly.
    pub fn operation_timeout(mut self, timeout: Duration) -> Self {
        self.0.plan.operation_deadline = timeout;
        self
    }

    /// The time limit for the search for a valid order. The default is one minute. If it is not
    /// enough, the verdict is undecided.
    pub fn check_budget(mut self, time: Duration) -> Self {
        self.0.check_budget = time;
        self
    }

    /// Reports violations whose [signature](crate::Finding::signature) starts with this as known.
    /// They then do not fail the test.
    pub fn known(mut self, signature: &str) -> Self {
        self.0.plan.known.push(signature.to_owned());
        self
    }

    /// Ends the run as soon as a built-in check is certain of a violation. A model and your own
    /// checks still run only at the end.
    pub fn fail_fast(mut self) -> Self {
        self.0.fail_fast = true;
        self
    }

    /// Runs the servers and the test's clients one thread at a time on a virtual clock, so that the seed repeats the
    /// whole run exactly. Setting `WHITEWATER_DETERMINISTIC=true` does the same.
    ///
    /// The test function is started again in another process, where it runs up to this run. Clients, generators and
    /// faults execute there, so the test cannot see their changes to its memory. This needs a `#[test]` function, and
    /// `run` must be called on its thread. `docs/deterministic.md` in Whitewater's repository has the other limits.
    pub fn deterministic(mut self) -> Self {
        self.0.is_deterministic = true;
        self
    }

    /// The folder for run folders. The default is `target/whitewater`, and `WHITEWATER_RUNS_DIR`
    /// overrides it.
    pub fn runs_dir(mut self, folder: impl Into<PathBuf>) -> Self {
        self.0.runs_dir = Some(folder.into());
        self
    }

    /// Calls `progress` with a line for each phase and fault. It must return quickly. The same
    /// lines are in the run's `logs/whitewater.log`.
    pub fn on_progress(mut self, progress: impl Fn(&str) + Send + Sync + 'static) -> Self {
        self.0.progress = Some(Box::new(progress));
        self
    }

    /// Executes the run, and blocks until it is checked and all servers have stopped. It may be
    /// called inside an async runtime, and by several tests at once.
    ///
    /// # Errors
    /// Fails if the settings are invalid, the machine cannot execute the run, or the test's own
    /// code panics. A violation is not an error; see [`Outcome::assert_passed`].
    pub fn run(self) -> Result<Outcome, Error> {
        self.0.run(&Harness::current()?)
    }

    /// Runs a reproducer, which `whitewater shrink` writes, with as many new seeds as its measured rate requires.
    ///
    /// `test` is called for each seed, and supplies the server and any client. The faults, the cluster's size and the
    /// load come from the file. The outcome is that of the last run, and is a pass only if enough runs have passed.
    ///
    /// ```no_run
    /// use whitewater::{ChaosTest, Server};
    ///
    /// let test = || ChaosTest::new(Server::from_file("kv.toml"));
    /// ChaosTest::run_reproducer("reproducers/stale-read.toml", test)?.assert_passed();
    /// # Ok::<(), whitewater::Error>(())
    /// ```
    ///
    /// # Errors
    /// Fails if the file is not a valid reproducer, and otherwise as [`run`](Self::run) does.
    pub fn run_reproducer(
        file: impl AsRef<Path>,
        mut test: impl FnMut() -> Self,
    ) -> Result<Outcome, Error> {
        super::regression::run(file.as_ref(), &mut || test().0)
    }

    /// Like [`run`](Self::run), but does not block. It works with any executor. Dropping the future,
    /// for example after a timeout, cancels the run and blocks until its servers have stopped.
    ///
    /// # Errors
    /// See [`run`](Self::run).
    pub async fn run_async(self) -> Result<Outcome, Error> {
        let (harness, (finished, result)) = (Harness::current()?, oneshot::channel());
        let cancellation = self.0.shared.failure.cancellation.clone();
        let thread =
            std::thread::Builder::new().spawn(move || drop(finished.send(self.0.run(&harness))));
        let thread = thread
            .map_err(|error| Error::Environment(format!("could not start a thread: {error}")))?;
        let _running = Running { cancellation, thread: Some(thread) };
        result.await.unwrap_or_else(|_| Err(Error::Internal("whitewater panicked".into())))
    }
}

/// Cancels a run and waits for its end when it is dropped.
struct Running {
    cancellation: Cancellation,
    thread: Option<std::thread::JoinHandle<()>>,
}

impl Drop for Running {
    fn drop(&mut self) {
        self.cancellation.cancel(CancelReason::Test);
        self.thread.take().map(std::thread::JoinHandle::join);
    }
}
