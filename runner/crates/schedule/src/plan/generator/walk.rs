//! Writes a random walk through the memberships that the target supports, with other faults between and inside its steps.
//!
//! The model only counts voters. Each statement selects its node when it runs, so a refusal or an election does not derail the walk.

use whitewater_checker::recording::fault::Scope;
use whitewater_target::Rejoin;

use super::{Chain, Generator, ON_CHANGE};
use crate::nemesis::effects::Impact;
use crate::nemesis::{FaultSupport, slugs, voters_min};

/// Roles are assigned from the leader's list, so every step begins with a leader that serves.
const SERVED: &str = "wait until write\n";
/// They name no successor. A learner is as up to date as any voter, above all without writes.
const TRANSFERS: &str = "load usual|read-only\nrepeat 2 {\nrequest-transfer or wait current-leader after moment then reads\n}";

struct Walk<'a, 'b> {
    generator: &'a mut Generator<'b>,
    admin: FaultSupport,
    /// The label of each node without a vote, and whether it is a learner.
    away: Vec<(usize, bool)>,
    labels: usize,
    text: String,
}

impl Generator<'_> {
    pub(super) fn can_walk(&self) -> bool {
        self.available.has(slugs::REMOVE)
    }

    pub(super) fn walk(&mut self) -> Option<Chain> {
        let admin = self.available.cluster.admin;
        let mut walk =
            Walk { generator: self, admin, away: Vec::new(), labels: 0, text: String::new() };
        if admin.features.readdresses && walk.generator.rng.one_in(4) {
            // It cannot overlap another change. And a new leader would repair a node that this one has not found.
            walk.with_roles("readdress chosen|chosen|leader\nwait until write plus reads");
        } else if admin.disturbs_joins && walk.generator.rng.one_in(2) {
            walk.churn();
        } else {
            (0..walk.generator.rng.between(1, 4)).for_each(|_| walk.step());
            // The end of the sequence brings the rest back all at once, and without any fault.
            let is_stepwise = admin.disturbs_joins && !walk.generator.rng.one_in(3);
            while is_stepwise && !walk.away.is_empty() {
                walk.rejoin();
            }
        }
        let text = format!("sequence {{\n{}}}", walk.text);
        let text = self.choose_words(&text);
        let chain = self.parse(&text);
        chain.iter().all(|it| self.available.has_all(it)).then_some(chain)
    }
}

impl Walk<'_, '_> {
    fn voters(&self) -> usize {
        self.generator.available.cluster.nodes as usize - self.away.len()
    }

    /// Otherwise a node that has been asked to leave cannot be restarted.
    fn keeps_data(&self) -> bool {
        self.admin.rejoin == Rejoin::WithData
    }

    /// Some servers have room for only one learner, so no other node could join beside it.
    fn is_full(&self) -> bool {
        !self.admin.features.demotes && !self.keeps_data() && self.learners() > 0
    }

    fn can_shrink(&self) -> bool {
        self.voters() > voters_min(self.admin.rejoin, self.admin.features) && !self.is_full()
    }

    /// A fault while two voters become one can stop a correct cluster for good, unless the removed node keeps campaigning (Raft thesis,
    /// section 4.2.2). Many servers give that up on purpose.
    fn may_disturb_change(&self) -> bool {
        self.voters() >= 3
    }

    /// Only changes, each with its own fault. The faults between the steps of other walks leave time for few of them.
    fn churn(&mut self) {
        for _ in 0..self.generator.rng.between(2, 3) {
            self.leave(true);
            self.rejoin();
        }
    }

    fn step(&mut self) {
        match self.generator.rng.below(10) {
            0..2 if self.can_shrink() => self.ask_impatiently(),
            2 if self.can_shrink() => {
                while self.can_shrink() {
                    self.leave(false);
                }
            }
            draw if self.can_shrink() && (draw < 8 || self.away.is_empty()) => {
                self.leave(self.may_disturb_change())
            }
            _ => self.rejoin(),
        }
        // A transfer takes a tenth of the time of the other faults, so it does not compete with them for a turn.
        if self.generator.rng.one_in(2) {
            self.with_roles(TRANSFERS);
        }
        for _ in 0..self.generator.rng.choose(&[0, 1, 2, 3]) {
            let faults = match self.learners() > 0 && self.generator.rng.one_in(2) {
                true => self.temptation(),
                false => self.disturbance(),
            };
            self.with_roles(&faults);
        }
    }

