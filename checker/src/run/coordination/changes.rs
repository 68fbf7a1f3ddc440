//! Reconstructs the server's sequence of changes from the acknowledged writes and from what watchers received.
//!
//! Whatever does not fit is a violation of `watch-events`. It is left out of the sequence, so that one wrong event
//! does not count as missing from every other watch.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::fmt;

use hashbrown::{HashMap, HashSet};

use whitewater_history::internal::SharedSort;

use super::anomalies::{
    Anomaly, CONFLICTING_EVENT, INVENTED_EVENT, REVISION_WENT_BACK, Results, UNWATCHED_KEY,
};
use super::calls::{Call, Calls, Filter, Line};
use crate::recording::coordination::{Entry, KeyChange};

#[derive(Clone, Copy, Debug)]
pub(super) struct Change<'a> {
    pub(super) key: &'a str,
    pub(super) value: Option<&'a str>,
    pub(super) revision: u64,
    /// The acknowledgement or the notification that gave its revision.
    pub(super) source: Line,
    /// The write that made it. For a delete without an acknowledged revision, one that may have.
    pub(super) write: Option<&'a Call<'a>>,
    /// The first notification that has it.
    pub(super) delivered: Option<Line>,
    /// Only a watch that starts below this revision must deliver it. See [`weigh_delete`].
    due_below: u64,
}

impl<'a> Change<'a> {
    pub(super) fn reported(change: &'a KeyChange, source: Line) -> Self {
        Self {
            key: &change.key,
            value: change.value.as_deref(),
            revision: change.revision,
            source,
            write: None,
            delivered: Some(source),
            due_below: u64::MAX,
        }
    }

    /// The change that a write was acknowledged with.
    pub(super) fn acknowledged(call: &'a Call<'a>) -> Option<Self> {
        let Entry::Ok { revision, .. } = call.outcome()? else { return None };
        let (key, value) = match &call.request.entry {
            Entry::Put { key, value } => (key, Some(value.as_str())),
            Entry::Delete { key } => (key, None),
            _ => return None,
        };
        Some(Self {
            key,
            value,
            revision: (*revision)?,
            source: call.last_line(),
            write: Some(call),
            delivered: None,
            due_below: u64::MAX,
        })
    }

    /// Whether a watch of all revisions from `start` on has missed something if it does not deliver this.
    pub(super) fn is_due(&self, start: u64) -> bool {
        self.is_certain() || start < self.due_below
    }

    /// The highest revision from which a watch must deliver this, if any must.
    pub(super) fn last_start(&self) -> Option<u64> {
        Some(self.revision.min(self.due_below.checked_sub(1)?))
    }

    fn is_certain(&self) -> bool {
        self.due_below == u64::MAX
    }

    pub(super) fn is_acknowledged(&self) -> bool {
        self.write.is_some_and(|write| write.last_line() == self.source)
    }

    /// For example `put a = 1`.
    pub(super) fn action(&self) -> String {
        match self.value {
            Some(value) => format!("put {} = {value:.60}", self.key),
            None => format!("delete {}", self.key),
        }
    }

    /// The change, and how it is known.
    pub(super) fn with_source(&self, calls: &Calls<'_>) -> String {
        let verb = if self.is_acknowledged() { "acknowledged" } else { "delivered" };
        format!("{self}, which was {verb} to {}", calls.at(self.source).sender())
    }
}

impl fmt::Display for Change<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "“{}” at revision {}", self.action(), self.revision)
    }
}

/// The changes that are known to have happened.
#[derive(Debug, Default)]
pub(super) struct Changes<'a> {
    /// Each list is sorted by revision.
    by_key: BTreeMap<&'a str, Vec<Change<'a>>>,
    /// The changes whose write was sent later than those of all lower revisions.
    latest_sent: Vec<(u64, &'a Call<'a>, Line)>,
}

