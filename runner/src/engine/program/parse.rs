//! Parses the lines and blocks of a program, and gives each statement its stage.

use std::collections::BTreeMap;
use std::mem;

use super::error::{Mistake, ProgramError};
use super::sequence::Sequence;
use super::statement::StatementParser;
use super::words::{Times, Words, is_name, one_of};
use crate::engine::nemesis::{PICK_END, Stage, Statement, WAIT};
use crate::engine::rng::SeededRng;
use crate::engine::workload::Load;

pub(crate) const BYTES_MAX: usize = 1 << 20;
const LINE_BYTES_MAX: usize = 1_000;
const DEPTH_MAX: usize = 8;
/// Each round of a `repeat` and each fault of a `run` counts again.
const LINES_MAX: usize = 10_000;
/// The `until` of a started fault that nothing has stopped yet.
const OPEN: u32 = u32::MAX;

/// The run for which a program is read.
#[derive(Clone, Copy)]
pub(crate) struct Environment<'a> {
    pub(crate) election_ms: u64,
    /// Why the run cannot have a fault, if so.
    pub(crate) unusable_reason: &'a dyn Fn(&Statement) -> Option<String>,
    /// Whether such a fault is a mistake. Otherwise the caller has to look for them.
    pub(crate) is_strict: bool,
    /// The sequences that `run` can name, besides the program's own.
    pub(crate) library: &'a [Sequence],
}

/// A program whose ranges of times have been drawn.
#[derive(Debug, Default)]
pub(crate) struct Program {
    /// The faults of `at`, which run beside the sequences.
    pub(crate) timed: Vec<Statement>,
    pub(crate) sequences: Vec<Sequence>,
}

/// A line without its comment, and the block that it opens.
struct Line<'t> {
    number: usize,
    text: &'t str,
    block: Option<Vec<Line<'t>>>,
}

pub(crate) fn parse(
    text: &str,
    environment: Environment<'_>,
    rng: &mut SeededRng,
) -> Result<Program, ProgramError> {
    let times = Times { election_ms: environment.election_ms, ..Times::default() };
    let mut parser = Parser {
        statements: StatementParser {
            times,
            rng,
            is_strict: environment.is_strict,
            unusable_reason: environment.unusable_reason,
        },
        environment,
        program: Program::default(),
        open: OpenSequence::default(),
        is_in_sequence: false,
        is_parallel: false,
        line: 1,
        lines_read: 0,
    };
    parser.block(&nest(text)?).map_err(|mistake| ProgramError { line: parser.line, mistake })?;
    parser.close();
    Ok(parser.program)
}

/// Matches the braces.
fn nest(text: &str) -> Result<Vec<Line<'_>>, ProgramError> {
    let too_large =
        |line, limit, unit| Err(ProgramError { line, mistake: Mistake::TooLarge { limit, unit } });
    if text.len() > BYTES_MAX {
        return too_large(1, BYTES_MAX, "bytes");
    }
    let (mut lines, mut outer) = (Vec::new(), Vec::new());
    for (text, number) in text.trim_start_matches('\u{feff}').lines().zip(1..) {
        match text.split('#').next().unwrap_or_default().trim() {
            "" => {}
            text if text.len() > LINE_BYTES_MAX => {
                return too_large(number, LINE_BYTES_MAX, "bytes in a line");
            }
            "}" => {
                let mistake = Mistake::Misplaced("no block is open here; remove this `}`");
                let (before, number, text) =
                    outer.pop().ok_or(ProgramError { line: number, mistake })?;
                let block = Some(mem::replace(&mut lines, before));
                lines.push(Line { number, text, block });
            }
            text => match text.strip_suffix('{') {
                Some(_) if outer.len() == DEPTH_MAX => {
                    return too_large(number, DEPTH_MAX, "nested blocks");
                }
                Some(head) => outer.push((mem::take(&mut lines), number, head)),
                None => lines.push(Line { number, text, block: None }),
            },
        }
    }
    outer
        .pop()
        .map_or(Ok(lines), |(_, line, _)| Err(ProgramError { line, mistake: Mistake::Unclosed }))
}

/// The sequence that is being read.
#[derive(Default)]
struct OpenSequence {
    sequence: Sequence,
    stage: u32,
    /// The position of each active fault that has a label.
    labels: BTreeMap<String, usize>,
    /// A load that takes effect with the next stage.
    load: Option<Load>,
}

