//! The traits with which a test talks to its server.

#![expect(async_fn_in_trait, reason = "each client has its own thread, so no future must be Send")]

use whitewater_history::custom::Model;
use whitewater_schedule::rng::SeededRng;
use whitewater_target::TransactionStep;

use super::error::ClientError;
use super::node::Node;

/// A connection to one node. Add [`KeyValue`], [`Transactions`] or [`Operations`] to say what it
/// can do.
///
/// Each connection lives on its own thread with its own Tokio runtime. It need not be `Send`, and
/// its methods may block, so a synchronous client library works too.
///
/// Whitewater enforces timeouts, follows redirects and records the history. **Send each request
/// once, to the given node only, and never retry a write**: it could take effect twice. After a
/// timeout or an error, the connection is dropped.
pub trait Client: Sized + 'static {
    /// Connects to [`Node::address`].
    async fn connect(node: &Node) -> Result<Self, ClientError>;

    /// Prepares the cluster, for example by creating a table. It is called before the first
    /// operation of a run, on one connection at a time, until it succeeds. It must tolerate that
    /// an earlier attempt took effect.
    async fn setup(&mut self) -> Result<(), ClientError> {
        Ok(())
    }
}

/// A client of a key-value store. See [`ChaosTest::key_value`](crate::ChaosTest::key_value), and
/// the [crate's example](crate#example).
///
/// Keys and values are short strings of letters, digits, `-` and `;`.
pub trait KeyValue: Client {
    /// Whether the server has a compare-and-set. If you set it to false, leave out [`Self::cas`].
    const HAS_CAS: bool = true;

    /// Reads a key. Returns `None` if it does not exist.
    async fn read(&mut self, key: &str) -> Result<Option<String>, ClientError>;

    /// Sets a key, and creates it if necessary.
    async fn write(&mut self, key: &str, value: &str) -> Result<(), ClientError>;

    /// Sets a key to `new` if it holds `old`. Returns false if it holds another value or does not
    /// exist.
    async fn cas(&mut self, key: &str, old: &str, new: &str) -> Result<bool, ClientError> {
        let _ = (key, old, new);
        panic!("implement `KeyValue::cas`, or declare `const HAS_CAS: bool = false`");
    }
}

/// A client that executes transactions over lists. See
/// [`ChaosTest::transactions`](crate::ChaosTest::transactions).
///
/// ```
/// use whitewater::{ClientError, TransactionStep, Transactions};
/// # struct Db(std::collections::HashMap<String, Vec<u64>>);
/// # impl whitewater::Client for Db {
/// #     async fn connect(_: &whitewater::Node) -> Result<Self, ClientError> { Ok(Db([].into())) }
/// # }
/// # impl Db {
/// #     async fn begin(&mut self) -> std::io::Result<()> { Ok(()) }
/// #     async fn commit(&mut self) -> std::io::Result<()> { Ok(()) }
/// #     async fn append(&mut self, key: &str, it: u64) -> std::io::Result<()> { Ok(self.0.entry(key.into()).or_default().push(it)) }
/// #     async fn list(&mut self, key: &str) -> std::io::Result<Vec<u64>> { Ok(self.0.get(key).cloned().unwrap_or_default()) }
/// # }
///
/// impl Transactions for Db {
///     async fn transact(&mut self, steps: &[TransactionStep]) -> Result<Vec<Vec<u64>>, ClientError> {
///         // An error before the commit means that the transaction had no effect.
///         self.begin().await.map_err(ClientError::failed)?;
///         let mut lists = Vec::new();
///         for step in steps {
///             match step.element() {
///                 Some(element) => self.append(step.key(), element).await.map_err(ClientError::failed)?,
///                 None => lists.push(self.list(step.key()).await.map_err(ClientError::failed)?),
///             }
///         }
///         self.commit().await?;
///         Ok(lists)
///     }
/// }
/// ```
pub trait Transactions: Client {
    /// Executes the steps in one transaction and commits it. Returns one list for each read step,
    /// in order. A key that does not exist is an empty list.
    async fn transact(&mut self, steps: &[TransactionStep]) -> Result<Vec<Vec<u64>>, ClientError>;
}

/// A client with operations of its own, which the model `M` specifies. See
/// [`ChaosTest::model`](crate::ChaosTest::model) for a complete example.
///
/// Each key is a separate object. Whitewater chooses the keys, and replaces each with a fresh one
/// after a few hundred operations.
pub trait Operations<M: Model>: Client {
    /// Chooses the next operation on a key.
    fn generate(generator: &mut Generator<'_, M>) -> M::Operation;

    /// An operation that observes an object without changing it, if there is one. Half of the
    /// clients then send only this, and every key is read through every node at the end. That
    /// exposes stale reads and lost writes. [`Model::is_read_only`] must return true for it.
    fn read_operation() -> Option<M::Operation> {
        None
    }

    /// Executes an operation on the object `key`. A refusal that the model knows about, such as
    /// "the lock is held", is an output and not an error.
    async fn invoke(
        &mut self,
        key: &str,
        operation: &M::Operation,
    ) -> Result<M::Output, ClientError>;
}

/// An operation with its output, which is `None` if the outcome is unknown.
pub(super) type Completed<M> = (<M as Model>::Operation, Option<<M as Model>::Output>);

/// The inputs of [`Operations::generate`]. Random choices follow from the run's seed.
pub struct Generator<'a, M: Model> {
    pub(super) rng: &'a mut SeededRng,
    pub(super) last_unique: &'a mut u64,
    /// Oldest first.
    pub(super) recent: &'a [Completed<M>],
}

impl<'a, M: Model> Generator<'a, M> {
    /// A random number in `0..end`.
    ///
    /// # Panics
    /// Panics if `end` is 0.
    pub fn below(&mut self, end: u64) -> u64 {
        self.rng.below(end)
    }

    /// A number that no other operation of the run gets. Unique values make a history faster to
    /// check, and a violation easier to read.
    pub fn unique(&mut self) -> u64 {
        *self.last_unique += 1;
        *self.last_unique
    }

    /// The last 16 operations of all clients on this key that may have taken effect, newest first.
    /// The output is `None` if the outcome is unknown. Read-only operations are included.
    pub fn recent(
        &self,
    ) -> impl Iterator<Item = (&'a M::Operation, Option<&'a M::Output>)> + use<'a, M> {
        self.recent.iter().rev().map(|(operation, output)| (operation, output.as_ref()))
    }
}
