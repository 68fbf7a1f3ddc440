//! Adds the keys that differ and the nodes' builds to a finding of the `final-state` check.

use std::collections::BTreeMap;

use serde_json::Value;
use whitewater_history::history::History;
use whitewater_history::internal::Assessment;

/// Adds as much as the run recorded.
pub(super) fn with_differing_keys(mut check: Assessment, history: Option<&History>) -> Assessment {
    let records = |name: &str| -> Vec<&Value> {
        let events = history.into_iter().flat_map(|history| &history.nemesis);
        events.filter(|(_, it)| it.f == name).map(|(_, it)| &it.value).collect()
    };
    if let Some(finding) = check.findings.iter_mut().find(|it| it.anomaly == "states-diverge") {
        let keys = records("replicas-differ");
        finding.key = keys.first().and_then(|it| it["key"].as_str()).map(str::to_owned);
        finding.explanation.extend(describe_keys(&keys));
        finding.explanation.extend(records("builds").into_iter().map(describe_builds));
    }
    check
}

/// Quotes the values of the first key, and names the others.
fn describe_keys(keys: &[&Value]) -> Option<String> {
    let (first, others) = keys.split_first()?;
    let values = grouped(&first["values"]).map(|(value, nodes)| format!("{value} on {nodes}"));
    let values = values.collect::<Vec<_>>().join(", but ");
    let others: Vec<&str> = others.iter().filter_map(|it| it["key"].as_str()).collect();
    let more = match (others.join(", "), first["count"].as_u64()) {
        (none, _) if none.is_empty() => none,
        (names, Some(count)) => format!(" In all, {count} keys differ, including {names}."),
        (names, None) => format!(" Other keys that differ: {names}."),
    };
    Some(format!(" The key {} is {values}.{more}", first["key"].as_str()?))
}

fn describe_builds(builds: &Value) -> String {
    grouped(builds).map(|(build, nodes)| [" ", &nodes, " ran ", &build, "."].concat()).collect()
}

/// Each distinct value of an object, as JSON, with the nodes that have it.
fn grouped(by_node: &Value) -> impl Iterator<Item = (String, String)> {
    let mut groups = BTreeMap::<String, Vec<&str>>::new();
    for (node, value) in by_node.as_object().into_iter().flatten() {
        groups.entry(value.to_string()).or_default().push(node);
    }
    groups.into_iter().map(|(value, nodes)| (value, nodes.join(", ")))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn nodes_that_agree_are_named_together() {
        let first =
            json!({ "key": "a", "count": 9, "values": { "n1": "7", "n2": null, "n3": "7" } });
        assert_eq!(
            describe_keys(&[&first, &json!({ "key": "b" })]).unwrap(),
            r#" The key a is "7" on n1, n3, but null on n2. In all, 9 keys differ, including b."#
        );
        assert_eq!(
            describe_builds(&json!({ "n1": "v1", "n2": "v2", "n3": "v1" })),
            r#" n1, n3 ran "v1". n2 ran "v2"."#
        );
    }
}
