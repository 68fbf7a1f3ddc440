//! Makes `rdrand` and `rdseed` trap, by changing them in memory when their file is mapped.
//!
//! No CPU can trap them for a process, and many cannot hide them either, because they cannot trap `cpuid`. But C++'s
//! `std::random_device` uses them, and servers draw their election timeouts from that.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;

use iced_x86::{Decoder, DecoderOptions, Mnemonic};
use memchr::memmem;
use nix::unistd::Pid;
use object::read::elf::ElfFile64;
use object::{Endianness, Object, ObjectSection};

use super::kernel::with_mapped_code;
use crate::FOLDER;

const OPCODE: [u8; 2] = [0x0f, 0xc7];
/// Replaces the opcode. Its first byte is `hlt`, which raises SIGSEGV.
pub(super) const TRAP: [u8; 2] = [0xf4, 0xc7];
/// The version and the encodings of `.eh_frame_hdr` that all common linkers use.
const INDEX_FORMAT: [u8; 4] = [1, 0x1b, 0x03, 0x3b];
/// BoringSSL and AWS-LC have this text if they abort when their code has been changed.
const SELF_CHECK: [&str; 2] = ["FIPS integrity", "test"];

/// The offsets of the opcodes in each file, by its inode and path.
#[derive(Default)]
pub(super) struct RandomInstructions(BTreeMap<String, Vec<u64>>);

impl RandomInstructions {
    /// Changes the instructions in all code that a thread's process has mapped.
    pub(super) fn trap(&mut self, thread: Pid) -> io::Result<()> {
        let maps = fs::read(format!("/proc/{thread}/maps"))?;
        for (addresses, offset, file) in String::from_utf8_lossy(&maps).lines().filter_map(code) {
            let opcodes = self.0.entry(file.into()).or_insert_with(|| {
                // The tracer must not open a file on a FUSE file system.
                let path =
                    file.find('/').map(|at| &file[at..]).filter(|it| !it.starts_with(FOLDER));
                path.and_then(|it| with_mapped_code(&File::open(it).ok()?, find_opcodes).ok()?)
                    .unwrap_or_default()
            });
            let mapped =
                opcodes.iter().filter_map(|it| Some(addresses.start + it.checked_sub(offset)?));
            for address in mapped.filter(|it| *it + 1 < addresses.end) {
                let memory =
                    File::options().read(true).write(true).open(format!("/proc/{thread}/mem"))?;
                let mut present = [0; 2];
                if memory.read_exact_at(&mut present, address).is_ok() && present == OPCODE {
                    memory.write_all_at(&TRAP, address)?;
                }
            }
        }
        Ok(())
    }
}

/// Parses a line of `/proc/PID/maps` into its addresses, offset and file, if it is a private mapping of code.
pub(super) fn code(line: &str) -> Option<(Range<u64>, u64, &str)> {
    let number = |text| u64::from_str_radix(text, 16).ok();
    let (addresses, rest) = line.split_once(" r-xp ")?;
    let ((start, end), (offset, file)) = addresses.split_once('-').zip(rest.split_once(' '))?;
    Some((number(start)?..number(end)?, number(offset)?, file))
}

/// The same bytes also occur in data and inside other instructions, so each function that has them is decoded.
fn find_opcodes(file: &[u8]) -> Option<Vec<u64>> {
    let elf = ElfFile64::<Endianness>::parse(file).ok()?;
    let text = elf.section_by_name(".text")?;
    let (bytes, start) = (text.data().ok()?, text.address());
    let is_instruction = |at: usize| {
        // Other instructions with this opcode have an operand in memory.
        bytes.get(at + OPCODE.len()).filter(|it| **it >= 0xf0)?;
        let from = function_start(&elf, start + at as u64)?.checked_sub(start)?;
        let decoder = Decoder::with_ip(64, &bytes[from as usize..], from, DecoderOptions::NONE);
        let last = decoder.into_iter().find(|it| it.is_invalid() || it.next_ip() > at as u64)?;
        Some(matches!(last.mnemonic(), Mnemonic::Rdrand | Mnemonic::Rdseed))
    };
    let (offset, _) = text.file_range()?;
    let found = memmem::find_iter(bytes, &OPCODE).filter(|at| is_instruction(*at) == Some(true));
    let found: Vec<u64> = found.map(|at| offset + at as u64).collect();
    // The text is put together here, because a test's own executable contains the tracer.
    (found.is_empty() || memmem::find(file, SELF_CHECK.join(" ").as_bytes()).is_none())
        .then_some(found)
}

/// Finds the function at an address in the tables for unwinding, which even a stripped file has.
fn function_start(elf: &ElfFile64<'_, Endianness>, address: u64) -> Option<u64> {
    let (index, frames) =
        elf.section_by_name(".eh_frame_hdr").zip(elf.section_by_name(".eh_frame"))?;
    let absolute =
        |word: [u8; 4]| index.address().wrapping_add_signed(i32::from_ne_bytes(word).into());
    let table = index.data().ok()?.strip_prefix(&INDEX_FORMAT)?.get(8..)?;
    let entries = table.as_chunks::<4>().0.as_chunks::<2>().0;
    let before = entries.partition_point(|it| absolute(it[0]) <= address);
    let [start, entry] = entries[..before].last()?.map(absolute);
    let length = frames.data_range(entry + 12, 4).ok()??.as_chunks().0[0];
    (address - start < u32::from_ne_bytes(length).into()).then_some(start)
}
