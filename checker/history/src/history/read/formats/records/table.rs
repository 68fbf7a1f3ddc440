//! Finds the records of a file, and holds them as rows with a column for each field.
//!
//! The meaning of a record depends on the others, so all are scanned before any is interpreted.

use hashbrown::HashMap;
use memchr::memchr_iter;
use rayon::prelude::*;

use super::error::{Problem, RecordError};
use super::json::{Cell, Counts, Kind, Name, Scanner, members, unquoted, value_length};
use super::mapping::{Mapping, Role, normalized};
use super::names;
use crate::history::read::formats::comments::{after_comments, comment_length};
use crate::history::read::formats::detect::LineCounter;
use crate::history::read::memory::Memory;
use crate::history::read::memory::footprint::PARSED_FACTOR;
use crate::history::read::unused::{Unused, UnusedInput};
use crate::history::shortened;

/// The text that one thread scans at a time.
const PIECE_BYTES: usize = 1 << 20;

/// A field, across all records. Column 0 stands for the record itself.
#[derive(Default)]
pub(super) struct Column {
    /// The names from the record down to the field, joined by dots.
    pub(super) path: String,
    /// The last name, normalized.
    pub(super) name: String,
    pub(super) parent: usize,
    pub(super) counts: Counts,
}

/// Consecutive records. Their offsets and lines are relative to the piece.
#[derive(Default)]
struct Piece<'a> {
    text: &'a str,
    offset: usize,
    lines_before: u32,
    rows_before: usize,
    line_breaks: u32,
    rows: Vec<RowSpan>,
    cells: Vec<Cell>,
    names: Vec<Name<'a>>,
    /// The column of each name.
    columns: Vec<usize>,
    longest: &'a [u8],
    unused: UnusedInput,
}

struct RowSpan {
    offset: u32,
    line: u32,
    cells: std::ops::Range<u32>,
}

/// One JSON object of the file.
#[derive(Clone, Copy)]
pub(super) struct Row<'a> {
    piece: &'a Piece<'a>,
    index: usize,
}

impl<'a> Row<'a> {
    #[inline]
    pub(super) fn fields(self) -> impl Iterator<Item = Field<'a>> {
        let (piece, cells) = (self.piece, &self.piece.rows[self.index].cells);
        let cells = &piece.cells[cells.start as usize..cells.end as usize];
        cells.iter().map(move |cell| Field { piece, cell })
    }

    pub(super) fn get(self, column: usize) -> Option<Field<'a>> {
        self.fields().find(|it| it.column() == column)
    }

    pub(super) fn offset(self) -> usize {
        self.piece.offset + self.piece.rows[self.index].offset as usize
    }

    pub(super) fn line(self) -> u32 {
        self.piece.lines_before + self.piece.rows[self.index].line
    }

    /// Its position among all rows, from 0.
    pub(super) fn number(self) -> usize {
        self.piece.rows_before + self.index
    }
}

/// One field of one row.
#[derive(Clone, Copy)]
pub(super) struct Field<'a> {
    piece: &'a Piece<'a>,
    cell: &'a Cell,
}

impl<'a> Field<'a> {
    #[inline]
    pub(super) fn column(self) -> usize {
        self.piece.columns[usize::from(self.cell.name)]
    }

    #[inline]
    pub(super) fn kind(self) -> Kind {
        self.cell.kind
    }

    #[inline]
    pub(super) fn is_set(self) -> bool {
        self.kind() > Kind::EmptyText
    }

    #[inline]
    pub(super) fn json(self) -> &'a str {
        &self.piece.text[self.cell.start as usize..self.cell.end as usize]
    }

    /// The value as a word of the mapping. Serde writes an enum as `{"Put": {…}}`, so the word of
    /// an object is its first name.
    #[inline(always)]
    pub(super) fn word(self) -> &'a str {
        let json = self.json();
        match self.kind() {
            Kind::Null | Kind::EmptyText => "",
            Kind::Text => &json[1..json.len() - 1],
            Kind::Object => first_name(json),
            _ => json,
        }
    }
}

#[inline(never)]
fn first_name(object: &str) -> &str {
    object.split('"').nth(1).unwrap_or_default()
}

/// Compares two words. They are so short that a call of `memcmp` costs more than the comparison.
#[inline]
pub(super) fn is_same(one: &str, other: &str) -> bool {
    one.len() == other.len() && one.bytes().zip(other.bytes()).all(|(a, b)| a == b)
}

#[derive(Default)]
pub(super) struct Table<'a> {
    pieces: Vec<Piece<'a>>,
    pub(super) columns: Vec<Column>,
    numbers: HashMap<(usize, String), usize>,
    pub(super) len: usize,
    /// If an object surrounds the records: the paths of their lists, and of its other fields.
    pub(super) lists: Vec<String>,
    others: Vec<String>,
    pub(super) unused: UnusedInput,
}

impl<'a> Table<'a> {
    fn new() -> Self {
        Table { columns: vec![Column::default()], ..Table::default() }
    }

