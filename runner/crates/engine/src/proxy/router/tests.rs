//! Tests with real pipes that messages follow the rules, that replies reach the right client, and
//! that no node can block the router.

use std::collections::BTreeSet;
use std::io::{PipeReader, PipeWriter};
use std::path::PathBuf;

use serde_json::json;
use tokio::io::Lines;

use super::*;

const DEADLINE: Duration = Duration::from_secs(5);

/// The node's ends of its pipes.
struct FakeNode {
    stdin: Lines<BufReader<pipe::Receiver>>,
    stdout: PipeWriter,
}

impl FakeNode {
    async fn reads(&mut self) -> Value {
        let line =
            timeout(DEADLINE, self.stdin.next_line()).await.expect("timed out waiting for a line");
        serde_json::from_str(&line.unwrap().unwrap()).unwrap()
    }

    fn prints(&mut self, dest: &str, body: &Value) {
        let message = json!({ "src": "n", "dest": dest, "body": body });
        self.stdout.write_all(format!("{message}\n").as_bytes()).unwrap();
    }
}

struct Bench {
    router: Arc<Router>,
    folder: tempfile::TempDir,
}

impl Bench {
    fn new() -> Self {
        let network = Arc::new(Network::for_messages(2, 2));
        let router = Arc::new(Router::new(network, 2, SeededRng::new(1, 0), None));
        Self { router, folder: tempfile::tempdir().unwrap() }
    }

    fn log(&self) -> PathBuf {
        self.folder.path().join("log")
    }

    /// Attaches a node that does not read its input yet.
    fn unread(&self, node: u32) -> (PipeReader, PipeWriter) {
        let (theirs, stdin) = io::pipe().unwrap();
        let (stdout, out) = io::pipe().unwrap();
        self.router.attach(node, Pipes { stdin, stdout }, &self.log()).unwrap();
        (theirs, out)
    }

    /// Attaches a node that has not replied to `init`.
    fn unready(&self, node: u32) -> FakeNode {
        let (theirs, stdout) = self.unread(node);
        let stdin = pipe::Receiver::from_owned_fd(theirs.into()).unwrap();
        FakeNode { stdin: BufReader::new(stdin).lines(), stdout }
    }

    async fn ready(&self, node: u32) -> FakeNode {
        let mut own = self.unready(node);
        let init = own.reads().await;
        assert_eq!(
            (&init["body"]["type"], &init["dest"]),
            (&json!("init"), &json!(format!("n{node}")))
        );
        own.prints("c0", &json!({ "type": "init_ok", "in_reply_to": init["body"]["msg_id"] }));
        self.until("init_ok", || self.router.check_ready(node).is_ok()).await;
        own
    }

    fn set(&self, from: Endpoint, to: Endpoint, rule: Rule) {
        self.router.network.direction(from, to).unwrap().set(rule);
    }

    fn blocked(&self, from: Endpoint, to: Endpoint) -> u64 {
        self.router.network.direction(from, to).unwrap().counters().blocked
    }

