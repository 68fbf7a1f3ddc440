//! Locks: mutexes with and without an owner, and semaphores.
//!
//! One model covers them all. It has a number of permits, and may track which client holds the
//! lock.

use std::collections::HashMap;

use super::{ModelKind, ModelSpec, effective, interned};
use crate::history::{Function, History, NEVER, Operation, Outcome};
use crate::linear::context::CheckContext;
use crate::linear::machine::{Interned, Problem};
use crate::linear::model::Model;
use crate::linear::witness::{Case, Explanation, Object, confirm, words};

/// A mutex that any client may release, like Knossos's `mutex`.
pub const MUTEX: ModelKind = MUTEX_SPEC.kind();

/// A mutex that only its holder may release, like Jepsen's owner-aware mutex.
pub const OWNER_AWARE: ModelKind = OWNER_AWARE_SPEC.kind();

/// An owner-aware mutex that its holder may acquire again.
pub const REENTRANT: ModelKind = REENTRANT_SPEC.kind();

/// A semaphore with the given number of permits.
pub const fn semaphore(permits: u32) -> ModelKind {
    ModelKind::new(SEMAPHORE_SPEC.name, Some(permits))
}

pub(crate) const MUTEX_SPEC: ModelSpec = ModelSpec {
    name: "mutex",
    plural: "mutexes",
    counted: None,
    functions: &[Function::Acquire, Function::Release],
    matches: |history| {
        history.census().has(Function::Acquire) || history.census().has(Function::Release)
    },
    validate_initial: |_| Err(super::ExpectedInitial::Free),
    validate_value: None,
    other: Some("reentrant-mutex"),
    decide: |setting, operations| {
        setting.search(&LockObject::new(setting, operations).problem(operations))
    },
    confirm: |request| confirm(&LockObject::new(request.setting, request.all), request),
};

pub(crate) const OWNER_AWARE_SPEC: ModelSpec = ModelSpec {
    name: "owner-aware-mutex",
    plural: "owner-aware mutexes",
    matches: |_| false,
    other: None,
    ..MUTEX_SPEC
};

pub(crate) const REENTRANT_SPEC: ModelSpec =
    ModelSpec { name: "reentrant-mutex", plural: "reentrant mutexes", ..OWNER_AWARE_SPEC };

pub(crate) const SEMAPHORE_SPEC: ModelSpec = ModelSpec {
    name: "semaphore",
    plural: "semaphores",
    counted: Some("permit"),
    ..OWNER_AWARE_SPEC
};

/// A lock that is initially free.
#[derive(Clone, Copy, Debug)]
pub struct Lock {
    /// The number of clients that may hold it at the same time.
    pub permits: u32,
    /// If true, it has one holder at a time, and only that holder may release it. Otherwise any
    /// client may release it.
    pub has_owner: bool,
    /// Whether the holder may acquire it again. It is free once it has been released as often as it
    /// was acquired.
    pub is_reentrant: bool,
}

impl Lock {
    fn new(model: ModelKind) -> Lock {
        let is_reentrant = model == REENTRANT;
        let has_owner = is_reentrant || model == OWNER_AWARE;
        Lock { permits: model.count().unwrap_or(1), has_owner, is_reentrant }
    }
}

/// An operation on a lock, with the number of its client. A lock without an owner ignores the
/// client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum LockOperation {
    /// A successful acquire.
    Acquire(u64),
    /// A successful release.
    Release(u64),
}

impl Model for Lock {
    /// The hold count, and the holder if the lock tracks it.
    type State = (u32, Option<u64>);
    type Operation = LockOperation;

    fn initial(&self) -> Self::State {
        (0, None)
    }

    fn step(&self, &(held, owner): &Self::State, operation: &LockOperation) -> Option<Self::State> {
        match *operation {
            LockOperation::Acquire(process) => {
                let is_allowed = held < self.permits || self.is_reentrant && owner == Some(process);
                is_allowed.then_some((held + 1, self.has_owner.then_some(process)))
            }
            LockOperation::Release(process) => {
                let is_allowed = held > 0 && (!self.has_owner || owner == Some(process));
                is_allowed.then(|| (held - 1, owner.filter(|_| held > 1)))
            }
        }
    }
}

/// The operations on one lock, with each release paired with an acquire.
///
/// A process runs its operations in sequence, so a release belongs to that process's latest
/// unreleased acquire. Such a pair can be removed from any valid order in which no process releases
/// another's hold. So can an acquire that is never released.
pub(crate) struct LockObject<'a> {
    history: &'a History,
    model: ModelKind,
    lock: Lock,
    /// Maps each acquire to its release, and each release to its acquire.
    partners: HashMap<u32, u32>,
    /// The invocation of the first release by a process that held nothing.
    unheld_at: u32,
    effective: Vec<u32>,
}