    fn learners(&self) -> usize {
        self.away.iter().filter(|it| it.1).count()
    }

    /// A state in which a server that takes a learner for a voter acts on it.
    fn temptation(&mut self) -> String {
        let nodes = match self.generator.rng.one_in(2) {
            // It could keep the leader in office while the other voters elect another one.
            true if self.voters() >= 3 => {
                // That takes enough learners to pass for a majority with the leader.
                while self.learners() < self.voters() / 2 && self.can_shrink() {
                    self.take_vote(true, false);
                }
                return "isolate-with-clients|isolate or wait leader+non-voters for 2..3 elections until write plus reads".into();
            }
            true => "leader+non-voters",
            // It hears no leader, and could campaign.
            false => "non-voters",
        };
        format!("isolate or wait {nodes} for 1.5..2.5 elections")
    }

    fn with_roles(&mut self, lines: &str) {
        self.text += &format!("{SERVED}sequence (new-roles) {{\n{lines}\n}}\n");
    }

    /// Takes one node's vote. Unless the change `may_be_hard`, nothing else happens meanwhile.
    fn leave(&mut self, may_be_hard: bool) {
        let demotes = self.admin.features.has_learners && self.generator.rng.one_in(2);
        self.take_vote(demotes, may_be_hard);
    }

    fn take_vote(&mut self, demotes: bool, may_be_hard: bool) {
        let features = self.admin.features;
        let verb = if demotes { "demote" } else { "remove" };
        self.labels += 1;
        let start = format!("start away{}: {verb}", self.labels);
        let is_leader = features.removes_leader && self.generator.rng.one_in(4);
        let plain = format!("{start} {}", if is_leader { "current-leader" } else { "" });
        let must_join = demotes && !features.demotes && !self.keeps_data();
        let may_overlap = may_be_hard && (!must_join || self.admin.disturbs_joins);
        let lines = match self.generator.rng.below(4) {
            0 if may_be_hard && !must_join => self.unheard(&start),
            1 if may_overlap => self.interrupted(&plain, 1),
            2 if may_overlap => self.inherited(&plain),
            _ => plain,
        };
        self.text += &format!("{SERVED}{lines}\n");
        self.away.push((self.labels, demotes));
    }

    /// The node does not hear of its change, and has time to campaign before it returns.
    fn unheard(&mut self, start: &str) -> String {
        // Most servers ignore a candidate for as long as they have a leader (Raft thesis, section 4.2.3).
        let vacancy = match self.generator.rng.one_in(2) {
            true => "\npause|isolate or wait current-leader for 1.2..2.5 elections",
            false => "",
        };
        format!(
            "start cut: partition-isolate-follower or pause-follower or wait\n\
             {start} previous for 0.2..4 elections\nstop cut{vacancy}"
        )
    }

    fn rejoin(&mut self) {
        let last = self.away.len() - 1;
        let at = if self.is_full() { last } else { self.generator.rng.index(last + 1) };
        // The removal of a node that is still joining needs a majority without it.
        let may_cancel = self.keeps_data() || self.voters() >= 2 && last == 0;
        let (label, is_learner) = self.away.remove(at);
        let stop = format!("stop away{label}");
        // A removed node is added, and then promoted.
        let requests = 1 + usize::from(!is_learner && self.admin.features.has_learners);
        let lines = match self.generator.rng.below(6) {
            0..3 if self.admin.disturbs_joins => self.interrupted(&stop, requests),
            3 if self.admin.disturbs_joins && self.voters() >= 3 => self.needed(&stop, requests),
            4 | 5 if may_cancel => {
                format!("parallel {{\n{stop}\nrequest-remove non-voters after 20..400ms\n}}")
            }
            _ => stop,
        };
        self.text += &format!("{SERVED}{lines}\n");
    }

