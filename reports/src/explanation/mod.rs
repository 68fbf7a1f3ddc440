//! The parts of the explanation of a finding that all outputs share.

pub(crate) mod causes;
pub(crate) mod client_errors;
pub(crate) mod correlation;
pub(crate) mod damaged_key;
pub(crate) mod distinct;
pub(crate) mod isolation;
pub(crate) mod needed;
pub(crate) mod pattern;
pub(crate) mod progress;
pub(crate) mod undecided;
