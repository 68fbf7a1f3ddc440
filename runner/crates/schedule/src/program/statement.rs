//! Parses a statement: an effect, its nodes and its clauses.

use whitewater_checker::internal::{CrashPoint, DurabilityStep, Side};

use super::error::Mistake;
use super::words::{Times, Words, one_of};
use crate::nemesis::effects::{self, CRASH, EFFECTS};
use crate::nemesis::{Role, Statement, Trigger, TriggerKind, UntilFailover, WAIT, find};
use crate::rng::SeededRng;

const CLAUSES: [&str; 14] = [
    "for",
    "by",
    "until",
    "on",
    "after",
    "then",
    "rest",
    "replacing",
    "at-once",
    "burst",
    "same-node",
    "named",
    "pick",
    "optional",
];
/// The calls that are durability steps.
const CALLS: [&str; 6] = ["sync", "create", "allocate", "truncate", "rename", "unlink"];
const WRITES_MAX: u32 = 1_000_000_000;
/// The default limit of a wait for an event.
const EVENT_WITHIN_MS: u64 = 10_000;

/// What the parts of a statement depend on.
pub(super) struct StatementParser<'a> {
    pub(super) times: Times,
    /// Whether the program is a user's. The library's waits for writes may all time out.
    pub(super) is_strict: bool,
    pub(super) rng: &'a mut SeededRng,
    pub(super) unusable_reason: &'a dyn Fn(&Statement) -> Option<String>,
}

impl StatementParser<'_> {
    /// Reads the rest of a line. Also returns the labels of the faults that this one replaces.
    pub(super) fn statement<'t>(
        &mut self,
        words: &mut Words<'t>,
    ) -> Result<(Statement, Option<&'t str>), Mistake> {
        let slugs = alternatives(words)?;
        let mut fault = Statement::new(slugs[0], &[], self.rng);
        match words.next_if(|word| !CLAUSES.contains(&word)) {
            Some(word) if word.starts_with(|it: char| it.is_ascii_digit()) => {
                return Err(Mistake::expected(
                    "nodes such as `n1` or `leader`, or a clause such as `for 1s`",
                    Some(word),
                ));
            }
            Some(nodes) => set_nodes(&mut fault, nodes)?,
            None => {}
        }
        let (mut seen, mut replaced) = (Vec::new(), None);
        while let Some(clause) = words.next() {
            if seen.contains(&clause) {
                return Err(Mistake::Repeated(clause.into()));
            }
            seen.push(clause);
            match clause {
                "replacing" => replaced = Some(words.read("a label", Some)?),
                _ => self.clause(clause, words, &mut fault)?,
            }
        }
        // If the run can have none of the alternatives, the first one explains why.
        let with = |slug: &&str| Statement { fault: (*slug).into(), ..fault.clone() };
        let usable = slugs
            .iter()
            .filter(|_| slugs.len() > 1)
            .map(with)
            .find(|it| (self.unusable_reason)(it).is_none());
        let is_delay =
            |slug: &&str| slug.starts_with("link-delay") || slug.starts_with("disk-slow");
        if fault.by_ms.is_some() && !slugs.iter().any(is_delay) {
            return Err(Mistake::Misplaced("only `delay` and `slow-disk` take `by`; remove it"));
        }
        Ok((usable.unwrap_or(fault), replaced))
    }

    fn clause(
        &mut self,
        clause: &str,
        words: &mut Words<'_>,
        fault: &mut Statement,
    ) -> Result<(), Mistake> {
        match clause {
            "for" => fault.duration_ms = self.draw_ms(words)?,
            "by" => fault.by_ms = Some(self.draw_ms(words)?),
            "after" => fault.after_ms = self.draw_ms(words)?,
            "then" => fault.then_ms = self.draw_ms(words)?,
            "rest" => fault.rest_ms = self.draw_ms(words)?,
            "on" => {
                let on = one_of("event", words.read("an event", Some)?, &TriggerKind::ALL)?;
                let entries = (on == TriggerKind::Behind).then(|| words.number()).transpose()?;
                fault.step = if on == TriggerKind::Step { named_step(words)? } else { None };
                let (within_ms, after_ms) = self.limit_and_delay(words, EVENT_WITHIN_MS)?;
                let injects_on_timeout = words.skip("anyway");
                fault
                    .trigger
                    .insert(Trigger { on, entries, after_ms, within_ms, injects_on_timeout })
                    .validate()?;
            }
            "until" => {
                let writes = match words.skip("write") {
                    true => None,
                    false => Some(words.read("`write`, or a number of writes", |it| {
                        it.parse().ok().filter(|it| *it <= WRITES_MAX)
                    })?),
                };
                writes.map(|_| words.require("`writes`")).transpose()?;
                let usual = UntilFailover::usual(self.times.election_ms, 0);
                let (within_ms, after_ms) = self.limit_and_delay(words, usual.within_ms)?;
                let is_required = !words.skip("anyway") && self.is_strict;
                fault.until_failover =
                    Some(UntilFailover { is_required, after_ms, within_ms, writes });
            }
            "at-once" => fault.at_once = true,
            "burst" => fault.burst = true,
            "same-node" => fault.hits_same_node = true,
            "optional" => fault.optional = true,
            "named" => {
                fault.name =
                    Some(words.read("the name of a fault in the target file", Some)?.into())
            }
            "pick" => fault.pick = words.number()?,
            "within" | "plus" | "anyway" => {
                return Err(Mistake::Misplaced(
                    "this word belongs to a wait; write `on EVENT within TIME plus TIME anyway` or \
                     `until write within TIME plus TIME anyway`, in this order",
                ));
            }
            _ => return Err(Mistake::unknown("clause", clause, &CLAUSES)),
        }
        Ok(())
    }

    /// Reads `within TIME plus TIME`. Both parts are optional.
    fn limit_and_delay(
        &mut self,
        words: &mut Words<'_>,
        usual_ms: u64,
    ) -> Result<(u64, u64), Mistake> {
        let within_ms = if words.skip("within") { self.draw_ms(words)? } else { usual_ms };
        Ok((within_ms, if words.skip("plus") { self.draw_ms(words)? } else { 0 }))
    }

    pub(super) fn draw_ms(&mut self, words: &mut Words<'_>) -> Result<u64, Mistake> {
        words.time(&self.times).map(|(from, to)| self.rng.between(from, to))
    }
}

