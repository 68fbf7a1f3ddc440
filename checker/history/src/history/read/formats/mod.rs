//! The file formats of histories, one parser each. [`detect`] chooses among them.

pub(crate) mod comments;
pub(crate) mod detect;
pub(crate) mod edn;
pub(crate) mod log;
pub(crate) mod records;
pub(crate) mod scan;
