//! Operational behaviour: TLS, metrics, overload, session expiry and startup errors.

use std::net::TcpListener;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use whitewater_client::{CallError, Change, ClusterClient};
use whitewater_proto::kv;
use whitewater_server::{Config, ServeError, Tls, TlsFiles, serve};

use crate::harness::{Cluster, WAIT_MAX, append, put, wait_for, write};

/// A test CA that writes its certificates to a temporary folder.
struct Authority {
    folder: tempfile::TempDir,
    issuer: Issuer<'static, KeyPair>,
}

impl Authority {
    fn new() -> Authority {
        let folder = tempfile::tempdir().unwrap();
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let ca = params.self_signed(&key).unwrap();
        std::fs::write(folder.path().join("ca.pem"), ca.pem()).unwrap();
        Authority { folder, issuer: Issuer::new(params, key) }
    }

    fn files(&self, name: &str) -> TlsFiles {
        let key = KeyPair::generate().unwrap();
        let params = CertificateParams::new(vec!["127.0.0.1".to_owned()]).unwrap();
        let cert = params.signed_by(&key, &self.issuer).unwrap();
        let path = |end: &str| self.folder.path().join(format!("{name}{end}"));
        std::fs::write(path(".pem"), cert.pem()).unwrap();
        std::fs::write(path(".key"), key.serialize_pem()).unwrap();
        TlsFiles { cert: path(".pem"), key: path(".key"), ca: self.folder.path().join("ca.pem") }
    }
}

#[tokio::test]
async fn a_tls_cluster_rejects_clients_without_a_certificate_from_its_ca() {
    let (authority, stranger) = (Rc::new(Authority::new()), Authority::new());
    let own = authority.clone();
    let cluster = Cluster::start(3, move |config| {
        config.tls = Some(own.files(&format!("n{}", config.node_id)));
    });
    let endpoints: Vec<_> = cluster.addresses.values().map(ToString::to_string).collect();
    let caller = |time_limit| ClusterClient::new(endpoints.clone(), time_limit);
    let over = |files: &TlsFiles, time_limit| {
        let tls = Tls::load(files).unwrap();
        caller(time_limit).over(Box::new(move |address| tls.endpoint(address)))
    };
    let mut trusted_client = over(&authority.files("client"), WAIT_MAX);
    trusted_client.write("k", Change::Put("1".into())).await.unwrap();
    assert_eq!(trusted_client.get("k").await.unwrap().unwrap(), "1");

    let time_limit = Duration::from_millis(300);
    let mut plain = caller(time_limit);
    assert!(matches!(plain.get("k").await, Err(CallError::Unreachable { .. })));
    let mut foreign = TlsFiles { ca: authority.files("x").ca, ..stranger.files("client") };
    let mut wrong = over(&foreign, time_limit);
    assert!(matches!(wrong.get("k").await, Err(CallError::Unreachable { .. })));
    // The client also rejects a server from another CA. A slow machine may need a longer timeout to
    // get that far.
    foreign = TlsFiles { ca: stranger.files("x").ca, ..authority.files("client") };
    let mut error = String::new();
    for time_limit in [time_limit, time_limit * 10, time_limit * 100] {
        error = over(&foreign, time_limit).get("k").await.unwrap_err().to_string();
        if error.contains("certificate") {
            return;
        }
        eprintln!("retried: no TLS handshake within {time_limit:?}: {error}");
    }
    panic!("{error}");
}

#[tokio::test]
async fn missing_certificates_are_named_at_startup() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("cert.pem");
    let address = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let mut config = Config::new(1, "c", address, folder.path().join("n1"));
    config.tls = Some(TlsFiles { cert: path.clone(), key: path.clone(), ca: path });
    let error = serve(config, std::future::pending()).await.unwrap_err();
    assert_eq!(error.exit_code(), 2);
    assert!(error.to_string().contains("cert.pem"), "{error}");
}

