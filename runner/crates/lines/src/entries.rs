//! Finds the instructions at which a segment can be entered.
//!
//! A jump can enter a line behind its first instruction, so the code is decoded. That also makes sure that every
//! point is the start of an instruction: a breakpoint anywhere else would change what the server does.

use std::ops::Range;

use iced_x86::{Decoder, DecoderOptions, Instruction, Mnemonic};
use object::{Object, ObjectSection, SectionKind};

use crate::{Elf, Line, Segment};

/// The bytes at these addresses, if they are code.
pub(crate) fn code_at<'a>(elf: &Elf<'a>, addresses: &Range<u64>) -> Option<&'a [u8]> {
    let mut sections = elf.sections().filter(|it| it.kind() == SectionKind::Text);
    sections.find_map(|it| {
        it.data_range(addresses.start, addresses.end.checked_sub(addresses.start)?).ok()?
    })
}

pub(crate) fn find(elf: &Elf<'_>, code: &[Range<u64>], segments: &[Segment]) -> Vec<(u64, Line)> {
    let (mut starts, mut targets) = (Vec::new(), Vec::new());
    for (range, bytes) in code.iter().filter_map(|it| Some((it, code_at(elf, it)?))) {
        decode(range.start, bytes, &mut starts, &mut targets);
    }
    starts.sort_unstable();
    targets.retain(|it| starts.binary_search(it).is_ok());
    targets.sort_unstable();
    let mut points = Vec::new();
    for Segment { addresses, line, begins_statement } in segments {
        let first = (*begins_statement && starts.binary_search(&addresses.start).is_ok())
            .then_some(addresses.start);
        let later = targets[targets.partition_point(|it| *it <= addresses.start)..].iter().copied();
        points.extend(
            first
                .into_iter()
                .chain(later.take_while(|it| *it < addresses.end))
                .map(|it| (it, *line)),
        );
    }
    points.sort_unstable();
    points.dedup();
    points
}

/// Adds the instructions that can have a breakpoint, and the addresses that are reached other than from the
/// instruction before them.
fn decode(address: u64, bytes: &[u8], starts: &mut Vec<u64>, targets: &mut Vec<u64>) {
    let (mut decoder, mut it) =
        (Decoder::with_ip(64, bytes, address, DecoderOptions::NONE), Instruction::default());
    while decoder.can_decode() {
        decoder.decode_out(&mut it);
        match it.mnemonic() {
            // This may be data, so the rest cannot be trusted.
            Mnemonic::INVALID => return,
            // The tracer could not distinguish the first from a breakpoint, and it replaces the others itself.
            Mnemonic::Int3 | Mnemonic::Rdrand | Mnemonic::Rdseed => continue,
            // What follows is reached through a jump table or by unwinding, if no jump names it.
            Mnemonic::Jmp | Mnemonic::Ret | Mnemonic::Ud2 => targets.push(it.next_ip()),
            _ => {}
        }
        starts.push(it.ip());
        targets.extend(Some(it.near_branch_target()).filter(|target| *target != 0));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decoding_finds_jump_targets_and_stops_at_data() {
        // je +1; nop; ret; int3; nop; an invalid opcode; nop
        let code = [0x74, 0x01, 0x90, 0xc3, 0xcc, 0x90, 0x06, 0x90];
        let (mut starts, mut targets) = (Vec::new(), Vec::new());
        decode(100, &code, &mut starts, &mut targets);
        assert_eq!((starts, targets), (vec![100, 102, 103, 105], vec![103, 104]));
    }
}
