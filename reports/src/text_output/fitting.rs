//! Chooses the parts of a verdict that a run prints. `whitewater show` prints all of them.

use whitewater_history::internal::SharedSort;

/// The most lines that a run prints, apart from its progress and its evidence.
pub(super) const BRIEF_LINES_MAX: usize = 15;

/// How much a reader needs a part. The first ones get their lines first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rank {
    /// It is printed, and does not count.
    Evidence,
    Always,
    /// The headline and the explanation. They are cut if they are too long.
    Reason,
    /// The signatures of several failures, which only the brief form has. They are cut too.
    Failures,
    Warning,
    OtherFindings,
    Clue,
    Note,
    Detail,
    /// The brief form has this in another way.
    Omitted,
}

pub(super) type Block = (Rank, Vec<String>);

/// The lines that fit, and whether any were left out. One line is then left for saying so.
pub(super) fn fit(mut blocks: Vec<Block>, most: usize) -> (Vec<String>, bool) {
    let counted = blocks.iter().filter(|it| it.0 != Rank::Evidence);
    let is_cut = counted.map(|it| it.1.len()).sum::<usize>() > most;
    let mut left = most - usize::from(is_cut);
    let mut ranked = Vec::from_iter(blocks.iter_mut().filter(|it| it.0 != Rank::Evidence));
    ranked.order_by_key(|it| it.0);
    for (rank, lines) in ranked {
        match rank {
            _ if lines.len() <= left => {}
            Rank::Always => {}
            Rank::Reason | Rank::Failures => {
                lines.truncate(if *rank == Rank::Reason { left.max(2) } else { left });
                lines.last_mut().into_iter().for_each(|it| it.push_str(" ..."));
            }
            _ => lines.clear(),
        }
        left = left.saturating_sub(lines.len());
    }
    let mut all = Vec::new();
    for (rank, lines) in blocks {
        let is_set_off = rank == Rank::Evidence;
        let gap = |all: &[String]| {
            (is_set_off && all.last().is_some_and(|it| !it.is_empty())).then(String::new)
        };
        all.extend(gap(&all));
        all.extend(lines);
        all.extend(gap(&all));
    }
    (all, is_cut)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_needed_parts_stay_in_their_order() {
        let fitted = |most| {
            let blocks = [
                (Rank::Always, "a"),
                (Rank::Reason, "bcd"),
                (Rank::Detail, "e"),
                (Rank::Evidence, "XY"),
                (Rank::Clue, "fg"),
                (Rank::Warning, "h"),
            ];
            let (lines, is_cut) =
                fit(blocks.map(|it| (it.0, it.1.chars().map(String::from).collect())).into(), most);
            (lines.concat(), is_cut)
        };
        assert_eq!(fitted(8), ("abcdeXYfgh".into(), false));
        assert_eq!(fitted(7), ("abcdeXYh".into(), true));
        assert_eq!(fitted(4), ("abc ...XY".into(), true));
    }
}
