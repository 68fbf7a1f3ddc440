//! One client: performs operations, through retries and redirects, and records what came of each.
//!
//! A value without clock, socket or task. Whoever drives it tells it the time and what ended its wait
//! ([`Input`]), and does for it what it wants next ([`Step`]): [`super::driver`] on a real cluster, the
//! simulator's queue on a virtual one.
//!
//! The outcome recorded is cautious. `ok` and a rejected cas are the server's own definite answers.
//! `fail` needs every attempt to have been definitely refused. Anything else is `info`: the process
//! number is retired, and so is the session. An operation in the midst of which a client is dropped has no
//! completion, which says as little as `info`.

use std::mem;

use bytes::Bytes;
use whitewater_checker::MILLISECOND;
use whitewater_checker::event::{Event, EventType, Process, Seen};

use super::{Action, Habit, Operation, Outcome, Scrutiny, Shared, Task, Way, Work};
use crate::cluster::node_name;
use crate::dice::Dice;
use crate::plan::Plan;
use crate::record::HistoryWriter;
use whitewater_target::{Answer, Answered, Change, Next, Request, Setback};

/// How long a client waits for a node it is not pinned to before it tries another. Shorter than an
/// election, so that clients are at work on the new leader while the old one still thinks it leads.
const PATIENCE_NS: u64 = 200 * MILLISECOND;
/// Pause before asking again a cluster that has no leader: a small part of an election.
const RETRY_PAUSE_NS: u64 = 20 * MILLISECOND;
/// Less than this left is not worth another attempt.
const ATTEMPT_LEAST_NS: u64 = 5 * MILLISECOND;
/// How long opening a session may take, and how often it is tried while the cluster has none to give.
const SESSION_DEADLINE_NS: u64 = 400 * MILLISECOND;
/// Attempts at opening a session: one redirect, and one for a leader that just changed.
const SESSION_ATTEMPTS: u32 = 3;
/// One read in so many asks only the leader itself, which is how a client with its own idea of who
/// leads asks.
const LEADER_ONLY_ONCE_IN: u64 = 2;
/// A change that is sent again is so after so many operations, on average.
const REPEATED_AFTER: u64 = 20;
/// A watcher asks so many times less often than a client, and no more often than this: most of what it sees is as it
/// should be.
const WATCHER_TIMES: u64 = 5;
const WATCHER_PAUSE_LEAST_NS: u64 = 50 * MILLISECOND;
/// A client that fell further behind than this does not make up for it: the rate is a limit, and a
/// burst after every fault would be a load of its own.
const LAG_MAX_NS: u64 = 100 * MILLISECOND;
/// Attempts at one operation of the final list. Each is an operation of its own.
const FINAL_ATTEMPTS: u32 = 3;
/// The session of servers that have none: a change is applied each time that it is sent.
const NO_SESSION: u64 = 0;
/// Separate the draws of client number 0, 1, … from all others, and those of when it dozes from its others.
const CLIENT_PURPOSE: u64 = 1_000;
const DOZE_PURPOSE: u64 = 1_000_000;

