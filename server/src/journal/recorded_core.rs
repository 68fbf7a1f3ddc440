//! Wraps the Raft core so that every input and output can be recorded in a journal.

use std::io;
use std::ops::Deref;
use std::sync::Arc;

use whitewater_raft::{
    Config, Index, Input, MembershipChange, Message, NodeId, Output, Position, Raft, Ready,
    Refused, Restored, SnapshotMeta,
};

use super::step::Outline;
use super::{Header, Recorder};

/// Sends an input to the core and unwraps the only output variant that it can produce.
macro_rules! expect_output {
    ($core:ident, $input:expr, $variant:path) => {
        match $core.take($input) {
            $variant(output) => output,
            other => unreachable!("unexpected output from the core: {other:?}"),
        }
    };
}

/// A [`Raft`] with an optional journal. Plain queries go directly to the core. Every call that
/// decides or changes something goes through [`Core::take`].
#[derive(Debug)]
pub(crate) struct Core {
    raft: Raft,
    recorder: Option<Box<Recorder>>,
}

impl Deref for Core {
    type Target = Raft;

    fn deref(&self) -> &Raft {
        &self.raft
    }
}

impl Core {
    /// Creates the core from its recovered state and writes the journal's header.
    pub(crate) fn new(
        config: Config,
        restored: Restored,
        boot: u64,
        mutant: Option<String>,
        recorder: Option<Recorder>,
    ) -> Core {
        let mut recorder = recorder.map(Box::new);
        if let Some(recorder) = &mut recorder {
            let build = env!("CARGO_PKG_VERSION").to_owned();
            let (settings, restored) = (config.clone(), restored.clone());
            recorder.begin(&Header { build, boot, mutant, settings, restored });
        }
        Core { raft: Raft::new(config, restored), recorder }
    }

    /// Returns and clears the journal's first write error.
    pub(crate) fn check_journal(&mut self) -> io::Result<()> {
        self.recorder.as_mut().map_or(Ok(()), |recorder| recorder.check())
    }

    pub(crate) fn propose(&mut self, command: Arc<[u8]>) -> Result<Position, Refused> {
        expect_output!(self, Input::Propose(command), Output::Proposed)
    }

    /// This changes no state, but is journalled because it decides the response to a client.
    pub(crate) fn acknowledges(&mut self, index: Index) -> bool {
        expect_output!(self, Input::Acknowledges(index), Output::Acknowledges)
    }

    pub(crate) fn transfer_leadership(
        &mut self,
        target: Option<NodeId>,
    ) -> Result<NodeId, Refused> {
        expect_output!(self, Input::Transfer(target), Output::Transferring)
    }

    pub(crate) fn change_membership(
        &mut self,
        change: MembershipChange,
    ) -> Result<Position, Refused> {
        expect_output!(self, Input::ChangeMembership(change), Output::ChangesMembership)
    }

    pub(crate) fn snapshot_message(&mut self, peer: NodeId, meta: SnapshotMeta) -> Option<Message> {
        expect_output!(self, Input::SnapshotMessage { peer, meta }, Output::SnapshotMessage)
    }

    pub(crate) fn ready(&mut self) -> Ready {
        expect_output!(self, Input::Ready, Output::Ready)
    }

    /// Passes an input to the core and journals it. Inputs that produce more than
    /// [`Output::Nothing`] have their own methods.
    pub(crate) fn take(&mut self, input: Input) -> Output {
        let Some(recorder) = &mut self.recorder else { return self.raft.take(input) };
        recorder.input(&input);
        let output = self.raft.take(input);
        recorder.output(&output.account(Outline::from_ready));
        output
    }
}
