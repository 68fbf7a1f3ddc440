//! Builds the seccomp filter, which decides whether a system call is intercepted, refused or
//! allowed.

use libc::{
    BPF_ABS, BPF_JEQ, BPF_JGE, BPF_JMP, BPF_JSET, BPF_K, BPF_LD, BPF_RET, BPF_W, SECCOMP_RET_ALLOW,
    SECCOMP_RET_ERRNO, SECCOMP_RET_USER_NOTIF, sock_filter,
};

/// Offsets in `struct seccomp_data` of the call number, the instruction set and the lower halves of
/// the arguments. Both supported architectures are little-endian.
const NUMBER: u32 = 0;
const INSTRUCTION_SET: u32 = 4;
const ARGUMENTS: u32 = 16;
/// This bit marks x32 calls. All native x86-64 calls have smaller numbers.
const X32: u32 = 0x4000_0000;
const ENOSYS: u32 = SECCOMP_RET_ERRNO | libc::ENOSYS as u32;
const EOPNOTSUPP: u32 = SECCOMP_RET_ERRNO | libc::EOPNOTSUPP as u32;

/// Selects the system calls that are intercepted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Calls {
    /// Intercept `connect`.
    pub dials: bool,
    /// Intercept syncs, and the other calls that affect which data of a file is durable.
    pub syncs: bool,
}

/// A system call that affects which data of a file is durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FileSyscall {
    /// `fsync` or `fdatasync`.
    Fsync,
    Msync,
    Syncfs,
    Sync,
    SyncFileRange,
    Pwritev2,
    IoSetup,
    Truncate,
    Ftruncate,
    Fallocate,
    Creat,
    Open,
    Openat,
    Openat2,
    OpenByHandleAt,
    Rename,
    /// `renameat` or `renameat2`.
    Renameat,
    Unlink,
    Unlinkat,
    /// `write`, `writev`, `pwrite64` or `pwritev`.
    Write,
    IoSubmit,
}

impl FileSyscall {
    /// If the call matters only with certain flags: the index of the argument, and those flags.
    fn flags(self) -> Option<(u32, i32)> {
        let open = libc::O_SYNC | libc::O_TRUNC | libc::O_CREAT;
        match self {
            Self::Msync => Some((2, libc::MS_SYNC)),
            Self::Pwritev2 => Some((5, libc::RWF_SYNC | libc::RWF_DSYNC)),
            Self::Open => Some((1, open)),
            Self::Openat | Self::OpenByHandleAt => Some((2, open)),
            _ => None,
        }
    }
}

/// A CPU architecture and its numbers for the relevant system calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Architecture {
    /// The `AUDIT_ARCH_…` value from linux/audit.h.
    instruction_set: u32,
    has_x32: bool,
    pub(crate) connect: u32,
    io_uring_setup: u32,
    file_calls: &'static [(u32, FileSyscall)],
    /// These are only intercepted for a program that writes synchronously, because most of them go to sockets.
    writes: [(u32, FileSyscall); 6],
    /// Calls that can open a connection with `MSG_FASTOPEN`, each with the index of its flags
    /// argument.
    sends: [(u32, u32); 3],
}

pub(crate) const X86_64: Architecture = Architecture {
    instruction_set: 0xc000_003e,
    has_x32: true,
    connect: 42,
    io_uring_setup: 425,
    file_calls: &[
        (74, FileSyscall::Fsync),
        (75, FileSyscall::Fsync),
        (26, FileSyscall::Msync),
        (306, FileSyscall::Syncfs),
        (162, FileSyscall::Sync),
        (277, FileSyscall::SyncFileRange),
        (328, FileSyscall::Pwritev2),
        (206, FileSyscall::IoSetup),
        (76, FileSyscall::Truncate),
        (77, FileSyscall::Ftruncate),
        (285, FileSyscall::Fallocate),
        (257, FileSyscall::Openat),
        (437, FileSyscall::Openat2),
        (304, FileSyscall::OpenByHandleAt),
        (85, FileSyscall::Creat),
        (2, FileSyscall::Open),
        (82, FileSyscall::Rename),
        (264, FileSyscall::Renameat),
        (316, FileSyscall::Renameat),
        (87, FileSyscall::Unlink),
        (263, FileSyscall::Unlinkat),
    ],
    writes: writes([1, 20, 18, 296], 328, 209),
    sends: [(44, 3), (46, 2), (307, 3)],
};

