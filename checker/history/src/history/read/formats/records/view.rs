//! Applies a complete mapping to a record, which gives its fields by role, its times and its client.

use super::draft::{Draft, Place};
use super::error::{Problem, RecordError};
use super::json::Kind;
use super::mapping::{Role, Roles};
use super::pairs::Record;
use super::table::{Field, Row};
use super::time::{Clock, NEVER, Time};

/// The roles of each column for one type of operation: first for any other value, then for an object.
pub(super) type ColumnRoles = Vec<[Roles; 2]>;

/// The fields of a record, by role.
pub(super) struct View<'a> {
    fields: [Option<Field<'a>>; Role::ALL.len()],
    pub(super) record: Record<'a>,
    pub(super) call: Time,
    pub(super) returned: Time,
}

impl<'a> View<'a> {
    #[inline]
    pub(super) fn new(record: Record<'a>) -> Self {
        View { fields: [None; Role::ALL.len()], record, call: NEVER, returned: NEVER }
    }

    #[inline]
    pub(super) fn get(&self, role: Role) -> Option<Field<'a>> {
        self.fields[role as usize]
    }

    #[inline]
    pub(super) fn json(&self, role: Role) -> Option<&'a str> {
        self.get(role).map(Field::json)
    }

    /// The field, unless it is null.
    #[inline]
    pub(super) fn present(&self, role: Role) -> Option<Field<'a>> {
        self.get(role).filter(|it| it.kind() != Kind::Null)
    }

    /// The row that has the reply.
    pub(super) fn last_row(&self) -> Row<'a> {
        self.record.returned.unwrap_or(self.record.call)
    }
}

pub(super) struct Viewer<'a> {
    pub(super) draft: &'a Draft<'a>,
    has_events: bool,
    /// `None` if only the order of events is known.
    pub(super) clock: Option<Clock>,
}

impl<'a> Viewer<'a> {
    pub(super) fn new(draft: &'a Draft<'a>) -> Self {
        let (table, times) = (draft.table, [Role::Call, Role::Return].map(|it| draft.columns(it)));
        let has_fractions =
            times.iter().flatten().any(|&it| table.columns[it].counts.has(Kind::Decimal));
        let clock = times[0].first().map(|&column| {
            // The last time is among the largest, so it shows best which unit is too large.
            let last = table.rows().last().and_then(|row| row.get(column)).filter(|it| it.is_set());
            let example = last.or_else(|| table.example(column)).map_or("", Field::word);
            Clock::new(&table.columns[column].name, example, has_fractions)
        });
        Viewer { draft, has_events: draft.has(Role::Event), clock }
    }

    /// The mapping, without the roles that an operation has no use for.
    pub(super) fn roles(&self, unused: Roles) -> ColumnRoles {
        let of_column = |(column, roles): (usize, &Roles)| {
            let roles = roles
                & !(unused
                    | Role::Ignore.bit()
                    | Role::Outcome.bit()
                    | Role::Event.bit()
                    | Role::Id.bit());
            let of_container = roles & (Role::Output.bit() | Role::Op.bit());
            [roles, if self.draft.is_container(column) { of_container } else { roles }]
        };
        self.draft.roles.iter().enumerate().map(of_column).collect()
    }

    /// Fills an empty view, which is too large to return efficiently.
    #[inline]
    pub(super) fn fill(&self, view: &mut View<'a>, roles: &ColumnRoles) -> Result<(), RecordError> {
        let Record { call, returned } = view.record;
        self.add_row(view, call, roles, if self.has_events { !Role::OF_RETURN } else { !0 })?;
        if let Some(row) = returned {
            // If a return repeats the key or the operation, that tests the pairing.
            self.add_row(view, row, roles, Role::OF_RETURN | Role::Key.bit() | Role::Op.bit())?;
        }
        let Some(clock) = self.clock else {
            let position = |row: Row<'_>| (row.number() as u64, 0);
            (view.call, view.returned) = (position(call), returned.map_or(NEVER, position));
            return Ok(());
        };
        let (table, last) = (self.draft.table, view.last_row());
        let invalid = |field, row: Row<'_>| {
            let expected = "a time like the others: a non-negative number, or RFC 3339 text";
            table.wrong_type(field, expected).at(row.offset())
        };
        let start =
            view.get(Role::Call).ok_or_else(|| self.draft.missing(Role::Call).at(call.offset()))?;
        view.call = clock
            .read(start.word())
            .filter(|it| *it < NEVER)
            .ok_or_else(|| invalid(start, call))?;
        let Some(end) =
            view.get(Role::Return).filter(|it| !matches!(it.word(), "" | "-1" | "-1.0"))
        else {
            return returned
                .map_or(Ok(()), |row| Err(self.draft.missing(Role::Return).at(row.offset())));
        };
        view.returned = match clock.read(end.word()).ok_or_else(|| invalid(end, last))? {
            time if time >= view.call => time,
            // The field was never set.
            (0, 0) => NEVER,
            _ => {
                let (call, returned) = (table.describe(start), table.describe(end));
                return Err(Problem::ReturnBeforeCall { call, returned }.at(last.offset()));
            }
        };
        Ok(())
    }

    #[inline]
    fn add_row(
        &self,
        view: &mut View<'a>,
        row: Row<'a>,
        roles: &ColumnRoles,
        wanted: Roles,
    ) -> Result<(), RecordError> {
        for field in row.fields() {
            let mut left =
                roles[field.column()][usize::from(field.kind() == Kind::Object)] & wanted;
            while left != 0 {
                let at = left.trailing_zeros() as usize;
                view.fields[at] = Some(match view.fields[at] {
                    None => field,
                    Some(first) => self
                        .choose(Role::ALL[at].0, first, field)
                        .map_err(|it| it.at(row.offset()))?,
                });
                left &= left - 1;
            }
        }
        Ok(())
    }

    /// Chooses between two fields that have the same role in one record.
    fn choose(
        &self,
        role: Role,
        first: Field<'a>,
        second: Field<'a>,
    ) -> Result<Field<'a>, Problem> {
        let Draft { table, is_porcupine, .. } = self.draft;
        let is_second = match role {
            // One sign of a failure is enough.
            Role::Ok => second.kind() == Kind::False,
            _ if !first.is_set() || !second.is_set() => second.is_set(),
            Role::Error | Role::Output => first.word() == "OK",
            _ if first.json() == second.json() => false,
            Role::Op if first.word() == second.word() => false,
            // In Porcupine's form, `input` overrides the top level, and `value` a plain `input`.
            _ if *is_porcupine && !self.draft.given.has(role) => {
                self.draft.place(second.column()) != Place::Shared
                    || table.columns[first.column()].name == "input"
            }
            _ => return Err(Problem::Conflict(table.describe(second), table.describe(first))),
        };
        Ok(if is_second { second } else { first })
    }
}
