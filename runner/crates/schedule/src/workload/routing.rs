//! Which client talks to which node.

/// How a client chooses its node. Faults and plans rely on this assignment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Routing {
    /// Follows redirects, and moves on from nodes that do not respond.
    Roaming,
    /// Always tries this node first and waits for it, to observe its responses during a partition
    /// or after a pause. It only reads: a write would block it until the timeout on a leader
    /// without a majority, and it would miss stale reads.
    Pinned(u32),
}

impl Routing {
    /// Every second client is pinned, to each node in turn. The first client roams, so that a
    /// single client performs all operations.
    pub fn for_client(client: u32, nodes: u32) -> Self {
        if client.is_multiple_of(2) {
            Routing::Roaming
        } else {
            Routing::Pinned(client / 2 % nodes + 1)
        }
    }

    /// The client whose connection to `node` a leader reader shares: the one pinned to that node, if any.
    /// A node that is isolated with its clients is then still observed.
    pub fn leader_reader_host(node: u32, clients: u32) -> u32 {
        let pinned = 2 * node - 1;
        if pinned < clients { pinned } else { 0 }
    }

    pub fn only_reads(self) -> bool {
        matches!(self, Routing::Pinned(_))
    }
}
