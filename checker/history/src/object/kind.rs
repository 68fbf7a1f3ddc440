//! The name of a model.

use std::fmt;

/// Identifies a built-in model. The names follow Knossos and Jepsen if they have the same model.
/// Each model's module has a constant for it, such as [`crate::object::register::KIND`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ModelKind {
    word: &'static str,
    count: Option<u32>,
}

impl ModelKind {
    pub(crate) const fn new(word: &'static str, count: Option<u32>) -> ModelKind {
        ModelKind { word, count }
    }

    /// The model's name, without a count.
    pub fn word(self) -> &'static str {
        self.word
    }

    /// The count in the model's name, such as a semaphore's permits.
    pub fn count(self) -> Option<u32> {
        self.count
    }

    /// The indefinite article for the model's name: `a` or `an`.
    pub fn article(self) -> &'static str {
        if self.word.starts_with(['a', 'o', 'u']) { "an" } else { "a" }
    }
}

/// Formats the model as on the command line: `register`, `semaphore=2`.
impl fmt::Display for ModelKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.count {
            Some(count) => write!(f, "{}={count}", self.word),
            None => f.write_str(self.word),
        }
    }
}
