//! Targets without a client, and the causes that `try` finds on servers that are not finished.

use std::fs;

use crate::deterministic;
use crate::grpc::target;
use crate::harness::{Bench, Outcome, lines};

/// Nodes that listen only on 127.0.0.1, greet each other, and then only claim things.
const PRETENDER: &str = r#"
import json, socket, socketserver, sys, threading, time
from http.server import BaseHTTPRequestHandler
mode, me, port, peers = sys.argv[1], int(sys.argv[2]), int(sys.argv[3]), sys.argv[4].split(",")
data, own = {}, "::1" if mode == "ipv6" else None
family = socketserver.TCPServer.address_family = socket.AF_INET6 if own else socket.AF_INET
class Handler(BaseHTTPRequestHandler):
    def answer(self, status, text=""):
        self.send_response(status); self.end_headers(); self.wfile.write(text.encode())
    def do_GET(self):
        if self.path != "/status":
            return self.answer(200, data[self.path]) if self.path in data else self.answer(404)
        term = int(time.time() * 2) if mode == "unstable" else 3
        self.answer(200, json.dumps({"term": term, "leads": term % 3 + 1 == me}))
    def do_PUT(self):
        value = self.rfile.read(int(self.headers["content-length"])).decode()
        if mode == "late":
            threading.Timer(1, data.__setitem__, (self.path, value)).start()
        self.answer({"accepts": 202, "late": 200}.get(mode, 500))
    def log_message(self, *words): pass
def greet():
    while True:
        for host, port in (peer.split(":") for peer in peers):
            with socket.socket(family) as peer:
                peer.settimeout(0.2); peer.connect_ex((own or host, int(port)))
        time.sleep(0.2)
threading.Thread(target=greet, daemon=True).start()
socketserver.ThreadingTCPServer.allow_reuse_address = True
socketserver.ThreadingTCPServer((own or "127.0.0.1", port + 2000 * (mode == "elsewhere")), Handler).serve_forever()
"#;
const NODES: &str = r#"
ports = ["http"]
command = "python3 pretender.py MODE {id} {http} {others.http}"
status.http = { get = "/status", leads = "/leads", term = "/term" }
times = { election = "500ms", restart = "6s", liveness = "BOUND" }
"#;
const CLIENT: &str = r#"
[client.http]
read = { get = "/{key}", absent = { status = 404 } }
write = { put = "/{key}", body = "{value}" }
"#;

fn pretend(bench: &Bench, mode: &str, client: &str, command: &str) -> Outcome {
    fs::write(bench.path("pretender.py"), PRETENDER).unwrap();
    // With a short bound, the lack of writes would be a violation by itself.
    let bound = if mode == "unstable" { "5min" } else { "3s" };
    fs::write(bench.path("t.toml"), NODES.replace("MODE", mode).replace("BOUND", bound) + client)
        .unwrap();
    bench.call(&format!("{command} {} --nodes 3", bench.path("t.toml").display()))
}

#[test]
#[ignore = "in .ci/run"]
fn a_correct_server_passes_without_a_client_and_the_verdict_says_so() {
    let bench = Bench::new();
    let target = target(&bench, "");
    let tried = bench.call(&format!("try {target}")).expect(0);
    assert!(tried.stdout.contains("ok       a new leader after kill -9"), "{tried:?}");
    let outcome =
        bench.call(&format!("run --target {target} --nodes 3 --seed 1 --time 15s")).expect(0);
    assert!(outcome.stdout.contains("no data was tested"), "{outcome:?}");
    assert!(bench.read("report.html").contains("no data was tested"));
    bench.call(&format!("check {}", bench.latest().display())).expect(0);
    let refused = bench.call(&format!("run --target {target} --workload register")).expect(2);
    assert!(refused.stderr.contains("needs a client"), "{refused:?}");
}

#[test]
#[ignore = "in .ci/run"]
fn election_bugs_are_found_without_a_client() {
    let Some(bench) = deterministic::bench() else { return };
    let run = |mutant: &str, program: &str| {
        let flags = "--deterministic --target black-box --workload elections --nodes 3 --seed 1";
        bench.run_decided(&format!("{flags} --mutant {mutant} {}", bench.faults(program))).expect(1)
    };
    run("quorum-off-by-one", "isolate-each all for 3s");
    // This mutant forgets only a term of which it has no entry. Without pre-vote, an isolated node reaches one.
    let program = "start cut: isolate chosen for 2s\nkill chosen for 200ms then 1s";
    run("term-volatile --choice elections=plain", program);
    assert_eq!(bench.record()["signature"], "terms/term-went-back");
}

