//! Compares the time to check watch events with that for a register history of as many operations. Both include reading
//! the file.
//!
//! ```text
//! cargo run --release -p whitewater-checker --example watch_bench
//! ```

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::time::Instant;

use whitewater_checker::internal::coordination::{
    Entry, KeyChange, Record, Start, check_coordination,
};
use whitewater_checker::{CheckError, Options, Verdict};
use whitewater_history::check_history;
use whitewater_history::generate::{Generate, generate};

const KEYS: u64 = 1_000;
/// Each watch is resumed after this many events.
const EVENTS_PER_WATCH: u64 = 100;

fn write_watches(events: u64, watchers: u32, out: &mut impl Write) -> io::Result<()> {
    let mut time_ns = 1_000_000_000_000;
    let mut emit = |call, client, entry| {
        time_ns += 1_000;
        serde_json::to_writer(&mut *out, &Record { time_ns, client, ..Record::new(call, entry) })?;
        out.write_all(b"\n")
    };
    emit(0, 0, Entry::Start(Start { watches: true, all_writes: true, ..Start::default() }))?;
    for revision in 1..=events / u64::from(watchers) {
        let (key, value) = (
            format!("watch-{}", revision % KEYS),
            (revision % 3 > 0).then(|| revision.to_string()),
        );
        emit(
            revision,
            1,
            value.clone().map_or(Entry::Delete { key: key.clone() }, |value| Entry::Put {
                key: key.clone(),
                value,
            }),
        )?;
        emit(revision, 0, Entry::ok(Some(revision)))?;
        for watcher in 1..=watchers {
            let call = events * u64::from(watcher) + revision.div_ceil(EVENTS_PER_WATCH);
            if revision % EVENTS_PER_WATCH == 1 {
                emit(
                    call,
                    watcher + 1,
                    Entry::Watch {
                        key: "watch-".into(),
                        prefix: true,
                        from: revision,
                        resumes: (revision > 1).then_some(call - 1),
                    },
                )?;
            }
            emit(
                call,
                0,
                Entry::Event(KeyChange { key: key.clone(), value: value.clone(), revision }),
            )?;
        }
    }
    out.flush()
}

/// The median of five runs, in seconds.
fn measure(check: impl Fn() -> Result<Verdict, CheckError>) -> Result<f64, CheckError> {
    let mut times = Vec::new();
    for _ in 0..5 {
        let start = Instant::now();
        assert_eq!(check()?, Verdict::Pass);
        times.push(start.elapsed().as_secs_f64());
    }
    times.sort_by(f64::total_cmp);
    Ok(times[2])
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let (file, options) = (tempfile::NamedTempFile::new()?, Options::default());
    for size in [100_000, 1_000_000] {
        let settings =
            Generate { operations: size, keys: size / 100, cas_tells: true, ..Generate::default() };
        generate(settings, &mut BufWriter::new(File::create(&file)?))?;
        let registers = measure(|| Ok(check_history(file.path(), &options)?.0.verdict))?;
        for watchers in [10, 4, 1] {
            write_watches(size, watchers, &mut BufWriter::new(File::create(&file)?))?;
            let watches =
                measure(|| Ok(check_coordination(file.path(), &options)?.analysis.verdict))?;
            writeln!(
                io::stdout(),
                "{size} events, {watchers} for each write: {watches:.3} s; registers: {registers:.3} s; ratio {:.1}",
                watches / registers
            )?;
        }
    }
    Ok(())
}
