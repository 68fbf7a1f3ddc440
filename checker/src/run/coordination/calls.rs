//! Groups the records by call, and rejects those that no client can have written.

use hashbrown::HashMap;

use crate::recording::coordination::{Entry, Record, Start};

/// The position of a record, starting at 0.
pub(super) type Line = usize;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Malformed {
    #[error("the first line, and no other, must be a `start` entry")]
    Start,
    #[error("this line is earlier than the one before it; sort the lines by `time_ns`")]
    Unsorted,
    #[error("call {0} already has a request; give each call its own number")]
    Reused(u64),
    #[error("call {0} has no open request that this entry can respond to")]
    Unrequested(u64),
    #[error("`lease` must be the number of an earlier `acquire` call, but it is {0}")]
    NoLease(u64),
    #[error("this value has been put to this key before; use each value only once")]
    RepeatedValue,
}

/// A request and its responses.
#[derive(Debug)]
pub(super) struct Call<'a> {
    pub(super) line: Line,
    pub(super) request: &'a Record,
    pub(super) notifications: Vec<Line>,
    pub(super) end: Option<(Line, &'a Record)>,
}

/// The keys that a watch follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Filter<'a> {
    pub(super) key: &'a str,
    is_prefix: bool,
}

impl Filter<'_> {
    pub(super) fn matches(self, key: &str) -> bool {
        if self.is_prefix { key.starts_with(self.key) } else { key == self.key }
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Watch<'a> {
    pub(super) call: &'a Call<'a>,
    pub(super) filter: Filter<'a>,
    pub(super) from: u64,
    pub(super) resumes: Option<u64>,
}

impl Watch<'_> {
    /// For example `a* from revision 7`.
    pub(super) fn subject(&self) -> String {
        let star = if self.filter.is_prefix { "*" } else { "" };
        match self.from {
            0 => format!("{}{star}", self.filter.key),
            from => format!("{}{star} from revision {from}", self.filter.key),
        }
    }

    /// The sentence that starts an explanation.
    pub(super) fn introduction(&self) -> String {
        let verb = if self.resumes.is_some() { "resumed its watch of" } else { "watched" };
        format!(
            "Client {} {verb} {}{}.",
            self.call.request.client,
            self.subject(),
            self.call.place()
        )
    }
}

impl<'a> Call<'a> {
    pub(super) fn sent_ns(&self) -> u64 {
        self.request.time_ns
    }

