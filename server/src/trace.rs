//! The trace file, with one JSON line per event. Each line is written before the effect that it
//! describes.
//!
//! Lines are appended with a single `write(2)`, so a killed process leaves no partial line, and the
//! page cache preserves the data. The file is not synced. Only a real power loss could lose lines,
//! and that would lose the test's other files too.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::path::Path;

use whitewater_raft::event::Record;

#[derive(Debug)]
pub struct TraceFile {
    file: File,
    buffer: Vec<u8>,
}

impl TraceFile {
    /// Opens the file for appending. Later boots of the same node continue it.
    pub fn open(path: &Path) -> io::Result<TraceFile> {
        let mut file = OpenOptions::new().create(true).read(true).append(true).open(path)?;
        end_last_line(&mut file)?;
        Ok(TraceFile { file, buffer: Vec::new() })
    }

    pub fn write(&mut self, records: &[Record]) -> io::Result<()> {
        self.buffer.clear();
        for record in records {
            serde_json::to_writer(&mut self.buffer, record)?;
            self.buffer.push(b'\n');
        }
        self.file.write_all(&self.buffer)
    }
}

/// Terminates a last line that a full disk may have truncated, so that the next line is valid.
fn end_last_line(file: &mut File) -> io::Result<()> {
    use std::os::unix::fs::FileExt;
    let length = file.metadata()?.len();
    let mut last = *b"\n";
    if length > 0 {
        file.read_exact_at(&mut last, length - 1)?;
    }
    if last != *b"\n" { file.write_all(b"\n") } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use whitewater_raft::event::{Event, Role};

    #[test]
    fn lines_of_several_boots_follow_each_other() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("n1.jsonl");
        std::fs::write(&path, "{\"cut").unwrap();
        for boot in [1, 2] {
            let event = Event::Purge { to: 7 };
            let (seq, time_ns, term, role) = (1, 5, 3, Role::Follower);
            let record = Record { node: 1, boot, seq, time_ns, term, role, event };
            TraceFile::open(&path).unwrap().write(&[record]).unwrap();
        }
        let text = std::fs::read_to_string(&path).unwrap();
        let lines: Vec<_> = text.lines().collect();
        assert_eq!(lines.len(), 3);
        let last: Record = serde_json::from_str(lines[2]).unwrap();
        assert_eq!(last.boot, 2);
    }
}
