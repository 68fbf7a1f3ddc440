//! Finds the request and the facts of the reply in a record's fields.

use super::draft::Draft;
use super::error::Problem;
use super::json::Kind;
use super::mapping::{Role, Roles};
use super::names;
use super::reply::{Reply, Request, Rule, is_read, is_update};
use super::survey::{Group, count};
use super::table::{Field, is_same};
use super::time::NEVER;
use super::view::{ColumnRoles, View, Viewer};
use crate::history::Function;
use crate::history::read::dialects::counting::Counting;
use crate::history::read::dialects::failure::ErrorAnswer;
use crate::history::read::entry::is_acknowledgement;
use crate::history::read::unused::{Unused, UnusedInput};
use crate::response::{ErrorClass, Shown};

/// `None` is a success.
type Failure = Option<(ErrorClass, Rule)>;

/// Translates the records of one type of operation, by the conventions that the whole file shows.
pub(super) struct Translator<'a> {
    draft: &'a Draft<'a>,
    group: &'a Group<'a>,
    pub(super) function: Function,
    counting: Option<Counting>,
    pub(super) roles: ColumnRoles,
    unused: Roles,
    outcomes: Vec<(&'a str, Failure)>,
    /// Some of these records have an output object, so one without it got no reply.
    has_output: bool,
    marks_mismatches: bool,
    /// Keys are texts, so a missing one is not an omitted 0.
    needs_key: bool,
    /// The roles whose flag is false if a record lacks it.
    false_if_omitted: Roles,
    /// What a false `ok` means.
    not_ok: Failure,
    /// What a missing argument stands for, if Go omitted it.
    omitted_value: Option<&'static str>,
    omitted_expected: Option<&'static str>,
    /// The empty value of the type that the keys hold.
    zero: &'static str,
}

/// Whether a field has no other purpose than to say if a key exists.
pub(super) fn has_found_flag(draft: &Draft<'_>) -> bool {
    draft.has(Role::Absent) || draft.columns(Role::Found).iter().any(|&it| !draft.is(it, Role::Ok))
}

fn failure(meaning: &str) -> Failure {
    match meaning {
        "ok" => None,
        "fail" => Some((ErrorClass::Refused, Rule::PlainFailure)),
        "refused" => Some((ErrorClass::Refused, Rule::Outcome)),
        "absent" => Some((ErrorClass::Absent, Rule::Outcome)),
        "mismatch" => Some((ErrorClass::Mismatch, Rule::Outcome)),
        _ => Some((ErrorClass::Unknown, Rule::Outcome)),
    }
}

/// The meaning of each word in the outcome fields of a group.
fn outcomes<'a>(
    draft: &Draft<'_>,
    group: &Group<'a>,
    function: Function,
) -> Vec<(&'a str, Failure)> {
    let meaning = |column, word| match draft.mapping.meaning(Role::Outcome, word) {
        None if draft.is(column, Role::Result) && is_read(function) => None,
        given => Some((word, failure(given.or(names::meaning(Role::Outcome, word))?))),
    };
    let words = |column| {
        group.usage(column, Role::Outcome).words.iter().filter_map(move |it| meaning(column, it.0))
    };
    draft.columns(Role::Outcome).into_iter().flat_map(words).chain(meaning(0, "")).collect()
}

/// The roles that mean nothing for an operation.
fn unused_roles(draft: &Draft<'_>, group: &Group<'_>, function: Function) -> Roles {
    use Function::{Append, Cas, Delete, Dequeue, Drain, Read, Write};
    let unless = |is_used: bool, roles: Roles| if is_used { 0 } else { roles };
    // Go also writes the fields that an operation never fills.
    let unless_filled = |role: Role| {
        unless(
            matches!(function, Write | Delete | Append) && group.counts(draft, role).is_set(),
            role.bit(),
        )
    };
    unless_filled(Role::Previous)
        | unless_filled(Role::Existed)
        | unless(
            function == Cas,
            Role::Expected.bit()
                | Role::New.bit()
                | Role::Swapped.bit()
                | Role::Mismatch.bit()
                | Role::Current.bit(),
        )
        | unless(
            is_read(function),
            Role::Found.bit() | Role::Absent.bit() | Role::ResultVersion.bit(),
        )
        | unless(
            !matches!(function, Read | Dequeue | Drain | Delete),
            Role::Value.bit() | Role::Version.bit(),
        )
}

