//! A mapping while it is being completed, and the roles that follow from the names of fields.
//!
//! The user's entries always win. An entry that is only a guess comes with a doubt, and a file
//! with doubts is not checked: its draft is printed as a suggestion instead.

use super::error::{Problem, RecordError};
use super::json::Kind;
use super::mapping::{Mapping, PLACEHOLDER, Role, Roles, normalized};
use super::names::{self, is_in};
use super::table::{Column, Field, Row, Table};
use super::time::is_time;

/// The part of a record that a field is in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Place {
    /// The top level, or the payload of an event.
    Shared,
    Input,
    Output,
    /// Any other object. The names of its fields mean nothing to us.
    Other,
}

pub(super) struct Draft<'a> {
    pub(super) table: &'a Table<'a>,
    pub(super) given: &'a Mapping,
    pub(super) mapping: Mapping,
    /// The roles of each column.
    pub(super) roles: Vec<Roles>,
    /// The place of the fields within each column.
    inside: Vec<Place>,
    /// The records have `call` and `input`, like Porcupine's `Operation`. That form has documented
    /// defaults where others have doubts.
    pub(super) is_porcupine: bool,
    pub(super) doubts: Vec<RecordError>,
    pub(super) notes: Vec<String>,
}

impl<'a> Draft<'a> {
    pub(super) fn new(table: &'a Table<'a>, given: &'a Mapping) -> Result<Self, RecordError> {
        let mut draft = Draft {
            table,
            given,
            mapping: given.clone(),
            roles: vec![0; table.columns.len()],
            inside: vec![Place::Shared],
            is_porcupine: table.child(0, "call").and(table.child(0, "input")).is_some(),
            doubts: Vec::new(),
            notes: Vec::new(),
        };
        for column in 1..table.columns.len() {
            draft.inside.push(draft.place_inside(column));
        }
        if !given.has(Role::Records) {
            draft.mapping.fields.extend(table.lists.iter().map(|it| (Role::Records, it.clone())));
        }
        for (role, path) in
            given.fields.iter().filter(|it| it.0 != Role::Records && !it.1.is_empty())
        {
            match table.columns.iter().position(|it| normalized(&it.path) == normalized(path)) {
                Some(column) => draft.roles[column] |= role.bit(),
                None if role.may_be_missing() => {
                    draft.notes.push(format!(
                        "--map has {}={path}, but no record has that field",
                        role.name()
                    ));
                }
                None => {
                    let (role, path, present) = (*role, path.clone(), table.paths());
                    return Err(Problem::NoSuchField { role, path, present }.at(draft.start()));
                }
            }
        }
        Ok(draft)
    }

    fn place_inside(&self, column: usize) -> Place {
        let Column { name, parent, counts, .. } = &self.table.columns[column];
        let has =
            |role| names::of(role)[0].split(' ').any(|it| self.table.child(column, it).is_some());
        let is_request = || [Role::Op, Role::Key, Role::Expected].into_iter().any(has);
        match self.inside[*parent] {
            _ if !counts.has(Kind::Object) => Place::Other,
            _ if self.is_porcupine && names::is_label(name) => Place::Other,
            Place::Shared if is_in(names::INPUT, name) => Place::Input,
            Place::Shared if is_in(names::OUTPUT, name) => Place::Output,
            Place::Shared if is_in(names::PAYLOAD, name) && !self.is_porcupine && is_request() => {
                Place::Shared
            }
            place if self.is_variant(column) || name == "ok" => place,
            _ => Place::Other,
        }
    }

    /// Whether a column is named after an operation, as in `{"Put": {"key": "k"}}`.
    fn is_variant(&self, column: usize) -> bool {
        is_in("get read put write set cas delete append", &self.table.columns[column].name)
    }

    pub(super) fn place(&self, column: usize) -> Place {
        self.inside[self.table.columns[column].parent]
    }

    /// The offset of the first record.
    pub(super) fn start(&self) -> usize {
        self.table.rows().next().map_or(0, Row::offset)
    }

    pub(super) fn is(&self, column: usize, role: Role) -> bool {
        self.roles[column] & role.bit() != 0
    }

    pub(super) fn columns(&self, role: Role) -> Vec<usize> {
        (1..self.roles.len()).filter(|&it| self.is(it, role)).collect()
    }

    pub(super) fn has(&self, role: Role) -> bool {
        self.roles.iter().any(|it| it & role.bit() != 0)
    }

