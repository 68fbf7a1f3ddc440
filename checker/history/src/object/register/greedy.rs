//! A greedy attempt to linearize a register's calls in one pass, without backtracking.
//!
//! Most keys with repeated values are easy: their calls barely overlap, and setting up a search
//! would cost more than running it. This pass visits the calls in invocation order. It linearizes a
//! read as soon as it matches and a write when it returns. If a returning call needs another value,
//! it uses an open call or one with an unknown outcome that writes that value. Reaching the end
//! proves that a valid order exists. Failing proves nothing, and the search takes over.

use super::calls::{Call, Effect, NIL};

/// The work limit per call of the key. The attempt must stay cheap on histories where it fails.
const LOOKS_PER_CALL: usize = 16;

/// How far to look ahead for a reader of a covered write.
const AHEAD: usize = 8;

/// The state of the greedy pass.
#[derive(Debug, Default)]
pub(crate) struct Greedy {
    state: u32,
    /// Open calls that will complete and have not been linearized visibly.
    open: Vec<Open>,
    /// Calls with an unknown outcome that have not been used.
    offers: Vec<Call>,
    looks_left: usize,
}

/// A call that has not returned.
#[derive(Clone, Copy, Debug)]
struct Open {
    call: Call,
    /// Another blind write can hide this one, so it no longer has to be linearized visibly,
    /// although it still may be.
    is_covered: bool,
}

impl Greedy {
    /// Returns whether the pass found a valid order. `calls` must be in invocation order.
    pub(crate) fn finds_order(&mut self, calls: &[Call]) -> bool {
        self.state = NIL;
        self.open.clear();
        self.offers.clear();
        self.looks_left = LOOKS_PER_CALL * calls.len();
        for (number, call) in calls.iter().enumerate() {
            if !self.close_until(call.invoked, &calls[number..]) {
                return false;
            }
            if call.is_optional() {
                self.offers.push(*call);
            } else if !self.holds(call) {
                self.open.push(Open { call: *call, is_covered: false });
            }
        }
        self.close_until(u32::MAX, &[])
    }

    /// Linearizes every call that returned before `position`. Like the methods below, it returns
    /// false if it cannot.
    fn close_until(&mut self, position: u32, ahead: &[Call]) -> bool {
        while let Some(index) = self.earliest() {
            let returning = self.open[index];
            if returning.call.returned >= position {
                break;
            }
            if !self.look(self.open.len()) || !self.close(index, returning, ahead) {
                return false;
            }
        }
        true
    }

    /// Accounts for some work. Returns false if the limit is exceeded.
    fn look(&mut self, looks: usize) -> bool {
        let is_enough = self.looks_left >= looks;
        self.looks_left = self.looks_left.saturating_sub(looks);
        is_enough
    }

    /// The open call that returns first.
    fn earliest(&self) -> Option<usize> {
        let returned = |&index: &usize| self.open[index].call.returned;
        (0..self.open.len()).min_by_key(returned)
    }

    fn holds(&self, call: &Call) -> bool {
        match call.effect {
            Effect::Read => call.a == self.state,
            Effect::NotEqual => call.a != self.state,
            _ => false,
        }
    }

    /// Linearizes a returning call.
    fn close(&mut self, index: usize, returning: Open, ahead: &[Call]) -> bool {
        let call = returning.call;
        match call.effect {
            Effect::Write if returning.is_covered && !self.is_wanted(call.a, ahead) => {
                self.open.swap_remove(index);
                true
            }
            Effect::Write => {
                self.open.swap_remove(index);
                self.write(call.a)
            }
            Effect::Cas => {
                self.open.swap_remove(index);
                if call.a != self.state && !self.bring(call.a) {
                    return false;
                }
                self.change(call.b)
            }
            // Writing the value also linearizes every matching read, including this one.
            Effect::Read => self.bring(call.a),
            Effect::NotEqual | Effect::Impossible => false,
        }
    }

    /// Whether a covered write should become visible because a call needs its value.
    fn is_wanted(&self, value: u32, ahead: &[Call]) -> bool {
        let waits = self.open.iter().any(|open| open.call.needs() == Some(value));
        let next = || ahead.iter().take(AHEAD).find_map(Call::needs);
        value != self.state && (waits || next() == Some(value))
    }

    /// Sets the state to `value` using an open call or one with an unknown outcome.
    fn bring(&mut self, value: u32) -> bool {
        if !self.look(self.open.len() + self.offers.len()) {
            return false;
        }
        let state = self.state;
        let leads = |call: &Call| match call.effect {
            Effect::Write => call.a == value,
            Effect::Cas => call.a == state && call.b == value,
            _ => false,
        };
        let found = (0..self.open.len()).filter(|&index| leads(&self.open[index].call));
        let call = match found.min_by_key(|&index| self.open[index].call.returned) {
            Some(index) => self.open.swap_remove(index).call,
            None => {
                let Some(index) = self.offers.iter().position(leads) else { return false };
                self.offers.remove(index)
            }
        };
        match call.effect {
            Effect::Write => self.write(value),
            _ => self.change(value),
        }
    }

