//! Generates synthetic histories for benchmarks, tests and trying out the checker.
//!
//! Simulated clients operate on simulated objects, and every operation takes effect between its
//! invocation and its completion, so a history is linearizable by construction, unless it has stale
//! snapshots. Planting a violation changes one result so that no order explains it. The seed
//! determines the whole history.
//!
//! [`Generate`] describes a history of registers or append lists, [`Accumulating`] one of a
//! counter or a set, and [`Transactions`] one of transactions.

mod accumulating;
mod settings;
mod transactions;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap, VecDeque};
use std::io::{self, Write};
use std::str::FromStr;

pub use accumulating::Accumulating;
use settings::{SettingError, boolean, count, number, percent};
pub use transactions::Transactions;

/// The settings for a history of registers or append lists.
#[derive(Clone, Copy, Debug)]
pub struct Generate {
    /// The total number of operations.
    pub operations: u64,
    /// The number of keys. Each operation picks one at random.
    pub keys: u64,
    /// The number of concurrent clients.
    pub clients: u32,
    /// The number of distinct values that are written, or 0 to make every written value unique.
    pub values: u64,
    /// The percentage of operations with an unknown outcome.
    pub info_percent: u32,
    /// The percentage of compare-and-sets. Five ninths of the other operations are reads.
    pub cas_percent: u32,
    /// Whether a rejected cas reports the value that it found.
    pub cas_tells: bool,
    /// Whether to use append lists instead of registers. Then every write appends a new element,
    /// and there is no cas.
    pub appends: bool,
    /// The violation to plant.
    pub plant: Plant,
    /// The seed for all random choices.
    pub seed: u64,
}

impl Default for Generate {
    fn default() -> Self {
        Generate {
            operations: 10_000,
            keys: 100,
            clients: 20,
            values: 0,
            info_percent: 0,
            cas_percent: 10,
            cas_tells: false,
            appends: false,
            plant: Plant::Nothing,
            seed: 1,
        }
    }
}

impl FromStr for Generate {
    type Err = String;

    /// Parses a list such as `operations=1000000,keys=10000,values=5,plant=stale-read`. Other
    /// settings keep their defaults.
    fn from_str(text: &str) -> Result<Generate, String> {
        Self::parse(text).map_err(|error| error.to_string())
    }
}

impl Generate {
    fn parse(text: &str) -> Result<Self, SettingError> {
        let mut settings = Generate::default();
        for setting in settings::split(text) {
            let (name, value) = setting?;
            match name {
                "operations" => settings.operations = number(value)?,
                "keys" => settings.keys = count(value, u64::MAX)?,
                "clients" => settings.clients = count(value, 10_000)? as u32,
                "values" => settings.values = number(value)?,
                "info" => settings.info_percent = percent(value)?,
                "cas" => settings.cas_percent = percent(value)?,
                "cas-tells" => settings.cas_tells = boolean(value)?,
                "appends" => settings.appends = boolean(value)?,
                "seed" => settings.seed = number(value)?,
                "plant" => settings.plant = plant(value)?,
                _ => return Err(SettingError::UnknownForRegisters(name.to_owned())),
            }
        }
        Ok(settings)
    }
}

fn plant(value: &str) -> Result<Plant, SettingError> {
    match value {
        "nothing" => Ok(Plant::Nothing),
        "stale-read" => Ok(Plant::StaleRead),
        "lost-write" => Ok(Plant::LostWrite),
        _ => Err(SettingError::UnknownPlant(value.to_owned())),
    }
}

/// A violation to plant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Plant {
    /// No violation: the history is linearizable.
    Nothing,
    /// A late read returns a value that was replaced long before the read began, and that no open
    /// or timed-out write can explain. A list is cut short, a set lacks one element, and a counter
    /// goes back.
    StaleRead,
    /// A late read finds a register empty. A list or a set lacks one element, and a counter is
    /// below its acknowledged total.
    LostWrite,
}

/// A seeded random number generator (SplitMix64). Its sequence is the same in every version.
#[derive(Clone, Debug)]
pub struct Random(u64);

impl Random {
    /// Creates a generator from a seed.
    pub fn new(seed: u64) -> Random {
        Random(seed)
    }

    /// Returns the next number below `bound`, which must not be 0.
    pub fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        (mixed ^ (mixed >> 31)) % bound
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Read,
    Write(u64),
    Append(u64),
    Cas(u64, u64),
}

/// An operation in progress. Values are numbers, and 0 means absent.
#[derive(Clone, Copy, Debug)]
struct Open {
    process: u64,
    key: u64,
    kind: Kind,
    /// The key's value when the operation took effect. For a list, its length.
    saw: u64,
    /// The element that a planted read of a list omits, or 0 for none.
    lacks: u64,
    began_at: u64,
    ends_at: u64,
    is_unknown: bool,
}

