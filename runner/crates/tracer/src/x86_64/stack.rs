//! Reads the stack of a thread that a signal is about to end, so that a silent crash has a function.

use std::fs::{self, File};

use gimli::{
    BaseAddresses, CfaRule, EhFrame, LittleEndian, RegisterRule, UnwindContext, UnwindSection,
    X86_64,
};
use libc::{SIGABRT, SIGBUS, SIGFPE, SIGILL, SIGSEGV};
use nix::sys::ptrace;
use object::read::elf::ElfFile64;
use object::{Endianness, Object, ObjectSection, ObjectSegment, ObjectSymbol};

use super::hardware_random::code;
use super::kernel::with_mapped_code;
use super::procfs::SignalSets;
use super::thread::Thread;
use crate::{FOLDER, stack_file};

const FRAMES_MAX: usize = 16;

/// The instruction, stack and frame pointers of one frame.
#[derive(Clone, Copy)]
struct Frame {
    ip: u64,
    sp: u64,
    bp: u64,
}

/// Writes the frames as a sanitizer would. A stack that cannot be read only leaves the crash without one.
pub(super) fn save_if_fatal(thread: &Thread) -> Option<()> {
    [SIGSEGV, SIGBUS, SIGILL, SIGFPE, SIGABRT].contains(&thread.signal).then_some(())?;
    // A signal from `kill` finds the thread anywhere, and a handler may survive the signal.
    ptrace::getsiginfo(thread.id).ok().filter(|it| it.si_code != libc::SI_USER)?;
    (SignalSets::of(thread.id).caught & SignalSets::bit(thread.signal) == 0).then_some(())?;
    let maps = fs::read_to_string(format!("/proc/{}/maps", thread.id)).ok()?;
    let registers = ptrace::getregs(thread.id).ok()?;
    let mut next = Some(Frame { ip: registers.rip, sp: registers.rsp, bp: registers.rbp });
    // A call through a bad pointer has only pushed its return address.
    if !maps.lines().filter_map(code).any(|it| it.0.contains(&registers.rip)) {
        let ip = (thread.words::<1>(registers.rsp).ok()?[0] as u64).checked_sub(1)?;
        next = Some(Frame { ip, sp: registers.rsp.wrapping_add(8), bp: registers.rbp });
    }
    let mut text = String::new();
    for depth in 0..FRAMES_MAX {
        let Some((symbol, path, caller)) = next.and_then(|it| step(thread, &maps, it)) else {
            break;
        };
        text += &format!("    #{depth} {:#x} {symbol}({path})\n", next?.ip);
        next = caller;
    }
    fs::write(stack_file(&thread.process.label.borrow()), text).ok()
}

/// A frame's symbol and file, and the frame that has called it.
fn step<'a>(
    thread: &Thread,
    maps: &'a str,
    frame: Frame,
) -> Option<(String, &'a str, Option<Frame>)> {
    let (addresses, offset, file) =
        maps.lines().filter_map(code).find(|it| it.0.contains(&frame.ip))?;
    // The tracer must not open a file on a FUSE file system.
    let path = Some(&file[file.find('/')?..]).filter(|it| !it.starts_with(FOLDER))?;
    let offset = frame.ip - addresses.start + offset;
    let inspect = |bytes: &[u8]| {
        let elf = ElfFile64::<Endianness>::parse(bytes).ok()?;
        let address = elf.segments().find_map(|it| {
            let (start, length) = it.file_range();
            offset.checked_sub(start).filter(|at| *at < length).map(|at| it.address() + at)
        })?;
        let mut symbols = elf.symbols().chain(elf.dynamic_symbols());
        let symbol =
            symbols.find(|it| address.checked_sub(it.address()).is_some_and(|at| at < it.size()));
        let name = symbol.and_then(|it| it.name().ok()).map(rustc_demangle::demangle);
        let name = name.map(|it| format!("in {it:#} ")).unwrap_or_default();
        Some((name, path, caller(thread, &elf, address, frame)))
    };
    with_mapped_code(&File::open(path).ok()?, inspect).ok()?
}

fn caller(thread: &Thread, elf: &ElfFile64<'_>, address: u64, frame: Frame) -> Option<Frame> {
    let section = elf.section_by_name(".eh_frame")?;
    let (bases, mut context) =
        (BaseAddresses::default().set_eh_frame(section.address()), UnwindContext::new());
    let table = EhFrame::new(section.data().ok()?, LittleEndian);
    let row = table
        .unwind_info_for_address(&bases, &mut context, address, EhFrame::cie_from_offset)
        .ok()?;
    let sp = match *row.cfa() {
        CfaRule::RegisterAndOffset { register: X86_64::RSP, offset } => {
            frame.sp.wrapping_add_signed(offset)
        }
        CfaRule::RegisterAndOffset { register: X86_64::RBP, offset } => {
            frame.bp.wrapping_add_signed(offset)
        }
        _ => return None,
    };
    let saved = |register| match row.register(register) {
        Some(RegisterRule::Offset(at)) => {
            Some(thread.words::<1>(sp.wrapping_add_signed(at)).ok()?[0] as u64)
        }
        _ => None,
    };
    // A call that never returns may be the last instruction of its function.
    let ip = saved(X86_64::RA)?.checked_sub(1)?;
    Some(Frame { ip, sp, bp: saved(X86_64::RBP).unwrap_or(frame.bp) })
}
