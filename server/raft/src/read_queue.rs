//! The queues of reads in progress, one for each stage described in `read`.

use std::collections::{BTreeMap, VecDeque};

use crate::message::{Index, Message, NodeId};

/// The source of a read.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Origin {
    /// This node's driver.
    Local(u64),
    /// Another node, with its request message and context.
    Remote(Message, u64),
}

/// The condition that confirms a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Confirmation {
    /// A quorum answers this heartbeat round.
    Round(u64),
    /// The entry at the read's index is committed.
    Commit,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Unread {
    pub(crate) origin: Origin,
    pub(crate) age_ticks: u32,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Confirming {
    pub(crate) origin: Origin,
    pub(crate) index: Index,
    pub(crate) by: Confirmation,
    pub(crate) age_ticks: u32,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Forwarded {
    pub(crate) contexts: Vec<u64>,
    pub(crate) age_ticks: u32,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Applying {
    pub(crate) context: u64,
    pub(crate) round: u64,
    pub(crate) confirmed: Vec<NodeId>,
    pub(crate) age_ticks: u32,
}

/// All reads in progress on a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Reads {
    pub(crate) unread: Vec<Unread>,
    pub(crate) confirming: VecDeque<Confirming>,
    pub(crate) forwarded: BTreeMap<u64, Forwarded>,
    /// Keyed by index and then by arrival order.
    pub(crate) applying: BTreeMap<(Index, u64), Applying>,
    arrivals: u64,
    pub(crate) failed: Vec<u64>,
}

impl Reads {
    /// Queues a confirmed read until the state machine reaches `index`.
    pub(crate) fn confirm(
        &mut self,
        index: Index,
        context: u64,
        round: u64,
        confirmed: Vec<NodeId>,
    ) {
        self.arrivals += 1;
        let read = Applying { context, round, confirmed, age_ticks: 0 };
        self.applying.insert((index, self.arrivals), read);
    }

    /// Ages every read by one tick. Expired reads in the first two queues are returned, because
    /// they may need a reply, and other expired reads are failed.
    pub(crate) fn tick(&mut self, limit: u32) -> Vec<Origin> {
        let is_old = |age_ticks: &mut u32| {
            *age_ticks += 1;
            *age_ticks >= limit
        };
        let unread = self.unread.extract_if(.., |read| is_old(&mut read.age_ticks));
        let mut origins: Vec<Origin> = unread.map(|read| read.origin).collect();
        self.confirming.retain_mut(|read| {
            let is_old = is_old(&mut read.age_ticks);
            if is_old {
                origins.push(read.origin.clone());
            }
            !is_old
        });
        let forwarded = self.forwarded.extract_if(.., |_, read| is_old(&mut read.age_ticks));
        self.failed.extend(forwarded.flat_map(|(_, read)| read.contexts));
        let applying = self.applying.extract_if(.., |_, read| is_old(&mut read.age_ticks));
        self.failed.extend(applying.map(|(_, read)| read.context));
        origins
    }
}
