//! Formats errors for users: one line with the action that failed, the reason, and a hint.
//!
//! This is the only place that rewords errors from the operating system and from libraries, such as
//! "No such file or directory (os error 2)".

use std::io::{self, ErrorKind};

use whitewater_checker::CheckError;
use whitewater_checker::internal::secrets::redact;
use whitewater_processes::SetupError;
use whitewater_reports::ReportError;

/// Messages from the operating system and libraries, each with its replacement.
const REASONS: [(&str, &str); 19] = [
    ("not JSON: expected value", "not JSON"),
    ("No such file or directory", "no such file or folder"),
    ("Permission denied", "permission denied"),
    ("Operation not permitted", "operation not permitted"),
    ("Not a directory", "part of the path is a file, not a folder"),
    ("Is a directory", "it is a folder"),
    ("File exists", "it already exists"),
    ("No space left on device", "the disk is full"),
    ("Disk quota exceeded", "the disk quota is exceeded"),
    ("File too large", "the file size limit was reached (`ulimit -f`)"),
    ("Read-only file system", "the file system is read-only"),
    ("Too many open files", "too many open files (`ulimit -n`)"),
    ("Exec format error", "not a valid executable for this machine"),
    ("Address already in use", "the address is already in use"),
    ("Cannot assign requested address", "the address does not belong to this machine"),
    ("Connection refused", "connection refused"),
    ("failed to lookup address information: ", ""),
    ("Name or service not known", "unknown host name"),
    ("stream did not contain valid UTF-8", "not valid UTF-8"),
];

/// Formats a fatal error, without secrets. A campaign stores the errors of its runs.
pub fn format_error(error: &anyhow::Error) -> String {
    redact(&describe(error)).into_owned()
}

fn describe(error: &anyhow::Error) -> String {
    let parts: Vec<String> = error.chain().map(ToString::to_string).collect();
    if error.chain().any(|cause| cause.is::<SetupError>()) {
        return with_lines(&joined(&parts));
    }
    if let Some(malformed) = error.chain().find(|cause| is_malformed(*cause)) {
        return reword(&malformed.to_string());
    }
    let cause = error
        .chain()
        .enumerate()
        .find_map(|(at, cause)| Some((at, cause.downcast_ref::<io::Error>()?)));
    let Some((at, cause)) = cause else { return reword(&joined(&parts)) };
    // The context closest to the I/O error describes the failed action most precisely.
    let cause_text = cause.to_string();
    let tried =
        parts[..at].iter().rev().map(|part| without(part, &cause_text)).find(|it| !it.is_empty());
    match tried {
        Some(tried) => failed(tried, cause),
        None => format!("{}{}", reword(&cause_text), advice(cause.kind())),
    }
}

/// Whether the error is a file of a run that this build cannot parse. That counts as a usage error.
pub fn is_malformed(cause: &(dyn std::error::Error + 'static)) -> bool {
    let of_report = cause.downcast_ref::<ReportError>();
    let unread = match of_report {
        Some(ReportError::Unread(error)) => Some(error),
        Some(_) => None,
        None => cause.downcast_ref::<CheckError>(),
    };
    unread.is_some_and(|error| !matches!(error, CheckError::Read { .. }))
}

/// Formats the failure of an action such as `write report.html`, with a hint.
pub fn failed(tried: &str, cause: &io::Error) -> String {
    format!("could not {tried}: {}{}", reason(cause), advice(cause.kind()))
}

/// Formats a hint about which key to change. Empty if `location`, the position in the target file, is
/// `None`.
pub(crate) fn target_file_hint(location: Option<String>, key: &str, what: &str) -> String {
    location.map_or_else(String::new, |location| format!("; {location}, `{key}`: {what}"))
}

/// The reworded message of an I/O error.
pub fn reason(cause: &io::Error) -> String {
    reword(&cause.to_string())
}

/// Rewords any system errors in `text` and puts it on one line.
pub fn reword(text: &str) -> String {
    // A secret would not be recognized once its blanks have changed.
    let mut plain = without_numbers(&redact(text));
    for (theirs, ours) in REASONS {
        plain = plain.replace(theirs, ours);
    }
    plain.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Rewords the first line, and indents the source excerpt that follows it.
fn with_lines(text: &str) -> String {
    let (sentence, lines) = text.split_once('\n').unwrap_or((text, ""));
    reword(sentence) + &lines.lines().map(|line| format!("\n  {line}")).collect::<String>()
}

/// Removes every suffix such as ` (os error 2)`.
fn without_numbers(text: &str) -> String {
    const BEGIN: &str = " (os error ";
    let mut rest = text;
    let mut plain = String::new();
    while let Some((before, after)) = rest.split_once(BEGIN) {
        plain.push_str(before);
        match after.split_once(')') {
            Some((number, after)) if number.parse::<u32>().is_ok() => rest = after,
            _ => {
                plain.push_str(BEGIN);
                rest = after;
            }
        }
    }
    plain + rest
}

/// Joins an error chain, skipping causes that the preceding message already includes.
fn joined(parts: &[String]) -> String {
    let mut joined = String::new();
    for part in parts {
        if joined.ends_with(part.as_str()) {
            continue;
        }
        if !joined.is_empty() {
            joined.push_str(": ");
        }
        joined.push_str(part);
    }
    joined
}

fn without<'a>(part: &'a str, cause_text: &str) -> &'a str {
    part.strip_suffix(cause_text).unwrap_or(part).trim_end_matches([':', ' '])
}

