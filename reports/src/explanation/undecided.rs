//! The first line of an undecided run: what is unknown, and what to do about it.

/// Each rule has a check and an anomaly class, of which an empty one matches all. The first match
/// counts. Both texts together must fit into one line of a terminal.
const RULES: &[(&str, &str, &str, &str)] = &[
    ("", "held-up", "whether the server or the machine was slow", "use --deterministic"),
    ("", "budget", "whether the history is valid", "check it again with a larger --budget"),
    ("", "after-known-finding", "what a known finding hides", "fix it, or try other seeds"),
    ("", "interrupted", "how the run would have ended", "run it again to its end"),
    ("", "cut-off", "how the run would have ended", "run it again to its end"),
    ("", "ended-early", "how the run would have ended", "run it again without --fail-fast"),
    ("", "record-missing", "what the missing files show", "restore them, or run again"),
    ("", "outage", "why the cluster stopped serving", "read the nodes' logs"),
    ("", "member-not-working", "whether a node would rejoin", "read its log"),
    ("", "left-behind", "why a follower stood still", "read its log"),
    ("", "lingering-leader", "why an old leader did not step down", "read its log"),
    ("", "unstable-leader", "why the leader keeps changing", "check the nodes' heartbeats"),
    ("", "minority-suspected", "whether a leader had enough votes", "check how votes are counted"),
    ("", "term-not-loaded", "whether a node has lost its term", "check that the term is stored"),
    ("liveness", "", "whether an outage is a bug", "read the logs, or set [times] liveness"),
    ("recovery", "", "whether the cluster recovers fully", "raise --time"),
    ("strength", "", "whether the faults would expose a bug", "fix the shortfall below"),
    ("failover", "", "whether a leader is ever replaced", "raise [times] election"),
    ("terms", "", "whether the status shows the Raft term", "fix `term` in [status]"),
    ("durability", "", "whether every write survived", "read the nodes' logs"),
    ("agreement", "", "whether the nodes end in one state", "read the nodes' logs"),
    ("final-state", "", "whether the nodes end in one state", "read the nodes' logs"),
    ("healing", "", "how a restored cluster would end", "find out why healing failed"),
    ("outside", "", "what the server does if left alone", "run again on an undisturbed machine"),
    ("run", "", "what the rest of the plan would show", "fix the cause below, and run again"),
];

/// For example `unknown whether a node would rejoin; read its log`. `title` names the check.
pub(crate) fn unknown_and_next(check: &str, anomaly: &str, title: &str) -> String {
    let applies = |own: &str, given: &str| own.is_empty() || own == given;
    match RULES.iter().find(|it| applies(it.0, check) && applies(it.1, anomaly)) {
        Some((_, _, unknown, next)) => format!("unknown {unknown}; {next}"),
        None => format!("unknown whether this holds: {title}; fix the cause below"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_rule_names_a_real_check_and_fits_into_one_line() {
        let checks = whitewater_checker::check_names();
        for (check, anomaly, ..) in RULES {
            assert!(check.is_empty() || checks.iter().any(|it| it == check), "{check}");
            let line = format!("UNDECIDED  {}", unknown_and_next(check, anomaly, ""));
            assert!(line.len() <= 100 && !line.contains("this holds"), "{line}");
        }
    }
}
