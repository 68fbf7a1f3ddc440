//! Histories made to measure: for benchmarks, for tests, for trying the checker out.
//!
//! A made-up register is driven by made-up clients on a made-up clock, so a history is linearizable by
//! construction: every operation takes effect at a moment between its begin and its end. A planted
//! violation changes one answer so that no order explains it any more. Everything follows from the seed.

mod accumulating;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap, VecDeque};
use std::io::{self, Write};
use std::str::FromStr;

pub use accumulating::Accumulating;

/// What kind of history to make.
#[derive(Clone, Copy, Debug)]
pub struct Generate {
    /// Operations in all.
    pub operations: u64,
    /// Keys; clients work on all of them at random.
    pub keys: u64,
    /// Concurrent clients.
    pub clients: u32,
    /// Different values written; 0: every written value is new.
    pub values: u64,
    /// Operations whose outcome stays unknown, in percent.
    pub info_percent: u32,
    /// Compare-and-sets, in percent; of the rest, five ninths are reads.
    pub cas_percent: u32,
    /// A rejected cas says what it saw.
    pub cas_tells: bool,
    /// Append lists instead of registers: every write is an append of a new element, there is no cas.
    pub appends: bool,
    /// What to plant.
    pub plant: Plant,
    /// Decides everything.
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

    /// Reads `operations=1000000,keys=10000,values=5,plant=stale-read`; what is not named keeps its default.
    fn from_str(text: &str) -> Result<Generate, String> {
        let mut settings = Generate::default();
        for setting in self::settings(text) {
            let (name, value) = setting?;
            match name {
                "operations" => settings.operations = number(value)?,
                "keys" => settings.keys = number(value)?.max(1),
                "clients" => settings.clients = number(value)?.clamp(1, 10_000) as u32,
                "values" => settings.values = number(value)?,
                "info" => settings.info_percent = percent(value)?,
                "cas" => settings.cas_percent = percent(value)?,
                "cas-tells" => settings.cas_tells = value == "true",
                "appends" => settings.appends = value == "true",
                "seed" => settings.seed = number(value)?,
                "plant" => settings.plant = plant(value)?,
                _ => {
                    return Err(format!(
                        "unknown setting {name:?}; expected operations, keys, clients, values (0 for unique values), \
                         info or cas (percentages), cas-tells, appends, plant or seed"
                    ));
                }
            }
        }
        Ok(settings)
    }
}

/// Splits a list of settings into names and values.
fn settings(text: &str) -> impl Iterator<Item = Result<(&str, &str), String>> {
    let parts = text.split(',').filter(|part| !part.is_empty());
    parts.map(|part| {
        part.split_once('=').ok_or_else(|| format!("{part:?} is not of the form name=value"))
    })
}

fn number(value: &str) -> Result<u64, String> {
    value.parse().map_err(|_| format!("{value:?} is not a number"))
}

fn percent(value: &str) -> Result<u32, String> {
    match number(value)? {
        percent @ 0..=100 => Ok(percent as u32),
        more => Err(format!("{more} is more than 100 percent")),
    }
}

fn plant(value: &str) -> Result<Plant, String> {
    match value {
        "nothing" => Ok(Plant::Nothing),
        "stale-read" => Ok(Plant::StaleRead),
        "lost-write" => Ok(Plant::LostWrite),
        _ => Err(format!("cannot plant {value:?}; expected nothing, stale-read or lost-write")),
    }
}

/// A violation to plant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Plant {
    /// None: the history is linearizable.
    Nothing,
    /// A late read returns a value that was replaced long before it began. With few values: one that no
    /// write under way or indeterminate explains. In a list: it lacks all but the first elements.
    StaleRead,
    /// A late read sees nothing of what was written. In a list: it lacks one element.
    LostWrite,
}

/// A seeded generator of numbers (SplitMix64). Its sequence never changes.
#[derive(Clone, Debug)]
pub struct Random(u64);

impl Random {
    /// Starts a sequence.
    pub fn new(seed: u64) -> Random {
        Random(seed)
    }

    /// The next number below a bound that is not 0.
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

/// An operation under way. Values are numbers; 0 is absent.
#[derive(Clone, Copy, Debug)]
struct Open {
    process: u64,
    key: u64,
    kind: Kind,
    /// What it saw when it took effect; of a list, its length.
    saw: u64,
    /// A planted read of a list leaves this element out; 0: none.
    lacks: u64,
    began_at: u64,
    ends_at: u64,
    is_unknown: bool,
}

/// What a client does next.
#[derive(Clone, Copy, Debug)]
enum Step {
    /// As this process.
    Begin(u64),
    TakeEffect(Open),
    End(Open),
}

/// What a key went through, for planting.
#[derive(Clone, Debug, Default)]
struct Key {
    value: u64,
    written: u64,
    list: Vec<u64>,
    /// What became of the writers of each value.
    writers: BTreeMap<u64, Writers>,
    /// The latest writes that ended: (began, ended, value).
    recent: VecDeque<(u64, u64, u64)>,
}

/// The writers of one value.
#[derive(Clone, Copy, Debug, Default)]
struct Writers {
    /// How many may still take effect.
    open: u64,
    /// When the last one ended.
    last_end: u64,
}

const RECENT_MAX: usize = 64;

impl Key {
    /// A value that was there, and that a read which began then and ends now cannot have seen: some write of another
    /// value began after the last writer of it had ended, and ended before the read began.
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

/// Writes a history as JSON lines. Returns whether the violation asked for was planted; a very short history
/// has no room for one.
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
            // The client guesses the value that is there now; the race may prove it wrong.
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
                let told = format!(",\"saw\":{{\"is\":{saw}}}");
                let told = if self.settings.cas_tells { told.as_str() } else { "" };
                self.line(&open, "fail", time, told)
            }
            _ => self.line(&open, "ok", time, ""),
        }
    }

    /// The value that an operation writes, where planting needs to know.
    fn remembered(&self, kind: Kind) -> Option<u64> {
        match kind {
            Kind::Write(value) | Kind::Append(value) | Kind::Cas(_, value) => {
                (self.settings.plant != Plant::Nothing).then_some(value)
            }
            Kind::Read => None,
        }
    }

    /// Gives a read a wrong answer, where there is one that is surely wrong.
    fn plant(&mut self, open: &mut Open) {
        let key = &self.keys[open.key as usize];
        let Some(value) = key.long_gone(open.began_at) else { return };
        match (self.settings.plant, self.settings.appends) {
            (Plant::LostWrite, false) => open.saw = 0,
            (Plant::LostWrite, true) => open.lacks = value,
            (_, false) => open.saw = value,
            (_, true) => {
                // Up to and with an element that was acknowledged; a later one was, too.
                let place = key.list.iter().position(|element| *element == value);
                open.saw = place.map_or(0, |place| place as u64 + 1);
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

/// The moment that an operation takes effect; one of unknown outcome may never have one.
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
