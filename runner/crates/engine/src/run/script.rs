//! The commands that a test's script can give to a run.

use std::sync::Arc;
use std::sync::mpsc::Sender;

use whitewater_checker::recording::fault::FaultRecord;
use whitewater_schedule::cluster::ClusterView;
use whitewater_schedule::nemesis::Statement;
use whitewater_schedule::plan::Plan;
use whitewater_target::ClientError;
use whitewater_workload::clients::Reply;

use crate::clients::scripted::ScriptedCall;

/// Starts a script for a plan, and returns at once.
pub type Script = Arc<dyn Fn(&Plan, Sender<Command>) + Send + Sync>;

#[expect(clippy::large_enum_variant, reason = "a script sends one command at a time")]
pub enum Command {
    /// The reply comes when the fault is in effect or was skipped. Its id and times are filled in.
    Inject(Statement, Sender<FaultRecord>),
    /// Heals the fault with this id, or all. The reply comes when they are over.
    Heal(Option<u32>, Sender<()>),
    Call(ScriptedCall, Sender<Result<Reply, ClientError>>),
    /// Starts or stops the workload's clients. The reply comes when they have done so.
    Load(bool, Sender<()>),
    View(Sender<ClusterView>),
    /// Says what the script is waiting for, in case its time runs out.
    Awaits(String),
    /// The script has returned, or has panicked with this message.
    End(Option<String>),
    /// The script cannot go on for this reason, which makes the run undecided.
    GiveUp(String),
}
