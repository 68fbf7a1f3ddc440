//! One table of awkward replies, for every kind of client.
//!
//! A correct server may send each of them whether or not it has executed the request. So none may count as a success, as an
//! observation, or as a definite failure of a write. The target files have no rules for them.

use std::time::Duration;

use super::steps::Fixture;
use crate::description::keys::Client;

/// The replies are in the form of the transcripts.
struct Protocol {
    file: &'static str,
    /// The usual replies: to a write, to a read, to a read of an absent key, and to a cas that fails.
    usual: [&'static str; 4],
    error_with_success_status: &'static str,
    empty: &'static str,
    other_shape: &'static str,
    /// A refused cas that does not say so.
    omitted_default: &'static str,
}

const PROTOCOLS: [(&str, Protocol); 8] = [
    (
        "http",
        Protocol {
            file: "[client.http]
            read = { get = '/{key}', value = '/v' }
            write = { put = '/{key}/{value}' }
            cas = { put = '/{key}/{old}/{new}', swapped = '/done' }",
            usual: [
                r#"200 {"at":1}"#,
                r#"200 {"at":1,"v":7}"#,
                r#"200 {"at":1}"#,
                r#"200 {"at":1,"done":false}"#,
            ],
            error_with_success_status: r#"200 {"at":0,"v":0,"done":false,"error":"timeout"}"#,
            empty: "200",
            other_shape: r#"200 {"leader":"n2","done":false}"#,
            omitted_default: r#"200 {"at":1}"#,
        },
    ),
    (
        "grpc",
        Protocol {
            file: "grpc.proto = 'kv.proto'
            [client.grpc]
            read = { call = 'Do', body.key = '{key}', value = '/value' }
            write = { call = 'Do', body.list = ['{key}', '{value}'] }
            cas = { call = 'Do', body.list = ['{key}', '{old}', '{new}'], swapped = '/done2' }",
            usual: ["0 done: true", "0 done: true value: '7'", "0 done: true", "0 done: true"],
            error_with_success_status: "0 done: true value2: 'timeout'",
            empty: "0",
            other_shape: "0 list: 'n2'",
            omitted_default: "0 done: true",
        },
    ),
    (
        "resp",
        Protocol {
            file: r"[client.resp]
            read = { run = 'GET {key}', value = '^(\d+|none)$', absent = 'none' }
            write = 'SET {key} {value}'
            cas = 'CAS {key} {old} {new}'",
            usual: ["0 OK", "0 7", "0 none", "0 0"],
            error_with_success_status: "0 ERR timeout",
            empty: "0",
            other_shape: "0 QUEUED",
            omitted_default: "0",
        },
    ),
    (
        "shim",
        Protocol {
            file: "client.shim.command = 'bash {here}/ctl shim'",
            usual: ["0", r#"0 "value":7"#, r#"0 "value":null"#, r#"0 "error":22"#],
            error_with_success_status: r#"0 "ok":true,"value":null,"error":"timeout""#,
            empty: r#"0 "text":"""#,
            other_shape: r#"0 "result":null"#,
            omitted_default: r#"0 "value":7"#,
        },
    ),
    (
        "command",
        Protocol {
            file: r"[client.command]
            read = { run = 'bash {here}/ctl {key}', value = '^(\d+|none)', absent = 'none' }
            write = 'bash {here}/ctl {key} {value}'
            cas = { run = 'bash {here}/ctl {key} {old} {new}', swapped = '^swapped' }",
            usual: ["0 stored", "0 7", "0 none", "0 differs"],
            error_with_success_status: "0 Error: timeout",
            empty: "0",
            other_shape: r#"0 {"leader":"n2"}"#,
            omitted_default: "0",
        },
    ),
    (
        "etcd",
        Protocol {
            file: "[client.etcd]",
            // The second one is also a valid range with one key.
            usual: ["0", r"0 value: '*\0017'", "0", "0"],
            error_with_success_status: "14",
            empty: "99",
            other_shape: "0 key: 'x'",
            omitted_default: "0",
        },
    ),
    (
        "postgres",
        Protocol {
            file: "[client.postgres]
            password = 'p'
            read = 'GET {key}'
            write = 'SET {key} {value}'
            cas = 'CAS {key} {old} {new}'",
            usual: ["0", "0 7", "0", "0 f"],
            error_with_success_status: "1",
            empty: "99",
            other_shape: "2 f",
            omitted_default: "3",
        },
    ),
    (
        "maelstrom",
        Protocol {
            file: "kind = 'maelstrom'",
            usual: [
                r#"0 {"type":"write_ok"}"#,
                r#"0 {"type":"read_ok","value":7}"#,
                r#"0 {"type":"error","code":20}"#,
                r#"0 {"type":"error","code":22}"#,
            ],
            error_with_success_status: r#"0 {"type":"error","code":0,"value":null}"#,
            empty: "0 {}",
            other_shape: r#"0 {"type":"init_ok","value":null}"#,
            omitted_default: r#"0 {"type":"error"}"#,
        },
    ),
];

const SEVEN: &str = "Value(Some(b\"7\"))";

async fn result(fixture: &mut Fixture, operation: &str, reply: &str) -> String {
    fixture.mock.script().standing = Some(reply.to_owned());
    fixture.operation(operation).await
}

async fn after_warm_up(
    Protocol { file, usual: [written, read, absent, missed], .. }: &Protocol,
) -> Fixture {
    let mut fixture = Fixture::new(&toml::from_str(file).unwrap()).await.unwrap();
    for (operation, reply, expected) in
        [("read", absent, "Value(None)"), ("write", written, "Written"), ("read", read, SEVEN)]
    {
        assert_eq!(result(&mut fixture, operation, reply).await, expected, "{file}");
    }
    assert_ne!(result(&mut fixture, "cas", missed).await, "Written", "{file}");
    fixture.target.faults_begin();
    fixture
}

#[test]
fn every_kind_of_client_is_in_the_table() {
    assert_eq!(
        PROTOCOLS.map(|it| it.0)[..],
        [&Client::SECTION.names()[..], &["maelstrom"]].concat()
    );
}

#[tokio::test]
async fn an_awkward_reply_proves_nothing() {
    for (name, protocol) in &PROTOCOLS {
        let fixture = &mut after_warm_up(protocol).await;
        for reply in [protocol.error_with_success_status, protocol.empty, protocol.other_shape] {
            for (operation, expected) in
                [("read", "failed"), ("write", "unknown"), ("cas", "unknown")]
            {
                let actual = result(fixture, operation, reply).await;
                assert!(actual.starts_with(expected), "{name}, {operation}, {reply}: {actual}");
            }
        }
        let actual = result(fixture, "cas", protocol.omitted_default).await;
        assert!(actual.starts_with("failed") || actual.starts_with("unknown"), "{name}: {actual}");
        assert_eq!(result(fixture, "write", protocol.usual[0]).await, "Written", "{name}");
    }
}

#[tokio::test]
async fn a_late_reply_counts_neither_for_its_request_nor_for_the_next() {
    for (name, protocol) in &PROTOCOLS {
        let fixture = &mut after_warm_up(protocol).await;
        let gate = fixture.mock.script().gate.clone();
        let closed = gate.lock().await;
        fixture.mock.script().requests.clear();
        let usual_time = std::mem::replace(&mut fixture.time, Duration::from_millis(200));
        let late = result(fixture, "write", protocol.usual[0]).await;
        // On a busy machine, the time may end before the request is sent.
        let is_unsent = fixture.mock.script().requests.is_empty() && late.starts_with("failed");
        assert!(late.starts_with("unknown") || is_unsent, "{name}: {late}");
        drop(closed);
        fixture.time = usual_time;
        assert_eq!(result(fixture, "read", protocol.usual[1]).await, SEVEN, "{name}");
    }
}