#[derive(Clone, Copy, Debug)]
pub(crate) struct ClientSetup {
    /// Its number, from 0.
    pub(crate) number: u32,
    pub(crate) clients: u32,
    /// Number of nodes, which are numbered from 1.
    pub(crate) nodes: u32,
    pub(crate) seed: u64,
    pub(crate) deadline_ns: u64,
    /// Time between the beginnings of two operations; 0: no limit to the rate.
    pub(crate) pause_ns: u64,
    /// What clients do beside the plain load. Watchers have the numbers after those of the clients.
    pub(crate) scrutiny: Scrutiny,
    /// How it lets its session expire, where it does.
    pub(crate) doze: Option<Doze>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Doze {
    /// After so many operations in a million.
    pub(crate) in_a_million: u32,
    pub(crate) for_ns: u64,
}

impl ClientSetup {
    pub(crate) fn of(plan: &Plan, number: u32) -> Self {
        let workload = &plan.workload;
        let pause_ns = match workload.rate {
            0 => 0,
            rate => 1_000 * MILLISECOND * u64::from(workload.clients) / u64::from(rate),
        };
        let pause_ns = match number < workload.clients {
            true => pause_ns,
            false => (pause_ns * WATCHER_TIMES).max(WATCHER_PAUSE_LEAST_NS),
        };
        Self {
            number,
            clients: workload.clients,
            nodes: plan.nodes,
            seed: plan.seed,
            deadline_ns: workload.operation_deadline_ms * MILLISECOND,
            pause_ns,
            scrutiny: workload.scrutiny,
            doze: None,
        }
    }
}

/// What ended a wait.
#[derive(Debug)]
pub(crate) enum Input {
    /// The time of a [`Step::Wait`] is over.
    Woken,
    /// What came of a [`Step::Ask`].
    Settled(Result<Answer, Setback>),
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Asks a node, which may take until then.
    Ask { node: u32, request: Request, deadline_ns: u64 },
    /// Waits until then.
    Wait { until_ns: u64 },
    /// Nothing: there is no work. Woken again, it looks for new work.
    Rest,
}

/// What a client waits for.
#[derive(Debug, Default)]
enum State {
    New,
    #[default]
    Resting,
    Opening(Opening),
    /// Until an operation is worth another attempt.
    Pausing(Attempt),
    Trying(Attempt),
    /// For the end of a change that was acknowledged long ago and is sent again, whatever is said to it.
    Repeating,
}

#[derive(Debug)]
struct Opening {
    node: u32,
    end_ns: u64,
    attempts: u32,
    /// What the session is for; `None`: whatever the generator says next.
    task: Option<Task>,
}

#[derive(Debug)]
struct Attempt {
    operation: Operation,
    course: Course,
    /// What is asked for; `None`: a read.
    change: Option<Change>,
    leader_only: bool,
    /// It is asked of one node, once: what others say is of no interest.
    is_aimed: bool,
    /// It is a change whose definite error is taken at its word.
    believes: bool,
    /// A change's session, and its number in it.
    command: Option<(u64, u64)>,
    end_ns: u64,
    node: u32,
    /// Some attempt may have taken effect.
    is_unknown: bool,
    attempts: u32,
    /// As an operation of the final list: how often it was tried before.
    tried: Option<u32>,
}

impl Attempt {
    /// Whether what may have been applied must not be asked for again: a change without a session.
    fn has_one_try(&self) -> bool {
        self.command.is_some_and(|(session, _)| session == NO_SESSION)
    }
}

#[derive(Debug)]
pub(crate) struct Client {
    pub(crate) setup: ClientSetup,
    process: u64,
    process_step: u64,
    habit: Habit,
    node: u32,
    dice: Dice,
    /// It reads what was just acknowledged, of who acknowledges changes, and goes on where another one does: there is a leader that
    /// was deposed and may not know it.
    is_watcher: bool,
    /// It waits until it is told what came of a change, and takes a definite error at its word: what failed is not tried
    /// again, and must never take effect.
    is_trusting: bool,
    /// It asks as if the server had no sessions.
    is_sessionless: bool,
    /// Says when it dozes.
    doze_dice: Dice,
    /// When the next operation is due; at first, how long after the beginning.
    due_ns: u64,
    /// The session's id and the number of its last command.
    session: Option<(u64, u64)>,
    session_tried_ns: Option<u64>,
    /// What it has to give back before it does anything else.
    owed: Option<Operation>,
    /// A change that was acknowledged, to be sent again under its old number.
    past: Option<Request>,
    /// The node that acknowledged its last change.
    served_by: Option<u32>,
    state: State,
}

struct Turn<'a> {
    now_ns: u64,
    shared: &'a mut Shared,
    history: &'a mut dyn HistoryWriter,
}