impl<'a> Changes<'a> {
    pub(super) fn new(calls: &'a Calls<'a>, results: &mut Results<'a>) -> Self {
        let mut known = Reconstruction::new(calls);
        let acknowledged = calls.all.iter().filter_map(Change::acknowledged);
        let received = calls.records.iter().enumerate().flat_map(|(line, record)| {
            record.entry.changes().iter().map(move |it| Change::reported(it, line))
        });
        let mut reported = HashSet::new();
        for change in acknowledged.chain(received) {
            let Err(Mismatch { anomaly, but, proof }) = known.add(change) else { continue };
            let call = calls.at(change.source);
            if reported.insert((call.line, anomaly.name)) {
                let start = call.as_watch().map_or_else(
                    || format!("The write of {} was acknowledged as", call.sender()),
                    |it| it.introduction() + " It received",
                );
                results.violations.push(
                    anomaly
                        .at(change.source, change.key, format!("{start} {change}, but {but}."))
                        .with(proof),
                );
            }
        }
        let mut all = known.all;
        all.order_by_key(|it| (it.revision, Reverse(it.write.map(Call::sent_ns))));
        let mut changes = Self::default();
        let mut by_key: HashMap<&str, Vec<_>> = HashMap::new();
        let unplaced = unplaced_deletes(calls);
        for mut change in all {
            let own = by_key.entry(change.key).or_default();
            // A delete without a revision may have removed the key before this one.
            let has_rival =
                change.value.is_none() && is_any_sent(unplaced.get(change.key), change.source);
            if change.value.is_none() && change.delivered.is_none() && calls.start.all_writes {
                change.due_below = weigh_delete(own.last(), has_rival);
            }
            // A delete that changed nothing may have returned the current revision.
            if change.is_certain() {
                let write = change.write.filter(|_| !has_rival);
                changes.check_real_time(calls, Change { write, ..change }, results);
            }
            own.push(change);
        }
        Self { by_key: by_key.into_iter().collect(), ..changes }
    }

    fn check_real_time(
        &mut self,
        calls: &Calls<'_>,
        change: Change<'a>,
        results: &mut Results<'a>,
    ) {
        let write = change.write.filter(|_| change.value.is_some() || change.is_acknowledged());
        // A change has happened once any client has learned of it.
        let acknowledged = write.filter(|it| it.is_ok()).map(Call::last_line);
        let learned =
            acknowledged.into_iter().chain(change.delivered).min().unwrap_or(change.source);
        match (self.latest_sent.last(), write) {
            (Some(&(revision, later, source)), _) if calls.time_ns(learned) < later.sent_ns() => {
                let text = format!(
                    "A write of {} got revision {revision}. It was sent after the completion of {}.",
                    later.sender(),
                    Change { source: learned, ..change }.with_source(calls)
                );
                if results.violations.last().is_none_or(|it| it.line != source) {
                    results.violations.push(
                        REVISION_WENT_BACK
                            .at(source, change.key, text)
                            .with([change.source, learned]),
                    );
                }
            }
            (last, Some(write)) if last.is_none_or(|it| it.1.sent_ns() < write.sent_ns()) => {
                self.latest_sent.push((change.revision, write, change.source));
            }
            _ => {}
        }
    }

    /// The write that was sent last of those up to a revision, and the line that gave its revision.
    pub(super) fn last_sent_up_to(&self, revision: u64) -> Option<(&'a Call<'a>, Line)> {
        self.latest_sent[..self.latest_sent.partition_point(|it| it.0 <= revision)]
            .last()
            .map(|it| (it.1, it.2))
    }

    /// The changes of each key that matches.
    pub(super) fn matching(&self, filter: Filter<'a>) -> impl Iterator<Item = &[Change<'a>]> {
        self.by_key
            .range(filter.key..)
            .take_while(move |(key, _)| filter.matches(key))
            .map(|(_, changes)| &changes[..])
    }

    /// The last change of a key up to a revision.
    pub(super) fn latest(&self, key: &str, revision: u64) -> Option<&Change<'a>> {
        let own = self.by_key.get(key)?;
        own[..own.partition_point(|it| it.revision <= revision)].last()
    }

    pub(super) fn find(&self, key: &str, revision: u64) -> Option<&Change<'a>> {
        self.latest(key, revision).filter(|it| it.revision == revision)
    }

    /// For an acknowledged delete, a line which shows that it had something to remove.
    pub(super) fn proof_of_effect(&self, delete: &Change<'_>) -> Option<Line> {
        let before = || self.latest(delete.key, delete.revision.checked_sub(1)?);
        let proof = delete
            .delivered
            .or_else(|| before().filter(|it| it.value.is_some()).map(|it| it.source));
        proof.filter(|_| delete.value.is_none() && delete.is_acknowledged())
    }
}

/// Some servers acknowledge a delete of an absent key with a revision, but send no event. So for a delete that no
/// watcher received, this returns the revision below which a watch must start to be owed an event.
fn weigh_delete(before: Option<&Change<'_>>, has_rival: bool) -> u64 {
    match before.filter(|it| it.value.is_some()) {
        None => 0,
        // Either delete may have removed the put. A watch of all revisions after the put gets an event in both cases.
        Some(put) if has_rival => put.revision.saturating_add(2),
        Some(_) => u64::MAX,
    }
}

