//! Files that are compressed, differently encoded, pretty-printed or truncated.

#![expect(clippy::unwrap_used, reason = "what cannot be packed fails the test")]

use std::io::{Cursor, Write};
use std::path::Path;

use whitewater_history::{CheckError, Options, Verdict, check_history, check_reader};

use crate::check_text;
use crate::written::{refusal, verdict, with_field};

/// A stale read in every format.
fn stale() -> [(&'static str, String); 4] {
    let texts = with_field("0 write 1, 0 write 2, 1 read null 1", "key", |_| "\"é\"".to_owned());
    texts.map(|(format, text)| (format.word(), text))
}

fn of_bytes(bytes: Vec<u8>) -> Result<(Verdict, String, Vec<String>), CheckError> {
    check_reader("file", Box::new(Cursor::new(bytes)), &Options::default())
        .map(|(analysis, report)| (analysis.verdict, report.format, report.notes))
}

fn gzipped(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

#[test]
fn every_format_is_read_in_every_encoding() {
    let utf16 = |text: &str, bytes: fn(u16) -> [u8; 2]| -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    };
    for (format, text) in stale() {
        let marked = format!("\u{feff}{text}");
        for (encoding, bytes) in [
            ("UTF-8", text.clone().into_bytes()),
            ("UTF-8 with a mark", marked.clone().into_bytes()),
            ("UTF-16, little", utf16(&text, u16::to_le_bytes)),
            ("UTF-16, little, with a mark", utf16(&marked, u16::to_le_bytes)),
            ("UTF-16, big", utf16(&text, u16::to_be_bytes)),
            ("UTF-16, big, with a mark", utf16(&marked, u16::to_be_bytes)),
            ("with the line ends of Windows", text.replace('\n', "\r\n").into_bytes()),
        ] {
            for bytes in [gzipped(&bytes), bytes] {
                let known = (Verdict::Violation, format.to_owned(), Vec::new());
                let found = of_bytes(bytes)
                    .unwrap_or_else(|error| panic!("{format} in {encoding}: {error}"));
                assert_eq!(found, known, "{format} in {encoding}");
            }
        }
    }
    let half = [&b"\xFF\xFE{\0\x00\xD8"[..], b"}\0"].concat();
    assert!(of_bytes(half).unwrap_err().to_string().contains("not UTF-16"));
}

#[test]
fn other_archives_are_refused_with_the_command_to_unpack_them() {
    let mut tar = vec![b'a'; 257];
    tar.extend(b"ustar\x0000");
    for (bytes, wanted) in [
        (&b"PK\x03\x04\x14\0"[..], "a zip archive; unpack it first (`unzip FILE`)"),
        (b"\xFD7zXZ\0\0\x04", "compressed by xz; unpack it first (`xz -d FILE`)"),
        (b"BZh91AY&SY", "compressed by bzip2; unpack it first (`bzip2 -d FILE`)"),
        (b"\x28\xB5\x2F\xFD\x24", "compressed by zstd; unpack it first (`zstd -d FILE`)"),
        (&tar, "a tar archive; unpack it first (`tar -xf FILE`)"),
    ] {
        for bytes in [bytes.to_vec(), gzipped(bytes)] {
            let error = of_bytes(bytes).unwrap_err().to_string();
            assert!(error.ends_with(&format!("this is {wanted}")), "{error}");
        }
    }
}

#[test]
fn events_may_go_over_several_lines_or_share_one() {
    for (format, text) in stale() {
        let json = |text: &str| -> String {
            let value: serde_json::Value = serde_json::from_str(text).unwrap();
            serde_json::to_string_pretty(&value).unwrap()
        };
        let printed = match format {
            "log" => continue,
            // As `jq` prints them.
            "jsonl" => text.lines().map(json).collect::<Vec<_>>().join("\n"),
            "json" => json(&text),
            _ => text.replace(", ", ",\n "),
        };
        let shared = text.replace('\n', " ");
        for text in [printed, shared] {
            assert_eq!(verdict(&text, &Options::default()), Verdict::Violation, "{text}");
        }
    }
}

#[test]
fn an_incomplete_last_line_gets_a_note() {
    for (format, text) in stale() {
        if format == "json" {
            assert!(
                refusal(&text[..text.len() - 3], &Options::default()).contains("is never closed")
            );
            continue;
        }
        let more = text.lines().next().unwrap();
        // Wherever the line is cut, the earlier lines are checked.
        for length in more.char_indices().map(|(at, _)| at).skip(1) {
            let cut = format!("{text}{}", &more[..length]);
            let (found, _, notes) =
                of_bytes(cut.clone().into_bytes()).unwrap_or_else(|error| panic!("{error}\n{cut}"));
            assert_eq!(found, Verdict::Violation, "{cut}");
            if format != "log" {
                assert_eq!(notes, ["the last line (7) is incomplete and was ignored"], "{cut}");
            }
        }
    }
    let log =
        "0\t:invoke\t:write\t57\n0\t:ok\t:write\t57\n1\t:invoke\t:read\tnil\n1\t:ok\t:read\t5";
    let doubted = |text: &str| {
        let (_, report) = check_text(text, &Options::default()).unwrap();
        report.notes.iter().any(|note| note.contains("has no line break"))
    };
    assert!(doubted(log));
    assert!(!doubted(&format!("{log}\n")) && !doubted(&log.replace("\t5", "\tnil")));
    // A complete but invalid last line is an error.
    let (_, lines) = &stale()[0];
    let wrong = lines.trim_end().replace("\"read\",\"value\":1", "\"nap\"");
    assert!(refusal(&wrong, &Options::default()).starts_with("file:6:"));
}

#[cfg(unix)]
#[test]
fn a_pipe_is_read_like_a_file() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("pipe");
    let made = std::process::Command::new("mkfifo").arg(&path).status().unwrap();
    assert!(made.success());
    for (format, text) in stale() {
        // Repeated indices force a second pass over the input.
        let text = if format == "jsonl" { text.replace("}\n", ",\"index\":1}\n") } else { text };
        let (path, writer) = (path.clone(), path.clone());
        let writing = std::thread::spawn(move || std::fs::write(writer, text).unwrap());
        let (analysis, report) = check_history(&path, &Options::default()).unwrap();
        writing.join().unwrap();
        assert_eq!((analysis.verdict, report.format.as_str()), (Verdict::Violation, format));
    }
    let error = check_history(Path::new("/dev/zero"), &Options::default()).unwrap_err();
    assert!(error.to_string().contains("this is a device"), "{error}");
}
