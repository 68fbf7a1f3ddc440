//! Tests with real sockets that partitions do not leak, that they heal, and that their effects are
//! counted.

use std::io::ErrorKind;
use std::net::Ipv4Addr;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;

use super::*;

const DEADLINE: Duration = Duration::from_secs(5);
const A: Endpoint = Endpoint::Client(0);
const B: Endpoint = Endpoint::Node(1);

/// An echo server behind a proxy. It also reports each byte that it receives.
struct Bench {
    network: Network,
    received: mpsc::UnboundedReceiver<u8>,
}

impl Bench {
    async fn new() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let nodes = BTreeMap::from([(1, vec![listener.local_addr().unwrap()])]);
        let (sender, received) = mpsc::unbounded_channel();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let sender = sender.clone();
                tokio::spawn(async move {
                    let mut byte = [0];
                    while stream.read_exact(&mut byte).await.is_ok() {
                        let _ = sender.send(byte[0]);
                        let _ = stream.write_all(&byte).await;
                    }
                });
            }
        });
        let ip = IpAddr::V4(Ipv4Addr::LOCALHOST);
        let network = Network::open(ip, &nodes, 1, SeededRng::new(1, 0)).await.unwrap();
        Self { network, received }
    }

    async fn connect(&self) -> TcpStream {
        TcpStream::connect(self.network.address(A, 1).unwrap()).await.unwrap()
    }

    fn set(&self, from: Endpoint, to: Endpoint, rule: Rule) {
        self.network.direction(from, to).unwrap().set(rule);
    }

    fn counters(
        &self,
        from: Endpoint,
        to: Endpoint,
    ) -> whitewater_schedule::cluster::TrafficCounters {
        self.network.direction(from, to).unwrap().counters()
    }

    /// Waits until a condition holds.
    async fn until(&self, condition: &str, holds: impl Fn(&Self) -> bool) {
        let waiting = async {
            while !holds(self) {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        tokio::time::timeout(DEADLINE, waiting)
            .await
            .unwrap_or_else(|_| panic!("timed out waiting for {condition}"));
    }
}

async fn echo(stream: &mut TcpStream, byte: u8) -> std::io::Result<u8> {
    stream.write_all(&[byte]).await?;
    let mut answer = [0];
    let read = tokio::time::timeout(DEADLINE, stream.read_exact(&mut answer));
    read.await.expect("timed out waiting for a reply or an error")?;
    Ok(answer[0])
}

#[tokio::test]
async fn a_busy_stream_stops_at_the_byte_where_the_block_begins() {
    let mut bench = Bench::new().await;
    let stream = bench.connect().await;
    let (mut answers, mut requests) = stream.into_split();
    let writer = tokio::spawn(async move { while requests.write_all(&[7; 512]).await.is_ok() {} });
    let reader = tokio::spawn(async move {
        let mut sink = [0; 4096];
        while matches!(answers.read(&mut sink).await, Ok(1..)) {}
    });
    bench.until("traffic", |bench| bench.counters(A, B).passed > 10_000).await;
    bench.set(A, B, Rule::Block);
    let passed = bench.counters(A, B).passed;
    bench.until("blocked bytes", |bench| bench.counters(A, B).blocked > 10_000).await;
    // The counter is updated just after the write, so the last write may still be counted.
    let after = bench.counters(A, B).passed;
    assert!(after - passed <= 32 * 1024, "{passed} bytes before, {after} after");
    bench.until("quiet", |bench| bench.counters(A, B).passed == after).await;
    bench.network.heal();
    writer.await.unwrap();
    reader.await.unwrap();
    let mut count = 0_u64;
    while bench.received.try_recv().is_ok() {
        count += 1;
    }
    assert!(count <= after, "{count} bytes arrived, only {after} were let through");
}

#[tokio::test]
async fn a_one_way_block_stops_answers_and_lets_requests_arrive() {
    let mut bench = Bench::new().await;
    let mut stream = bench.connect().await;
    echo(&mut stream, 1).await.unwrap();
    bench.received.recv().await;
    bench.set(B, A, Rule::Block);
    stream.write_all(&[2]).await.unwrap();
    assert_eq!(bench.received.recv().await, Some(2), "requests still arrive");
    bench.until("the blocked reply", |bench| bench.counters(B, A).blocked == 1).await;
    assert_eq!(bench.counters(A, B).blocked, 0);
}

#[tokio::test]
async fn a_syn_is_dropped_during_a_block_and_retransmitted_after_it() {
    for (from, to) in [(A, B), (B, A)] {
        let mut bench = Bench::new().await;
        bench.set(from, to, Rule::Block);
        // The first attempt may still be accepted before the listener starts dropping SYNs.
        let address = bench.network.address(A, 1).unwrap();
        let dials: Vec<_> = (0..3).map(|_| tokio::spawn(TcpStream::connect(address))).collect();
        bench.until("lost", |bench| bench.counters(from, to).connections_blocked >= 2).await;
        assert_eq!(bench.counters(to, from).connections_blocked, 0);
        let mut waiting: Vec<_> = dials.into_iter().filter(|dial| !dial.is_finished()).collect();
        bench.network.heal();
        let dial = waiting
            .pop()
            .expect("at most two attempts connect: one early and one into the backlog");
        let connected = tokio::time::timeout(DEADLINE, dial).await.unwrap();
        assert_eq!(echo(&mut connected.unwrap().unwrap(), 7).await.unwrap(), 7);
        assert_eq!(bench.received.recv().await, Some(7));
    }
}

#[tokio::test]
async fn the_backlog_is_restored_after_a_block() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let target = listener.local_addr().unwrap();
    let (forward, backward) = (Arc::new(Direction::default()), Arc::new(Direction::default()));
    link::drop_syns_until_healed(&listener, &Path { target, source: None, forward, backward })
        .await;
    let mut waiting = Vec::new();
    for _ in 0..64 {
        let dial = tokio::time::timeout(DEADLINE, TcpStream::connect(target));
        waiting.push(dial.await.expect("the backlog has room for the connection").unwrap());
    }
}