    /// Runs a line with a fault just after one of its requests.
    fn interrupted(&mut self, line: &str, requests: usize) -> String {
        let waits = ON_CHANGE.repeat(1 + self.generator.rng.index(requests));
        let effect =
            if self.generator.rng.one_in(2) { "crash|kill or wait" } else { self.absence() };
        let (after_ms, slow) = match self.generator.rng.one_in(2) {
            true => (self.generator.short_delay_ms(), ""),
            // Each exchange with the node then takes a tenth of a second, and a join has several.
            false => (self.generator.rng.below(600), "start delay or wait previous\n"),
        };
        let fault = format!(
            "{effect} current-leader|previous after {}ms for moment|failover",
            1 + after_ms
        );
        beside(line, &format!("{waits}{slow}{fault}"))
    }

    /// The leader is lost as soon as a change is committed, so that its successor has not applied it yet.
    fn inherited(&mut self, line: &str) -> String {
        // Two voters cannot replace their leader.
        let length = if self.voters() > 3 { "until write" } else { "for failover" };
        format!(
            "start slow: delay or wait current-leader\n{line}\n{} current-leader {length} replacing slow",
            self.absence()
        )
    }

    /// A node misses the change that makes it a voter. The leader is then lost, and the election needs that node's vote.
    fn needed(&mut self, line: &str, requests: usize) -> String {
        // The roles are those of the earlier voters. These are as many as the larger cluster can spare.
        let lost = if self.voters() % 2 == 1 { "leader+minority" } else { "leader+others" };
        let (waits, after_ms) = (ON_CHANGE.repeat(requests), self.generator.short_delay_ms() / 8);
        let cut = format!("start cut: isolate or wait previous after {after_ms}ms for 300..500ms");
        beside(
            line,
            &format!(
                "{waits}{cut}\nisolate|pause|kill or wait {lost} until write plus reads replacing cut"
            ),
        )
    }

    /// Several changes at once, often at a leader that cannot commit them.
    fn ask_impatiently(&mut self) {
        let verb = if self.admin.features.demotes { "remove|request-demote" } else { "remove" };
        let others = if self.admin.features.removes_leader { "|leader" } else { "" };
        let request = format!("start request-{verb} followers|followers|chosen+non-voters{others}");
        let lines = match self.generator.rng.below(if self.may_disturb_change() { 4 } else { 1 }) {
            0 => format!("{request} for reads"),
            1 => format!("start delay|slow-disk or wait followers\n{request} for reads"),
            _ => format!(
                "start isolate|hold|isolate-with-clients or wait leader\n{request} for 1.5..2.5 elections"
            ),
        };
        self.with_roles(&lines);
    }

    /// Faults that end by themselves, because so few voters may be unable to serve during them.
    fn disturbance(&mut self) -> String {
        let has_others = !self.away.is_empty();
        let nodes =
            if has_others { "leader|leader+non-voters|non-voters" } else { "leader|chosen" };
        match self.generator.rng.below(8) {
            0 => "request-transfer or wait leader|leader|chosen then reads".into(),
            // The second start is from a snapshot that was written after a start from a snapshot.
            1 | 2 => format!(
                "load heavy|usual|read-only\nrepeat 1|2 {{\ncrash|kill or wait all+non-voters|all+non-voters|{nodes} \
                 after moment|absence for moment then failover\n}}"
            ),
            // The restarted node cannot learn the commit index from a leader.
            3 => format!(
                "start isolate or wait {nodes}\ncrash or wait previous for moment then 1.2..2.5 elections"
            ),
            _ => format!("{} {nodes} for 1.2..2.5 elections", self.absence()),
        }
    }

    fn absence(&mut self) -> &'static str {
        let effect = self.generator.effect(|it| {
            matches!(it.impact, Impact::Crash | Impact::Absence) && it.family().scope != Scope::Disk
        });
        effect.map_or("wait", |it| it.word)
    }
}

/// Runs faults beside a change. They end by themselves, because the change may need that.
fn beside(change: &str, faults: &str) -> String {
    format!("parallel {{\nsequence (new-roles) {{\n{faults}\n}}\n{change}\n}}")
}
