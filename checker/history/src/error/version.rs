//! Rejects files whose format is newer than this build supports.

use std::fmt;

use serde::Deserialize;

/// The error for a format version that is too new. This build might misread such a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Newer {
    version: u64,
    known: u32,
}

impl Newer {
    /// Returns the error if `version` is greater than `known`.
    pub fn than(known: u32, version: u64) -> Option<Newer> {
        (version > u64::from(known)).then_some(Newer { version, known })
    }

    /// Like [`Newer::than`] for the `schema_version` of a JSON object. Returns `None` if the text
    /// is not such an object or has no version.
    pub fn in_json(known: u32, text: &[u8]) -> Option<Newer> {
        #[derive(Deserialize)]
        struct Version {
            schema_version: u64,
        }
        let Version { schema_version } = serde_json::from_slice(text).ok()?;
        Newer::than(known, schema_version)
    }
}

impl fmt::Display for Newer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Newer { version, known } = self;
        write!(
            f,
            "schema_version {version} is newer than {known}, the latest that this build \
             supports: use a newer whitewater"
        )
    }
}
