//! The parts of the explanation of a finding that all outputs share.

pub(crate) mod causes;
pub(crate) mod correlation;
pub(crate) mod isolation;
