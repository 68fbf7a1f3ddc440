//! Lets the tracer of a deterministic run forward a direction's data while no fault affects it.

use std::fs::File;
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{LazyLock, OnceLock};
use std::time::Duration;

use tokio::net::TcpStream;
use whitewater_redirect::traced::{self, BYPASS, BYPASSED_BYTES, END_BYPASS, encode};

#[derive(Debug, Default)]
pub(super) struct Bypass {
    /// The direction's number in the tracer, from its first use on.
    link: OnceLock<u32>,
}

impl Bypass {
    /// The tracer declines if either socket still has data. The proxy then simply gets the next data too.
    pub(super) fn begin(&self, from: &TcpStream, to: &TcpStream, latency: Duration) {
        static LINKS: AtomicU32 = AtomicU32::new(0);
        let link = *self.link.get_or_init(|| LINKS.fetch_add(1, Ordering::Relaxed));
        let [from, to] = [from, to].map(|it| it.as_raw_fd().into());
        let request = encode(&[from, to, link.into(), latency.as_nanos() as i64]);
        traced::request(BYPASS, &request).expect("only a traced process asks");
    }

    /// Once this returns, the proxies get all data again.
    pub(super) fn end(&self) {
        if let Some(&link) = self.link.get() {
            traced::request(END_BYPASS, &encode(&[link.into()]))
                .expect("the tracer has answered before");
        }
    }

    /// The number of bytes that the tracer has forwarded.
    pub(super) fn passed(&self) -> u64 {
        static COUNTS: LazyLock<File> =
            LazyLock::new(|| File::open(BYPASSED_BYTES).expect("the tracer creates it"));
        let mut word = [0; 8];
        if let Some(&link) = self.link.get() {
            // A link beyond the end of the file is never bypassed.
            let _ = COUNTS.read_at(&mut word, 8 * u64::from(link));
        }
        u64::from_ne_bytes(word)
    }
}
