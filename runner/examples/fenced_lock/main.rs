//! Tests a lock service against a model of a lock with fencing tokens.
//!
//! `cargo run --example fenced_lock` passes. With `BUG=forget-tokens`, it finds a violation.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use whitewater::{ChaosTest, Client, ClientError, Generator, Model, Node, Operations, Server};

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Request {
    Acquire { owner: u64 },
    Release { owner: u64 },
    Holder,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Reply {
    Granted { token: u64 },
    Released,
    Refused,
    Holder(Option<u64>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Lock {
    holder: Option<u64>,
    /// The highest token that a client has seen.
    token: u64,
}

struct FencedLock;

impl Model for FencedLock {
    type State = Lock;
    type Operation = Request;
    type Output = Reply;

    fn initial(&self) -> Lock {
        Lock { holder: None, token: 0 }
    }

    /// `reply` is `None` if the client got no response.
    fn step(
        &self,
        lock: &Lock,
        request: &Request,
        reply: Option<&Reply>,
    ) -> impl IntoIterator<Item = Lock> {
        match (request, reply) {
            (&Request::Acquire { owner }, _) if lock.holder.is_none() => match reply {
                Some(&Reply::Granted { token }) if token > lock.token => {
                    Some(Lock { holder: Some(owner), token })
                }
                None => Some(Lock { holder: Some(owner), ..*lock }),
                Some(_) => None,
            },
            (&Request::Release { owner }, _) if lock.holder == Some(owner) => {
                matches!(reply, Some(Reply::Released) | None)
                    .then_some(Lock { holder: None, ..*lock })
            }
            (Request::Holder, Some(Reply::Holder(holder))) => {
                (*holder == lock.holder).then_some(*lock)
            }
            (_, Some(Reply::Refused) | None) => Some(*lock),
            _ => None,
        }
    }

    fn is_read_only(&self, request: &Request) -> bool {
        matches!(request, Request::Holder)
    }
}

/// A blocking client. An async one works in the same way.
struct LockClient(BufReader<TcpStream>);

impl Client for LockClient {
    async fn connect(node: &Node) -> Result<Self, ClientError> {
        Ok(LockClient(BufReader::new(TcpStream::connect(node.address())?)))
    }
}

impl Operations<FencedLock> for LockClient {
    fn generate(generator: &mut Generator<'_, FencedLock>) -> Request {
        // Mostly release the lock if it seems to be held, and otherwise try to take it.
        let holder = generator.recent().find_map(|seen| match seen {
            (&Request::Acquire { owner }, Some(Reply::Granted { .. })) => Some(Some(owner)),
            (_, Some(&Reply::Holder(holder))) => Some(holder),
            (_, Some(Reply::Released)) => Some(None),
            _ => None,
        });
        match holder.flatten() {
            Some(owner) if generator.below(4) > 0 => Request::Release { owner },
            _ => Request::Acquire { owner: generator.unique() },
        }
    }

    fn read_operation() -> Option<Request> {
        Some(Request::Holder)
    }

    async fn invoke(&mut self, key: &str, request: &Request) -> Result<Reply, ClientError> {
        let line = match request {
            Request::Acquire { owner } => format!("acquire {key} {owner}\n"),
            Request::Release { owner } => format!("release {key} {owner}\n"),
            Request::Holder => format!("holder {key}\n"),
        };
        self.0.get_mut().write_all(line.as_bytes())?;
        let mut response = String::new();
        self.0.read_line(&mut response)?;
        match response.split_whitespace().collect::<Vec<_>>()[..] {
            ["granted", token] => Ok(Reply::Granted { token: token.parse()? }),
            ["released"] => Ok(Reply::Released),
            ["refused"] => Ok(Reply::Refused),
            ["holder", "none"] => Ok(Reply::Holder(None)),
            ["holder", owner] => Ok(Reply::Holder(Some(owner.parse()?))),
            _ => Err(ClientError::unknown(format!("unexpected response {response:?}"))),
        }
    }
}

pub(crate) fn server() -> Server {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/examples/fenced_lock/server.py");
    Server::new("python3").arg(script).args("{host} {port}")
}

pub(crate) fn lock_test(server: Server) -> ChaosTest {
    ChaosTest::new(server).model::<LockClient, _>(FencedLock).nodes(1).time(Duration::from_secs(10))
}

fn main() -> Result<(), whitewater::Error> {
    lock_test(server()).run()?.assert_passed();
    Ok(())
}