/// Reads `just-before CALL FILE` or `just-after CALL FILE`, and then `at-boot`. Both parts are optional.
fn named_step(words: &mut Words<'_>) -> Result<Option<CrashPoint>, Mistake> {
    let side = match words.next_if(|word| word == "just-before" || word == "just-after") {
        Some("just-before") => Side::Before,
        Some(_) => Side::After,
        None => return Ok(None),
    };
    let call = words.read("a call, such as `sync`", Some)?;
    if !CALLS.contains(&call) {
        return Err(Mistake::unknown("call", call, &CALLS));
    }
    let file = words.read("a path in the data folder, with `*` for each number", Some)?.into();
    let step = DurabilityStep { call: call.into(), file, at_boot: words.skip("at-boot") };
    Ok(Some(CrashPoint { step, side }))
}

/// Reads `EFFECT or EFFECT …`, and returns at least one slug.
fn alternatives(words: &mut Words<'_>) -> Result<Vec<&'static str>, Mistake> {
    let mut slugs = Vec::new();
    while slugs.is_empty() || words.skip("or") {
        match words.read("an effect, such as `kill`", Some)? {
            WAIT => slugs.push(WAIT),
            "crash" => slugs.extend(CRASH),
            word => {
                let slug =
                    effects::named(word).map(|it| it.slug).or(find(word).map(|it| it.1.slug));
                slugs.push(slug.ok_or_else(|| unknown_statement(word))?);
            }
        }
    }
    Ok(slugs)
}

fn unknown_statement(word: &str) -> Mistake {
    let keywords = [
        "crash",
        WAIT,
        "start",
        "stop",
        "load",
        "parallel",
        "repeat",
        "sequence",
        "run",
        "let",
        "at",
        "meanwhile",
    ];
    Mistake::unknown(
        "effect or keyword",
        word,
        &Vec::from_iter(EFFECTS.iter().map(|it| it.word).chain(keywords)),
    )
}

/// Reads nodes and roles, such as `leader+n3`.
fn set_nodes(fault: &mut Statement, word: &str) -> Result<(), Mistake> {
    for part in word.split('+') {
        match part.strip_prefix('n').and_then(|number| number.parse().ok()) {
            Some(node) => fault.nodes.push(node),
            None => fault.roles.push(one_of("role", part, &Role::ALL)?),
        }
    }
    Ok(())
}
