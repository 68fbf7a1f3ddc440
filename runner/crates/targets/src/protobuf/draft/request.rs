//! Decides whether a method can perform an operation, and drafts the `body` of that call.

use prost_reflect::{Cardinality, Kind, MethodDescriptor};

use whitewater_history::internal::SharedSort;

use super::fields::{Field, Nouns, VERSION, fields, find, unused};
use super::operation::Operation;
use super::words::{Names, has, is_one_of, stem};

const OLD: Names =
    "expected expectedvalue old oldvalue oldval expect prev prevvalue compare comparevalue from";
const NEW: Names = "newvalue newval new desired update value val to";
const SELECTOR: Names = "op operation optype opcode command cmd commandtype action method type";
const COMMAND: Names = "command cmd request query operation op";
const CLIENT_ID: Names = "clientid client clientname clientuuid clerkid sessionid cid";
const SEQUENCE: Names = "seq sequence seqnum seqno requestid reqid reqno requestnum requestnumber commandid cmdid \
                         opid msgid serial idempotency";
/// Options that ask for the guarantees that are checked, from the strongest.
const STRONG: Names =
    "linearizable linearized linear strong strict consistent readindex quorum sync waitforcommit";
/// Words of a method or an option that is not a plain read or write, or gives up a guarantee.
const SPECIAL: Names = "if nx and compare conditional non no not skip stale local eventual weak prefix config meta \
                        metadata node peer member replica replicate internal forward txn";

/// Why a method seems to perform an operation, from the best reason.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Evidence {
    /// Its name, with the [rank](Operation::rank) of that.
    Name(usize),
    /// A field of the request selects the operation.
    Selector,
    SimilarName,
    /// It takes a command such as `GET k7`.
    Command,
}

pub(super) struct Request {
    pub(super) evidence: Evidence,
    pub(super) body: String,
    pub(super) guesses: Vec<String>,
    /// Whether `body` uses `{version}`, which a read must capture first.
    pub(super) needs_version: bool,
}

/// `has_version` says whether a read returns the key's version.
pub(super) fn draft(
    method: &MethodDescriptor,
    operation: Operation,
    has_version: bool,
    nouns: &Nouns,
) -> Option<Request> {
    let (name, all) = (method.name(), fields(&method.input(), operation));
    let mut body = Body { operation, nouns, all, set: Vec::new(), guesses: Vec::new() };
    let rank = operation.rank(name);
    let is_similar = operation.is_required()
        && (has(name, operation.verbs()) || operation == Operation::Write && has(name, "propose"));
    // `Get` does not write, even if it shares its request type with `Put`. But `Write` may also delete.
    let is_other = Operation::from_name(name).is_some_and(|it| {
        it != operation && (operation == Operation::Read || !has(name, "write update"))
    });
    if is_other || rank.is_none() && has(name, SPECIAL) {
        return None;
    }
    let (evidence, needs_version) = match body.key(rank.is_some()) {
        None => (body.command(name).map(|()| Evidence::Command)?, false),
        Some(key) => {
            let is_selected = body.select(name, &key);
            let text = if key.is_number() { "{key|number}" } else { "{key}" };
            body.set_text(key, text);
            let evidence = rank.map(Evidence::Name).or(is_selected.then_some(Evidence::Selector));
            (
                evidence.or(is_similar.then_some(Evidence::SimilarName))?,
                body.arguments(has_version)?,
            )
        }
    };
    if evidence == Evidence::SimilarName {
        body.guesses.push(format!("`{name}` is a plain {}", operation.name()));
    }
    body.session();
    body.consistency();
    body.defaults();
    let text = table(&Vec::from_iter(&body.set), 0);
    Some(Request { evidence, body: text, guesses: body.guesses, needs_version })
}

struct Body<'a> {
    nouns: &'a Nouns,
    operation: Operation,
    all: Vec<Field>,
    /// Fields and their values in TOML.
    set: Vec<(Field, String)>,
    guesses: Vec<String>,
}