    pub(super) fn outcome(&self) -> Option<&'a Entry> {
        self.end.map(|(_, record)| &record.entry)
    }

    pub(super) fn ended_ns(&self) -> u64 {
        self.end.map_or(u64::MAX, |(_, record)| record.time_ns)
    }

    pub(super) fn is_ok(&self) -> bool {
        matches!(self.outcome(), Some(Entry::Ok { .. }))
    }

    /// The time to live that its response states.
    pub(super) fn granted_ns(&self) -> Option<u64> {
        let Entry::Ok { ttl_ms, .. } = self.outcome()? else { return None };
        ttl_ms.map(|it| it.saturating_mul(1_000_000))
    }

    pub(super) fn is_refused(&self) -> bool {
        self.outcome() == Some(&Entry::Refused)
    }

    pub(super) fn may_have_effect(&self) -> bool {
        !matches!(self.outcome(), Some(Entry::Refused | Entry::Fail { .. }))
    }

    /// The latest time at which it can take effect.
    pub(super) fn effect_by_ns(&self) -> u64 {
        if self.is_ok() { self.ended_ns() } else { u64::MAX }
    }

    pub(super) fn last_line(&self) -> Line {
        self.end.map_or(self.line, |(line, _)| line)
    }

    /// The lines of its request and its outcome.
    pub(super) fn lines(&self) -> [Line; 2] {
        [self.line, self.last_line()]
    }

    pub(super) fn node(&self) -> Option<String> {
        (self.request.node > 0).then(|| format!("n{}", self.request.node))
    }

    /// ` on n2`, or nothing if the node is unknown.
    pub(super) fn place(&self) -> String {
        self.node().map(|node| format!(" on {node}")).unwrap_or_default()
    }

    /// For example `client 3 on n2`.
    pub(super) fn sender(&self) -> String {
        format!("client {}{}", self.request.client, self.place())
    }

    pub(super) fn as_watch(&'a self) -> Option<Watch<'a>> {
        let Entry::Watch { key, prefix, from, resumes } = &self.request.entry else { return None };
        Some(Watch {
            call: self,
            filter: Filter { key, is_prefix: *prefix },
            from: *from,
            resumes: *resumes,
        })
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Healed {
    pub(super) line: Line,
    pub(super) at_ns: u64,
    pub(super) within_ns: u64,
}

#[derive(Debug, Default)]
pub(super) struct Calls<'a> {
    pub(super) records: &'a [Record],
    /// In the order of their requests.
    pub(super) all: Vec<Call<'a>>,
    /// The first line, with any further workload that the calls belong to.
    pub(super) start: Start,
    pub(super) healed: Option<Healed>,
    /// For each request and response, the position of its call in `all`.
    by_line: Vec<usize>,
    numbers: HashMap<u64, usize>,
    puts: HashMap<(&'a str, &'a str), usize>,
}

impl<'a> Calls<'a> {
    pub(super) fn new(records: &'a [Record]) -> Result<Self, (Line, Malformed)> {
        let Some(&Entry::Start(start)) = records.first().map(|it| &it.entry) else {
            return Err((0, Malformed::Start));
        };
        // Growing this table would read every key and value again.
        let puts = records.iter().filter(|it| matches!(it.entry, Entry::Put { .. })).count();
        let mut calls = Self {
            records,
            puts: HashMap::with_capacity(puts),
            by_line: vec![usize::MAX; records.len()],
            start,
            ..Self::default()
        };
        (1..records.len()).try_for_each(|line| calls.add(line).map_err(|error| (line, error)))?;
        Ok(calls)
    }

    fn add(&mut self, line: Line) -> Result<(), Malformed> {
        let record = &self.records[line];
        if record.time_ns < self.records[line - 1].time_ns {
            return Err(Malformed::Unsorted);
        }
        match &record.entry {
            Entry::Start(_) => return Err(Malformed::Start),
            Entry::Healed { within_ms } => {
                self.healed = Some(Healed {
                    line,
                    at_ns: record.time_ns,
                    within_ns: within_ms.saturating_mul(1_000_000),
                });
                return Ok(());
            }
            Entry::Put { key, value } => {
                if self.start.all_writes && self.puts.insert((key, value), self.all.len()).is_some()
                {
                    return Err(Malformed::RepeatedValue);
                }
            }
            Entry::Renew { lease } | Entry::Release { lease } => {
                let acquire = self
                    .numbered(*lease)
                    .filter(|it| matches!(it.request.entry, Entry::Acquire { .. }));
                acquire.ok_or(Malformed::NoLease(*lease))?;
            }
            Entry::Watch { .. } => self.start.watches = true,
            Entry::Acquire { .. } => self.start.leases = true,
            Entry::Delete { .. } | Entry::Compact { .. } => {}
            _ => return self.add_response(line).ok_or(Malformed::Unrequested(record.call)),
        }
        if self.numbers.insert(record.call, self.all.len()).is_some() {
            return Err(Malformed::Reused(record.call));
        }
        self.by_line[line] = self.all.len();
        self.all.push(Call { line, request: record, notifications: Vec::new(), end: None });
        Ok(())
    }

    fn add_response(&mut self, line: Line) -> Option<()> {
        let record = &self.records[line];
        self.by_line[line] = *self.numbers.get(&record.call)?;
        let call = Some(&mut self.all[self.by_line[line]]).filter(|it| it.end.is_none())?;
        match (record.entry.position(), &call.request.entry) {
            (Some(_), Entry::Watch { .. }) => call.notifications.push(line),
            (Some(_), _) => return None,
            (None, _) => call.end = Some((line, record)),
        }
        Some(())
    }

    pub(super) fn numbered(&self, number: u64) -> Option<&Call<'a>> {
        Some(&self.all[*self.numbers.get(&number)?])
    }

    pub(super) fn time_ns(&self, line: Line) -> u64 {
        self.records[line].time_ns
    }

    /// The call that a request or a response belongs to.
    pub(super) fn at(&self, line: Line) -> &Call<'a> {
        &self.all[self.by_line[line]]
    }

    pub(super) fn put_of(&self, key: &'a str, value: &'a str) -> Option<&Call<'a>> {
        Some(&self.all[*self.puts.get(&(key, value))?])
    }

    pub(super) fn watches(&self) -> impl Iterator<Item = Watch<'_>> {
        self.all.iter().filter_map(Call::as_watch)
    }
}