impl Client {
    pub(crate) fn new(setup: ClientSetup) -> Self {
        let number = u64::from(setup.number);
        let habit = Habit::of(setup.number, setup.nodes);
        // Clients and watchers go on under new numbers that none of them has had.
        let processes = setup.clients + setup.scrutiny.watchers;
        let node = match habit {
            Habit::Pinned(node) => node,
            Habit::Roaming => setup.number % setup.nodes + 1,
        };
        Self {
            process: number,
            process_step: u64::from(processes),
            habit,
            node,
            dice: Dice::new(setup.seed, CLIENT_PURPOSE + number),
            is_watcher: setup.number >= setup.clients,
            is_trusting: habit == Habit::Roaming
                && (1..=setup.scrutiny.trusting).contains(&(setup.number / 2)),
            // Those behind the trusting ones.
            is_sessionless: habit == Habit::Roaming
                && (1..=setup.scrutiny.sessionless)
                    .contains(&(setup.number / 2).saturating_sub(setup.scrutiny.trusting)),
            doze_dice: Dice::new(setup.seed, DOZE_PURPOSE + number),
            // Spread over one pause, so that clients do not march in step.
            due_ns: setup.pause_ns * number / u64::from(processes),
            session: None,
            session_tried_ns: None,
            owed: None,
            past: None,
            served_by: None,
            state: State::New,
            setup,
        }
    }

    /// What the end of a wait leads to.
    pub(crate) fn step(
        &mut self,
        now_ns: u64,
        input: Input,
        shared: &mut Shared,
        history: &mut dyn HistoryWriter,
    ) -> Step {
        let mut turn = Turn { now_ns, shared, history };
        match (mem::take(&mut self.state), input) {
            (State::New, Input::Woken) => {
                self.due_ns += now_ns;
                Step::Wait { until_ns: self.due_ns }
            }
            (State::Resting, Input::Woken) => self.begin(&mut turn),
            (State::Opening(opening), Input::Settled(result)) => {
                self.opened(&mut turn, opening, result)
            }
            (State::Pausing(attempt), Input::Woken) => self.attempt(now_ns, attempt),
            (State::Trying(attempt), Input::Settled(result)) => {
                self.settle(&mut turn, attempt, result)
            }
            (State::Repeating, Input::Settled(_)) => self.rest(&turn),
            (state, input) => unreachable!("{input:?} is not what {state:?} waits for"),
        }
    }

    fn begin(&mut self, turn: &mut Turn<'_>) -> Step {
        match &mut turn.shared.work {
            Work::Load if self.is_watcher => match turn.shared.generator.watched(&mut self.dice) {
                Some(operation) => self.invoke(turn, operation, None),
                None => self.rest(turn),
            },
            Work::List(_) if self.is_watcher => Step::Rest,
            Work::Load if self.habit.only_reads() && turn.shared.generator.has_reads() => {
                self.draw(turn, false)
            }
            Work::Load => match self.past.take_if(|_| self.dice.once_in(REPEATED_AFTER)) {
                Some(request) => {
                    // It is no operation of the history: it has had its effect, and must have no other.
                    self.state = State::Repeating;
                    let deadline_ns = turn.now_ns + PATIENCE_NS;
                    Step::Ask { node: self.node, request, deadline_ns }
                }
                None => self.with_session(turn, None),
            },
            Work::Nothing => Step::Rest,
            Work::List(list) => match list.pop_front() {
                Some(task) if task.operation.action == Action::Read => {
                    self.invoke(turn, task.operation, Some(task.tried))
                }
                Some(task) => self.with_session(turn, Some(task)),
                None => Step::Rest,
            },
        }
    }

    /// Opens a session first, where there is none and it was not just tried in vain.
    fn with_session(&mut self, turn: &mut Turn<'_>, task: Option<Task>) -> Step {
        if self.is_sessionless {
            self.session = Some((NO_SESSION, 0));
        }
        let now_ns = turn.now_ns;
        let tried = self.session_tried_ns.filter(|tried| now_ns < tried + SESSION_DEADLINE_NS);
        if self.session.is_some() || tried.is_some() && task.is_none() {
            return self.choose(turn, task);
        }
        let end_ns = now_ns + SESSION_DEADLINE_NS;
        self.open(Opening { node: self.node, end_ns, attempts: 0, task })
    }

    fn open(&mut self, opening: Opening) -> Step {
        let (node, deadline_ns) = (opening.node, opening.end_ns);
        self.state = State::Opening(Opening { attempts: opening.attempts + 1, ..opening });
        Step::Ask { node, request: Request::OpenSession, deadline_ns }
    }

