//! Generates random histories of about a dozen operations, some of which have a wrong result.

use super::case::{Case, CaseEvent};
use super::word::{Alphabet, Ending, Word, observation, words};
use crate::generate::Random;
use crate::object::ModelKind;

fn pick<T: Copy>(random: &mut Random, all: &[T]) -> Option<T> {
    (!all.is_empty()).then(|| all[random.below(all.len() as u64) as usize])
}

/// An operation that has begun and not ended.
struct Open {
    position: usize,
    has_effect: bool,
    process: u8,
}

/// The most steps in a history that brute force can handle. Each element of a drain is a step.
const PARTS_MAX: usize = 14;

/// Counts the steps of the operations chosen so far.
fn parts(case: &Case) -> usize {
    case.labels.iter().map(|label| label.0.parts(case.added()).len()).sum()
}

/// Returns the operations that a process may invoke. For owner-aware locks they carry the process's
/// number.
fn own(model: ModelKind, words: &[Word], process: u8) -> Vec<Word> {
    let first = words.iter().filter(|word| word.process().is_none_or(|process| process == 1));
    let of_process = |word: &Word| match word.process() {
        Some(_) => word.renamed(model, &[process; 2]),
        None => *word,
    };
    first.map(of_process).collect()
}

/// Generates a history of up to `operations_max` operations from a seed.
pub(super) fn case(model: ModelKind, operations_max: usize, seed: u64) -> Case {
    let mut random = Random::new(seed);
    let alphabet = Alphabet {
        values: 1 + random.below(4) as u8,
        is_rare: random.below(2) == 0,
        is_silent: false,
    };
    let (answered, unknown) = words(model, alphabet);
    let operations = 3 + random.below(operations_max as u64 - 2) as usize;
    let processes = 2 + random.below(4) as usize;
    // The percentages of unknown outcomes, failures and possibly wrong results.
    let (lost, failed) = (random.below(3) * 10, random.below(2) * 5);
    // A random semaphore result is almost always valid, so semaphores need more of them.
    let wrong = random.below(3) * if model.count().is_some() { 24 } else { 8 };
    let mut case = Case { model, labels: Vec::new(), moments: Vec::new() };
    let mut open: Vec<Open> = Vec::new();
    // The processes without an open operation. A process never continues after an unknown outcome.
    let mut idle: Vec<u8> = Vec::new();
    let mut processes_all = 0;
    let mut state = 0;
    while case.labels.len() < operations || !open.is_empty() {
        if case.labels.len() < operations && open.len() < processes && random.below(2) == 0 {
            let position = case.labels.len();
            case.labels.push((answered[0], Ending::Answered));
            case.moments.push(CaseEvent::Begin(position));
            processes_all += u8::from(idle.is_empty());
            let process = idle.pop().unwrap_or(processes_all);
            open.push(Open { position, has_effect: false, process });
            continue;
        }
        if open.is_empty() {
            continue;
        }
        let chosen = random.below(open.len() as u64) as usize;
        let position = open[chosen].position;
        if open[chosen].has_effect {
            case.moments.push(CaseEvent::End(position));
            idle.push(open.swap_remove(chosen).process);
            continue;
        }
        let process = open[chosen].process;
        let (answered, unknown) = (own(model, &answered, process), own(model, &unknown, process));
        if random.below(100) < lost
            && let Some(word) = pick(&mut random, &unknown)
        {
            case.labels[position] = (word, Ending::Unknown);
            if random.below(2) == 0 {
                state = word.step(model, state).unwrap_or(state);
            }
            open.swap_remove(chosen);
            continue;
        }
        if random.below(100) < failed
            && let Some(word) = pick(&mut random, &unknown)
        {
            case.labels[position] = (word, Ending::Failed);
            open[chosen].has_effect = true;
            continue;
        }
        let has_room = |word: &Word| parts(&case) + word.parts(0).len() <= PARTS_MAX;
        let own = observation(model, state).filter(has_room);
        let all = answered.iter().copied().chain(own);
        let fitting: Vec<Word> = all.filter(|word| word.step(model, state).is_some()).collect();
        let is_wrong = random.below(100) < wrong;
        let word = pick(&mut random, if is_wrong { &answered } else { &fitting });
        if let Some(word) = word {
            case.labels[position].0 = word;
            state = word.step(model, state).unwrap_or(state);
        } else {
            case.labels[position] = (answered[0], Ending::Failed);
        }
        open[chosen].has_effect = true;
    }
    case
}
