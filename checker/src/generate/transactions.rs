//! Generates strictly serializable histories of list-append transactions.

use std::collections::HashMap;
use std::io::{self, Write};
use std::str::FromStr;

use super::{Random, number, percent, settings};

/// A key is replaced by a new one after this many appends, which keeps reads short.
const APPENDS_PER_KEY: u64 = 32;
const STEPS_MAX: u64 = 4;

/// The settings for a history of transactions, each with one to four reads and appends.
///
/// ```
/// use whitewater_checker::generate::Transactions;
/// use whitewater_checker::{Options, Verdict, check_reader};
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
    seed: u64,
}

impl FromStr for Transactions {
    type Err = String;

    /// Parses a list such as `transactions=1000000,keys=16,clients=10,info=1,seed=1`.
    fn from_str(text: &str) -> Result<Self, String> {
        let mut parsed = Self { count: 10_000, keys: 16, clients: 10, info_percent: 0, seed: 1 };
        for setting in settings(text) {
            match setting? {
                ("transactions", value) => parsed.count = number(value)?,
                ("keys", value) => parsed.keys = number(value)?.clamp(1, 1_000_000),
                ("clients", value) => parsed.clients = number(value)?.clamp(1, 10_000),
                ("info", value) => parsed.info_percent = percent(value)?,
                ("seed", value) => parsed.seed = number(value)?,
                (name, _) => {
                    return Err(format!(
                        "unknown setting {name:?} for transactions; expected keys, clients, info (a \
                         percentage) or seed"
                    ));
                }
            }
        }
        Ok(parsed)
    }
}

/// A key, and the element that is appended to it unless the step is a read.
type Step = (u64, Option<u64>);

enum Client {
    Idle,
    Invoked(Vec<Step>),
    /// The type and the steps of the event that completes the transaction.
    Executed(&'static str, String),
}

impl Transactions {
    /// Writes the history as JSON lines.
    pub fn write(self, out: &mut impl Write) -> io::Result<()> {
        let mut random = Random::new(self.seed);
        let mut clients: Vec<_> = (0..self.clients).map(|number| (number, Client::Idle)).collect();
        // The keys in use, each with its number of appends.
        let mut keys: Vec<(u64, u64)> = (0..self.keys).map(|key| (key, 0)).collect();
        let (mut lists, mut begun, mut time) = (HashMap::<u64, Vec<u64>>::new(), 0, 0_u64);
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
                    line("invoke", &execute(&steps, None))?;
                    (*client, begun) = (Client::Invoked(steps), begun + 1);
                }
                Client::Invoked(steps) if random.below(100) < self.info_percent.into() => {
                    if random.below(2) == 0 {
                        execute(&steps, Some(&mut lists));
                    }
                    *client = Client::Executed("info", execute(&steps, None));
                }
                Client::Invoked(steps) => {
                    *client = Client::Executed("ok", execute(&steps, Some(&mut lists)));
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
        if *appends == APPENDS_PER_KEY {
            (*key, *appends) = (*key + self.keys, 0);
        }
        *appends += 1;
        (*key, Some(*appends))
    }
}

/// Applies the steps to `lists`, and returns them as JSON. Without `lists`, reads have no result.
fn execute(steps: &[Step], mut lists: Option<&mut HashMap<u64, Vec<u64>>>) -> String {
    let step = |&(key, element): &Step| {
        let list = lists.as_mut().map(|lists| lists.entry(key).or_default());
        let Some(element) = element else { return serde_json::json!(["r", key, list]) };
        list.into_iter().for_each(|list| list.push(element));
        serde_json::json!(["append", key, element])
    };
    steps.iter().map(step).collect::<serde_json::Value>().to_string()
}
