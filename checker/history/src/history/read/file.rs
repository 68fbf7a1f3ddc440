//! Opens input files. Special files are refused, because reading a device may never end and opening
//! a pipe may block.
//!
//! gzip and UTF-16 are detected from the content, not the name, and are decoded transparently.

use std::fs::{File, FileType};
use std::io::{self, BufRead, BufReader, Read, Seek, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use flate2::bufread::MultiGzDecoder;
use tempfile::SpooledTempFile;

use crate::error::CheckError;
use crate::history::read::memory;

const BUFFER_BYTES: usize = 256 << 10;

/// The copy of a stream is kept in memory up to this size, and in a temporary file beyond it.
const COPY_MEMORY_BYTES: usize = 64 << 20;

/// From this size on, the copy stays in memory only if there is plenty.
const COPY_UNCHECKED_BYTES: usize = 1 << 20;
const PLENTY_BYTES: usize = 16 * COPY_MEMORY_BYTES;

/// The suffix of a compressed file.
const COMPRESSED: &str = ".gz";

const GZIP: [u8; 2] = [0x1f, 0x8b];

/// How many bytes are inspected to detect the file type.
const START_BYTES: u64 = 512;

/// Unsupported archive formats: the offset of the magic bytes, the magic bytes, a description, and
/// the command that unpacks them.
const PACKED: [(usize, &[u8], &str, &str); 7] = [
    (0, b"PK\x03\x04", "a zip archive", "unzip"),
    (0, b"\xFD7zXZ\0", "compressed by xz", "xz -d"),
    (0, b"BZh", "compressed by bzip2", "bzip2 -d"),
    (0, b"\x28\xB5\x2F\xFD", "compressed by zstd", "zstd -d"),
    (0, b"\x04\x22\x4D\x18", "compressed by lz4", "lz4 -d"),
    (0, b"7z\xBC\xAF\x27\x1C", "a 7z archive", "7z x"),
    (257, b"ustar", "a tar archive", "tar -xf"),
];

/// A stream of decompressed UTF-8 text.
pub type Plain = Text<'static>;

/// Like [`Plain`], for a borrowed input.
pub(crate) type Text<'a> = Box<dyn BufRead + Send + 'a>;

/// Opens a regular file. If it does not exist, its compressed form is tried, because a run may be
/// compressed while another process reads it.
///
/// # Errors
/// Fails if the path is missing, unreadable, or not a regular file.
pub(crate) fn open(path: &Path) -> Result<File, CheckError> {
    let opened = std::fs::metadata(path).and_then(|metadata| {
        match special_file_type(metadata.file_type()) {
            None => File::open(path).map(Ok),
            Some(what) => Ok(Err(CheckError::NotAFile { path: path.to_owned(), what })),
        }
    });
    match opened {
        Ok(opened) => opened,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            // If neither exists, report the path that the caller asked for.
            File::open(compressed(path)).map_err(|_| CheckError::read(path)(error))
        }
        Err(error) => Err(CheckError::read(path)(error)),
    }
}

/// The path with the `.gz` suffix added.
pub fn compressed(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(COMPRESSED);
    name.into()
}

/// A path without the suffix of a compressed file.
pub fn uncompressed(path: &Path) -> &Path {
    let name = path.as_os_str().to_str().and_then(|name| name.strip_suffix(COMPRESSED));
    name.map_or(path, Path::new)
}

/// Opens a file as text, decompressing it if necessary.
///
/// # Errors
/// Fails if the path is unreadable or not a regular file.
pub fn text(path: &Path) -> Result<Plain, CheckError> {
    plain(open(path)?).map_err(CheckError::read(path))
}

/// Reads a hand-written text file. Byte order marks and UTF-16 are accepted.
///
/// # Errors
/// Fails if the file is unreadable or is not text.
pub fn text_of(path: &Path) -> io::Result<String> {
    let mut bytes = Vec::new();
    plain(File::open(path)?)?.read_to_end(&mut bytes)?;
    let invalid = |_| io::Error::new(io::ErrorKind::InvalidData, "the file is not valid UTF-8");
    String::from_utf8(bytes).map_err(invalid)
}

/// Opens a pipe. Returns `None` if the path is not one.
///
/// # Errors
/// Fails if the pipe cannot be opened.
pub fn pipe(path: &Path) -> Result<Option<File>, CheckError> {
    let is_pipe =
        std::fs::metadata(path).is_ok_and(|it| special_file_type(it.file_type()) == Some(PIPE));
    is_pipe.then(|| File::open(path).map_err(CheckError::read(path))).transpose()
}

/// Decodes gzip and UTF-16 if the content is in these formats.
///
/// # Errors
/// Fails if the input is unreadable or in an unsupported archive format.
pub(crate) fn plain<'a>(input: impl Read + Send + 'a) -> io::Result<Text<'a>> {
    plain_until_cut(input, None)
}

