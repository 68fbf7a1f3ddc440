//! Reads the DWARF line tables of a Rust, C or C++ program.

use std::borrow::Cow;
use std::io::Read;
use std::path::{Component, Path, PathBuf};

use gimli::{AttributeValue, DwarfSections, EndianSlice, LittleEndian, SectionId, UnitRef};
use object::{CompressionFormat, Object, ObjectSection};

use crate::entries::code_at;
use crate::selection::{is_named, is_own_native};
use crate::{Collected, Elf, Error, Line, Segment};

type Reader<'a> = EndianSlice<'a, LittleEndian>;

pub(crate) fn read(elf: &Elf<'_>, paths: &[String]) -> Result<Collected, Error> {
    let sections = DwarfSections::load(|id| section(elf, id))?;
    let dwarf = sections.borrow(|it| EndianSlice::new(it, LittleEndian));
    let (mut collected, mut headers) = (Collected::default(), dwarf.units());
    let mut read_all = || {
        while let Some(header) = headers.next()? {
            let unit = dwarf.unit(header)?;
            let unit = unit.unit_ref(&dwarf);
            let files = files(unit, paths, &mut collected)?;
            if files.iter().any(Option::is_some) {
                read_lines(elf, unit, &files, &mut collected)?;
                read_inlined_calls(unit, &files, &mut collected)?;
            }
        }
        gimli::Result::Ok(())
    };
    read_all().map_err(|error| Error::Damaged(error.to_string()))?;
    Ok(collected)
}

fn section<'a>(elf: &Elf<'a>, id: SectionId) -> Result<Cow<'a, [u8]>, Error> {
    let damaged = |error: &dyn std::fmt::Display| Error::Damaged(format!("{}: {error}", id.name()));
    // The locations of variables are large, and not needed.
    let is_needed = !matches!(id, SectionId::DebugLoc | SectionId::DebugLocLists);
    let Some(section) = elf.section_by_name(id.name()).filter(|_| is_needed) else {
        return Ok(Cow::default());
    };
    let stored = section.compressed_data().map_err(|it| damaged(&it))?;
    match stored.format {
        CompressionFormat::None => Ok(stored.data.into()),
        CompressionFormat::Zlib => {
            let mut bytes = Vec::new();
            let mut decoder =
                flate2::read::ZlibDecoder::new(stored.data).take(stored.uncompressed_size);
            decoder.read_to_end(&mut bytes).map_err(|it| damaged(&it))?;
            Ok(bytes.into())
        }
        _ => Err(Error::Compression),
    }
}

/// For each of a unit's file numbers, the file's index if it is selected.
fn files(
    unit: UnitRef<'_, Reader<'_>>,
    paths: &[String],
    collected: &mut Collected,
) -> gimli::Result<Vec<Option<u32>>> {
    let Some(header) = unit.line_program.as_ref().map(|it| it.header()) else {
        return Ok(Vec::new());
    };
    let text = |value| unit.attr_string(value).map(|it| it.to_string_lossy().into_owned());
    let mut files = Vec::new();
    // The numbers start at 1 before DWARF 5, and at 0 since.
    for file in (0..=header.file_names().len() as u64).map(|number| header.file(number)) {
        let Some(file) = file else {
            files.push(None);
            continue;
        };
        let mut path = PathBuf::from(
            unit.comp_dir.map(|it| it.to_string_lossy().into_owned()).unwrap_or_default(),
        );
        path.extend(
            file.directory(header).filter(|_| file.directory_index() != 0).map(text).transpose()?,
        );
        path.push(text(file.path_name())?);
        let path = normalized(&path);
        // Assembly may have data among its instructions.
        let is_assembly = [".s", ".S", ".asm"].iter().any(|it| path.ends_with(it));
        let is_selected =
            if paths.is_empty() { is_own_native(&path) } else { is_named(&path, paths) };
        files.push(collected.file(&path, is_selected && !is_assembly));
    }
    Ok(files)
}

/// Removes `.` and `..`, so that a header has one name in all units.
fn normalized(path: &Path) -> String {
    let mut plain = PathBuf::new();
    for part in path.components().filter(|it| *it != Component::CurDir) {
        match part == Component::ParentDir && plain.file_name().is_some() {
            true => _ = plain.pop(),
            false => plain.push(part),
        }
    }
    plain.to_string_lossy().into_owned()
}

fn line(files: &[Option<u32>], file: u64, number: u64) -> Option<Line> {
    let number = u32::try_from(number).ok().filter(|it| *it > 0)?;
    Some(Line { file: (*files.get(usize::try_from(file).ok()?)?)?, number })
}

fn read_lines(
    elf: &Elf<'_>,
    unit: UnitRef<'_, Reader<'_>>,
    files: &[Option<u32>],
    collected: &mut Collected,
) -> gimli::Result<()> {
    let Some(mut rows) = unit.line_program.clone().map(|it| it.rows()) else { return Ok(()) };
    let mut sequence: Vec<(u64, Option<Line>, bool)> = Vec::new();
    while let Some((_, row)) = rows.next_row()? {
        let own = row.line().and_then(|number| line(files, row.file_index(), number.get()));
        sequence.push((row.address(), own, row.is_stmt()));
        if !row.end_sequence() {
            continue;
        }
        let addresses = sequence[0].0..row.address();
        // A function that the linker has dropped keeps its rows, from address 0 on.
        if addresses.start != 0 && code_at(elf, &addresses).is_some() {
            collected.code.push(addresses);
            collected.segments.extend(sequence.windows(2).filter_map(|pair| {
                let (start, line, begins_statement) = pair[0];
                Some(Segment { addresses: start..pair[1].0, line: line?, begins_statement })
            }));
        }
        sequence.clear();
    }
    Ok(())
}

/// The line table gives inlined code the lines of the function that was called. A line that only has such calls
/// would seem to have no code, or only that of its rare paths.
fn read_inlined_calls(
    unit: UnitRef<'_, Reader<'_>>,
    files: &[Option<u32>],
    collected: &mut Collected,
) -> gimli::Result<()> {
    let (mut entries, mut dropped_at) = (unit.entries(), None);
    while let Some(entry) = entries.next_dfs()? {
        dropped_at.take_if(|depth| entry.depth() <= *depth);
        if entry.tag() == gimli::DW_TAG_subprogram
            && unit.die_ranges(entry)?.next()?.is_none_or(|it| it.begin == 0)
        {
            dropped_at.get_or_insert(entry.depth());
        }
        if entry.tag() != gimli::DW_TAG_inlined_subroutine || dropped_at.is_some() {
            continue;
        }
        let Some(AttributeValue::FileIndex(file)) = entry.attr_value(gimli::DW_AT_call_file) else {
            continue;
        };
        let number = entry.attr_value(gimli::DW_AT_call_line).and_then(|it| it.udata_value());
        let Some(line) = number.and_then(|number| line(files, file, number)) else { continue };
        let mut ranges = unit.die_ranges(entry)?;
        while let Some(range) = ranges.next()? {
            collected.segments.push(Segment {
                addresses: range.begin..range.end,
                line,
                begins_statement: true,
            });
        }
    }
    Ok(())
}