    fn opened(
        &mut self,
        turn: &mut Turn<'_>,
        opening: Opening,
        result: Result<Answer, Setback>,
    ) -> Step {
        let node = match result {
            Ok(Answer { result: Answered::Opened(id), .. }) => {
                self.session = Some((id, 0));
                return self.choose(turn, opening.task);
            }
            Err(Setback { next: Next::Leader { node, .. }, .. }) if self.knows(node) => node,
            _ => self.after(opening.node),
        };
        let is_worth_it = turn.now_ns + ATTEMPT_LEAST_NS < opening.end_ns;
        if opening.attempts < SESSION_ATTEMPTS && is_worth_it {
            return self.open(Opening { node, ..opening });
        }
        self.session_tried_ns = Some(turn.now_ns);
        self.choose(turn, opening.task)
    }

    /// The operation, now that there is a session or will be none.
    fn choose(&mut self, turn: &mut Turn<'_>, task: Option<Task>) -> Step {
        match (task, self.session) {
            (None, session) => self.draw(turn, session.is_some()),
            (Some(task), Some(_)) => self.invoke(turn, task.operation, Some(task.tried)),
            // Without a session each attempt at a change would be applied, so there is none.
            (Some(task), None) => self.put_back(turn, task, SESSION_DEADLINE_NS),
        }
    }

    fn draw(&mut self, turn: &mut Turn<'_>, may_change: bool) -> Step {
        if !may_change && !turn.shared.generator.has_reads() {
            return self.rest(turn);
        }
        if let Some(owed) = self.owed.take() {
            return self.invoke(turn, owed, None);
        }
        let operation = turn.shared.generator.next(may_change, &mut self.dice);
        self.invoke(turn, operation, None)
    }

    fn invoke(&mut self, turn: &mut Turn<'_>, operation: Operation, tried: Option<u32>) -> Step {
        let is_read = operation.action == Action::Read;
        let leader_only = is_read && self.dice.once_in(LEADER_ONLY_ONCE_IN);
        let is_aimed = operation.node.is_some() && tried.is_none();
        let leader_only = leader_only && operation.node.is_none();
        // Who has other things to do does not wait for a node that is paused. Of the watchers there is always one who does, and
        // one who has just asked for what is new.
        let is_glance = is_aimed && (!self.is_watcher || self.dice.once_in(2));
        let patience_ns = if is_glance { PATIENCE_NS } else { u64::MAX };
        let course = Course::of(&operation.action, operation.way);
        let change = course.change(&operation.action).unwrap_or_default();
        let command = change.as_ref().and_then(|_| self.next_command());
        let attempt = Attempt {
            course,
            change,
            leader_only,
            is_aimed,
            believes: self.is_trusting && !is_read && tried.is_none(),
            command,
            end_ns: turn.now_ns + self.setup.deadline_ns.min(patience_ns),
            node: operation.node.unwrap_or(self.node),
            operation,
            is_unknown: false,
            attempts: 0,
            tried,
        };
        turn.history.event(self.event(&attempt, EventType::Invoke));
        self.attempt(turn.now_ns, attempt)
    }

    fn next_command(&mut self) -> Option<(u64, u64)> {
        let (session, sequence) = self.session.as_mut()?;
        *sequence += 1;
        Some((*session, *sequence))
    }

    /// The next request of an operation that takes several; what was asked for before is known to be over.
    fn go_on(&mut self, turn: &mut Turn<'_>, attempt: Attempt, course: Course) -> Step {
        let over = |reason: &str| Setback {
            is_indefinite: false,
            next: Next::GiveUp,
            reason: reason.into(),
        };
        let attempt = Attempt { course, is_unknown: false, change: None, command: None, ..attempt };
        if attempt.end_ns < turn.now_ns + ATTEMPT_LEAST_NS {
            let reason = "others changed the key each time, until there was no time left";
            return self.unanswered(turn, attempt, over(reason));
        }
        match attempt.course.change(&attempt.operation.action) {
            Ok(None) => self.attempt(turn.now_ns, attempt),
            Ok(change) => {
                let command = self.next_command();
                self.attempt(turn.now_ns, Attempt { change, command, ..attempt })
            }
            Err(reason) => self.unanswered(turn, attempt, over(reason)),
        }
    }

