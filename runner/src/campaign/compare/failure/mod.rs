//! `whitewater compare --failure`: says whether a build fixes one failure.

mod conclusion;
mod fix;
mod inquiry;

use super::arguments::CompareArguments;
use crate::console::exit::Exit;
use inquiry::Inquiry;

pub(super) fn run(arguments: &CompareArguments, name: &str) -> anyhow::Result<Exit> {
    let mut inquiry = Inquiry::open(arguments, name)?;
    let conclusion = fix::test(&mut inquiry)?;
    conclusion.report(inquiry)
}
