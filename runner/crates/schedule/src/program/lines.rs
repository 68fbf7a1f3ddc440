//! Splits a program into lines, and matches its braces.

use std::mem;

use super::error::{Mistake, ProgramError};

pub const BYTES_MAX: usize = 1 << 20;
const LINE_BYTES_MAX: usize = 1_000;
pub(super) const DEPTH_MAX: usize = 8;

/// A line without its comment, and the block that it opens.
pub(super) struct Line<'t> {
    pub(super) number: usize,
    pub(super) text: &'t str,
    pub(super) block: Option<Vec<Line<'t>>>,
}

pub(super) fn nest(text: &str) -> Result<Vec<Line<'_>>, ProgramError> {
    let too_large =
        |line, limit, unit| Err(ProgramError { line, mistake: Mistake::TooLarge { limit, unit } });
    if text.len() > BYTES_MAX {
        return too_large(1, BYTES_MAX, "bytes");
    }
    let (mut lines, mut outer) = (Vec::new(), Vec::new());
    for (text, number) in text.trim_start_matches('\u{feff}').lines().zip(1..) {
        match text.split('#').next().unwrap_or_default().trim() {
            "" => {}
            text if text.len() > LINE_BYTES_MAX => {
                return too_large(number, LINE_BYTES_MAX, "bytes in a line");
            }
            "}" => {
                let mistake = Mistake::Misplaced("no block is open here; remove this `}`");
                let (before, number, text) =
                    outer.pop().ok_or(ProgramError { line: number, mistake })?;
                let block = Some(mem::replace(&mut lines, before));
                lines.push(Line { number, text, block });
            }
            text => match text.strip_suffix('{') {
                Some(_) if outer.len() == DEPTH_MAX => {
                    return too_large(number, DEPTH_MAX, "nested blocks");
                }
                Some(head) => outer.push((mem::take(&mut lines), number, head)),
                None => lines.push(Line { number, text, block: None }),
            },
        }
    }
    outer
        .pop()
        .map_or(Ok(lines), |(_, line, _)| Err(ProgramError { line, mistake: Mistake::Unclosed }))
}
