//! List-append transactions: the steps that a client sends, and what it has read if they commit.

use std::fmt;

/// Several reads and appends that must take effect together or not at all.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Transaction {
    /// The steps, in order. A read sees the appends of earlier steps.
    pub steps: Vec<TransactionStep>,
    /// The session id and the sequence number, as in [`crate::Request::Write`]. With session 0,
    /// the transaction is applied every time it is sent.
    pub command: (u64, u64),
}

impl Transaction {
    /// A transaction outside of any session.
    pub fn new(steps: Vec<TransactionStep>) -> Self {
        Self { steps, command: (0, 0) }
    }

    /// Sets the session id and the sequence number.
    #[must_use]
    pub fn in_session(self, command: (u64, u64)) -> Self {
        Self { command, ..self }
    }

    /// Whether it has no appends. A lost response is then a definite failure.
    pub fn is_read_only(&self) -> bool {
        self.steps.iter().all(|step| step.element().is_none())
    }

    /// The keys of the read steps, in order.
    pub fn read_keys(&self) -> impl Iterator<Item = &str> {
        self.steps.iter().filter(|step| step.element().is_none()).map(TransactionStep::key)
    }
}

/// One step of a [`Transaction`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TransactionStep {
    /// Reads the whole list of a key.
    Read {
        /// The key.
        key: String,
    },
    /// Adds an element to the end of a key's list. An absent key counts as an empty list.
    Append {
        /// The key.
        key: String,
        /// The element. A run never uses one twice.
        element: u64,
    },
}

impl TransactionStep {
    /// The key that the step reads or appends to.
    pub fn key(&self) -> &str {
        match self {
            Self::Read { key } | Self::Append { key, .. } => key,
        }
    }

    /// The element of an append, or `None` for a read.
    pub fn element(&self) -> Option<u64> {
        match self {
            Self::Read { .. } => None,
            Self::Append { element, .. } => Some(*element),
        }
    }
}

/// The response to a transaction that has committed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Committed {
    /// The result of each read step, in order. Appends have no entry.
    pub reads: Vec<ListValue>,
    /// The id that the responding node reported, or 0 if it reported none.
    pub node: u32,
    /// The term that the node reported.
    pub term: Option<u64>,
}

impl Committed {
    /// A response that names no node and no term.
    pub fn new(reads: Vec<ListValue>) -> Self {
        Self { reads, node: 0, term: None }
    }

    /// Sets the responding node and its term.
    #[must_use]
    pub fn at(self, node: u32, term: Option<u64>) -> Self {
        Self { node, term, ..self }
    }
}

/// The result of a read step.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ListValue {
    /// The key does not exist.
    Absent,
    /// The elements, oldest first.
    Elements(Vec<u64>),
    /// A value that is not a list of numbers. No transaction can have written it.
    Malformed(String),
}

impl ListValue {
    /// The text to append to a stored value for one element. The terminator keeps adjacent
    /// elements apart.
    pub fn stored_element(element: u64) -> String {
        format!("{element};")
    }

    /// Parses a value that was built with [`Self::stored_element`], such as `1;5;`. `None` means
    /// that the key is absent.
    pub fn from_stored(stored: Option<&[u8]>) -> Self {
        let Some(stored) = stored else { return Self::Absent };
        let text = String::from_utf8_lossy(stored);
        let elements = text.split_inclusive(';').map(|word| word.strip_suffix(';')?.parse().ok());
        let elements: Option<Vec<u64>> = elements.collect();
        elements.map_or_else(|| Self::Malformed(text.into_owned()), Self::Elements)
    }
}

impl fmt::Display for ListValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Absent => f.write_str("null"),
            Self::Elements(elements) => write!(f, "{elements:?}"),
            Self::Malformed(text) => write!(f, "{text:?}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_elements_form_a_list() {
        let parse = |text: &str| ListValue::from_stored(Some(text.as_bytes()));
        assert_eq!(ListValue::from_stored(None), ListValue::Absent);
        assert_eq!(parse(""), ListValue::Elements(Vec::new()));
        assert_eq!(parse(&[7, 12].map(ListValue::stored_element).concat()).to_string(), "[7, 12]");
        for text in ["7;12", "7;;", "x;", "-1;"] {
            assert_eq!(parse(text), ListValue::Malformed(text.into()));
        }
    }
}
