//! Gives each process a vDSO that reads the virtual clock from shared memory, so that reading it needs no stop.
//!
//! One file holds a copy of the kernel's vDSO, a page with the functions of `vdso.s`, and a page with the clock. After
//! each `exec`, a loader maps that file, and the auxiliary vector points to it.

use std::fs::{File, Permissions};
use std::io;
use std::os::unix::fs::{FileExt, PermissionsExt};
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

use object::read::elf::ElfFile64;
use object::{Object, ObjectSymbol};
use whitewater_processes::internal::{jump, mapped_vdso};

use super::kernel::{self, VDSO_CODE};
use super::thread::{Process, Thread};
use crate::Error;

const PATH: &str = "/dev/shm/vdso";
const ADDRESS: u64 = 0x7e80_0000_0000;
const PAGE: usize = 4096;
/// In the order of `vdso.s`. The loader comes after them.
const FUNCTIONS: [&str; 6] =
    ["clock_gettime", "gettimeofday", "time", "getcpu", "clock_getres", "getrandom"];
const FUNCTION_BYTES: usize = 128;
/// A thread that only reads the clock yields after this long.
const SLICE_NS: i64 = 200_000;

pub(super) struct Vdso {
    /// The words that `vdso.s` names.
    clock: &'static [AtomicI64; 6],
    length: usize,
    /// The offset of code in the kernel's vDSO, which the loader may overwrite.
    unused_code: usize,
    /// The thread that reads this time stops at once, so a debugger shows the code that took a timestamp.
    stop_at: i64,
}

impl Vdso {
    pub(super) fn create(stop_at: i64) -> io::Result<Self> {
        let (_, original) = mapped_vdso(nix::unistd::getpid().as_raw())?;
        let elf = ElfFile64::<object::Endianness>::parse(&*original)
            .map_err(|it| io::Error::other(it.to_string()))?;
        let mut image = [&original[..], &VDSO_CODE].concat();
        image.resize(original.len() + 2 * PAGE, 0);
        let mut unused_code = original.len();
        for symbol in elf.dynamic_symbols() {
            let name = symbol.name().ok().and_then(|name| name.strip_prefix("__vdso_"));
            if let Some(index) = FUNCTIONS.iter().position(|it| Some(*it) == name) {
                let at = symbol.address() as usize;
                let jump = jump(at, original.len() + index * FUNCTION_BYTES);
                image[at..at + jump.len()].copy_from_slice(&jump);
                unused_code = unused_code.min(at);
            }
        }
        let file = File::create_new(PATH)?;
        file.write_all_at(&image, 0)?;
        // A server may switch to another user.
        file.set_permissions(Permissions::from_mode(0o666))?;
        Ok(Self {
            clock: kernel::share(&file, image.len() - PAGE)?,
            length: image.len(),
            stop_at,
            unused_code,
        })
    }

    /// Sets the clocks for the process that runs next.
    pub(super) fn publish(&self, now: i64, process: &Process) {
        let offset = |clock| process.read_clock(clock, now) - now;
        let words = [
            now,
            self.stop_at.min(now + SLICE_NS),
            offset(libc::CLOCK_MONOTONIC),
            offset(libc::CLOCK_REALTIME),
            now,
            process.wall_offset,
        ];
        self.clock.iter().zip(words).for_each(|(shared, word)| shared.store(word, Relaxed));
    }

    /// The address of the `syscall` in our `clock_getres`.
    pub(super) fn syscall_instruction(&self) -> u64 {
        ADDRESS + (self.length - 2 * PAGE + 4 * FUNCTION_BYTES + 5) as u64
    }

    /// The published time, plus what reading the clock has cost since.
    pub(super) fn now(&self) -> i64 {
        self.clock[0].load(Relaxed)
    }

    /// Returns from our `clock_gettime` if the thread is stopped in it, because a debugger cannot unwind that frame.
    pub(super) fn leave(&self, thread: &mut Thread) -> nix::Result<()> {
        if (ADDRESS..ADDRESS + self.length as u64).contains(&thread.registers.rip) {
            let [caller] = thread.words(thread.registers.rsp)?;
            thread.registers.rip = caller as u64;
            thread.registers.rsp += 8;
        }
        Ok(())
    }

    /// Prepares a thread that has just executed a program, and seeds the random bytes on its stack.
    pub(super) fn install(&self, thread: &mut Thread) -> Result<(), Error> {
        // The arguments and the environment each end with a null pointer.
        let (mut at, mut nulls) = (thread.registers.rsp + 8, 0);
        while nulls < 2 {
            nulls += u32::from(thread.words(at)? == [0]);
            at += 8;
        }
        let mut loader = self.unused_code as u64;
        loop {
            match thread.words(at)?.map(i64::cast_unsigned) {
                [libc::AT_NULL, _] => break,
                [libc::AT_RANDOM, address] => drop(thread.write_random(address, 16)?),
                [libc::AT_SYSINFO_EHDR, address] => {
                    loader += address;
                    thread.write(at + 8, &ADDRESS.to_ne_bytes())?;
                }
                _ => {}
            }
            at += 16;
        }
        let code = [&VDSO_CODE[FUNCTIONS.len() * FUNCTION_BYTES..], PATH.as_bytes(), &[0]].concat();
        File::options()
            .write(true)
            .open(format!("/proc/{}/mem", thread.id))?
            .write_all_at(&code, loader)?;
        let it = &mut thread.registers;
        (it.r12, it.r13, it.r14, it.r15) =
            (it.rip, loader + FUNCTION_BYTES as u64, ADDRESS, self.length as u64);
        it.rip = loader;
        Ok(thread.store_registers()?)
    }
}
