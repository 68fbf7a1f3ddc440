//! Simulates clients of one queue. Every operation takes effect within its interval, so the history is linearizable
//! unless a fault is injected.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};
use std::io::{self, Write};
use std::str::FromStr;

use whitewater_history::generate::Random;

/// A fault waits until the queue holds this many elements per client, so that concurrency cannot explain it.
const BACKLOG_PER_CLIENT: usize = 4;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Fault {
    #[default]
    None,
    /// The front element vanishes. To make this a violation, every dequeue that times out removes an
    /// acknowledged element, and no enqueue that times out takes effect.
    Lost,
    /// A dequeue returns the front element without removing it.
    Duplicated,
    /// A dequeue returns an element from the middle.
    Reordered,
    /// A dequeue finds nothing.
    Empty,
}

#[derive(Debug, Default)]
pub(crate) struct Settings {
    operations: u64,
    clients: u64,
    is_unordered: bool,
    enqueues: u64,
    timeouts: u64,
    initial: u64,
    values: u64,
    retries: bool,
    drain: bool,
    tick: u64,
    fault: Fault,
    writes_intervals: bool,
    seed: u64,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum SettingsError {
    #[error("invalid setting {0}; see examples/queue_history/main.rs")]
    Invalid(String),
    #[error("format=intervals cannot express timeouts, initial or drain")]
    NotIntervals,
}

impl FromStr for Settings {
    type Err = SettingsError;

    fn from_str(text: &str) -> Result<Settings, SettingsError> {
        let mut it = Settings::default();
        let defaults = "operations=10000 clients=10 enqueues=48 tick=1 seed=1".split(' ');
        for word in defaults.chain(text.split_whitespace()) {
            let invalid = || SettingsError::Invalid(word.to_owned());
            let (name, value) = word.split_once('=').ok_or_else(invalid)?;
            match (name, value, value.parse::<u64>()) {
                ("operations", _, Ok(number)) => it.operations = number,
                ("clients", _, Ok(number @ 1..)) => it.clients = number,
                ("enqueues", _, Ok(number @ 0..=100)) => it.enqueues = number,
                ("timeouts", _, Ok(number @ 0..=100)) => it.timeouts = number,
                ("initial", _, Ok(number)) => it.initial = number,
                ("values", _, Ok(number)) => it.values = number,
                ("tick", _, Ok(number @ 1..)) => it.tick = number,
                ("seed", _, Ok(number)) => it.seed = number,
                ("order", "fifo" | "any", _) => it.is_unordered = value == "any",
                ("retries", "true" | "false", _) => it.retries = value == "true",
                ("drain", "true" | "false", _) => it.drain = value == "true",
                ("format", "jsonl" | "intervals", _) => it.writes_intervals = value == "intervals",
                ("fault", "none", _) => it.fault = Fault::None,
                ("fault", "lost", _) => it.fault = Fault::Lost,
                ("fault", "duplicated", _) => it.fault = Fault::Duplicated,
                ("fault", "reordered", _) => it.fault = Fault::Reordered,
                ("fault", "empty", _) => it.fault = Fault::Empty,
                _ => return Err(invalid()),
            }
        }
        match it.writes_intervals && (it.timeouts > 0 || it.initial > 0 || it.drain) {
            true => Err(SettingsError::NotIntervals),
            false => Ok(it),
        }
    }
}

#[derive(Clone, Copy, Default)]
enum Phase {
    #[default]
    Invoke,
    Apply,
    Complete,
}

/// A client and its current operation.
#[derive(Clone, Copy, Default)]
struct Client {
    process: u64,
    phase: Phase,
    is_enqueue: bool,
    element: Option<u64>,
    times_out: bool,
    end: u64,
    /// The number of events before the invocation.
    position: u64,
}

struct Simulation<'a, W> {
    settings: &'a Settings,
    random: Random,
    queue: VecDeque<u64>,
    invoked: u64,
    enqueued: u64,
    events: u64,
    pending_fault: Fault,
    out: W,
}

/// Writes the history. Fails if it ends before the fault could be injected.
pub(crate) fn write(settings: &Settings, out: impl Write) -> io::Result<()> {
    let mut simulation = Simulation {
        settings,
        random: Random::new(settings.seed),
        queue: (1..=settings.initial).collect(),
        invoked: 0,
        enqueued: settings.initial,
        events: 0,
        pending_fault: settings.fault,
        out,
    };
    simulation.run()?;
    match simulation.pending_fault {
        Fault::None => Ok(()),
        _ => Err(io::Error::other("the history is too short for the fault; add operations")),
    }
}

