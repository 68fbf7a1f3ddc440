//! Tests the checks of calls against an API, the conversion of messages, and drafts.

use prost_reflect::DynamicMessage;
use serde_json::json;

use super::*;
use crate::description::{ClientSection, RequestTemplate, TargetFile, read};

const PROTO: &str = r#"
syntax = "proto3";
package store;
import "google/api/annotations.proto";
import "google/protobuf/empty.proto";
import "api/types.proto";
service KV {
  rpc Get(GetRequest) returns (GetResponse) { option (google.api.http) = { get: "/kv/{key}" }; }
  rpc Put(PutRequest) returns (PutResponse);
  rpc Status(google.protobuf.Empty) returns (State);
  rpc Watch(GetRequest) returns (stream GetResponse);
}
service Other { rpc Status(google.protobuf.Empty) returns (State); }
message GetRequest { string key = 1; int64 number = 2; }
message GetResponse { bytes value = 1; bool found = 2; Redirect redirect = 3; }
message PutRequest {
  string key = 1; bytes value = 2; uint64 client_id = 3; uint32 seq = 4; Role role = 5;
  repeated string tags = 6 [(validate.rules).repeated.max_items = 9]; map<int32, Redirect> peers = 7;
  oneof mode { bool fast = 8; bool safe = 9; }
  optional string note = 10;
}
message PutResponse { bool success = 1; Redirect redirect = 2; }
"#;
const TYPES: &str = r#"
syntax = "proto3";
package store;
enum Role { FOLLOWER = 0; LEADER = 1; }
message Redirect { string address = 1; }
message State { Role role = 1; uint64 term = 2; repeated Redirect members = 3; }
"#;
const FILE: &str = r#"ports = ["grpc"]
command = "x"
grpc.proto = "api/kv.proto"
[client.grpc]
read = { call = "Get", body = { key = "{key}" }, value = "/value", absent = { path = "/found", equals = "false" } }
write = { call = "KV/Put", body = { key = "{key}", value = "{value}" }, ok = { path = "/success" } }
[[errors]]
path = "/redirect"
present = true
leader = "/redirect/address"
means = "not-leader"
"#;

fn folder(proto: &str) -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    std::fs::create_dir(folder.path().join("api")).unwrap();
    std::fs::write(folder.path().join("api/kv.proto"), proto).unwrap();
    std::fs::write(folder.path().join("api/types.proto"), TYPES).unwrap();
    folder
}

fn load(proto: &str, text: &str) -> Result<TargetFile, FileError> {
    let file = read("x.toml", text, &|_| None)?;
    file.api.load(folder(proto).path()).map(|()| file)
}

#[test]
fn a_wrong_name_or_type_is_an_error_with_its_line_and_a_remedy() {
    let value = r#"value = "{value}""#;
    let more = |field: &str| format!("{value}, {field}");
    for (right, wrong, line, expected) in [
        ("\"Get\"", "\"Gett\"", 5, "did you mean `Get`?"),
        ("KV/Put", "KV/Puts", 6, "did you mean `KV/Put`?"),
        ("\"Get\"", "\"Watch\"", 5, "is a streaming method"),
        ("\"Get\"", "\"Status\"", 5, "write `store.KV/Status` or `store.Other/Status`"),
        ("{ key = \"{key}\" }", "{ kye = \"{key}\" }", 5, "`GetRequest` has no field `kye`"),
        ("{ key = \"{key}\" }", "{ number = \"{key}\" }", 5, "keys are text"),
        ("{ key = \"{key}\" }", "'{key}'", 5, "expected a table"),
        ("\"/value\"", "\"/values\"", 5, "did you mean `value`?"),
        ("\"/value\"", "\"/value/text\"", 5, "has no fields"),
        ("/found", "/fuond", 5, "did you mean `found`?"),
        ("\"/redirect\"", "\"/redirects\"", 8, "did you mean `redirect`?"),
        ("/address", "/adress", 10, "did you mean `address`?"),
        (value, &more("role = 'LEADR'"), 6, "did you mean `LEADER`?"),
        (value, &more("seq = -1"), 6, "`-1` does not fit `seq`"),
        (value, &more("tags = 'a'"), 6, "is a repeated field"),
        (value, &more("note = ['a']"), 6, "holds a single value"),
        (value, &more("fast = true, safe = true"), 6, "two fields of the oneof `mode`"),
        (", value = \"/value\"", "", 5, "which field has the value"),
        ("present = true", "status = 'NOTFOUND'", 9, "did you mean `NOT_FOUND`?"),
        ("\"not-leader\"", "'refused'\nassumed = true", 11, "`assumed` needs"),
        ("api/kv.proto", "kv.proto", 3, "kv.proto is not a file"),
    ] {
        let error = load(PROTO, &FILE.replacen(right, wrong, 1)).unwrap_err();
        assert!(error.line == line && error.to_string().contains(expected), "{wrong}: {error}");
    }
    let error = |right, wrong| load(&PROTO.replace(right, wrong), FILE).unwrap_err().to_string();
    assert!(error("service KV {", "service KV").contains("kv.proto:8:"));
    let missing = error("api/types.proto", "lib/types.proto");
    assert!(missing.contains("kv.proto:") && missing.contains("lib/types.proto"), "{missing}");
}

