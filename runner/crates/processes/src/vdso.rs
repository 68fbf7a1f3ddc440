//! Replaces the clock functions in a process's vDSO; see vdso(7).
//!
//! libc, Go and other runtimes read the clock through these functions instead of making a system
//! call. The replacements make the system call and add the skew to its result. The mapping is
//! copy-on-write, so other processes are not affected.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;

use object::read::elf::ElfFile64;
use object::{Architecture, Object, ObjectSegment, ObjectSymbol};

use crate::clock::{Clocks, Skew};

/// The replacement functions for x86-64, which follow the C calling convention. In memory, two
/// [`Skew`] values follow them.
#[rustfmt::skip]
const CODE: [u8; CODE_BYTES] = [
    // clock_gettime(edi: clock, rsi: result). Errors and CPU-time clocks are returned unchanged.
    0xb8, 0xe4, 0x00, 0x00, 0x00,             // 00      mov    $228, %eax
    0x0f, 0x05,                               // 05      syscall
    0x85, 0xc0,                               // 07      test   %eax, %eax
    0x75, 0x5b,                               // 09      jne    66
    0x83, 0xff, 0x0b,                         // 0b      cmp    $11, %edi
    0x77, 0x56,                               // 0e      ja     66
    0x4c, 0x8d, 0x05, 0xa9, 0x00, 0x00, 0x00, // 10      lea    c0(%rip), %r8      wall clock skew
    0xb9, 0x21, 0x09, 0x00, 0x00,             // 17      mov    $0x921, %ecx       REALTIME, its COARSE and ALARM, TAI
    0x0f, 0xa3, 0xf9,                         // 1c      bt     %edi, %ecx
    0x72, 0x11,                               // 1f      jb     32
    0x4c, 0x8d, 0x05, 0xb0, 0x00, 0x00, 0x00, // 21      lea    d8(%rip), %r8      monotonic clock skew
    0xb9, 0xd2, 0x02, 0x00, 0x00,             // 28      mov    $0x2d2, %ecx       MONOTONIC, its RAW and COARSE, BOOTTIME
    0x0f, 0xa3, 0xf9,                         // 2d      bt     %edi, %ecx
    0x73, 0x34,                               // 30      jae    66
    0x48, 0x69, 0x06, 0x00, 0xca, 0x9a, 0x3b, // 32      imul   $1000000000, (%rsi), %rax
    0x48, 0x03, 0x46, 0x08,                   // 39      add    8(%rsi), %rax
    0x48, 0x89, 0xc2,                         // 3d      mov    %rax, %rdx
    0x49, 0x2b, 0x50, 0x10,                   // 40      sub    16(%r8), %rdx      since_ns
    0x49, 0x0f, 0xaf, 0x50, 0x08,             // 44      imul   8(%r8), %rdx       faster
    0x48, 0xc1, 0xfa, 0x10,                   // 49      sar    $16, %rdx
    0x48, 0x01, 0xd0,                         // 4d      add    %rdx, %rax
    0x49, 0x03, 0x00,                         // 50      add    (%r8), %rax        ahead_ns
    0x31, 0xd2,                               // 53      xor    %edx, %edx
    0xb9, 0x00, 0xca, 0x9a, 0x3b,             // 55      mov    $1000000000, %ecx
    0x48, 0xf7, 0xf1,                         // 5a      div    %rcx
    0x48, 0x89, 0x06,                         // 5d      mov    %rax, (%rsi)
    0x48, 0x89, 0x56, 0x08,                   // 60      mov    %rdx, 8(%rsi)
    0x31, 0xc0,                               // 64      xor    %eax, %eax
    0xc3,                                     // 66      ret
    // gettimeofday(rdi: result, rsi: obsolete time zone).
    0x48, 0x85, 0xf6,                         // 67      test   %rsi, %rsi
    0x74, 0x07,                               // 6a      je     73
    0x48, 0xc7, 0x06, 0x00, 0x00, 0x00, 0x00, // 6c      movq   $0, (%rsi)
    0x48, 0x85, 0xff,                         // 73      test   %rdi, %rdi
    0x74, 0x1e,                               // 76      je     96
    0x57,                                     // 78      push   %rdi
    0x48, 0x89, 0xfe,                         // 79      mov    %rdi, %rsi
    0x31, 0xff,                               // 7c      xor    %edi, %edi
    0xe8, 0x7d, 0xff, 0xff, 0xff,             // 7e      call   00
    0x5f,                                     // 83      pop    %rdi
    0x48, 0x8b, 0x47, 0x08,                   // 84      mov    8(%rdi), %rax
    0x31, 0xd2,                               // 88      xor    %edx, %edx
    0xb9, 0xe8, 0x03, 0x00, 0x00,             // 8a      mov    $1000, %ecx
    0x48, 0xf7, 0xf1,                         // 8f      div    %rcx
    0x48, 0x89, 0x47, 0x08,                   // 92      mov    %rax, 8(%rdi)
    0x31, 0xc0,                               // 96      xor    %eax, %eax
    0xc3,                                     // 98      ret
    // time(rdi: result or null). Like the kernel's version, it uses CLOCK_REALTIME_COARSE.
    0x57,                                     // 99      push   %rdi
    0x48, 0x83, 0xec, 0x10,                   // 9a      sub    $16, %rsp
    0x48, 0x89, 0xe6,                         // 9e      mov    %rsp, %rsi
    0xbf, 0x05, 0x00, 0x00, 0x00,             // a1      mov    $5, %edi
    0xe8, 0x55, 0xff, 0xff, 0xff,             // a6      call   00
    0x58,                                     // ab      pop    %rax
    0x5a,                                     // ac      pop    %rdx
    0x5f,                                     // ad      pop    %rdi
    0x48, 0x85, 0xff,                         // ae      test   %rdi, %rdi
    0x74, 0x03,                               // b1      je     b6
    0x48, 0x89, 0x07,                         // b3      mov    %rax, (%rdi)
    0xc3,                                     // b6      ret
    // The tracer jumps here to make a system call. Functions that it calls return to the trap.
    0x0f, 0x05,                               // b7      syscall
    0xcc,                                     // b9      int3
    0xcc, 0xcc, 0xcc, 0xcc, 0xcc, 0xcc,       // ba      padding
];
const CODE_BYTES: usize = 0xc0;
/// Two clocks of three 64-bit numbers each.
const CLOCKS_BYTES: usize = 48;
/// The vDSO symbols and the offsets of their replacements. Only the first is required.
const FUNCTIONS: [(&str, usize); 3] =
    [("__vdso_clock_gettime", 0), ("__vdso_gettimeofday", 0x67), ("__vdso_time", 0x99)];