impl<'a> LockObject<'a> {
    pub(crate) fn new(setting: &CheckContext<'a>, operations: &[u32]) -> Self {
        let CheckContext { history, model, .. } = *setting;
        let mut partners = HashMap::new();
        let mut unheld_at = NEVER;
        let mut held: HashMap<u64, Vec<u32>> = HashMap::new();
        for (index, operation) in effective(history, operations) {
            let own = held.entry(operation.process).or_default();
            if operation.function != Function::Release {
                own.push(index);
            } else if let Some(acquire) = own.pop() {
                partners.extend([(acquire, index), (index, acquire)]);
            } else {
                unheld_at = unheld_at.min(operation.invoked);
            }
        }
        let effective = effective(history, operations).map(|(index, _)| index).collect();
        LockObject { history, model, lock: Lock::new(model), partners, unheld_at, effective }
    }

    fn partner(&self, index: u32) -> Option<u32> {
        self.partners.get(&index).copied()
    }
}

impl Object for LockObject<'_> {
    type Machine = Interned<Lock>;

    fn problem(&self, operations: &[u32]) -> Problem<Self::Machine> {
        let calls = effective(self.history, operations).map(|(index, operation)| {
            let process = if self.lock.has_owner { operation.process } else { 0 };
            let call = match operation.function {
                Function::Release => LockOperation::Release(process),
                _ => LockOperation::Acquire(process),
            };
            (index, call)
        });
        interned(self.lock, self.history, calls)
    }

    fn words(&self, machine: &Self::Machine, state: u32) -> String {
        let (held, owner) = machine.state(state).copied().unwrap_or_default();
        match (owner, self.model.count(), held) {
            (_, Some(permits), _) => format!("{held} of {permits} permits in use"),
            (_, _, 0) => "free".to_owned(),
            (None, ..) => "held".to_owned(),
            (Some(process), _, 1) => format!("held by client {process}"),
            (Some(process), ..) => format!("held by client {process}, {held} times"),
        }
    }

    /// Keeps an acquire and its release together, unless one of them begins after all other
    /// operations have returned.
    ///
    /// If the lock has no owner and a process releases it without holding it, any release may have
    /// enabled any acquire. In that case no operation that begins before the last return can be
    /// left out.
    fn close(&self, operations: &[u32]) -> Option<Vec<u32>> {
        let returned = operations.iter().map(|&index| self.history[index].completed);
        let last = returned.filter(|&at| at != NEVER).max().unwrap_or(0);
        let is_left_out = |index: u32| {
            operations.binary_search(&index).is_err() && self.history[index].invoked < last
        };
        if !self.lock.has_owner && self.unheld_at < last {
            let mut all = self.effective.iter();
            return (!all.any(|&index| is_left_out(index))).then(|| operations.to_vec());
        }
        let is_whole = |index: &u32| self.partner(*index).is_none_or(|other| !is_left_out(other));
        Some(operations.iter().copied().filter(is_whole).collect())
    }

    fn explain(&self, case: &Case<'_>) -> Explanation {
        if let Some(permits) = self.model.count() {
            return explain_semaphore(case, permits as usize);
        }
        let mut released = with_function(case, Function::Release).into_iter();
        let unheld = released.find(|&(index, operation)| {
            let is_granted = operation.outcome == Outcome::Ok;
            self.lock.has_owner && is_granted && self.partner(index).is_none()
        });
        if let Some((release, _)) = unheld {
            return self.unheld_release(case, release);
        }
        let acquired = granted(case);
        let indices = 0..acquired.len();
        let pairs = indices
            .flat_map(|first| (first + 1..acquired.len()).map(move |second| (first, second)));
        let mut pairs = pairs.map(|(first, second)| (acquired[first], acquired[second]));
        if let Some((first, second)) =
            pairs.find(|&(first, second)| !self.may_both_succeed(case, first, second))
        {
            return self.double_acquire(case, first, second);
        }
        if case.own().all(|(_, operation)| operation.function == Function::Release) {
            return case.fallback("Nobody held the lock when it was released.");
        }
        case.fallback(match self.lock.has_owner {
            true => {
                "Only one client can hold the lock at a time, and only that client can release \
                 it."
            }
            false => {
                "Only one client can hold the lock at a time, and it can be released only while \
                 it is held."
            }
        })
    }
}

type Indexed<'a> = (u32, &'a Operation);

fn with_function<'a>(case: &'a Case<'_>, function: Function) -> Vec<Indexed<'a>> {
    case.own().filter(|(_, operation)| operation.function == function).collect()
}

fn granted<'a>(case: &'a Case<'_>) -> Vec<Indexed<'a>> {
    let mut acquired = with_function(case, Function::Acquire);
    acquired.retain(|(_, operation)| operation.completed != NEVER);
    acquired
}