    /// Linearizes a blind write.
    fn write(&mut self, value: u32) -> bool {
        // This is the last chance for any cas that expects the current state.
        while let Some(index) = self.open.iter().position(|open| {
            open.call.effect == Effect::Cas
                && open.call.a == self.state
                && open.call.b != open.call.a
        }) {
            let cas = self.open.swap_remove(index).call;
            if !self.look(self.open.len()) || !self.change(cas.b) {
                return false;
            }
        }
        for open in &mut self.open {
            open.is_covered |= open.call.effect == Effect::Write;
        }
        self.change(value)
    }

    /// Changes the state and linearizes the reads that now match.
    fn change(&mut self, value: u32) -> bool {
        self.state = value;
        let is_enough = self.look(self.open.len());
        let mut index = 0;
        while let Some(open) = self.open.get(index) {
            if self.holds(&open.call) {
                self.open.swap_remove(index);
            } else {
                index += 1;
            }
        }
        is_enough
    }
}

/// These tests cover each kind of return and the success rate. The exhaustive tests of small
/// histories verify that the pass never accepts an invalid history.
#[cfg(test)]
mod tests {
    use super::*;
    use crate::generate::{Generate, Plant};
    use crate::history::NEVER;
    use crate::internal::written::generated;
    use crate::object::register::calls::made::{calls, read, write};
    use crate::object::register::calls::register_calls;

    #[test]
    fn each_kind_of_return_takes_what_is_at_hand() {
        for (text, is_found) in [
            ("", true),
            ("r0@1-2 w5@3-4 r5@5-6 c5>6@7-8 r6@9-10", true),
            ("w5@1-2 w6@3-4 r5@5-6", false),
            ("w5@1-2 c6>7@3-4", false),
            // A returning read linearizes the write that it saw. Of two such writes, it takes the
            // one that returns first.
            ("w5@1-6 w6@2-7 r6@3-4", true),
            ("w5@1-20 w5@2-6 r5@3-4 w7@8-9 r5@10-11", true),
            // A returning cas linearizes the write of its expected value.
            ("w5@1-6 c5>6@2-3 r6@4-5", true),
            ("c0>5@1-8 c5>6@2-3 r6@4-5", true),
            // A covered write becomes visible only if the next reader needs it.
            ("w5@1-4 w6@2-3 r5@5-6", true),
            ("w5@1-4 w6@2-3 r6@5-6", true),
            // An open cas is linearized before a write overwrites its expected value.
            ("c0>5@1-6 w7@2-3 r7@4-5", true),
            // Calls with an unknown outcome are used on demand, and only once.
            ("w5@1- r0@2-3", true),
            ("w5@1- r0@2-3 r5@4-5", true),
            ("w5@1- r5@2-3 w6@4-5 r6@6-7 r5@8-9", false),
            ("c0>5@1- r5@2-3", true),
            ("c6>5@1- r5@2-3", false),
            // A cas rejected without the current value must match when it is reached, or the pass
            // fails.
            ("n5@1-2 w5@3-4", true),
            ("w5@1-2 n5@3-4", false),
            ("x5@1-2", false),
        ] {
            assert_eq!(Greedy::default().finds_order(&calls(text)), is_found, "{text}");
        }
    }

    #[test]
    fn it_gives_up_before_it_is_expensive() {
        // Each read needs a different write with an unknown outcome, from the far end of the list.
        let count = 2_000;
        let offers = (0..count).map(|value| write(value + 1, value + 1, NEVER));
        let reads = (0..count).map(|n| read(count - n, 2 * count + 2 * n, 2 * count + 2 * n + 1));
        let calls: Vec<Call> = offers.chain(reads).collect();
        let mut greedy = Greedy::default();
        assert!(!greedy.finds_order(&calls));
        assert_eq!(greedy.looks_left, 0);
    }

    /// Generates a history. Returns how many keys the pass decided, and the number of keys.
    fn found(settings: Generate) -> (usize, usize) {
        let history = generated(settings);
        let keys = history.keys();
        let found = (0..keys as u32).filter(|&key| {
            let own = history.by_key().operations(key);
            Greedy::default().finds_order(&register_calls(&history, own))
        });
        (found.count(), keys)
    }

    #[test]
    fn it_decides_nearly_all_keys_of_few_values() {
        let settings = Generate { operations: 20_000, keys: 200, values: 5, ..Generate::default() };
        let (all_found, keys) = found(settings);
        assert_eq!(keys, 200);
        assert!(all_found >= 190, "{all_found} of {keys}");
        // The key with the planted violation must not be accepted.
        let (rest, _) = found(Generate { plant: Plant::StaleRead, ..settings });
        assert!(rest < keys, "{rest} of {keys}");
    }
}
