//! `whitewater kv`: a command-line client for the bundled server.
//!
//! Values go to stdout unmodified, and everything else goes to stderr. The exit codes are: 0
//! success, 1 CAS mismatch or key not found, 2 usage error, 3 unknown outcome, 4 no node available.

use std::io::Write;
use std::iter;
use std::time::Duration;

use anyhow::{Context, Result};
use bytes::Bytes;
use whitewater_client::coordination::{Notification, Watch};
use whitewater_client::{
    AdminRequest, CallError, Change, ClusterClient, NodeStatus, TransactionStep, Written,
};
use whitewater_engine::error as error_message;
use whitewater_server::Tls;

use crate::campaign::child_run;
use crate::commands::bundled::server::{TlsArguments, parse_duration};
use crate::console::exit::{Exit, SetupError, usage};
use crate::console::invocation::command;
use crate::console::progress::{print, print_error, print_json};

/// The default addresses of `whitewater cluster`.
const DEFAULT_ENDPOINTS: &str =
    "127.0.0.1:7101,127.0.0.1:7102,127.0.0.1:7103,127.0.0.1:7104,127.0.0.1:7105";

const WATCH_PAUSE: Duration = Duration::from_millis(100);

#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct KvArguments {
    /// Addresses of cluster nodes. One is enough, because nodes redirect to the leader
    #[arg(
        long,
        global = true,
        value_name = "HOST:PORT,...",
        value_delimiter = ',',
        default_value = DEFAULT_ENDPOINTS,
        env = "WHITEWATER_ENDPOINTS",
        value_parser = parse_endpoint
    )]
    endpoints: Vec<String>,
    /// How long to keep retrying
    #[arg(long, global = true, value_name = "TIME", default_value = "5s", value_parser = parse_duration)]
    timeout: Duration,
    #[command(flatten)]
    tls: TlsArguments,
    #[command(subcommand)]
    request: Request,
}

const EXAMPLES: &str = "\
Examples:
  whitewater kv put colour blue
  whitewater kv get colour
  whitewater kv cas colour green --expect blue
  whitewater kv txn get a append b 5 get b";

#[derive(Debug, clap::Subcommand)]
enum Request {
    /// Set a key
    Put {
        /// The key
        key: String,
        /// The new value
        value: String,
    },
    /// Print a key's value (a linearizable read). Exits with 1 if the key does not exist
    Get {
        /// The key
        key: String,
    },
    /// Delete a key
    Delete {
        /// The key
        key: String,
    },
    /// Set a key if it has the expected value. Otherwise print the actual value and exit with 1
    #[command(group = clap::ArgGroup::new("expectation").required(true))]
    Cas {
        /// The key
        key: String,
        /// The new value
        value: String,
        /// The value that the key must have
        #[arg(long, value_name = "VALUE", group = "expectation")]
        expect: Option<String>,
        /// Require that the key does not exist
        #[arg(long, group = "expectation")]
        expect_absent: bool,
    },
    /// Append text to a key's value
    Append {
        /// The key
        key: String,
        /// The text to append
        suffix: String,
    },
    /// Read and append to several lists of numbers in one transaction, and print each read
    Txn {
        /// The steps in order, each `get KEY` or `append KEY NUMBER`
        #[arg(required = true, value_name = "STEP")]
        steps: Vec<String>,
    },
    /// Print each change of a key with its revision, until Ctrl-C
    Watch {
        /// The key
        key: String,
        /// Watch all keys that start with KEY
        #[arg(long)]
        prefix: bool,
        /// Start at this revision [default: the next change]
        #[arg(long, value_name = "REVISION", value_parser = clap::value_parser!(u64).range(1..))]
        from: Option<u64>,
    },
    /// Show the status of each node
    Status {
        /// Print one JSON object per node
        #[arg(long)]
        json: bool,
    },
    /// Print a line whenever the leader changes, until Ctrl-C
    WatchLeader,
    /// Transfer leadership to another node
    Transfer {
        /// The new leader [default: the most up-to-date node]
        node: Option<u32>,
    },
    /// Change the cluster membership, one node at a time
    #[command(subcommand)]
    Member(Member),
}