#[tokio::test]
async fn a_connection_accepted_just_before_a_block_is_reset_by_the_heal() {
    let mut bench = Bench::new().await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let near = listener.accept().await.unwrap().0;
    let direction = |from, to| bench.network.direction(from, to).unwrap().clone();
    let (forward, backward) = (direction(A, B), direction(B, A));
    let target = bench.network.nodes[&1][0];
    bench.set(A, B, Rule::Block);
    let path = Path { target, source: None, forward, backward };
    let (half_closes, _) = half_close::HalfCloses::new();
    tokio::spawn(connection::proxy_connection(near, path, half_closes, SeededRng::new(1, 0)));
    stream.write_all(&[9]).await.unwrap();
    bench.until("the byte to be discarded", |bench| bench.counters(A, B).blocked == 1).await;
    assert_eq!(bench.counters(A, B).connections_blocked, 1);
    bench.network.heal();
    let mut answer = [0];
    assert!(tokio::time::timeout(DEADLINE, stream.read(&mut answer)).await.unwrap().is_err());
    assert!(bench.received.try_recv().is_err(), "the server must not receive the byte");
}

#[tokio::test]
async fn no_byte_leaks_during_or_after_a_thousand_blocks() {
    let open = || std::fs::read_dir("/proc/self/fd").unwrap().count();
    let mut bench = Bench::new().await;
    let before = open();
    for cycle in 0..1000_u64 {
        let mut stream = bench.connect().await;
        assert_eq!(echo(&mut stream, 1).await.unwrap(), 1);
        assert_eq!(bench.received.recv().await, Some(1));
        bench.set(A, B, Rule::Block);
        let dial = tokio::spawn(TcpStream::connect(bench.network.address(A, 1).unwrap()));
        stream.write_all(&[2]).await.unwrap();
        bench.until("a byte", |bench| bench.counters(A, B).blocked > cycle).await;
        bench.network.heal();
        let mut answer = [0];
        let read = tokio::time::timeout(DEADLINE, stream.read(&mut answer)).await.unwrap();
        assert!(read.is_err(), "a blocked connection must be reset when the block ends: {read:?}");
        dial.abort();
        assert!(bench.received.try_recv().is_err(), "a blocked byte arrived in cycle {cycle}");
    }
    assert!(bench.counters(A, B).blocked == 1000 && bench.counters(A, B).last_ns > 0);
    // Other tests run in the same process and open descriptors too.
    let most = before + 300;
    bench.until("the descriptors to be closed", |_| open() < most).await;
}

