//! Checks that real programs under the filter connect to the addresses in the routing table.
//!
//! The program is this test binary. It is started again, installs the filter, and runs the scenario
//! that an environment variable names.

#![expect(clippy::unwrap_used, reason = "a missing value fails the test")]

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{Arc, Barrier, Mutex, mpsc};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::sockopt::SocketError;
use nix::sys::socket::{
    AddressFamily, Backlog, MsgFlags, SockFlag, SockType, SockaddrIn, bind, connect, getsockname,
    getsockopt, listen, sendto, socket,
};
use whitewater_redirect::{
    Answer, Answers, Calls, Dial, Dials, Syncs, connections_dropped, hand_over, pair, supervise,
};

const DEADLINE: Duration = Duration::from_secs(20);
const PART: &str = "WHITEWATER_TEST_PART";
const TO: &str = "WHITEWATER_TEST_TO";
const FILE: &str = "WHITEWATER_TEST_FILE";
const LATE: Duration = Duration::from_millis(30);
const THREADS: usize = 100;
const DIALS: Calls = Calls { dials: true, syncs: false };
const JAVA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/Dial.java");

/// Starts a server that sends one letter to each client.
fn server(letter: u8) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    thread::spawn(move || {
        for stream in listener.incoming() {
            let _ = stream.unwrap().write_all(&[letter]);
        }
    });
    address
}

#[derive(Default)]
struct Table {
    routes: BTreeMap<SocketAddr, SocketAddr>,
    seen: Mutex<Vec<Dial>>,
}

impl Dials for Table {
    fn route(&self, destination: SocketAddr) -> Option<SocketAddr> {
        self.routes.get(&destination).copied()
    }

    fn note(&self, dial: Dial) {
        self.seen.lock().unwrap().push(dial);
    }
}

/// A program under the filter, with its supervisor.
struct Program {
    child: Child,
    supervisor: JoinHandle<()>,
    table: Arc<Table>,
}

impl Program {
    fn start(scenario: &str, to: SocketAddr, routes: &[(SocketAddr, SocketAddr)]) -> Self {
        let routes = routes.iter().copied().collect();
        let table = Arc::new(Table { routes, ..Table::default() });
        let (ours, theirs) = pair().unwrap();
        let supervisor = supervise(ours, table.clone().into()).unwrap();
        let child = scenario_command(scenario, to).stdin(theirs).spawn().unwrap();
        Self { child, supervisor, table }
    }

    /// Waits until both the program and its supervisor have ended.
    fn end(mut self) -> (ExitStatus, Vec<Dial>) {
        let status = self.child.wait().unwrap();
        let (ended, end) = mpsc::channel();
        thread::spawn(move || ended.send(self.supervisor.join()));
        end.recv_timeout(DEADLINE).expect("the supervisor ends with its program").unwrap();
        let seen = self.table.seen.lock().unwrap().clone();
        (status, seen)
    }
}

/// The command that runs a scenario in a new process of this test binary.
fn scenario_command(scenario: &str, to: SocketAddr) -> Command {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["the_program_plays_its_part", "--exact", "--nocapture", "--test-threads=1"]);
    command.env(PART, scenario).env(TO, to.to_string()).stdout(Stdio::null());
    command
}

