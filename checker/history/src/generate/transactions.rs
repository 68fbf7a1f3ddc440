//! Generates histories of transactions on lists or registers.

use std::collections::HashMap;
use std::io::{self, Write};
use std::str::FromStr;

use serde_json::{Value as Json, json};

use super::Random;
use super::settings::{self, SettingError, count, is_second, number, percent};

/// A list is replaced by a new one after this many appends, which keeps reads short.
const APPENDS_PER_KEY: u64 = 32;
const STEPS_MAX: u64 = 4;

/// The settings for a history of transactions, each with one to four reads and writes.
///
/// | Setting | Default | Meaning |
/// |---|---|---|
/// | `transactions` | 10000 | The number of transactions. |
/// | `model` | `list-append` | Or `rw-register`. |
/// | `keys` | 16 | The number of keys that are in use at a time. |
/// | `clients` | 10 | The number of concurrent clients. |
/// | `info` | 0 | The percentage of transactions with an unknown outcome. |
/// | `lag` | 0 | A snapshot misses up to this many of the latest commits. |
/// | `stale` | `all` | Which transactions have such snapshots: `all` or `read-only`. |
/// | `seed` | 1 | The seed for all random choices. |
///
/// Without lag, the history is strictly serializable. With it, the history has snapshot isolation: a
/// transaction fails if its snapshot misses a write to a key that it writes. With `stale=read-only`,
/// it is also serializable.
///
/// ```
/// use whitewater_history::generate::Transactions;
/// use whitewater_history::{Options, Verdict, check_reader};
///
/// let (settings, mut text) = ("transactions=500,info=5".parse::<Transactions>()?, Vec::new());
/// settings.write(&mut text)?;
/// let input = Box::new(std::io::Cursor::new(text));
/// let (analysis, report) = check_reader("generated", input, &Options::default())?;
/// assert_eq!((analysis.verdict, report.operations), (Verdict::Pass, 500));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Copy, Debug)]
pub struct Transactions {
    count: u64,
    /// The number of keys that are in use at a time.
    keys: u64,
    clients: u64,
    info_percent: u32,
    has_registers: bool,
    lag: u64,
    are_writers_stale: bool,
    seed: u64,
}

impl FromStr for Transactions {
    type Err = String;

    /// Parses a list such as `transactions=1000000,keys=16,clients=10,info=1,seed=1`.
    fn from_str(text: &str) -> Result<Self, String> {
        Self::parse(text).map_err(|error| error.to_string())
    }
}

impl Transactions {
    fn parse(text: &str) -> Result<Self, SettingError> {
        let mut parsed = Self {
            count: 10_000,
            keys: 16,
            clients: 10,
            info_percent: 0,
            has_registers: false,
            lag: 0,
            are_writers_stale: true,
            seed: 1,
        };
        for setting in settings::split(text) {
            match setting? {
                ("transactions", value) => parsed.count = number(value)?,
                ("keys", value) => parsed.keys = count(value, 1_000_000)?,
                ("clients", value) => parsed.clients = count(value, 10_000)?,
                ("info", value) => parsed.info_percent = percent(value)?,
                ("model", value) => {
                    parsed.has_registers = is_second(value, ["list-append", "rw-register"])?
                }
                ("lag", value) => parsed.lag = number(value)?,
                ("stale", value) => {
                    parsed.are_writers_stale = is_second(value, ["read-only", "all"])?
                }
                ("seed", value) => parsed.seed = number(value)?,
                (name, _) => {
                    return Err(SettingError::UnknownForTransactions(name.to_owned()));
                }
            }
        }
        Ok(parsed)
    }
}

/// A key, and the value that is written to it unless the step is a read.
type Step = (u64, Option<u64>);