    pub(super) fn read(
        text: &'a [u8],
        given: &Mapping,
        memory: &Memory,
    ) -> Result<Self, RecordError> {
        let (mut table, mut scanner) = (Table::new(), Scanner::new(text));
        scanner.at = text.len() - after_comments(text).len();
        let (start, wrapped) = (scanner.at, table.add_wrapped(&mut scanner, "", given, memory));
        let is_alone = after_comments(&text[scanner.at..]).is_empty();
        if !table.lists.is_empty() {
            wrapped?;
        }
        let is_read = |path: &&str| table.lists.iter().any(|it| normalized(it) == normalized(path));
        if let Some(path) = given.paths(Role::Records).find(|it| !it.is_empty() && !is_read(it)) {
            let (role, path, present) = (Role::Records, path.to_owned(), table.others.join(", "));
            return Err(Problem::NoSuchField { role, path, present }.at(start));
        }
        if table.lists.is_empty() || !is_alone && !given.has(Role::Records) {
            // The first object is itself a record.
            table = Table::new();
            table.add_list(text, 0, b"[],", memory)?;
        } else if !is_alone {
            return Err(Problem::Expected("one history in the file").at(scanner.at));
        }
        let line = LineCounter::new(text).locate(start).0;
        table.others.iter().for_each(|path| table.unused.add(Unused::Field, path, line));
        Ok(table)
    }

    /// Adds the lists of records within an object.
    fn add_wrapped(
        &mut self,
        scanner: &mut Scanner<'a>,
        prefix: &str,
        given: &Mapping,
        memory: &Memory,
    ) -> Result<(), RecordError> {
        let invalid = |at| Problem::Expected("valid JSON").at(at);
        scanner.take(b'{').ok_or_else(|| invalid(scanner.at))?;
        while let Some(name) = scanner.string() {
            let path = format!("{prefix}{}", unquoted(&String::from_utf8_lossy(name)));
            scanner.take(b':').ok_or_else(|| invalid(scanner.at))?;
            let is_wanted = |list| match given.has(Role::Records) {
                true => given.paths(Role::Records).any(|it| normalized(it) == normalized(&path)),
                false => names::is_list_of_records(&path, &members(list)),
            };
            match scanner.peek() {
                Some(b'[') if is_wanted(after_comments(&scanner.text[scanner.at + 1..])) => {
                    // A second list can be pending operations, or a copy of some as a witness.
                    if let Some(first) = self.lists.first().filter(|_| !given.has(Role::Records)) {
                        return Err(Problem::SeveralLists(first.clone(), path).at(scanner.at));
                    }
                    self.lists.push(path);
                    scanner.at = self.add_list(scanner.text, scanner.at + 1, b",", memory)?;
                    scanner.take(b']').ok_or_else(|| invalid(scanner.at))?;
                }
                Some(b'{') if prefix.is_empty() => {
                    self.add_wrapped(scanner, &(path + "."), given, memory)?
                }
                _ => {
                    scanner.value().ok_or_else(|| invalid(scanner.at))?;
                    self.others.push(path);
                }
            }
            scanner.take(b',');
        }
        scanner.take(b'}').ok_or_else(|| invalid(scanner.at))
    }

    /// Adds the records from an offset on, and returns where they end.
    ///
    /// Only a scan from the start knows where a record begins. Threads therefore start at likely
    /// offsets, and a piece is scanned again if the one before it ends elsewhere.
    fn add_list(
        &mut self,
        text: &'a [u8],
        mut at: usize,
        separators: &[u8],
        memory: &Memory,
    ) -> Result<usize, RecordError> {
        let next =
            |&start: &usize| (start < text.len()).then(|| likely_start(text, start + PIECE_BYTES));
        let starts: Vec<usize> = std::iter::successors(Some(at), next).collect();
        let scan = |start: usize, until: usize| {
            let _reserved = memory.reserve(PARSED_FACTOR * until.saturating_sub(start))?;
            Piece::scan(text, start, until, separators)
        };
        let pieces: Vec<_> = starts.par_windows(2).map(|it| scan(it[0], it[1])).collect();
        let mut lines = LineCounter::new(text).locate(at).0 - 1;
        for (piece, span) in pieces.into_iter().zip(starts.windows(2)) {
            let mut piece = if span[0] == at { piece? } else { scan(at, span[1])? };
            (piece.lines_before, piece.rows_before) = (lines, self.len);
            self.unused.absorb(&piece.unused, lines);
            self.add_columns(&mut piece);
            (at, lines) = (at + piece.text.len(), lines + piece.line_breaks);
            self.len += piece.rows.len();
            self.pieces.push(piece);
            if self.columns.len() > usize::from(u16::MAX) {
                return Err(Problem::TooMany("field names").at(at));
            }
        }
        Ok(at)
    }

