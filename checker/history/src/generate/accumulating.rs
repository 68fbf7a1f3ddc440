//! Generates histories of one counter or one grow-only set.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::fmt::Write as _;
use std::io::{self, Write};
use std::str::FromStr;

use super::settings::{self, SettingError, number, percent};
use super::{Plant, Random};

/// The settings for a history of one counter or one grow-only set. Half of its operations are reads.
///
/// ```
/// use whitewater_history::generate::Accumulating;
///
/// let settings: Accumulating = "model=counter,operations=100,amounts=0..4,info=1".parse().unwrap();
/// let mut history = Vec::new();
/// settings.write(&mut history).unwrap();
/// assert_eq!(history.iter().filter(|&&byte| byte == b'\n').count(), 200);
/// ```
#[derive(Clone, Copy, Debug)]
pub struct Accumulating {
    is_set: bool,
    operations: u64,
    clients: u64,
    /// The smallest and the largest amount that is added to a counter.
    amounts: (i64, i64),
    /// The percentage of a counter's additions that return the new sum.
    replies_percent: u64,
    /// The percentage of operations that time out.
    info_percent: u64,
    /// The percentage of timed-out additions that take effect.
    applied_percent: u64,
    plant: Plant,
    seed: u64,
}

impl FromStr for Accumulating {
    type Err = String;

    /// Parses a list such as `model=set,operations=10000,plant=lost-write`.
    fn from_str(text: &str) -> Result<Accumulating, String> {
        Self::parse(text).map_err(|error| error.to_string())
    }
}

impl Accumulating {
    fn parse(text: &str) -> Result<Self, SettingError> {
        let mut settings = Accumulating {
            is_set: false,
            operations: 10_000,
            clients: 10,
            amounts: (1, 1),
            replies_percent: 0,
            info_percent: 0,
            applied_percent: 50,
            plant: Plant::Nothing,
            seed: 1,
        };
        for setting in settings::split(text) {
            let (name, value) = setting?;
            match name {
                "model" if matches!(value, "counter" | "set") => settings.is_set = value == "set",
                "operations" => settings.operations = number(value)?,
                "clients" => settings.clients = clients(value)?,
                "amounts" => settings.amounts = amounts(value)?,
                "replies" => settings.replies_percent = percent(value)?.into(),
                "info" => settings.info_percent = percent(value)?.into(),
                "applied" => settings.applied_percent = percent(value)?.into(),
                "plant" => settings.plant = super::plant(value)?,
                "seed" => settings.seed = number(value)?,
                _ => {
                    return Err(SettingError::UnknownForAccumulating {
                        name: name.to_owned(),
                        value: value.to_owned(),
                    });
                }
            }
        }
        if settings.is_set && (settings.amounts, settings.replies_percent) != ((1, 1), 0) {
            return Err(SettingError::OnlyForCounters);
        }
        Ok(settings)
    }
}

fn clients(text: &str) -> Result<u64, SettingError> {
    match number(text)? {
        clients @ 1..=10_000 => Ok(clients),
        clients => Err(SettingError::Clients(clients)),
    }
}

fn amounts(text: &str) -> Result<(i64, i64), SettingError> {
    let (least, most) = text.split_once("..").unwrap_or((text, text));
    match (least.parse::<i32>(), most.parse::<i32>()) {
        (Ok(least), Ok(most)) if least <= most => Ok((least.into(), most.into())),
        _ => Err(SettingError::NotAmounts(text.to_owned())),
    }
}

impl Accumulating {
    /// Writes the history as JSON lines. Returns `false` if it is too short for the requested violation.
    pub fn write(&self, out: &mut impl Write) -> io::Result<bool> {
        let mut run = Run {
            settings: *self,
            random: Random::new(self.seed),
            is_planted: self.plant == Plant::Nothing,
            begun: 0,
            object: Object::default(),
        };
        let mut clients: Vec<(u64, Phase)> =
            (0..self.clients).map(|it| (it, Phase::Idle)).collect();
        let mut queue: BinaryHeap<_> =
            (0..clients.len()).map(|it| Reverse((it as u64, it))).collect();
        let mut clock = 0;
        while let Some(Reverse((time, client))) = queue.pop() {
            // Every event gets a timestamp of its own.
            clock = time.max(clock + 1);
            let (process, phase) = &mut clients[client];
            let mut line = |kind: &str, call: &Call, value: &str| {
                let f = call.name();
                writeln!(
                    out,
                    r#"{{"process":{process},"type":"{kind}","f":"{f}","key":"k0","value":{value},"time_ns":{clock}}}"#
                )
            };
            *phase = match *phase {
                Phase::Idle if run.begun == self.operations => continue,
                Phase::Idle => {
                    let call = run.begin();
                    line("invoke", &call, &call.argument())?;
                    Phase::Invoked(call)
                }
                Phase::Invoked(call) => Phase::Applied(run.apply(call)),
                Phase::Applied(call) if call.times_out => {
                    line("info", &call, &call.argument())?;
                    *process += self.clients;
                    Phase::Idle
                }
                Phase::Applied(call) => {
                    line("ok", &call, &run.complete(&call))?;
                    Phase::Idle
                }
            };
            let delay_max = if matches!(phase, Phase::Idle) { 200_000 } else { 500_000 };
            queue.push(Reverse((time + 1 + run.random.below(delay_max), client)));
        }
        Ok(run.is_planted)
    }
}

