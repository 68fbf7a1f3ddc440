//! Checks whether a node is ready.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use regex::Regex;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::time::timeout;
use whitewater_checker::internal::secrets::head;

use super::{NodeSetup, Readiness};

/// The time limit for one check.
const CHECK_TIMEOUT: Duration = Duration::from_millis(500);
/// The most that is read of a status line. A secret in it must stay whole to be recognized.
const STATUS_LINE_BYTES: u64 = 64 << 10;
/// How much of a status line is quoted.
const SHOWN_CHARS: usize = 64;

/// Why a node is not ready.
#[derive(Debug, thiserror::Error)]
enum NotReady {
    #[error("connect to {address}: {error}")]
    Connect { address: SocketAddr, error: io::Error },
    #[error("connect to {0}: no response within {CHECK_TIMEOUT:?}")]
    ConnectTimeout(SocketAddr),
    #[error(transparent)]
    Pattern(#[from] regex::Error),
    #[error("no line of {log} matches `{pattern}`")]
    NoLine { log: PathBuf, pattern: String },
    #[error("GET {path}: {error}")]
    Request { path: String, error: io::Error },
    #[error("GET {path}: no response within {CHECK_TIMEOUT:?}")]
    RequestTimeout { path: String },
    #[error("GET {path} returned “{line}”, expected status {expected}")]
    Status { path: String, line: String, expected: u16 },
}

impl Readiness {
    /// Checks once whether the node is ready.
    ///
    /// # Errors
    /// Returns a message that describes why it is not.
    pub async fn check(&self, node: &NodeSetup) -> Result<(), String> {
        let checked = match self {
            Readiness::Listens => listens(node).await.map(|_| ()),
            Readiness::Logs(wanted) => logs(wanted, node).await,
            Readiness::Answers { path, status } => answers(path, *status, node).await,
        };
        checked.map_err(|error| error.to_string())
    }
}

async fn listens(node: &NodeSetup) -> Result<TcpStream, NotReady> {
    let address = node.address().client_address();
    match timeout(CHECK_TIMEOUT, TcpStream::connect(address)).await {
        Ok(Ok(stream)) => Ok(stream),
        Ok(Err(error)) => Err(NotReady::Connect { address, error }),
        Err(_) => Err(NotReady::ConnectTimeout(address)),
    }
}

async fn logs(wanted: &str, node: &NodeSetup) -> Result<(), NotReady> {
    let regex = Regex::new(wanted)?;
    let text = tokio::fs::read(&node.log).await.unwrap_or_default();
    match String::from_utf8_lossy(&text).lines().any(|line| regex.is_match(line)) {
        true => Ok(()),
        false => Err(NotReady::NoLine { log: node.log.clone(), pattern: wanted.to_owned() }),
    }
}

async fn answers(path: &str, status: u16, node: &NodeSetup) -> Result<(), NotReady> {
    let mut stream = listens(node).await?;
    let host = node.address().client_address();
    let request = format!("GET {path} HTTP/1.1\r\nhost: {host}\r\nconnection: close\r\n\r\n");
    let exchange = async {
        stream.write_all(request.as_bytes()).await?;
        let mut line = Vec::new();
        BufReader::new(stream).take(STATUS_LINE_BYTES).read_until(b'\n', &mut line).await?;
        Ok::<_, std::io::Error>(String::from_utf8_lossy(&line).into_owned())
    };
    let path = path.to_owned();
    let line = match timeout(CHECK_TIMEOUT, exchange).await {
        Ok(Ok(text)) => text.lines().next().unwrap_or_default().to_owned(),
        Ok(Err(error)) => return Err(NotReady::Request { path, error }),
        Err(_) => return Err(NotReady::RequestTimeout { path }),
    };
    match line.split_whitespace().nth(1) == Some(status.to_string().as_str()) {
        true => Ok(()),
        false => Err(NotReady::Status { path, line: head(&line, SHOWN_CHARS), expected: status }),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Arc;

    use tokio::net::TcpListener;

    use super::*;
    use crate::NodeAddress;

    fn node(port: u16, log: &std::path::Path) -> NodeSetup {
        let host = "127.0.0.1".parse().unwrap();
        let address = NodeAddress { host, ports: vec![("http".into(), port)] };
        let addresses = Arc::new(BTreeMap::from([(1, address)]));
        NodeSetup::first(1, "c", &addresses, "d".into(), log.into())
    }

    #[tokio::test]
    async fn each_readiness_check_passes_or_explains_why_not() {
        let folder = tempfile::tempdir().unwrap();
        let log = folder.path().join("log");
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let node = node(listener.local_addr().unwrap().port(), &log);
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let mut request = [0; 512];
                let length = stream.read(&mut request).await.unwrap_or(0);
                let is_health = request[..length].starts_with(b"GET /health ");
                let busy = format!("HTTP/1.1 503 Busy {}", "ready-token-".repeat(9));
                let line = if is_health { "HTTP/1.1 200 OK" } else { &busy };
                let _ = stream.write_all(format!("{line}\r\n\r\n").as_bytes()).await;
            }
        });
        Readiness::Listens.check(&node).await.unwrap();
        let answers = |path: &str| Readiness::Answers { path: path.into(), status: 200 };
        answers("/health").check(&node).await.unwrap();
        crate::template::secrets::hide("env.READY", &"ready-token-".repeat(9));
        let error = answers("/other").check(&node).await.unwrap_err();
        assert!(error.contains("HTTP/1.1 503 Busy {env.READY}"), "{error}");
        let logs = Readiness::Logs("^ready on [0-9]+$".into());
        assert!(logs.check(&node).await.unwrap_err().contains("no line of"));
        std::fs::write(&log, "starting\nready on 7\n").unwrap();
        logs.check(&node).await.unwrap();
    }

    #[tokio::test]
    async fn a_refused_connection_is_reported_with_the_address() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let node = node(listener.local_addr().unwrap().port(), "log".as_ref());
        crate::node::stop_listening(&listener);
        let error = Readiness::Listens.check(&node).await.unwrap_err();
        assert!(error.contains("connect to 127.0.0.1:"), "{error}");
    }
}