impl<'a> Translator<'a> {
    /// Returns `None` for records that are skipped.
    pub(super) fn new(
        viewer: &Viewer<'a>,
        groups: &[Group<'a>],
        group: &'a Group<'a>,
    ) -> Option<Self> {
        let (draft, function) = (viewer.draft, group.function()?);
        let own = |role| count(draft, groups, role, |it| it == function);
        let values = count(draft, groups, Role::Value, |it| !is_read(it)).plus(own(Role::New));
        let zero = if values.has(Kind::Integer) { "0" } else { "\"\"" };
        // Without a `found` flag, a read cannot distinguish an empty value from an absent key either.
        let omitted = if has_found_flag(draft) { zero } else { "null" };
        let omits_values = values.is_set() && values.of(&[Kind::Zero, Kind::EmptyText]) == 0;
        let writes_zero = groups.iter().any(|it| {
            it.function() == Some(Function::Write)
                && it.counts(draft, Role::Value).total() < it.count
        });
        // If an unwritten key reads as 0, that is also what a cas expects of it.
        let results = count(draft, groups, Role::Result, is_read);
        let expects_zero = results.has(Kind::Zero)
            && !results.has(Kind::Null)
            && !has_found_flag(draft)
            && !own(Role::Expected).has(Kind::Zero)
            && groups
                .iter()
                .filter(|it| it.function().is_some_and(is_read))
                .map(|it| it.count)
                .sum::<usize>()
                == results.total();
        let expected = if writes_zero {
            omitted
        } else if expects_zero {
            "0"
        } else {
            "null"
        };
        let unused = unused_roles(draft, group, function);
        let mut translator = Translator {
            draft,
            group,
            function,
            counting: Counting::from_word(group.name.as_bytes()),
            roles: viewer.roles(unused),
            unused,
            outcomes: outcomes(draft, group, function),
            has_output: own(Role::Output).has(Kind::Object),
            marks_mismatches: draft.mapping.paths(Role::Mismatch).any(|it| !it.is_empty()),
            needs_key: !draft.is_porcupine
                && count(draft, groups, Role::Key, |_| true).has(Kind::Text),
            false_if_omitted: 0,
            not_ok: None,
            omitted_value: (omits_values && own(Role::Value).plus(own(Role::New)).is_set())
                .then_some(omitted),
            omitted_expected: draft.mapping.has(Role::Expected).then_some(expected),
            zero,
        };
        translator.learn_flags(groups);
        Some(translator)
    }

    /// Decides what it means if a flag is false or missing.
    fn learn_flags(&mut self, groups: &[Group<'a>]) {
        let (draft, function) = (self.draft, self.function);
        let of = |role, function| count(draft, groups, role, |it| it == function);
        let is_true_in = |column, function| {
            groups.iter().any(|it| {
                it.function() == Some(function) && it.usage(column, Role::Ok).counts.is_set()
            })
        };
        let has_answers = [Role::Found, Role::Swapped].iter().any(|&it| of(it, function).is_set())
            || !is_update(function) && of(Role::Result, function).is_set();
        for column in draft.columns(Role::Ok) {
            // Next to a flag that has the answer, `ok` can only say that the request was served.
            let is_beside = |role, function| {
                is_true_in(column, function)
                    && !draft.is(column, role)
                    && of(role, function).total() > 0
            };
            let means_served =
                is_beside(Role::Found, Function::Read) || is_beside(Role::Swapped, Function::Cas);
            // So it does if the user says that it is not the answer.
            let is_denied = |role| draft.given.paths(role).any(str::is_empty);
            let means_served = means_served
                || is_denied(Role::Found) && is_true_in(column, Function::Read)
                || is_denied(Role::Swapped) && function == Function::Cas;
            let is_used = is_true_in(column, function);
            let is_inherited =
                means_served || !is_read(function) && is_true_in(column, Function::Write);

            let is_answer = self.roles[column][0] & (Role::Found.bit() | Role::Swapped.bit()) != 0;
            // Otherwise the recorder never sets the flag for this type of operation.
            let applies = is_used || is_inherited && !has_answers || function == Function::Contains;
            if is_answer || !applies {
                self.roles[column][0] &= !Role::Ok.bit();
                continue;
            }
            // If the flag may mean "found", a read without it stays a read of an absent key.
            let is_clear = means_served
                || !is_read(function)
                || of(Role::Ok, function).of(&Kind::SET)
                    > of(Role::Result, function).of(&Kind::SET);
            self.not_ok = match function {
                Function::Contains if !of(Role::Found, function).is_set() => None,
                _ if means_served || !is_read(function) => Some((ErrorClass::Unknown, Rule::NotOk)),
                Function::Dequeue => {
                    Some((ErrorClass::Refused, Rule::MaybeAnswer(ErrorAnswer::Empty)))
                }
                Function::Read => {
                    Some((ErrorClass::Refused, Rule::MaybeAnswer(ErrorAnswer::NotFound)))
                }
                _ => Some((ErrorClass::Unknown, Rule::NotOk)),
            };
            if is_used && is_clear && !draft.table.columns[column].counts.has(Kind::False) {
                self.false_if_omitted |= Role::Ok.bit();
            }
        }
        for role in [Role::Found, Role::Swapped] {
            let is_given = draft.given.paths(role).any(|it| !it.is_empty());
            if (of(role, function).is_set() || is_given) && !of(role, function).has(Kind::False) {
                self.false_if_omitted |= role.bit();
            }
        }
    }

    /// Counts the fields that are set although they mean nothing for this operation.
    pub(super) fn count_unused(&self, unused: &mut UnusedInput) {
        for (column, &roles) in self.draft.roles.iter().enumerate() {
            let first = self.group.sides.iter().find_map(|it| it[column].first_set);
            // That a delete never finds its key may be the very bug.
            let is_report = self.function == Function::Delete
                && roles & (Role::Found.bit() | Role::Existed.bit() | Role::Previous.bit()) != 0
                && self.group.usage(column, Role::Found).counts.total() > 0;
            let first = first.or(is_report.then_some(self.group.first));
            let is_unused = roles != 0 && roles & !self.unused == 0;
            if let Some(row) = first.filter(|_| is_unused && !self.draft.is_container(column)) {
                unused.add(Unused::Field, &self.label(column), row.line());
            }
        }
    }

    pub(super) fn label(&self, column: usize) -> String {
        let path = &self.draft.table.columns[column].path;
        format!("{} of {}", path.strip_prefix("input.").unwrap_or(path), self.group.name)
    }

    #[inline]
    pub(super) fn request(&self, view: &View<'a>) -> Result<Request<'a>, Problem> {
        let Translator { function, counting, draft, .. } = *self;
        let (mut value, mut expected) = (view.json(Role::Value), view.json(Role::Expected));
        match function {
            _ if self.needs_key && view.get(Role::Key).is_none() => {
                return Err(draft.missing(Role::Key));
            }
            Function::Cas if expected.is_none() && value.is_some_and(|it| it.starts_with('[')) => {}
            Function::Cas => {
                let own = view.get(Role::Value).filter(|it| !draft.is(it.column(), Role::Expected));
                value = view.get(Role::New).or(own).map(Field::json).or(self.omitted_value);
                expected = Some(
                    expected
                        .or(self.omitted_expected)
                        .ok_or_else(|| draft.missing(Role::Expected))?,
                );
            }
            Function::Write => {
                value =
                    Some(value.or(self.omitted_value).ok_or_else(|| draft.missing(Role::Value))?)
            }
            // Jepsen's `[key, null]` would put all keys into one register.
            Function::Read if view.record.returned.is_some() && view.get(Role::Key).is_none() => {
                if let Some(pair) =
                    draft.field(view.record.call, Role::Value).filter(|it| it.kind() == Kind::List)
                {
                    return Err(draft
                        .table
                        .wrong_type(pair, "empty, with the key in a field of its own"));
                }
            }
            _ => {}
        }
        Ok(Request {
            function,
            counting,
            key: view.present(Role::Key).map(Field::json),
            value,
            expected,
        })
    }

    #[inline]
    fn flag(&self, view: &View<'a>, role: Role) -> Result<Option<bool>, Problem> {
        let Some(field) = view.present(role) else { return Ok(None) };
        match field.kind() {
            Kind::True | Kind::False | Kind::Zero | Kind::Integer => Ok(Some(field.is_set())),
            _ => Err(self.draft.table.wrong_type(field, "true or false")),
        }
    }

    fn omitted(&self, role: Role) -> Option<bool> {
        (self.false_if_omitted & role.bit() != 0).then_some(false)
    }

    /// What the outcome fields say, if anything. Of several, an unknown outcome counts most, and a
    /// success least.
    #[inline]
    fn outcome(&self, view: &View<'a>) -> Result<Option<Failure>, Problem> {
        if self.outcomes.is_empty() || self.group.sides.len() > 1 && view.record.returned.is_none()
        {
            return Ok(None);
        }
        let find = |word| self.outcomes.iter().find(|it| is_same(it.0, word)).map(|it| it.1);
        let weight = |it: &Option<Failure>| {
            it.map(|it| {
                it.map(|(class, _)| (class == ErrorClass::Unknown, class != ErrorClass::Refused))
            })
        };
        let mut outcome = None;
        for field in view.last_row().fields().filter(|it| self.draft.is(it.column(), Role::Outcome))
        {
            let own = find(field.word());
            if own.is_none() && !self.draft.is(field.column(), Role::Result) {
                return Err(Problem::UnknownWord {
                    role: Role::Outcome,
                    field: self.draft.table.describe(field),
                });
            }
            outcome = std::cmp::max_by_key(outcome, own, weight);
        }
        Ok(outcome.or_else(|| find("")))
    }

    /// The failure of a record that has an error text.
    fn error(&self, error: Field<'a>, outcome: Failure) -> Failure {
        if let Some(meaning) = self.draft.given.meaning(Role::Outcome, error.word()) {
            return failure(meaning).or(outcome);
        }
        match (outcome, ErrorAnswer::classify(self.function, error.json().as_bytes())) {
            (Some((ErrorClass::Absent | ErrorClass::Mismatch, _)), _) => outcome,
            (Some((ErrorClass::Unknown, _)), _) if self.function != Function::Read => outcome,
            (_, Some(answer)) => Some((ErrorClass::Refused, Rule::MaybeAnswer(answer))),
            // An error can be a timeout, so only an outcome can say that nothing happened.
            _ => Some((outcome.map_or(ErrorClass::Unknown, |it| it.0), Rule::Error)),
        }
    }

    #[inline]
    pub(super) fn reply(&self, view: &View<'a>) -> Result<Reply<'a>, Problem> {
        let mut outcome = self.outcome(view)?;
        let is_stated = outcome.is_some();
        match view.get(Role::Error).filter(|it| it.is_set()) {
            Some(error) if matches!(error.word(), "OK" | "ok" | "<nil>") => {
                outcome = outcome.or(Some(None))
            }
            Some(error) => outcome = Some(self.error(error, outcome.flatten())),
            None => {}
        }
        let (result, ok) = (view.get(Role::Result), self.flag(view, Role::Ok)?);
        let has_result = is_read(self.function) && result.is_some_and(Field::is_set);
        let swapped = self.flag(view, Role::Swapped)?;
        let shows_success = outcome.is_some() || has_result || swapped == Some(true);
        let is_ok = ok.or(self.omitted(Role::Ok).filter(|_| !shows_success));
        let error = outcome.flatten().or(self.not_ok.filter(|_| is_ok == Some(false)));
        let unanswered = match error {
            _ if self.flag(view, Role::Unknown)? == Some(true) => Some(Rule::UnknownFlag),
            // A request that was never sent has no return time, but its outcome is certain.
            Some((ErrorClass::Refused, Rule::Outcome | Rule::Error)) => None,
            Some((_, Rule::PlainFailure)) if is_update(self.function) => None,
            _ if view.returned == NEVER => Some(Rule::NoReturn),
            None if self.has_output && !is_stated && view.present(Role::Output).is_none() => {
                Some(Rule::NoOutput)
            }
            _ => None,
        };
        let is_swapped = match self.function {
            Function::Cas => {
                swapped.or(self.is_swapped_without_flag(view, is_stated || ok.is_some()))
            }
            _ => None,
        };
        Ok(Reply { unanswered, error, value: self.value(view, ok)?, is_swapped })
    }

    /// The result of a cas whose record has no `swapped` field.
    #[inline]
    fn is_swapped_without_flag(&self, view: &View<'a>, has_outcome: bool) -> Option<bool> {
        let (result, output) = (view.get(Role::Result), view.get(Role::Output));
        if self.marks_mismatches {
            // Serde writes `Mismatch(None)` as an object with only that field.
            let is_variant = output.is_some_and(|it| !it.json().contains(','));
            let marks = |it: Field<'_>| {
                it.is_set() || is_variant && matches!(it.kind(), Kind::Null | Kind::Zero)
            };
            return Some(!view.get(Role::Mismatch).is_some_and(marks));
        }
        let as_result = result.filter(|it| Kind::FLAGS.contains(&it.kind())).map(Field::is_set);
        // A success is enough only if the recorder has no flag for the comparison.
        let has_flag = self.roles.iter().any(|it| it[0] & Role::Swapped.bit() != 0);
        // An object in the place of a plain result may describe a mismatch.
        let result = result.or(output.filter(|it| self.draft.is(it.column(), Role::Result)));
        let has_more = !self.draft.is_porcupine
            && result.is_some_and(|it| it.kind() == Kind::Object && it.json() != "{}");
        as_result
            .or(self.omitted(Role::Swapped))
            .or((has_outcome && !has_flag && !has_more).then_some(true))
    }

    #[inline]
    fn value(&self, view: &View<'a>, ok: Option<bool>) -> Result<Shown<Option<&'a str>>, Problem> {
        let result = view.get(Role::Result);
        let shown = |field: Option<Field<'a>>| {
            field.map_or(Shown::Nothing, |it| Shown::Value(Some(it.json())))
        };
        if self.function == Function::Cas {
            return Ok(shown(view.get(Role::Current).filter(|it| it.is_set())));
        } else if is_update(self.function) {
            // A boolean can be a refusal, and a number can be the new sum of a counter.
            return Ok(shown(result.filter(|it| match it.kind() {
                Kind::True | Kind::False => self.function != Function::Write,
                Kind::Zero | Kind::Integer | Kind::Decimal => self.counting.is_some(),
                _ => false,
            })));
        }
        let found = self.flag(view, Role::Found)?.or(self.flag(view, Role::Absent)?.map(|it| !it));
        let found =
            found.or(self.omitted(Role::Found).filter(|_| !result.is_some_and(Field::is_set)));
        let result = result.map(Field::json);
        Ok(match found {
            _ if self.function == Function::Contains => {
                Shown::Value(found.or(ok).map(|it| if it { "true" } else { "false" }).or(result))
            }
            Some(false) => Shown::Absent,
            Some(true) if result.is_none() && has_found_flag(self.draft) => {
                Shown::Value(Some(self.zero))
            }
            _ => Shown::Value(result),
        })
    }

    /// Whether an update found its key, and with which value, if the recorder reports that.
    #[inline]
    pub(super) fn previous(
        &self,
        view: &View<'a>,
    ) -> Result<Option<(bool, Option<serde_json::Value>)>, Problem> {
        if !self.unused & (Role::Previous.bit() | Role::Existed.bit()) == 0 {
            return Ok(None);
        }
        let value = view.get(Role::Previous).filter(|it| it.is_set());
        let existed = self.flag(view, Role::Existed)?.unwrap_or(value.is_some());
        let value = value.filter(|_| existed).map(|it| serde_json::from_str(it.json()));
        Ok(Some((existed, value.transpose()?)))
    }

    /// The column of what an update returned, if that is neither checked nor a mere confirmation.
    #[inline]
    pub(super) fn unchecked_result(&self, view: &View<'a>, reply: &Reply<'a>) -> Option<usize> {
        let result = view.get(Role::Result).filter(|it| !is_read(self.function) && it.is_set())?;
        let is_used = Some(result.json()) == view.json(Role::Value)
            || Some(result.json()) == view.json(Role::Previous)
            || reply.value == Shown::Value(Some(result.json()))
            || self.outcomes.iter().any(|it| it.0 == result.word())
            || serde_json::from_str(result.json()).is_ok_and(|it| is_acknowledgement(&it));
        (!is_used).then(|| result.column())
    }
}