    #[inline]
    pub(super) fn field(&self, row: Row<'a>, role: Role) -> Option<Field<'a>> {
        row.fields().find(|it| self.is(it.column(), role))
    }

    /// Like [`Self::field`] for several roles, in one pass.
    #[inline]
    pub(super) fn fields<const N: usize>(
        &self,
        row: Row<'a>,
        roles: [Role; N],
    ) -> [Option<Field<'a>>; N] {
        let mut found = [None; N];
        for field in row.fields() {
            let own = self.roles[field.column()];
            for at in (0..N).filter(|&at| own & roles[at].bit() != 0) {
                found[at].get_or_insert(field);
            }
        }
        found
    }

    /// The columns that have no role, and are not part of a value or of an ignored field.
    pub(super) fn free(&self) -> Vec<usize> {
        let containers = Role::Output.bit() | Role::Op.bit() | Role::Outcome.bit();
        let covers = |it: usize| {
            self.is(it, Role::Ignore) || self.roles[it] & !containers != 0 && !self.is_container(it)
        };
        let is_free = |&it: &usize| self.roles[it] == 0 && !self.table.ancestors(it).any(covers);
        (1..self.roles.len()).filter(is_free).collect()
    }

    /// Whether an object in this column holds fields of the record, and is not itself a value.
    pub(super) fn is_container(&self, column: usize) -> bool {
        let counts = &self.table.columns[column].counts;
        let is_value = self.is(column, Role::Value) || self.is(column, Role::Result);
        self.inside[column] != Place::Other
            && !(is_value && counts.of(&[Kind::Object, Kind::Null]) == counts.total())
    }

    /// Gives a column a role, unless the user has decided who has that role.
    pub(super) fn assign(&mut self, column: usize, role: Role) {
        if !self.is(column, role) && (role == Role::Ignore || !self.given.has(role)) {
            self.roles[column] |= role.bit();
            self.mapping.fields.push((role, self.table.columns[column].path.clone()));
        }
    }

    pub(super) fn unassign(&mut self, column: usize, role: Role) {
        if !self.given.has(role) {
            self.roles[column] &= !role.bit();
            self.mapping
                .fields
                .retain(|it| it.0 != role || it.1 != self.table.columns[column].path);
        }
    }

    /// Adds a doubt if no column has a role, and suggests `guess` for it.
    pub(super) fn require(&mut self, role: Role, guess: Option<usize>) {
        if self.has(role) {
            return;
        }
        self.doubts.push(Problem::NoRole { role, present: self.table.paths() }.at(self.start()));
        match guess {
            Some(column) => self.assign(column, role),
            None => self.mapping.fields.push((role, PLACEHOLDER.to_owned())),
        }
    }

    /// Returns the meaning of a word in a row: the user's, the `known` one, or a doubted `guess`.
    pub(super) fn define(
        &mut self,
        (role, word, row): (Role, &str, Row<'a>),
        known: Option<&str>,
        guess: Option<&str>,
    ) -> String {
        if let Some(meaning) = self.mapping.meaning(role, word) {
            return meaning.to_owned();
        }
        if known.is_none() {
            let problem =
                match row.fields().find(|it| self.is(it.column(), role) && it.word() == word) {
                    Some(field) => Problem::UnknownWord { role, field: self.table.describe(field) },
                    None if role == Role::Op => Problem::NoOperation,
                    None => self.missing(role),
                };
            self.doubts.push(problem.at(row.offset()));
        }
        let meaning = known.or(guess).unwrap_or(PLACEHOLDER).to_owned();
        if !word.eq_ignore_ascii_case(&meaning) || known.is_none() {
            self.mapping.words.push((role, word.to_owned(), meaning.clone()));
        }
        meaning
    }

    /// Explains a field without a role. The cause may be an entry that gives its role to another field.
    pub(super) fn without_role(&self, field: Field<'_>) -> Problem {
        let rival = self.given.fields.iter().find(|it| self.rank(field.column(), it.0).is_some());
        let field = self.table.describe(field);
        match rival.cloned() {
            Some((role, path)) => Problem::Displaced { role, path, field },
            None => Problem::UnknownField(field),
        }
    }

    pub(super) fn missing(&self, role: Role) -> Problem {
        Problem::Missing(
            self.mapping.paths(role).find(|it| !it.is_empty()).unwrap_or(role.name()).to_owned(),
        )
    }

    /// Assigns the roles that names and types make clear.
    pub(super) fn assign_by_name(&mut self) {
        use Role::{
            Absent, Call, Client, Current, Error, Event, Expected, Found, Id, Key, New, Op,
            Outcome, Output, Return, Swapped, Unknown, Value,
        };
        if self.has(Event) {
            self.assign_best(Id);
            let time = self.ranked(Event).first().copied().or(self.columns(Call).pop());
            time.into_iter()
                .for_each(|it| [Call, Return].into_iter().for_each(|role| self.assign(it, role)));
        }
        [Call, Return, Client, Op, Key].into_iter().for_each(|role| self.assign_best(role));
        // If the user names a field as one operation's answer, it keeps its usual role for the others.
        for (given, usual) in [
            (Found, Role::Ok),
            (Swapped, Role::Ok),
            (Role::Result, Value),
            (Current, Role::Result),
            (Role::Previous, Role::Result),
            (Role::Existed, Found),
        ] {
            for column in self.columns(given) {
                if self.rank(column, usual).is_some() {
                    self.assign(column, usual);
                }
            }
        }
        for column in self.free() {
            for role in [
                Value,
                Expected,
                New,
                Role::Result,
                Found,
                Absent,
                Swapped,
                Current,
                Role::Ok,
                Unknown,
                Outcome,
                Error,
            ] {
                if self.rank(column, role).is_some() {
                    self.assign(column, role);
                }
            }
            let is_payload = self.inside[column] == Place::Shared && self.has(Event);
            if self.table.columns[column].parent == 0
                && (self.inside[column] == Place::Output || is_payload)
            {
                self.assign(column, Output);
            }
        }
    }

    fn ranked(&self, role: Role) -> Vec<usize> {
        // Of two fields with one name, the one in the input is meant.
        let key = |it| {
            Some((self.rank(it, role)?, (self.place(it) == Place::Input) != (role >= Role::Op), it))
        };
        let mut ranked: Vec<_> = self.free().into_iter().filter_map(key).collect();
        ranked.sort_unstable();
        ranked.into_iter().map(|it| it.2).collect()
    }

    /// Assigns a role that a record has once. Further columns get it if they can be alternatives.
    fn assign_best(&mut self, role: Role) {
        let mut left = if self.has(role) { 0 } else { self.table.len };
        for column in self.ranked(role) {
            let count = self.table.columns[column].counts.total();
            let is_same =
                |&it: &usize| self.table.columns[it].name == self.table.columns[column].name;
            if count <= left && (self.is_porcupine || self.columns(role).iter().all(is_same)) {
                left -= count;
                self.assign(column, role);
            }
        }
    }

    /// How well a column fits a role; lower is better. `Event` stands for the time of an event.
    fn rank(&self, column: usize, role: Role) -> Option<usize> {
        let (Column { name, counts, parent, .. }, place) =
            (&self.table.columns[column], self.place(column));
        let only = |kinds: &[Kind]| counts.of(kinds) + counts.of(&[Kind::Null]) == counts.total();
        let is_tag = || {
            (1..self.roles.len())
                .any(|it| self.table.columns[it].parent == column && self.is_variant(it))
        };
        let fits = match role {
            _ if place == Place::Other => false,
            Role::Op if counts.has(Kind::Object) || is_in("input request invoke", name) => is_tag(),
            _ if self.inside[column] != Place::Other && only(&[Kind::Object]) => false,
            Role::Event | Role::Call | Role::Return => *parent == 0,
            Role::Client if self.is_porcupine => *parent == 0,
            // A number in `timeout` is a setting.
            Role::Unknown | Role::Absent => only(&Kind::FLAGS),
            Role::Found | Role::Swapped | Role::Ok => {
                only(&[Kind::False, Kind::True, Kind::Zero, Kind::Integer])
            }
            Role::Result | Role::Outcome | Role::Current => place != Place::Input,
            Role::Error => true,
            _ => place != Place::Output,
        };
        let [standard, others] = match (role, place) {
            _ if !fits => return None,
            (Role::Result, Place::Output) if is_in("value val v", name) => ["value val", "v"],
            (Role::Outcome, Place::Output) => ["", "outcome status state code kind type"],
            _ => names::of(role),
        };
        // In Porcupine's form, other fields are unused if they are always empty.
        if self.is_porcupine && (is_in(standard, name) || !counts.is_set() || names::is_label(name))
        {
            return names::rank(standard, name);
        }
        let other = match role {
            Role::Event | Role::Call | Role::Return => {
                let is_result = self.has(Role::Event) && is_in(names::OUTPUT, name);
                let has_times = || self.table.example(column).is_none_or(|it| is_time(it.word()));
                names::time_rank(role, name)
                    .filter(|_| !is_result && !counts.has(Kind::False) && has_times())
            }
            _ if is_in(standard, name) => return names::rank(standard, name),
            _ => names::rank(others, name),
        };
        other.map(|rank| standard.len() + rank)
    }
}