    fn attempt(&mut self, now_ns: u64, mut attempt: Attempt) -> Step {
        attempt.attempts += 1;
        let node = attempt.node;
        // What cannot be asked for twice is worth waiting for.
        let is_bound = self.habit == Habit::Pinned(node) || attempt.operation.node == Some(node);
        let is_patient = is_bound || attempt.has_one_try() || attempt.believes;
        let patience_ns = if is_patient { u64::MAX } else { PATIENCE_NS };
        let deadline_ns = attempt.end_ns.min(now_ns.saturating_add(patience_ns));
        let key = attempt.operation.key.clone();
        let request = match (attempt.change.clone(), attempt.command) {
            (Some(change), Some(command)) => Request::Write { key, change, command },
            _ => Request::Get { key, leader_only: attempt.leader_only },
        };
        self.state = State::Trying(attempt);
        Step::Ask { node, request, deadline_ns }
    }

    /// What an attempt came to: the end of its operation, or another one.
    fn settle(
        &mut self,
        turn: &mut Turn<'_>,
        mut attempt: Attempt,
        result: Result<Answer, Setback>,
    ) -> Step {
        let setback = match result {
            Ok(answer) => {
                self.stay_at(&attempt, attempt.node);
                return match attempt.course.after(&answer.result) {
                    Some(course) => self.go_on(turn, attempt, course),
                    None => self.answered(turn, attempt, answer),
                };
            }
            Err(Setback { next: Next::Reread, .. }) if attempt.course.is_loop() => {
                return self.go_on(turn, attempt, Course::Reading);
            }
            Err(setback) => setback,
        };
        attempt.is_unknown |= setback.is_indefinite;
        let is_believed = attempt.believes && attempt.command.is_some() && !attempt.is_unknown;
        let is_final = matches!(setback.next, Next::NewSession | Next::GiveUp | Next::Reread)
            || attempt.has_one_try() && setback.is_indefinite
            || attempt.is_aimed
            || is_believed;
        let next = self.next_node(&attempt, &setback.next);
        let pause_ns = match setback.next {
            Next::Leader { .. } if attempt.attempts == 1 => 0,
            _ => RETRY_PAUSE_NS,
        };
        if is_final || attempt.end_ns < turn.now_ns + pause_ns + ATTEMPT_LEAST_NS {
            self.stay_at(&attempt, next);
            if is_believed {
                // Where nobody leads, the next one is refused as fast.
                self.due_ns = self.due_ns.max(turn.now_ns + RETRY_PAUSE_NS);
            }
            return self.unanswered(turn, attempt, setback);
        }
        attempt.node = next;
        if attempt.leader_only && matches!(self.habit, Habit::Pinned(_)) {
            // Its own node does not lead; asked plainly, it can answer all the same.
            attempt.leader_only = false;
            attempt.node = self.node;
        }
        self.state = State::Pausing(attempt);
        Step::Wait { until_ns: turn.now_ns + pause_ns }
    }

    fn next_node(&self, attempt: &Attempt, next: &Next) -> u32 {
        let node = attempt.node;
        match (next, self.habit) {
            // The last reads are the cluster's, and not those of this client's own node.
            (Next::NotLeading, _) if attempt.tried.is_some() => self.after(node),
            (Next::Leader { node: leader, .. }, _) if self.knows(*leader) => *leader,
            (Next::Elsewhere | Next::NotLeading, Habit::Roaming) => self.after(node),
            (_, Habit::Pinned(home)) => home,
            _ => node,
        }
    }

    fn knows(&self, node: u32) -> bool {
        (1..=self.setup.nodes).contains(&node)
    }

    fn after(&self, node: u32) -> u32 {
        node % self.setup.nodes + 1
    }

    /// A roaming client stays where it was answered.
    fn stay_at(&mut self, attempt: &Attempt, node: u32) {
        if self.habit == Habit::Roaming && !attempt.is_aimed {
            self.node = node;
        }
    }