pub(crate) const AARCH64: Architecture = Architecture {
    instruction_set: 0xc000_00b7,
    has_x32: false,
    connect: 203,
    io_uring_setup: 425,
    file_calls: &[
        (82, FileSyscall::Fsync),
        (83, FileSyscall::Fsync),
        (227, FileSyscall::Msync),
        (267, FileSyscall::Syncfs),
        (81, FileSyscall::Sync),
        (84, FileSyscall::SyncFileRange),
        (287, FileSyscall::Pwritev2),
        (0, FileSyscall::IoSetup),
        (45, FileSyscall::Truncate),
        (46, FileSyscall::Ftruncate),
        (47, FileSyscall::Fallocate),
        (56, FileSyscall::Openat),
        (437, FileSyscall::Openat2),
        (265, FileSyscall::OpenByHandleAt),
        (38, FileSyscall::Renameat),
        (276, FileSyscall::Renameat),
        (35, FileSyscall::Unlinkat),
    ],
    writes: writes([64, 66, 68, 70], 287, 2),
    sends: [(206, 3), (211, 2), (269, 3)],
};

const fn writes(plain: [u32; 4], pwritev2: u32, io_submit: u32) -> [(u32, FileSyscall); 6] {
    use FileSyscall::{IoSubmit, Pwritev2, Write};
    let [write, writev, pwrite, pwritev] = plain;
    [
        (write, Write),
        (writev, Write),
        (pwrite, Write),
        (pwritev, Write),
        (pwritev2, Pwritev2),
        (io_submit, IoSubmit),
    ]
}

impl Architecture {
    /// The architecture of this build, or `None` if it is not supported.
    pub(crate) fn current() -> Option<Architecture> {
        match std::env::consts::ARCH {
            "x86_64" => Some(X86_64),
            "aarch64" => Some(AARCH64),
            _ => None,
        }
    }

    pub(crate) fn file_syscall(&self, number: u32) -> Option<FileSyscall> {
        let mut all = self.file_calls.iter().chain(&self.writes);
        all.find(|(known, _)| *known == number).map(|(_, syscall)| *syscall)
    }

    /// Returns the filter as a BPF program.
    pub(crate) fn filter(&self, calls: Calls, has_writes: bool) -> Vec<sock_filter> {
        // Other instruction sets number their calls differently, so those calls would bypass the
        // filter.
        let mut program = vec![load(INSTRUCTION_SET)];
        program.extend(unless_equal(self.instruction_set, ENOSYS));
        program.push(load(NUMBER));
        if self.has_x32 {
            program.push(jump(BPF_JGE, X32, 0, 1));
            program.push(answer(ENOSYS));
        }
        program.extend(if_equal(self.io_uring_setup, ENOSYS));
        for (call, _) in self.writes.iter().filter(|_| has_writes) {
            program.extend(if_equal(*call, SECCOMP_RET_USER_NOTIF));
        }
        for (call, syscall) in self.file_calls.iter().filter(|_| calls.syncs) {
            match syscall.flags() {
                Some(flags) => program.extend(if_flagged(*call, flags, SECCOMP_RET_USER_NOTIF)),
                None => program.extend(if_equal(*call, SECCOMP_RET_USER_NOTIF)),
            }
        }
        if !calls.dials {
            program.push(answer(SECCOMP_RET_ALLOW));
            return program;
        }
        program.extend(if_equal(self.connect, SECCOMP_RET_USER_NOTIF));
        for (call, flags) in self.sends {
            program.extend(if_flagged(call, (flags, libc::MSG_FASTOPEN), EOPNOTSUPP));
        }
        program.push(answer(SECCOMP_RET_ALLOW));
        program
    }
}

fn load(offset: u32) -> sock_filter {
    instruction(BPF_LD | BPF_W | BPF_ABS, offset, 0, 0)
}

fn answer(action: u32) -> sock_filter {
    instruction(BPF_RET | BPF_K, action, 0, 0)
}

fn jump(test: u32, value: u32, skip_if: u8, skip_else: u8) -> sock_filter {
    instruction(BPF_JMP | test | BPF_K, value, skip_if, skip_else)
}

fn if_equal(value: u32, action: u32) -> [sock_filter; 2] {
    [jump(BPF_JEQ, value, 0, 1), answer(action)]
}

