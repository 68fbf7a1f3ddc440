//! The bundled server's watches and leases, through a test's own client.

use std::time::Duration;

use whitewater::{ChaosTest, ClientError, Grant, Lease, Leases, Notification, Watch, Watches};
use whitewater_client::coordination::{Request, Response};

use super::clients::{Grpc, convert, test};
use super::decided;
use crate::harness::Bench;

impl Grpc {
    async fn send(&mut self, request: Request) -> Result<Response, ClientError> {
        self.0.coordinate(request, Duration::from_secs(5)).await.map_err(convert)
    }

    async fn revision(&mut self, request: Request) -> Result<Option<u64>, ClientError> {
        Ok(if let Response::Done(revision) = self.send(request).await? { revision } else { None })
    }
}

impl Watches for Grpc {
    const HAS_COMPACTION: bool = true;

    async fn put(&mut self, key: &str, value: &str) -> Result<u64, ClientError> {
        Ok(self.revision(Request::Put { key: key.into(), value: value.into() }).await?.unwrap())
    }

    async fn delete(&mut self, key: &str) -> Result<Option<u64>, ClientError> {
        self.revision(Request::Delete { key: key.into() }).await
    }

    async fn watch(&mut self, watch: &Watch) -> Result<Vec<Notification>, ClientError> {
        let Response::Notified(all) = self.send(Request::Watch(watch.clone())).await? else {
            unreachable!()
        };
        Ok(all)
    }

    async fn compact(&mut self, revision: u64) -> Result<(), ClientError> {
        self.send(Request::Compact(revision)).await.map(drop)
    }
}

impl Leases for Grpc {
    const TTL: Duration = Duration::from_millis(300);

    async fn acquire(&mut self, lease: &Lease) -> Result<Option<Grant>, ClientError> {
        Ok(if let Response::Granted(grant) = self.send(Request::Acquire(lease.clone())).await? {
            Some(grant)
        } else {
            None
        })
    }

    async fn renew(&mut self, lease: &Lease) -> Result<bool, ClientError> {
        Ok(self.send(Request::Renew(lease.clone())).await? != Response::Refused)
    }

    async fn release(&mut self, lease: &Lease) -> Result<(), ClientError> {
        self.send(Request::Release(lease.clone())).await.map(drop)
    }
}

#[test]
#[ignore = "in .ci/run"]
fn a_correct_server_passes_and_a_mutant_does_not() {
    let bench = Bench::new();
    let watches: fn(ChaosTest) -> ChaosTest = ChaosTest::watches::<Grpc>;
    for (with, mutant, check) in [
        (watches, "watch-current-value", "watch-events"),
        (ChaosTest::leases::<Grpc>, "lease-token-reused", "lease-fencing"),
    ] {
        let run = |arguments: &str| {
            decided(&bench, || {
                with(test(arguments)).nodes(1).faults(["none"]).time(Duration::from_secs(3))
            })
        };
        run("").assert_passed();
        assert_eq!(run(&format!("--mutant {mutant}")).verdict(), whitewater::Verdict::Violation);
        assert!(
            bench.record()["signature"].as_str().unwrap().starts_with(check),
            "{}",
            bench.record()["signature"]
        );
    }
}
