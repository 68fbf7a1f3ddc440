//! Benchmarks the checker on generated register and list histories and prints a table. The columns
//! `/sort` and `/hash` compare the check with two baselines from the same run: sorting one number
//! per operation, and inserting as many into a hash set. For queue histories, see the
//! `queue_history` example.
//!
//! ```text
//! cargo run --profile dist -p whitewater-history --example bench            # all rows; takes minutes
//! cargo run --profile dist -p whitewater-history --example bench -- quick   # up to 100,000 ops
//! cargo run --profile dist -p whitewater-history --example bench -- one-hot # rows with this name
//! cargo run --profile dist -p whitewater-history --example bench -- memory  # bytes per operation
//! cargo run --profile dist -p whitewater-history --example bench -- reading # our format and mapped ones
//! ```

use std::collections::HashSet;
use std::fs::File;
use std::hint::black_box;
use std::io::{BufWriter, Write};
use std::path::Path;
use std::time::{Duration, Instant};

use whitewater_history::generate::{Generate, Plant, Random, generate};
use whitewater_history::history::{Function, History, Outcome, read};
use whitewater_history::{HistoryReport, Options, check_history, check_source};

/// Runs per measurement. The median is reported.
const RUNS: usize = 3;

struct Row {
    name: &'static str,
    settings: Generate,
}

fn rows() -> Vec<Row> {
    let many = Generate { operations: 1_000_000, keys: 10_000, ..Generate::default() };
    let informative = Generate { cas_tells: true, ..many };
    let hot = Generate { keys: 1, clients: 10, ..informative };
    let register = Generate { operations: 5_000, keys: 1, ..informative };
    let append = Generate { operations: 2_000, clients: 10, appends: true, ..register };
    let info = |operations, info_percent, settings: Generate| Generate {
        operations,
        info_percent,
        clients: 10,
        ..settings
    };
    let stale = |settings| Generate { plant: Plant::StaleRead, ..settings };
    let row = |name, settings| Row { name, settings };
    vec![
        row("million-keys-unique", informative),
        row("million-keys-unique-silent-cas", many),
        row("million-keys-5-values", Generate { values: 5, ..informative }),
        row("million-keys-info-5%", Generate { info_percent: 5, ..informative }),
        row("one-hot-10k", Generate { operations: 10_000, ..hot }),
        row("one-hot-10k-stale", stale(Generate { operations: 10_000, ..hot })),
        row("one-hot-100k", Generate { operations: 100_000, ..hot }),
        row("one-hot-100k-silent-cas", Generate { operations: 100_000, cas_tells: false, ..hot }),
        row("one-hot-100k-silent-cas-info-5%", {
            let silent = Generate { operations: 100_000, cas_tells: false, ..hot };
            Generate { info_percent: 5, ..silent }
        }),
        row("million-one-hot", hot),
        row("million-one-hot-silent-cas", Generate { cas_tells: false, ..hot }),
        row("register-20-clients", Generate { clients: 20, ..register }),
        row("register-20-clients-stale", stale(Generate { clients: 20, ..register })),
        row("register-50-clients", Generate { clients: 50, ..register }),
        row("register-50-clients-stale", stale(Generate { clients: 50, ..register })),
        row("register-10-clients-5-values", Generate { clients: 10, values: 5, ..register }),
        row("register-20-clients-5-values", Generate { clients: 20, values: 5, ..register }),
        row(
            "register-20-clients-5-values-stale",
            stale(Generate { clients: 20, values: 5, ..register }),
        ),
        row("append-2000", append),
        row("append-2000-lost", Generate { plant: Plant::LostWrite, ..append }),
        row("info-1k-5%-stale", stale(info(1_000, 5, register))),
        row("info-1k-10%-stale", stale(info(1_000, 10, register))),
        row("info-5k-10%", info(5_000, 10, register)),
        row("info-1k-5%-5-values", Generate { values: 5, ..info(1_000, 5, register) }),
        row("info-5k-10%-5-values", Generate { values: 5, ..info(5_000, 10, register) }),
    ]
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let wanted = std::env::args().nth(1).unwrap_or_default();
    let is_quick = wanted == "quick";
    let mut out = std::io::stdout().lock();
    if wanted == "memory" {
        return memory(&mut out);
    }
    if wanted == "reading" {
        return reading(&mut out);
    }
    writeln!(
        out,
        "{:<34} {:>8} {:>6} {:>9} {:>7} {:>9} {:>9} {:>7} {:>7} {:>10} {:>10}  decided by",
        "history",
        "ops",
        "keys",
        "parse ms",
        "MB/s",
        "check 1t",
        "check 2t",
        "/sort",
        "/hash",
        "configs",
        "verdict",
    )?;
    let path = std::env::temp_dir().join(format!("whitewater-bench-{}.jsonl", std::process::id()));
    for row in rows() {
        let is_wanted = if is_quick {
            row.settings.operations <= 100_000
        } else {
            row.name.contains(wanted.as_str())
        };
        if is_wanted {
            measure(&row, &path, &mut out)?;
        }
    }
    writeln!(out, "peak memory {} MiB", peak_mib())?;
    Ok(())
}

