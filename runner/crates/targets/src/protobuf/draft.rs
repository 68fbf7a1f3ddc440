//! Drafts a target file from `.proto` files. Only names are known, so each guess has a comment that says so.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor, MethodDescriptor};
use serde_json::json;

use super::files::{self, ProtoError};
use super::names::{is_unary, methods, short_name};

/// Names are compared in lower case and without underscores. Earlier ones are preferred.
type Names = &'static str;

const KEY: Names = "key k name path";
const VALUE: Names = "value val v data newvalue new result";
const OLD: Names = "expected expectedvalue old oldvalue expect prev prevvalue compare from";
const NEW: Names = "newvalue new desired value val to";
const CLIENT_ID: Names = "clientid client clerkid sessionid cid";
const SEQUENCE: Names =
    "seq sequence seqnum seqno seqid sequencenum sequencenumber requestid reqid commandid serial";
const FOUND: Names = "found exists exist keyexists hasvalue present";
const SUCCESS: Names = "success ok succeeded issuccess suc status";
const SWAPPED: Names = "swapped succeeded success ok";
const NOT_LEADER: Names = "notleader wrongleader isredirect redirect redirected";
const HINT: Names = "leaderhint redirect redirectto redirectserver leaderaddress leaderaddr";
const ERROR: Names = "error err errormessage errmsg errorcode code status";

