//! Explains why a set's witness has no valid order.

use super::contents::{Contents, duplicate, is_present, is_update};
use crate::history::{Function, Operation, Outcome, Value};
use crate::linear::witness::{Case, Explanation, Wording, words};
use crate::object::{effective, find};

const NOUNS: Wording = Wording {
    unmade: ["A client found an element that nobody added.", "found #, which no client had added"],
    failed: ["A client found an element whose addition was reported as failed.", "found it"],
    early: [
        "A client found an element before anybody began to add it.",
        "found #, but no client had begun to add it yet",
    ],
};

pub(super) fn explain(contents: &Contents<'_>, case: &Case<'_>) -> Explanation {
    let blocked = case.blocked();
    if !case.is_blocked || blocked.outcome != Outcome::Ok || is_update(blocked) {
        return case.fallback("");
    }
    let explainer = Explainer { contents, case };
    let explanation = explainer.never_added().or_else(|| explainer.duplicated());
    explanation.or_else(|| explainer.missing_addition()).unwrap_or_else(|| {
        let reason = explainer.conflicting_reads().or_else(|| explainer.skipped_addition());
        case.fallback(&reason.unwrap_or_default())
    })
}

/// The blocked operation of `case` is a read or a `contains`.
struct Explainer<'a> {
    contents: &'a Contents<'a>,
    case: &'a Case<'a>,
}

impl Explainer<'_> {
    fn is_in_view(&self, element: Value) -> bool {
        self.contents.updates.is_in_view(element.code(), self.case.operations)
    }

    fn name(&self, element: Value) -> String {
        words::value(self.case.history, element)
    }

    /// Whether an operation found the element, or `None` if its result says nothing about it.
    fn finds(&self, operation: &Operation, element: Value) -> Option<bool> {
        match (operation.function, operation.outcome) {
            (Function::Read, Outcome::Ok) => {
                Some(self.case.history.values.members(operation.value).contains(&element))
            }
            (Function::Contains, Outcome::Ok) if operation.value == element => {
                Some(is_present(operation))
            }
            _ => None,
        }
    }

    /// The witness's additions of elements that it never removes.
    fn lasting_additions(&self) -> impl Iterator<Item = (u32, &Operation)> {
        let is_removed = |element: Value| {
            self.case.own().any(|(_, it)| it.function == Function::Remove && it.value == element)
        };
        effective(self.case.history, self.case.operations)
            .filter(move |(_, it)| it.function == Function::Add && !is_removed(it.value))
    }

    /// The blocked operation found an element that cannot have been added by then.
    fn never_added(&self) -> Option<Explanation> {
        let (history, blocked) = (self.case.history, self.case.blocked());
        let found = match blocked.function {
            Function::Read => history.values.list(blocked.value)?,
            _ if is_present(blocked) => vec![history.values.json(blocked.value)],
            _ => return None,
        };
        found.iter().find_map(|json| {
            let element = find(history, json);
            if !self.is_in_view(element)
                || self.contents.initial.binary_search(&element.code()).is_ok()
            {
                return None;
            }
            let name = if json.is_null() { "absent".to_owned() } else { json.to_string() };
            let adds = |_: u32, it: &Operation| it.function == Function::Add && it.value == element;
            self.case.explain_unwritten(&NOUNS, &words::shortened(&name), adds)
        })
    }

    fn duplicated(&self) -> Option<Explanation> {
        let case = self.case;
        let mut returned = self.contents.returned(case.blocked().read_result()?);
        returned.retain(|&element| self.is_in_view(Value::of_code(element)));
        let (element, copies) = duplicate(&returned)?;
        let updates = self.contents.updates.get(element).iter().copied();
        let additions: Vec<u32> =
            updates.filter(|&it| case.operation(it).function == Function::Add).collect();
        let source = match additions.len() {
            0 => "it is an initial element that no client added".to_owned(),
            1 => format!("it was added only once, by {}", case.several(&additions)),
            count => format!("it was added only {count} times, by {}", case.several(&additions)),
        };
        let explanation = format!(
            "{} has {copies} copies of {}, but {source}. A retried request may have been applied again.",
            case.describe_capitalized(case.blocked),
            self.name(Value::of_code(element)),
        );
        let headline = "A read lists an element more often than it was added.";
        Some(Explanation::new("duplicate-apply", headline, explanation))
    }

    /// The blocked operation lacks an element whose addition was acknowledged before it began.
    fn missing_addition(&self) -> Option<Explanation> {
        let (case, blocked) = (self.case, self.case.blocked());
        let (addition, &Operation { value: element, .. }) =
            self.lasting_additions().find(|(_, it)| {
                it.ended_before(blocked) && self.finds(blocked, it.value) == Some(false)
            })?;
        let name = self.name(element);
        let text = case.acknowledged(addition, &format!(", and {name} was not in it"));
        let headlines = [
            "A client read a set that lacks an acknowledged element.",
            "An element was acknowledged and then lost.",
            "An element was acknowledged, and no later read shows it.",
        ];
        let shows = |_: u32, it: &Operation| self.finds(it, element) == Some(true);
        let removes = |_: u32, it: &Operation| {
            it.function == Function::Remove && it.value == element && it.outcome != Outcome::Fail
        };
        Some(case.explain_missing(headlines, (addition, &name, text), shows, removes))
    }

    /// An element that is never removed, which one operation found and another did not.
    fn found_only_by(&self, finder: &Operation, other: &Operation) -> Option<String> {
        let mut elements = self.lasting_additions().map(|(_, addition)| addition.value);
        let differs = |&it: &Value| {
            self.finds(finder, it) == Some(true) && self.finds(other, it) == Some(false)
        };
        elements.find(differs).map(|element| self.name(element))
    }

    /// An element vanished between two reads, or each of two reads has an element that the other lacks.
    fn conflicting_reads(&self) -> Option<String> {
        let (case, blocked) = (self.case, self.case.blocked());
        let label = case.label(case.blocked);
        case.others().find_map(|(index, other)| {
            let (first, lacking) = (case.describe_capitalized(index), self.found_only_by(other, blocked)?);
            if other.ended_before(blocked) {
                return Some(format!(
                    "{first} found {lacking}. {label} began later and did not, although nobody removed it."
                ));
            }
            let extra = self.found_only_by(blocked, other)?;
            Some(format!(
                "{first} found {lacking} but not {extra}, and {label} found {extra} but not {lacking}. Nobody \
                 removed either element, so neither read can come first."
            ))
        })
    }

    /// The blocked read has an element, but lacks one that was added before it.
    fn skipped_addition(&self) -> Option<String> {
        let (case, blocked) = (self.case, self.case.blocked());
        let with = |is_found: bool| {
            self.lasting_additions()
                .filter(move |(_, it)| self.finds(blocked, it.value) == Some(is_found))
        };
        with(false).find_map(|(earlier, lacking)| {
            let is_later = |element: Value| {
                let mut updates = self.contents.updates.get(element.code()).iter();
                updates.all(|&index| lacking.ended_before(case.operation(index)))
            };
            let (later, found) = with(true).find(|(_, it)| is_later(it.value))?;
            Some(format!(
                "{} completed before {} began, so a read that has {} must also have {}.",
                case.describe_capitalized(earlier),
                case.describe(later),
                self.name(found.value),
                self.name(lacking.value),
            ))
        })
    }
}