/// The entry point of the child process; it does nothing as a normal test. A panic gives exit code
/// 101.
#[test]
fn the_program_plays_its_part() {
    let Ok(scenario) = std::env::var(PART) else { return };
    let to: SocketAddr = std::env::var(TO).unwrap().parse().unwrap();
    let scenario = match scenario.strip_prefix("free ") {
        Some(rest) => rest.to_owned(),
        None if scenario == "syncs" => {
            hand_over(std::io::stdin().as_fd(), Calls { dials: false, syncs: true }).unwrap();
            scenario
        }
        None => {
            hand_over(std::io::stdin().as_fd(), DIALS).unwrap();
            scenario
        }
    };
    match scenario.as_str() {
        "syncs" => {
            let file = std::fs::File::create(std::env::var(FILE).unwrap()).unwrap();
            assert_eq!(file.sync_all().unwrap_err().raw_os_error(), Some(nix::libc::EIO));
            let start = Instant::now();
            file.sync_data().unwrap();
            assert!(start.elapsed() >= LATE);
            assert_eq!(
                read_letter(TcpStream::connect(to).unwrap()),
                b'r',
                "connections are not intercepted"
            );
        }
        "blocking" => assert_eq!(read_letter(TcpStream::connect(to).unwrap()), b'p'),
        "passes" => assert_eq!(read_letter(TcpStream::connect(to).unwrap()), b'r'),
        "non-blocking" => assert_eq!(dial_without_waiting(to), Ok(b'p')),
        "refused" => {
            let error = TcpStream::connect(to).unwrap_err();
            assert_eq!(error.kind(), std::io::ErrorKind::ConnectionRefused);
            assert_eq!(dial_without_waiting(to), Err(Errno::ECONNREFUSED));
        }
        "mapped" => {
            let mapped = Ipv4Addr::LOCALHOST.to_ipv6_mapped();
            assert_eq!(read_letter(TcpStream::connect((mapped, to.port())).unwrap()), b'p');
        }
        "threads" => {
            let barrier = Barrier::new(THREADS);
            thread::scope(|scope| {
                for _ in 0..THREADS {
                    scope.spawn(|| {
                        barrier.wait();
                        assert_eq!(read_letter(TcpStream::connect(to).unwrap()), b'p');
                        assert_eq!(dial_without_waiting(to), Ok(b'p'));
                    });
                }
            });
        }
        "descendant" => assert!(scenario_command("free blocking", to).status().unwrap().success()),
        "datagram" => {
            let own = UdpSocket::bind("127.0.0.1:0").unwrap();
            own.connect(to).unwrap();
            assert_eq!(own.peer_addr().unwrap(), to);
        }
        "one buffer" => connect_both_kinds(to),
        "fast open" => {
            let own = tcp(SockFlag::empty());
            let flags = MsgFlags::from_bits_retain(0x2000_0000);
            let sent = sendto(own.as_raw_fd(), b"x", &in_address(to), flags);
            assert_eq!(sent, Err(Errno::EOPNOTSUPP));
        }
        "interrupted" => panic!("{}", Command::new("python3").args(["-c", INTERRUPTED]).exec()),
        "twice" => panic!("{}", Command::new("python3").args(["-c", TWICE]).exec()),
        "stalled" => panic!("{}", Command::new("python3").args(["-c", STALLED]).exec()),
        "jvm" => panic!("{}", Command::new("java").arg(JAVA).exec()),
        other => panic!("unknown scenario {other}"),
    }
}

/// Interrupts each `connect` with one signal, slightly later each time, to cover every phase of the
/// call. Signals that arrive faster than a call is answered would block it forever, as with any
/// slow call.
const INTERRUPTED: &str = r#"
import os, signal, socket
host, port = os.environ["WHITEWATER_TEST_TO"].split(":")
signal.signal(signal.SIGALRM, lambda *_: None)
signal.siginterrupt(signal.SIGALRM, False)
answers = {}
for dial in range(1000):
    own = socket.socket()
    own.setblocking(False)
    signal.setitimer(signal.ITIMER_REAL, 0.000001 + dial % 250 * 0.000001)
    answer = own.connect_ex((host, int(port)))
    answers[answer] = answers.get(answer, 0) + 1
    own.close()
signal.setitimer(signal.ITIMER_REAL, 0)
# Before Linux 5.19 a response can be lost. The call is then restarted, and finds the socket connected.
assert 115 in answers and not set(answers) - {115, 0}, answers
"#;

/// Calls `connect` a second time to learn the result, as Perl does. Also registers a socket with
/// `epoll` before connecting, as Netty does.
const TWICE: &str = r#"
import errno, os, select, socket
host, port = os.environ["WHITEWATER_TEST_TO"].split(":")
own = socket.socket()
assert [own.connect_ex((host, int(port))) for _ in range(2)] == [0, errno.EISCONN]
assert own.recv(1) == b"p"
own = socket.socket()
own.setblocking(False)
own.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
watch = select.epoll()
watch.register(own, select.EPOLLIN)
assert own.connect_ex((host, int(port))) == errno.EINPROGRESS
assert watch.poll(20) == [(own.fileno(), select.EPOLLIN)]
assert [own.connect_ex((host, int(port))) for _ in range(2)] == [0, errno.EISCONN]
assert own.recv(1) == b"p" and own.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
"#;

/// Repeats `connect` on a connection that never completes. A blocking call must still honour
/// signals and its timeout.
const STALLED: &str = r#"
import errno, os, signal, socket, struct, threading, time
host, port = os.environ["WHITEWATER_TEST_TO"].split(":")
own = socket.socket()
own.setblocking(False)
said = [own.connect_ex((host, int(port))) for _ in range(3)]
assert said == [errno.EINPROGRESS, errno.EALREADY, errno.EALREADY], said
own = socket.socket()
own.setsockopt(socket.SOL_SOCKET, socket.SO_SNDTIMEO, struct.pack("ll", 0, 10_000))
# Linux returns EINPROGRESS. If the supervisor has started the connection, that becomes EALREADY.
assert own.connect_ex((host, int(port))) in (errno.EINPROGRESS, errno.EALREADY)
class Heard(Exception): pass
def hear(*_): raise Heard
signal.signal(signal.SIGALRM, hear)
# An earlier signal would end the call before the supervisor has seen it.
def interrupt(own, thread):
    SYN_SENT, deadline = 2, time.monotonic() + 20
    while own.getsockopt(socket.SOL_TCP, socket.TCP_INFO, 1)[0] != SYN_SENT:
        if time.monotonic() > deadline: os._exit(1)
        time.sleep(0.001)
    signal.pthread_kill(thread, signal.SIGALRM)