const SYSCALL: usize = 0xb7;
const TRAP: usize = 0xb9;
/// The length of a `jmp rel32`.
const JUMP_BYTES: usize = 5;

/// A parsed vDSO image and its patches. Offsets are relative to the start of the image.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Image {
    /// The current clock settings, or `None` if the image is not patched.
    pub(crate) clocks: Option<Clocks>,
    /// The offset of the replacement code.
    pub(crate) code: usize,
    /// The jumps that overwrite the start of each original function.
    pub(crate) jumps: Vec<(usize, [u8; JUMP_BYTES])>,
}

/// Why the vDSO of a process cannot be patched.
#[derive(Debug, thiserror::Error)]
pub(crate) enum VdsoError {
    #[error("cannot read its vDSO: {0}")]
    Read(io::Error),
    #[error("its vDSO cannot be parsed: {0}")]
    Parse(object::Error),
    #[error("clock faults need an x86-64 process, but this one is {0:?}")]
    Architecture(Architecture),
    #[error("its vDSO has no room for the replacement clock functions")]
    NoRoom,
    #[error("its vDSO has no {0}")]
    NoFunction(&'static str),
}

impl Image {
    /// Finds the clock functions in an image. The replacement code goes into the padding of its
    /// last page.
    pub(crate) fn read(image: &[u8]) -> Result<Self, VdsoError> {
        let elf = ElfFile64::<object::Endianness>::parse(image);
        let elf = elf.map_err(VdsoError::Parse)?;
        if elf.architecture() != Architecture::X86_64 {
            return Err(VdsoError::Architecture(elf.architecture()));
        }
        let used = elf.segments().map(|it| it.address() + it.size()).max().unwrap_or(0);
        let code = image.len().saturating_sub(CODE_BYTES + CLOCKS_BYTES);
        if (code as u64) < used {
            return Err(VdsoError::NoRoom);
        }
        let offset = |name: &str| {
            let symbol = elf.dynamic_symbols().find(|it| it.name() == Ok(name))?;
            usize::try_from(symbol.address()).ok().filter(|at| at + JUMP_BYTES <= code)
        };
        let found = FUNCTIONS.iter().filter_map(|(name, ours)| Some((offset(name)?, code + ours)));
        let jumps: Vec<_> = found.map(|(at, to)| (at, jump(at, to))).collect();
        if offset(FUNCTIONS[0].0).is_none() {
            return Err(VdsoError::NoFunction(FUNCTIONS[0].0));
        }
        let is_ours = image[code..].starts_with(&CODE);
        let clocks = is_ours.then(|| read(&image[code + CODE_BYTES..]));
        Ok(Self { clocks, code, jumps })
    }

    /// The patches for these clock settings, as offset and bytes.
    pub(crate) fn patches(&self, clocks: Clocks) -> Vec<(usize, Vec<u8>)> {
        let mut pieces = vec![(self.code, [CODE.to_vec(), bytes(clocks)].concat())];
        pieces.extend(self.jumps.iter().map(|(at, jump)| (*at, jump.to_vec())));
        pieces
    }

    /// Whether a thread that is stopped at this offset would resume in the middle of patched code.
    pub(crate) fn is_inside_patch(&self, offset: usize) -> bool {
        let is_within = |(at, _): &(usize, _)| (at + 1..at + JUMP_BYTES).contains(&offset);
        (self.code..self.code + TRAP).contains(&offset) || self.jumps.iter().any(is_within)
    }

