//! File calls that would show real time, or that write outside the execution's folders. Most take no virtual time.

use std::fs;
use std::mem::offset_of;
use std::path::{Path, PathBuf};

use libc::*;

use crate::Error;
use crate::x86_64::delays::SECOND;
use crate::x86_64::filter;
use crate::x86_64::state::{Handled, Step, Tracer};
use crate::x86_64::thread::Thread;

const WRITTEN_FILES_MAX: usize = 64;

impl Tracer<'_> {
    /// Adds the filter for these calls to a child of the root. The root makes many of them, and needs none of this.
    pub(super) fn filter_file_calls(&mut self, thread: &Thread) -> Handled {
        if thread.process.is_root() || thread.process.has_file_filter.replace(true) {
            return Ok(Step::Execute);
        }
        let program = filter::program_for_files();
        let bytes: Vec<u8> = program
            .iter()
            .flat_map(|it| {
                [&it.code.to_ne_bytes()[..], &[it.jt, it.jf], &it.k.to_ne_bytes()].concat()
            })
            .collect();
        let at = thread.scratch() - bytes.len() as u64;
        thread.write(at, &bytes)?;
        thread.write_words(thread.scratch(), [program.len() as i64, at as i64])?;
        let arguments =
            [SECCOMP_SET_MODE_FILTER.into(), SECCOMP_FILTER_FLAG_SPEC_ALLOW, thread.scratch()];
        match self.execute_before(thread, SYS_seccomp, &arguments)? {
            0 => Ok(Step::Execute),
            error => Err(Error::Setup(
                "add a seccomp filter",
                std::io::Error::from_raw_os_error(-error as i32),
            )),
        }
    }

    /// Other threads run before such a call returns. They could otherwise never see a file that is missing or empty for
    /// a moment.
    pub(super) fn change_file(&mut self, thread: &mut Thread) -> Handled {
        if thread.call.is_repeated {
            return Ok(Step::Return(thread.registers.rax as i64));
        } else if !changes_data(thread) {
            let private = changed_path(thread).filter(|it| self.private_folders.contains(it));
            return private.map_or(Ok(Step::Execute), |it| self.change_private(thread, &it));
        }
        thread.registers.rax = self.execute(thread)? as u64;
        Ok(Step::Delay(self.now + self.delays.file_change()))
    }

    /// Without root, an overlay refuses two changes that the real folder would accept. No error would be fair to the program.
    fn change_private(&mut self, thread: &Thread, path: &Path) -> Handled {
        let [_, second, third, fourth, ..] = thread.arguments();
        let result = self.execute(thread)?;
        let change = match -result as i32 {
            EOVERFLOW => "changed a file or folder that has another owner or group",
            EXDEV => {
                let new = match thread.number() {
                    SYS_rename => resolve(thread, AT_FDCWD as u64, second),
                    _ => resolve(thread, third, fourth),
                };
                if !self.private_folders.are_in_the_same(path, &new) {
                    return Ok(Step::Return(result));
                }
                "renamed a folder that existed before the run"
            }
            _ => return Ok(Step::Return(result)),
        };
        let what = format!("{change} ({}, in a private folder)", path.display());
        Err(self.uncontrolled(&thread.process, what))
    }

    pub(super) fn map_code(&mut self, thread: &Thread) -> Handled {
        if thread.arguments()[3] as i32 & (MAP_ANONYMOUS | MAP_SHARED) != 0 {
            return Ok(Step::Execute);
        }
        let result = self.execute(thread)?;
        self.random_instructions.trap(thread.id)?;
        Ok(Step::Return(result))
    }

    /// Only a file's modification time can be set, so it also stands for the times of its last change and its birth.
    pub(super) fn stat(&mut self, thread: &Thread) -> Handled {
        let [first, second, third, _, fifth, _] = thread.arguments();
        let (path, result_at) = match thread.number() {
            SYS_fstat => (thread.process.describe(first).into(), second),
            SYS_stat | SYS_lstat => (resolve(thread, AT_FDCWD as u64, first), second),
            SYS_newfstatat => (resolve(thread, first, second), third),
            _ => (resolve(thread, first, second), fifth),
        };
        if !path.starts_with("/dev/shm") {
            return Ok(Step::Execute);
        }
        let (modified, others) = match thread.number() {
            SYS_statx => (
                offset_of!(statx, stx_mtime),
                [offset_of!(statx, stx_ctime), offset_of!(statx, stx_btime)],
            ),
            _ => (offset_of!(stat, st_mtime), [offset_of!(stat, st_ctime); 2]),
        };
        let result = self.execute(thread)?;
        if result == 0 {
            let time = thread.words::<2>(result_at + modified as u64)?;
            others.iter().try_for_each(|at| thread.write_words(result_at + *at as u64, time))?;
        }
        Ok(Step::Return(result))
    }

    pub(super) fn set_file_times(&mut self, thread: &Thread) -> Handled {
        let [folder, path, times_at, ..] = thread.arguments();
        let mut times =
            if times_at == 0 { [0, UTIME_NOW, 0, UTIME_NOW] } else { thread.words(times_at)? };
        let wall = self.now + self.settings.wall_offset();
        for time in times.as_chunks_mut().0.iter_mut().filter(|[_, rest]| *rest == UTIME_NOW) {
            *time = [wall / SECOND, wall % SECOND];
        }
        thread.write_words(thread.scratch(), times)?;
        let result =
            self.execute_instead(thread, SYS_utimensat, &[folder, path, thread.scratch()])?;
        self.file_times.ignore_changes();
        Ok(Step::Return(result))
    }

    /// Records a call that is about to create or change something outside the execution's folders.
    pub(super) fn note_write(&mut self, thread: &Thread) -> Result<(), Error> {
        let [first, second, ..] = thread.arguments();
        let [folder, name] = match thread.number() {
            SYS_open | SYS_creat | SYS_mkdir => [AT_FDCWD as u64, first],
            SYS_openat | SYS_mkdirat => [first, second],
            _ => return Ok(()),
        };
        let (path, written) = (resolve(thread, folder, name), &self.digest.summary.written);
        let is_outside =
            path.is_absolute() && !["/dev", "/proc", "/sys"].iter().any(|it| path.starts_with(it));
        if !is_outside || written.len() >= WRITTEN_FILES_MAX || written.contains_key(&path) {
            return Ok(());
        }
        // The tracer must not look itself, because a link could lead it to a FUSE file system.
        let is_mkdir = [SYS_mkdir, SYS_mkdirat].contains(&thread.number());
        if !is_mkdir || self.execute_before(thread, SYS_faccessat, &[folder, name, 0])? != 0 {
            let is_private = self.private_folders.contains(&path);
            self.digest.summary.written.insert(path, is_private);
        }
        Ok(())
    }
}

