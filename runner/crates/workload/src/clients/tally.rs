//! Counts the outcomes of each kind of operation.

use std::collections::BTreeMap;

use super::Outcome;

#[derive(Clone, Debug, Default)]
pub struct Tally {
    pub counts: BTreeMap<&'static str, Counts>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Counts {
    /// Successful operations.
    pub ok: u64,
    /// Operations that had no effect, including rejected CAS operations.
    pub fail: u64,
    pub info: u64,
}

impl Tally {
    pub fn count(&mut self, f: &'static str, outcome: &Outcome) {
        let counts = self.counts.entry(f).or_default();
        match outcome {
            Outcome::Ok(_) => counts.ok += 1,
            Outcome::Mismatch(_) | Outcome::Fail => counts.fail += 1,
            Outcome::Info => counts.info += 1,
        }
    }

    pub fn total(&self) -> Counts {
        self.counts.values().fold(Counts::default(), |sum, counts| Counts {
            ok: sum.ok + counts.ok,
            fail: sum.fail + counts.fail,
            info: sum.info + counts.info,
        })
    }

    /// Whether each of `kinds` has succeeded at least `minimum` times since `since`.
    pub fn has_served(&self, kinds: &[(&'static str, u32)], since: &Tally, minimum: u64) -> bool {
        kinds.iter().all(|(kind, _)| self.ok(kind) >= since.ok(kind) + minimum)
    }

    pub fn ok(&self, kind: &str) -> u64 {
        self.counts.get(kind).map_or(0, |counts| counts.ok)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn enough_is_served_when_every_kind_was_ok_often_enough() {
        let mut tally = Tally::default();
        tally.count("read", &Outcome::Ok(None));
        let since = tally.clone();
        let kinds = [("read", 50), ("write", 50)];
        tally.count("read", &Outcome::Ok(None));
        tally.count("write", &Outcome::Fail);
        assert!(!tally.has_served(&kinds, &since, 1), "no write succeeded");
        tally.count("write", &Outcome::Ok(None));
        assert!(tally.has_served(&kinds, &since, 1));
        assert_eq!(tally.total(), Counts { ok: 3, fail: 1, info: 0 });
    }
}
