//! Presents each of the client traits to the engine as a [`whitewater_target::Client`].

use std::collections::HashMap;
use std::marker::PhantomData;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use serde_json::{Value, json};
use whitewater_checker::Options;
use whitewater_checker::internal::check_model_past_known;
use whitewater_checker::internal::lost_race;
use whitewater_checker::run::ranking::KnownFinding;
use whitewater_history::analysis::CheckResult;
use whitewater_history::custom::{Call, EventValue, Model};
use whitewater_schedule::rng::SeededRng;
use whitewater_schedule::workload::{CustomOperation, CustomWorkload, catalogue};
use whitewater_target::coordination::{self, Support, WatchSupport};
use whitewater_target::{
    Answer, Answered, BoxFuture, Change, Client as EngineClient, ClientError, Committed, Level,
    ListValue, Next, Request, Transaction,
};

use super::connections::{Connections, SharedState};
use super::coordination::{Handler, leases, nothing, watches};
use super::thread::Failure;
use crate::api::client::{Completed, Generator, KeyValue, Operations, Transactions};
use crate::api::coordination::{Leases, Watches};
use crate::api::error::{ClientError as UserError, Error};
use crate::api::node::Node;

/// The number of operations that [`Generator::recent`] returns.
const RECENT: usize = 16;

type Connect = dyn Fn(Vec<Node>) -> Box<dyn EngineClient> + Send + Sync;
type ModelCheck = dyn Fn(&[Call], &[KnownFinding], &Options) -> CheckResult + Send + Sync;

/// A test's client, with what the plan and the checker need to know about it.
#[derive(Clone)]
pub(in crate::api) struct Workload {
    /// The name of the default workload for this client.
    pub(in crate::api) name: &'static str,
    pub(super) has_cas: bool,
    pub(super) coordination: Support,
    pub(super) isolation: Option<Level>,
    pub(super) connect: Arc<Connect>,
    pub(in crate::api) generator: Option<Arc<dyn CustomWorkload>>,
    pub(in crate::api) check: Option<Arc<ModelCheck>>,
}

impl Workload {
    fn new<E: EngineClient + 'static>(
        name: &'static str,
        connect: impl Fn(Vec<Node>) -> E + Send + Sync + 'static,
    ) -> Self {
        let connect = Arc::new(move |nodes| Box::new(connect(nodes)) as _);
        Self {
            name,
            has_cas: false,
            coordination: Support::default(),
            isolation: None,
            connect,
            generator: None,
            check: None,
        }
    }

    pub(in crate::api) fn key_value<C: KeyValue>(shared: SharedState) -> Self {
        Self::store::<C>(catalogue::DEFAULT, shared, nothing)
    }

    pub(in crate::api) fn watches<C: Watches>(shared: SharedState) -> Self {
        let mut workload = Self::store::<C>(catalogue::WATCH, shared, watches);
        workload.coordination.watches = Some(WatchSupport {
            every_change: C::EVERY_CHANGE,
            prefixes: C::HAS_PREFIXES,
            deletes: true,
            compaction: C::HAS_COMPACTION,
            streamed: false,
            batches: false,
        });
        workload
    }

    pub(in crate::api) fn leases<C: Leases>(shared: SharedState) -> Self {
        const {
            assert!(
                matches!(C::TTL.as_millis(), 100..=60_000),
                "`Leases::TTL` must be between 100 ms and 60 s"
            )
        };
        let mut workload = Self::store::<C>(catalogue::LEASE, shared, leases);
        workload.coordination.lease_ttl_ms = Some(C::TTL.as_millis() as u32);
        workload
    }

    fn store<C: KeyValue>(name: &'static str, shared: SharedState, handler: Handler<C>) -> Self {
        let connect = move |nodes| KeyValueClient(Connections::new(nodes, &shared), handler);
        Self { has_cas: C::HAS_CAS, ..Self::new(name, connect) }
    }

    pub(in crate::api) fn transactions<C: Transactions>(shared: SharedState, level: Level) -> Self {
        let connect = move |nodes| TransactionClient::<C>(Connections::new(nodes, &shared));
        Self { isolation: Some(level), ..Self::new(catalogue::TXN, connect) }
    }

    pub(in crate::api) fn model<C: Operations<M>, M: Model + 'static>(
        shared: SharedState,
        model: M,
    ) -> Self {
        let failure = shared.failure.clone();
        let progress = Mutex::new((0, HashMap::new()));
        let own = Arc::new(ModelWorkload::<C, M> { model, failure, progress, client: PhantomData });
        let (for_clients, for_check) = (own.clone(), own.clone());
        let connect =
            move |nodes| ModelClient(Connections::new(nodes, &shared), for_clients.clone());
        let check = move |calls: &[Call], known: &[KnownFinding], options: &Options| {
            check_model_past_known(&for_check.model, calls, known, options)
        };
        Self {
            generator: Some(own),
            check: Some(Arc::new(check)),
            ..Self::new(catalogue::CUSTOM, connect)
        }
    }
}