    async fn until(&self, condition: &str, holds: impl Fn() -> bool) {
        let waiting = async {
            while !holds() {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        timeout(DEADLINE, waiting)
            .await
            .unwrap_or_else(|_| panic!("timed out waiting for {condition}"));
    }
}

const N1: Endpoint = Endpoint::Node(1);
const N2: Endpoint = Endpoint::Node(2);

fn read() -> Value {
    json!({ "type": "read", "key": 1 })
}

#[tokio::test]
async fn requests_need_a_ready_node_and_replies_reach_their_caller() {
    let bench = Bench::new();
    let mut caller = bench.router.caller(1);
    let lost = caller.ask(1, read(), DEADLINE).await.unwrap_err();
    assert!(!lost.is_sent && lost.reason.contains("is not running"), "{lost:?}");
    let unready = bench.unready(2);
    let lost = caller.ask(2, read(), DEADLINE).await.unwrap_err();
    assert!(!lost.is_sent && lost.reason.contains("has not replied to `init`"), "{lost:?}");
    drop(unready);
    let mut node = bench.ready(1).await;
    for value in [7, 8] {
        let answers = async {
            let request = node.reads().await;
            assert_eq!(request["src"], "c2");
            let request_id = request["body"]["msg_id"].as_u64().unwrap();
            let answer = |to: u64, value: u32| json!({ "type": "read_ok", "in_reply_to": to, "value": value });
            // A reply to another client, a reply to an earlier request, the right reply, and a
            // duplicate.
            node.prints("c1", &answer(request_id, 99));
            node.prints("c2", &answer(request_id - 1, 98));
            node.prints("c2", &answer(request_id, value));
            node.prints("c2", &answer(request_id, 97));
        };
        let (answer, ()) = tokio::join!(caller.ask(1, read(), DEADLINE), answers);
        assert_eq!(answer.unwrap()["value"], value);
    }
    assert_eq!(bench.router.notes(), [""; 0]);
}

#[tokio::test]
async fn a_block_drops_and_counts_messages_in_one_direction_only() {
    let bench = Bench::new();
    let (mut one, mut two) = (bench.ready(1).await, bench.ready(2).await);
    let note = |number: u32| json!({ "type": "note", "number": number });
    bench.set(N1, N2, Rule::Block);
    one.prints("n2", &note(1));
    bench.until("a blocked message", || bench.blocked(N1, N2) > 0).await;
    two.prints("n1", &note(2));
    assert_eq!(one.reads().await["body"]["number"], 2);
    assert_eq!(bench.router.network.pairs(), BTreeSet::from([(2, 1)]));
    bench.set(N1, N2, Rule::Pass);
    one.prints("n2", &note(3));
    assert_eq!(two.reads().await["body"]["number"], 3, "a blocked message is not delivered later");
    bench.set(Endpoint::Client(0), N1, Rule::Block);
    let lost = bench.router.caller(0).ask(1, read(), Duration::from_millis(20)).await.unwrap_err();
    assert!(lost.is_sent, "the client cannot know that its request was dropped");
    one.prints("n1", &note(4));
    assert_eq!(one.reads().await["body"]["number"], 4, "a node can send to itself");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_block_drops_the_inbox_of_a_paused_node_but_not_its_pipe() {
    let bench = Bench::new();
    let mut one = bench.ready(1).await;
    let (unread, _out) = bench.unread(2);
    let long = json!({ "type": "note", "text": "x".repeat(4_000) });
    for _ in 0..100 {
        one.prints("n2", &long);
    }
    let delivered = || bench.router.network.direction(N1, N2).unwrap().counters().passed;
    bench.until("a full pipe", || delivered() > 40_000).await;
    bench.set(N1, N2, Rule::Block);
    let before = delivered();
    let (mut unread, mut read) = (unread, io::sink());
    std::thread::spawn(move || io::copy(&mut unread, &mut read));
    bench.until("a message to be blocked", || bench.blocked(N1, N2) > 0).await;
    assert_eq!(delivered(), before, "nothing is delivered during the block");
}

#[tokio::test]
async fn slow_messages_arrive_late_and_those_that_are_reset_do_not() {
    let bench = Bench::new();
    let (mut one, mut two) = (bench.ready(1).await, bench.ready(2).await);
    bench.set(N1, N2, Rule::delayed(Duration::from_millis(30), Duration::ZERO));
    let sent = Instant::now();
    one.prints("n2", &json!({ "type": "slow" }));
    assert_eq!(two.reads().await["body"]["type"], "slow");
    assert!(sent.elapsed() >= Duration::from_millis(30));
    bench.set(N1, N2, Rule::Reset);
    one.prints("n2", &json!({ "type": "lost" }));
    let counters = || bench.router.network.direction(N1, N2).unwrap().counters();
    bench.until("a reset", || counters().reset == 1).await;
    assert!(counters().slowed > 0);
}

#[tokio::test]
async fn invalid_messages_are_reported_and_a_flood_blocks_no_node() {
    let bench = Bench::new();
    let mut one = bench.ready(1).await;
    let (_unread, _out) = bench.unread(2);
    one.stdout.write_all(b"hello\n").unwrap();
    let mut stdout = one.stdout.try_clone().unwrap();
    let flood = std::thread::spawn(move || {
        let note = format!("{{\"dest\":\"n2\",\"body\":{{\"x\":\"{}\"}}}}\n", "x".repeat(200));
        for _ in 0..2 * INBOX_MAX {
            stdout.write_all(note.as_bytes()).unwrap();
        }
        for _ in 0..6 {
            stdout.write_all(&vec![b'x'; 1 << 20]).unwrap();
        }
        stdout.write_all(b"\n").unwrap();
    });
    bench.until("the flood to be read", || flood.is_finished()).await;
    one.prints("n1", &json!({ "type": "after" }));
    assert_eq!(one.reads().await["body"]["type"], "after");
    let notes = bench.router.notes();
    assert!(notes[0].contains("n1 printed 2 invalid messages"), "{notes:?}");
    assert!(notes[0].contains("longer than 4 MiB"), "{notes:?}");
    assert!(notes[1].contains("n2 read too slowly"), "{notes:?}");
    let log = std::fs::read_to_string(bench.log()).unwrap();
    assert!(log.contains("invalid message: “hello” on stdout, which is not JSON"), "{log}");
    let error = bench.router.check_ready(2).unwrap_err().to_string();
    assert_eq!(error, "it has not replied to `init`");
}

#[tokio::test]
async fn requests_fail_at_once_when_a_node_exits_and_it_can_be_attached_again() {
    let bench = Bench::new();
    let mut node = bench.ready(1).await;
    let mut caller = bench.router.caller(0);
    let ends = async {
        node.reads().await;
        drop(node);
    };
    let (lost, ()) = tokio::join!(caller.ask(1, read(), 10 * DEADLINE), ends);
    let lost = lost.unwrap_err();
    assert!(lost.is_sent && lost.reason == "n1 exited before it replied", "{lost:?}");
    assert!(bench.router.check_ready(1).is_err());
    let _again = bench.ready(1).await;
}

#[tokio::test]
async fn a_held_message_arrives_after_the_hold() {
    let bench = Bench::new();
    let (mut sender, mut receiver) = (bench.ready(1).await, bench.ready(2).await);
    let counters = || bench.router.network.direction(N1, N2).unwrap().counters();
    bench.set(N1, N2, Rule::Hold);
    sender.prints("n2", &read());
    bench.until("the held message", || counters().held > 0).await;
    assert_eq!((counters().passed, counters().blocked), (0, 0));
    bench.set(N1, N2, Rule::Pass);
    assert_eq!(receiver.reads().await["body"], read());
}
