//! Parses and builds Maelstrom messages, which are JSON objects, one per line.

use serde_json::{Value, json};
use whitewater_checker::internal::secrets;

use super::super::Endpoint;

/// The sender of `init`. Clients are numbered from c1.
const RUNNER: &str = "c0";
/// The `msg_id` of `init`. Requests have higher IDs.
pub(super) const INIT: u64 = 1;
/// The number of characters of a line that error messages quote.
const SHOWN_CHARS: usize = 120;

/// A message from a node, classified by its destination.
#[derive(Debug, PartialEq)]
pub(super) enum NodeMessage {
    /// A message to a node, possibly the sender itself, with its body. The line is forwarded
    /// unchanged.
    Node(u32, Value),
    /// A reply to a client's request.
    Answer {
        client: u32,
        /// The `msg_id` of the request.
        request: u64,
        body: Value,
    },
    /// The reply to `init`.
    Ready,
}

/// Why a line is not a message. The text completes the phrase "a line, which ...".
#[derive(Debug, thiserror::Error)]
pub(super) enum InvalidMessage {
    #[error("is not JSON ({0})")]
    NotJson(serde_json::Error),
    #[error("is longer than {mib} MiB")]
    TooLong { mib: u64 },
    #[error("has no `dest`")]
    NoDestination,
    #[error("has no `body`")]
    NoBody,
    #[error(
        "is addressed to `{to}`, but the only valid destinations are nodes n1 to n{nodes} and \
         clients"
    )]
    UnknownDestination { to: String, nodes: u32 },
    #[error("is addressed to a client but has no `in_reply_to`")]
    NoRequestId,
    #[error("replies to `init` with {0} instead of `init_ok`")]
    InitFailed(Value),
}

/// Parses a line that a node printed in a cluster of `nodes` nodes.
pub(super) fn parse(line: &[u8], nodes: u32) -> Result<NodeMessage, InvalidMessage> {
    let mut message: Value = serde_json::from_slice(line).map_err(InvalidMessage::NotJson)?;
    let to = message["dest"].as_str().ok_or(InvalidMessage::NoDestination)?.to_owned();
    let body = message["body"].take();
    if !body.is_object() {
        return Err(InvalidMessage::NoBody);
    }
    if let Some(node) = number(&to, 'n').filter(|node| (1..=nodes).contains(node)) {
        return Ok(NodeMessage::Node(node, body));
    }
    let Some(client) = number(&to, 'c') else {
        return Err(InvalidMessage::UnknownDestination { to, nodes });
    };
    let request = body["in_reply_to"].as_u64().ok_or(InvalidMessage::NoRequestId)?;
    match client.checked_sub(1) {
        Some(client) => Ok(NodeMessage::Answer { client, request, body }),
        None if body["type"] == "init_ok" => Ok(NodeMessage::Ready),
        None => Err(InvalidMessage::InitFailed(body)),
    }
}

fn number(name: &str, letter: char) -> Option<u32> {
    name.strip_prefix(letter)?.parse().ok()
}

fn name(party: Endpoint) -> String {
    match party {
        Endpoint::Node(number) => format!("n{number}"),
        Endpoint::Client(number) => format!("c{}", number + 1),
    }
}

/// The `init` message, which gives a node its ID and the IDs of all nodes.
pub(super) fn init(node: u32, nodes: u32) -> Vec<u8> {
    let own = name(Endpoint::Node(node));
    let all: Vec<String> = (1..=nodes).map(|node| name(Endpoint::Node(node))).collect();
    let body = json!({ "type": "init", "msg_id": INIT, "node_id": own, "node_ids": all });
    line(RUNNER, &own, INIT, &body)
}

pub(super) fn request(client: u32, node: u32, id: u64, mut body: Value) -> Vec<u8> {
    body["msg_id"] = id.into();
    line(&name(Endpoint::Client(client)), &name(Endpoint::Node(node)), id, &body)
}

fn line(from: &str, to: &str, id: u64, body: &Value) -> Vec<u8> {
    format!("{}\n", json!({ "id": id, "src": from, "dest": to, "body": body })).into_bytes()
}

/// Quotes the beginning of a line.
pub(super) fn quote(line: &[u8]) -> String {
    format!("“{}”", secrets::head(String::from_utf8_lossy(line).trim_end(), SHOWN_CHARS))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(line: &str) -> Result<NodeMessage, InvalidMessage> {
        parse(line.as_bytes(), 3)
    }

    #[test]
    fn messages_are_classified_by_dest() {
        let to_node = r#"{"src":"n1","dest":"n3","body":{"type":"append_entries"}}"#;
        assert_eq!(
            read(to_node).unwrap(),
            NodeMessage::Node(3, json!({ "type": "append_entries" }))
        );
        let body = json!({ "type": "read_ok", "in_reply_to": 7, "value": 1 });
        let answer = json!({ "src": "n1", "dest": "c2", "body": body });
        let heard = NodeMessage::Answer { client: 1, request: 7, body };
        assert_eq!(read(&answer.to_string()).unwrap(), heard);
        let ready = r#"{"src":"n1","dest":"c0","body":{"type":"init_ok","in_reply_to":1}}"#;
        assert_eq!(read(ready).unwrap(), NodeMessage::Ready);
    }

    #[test]
    fn an_invalid_message_is_rejected_with_the_reason() {
        for (line, lacks) in [
            ("starting raft", "is not JSON"),
            ("17", "has no `dest`"),
            (r#"{"dest":"n2"}"#, "has no `body`"),
            (r#"{"dest":"n4","body":{}}"#, "is addressed to `n4`"),
            (r#"{"dest":"lin-kv","body":{}}"#, "nodes n1 to n3 and clients"),
            (r#"{"dest":"c1","body":{"type":"read_ok"}}"#, "no `in_reply_to`"),
            (r#"{"dest":"c0","body":{"type":"error","in_reply_to":1}}"#, "replies to `init` with"),
        ] {
            let why = read(line).unwrap_err().to_string();
            assert!(why.contains(lacks), "{line}: {why}");
        }
        assert_eq!(quote(b"hello\n"), "“hello”");
        assert!(quote(&[b'x'; 10_000]).len() < 200);
    }

    #[test]
    fn requests_and_init_follow_the_maelstrom_format() {
        let line = request(0, 2, 9, json!({ "type": "read", "key": 3 }));
        let parsed: Value = serde_json::from_slice(&line).unwrap();
        let body = json!({ "type": "read", "key": 3, "msg_id": 9 });
        assert_eq!(parsed, json!({ "id": 9, "src": "c1", "dest": "n2", "body": body }));
        let parsed: Value = serde_json::from_slice(&init(2, 3)).unwrap();
        assert_eq!(parsed["body"]["node_ids"], json!(["n1", "n2", "n3"]));
        assert_eq!((&parsed["src"], &parsed["body"]["node_id"]), (&json!("c0"), &json!("n2")));
        assert!(line.ends_with(b"\n"));
    }
}