impl<W: Write> Simulation<'_, W> {
    fn run(&mut self) -> io::Result<()> {
        let settings = self.settings;
        if settings.writes_intervals {
            writeln!(self.out, "# queue")?;
        } else if settings.initial > 0 {
            let initial = &self.queue;
            writeln!(
                self.out,
                r#"{{"process":"init","type":"ok","f":"init","key":"q","value":{initial:?}}}"#
            )?;
        }
        let mut clients: Vec<Client> =
            (0..settings.clients).map(|process| Client { process, ..Client::default() }).collect();
        let mut timers: BinaryHeap<_> = (0..clients.len()).map(|id| Reverse((1, id))).collect();
        let mut last = 0;
        while let Some(Reverse((now, id))) = timers.pop() {
            let client = &mut clients[id];
            last = now;
            let (next, phase) = match client.phase {
                Phase::Invoke if self.invoked == settings.operations => continue,
                Phase::Invoke => (self.invoke(client, now)?, Phase::Apply),
                Phase::Apply => (self.apply(client), Phase::Complete),
                Phase::Complete => (self.complete(client)?, Phase::Invoke),
            };
            client.phase = phase;
            timers.push(Reverse((next, id)));
        }
        if settings.drain {
            let (process, rest) = (clients[0].process, format!("{:?}", self.queue));
            self.event(process, "invoke", "drain", "null", last + settings.tick)?;
            self.event(process, "ok", "drain", &rest, last + 2 * settings.tick)?;
        }
        Ok(())
    }

    fn is_fault_due(&self) -> bool {
        self.pending_fault != Fault::None && self.invoked > self.settings.operations / 10 * 9
    }

    fn has_backlog(&self) -> bool {
        self.queue.len() >= BACKLOG_PER_CLIENT * self.settings.clients as usize
    }

    /// Each of the three phases returns the time of the next one.
    fn invoke(&mut self, client: &mut Client, now: u64) -> io::Result<u64> {
        let settings = self.settings;
        self.invoked += 1;
        if !(settings.retries && client.is_enqueue && client.times_out) {
            client.is_enqueue = self.random.below(100) < settings.enqueues
                || self.is_fault_due() && !self.has_backlog();
            self.enqueued += u64::from(client.is_enqueue);
            client.element = client.is_enqueue.then(|| match settings.values {
                0 => self.enqueued,
                values => 1 + self.random.below(values),
            });
        }
        client.times_out = self.random.below(100) < settings.timeouts;
        if settings.fault == Fault::Lost && !client.is_enqueue {
            client.times_out &= self.queue.len() > 2 * settings.clients as usize;
        }
        client.end = now + 100 + self.random.below(900);
        client.position = self.events;
        self.operation(client, "invoke", now)?;
        Ok(now + 1 + self.random.below(client.end - now - 1))
    }

    fn apply(&mut self, client: &mut Client) -> u64 {
        let has_effect = match self.settings.fault {
            _ if !client.times_out => true,
            Fault::Lost => !client.is_enqueue,
            _ => self.random.below(2) == 0,
        };
        if !has_effect {
            return client.end;
        }
        if client.is_enqueue {
            self.queue.extend(client.element);
            return client.end;
        }
        let is_faulty = self.is_fault_due() && self.has_backlog() && !client.times_out;
        let fault = if is_faulty { std::mem::take(&mut self.pending_fault) } else { Fault::None };
        if fault == Fault::Lost {
            self.queue.pop_front();
        }
        client.element = match fault {
            Fault::Duplicated => self.queue.front().copied(),
            Fault::Reordered => self.queue.remove(self.queue.len() * 3 / 4),
            Fault::Empty => None,
            _ if self.settings.is_unordered && !self.queue.is_empty() => {
                self.queue.swap_remove_back(self.random.below(self.queue.len() as u64) as usize)
            }
            _ => self.queue.pop_front(),
        };
        client.end
    }

    fn complete(&mut self, client: &mut Client) -> io::Result<u64> {
        if client.times_out && !client.is_enqueue {
            client.element = None;
        }
        self.operation(client, if client.times_out { "info" } else { "ok" }, client.end)?;
        if client.times_out {
            client.process += self.settings.clients;
        }
        Ok(client.end + 1 + self.random.below(200))
    }

    fn operation(&mut self, client: &Client, kind: &str, now: u64) -> io::Result<()> {
        self.events += 1;
        let f = if client.is_enqueue { "enqueue" } else { "dequeue" };
        let value =
            |absent: &str| client.element.map_or_else(|| absent.to_owned(), |it| it.to_string());
        match (self.settings.writes_intervals, kind) {
            (false, _) => self.event(client.process, kind, f, &value("null"), now),
            (true, "invoke") => Ok(()),
            (true, _) => {
                let (start, end) = (client.position + 1, self.events);
                writeln!(self.out, "{} {} {start} {end}", &f[..3], value("-1"))
            }
        }
    }

    fn event(
        &mut self,
        process: u64,
        kind: &str,
        f: &str,
        value: &str,
        now: u64,
    ) -> io::Result<()> {
        let time = now - now % self.settings.tick;
        writeln!(
            self.out,
            r#"{{"process":{process},"type":"{kind}","f":"{f}","key":"q","value":{value},"time_ns":{time}}}"#
        )
    }
}
