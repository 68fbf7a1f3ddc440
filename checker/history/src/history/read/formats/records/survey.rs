//! Counts which fields each type of operation uses.
//!
//! Go writes either every field of a struct or only those that are not empty. A `false` or a
//! missing field therefore means something only in comparison with other records.

use rayon::prelude::*;

use super::draft::Draft;
use super::error::{Problem, RecordError};
use super::json::{Counts, Kind};
use super::mapping::Role;
use super::names;
use super::pairs::{Record, WORDS_MAX};
use super::table::{Field, Row, is_same};
use crate::history::Function;

/// The use of one column by one type of operation.
#[derive(Clone, Default)]
pub(super) struct Usage<'a> {
    pub(super) counts: Counts,
    pub(super) first_set: Option<Row<'a>>,
    /// If the column may hold outcomes: its words, each with its first row and its count.
    pub(super) words: Vec<(&'a str, Row<'a>, usize)>,
}

impl<'a> Usage<'a> {
    fn add_word(&mut self, (word, row, count): (&'a str, Row<'a>, usize)) {
        match self.words.iter().position(|it| is_same(it.0, word)) {
            Some(at) => self.words[at].2 += count,
            // An outcome among many values must not be missed.
            None if self.words.len() < WORDS_MAX
                || names::meaning(Role::Outcome, word).is_some() =>
            {
                self.words.push((word, row, count));
            }
            None => {}
        }
    }
}

/// The records that have the same word in their `op` field.
pub(super) struct Group<'a> {
    pub(super) word: &'a str,
    /// Our name for the operation, once it is known.
    pub(super) name: String,
    pub(super) first: Row<'a>,
    pub(super) count: usize,
    /// The first reply that has no `outcome` field.
    pub(super) without_outcome: Option<Row<'a>>,
    /// The usage of each column. Events have one list for calls and one for returns.
    pub(super) sides: Vec<Vec<Usage<'a>>>,
}

impl<'a> Group<'a> {
    pub(super) fn function(&self) -> Option<Function> {
        Function::from_name(self.name.as_bytes())
    }

    /// The usage of a column in the rows that supply a role.
    pub(super) fn usage(&self, column: usize, role: Role) -> &Usage<'a> {
        let side = if role.bit() & Role::OF_RETURN == 0 { 0 } else { self.sides.len() - 1 };
        &self.sides[side][column]
    }

    pub(super) fn counts(&self, draft: &Draft<'_>, role: Role) -> Counts {
        let counts = |column| {
            let mut counts = self.usage(column, role).counts;
            if role != Role::Output && draft.is_container(column) {
                counts.0[Kind::Object as usize] = 0;
            }
            counts
        };
        draft.columns(role).into_iter().map(counts).fold(Counts::default(), Counts::plus)
    }

    fn add(&mut self, draft: &Draft<'a>, side: usize, row: Row<'a>) {
        let (is_reply, mut has_outcome) = (side + 1 == self.sides.len(), false);
        let usages = &mut self.sides[side];
        for field in row.fields() {
            let (column, kind) = (field.column(), field.kind());
            let usage = &mut usages[column];
            usage.counts.0[kind as usize] += 1;
            if usage.first_set.is_none() && field.is_set() {
                usage.first_set = Some(row);
            }
            let is_outcome = draft.is(column, Role::Outcome);
            has_outcome |= is_outcome;
            // Most values have a digit, which spares them the search.
            let may_be_outcome = || {
                draft.is(column, Role::Result)
                    && kind == Kind::Text
                    && !field.word().bytes().any(|it| it.is_ascii_digit())
            };
            if is_reply && (is_outcome || may_be_outcome()) {
                usage.add_word((field.word(), row, 1));
            }
        }
        if is_reply && !has_outcome {
            self.without_outcome.get_or_insert(row);
        }
    }

    fn absorb(&mut self, later: Group<'a>) {
        self.count += later.count;
        self.without_outcome = self.without_outcome.or(later.without_outcome);
        for (own, later) in self.sides.iter_mut().flatten().zip(later.sides.into_iter().flatten()) {
            own.counts = own.counts.plus(later.counts);
            own.first_set = own.first_set.or(later.first_set);
            later.words.into_iter().for_each(|word| own.add_word(word));
        }
    }
}

/// The groups of a file, in the order of their first records.
pub(super) fn survey<'a>(
    draft: &Draft<'a>,
    records: &[Record<'a>],
) -> Result<Vec<Group<'a>>, RecordError> {
    let sides = 1 + usize::from(draft.has(Role::Event));
    let part = |records: &[Record<'a>]| {
        let mut groups: Vec<Group<'a>> = Vec::new();
        for &Record { call, returned } in records {
            let word = draft.field(call, Role::Op).map_or("", Field::word);
            let at = groups.iter().position(|it| is_same(it.word, word)).unwrap_or(groups.len());
            if at == WORDS_MAX {
                return Err(Problem::TooMany("operations").at(call.offset()));
            } else if at == groups.len() {
                let (name, sides) =
                    (String::new(), vec![vec![Usage::default(); draft.roles.len()]; sides]);
                groups.push(Group {
                    word,
                    name,
                    first: call,
                    count: 0,
                    without_outcome: None,
                    sides,
                });
            }
            groups[at].count += 1;
            groups[at].add(draft, 0, call);
            returned.into_iter().for_each(|row| groups[at].add(draft, 1, row));
        }
        Ok(groups)
    };
    let size = records.len() / rayon::current_num_threads() + 1;
    let mut groups: Vec<Group<'a>> = Vec::new();
    for part in records.par_chunks(size).map(part).collect::<Vec<_>>() {
        for group in part? {
            match groups.iter_mut().find(|it| it.word == group.word) {
                Some(earlier) => earlier.absorb(group),
                None => groups.push(group),
            }
        }
    }
    Ok(groups)
}

/// Counts the fields with a role, in the operations that `is_wanted` selects.
pub(super) fn count(
    draft: &Draft<'_>,
    groups: &[Group<'_>],
    role: Role,
    is_wanted: impl Fn(Function) -> bool,
) -> Counts {
    let wanted = groups.iter().filter(|it| it.function().is_some_and(&is_wanted));
    wanted.map(|it| it.counts(draft, role)).fold(Counts::default(), Counts::plus)
}