fn advice(kind: ErrorKind) -> &'static str {
    match kind {
        ErrorKind::NotFound => "; check the path",
        ErrorKind::PermissionDenied => "; fix the permissions or use another path",
        ErrorKind::NotADirectory | ErrorKind::AlreadyExists => "; use another path",
        ErrorKind::IsADirectory => "; specify a file",
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => {
            "; free some space or use another disk"
        }
        ErrorKind::FileTooLarge => "; raise the limit",
        ErrorKind::ReadOnlyFilesystem => "; use a path on a writable file system",
        ErrorKind::AddrInUse | ErrorKind::AddrNotAvailable => "; use another address",
        ErrorKind::InvalidData => "; use another file",
        _ => "",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anyhow::Context;

    fn denied() -> io::Error {
        io::Error::from_raw_os_error(nix::errno::Errno::EACCES as i32)
    }

    #[test]
    fn the_innermost_context_is_reported_once() {
        let message = "could not write runs/x/report.html: permission denied; fix the permissions or use \
             another path";
        let plain = Err::<(), _>(denied()).context("write runs/x/report.html").context("conclude");
        assert_eq!(format_error(&plain.unwrap_err()), message);
        // This error's message already includes its cause.
        let path = "runs/x/report.html".into();
        let source = ReportError::File { action: "write", path, source: denied() };
        let report = Err::<(), _>(source).context("write the reports of runs/x");
        assert_eq!(format_error(&report.unwrap_err()), message);
        assert_eq!(
            format_error(&denied().into()),
            "permission denied; fix the permissions or use another path"
        );
    }

    #[test]
    fn usage_errors_keep_their_wording() {
        let refusal = SetupError::Usage("no such run; `whitewater ls` lists them".into());
        let error = anyhow::Error::new(refusal).context("kill 3 of 5");
        assert_eq!(format_error(&error), "kill 3 of 5: no such run; `whitewater ls` lists them");
        assert_eq!(format_error(&anyhow::anyhow!("inner").context("outer")), "outer: inner");
        let caret = "x.toml, line 2: no key\n  |\n2 | comand = 1\n  | ^^^^^^";
        let message = format_error(&anyhow::Error::new(SetupError::Usage(caret.into())));
        assert_eq!(message, "x.toml, line 2: no key\n    |\n  2 | comand = 1\n    | ^^^^^^");
    }

    #[test]
    fn error_numbers_and_line_breaks_are_removed() {
        let cases = [
            (
                "connect to h:1: Connection refused (os error 111)",
                "connect to h:1: connection refused",
            ),
            ("a (os error 2) b (os error 13)", "a b"),
            ("a (os error x) (os error", "a (os error x) (os error"),
            ("first\n  second", "first second"),
        ];
        for (theirs, ours) in cases {
            assert_eq!(reword(theirs), ours);
        }
    }

    #[test]
    fn a_secret_is_hidden_before_its_blanks_are_changed() {
        use whitewater_checker::internal::secrets;
        let (placeholder, labels) = ("{X}".to_owned(), Default::default());
        secrets::register([secrets::Secret { placeholder, value: "two  blanks".into(), labels }]);
        assert_eq!(format_error(&anyhow::anyhow!("bad  two  blanks")), "bad {X}");
    }
}