impl LockObject<'_> {
    /// Whether both acquires can have been granted, because of a release between them or because
    /// the lock is reentrant.
    fn may_both_succeed(
        &self,
        case: &Case<'_>,
        (first, one): Indexed<'_>,
        (second, other): Indexed<'_>,
    ) -> bool {
        if !self.lock.has_owner {
            return with_function(case, Function::Release).iter().any(|(_, release)| {
                release.completed > one.invoked
                    && release.invoked < other.completed.max(one.completed)
            });
        }
        let released_before = |acquire: u32, other: &Operation| {
            let release = self.partner(acquire);
            release.is_some_and(|release| case.operation(release).invoked < other.completed)
        };
        let is_own = one.process == other.process;
        released_before(first, other)
            || if is_own { self.lock.is_reentrant } else { released_before(second, one) }
    }

    fn double_acquire(
        &self,
        case: &Case<'_>,
        first: Indexed<'_>,
        second: Indexed<'_>,
    ) -> Explanation {
        let ((first, one), (second, other)) = (first, second);
        let process = one.process;
        // The holder's releases in between belong to its nested acquires.
        let nested_releases = case.whole().filter(|(_, operation)| {
            operation.function == Function::Release
                && operation.process == process
                && operation.completed > one.completed
                && operation.invoked < other.completed
        });
        let nested_releases: Vec<String> = nested_releases
            .filter_map(|(release, _)| Some((release, self.partner(release)?)))
            .map(|(release, acquire)| {
                format!("its {} belongs to {}", case.quoted(release), case.quoted(acquire))
            })
            .collect();
        let why = match (self.lock.has_owner, one.ended_before(other)) {
            (false, _) => "nothing can have released the lock between them".to_owned(),
            (_, false) => {
                "neither client had released the lock before the other acquired it".to_owned()
            }
            _ if nested_releases.is_empty() => {
                format!("client {process} had not released the lock between them")
            }
            _ => format!(
                "client {process} still held the lock from {}: {}",
                case.label(first),
                words::listed(&nested_releases)
            ),
        };
        let explanation = format!(
            "{} was granted, and so was {}, but {why}.",
            case.describe_capitalized(first),
            case.describe(second)
        );
        let headline = match process == other.process {
            true => "A client was granted a lock that it already held.",
            false => "Two clients held a lock at the same time.",
        };
        Explanation::new("double-acquire", headline, explanation)
    }

    fn unheld_release(&self, case: &Case<'_>, release: u32) -> Explanation {
        let operation = case.operation(release);
        let process = operation.process;
        let earlier_acquires = case.whole().filter(|(_, other)| {
            other.function == Function::Acquire && other.ended_before(operation)
        });
        let own = earlier_acquires
            .clone()
            .filter(|(_, other)| other.process == process && other.outcome == Outcome::Ok);
        let why = match own.last().map(|(acquire, _)| (acquire, self.partner(acquire))) {
            None => format!("client {process} had never acquired it"),
            Some((acquire, Some(earlier))) => format!(
                "client {process} had already ended its hold from {} with {}",
                case.quoted(acquire),
                case.quoted(earlier)
            ),
            Some((_, None)) => format!("client {process} did not hold it"),
        };
        let mut explanation =
            format!("{} was granted, but {why}.", case.describe_capitalized(release));
        let holds = |&(index, other): &Indexed<'_>| {
            let release = self.partner(index).map(|release| case.operation(release));
            let is_held = release.is_none_or(|release| release.invoked > operation.completed);
            other.process != process && is_held
        };
        if let Some((acquire, other)) = earlier_acquires.into_iter().find(holds) {
            let holder = words::capital(&words::client(other));
            explanation
                .push_str(&format!(" {holder} held the lock, from {}.", case.quoted(acquire)));
        }
        Explanation::new(
            "unheld-release",
            "A client released a lock that it did not hold.",
            explanation,
        )
    }
}

/// Explains a semaphore violation by counting acquires and releases.
fn explain_semaphore(case: &Case<'_>, permits: usize) -> Explanation {
    let names = |operations: &[Indexed<'_>]| {
        case.several(&operations.iter().map(|(index, _)| *index).collect::<Vec<_>>())
    };
    let only = |operations: &[Indexed<'_>]| match operations {
        [] => "nothing".to_owned(),
        some => format!("only {}", names(some)),
    };
    let (acquired, released) = (granted(case), with_function(case, Function::Release));
    if acquired.len() > permits + released.len() {
        let explanation = format!(
            "{} were granted, but the limit is {permits}, and {} can have released a permit \
             between them.",
            words::capital(&names(&acquired)),
            only(&released),
        );
        let headline = "More permits of a semaphore were in use than it has.";
        return Explanation::new("too-many-permits", headline, explanation);
    }
    let taken = with_function(case, Function::Acquire);
    let mut given = released;
    given.retain(|(_, operation)| operation.outcome == Outcome::Ok);
    if given.len() > taken.len() {
        let explanation = format!(
            "{} {} granted. Each release needs a permit, but {} can have taken one before.",
            words::capital(&names(&given)),
            if given.len() == 1 { "was" } else { "were" },
            only(&taken),
        );
        let headline = "A client released a semaphore permit that was not in use.";
        return Explanation::new("unheld-release", headline, explanation);
    }
    case.fallback(&format!(
        "The number of permits in use must not exceed {permits}, and only a permit in use can be \
         released."
    ))
}
