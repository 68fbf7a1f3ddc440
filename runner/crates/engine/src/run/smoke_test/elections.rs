//! Smoke-tests a target without a client: it elects a leader, keeps it, and replaces it.

use std::collections::BTreeMap;

use tokio::time::Instant;
use whitewater_checker::internal::MILLISECOND;
use whitewater_processes::monotonic_ns;
use whitewater_schedule::cluster::ProcessState;
use whitewater_workload::phases::ELECTIONS_TO_LAST;

use super::results::Suspect;
use super::waiting::seconds_waited;
use super::{SmokeTest, SmokeTestError};

impl SmokeTest<'_> {
    /// Waits for a leader that lasts as long as a run asks for.
    pub(super) async fn first_leader(&mut self, start: Instant) {
        let (what, manner) = ("a lasting leader", &self.context.profile.manner);
        let least_ns = ELECTIONS_TO_LAST * manner.election.as_millis() as u64 * MILLISECOND;
        let lasting = |it: &Self| {
            let last = it.context.observer.leaders_since(0).pop()?;
            it.leader().filter(|_| monotonic_ns() - last.at_ns >= least_ns)
        };
        self.wait(what, self.patience(), |it| lasting(it).is_some()).await;
        match lasting(self) {
            Some(leader) => self.facts.good(what, format!("n{leader}")),
            None => {
                let seen = format!("none within {} s", seconds_waited(start, self.patience()));
                self.report_no_service(what, seen, &self.symptoms(BTreeMap::new())).await;
            }
        }
    }

    pub(super) async fn elections_only(&mut self) -> Result<(), SmokeTestError> {
        self.facts.limited(
            "client",
            "not defined, so a run tests only elections and no data",
            "[client.…]: add a client once the server has reads and writes",
        );
        self.report_status().await;
        if let Some(leader) = self.leader().filter(|_| self.nodes.len() > 2 && self.facts.passed())
        {
            self.replace_leader(leader).await?;
        }
        if self.may_go_on("the cluster may no longer be healthy") {
            self.report_network();
            self.admin_requests().await;
        }
        self.report_events();
        Ok(())
    }

    /// A server that is not persistent is only paused, as in a run.
    async fn replace_leader(&mut self, leader: u32) -> Result<(), SmokeTestError> {
        let (cluster, start) = (&self.context.cluster, Instant::now());
        let persists = self.context.profile.promised.persistent;
        if persists {
            self.kill(&[leader]).await?;
        } else {
            cluster.pause(leader)?;
            self.until(leader, |state| *state == ProcessState::Stopped).await?;
        }
        let fault = format!("{} of n{leader}", if persists { "kill -9" } else { "SIGSTOP" });
        if !self.report_election(leader, &fault, start).await {
            self.facts.wrong_in(
                Suspect::Server,
                format!("a new leader after {fault}"),
                format!("none within {} s", seconds_waited(start, self.patience())),
                "the other nodes did not elect a leader; if they only need more time, increase `[times] election`",
            );
        }
        match persists {
            true => drop(cluster.start(leader).map_err(SmokeTestError::Restart)?),
            false => cluster.resume(leader)?,
        }
        if self.facts.passed() {
            let _ = cluster.ready(leader).await;
            self.report_followers().await;
        }
        Ok(())
    }
}
