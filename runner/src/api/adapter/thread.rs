//! Runs a test's own code on threads of its own.
//!
//! That code may block, hang or panic. On the engine's runtime it would stall the proxies, which
//! would look like a network fault. A thread that misses its deadline is abandoned: it ends as soon
//! as its code yields or returns, which is at the latest when the servers stop.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};
use whitewater_engine::run::Cancellation;
use whitewater_workload::phases::CancelReason;

use crate::api::error::{ClientError, Error};

type LocalFuture<'a, T> = Pin<Box<dyn Future<Output = T> + 'a>>;
type Job<S> = Box<dyn for<'a> FnOnce(&'a mut S) -> LocalFuture<'a, ()> + Send>;

/// The first failure of the test's own code. Recording one cancels the run.
#[derive(Clone, Debug, Default)]
pub(in crate::api) struct Failure {
    first: Arc<OnceLock<Error>>,
    pub(in crate::api) cancellation: Cancellation,
}

impl Failure {
    pub(in crate::api) fn get(&self) -> Option<Error> {
        self.first.get().cloned()
    }

    pub(in crate::api) fn set(&self, error: Error) {
        self.first.get_or_init(|| error);
        self.cancellation.cancel(CancelReason::Test);
    }

    /// Calls the test's code. Returns `None` if it panics.
    pub(super) fn catch<T>(&self, code: impl FnOnce() -> T) -> Option<T> {
        let result = catch_unwind(AssertUnwindSafe(code));
        result.map_err(|panic| self.set(Error::Panicked(panic_message(&*panic).to_owned()))).ok()
    }
}

pub(in crate::api) fn panic_message(panic: &dyn Any) -> &str {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("no message")
}

/// A thread that owns a state `S`, which need not be `Send`, and executes one job at a time on it.
pub(super) struct UserThread<S> {
    jobs: Option<mpsc::UnboundedSender<Job<S>>>,
    failure: Failure,
}

impl<S: Default + 'static> UserThread<S> {
    pub(super) fn new(failure: &Failure) -> Self {
        Self { jobs: None, failure: failure.clone() }
    }

    /// Executes a job. Returns `None` if it does not finish in time, and the next job then gets a
    /// new thread with a new state. The same happens if this future is dropped.
    pub(super) async fn run<T: Send + 'static>(
        &mut self,
        within: Duration,
        job: impl AsyncFnOnce(&mut S) -> T + Send + 'static,
    ) -> Option<T> {
        let jobs = self.jobs.take().or_else(|| self.start())?;
        let (mut reply, result) = oneshot::channel();
        let job: Job<S> = Box::new(move |state| {
            Box::pin(async move {
                tokio::select! {
                    biased;
                    () = reply.closed() => {}
                    value = job(state) => drop(reply.send(value)),
                }
            })
        });
        jobs.send(job).ok()?;
        let value = tokio::time::timeout(within, result).await.ok()?.ok()?;
        self.jobs = Some(jobs);
        Some(value)
    }

    fn start(&self) -> Option<mpsc::UnboundedSender<Job<S>>> {
        let ((jobs, mut inbox), failure) =
            (mpsc::unbounded_channel::<Job<S>>(), self.failure.clone());
        let unavailable =
            |error| Error::Environment(format!("could not start a client thread: {error}"));
        let work = move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            let Ok(runtime) = runtime.map_err(|error| failure.set(unavailable(error))) else {
                return;
            };
            failure.catch(|| {
                runtime.block_on(async {
                    let mut state = S::default();
                    while let Some(job) = inbox.recv().await {
                        job(&mut state).await;
                    }
                });
            });
        };
        let started = std::thread::Builder::new().name("whitewater-client".into()).spawn(work);
        started.map(|_| jobs).map_err(|error| self.failure.set(unavailable(error))).ok()
    }
}

type Function<I, O> = dyn Fn(I) -> LocalFuture<'static, Result<O, ClientError>> + Send + Sync;

/// An async function of the test, such as its status request.
pub(in crate::api) struct Callback<I, O> {
    function: Arc<Function<I, O>>,
}

impl<I, O> Clone for Callback<I, O> {
    fn clone(&self) -> Self {
        Self { function: self.function.clone() }
    }
}

impl<I: Send + 'static, O: Send + 'static> Callback<I, O> {
    pub(in crate::api) fn new(
        function: impl AsyncFn(&I) -> Result<O, ClientError> + Send + Sync + 'static,
    ) -> Self {
        let function = Arc::new(function);
        let boxed = move |input: I| {
            let function = function.clone();
            Box::pin(async move { function(&input).await }) as LocalFuture<'static, _>
        };
        Self { function: Arc::new(boxed) }
    }
}

/// Why a test's status, admin request or fault failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum CallbackError {
    #[error("the test has no such request")]
    NoSuchRequest,
    #[error("there is no node n{0}")]
    NoSuchNode(u32),
    #[error("no answer within {} ms", .0.as_millis())]
    Timeout(Duration),
    #[error("{0}")]
    Failed(ClientError),
    /// The message of the target file's own request.
    #[error("{0}")]
    TargetFile(String),
}

/// The traits of `whitewater-target` take errors as text.
impl From<CallbackError> for String {
    fn from(error: CallbackError) -> Self {
        error.to_string()
    }
}

/// The threads on which callbacks run.
pub(super) struct Callbacks {
    idle: Mutex<Vec<UserThread<()>>>,
    failure: Failure,
}

impl Callbacks {
    pub(super) fn new(failure: &Failure) -> Self {
        Self { idle: Mutex::default(), failure: failure.clone() }
    }

    pub(super) async fn call<I: Send + 'static, O: Send + 'static>(
        &self,
        callback: &Callback<I, O>,
        input: I,
        within: Duration,
    ) -> Result<O, CallbackError> {
        let idle = || self.idle.lock().unwrap_or_else(PoisonError::into_inner);
        let thread = idle().pop();
        let mut thread = thread.unwrap_or_else(|| UserThread::new(&self.failure));
        let function = callback.function.clone();
        let result = thread.run(within, async move |_: &mut ()| function(input).await).await;
        idle().push(thread);
        let result = result.ok_or(CallbackError::Timeout(within))?;
        result.map_err(CallbackError::Failed)
    }
}

#[cfg(test)]
mod tests {
    use std::rc::Rc;

    use super::*;

    const LONG: Duration = Duration::from_secs(60);

    async fn count(thread: &mut UserThread<Rc<u32>>) -> Option<u32> {
        let job = async |state: &mut Rc<u32>| {
            *state = Rc::new(**state + 1);
            **state
        };
        thread.run(LONG, job).await
    }

    #[tokio::test]
    async fn a_job_that_blocks_is_abandoned_together_with_its_state() {
        let mut thread = UserThread::new(&Failure::default());
        assert_eq!([count(&mut thread).await, count(&mut thread).await], [Some(1), Some(2)]);
        let (release, blocked) = std::sync::mpsc::channel::<()>();
        let block = async move |_: &mut Rc<u32>| blocked.recv().is_ok();
        assert_eq!(thread.run(Duration::from_millis(1), block).await, None);
        assert_eq!(count(&mut thread).await, Some(1));
        drop(release);
    }

    #[tokio::test]
    async fn a_panic_is_recorded() {
        let failure = Failure::default();
        let mut thread = UserThread::<()>::new(&failure);
        assert_eq!(thread.run(LONG, async |_: &mut ()| panic!("no {}", "lock")).await, None::<()>);
        failure.cancellation.wait().await;
        assert_eq!(failure.get(), Some(Error::Panicked("no lock".into())));
    }
}
