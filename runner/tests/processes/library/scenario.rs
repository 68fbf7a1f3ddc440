//! Scripted scenarios, against the bundled server.

use std::panic::catch_unwind;
use std::time::Duration;

use whitewater::{ChaosTest, Cluster, Error, Level, Node, TransactionStep, Verdict};
use whitewater_client::AdminRequest;

use super::clients::{Grpc, Lossy, admin, test};
use super::decided;
use crate::harness::{Bench, small_cluster};

fn scripted(script: fn(&Cluster)) -> ChaosTest {
    test("").time(Duration::from_secs(60)).scenario(script)
}

/// Writes through the leader, which a busy machine may replace at any time.
fn write(cluster: &Cluster, key: &str, value: u64) {
    cluster.wait_until("a write", || cluster.write(cluster.leader(), key, value).wait().is_ok());
}

#[test]
fn a_script_controls_faults_and_calls_and_leaves_a_plan() {
    let bench = Bench::new();
    let transfer =
        async |leader: &Node, to: &Node| admin(leader, AdminRequest::Transfer(Some(to.id()))).await;
    let script = |cluster: &Cluster| {
        cluster.make_leader(2);
        let partition = cluster.isolate([2]);
        let doomed = cluster.write(2, "lost", 1);
        cluster.leader_other_than(2);
        write(cluster, "x", 2);
        partition.heal();
        let _ = doomed.wait();
        cluster.start_load();
        cluster.kill(cluster.nodes()).heal();
        cluster.pause([3]);
        cluster.wait_until("n3 to fall silent", || cluster.status(3).is_none());
        cluster
            .wait_until("a cas", || cluster.cas(cluster.leader(), "x", 7, 8).wait() == Ok(false));
        cluster.wait_until("a read", || cluster.read(cluster.leader(), "x").wait() == Ok(Some(2)));
    };
    let outcome =
        decided(&bench, || scripted(script).key_value::<Grpc>().transfer_leadership(transfer));
    outcome
        .require_check("scenario")
        .require_check("linearizability")
        .require_family("kill")
        .assert_passed();
    let faults: Vec<_> =
        outcome.faults().iter().map(|it| (it.family.as_str(), &it.nodes[..])).collect();
    assert!(
        faults.ends_with(&[("partition", &[2]), ("kill", &[1, 2, 3]), ("pause", &[3])]),
        "{faults:?}"
    );
    assert!(bench.read("plan.json").contains("partition-isolate-random"));
    bench.call(&format!("check {}", outcome.folder().display())).expect(0);

    let message = |panic: Box<dyn std::any::Any + Send>| *panic.downcast::<String>().unwrap();
    let check = message(catch_unwind(|| outcome.require_check("log-matching")).unwrap_err());
    assert!(check.contains("it needs a target with `append` events"), "{check}");
    let family = message(catch_unwind(|| outcome.require_family("clock")).unwrap_err());
    assert!(family.contains("`ChaosTest::faults`"), "{family}");
}

#[test]
fn a_failed_assertion_is_a_violation() {
    let script = |cluster: &Cluster| {
        let steps = [TransactionStep::Read { key: "x".into() }];
        cluster.wait_until("a read", || {
            cluster.transact(cluster.leader(), &steps).wait() == Ok(vec![vec![]])
        });
        cluster.kill([1]);
        assert_eq!(cluster.nodes().len(), 99, "too few nodes");
    };
    let outcome =
        decided(&Bench::new(), || scripted(script).transactions::<Grpc>(Level::Serializable));
    assert_eq!(
        (outcome.verdict(), &*outcome.findings()[0].signature),
        (Verdict::Violation, "scenario/failed"),
        "{outcome}"
    );
    assert!(outcome.findings()[0].explanation.contains("too few nodes"), "{outcome}");
}

#[test]
fn the_final_reads_cover_the_keys_of_a_script() {
    let bench = Bench::new();
    let outcome = decided(&bench, || {
        scripted(|cluster| write(cluster, "own-key", 7)).key_value::<Lossy>().keys(2).clients(4)
    });
    assert!(bench.record()["analysis"].to_string().contains(r#""key":"own-key""#), "{outcome}");
}

#[test]
#[ignore = "in .ci/run"]
fn a_script_that_cannot_go_on_does_not_pass() {
    let (bench, _slots) = (Bench::new(), small_cluster());
    let run = |script| {
        scripted(script)
            .key_value::<Grpc>()
            .time(Duration::from_secs(3))
            .runs_dir(bench.path("runs"))
            .run()
    };
    let outcome = run(|cluster| cluster.wait_until("a miracle", || false)).unwrap();
    assert_eq!(outcome.verdict(), Verdict::Undecided, "{outcome}");
    assert!(
        outcome.findings().iter().any(|it| it.explanation.contains("still waiting for a miracle")),
        "{outcome}"
    );
    let rejects = |script, expected| {
        let error = run(script).unwrap_err();
        assert!(matches!(&error, Error::Config(text) if text.contains(expected)), "{error}");
    };
    rejects(|cluster| cluster.kill([9]).heal(), "there is no node 9");
    rejects(|cluster| cluster.inject("flood", []).heal(), "the fault `flood` is unknown");
    rejects(|cluster| cluster.inject("power-random", [1]).heal(), "needs the family `power`");
    rejects(|cluster| drop(cluster.read(1, "k1")), "belong to the workload");
}
