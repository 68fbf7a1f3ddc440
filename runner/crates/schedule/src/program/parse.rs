//! Parses a program into its statements and their tree. `repeat` and `run` are unrolled, so that each round draws its own
//! times and has its own outcomes.

use std::collections::BTreeMap;
use std::mem;
use std::ops::Range;

use whitewater_checker::recording::fault::Scope;

use super::error::{Mistake, ProgramError};
use super::lines::{DEPTH_MAX, Line, nest};
use super::statement::StatementParser;
use super::words::{Times, Words, is_name, one_of};
use crate::nemesis::{Block, PICK_END, Sequence, Statement, Step, find};
use crate::rng::SeededRng;
use crate::workload::Load;

/// Each round of a `repeat` and each fault of a `run` counts again.
const LINES_MAX: usize = 10_000;
const BLOCKS: [&str; 3] = ["sequence", "parallel", "repeat"];

/// The run for which a program is read.
#[derive(Clone, Copy)]
pub struct Environment<'a> {
    pub election_ms: u64,
    /// Why the run cannot have a fault, if so.
    pub(crate) unusable_reason: &'a dyn Fn(&Statement) -> Option<String>,
    /// Whether such a fault is a mistake. Otherwise the caller has to look for them.
    pub is_strict: bool,
    /// The sequences that `run` can name, besides the program's own.
    pub library: &'a [Block],
}

/// A program whose ranges of times have been drawn.
#[derive(Debug, Default)]
pub struct Program {
    /// The faults of `in-turn`.
    pub timed: Vec<Statement>,
    /// The sequences, and then one block with the outermost `at` lines.
    pub blocks: Vec<Block>,
}

pub fn parse(
    text: &str,
    environment: Environment<'_>,
    rng: &mut SeededRng,
) -> Result<Program, ProgramError> {
    let Environment { election_ms, is_strict, unusable_reason, .. } = environment;
    let times = Times { election_ms, ..Times::default() };
    let mut parser = Parser {
        statements: StatementParser { times, rng, is_strict, unusable_reason },
        environment,
        program: Program::default(),
        defined: Vec::new(),
        faults: Vec::new(),
        open: OpenBlock::default(),
        beside: OpenBlock::default(),
        is_repeated: false,
        is_timed: false,
        branches: Vec::new(),
        earliest_ms: 0,
        line: 1,
        lines_read: 0,
    };
    parser
        .lines(&nest(text)?, Place::Top)
        .and_then(|()| parser.close())
        .map_err(|mistake| ProgramError { line: parser.line, mistake })?;
    let beside = mem::take(&mut parser.beside.steps);
    parser.add_block(Step::Parallel(beside));
    Ok(parser.program)
}

/// What a line is directly inside of. A `repeat` counts only as a branch of a `parallel`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    Top,
    OutermostSequence,
    Series,
    Parallel,
}

/// The outermost block that is being read.
#[derive(Default)]
struct OpenBlock {
    /// What its first line says.
    head: Sequence,
    /// Those of the innermost block.
    steps: Vec<Step>,
    /// The id of each active fault that has a label.
    labels: BTreeMap<String, u32>,
    /// A load that the next statement sets, and its line.
    load: Option<(Load, usize)>,
    /// Whether the clients are certain to be stopped.
    is_idle: bool,
}

struct Parser<'a> {
    statements: StatementParser<'a>,
    environment: Environment<'a>,
    program: Program,
    /// The blocks of each named outermost sequence. Every `run` in it ends one block and begins another.
    defined: Vec<(String, Range<usize>)>,
    /// A statement's id is its position here.
    faults: Vec<Statement>,
    open: OpenBlock,
    /// The outermost `at` lines.
    beside: OpenBlock,
    is_repeated: bool,
    /// Whether this line is inside an `at`.
    is_timed: bool,
    /// The ids of the statements in the earlier branches of each `parallel` around this line.
    branches: Vec<Range<u32>>,
    /// The latest time among the blocks around this line.
    earliest_ms: u64,
    line: usize,
    lines_read: usize,
}

