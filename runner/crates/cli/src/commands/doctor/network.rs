//! Tests partitions and slow links on an echo server.

use std::collections::BTreeMap;
use std::io;
use std::thread;
use std::time::{Duration, Instant};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use whitewater_engine::machine::self_test::{DEADLINE, SelfTestError, SelfTestResult};
use whitewater_engine::proxy::Network;
use whitewater_processes::{PORT_DEFAULT, Ports, Reservation, create_networks, enter};
use whitewater_schedule::cluster::{Endpoint, Rule};
use whitewater_schedule::rng::SeededRng;

const PAYLOAD: [u8; 64] = [7; 64];
const DELAY: Duration = Duration::from_millis(40);
/// How long to wait to be sure that a message was blocked.
const SILENCE: Duration = Duration::from_millis(100);
const CLIENT: Endpoint = Endpoint::Client(0);
const NODE: Endpoint = Endpoint::Node(1);

/// An echo server behind the same kind of proxy that a run uses.
pub(super) struct EchoServer {
    network: Network,
    stream: TcpStream,
}

impl EchoServer {
    pub(super) async fn open() -> io::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?;
        let nodes = BTreeMap::from([(1, vec![address])]);
        let network = Network::open(address.ip(), &nodes, 1, SeededRng::new(1, 0)).await?;
        Self::behind(network, listener).await
    }

    /// Starts an echo server in its own network namespace.
    pub(super) async fn isolated() -> io::Result<Self> {
        let block = Reservation::alone(Ports::same(PORT_DEFAULT)).block;
        let mut wired = create_networks(&[block.proxies(), block.node(1)])?;
        let own = wired.networks.remove(1);
        let address = (block.node(1), PORT_DEFAULT).into();
        let bound = thread::spawn(move || {
            enter(&own)?;
            std::net::TcpListener::bind(address)
        });
        let listener = bound.join().map_err(|_| io::Error::other("a thread has panicked"))??;
        listener.set_nonblocking(true)?;
        let nodes = BTreeMap::from([(1, vec![address])]);
        let network = Network::for_packets(nodes, 1, wired.wires, SeededRng::new(1, 0))?;
        Self::behind(network, TcpListener::from_std(listener)?).await
    }

    async fn behind(network: Network, listener: TcpListener) -> io::Result<Self> {
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                tokio::spawn(async move {
                    let (mut from, mut to) = stream.split();
                    let _ = tokio::io::copy(&mut from, &mut to).await;
                });
            }
        });
        let reached = network.address(CLIENT, 1).ok_or_else(|| io::Error::other("no proxy"))?;
        let stream = TcpStream::connect(reached).await?;
        Ok(Self { network, stream })
    }

    fn set(&self, rule: Rule) {
        if let Some(direction) = self.network.direction(CLIENT, NODE) {
            direction.set(rule);
        }
    }

    /// Sends a message and waits for the echo.
    async fn round(&mut self, deadline: Duration) -> io::Result<Duration> {
        let start = Instant::now();
        let both = async {
            self.stream.write_all(&PAYLOAD).await?;
            let mut back = PAYLOAD;
            self.stream.read_exact(&mut back).await.map(drop)
        };
        let timed = tokio::time::timeout(deadline, both).await;
        timed.map_err(io::Error::from)??;
        Ok(start.elapsed())
    }
}

pub(super) async fn partition(
    echo: impl Future<Output = io::Result<EchoServer>>,
) -> SelfTestResult {
    let attempt = async {
        let mut echo = echo.await?;
        let proxy = echo.stream.peer_addr()?;
        echo.round(DEADLINE).await?;
        echo.set(Rule::Block);
        if echo.round(SILENCE).await.is_ok() {
            return Err(io::Error::other("data got through the partition"));
        }
        let counters = echo.network.direction(CLIENT, NODE).map(|it| it.counters());
        let blocked = counters.unwrap_or_default().blocked;
        if blocked == 0 {
            return Err(io::Error::other("the partition did not block any data"));
        }
        echo.set(Rule::Pass);
        // Healing resets open connections, so that blocked data cannot arrive late.
        echo.stream = TcpStream::connect(proxy).await?;
        let healed = echo.round(DEADLINE).await?.as_secs_f64() * 1000.0;
        let unit = echo.network.unit();
        Ok(format!(
            "{blocked} {unit} were blocked; after healing, a round trip took {healed:.1} ms"
        ))
    };
    attempt.await.map_err(SelfTestError::Io)
}

pub(super) async fn link() -> SelfTestResult {
    let attempt = async {
        let mut echo = EchoServer::open().await?;
        let plain = echo.round(DEADLINE).await?;
        echo.set(Rule::delayed(DELAY, Duration::ZERO));
        let slow = echo.round(DEADLINE).await?;
        if slow < DELAY {
            return Err(io::Error::other("the slow link did not delay any data"));
        }
        let ms = |time: Duration| time.as_secs_f64() * 1000.0;
        let plain = ms(plain);
        let slow = ms(slow);
        let delay = DELAY.as_millis();
        Ok(format!("a round trip took {plain:.1} ms, and {slow:.1} ms with a {delay} ms delay"))
    };
    attempt.await.map_err(SelfTestError::Io)
}
