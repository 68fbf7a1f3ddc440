//! Formatting primitives: HTML, SVG, symbols, numbers and times.

pub(crate) mod html;
pub(crate) mod palette;
pub(crate) mod svg;
pub(crate) mod words;