fn measure(row: &Row, path: &Path, out: &mut impl Write) -> Result<(), Box<dyn std::error::Error>> {
    let mut file = BufWriter::new(File::create(path)?);
    generate(row.settings, &mut file)?;
    file.flush()?;
    drop(file);
    let one = median_run(path, 1)?;
    let two = median_run(path, 2)?;
    std::fs::remove_file(path)?;
    let (sort, hash) = baselines(row.settings.operations as usize);
    let methods: Vec<&str> = one.0.keys_by_method.keys().map(String::as_str).collect();
    writeln!(
        out,
        "{:<34} {:>8} {:>6} {:>9.1} {:>7.0} {:>9.2} {:>9.2} {:>7.2} {:>7.2} {:>10} {:>10}  {}",
        row.name,
        one.0.operations,
        one.0.keys,
        two.0.parse_ms,
        two.0.bytes as f64 / 1e3 / two.0.parse_ms,
        one.0.check_ms,
        two.0.check_ms,
        one.0.check_ms / sort,
        one.0.check_ms / hash,
        one.0.configurations,
        one.1,
        methods.join(" "),
    )?;
    Ok(())
}

/// Checks a file several times and returns the run with the median check time.
fn median_run(
    path: &Path,
    threads: usize,
) -> Result<(HistoryReport, &'static str), Box<dyn std::error::Error>> {
    let options = Options { threads, budget: Duration::from_secs(20), ..Options::default() };
    let mut runs = Vec::new();
    for _ in 0..RUNS {
        let (analysis, report) = check_history(path, &options)?;
        runs.push((report, analysis.verdict.word()));
    }
    runs.sort_by(|one, two| one.0.check_ms.total_cmp(&two.0.check_ms));
    Ok(runs.swap_remove(RUNS / 2))
}

/// Returns the milliseconds needed to sort `count` numbers, and to insert them into a hash set.
fn baselines(count: usize) -> (f64, f64) {
    let mut random = Random::new(1);
    let numbers: Vec<u64> = (0..count).map(|_| random.below(u64::MAX)).collect();
    let mut sorted = numbers.clone();
    let begun = Instant::now();
    sorted.sort_unstable();
    black_box(&sorted);
    let sort = begun.elapsed();
    let begun = Instant::now();
    let set: HashSet<u64> = numbers.into_iter().collect();
    black_box(&set);
    (sort.as_secs_f64() * 1e3, begun.elapsed().as_secs_f64() * 1e3)
}

/// Prints the time to read the same million operations in our format and in forms that need a mapping.
fn reading(out: &mut impl Write) -> Result<(), Box<dyn std::error::Error>> {
    let (folder, options) = (tempfile::tempdir()?, Options::default());
    let (ours, other) = (folder.path().join("ours"), folder.path().join("other"));
    let settings = Generate { operations: 1_000_000, keys: 10_000, ..Generate::default() };
    generate(settings, &mut BufWriter::new(File::create(&ours)?))?;
    let history = read(&ours, &options)?.history;
    writeln!(
        out,
        "{:<8} {:>6} {:>9} {:>9} {:>6}  verdict",
        "form", "MB", "parse ms", "ours ms", "speed"
    )?;
    for form in ["flat", "nested", "events"] {
        write_form(&history, form, &mut BufWriter::new(File::create(&other)?))?;
        // The two files take turns, so that other load on the machine affects both.
        let mut runs = Vec::new();
        for _ in 0..3 * RUNS {
            runs.push([read(&other, &options)?.parse_ms, read(&ours, &options)?.parse_ms]);
        }
        runs.sort_by(|one, two| (one[0] / one[1]).total_cmp(&(two[0] / two[1])));
        let ([mapped, own], (analysis, report)) =
            (runs[runs.len() / 2], check_history(&other, &options)?);
        let (size, speed, verdict) = (report.bytes / 1_000_000, own / mapped, analysis.verdict);
        writeln!(out, "{form:<8} {size:>6} {mapped:>9.0} {own:>9.0} {speed:>6.2}  {verdict}")?;
    }
    Ok(())
}

