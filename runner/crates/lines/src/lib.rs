//! Finds the instructions at which the source lines of an x86-64 executable are entered.
//!
//! The tracer puts a breakpoint on each, which gives line coverage of a program that was not built for it. A line
//! table (`dwarf` or `go`) divides the code into segments, `selection` decides which source files matter, and
//! `entries` finds the ways into each segment.
//!
//! This crate is for Whitewater's runner, and may change in any release.
#![doc(hidden)]

mod dwarf;
mod entries;
mod go;
mod selection;

use std::collections::BTreeMap;
use std::ops::Range;

use object::read::elf::ElfFile64;
use object::{Architecture, Endianness, Object};

type Elf<'a> = ElfFile64<'a, Endianness>;

/// A line of a source file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Line {
    /// An index into [`LineTable::files`].
    pub file: u32,
    /// From 1.
    pub number: u32,
}

/// The selected lines of an executable.
#[derive(Debug, Default)]
pub struct LineTable {
    /// The paths that the compiler has recorded.
    pub files: Vec<String>,
    /// Each address at which a line can be entered, in ascending order. Inlined code belongs to several lines.
    pub points: Vec<(u64, Line)>,
    /// The first line of each function, if the table names them.
    pub functions: BTreeMap<Line, String>,
    /// The program's entry point, from which its offset in memory follows.
    pub entry: u64,
}

/// Why there is no table. Each message continues a sentence that begins with the program's name.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// It is a script, or for another machine.
    #[error("is not an x86-64 ELF executable")]
    NotElf,
    /// It is stripped, or an interpreter.
    #[error(
        "has no line tables. Build Rust with `debug = \"line-tables-only\"` and without `strip`, and C or C++ with \
         `-g1`. For Java, Python or JavaScript, use that language's own coverage tool"
    )]
    NoTable,
    /// Its debug sections cannot be read.
    #[error(
        "has debug sections that are not compressed with zlib; link it with `--compress-debug-sections=none`"
    )]
    Compression,
    /// Its table has an earlier format.
    #[error("was built with a Go older than 1.18; rebuild it with a newer one")]
    OldGo,
    /// The table is damaged, or does not fit the code.
    #[error("has a line table that cannot be read ({0}); rebuild it")]
    Damaged(String),
    /// No source file was selected.
    #[error(
        "has no code from the selected source files; name others, such as {0}, with --line-coverage-path"
    )]
    NothingSelected(String),
}

/// Consecutive instructions of one line.
#[derive(Clone, Debug)]
struct Segment {
    addresses: Range<u64>,
    line: Line,
    /// Whether its first instruction shows that the line runs. A compiler marks those that it has moved away from
    /// their statement.
    begins_statement: bool,
}

/// What a reader of a line table collects.
#[derive(Default)]
struct Collected {
    files: Vec<String>,
    numbers: BTreeMap<String, u32>,
    /// An example of a file that was not selected.
    rejected: Option<String>,
    segments: Vec<Segment>,
    /// Ranges of code that begin with an instruction, and contain all segments.
    code: Vec<Range<u64>>,
    functions: BTreeMap<Line, String>,
}

impl Collected {
    /// The index of a file, if it is selected.
    fn file(&mut self, path: &str, is_selected: bool) -> Option<u32> {
        if !is_selected {
            self.rejected.get_or_insert_with(|| path.to_owned());
            return None;
        }
        Some(*self.numbers.entry(path.to_owned()).or_insert_with(|| {
            self.files.push(path.to_owned());
            self.files.len() as u32 - 1
        }))
    }
}

/// Reads the files whose path contains one of `paths`. Without any, these are the program's own files and those of
/// its Raft library.
///
/// # Errors
/// Fails if the program has no usable line table, or no code from those files.
pub fn read(program: &[u8], paths: &[String]) -> Result<LineTable, Error> {
    let elf = Elf::parse(program)
        .ok()
        .filter(|it| it.architecture() == Architecture::X86_64)
        .ok_or(Error::NotElf)?;
    let collected = match go::find_table(&elf) {
        Some(table) => go::read(&elf, table, paths)?,
        None => dwarf::read(&elf, paths)?,
    };
    let Collected { files, rejected, segments, code, functions, .. } = collected;
    let points = entries::find(&elf, &code, &segments);
    match (points.is_empty(), rejected) {
        (false, _) => Ok(LineTable { files, points, functions, entry: elf.entry() }),
        (true, Some(example)) => Err(Error::NothingSelected(example)),
        (true, None) => Err(Error::NoTable),
    }
}