fn is_any_sent(deletes: Option<&VecDeque<&Call<'_>>>, before: Line) -> bool {
    deletes.and_then(VecDeque::front).is_some_and(|it| it.line < before)
}

/// The deletes of each key that may have taken effect at an unknown revision, in the order of their requests.
pub(super) fn unplaced_deletes<'a>(
    calls: &'a Calls<'a>,
) -> HashMap<&'a str, VecDeque<&'a Call<'a>>> {
    let mut deletes: HashMap<&str, VecDeque<_>> = HashMap::new();
    for call in &calls.all {
        if let Entry::Delete { key } = &call.request.entry
            && call.may_have_effect()
            && Change::acknowledged(call).is_none()
        {
            deletes.entry(key).or_default().push_back(call);
        }
    }
    deletes
}

/// Why a reported change cannot have happened.
struct Mismatch {
    anomaly: Anomaly,
    but: String,
    proof: Option<Line>,
}

struct Reconstruction<'a> {
    calls: &'a Calls<'a>,
    all: Vec<Change<'a>>,
    by_revision: HashMap<(u64, &'a str), usize>,
    by_write: HashMap<Line, usize>,
    /// Each of these can explain one delete event.
    deletes: HashMap<&'a str, VecDeque<&'a Call<'a>>>,
}

impl<'a> Reconstruction<'a> {
    fn new(calls: &'a Calls<'a>) -> Self {
        Self {
            calls,
            all: Vec::new(),
            by_revision: HashMap::with_capacity(calls.all.len()),
            by_write: HashMap::with_capacity(calls.all.len()),
            deletes: unplaced_deletes(calls),
        }
    }

    fn add(&mut self, mut change: Change<'a>) -> Result<(), Mismatch> {
        if self.calls.at(change.source).as_watch().is_some_and(|it| !it.filter.matches(change.key))
        {
            return Err(Mismatch {
                anomaly: UNWATCHED_KEY,
                but: "that key does not match".into(),
                proof: None,
            });
        }
        if let Some(&at) = self.by_revision.get(&(change.revision, change.key)) {
            let known = self.all[at];
            // A second delete changes nothing, so it may return the revision of the first.
            if known.value != change.value || change.write.is_some() && change.value.is_some() {
                return Err(self.conflict(known));
            }
            if change.value.is_some() || !is_any_sent(self.deletes.get(change.key), change.source) {
                known.write.map_or(Ok(()), |it| check_possible(it, change))?;
            }
            self.all[at].delivered = known.delivered.or(change.delivered);
            return Ok(());
        }
        if change.write.is_none() && self.calls.start.all_writes {
            change.write = Some(self.find_write(change)?);
        }
        self.by_revision.insert((change.revision, change.key), self.all.len());
        self.by_write.extend(change.write.map(|write| (write.line, self.all.len())));
        self.all.push(change);
        Ok(())
    }

    fn find_write(&mut self, change: Change<'a>) -> Result<&'a Call<'a>, Mismatch> {
        let Some(value) = change.value else {
            let delete = self
                .deletes
                .get_mut(change.key)
                .and_then(|all| all.pop_front_if(|it| it.line < change.source));
            return delete.ok_or_else(|| {
                invented("no delete that had been sent can have that revision", None)
            });
        };
        let put = self
            .calls
            .put_of(change.key, value)
            .ok_or_else(|| invented("no client put that value", None))?;
        check_possible(put, change)?;
        self.by_write.get(&put.line).map_or(Ok(put), |at| Err(self.conflict(self.all[*at])))
    }

    fn conflict(&self, known: Change<'_>) -> Mismatch {
        Mismatch {
            anomaly: CONFLICTING_EVENT,
            but: format!("that contradicts {}", known.with_source(self.calls)),
            proof: Some(known.source),
        }
    }
}

fn check_possible(write: &Call<'_>, change: Change<'_>) -> Result<(), Mismatch> {
    let but = match write.may_have_effect() {
        false => "that write was reported as failed",
        true if write.line > change.source => "that write had not been sent yet",
        true => return Ok(()),
    };
    Err(invented(but, Some(write.last_line())))
}

fn invented(but: &str, proof: Option<Line>) -> Mismatch {
    Mismatch { anomaly: INVENTED_EVENT, but: but.to_owned(), proof }
}