enum Client {
    Idle,
    Invoked(Vec<Step>),
    /// The type and the steps of the event that completes the transaction.
    Executed(&'static str, String),
}

#[derive(Default)]
struct Store {
    /// The number of committed transactions that wrote something.
    commits: u64,
    /// The values that were written to each key, each with the number of its commit.
    writes: HashMap<u64, Vec<(u64, u64)>>,
}

impl Transactions {
    /// Writes the history as JSON lines.
    pub fn write(self, out: &mut impl Write) -> io::Result<()> {
        let mut random = Random::new(self.seed);
        let mut clients: Vec<_> = (0..self.clients).map(|number| (number, Client::Idle)).collect();
        // The keys in use, each with its number of writes.
        let mut keys: Vec<(u64, u64)> = (0..self.keys).map(|key| (key, 0)).collect();
        let (mut store, mut begun, mut time) = (Store::default(), 0, 0_u64);
        while !clients.is_empty() {
            let at = random.below(clients.len() as u64) as usize;
            let (process, client) = &mut clients[at];
            time += 1_000;
            let mut line = |kind: &str, steps: &str| {
                let fields =
                    format!(r#""type":"{kind}","f":"txn","value":{steps},"time_ns":{time}"#);
                writeln!(out, r#"{{"process":{process},{fields}}}"#)
            };
            match std::mem::replace(client, Client::Idle) {
                Client::Idle if begun == self.count => drop(clients.swap_remove(at)),
                Client::Idle => {
                    let count = 1 + random.below(STEPS_MAX);
                    let steps: Vec<Step> =
                        (0..count).map(|_| self.step(&mut keys, &mut random)).collect();
                    line("invoke", &self.text(&steps, |_| Json::Null))?;
                    (*client, begun) = (Client::Invoked(steps), begun + 1);
                }
                Client::Invoked(steps) if random.below(100) < self.info_percent.into() => {
                    if random.below(2) == 0 {
                        self.execute(&steps, &mut store, &mut random);
                    }
                    *client = Client::Executed("info", self.text(&steps, |_| Json::Null));
                }
                Client::Invoked(steps) => {
                    *client = self.execute(&steps, &mut store, &mut random);
                }
                Client::Executed(kind, steps) => {
                    line(kind, &steps)?;
                    *process += if kind == "info" { self.clients } else { 0 };
                }
            }
        }
        Ok(())
    }

    fn step(self, keys: &mut [(u64, u64)], random: &mut Random) -> Step {
        let (key, appends) = &mut keys[random.below(self.keys) as usize];
        if random.below(2) == 0 {
            return (*key, None);
        }
        if *appends == APPENDS_PER_KEY && !self.has_registers {
            (*key, *appends) = (*key + self.keys, 0);
        }
        *appends += 1;
        (*key, Some(*appends))
    }

    /// Commits a transaction, unless it conflicts with a write that its snapshot misses.
    fn execute(self, steps: &[Step], store: &mut Store, random: &mut Random) -> Client {
        let writes = || steps.iter().filter_map(|&(key, value)| Some((key, value?)));
        let is_writer = writes().next().is_some();
        let snapshot = match self.lag > 0 && (self.are_writers_stale || !is_writer) {
            true => store.commits - random.below(self.lag.min(store.commits) + 1),
            false => store.commits,
        };
        let written = |key: u64| store.writes.get(&key).map_or(&[][..], Vec::as_slice);
        if writes().any(|(key, _)| written(key).last().is_some_and(|last| last.0 > snapshot)) {
            return Client::Executed("fail", self.text(steps, |_| Json::Null));
        }
        let text = self.text(steps, |at| {
            let (key, all) = (steps[at].0, written(steps[at].0));
            let visible = &all[..all.partition_point(|write| write.0 <= snapshot)];
            let own = steps[..at].iter().filter(|step| step.0 == key).filter_map(|step| step.1);
            let mut values = visible.iter().map(|write| write.1).chain(own);
            if self.has_registers { json!(values.next_back()) } else { values.collect() }
        });
        store.commits += u64::from(is_writer);
        for (key, value) in writes() {
            store.writes.entry(key).or_default().push((store.commits, value));
        }
        Client::Executed("ok", text)
    }

    /// The steps as JSON. `result` gives the result of the read with an index.
    fn text(self, steps: &[Step], result: impl Fn(usize) -> Json) -> String {
        let step = |(at, &(key, value)): (usize, &Step)| match value {
            None => json!(["r", key, result(at)]),
            Some(value) => json!([if self.has_registers { "w" } else { "append" }, key, value]),
        };
        steps.iter().enumerate().map(step).collect::<Json>().to_string()
    }
}
