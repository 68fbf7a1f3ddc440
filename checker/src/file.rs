//! Opens what is to be read. Only files: a device has no end, and a pipe without a writer no beginning.
//!
//! What is compressed (gzip) reads as if it were not, and what is in UTF-16 as UTF-8, whatever the name: that is told by the
//! content.

use std::fs::{File, FileType};
use std::io::{self, BufRead, BufReader, Read, Seek, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use flate2::bufread::MultiGzDecoder;
use tempfile::SpooledTempFile;

use crate::error::CheckError;

const BUFFER_BYTES: usize = 256 << 10;

/// How much of a stream's copy is in memory; what is larger is in a temporary file.
const COPY_MEMORY_BYTES: usize = 64 << 20;

/// What a compressed file's name ends in.
const COMPRESSED: &str = ".gz";

const GZIP: [u8; 2] = [0x1f, 0x8b];

/// How much of a file tells what it is.
const START_BYTES: u64 = 512;

/// Files that are packed in another way: where the sign stands and what it is, what the file is, and what unpacks it.
const PACKED: [(usize, &[u8], &str, &str); 7] = [
    (0, b"PK\x03\x04", "a zip archive", "unzip"),
    (0, b"\xFD7zXZ\0", "compressed by xz", "xz -d"),
    (0, b"BZh", "compressed by bzip2", "bzip2 -d"),
    (0, b"\x28\xB5\x2F\xFD", "compressed by zstd", "zstd -d"),
    (0, b"\x04\x22\x4D\x18", "compressed by lz4", "lz4 -d"),
    (0, b"7z\xBC\xAF\x27\x1C", "a 7z archive", "7z x"),
    (257, b"ustar", "a tar archive", "tar -xf"),
];

/// A stream of plain text, whatever was underneath.
pub(crate) type Plain = Text<'static>;

/// The same of something that is borrowed.
pub(crate) type Text<'a> = Box<dyn BufRead + Send + 'a>;

/// Opens a file for reading. Where it has just been compressed, that is opened: a run is compressed while others
/// may read it.
///
/// # Errors
/// Where it is not there, may not be read, or is no file but a device, a pipe, a socket or a folder.
pub(crate) fn open(path: &Path) -> Result<File, CheckError> {
    let opened = std::fs::metadata(path).and_then(|metadata| match what(metadata.file_type()) {
        None => File::open(path).map(Ok),
        Some(what) => Ok(Err(CheckError::NotAFile { path: path.to_owned(), what })),
    });
    match opened {
        Ok(opened) => opened,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            // Where neither is there, what was asked for is told.
            File::open(compressed(path)).map_err(|_| CheckError::read(path)(error))
        }
        Err(error) => Err(CheckError::read(path)(error)),
    }
}

/// The same file's name where it is compressed.
pub(crate) fn compressed(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(COMPRESSED);
    name.into()
}

pub(crate) fn uncompressed(path: &Path) -> &Path {
    let name = path.as_os_str().to_str().and_then(|name| name.strip_suffix(COMPRESSED));
    name.map_or(path, Path::new)
}

/// The text of a file, compressed or not.
///
/// # Errors
/// Where it cannot be read, or is no file.
pub fn text(path: &Path) -> Result<Plain, CheckError> {
    plain(open(path)?).map_err(CheckError::read(path))
}

/// What a person wrote into a file, whatever editor or shell saved it.
///
/// # Errors
/// Where it cannot be read, or is no text.
pub fn text_of(path: &Path) -> io::Result<String> {
    let mut bytes = Vec::new();
    plain(File::open(path)?)?.read_to_end(&mut bytes)?;
    let invalid = |_| io::Error::new(io::ErrorKind::InvalidData, "it is no text in UTF-8");
    String::from_utf8(bytes).map_err(invalid)
}

/// Opens a pipe; `None`: it is none.
///
/// # Errors
/// Where it may not be read.
pub(crate) fn pipe(path: &Path) -> Result<Option<File>, CheckError> {
    let is_pipe = std::fs::metadata(path).is_ok_and(|it| what(it.file_type()) == Some(PIPE));
    is_pipe.then(|| File::open(path).map_err(CheckError::read(path))).transpose()
}

/// Undoes gzip and UTF-16, where the content says that it is one.
///
/// # Errors
/// Where it cannot be read, or is packed in a way that is not undone here.
pub(crate) fn plain<'a>(input: impl Read + Send + 'a) -> io::Result<Text<'a>> {
    plain_until_cut(input, None)
}

/// Like [`plain`]. If `is_cut` is given, a truncated gzip stream ends early and sets it, instead of
/// causing an error.
pub(crate) fn plain_until_cut<'a>(
    input: impl Read + Send + 'a,
    is_cut: Option<&'a AtomicBool>,
) -> io::Result<Text<'a>> {
    let (start, bytes) = begun(input, START_BYTES)?;
    if !start.starts_with(&GZIP) {
        return decoded(&start, bytes);
    }
    let bytes = BufReader::with_capacity(BUFFER_BYTES, bytes);
    let (start, bytes) =
        begun(UntilCut { input: MultiGzDecoder::new(bytes), is_cut }, START_BYTES)?;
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

/// The first bytes of an input, and all of them.
pub(crate) type Begun<R> = (Vec<u8>, io::Chain<io::Cursor<Vec<u8>>, R>);

/// Makes the number of two bytes of UTF-16.
type Number = fn([u8; 2]) -> u16;

