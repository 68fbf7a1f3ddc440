//! Prometheus metrics, served on a separate port.
//!
//! Counters are atomics that are updated as events occur. Gauges such as the term and indexes are
//! read from the node on each scrape. The endpoint is read-only and has no TLS.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use prometheus_client::encoding::{EncodeLabelSet, text::encode};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::{Registry, Unit};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use whitewater_raft::event::Role;

use crate::ServeError;
use crate::answer::{FailureKind, Outcome};
use crate::event_loop::inbox::{ClientRequest, NodeView};
use crate::storage::{Disk, StorageError};

/// Histogram buckets in seconds, from a write to a fast device's cache up to a failing disk.
const FLUSH_BUCKETS: [f64; 10] =
    [0.0001, 0.0002, 0.0005, 0.001, 0.002, 0.005, 0.01, 0.05, 0.2, 1.0];

/// The counters of one node. Clones share them.
#[derive(Clone, Debug)]
pub(crate) struct Metrics {
    answers: Family<AnswerLabels, Counter>,
    flush_seconds: Histogram,
    pub(crate) messages_sent: Counter,
    pub(crate) elections_won: Counter,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct AnswerLabels {
    outcome: &'static str,
}

impl Metrics {
    pub(crate) fn new() -> Metrics {
        Metrics {
            answers: Family::default(),
            flush_seconds: Histogram::new(FLUSH_BUCKETS),
            messages_sent: Counter::default(),
            elections_won: Counter::default(),
        }
    }

    pub(crate) fn answered(&self, outcome: &Outcome) {
        use crate::kv::Effect;
        use crate::machine::Reply;
        let outcome = match outcome {
            Outcome::Reply(Reply::Effect(Effect::Mismatch { .. })) => "CasMismatch",
            Outcome::Reply(_) | Outcome::Value(_) | Outcome::Changed => "Done",
            Outcome::Failure(failure) => match failure.kind {
                FailureKind::NotLeader => "NotLeader",
                FailureKind::NoLeader => "NoLeader",
                FailureKind::TimedOut => "TimedOut",
                FailureKind::LostLeadership => "LostLeadership",
                FailureKind::UnknownSession | FailureKind::StaleSequence => "Session",
                FailureKind::Overloaded => "Overloaded",
                FailureKind::Invalid => "Invalid",
                FailureKind::Stopping => "Stopping",
            },
        };
        self.answers.get_or_create(&AnswerLabels { outcome }).inc();
    }

    fn registry(&self, view: &NodeView) -> Registry {
        let mut registry = Registry::with_prefix("whitewater");
        registry.register("answers", "Responses to clients by outcome", self.answers.clone());
        registry.register_with_unit(
            "flush",
            "Time to make a batch of the log durable",
            Unit::Seconds,
            self.flush_seconds.clone(),
        );
        let sent = self.messages_sent.clone();
        registry.register("messages_sent", "Requests and replies to peers", sent);
        let won = self.elections_won.clone();
        registry.register("elections_won", "Elections this node has won since its start", won);
        for (name, help, value) in gauges(view) {
            let value = i64::try_from(value).unwrap_or(i64::MAX);
            registry.register(name, help, ConstGauge::new(value));
        }
        registry
    }
}

fn gauges(view: &NodeView) -> [(&'static str, &'static str, u64); 10] {
    let status = &view.status;
    [
        ("term", "The node's term", status.hard_state.term),
        ("is_leader", "Whether the node leads", u64::from(status.role == Role::Leader)),
        ("knows_leader", "Whether the node knows a leader", u64::from(status.leader.is_some())),
        ("commit_index", "The last entry known to be committed", status.commit),
        ("applied_index", "The last entry applied", status.applied),
        ("last_index", "The last entry of the log", status.last.index),
        ("snapshot_index", "The last entry that a snapshot covers", status.snapshot.index),
        ("voters", "Voting members", status.membership.voters.len() as u64),
        ("boot", "Starts of this node", view.boot),
        ("waiting_requests", "Requests waiting for a response", view.waiting as u64),
    ]
}

pub(crate) struct TimedDisk {
    pub(crate) disk: Box<dyn Disk>,
    pub(crate) metrics: Metrics,
}

impl Disk for TimedDisk {
    fn below(&mut self) -> &mut dyn Disk {
        &mut *self.disk
    }
    fn flush(&mut self) -> Result<(), StorageError> {
        let begun = Instant::now();
        let flushed = self.disk.flush();
        self.metrics.flush_seconds.observe(begun.elapsed().as_secs_f64());
        flushed
    }
}

struct Scraped {
    metrics: Metrics,
    clients: mpsc::Sender<ClientRequest>,
}

/// Serves the metrics until the returned set is dropped.
pub(crate) async fn serve(
    address: SocketAddr,
    metrics: Metrics,
    clients: mpsc::Sender<ClientRequest>,
) -> Result<JoinSet<()>, ServeError> {
    let listener = TcpListener::bind(address).await;
    let listener = listener.map_err(|source| ServeError::Listen { address, source })?;
    let scraped = Arc::new(Scraped { metrics, clients });
    let router = Router::new().route("/metrics", get(scrape)).with_state(scraped);
    let mut server = JoinSet::new();
    server.spawn(async move {
        // axum survives errors on single connections, so this only ends when the task is aborted.
        let _ = axum::serve(listener, router).await;
    });
    Ok(server)
}

async fn scrape(State(scraped): State<Arc<Scraped>>) -> Response {
    let Some(view) = NodeView::fetch(&scraped.clients).await else {
        return (StatusCode::SERVICE_UNAVAILABLE, "the node is not responding\n").into_response();
    };
    let mut text = String::new();
    match encode(&mut text, &scraped.metrics.registry(&view)) {
        Ok(()) => {
            let kind = "application/openmetrics-text; version=1.0.0; charset=utf-8";
            ([(header::CONTENT_TYPE, kind)], text).into_response()
        }
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response(),
    }
}
