//! Hashes an execution, and compares it with an earlier one while it runs.
//!
//! Six bits of the running hash are stored after each turn. A divergence therefore shows in its own turn with a
//! probability of 63/64, and otherwise in one of the next.

use std::fs::File;
use std::io::{self, BufReader, BufWriter, Bytes, Read, Write};

use super::delays::Random;
use super::thread::Thread;
use crate::{Moment, START_NS, Settings, Summary};

pub(super) struct Digest {
    hash: u64,
    /// The hash at the end of the previous turn.
    stored: u64,
    turns: BufWriter<File>,
    expected: Option<Bytes<BufReader<File>>>,
    log: Option<BufWriter<File>>,
    stalls: Option<BufWriter<File>>,
    pub(super) summary: Summary,
}

impl Digest {
    pub(super) fn open(settings: &Settings) -> io::Result<Self> {
        let expected = settings.expected_turns.as_ref().map(File::open).transpose()?;
        Ok(Self {
            hash: 0,
            stored: 0,
            turns: BufWriter::new(File::create(&settings.turns)?),
            expected: expected.map(|file| BufReader::new(file).bytes()),
            log: settings.call_log.as_ref().map(File::create).transpose()?.map(BufWriter::new),
            stalls: settings.stalls.as_ref().map(File::create).transpose()?.map(BufWriter::new),
            summary: Summary::default(),
        })
    }

    pub(super) fn add_call(&mut self, thread: &Thread, now: i64) -> io::Result<()> {
        for word in [thread.id.as_raw().into(), thread.number(), now] {
            self.hash = Random(self.hash ^ word as u64).next();
        }
        self.summary.calls += 1;
        let Some(log) = &mut self.log else { return Ok(()) };
        let (label, [first, second, third, ..]) =
            (thread.process.label.borrow(), thread.arguments());
        let (time, number) = (now - START_NS as i64, thread.number());
        writeln!(log, "{time} {label} {} {number} {first:x} {second:x} {third:x}", thread.id)
    }

    /// Writes a line of `stalls.jsonl`. Its `thread` is null if the whole process stalled.
    pub(super) fn add_stall(
        &mut self,
        thread: &Thread,
        now: i64,
        length: i64,
        is_process: bool,
    ) -> io::Result<()> {
        let Some(file) = &mut self.stalls else { return Ok(()) };
        let line = serde_json::json!({
            "time_ns": now, "duration_ns": length, "process": *thread.process.label.borrow(),
            "pid": thread.process.id.as_raw(), "thread": (!is_process).then_some(thread.id.as_raw()),
        });
        writeln!(file, "{line}")
    }

    pub(super) fn end_turn(&mut self, moment: impl FnOnce() -> Moment) -> io::Result<()> {
        if std::mem::replace(&mut self.stored, self.hash) == self.hash {
            return Ok(());
        }
        let character = b'0' + (self.hash % 64) as u8;
        if let Some(expected) = &mut self.expected
            && expected.next().transpose()? != Some(character)
        {
            (self.expected, self.summary.divergence) = (None, Some(moment()));
        }
        self.turns.write_all(&[character])
    }

    pub(super) fn finish(&mut self) -> io::Result<Summary> {
        self.log
            .iter_mut()
            .chain(&mut self.stalls)
            .chain([&mut self.turns])
            .try_for_each(Write::flush)?;
        Ok(Summary { digest: format!("{:016x}", self.hash), ..self.summary.clone() })
    }
}
