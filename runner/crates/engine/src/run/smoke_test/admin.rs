//! Smoke-tests the admin requests and custom faults, by injecting each once as a run would.

use tokio::sync::mpsc;
use whitewater_checker::recording::fault::FaultStatus;
use whitewater_checker::store::run_folder::TRACES;
use whitewater_processes::monotonic_ns;
use whitewater_schedule::cluster::tier::Tier;
use whitewater_schedule::nemesis::{
    FaultSupport, FaultUpdate, Interpreter, Statement, families_by_default, find, slugs,
};

use super::waiting::Wait;
use super::{SmokeTest, unclaimed};

const FAULT_MS: u64 = 200;

impl SmokeTest<'_> {
    pub(super) async fn admin_requests(&mut self) {
        let target = &*self.context.target;
        let custom = if self.context.profile.tells.leads {
            slugs::CUSTOM_BY_ROLE
        } else {
            slugs::CUSTOM_RANDOM
        };
        let (crashing, others): (Vec<_>, Vec<_>) =
            target.custom_faults().into_iter().partition(|it| it.may_exit);
        for fault in others {
            let advice = format!("[faults]: check the requests of `{}`", fault.name);
            self.inject(&format!("the fault `{}`", fault.name), custom, Some(fault.name), &advice)
                .await;
        }
        for fault in crashing {
            self.facts.limited(
                format!("the fault `{}`", fault.name),
                "not tried, because it may crash a node",
                "no change is needed; a run with --faults custom shows its effect",
            );
        }
        let transfer = if FaultSupport::for_target(target).transfers_to_chosen {
            slugs::TRANSFER_CHOSEN
        } else {
            slugs::TRANSFER_ANY
        };
        self.inject(
            "a leadership transfer",
            transfer,
            None,
            "transfer: check the request, which goes to the leader",
        )
        .await;
        let advice = "[admin]: check `remove`, `add`, `promote` and `rejoin`";
        self.inject("removing a member and adding it again", slugs::REMOVE, None, advice).await;
        if FaultSupport::for_target(target).features.demotes {
            self.inject(
                "demoting a voter and promoting it again",
                slugs::DEMOTE,
                None,
                "[admin]: check `demote`",
            )
            .await;
        }
        if FaultSupport::for_target(target).features.sets_voters && self.nodes.len() >= 3 {
            let (what, advice) = ("changing two voters at once", "[admin]: check `set_voters`");
            let nodes = self.nodes[self.nodes.len() - 2..].to_vec();
            let fault = Statement { fault: slugs::DEMOTE.into(), nodes, ..Statement::default() };
            self.inject_statement(what, fault, advice).await;
        }
        if FaultSupport::for_target(target).features.readdresses {
            let advice = "[admin]: check `readdress` and `readdress_port`";
            self.inject("giving a member a new address", slugs::READDRESS, None, advice).await;
        }
        unclaimed::report(&mut self.facts, target);
    }

    /// Injects and heals one fault, if a default run would have it.
    async fn inject(&mut self, what: &str, slug: &str, name: Option<String>, advice: &str) {
        let fault = Statement { fault: slug.into(), name, ..Statement::default() };
        self.inject_statement(what, fault, advice).await;
    }

    async fn inject_statement(&mut self, what: &str, fault: Statement, advice: &str) {
        let context = self.context;
        let families = families_by_default(&*context.target, Tier::Auto);
        let is_used = find(&fault.fault).is_some_and(|(family, fault)| {
            families.iter().any(|it| it == family.name)
                && fault.nodes_min() as usize <= self.nodes.len()
        });
        if !is_used || !self.facts.passed() {
            return;
        }
        let fault = Statement { id: 1, duration_ms: FAULT_MS, ..fault };
        let (updates, mut inbox) = mpsc::unbounded_channel();
        let mut interpreter = Interpreter::new(&[fault], 1, monotonic_ns());
        let traces = context.folder.join(TRACES);
        let injected = context.backend.run(&mut interpreter, &context.recorder, &traces, &updates);
        Wait::new(context, what.to_owned(), 2 * self.patience()).during(injected).await;
        while let Ok(update) = inbox.try_recv() {
            let FaultUpdate::Over(fault) = update else { continue };
            let mut record = fault.record;
            // Nodes that change together have the same effect.
            record.effects.dedup();
            match record.status {
                FaultStatus::Skipped { reason } => {
                    self.facts.wrong(what, format!("not tried: {reason}"), advice)
                }
                _ if record.effective && record.healed_at_ns.is_some() => {
                    self.facts.good(what, record.effects.join("; "))
                }
                _ => self.facts.wrong(what, record.effects.join("; "), advice),
            }
        }
        // The next request needs a leader that serves.
        match self.has_client() {
            true => drop(self.served(tokio::time::Instant::now(), self.patience()).await),
            false => drop(self.await_leader().await),
        }
    }
}
