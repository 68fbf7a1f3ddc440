//! Runs a node's `prepare` commands ahead of its first start, which also comes after each wipe.
//!
//! They may take seconds, and may need the other nodes. The proxies and the clients can share a thread with whoever starts
//! the node, so waiting there would partition the cluster without any record of a fault.

use std::io;
use std::sync::mpsc::{self, Receiver, TryRecvError};
use std::time::Duration;

use super::preparation::prepare;
use super::process::Site;
use super::{Cluster, locked};

const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// A preparation that has begun, and that no start has used yet.
#[derive(Debug)]
pub(super) enum Preparing {
    Running(Receiver<io::Result<()>>),
    Done(io::Result<()>),
}

impl Preparing {
    /// Blocks until the commands have ended.
    pub(super) fn finish(self) -> io::Result<()> {
        match self {
            Preparing::Running(result) => result.recv().map_err(io::Error::other)?,
            Preparing::Done(result) => result,
        }
    }
}

impl Cluster {
    /// Begins the preparation if it is due, and returns whether the node can start without waiting. The start reports a failure.
    pub(crate) fn poll_prepared(&self, number: u32) -> bool {
        let setup = self.node(number).setup();
        let mut state = locked(&self.node(number).preparing);
        match &*state {
            None if setup.is_first_start => {
                let (site, preparation) = (self.own_site(number), self.target.prepare(&setup));
                if !preparation.commands.is_empty() {
                    let (sender, result) = mpsc::channel();
                    let work = move || sender.send(prepare(&site, &setup.data_dir, &preparation));
                    tokio::task::spawn_blocking(work);
                    *state = Some(Preparing::Running(result));
                }
            }
            Some(Preparing::Running(result)) => match result.try_recv() {
                Err(TryRecvError::Empty) => {}
                ended => *state = Some(Preparing::Done(ended.map_err(io::Error::other).flatten())),
            },
            _ => {}
        }
        !matches!(*state, Some(Preparing::Running(_)))
    }

    /// Waits until [`Self::poll_prepared`] is true. Each command has its own timeout.
    pub(crate) async fn prepared(&self, number: u32) {
        while !self.poll_prepared(number) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Takes the result of the preparation, or prepares the node now.
    pub(super) fn finish_preparation(&self, number: u32) -> io::Result<()> {
        let setup = self.node(number).setup();
        let begun = locked(&self.node(number).preparing).take();
        let now = || prepare(&self.own_site(number), &setup.data_dir, &self.target.prepare(&setup));
        begun.map_or_else(now, Preparing::finish)
    }

    /// The commands run in the node's own network namespace, if it has one.
    fn own_site(&self, number: u32) -> Site {
        self.site(number, self.isolated.get(&number).unwrap_or(&self.spawner))
    }
}
