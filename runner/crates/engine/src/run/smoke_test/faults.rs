//! Smoke-tests the cluster under simple faults: a killed leader, a paused majority, and a restart
//! of all nodes.

use tokio::time::Instant;
use whitewater_schedule::cluster::{ProcessState, node_name};
use whitewater_target::ClientError;

use super::requests::{get, put};
use super::responses::{
    advice_after_start, check_durable, check_without_majority, describe, is_redirect,
};
use super::waiting::{Wait, seconds_waited};
use super::{SmokeTest, SmokeTestError};

impl SmokeTest<'_> {
    /// Runs the tests in turn, until one fails.
    pub(super) async fn faults(&mut self) -> Result<(), SmokeTestError> {
        let persists = self.context.profile.promised.persistent;
        if persists {
            self.killed_leader().await?;
        } else {
            let seen = "skipped here and in runs, because the target is not persistent";
            self.facts.good("kill -9", seen);
        }
        if self.facts.passed() {
            self.without_majority().await?;
        }
        if self.facts.passed() && persists {
            self.all_killed().await?;
        }
        Ok(())
    }

    async fn without_majority(&mut self) -> Result<(), SmokeTestError> {
        if self.nodes.len() < 3 {
            return Ok(());
        }
        let cluster = &self.context.cluster;
        let key = self.fresh_key();
        let has_key = self.has_registers() && self.write_anywhere(&key, "43").await;
        let contacted = self.leader().or(self.keeper).unwrap_or(self.in_turn()[0]);
        let others = self.nodes.iter().copied().filter(|node| *node != contacted);
        let stopped: Vec<u32> = others.take(self.nodes.len() / 2 + 1).collect();
        for node in &stopped {
            cluster.pause(*node)?;
        }
        for node in &stopped {
            self.until(*node, |state| *state == ProcessState::Stopped).await?;
        }
        let names: Vec<String> = stopped.iter().map(|node| node_name(*node)).collect();
        let write = self.any_write();
        let result = self.send_once(contacted, write.clone()).await;
        let refusal = self.certain_refusal(&write, &result);
        self.facts.quote = if result.is_ok() { self.quote() } else { String::new() };
        check_without_majority(&mut self.facts, &names.join(" "), self.keeper, &result);
        if has_key {
            self.read_without_majority(contacted, &key, "43").await;
        }
        for node in &stopped {
            cluster.resume(*node)?;
        }
        let advice = |_: &ClientError| "[times] election: increase it if the cluster needs more time to elect a leader";
        if self.serves_again("after resuming the majority", stopped[0], advice).await {
            self.confirm_refusal(refusal).await;
        }
        Ok(())
    }

    /// Kills and restarts the leader, or the first node if no leader is known.
    async fn killed_leader(&mut self) -> Result<(), SmokeTestError> {
        let leader = self.await_leader().await;
        let node = leader.unwrap_or(self.nodes[0]);
        let key = self.fresh_key();
        let wrote = self.has_registers() && self.write_anywhere(&key, "41").await;
        let before = self.term();
        let start = Instant::now();
        self.kill(&[node]).await?;
        if self.nodes.len() > 2 {
            self.without(node, leader.is_some(), start).await;
            let is_led = self.context.profile.tells.term && leader.is_some() && before.is_some();
            if is_led {
                self.wait("a new term", self.settling(), |it| it.term() != before).await;
            }
            if is_led && self.term() == before {
                self.facts.wrong(
                    "term after a leader change",
                    format!(
                        "the leader was killed, but the nodes still report term {}",
                        before.unwrap_or(0)
                    ),
                    "[status.…] term: check that it extracts the current term",
                );
            }
        }
        let when = format!("after restarting n{node}");
        if !self.facts.passed() || !self.start_again(&[node], &when).await? {
            return Ok(());
        }
        if !self.has_registers() {
            self.await_service_from(node).await;
        }
        if wrote {
            let result = self.read_until(node, &key, "41", None).await;
            let ms = start.elapsed().as_millis();
            let what = format!("a read through n{node} after kill -9 and restart ({ms} ms)");
            match &result {
                // It shows that the node is back, but nothing about its data.
                Err(failure) if is_redirect(failure) => self.facts.good(
                    format!("a response from n{node} after kill -9 and restart ({ms} ms)"),
                    format!("it leaves reads to the leader: {}", describe(&result)),
                ),
                Err(failure) => {
                    // A write shows whether the node was unreachable or refused the request; a
                    // failed read does not.
                    let other = self.fresh_key();
                    let written = self.through(node, put(&other, "1")).await;
                    if written.is_ok() && self.send_once(node, get(&other)).await.is_ok() {
                        // The node works, so the failure is about the key.
                        let again = self.send_once(node, get(&key)).await;
                        check_durable(&mut self.facts, &what, "41", &again);
                        return Ok(());
                    }
                    let advice = advice_after_start(&written.err().unwrap_or(failure.clone()));
                    self.facts.wrong(what, describe(&result), advice);
                }
                Ok(_) => check_durable(&mut self.facts, &what, "41", &result),
            }
        }
        Ok(())
    }

    /// Tests the remaining nodes while `node` is down. `has_led` says whether it is known to have
    /// been the leader.
    async fn without(&mut self, node: u32, has_led: bool, start: Instant) {
        if has_led {
            self.report_election(node, &format!("kill -9 of n{node}"), start).await;
        }
        let what = format!("a write after kill -9 of n{node}");
        let within = self.elections();
        match self.served(start, within).await {
            Ok((_, ms)) => self.facts.good(what, format!("acknowledged after {ms} ms")),
            Err(mut answers) => {
                answers.remove(&node);
                let other = answers.keys().next().copied().unwrap_or(node);
                let summary = self.last_answers(&answers, other);
                let seen = format!(
                    "none acknowledged within {} s; {summary}",
                    seconds_waited(start, within)
                );
                if has_led {
                    let advice =
                        "[times] election: increase it if the other nodes only need more time";
                    return self.facts.wrong(what, seen, advice);
                }
                self.keeper = Some(node);
                let advice = format!(
                    "no change is needed if n{node} alone stores all data; otherwise this is \
                         a bug in the server"
                );
                self.facts.limited(what, seen, advice);
            }
        }
    }

    /// Restarts killed nodes. Returns whether writes succeed afterwards.
    async fn start_again(&mut self, nodes: &[u32], when: &str) -> Result<bool, SmokeTestError> {
        let cluster = &self.context.cluster;
        for node in nodes {
            cluster.start(*node).map_err(SmokeTestError::Restart)?;
        }
        for node in nodes {
            let wait = Wait::new(
                self.context,
                format!("n{node} to start"),
                self.context.profile.manner.ready_within,
            );
            if let Err(reason) = wait.during(cluster.finish_after_start(*node)).await {
                let advice = "after_start: the command must succeed once the node is ready; increase \
                     [times] restart if that takes longer";
                self.facts.wrong(format!("`after_start` {when}"), reason.to_string(), advice);
                return Ok(false);
            }
        }
        Ok(self.serves_again(when, nodes[0], advice_after_start).await)
    }

    /// Tests that an acknowledged write survives killing all nodes.
    async fn all_killed(&mut self) -> Result<(), SmokeTestError> {
        let key = self.fresh_key();
        if self.has_registers() && !self.write_anywhere(&key, "42").await {
            return Ok(());
        }
        let nodes = self.nodes.clone();
        self.kill(&nodes).await?;
        if self.start_again(&nodes, "after kill -9 of every node").await? && self.has_registers() {
            let result = self.read_anywhere(&key, "42", None).await;
            let what = "an acknowledged write, read after kill -9 of every node";
            check_durable(&mut self.facts, what, "42", &result);
        }
        Ok(())
    }
}
