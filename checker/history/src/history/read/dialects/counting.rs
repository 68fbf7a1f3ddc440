//! The operation names that counter histories use for an addition.
//!
//! All of them become [`Function::Add`](crate::history::Function::Add) with a signed amount. The name decides the sign, the
//! default amount, and whether the completion holds the new sum.

/// The name that an addition was recorded under.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Counting {
    AddAndGet,
    Increment,
    IncrementAndGet,
    Decrement,
    DecrementAndGet,
}

impl Counting {
    /// Returns `None` for a plain `add` and for operations that are not additions.
    #[inline]
    pub(crate) fn from_word(word: &[u8]) -> Option<Counting> {
        match word {
            b"add-and-get" => Some(Counting::AddAndGet),
            b"increment" | b"incr" => Some(Counting::Increment),
            b"increment-and-get" | b"incr-and-get" => Some(Counting::IncrementAndGet),
            b"decrement" | b"decr" => Some(Counting::Decrement),
            b"decrement-and-get" | b"decr-and-get" => Some(Counting::DecrementAndGet),
            _ => None,
        }
    }

    pub(crate) fn subtracts(self) -> bool {
        matches!(self, Counting::Decrement | Counting::DecrementAndGet)
    }

    /// Whether the name says that the completion holds the new sum.
    pub(crate) fn returns_sum(self) -> bool {
        !matches!(self, Counting::Increment | Counting::Decrement)
    }
}