/// Returns `action` for the system call `call` if the argument has one of the flags, and allows the call otherwise.
fn if_flagged(call: u32, (argument, flags): (u32, i32), action: u32) -> [sock_filter; 5] {
    [
        jump(BPF_JEQ, call, 0, 4),
        load(ARGUMENTS + 8 * argument),
        jump(BPF_JSET, flags.cast_unsigned(), 0, 1),
        answer(action),
        answer(SECCOMP_RET_ALLOW),
    ]
}

fn unless_equal(value: u32, action: u32) -> [sock_filter; 2] {
    [jump(BPF_JEQ, value, 1, 0), answer(action)]
}

fn instruction(code: u32, k: u32, jt: u8, jf: u8) -> sock_filter {
    sock_filter { code: u16::try_from(code).expect("codes are 16 bits wide"), jt, jf, k }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOTIFY: u32 = SECCOMP_RET_USER_NOTIF;
    const ALLOW: u32 = SECCOMP_RET_ALLOW;

    /// Interprets the filter as the kernel would. Only the five instructions that the filter uses
    /// are supported.
    fn verdict(program: &[sock_filter], data: &[u32; 16]) -> u32 {
        let (mut at, mut accumulator) = (0, 0);
        loop {
            let sock_filter { code, jt, jf, k } = program[at];
            let code = u32::from(code);
            let is_true = match code {
                _ if code == BPF_LD | BPF_W | BPF_ABS => {
                    accumulator = data[k as usize / 4];
                    at += 1;
                    continue;
                }
                _ if code == BPF_RET | BPF_K => return k,
                _ if code == BPF_JMP | BPF_JEQ | BPF_K => accumulator == k,
                _ if code == BPF_JMP | BPF_JGE | BPF_K => accumulator >= k,
                _ if code == BPF_JMP | BPF_JSET | BPF_K => accumulator & k != 0,
                other => panic!("instruction {other:#x} at {at}"),
            };
            at += 1 + usize::from(if is_true { jt } else { jf });
        }
    }

    const DIALS: Calls = Calls { dials: true, syncs: false };

    fn call(machine: Architecture, number: u32, arguments: [u32; 6]) -> u32 {
        let mut data = [0; 16];
        (data[0], data[1]) = (number, machine.instruction_set);
        for (index, argument) in arguments.into_iter().enumerate() {
            data[4 + 2 * index] = argument;
        }
        verdict(&machine.filter(DIALS, false), &data)
    }

    #[test]
    fn only_calls_that_open_connections_are_filtered() {
        for machine in [X86_64, AARCH64] {
            for number in 0..1024 {
                let expected = match number {
                    _ if number == machine.connect => NOTIFY,
                    425 => ENOSYS,
                    _ => ALLOW,
                };
                assert_eq!(call(machine, number, [0; 6]), expected, "call {number}");
            }
        }
    }

    #[test]
    fn file_calls_are_intercepted_and_connect_only_on_request() {
        let cases = [(X86_64, false), (X86_64, true), (AARCH64, false)];
        for ((machine, dials), has_writes) in
            cases.into_iter().flat_map(|it| [(it, false), (it, true)])
        {
            let program = machine.filter(Calls { dials, syncs: true }, has_writes);
            for (number, arguments) in (0..1024).flat_map(|it| [(it, 0), (it, 0x1fff_ffff)]) {
                let syscall = machine.file_calls.iter().find(|it| it.0 == number);
                let is_stopped = syscall.is_some_and(|it| it.1.flags().is_none() || arguments != 0)
                    || has_writes && machine.writes.iter().any(|it| it.0 == number)
                    || dials && number == machine.connect;
                let expected = if is_stopped { NOTIFY } else { ALLOW };
                let mut data = [arguments; 16];
                (data[0], data[1]) = (number, machine.instruction_set);
                assert!(number == 425 || verdict(&program, &data) == expected, "call {number}");
            }
        }
    }

    #[test]
    fn calls_of_another_instruction_set_fail_with_enosys() {
        let (i386, arm) = (0x4000_0003, 0x4000_0028);
        for (machine, other) in
            [(X86_64, i386), (X86_64, AARCH64.instruction_set), (AARCH64, arm), (AARCH64, i386)]
        {
            for number in 0..1024 {
                let mut data = [0; 16];
                (data[0], data[1]) = (number, other);
                assert_eq!(verdict(&machine.filter(DIALS, false), &data), ENOSYS);
            }
        }
        for number in 0..1024 {
            assert_eq!(call(X86_64, X32 | number, [0; 6]), ENOSYS, "x32 call {number}");
        }
        assert_eq!(call(AARCH64, X32, [0; 6]), ALLOW, "AArch64 has no x32 calls");
    }

    #[test]
    fn a_send_is_refused_only_with_msg_fastopen() {
        let fast_open = libc::MSG_FASTOPEN as u32;
        for machine in [X86_64, AARCH64] {
            for (number, flags) in machine.sends {
                for index in 0..6 {
                    for (value, is_refused) in [
                        (fast_open, true),
                        (fast_open | libc::MSG_NOSIGNAL as u32, true),
                        (!fast_open, false),
                        (0, false),
                    ] {
                        let mut arguments = [0; 6];
                        arguments[index] = value;
                        let is_flags = index == flags as usize;
                        let expected = if is_flags && is_refused { EOPNOTSUPP } else { ALLOW };
                        assert_eq!(call(machine, number, arguments), expected, "{number} {index}");
                    }
                }
            }
        }
    }

    #[test]
    fn system_call_numbers_match_libc() {
        let here = Architecture::current().expect("the tests run on a supported architecture");
        let number = |number: libc::c_long| u32::try_from(number).unwrap();
        assert_eq!(here.connect, number(libc::SYS_connect));
        assert_eq!(here.io_uring_setup, number(libc::SYS_io_uring_setup));
        let sends = [libc::SYS_sendto, libc::SYS_sendmsg, libc::SYS_sendmmsg].map(number);
        assert_eq!(here.sends.map(|(number, _)| number), sends);
        #[cfg(target_arch = "x86_64")]
        let (sync_file_range, renameat) = (libc::SYS_sync_file_range, libc::SYS_renameat);
        // The libc crate lacks these two. The numbers are from asm-generic/unistd.h.
        #[cfg(not(target_arch = "x86_64"))]
        let (sync_file_range, renameat) = (84, 38);
        let file_calls = [
            (libc::SYS_fsync, FileSyscall::Fsync),
            (libc::SYS_fdatasync, FileSyscall::Fsync),
            (libc::SYS_msync, FileSyscall::Msync),
            (libc::SYS_syncfs, FileSyscall::Syncfs),
            (libc::SYS_sync, FileSyscall::Sync),
            (sync_file_range, FileSyscall::SyncFileRange),
            (libc::SYS_pwritev2, FileSyscall::Pwritev2),
            (libc::SYS_io_setup, FileSyscall::IoSetup),
            (libc::SYS_truncate, FileSyscall::Truncate),
            (libc::SYS_ftruncate, FileSyscall::Ftruncate),
            (libc::SYS_fallocate, FileSyscall::Fallocate),
            (libc::SYS_openat, FileSyscall::Openat),
            (libc::SYS_openat2, FileSyscall::Openat2),
            (libc::SYS_open_by_handle_at, FileSyscall::OpenByHandleAt),
            #[cfg(target_arch = "x86_64")]
            (libc::SYS_creat, FileSyscall::Creat),
            #[cfg(target_arch = "x86_64")]
            (libc::SYS_open, FileSyscall::Open),
            #[cfg(target_arch = "x86_64")]
            (libc::SYS_rename, FileSyscall::Rename),
            (renameat, FileSyscall::Renameat),
            (libc::SYS_renameat2, FileSyscall::Renameat),
            #[cfg(target_arch = "x86_64")]
            (libc::SYS_unlink, FileSyscall::Unlink),
            (libc::SYS_unlinkat, FileSyscall::Unlinkat),
        ];
        assert_eq!(here.file_calls, file_calls.map(|(call, syscall)| (number(call), syscall)));
        let plain = [libc::SYS_write, libc::SYS_writev, libc::SYS_pwrite64, libc::SYS_pwritev];
        let (pwritev2, io_submit) = (number(libc::SYS_pwritev2), number(libc::SYS_io_submit));
        assert_eq!(here.writes, writes(plain.map(number), pwritev2, io_submit));
        assert_eq!((BPF_LD | BPF_W | BPF_ABS, BPF_RET | BPF_K), (0x20, 0x06));
    }
}