/// Like [`plain`]. If `is_cut` is given, a truncated gzip stream ends early and sets it, instead of
/// causing an error.
pub(crate) fn plain_until_cut<'a>(
    input: impl Read + Send + 'a,
    is_cut: Option<&'a AtomicBool>,
) -> io::Result<Text<'a>> {
    let (start, bytes) = peek(input, START_BYTES)?;
    if !start.starts_with(&GZIP) {
        return decoded(&start, bytes);
    }
    let bytes = BufReader::with_capacity(BUFFER_BYTES, bytes);
    let (start, bytes) = peek(UntilCut { input: MultiGzDecoder::new(bytes), is_cut }, START_BYTES)?;
    decoded(&start, bytes)
}

struct UntilCut<'a, R> {
    input: R,
    is_cut: Option<&'a AtomicBool>,
}

impl<R: Read> Read for UntilCut<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match (self.input.read(buffer), self.is_cut) {
            (Err(error), Some(is_cut)) if error.kind() == io::ErrorKind::UnexpectedEof => {
                is_cut.store(true, Ordering::Relaxed);
                Ok(0)
            }
            (result, _) => result,
        }
    }
}

/// The first bytes of an input, and a reader for the whole input.
pub(crate) type Peeked<R> = (Vec<u8>, io::Chain<io::Cursor<Vec<u8>>, R>);

/// Decodes a UTF-16 code unit.
type Number = fn([u8; 2]) -> u16;

pub(crate) fn peek<R: Read>(mut input: R, bytes: u64) -> io::Result<Peeked<R>> {
    let mut start = Vec::new();
    input.by_ref().take(bytes).read_to_end(&mut start)?;
    Ok((start.clone(), io::Cursor::new(start).chain(input)))
}

fn decoded<'a>(start: &[u8], bytes: impl Read + Send + 'a) -> io::Result<Text<'a>> {
    let invalid = |message: String| io::Error::new(io::ErrorKind::InvalidData, message);
    let is_here = |at: usize, magic: &[u8]| start.get(at..).is_some_and(|it| it.starts_with(magic));
    if let Some((_, _, what, how)) = PACKED.iter().find(|(at, magic, ..)| is_here(*at, magic)) {
        return Err(invalid(format!("this is {what}; unpack it first (`{how} FILE`)")));
    }
    // The length of the byte order mark, and the byte order if the text is UTF-16.
    let (mark, number): (usize, Option<Number>) = match *start {
        [0xEF, 0xBB, 0xBF, ..] => (3, None),
        [0xFF, 0xFE, ..] => (2, Some(u16::from_le_bytes)),
        [0xFE, 0xFF, ..] => (2, Some(u16::from_be_bytes)),
        // Without a mark, ASCII text in UTF-16 has a zero in every other byte.
        [1..=255, 0, 1..=255, 0, ..] => (0, Some(u16::from_le_bytes)),
        [0, 1..=255, 0, 1..=255, ..] => (0, Some(u16::from_be_bytes)),
        _ => (0, None),
    };
    let mut text = BufReader::with_capacity(BUFFER_BYTES, bytes);
    text.fill_buf()?;
    text.consume(mark);
    let Some(number) = number else { return Ok(Box::new(text)) };
    Ok(Box::new(BufReader::new(Utf16 { input: text, number, decoded: io::Cursor::default() })))
}

/// Converts UTF-16 to UTF-8, one buffer at a time.
struct Utf16<R> {
    input: R,
    number: Number,
    decoded: io::Cursor<String>,
}

impl<R: Read> Utf16<R> {
    fn units(&mut self, bytes: usize) -> io::Result<Vec<u16>> {
        let mut raw = Vec::new();
        self.input.by_ref().take(bytes as u64).read_to_end(&mut raw)?;
        let unit = |two: &[u8]| (self.number)([two[0], two.get(1).copied().unwrap_or(0)]);
        Ok(raw.chunks(2).map(unit).collect())
    }
}

impl<R: Read> Read for Utf16<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.decoded.fill_buf()?.is_empty() {
            let mut units = self.units(BUFFER_BYTES)?;
            // The first half of a surrogate pair needs the second.
            if let Some(0xD800..0xDC00) = units.last() {
                units.extend(self.units(2)?);
            }
            let text = char::decode_utf16(units).collect::<Result<_, _>>().map_err(|error| {
                io::Error::new(io::ErrorKind::InvalidData, format!("not UTF-16: {error}"))
            })?;
            self.decoded = io::Cursor::new(text);
        }
        self.decoded.read(buffer)
    }
}

/// An input that can be rewound.
pub(crate) trait Rewind: Read + Send {
    fn restart(&mut self) -> io::Result<()>;
}

impl Rewind for File {
    fn restart(&mut self) -> io::Result<()> {
        self.rewind()
    }
}

/// A stream that keeps a copy of the bytes read so far, so that it can be rewound.
pub(crate) struct Rewindable<R> {
    input: R,
    copy: io::Result<SpooledTempFile>,
    /// Whether reads currently come from the copy.
    is_again: bool,
    copied_bytes: usize,
}