impl Parser<'_> {
    fn lines(&mut self, lines: &[Line<'_>], place: Place) -> Result<(), Mistake> {
        let first = self.faults.len() as u32;
        for line in lines {
            self.branches.push(
                first..if place == Place::Parallel { self.faults.len() as u32 } else { first },
            );
            self.line = line.number;
            self.count_line()?;
            let (words, block) = (&mut Words::new(line.text), line.block.as_deref());
            if words.skip("at") {
                self.at(words, block, place)?
            } else {
                self.step(words, block, place)?
            }
            self.branches.pop();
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

    fn step(
        &mut self,
        words: &mut Words<'_>,
        block: Option<&[Line<'_>]>,
        place: Place,
    ) -> Result<(), Mistake> {
        match (words.next_if(|it| BLOCKS.contains(&it)), block) {
            (None, None) => self.simple(words, place).and_then(|()| words.end()),
            (_, Some([])) => Err(Mistake::Misplaced("this block is empty; remove it")),
            (None, Some(_)) => Err(Mistake::expected(
                "`sequence`, `parallel` or `repeat` before `{`",
                words.next(),
            )),
            (Some(_), None) => Err(Mistake::Misplaced(
                "this line must end with `{`; put each statement and the `}` on a line of its own",
            )),
            (Some("sequence"), Some(lines)) => self.sequence(words, lines, place),
            (Some("repeat"), Some(lines)) => self.repeat(words, lines, place),
            (Some(_), Some(lines)) => {
                words.end()?;
                self.nested(|it| it.lines(lines, Place::Parallel), Step::Parallel)
            }
        }
    }

    /// Reads the steps of an inner block, and adds that block.
    fn nested(
        &mut self,
        read: impl FnOnce(&mut Self) -> Result<(), Mistake>,
        wrap: impl FnOnce(Vec<Step>) -> Step,
    ) -> Result<(), Mistake> {
        let outer = mem::take(&mut self.open.steps);
        read(self)?;
        self.flush_load();
        let inner = mem::replace(&mut self.open.steps, outer);
        self.open.steps.extend((!inner.is_empty()).then(|| wrap(inner)));
        Ok(())
    }

    fn sequence(
        &mut self,
        words: &mut Words<'_>,
        lines: &[Line<'_>],
        place: Place,
    ) -> Result<(), Mistake> {
        let name = words.next_if(|it| it != "at" && is_name(it)).map(String::from);
        let at_ms = words.skip("at").then(|| self.statements.draw_ms(words)).transpose()?;
        let has_end = at_ms.is_some() && words.skip("before");
        let before_ms = has_end.then(|| self.statements.draw_ms(words)).transpose()?;
        let (at_once, new_roles) = (words.skip("(at-once)"), words.skip("(new-roles)"));
        words.end()?;
        if place != Place::Top && (has_end || at_once) {
            return Err(Mistake::Misplaced(
                "only an outermost sequence can have `before` or `(at-once)`; remove that",
            ));
        }
        let head =
            Sequence { name: name.clone(), at_ms, before_ms, at_once, ..Sequence::default() };
        let outer_ms = self.earliest_ms;
        self.earliest_ms = outer_ms.max(at_ms.unwrap_or(0));
        if place == Place::Top {
            self.close()?;
            let first = self.program.blocks.len();
            self.open.head = head;
            self.lines(lines, Place::OutermostSequence)?;
            self.close()?;
            let blocks = first..self.program.blocks.len();
            self.defined.extend(name.filter(|_| !blocks.is_empty()).map(|it| (it, blocks)));
        } else {
            // The load before it belongs to the outer sequence.
            self.flush_load();
            let first = self.faults.len() as u32;
            self.nested(
                |it| it.lines(lines, Place::Series).and_then(|()| it.check_end()),
                |steps| Step::Sequence(Sequence { new_roles, steps, ..head }),
            )?;
            self.open.labels.retain(|_, id| *id < first);
        }
        self.earliest_ms = outer_ms;
        Ok(())
    }

    fn repeat(
        &mut self,
        words: &mut Words<'_>,
        lines: &[Line<'_>],
        place: Place,
    ) -> Result<(), Mistake> {
        let times =
            words.read("a number from 1", |it| it.parse::<u64>().ok().filter(|it| *it > 0))?;
        words.end()?;
        let was_repeated = self.is_repeated;
        self.is_repeated |= times > 1;
        let rounds = |it: &mut Self, place| (0..times).try_for_each(|_| it.lines(lines, place));
        match place {
            Place::Parallel => self.nested(|it| rounds(it, Place::Series), Step::Series)?,
            _ => rounds(self, place)?,
        }
        self.is_repeated = was_repeated;
        Ok(())
    }

    fn at(
        &mut self,
        words: &mut Words<'_>,
        block: Option<&[Line<'_>]>,
        place: Place,
    ) -> Result<(), Mistake> {
        let is_range = words.clone().time(&self.statements.times).is_ok_and(|(from, to)| from < to);
        let at_ms = self.statements.draw_ms(words)?;
        if self.is_repeated && !(is_range && place == Place::Top) {
            return Err(Mistake::Misplaced(
                "every round of the `repeat` would have this time; write `at TIME repeat N {`, or use `after`",
            ));
        } else if at_ms < self.earliest_ms {
            return Err(Mistake::Misplaced(
                "the block around this line begins later; `at` counts from the start of the fault phase, so raise it or use `after`",
            ));
        } else if words.skip("in-turn") {
            let (fault, replaced) = self.statements.statement(words)?;
            let fault = Statement { at_ms, line: self.written(self.line), ..fault };
            if place != Place::Top
                || block.is_some()
                || replaced.is_some()
                || fault != fault.clone().alone()
                || fault.awaits_first_start()
            {
                return Err(Mistake::Misplaced(
                    "`in-turn` takes one fault outside all blocks, without roles, pauses, labels or `on first-start`; remove it",
                ));
            }
            return self.check(&fault).map(|()| self.program.timed.push(fault));
        }
        let swap =
            |it: &mut Self| (place == Place::Top).then(|| mem::swap(&mut it.open, &mut it.beside));
        swap(self);
        let outer = (self.open.load.take(), mem::replace(&mut self.earliest_ms, at_ms));
        let was_timed = mem::replace(&mut self.is_timed, true);
        self.nested(|it| it.step(words, block, Place::Series), |steps| Step::At { at_ms, steps })?;
        ((self.open.load, self.earliest_ms), self.is_timed) = (outer, was_timed);
        swap(self);
        Ok(())
    }

    fn simple(&mut self, words: &mut Words<'_>, place: Place) -> Result<(), Mistake> {
        let is_outermost = matches!(place, Place::Top | Place::OutermostSequence);
        if words.skip("let") {
            let name = words.name()?;
            words.require("`=`")?;
            let time = words.time(&self.statements.times)?;
            self.statements.times.named.insert(name.into(), time);
        } else if words.skip("load") {
            let load = one_of("load", words.read("a load", Some)?, &Load::ALL)?;
            (self.open.load, self.open.is_idle) =
                (Some((load, self.line)), is_outermost && load == Load::Stopped);
        } else if words.skip("run") {
            self.run(words.name()?, is_outermost)?;
        } else if words.skip("meanwhile") {
            self.meanwhile(words)?;
        } else if place == Place::Parallel {
            self.statement(words, false)?;
        } else {
            self.nested(|it| it.statement(words, is_outermost), Step::together)?;
        }
        Ok(())
    }

    fn meanwhile(&mut self, words: &mut Words<'_>) -> Result<(), Mistake> {
        if words.clone().skip("stop") {
            self.flush_load();
        }
        let first = self.faults.len();
        self.nested(|it| it.statement(words, false), Step::Meanwhile)?;
        let stops = |it: &Step| it.walk().any(|it| it.stopped().is_some());
        match self.faults.get(first) {
            Some(it) if it.then_ms > 0 || self.open.steps.last().is_some_and(stops) => {
                Err(Mistake::Misplaced(
                    "no line waits for this one, so it cannot have `then` or `replacing`; use a `wait` or a `stop`",
                ))
            }
            _ => Ok(()),
        }
    }

    /// Adds the steps of one line, which begin together.
    fn statement(&mut self, words: &mut Words<'_>, is_alone: bool) -> Result<(), Mistake> {
        if words.skip("stop") {
            return self.stop(words.read("a label", Some)?);
        }
        let is_started = words.skip("start");
        let label = words.next_if(|it| is_started && it.strip_suffix(':').is_some_and(is_name));
        let (fault, replaced) = self.statements.statement(words)?;
        let fault = Statement { is_started, load: self.open.load.take().map(|it| it.0), ..fault };
        self.check(&fault)?;
        self.check_first_start(&fault)?;
        refuse_futile(&fault, is_alone && self.open.is_idle)?;
        let mut replaced_ids =
            replaced.iter().flat_map(|it| it.split('+')).filter_map(|it| self.open.labels.get(it));
        if replaced_ids.any(|id| self.branches.iter().any(|it| it.contains(id))) {
            return Err(Mistake::Misplaced(
                "a fault of another branch may not have begun, so it cannot be replaced; put both in one `sequence`, or use `stop`",
            ));
        }
        // This comes first, so that a fault can take over the label of the one that it replaces.
        replaced.map_or(Ok(()), |labels| self.stop(labels))?;
        if let Some(label) = label.map(|it| it.trim_end_matches(':'))
            && self.open.labels.insert(label.into(), self.faults.len() as u32).is_some()
        {
            return Err(Mistake::LabelInUse(label.into()));
        }
        self.push(fault, self.line);
        Ok(())
    }

    fn push(&mut self, fault: Statement, line: usize) {
        let id = self.faults.len() as u32;
        self.faults.push(Statement { id, line: self.written(line), ..fault });
        self.open.steps.push(Step::Do(id));
    }

    fn written(&self, line: usize) -> u32 {
        if self.environment.is_strict { line as u32 } else { 0 }
    }

    /// A plan stores a load with a statement, so a load that has none gets an empty wait.
    fn flush_load(&mut self) {
        if let Some((load, line)) = self.open.load.take() {
            self.push(Statement { load: Some(load), ..Statement::wait() }, line);
        }
    }

    fn check(&self, fault: &Statement) -> Result<(), Mistake> {
        let reason = self.environment.is_strict.then(|| (self.environment.unusable_reason)(fault));
        reason.flatten().map_or(Ok(()), |reason| Err(Mistake::Unusable(reason)))
    }

    /// The first statement of a program decides whether its first sequence runs at the first start.
    fn check_first_start(&self, fault: &Statement) -> Result<(), Mistake> {
        let is_inside = self.program.blocks.is_empty()
            && !self.is_timed
            && self.faults.first().unwrap_or(fault).awaits_first_start();
        Err(Mistake::Misplaced(match (is_inside, fault.until_failover) {
            _ if !self.environment.is_strict => return Ok(()),
            (false, _) if fault.awaits_first_start() => {
                "only the first sequence can run at the first start; begin the program with this statement, without `at` or `load`"
            }
            (true, until) if until.is_some() || fault.load.is_some() || fault.burst => {
                "no client runs during the first start; use `for`, or put this line in a later `sequence`"
            }
            _ => return Ok(()),
        }))
    }

    fn stop(&mut self, labels: &str) -> Result<(), Mistake> {
        for label in labels.split('+') {
            let label = Words::new(label).name()?;
            let id =
                self.open.labels.remove(label).ok_or_else(|| Mistake::NotStarted(label.into()))?;
            self.open.steps.push(Step::Stop(id));
        }
        Ok(())
    }

    /// A named sequence, and those that continue it.
    fn chain(&self, name: &str) -> Result<Vec<Block>, Mistake> {
        let blocks = &self.program.blocks[..];
        if let Some((_, own)) = self.defined.iter().find(|it| it.0 == name) {
            let last = Block::chains(&blocks[own.end - 1..]).next().unwrap_or_default();
            return Ok([&blocks[own.start..own.end - 1], last].concat());
        }
        let sources = [blocks, self.environment.library];
        let found = sources.iter().find_map(|all| {
            Block::chains(&all[all.iter().position(|it| it.name() == Some(name))?..]).next()
        });
        found.map(<[_]>::to_vec).ok_or_else(|| {
            let mut names = Vec::from_iter(sources.into_iter().flatten().filter_map(Block::name));
            names.extend(self.defined.iter().map(|it| it.0.as_str()));
            names.sort_unstable();
            names.dedup();
            Mistake::unknown("sequence", name, &names)
        })
    }

    fn run(&mut self, name: &str, is_outermost: bool) -> Result<(), Mistake> {
        let (chain, mut steps) = (self.chain(name)?, Vec::new());
        if is_outermost
            && (self.open.load.is_some()
                || self.open.steps.is_empty() && self.open.head.at_ms.is_some())
        {
            return Err(Mistake::Misplaced(
                "`run` begins another sequence, to which the `load` or `at` before it would not apply; remove that",
            ));
        } else if chain.iter().any(|it| it.step.has_time()) {
            return Err(Mistake::Misplaced(
                "this sequence has an `at`, whose time does not come again; use `after` in it",
            ));
        } else if !is_outermost && chain.iter().any(|it| it.step.depth() > DEPTH_MAX + 2) {
            return Err(Mistake::TooLarge { limit: DEPTH_MAX, unit: "nested blocks" });
        }
        self.flush_load();
        for block in chain {
            let block = block.numbered_from(self.faults.len() as u32);
            let (name, own) = (block.name().map(Into::into), block.step.children().to_vec());
            steps.push(Step::Sequence(Sequence {
                name,
                new_roles: !is_outermost,
                steps: own,
                ..Sequence::default()
            }));
            for fault in block.faults {
                self.count_line()?;
                self.check(&fault)?;
                let line = if fault.line > 0 { fault.line } else { self.written(self.line) };
                self.faults.push(Statement {
                    pick: self.statements.rng.below(PICK_END),
                    line,
                    ..fault
                });
            }
        }
        if is_outermost {
            self.close()?;
            steps.into_iter().for_each(|it| self.add_block(it));
        } else {
            self.open.steps.push(Step::Series(steps));
        }
        Ok(())
    }

    /// Refuses a pause or a partition that the end of its sequence would heal at once.
    fn check_end(&mut self) -> Result<(), Mistake> {
        let last =
            self.open.steps.last().and_then(Step::statement).map(|id| &self.faults[id as usize]);
        let Some(last) = last.filter(|it| it.is_started && it.line > 0 && !it.optional) else {
            return Ok(());
        };
        let needs_time = find(&last.fault)
            .is_some_and(|it| matches!(it.0.scope, Scope::LinksCut | Scope::ProcessPaused));
        if !needs_time
            || last.duration_ms + last.then_ms > 0
            || last.until_failover.is_some()
            || self.open.steps.iter().any(Step::has_time)
        {
            return Ok(());
        }
        self.line = last.line as usize;
        Err(Mistake::Misplaced(
            "its sequence ends after this line, and would heal the fault at once; add `for`, or put a following `run` or `sequence` inside `parallel`",
        ))
    }

    fn close(&mut self) -> Result<(), Mistake> {
        self.check_end()?;
        self.flush_load();
        let OpenBlock { head, steps, .. } = mem::take(&mut self.open);
        self.add_block(Step::Sequence(Sequence { steps, ..head }));
        Ok(())
    }

    fn add_block(&mut self, step: Step) {
        let faults = Vec::from_iter(step.ids().map(|id| self.faults[id as usize].clone()));
        self.program.blocks.extend((!faults.is_empty()).then_some(Block { step, faults }));
    }
}

/// Refuses a required statement that cannot happen.
fn refuse_futile(fault: &Statement, is_idle: bool) -> Result<(), Mistake> {
    let is_cut = find(&fault.fault).is_some_and(|it| it.0.scope == Scope::LinksCut);
    Err(Mistake::Misplaced(match fault.until_failover {
        _ if fault.optional => return Ok(()),
        None if is_cut && !fault.is_started && fault.duration_ms == 0 => {
            "this partition would end before it meets a message; add `for` or `until`, or use `start`"
        }
        Some(until) if until.is_required && is_idle && !fault.burst => {
            "no write can come while the load is stopped; use `for`, or change the load first"
        }
        _ => return Ok(()),
    }))
}
