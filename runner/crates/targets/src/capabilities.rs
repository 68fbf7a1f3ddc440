//! The properties of a target that the engine adapts to, beyond its [`Profile`](crate::Profile).

use whitewater_checker::recording::bounds::LivenessBounds;

/// What a target supports or needs. The engine reads this instead of testing the target's name or
/// the keys of its file. The default describes a server about which nothing is known.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Capabilities {
    /// It has a client of its own. Otherwise a test has to bring one.
    pub has_client: bool,
    /// Its client is a program that has to be restarted after a timeout, so very short deadlines
    /// would cost more than they reveal.
    pub restarts_client_on_timeout: bool,
    /// The target file spells out the write request, so advice about failed writes can point to it.
    pub has_write_template: bool,
    /// The member list comes from a request of its own, which a smoke test has to try.
    pub has_members_request: bool,
    /// The state hash comes from a request of its own, which every node must answer at the end.
    pub has_state_request: bool,
    /// Every node must be ready before the run goes on, even if a leader is already reported. This
    /// holds for a target with its own readiness check, or with commands that form the cluster.
    pub needs_all_nodes_ready: bool,
    /// Its nodes reach each other at [`NodeSetup::peers`](crate::NodeSetup::peers), and a run relies
    /// on that: they can be partitioned without intercepting their connections.
    pub uses_proxy_addresses: bool,
    /// Its nodes take the server settings of a plan, which vary with the seed.
    pub takes_server_settings: bool,
    /// Its election and restart times are the plan's default timing, so they need not be estimated
    /// or measured. Server arguments may change them.
    pub has_known_timing: bool,
    /// Computes the liveness bounds that it guarantees with its default settings, for a number of
    /// nodes. `None` if they have to be derived from its timing.
    pub liveness_bounds: Option<fn(u32) -> LivenessBounds>,
    /// A plan that names no target is meant for this one, so its plans store no target outline.
    pub is_implied_by_plans: bool,
    /// Its nodes can write journals to [`NodeSetup::journal`](crate::NodeSetup::journal).
    pub writes_journals: bool,
    /// The ports of its profile that are reserved for shared services. No fault affects them.
    pub service_ports: Vec<String>,
    /// The words of its target file's `command`, with their placeholders.
    pub command: Vec<String>,
    /// Whether its target file has a `[build]` section.
    pub has_build: bool,
    /// Its watches and leases.
    pub coordination: crate::coordination::Support,
    /// Its file declares them. Otherwise they only follow from its protocol, which the server may implement in part.
    pub declares_coordination: bool,
    /// The settings for which a seed chooses.
    #[doc(hidden)]
    pub choices: crate::choices::Choices,
    /// Those in which its nodes may differ.
    #[doc(hidden)]
    pub per_node: Vec<String>,
    /// Its client can try to write values that are not numbers.
    #[doc(hidden)]
    pub writes_text: bool,
    /// The characters that such a value can have.
    #[doc(hidden)]
    pub text_values: TextValues,
    /// What it claims beyond Raft, with the current choices.
    #[doc(hidden)]
    pub promises: Vec<whitewater_checker::internal::timeline::Promise>,
    /// How soon it claims that a leader without a majority gives up its role.
    #[doc(hidden)]
    pub step_down: Option<std::time::Duration>,
    /// A term may have several leaders.
    #[doc(hidden)]
    pub shares_terms: bool,
    /// Its client can delete a key.
    #[doc(hidden)]
    pub deletes: bool,
    /// The other machines on which its nodes run.
    #[doc(hidden)]
    pub hosts: Option<std::sync::Arc<crate::hosts::HostsSection>>,
}

/// What becomes of spaces, separators and quotes on their way to the server and back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum TextValues {
    /// They must not be sent.
    #[default]
    Alphanumeric,
    /// They can be tried, but damage need not be the server's fault.
    MayBeChanged,
    /// The request does not escape quotes. The others arrive as they are.
    WithoutQuotes,
    /// All arrive as they are.
    Unchanged,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ServerBuild, TargetSource, load};

    /// The names of the properties that hold.
    fn enabled(capabilities: &Capabilities) -> Vec<&'static str> {
        let all = [
            ("client", capabilities.has_client),
            ("restarts", capabilities.restarts_client_on_timeout),
            ("write", capabilities.has_write_template),
            ("members", capabilities.has_members_request),
            ("state", capabilities.has_state_request),
            ("ready", capabilities.needs_all_nodes_ready),
            ("proxies", capabilities.uses_proxy_addresses),
            ("settings", capabilities.takes_server_settings),
            ("timing", capabilities.has_known_timing),
            ("bounds", capabilities.liveness_bounds.is_some()),
            ("implied", capabilities.is_implied_by_plans),
            ("journals", capabilities.writes_journals),
        ];
        all.into_iter().filter(|(_, holds)| *holds).map(|(name, _)| name).collect()
    }

    #[cfg(feature = "bundled")]
    #[test]
    fn the_black_box_has_none_of_the_advantages_of_the_bundled_server() {
        let of = |name| crate::by_name(name, &ServerBuild::default()).unwrap().capabilities();
        let bundled = of(crate::BUNDLED);
        let expected = ["client", "proxies", "settings", "timing", "bounds", "implied", "journals"];
        assert_eq!(enabled(&bundled), expected);
        assert_eq!(bundled.liveness_bounds.map(|it| it(5)), crate::promises(crate::BUNDLED, 5));
        assert_eq!(enabled(&of(crate::BLACK_BOX)), ["client"]);
    }

    #[test]
    fn a_third_party_target_has_what_its_file_declares() {
        let http =
            "client.http = { read = { get = '/{key}' }, write = { get = '/{key}/{value}' } }";
        let status = "status.http = { get = '/', leads = '/leads' }";
        let members = format!("{status}\nadmin.members = {{ voters = '/v', committed = true }}");
        let state = format!("{status}\nstate.http = {{ get = '/', hash = '/hash' }}");
        for (settings, expected) in [
            ("", &[][..]),
            (http, &["client", "write"]),
            ("client.shim.command = 'x'", &["client", "restarts"]),
            (&members, &["members"]),
            (&state, &["state"]),
            ("ready = 'tcp'", &["ready"]),
            ("setup = 'x'", &["ready"]),
            ("join_after = 'x'", &["ready"]),
            ("setup_last = 'x'", &["ready"]),
            ("after_start = 'x'", &[]),
        ] {
            let text = format!("ports = ['a']\ncommand = 'x'\n{settings}");
            let source = TargetSource::Text { name: "kv", text: &text };
            let target = load(source, &ServerBuild::default(), true).unwrap();
            assert_eq!(enabled(&target.capabilities()), expected, "{settings}");
        }
        let source = TargetSource::Text { name: "kv", text: "kind = 'maelstrom'\ncommand = 'x'" };
        let target = load(source, &ServerBuild::default(), false).unwrap();
        assert_eq!(enabled(&target.capabilities()), ["client"]);
    }
}
