//! Reconstructs the server's sequence of changes from the acknowledged writes and from what watchers received.
//!
//! Whatever does not fit is a violation of `watch-events`. It is left out of the sequence, so that one wrong event
//! does not count as missing from every other watch.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::fmt;

use hashbrown::{HashMap, HashSet};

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
}

impl<'a> Change<'a> {
    pub(super) fn reported(change: &'a KeyChange, source: Line) -> Self {
        Self {
            key: &change.key,
            value: change.value.as_deref(),
            revision: change.revision,
            source,
            write: None,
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
        })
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
        all.sort_by_key(|it| (it.revision, Reverse(it.write.map(Call::sent_ns))));
        let mut changes = Self::default();
        let mut by_key: HashMap<&str, Vec<_>> = HashMap::new();
        for change in all {
            changes.check_real_time(calls, change, results);
            by_key.entry(change.key).or_default().push(change);
        }
        Self { by_key: by_key.into_iter().collect(), ..changes }
    }

    fn check_real_time(
        &mut self,
        calls: &Calls<'_>,
        change: Change<'a>,
        results: &mut Results<'a>,
    ) {
        let Some(write) =
            change.write.filter(|_| change.value.is_some() || change.is_acknowledged())
        else {
            return;
        };
        match self.latest_sent.last() {
            Some(&(revision, later, source)) if write.effect_by_ns() < later.sent_ns() => {
                let text = format!(
                    "A write of {} got revision {revision}. It was sent after the completion of {}.",
                    later.sender(),
                    change.with_source(calls)
                );
                if results.violations.last().is_none_or(|it| it.line != source) {
                    results.violations.push(
                        REVISION_WENT_BACK.at(source, change.key, text).with([change.source]),
                    );
                }
            }
            Some((_, later, _)) if later.sent_ns() >= write.sent_ns() => {}
            _ => self.latest_sent.push((change.revision, write, change.source)),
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

    pub(super) fn find(&self, key: &str, revision: u64) -> Option<&Change<'a>> {
        let own = self.by_key.get(key)?;
        Some(&own[own.binary_search_by_key(&revision, |it| it.revision).ok()?])
    }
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
        if let Some(known) =
            self.by_revision.get(&(change.revision, change.key)).map(|at| self.all[*at])
        {
            let is_same = known.value == change.value && change.write.is_none();
            return if is_same {
                known.write.map_or(Ok(()), |it| check_possible(it, change))
            } else {
                Err(self.conflict(known))
            };
        }
        if change.write.is_none() && self.calls.has_all_writes {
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