pub(crate) fn begun<R: Read>(mut input: R, bytes: u64) -> io::Result<Begun<R>> {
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
    // How long the mark is that editors of another system put first, and how UTF-16 has its numbers.
    let (mark, number): (usize, Option<Number>) = match *start {
        [0xEF, 0xBB, 0xBF, ..] => (3, None),
        [0xFF, 0xFE, ..] => (2, Some(u16::from_le_bytes)),
        [0xFE, 0xFF, ..] => (2, Some(u16::from_be_bytes)),
        // Without a mark: every other byte of what is ASCII is zero.
        [1..=255, 0, 1..=255, 0, ..] => (0, Some(u16::from_le_bytes)),
        [0, 1..=255, 0, 1..=255, ..] => (0, Some(u16::from_be_bytes)),
        _ => (0, None),
    };
    let mut text = BufReader::with_capacity(BUFFER_BYTES, bytes);
    text.fill_buf()?;
    text.consume(mark);
    let Some(number) = number else { return Ok(Box::new(text)) };
    let mut bytes = Vec::new();
    text.read_to_end(&mut bytes)?;
    let units = bytes.chunks(2).map(|two| number([two[0], two.get(1).copied().unwrap_or(0)]));
    let text: Result<String, _> = char::decode_utf16(units).collect();
    let text = text.map_err(|error| invalid(format!("not UTF-16: {error}")))?;
    Ok(Box::new(io::Cursor::new(text)))
}

/// What can be read more than once.
pub(crate) trait Again: Read + Send {
    fn again(&mut self) -> io::Result<()>;
}

impl Again for File {
    fn again(&mut self) -> io::Result<()> {
        self.rewind()
    }
}

/// A stream that is there once, with a copy of what was read of it.
pub(crate) struct Kept<R> {
    input: R,
    copy: io::Result<SpooledTempFile>,
    /// It is the copy's turn.
    is_again: bool,
}

impl<R: Read> Kept<R> {
    pub(crate) fn new(input: R) -> Self {
        Kept { input, copy: Ok(SpooledTempFile::new(COPY_MEMORY_BYTES)), is_again: false }
    }
}

impl<R: Read> Read for Kept<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if let (true, Ok(copy)) = (self.is_again, &mut self.copy) {
            let read = copy.read(buffer)?;
            if read > 0 || buffer.is_empty() {
                return Ok(read);
            }
            self.is_again = false;
        }
        let read = self.input.read(buffer)?;
        // Most streams are read once: without room for a copy that goes on.
        if let Ok(copy) = &mut self.copy
            && let Err(error) = copy.write_all(&buffer[..read])
        {
            self.copy = Err(error);
        }
        Ok(read)
    }
}

impl<R: Read + Send> Again for Kept<R> {
    fn again(&mut self) -> io::Result<()> {
        self.is_again = true;
        match &mut self.copy {
            Ok(copy) => copy.rewind(),
            Err(error) => {
                let message = format!(
                    "it has to be read twice, and there was no room for a copy ({error}); put it into a file"
                );
                Err(io::Error::new(error.kind(), message))
            }
        }
    }
}

/// What has no name of its own in a shell: `<(zcat …)`, `/dev/stdin`.
const PIPE: &str = "pipe";

/// What something is that is no file.
fn what(file_type: FileType) -> Option<&'static str> {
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
            let mut kept = Kept::new(&text[..]);
            for _ in 0..3 {
                (&mut kept).take(left_at).read_to_end(&mut Vec::new()).unwrap();
                kept.again().unwrap();
            }
            let mut whole = Vec::new();
            kept.read_to_end(&mut whole).unwrap();
            assert_eq!(whole, text, "left at {left_at}");
        }
        let mut kept = Kept::new(&text[..]);
        kept.copy = Err(io::ErrorKind::StorageFull.into());
        assert_eq!(kept.read(&mut [0; 10]).unwrap(), 10, "a copy is not needed yet");
        assert!(kept.again().unwrap_err().to_string().ends_with("put it into a file"));
    }

    #[test]
    fn what_a_person_wrote_is_read_as_any_editor_saved_it() {
        let folder = tempfile::tempdir().unwrap();
        let said = |bytes: &[u8]| {
            let path = folder.path().join("plan.json");
            std::fs::write(&path, bytes).unwrap();
            text_of(&path).map_err(|error| error.to_string())
        };
        let wide =
            |number: fn(u16) -> [u8; 2]| "\u{feff}{\"é\": 1}".encode_utf16().flat_map(number);
        assert_eq!(said(&wide(u16::to_le_bytes).collect::<Vec<_>>()).unwrap(), "{\"é\": 1}");
        assert_eq!(said(&wide(u16::to_be_bytes).collect::<Vec<_>>()).unwrap(), "{\"é\": 1}");
        assert_eq!(said("\u{feff}{}".as_bytes()).unwrap(), "{}");
        assert_eq!(said(b"{\xE9}").unwrap_err(), "it is no text in UTF-8");
    }

    #[test]
    fn devices_and_folders_are_refused() {
        for (path, what) in [("/dev/full", "device"), ("/dev/null", "device"), ("/", "folder")] {
            let error = open(Path::new(path)).unwrap_err().to_string();
            assert_eq!(error, format!("{path}: this is a {what}; copy what it holds to a file"));
        }
        assert!(matches!(open(Path::new("/no/such/file")), Err(CheckError::Read { .. })));
    }
}
