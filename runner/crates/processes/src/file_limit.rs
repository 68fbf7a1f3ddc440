//! Raises the runner's limit on open files, and gives the original limit back to its children.
//!
//! A server must see the limit that it would have without the runner. A high one breaks programs that
//! use `select`, and stalls those that close every possible descriptor.

use std::process::Command;
use std::sync::OnceLock;

use nix::sys::resource::{Resource, getrlimit, setrlimit};

/// Passes the original soft limit to a helper process.
const VARIABLE: &str = "WHITEWATER_ORIGINAL_FILE_LIMIT";

static ORIGINAL: OnceLock<u64> = OnceLock::new();

/// Raises the soft limit to the hard limit. A failure is ignored.
pub fn raise_file_limit() {
    if let Ok((soft, hard)) = getrlimit(Resource::RLIMIT_NOFILE) {
        ORIGINAL.get_or_init(|| soft);
        let _ = setrlimit(Resource::RLIMIT_NOFILE, hard, hard);
    }
}

/// Tells a helper process the original limit, if it has been raised.
pub(crate) fn pass_to(helper: &mut Command) {
    helper.envs(ORIGINAL.get().map(|soft| (VARIABLE, soft.to_string())));
}

/// Restores the original limit in a helper process that is about to execute `program`.
pub fn restore_file_limit(program: &mut Command) {
    program.env_remove(VARIABLE);
    let original = std::env::var(VARIABLE).ok().and_then(|soft| soft.parse().ok());
    if let (Some(soft), Ok((_, hard))) = (original, getrlimit(Resource::RLIMIT_NOFILE)) {
        let _ = setrlimit(Resource::RLIMIT_NOFILE, soft, hard);
    }
}
