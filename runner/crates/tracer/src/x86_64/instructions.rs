//! Emulates the instructions that would reveal real time or the host's CPU. They are set up to raise SIGSEGV.

use std::arch::x86_64::__cpuid_count;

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
        _ => return Ok(false),
    }
    thread.store_registers().map(|()| true)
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
