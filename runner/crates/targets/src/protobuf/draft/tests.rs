//! Drafts a target file for each shape of API, loads it, and checks the lines that matter.

use super::draft_target_file;
use crate::description::read;

const KEY: &str = "string key";
const PAIR: &str = "string key; string value";
const VALUE: &str = "string value";
const NOT_LEADER: &str = "means = \"not-leader\"\nassumed = true";

/// A method and its two messages. The fields get their numbers here.
fn rpc(name: &str, request: &str, response: &str) -> (String, String) {
    let numbered = |fields: &str| {
        let fields = fields.split_terminator(';').zip(1..);
        String::from_iter(fields.map(|(it, number)| format!("\n{it} = {number};")))
    };
    let (request, response) = (numbered(request), numbered(response));
    (
        format!("rpc {name}({name}In) returns ({name}Out);"),
        format!("message {name}In {{ {request} }} message {name}Out {{ {response} }}"),
    )
}

/// Every draft must load without a warning, and mark each rule as a guess.
fn draft(methods: &[(String, String)], types: &str) -> Draft {
    let (methods, messages): (String, String) = methods.iter().cloned().unzip();
    let syntax = if messages.contains("required") { 2 } else { 3 };
    let proto = format!("syntax = 'proto{syntax}'; {types} service KV {{ {methods} }} {messages}");
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("kv.proto"), proto).unwrap();
    let text = draft_target_file(&["kv.proto".into()], folder.path()).unwrap();
    // Without a client, the user has to finish the file first.
    if !text.contains("\n[client.grpc]") {
        return Draft(text);
    }
    let file = read("x.toml", &text, &|_| None).unwrap_or_else(|it| panic!("{it} in\n{text}"));
    file.api.load(folder.path()).unwrap_or_else(|it| panic!("{it} in\n{text}"));
    assert_eq!(file.warnings, [""; 0], "{text}");
    for (above, line) in text.lines().zip(text.lines().skip(1)) {
        let is_guess = line == "[[errors]]" || line.contains("= { call") && !line.starts_with('#');
        assert!(!is_guess || above.starts_with("# GUESS: "), "{line} in\n{text}");
    }
    Draft(text)
}

/// A read and a write whose responses both have these fields.
fn responding(fields: &str, types: &str) -> Draft {
    draft(&[rpc("Get", KEY, &format!("{VALUE}; {fields}")), rpc("Put", PAIR, fields)], types)
}

/// A plain read and write, and one more method.
fn with(method: (String, String), types: &str) -> Draft {
    draft(&[rpc("Get", KEY, VALUE), rpc("Put", PAIR, "bool success"), method], types)
}

struct Draft(String);

impl Draft {
    #[track_caller]
    fn has(&self, part: &str) -> &Self {
        assert!(self.0.contains(part), "no {part} in\n{}", self.0);
        self
    }

    #[track_caller]
    fn lacks(&self, part: &str) -> &Self {
        assert!(!self.0.contains(part), "{part} in\n{}", self.0);
        self
    }
}

