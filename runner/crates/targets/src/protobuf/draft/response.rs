//! Drafts the rules that read the response to one operation.
//!
//! Every field that may report a failure gets a rule. If a rule is too strict, an operation never succeeds, which
//! `whitewater try` shows at once. If one is missing, a refusal counts as a success, and only under faults.

use prost_reflect::MessageDescriptor;

use whitewater_history::internal::SharedSort;

use super::codes::Code;
use super::errors::{ErrorRule, Meaning};
use super::fields::{Field, Nouns, VERSION, fields, find, unused};
use super::operation::Operation;
use super::words::{Names, has, is_one_of, words};

const RESULT: Names = "result response reply output ret message msg";
const FOUND: Names =
    "found isfound keyfound exists exist isexist keyexists hasvalue present defined isset hit";
const SUCCESS: Names =
    "ok status outcome result ack acknowledged accepted committed applied done stored";
const SWAPPED: Names = "swapped matched exchanged updated applied succeeded";
const DETAIL: Names = "message msg reason detail details";
const PREVIOUS: Names = "previous previousvalue prev prevvalue oldvalue";

#[derive(Default)]
pub(super) struct Response {
    /// Keys of the request, such as `value = "/value"`.
    pub(super) keys: Vec<String>,
    pub(super) errors: Vec<ErrorRule>,
    pub(super) guesses: Vec<String>,
    /// The pointer to the key's version.
    pub(super) version: Option<String>,
    /// Whether a flag such as `success` is its only way to report a timeout.
    pub(super) has_only_flag: bool,
    all: Vec<Field>,
    used: Vec<Field>,
}

/// `is_conditional` says whether the request compares a value or a version. Returns `None` if the response lacks what
/// the operation needs.
pub(super) fn draft(
    output: &MessageDescriptor,
    operation: Operation,
    is_conditional: bool,
    nouns: &Nouns,
) -> Option<Response> {
    let mut it = Response { all: fields(output, operation), ..Response::default() };
    let is_read = operation == Operation::Read;
    let found = if is_read { it.value(nouns)? } else { None };
    let swapped = (operation == Operation::Cas).then(|| it.take(SWAPPED, Field::is_bool)).flatten();
    it.failures();
    let (code, mut flag) = (it.code(), it.flag());
    it.has_only_flag =
        flag.is_some() && code.is_none() && swapped.is_none() && !it.reports(Meaning::Unknown);
    let hint = it.hint(code.is_some(), flag.as_ref(), found.as_ref().or(swapped.as_ref()));
    // Without any other sign of failure, `success` in a read usually says whether the key was found.
    let is_bare = is_read && it.has_only_flag && it.errors.is_empty() && it.texts().is_empty();
    let found = found.or_else(|| flag.take_if(|_| is_bare));
    it.wordings(Meaning::NotLeader, true);
    if is_read {
        it.wordings(Meaning::Absent, found.is_none() && code.is_none());
        it.absent(found, flag.as_ref());
    } else {
        it.suggest_checks();
    }
    if is_conditional {
        it.wordings(Meaning::Mismatch, swapped.is_none() && code.is_none());
    }
    if operation == Operation::Cas {
        it.swapped(swapped.or_else(|| flag.take()), code.as_ref())?;
    }
    it.ok(code, flag);
    for rule in it.errors.iter_mut().filter(|it| it.is_redirect()) {
        rule.leader = hint.as_ref().map(Field::pointer);
    }
    Some(it)
}

impl Response {
    /// The fields that have no purpose yet.
    fn free(&self) -> Vec<Field> {
        let is_free = |it: &&Field| !self.used.iter().any(|used| used == *it || it.is_in(used));
        self.all.iter().filter(is_free).cloned().collect()
    }

    /// Those of them that may describe this request, and not a node of the cluster.
    fn signals(&self) -> impl Iterator<Item = Field> + use<> {
        let nodes = "leader node nodes members peers servers";
        self.free().into_iter().filter(move |it| !it.parents.iter().any(|it| has(it.name(), nodes)))
    }

    fn take(&mut self, names: &str, fits: impl Fn(&Field) -> bool) -> Option<Field> {
        find(&self.free(), names, fits).inspect(|it| self.used.push(it.clone()))
    }

    fn reports(&self, meaning: Meaning) -> bool {
        self.errors.iter().any(|it| it.meaning == meaning)
    }