own = socket.socket()
try:
    threading.Thread(target=interrupt, args=(own, threading.get_ident())).start()
    own.connect((host, int(port)))
    raise AssertionError("the connection succeeded")
except Heard: pass
"#;

/// Connects a stream socket and then a datagram socket, with the address in the same buffer.
fn connect_both_kinds(to: SocketAddr) {
    let (address, own) = (Box::new(in_address(to)), UdpSocket::bind("127.0.0.1:0").unwrap());
    connect(tcp(SockFlag::empty()).as_raw_fd(), &*address).unwrap();
    connect(own.as_raw_fd(), &*address).unwrap();
    assert_eq!(own.peer_addr().unwrap(), to);
}

fn read_letter(mut stream: TcpStream) -> u8 {
    let mut letter = [0];
    stream.read_exact(&mut letter).unwrap();
    letter[0]
}

fn tcp(flags: SockFlag) -> std::os::fd::OwnedFd {
    socket(AddressFamily::Inet, SockType::Stream, flags, None).unwrap()
}

fn in_address(address: SocketAddr) -> SockaddrIn {
    let SocketAddr::V4(address) = address else { panic!("{address} is not an IPv4 address") };
    SockaddrIn::from(address)
}

/// Connects without blocking, as an event loop does.
fn dial_without_waiting(to: SocketAddr) -> Result<u8, Errno> {
    let own = tcp(SockFlag::SOCK_NONBLOCK);
    assert_eq!(connect(own.as_raw_fd(), &in_address(to)), Err(Errno::EINPROGRESS));
    let mut look = [PollFd::new(own.as_fd(), PollFlags::POLLOUT)];
    let deadline = PollTimeout::try_from(DEADLINE).unwrap();
    assert_eq!(poll(&mut look, deadline), Ok(1), "connected or failed within the deadline");
    match getsockopt(&own, SocketError).unwrap() {
        0 => {}
        error => return Err(Errno::from_raw(error)),
    }
    let stream = TcpStream::from(own);
    stream.set_nonblocking(false).unwrap();
    Ok(read_letter(stream))
}

fn redirected(scenario: &str) -> Vec<Dial> {
    let (real, proxy) = (server(b'r'), server(b'p'));
    let (status, seen) = Program::start(scenario, real, &[(real, proxy)]).end();
    assert!(status.success(), "{scenario}: {status}, {} dials", seen.len());
    let other = seen.iter().find(|dial| **dial != Dial::Redirected(real));
    assert_eq!(other, None, "{scenario}");
    seen
}

fn is_installed(program: &str, flag: &str) -> bool {
    let is_found = Command::new(program).arg(flag).output().is_ok_and(|it| it.status.success());
    if !is_found {
        eprintln!("skipped: {program} is not installed");
    }
    is_found
}

#[test]
fn all_ways_of_connecting_are_redirected() {
    for scenario in ["blocking", "non-blocking", "mapped", "descendant", "one buffer"] {
        assert_eq!(redirected(scenario).len(), 1, "{scenario}");
    }
}

#[test]
fn a_hundred_threads_dial_at_once() {
    assert_eq!(redirected("threads").len(), 2 * THREADS);
}

#[test]
fn an_unrouted_connection_passes_and_is_recorded() {
    let (real, elsewhere) = (server(b'r'), server(b'p'));
    let (status, seen) = Program::start("passes", real, &[(elsewhere, elsewhere)]).end();
    assert!(status.success(), "{status}");
    assert_eq!(seen, [Dial::Passed(real)]);
}

#[test]
fn a_refusal_reaches_the_program_as_its_own() {
    let real = server(b'r');
    let nobody = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let (status, seen) = Program::start("refused", real, &[(real, nobody)]).end();
    assert!(status.success(), "{status} {seen:?}");
}

#[test]
fn a_dial_that_a_signal_interrupts_is_answered_once() {
    if is_installed("python3", "-V") {
        assert!(redirected("interrupted").len() >= 1000);
    }
}

#[test]
fn connect_returns_its_usual_results() {
    if !is_installed("python3", "-V") {
        return;
    }
    redirected("twice");
    let (real, (_listener, address, _filler)) = (server(b'r'), full_listener());
    let (status, seen) = Program::start("stalled", real, &[(real, address)]).end();
    assert!(status.success(), "{status}");
    assert_eq!(seen.len(), 3, "each socket connects once: {seen:?}");
}

