//! Names this build of Whitewater.
//!
//! Only the topmost crate is compiled with the commit, so that a new commit does not compile the others again.

use std::sync::OnceLock;

static COMMIT: OnceLock<&str> = OnceLock::new();

/// Only the first call has an effect.
pub fn set_commit(commit: &'static str) {
    COMMIT.get_or_init(|| commit);
}

/// It is empty if the sources did not tell.
pub fn commit() -> &'static str {
    COMMIT.get().copied().unwrap_or_default()
}

/// The version number with the commit, which is what tells releases apart.
pub fn text() -> &'static str {
    static TEXT: OnceLock<String> = OnceLock::new();
    match commit() {
        "" => env!("CARGO_PKG_VERSION"),
        commit => TEXT.get_or_init(|| format!("{} ({commit})", env!("CARGO_PKG_VERSION"))),
    }
}