    /// Drafts `value`, and returns the flag that says whether the key exists. `None` if there is no value.
    fn value(&mut self, nouns: &Nouns) -> Option<Option<Field>> {
        let value = self.take(&nouns.value, Field::is_value).or_else(|| {
            let value = self.take(RESULT, |it| it.is_text() && it.parents.is_empty())?;
            self.guesses.push(format!("`{}` holds the value and nothing else", value.name()));
            Some(value)
        })?;
        self.keys.push(format!("value = {}", value.pointer()));
        // A revision in a header belongs to the whole store.
        self.version = self
            .take(VERSION, |it| it.is_number() && it.parents == value.parents)
            .map(|it| it.pointer());
        Some(self.take(FOUND, Field::is_bool))
    }

    /// Drafts a rule for each flag, message and enum value that is named after a failure.
    fn failures(&mut self) {
        let signals = Vec::from_iter(self.signals());
        let is_enum_code = |it: &Field| !it.values().is_empty() && Code::from_field(it).is_some();
        for field in &signals {
            // An `error` that holds a code with OK may be set on success too.
            let has_code =
                signals.iter().any(|it| (it == field || it.is_in(field)) && is_enum_code(it));
            let meaning = Meaning::from_field(field).filter(|_| !field.is_value() && !has_code);
            // `ok` or a rule for the whole field covers the failures that have no special meaning.
            let is_inner = self.used.iter().any(|it| field.is_in(it));
            let is_covered = has_code || is_inner || meaning.is_some();
            for value in field.values() {
                let meaning =
                    Meaning::from_value(&value).filter(|it| *it != Meaning::Unknown || !is_covered);
                self.errors.extend(meaning.map(|it| ErrorRule::from_value(it, field, &value)));
            }
            let rule = match meaning.filter(|it| *it != Meaning::Unknown || !is_inner) {
                Some(meaning) => ErrorRule::new(meaning, field, "present = true"),
                None if field.is_bool() && is_one_of(field.name(), "isleader leader") => {
                    ErrorRule::new(Meaning::NotLeader, field, "equals = \"false\"")
                }
                None => continue,
            };
            self.errors.push(rule);
            self.used.push(field.clone());
        }
    }

    /// Returns the result code for `ok`, which has only one `path`. Further codes get `[[errors]]` rules.
    fn code(&mut self) -> Option<Code> {
        let mut codes = Vec::from_iter(self.signals().filter_map(|it| Code::from_field(&it)));
        // The values of an enum are known, and those of a text are the least certain.
        codes.order_by_key(|it| (it.failure.is_some(), it.field.is_text(), it.field.is_number()));
        let mut codes = codes.into_iter();
        let first = codes.next()?;
        self.used.push(first.field.clone());
        for (field, failure) in codes.filter_map(|it| Some((it.field, it.failure?))) {
            self.errors.push(ErrorRule::new(Meaning::Unknown, &field, &failure));
            self.used.push(field);
        }
        Some(first)
    }

    /// Returns the flag that reports success. Further ones, such as `committed`, get `[[errors]]` rules.
    fn flag(&mut self) -> Option<Field> {
        // "Success" has many abbreviations and misspellings.
        let is_success = |word: &String| word.starts_with("suc") || is_one_of(word, SUCCESS);
        let flags = Vec::from_iter(
            self.signals().filter(|it| it.is_bool() && words(it.name()).iter().any(is_success)),
        );
        let others = flags.iter().skip(1);
        self.errors
            .extend(others.map(|it| ErrorRule::new(Meaning::Unknown, it, "equals = \"false\"")));
        self.used.extend(flags.clone());
        flags.into_iter().next()
    }

    /// Drafts a rule for a field that names the leader, if there is no better sign of a follower. `outcome` is a flag
    /// such as `found`, which can be false on success. Returns the field if clients can follow it.
    fn hint(
        &mut self,
        has_code: bool,
        flag: Option<&Field>,
        outcome: Option<&Field>,
    ) -> Option<Field> {
        let is_hint = |it: &&Field| {
            has(it.name(), "leader redirect")
                && !has(it.name(), "term commit")
                && (it.is_value() || it.is_message())
        };
        let hints = Vec::from_iter(self.all.iter().filter(is_hint).cloned());
        let hint = hints.iter().min_by_key(|it| (!it.is_text(), has(it.name(), "id")))?.clone();
        self.used.extend(hints);
        // Many servers name the leader in every response, so the rule also asks for a flag that is false.
        let is_redirect = hint.is_text() && has(hint.name(), "hint redirect");
        let is_only_sign = !has_code && !self.reports(Meaning::Unknown);
        if !self.reports(Meaning::NotLeader) && (flag.is_some() || is_redirect || is_only_sign) {
            let body = flag.or(outcome).map(|it| format!("\nbody = '\"{}\":false'", it.own.name()));
            let test = format!("present = true{}", body.unwrap_or_default());
            self.errors.push(ErrorRule::new(Meaning::Hint, &hint, &test));
        }
        // A number may count nodes from 0, and would then lead to the wrong one.
        hint.is_text().then_some(hint)
    }

