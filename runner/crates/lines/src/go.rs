//! Reads the table with which Go's runtime prints stack traces. Even a stripped program has it.
//!
//! `pcHeader` and `_func` in Go's `runtime/symtab.go` and `runtime/runtime2.go` define the format, which has been
//! the same since Go 1.18 as far as it is read here.

use std::collections::BTreeMap;
use std::ops::Range;

use memchr::memmem;
use object::{Object, ObjectSection};

use crate::entries::code_at;
use crate::selection::{GoProgram, is_named};
use crate::{Collected, Elf, Error, Line, Segment};

/// What follows the byte with the version: the rest of the magic number, and the sizes of x86-64.
const HEADER: [u8; 7] = [0xff, 0xff, 0xff, 0, 0, 1, 8];
const VERSIONS: [u8; 2] = [0xf0, 0xf1];
const OLD_VERSIONS: [u8; 2] = [0xfa, 0xfb];
/// The linker fills the gaps between functions with this.
const PADDING: u8 = 0xcc;
/// C's startup code takes less than this before Go's code.
const START_OFFSET_MAX: u64 = 1 << 20;

pub(crate) fn find_table<'a>(elf: &Elf<'a>) -> Option<&'a [u8]> {
    let own =
        [".gopclntab", ".data.rel.ro.gopclntab"].iter().find_map(|name| elf.section_by_name(name));
    own.and_then(|it| it.data().ok()).or_else(|| {
        // An external linker merges it into this section of a position-independent program.
        let data = elf
            .section_by_name(".go.buildinfo")
            .and(elf.section_by_name(".data.rel.ro"))?
            .data()
            .ok()?;
        let mut starts =
            memmem::find_iter(data, &HEADER).filter_map(|at| data.get(at.checked_sub(1)?..));
        starts.find(|it| VERSIONS.contains(&it[0]) || OLD_VERSIONS.contains(&it[0]))
    })
}

struct Table<'a> {
    names: &'a [u8],
    units: &'a [u8],
    files: &'a [u8],
    values: &'a [u8],
    functions: &'a [u8],
    count: usize,
    /// The address of the first function, or 0 if that is only known at run time.
    start: u64,
}

struct Function<'a> {
    name: &'a str,
    /// Relative to the first function.
    offsets: Range<u64>,
    /// Each file and line, with the offset at which it ends.
    files: Vec<(u64, &'a str)>,
    lines: Vec<(u64, i64)>,
}

fn word(bytes: &[u8], index: usize) -> Option<usize> {
    Some(u32::from_le_bytes(*bytes.get(index.checked_mul(4)?..)?.first_chunk()?) as usize)
}

fn text(bytes: &[u8], at: usize) -> Option<&str> {
    str::from_utf8(bytes.get(at..)?.split(|it| *it == 0).next()?).ok()
}

impl<'a> Table<'a> {
    fn parse(bytes: &'a [u8]) -> Option<Self> {
        let field =
            |index: usize| Some(u64::from_le_bytes(*bytes.get(8 * index..)?.first_chunk()?));
        let part = |index| bytes.get(usize::try_from(field(index)?).ok()?..);
        let (count, start) = (usize::try_from(field(1)?).ok()?, field(3)?);
        Some(Self {
            names: part(4)?,
            units: part(5)?,
            files: part(6)?,
            values: part(7)?,
            functions: part(8)?,
            count,
            start,
        })
    }

    fn offset(&self, index: usize) -> Option<u64> {
        word(self.functions, 2 * index).map(|it| it as u64)
    }