/// A client's next step.
#[derive(Clone, Copy, Debug)]
enum Step {
    /// Invoke an operation under this process number.
    Begin(u64),
    TakeEffect(Open),
    End(Open),
}

/// A key's state, and the part of its past that planting needs.
#[derive(Clone, Debug, Default)]
struct Key {
    value: u64,
    written: u64,
    list: Vec<u64>,
    /// The writes of each value.
    writers: BTreeMap<u64, Writers>,
    /// The latest completed writes, as (invocation time, completion time, value).
    recent: VecDeque<(u64, u64, u64)>,
}

/// The writes of one value.
#[derive(Clone, Copy, Debug, Default)]
struct Writers {
    /// How many of them may still take effect.
    open: u64,
    /// When the last of them completed.
    last_end: u64,
}

const RECENT_MAX: usize = 64;

impl Key {
    /// An old value that a read from `read_began` until now cannot return. A write of another value
    /// began after the last write of this one completed, and completed before the read began.
    fn long_gone(&self, read_began: u64) -> Option<u64> {
        let gone = |(value, writers): &(&u64, &Writers)| {
            writers.open == 0
                && writers.last_end > 0
                && self.recent.iter().any(|&(began, ended, other)| {
                    other != **value && began > writers.last_end && ended < read_began
                })
        };
        self.writers.iter().find(gone).map(|(value, _)| *value)
    }

    fn write_ends(&mut self, value: u64, began: u64, now: u64, took_effect: bool) {
        let writers = self.writers.entry(value).or_default();
        writers.open -= 1;
        if took_effect {
            writers.last_end = now;
            self.recent.push_back((began, now, value));
            if self.recent.len() > RECENT_MAX {
                self.recent.pop_front();
            }
        }
    }
}

struct Generator<'a, W> {
    settings: Generate,
    random: Random,
    keys: Vec<Key>,
    begun: u64,
    planted: bool,
    out: &'a mut W,
}

/// Writes a history as JSON lines. Returns `false` if the history is too short for the requested
/// violation.
pub fn generate(settings: Generate, out: &mut impl Write) -> io::Result<bool> {
    let mut generator = Generator {
        random: Random::new(settings.seed),
        keys: vec![Key::default(); settings.keys.max(1) as usize],
        begun: 0,
        planted: settings.plant == Plant::Nothing,
        settings,
        out,
    };
    generator.run()?;
    Ok(generator.planted)
}