#[test]
fn a_jvm_is_redirected_too() {
    if !is_installed("java", "-version") {
        return;
    }
    assert_eq!(redirected("jvm").len(), 2);
}

#[test]
fn datagrams_and_fast_open_are_not_redirected() {
    let (real, proxy) = (server(b'r'), server(b'p'));
    for scenario in ["datagram", "fast open"] {
        let (status, seen) = Program::start(scenario, real, &[(real, proxy)]).end();
        assert!(status.success() && seen.is_empty(), "{scenario}: {status} {seen:?}");
    }
}

/// Fails the first sync and delays the later ones.
#[derive(Default)]
struct FirstFails(Mutex<Vec<std::path::PathBuf>>);

impl Syncs for FirstFails {
    fn answer(&self, file: Option<&std::path::Path>) -> Answer {
        let mut seen = self.0.lock().unwrap();
        seen.push(std::fs::read_link(file.unwrap()).unwrap());
        match seen.len() {
            1 => Answer { error: Some(nix::libc::EIO), ..Answer::default() },
            _ => Answer { after: LATE, error: None },
        }
    }
}

#[test]
fn syncs_are_answered_with_their_file() {
    let (ours, theirs) = pair().unwrap();
    let syncs = Arc::new(FirstFails::default());
    let supervisor = supervise(ours, Answers { dials: None, syncs: Some(syncs.clone()) }).unwrap();
    let file = std::env::temp_dir().join(format!("whitewater-syncs-{}", std::process::id()));
    let status =
        scenario_command("syncs", server(b'r')).env(FILE, &file).stdin(theirs).status().unwrap();
    supervisor.join().unwrap();
    std::fs::remove_file(&file).unwrap();
    assert!(status.success(), "{status}");
    assert_eq!(*syncs.0.lock().unwrap(), [file.clone(), file]);
}

#[test]
fn the_supervisor_ends_if_no_listener_is_sent() {
    let real = server(b'r');
    let (status, seen) = Program::start("free passes", real, &[]).end();
    assert!(status.success() && seen.is_empty(), "{status} {seen:?}");
}

/// Creates a listener with a full queue, which drops every SYN.
fn full_listener() -> (std::os::fd::OwnedFd, SocketAddr, TcpStream) {
    let listener = tcp(SockFlag::empty());
    bind(listener.as_raw_fd(), &SockaddrIn::new(127, 0, 0, 1, 0)).unwrap();
    listen(&listener, Backlog::new(0).unwrap()).unwrap();
    let own: SockaddrIn = getsockname(listener.as_raw_fd()).unwrap();
    let address = SocketAddr::from((own.ip(), own.port()));
    let filler = TcpStream::connect(address).unwrap();
    (listener, address, filler)
}

#[test]
fn the_supervisor_ends_if_the_program_is_killed_while_connecting() {
    let real = server(b'r');
    let (listener, address, _filler) = full_listener();
    let mut program = Program::start("threads", real, &[(real, address)]);
    let end = Instant::now() + DEADLINE;
    let dialled = |program: &Program| program.table.seen.lock().unwrap().len();
    while dialled(&program) < THREADS || connections_dropped(&listener).unwrap() == 0 {
        assert!(Instant::now() < end, "{} dials seen", dialled(&program));
        thread::sleep(Duration::from_millis(1));
    }
    assert_eq!(dialled(&program), THREADS, "all threads are blocked in their first connect");
    program.child.kill().unwrap();
    program.end();
}

#[test]
fn without_pidfd_getfd_the_address_is_rewritten_in_memory() {
    // A filter cannot be removed, so use a separate thread. Its children inherit the filter, as in
    // a container.
    let denied = thread::spawn(|| {
        use seccompiler::{BpfProgram, SeccompAction, SeccompFilter, apply_filter};
        let denied = [(nix::libc::SYS_pidfd_getfd, Vec::new())].into_iter().collect();
        let eperm = SeccompAction::Errno(nix::libc::EPERM as u32);
        let machine = std::env::consts::ARCH.try_into().unwrap();
        let filter = SeccompFilter::new(denied, SeccompAction::Allow, eperm, machine).unwrap();
        apply_filter(&BpfProgram::try_from(filter).unwrap()).unwrap();
        all_ways_of_connecting_are_redirected();
        a_hundred_threads_dial_at_once();
        a_dial_that_a_signal_interrupts_is_answered_once();
        connect_returns_its_usual_results();
        datagrams_and_fast_open_are_not_redirected();
    });
    denied.join().unwrap();
}