#[derive(Clone, Debug, clap::Subcommand)]
enum Member {
    /// Add a learner, which receives the log but does not vote. Start it with `server --join`
    Add {
        /// The node's number
        node: u32,
        /// The node's address
        #[arg(value_name = "HOST:PORT")]
        address: String,
    },
    /// Promote a learner to a voter
    Promote {
        /// The node's number
        node: u32,
    },
    /// Remove a node
    Remove {
        /// The node's number
        node: u32,
    },
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected a host and a port such as 127.0.0.1:7101")]
struct InvalidEndpoint;

fn parse_endpoint(text: &str) -> Result<String, InvalidEndpoint> {
    let (host, port) = text.rsplit_once(':').ok_or(InvalidEndpoint)?;
    match port.parse::<u16>() {
        Ok(1..) if !host.is_empty() => Ok(text.to_owned()),
        _ => Err(InvalidEndpoint),
    }
}

#[derive(Debug, thiserror::Error)]
enum StepError {
    #[error("kv txn: cannot append `{element}`; use a whole number")]
    Element { element: String },
    #[error("kv txn: expected `get KEY` or `append KEY NUMBER` at `{found}`")]
    Syntax { found: String },
}

fn parse_steps(mut words: &[String]) -> Result<Vec<TransactionStep>, StepError> {
    let mut steps = Vec::new();
    while !words.is_empty() {
        words = match words {
            [get, key, rest @ ..] if get == "get" => {
                steps.push(TransactionStep::Read { key: key.clone() });
                rest
            }
            [append, key, element, rest @ ..] if append == "append" => {
                let wrong = |_| StepError::Element { element: element.clone() };
                let element = element.parse().map_err(wrong)?;
                steps.push(TransactionStep::Append { key: key.clone(), element });
                rest
            }
            _ => {
                let found = words.join(" ");
                return Err(StepError::Syntax { found });
            }
        };
    }
    Ok(steps)
}

/// Sends one request and prints the response.
pub(crate) fn run(arguments: KvArguments) -> Result<Exit> {
    let mut caller = ClusterClient::new(arguments.endpoints, arguments.timeout);
    if let Some(files) = arguments.tls.files() {
        let tls = Tls::load(&files).map_err(|error| SetupError::Usage(error.to_string()))?;
        caller = caller.over(Box::new(move |address| tls.endpoint(address)));
    }
    match child_run::block_on(execute(&mut caller, arguments.request)) {
        Ok(exit) => Ok(exit),
        Err(error) => match error.downcast_ref::<CallError>() {
            None => Err(error),
            Some(refused) => {
                print_error(&format!("error: {}", error_with_hint(refused)));
                Ok(match refused {
                    CallError::Refused(_) => Exit::Usage,
                    CallError::Unreachable { .. } => Exit::Environment,
                    CallError::Unknown(_) => Exit::Undecided,
                })
            }
        },
    }
}

async fn execute(caller: &mut ClusterClient, request: Request) -> Result<Exit> {
    match request {
        Request::Get { key } => match caller.get(&key).await? {
            Some(value) => {
                let mut out = std::io::stdout().lock();
                out.write_all(&value)
                    .and_then(|()| out.write_all(b"\n"))
                    .context("write to stdout")?;
                Ok(Exit::Pass)
            }
            None => {
                print_error(&format!("{key}: not found"));
                Ok(Exit::Violation)
            }
        },
        Request::Put { key, value } => write(caller, &key, Change::Put(value.into())).await,
        Request::Delete { key } => write(caller, &key, Change::Delete).await,
        Request::Append { key, suffix } => write(caller, &key, Change::Append(suffix.into())).await,
        Request::Cas { key, value, expect, expect_absent: _ } => {
            let change = Change::Cas { expected: expect.map(Bytes::from), new: value.into() };
            write(caller, &key, change).await
        }
        Request::Txn { steps } => {
            let steps = parse_steps(&steps).map_err(usage)?;
            let reads = caller.transact(steps.clone()).await?;
            for (step, list) in steps.iter().filter(|it| it.element().is_none()).zip(reads) {
                print(&format!("{} {list}\n", step.key()));
            }
            print_error("committed");
            Ok(Exit::Pass)
        }
        Request::Status { json } => status(caller, json).await,
        Request::Watch { key, prefix, from } => {
            let mut watch = Watch::default();
            (watch.key, watch.is_prefix, watch.from) = (key, prefix, from.unwrap_or(0));
            tokio::select! {
                _ = tokio::signal::ctrl_c() => Ok(Exit::Pass),
                ended = print_changes(caller, watch) => ended,
            }
        }
        Request::WatchLeader => watch_leader(caller).await,
        Request::Transfer { node } => {
            caller.send_admin(AdminRequest::Transfer(node), "").await?;
            print_error("leadership transfer started");
            Ok(Exit::Pass)
        }
        Request::Member(member) => {
            let (admin_request, address) = match member {
                Member::Add { node, address } => (AdminRequest::AddLearner(node), address),
                Member::Promote { node } => (AdminRequest::Promote(node), String::new()),
                Member::Remove { node } => (AdminRequest::Remove(node), String::new()),
            };
            caller.send_admin(admin_request, &address).await?;
            print_error("done");
            Ok(Exit::Pass)
        }
    }
}

async fn write(caller: &mut ClusterClient, key: &str, change: Change) -> Result<Exit> {
    match caller.write(key, change).await? {
        Written::Done => {
            print_error(&format!("{key}: done"));
            Ok(Exit::Pass)
        }
        Written::Mismatch(seen) => {
            let seen = seen.map_or_else(
                || "the key does not exist".to_owned(),
                |seen| format!("the current value is {:?}", String::from_utf8_lossy(&seen)),
            );
            print_error(&format!("{key}: not changed, {seen}"));
            Ok(Exit::Violation)
        }
    }
}

async fn status(caller: &mut ClusterClient, json: bool) -> Result<Exit> {
    let statuses = caller.statuses().await;
    let is_answered = statuses.iter().any(|(_, report)| report.is_ok());
    if json {
        for (endpoint, status) in &statuses {
            let mut line = match status {
                Ok(status) => serde_json::to_value(status)?,
                Err(error) => serde_json::json!({ "error": error }),
            };
            line["endpoint"] = endpoint.as_str().into();
            print_json(&line);
        }
    } else {
        print(&table(&statuses));
        for (endpoint, report) in &statuses {
            if let Err(error) = report {
                // The error may already include the address.
                let error = error_message::reword(error);
                let error = error.trim_start_matches(&format!("connect to {endpoint}: "));
                print_error(&format!("{endpoint}: {error}"));
            }
        }
    }
    Ok(if is_answered { Exit::Pass } else { Exit::Environment })
}

fn error_with_hint(refused: &CallError) -> String {
    let message = error_message::reword(&refused.to_string());
    match refused {
        CallError::Refused(_) => message,
        CallError::Unreachable { .. } => {
            let start = command(["cluster"]);
            format!(
                "{message}; pass the cluster's addresses with --endpoints, or start a cluster with \
                 `{start}`"
            )
        }
        CallError::Unknown(_) => format!("{message}; use `kv get` to see the current value"),
    }
}

/// Formats a table with one row per node.
fn table(statuses: &[(String, Result<NodeStatus, String>)]) -> String {
    let header = [
        "node", "address", "role", "term", "leader", "commit", "applied", "last", "snapshot",
        "state", "boot", "mutant",
    ];
    let nodes = statuses.iter().map(|(endpoint, report)| match report {
        Ok(node) => vec![
            format!("n{}", node.node),
            endpoint.clone(),
            node.role.clone(),
            node.term.to_string(),
            node.leader.map_or_else(|| "-".into(), |leader| format!("n{leader}")),
            node.commit.to_string(),
            node.applied.to_string(),
            node.last_index.to_string(),
            node.snapshot_index.to_string(),
            node.state_hash.clone().unwrap_or_default(),
            node.boot.to_string(),
            node.mutant.clone(),
        ],
        Err(_) => vec!["-".into(), endpoint.clone(), "no answer".into()],
    });
    let rows: Vec<_> = iter::once(header.map(str::to_owned).to_vec()).chain(nodes).collect();
    let width = |column| rows.iter().filter_map(|row| row.get(column)).map(String::len).max();
    let widths: Vec<usize> = (0..header.len()).filter_map(width).collect();
    let line = |row: &Vec<String>| {
        let cells = row.iter().zip(&widths).map(|(cell, width)| format!(" {cell:width$} "));
        format!("{}\n", cells.collect::<String>().trim_end())
    };
    rows.iter().map(line).collect()
}

async fn print_changes(caller: &mut ClusterClient, mut watch: Watch) -> Result<Exit> {
    loop {
        for notification in caller.watch(&watch).await? {
            match notification {
                Notification::Event(event) => {
                    let change = event.value.map_or(format!("delete {:?}", event.key), |value| {
                        format!("put {:?} {value:?}", event.key)
                    });
                    match writeln!(std::io::stdout(), "{} {change}", event.revision) {
                        Err(error) if error.kind() == std::io::ErrorKind::BrokenPipe => {
                            return Ok(Exit::Pass);
                        }
                        written => written.context("write to stdout")?,
                    }
                }
                Notification::Progress(revision) => watch.from = watch.from.max(revision + 1),
                Notification::Compacted(oldest) => {
                    return Err(usage(format!(
                        "revision {} has been compacted; use --from {oldest} or later",
                        watch.from
                    )));
                }
                _ => {}
            }
        }
    }
}

async fn watch_leader(caller: &mut ClusterClient) -> Result<Exit> {
    let mut known = None;
    loop {
        let statuses = caller.statuses().await.into_iter();
        let answers = statuses.filter_map(|(endpoint, status)| Some((endpoint, status.ok()?)));
        let newest = answers.filter(|(_, node)| node.is_leader()).max_by_key(|(_, node)| node.term);
        let leader = newest.map(|(endpoint, node)| (node.term, node.node, endpoint));
        if leader != known {
            let time = jiff::Timestamp::now().strftime("%H:%M:%S%.3f");
            match &leader {
                Some((term, node, endpoint)) => {
                    print(&format!("{time}  term {term}: the leader is n{node} at {endpoint}\n"));
                }
                None => print(&format!("{time}  no leader\n")),
            }
            known = leader;
        }
        tokio::select! {
            _ = tokio::signal::ctrl_c() => return Ok(Exit::Pass),
            () = tokio::time::sleep(WATCH_PAUSE) => {}
        }
    }
}