    /// The fields that may describe an error in words.
    fn texts(&self) -> Vec<Field> {
        let describes = |it: &Field| Code::from_field(it).is_some() || is_one_of(it.name(), DETAIL);
        self.all.iter().filter(|it| it.is_text() && describes(it)).cloned().collect()
    }

    /// Drafts rules for the usual wordings of an error, unless a flag or a code reports it.
    fn wordings(&mut self, meaning: Meaning, may_be_status: bool) {
        let texts = self.texts();
        if !self.reports(meaning) {
            self.errors.extend(texts.iter().map(|it| ErrorRule::from_wording(meaning, Some(it))));
            self.errors.extend(may_be_status.then(|| ErrorRule::from_wording(meaning, None)));
        }
    }

    fn absent(&mut self, found: Option<Field>, flag: Option<&Field>) {
        if let Some(found) = found {
            self.guesses
                .push(format!("`{}` is false only if the key does not exist", found.name()));
            let may_be_null = found.is_nullable() || !found.parents.is_empty();
            let test = if may_be_null { "present = false" } else { "equals = \"false\"" };
            self.keys.push(format!("absent = {{ path = {}, {test} }}", found.pointer()));
            return;
        }
        let mut guess =
            "a missing key gives an empty value, NOT_FOUND, or an error that is listed below"
                .to_owned();
        // A node that knows no leader may send the same response, so only the user can decide this.
        if let Some(flag) = flag {
            let (name, pointer) = (flag.name(), flag.pointer());
            guess += &format!(
                ".\n# If it only makes `{name}` false, and no failure looks the same, add \
                 `absent = {{ path = {pointer}, equals = \"false\" }}`"
            );
        }
        self.guesses.push(guess);
    }

    fn swapped(&mut self, flag: Option<Field>, code: Option<&Code>) -> Option<()> {
        let rule = match flag {
            Some(flag) => {
                self.guesses.push(format!(
                    "if `{}` is false, the cas has not taken effect and never will",
                    flag.name()
                ));
                flag.pointer()
            }
            // `ok` has the same rule, so a code is a mismatch only if an `[[errors]]` rule says so.
            None => format!("{{ path = {}, {} }}", code?.field.pointer(), code?.success),
        };
        self.keys.push(format!("swapped = {rule}"));
        Some(())
    }

    /// These keys are only suggested. If the server does not fill their fields, they cause false violations.
    fn suggest_checks(&mut self) {
        let previous = self.take(PREVIOUS, Field::is_value);
        let existed = self.take("existed found deleted", Field::is_bool);
        for (key, field) in [("previous", previous), ("existed", existed)] {
            self.guesses.extend(field.map(|it| {
                format!(
                    "the server may not fill `{}`. If it does, add `{key} = {}` to check it",
                    it.name(),
                    it.pointer()
                )
            }));
        }
    }

    fn ok(&mut self, code: Option<Code>, flag: Option<Field>) {
        let rule = match (code, flag) {
            // An `[[errors]]` rule for the flag would also match a cas that found another value.
            (Some(Code { field, success, .. }), flag) => {
                let body = flag.map(|it| format!(", body = '\"{}\":true'", it.own.name()));
                Some(format!("{}, {success}{}", field.pointer(), body.unwrap_or_default()))
            }
            (None, flag) => flag.map(|it| it.pointer()),
        };
        let subject = if rule.is_some() {
            "a response that matches `ok`"
        } else {
            "a response that matches no [[errors]] rule"
        };
        let rest = unused(&self.all, &self.used).map(|it| format!(", whatever is in {it}"));
        self.guesses.push(format!("{subject} means success{}", rest.unwrap_or_default()));
        self.keys.extend(rule.map(|it| format!("ok = {{ path = {it} }}")));
    }
}
