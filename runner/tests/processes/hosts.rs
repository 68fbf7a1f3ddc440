//! Nodes on other hosts. Each host is a network namespace with a real sshd.

use std::fs;
use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};

use nix::sys::signal::Signal;

use crate::grpc::{CLIENT, target};
use crate::harness::{Bench, Outcome, Slots, WHITEWATER, finish, lines, one_core, signal, until};
use crate::mutants::{FEW_KEYS, STALE_LEADER};

const HOSTS: &str = r#"
[hosts]
command = "ssh -F ssh_config {host}"
list = ["192.0.2.1", "192.0.2.2", "192.0.2.3"]
"#;
/// A custom fault that changes the host itself, with a script that has to be copied there.
const MARK: &str = r#"
[faults.mark]
start = ["./server.sh", "touch", "/var/tmp/mark $(of) '{name}'"]
stop = ["./server.sh", "rm", "/var/tmp/mark $(of) '{name}'"]
"#;

struct Site {
    bench: Bench,
    script: Child,
    _slots: Slots,
}

impl Site {
    fn start() -> Option<Self> {
        let probe = "PATH=$PATH:/usr/sbin:/sbin; for it in ssh sshd ip; do command -v $it || exit; done; unshare --net --time nft list tables";
        if !Command::new("sh").args(["-c", probe]).output().unwrap().status.success() {
            eprintln!("skipped: the tests of other hosts need root, ssh, sshd, ip and nft");
            return None;
        }
        let (_slots, bench) = (one_core(), Bench::new());
        let mut command = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/hosts/up.sh"));
        command.arg(bench.path("")).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut site = Self { bench, script: command.spawn().unwrap(), _slots };
        let line = BufReader::new(site.script.stdout.take().unwrap()).lines().next();
        assert_eq!(line.unwrap().unwrap(), "ready");
        site.bench.script("exec \"$@\"");
        target(&site.bench, &format!("{CLIENT}{MARK}{HOSTS}agent = '{WHITEWATER}'"));
        Some(site)
    }

    /// Starts a program in the runner's network.
    fn spawn(&self, words: &[&str]) -> Child {
        let mut command = self.bench.program("nsenter");
        command.args(["--net", "-t", &self.script.id().to_string()]).args(words);
        command.current_dir(self.bench.path("")).spawn().unwrap()
    }

    fn whitewater(&self, arguments: &str) -> Child {
        self.spawn(&[vec![WHITEWATER], arguments.split(' ').collect()].concat())
    }

    fn call(&self, arguments: &str) -> Outcome {
        finish(self.whitewater(arguments), arguments)
    }

    fn on_host(&self, host: u32, script: &str) -> String {
        let ssh = self.spawn(&["ssh", "-F", "ssh_config", &format!("192.0.2.{host}"), script]);
        finish(ssh, script).expect(0).stdout
    }

    /// The rules, files and processes of runs on all hosts.
    fn traces(&self) -> String {
        let script = "nft list ruleset; ls -A /var/tmp; cat /proc/[0-9]*/cmdline | grep -ao 'whitewate[r]'; true";
        (1..=3).map(|host| self.on_host(host, script)).collect()
    }

    /// Starts a run, and waits until it has a partition, a pause and a custom fault at once.
    fn run_into_faults(&self) -> Child {
        let program = "start cut: isolate n1\nstart held: pause n3\ncustom n2 named mark for 600s";
        fs::write(self.bench.path("p.faults"), program).unwrap();
        let mut run = self.whitewater("run --target t.toml --program p.faults --rate 50");
        until("the faults", || {
            assert!(run.try_wait().unwrap().is_none(), "the run has ended early");
            let traces = self.traces();
            (traces.contains(" drop\n") && traces.contains("mark $(of) 'n")).then_some(())
        });
        run
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        // This closes its input.
        let _ = self.script.wait();
    }
}

#[test]
#[ignore = "in .ci/acceptance"]
fn etcd_survives_every_family_that_works_on_hosts() {
    let Ok(etcd) = std::env::var("WHITEWATER_TEST_ETCD") else {
        return eprintln!("skipped: WHITEWATER_TEST_ETCD is not set");
    };
    let Some(site) = Site::start() else { return };
    let text = include_str!("../../crates/targets/builtin/etcd.toml").to_owned() + HOSTS;
    fs::write(site.bench.path("etcd.toml"), text).unwrap();
    let families = "kill,pause,partition,membership,transfer,custom";
    let flags =
        format!("--server {etcd} --faults {families} --seed 1 --rate 100 --choice value_bytes=100");
    site.call(&format!("run --target etcd.toml {flags}")).expect(0);
    let faults = lines(&site.bench.latest().join("faults.jsonl"));
    for family in families.split(',') {
        assert!(
            faults.iter().any(|it| it["kind"] == family && it["effective"] == true),
            "{family}"
        );
    }
    assert!(site.bench.read("logs/n2.log").contains("192.0.2.2"));
    let left_out = &site.bench.record()["settings"]["families_left_out"];
    assert!(left_out["power"].as_str().unwrap().contains("other hosts"), "{left_out}");
    assert_eq!(site.traces(), "");
}

#[test]
#[ignore = "in .ci/run"]
fn a_stale_read_behind_a_firewall_is_found_and_the_data_is_fetched() {
    let Some(site) = Site::start() else { return };
    site.call("try t.toml").expect(0);
    let faults = site.bench.faults(STALE_LEADER);
    let flags = format!("{FEW_KEYS} {faults} --server-arg=--mutant=leader-local-read");
    let found = site.call(&format!("run --target t.toml {flags}")).expect(1);
    assert_eq!(site.bench.record()["signature"], "linearizability/stale-read", "{found:?}");
    assert!(fs::read_dir(site.bench.latest().join("data/n3")).unwrap().next().is_some());
    assert_eq!(site.traces(), "");
}

