//! `whitewater compare --failure`: says whether a build fixes one failure, or which commit introduced it.

mod bisect;
mod conclusion;
mod fix;
mod inquiry;

use super::arguments::CompareArguments;
use crate::console::exit::Exit;
use inquiry::Inquiry;

pub(super) fn run(arguments: &CompareArguments, name: &str) -> anyhow::Result<Exit> {
    let mut inquiry = Inquiry::open(arguments, name)?;
    let conclusion =
        if arguments.bisect { bisect::search(&mut inquiry)? } else { fix::test(&mut inquiry)? };
    conclusion.report(inquiry)
}