impl Body<'_> {
    /// The fields that can still be set. Only one member of a `oneof` can be.
    fn free(&self) -> Vec<Field> {
        let conflicts = |a: &Field, b: &Field| match a.path().zip(b.path()).find(|(a, b)| a != b) {
            Some((a, b)) => {
                a.containing_oneof().is_some() && a.containing_oneof() == b.containing_oneof()
            }
            None => true,
        };
        self.all
            .iter()
            .filter(|it| !self.set.iter().any(|set| conflicts(it, &set.0)))
            .cloned()
            .collect()
    }

    fn set_text(&mut self, field: Field, text: &str) {
        self.set.push((field, format!("\"{text}\"")));
    }

    fn fill(&mut self, names: &str, text: &str) -> Option<()> {
        find(&self.free(), names, Field::is_value).map(|it| self.set_text(it, text))
    }

    fn is_in_own_part(&self, field: &Field) -> bool {
        field.parents.iter().any(|it| self.operation.rank(it.name()).is_some())
    }

    fn key(&mut self, is_method_named: bool) -> Option<Field> {
        let own = find(&self.all, &self.nouns.key, |it| it.is_text() && self.is_in_own_part(it));
        let plain = find(&self.all, &self.nouns.key, Field::is_text)
            .or_else(|| find(&self.all, &self.nouns.key, Field::is_number));
        own.or(plain).or_else(|| match &self.all[..] {
            [only] if is_method_named && only.is_text() && !is_one_of(only.name(), COMMAND) => {
                self.guesses.push(format!("`{}` is the key", only.name()));
                Some(only.clone())
            }
            _ => None,
        })
    }

    /// Names the operation in the request. Returns whether the request has a way to do that.
    fn select(&mut self, method: &str, key: &Field) -> bool {
        let operation = self.operation;
        let by_enum = self.all.iter().find_map(|field| {
            let ranked =
                field.values().into_iter().filter_map(|it| Some((operation.rank(&stem(&it))?, it)));
            Some((field.clone(), ranked.min_by_key(|it| it.0)?.1.name().to_owned()))
        });
        let by_text = || {
            let field = find(&self.all, SELECTOR, Field::is_text)?;
            // In `Put`, a field such as `type` is about something else.
            let is_needed = operation.rank(method).is_none() || has(field.name(), "op operation");
            let verb = self.verb(&field, method, "PUT").filter(|_| is_needed)?;
            Some((field, verb))
        };
        let Some((field, verb)) = by_enum.or_else(by_text) else { return self.is_in_own_part(key) };
        self.guesses.push(format!("`{}` is \"{verb}\" for this operation", field.name()));
        self.set_text(field, &verb);
        true
    }

    /// The text for the operation: from the field's comment, from a method such as `PutAppend`, or the usual one.
    fn verb(&self, field: &Field, method: &str, usual_write: &str) -> Option<String> {
        let verbs = self.operation.verbs();
        let in_method = verbs.split(' ').find(|it| has(method, it) && has(method, "put get"));
        let in_method = in_method.map(|it| it[..1].to_uppercase() + &it[1..]);
        field.documented(verbs).or(in_method).or(match self.operation {
            Operation::Read => Some("GET".into()),
            Operation::Write => Some(usual_write.into()),
            // A server may acknowledge a command that it does not know.
            _ => None,
        })
    }

    /// Sends the operation as a line of text, or as a command with a list of arguments.
    fn command(&mut self, method: &str) -> Option<()> {
        let arguments = match self.operation {
            Operation::Read => vec!["{key}"],
            Operation::Write => vec!["{key}", "{value}"],
            _ => return None,
        };
        // A command in `bytes` has an encoding that cannot be guessed.
        let is_string = |it: &Field| it.own.kind() == Kind::String;
        let field = find(&self.all, COMMAND, |it| it.is_text() && is_string(it))?;
        let mut text = self.verb(&field, method, "SET")?;
        match find(&self.all, "args arguments params", |it| it.own.is_list() && is_string(it)) {
            Some(list) => self.set.push((list, format!("{arguments:?}"))),
            None => text = format!("{text} {}", arguments.join(" ")),
        }
        self.guesses.push(format!("the server understands the command \"{text}\""));
        self.set_text(field, &text);
        Some(())
    }

    /// Sets the values. Returns whether the key's version is among them, or `None` if a field is missing.
    fn arguments(&mut self, has_version: bool) -> Option<bool> {
        // An `optional` version can be left out, which makes a write unconditional.
        let is_cas = self.operation == Operation::Cas;
        let version = find(&self.free(), VERSION, |it| {
            has_version && it.is_number() && (is_cas || !it.is_nullable())
        });
        let version = match self.operation {
            Operation::Read => None,
            Operation::Write => self.fill(&self.nouns.value, "{value}").map(|()| version)?,
            Operation::Cas => {
                let by_value = self.fill(OLD, "{old}");
                self.fill(NEW, "{new}")?;
                if by_value.is_some() { None } else { Some(version?) }
            }
            // Only a write can go on if `before` finds no key.
            _ if version.is_some() => return None,
            Operation::Append => self.fill(&self.nouns.value, "{value}").map(|()| None)?,
            Operation::Delete => None,
        };
        let Some(version) = version else { return Some(false) };
        self.guesses.push(format!(
            "`{}` must be the key's current version, or 0 for a new key",
            version.name()
        ));
        self.set_text(version, "{version}");
        Some(true)
    }

    /// Identifies the request. With a constant id, every write after the first would be a duplicate.
    fn session(&mut self) {
        let client = find(&self.free(), CLIENT_ID, Field::is_value);
        // A number without a client would collide with those of other clients.
        let is_id = |it: &Field| {
            has(it.name(), SEQUENCE)
                && !has(it.name(), "ack acked last first min expire expected")
                && (it.is_text() || it.is_number() && client.is_some())
        };
        let count = self.set.len();
        while let Some(id) = self.free().into_iter().find(is_id) {
            let text = if id.is_text() { "{client_id}-{sequence}" } else { "{sequence}" };
            self.set_text(id, text);
        }
        if self.set.len() > count && self.fill(CLIENT_ID, "{client_id}").is_some() {
            self.guesses.push("a client may choose its own id, and skip sequence numbers".into());
        }
    }

    /// Asks for the strongest guarantee, because a default often allows stale reads.
    fn consistency(&mut self) {
        let strength =
            |name: &str| STRONG.split(' ').position(|it| has(name, it) && !has(name, SPECIAL));
        let option = |field: Field| {
            let value = if field.is_bool() {
                strength(field.name()).map(|_| "true".to_owned())?
            } else if field.is_text() && has(field.name(), "consistency mode level") {
                format!("\"{}\"", field.documented(STRONG)?)
            } else {
                let ranked =
                    field.values().into_iter().filter_map(|it| Some((strength(it.name())?, it)));
                format!("\"{}\"", ranked.min_by_key(|it| it.0)?.1.name())
            };
            Some((field, value))
        };
        while let Some((field, value)) = self.free().into_iter().find_map(option) {
            self.guesses
                .push(format!("with `{} = {value}`, the operation is linearizable", field.name()));
            self.set.push((field, value));
        }
    }

    fn defaults(&mut self) {
        let used = Vec::from_iter(self.set.iter().map(|it| it.0.clone()));
        self.guesses
            .extend(unused(&self.free(), &used).map(|it| format!("the default is right for {it}")));
        // A server cannot decode a request that lacks a `required` field.
        for field in self.free().into_iter().filter(|it| !it.is_message()) {
            let is_sent = |step| used.iter().flat_map(Field::path).any(|it| it == step);
            if field.path().all(|it| it.cardinality() == Cardinality::Required || is_sent(it)) {
                let text = match field.own.kind() {
                    Kind::Enum(all) => all.default_value().name().to_owned(),
                    Kind::String | Kind::Bytes => String::new(),
                    Kind::Bool => "false".into(),
                    _ => "0".into(),
                };
                self.set_text(field.clone(), &text);
            }
        }
    }
}

/// An inline table of fields whose first `depth` parents are the same, in the order of their numbers.
fn table(set: &[&(Field, String)], depth: usize) -> String {
    let mut steps = Vec::from_iter(set.iter().filter_map(|it| it.0.path().nth(depth)));
    steps.order_by_key(|it| it.number());
    steps.dedup();
    let entries = steps.into_iter().map(|step| {
        let inner =
            Vec::from_iter(set.iter().copied().filter(|it| it.0.path().nth(depth) == Some(step)));
        let value = match inner[..] {
            [(field, value)] if field.parents.len() == depth => value.clone(),
            _ if step.is_list() => format!("[{}]", table(&inner, depth + 1)),
            _ => table(&inner, depth + 1),
        };
        format!("{} = {value}", step.name())
    });
    format!("{{ {} }}", Vec::from_iter(entries).join(", "))
}