    fn record(&self, index: usize) -> Option<&'a [u8]> {
        self.functions.get(word(self.functions, 2 * index + 1)?..)
    }

    fn name(&self, index: usize) -> Option<&'a str> {
        text(self.names, word(self.record(index)?, 1)?)
    }

    fn function(&self, index: usize) -> Option<Function<'a>> {
        let (record, offsets) = (self.record(index)?, self.offset(index)?..self.offset(index + 1)?);
        let unit = word(record, 8)?;
        let path = |file: i64| {
            text(self.files, word(self.units, unit.checked_add(file.try_into().ok()?)?)?)
        };
        let files = self.changes(word(record, 5)?, offsets.start)?.into_iter();
        let files = files.map(|(end, file)| (end, path(file).unwrap_or_default())).collect();
        Some(Function {
            name: self.name(index)?,
            files,
            lines: self.changes(word(record, 6)?, offsets.start)?,
            offsets,
        })
    }

    /// Decodes pairs of a change of the value and a length of code. The table at 0 is empty.
    fn changes(&self, at: usize, mut end: u64) -> Option<Vec<(u64, i64)>> {
        let (mut bytes, mut value, mut all) = (self.values.get(at..)?.iter(), -1, Vec::new());
        let mut number = || {
            let mut number = 0;
            for shift in (0..35).step_by(7) {
                let byte = *bytes.next()?;
                number |= i64::from(byte & 0x7f) << shift;
                if byte < 0x80 {
                    return Some(number);
                }
            }
            None
        };
        while let Some(change) =
            Some(number()?).filter(|it| at != 0 && (*it != 0 || all.is_empty()))
        {
            value += -(change & 1) ^ (change >> 1);
            end += number()? as u64;
            all.push((end, value));
        }
        Some(all)
    }

    /// The first file of the function with this name.
    fn file_of(&self, name: &str) -> Option<&'a str> {
        Some(
            self.function((0..self.count).find(|it| self.name(*it) == Some(name))?)?
                .files
                .first()?
                .1,
        )
    }

    /// Finds the address at which most functions follow padding. The table does not always have it, and breakpoints at
    /// a wrong address would break the server.
    fn start_in(&self, elf: &Elf<'_>) -> Option<u64> {
        let section = elf.section_by_name(".text")?;
        let code = code_at(elf, &(section.address()..section.address() + section.size()))?;
        let sample: Vec<u64> = (1..self.count)
            .step_by(self.count / 200 + 1)
            .filter_map(|it| self.offset(it))
            .collect();
        let is_padded = |start: u64, offset: u64| {
            let at = start.checked_add(offset).and_then(|it| it.checked_sub(section.address() + 1));
            at.and_then(|at| code.get(at as usize..at as usize + 2))
                .is_some_and(|it| it[0] == PADDING && it[1] != PADDING)
        };
        let fits = |start: &u64| {
            4 * sample.iter().filter(|it| is_padded(*start, **it)).count() > 3 * sample.len()
        };
        let others = (section.address()..section.address() + START_OFFSET_MAX).step_by(16);
        [self.start].into_iter().chain(others).find(fits)
    }
}

pub(crate) fn read(elf: &Elf<'_>, bytes: &[u8], paths: &[String]) -> Result<Collected, Error> {
    let damaged = |what: &str| Error::Damaged(what.to_owned());
    match bytes.split_first().filter(|it| it.1.starts_with(&HEADER)).map(|it| it.0) {
        Some(version) if VERSIONS.contains(version) => {}
        Some(version) if OLD_VERSIONS.contains(version) => return Err(Error::OldGo),
        _ => return Err(damaged("its version of Go is unknown")),
    }
    let table = Table::parse(bytes)
        .filter(|it| it.count < bytes.len())
        .ok_or_else(|| damaged("its header is incomplete"))?;
    let start = table.start_in(elf).ok_or_else(|| damaged("its addresses do not fit the code"))?;
    let [main, runtime] =
        ["main.main", "runtime.main"].map(|name| table.file_of(name).unwrap_or_default());
    let program = GoProgram::new(main, runtime);
    let (mut collected, mut known) = (Collected::default(), BTreeMap::new());
    for index in 0..table.count {
        let function = table.function(index).ok_or_else(|| damaged("a function is incomplete"))?;
        let mut select = |path| {
            *known.entry(path).or_insert_with(|| {
                let is_selected =
                    if paths.is_empty() { program.is_own(path) } else { is_named(path, paths) };
                // Assembly may have instructions that are written as single bytes, each on its own line.
                str::ends_with(path, ".go").then(|| collected.file(path, is_selected))?
            })
        };
        let files: Vec<_> =
            function.files.iter().map(|(end, path)| (*end, select(*path))).collect();
        if files.iter().any(|it| it.1.is_some()) {
            add_function(&function, &files, start, &mut collected);
        }
    }
    Ok(collected)
}

fn add_function(
    function: &Function<'_>,
    files: &[(u64, Option<u32>)],
    start: u64,
    collected: &mut Collected,
) {
    let (mut files, mut lines) = (files.iter().peekable(), function.lines.iter().peekable());
    let mut offset = function.offsets.start;
    while let Some((&&(file_end, file), &&(line_end, number))) = files.peek().zip(lines.peek()) {
        let end = file_end.min(line_end);
        if let Some((file, number @ 1..)) = file.zip(u32::try_from(number).ok()) {
            let line = Line { file, number };
            if offset == function.offsets.start {
                let name = function.name.split('[').next().and_then(|it| it.rsplit('/').next());
                collected.functions.entry(line).or_insert(name.unwrap_or_default().to_owned());
            }
            collected.segments.push(Segment {
                addresses: start + offset..start + end,
                line,
                begins_statement: true,
            });
        }
        files.next_if(|it| it.0 == end);
        lines.next_if(|it| it.0 == end);
        offset = end;
    }
    collected.code.push(start + function.offsets.start..start + offset);
}
