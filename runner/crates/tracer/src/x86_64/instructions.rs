//! Emulates the instructions that would reveal real time, the host's CPU or its random numbers. They are set up to raise SIGSEGV.

use std::arch::x86_64::__cpuid_count;

use super::hardware_random::TRAP;
use super::thread::Thread;

/// Emulates the instruction at which the thread is stopped. Returns false if it is not one of these.
pub(super) fn emulate(thread: &mut Thread, now: i64) -> nix::Result<bool> {
    let code = thread.read(thread.registers.rip, 3).unwrap_or_default();
    let it = &mut thread.registers;
    let (low, high) = (u64::from(now as u32), now as u64 >> 32);
    match code[..] {
        // rdtsc
        [0x0f, 0x31, _] => (it.rax, it.rdx, it.rip) = (low, high, it.rip + 2),
        // rdtscp
        [0x0f, 0x01, 0xf9] => (it.rax, it.rdx, it.rcx, it.rip) = (low, high, 0, it.rip + 3),
        [0x0f, 0xa2, _] => {
            [it.rax, it.rbx, it.rcx, it.rdx] = cpuid(it.rax as u32, it.rcx as u32).map(u64::from);
            it.rip += 2;
        }
        _ if draw_random(thread).is_some() => {}
        _ => return Ok(false),
    }
    thread.store_registers().map(|()| true)
}

/// Emulates `rdrand` or `rdseed`, if the thread is stopped at one that has been made to trap.
fn draw_random(thread: &mut Thread) -> Option<()> {
    const WORD_SIZE: u8 = 0x66;
    const STATUS_FLAGS: u64 = 0x8d5;
    const CARRY: u64 = 1;
    let code = thread.read(thread.registers.rip, 5).ok()?;
    let (prefixes, rest) =
        code.split_at(code.iter().position(|it| !matches!(*it, WORD_SIZE | 0x40..0x50))?);
    let operand = *rest.strip_prefix(&TRAP)?.first().filter(|it| **it >= 0xf0)?;
    let rex = prefixes.last().copied().filter(|it| *it != WORD_SIZE).unwrap_or(0);
    let (value, it) = (thread.random.next(), &mut *thread.registers);
    #[rustfmt::skip]
    let all = [
        &mut it.rax, &mut it.rcx, &mut it.rdx, &mut it.rbx, &mut it.rsp, &mut it.rbp, &mut it.rsi, &mut it.rdi,
        &mut it.r8, &mut it.r9, &mut it.r10, &mut it.r11, &mut it.r12, &mut it.r13, &mut it.r14, &mut it.r15,
    ];
    let register = all.into_iter().nth(usize::from((rex & 1) << 3 | operand & 7))?;
    *register = match (rex & 8 != 0, prefixes.contains(&WORD_SIZE)) {
        (true, _) => value,
        (false, false) => value >> 32,
        (false, true) => *register & !0xffff | value >> 48,
    };
    it.eflags = it.eflags & !STATUS_FLAGS | CARRY;
    it.rip += (prefixes.len() + TRAP.len() + 1) as u64;
    Some(())
}

/// Hides the core's number, and the features whose results vary: `rdrand`, `rdseed`, `rdpid` and transactions.
fn cpuid(leaf: u32, subleaf: u32) -> [u32; 4] {
    let it = __cpuid_count(leaf, subleaf);
    match (leaf, subleaf) {
        (1, _) => [it.eax, it.ebx & 0x00ff_ffff, it.ecx & !(1 << 30), it.edx],
        (7, 0) => [it.eax, it.ebx & !(1 << 18 | 1 << 11 | 1 << 4), it.ecx & !(1 << 22), it.edx],
        (0xb | 0x1f, _) => [it.eax, it.ebx, it.ecx, 0],
        _ => [it.eax, it.ebx, it.ecx, it.edx],
    }
}
