//! The effects of the fault language. Each can hit any nodes, and is stored in a plan under the slug of
//! one fault that has it. The catalogue's other faults are shorthands for an effect with a choice of nodes.

use super::admin::{
    DEMOTE, READDRESS, REQUEST_ADD, REQUEST_DEMOTE, REQUEST_PROMOTE, REQUEST_REMOVE,
    REQUEST_TRANSFER,
};
use super::process::PLAIN_KILL;
use Impact::*;

#[derive(Debug, PartialEq, Eq)]
pub struct NamedEffect {
    /// Its name in programs.
    pub word: &'static str,
    pub slug: &'static str,
    pub impact: Impact,
}

/// What an effect means for the statements around it. This also gives it its place in the [grid](crate::nemesis::grid).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Impact {
    /// An absence that can begin at an exact instant, such as a durability step.
    Crash,
    /// The others can go on without the nodes.
    Absence,
    /// The nodes may be of no use, and may still keep the others from replacing them.
    Disruption,
    /// The nodes keep working, but slowly enough that another fault can hit them inside a recovery.
    Prolongation,
    /// The nodes keep working.
    Degradation,
    /// It needs a working cluster to begin and to end.
    Request,
    /// A correct server need not survive it together with another fault.
    Exclusive,
}

pub(crate) const ISOLATE_EACH: &str = "partition-isolate-each";
pub(crate) const TERMINATE: &str = "kill-terminate";
pub(crate) const DELAY: &str = "link-delay-random";
pub(crate) const SLOW_DISK: &str = "disk-slow-random";
pub(crate) const ERASE_ANY: &str = "erase-any";
pub const HALT: &str = "disk-halt-thread";
pub(crate) const STALL: &str = "link-stall-transfer";
pub const POWER_LOSS: &str = "power-random";
/// `crash` is the first of these that a run can have.
pub(crate) const CRASH: [&str; 2] = [POWER_LOSS, PLAIN_KILL];

const fn effect(word: &'static str, slug: &'static str, impact: Impact) -> NamedEffect {
    NamedEffect { word, slug, impact }
}

pub(crate) static EFFECTS: &[NamedEffect] = &[
    effect("kill", PLAIN_KILL, Crash),
    effect("power", POWER_LOSS, Crash),
    effect("terminate", TERMINATE, Absence),
    effect("pause", "pause-random", Absence),
    effect("isolate", "partition-isolate-random", Absence),
    effect("isolate-each", ISOLATE_EACH, Absence),
    effect("isolate-with-clients", "partition-with-clients", Absence),
    effect("drop-incoming", "partition-incoming", Disruption),
    effect("drop-outgoing", "partition-outgoing", Absence),
    effect("cut-between", "partition-between", Disruption),
    effect("hold", "partition-hold", Absence),
    effect("hold-each", "partition-hold-each", Absence),
    effect("hold-incoming", "partition-hold-incoming", Disruption),
    effect("hold-outgoing", "partition-hold-outgoing", Absence),
    effect("delay", DELAY, Prolongation),
    effect("throttle", "link-slow-random", Prolongation),
    effect("reset", "link-reset-random", Disruption),
    effect("stall-transfer", STALL, Prolongation),
    effect("lose", "loss-random", Prolongation),
    effect("slow-disk", SLOW_DISK, Prolongation),
    effect("hang-disk", "disk-hang", Prolongation),
    effect("halt-thread", HALT, Prolongation),
    effect("fail-sync", "disk-fails-random", Disruption),
    effect("fill-disk", "disk-full-random", Disruption),
    effect("tear-write", "disk-torn-random", Absence),
    effect("fail-one-write", "io-write-random", Disruption),
    effect("fail-one-sync", "io-sync", Disruption),
    effect("fail-one-step", "io-step", Disruption),
    effect("fail-one-read", "io-read", Disruption),
    effect("keep-disk-full", "io-full", Disruption),
    effect("clock-jump", "clock-jump-random", Degradation),
    effect("clock-back", "clock-jump-back", Degradation),
    effect("clock-speed", "clock-speed-random", Degradation),
    effect("remove", "membership-remove-follower", Request),
    effect("demote", DEMOTE, Request),
    effect("request-remove", REQUEST_REMOVE, Request),
    effect("request-demote", REQUEST_DEMOTE, Request),
    effect("request-add", REQUEST_ADD, Request),
    effect("request-promote", REQUEST_PROMOTE, Request),
    effect("request-transfer", REQUEST_TRANSFER, Request),
    effect("transfer-to", "transfer-follower", Request),
    effect("custom", "custom-random", Request),
    effect("replace", "membership-replace-follower", Exclusive),
    effect("readdress", READDRESS, Exclusive),
    effect("corrupt", "corruption-flip-random", Exclusive),
    effect("erase", ERASE_ANY, Exclusive),
    effect("swap", "swap-random", Exclusive),
];

impl NamedEffect {
    pub fn family(&self) -> &'static super::Family {
        super::find(self.slug).expect("every effect is in the catalogue").0
    }

    /// Whether some work stands still until the fault ends.
    pub fn suspends(&self) -> bool {
        ["disk-hang", HALT, STALL].contains(&self.slug)
    }

    pub(crate) fn slows_disk(&self) -> bool {
        self.impact == Prolongation && self.slug.starts_with(super::DISK.name)
    }
}

pub fn named(word: &str) -> Option<&'static NamedEffect> {
    EFFECTS.iter().find(|it| it.word == word)
}

pub fn of_slug(slug: &str) -> Option<&'static NamedEffect> {
    EFFECTS.iter().find(|it| it.slug == slug)
}