/// Whether a call may create, truncate, rename or remove a file in the execution's folder.
pub(super) fn changes_data(thread: &Thread) -> bool {
    let [_, second, third, ..] = thread.arguments();
    let changes = match thread.number() {
        SYS_open => second as i32 & (O_CREAT | O_TRUNC) != 0,
        SYS_openat => third as i32 & (O_CREAT | O_TRUNC) != 0,
        number => ![SYS_mkdir, SYS_mkdirat].contains(&number),
    };
    changes && changed_path(thread).is_some_and(|it| it.starts_with(crate::FOLDER))
}

/// The path that a call may create, open for writing, rename or remove.
fn changed_path(thread: &Thread) -> Option<PathBuf> {
    const WRITES: i32 = O_CREAT | O_TRUNC | O_WRONLY | O_RDWR;
    let [first, second, third, ..] = thread.arguments();
    match thread.number() {
        SYS_open if second as i32 & WRITES == 0 => None,
        SYS_openat if third as i32 & WRITES == 0 => None,
        SYS_open | SYS_creat | SYS_mkdir | SYS_unlink | SYS_rename => {
            Some(resolve(thread, AT_FDCWD as u64, first))
        }
        SYS_openat | SYS_mkdirat | SYS_unlinkat | SYS_renameat | SYS_renameat2 => {
            Some(resolve(thread, first, second))
        }
        _ => None,
    }
}

/// The path in a call's arguments. It does not follow links.
fn resolve(thread: &Thread, folder: u64, name_at: u64) -> PathBuf {
    let name = thread.text(name_at);
    let base = match folder as i32 {
        _ if name.starts_with('/') => return name.into(),
        AT_FDCWD => fs::read_link(format!("/proc/{}/cwd", thread.id))
            .unwrap_or_default()
            .to_string_lossy()
            .into_owned(),
        _ => thread.process.describe(folder),
    };
    Path::new(&base).join(name)
}