#[derive(Clone, Copy)]
enum Phase {
    Idle,
    Invoked(Call),
    Applied(Call),
}

#[derive(Clone, Copy)]
struct Call {
    /// The amount or the element that is added; `None` for a read.
    added: Option<i64>,
    returns_sum: bool,
    times_out: bool,
    /// The sum, or the length of [`Object::elements`], when the call took effect.
    result: i64,
    /// What was known when the call began.
    known: Known,
}

impl Call {
    fn name(&self) -> &'static str {
        match (self.added, self.returns_sum) {
            (None, _) => "read",
            (_, true) => "add-and-get",
            (_, false) => "add",
        }
    }

    fn argument(&self) -> String {
        self.added.map_or_else(|| "null".to_owned(), |added| added.to_string())
    }
}

/// Facts from completed calls, from which a planted result is certain to be wrong.
#[derive(Clone, Copy, Default)]
struct Known {
    increments: i64,
    decrements: i64,
    /// The sum of the latest read, without the decrements that completed before it began.
    read: i64,
    element: Option<i64>,
}

#[derive(Default)]
struct Object {
    sum: i64,
    /// The set's elements as JSON, each with a comma before it.
    elements: String,
    decrements_invoked: i64,
    /// An element that is acknowledged but never stored.
    lost: Option<i64>,
    known: Known,
}

struct Run {
    settings: Accumulating,
    random: Random,
    is_planted: bool,
    begun: u64,
    object: Object,
}

impl Run {
    fn chance(&mut self, percent: u64) -> bool {
        self.random.below(100) < percent
    }

    /// Whether the violation is due. It comes late, so that a checker must get through most of the history.
    fn is_due(&self) -> bool {
        !self.is_planted && self.begun * 10 > self.settings.operations * 9
    }

    fn begin(&mut self) -> Call {
        let Accumulating { is_set, amounts: (least, most), .. } = self.settings;
        self.begun += 1;
        let amount = least + self.random.below(most.abs_diff(least) + 1) as i64;
        let added = self.chance(50).then_some(if is_set { self.begun as i64 } else { amount });
        self.object.decrements_invoked += added.unwrap_or(0).min(0);
        Call {
            added,
            returns_sum: !is_set && self.chance(self.settings.replies_percent),
            times_out: self.chance(self.settings.info_percent),
            result: 0,
            known: self.object.known,
        }
    }

    fn apply(&mut self, call: Call) -> Call {
        let Accumulating { is_set, plant, applied_percent, .. } = self.settings;
        let takes_effect = !call.times_out || self.chance(applied_percent);
        let is_lost = is_set && plant == Plant::LostWrite && self.is_due() && !call.times_out;
        let object = &mut self.object;
        match call.added.filter(|_| takes_effect) {
            Some(element) if is_lost && object.lost.is_none() => object.lost = Some(element),
            Some(element) if is_set => {
                write!(object.elements, ",{element}").expect("a String grows")
            }
            Some(amount) => object.sum += amount,
            None => {}
        }
        Call { result: if is_set { object.elements.len() as i64 } else { object.sum }, ..call }
    }

    /// Returns the value of the completion.
    fn complete(&mut self, call: &Call) -> String {
        let known = &mut self.object.known;
        let Some(added) = call.added else {
            return if self.settings.is_set { self.read_set(call) } else { self.read_sum(call) };
        };
        known.increments += added.max(0);
        known.decrements += added.min(0);
        if self.object.lost.is_none_or(|lost| known.element != Some(lost)) {
            known.element = Some(added);
        }
        if call.returns_sum { call.result.to_string() } else { added.to_string() }
    }

    fn read_sum(&mut self, call: &Call) -> String {
        if !self.is_due() {
            self.object.known.read = call.result - call.known.decrements;
            return call.result.to_string();
        }
        self.is_planted = true;
        let floor = if self.settings.plant == Plant::StaleRead {
            call.known.read
        } else {
            call.known.increments
        };
        (floor + self.object.decrements_invoked - 1).to_string()
    }

    fn read_set(&mut self, call: &Call) -> String {
        let elements = self.object.elements[..call.result as usize].get(1..).unwrap_or_default();
        let Some(acknowledged) = call.known.element.filter(|_| self.is_due()) else {
            return format!("[{elements}]");
        };
        if self.settings.plant == Plant::LostWrite {
            self.is_planted = self.object.lost == Some(acknowledged);
            return format!("[{elements}]");
        }
        self.is_planted = true;
        let omitted = acknowledged.to_string();
        format!(
            "[{}]",
            elements.split(',').filter(|it| *it != omitted).collect::<Vec<_>>().join(",")
        )
    }
}
