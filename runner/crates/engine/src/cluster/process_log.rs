//! The part of a node's log that one process wrote, and what it says about that process's exit.

use std::cell::LazyCell;
use std::fs;
use std::path::PathBuf;

use regex::bytes::RegexSet;
use whitewater_checker::internal::{CrashKind, CrashReport, Exit};
use whitewater_processes::Launch;

use super::crash_report::{Ended, Sources, crash_kind, crash_signal, has_defect_below_script};
use super::last_words::{last_words, read_end, related_to};
use super::routine::{Routine, shape};

/// What the run had done to a process when it ended. Positions are offsets in its log.
#[derive(Clone, Copy, Default)]
pub(super) struct Circumstances {
    /// Whether the run had killed it, stopped it or requested its removal.
    pub(super) is_asked: bool,
    /// Where it was asked to stop or to leave.
    pub(super) asked_at: Option<u64>,
    /// Where it got an excuse to fail: an injected disk error, or a custom fault that may crash it.
    pub(super) excused_from: Option<u64>,
    /// A failed call is no excuse for a defect in the code that handles it. Corrupt data and custom faults are.
    pub(super) excuses_defects: bool,
}

/// The one reading of how a process ended.
pub(super) struct Ending {
    /// Whether it was asked to end, or had an excuse. It may have crashed even so.
    pub(super) is_expected: bool,
    pub(super) is_excused: bool,
    pub(super) last_words: Vec<String>,
    pub(super) report: Option<CrashReport>,
}

pub(super) struct ProcessLog {
    path: PathBuf,
    start: u64,
    executable: PathBuf,
    panics: RegexSet,
    sources: Sources,
    routine: Routine,
    /// The number of the process in `routine`.
    number: usize,
}

impl ProcessLog {
    /// The log of a process that is about to start.
    pub(super) fn new(
        launch: &Launch,
        panics: RegexSet,
        sources: Sources,
        routine: Routine,
    ) -> Self {
        let (path, executable) = (launch.log.clone(), launch.program.clone());
        let start = fs::metadata(&path).map_or(0, |log| log.len());
        let number = routine.started(&path, start);
        Self { path, start, executable, panics, sources, routine, number }
    }

    fn is_shell(&self) -> bool {
        let first_line = read_end(&self.executable, 0..64);
        let interpreter =
            first_line.strip_prefix("#!").and_then(|it| it.lines().next()).unwrap_or_default();
        let mut names = interpreter
            .split([' ', '/'])
            .chain(self.executable.file_name().and_then(|it| it.to_str()));
        names.any(|it| ["sh", "bash", "dash", "zsh"].contains(&it))
    }

    /// The stack that the tracer has read at a fatal signal.
    fn traced_stack(&self, exit: Option<Exit>) -> Option<String> {
        exit.filter(|it| *it != Exit::Signal(9) && whitewater_redirect::traced::is_traced())?;
        let file = whitewater_tracer::stack_file(self.path.file_stem()?.to_str()?);
        fs::read_to_string(&file).ok().filter(|_| fs::remove_file(&file).is_ok())
    }

    pub(super) fn ending(&self, exit: Option<Exit>, run: Circumstances) -> Ending {
        let kind_since = |offset| crash_kind(&read_end(&self.path, offset..u64::MAX), exit);
        let is_hidden = |from| {
            matches!(exit, Some(Exit::Code(_)))
                && self.is_shell()
                && has_defect_below_script(&read_end(&self.path, from..u64::MAX))
        };
        let is_defect = |from| {
            !run.excuses_defects && (kind_since(from) == Some(CrashKind::Defect) || is_hidden(from))
        };
        let has_lost_excuse = run.excused_from.is_some_and(is_defect);
        let excused_from = run.excused_from.filter(|_| !has_lost_excuse);
        let is_expected = run.is_asked && !has_lost_excuse || excused_from.is_some();
        let kind = match excused_from {
            Some(_) => None,
            None if has_lost_excuse => Some(CrashKind::Defect),
            // It had survived whatever it logged before the request.
            None if is_expected => kind_since(run.asked_at.unwrap_or(u64::MAX)),
            None => kind_since(self.start),
        };
        // A panic that was logged before the excuse began is still reported.
        let unexcused = self.start..excused_from.unwrap_or(u64::MAX);
        let own_exit = exit.filter(|_| excused_from.is_none());
        let (executable, panics) = (self.executable.as_path(), &self.panics);
        let log = &read_end(&self.path, unexcused.clone());
        let routine = LazyCell::new(|| self.routine.lines(self.number));
        let (sources, is_routine) = (&self.sources, &|line: &str| routine.contains(&shape(line)));
        let stack = &self.traced_stack(exit).unwrap_or_default();
        let report = Ended {
            log,
            exit: own_exit,
            kind,
            is_expected,
            executable,
            panics,
            sources,
            is_routine,
            stack,
        }
        .report();
        // A stop that the server itself calls a failure may have any error in it.
        let is_clean = matches!(exit, Some(Exit::Code(0 | 143) | Exit::Signal(15)));
        if is_clean && run.is_asked && excused_from.is_none() && report.is_none() {
            self.routine
                .stopped_in_order(self.number, fs::metadata(&self.path).map_or(0, |it| it.len()));
        }
        // A crash in a stop needs an explanation too, unless it was so sudden that the log has none.
        let is_sudden = own_exit != Some(Exit::Signal(6)) && crash_signal(own_exit).is_some();
        let needs_no_error = is_expected && (kind.is_none() || is_sudden);
        let last_words = related_to(exit, last_words(&self.path, unexcused, needs_no_error));
        Ending { is_expected, is_excused: excused_from.is_some(), last_words, report }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_follows_the_request_or_the_excuse_decides() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let log = ProcessLog::new(
            &Launch::into_log(file.path()),
            RegexSet::empty(),
            Sources::default(),
            Routine::default(),
        );
        let text = "Traceback (most recent call last):\n  File \"a.py\", line 1\nKeyError: 1\n";
        std::fs::write(&file, text).unwrap();
        let read = |run| {
            let ending = log.ending(Some(Exit::Code(1)), run);
            (ending.is_expected, ending.report.is_some_and(|it| it.kind.is_some()))
        };
        let (none, end) = (Circumstances::default(), text.len() as u64);
        let asked = |at| Circumstances { is_asked: true, asked_at: Some(at), ..none };
        assert_eq!(
            [none, asked(0), asked(end)].map(read),
            [(false, true), (true, true), (true, false)]
        );
        let excused = |at| Circumstances { excused_from: Some(at), ..none };
        let corrupted = Circumstances { excuses_defects: true, ..excused(0) };
        assert_eq!(
            [excused(0), excused(end), corrupted].map(read),
            [(false, true), (true, false), (true, false)]
        );
    }
}