/// Writes a history of registers as another recorder would.
fn write_form(history: &History, form: &str, file: &mut impl Write) -> std::io::Result<()> {
    for (id, it) in history.operations.iter().enumerate() {
        let (value, second) = (history.values.json(it.value), history.values.json(it.second));
        let (arguments, result) = match it.function {
            Function::Read => (String::new(), format!(r#","result":{value}"#)),
            Function::Cas => (format!(r#","old":{value},"new":{second}"#), String::new()),
            _ => (format!(r#","value":{value}"#), String::new()),
        };
        let status = if it.outcome == Outcome::Rejected { "mismatch" } else { it.outcome.word() };
        let input =
            format!(r#""op":"{}","key":"{}"{arguments}"#, it.function.word(), history.key(it.key));
        let output = format!(r#""status":"{status}"{result}"#);
        let (client, call, end) = (it.process, it.invoked_at_ns, it.completed_at_ns);
        let common = format!(r#""client":{client},"call_ns":{call},"return_ns":{end}"#);
        match form {
            "flat" => writeln!(file, "{{{common},{input},{output}}}")?,
            "nested" => {
                writeln!(file, r#"{{{common},"input":{{{input}}},"output":{{{output}}}}}"#)?
            }
            _ => {
                writeln!(
                    file,
                    r#"{{"event":"call","id":{id},"client":{client},"ts":{call},{input}}}"#
                )?;
                writeln!(file, r#"{{"event":"return","id":{id},"ts":{end},{output}}}"#)?;
            }
        }
    }
    file.flush()
}

/// Prints the memory per operation of the history itself and of the check, for 10 million
/// operations.
fn memory(out: &mut impl Write) -> Result<(), Box<dyn std::error::Error>> {
    writeln!(
        out,
        "{:<28} {:>9} {:>12} {:>12}  decided by",
        "history", "ops", "history B/op", "check B/op"
    )?;
    let operations = 10_000_000;
    let path = std::env::temp_dir().join(format!("whitewater-bench-{}.jsonl", std::process::id()));
    for (name, keys, cas_tells) in [
        ("10M, 100,000 keys", 100_000, true),
        ("10M, one hot key", 1, true),
        ("10M, one hot key, silent cas", 1, false),
    ] {
        let settings = Generate { operations, keys, cas_tells, clients: 10, ..Generate::default() };
        let mut file = BufWriter::new(File::create(&path)?);
        generate(settings, &mut file)?;
        drop(file);
        let options = Options::default();
        let source = read(&path, &options)?;
        std::fs::remove_file(&path)?;
        // Reset the peak resident set size.
        std::fs::write("/proc/self/clear_refs", "5")?;
        let before = kib("VmRSS:");
        let (_, report) = check_source(name, &source, &options)?;
        let peak = kib("VmHWM:");
        let bytes_each = |kib: u64| kib as f64 * 1024.0 / operations as f64;
        let history = size_of_val(source.history.operations.as_slice()) as u64 / 1024;
        let methods: Vec<&str> = report.keys_by_method.keys().map(String::as_str).collect();
        writeln!(
            out,
            "{name:<28} {:>9} {:>12.1} {:>12.1}  {}",
            report.operations,
            bytes_each(history),
            bytes_each(peak.saturating_sub(before)),
            methods.join(" "),
        )?;
    }
    Ok(())
}

/// The peak resident set size in MiB, or 0 if the system does not report it.
fn peak_mib() -> u64 {
    kib("VmHWM:") / 1024
}

/// A field of `/proc/self/status` in KiB, or 0 if it is unavailable.
fn kib(name: &str) -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix(name));
    let kib = line.and_then(|rest| rest.trim().trim_end_matches(" kB").parse::<u64>().ok());
    kib.unwrap_or(0)
}
