//! A minimal netlink(7) client.

use std::fs::File;
use std::io::{self, ErrorKind, Read, Write};

use nix::libc::NLM_F_REQUEST;
use nix::sys::socket::{AddressFamily, SockFlag, SockProtocol, SockType, socket};

const HEADER_BYTES: usize = 16;
/// The message types `NLMSG_ERROR` and `NLMSG_DONE`.
const ERROR: u16 = 2;
const DONE: u16 = 3;
/// The kernel sends at most this much in one datagram.
const ANSWER_BYTES: usize = 32 << 10;

/// Sends a request and passes each response message to `on_message`, until the end of a dump or an
/// acknowledgement.
pub(crate) fn send_request(
    protocol: SockProtocol,
    (kind, flags): (u16, i32),
    body: &[u8],
    mut on_message: impl FnMut(&[u8]),
) -> io::Result<()> {
    let (datagrams, own) = (SockType::Datagram, SockFlag::SOCK_CLOEXEC);
    let mut kernel = File::from(socket(AddressFamily::Netlink, datagrams, own, protocol)?);
    let length = u32::try_from(HEADER_BYTES + body.len()).expect("requests are short");
    let flags = u16::try_from(flags | NLM_F_REQUEST).expect("flags are 16 bits");
    let mut request = [length.to_ne_bytes(), [0; 4], [0; 4], [0; 4]].concat();
    request[4..6].copy_from_slice(&kind.to_ne_bytes());
    request[6..8].copy_from_slice(&flags.to_ne_bytes());
    request.extend(body);
    kernel.write_all(&request)?;
    let mut answer = vec![0; ANSWER_BYTES];
    loop {
        let length = kernel.read(&mut answer)?;
        let mut rest = &answer[..length];
        while let Some((kind, body, behind)) = message(rest) {
            match (kind, number(body, 0)) {
                // An `nlmsgerr` starts with a negative errno, or 0 for success.
                (DONE, _) | (ERROR, 0) => return Ok(()),
                (ERROR, negative) => {
                    return Err(io::Error::from_raw_os_error(negative.wrapping_neg() as i32));
                }
                _ => on_message(body),
            }
            rest = behind;
        }
        if length == 0 {
            return Err(ErrorKind::UnexpectedEof.into());
        }
    }
}

/// Splits off the first message. Returns its type, its payload and the remaining bytes.
fn message(bytes: &[u8]) -> Option<(u16, &[u8], &[u8])> {
    let kind = u16::from_ne_bytes(bytes.get(4..6)?.try_into().ok()?);
    let length = usize::try_from(number(bytes, 0)).ok()?;
    let body = bytes.get(HEADER_BYTES..length)?;
    Some((kind, body, bytes.get(length.next_multiple_of(4)..).unwrap_or_default()))
}

/// The `u32` at offset `at`, or 0 if that is out of bounds.
pub(crate) fn number(bytes: &[u8], at: usize) -> u32 {
    let bytes = bytes.get(at..at + 4).and_then(|bytes| bytes.try_into().ok());
    bytes.map_or(0, u32::from_ne_bytes)
}
