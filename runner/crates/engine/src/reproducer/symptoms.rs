//! Decides whether a violation is the failure that a search or a reproducer is about.
//!
//! With equal signatures only, a bug whose symptom depends on the seed would look rare. With any violation, a fix of
//! another bug would pass for a fix of this one. So signatures match only if they differ in who noticed the damage.

use whitewater_checker::internal::is_covered;
use whitewater_history::internal::CRASHES;

/// An outdated value is called this if a compare-and-set meets it first, or if two writes overlapped.
const OUTDATED: [&str; 3] = ["split-read", "lost-update", "wrong-rejection"];
/// A crash is called the second if the run was stopping its node at that time.
const EXITS: [&str; 2] = ["unexpected-exit", "crash-on-stop"];

/// For two runs of one build.
pub fn is_same_symptom(wanted: &str, found: &str) -> bool {
    let [own, other] = [wanted, found].map(|it| Vec::from_iter(it.split('/')));
    match (&own[..], &other[..]) {
        _ if wanted == found || own.len() <= 2 && is_covered(wanted, found) => true,
        // A stale read and a lost write usually have different causes.
        (["linearizability", "stale-read"], ["linearizability", other]) => OUTDATED.contains(other),
        (["linearizability", own], ["linearizability", other]) if OUTDATED.contains(own) => {
            OUTDATED.contains(other) || ["stale-read", "lost-write"].contains(other)
        }
        (
            [CRASHES, own, how, place @ .., message],
            [CRASHES, other, other_how, other_place @ .., other_message],
        ) => {
            // The runs of earlier releases have no stack traces.
            [own, other].iter().all(|it| EXITS.contains(it))
                && (how, message) == (other_how, other_message)
                && (place.is_empty() || place == other_place)
        }
        _ => false,
    }
}

/// The source file that a crash's signature names.
pub(super) fn file_of(signature: &str) -> Option<&str> {
    let mut places = signature.split('/').filter_map(|it| it.rsplit_once(':'));
    places.find(|it| it.1.parse::<u32>().is_ok()).map(|it| it.0)
}

/// For any two builds. An edit moves lines, and a copy of a script has another name.
pub fn is_same_failure(wanted: &str, found: &str) -> bool {
    let without_lines = |signature: &str| {
        let parts = signature.split('/').map(|part| {
            match part.rsplit_once(':').filter(|it| it.1.parse::<u32>().is_ok()) {
                Some((file, _)) => {
                    [".py", "js"].into_iter().find(|it| file.ends_with(it)).unwrap_or(file)
                }
                None => part,
            }
        });
        Vec::from_iter(parts).join("/")
    };
    is_same_symptom(&without_lines(wanted), &without_lines(found))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_forms_of_the_same_damage_match() {
        // In one build, and in two.
        for (check, wanted, found, expected) in [
            ("linearizability", "lost-update", "lost-write", [true; 2]),
            ("linearizability", "stale-read", "split-read", [true; 2]),
            ("linearizability", "lost-write", "stale-read", [false; 2]),
            ("linearizability", "split-read", "never-written", [false; 2]),
            (CRASHES, "panic/old.py:7/no-leader", "panic/new.py:9/no-leader", [false, true]),
            (CRASHES, "panic/log.go:7/nil", "panic/vote.go:7/nil", [false; 2]),
            (
                CRASHES,
                "crash-on-stop/signal-6/bad",
                "unexpected-exit/signal-6/a.c:1/bad",
                [true; 2],
            ),
            (
                CRASHES,
                "crash-on-stop/signal-6/b.c:1/bad",
                "crash-on-stop/signal-6/a.c:1/bad",
                [false; 2],
            ),
        ] {
            let [wanted, found] = [wanted, found].map(|it| format!("{check}/{it}"));
            assert_eq!(
                [is_same_symptom, is_same_failure].map(|it| it(&wanted, &found)),
                expected,
                "{wanted} {found}"
            );
        }
    }
}
