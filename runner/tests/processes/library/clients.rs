//! The bundled server as a user's server, with a gRPC client, status and admin requests in Rust.

use std::time::Duration;

use tonic::transport::{Channel, Endpoint};
use whitewater::{
    ChaosTest, Client, ClientError, KeyValue, Level, MembershipChange, Node, Server, Status,
    TransactionStep, Transactions, Verdict,
};
use whitewater_client::{AdminRequest, Answered, Change, ListValue, Next, Request, Transaction};

use super::decided;
use crate::harness::{Bench, WHITEWATER, lines};

pub(super) struct Grpc(pub(super) whitewater_client::Node<Channel>);

impl Client for Grpc {
    async fn connect(node: &Node) -> Result<Self, ClientError> {
        let channel =
            Endpoint::from_shared(format!("http://{}", node.address()))?.connect().await?;
        Ok(Grpc(whitewater_client::Node::new(channel)))
    }
}

pub(super) fn convert(error: whitewater_client::ClientError) -> ClientError {
    match (error.is_indefinite, &error.next) {
        (true, _) => ClientError::unknown(error),
        (false, Next::Leader { node, .. }) => ClientError::not_leader(Some(*node)),
        (false, _) => ClientError::failed(error),
    }
}

impl Grpc {
    async fn change(&mut self, key: &str, change: Change) -> Result<bool, ClientError> {
        let request = Request::Write { key: key.into(), change, command: (0, 0) };
        Ok(self.0.ask(request, None).await.map_err(convert)?.result == Answered::Written)
    }
}

impl KeyValue for Grpc {
    async fn read(&mut self, key: &str) -> Result<Option<String>, ClientError> {
        let request = Request::Get { key: key.into(), leader_only: false };
        match self.0.ask(request, None).await.map_err(convert)?.result {
            Answered::Value(value) => Ok(value.map(|it| String::from_utf8_lossy(&it).into())),
            other => Err(ClientError::unknown(format!("{other:?}"))),
        }
    }

    async fn write(&mut self, key: &str, value: &str) -> Result<(), ClientError> {
        self.change(key, Change::Put(value.to_owned().into())).await.map(drop)
    }

    async fn cas(&mut self, key: &str, old: &str, new: &str) -> Result<bool, ClientError> {
        let (expected, new) = (Some(old.to_owned().into()), new.to_owned().into());
        self.change(key, Change::Cas { expected, new }).await
    }
}

impl Transactions for Grpc {
    async fn transact(&mut self, steps: &[TransactionStep]) -> Result<Vec<Vec<u64>>, ClientError> {
        let committed =
            self.0.transact(&Transaction::new(steps.to_vec()), None).await.map_err(convert)?;
        let list = |read| if let ListValue::Elements(list) = read { list } else { Vec::new() };
        Ok(committed.reads.into_iter().map(list).collect())
    }
}

pub(super) fn test(arguments: &str) -> ChaosTest {
    let server = Server::new(WHITEWATER)
        .args("server --node-id {id} --listen {host}:{port} --data-dir {dir} {others.peer}")
        .args(arguments)
        .settings("lists.peer = '--peer={id}={host}:{port}'\ntimes.election = '500ms'");
    ChaosTest::new(server).time(Duration::from_secs(6)).status(async |node: &Node| {
        let status = Grpc::connect(node).await?.0.status(None).await?;
        let plain = Status::new(status.is_leader(), status.term).commit(status.commit);
        Ok(match status.members.is_settled(status.commit) {
            true => plain.members(status.members.voters, status.members.learners),
            false => plain,
        })
    })
}

pub(super) async fn admin(leader: &Node, request: AdminRequest) -> Result<(), ClientError> {
    Ok(Grpc::connect(leader).await?.0.send_admin(request, "", None).await?)
}

#[tokio::test]
#[ignore = "in .ci/run"]
async fn status_and_admin_requests_in_rust_drive_their_faults_inside_a_runtime() {
    let bench = Bench::new();
    let outcome = decided(&bench, || {
        let transfer = async |leader: &Node, to: &Node| {
            admin(leader, AdminRequest::Transfer(Some(to.id()))).await
        };
        let change = async |leader: &Node, change: &MembershipChange| match change {
            MembershipChange::Add(node) => admin(leader, AdminRequest::AddLearner(node.id())).await,
            MembershipChange::Promote(node) => {
                admin(leader, AdminRequest::Promote(node.id())).await
            }
            MembershipChange::Remove(node) => admin(leader, AdminRequest::Remove(node.id())).await,
            other => panic!("{other:?}"),
        };
        let test =
            test("").key_value::<Grpc>().faults(["transfer", "membership"]).rate(150).seed(1);
        test.transfer_leadership(transfer).membership(change)
    });
    outcome.assert_passed();
    let faults = lines(&outcome.folder().join("faults.jsonl"));
    for family in ["transfer", "membership"] {
        assert!(
            faults.iter().any(|it| it["kind"] == family && it["effective"] == true),
            "{faults:?}"
        );
    }
    // An exported run keeps the files that the checks of Raft events read.
    let archive = bench.path("run.tgz").display().to_string();
    bench.call(&format!("export latest {archive}")).expect(0);
    let files = std::process::Command::new("tar").args(["tzf", &archive]).output().unwrap().stdout;
    let files = String::from_utf8(files).unwrap();
    assert!(files.contains("/events.jsonl") && files.contains("/event-sources.json"), "{files}");
}

/// Acknowledges some writes without sending them.
pub(super) struct Lossy(Grpc);

impl Client for Lossy {
    async fn connect(node: &Node) -> Result<Self, ClientError> {
        Grpc::connect(node).await.map(Lossy)
    }
}

impl KeyValue for Lossy {
    const HAS_CAS: bool = false;

    async fn read(&mut self, key: &str) -> Result<Option<String>, ClientError> {
        self.0.read(key).await
    }

    async fn write(&mut self, key: &str, value: &str) -> Result<(), ClientError> {
        if value.ends_with('7') { Ok(()) } else { self.0.write(key, value).await }
    }
}

#[test]
fn a_key_value_client_finds_lost_writes() {
    let outcome =
        decided(&Bench::new(), || test("").key_value::<Lossy>().faults(["none"]).fail_fast());
    assert_eq!(outcome.verdict(), Verdict::Violation, "{outcome}");
    assert_eq!(outcome.findings()[0].check, "linearizability", "{outcome}");
}

#[test]
fn a_transaction_client_finds_an_isolation_anomaly() {
    let outcome = decided(&Bench::new(), || {
        let test = test("--mutant txn-write-skew").transactions::<Grpc>(Level::Serializable);
        test.faults(["none"]).time(Duration::from_secs(3)).rate(1_000).fail_fast()
    });
    assert_eq!(outcome.verdict(), Verdict::Violation, "{outcome}");
    assert_eq!(outcome.findings()[0].check, "isolation", "{outcome}");
}
