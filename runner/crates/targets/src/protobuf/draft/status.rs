//! Drafts the section that says which node leads.

use prost_reflect::MethodDescriptor;

use super::fields::{Field, fields, find};
use super::operation::Operation;
use super::words::{Names, has, stem};
use crate::protobuf::names::short_name;

const METHODS: Names = "status state info role health stats isleader getleader ping";
const LOG_STATUS: &str = r#"
# The leader and the term, from the log. With these, faults can be aimed at the leader, and elections are checked.
# [status.log]
# leads = 'became leader.*term (?<term>\d+)'
# follows = 'became (follower|candidate)'
"#;

pub(super) fn draft(all: &[MethodDescriptor]) -> String {
    let named =
        METHODS.split(' ').flat_map(|name| all.iter().filter(move |it| has(it.name(), name)));
    // The method is polled, so it must not change anything.
    let mut queries = named.filter(|it| !has(it.name(), "set update change reset report"));
    queries.find_map(section).unwrap_or_else(|| LOG_STATUS.to_owned())
}

fn section(method: &MethodDescriptor) -> Option<String> {
    let mut all = fields(&method.output(), Operation::Read);
    // With the role of another node, several nodes would seem to lead in one term.
    let is_of_leader = has(method.name(), "leader");
    all.retain(|it| {
        !it.parents.iter().any(|it| is_of_leader || it.is_list() || has(it.name(), "leader"))
    });
    let flag = find(&all, "isleader leads leader", Field::is_bool).map(|it| it.pointer());
    let leads = flag.or_else(|| role(&all))?;
    let mut text = format!(
        "\n# GUESS: this method reports the node's own role and term.\n[status.grpc]\ncall = \"{}\"\nleads = {leads}\n",
        short_name(method)
    );
    for (key, names) in [("term", "term currentterm"), ("commit", "commitindex commit")] {
        text.extend(
            find(&all, names, Field::is_value).map(|it| format!("{key} = {}\n", it.pointer())),
        );
    }
    Some(text)
}

fn role(all: &[Field]) -> Option<String> {
    let by_enum = all.iter().find_map(|field| {
        let value = field.values().into_iter().find(|it| stem(it) == "leader")?;
        Some((field.clone(), format!("\"{}\"", value.name())))
    });
    let (field, equals) = by_enum.or_else(|| {
        let field = find(all, "role raftrole raftstate nodestate state", Field::is_text)?;
        Some((field, r#"["Leader", "leader", "LEADER", "StateLeader"]"#.to_owned()))
    })?;
    Some(format!("{{ path = {}, equals = {equals} }}", field.pointer()))
}
