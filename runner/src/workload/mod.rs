//! What clients ask of the cluster.
//!
//! Everything but the [`driver`] is pure. The [`generator`] says what to do next and learns from
//! answers; who asks, when, and of which node is a [`Client`]'s business. The driver does what clients want
//! on a real cluster, the simulator's queue on a virtual one.

pub(crate) mod catalogue;
mod client;
mod driver;
mod generator;
mod scrutiny;

use std::collections::BTreeSet;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use whitewater_reports::together;
use whitewater_target::{Change, Offer, Offers};

use catalogue::{Card, Kind, Need, number};
pub(crate) use client::{Client, ClientSetup, Doze, Input, Step};
pub(crate) use driver::{Crew, Worker};
pub(crate) use generator::{Counts, Shared, Tally, Task, Work};
pub(crate) use scrutiny::Scrutiny;

/// What clients do, as a plan says it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct WorkloadPlan {
    /// One workload, or several with commas between them: then each has its share of the keys.
    pub(crate) name: String,
    pub(crate) clients: u32,
    pub(crate) keys: u32,
    /// Operations a second, all clients together; 0: as fast as they are answered.
    pub(crate) rate: u32,
    /// How long one operation may take, milliseconds.
    pub(crate) operation_deadline_ms: u64,
    /// A key is left for a new one after this many operations, so that each stays cheap to check.
    pub(crate) operations_per_key: u32,
    /// A key is left for a new one after this many operations with an unknown outcome, which are what
    /// makes checking dear.
    pub(crate) unknown_per_key: u32,
    /// Kinds of operation of the workload that the target does not offer.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) without: Vec<String>,
    /// Kinds of operation that are made of a read and a cas, as the target has no such request.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) by_cas: Vec<String>,
    /// At the end every key is read through every node, where nothing else tells whether they hold the same.
    #[serde(default, skip_serializing_if = "is_false")]
    pub(crate) reads_at_every_node: bool,
    /// What clients do beside that, so that wrong answers show.
    #[serde(default, skip_serializing_if = "Scrutiny::is_none")]
    pub(crate) scrutiny: Scrutiny,
}

impl WorkloadPlan {
    pub(crate) fn of(name: &str) -> Self {
        let cards = catalogue::cards(name);
        let least = |of: fn(&&Card) -> u32| cards.iter().map(of).min().unwrap_or(1);
        Self {
            name: name.into(),
            clients: 10,
            keys: 20,
            rate: 1_000,
            operation_deadline_ms: 1_000,
            operations_per_key: least(|card| card.operations_per_key),
            unknown_per_key: least(|card| card.unknown_per_key),
            without: Vec::new(),
            by_cas: Vec::new(),
            reads_at_every_node: false,
            scrutiny: Scrutiny::default(),
        }
    }

    /// Refuses workloads that there are not, or that do not go together.
    pub(crate) fn validate(&self) -> Result<(), String> {
        let Self { name, keys, .. } = self;
        let cards = catalogue::cards(name);
        let count = name.split(',').count();
        if cards.len() < count {
            let known = catalogue::names().join(", ");
            return Err(format!("workload.name is `{name}`, known are {known}"));
        }
        let distinct: BTreeSet<&str> = name.split(',').collect();
        match cards.iter().find(|card| !card.has_reads()) {
            _ if count == 1 => Ok(()),
            _ if distinct.len() < count => Err(format!("--workload {name}: name each one once")),
            Some(Card { name: alone, .. }) => Err(format!(
                "--workload {name}: `{alone}` has no reads, which half of the clients of the others do; give it a run of its own"
            )),
            None if (*keys as usize) < count => {
                Err(format!("--workload {name}: each needs a key, so the least --keys is {count}"))
            }
            None => Ok(()),
        }
    }

