//! Fault tiers: the ways in which the runner can intercept traffic between nodes.
//!
//! Faults and rules are the same in all tiers. The tiers differ in whether they act on packets or
//! on proxied connections, and in how connections reach the proxies.

use std::fmt;

use whitewater_processes::SetupError;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[cfg_attr(feature = "cli", derive(clap::ValueEnum))]
pub enum Tier {
    /// Use `redirect` if it works, otherwise `proxy`
    #[default]
    Auto,
    /// Redirect connections to proxies; nodes use their peers' real addresses (needs Linux 5.9)
    Redirect,
    /// Give nodes proxy addresses for their peers; the target must support this
    Proxy,
    /// Give each node a network namespace and forward its packets (needs root or user namespaces)
    Namespaces,
}

impl fmt::Display for Tier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Tier::Auto => "auto",
            Tier::Redirect => "redirect",
            Tier::Proxy => "proxy",
            Tier::Namespaces => "namespaces",
        })
    }
}

const REDIRECT: &str = "redirect: a seccomp filter sends the connections of unmodified servers through TCP proxies; \
     process faults use signals; no UDP, and no packet loss, duplication or reordering except for \
     SYNs";
const PROXY: &str = "proxy: servers are given TCP proxy addresses for their peers; process faults use signals; \
     no UDP, no packet loss, duplication or reordering except for SYNs, and no partitions between \
     servers that discover their peers in another way";

const NAMESPACES: &str = "namespaces: each node has its own network, and the runner forwards, drops, duplicates and \
     delays its packets; process faults use signals";

pub const HOSTS: &str = "hosts: nftables drops the packets between nodes, and clients go through TCP proxies; \
     process faults use signals; no fault is aimed at a write or a durability step";

const ROUTER: &str = "router: the runner forwards messages between the nodes' stdin and stdout; process faults \
     use signals; blocked messages are dropped, delayed ones can be reordered, and a loss \
     drops and duplicates them at random";

/// The tier description for nodes that communicate over stdin and stdout. They support only `auto`.
pub fn router(requested: Tier) -> Result<&'static str, SetupError> {
    match requested {
        Tier::Auto => Ok(ROUTER),
        Tier::Redirect | Tier::Proxy | Tier::Namespaces => Err(SetupError::Usage(format!(
            "--tier {requested} is for servers that connect to each other, but nodes of kind = \
             \"maelstrom\" use stdin and stdout; remove --tier"
        ))),
    }
}

impl Tier {
    /// Describes the tier and its limits.
    pub fn description(self) -> &'static str {
        match self {
            Tier::Auto | Tier::Redirect => REDIRECT,
            Tier::Proxy => PROXY,
            Tier::Namespaces => NAMESPACES,
        }
    }
}