impl<R: Read> Rewindable<R> {
    pub(crate) fn new(input: R) -> Self {
        let copy = Ok(SpooledTempFile::new(COPY_MEMORY_BYTES));
        Rewindable { input, copy, is_again: false, copied_bytes: 0 }
    }
}

impl<R: Read> Read for Rewindable<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if let (true, Ok(copy)) = (self.is_again, &mut self.copy) {
            let read = copy.read(buffer)?;
            if read > 0 || buffer.is_empty() {
                return Ok(read);
            }
            self.is_again = false;
        }
        let read = self.input.read(buffer)?;
        let was_small = self.copied_bytes < COPY_UNCHECKED_BYTES;
        self.copied_bytes = self.copied_bytes.saturating_add(read);
        let is_due = was_small && self.copied_bytes >= COPY_UNCHECKED_BYTES;
        let must_move = is_due && memory::ensure(PLENTY_BYTES).is_err();
        // Most streams are read only once, so a failed copy is not an error yet.
        if let Ok(copy) = &mut self.copy
            && let Err(error) = copy
                .write_all(&buffer[..read])
                .and_then(|()| if must_move { copy.roll() } else { Ok(()) })
        {
            self.copy = Err(error);
        }
        Ok(read)
    }
}

impl<R: Read + Send> Rewind for Rewindable<R> {
    fn restart(&mut self) -> io::Result<()> {
        self.is_again = true;
        match &mut self.copy {
            Ok(copy) => copy.rewind(),
            Err(error) => {
                let message = format!(
                    "the input must be read twice, but there was no room for a temporary copy \
                     ({error}); put it into a file"
                );
                Err(io::Error::new(error.kind(), message))
            }
        }
    }
}

/// Shells pass `<(zcat …)` and `/dev/stdin` as pipes.
const PIPE: &str = "pipe";

/// The name of a file type, or `None` for a regular file.
fn special_file_type(file_type: FileType) -> Option<&'static str> {
    if file_type.is_file() {
        return None;
    }
    if file_type.is_dir() {
        return Some("folder");
    }
    #[cfg(unix)]
    {
        use std::os::unix::fs::FileTypeExt;
        if file_type.is_fifo() {
            return Some(PIPE);
        }
        if file_type.is_socket() {
            return Some("socket");
        }
    }
    Some("device")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_is_read_again_from_wherever_it_was_left() {
        let text: Vec<u8> = (0..=255).cycle().take(3000).collect();
        for left_at in [0, 1, 1000, 3000] {
            let mut kept = Rewindable::new(&text[..]);
            for _ in 0..3 {
                (&mut kept).take(left_at).read_to_end(&mut Vec::new()).unwrap();
                kept.restart().unwrap();
            }
            let mut whole = Vec::new();
            kept.read_to_end(&mut whole).unwrap();
            assert_eq!(whole, text, "left at {left_at}");
        }
        let mut kept = Rewindable::new(&text[..]);
        kept.copy = Err(io::ErrorKind::StorageFull.into());
        assert_eq!(kept.read(&mut [0; 10]).unwrap(), 10, "a copy is not needed yet");
        assert!(kept.restart().unwrap_err().to_string().ends_with("put it into a file"));
    }

    #[test]
    fn text_files_are_read_in_any_common_encoding() {
        let folder = tempfile::tempdir().unwrap();
        let decode = |bytes: &[u8]| {
            let path = folder.path().join("plan.json");
            std::fs::write(&path, bytes).unwrap();
            text_of(&path).map_err(|error| error.to_string())
        };
        let wide =
            |number: fn(u16) -> [u8; 2]| "\u{feff}{\"é\": 1}".encode_utf16().flat_map(number);
        assert_eq!(decode(&wide(u16::to_le_bytes).collect::<Vec<_>>()).unwrap(), "{\"é\": 1}");
        assert_eq!(decode(&wide(u16::to_be_bytes).collect::<Vec<_>>()).unwrap(), "{\"é\": 1}");
        assert_eq!(decode("\u{feff}{}".as_bytes()).unwrap(), "{}");
        assert_eq!(decode(b"{\xE9}").unwrap_err(), "the file is not valid UTF-8");
    }

    #[test]
    fn a_surrogate_pair_may_span_two_buffers() {
        for start in ["ab", "abc"] {
            let text = start.to_owned() + &"\u{1F30A}".repeat(BUFFER_BYTES / 2);
            let bytes: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
            assert!(io::read_to_string(plain(&bytes[..]).unwrap()).unwrap() == text);
        }
    }

    #[test]
    fn devices_and_folders_are_refused() {
        for (path, what) in [("/dev/full", "device"), ("/dev/null", "device"), ("/", "folder")] {
            let error = open(Path::new(path)).unwrap_err().to_string();
            assert_eq!(error, format!("{path}: this is a {what}; copy its content to a file"));
        }
        assert!(matches!(open(Path::new("/no/such/file")), Err(CheckError::Read { .. })));
    }
}