#[tokio::test]
async fn a_node_has_one_rule_for_all_its_ports_and_is_called_from_the_callers_address() {
    let ips = [Ipv4Addr::new(127, 219, 4, 1), Ipv4Addr::new(127, 219, 4, 2)];
    let mut listeners = Vec::new();
    for _ in 0..2 {
        listeners.push(TcpListener::bind((ips[1], 0)).await.unwrap());
    }
    let two: Vec<SocketAddr> = listeners.iter().map(|it| it.local_addr().unwrap()).collect();
    let one = vec![SocketAddr::from((ips[0], 7100))];
    let nodes = BTreeMap::from([(1, one.clone()), (2, two.clone())]);
    let proxies = IpAddr::V4(Ipv4Addr::LOCALHOST);
    let network = Network::open(proxies, &nodes, 1, SeededRng::new(1, 0)).await.unwrap();
    let (n1, n2) = (Endpoint::Node(1), Endpoint::Node(2));
    assert_eq!(network.address(n1, 2), network.proxy(n1, two[0]));
    assert_eq!(network.proxy(A, two[1]), None, "clients only reach the first port");
    assert_eq!(network.proxy(n2, two[0]), None, "a node has no proxy to itself");
    assert!(network.proxy(n2, one[0]).is_some());
    for (listener, target) in listeners.iter().zip(&two) {
        let _stream = TcpStream::connect(network.proxy(n1, *target).unwrap()).await.unwrap();
        let (_, caller) = listener.accept().await.unwrap();
        assert_eq!(caller.ip(), IpAddr::V4(ips[0]));
    }
    let mut streams = Vec::new();
    for target in &two {
        streams.push(TcpStream::connect(network.proxy(n1, *target).unwrap()).await.unwrap());
    }
    let mut accepted = Vec::new();
    for listener in &listeners {
        accepted.push(listener.accept().await.unwrap());
    }
    network.direction(n1, n2).unwrap().set(Rule::Block);
    for stream in &mut streams {
        stream.write_all(&[1]).await.unwrap();
    }
    let counted = async {
        while network.direction(n1, n2).unwrap().counters().blocked < 2 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::time::timeout(DEADLINE, counted).await.expect("a byte on each port is counted");
}

#[tokio::test]
async fn a_reset_rule_breaks_live_and_new_connections() {
    let bench = Bench::new().await;
    let mut stream = bench.connect().await;
    echo(&mut stream, 1).await.unwrap();
    bench.set(A, B, Rule::Reset);
    assert!(echo(&mut stream, 2).await.is_err());
    let mut fresh = bench.connect().await;
    assert!(echo(&mut fresh, 3).await.is_err());
    bench.network.heal();
    assert_eq!(echo(&mut bench.connect().await, 4).await.unwrap(), 4);
    assert!(bench.counters(A, B).reset >= 2);
}

#[tokio::test]
async fn delay_and_rate_slow_bytes_without_losing_any() {
    let bench = Bench::new().await;
    let delay = Duration::from_millis(30);
    bench.set(A, B, Rule::delayed(delay, Duration::from_millis(5)));
    let mut stream = bench.connect().await;
    let start = std::time::Instant::now();
    for byte in 0..3 {
        assert_eq!(echo(&mut stream, byte).await.unwrap(), byte);
    }
    assert!(start.elapsed() >= 3 * delay, "{:?}", start.elapsed());
    bench.set(A, B, Rule::throttled(1000));
    let start = std::time::Instant::now();
    stream.write_all(&[5; 100]).await.unwrap();
    let mut answers = [0; 100];
    tokio::time::timeout(DEADLINE, stream.read_exact(&mut answers)).await.unwrap().unwrap();
    assert!(start.elapsed() >= Duration::from_millis(95), "{:?}", start.elapsed());
    assert_eq!(answers, [5; 100]);
    assert_eq!(bench.counters(A, B).slowed, 103);
}

#[tokio::test]
async fn connections_are_refused_while_the_server_is_down() {
    let mut server = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let target = server.local_addr().unwrap();
    let nodes = BTreeMap::from([(1, vec![target])]);
    let ip = IpAddr::V4(Ipv4Addr::LOCALHOST);
    let network = Network::open(ip, &nodes, 1, SeededRng::new(1, 0)).await.unwrap();
    let address = network.address(A, 1).unwrap();
    let refusal = |dialled: std::io::Result<TcpStream>| dialled.unwrap_err().kind();
    let mut stream = TcpStream::connect(address).await.unwrap();
    for _ in 0..20 {
        let (far, _) = server.accept().await.unwrap();
        link::close_now(server);
        drop(far);
        let ended = tokio::time::timeout(DEADLINE, stream.read(&mut [0])).await.unwrap();
        assert!(matches!(ended, Ok(0) | Err(_)), "{ended:?}");
        assert_eq!(refusal(TcpStream::connect(address).await), ErrorKind::ConnectionRefused);
        server = TcpListener::bind(target).await.unwrap();
        let back = async {
            loop {
                match TcpStream::connect(address).await {
                    Ok(stream) => return stream,
                    Err(error) => assert_eq!(error.kind(), ErrorKind::ConnectionRefused),
                }
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        stream = tokio::time::timeout(DEADLINE, back).await.expect("the server is reachable again");
    }
    // During a block, a caller cannot find out that the server is down.
    link::close_now(server);
    let direction = network.direction(A, B).unwrap();
    direction.set(Rule::Block);
    let dials: Vec<_> = (0..3).map(|_| tokio::spawn(TcpStream::connect(address))).collect();
    let lost = async {
        while direction.counters().connections_blocked < 2 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::time::timeout(DEADLINE, lost).await.expect("the attempts are dropped");
    let waiting: Vec<_> = dials.into_iter().filter(|dial| !dial.is_finished()).collect();
    assert!(
        !waiting.is_empty(),
        "at most two attempts connect: one early and one into the backlog"
    );
    network.heal();
    for dial in waiting {
        let dialled = tokio::time::timeout(DEADLINE, dial).await.unwrap().unwrap();
        assert_eq!(refusal(dialled), ErrorKind::ConnectionRefused);
    }
}

#[tokio::test]
async fn held_data_arrives_in_order_after_the_hold_and_the_connection_survives() {
    let mut bench = Bench::new().await;
    let mut stream = bench.connect().await;
    bench.set(B, A, Rule::Hold);
    for byte in 1..=3 {
        stream.write_all(&[byte]).await.unwrap();
        assert_eq!(bench.received.recv().await, Some(byte), "the other direction is open");
    }
    bench.until("the held replies", |bench| bench.counters(B, A).held == 3).await;
    assert_eq!(bench.counters(B, A).passed, 0);
    bench.network.heal();
    let mut replies = [0; 3];
    stream.read_exact(&mut replies).await.unwrap();
    assert_eq!((replies, echo(&mut stream, 4).await.unwrap()), ([1, 2, 3], 4));
}

#[tokio::test]
async fn held_data_arrives_although_its_sender_has_closed_the_connection() {
    let mut bench = Bench::new().await;
    bench.set(A, B, Rule::Hold);
    bench.connect().await.write_all(&[7]).await.unwrap();
    bench.until("the held request", |bench| bench.counters(A, B).held == 1).await;
    bench.network.heal();
    assert_eq!(tokio::time::timeout(DEADLINE, bench.received.recv()).await, Ok(Some(7)));
}

#[tokio::test]
async fn a_hold_keeps_the_oldest_and_the_newest_of_too_many_abandoned_connections() {
    let (mut bench, most) = (Bench::new().await, half_close::ABANDONED_MAX as u8);
    bench.set(A, B, Rule::Hold);
    for number in 0..most + 10 {
        bench.connect().await.write_all(&[number]).await.unwrap();
        let has_arrived = |it: &Bench| {
            let counters = it.counters(A, B);
            (counters.held, counters.reset)
                == (u64::from(number) + 1, (number + 1).saturating_sub(most).into())
        };
        bench.until("the held request", has_arrived).await;
    }
    bench.network.heal();
    let mut received = Vec::new();
    for _ in 0..most {
        received.extend(tokio::time::timeout(DEADLINE, bench.received.recv()).await.unwrap());
    }
    let is_kept = |number| received.contains(&number);
    assert_eq!([0, most / 2 + 5, most + 9].map(is_kept), [true, false, true]);
}

#[tokio::test]
async fn a_hold_stops_reading_when_its_buffer_is_full() {
    let bench = Bench::new().await;
    let stream = bench.connect().await;
    bench.set(A, B, Rule::Hold);
    let flood = || while stream.try_write(&[0; 1 << 16]).is_ok() {};
    bench
        .until("a full buffer", |bench| {
            flood();
            bench.counters(A, B).held >= 4 << 20
        })
        .await;
    for _ in 0..1_000 {
        flood();
        tokio::task::yield_now().await;
    }
    assert!(bench.counters(A, B).held < 5 << 20);
}

#[test]
fn background_latency_outlasts_faults_and_spares_clients() {
    let (network, delay) = (Network::for_messages(2, 1), Duration::from_millis(2));
    network.add_latency(delay);
    let peers = network.direction(B, Endpoint::Node(2)).unwrap();
    peers.set(Rule::Hold);
    assert_eq!(peers.current(), Rule::Hold);
    network.heal();
    assert_eq!(peers.current(), Rule::delayed(delay, Duration::ZERO));
    assert_eq!(network.direction(A, B).unwrap().current(), Rule::Pass);
}

/// A proxy whose server is the test itself.
struct Ends {
    network: Network,
    server: TcpListener,
}

impl Ends {
    async fn new() -> Self {
        let server = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = server.local_addr().unwrap();
        let nodes = BTreeMap::from([(1, vec![address])]);
        let network = Network::open(address.ip(), &nodes, 1, SeededRng::new(1, 0)).await.unwrap();
        Self { network, server }
    }

    /// Both ends of a new connection, starting with that of `first`.
    async fn connect(&self, first: Endpoint) -> (TcpStream, TcpStream) {
        let near = TcpStream::connect(self.network.address(A, 1).unwrap()).await.unwrap();
        let far = self.server.accept().await.unwrap().0;
        if first == A { (near, far) } else { (far, near) }
    }
}

async fn read_all(stream: &mut TcpStream) -> std::io::Result<String> {
    let mut text = String::new();
    let read = tokio::time::timeout(DEADLINE, stream.read_to_string(&mut text));
    read.await.expect("timed out waiting for the end of the stream")?;
    Ok(text)
}

#[tokio::test]
async fn a_half_close_leaves_the_other_direction_open() {
    let ends = Ends::new().await;
    let slow = Rule::delayed(Duration::from_millis(5), Duration::ZERO);
    for rule in [Rule::Pass, slow, Rule::Hold] {
        for (from, to) in [(A, B), (B, A)] {
            let (mut sender, mut receiver) = ends.connect(from).await;
            for (from, to) in [(from, to), (to, from)] {
                let direction = ends.network.direction(from, to).unwrap();
                let held = direction.counters().held;
                direction.set(rule);
                sender.write_all(b"message").await.unwrap();
                sender.shutdown().await.unwrap();
                if rule == Rule::Hold {
                    let arrived = async {
                        while direction.counters().held == held {
                            tokio::task::yield_now().await;
                        }
                    };
                    tokio::time::timeout(DEADLINE, arrived).await.expect("the message is held");
                    ends.network.heal();
                }
                assert_eq!(read_all(&mut receiver).await.unwrap(), "message", "{rule:?}");
                (sender, receiver) = (receiver, sender);
            }
        }
    }
}

#[tokio::test]
async fn a_reset_of_the_closed_direction_breaks_a_half_closed_connection() {
    let ends = Ends::new().await;
    let (mut near, mut far) = ends.connect(A).await;
    near.shutdown().await.unwrap();
    read_all(&mut far).await.unwrap();
    ends.network.direction(A, B).unwrap().set(Rule::Reset);
    assert_eq!(read_all(&mut near).await.unwrap_err().kind(), ErrorKind::ConnectionReset);
}

#[tokio::test]
async fn held_data_still_arrives_after_its_sender_was_reset() {
    let ends = Ends::new().await;
    for (from, to) in [(A, B), (B, A)] {
        let (mut sender, mut receiver) = ends.connect(from).await;
        let direction = ends.network.direction(from, to).unwrap();
        direction.set(Rule::Hold);
        sender.write_all(b"late").await.unwrap();
        let arrived = async {
            while direction.counters().held == 0 {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(DEADLINE, arrived).await.expect("the message is held");
        ends.network.direction(to, from).unwrap().set(Rule::Reset);
        assert_eq!(read_all(&mut sender).await.unwrap_err().kind(), ErrorKind::ConnectionReset);
        ends.network.heal();
        let mut message = [0; 4];
        tokio::time::timeout(DEADLINE, receiver.read_exact(&mut message)).await.unwrap().unwrap();
        assert_eq!(&message, b"late");
    }
}

#[tokio::test]
async fn writes_to_a_peer_that_has_closed_its_socket_fail() {
    let ends = Ends::new().await;
    for closing in [A, B] {
        let (closed, mut open) = ends.connect(closing).await;
        drop(closed);
        let refused = async { while open.write_all(&[0; 512]).await.is_ok() {} };
        tokio::time::timeout(DEADLINE, refused).await.expect("a write fails");
    }
}

#[tokio::test]
async fn only_the_oldest_of_too_many_half_closed_connections_is_closed() {
    let (half_closes, _) = half_close::HalfCloses::new();
    let mut all = tokio::task::JoinSet::new();
    for number in 0..=half_close::HALF_CLOSED_MAX {
        let half_closes = half_closes.clone();
        all.spawn(async move {
            half_closes.evicted().await;
            number
        });
    }
    let first = tokio::time::timeout(DEADLINE, all.join_next()).await.expect("one is evicted");
    assert_eq!(first.unwrap().unwrap(), 0);
    assert!(all.try_join_next().is_none());
}

#[tokio::test]
async fn a_stall_stops_one_connection_inside_a_transfer_and_loses_nothing() {
    let bench = Bench::new().await;
    let (mut large, mut small) = (bench.connect().await, bench.connect().await);
    bench.set(A, B, Rule::Stall { after_bytes: 100 });
    let (sent, mut echoed) = (Vec::from_iter(0..=255), [0; 256]);
    large.write_all(&sent).await.unwrap();
    bench.until("a stall", |bench| bench.counters(A, B).held == 156).await;
    assert_eq!((echo(&mut small, 1).await.unwrap(), bench.counters(A, B).passed), (1, 101));
    bench.network.heal();
    tokio::time::timeout(DEADLINE, large.read_exact(&mut echoed)).await.unwrap().unwrap();
    assert_eq!(sent, echoed);
}

#[tokio::test]
async fn a_backlog_does_not_outlast_its_bandwidth_limit() {
    let bench = Bench::new().await;
    let mut stream = bench.connect().await;
    bench.set(A, B, Rule::throttled(1));
    stream.write_all(&[0; 1_000]).await.unwrap();
    bench.until("a backlog", |bench| bench.counters(A, B).slowed == 1_000).await;
    bench.network.heal();
    bench.until("its delivery", |bench| bench.counters(A, B).passed == 1_000).await;
}