impl<W: Write> Generator<'_, W> {
    fn run(&mut self) -> io::Result<()> {
        let clients = self.settings.clients.max(1) as usize;
        let mut next_process = clients as u64;
        let mut next: Vec<Step> = (0..next_process).map(Step::Begin).collect();
        let first = (0..clients).map(|client| Reverse((1 + self.random.below(1000), client)));
        let mut queue: BinaryHeap<Reverse<(u64, usize)>> = first.collect();
        while let Some(Reverse((time, client))) = queue.pop() {
            let (next_time, step) = match next[client] {
                Step::Begin(_) if self.begun == self.settings.operations => continue,
                Step::Begin(process) => {
                    let open = self.begin(time, process)?;
                    let acts_at = time + 1 + self.random.below(open.ends_at - time);
                    (acts_at, Step::TakeEffect(open))
                }
                Step::TakeEffect(mut open) => {
                    take_effect(&mut self.keys[open.key as usize], &mut open, &mut self.random);
                    (open.ends_at, Step::End(open))
                }
                Step::End(open) => {
                    self.end(time, open)?;
                    let process = if open.is_unknown { next_process } else { open.process };
                    next_process += u64::from(open.is_unknown);
                    (time + 1 + self.random.below(200), Step::Begin(process))
                }
            };
            next[client] = step;
            queue.push(Reverse((next_time, client)));
        }
        Ok(())
    }

    fn begin(&mut self, time: u64, process: u64) -> io::Result<Open> {
        let settings = self.settings;
        self.begun += 1;
        let key = self.random.below(self.keys.len() as u64);
        let roll = self.random.below(900);
        let cas_below = u64::from(settings.cas_percent) * 9;
        let kind = if settings.appends {
            let is_read = roll < 500;
            if is_read { Kind::Read } else { Kind::Append(self.new_value(key)) }
        } else if roll < cas_below {
            // The client expects the current value, but a concurrent write may change it first.
            let from = match settings.values {
                0 => self.keys[key as usize].value,
                values => 1 + self.random.below(values),
            };
            if from == 0 { Kind::Read } else { Kind::Cas(from, self.new_value(key)) }
        } else if (roll - cas_below) * 9 < (900 - cas_below) * 5 {
            Kind::Read
        } else {
            Kind::Write(self.new_value(key))
        };
        let is_unknown = self.random.below(100) < u64::from(settings.info_percent);
        let ends_at = time + 100 + self.random.below(900);
        let (saw, lacks, began_at) = (0, 0, time);
        let open = Open { process, key, kind, saw, lacks, began_at, ends_at, is_unknown };
        if let Some(value) = self.remembered(kind) {
            self.keys[key as usize].writers.entry(value).or_default().open += 1;
        }
        self.line(&open, "invoke", time, "")?;
        Ok(open)
    }

    fn new_value(&mut self, key: u64) -> u64 {
        match self.settings.values {
            0 => {
                let key = &mut self.keys[key as usize];
                key.written += 1;
                key.written
            }
            values => 1 + self.random.below(values),
        }
    }

    fn end(&mut self, time: u64, mut open: Open) -> io::Result<()> {
        if open.is_unknown {
            return self.line(&open, "info", time, ",\"error\":\"timeout\"");
        }
        if let Some(value) = self.remembered(open.kind) {
            let took_effect = !matches!(open.kind, Kind::Cas(from, _) if from != open.saw);
            self.keys[open.key as usize].write_ends(value, open.began_at, time, took_effect);
        }
        let is_late = self.begun * 2 > self.settings.operations;
        if open.kind == Kind::Read && is_late && !self.planted {
            self.plant(&mut open);
        }
        match open.kind {
            Kind::Cas(from, _) if from != open.saw => {
                let saw = open.saw;
                let saw = if saw == 0 { "null".to_owned() } else { saw.to_string() };
                let found = format!(",\"saw\":{{\"is\":{saw}}}");
                let found = if self.settings.cas_tells { found.as_str() } else { "" };
                self.line(&open, "fail", time, found)
            }
            _ => self.line(&open, "ok", time, ""),
        }
    }

    /// The value that an operation writes, if it must be tracked for planting.
    fn remembered(&self, kind: Kind) -> Option<u64> {
        match kind {
            Kind::Write(value) | Kind::Append(value) | Kind::Cas(_, value) => {
                (self.settings.plant != Plant::Nothing).then_some(value)
            }
            Kind::Read => None,
        }
    }

    /// Gives a read a wrong result, if there is one that is certain to be wrong.
    fn plant(&mut self, open: &mut Open) {
        let key = &self.keys[open.key as usize];
        let Some(value) = key.long_gone(open.began_at) else { return };
        match (self.settings.plant, self.settings.appends) {
            (Plant::LostWrite, false) => open.saw = 0,
            (Plant::LostWrite, true) => open.lacks = value,
            (_, false) => open.saw = value,
            (_, true) => {
                // The list ends at an acknowledged element, although a later one was acknowledged
                // too.
                let position = key.list.iter().position(|element| *element == value);
                open.saw = position.map_or(0, |position| position as u64 + 1);
            }
        }
        self.planted = true;
    }

    fn line(&mut self, open: &Open, kind: &str, time: u64, more: &str) -> io::Result<()> {
        let (process, key, answered) = (open.process, open.key, kind == "ok");
        let (f, value) = match open.kind {
            Kind::Read if answered && self.settings.appends => {
                let list = &self.keys[key as usize].list[..open.saw as usize];
                let shown = list.iter().filter(|one| **one != open.lacks).map(u64::to_string);
                ("read", format!("[{}]", shown.collect::<Vec<String>>().join(",")))
            }
            Kind::Read if answered && open.saw != 0 => ("read", open.saw.to_string()),
            Kind::Read => ("read", "null".to_owned()),
            Kind::Append(value) => ("append", value.to_string()),
            Kind::Write(value) => ("write", value.to_string()),
            Kind::Cas(from, to) => ("cas", format!("[{from},{to}]")),
        };
        writeln!(
            self.out,
            "{{\"process\":{process},\"type\":\"{kind}\",\"f\":\"{f}\",\"key\":\"k{key}\",\"value\":{value},\
             \"time_ns\":{}{more}}}",
            time * 1000
        )
    }
}

/// Applies an operation. One with an unknown outcome takes effect only half of the time.
fn take_effect(key: &mut Key, open: &mut Open, random: &mut Random) {
    open.saw = match open.kind {
        Kind::Read if !key.list.is_empty() => key.list.len() as u64,
        _ => key.value,
    };
    if open.is_unknown && random.below(2) == 0 {
        return;
    }
    match open.kind {
        Kind::Write(value) => key.value = value,
        Kind::Append(value) => key.list.push(value),
        Kind::Cas(from, to) if from == key.value => key.value = to,
        Kind::Read | Kind::Cas(..) => {}
    }
}