#[test]
fn an_enum_with_ok_is_a_result_code_under_any_name() {
    let values = "enum R { X_NONE = 0; X_OK = 1; X_NOT_OK = 2; X_NO_SUCH_KEY = 3; X_SHARD_NOT_FOUND = 4; X_WRONG_LEADER = 5; }";
    let draft = responding("R outcome; string leader_addr", values);
    draft
        .has(r#"ok = { path = "/outcome", equals = "X_OK" }"#)
        .has("equals = \"X_NO_SUCH_KEY\"\nmeans = \"absent\"")
        .has(&format!("equals = \"X_WRONG_LEADER\"\nleader = \"/leader_addr\"\n{NOT_LEADER}"));
    assert_eq!(draft.0.matches("[[errors]]").count(), 2);
}

#[test]
fn every_sign_of_failure_gets_a_rule() {
    let types = "enum S { EXPIRED = 0; OK2YOU = 1; } message H { int32 err_code = 1; } message E { string why = 1; }";
    for (fields, rule) in [
        ("int32 error_code", r#"ok = { path = "/error_code", equals = "0" }"#),
        ("S s", r#"equals = "OK2YOU""#),
        ("bool defined", r#"absent = { path = "/defined""#),
        ("bool outcome", r#"ok = { path = "/outcome""#),
        ("bytes Err", r#"ok = { path = "/Err", equals = ["", "OK", "ok"] }"#),
        ("optional string error", r#"ok = { path = "/error", present = false }"#),
        ("H header", r#"ok = { path = "/header/err_code", equals = "0", missing = true }"#),
        ("bool success; string error", r#""ok"], body = '"success":true' }"#),
        ("int32 code; string error", "\"/error\"\npresent = true\nmeans = \"unknown\""),
        ("bool ok; E region_error", "\"/region_error\"\npresent = true\nmeans = \"unknown\""),
        ("bool ok; bool committed", "\"/committed\"\nequals = \"false\"\nmeans = \"unknown\""),
        ("bool ok; int32 mood", "means success, whatever is in `mood`"),
    ] {
        responding(fields, types).has(rule);
    }
}

#[test]
fn a_follower_is_known_by_a_flag_or_by_a_hint_in_a_failed_response() {
    for (fields, rule) in [
        ("bool is_leader", "\"/is_leader\"\nequals = \"false\""),
        ("bool wrongLeader", "\"/wrongLeader\"\npresent = true"),
        ("To redirect", "\"/redirect\"\npresent = true"),
        ("bool ok; int32 leader_id", "\"/leader_id\"\npresent = true\nbody = '\"ok\":false'"),
    ] {
        responding(fields, "message To { string address = 1; }")
            .has(&format!("{rule}\n{NOT_LEADER}"));
    }
    responding("bool found; string error; string leader", "").lacks("path = \"/leader\"");
}

#[test]
fn a_failed_read_is_not_taken_for_an_absent_key() {
    responding("bool success; bool found", "")
        .has(r#"absent = { path = "/found", equals = "false" }, ok = { path = "/success" }"#);
    responding("bool success; string leader_hint", "").lacks(", absent =");
    responding("bool success", "").has(r#", absent = { path = "/success", equals = "false" } }"#);
}

#[test]
fn only_clear_wordings_have_a_meaning() {
    let get = rpc("Get", KEY, "string value; uint64 version; string err");
    let put = rpc("Put", "string key; string value; uint64 version", "string err");
    let Draft(text) = draft(&[get, put], "");
    let meaning = |error: &str| {
        let response = serde_json::json!({ "err": error, "value": "key not found, not leader" });
        text.split("[[errors]]\nbody = '").skip(1).find_map(|rule| {
            let (pattern, rest) = rule.split_once('\'')?;
            let is_match = regex::Regex::new(pattern).unwrap().is_match(&response.to_string());
            rest.split('"').nth(1).filter(|_| is_match)
        })
    };
    for (errors, expected) in [
        (&["ErrNoKey", "Key \"k1\" does not exist", "NOT_FOUND"][..], Some("absent")),
        (&["ErrWrongLeader", "node is not the leader"], Some("not-leader")),
        (&["ErrVersion"], Some("mismatch")),
        (
            &[
                "",
                "leader not found",
                "key k1: shard not found",
                "leadership lost",
                "term mismatch",
            ],
            None,
        ),
    ] {
        errors.iter().for_each(|it| assert_eq!(meaning(it), expected, "{it}"));
    }
}

#[test]
fn proto2_defaults_are_sent_and_are_not_errors() {
    let request = "required string key; required string value";
    let response = "optional Error error; optional string value";
    draft(
        &[rpc("Get", request, response), rpc("Put", request, response)],
        "enum Error { NOT_LEADER = 1; LATE = 2; }",
    )
    .has(r#"body = { key = "{key}", value = "" }"#)
    .has(&format!("present = true\nbody = '\"error\":\"NOT_LEADER\"'\n{NOT_LEADER}"))
    .has("present = true\nmeans = \"unknown\"");
}

#[test]
fn one_method_can_serve_several_operations() {
    let types = "enum Op { OP_GET = 0; OP_PUT = 1; } message P { string key = 1; string value = 2; } \
                 message C { oneof op { P expire = 1; P get = 2; P put = 3; } }";
    for (request, body) in [
        (
            "Op op; string key; string value",
            r#"{ op = "OP_PUT", key = "{key}", value = "{value}" }"#,
        ),
        ("string op; string key; string value", r#"{ op = "PUT", key"#),
        (
            "// Put \"get\" or \"set\" here.\nstring op; string key; string value",
            r#"{ op = "set", key"#,
        ),
        ("C c", r#"{ c = { put = { key = "{key}", value = "{value}" } } }"#),
        ("string request", r#"{ request = "SET {key} {value}" }"#),
        ("string cmd; repeated string args", r#"{ cmd = "SET", args = ["{key}", "{value}"] }"#),
    ] {
        draft(&[rpc("Run", request, VALUE)], types)
            .has(&format!("\nwrite = {{ call = \"KV/Run\", body = {body}"))
            .lacks("delete =");
    }
    draft(
        &[rpc("Get", KEY, VALUE), rpc("PutAppend", "string key; string value; bytes op", "")],
        "",
    )
    .has("op = \"Put\"")
    .has("op = \"Append\"");
}

#[test]
fn fields_are_found_in_nested_and_recursive_messages() {
    let pair = "message P { string key = 1; string value = 2; P next = 3; }";
    draft(&[rpc("Range", KEY, "repeated P kvs"), rpc("Put", "P pair", "")], pair)
        .has(r#"value = "/kvs/0/value""#)
        .has(r#"body = { pair = { key = "{key}", value = "{value}" } }"#);
}

#[test]
fn a_request_asks_for_linearizability_and_has_a_unique_id() {
    for (fields, body) in [
        ("bool linearizable; bool skip_quorum", ", linearizable = true"),
        ("Level level", r#", level = "LINEARIZABLE""#),
        ("uint64 client_id; uint32 seq", r#", client_id = "{client_id}", seq = "{sequence}""#),
        ("string request_id", r#", request_id = "{client_id}-{sequence}""#),
        ("uint64 seq", ""),
        ("uint64 client_id", ""),
    ] {
        let methods = [rpc("Get", &format!("{KEY}; {fields}"), VALUE), rpc("Put", PAIR, "")];
        draft(&methods, "enum Level { ANY = 0; QUORUM = 1; LINEARIZABLE = 2; }")
            .has(&format!("body = {{ key = \"{{key}}\"{body} }}"));
    }
    with(rpc("StrongGet", KEY, VALUE), "").has("call = \"KV/StrongGet\"");
}

#[test]
fn a_put_that_needs_the_version_reads_it_first() {
    let versioned = |field: &str| {
        let get = rpc("Get", KEY, "string value; uint64 version");
        draft(
            &[get, rpc("Put", &format!("{PAIR}; {field}"), "S s")],
            "enum S { OK = 0; ERR_VERSION = 1; }",
        )
    };
    versioned("uint64 version")
        .has(r#"version = "{version}" }"#)
        .has(r#"before = { call = "KV/Get", body = { key = "{key}" }, capture = { version = "/version" } }"#)
        .has("equals = \"ERR_VERSION\"\nmeans = \"mismatch\"");
    versioned("optional uint64 if_version").lacks("before =");
    let cas = rpc("Cas", "string key; string value; uint64 version", "bool swapped");
    draft(&[rpc("Get", KEY, "string value; uint64 version"), rpc("Put", PAIR, ""), cas], "")
        .has(r#"value = "/value", capture"#);
}

#[test]
fn checks_that_could_accuse_a_correct_server_are_only_suggested() {
    let cas = |response| with(rpc("Cas", "string key; string old; string new", response), "");
    cas("bool success").has("\n# cas =");
    cas("bool success; string error")
        .has("\ncas =")
        .has(r#"swapped = "/success", ok = { path = "/error""#);
    cas("bool swapped; string previous")
        .has("\ncas =")
        .has("add `previous = \"/previous\"`")
        .lacks(", previous =");
    with(rpc("DeleteRange", KEY, ""), "").lacks("delete =");
}

#[test]
fn one_service_gets_all_requests_and_other_methods_are_listed() {
    let front = "service Front { rpc Put(PutBlobIn) returns (PutBlobOut); }";
    draft(&[rpc("Get", KEY, VALUE), rpc("PutIfAbsent", PAIR, ""), rpc("PutBlob", PAIR, "")], front)
        .has("`PutBlob` is a plain write")
        .has("Other methods: Front/Put, KV/PutIfAbsent.");
    with(rpc("AppendEntry", PAIR, ""), "").lacks("AppendEntry");
    draft(&[rpc("Run", "bytes command", VALUE)], "")
        .has("#   KV/Run(command)")
        .lacks("\n[client.grpc]");
}

#[test]
fn the_status_is_the_role_of_the_node_itself() {
    let types = "enum Role { FOLLOWER = 0; LEADER = 1; } message Node { Role role = 1; }";
    let status = |fields| with(rpc("GetStatus", "", fields), types);
    status("Role role; uint64 term")
        .has("leads = { path = \"/role\", equals = \"LEADER\" }\nterm = \"/term\"");
    status("string state").has(r#"equals = ["Leader", "leader","#);
    status("repeated Node members; Node leader").lacks("[status.grpc]");
}

#[test]
fn an_integer_key_gets_a_number_of_its_own() {
    use crate::template::{Escape, Scope, Template};
    draft(&[rpc("Get", "int32 key", VALUE), rpc("Put", "int32 key; string value", "")], "")
        .has(r#"key = "{key|number}""#);
    let keys = ["k7", "append-k8", "k900000001", "try-7", "probe07", "probe07x", "never-written"];
    let numbers = keys.map(|key| {
        let scope = Scope { words: &[("key", key.into())], ..Scope::EMPTY };
        Template::parse("{key|number}").expand(&scope, Escape::Plain).parse::<i32>().unwrap()
    });
    assert_eq!(numbers[..2], [7, 8]);
    assert_eq!(std::collections::BTreeSet::from(numbers).len(), keys.len());
}

#[test]
fn fields_with_other_names_are_found_by_what_the_methods_share() {
    let methods =
        [rpc("GetUser", "string login", "User user"), rpc("PutUser", "User user", "bool ok")];
    draft(&methods, "message User { string login = 1; string full_name = 2; }")
        .has(r#"body = { user = { login = "{key}", full_name = "{value}" } }"#)
        .has(r#"value = "/user/full_name""#);
}