#[test]
#[ignore = "in .ci/run"]
fn a_leader_that_is_never_replaced_is_a_violation() {
    for effect in ["pause", "isolate"] {
        let Some(bench) = deterministic::bench() else { return };
        let faults = bench.faults(&format!("{effect} leader for 5s"));
        let command = format!("run --deterministic --json --seed 1 {faults} --target");
        let outcome = pretend(&bench, "fixed", "", &command).expect(1);
        assert_eq!(bench.record()["signature"], "liveness/no-leader", "{outcome:?}");
    }
}

#[test]
#[ignore = "in .ci/run"]
fn a_brief_second_leader_shows_in_the_log_of_a_server_without_tcp() {
    const NODE: &str = r#"
import sys, time
print("up")
while True:
    time.sleep(1)
    if sys.argv[1] != "3": print("Leader in 7")
    if sys.argv[1] != "1": print("follower")
"#;
    const FILE: &str = r#"
ports = ["raft"]
command = "python3 node.py {id}"
ready = "log ^up"
status.log = { leads = '(?i)leader in (?<term>\d+)', follows = "follower" }
"#;
    let bench = Bench::new();
    fs::write(bench.path("node.py"), NODE).unwrap();
    fs::write(bench.path("t.toml"), FILE).unwrap();
    let flags = "--nodes 3 --faults none --time 5s --fail-fast";
    bench.call(&format!("run {flags} --target {}", bench.path("t.toml").display())).expect(1);
    assert_eq!(bench.record()["signature"], "leader-per-term/two-leaders");
}

#[test]
#[ignore = "in .ci/run"]
fn nodes_that_use_only_the_ipv6_loopback_are_reached_and_partitioned() {
    if std::net::TcpListener::bind("[::1]:0").is_err() {
        return eprintln!("skipped: no IPv6 loopback");
    }
    let bench = Bench::new();
    let command = format!("run --seed 1 {} --target", bench.faults("isolate chosen for 2s"));
    let outcome = pretend(&bench, "ipv6", "", &command).expect(0);
    let faults = lines(&bench.latest().join("faults.jsonl"));
    assert!(faults.iter().any(|it| it["effective"] == true), "{faults:?}");
    assert!(bench.read("run.json").contains("6 of 6 pairs of nodes connected"), "{outcome:?}");
}

#[test]
#[ignore = "in .ci/run"]
fn a_cluster_that_cannot_keep_a_leader_is_no_environment_error() {
    let outcome =
        pretend(&Bench::new(), "unstable", CLIENT, "run --seed 1 --rate 30 --clients 4 --target")
            .expect(3);
    assert!(outcome.stdout.contains("cannot keep a leader"), "{outcome:?}");
}

#[test]
#[ignore = "in .ci/run"]
fn try_tells_mistakes_in_the_file_from_bugs_in_the_server() {
    for (mode, is_in_server, part) in [
        ("accepts", false, "add ok = { status = 202 }"),
        ("elsewhere", false, "but the process listens on 127.0.0.1:"),
        ("fixed", true, "does not commit writes"),
        ("unstable", true, "times without any fault"),
        ("late", true, "a read was stale"),
    ] {
        let outcome = pretend(&Bench::new(), mode, CLIENT, "try").expect(2);
        let blames = ["probably in the server", "To fix in"].map(|it| outcome.stdout.contains(it));
        assert!(
            blames == [is_in_server, !is_in_server] && outcome.stdout.contains(part),
            "{outcome:?}"
        );
    }
}

#[test]
fn the_shim_from_init_works_as_it_stands() {
    const SERVER: &str = r#"
import socketserver, sys
data = {}
class Handler(socketserver.StreamRequestHandler):
    def handle(self):
        for line in self.rfile:
            op, key, *rest = line.decode()[:-1].split(" ")
            answer = "VALUE " + data[key] if key in data else "MISSING"
            if op != "GET":
                answer = "OK" if op == "SET" or data.get(key) == rest[0] else "MISMATCH"
            if answer == "OK":
                data[key] = rest[-1]
            self.wfile.write(answer.encode() + b"\n")
socketserver.ThreadingTCPServer((sys.argv[1], int(sys.argv[2])), Handler).serve_forever()
"#;
    let bench = Bench::new();
    let file = bench.path("t.toml");
    bench.call(&format!("init --target shim {}", file.display())).expect(0);
    fs::write(bench.path("server.py"), SERVER).unwrap();
    let text = fs::read_to_string(&file).unwrap();
    let text = text.replace("./my-server", "python3 server.py {host} {client}");
    fs::write(&file, text.replace("survives = [\"power\", \"clock\"]", "persistent = false"))
        .unwrap();
    let outcome = bench.call(&format!("try {} --nodes 1", file.display())).expect(0);
    assert!(outcome.stdout.contains("ok       a matching cas"), "{outcome:?}");
}