struct Parser<'a> {
    statements: StatementParser<'a>,
    environment: Environment<'a>,
    program: Program,
    open: OpenSequence,
    is_in_sequence: bool,
    is_parallel: bool,
    line: usize,
    lines_read: usize,
}

impl Parser<'_> {
    fn block(&mut self, lines: &[Line<'_>]) -> Result<(), Mistake> {
        for line in lines {
            self.line = line.number;
            self.count_line()?;
            let words = &mut Words::new(line.text);
            match &line.block {
                Some(block) => self.compound(words, block)?,
                None => self.simple(words).and_then(|()| words.end())?,
            }
        }
        Ok(())
    }

    fn count_line(&mut self) -> Result<(), Mistake> {
        self.lines_read += 1;
        let unit = "statements, counting every repetition";
        (self.lines_read <= LINES_MAX)
            .then_some(())
            .ok_or(Mistake::TooLarge { limit: LINES_MAX, unit })
    }

    fn compound(&mut self, words: &mut Words<'_>, block: &[Line<'_>]) -> Result<(), Mistake> {
        match words.next() {
            _ if self.is_parallel => {
                return Err(Mistake::Misplaced(
                    "`parallel` cannot contain a block; order its statements with `after` or `on`, or use `start` and `stop`",
                ));
            }
            _ if block.is_empty() => {
                return Err(Mistake::Misplaced("this block is empty; remove it"));
            }
            Some("sequence") if self.is_in_sequence => {
                return Err(Mistake::Misplaced(
                    "sequences cannot be nested; end the other one first",
                ));
            }
            Some("sequence") => {
                self.close();
                self.open.sequence.name =
                    words.next_if(|it| it != "at" && is_name(it)).map(Into::into);
                self.open.sequence.at_ms =
                    words.skip("at").then(|| self.statements.draw_ms(words)).transpose()?;
                words.end()?;
                self.is_in_sequence = true;
                self.block(block)?;
                self.is_in_sequence = false;
                self.close();
            }
            Some("parallel") => {
                words.end()?;
                self.is_parallel = true;
                self.block(block)?;
                self.is_parallel = false;
                self.end_stage();
            }
            Some("repeat") => {
                let times = words
                    .read("a number from 1", |it| it.parse::<u64>().ok().filter(|it| *it > 0))?;
                words.end()?;
                (0..times).try_for_each(|_| self.block(block))?;
            }
            other => {
                return Err(Mistake::expected(
                    "`sequence`, `parallel` or `repeat` before `{`",
                    other,
                ));
            }
        }
        Ok(())
    }

    fn simple(&mut self, words: &mut Words<'_>) -> Result<(), Mistake> {
        if words.next_if(|it| ["sequence", "parallel", "repeat"].contains(&it)).is_some() {
            return Err(Mistake::Misplaced(
                "this line must end with `{`; put each statement and the `}` on a line of its own",
            ));
        } else if words.skip("let") {
            let name = words.name()?;
            words.require("`=`")?;
            let time = words.time(&self.statements.times)?;
            self.statements.times.named.insert(name.into(), time);
        } else if words.skip("load") {
            self.open.load = Some(one_of("load", words.read("a load", Some)?, &Load::ALL)?);
        } else if words.skip("stop") {
            self.stop(words.read("a label", Some)?)?;
            self.end_stage();
        } else if words.skip("run") {
            self.run(words.name()?)?;
        } else if words.skip("at") {
            self.timed(words)?;
        } else {
            self.staged(words)?;
            self.end_stage();
        }
        Ok(())
    }

    fn staged(&mut self, words: &mut Words<'_>) -> Result<(), Mistake> {
        let is_started = words.skip("start");
        let label = words.next_if(|it| is_started && it.strip_suffix(':').is_some_and(is_name));
        let (mut fault, replaced) = self.statements.statement(words)?;
        self.check(&fault)?;
        // This comes first, so that a fault can take over the label of the one that it replaces.
        replaced.map_or(Ok(()), |labels| self.stop(labels))?;
        if let Some(label) = label.map(|it| it.trim_end_matches(':'))
            && self.open.labels.insert(label.into(), self.open.sequence.faults.len()).is_some()
        {
            return Err(Mistake::LabelInUse(label.into()));
        }
        fault.stage_mut().until = is_started.then_some(OPEN);
        self.push(fault);
        Ok(())
    }

    fn push(&mut self, mut fault: Statement) {
        fault.stage_mut().number = self.open.stage;
        fault.stage_mut().load = self.open.load.take();
        self.open.sequence.faults.push(fault);
    }

    fn timed(&mut self, words: &mut Words<'_>) -> Result<(), Mistake> {
        if self.is_in_sequence || self.is_parallel {
            return Err(Mistake::Misplaced(
                "`at` counts from the start of the fault phase; move it out of this block, or use `after`",
            ));
        }
        let at_ms = self.statements.draw_ms(words)?;
        let (mut fault, replaced) = self.statements.statement(words)?;
        if fault.stage.take() != Some(Stage::default()) || replaced.is_some() || fault.is_wait() {
            return Err(Mistake::Misplaced(
                "roles, `wait`, `after`, `then` and `replacing` need a sequence; with `at`, name nodes such as `n1`, or a fault such as `kill-leader`",
            ));
        }
        self.check(&fault)?;
        self.program.timed.push(Statement { at_ms, ..fault });
        Ok(())
    }

    fn check(&self, fault: &Statement) -> Result<(), Mistake> {
        let reason = self.environment.is_strict.then(|| (self.environment.unusable_reason)(fault));
        reason.flatten().map_or(Ok(()), |reason| Err(Mistake::Unusable(reason)))
    }

    /// Ends the faults with these labels in the current stage.
    fn stop(&mut self, labels: &str) -> Result<(), Mistake> {
        let open = &mut self.open;
        for label in labels.split('+') {
            let label = Words::new(label).name()?;
            let started = open.labels.remove(label).map(|at| open.sequence.faults[at].stage_mut());
            let earlier = started.filter(|it| it.number < open.stage);
            earlier.ok_or_else(|| Mistake::NotStarted(label.into()))?.until = Some(open.stage);
        }
        Ok(())
    }

    /// Appends a copy of a named sequence, and of those that continue it.
    fn run(&mut self, name: &str) -> Result<(), Mistake> {
        if self.is_parallel {
            return Err(Mistake::Misplaced(
                "sequences run one at a time; move `run` out of `parallel`",
            ));
        }
        let sources = [&self.program.sequences[..], self.environment.library];
        let found = sources.iter().find_map(|all| {
            let at = all.iter().position(|it| it.name.as_deref() == Some(name))?;
            Sequence::chains(&all[at..]).next()
        });
        let Some(chain) = found.map(<[_]>::to_vec) else {
            let mut names: Vec<&str> =
                sources.into_iter().flatten().filter_map(|it| it.name.as_deref()).collect();
            names.sort_unstable();
            names.dedup();
            return Err(Mistake::unknown("sequence", name, &names));
        };
        if self.open.load.is_some()
            || self.open.sequence.faults.is_empty() && self.open.sequence.at_ms.is_some()
        {
            return Err(Mistake::Misplaced(
                "`run` begins another sequence, to which the `load` or `at` before it would not apply; remove that",
            ));
        }
        self.close();
        for mut sequence in chain {
            for fault in &mut sequence.faults {
                self.count_line()?;
                self.check(fault)?;
                fault.pick = self.statements.rng.below(PICK_END);
            }
            self.program.sequences.push(Sequence { at_ms: None, ..sequence });
        }
        Ok(())
    }

    fn end_stage(&mut self) {
        if self.is_parallel {
            return;
        }
        // A plan stores a load with a statement, so a stage that has none gets an empty wait.
        if self.open.load.is_some() {
            self.push(Statement { fault: WAIT.into(), ..Statement::default() });
        }
        self.open.stage += 1;
    }

    fn close(&mut self) {
        if self.open.load.is_some() {
            self.end_stage();
        }
        let OpenSequence { mut sequence, stage, .. } = mem::take(&mut self.open);
        for until in sequence.faults.iter_mut().filter_map(|it| it.stage_mut().until.as_mut()) {
            *until = stage.min(*until);
        }
        if !sequence.faults.is_empty() {
            self.program.sequences.push(sequence);
        }
    }
}