/// An operation, the names of its method, and the fields for its placeholders.
type Operation = (&'static str, Names, &'static [(Names, &'static str)]);
const OPERATIONS: [Operation; 5] = [
    ("read", "get read getvalue getval getkey kvget lookup query fetch", &[(KEY, "key")]),
    (
        "write",
        "put set write setvalue setval putvalue setkey putkey kvput kvset store update propose",
        &[(KEY, "key"), (VALUE, "value")],
    ),
    ("delete", "delete del deletekey kvdelete remove", &[(KEY, "key")]),
    ("cas", "compareandswap compareandset cas", &[(KEY, "key"), (OLD, "old"), (NEW, "new")]),
    ("append", "append", &[(KEY, "key"), (VALUE, "value")]),
];
const STATUS: Names = "status getstatus nodestatus raftstatus state getstate info getinfo";
/// Parts of the names of the methods with which nodes talk to each other.
const PEER_METHODS: [&str; 6] = ["vote", "entries", "entry", "snapshot", "heartbeat", "timeoutnow"];

const HEAD: &str = r#"# Whitewater target file, drafted from .proto files.
# Edit the lines marked CHANGE, check those marked GUESS, then run: whitewater try FILE.toml

# Names for the ports that a node listens on. Clients use the first. Whitewater assigns the numbers.
ports = ["grpc"]

# CHANGE: the command that starts a node. It must stay in the foreground and store its data in {dir}.
command = "./my-server --id {id} --listen {host}:{grpc} --peers {others.grpc} --data {dir}"
"#;
const LOG_STATUS: &str = r#"
# The leader and the term, from the log. With these, faults can be aimed at the leader, and elections are checked.
# [status.log]
# leads = 'became leader.*term (?<term>\d+)'
# follows = 'became (follower|candidate)'
"#;

/// The text of a target file for the API in `protos`, whose paths are absolute or start at `folder`.
///
/// # Errors
/// Fails if a file cannot be read or is invalid.
pub fn draft_target_file(protos: &[PathBuf], folder: &Path) -> Result<String, ProtoError> {
    let pool = files::read(&Vec::from_iter(protos.iter().map(|it| folder.join(it))), &[])?;
    let all = Vec::from_iter(methods(&pool).into_iter().filter(is_unary));
    let paths = Vec::from_iter(protos.iter().map(|it| json!(it.to_string_lossy()).to_string()));
    let mut text = format!("{HEAD}\n[grpc]\nproto = [{}]\n", paths.join(", "));
    let found = requests(&all);
    let has = |name| found.iter().any(|it| it.0 == name);
    let responses = if has("read") && (has("write") || has("append")) {
        text += "\n[client.grpc]\n";
        found.iter().for_each(|(_, (_, lines))| text += lines);
        let unused =
            all.iter().filter(|it| !is_for_peers(it) && found.iter().all(|own| own.1.0 != **it));
        let unused = Vec::from_iter(unused.map(short_name)).join(", ");
        if !unused.is_empty() {
            let _ = writeln!(text, "# Other methods: {unused}.");
        }
        Vec::from_iter(found.iter().map(|(_, (method, _))| method.output()))
    } else {
        text += &unknown_client(&all);
        Vec::new()
    };
    let mut seen = BTreeSet::new();
    let mut rules = Vec::from_iter(responses.iter().flat_map(error_rules));
    // The first matching rule applies, so the definite ones come first.
    rules.sort_by_key(|it| it.contains("means = \"unknown\""));
    text.extend(rules.into_iter().filter(|it| seen.insert(it.clone())));
    Ok(text + &status(&all).unwrap_or_else(|| LOG_STATUS.to_owned()))
}

fn plain(name: &str) -> String {
    name.replace('_', "").to_lowercase()
}

fn find(message: &MessageDescriptor, names: Names, fits: fn(&Kind) -> bool) -> Option<String> {
    find_field(message, names, fits).map(|it| it.name().to_owned())
}

fn find_field(
    message: &MessageDescriptor,
    names: Names,
    fits: fn(&Kind) -> bool,
) -> Option<FieldDescriptor> {
    names.split(' ').find_map(|name| {
        message.fields().find(|it| plain(it.name()) == name && !it.is_list() && fits(&it.kind()))
    })
}

fn is_text(kind: &Kind) -> bool {
    matches!(kind, Kind::String | Kind::Bytes)
}

fn is_bool(kind: &Kind) -> bool {
    *kind == Kind::Bool
}

fn is_value(kind: &Kind) -> bool {
    !matches!(kind, Kind::Bool | Kind::Enum(_) | Kind::Message(_))
}

fn named(all: &[MethodDescriptor], names: Names) -> impl Iterator<Item = &MethodDescriptor> {
    names.split(' ').flat_map(move |name| all.iter().filter(move |it| plain(it.name()) == name))
}

/// Different services may belong to different programs, so one that has both a read and a write gets all requests.
fn requests(all: &[MethodDescriptor]) -> Vec<(&'static str, (MethodDescriptor, String))> {
    let of = |methods: &[_]| {
        Vec::from_iter(OPERATIONS.iter().filter_map(|it| Some((it.0, request(methods, it)?))))
    };
    let services = all.chunk_by(|a, b| a.parent_service() == b.parent_service());
    let complete = services
        .map(|it| (of(it), it.iter().any(is_for_peers)))
        .filter(|it| matches!(it.0[..], [("read", _), ("write", _), ..]));
    // A service with Raft's own methods certainly belongs to a node.
    complete.max_by_key(|it| (it.1, it.0.len())).map_or_else(|| of(all), |it| it.0)
}

fn is_for_peers(method: &MethodDescriptor) -> bool {
    PEER_METHODS.iter().any(|peer| plain(method.name()).contains(peer))
}

/// The method of an operation, and its lines.
fn request(all: &[MethodDescriptor], operation: &Operation) -> Option<(MethodDescriptor, String)> {
    let (name, methods, arguments) = *operation;
    // Methods such as `DeleteRange` and `RemoveNode` do something else, and a run does not need a delete.
    let similar = all.iter().filter(|it| {
        name != "delete"
            && !is_for_peers(it)
            && methods.split(' ').any(|verb| plain(it.name()).starts_with(verb))
    });
    named(all, methods).chain(similar).find_map(|method| {
        let (input, mut fields) = (method.input(), Vec::new());
        for (names, word) in arguments {
            let fits = if *word == "key" { is_text } else { is_value };
            fields.push((find(&input, names, fits)?, format!("{{{word}}}")));
        }
        // A sequence number without a client would collide with those of other clients.
        if let Some(client) = find(&input, CLIENT_ID, is_value) {
            fields.push((client, "{client_id}".into()));
            fields.extend(find(&input, SEQUENCE, is_value).map(|it| (it, "{sequence}".into())));
        } else if let Some(id) = find(&input, SEQUENCE, is_text) {
            // With an empty id, every write after the first would be a duplicate.
            fields.push((id, "{client_id}-{sequence}".into()));
        }
        let body = Vec::from_iter(fields.iter().map(|(it, text)| format!("{it} = \"{text}\"")));
        let (mut guesses, rules) = response_rules(name, &method.output())?;
        if named(all, methods).all(|it| it != method) {
            guesses.insert(0, format!("`{}` is a plain {name}", method.name()));
        }
        let unset = input.fields().filter(|it| fields.iter().all(|own| own.0 != it.name()));
        guesses.extend(unset.map(|it| format!("`{}` can keep its default", it.name())));
        let mut lines = String::from_iter(guesses.iter().map(|it| format!("# GUESS: {it}.\n")));
        let (call, body) = (short_name(method), body.join(", "));
        let _ = writeln!(lines, "{name} = {{ call = \"{call}\", body = {{ {body} }}{rules} }}");
        Some((method.clone(), lines))
    })
}

/// The guesses about a response, and the keys that read it. `None` if it lacks what the operation needs.
fn response_rules(operation: &str, output: &MessageDescriptor) -> Option<(Vec<String>, String)> {
    let (mut guesses, mut rules) = (Vec::new(), String::new());
    let mut success = find(output, SUCCESS, is_bool);
    if operation == "read" {
        rules += &format!(", value = \"/{}\"", find(output, VALUE, is_value)?);
        // A read that is taken for absent by mistake shows in `try`. A lost write that is taken for an error does not.
        match find(output, FOUND, is_bool).or_else(|| success.take()) {
            Some(found) => {
                guesses.push(format!("`{found}` is false only if the key does not exist"));
                rules += &format!(", absent = {{ path = \"/{found}\", equals = \"false\" }}");
            }
            None => {
                guesses.push("a missing key gives an empty value, or the status NOT_FOUND".into())
            }
        }
    }
    if operation == "cas" {
        let swapped = find(output, SWAPPED, is_bool)?;
        guesses
            .push(format!("if `{swapped}` is false, the cas has not taken effect and never will"));
        rules += &format!(", swapped = \"/{swapped}\"");
        success.take_if(|it| *it == swapped);
    }
    let code = find_field(output, ERROR, |it| it.as_enum().is_some());
    let is_ok =
        |it: &String| ["ok", "success", "noerror", "none"].iter().any(|ok| plain(it).ends_with(ok));
    let code = code.and_then(|it| Some((it.name().to_owned(), enum_values(&it).find(is_ok)?)));
    match (success, code) {
        (Some(success), _) => {
            guesses.push(format!("`{success}` is true if the operation has succeeded"));
            rules += &format!(", ok = {{ path = \"/{success}\" }}");
        }
        (None, Some((code, ok))) => {
            guesses.push(format!("`{code}` is {ok} if the operation has succeeded"));
            rules += &format!(", ok = {{ path = \"/{code}\", equals = \"{ok}\" }}");
        }
        (None, None) if operation != "read" && operation != "cas" => {
            guesses.push("a response means success, unless an [[errors]] rule matches".into());
        }
        (None, None) => {}
    }
    Some((guesses, rules))
}

fn enum_values(field: &FieldDescriptor) -> impl Iterator<Item = String> + use<> {
    let kind = field.kind();
    let values = kind.as_enum().into_iter().flat_map(|it| it.values());
    Vec::from_iter(values.map(|it| it.name().to_owned())).into_iter()
}

fn error_rules(output: &MessageDescriptor) -> Vec<String> {
    let mut rules = Vec::new();
    let mut add = |guess: String, field: &str, condition: &str, means: &str| {
        // A deposed leader often gives the same response for a write that is already in its log.
        let assumed = if means == "not-leader" { "assumed = true\n" } else { "" };
        rules.push(format!(
            "\n# GUESS: {guess}.\n[[errors]]\npath = \"/{field}\"\n{condition}\nmeans = \"{means}\"\n{assumed}"
        ));
    };
    let not_executed =
        "the node has not executed the request and never will. If you are sure, remove `assumed`";
    let flag = find(output, NOT_LEADER, |it| is_bool(it) || it.as_message().is_some());
    if let Some(flag) = &flag {
        add(format!("with `{flag}`, {not_executed}"), flag, "present = true", "not-leader");
    }
    if let Some(hint) = find(output, HINT, is_text).filter(|_| flag.is_none()) {
        add(format!("with `{hint}`, {not_executed}"), &hint, "present = true", "not-leader");
    }
    if let Some(error) = find(output, ERROR, is_text).filter(|it| plain(it).starts_with("err")) {
        add(format!("`{error}` is set only on failure"), &error, "present = true", "unknown");
    }
    if let Some(code) = find_field(output, ERROR, |it| it.as_enum().is_some()) {
        for value in enum_values(&code) {
            let has = |words: Names| words.split(' ').any(|it| plain(&value).contains(it));
            let condition = format!("equals = \"{value}\"");
            if has("notleader wrongleader redirect") {
                add(format!("with {value}, {not_executed}"), code.name(), &condition, "not-leader");
            } else if has("notfound nokey") {
                add(format!("{value} is about the key"), code.name(), &condition, "absent");
            }
        }
    }
    rules
}

/// For an API whose names do not show a read and a write.
fn unknown_client(all: &[MethodDescriptor]) -> String {
    let fields = |message: MessageDescriptor| {
        Vec::from_iter(message.fields().map(|it| it.name().to_owned())).join(", ")
    };
    let others = all.iter().filter(|it| !is_for_peers(it)).map(|it| {
        format!(
            "#   {}({}) returns ({})\n",
            short_name(it),
            fields(it.input()),
            fields(it.output())
        )
    });
    match String::from_iter(others).as_str() {
        "" => "\n# The API has no method for clients, so only elections can be tested. That needs a status.\n".into(),
        others => format!(
            "\n# CHANGE: no method looks like a read and a write. Without a client, only elections are tested. The API has:\n\
             {others}# [client.grpc]\n\
             # read = {{ call = \"Service/Method\", body = {{ command = \"get\", arguments = [\"{{key}}\"] }}, value = \"/value\" }}\n\
             # write = {{ call = \"Service/Method\", body = {{ command = \"set\", arguments = [\"{{key}}\", \"{{value}}\"] }}, ok = {{ path = \"/success\" }} }}\n"
        ),
    }
}

fn status(all: &[MethodDescriptor]) -> Option<String> {
    named(all, STATUS).find_map(|method| {
        let output = method.output();
        let role = find_field(&output, "role state status", |it| is_text(it) || it.as_enum().is_some());
        let leads = match (find(&output, "isleader leads leader", is_bool), role) {
            (Some(flag), _) => format!("\"/{flag}\""),
            (None, role) => {
                let role = role?;
                let value = enum_values(&role).find(|it| plain(it).ends_with("leader"));
                let value = value.unwrap_or_else(|| "Leader".into());
                format!("{{ path = \"/{}\", equals = \"{value}\" }}", role.name())
            }
        };
        let mut text = format!(
            "\n# GUESS: this method reports the node's own role and term.\n[status.grpc]\ncall = \"{}\"\nleads = {leads}\n",
            short_name(method)
        );
        for (key, names) in [("term", "term currentterm"), ("commit", "commitindex commit")] {
            text.extend(find(&output, names, is_value).map(|it| format!("{key} = \"/{it}\"\n")));
        }
        Some(text)
    })
}