    fn answered(&mut self, turn: &mut Turn<'_>, attempt: Attempt, answer: Answer) -> Step {
        let event = Event {
            node: Some(node_name(answer.node)),
            term: answer.term,
            ..self.event(&attempt, EventType::Ok)
        };
        let shown = turn.shared.generator.card(&attempt.operation.key).shown;
        let (outcome, event) = match answer.result {
            Answered::Value(stored) => {
                let value = shown(stored.as_ref());
                (Outcome::Ok(Some(value.clone())), Event { value, ..event })
            }
            Answered::Written | Answered::Opened(_) => (Outcome::Ok(None), event),
            Answered::Mismatch(stored) => {
                let is = shown(stored.as_ref());
                let saw = Some(Seen { is: is.clone() });
                (Outcome::Mismatch(is), Event { kind: EventType::Fail, saw, ..event })
            }
        };
        turn.history.event(event);
        self.conclude(turn, attempt, &outcome)
    }

    fn unanswered(&mut self, turn: &mut Turn<'_>, attempt: Attempt, setback: Setback) -> Step {
        // A read that was not answered changed nothing and saw nothing.
        let is_info = attempt.is_unknown && attempt.operation.action != Action::Read;
        let (kind, outcome) = match is_info {
            true => (EventType::Info, Outcome::Info),
            false => (EventType::Fail, Outcome::Fail),
        };
        let event = Event { error: Some(setback.reason), ..self.event(&attempt, kind) };
        turn.history.event(event);
        if is_info {
            self.process += self.process_step;
        }
        if is_info || setback.next == Next::NewSession {
            self.session = None;
        }
        self.conclude(turn, attempt, &outcome)
    }

    fn conclude(&mut self, turn: &mut Turn<'_>, attempt: Attempt, outcome: &Outcome) -> Step {
        let Attempt { operation, tried, node, change, command, .. } = attempt;
        turn.shared.tally.count(operation.action.f(), outcome);
        let Some(tried) = tried else {
            turn.shared.generator.learn(&operation, outcome);
            if operation.action != Action::Read && matches!(outcome, Outcome::Ok(_)) {
                turn.shared.generator.acknowledged(&operation, node);
                self.keep(&operation, change, command);
                if let Some(node) = self.read_back_at(turn, node) {
                    let (action, way) = (Action::Read, Way::Asked);
                    let read = Operation { action, way, node: Some(node), ..operation };
                    self.due_ns += self.setup.pause_ns;
                    return self.invoke(turn, read, None);
                }
            }
            self.owed = owed(operation, outcome);
            return self.rest(turn);
        };
        match outcome {
            // There may be more in it.
            Outcome::Ok(Some(element))
                if operation.action == Action::Change(Change::Dequeue) && !element.is_null() =>
            {
                return self.put_back(turn, Task { operation, tried: 0 }, 0);
            }
            Outcome::Ok(_) => {}
            // A change may not be repeated as a new operation: its value would not be unique.
            Outcome::Info => turn.shared.unanswered += 1,
            Outcome::Fail | Outcome::Mismatch(_) => {
                return self.put_back(turn, Task { operation, tried }, RETRY_PAUSE_NS);
            }
        }
        self.rest(turn)
    }

    /// Keeps a change that was acknowledged, now and then, to send it again.
    fn keep(&mut self, operation: &Operation, change: Option<Change>, command: Option<(u64, u64)>) {
        let command = command.filter(|(session, _)| *session != NO_SESSION);
        let once_in = u64::from(self.setup.scrutiny.repeats_once_in);
        if let Some((change, command)) = change.zip(command)
            && self.past.is_none()
            && once_in > 0
            && self.dice.once_in(once_in)
        {
            let key = operation.key.clone();
            self.past = Some(Request::Write { key, change, command });
        }
    }

    /// Of which other node to read at once what this one acknowledged; `None`: of none. First of all of the one that did so before:
    /// it may not know that it was deposed.
    fn read_back_at(&mut self, turn: &Turn<'_>, node: u32) -> Option<u32> {
        let before = self.served_by.replace(node).filter(|before| *before != node);
        let once_in = u64::from(self.setup.scrutiny.reads_back_once_in);
        let has_reads = turn.shared.generator.has_reads();
        if once_in == 0 || self.setup.nodes == 1 || !has_reads || turn.shared.work != Work::Load {
            return None;
        }
        if before.is_none() && !self.dice.once_in(once_in) {
            return None;
        }
        let others: Vec<u32> = (1..=self.setup.nodes).filter(|other| *other != node).collect();
        before.or_else(|| Some(others[self.dice.index(others.len())]))
    }