async fn scrape(address: &str) -> Option<String> {
    let mut stream = tokio::net::TcpStream::connect(address).await.ok()?;
    let request = "GET /metrics HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n";
    stream.write_all(request.as_bytes()).await.ok()?;
    let mut text = String::new();
    stream.read_to_string(&mut text).await.ok()?;
    Some(text)
}

#[tokio::test]
async fn metrics_reflect_the_node() {
    let free = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let cluster = Cluster::start(1, move |config| config.metrics = Some(free));
    cluster.put("k", "1").await;
    let text = wait_for("metrics", async || scrape(&free.to_string()).await).await;
    for line in [
        "whitewater_is_leader 1",
        "whitewater_term 1",
        "whitewater_answers_total{outcome=\"Done\"}",
        "whitewater_flush_seconds_count",
        "# EOF",
    ] {
        assert!(text.contains(line), "{line} is missing in {text}");
    }
}

#[tokio::test]
async fn an_idle_session_expires_and_says_so() {
    let cluster = Cluster::start(1, |config| config.session_expiry = Duration::from_millis(1));
    let idle = cluster.open_session().await;
    let error = wait_for("the session to expire", async || {
        // Log time only advances with commands.
        cluster.put("other", "1").await;
        let request = kv::WriteRequest { session_id: idle, sequence: 1, ..write("k", append("x")) };
        cluster.write(1, request).await.err()
    })
    .await;
    assert!(error.to_string().contains("UnknownSession"), "{error}");
}

#[tokio::test]
async fn more_than_the_node_can_hold_is_refused_and_not_kept() {
    let mut cluster = Cluster::start(3, |config| config.waiting_max = 100);
    // Without a quorum, commands pile up to the limit until the leader steps down.
    wait_for("a refusal", async || {
        let leader = cluster.leave_alone().await;
        let client = cluster.kv(leader);
        let mut calls = tokio::task::JoinSet::new();
        for _ in 0..150 {
            let mut client = client.clone();
            let request = kv::WriteRequest { deadline_ms: 300, ..write("k", put("1")) };
            calls.spawn(async move { client.write(request).await });
        }
        let mut kinds = std::collections::BTreeMap::<_, usize>::new();
        while let Some(reply) = calls.join_next().await {
            let reply = reply.unwrap().unwrap().into_inner();
            let Some(kv::write_reply::Outcome::Failure(failure)) = reply.outcome else {
                panic!("a write succeeded without a quorum")
            };
            *kinds.entry((failure.kind().as_str_name(), failure.indefinite)).or_default() += 1;
        }
        assert!(!kinds.contains_key(&("OVERLOADED", true)), "{kinds:?}");
        kinds.contains_key(&("OVERLOADED", false)).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_damaged_log_stops_the_start_and_names_the_place() {
    let mut cluster = Cluster::start(1, |_| {});
    for value in 0..5 {
        cluster.put("k", &value.to_string()).await;
    }
    cluster.stop(1).await.unwrap();
    let segment = cluster.data_dir(1).join("0000000000000001.wal");
    flip(&segment, 120);
    let error = serve(cluster.config(1), std::future::pending()).await.unwrap_err();
    assert_eq!(error.exit_code(), 4);
    let text = error.to_string();
    assert!(text.contains("0000000000000001.wal is damaged at byte"), "{text}");
    assert!(text.contains("rejoin"), "{text}");
}

#[tokio::test]
async fn a_data_directory_of_another_cluster_is_refused() {
    let mut cluster = Cluster::start(1, |_| {});
    cluster.leader().await;
    cluster.stop(1).await.unwrap();
    let config = Config { cluster_id: "other".into(), ..cluster.config(1) };
    let error = serve(config, std::future::pending()).await.unwrap_err();
    assert!(matches!(error, ServeError::Storage(_)));
    assert!(error.to_string().contains("belongs to node 1 of cluster \"test\""), "{error}");
}

fn flip(path: &Path, offset: usize) {
    let mut bytes = std::fs::read(path).unwrap();
    bytes[offset] ^= 1;
    std::fs::write(path, bytes).unwrap();
}