    fn add_columns(&mut self, piece: &mut Piece<'a>) {
        piece.columns.push(0);
        for own in &piece.names[1..] {
            let spelled = unquoted(str::from_utf8(own.quoted).unwrap_or_default());
            let (parent, name) = (piece.columns[usize::from(own.parent)], normalized(&spelled));
            let column = *self.numbers.entry((parent, name.clone())).or_insert(self.columns.len());
            if column == self.columns.len() {
                let dot = if parent == 0 { "" } else { "." };
                let path = format!("{}{dot}{spelled}", self.columns[parent].path);
                self.columns.push(Column { path, name, parent, counts: Counts::default() });
            }
            self.columns[column].counts = self.columns[column].counts.plus(own.counts);
            piece.columns.push(column);
        }
    }

    pub(super) fn rows(&self) -> impl Iterator<Item = Row<'_>> {
        self.pieces
            .iter()
            .flat_map(|piece| (0..piece.rows.len()).map(move |index| Row { piece, index }))
    }

    /// The column with a normalized name, within another column.
    pub(super) fn child(&self, parent: usize, name: &str) -> Option<usize> {
        self.numbers.get(&(parent, name.to_owned())).copied()
    }

    /// The columns of the objects around a column, innermost first.
    pub(super) fn ancestors(&self, column: usize) -> impl Iterator<Item = usize> {
        let chain = std::iter::successors(Some(column), |&it| Some(self.columns[it].parent));
        chain.skip(1).take_while(|&it| it != 0)
    }

    /// The first value of a column that is set.
    pub(super) fn example(&self, column: usize) -> Option<Field<'_>> {
        let find = || self.rows().find_map(|row| row.get(column).filter(|it| it.is_set()));
        self.columns[column].counts.is_set().then(find)?
    }

    pub(super) fn longest_record(&self) -> &[u8] {
        self.pieces.iter().map(|it| it.longest).max_by_key(|it| it.len()).unwrap_or_default()
    }

    /// A field's path and value, for a message.
    pub(super) fn describe(&self, field: Field<'_>) -> String {
        format!("`{}` ({})", self.columns[field.column()].path, shortened(field.json()))
    }

    pub(super) fn wrong_type(&self, field: Field<'_>, expected: &'static str) -> Problem {
        Problem::Type { field: self.describe(field), expected }
    }

    /// The first paths, for a message.
    pub(super) fn paths(&self) -> String {
        self.columns[1..].iter().take(30).map(|it| &*it.path).collect::<Vec<_>>().join(", ")
    }
}

/// The offset of the next object that directly follows another, or the end of the text.
fn likely_start(text: &[u8], from: usize) -> usize {
    let is_content = |byte: &&u8| !byte.is_ascii_whitespace() && **byte != b',';
    let mut starts = memchr_iter(b'{', text.get(from..).unwrap_or_default()).map(|at| from + at);
    starts.find(|&at| text[..at].iter().rfind(is_content) == Some(&b'}')).unwrap_or(text.len())
}

impl<'a> Piece<'a> {
    /// Scans the records that begin before `until`, or before a `]` that is not a separator.
    fn scan(
        text: &'a [u8],
        offset: usize,
        until: usize,
        separators: &[u8],
    ) -> Result<Self, RecordError> {
        let (text, length) = (&text[offset..], until.saturating_sub(offset));
        let (mut piece, mut scanner) = (Piece::default(), Scanner::new(text));
        // Typical records then fit without copying.
        scanner.cells.reserve(length.min(PIECE_BYTES) / 10);
        piece.rows.reserve(length.min(PIECE_BYTES) / 60);
        let (mut breaks, mut line) = (memchr_iter(b'\n', &text[..length]).peekable(), 1);
        while let Some(byte) = scanner.peek().filter(|_| scanner.at < length) {
            let (start, first) = (scanner.at, scanner.cells.len() as u32);
            while breaks.next_if(|&at| at < start).is_some() {
                line += 1;
            }
            if byte == b'{' {
                let problem = || {
                    value_length(&text[start..])
                        .map_or_else(Problem::Json, |_| Problem::TooMany("field names"))
                };
                scanner.record().ok_or_else(|| problem().at(offset + start))?;
                let cells = first..scanner.cells.len() as u32;
                piece.rows.push(RowSpan { offset: start as u32, line, cells });
                piece.longest =
                    std::cmp::max_by_key(piece.longest, &text[start..scanner.at], |it| it.len());
            } else if separators.contains(&byte) {
                scanner.at += 1;
            } else if let Some(length) = comment_length(&text[start..]) {
                piece.unused.add(Unused::Comment, "", line);
                scanner.at += length;
            } else if byte == b']' {
                break;
            } else {
                return Err(
                    Problem::Expected("a record, which is a JSON object").at(offset + start)
                );
            }
        }
        let line_breaks = memchr_iter(b'\n', &text[..scanner.at]).count() as u32;
        let text = str::from_utf8(&text[..scanner.at])
            .map_err(|error| Problem::Expected("UTF-8").at(offset + error.valid_up_to()))?;
        Ok(Piece { text, offset, line_breaks, cells: scanner.cells, names: scanner.names, ..piece })
    }
}