/// Answers the requests that a client does not implement. No client has sessions, which session 0
/// stands for.
fn other_request(node: u32, request: &Request) -> Result<Answer, ClientError> {
    match request {
        Request::OpenSession => Ok(Answer { result: Answered::Opened(0), node, term: None }),
        _ => Err(UserError::definite(Next::GiveUp, "the client has no such operation".into()).0),
    }
}

struct KeyValueClient<C>(Connections<C>, Handler<C>);

impl<C: KeyValue> EngineClient for KeyValueClient<C> {
    fn coordinate(
        &mut self,
        node: u32,
        request: coordination::Request,
        within: Duration,
    ) -> BoxFuture<'_, Result<coordination::Response, ClientError>> {
        let handler = self.1;
        Box::pin(
            self.0
                .request(node, within, async move |client: &mut C| handler(client, request).await),
        )
    }

    fn ask(
        &mut self,
        node: u32,
        request: Request,
        within: Duration,
    ) -> BoxFuture<'_, Result<Answer, ClientError>> {
        let text = |bytes: &Bytes| String::from_utf8_lossy(bytes).into_owned();
        let (key, old, new) = match &request {
            Request::Get { key, .. } => (key.clone(), None, None),
            Request::Write { key, change: Change::Put(new), .. } => {
                (key.clone(), None, Some(text(new)))
            }
            Request::Write { key, change: Change::Cas { expected: Some(old), new }, .. } => {
                (key.clone(), Some(text(old)), Some(text(new)))
            }
            _ => return Box::pin(std::future::ready(other_request(node, &request))),
        };
        // `None` stands for a cas that found another value.
        let send = async move |client: &mut C| match (old, new) {
            (_, None) => Ok(Some(Answered::Value(client.read(&key).await?.map(Bytes::from)))),
            (None, Some(new)) => client.write(&key, &new).await.map(|()| Some(Answered::Written)),
            (Some(old), Some(new)) => {
                Ok(client.cas(&key, &old, &new).await?.then_some(Answered::Written))
            }
        };
        Box::pin(async move {
            let mismatch = || UserError::definite(Next::Reread, lost_race::OTHER_VALUE.into()).0;
            let result = self.0.request(node, within, send).await?.ok_or_else(mismatch)?;
            Ok(Answer { result, node, term: None })
        })
    }
}

struct TransactionClient<C>(Connections<C>);

impl<C: Transactions> EngineClient for TransactionClient<C> {
    fn ask(
        &mut self,
        node: u32,
        request: Request,
        _: Duration,
    ) -> BoxFuture<'_, Result<Answer, ClientError>> {
        Box::pin(std::future::ready(other_request(node, &request)))
    }

    fn transact(
        &mut self,
        node: u32,
        transaction: Transaction,
        within: Duration,
    ) -> BoxFuture<'_, Result<Committed, ClientError>> {
        let send = async move |client: &mut C| {
            let lists = client.transact(&transaction.steps).await?;
            let reads = transaction.read_keys().count();
            let count = lists.len();
            assert!(
                count == reads,
                "`Transactions::transact` returned {count} lists for {reads} read steps"
            );
            Ok(Committed::new(lists.into_iter().map(ListValue::Elements).collect()))
        };
        Box::pin(self.0.request(node, within, send))
    }
}