    /// The offset of `__vdso_clock_gettime`.
    pub(crate) fn clock_gettime(&self) -> usize {
        self.jumps[0].0
    }

    /// The offset of the breakpoint that returns control to the tracer.
    pub(crate) fn trap(&self) -> usize {
        self.code + TRAP
    }

    /// The offset of a `syscall` instruction that is followed by the trap.
    pub(crate) fn syscall(&self) -> usize {
        self.code + SYSCALL
    }

    /// Reads the vDSO of a process or thread. Returns its address and the parsed image.
    pub(crate) fn load(pid: i32) -> Result<(u64, Self), VdsoError> {
        let (base, bytes) = mapped(pid).map_err(VdsoError::Read)?;
        Ok((base, Self::read(&bytes)?))
    }
}

/// The address and the contents of the vDSO mapping.
pub fn mapped(pid: i32) -> io::Result<(u64, Vec<u8>)> {
    let maps = fs::read_to_string(format!("/proc/{pid}/maps"))?;
    let line = maps.lines().find(|line| line.ends_with("[vdso]"));
    let range = line.and_then(|line| line.split(' ').next()?.split_once('-'));
    let address = |text| u64::from_str_radix(text, 16).map_err(io::Error::other);
    let (from, to) = range.ok_or_else(|| io::Error::other("none is mapped"))?;
    let (from, to) = (address(from)?, address(to)?);
    let mut bytes = vec![0; usize::try_from(to - from).map_err(io::Error::other)?];
    File::open(format!("/proc/{pid}/mem"))?.read_exact_at(&mut bytes, from)?;
    Ok((from, bytes))
}

/// The instruction that jumps forward between two offsets.
pub fn jump(from: usize, to: usize) -> [u8; JUMP_BYTES] {
    let distance = (to - from - JUMP_BYTES) as u32;
    let [a, b, c, d] = distance.to_le_bytes();
    [0xe9, a, b, c, d]
}

fn bytes(clocks: Clocks) -> Vec<u8> {
    let numbers = [clocks.wall, clocks.monotonic].map(|it| [it.ahead_ns, it.faster, it.since_ns]);
    numbers.as_flattened().iter().flat_map(|number| number.to_le_bytes()).collect()
}

fn read(bytes: &[u8]) -> Clocks {
    let mut numbers = bytes.as_chunks().0.iter().map(|number| i64::from_le_bytes(*number));
    let mut next = || numbers.next().unwrap_or_default();
    let mut skew = || Skew { ahead_ns: next(), faster: next(), since_ns: next() };
    Clocks { wall: skew(), monotonic: skew() }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// This process's vDSO, which is the same for all processes on this machine.
    fn image() -> Vec<u8> {
        mapped(nix::unistd::getpid().as_raw()).unwrap().1
    }

    #[test]
    fn clock_settings_round_trip_through_a_patched_image() {
        let mut bytes = image();
        let before = Image::read(&bytes).unwrap();
        assert_eq!((before.clocks, before.jumps.len()), (None, FUNCTIONS.len()));
        let skew = |ahead_ns| Skew { ahead_ns, faster: -7, since_ns: 1 << 60 };
        let clocks = Clocks { wall: skew(-5), monotonic: skew(9) };
        for (at, piece) in before.patches(clocks) {
            bytes[at..at + piece.len()].copy_from_slice(&piece);
        }
        assert_eq!(Image::read(&bytes).unwrap(), Image { clocks: Some(clocks), ..before });
    }

    #[test]
    fn a_jump_ends_where_our_function_begins() {
        assert_eq!(jump(0x100, 0x1f18), [0xe9, 0x13, 0x1e, 0, 0]);
    }

    #[test]
    fn only_offsets_inside_patched_code_block_patching() {
        let image = Image { clocks: None, code: 4_000, jumps: vec![(100, jump(100, 4_000))] };
        let offsets = [(99, false), (100, false), (101, true), (104, true), (105, false)];
        let ours = [(3_999, false), (4_000, true), (4_000 + TRAP - 1, true), (4_000 + TRAP, false)];
        for (offset, is_in_the_way) in offsets.into_iter().chain(ours) {
            assert_eq!(image.is_inside_patch(offset), is_in_the_way, "{offset}");
        }
    }

    #[test]
    fn an_image_without_clocks_or_without_room_is_refused_with_the_reason() {
        let mut bytes = image();
        assert!(Image::read(&[7; 64]).unwrap_err().to_string().contains("cannot be parsed"));
        // Make the first loadable segment fill the whole image.
        let length = (bytes.len() as u64).to_le_bytes();
        bytes[0x68..0x70].copy_from_slice(&length);
        assert_eq!(
            Image::read(&bytes).unwrap_err().to_string(),
            "its vDSO has no room for the replacement clock functions"
        );
    }
}
