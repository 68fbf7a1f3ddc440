//! How a process in a deterministic run talks to its tracer (`whitewater-tracer`).
//!
//! A request is a `prctl` with an option that Linux does not have, so it fails harmlessly if there is no tracer.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::LazyLock;

use crate::kernel;

/// The option of `prctl`. The other arguments are the kind of request, a buffer, its length and its capacity.
pub const CONTROL: i32 = 0x5757_5452;
const PING: u64 = 0;
/// Sends a message to the process that started the tracer, and returns its answer.
pub const ASK_HOST: u64 = 1;
/// Passes the socket on which the tracer is to send the caller's [`SUPERVISED`] calls.
pub const SET_SUPERVISOR: u64 = 3;
/// Changes the clocks of a process.
pub const CHANGE_CLOCKS: u64 = 4;
/// Passes two sockets of a proxy, the number of their link and its latency in nanoseconds. If neither has data waiting, the
/// tracer forwards the data for the first socket as if the proxy had written it to the second, until the proxy gets data again.
pub const BYPASS: u64 = 5;
/// Ends every bypass of the link with this number.
pub const END_BYPASS: u64 = 6;
/// The file that has a word for each link, with the number of bytes that have bypassed its proxies.
pub const BYPASSED_BYTES: &str = "/dev/shm/bypassed";
/// The file that has a line with the address and the inode of each listening TCP socket. Polling it needs no stop.
pub const LISTENERS: &str = "/dev/shm/listeners";

/// The data with which a filter marks a call for the supervisor. The tracer sends it as the thread, the number and six
/// arguments. The answer is the thread, and an error number or [`CONTINUE`].
pub const SUPERVISED: u32 = 1;
/// The answer that lets a call be executed.
pub const CONTINUE: i64 = -1;

/// A `recv` with exactly these flags does not stop in the tracer. The second flag has no effect on that call. If it
/// fails with another error than EAGAIN, only an ordinary read gives the result that TCP would.
pub const UNTRACED_RECEIVE: i32 = libc::MSG_DONTWAIT | libc::MSG_CMSG_CLOEXEC;

const REPLY_BYTES_MAX: usize = 64 << 10;

/// Whether this process is part of a deterministic run.
pub fn is_traced() -> bool {
    static IS_TRACED: LazyLock<bool> = LazyLock::new(|| request(PING, &[]).is_ok());
    *IS_TRACED
}

/// Sends a request to the tracer, and returns its reply.
pub fn request(kind: u64, body: &[u8]) -> io::Result<Vec<u8>> {
    // Clearing a large buffer would take longer than most requests.
    let reply_bytes = if kind == ASK_HOST { REPLY_BYTES_MAX } else { 16 };
    let mut buffer = vec![0; body.len().max(reply_bytes)];
    buffer[..body.len()].copy_from_slice(body);
    let length = kernel::ask_tracer::<CONTROL>(kind, &mut buffer, body.len())?;
    buffer.truncate(length);
    Ok(buffer)
}

/// Reads a file without stopping in the tracer, which therefore cannot hide what varies in `/proc`.
pub fn read_untraced(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    let (file, mut all, mut part) = (File::open(path)?, Vec::with_capacity(4096), [0; 4096]);
    while let length @ 1.. = file.read_at(&mut part, all.len() as u64)? {
        all.extend(&part[..length]);
    }
    Ok(all)
}

/// Encodes a message that consists of numbers.
pub fn encode(words: &[i64]) -> Vec<u8> {
    words.iter().flat_map(|word| word.to_ne_bytes()).collect()
}

/// The inverse of [`encode`]. Missing numbers are 0.
pub fn decode<const N: usize>(bytes: &[u8]) -> [i64; N] {
    std::array::from_fn(|index| {
        bytes.as_chunks().0.get(index).map_or(0, |it| i64::from_ne_bytes(*it))
    })
}
