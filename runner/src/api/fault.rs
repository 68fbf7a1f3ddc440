//! Faults that a test defines.

use whitewater_target::{CustomFault, CustomFaultNodes};

use super::adapter::Callback;
use super::error::ClientError;
use super::node::Node;

/// A fault of your own, such as a failpoint or a forced compaction. It is scheduled among the
/// built-in faults, in the family `custom`. See [`ChaosTest::fault`](crate::ChaosTest::fault).
///
/// ```
/// use whitewater::{Fault, Node};
/// # async fn post(_: std::net::SocketAddr, _: &str) -> std::io::Result<String> { Ok("done".into()) }
///
/// let slow_apply = Fault::new("slow-apply", async |node: &Node| {
///     Ok(post(node.address(), "/failpoints/apply?sleep=500").await?)
/// })
/// .until(async |node: &Node| Ok(post(node.address(), "/failpoints/apply?off").await?))
/// .on_leader()
/// .disrupts();
/// ```
#[derive(Clone)]
#[must_use]
pub struct Fault {
    pub(super) spec: CustomFault,
    pub(super) start: Callback<Node, String>,
    pub(super) stop: Option<Callback<Node, String>>,
}

impl Fault {
    /// A fault that `inject` applies to a node. The text that it returns appears in the report as
    /// evidence of the effect. After an error, the fault does not count as effective.
    ///
    /// `inject` may block, and has a few seconds to finish. The node's address bypasses all network
    /// faults.
    pub fn new(
        name: &str,
        inject: impl AsyncFn(&Node) -> Result<String, ClientError> + Send + Sync + 'static,
    ) -> Self {
        Self { spec: CustomFault::new(name), start: Callback::new(inject), stop: None }
    }

    /// Makes the fault last until `heal` is called. Otherwise it must end by itself, and the
    /// schedule leaves it a moment to do so.
    pub fn until(
        mut self,
        heal: impl AsyncFn(&Node) -> Result<String, ClientError> + Send + Sync + 'static,
    ) -> Self {
        self.spec.has_stop = true;
        Self { stop: Some(Callback::new(heal)), ..self }
    }

    /// Injects the fault only into the leader. The default is any node.
    pub fn on_leader(mut self) -> Self {
        self.spec.nodes = CustomFaultNodes::Leader;
        self
    }

    /// Injects the fault only into followers.
    pub fn on_follower(mut self) -> Self {
        self.spec.nodes = CustomFaultNodes::Follower;
        self
    }

    /// Declares that the node may stop serving while the fault lasts.
    pub fn disrupts(mut self) -> Self {
        self.spec.disrupts = true;
        self
    }

    /// Declares that the node may crash. That is then no violation, and the node is restarted.
    pub fn may_crash(mut self) -> Self {
        self.spec.may_exit = true;
        self.disrupts()
    }
}
