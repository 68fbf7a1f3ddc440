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
    // A crash's statement belongs to its message.
    let [own, other] = [wanted, found].map(|it| it.replace("/@", "@"));
    let [own, other] = [&own, &other].map(|it| Vec::from_iter(it.split('/')));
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
    signature.split('/').filter_map(|it| it.split(':').next()).find(|it| it.contains('.'))
}

/// For any two builds. An edit moves lines and changes statements, and a copy of a script has another name.
pub fn is_same_failure(wanted: &str, found: &str) -> bool {
    let lasting = |signature: &str| {
        let parts = signature.split('/').filter(|it| !it.starts_with('@')).map(|part| {
            let (file, function) = part.split_once(':').unwrap_or((part, ""));
            let file = [".py", ".js", ".mjs", ".cjs"]
                .into_iter()
                .find(|it| file.ends_with(it))
                .unwrap_or(file);
            // The signatures of earlier releases have a line instead.
            match function.is_empty() || function.parse::<u32>().is_ok() {
                true => file.to_owned(),
                false => format!("{file}:{function}"),
            }
        });
        Vec::from_iter(parts).join("/")
    };
    is_same_symptom(&lasting(wanted), &lasting(found))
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
            (CRASHES, "panic/log.go:cut/nil/@1a", "panic/log.go:cut/nil/@2b", [false, true]),
            (CRASHES, "panic/log.go:cut/nil/@1a", "panic/log.go:add/nil/@1a", [false; 2]),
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