    /// An operation of the final list that came to nothing is tried again, by whoever is the next to have time.
    fn put_back(&mut self, turn: &mut Turn<'_>, task: Task, pause_ns: u64) -> Step {
        let tried = task.tried + 1;
        match &mut turn.shared.work {
            Work::List(list) if tried < FINAL_ATTEMPTS => list.push_back(Task { tried, ..task }),
            _ => turn.shared.unanswered += 1,
        }
        Step::Wait { until_ns: turn.now_ns + pause_ns }
    }

    /// Until the next operation is due.
    fn rest(&mut self, turn: &Turn<'_>) -> Step {
        let now_ns = turn.now_ns;
        let is_load = turn.shared.work == Work::Load;
        self.due_ns += self.setup.pause_ns;
        if self.due_ns + LAG_MAX_NS < now_ns || !is_load {
            self.due_ns = now_ns;
        }
        if let Some(doze) = self.setup.doze
            && is_load
            && self.doze_dice.below(1_000_000) < doze.in_a_million.into()
        {
            self.due_ns = now_ns + doze.for_ns;
        }
        Step::Wait { until_ns: self.due_ns.max(now_ns) }
    }

    /// An event of an attempt's operation, with what is known of it already.
    fn event(&self, attempt: &Attempt, kind: EventType) -> Event {
        let action = &attempt.operation.action;
        // Of the commands of a loop only the last one did what the operation stands for.
        let is_own = |_: &(u64, u64)| !attempt.course.is_loop() || kind == EventType::Ok;
        Event {
            key: Some(attempt.operation.key.clone()),
            node: Some(node_name(attempt.node)),
            command: attempt.command.filter(|(session, _)| *session != NO_SESSION).filter(is_own),
            ..Event::new(Process::Client(self.process), kind, action.f(), action.value())
        }
    }
}

/// What is to be given back after an operation: a lock that was taken, or that is still held.
fn owed(operation: Operation, outcome: &Outcome) -> Option<Operation> {
    let Action::Change(change) = &operation.action else { return None };
    let holder = match (change, outcome) {
        (Change::Acquire(holder), Outcome::Ok(_)) => holder,
        (Change::Release(holder), Outcome::Fail | Outcome::Mismatch(_)) => holder,
        _ => return None,
    };
    Some(Operation { action: Action::Change(Change::Release(holder.clone())), ..operation })
}

/// How far an operation has come on its way through its requests: one, or the rounds of a loop that reads a key and then
/// sets it where it still holds what was read.
///
/// A loop is recorded as the operation that it stands for, so it must be one: a cas of unknown outcome is the end of it,
/// and only one that is known to have changed nothing is followed by another.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Course {
    /// It is one request; `None`: a read.
    Single(Option<Change>),
    /// A round begins with a read.
    Reading,
    /// And ends with a cas from what was read; `None`: the key was absent.
    Swapping(Option<Bytes>),
}

impl Course {
    fn of(action: &Action, way: Way) -> Self {
        match way {
            Way::Asked => Course::Single(match action {
                Action::Read => None,
                Action::Change(change) => Some(change.clone()),
            }),
            Way::First => Course::Single(action.grown(None).map(Change::Put)),
            Way::ByCas => Course::Reading,
        }
    }

    /// What is asked for next; `None`: a read.
    ///
    /// # Errors
    /// Where the key holds what the operation cannot be done to.
    fn change(&self, action: &Action) -> Result<Option<Change>, &'static str> {
        match self {
            Course::Single(change) => Ok(change.clone()),
            Course::Reading => Ok(None),
            Course::Swapping(held) => match action.grown(held.as_ref()) {
                Some(new) => Ok(Some(Change::Cas { expected: held.clone(), new })),
                None => Err("the key holds what this cannot be done to"),
            },
        }
    }

    fn is_loop(&self) -> bool {
        !matches!(self, Course::Single(_))
    }

    /// What an answer leads to; `None`: it is the operation's own.
    fn after(&self, answered: &Answered) -> Option<Self> {
        match (self, answered) {
            (Course::Reading, Answered::Value(held)) => Some(Course::Swapping(held.clone())),
            // What it found instead is as good as another read.
            (Course::Swapping(_), Answered::Mismatch(held)) => Some(Course::Swapping(held.clone())),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests;