#[test]
#[ignore = "in .ci/run"]
fn nothing_remains_if_the_runner_is_killed_or_falls_silent() {
    let Some(site) = Site::start() else { return };
    for (sent, exit) in [(Signal::SIGKILL, -1), (Signal::SIGSTOP, 4)] {
        let run = site.run_into_faults();
        signal(&run, sent);
        until("the hosts to clean up", || site.traces().is_empty().then_some(()));
        signal(&run, Signal::SIGCONT);
        finish(run, "run").expect(exit);
    }
}

#[test]
#[ignore = "in .ci/run"]
fn a_lost_host_is_an_environment_error() {
    let Some(site) = Site::start() else { return };
    let run = site.run_into_faults();
    let link = |state| finish(site.spawn(&["ip", "link", "set", "host1", state]), "ip").expect(0);
    link("down");
    let outcome = finish(run, "run").expect(4);
    assert!(site.bench.read("run.json").contains("lost control of 192.0.2.1"), "{outcome:?}");
    site.call("check latest").expect(4);
    link("up");
    until("the host's network", || {
        (finish(site.spawn(&["ssh", "-F", "ssh_config", "192.0.2.1", "true"]), "ssh").exit == 0)
            .then_some(())
    });
    until("the hosts to clean up", || site.traces().is_empty().then_some(()));
}

#[test]
#[ignore = "in .ci/run"]
fn hosts_that_cannot_be_used_are_explained() {
    let local = "command = 'env'\nlist = ['127.0.9.1', '127.0.9.2', '127.0.9.3']";
    for (section, flags, exit, part) in [
        (local, "--nodes 5", 2, "5 nodes need 5 hosts"),
        (local, "--faults disk", 2, "runs on other hosts"),
        (local, "--deterministic", 2, "follow real time"),
        (local, "", 4, "the runner's own machine"),
        (&local.replace("9.2", "9.1"), "", 4, "two hosts have the address"),
        (&local.replace("127.0.9.2", "-oOption"), "", 2, "invalid host name"),
        (&local.replace("env", "sh -c \"echo denied >&2\""), "", 4, "printed “denied”"),
        (&format!("{local}\ncopy = ['missing']"), "", 4, "could not copy"),
    ] {
        let bench = Bench::new();
        let dir = bench.path("").display().to_string();
        let target = target(
            &bench,
            &format!("{CLIENT}[hosts]\nagent = '{WHITEWATER}'\ndir = '{dir}'\n{section}"),
        );
        let outcome = bench.call(&format!("run --target {target} {flags}")).expect(exit);
        assert!(outcome.stderr.contains(part), "{outcome:?}");
        let mut names = fs::read_dir(dir).unwrap().map(|it| it.unwrap().file_name());
        assert!(!names.any(|it| it.to_string_lossy().starts_with("whitewater-")), "{outcome:?}");
    }
}

#[test]
#[ignore = "in .ci/run"]
fn the_agent_the_folder_and_the_firewall_command_are_those_of_the_target_file() {
    let Some(site) = Site::start() else { return };
    let agent = format!("agent = '{WHITEWATER}'\n");
    for (keys, part) in [
        ("agent = 'no-such-agent'".to_owned(), "no-such-agent"),
        (format!("{agent}dir = '/proc/no-such-folder'"), "/proc/no-such-folder"),
        (format!("{agent}nft = 'no-such-firewall'"), "no-such-firewall"),
    ] {
        target(&site.bench, &format!("{CLIENT}{HOSTS}{keys}"));
        let outcome = site.call("run --target t.toml --faults partition").expect(4);
        assert!(outcome.stderr.contains(part), "{outcome:?}");
    }
}

#[test]
#[ignore = "in .ci/run"]
fn a_second_runner_moves_to_other_ports_and_gets_no_terminal() {
    let Some(site) = Site::start() else { return };
    let text = fs::read_to_string(site.bench.path("t.toml")).unwrap();
    let (before, after) = text.split_once("\ncommand = ").unwrap();
    let after = after.split_once('\n').unwrap().1;
    for (name, script) in [("first", "exec sleep 600"), ("second", "echo port {grpc}")] {
        let text = format!("{before}\ncommand = ['sh', '-c', '{script}']\n{after}");
        fs::write(site.bench.path(&format!("{name}.toml")), text).unwrap();
    }
    // The first runner is the third host. Its node never listens, so only a lock can keep the second run away.
    let folder = site.bench.path("").display().to_string();
    let line =
        format!("cd {folder} && {WHITEWATER} run --target first.toml --nodes 1 --faults none");
    let mut first = site.spawn(&["ssh", "-F", "ssh_config", "192.0.2.3", &line]);
    until("the first node", || {
        site.on_host(1, "ls -d /var/tmp/*/data/n1; true").contains("data").then_some(())
    });
    let config = fs::read_to_string(site.bench.path("ssh_config")).unwrap();
    let shared = "RequestTTY force\nControlMaster auto\nControlPath master\nControlPersist 60\n";
    fs::write(site.bench.path("ssh_config"), config + shared).unwrap();
    let second = site.call("run --target second.toml --nodes 1 --faults none --runs-dir other");
    first.kill().and_then(|()| first.wait()).unwrap();
    assert!((second.stdout.clone() + &second.stderr).contains("port 7116"), "{second:?}");
    assert!(!site.bench.path("master").exists());
}