/// The last unique number, and the recent operations of each key.
type Progress<M> = (u64, HashMap<String, Vec<Completed<M>>>);

struct ModelWorkload<C, M: Model> {
    model: M,
    failure: Failure,
    progress: Mutex<Progress<M>>,
    client: PhantomData<fn() -> C>,
}

impl<C, M: Model> ModelWorkload<C, M> {
    fn progress(&self) -> MutexGuard<'_, Progress<M>> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The operation as the history stores it. Returns `None`, and fails the test, if that is not
    /// possible.
    fn encode(&self, operation: &M::Operation, output: Option<&M::Output>) -> Option<EventValue> {
        let encoded = self.failure.catch(|| EventValue::new(&self.model, operation, output))?;
        encoded.map_err(|error| self.not_json(&error)).ok()
    }

    fn not_json(&self, error: &serde_json::Error) {
        let text =
            format!("the model's operations and outputs must convert to JSON and back: {error}");
        self.failure.set(Error::Config(text));
    }

    fn to_custom(&self, operation: &M::Operation) -> Option<CustomOperation> {
        let value = self.encode(operation, None)?;
        Some(CustomOperation { is_read_only: value.read_only, invocation: json!(value) })
    }

    fn remember(&self, key: String, completed: Completed<M>) {
        let mut progress = self.progress();
        let recent = progress.1.entry(key).or_default();
        recent.push(completed);
        recent.drain(..recent.len().saturating_sub(RECENT));
    }
}

impl<C: Operations<M>, M: Model> CustomWorkload for ModelWorkload<C, M> {
    fn next(&self, key: &str, rng: &mut SeededRng) -> Option<CustomOperation> {
        let (last_unique, recent) = &mut *self.progress();
        let recent = recent.get(key).map_or(&[][..], Vec::as_slice);
        self.to_custom(
            &self.failure.catch(|| C::generate(&mut Generator { rng, last_unique, recent }))?,
        )
    }

    fn read(&self) -> Option<CustomOperation> {
        let read = self.to_custom(&self.failure.catch(C::read_operation)??)?;
        if !read.is_read_only {
            let text = "`Model::is_read_only` must return true for `Operations::read_operation`";
            self.failure.set(Error::Config(text.into()));
        }
        Some(read).filter(|read| read.is_read_only)
    }
}

struct ModelClient<C, M: Model>(Connections<C>, Arc<ModelWorkload<C, M>>);

impl<C: Operations<M>, M: Model + 'static> EngineClient for ModelClient<C, M> {
    fn ask(
        &mut self,
        node: u32,
        request: Request,
        _: Duration,
    ) -> BoxFuture<'_, Result<Answer, ClientError>> {
        Box::pin(std::future::ready(other_request(node, &request)))
    }

    fn invoke(
        &mut self,
        node: u32,
        key: String,
        mut invocation: Value,
        within: Duration,
    ) -> BoxFuture<'_, Result<Value, ClientError>> {
        let Self(connections, workload) = self;
        Box::pin(async move {
            let unusable = || ClientError::unreachable(true, "the operation cannot be recorded");
            let operation = serde_json::from_value(invocation["operation"].take());
            let operation: M::Operation =
                operation.map_err(|it| workload.not_json(&it)).map_err(|()| unusable())?;
            let (sent_key, sent) = (key.clone(), operation.clone());
            let send = async move |client: &mut C| client.invoke(&sent_key, &sent).await;
            let result = connections.request(node, within, send).await;
            if result.as_ref().err().is_none_or(|error| error.is_indefinite) {
                workload.remember(key, (operation.clone(), result.as_ref().ok().cloned()));
            }
            Ok(json!(workload.encode(&operation, Some(&result?)).ok_or_else(unusable)?))
        })
    }
}