    #[cfg(test)]
    pub(crate) fn of_tests() -> Self {
        Self::of(catalogue::DEFAULT)
    }
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde hands out references")]
fn is_false(flag: &bool) -> bool {
    !flag
}

/// The kinds of operation of a workload, with their shares in percent: those that its target offers.
pub(crate) fn kinds(workload: &WorkloadPlan) -> Vec<(&'static str, u32)> {
    let cards = catalogue::cards(&workload.name);
    let all = cards.iter().flat_map(|card| card.kinds);
    let is_there = |kind: &&Kind| !workload.without.iter().any(|missing| missing == kind.word);
    let shares = together(all.filter(is_there).map(|kind| (kind.word, kind.percent)));
    let mean = |percents: Vec<u32>| percents.iter().sum::<u32>() / cards.len() as u32;
    shares.into_iter().map(|(word, percents)| (word, mean(percents))).collect()
}

/// Fits a workload to what clients of a target can ask for: what it has not is made of a cas, or left out.
///
/// # Errors
/// Where the workload is nothing without it; in words.
pub(crate) fn offered(workload: WorkloadPlan, offers: &Offers) -> Result<WorkloadPlan, String> {
    let (mut without, mut by_cas) = (Vec::new(), Vec::new());
    for kind in catalogue::cards(&workload.name).iter().flat_map(|card| card.kinds) {
        match kind.needs {
            Need::Nothing => {}
            Need::Wish(offer) | Need::OrCas(offer) | Need::Must(offer) if offers.has(offer) => {}
            Need::Wish(_) => without.push(kind.word.to_owned()),
            Need::OrCas(_) if offers.has(Offer::Cas) => by_cas.push(kind.word.to_owned()),
            Need::OrCas(offer) | Need::Must(offer) => {
                let or = if kind.needs == Need::Must(offer) { "" } else { ", or cas" };
                return Err(format!(
                    "--workload {} needs a target whose clients can {}{or}: describe how they do, or take \
                     --workload register",
                    workload.name,
                    offer.name(),
                ));
            }
        }
    }
    // Sets and counters both add.
    by_cas.sort_unstable();
    by_cas.dedup();
    Ok(WorkloadPlan { without, by_cas, ..workload })
}

/// What a run has to say of how a workload was fitted to its target; `None`: it is as it stands in the book.
pub(crate) fn fitting(workload: &WorkloadPlan) -> Option<String> {
    let WorkloadPlan { name, without, by_cas, .. } = workload;
    let has_none = |words: &[String], what: &str| {
        let says = format!("{} {what}, as the target has no such request", words.join(", "));
        (!words.is_empty()).then_some(says)
    };
    let made = has_none(by_cas, "is made of a read and a cas");
    let left_out = has_none(without, "is left out");
    let said: Vec<String> = made.into_iter().chain(left_out).collect();
    (!said.is_empty()).then(|| format!("workload {name}: {}", said.join("; ")))
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Operation {
    pub(crate) key: String,
    /// The place among the keys in use that the key held.
    pub(crate) slot: usize,
    pub(crate) action: Action,
    pub(crate) way: Way,
    /// The node that is asked first; `None`: whichever the client asks.
    pub(crate) node: Option<u32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Way {
    /// As what it is.
    Asked,
    /// By a write: nobody else has changed the key, or does meanwhile.
    First,
    /// By reading the key and setting it where nobody came between, until that was so.
    ByCas,
}

/// What is done to a key. Values, words and elements that clients write, and the names that they take locks under, were never
/// used before.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Read,
    Change(Change),
}

impl Action {
    /// The history's word.
    pub(crate) fn f(&self) -> &'static str {
        let Action::Change(change) = self else { return "read" };
        match change {
            Change::Put(_) => "write",
            Change::Delete => "delete",
            Change::Cas { .. } => "cas",
            Change::Append(_) => "append",
            Change::Add(_) | Change::Increment(_) => "add",
            Change::Enqueue(_) => "enqueue",
            Change::Dequeue => "dequeue",
            Change::Acquire(_) => "acquire",
            Change::Release(_) => "release",
        }
    }

    /// The history's value at the beginning.
    pub(crate) fn value(&self) -> Value {
        let Action::Change(change) = self else { return Value::Null };
        match change {
            Change::Cas { expected, new } => {
                vec![number(expected.as_ref()), number(Some(new))].into()
            }
            Change::Put(it) | Change::Append(it) | Change::Add(it) => number(Some(it)),
            Change::Increment(it) | Change::Enqueue(it) => number(Some(it)),
            Change::Delete | Change::Dequeue | Change::Acquire(_) | Change::Release(_) => {
                Value::Null
            }
        }
    }

    /// What a key is to hold that held this; `None`: it held something that this cannot be done to.
    fn grown(&self, held: Option<&Bytes>) -> Option<Bytes> {
        let Action::Change(change) = self else { return None };
        let held_bytes = held.map_or(&[][..], |it| it);
        match change {
            Change::Append(word) => Some([held_bytes, word].concat().into()),
            Change::Add(element) => Some([held_bytes, element, b";"].concat().into()),
            Change::Increment(_) => catalogue::counted(held),
            Change::Put(value) | Change::Cas { new: value, .. } => Some(value.clone()),
            _ => None,
        }
    }
}

/// Whom a client asks: clients differ in this, and faults and plans count on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Habit {
    /// Follows redirects and leaves nodes that do not answer.
    Roaming,
    /// Always asks this node first, and waits for it: what it says while it is cut off, or after a
    /// pause, is what must be checked. It only reads: a change would hold it up until its deadline at
    /// a leader that has lost its majority, and nobody would be there to see a stale answer.
    Pinned(u32),
}

impl Habit {
    /// Every other client is pinned, to each node in turn. The first one roams, so that a single
    /// client does everything.
    pub(crate) fn of(client: u32, nodes: u32) -> Self {
        if client.is_multiple_of(2) {
            Habit::Roaming
        } else {
            Habit::Pinned(client / 2 % nodes + 1)
        }
    }

    /// The client whose connection a watcher shares to a node: the one that is pinned to it, where there is one, so that who cuts
    /// clients off together with their node leaves it somebody who sees what it says.
    pub(crate) fn beside(node: u32, clients: u32) -> u32 {
        let pinned = 2 * node - 1;
        if pinned < clients { pinned } else { 0 }
    }

    pub(crate) fn only_reads(self) -> bool {
        matches!(self, Habit::Pinned(_))
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Outcome {
    /// It took effect; a read says what it saw.
    Ok(Option<Value>),
    /// A cas that found this instead.
    Mismatch(Value),
    Fail,
    /// Nobody knows.
    Info,
}