#[test]
fn values_get_the_types_of_their_fields_and_unset_fields_stay_visible() {
    let fields = "value = '{value}', client_id = '{client_id}', seq = 0x10, role = 'LEADER', \
                  tags = ['{name}', 7], peers = { 2 = {} }, safe = false";
    let file = load(PROTO, &FILE.replace(r#"value = "{value}""#, fields)).unwrap();
    let Some(ClientSection::Requests(requests)) = &file.client else { panic!("no requests") };
    let RequestTemplate::Grpc(_, call) = &requests["write"].request else { panic!("not gRPC") };
    let (method, addresses) =
        (call.method.get().unwrap(), crate::node::addresses("127.7.7", 1, &[]));
    let encode = |client: &str| {
        let words = [("key", "k\"1"), ("value", "é"), ("client_id", client)];
        let words = words.map(|(name, value)| (name, value.to_owned()));
        call.encode(
            method,
            &Scope { addresses: &addresses, node: 1, words: &words, ..Scope::EMPTY },
        )
    };
    let sent = DynamicMessage::decode(method.input(), &*encode("18446744073709551615").unwrap());
    let expected = json!({
        "key": "k\"1", "value": "é", "client_id": u64::MAX, "seq": 16, "role": "LEADER", "tags": ["n1", "7"],
        "peers": { "2": { "address": "" } }, "fast": null, "safe": false, "note": null,
    });
    assert_eq!(to_json(&sent.unwrap()), expected);
    assert!(encode("many").is_err());
    let binary = DynamicMessage::decode(method.input(), &[0x12, 2, 0xff, 0][..]).unwrap();
    assert_eq!(to_json(&binary)["value"], "ff00");
}

#[test]
fn in_an_edition_as_in_proto2_an_unset_field_has_its_default_but_is_not_set() {
    let edition = r#"// A comment.
edition = "2023";
option features.enum_type = CLOSED;
enum Error { NOT_LEADER = 1; }
message M { reserved old, older; Error error = 1; int32 n = 2 [default = -4, features.field_presence = EXPLICIT]; bool b = 3; }"#;
    let proto2 = "enum Error { NOT_LEADER = 1; }
message M { optional Error error = 1; optional int32 n = 2 [default = -4]; optional bool b = 3; }";
    let read = |text: &str| files::read(&[folder(text).path().join("api/kv.proto")], &[]);
    for text in [edition, proto2] {
        let descriptor = read(text).unwrap().get_message_by_name("M").unwrap();
        let message = DynamicMessage::decode(descriptor, &[0x18, 0][..]).unwrap();
        assert_eq!(to_json(&message), json!({ "error": "NOT_LEADER", "n": -4, "b": false }));
        assert_eq!(set_fields(&message), json!({ "b": false }));
    }
    let error = |old, new| read(&edition.replace(old, new)).unwrap_err().to_string();
    assert!(error("enum_type = CLOSED", "message_encoding = DELIMITED").contains("not supported"));
    assert!(error("bool b", "bool").contains("kv.proto:5:"));
}
