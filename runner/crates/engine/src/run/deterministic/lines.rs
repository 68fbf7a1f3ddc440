//! Line coverage of a run: gives the tracer its breakpoints, and turns their hits back into lines.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use whitewater_checker::internal::{FileLines, LineCoverage, MILLISECOND};
use whitewater_checker::store::run_folder::{STORED_FAULTS, write_whole};
use whitewater_history::internal::grouped;
use whitewater_lines::{Error, Line, LineTable};
use whitewater_tracer::Breakpoints;

use crate::machine::environment::digest_of;
use crate::store::RunFolder;

/// The folder of the bundled server. The rest of this executable never runs in a node.
const OWN_SERVER: &str = "/server/";

const INTERPRETER: &str = "is an interpreter; use the coverage tool of the server's language";

/// Some builds of these have line tables, but those say nothing about the server.
fn is_interpreter(program: &Path) -> bool {
    let name = program.file_name().unwrap_or_default().to_string_lossy();
    let name = name.trim_end_matches(|it: char| it.is_ascii_digit() || it == '.');
    ["python", "pypy", "java", "ruby", "beam.smp"].contains(&name)
}

/// A program's lines and its digest, or why it has none.
type Table = Result<(LineTable, String), String>;

/// The programs that the nodes have started. A wrapper script adds its shell, and a setup command its client.
pub(super) struct Programs {
    paths: Vec<String>,
    /// In the order in which they were first started.
    tables: Vec<(PathBuf, Table)>,
}

impl Programs {
    pub(super) fn new(paths: Option<Vec<String>>) -> Self {
        Self { paths: paths.unwrap_or_default(), tables: Vec::new() }
    }

    pub(super) fn breakpoints(&mut self, program: PathBuf) -> Breakpoints {
        let is_own = self.paths.is_empty() && std::env::current_exe().is_ok_and(|it| it == program);
        let paths = if is_own { &[OWN_SERVER.to_owned()][..] } else { &self.paths };
        let table = fs::read(&program)
            .map_err(|error| format!("cannot be read: {error}"))
            .and_then(|bytes| {
                if is_interpreter(&program) { Err(INTERPRETER.to_owned()) } else { Ok(bytes) }
            })
            .and_then(|bytes| {
                let table = whitewater_lines::read(&bytes, paths).map_err(|error| match error {
                    // Rust's standard library always has line tables.
                    Error::NothingSelected(example) if example.starts_with("/rustc/") => {
                        Error::NoTable
                    }
                    error => error,
                });
                Ok((table.map_err(|error| error.to_string())?, digest_of(bytes)))
            });
        let mut breakpoints = Breakpoints::default();
        if let Ok((table, _)) = &table {
            breakpoints = Breakpoints {
                entry: table.entry,
                addresses: table.points.iter().map(|it| it.0).collect(),
            };
            breakpoints.addresses.dedup();
        }
        self.tables.push((program, table));
        breakpoints
    }

    /// Stores the lines of the program in which the nodes have reached most. Returns a sentence for the user.
    pub(super) fn save(
        &self,
        folder: &RunFolder,
        hits: &BTreeMap<PathBuf, Vec<(u64, u64)>>,
        (origin_ns, final_ns): (u64, u64),
    ) -> anyhow::Result<String> {
        let ms = |at_ns: u64| {
            u32::try_from(at_ns.saturating_sub(origin_ns) / MILLISECOND).unwrap_or(u32::MAX)
        };
        let known = self
            .tables
            .iter()
            .filter_map(|(path, table)| Some((path, table.as_ref().ok()?, hits.get(path)?)));
        let coverage = match known.max_by_key(|it| it.2.len()) {
            None => {
                LineCoverage { missing: Some(self.explain_missing()), ..LineCoverage::default() }
            }
            Some((program, (table, digest), hits)) => {
                let faults = STORED_FAULTS.read_leniently(&folder.path, &mut Vec::new());
                let first_ns =
                    faults.iter().filter_map(|it| it.started_at_ns).min().unwrap_or(final_ns);
                LineCoverage {
                    program: program.clone(),
                    digest: digest.clone(),
                    built_at: modified(program).unwrap_or(0),
                    files: files(
                        table,
                        &hits.iter().map(|(address, at_ns)| (*address, ms(*at_ns))).collect(),
                    ),
                    faults_ms: (ms(first_ns), ms(final_ns)),
                    missing: None,
                }
            }
        };
        // Indented JSON would have four lines for each source line.
        write_whole(&folder.join(LineCoverage::FILE), &serde_json::to_vec(&coverage)?)?;
        let lines = || coverage.files.values().flat_map(|it| &it.lines);
        let [reached, all] = [lines().filter(|it| it.1.is_some()).count(), lines().count()]
            .map(|it| grouped(it as u64));
        Ok(match &coverage.missing {
            Some(why) => format!("warning: no line coverage: {why}"),
            None => format!(
                "reached {reached} of {all} lines with code in {}",
                coverage.program.display()
            ),
        })
    }

    /// A wrapper runs before the server that it starts, so the last program is most likely the server.
    fn explain_missing(&self) -> String {
        let last =
            self.tables.iter().rev().find_map(|(path, table)| Some((path, table.as_ref().err()?)));
        last.map_or(
            "no node has started a program from outside the run folder".into(),
            |(path, why)| format!("{} {why}", path.display()),
        )
    }
}

fn modified(file: &Path) -> Option<u64> {
    Some(fs::metadata(file).ok()?.modified().ok()?.duration_since(UNIX_EPOCH).ok()?.as_secs())
}

/// A line is reached with the first of its points.
fn files(table: &LineTable, hits_ms: &BTreeMap<u64, u32>) -> BTreeMap<String, FileLines> {
    let mut lines: BTreeMap<Line, Option<u32>> = BTreeMap::new();
    for (address, line) in &table.points {
        let first_ms = lines.entry(*line).or_default();
        *first_ms = first_ms.iter().chain(hits_ms.get(address)).min().copied();
    }
    let mut files = vec![FileLines::default(); table.files.len()];
    lines
        .into_iter()
        .for_each(|(line, first_ms)| files[line.file as usize].lines.push((line.number, first_ms)));
    for (line, name) in &table.functions {
        files[line.file as usize].functions.insert(line.number, name.clone());
    }
    table.files.iter().cloned().zip(files).filter(|it| !it.1.lines.is_empty()).collect()
}
