//! Shows the progress of a run: bars on a terminal, plain lines otherwise, and JSON for programs.
//!
//! Progress for people goes to stderr and JSON goes to stdout. Without a terminal there are no
//! cursor codes.

use std::io::{self, IsTerminal};
use std::path::PathBuf;
use std::time::Instant;

use indicatif::{MultiProgress, ProgressBar};
use serde_json::{Value, json};
use whitewater_checker::recording::fault::FaultRecord;
use whitewater_engine::run::RunEvent;

use crate::console::progress::{Verbosity, print_error};
use crate::console::task_progress::TaskProgress;
use crate::console::terminal::{bar_style, for_locale};

pub(super) struct Display {
    start: Instant,
    virtual_time: Option<std::time::Duration>,
    verbosity: Verbosity,
    bars: Option<Bars>,
    /// The progress of the check, once it has begun.
    pub(super) checking: Option<TaskProgress>,
    /// The run folder, once it exists.
    pub(super) folder: Option<PathBuf>,
}

struct Bars {
    all: MultiProgress,
    time: ProgressBar,
    operations: ProgressBar,
    fault: ProgressBar,
}

impl Display {
    pub(super) fn new(verbosity: Verbosity) -> Self {
        Self {
            start: Instant::now(),
            virtual_time: None,
            verbosity,
            bars: None,
            checking: None,
            folder: None,
        }
    }

    pub(super) fn show(&mut self, event: &RunEvent<'_>) {
        // Bars show the counts all the time, so they need no heartbeat.
        if self.bars.is_some() && matches!(event, RunEvent::Heartbeat(_)) {
            return;
        }
        to_json(event).iter().for_each(|json| self.verbosity.event(json));
        let line = event.line().unwrap_or_default();
        let text = || for_locale(&line).into_owned();
        match (event, &self.bars) {
            (RunEvent::Started { folder, plan }, _) => {
                let wants_bars = !self.verbosity.quiet && io::stderr().is_terminal();
                self.bars = wants_bars.then(|| Bars::new(plan.time_ms));
                self.folder = Some(folder.to_path_buf());
            }
            (RunEvent::Checking, _) => {
                self.finish();
                self.checking = Some(TaskProgress::start("checking", self.verbosity));
            }
            (RunEvent::VirtualTime(time), _) => self.virtual_time = Some(*time),
            (RunEvent::Notice(_), _) => print_error(&line),
            (RunEvent::Tick(snapshot), Some(bars)) => {
                bars.operations.set_message(snapshot.to_string());
                let done = snapshot.faults_for.map(|done| done.as_millis() as u64);
                // The faults can take longer than planned.
                done.min(bars.time.length()).into_iter().for_each(|it| bars.time.set_position(it));
            }
            (RunEvent::Tick(_), None) => {}
            (RunEvent::Phase(_), Some(bars)) => bars.time.set_message(text()),
            (RunEvent::FaultInjected(_) | RunEvent::FaultHealed(_), Some(bars)) => {
                bars.fault.set_message(text());
            }
            // This fails only if the terminal is gone, and then nobody is reading.
            (_, Some(bars)) => drop(bars.all.println(text())),
            (_, None) if self.verbosity.quiet => {}
            (_, None) => {
                let time = self.virtual_time.unwrap_or_else(|| self.start.elapsed());
                print_error(&format!("[{:7.1}s] {line}", time.as_secs_f64()))
            }
        }
    }

    /// Removes all bars.
    pub(super) fn finish(&mut self) {
        self.checking = None;
        if let Some(bars) = self.bars.take() {
            // This fails only if the terminal is gone.
            let _ = bars.all.clear();
        }
    }
}

fn to_json(event: &RunEvent<'_>) -> Option<Value> {
    let fault = |word: &str, record: &FaultRecord| {
        json!({
            "event": word, "id": record.id, "kind": record.kind, "name": record.name,
            "nodes": record.nodes, "effective": record.effective,
        })
    };
    Some(match event {
        RunEvent::Started { folder, plan } => json!({
            "event": "start", "run": folder, "seed": plan.seed,
            "nodes": plan.nodes, "faults_planned": plan.size().faults,
        }),
        RunEvent::Phase(name) => json!({"event": "phase", "phase": name}),
        RunEvent::FaultInjected(record) => fault("fault", record),
        RunEvent::FaultHealed(record) => fault("healed", record),
        RunEvent::Heartbeat(snapshot) => json!({
            "event": "progress", "operations_ok": snapshot.counts.ok,
            "operations_failed": snapshot.counts.fail, "operations_unknown": snapshot.counts.info,
        }),
        _ => return None,
    })
}

impl Bars {
    fn new(time_ms: u64) -> Self {
        let all = MultiProgress::new();
        let time = all.add(ProgressBar::new(time_ms));
        time.set_style(bar_style("  {msg:9} {wide_bar:.cyan/blue} {percent:>3} %"));
        let operations = all.add(ProgressBar::new_spinner());
        operations.set_style(bar_style("  ops       {msg}"));
        let fault = all.add(ProgressBar::new_spinner());
        fault.set_style(bar_style("  nemesis   {msg}"));
        Self { all, time, operations, fault }
    }
}
