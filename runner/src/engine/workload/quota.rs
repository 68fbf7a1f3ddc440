//! Notices that the run's large values have filled a quota of the server.
//!
//! A correct server then refuses every write. The run must end before that counts as an outage.

use whitewater_checker::internal::MILLISECOND;

/// Parts of the errors of HTTP servers, etcd, Redis and NATS, in lower case.
const SIGNS: [&str; 5] =
    ["quota", "returned 507", "database space exceeded", "maxmemory", "maximum bytes exceeded"];
/// A full disk is one of our faults, and a server must recover from it.
const FULL_DISK: &str = "no space left";
/// A server may free space by itself.
const PATIENCE_NS: u64 = 3_000 * MILLISECOND;

#[derive(Clone, Debug, Default)]
pub(crate) struct QuotaWatch {
    /// The first such error since the last acknowledged write.
    since_ns: Option<u64>,
    /// The server's error, once it has lasted.
    pub(crate) exceeded: Option<String>,
}

impl QuotaWatch {
    /// Notes the error of a write, or `None` for its success.
    pub(super) fn note(&mut self, now_ns: u64, error: Option<&str>) {
        let Some(error) = error else { return *self = Self::default() };
        let text = error.to_lowercase();
        let is_quota = SIGNS.iter().any(|it| text.contains(it)) && !text.contains(FULL_DISK);
        if is_quota && now_ns >= *self.since_ns.get_or_insert(now_ns) + PATIENCE_NS {
            self.exceeded = Some(error.to_owned());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lasting_quota_error_counts() {
        let is_exceeded = |errors: [Option<&str>; 3]| {
            let mut watch = QuotaWatch::default();
            (0..).zip(errors).for_each(|(at, error)| watch.note(at * PATIENCE_NS, error));
            watch.exceeded.is_some()
        };
        let quota = Some("PUT /k1 returned 507");
        assert!(is_exceeded([quota, Some("no leader"), quota]));
        assert!(!is_exceeded([quota, None, quota]));
        assert!(!is_exceeded([Some("PUT /k1 returned 507 No space left on device"); 3]));
    }
}
