//! Identifies a crash by its place and its message, so that repeats are grouped and different
//! crashes are not.
//!
//! The identity leaves out whatever varies between occurrences: dates, numbers, addresses, thread
//! names and directories.

mod message;
mod slug;

pub use message::{is_date_word, place_and_words, source_place};
pub use slug::readable;
use slug::{slug, split_location};

/// Stands for a missing message. Without it, the signature of a silent abort would be the beginning
/// of every other abort's, and cover them all.
const NO_MESSAGE: &str = "no-message";

/// How a server process failed.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Crash {
    /// How it ended, such as `exit code 1`, if that is the failure. A panic has none.
    pub exit: Option<String>,
    /// The panic, or the line of its log that explains the exit.
    pub message: Option<String>,
    /// The server's innermost frame in the stack trace: `log.go:88`, or a function.
    pub frame: Option<String>,
    /// The lines about this exit that match the target's `panics`.
    pub fatal_lines: Vec<String>,
    /// The last of an exit's last words, by which earlier releases named it.
    pub last_word: Option<String>,
    /// The end of its signature, as the run recorded it. Without one, the message and the frame give that.
    pub name: Option<String>,
    /// The end of its signature in release eab67bb9, if the run recorded that.
    pub former_name: Option<String>,
}

impl Crash {
    /// The part of the signature after the anomaly class, such as `/log.go:append/no-leader` or
    /// `/exit-code-1/bad-checksum`.
    pub fn detail(&self) -> String {
        self.exit_segment() + &self.name.clone().unwrap_or_else(|| self.former_name())
    }

    /// The place with its line, and the message.
    pub fn former_name(&self) -> String {
        let of_message = || self.detail_of(self.message.as_deref().unwrap_or_default());
        self.former_name.clone().unwrap_or_else(of_message)
    }

    /// The other signatures that a user may have for this crash: those of earlier releases, and
    /// those of its fatal lines. `class` is its check and anomaly class.
    pub fn aliases(&self, class: &str) -> Vec<String> {
        let line = if self.exit.is_some() { &self.last_word } else { &self.message };
        let released = released_detail(line.as_deref().unwrap_or_default());
        let lines =
            self.fatal_lines.iter().flat_map(|it| [self.detail_of(it), released_detail(it)]);
        let lines = lines.chain(self.name.clone().filter(|_| !self.fatal_lines.is_empty()));
        let own = [released, self.former_name()];
        let mut all = Vec::from(own.map(|it| format!("{class}{}{it}", self.exit_segment())));
        all.extend(lines.map(|detail| format!("processes/complaint{detail}")));
        all.dedup();
        all
    }

    fn exit_segment(&self) -> String {
        // What follows a comma is about child processes, and varies.
        let exit = self.exit.as_deref().and_then(|exit| exit.split(',').next());
        segment(&exit.unwrap_or_default().trim().replace(' ', "-"))
    }

    fn detail_of(&self, line: &str) -> String {
        let (place, words) = message::identify(line, self.frame.as_deref());
        let words = if words.is_empty() { NO_MESSAGE } else { &words };
        segment(&place.unwrap_or_default()) + &segment(words)
    }
}

/// Up to release 6a365d1d, only a Rust panic had a place, and dates and names counted as words.
fn released_detail(line: &str) -> String {
    let line = readable(line);
    let (location, text) = split_location(&line);
    segment(&location.unwrap_or_default()) + &segment(&slug(text))
}

fn segment(text: &str) -> String {
    if text.is_empty() { String::new() } else { format!("/{text}") }
}

#[cfg(test)]
mod tests {
    use crate::analysis::{Finding, legacy};

    #[test]
    fn a_crash_is_identified_by_what_does_not_vary() {
        for (line, detail) in [
            (
                "logged: thread 'raft-2' (71) panicked at src/raft/log.rs:214:9: entry 7 is missing",
                "/log.rs:214/entry-is-missing",
            ),
            ("logged: thread 'x' panicked at 'no leader', src/node.rs:7:1", "/node.rs:7/no-leader"),
            (
                "logged: panic: runtime error: index out of range [5] with length 3",
                "/runtime-index-out-of-range-with-length",
            ),
            (
                r#"exit code 1, logged: {"ts":"x","msg":"cannot open /tmp/abc/n2/db","error":"bad crc"}"#,
                "/exit-code-1/cannot-open-db-bad-crc",
            ),
            ("signal 11, and 2 processes that it had started", "/signal-11/no-message"),
            ("logged: 4:M 02 May 2027 08:00:00.1 # It may be torn", "/it-may-be-torn"),
            ("logged: Sat Jan  2 08:00:00 CET 2027 ERROR [sync worker] no vote", "/no-vote"),
            ("logged: the lease ended on Mon, 01 Feb 2027", "/the-lease-ended-on"),
            ("logged: ERROR [no vote]", "/no-vote"),
            (
                "logged: Assertion failed: rc == 0 (src/log.c: append: 88)",
                "/log.c:88/append-assertion-failed-rc",
            ),
            (r#"logged: {"caller":"wal/wal.go:7","msg":"torn"}"#, "/wal.go:7/torn"),
            (
                r#"logged: [08:00] [FATAL] [hook.rs:4] ["no entry [7]"] [backtrace="a.rs:1"] [location=src/log.rs:9] [thread_name=io]"#,
                "/log.rs:9/no-entry",
            ),
            (
                r#"logged: {"caller":"hook.rs:4","msg":"torn","location":"wal.rs:7"}"#,
                "/wal.rs:7/torn",
            ),
            (
                r#"logged: hook.rs:4: thread 'io pool' panicked 'torn' at "src/wal.rs:7""#,
                "/wal.rs:7/torn",
            ),
            (
                "logged: thread 'io' panicked at 'a torn write': src/wal.rs:7",
                "/wal.rs:7/a-torn-write",
            ),
            ("logged: cannot reach example.com:80", "/cannot-reach"),
        ] {
            let evidence = vec![format!("processes.jsonl:7: n2 {line}")];
            let crash = legacy::crash(&Finding { evidence, ..Finding::default() });
            assert_eq!(crash.unwrap().detail(), detail);
        }
    }
}
