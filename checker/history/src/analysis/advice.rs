//! Advice as data. A run's settings are flags, fields of a plan or methods of a Rust test, so advice
//! names a setting and a change, and becomes text only once it is known how the run was started.

use std::fmt::Display;

use serde::{Deserialize, Serialize};

/// How a run was started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum StartedBy {
    /// The flags of `run` or of a campaign.
    #[default]
    Flags,
    /// `run --plan`.
    Plan,
    /// A Rust test.
    Test,
}

/// Something that a user can set for a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "each is named after its flag or its key in a target file")]
pub enum Setting {
    Budget,
    Clients,
    Election,
    FailFast,
    Faults,
    Keys,
    Nodes,
    Rate,
    SnapshotEntries,
    Status,
    Time,
}

/// What to do with a setting.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Change {
    Raise,
    Lower,
    Add,
    Omit,
    Use(String),
    Remove(String),
}

/// One change that may help.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Advice {
    setting: Setting,
    change: Change,
}

/// The kind of change that would exercise a check.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Remedy {
    /// A client for a target that has none.
    Client,
    /// More fields in the nodes' status.
    Status,
    /// More Raft events.
    Trace,
    /// A state hash or local reads.
    State,
    /// Assertions in the server.
    Assertions,
    /// Other faults, another workload or more time.
    #[default]
    OtherRun,
    /// Nothing that a third-party server can do.
    BundledServer,
}

impl Setting {
    /// Advises a higher value.
    pub fn raise(self) -> Advice {
        Advice { setting: self, change: Change::Raise }
    }

    /// Advises a lower value.
    pub fn lower(self) -> Advice {
        Advice { setting: self, change: Change::Lower }
    }

    /// Advises to give this setting at all.
    pub fn give(self) -> Advice {
        Advice { setting: self, change: Change::Add }
    }

    /// Advises to leave this setting out.
    pub fn omit(self) -> Advice {
        Advice { setting: self, change: Change::Omit }
    }

    /// Advises this value.
    pub fn set_to(self, value: impl Display) -> Advice {
        Advice { setting: self, change: Change::Use(value.to_string()) }
    }

    /// Advises to remove an item from this list.
    pub fn remove(self, item: impl Display) -> Advice {
        Advice { setting: self, change: Change::Remove(item.to_string()) }
    }

    /// The name on the command line, the method in Rust, and the field of a plan if there is one.
    fn names(self) -> (&'static str, &'static str, Option<&'static str>) {
        match self {
            Self::Budget => ("--budget", "`ChaosTest::check_budget`", None),
            Self::Clients => ("--clients", "`ChaosTest::clients`", Some("workload.clients")),
            Self::Election => (
                "`[times] election` in the target file",
                "`[times] election` in `Server::settings`",
                None,
            ),
            Self::FailFast => ("--fail-fast", "`ChaosTest::fail_fast`", None),
            Self::Faults => ("--faults", "`ChaosTest::faults`", Some("faults")),
            Self::Keys => ("--keys", "`ChaosTest::keys`", Some("workload.keys")),
            Self::Nodes => ("--nodes", "`ChaosTest::nodes`", Some("nodes")),
            Self::Rate => ("--rate", "`ChaosTest::rate`", Some("workload.rate")),
            Self::SnapshotEntries => {
                ("--snapshot-entries", "`ChaosTest::snapshot_entries`", Some("snapshot_entries"))
            }
            Self::Status => ("`[status.*]` in the target file", "`ChaosTest::status`", None),
            Self::Time => ("--time", "`ChaosTest::time`", Some("time_ms")),
        }
    }
}

impl StartedBy {
    /// The name under which this user knows a setting.
    pub fn name(self, setting: Setting) -> String {
        match (self, setting.names()) {
            (Self::Test, (_, method, _)) => method.to_owned(),
            (Self::Plan, (.., Some(field))) => format!("the plan's `{field}`"),
            (_, (flag, ..)) => flag.to_owned(),
        }
    }

    /// A setting with its value, such as `--rate 5`.
    pub fn assignment(self, setting: Setting, value: impl Display) -> String {
        let sign = if self == Self::Flags { "" } else { "= " };
        format!("{} {sign}{value}", self.name(setting))
    }

    /// Words alternatives as an instruction in lower case. It is empty if there are none.
    pub fn advise(self, alternatives: &[Advice]) -> String {
        let word = |Advice { setting, change }: &Advice| {
            let name = self.name(*setting);
            match change {
                Change::Raise => format!("raise {name}"),
                Change::Lower => format!("lower {name}"),
                Change::Add => format!("use {name}"),
                Change::Omit => format!("run without {name}"),
                Change::Use(value) => format!("use {}", self.assignment(*setting, value)),
                Change::Remove(item) => format!("remove {item} from {name}"),
            }
        };
        alternatives.iter().map(word).collect::<Vec<_>>().join(", or ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::analysis::{CheckState, Finding, Heading, Problem};

    #[test]
    fn advice_is_worded_for_its_reader_and_other_text_is_left_alone() {
        let worded = |started_by| {
            let finding = Finding::new("x", "", "It logged --rate is wrong.".into());
            let advice = [Setting::Budget.raise(), Setting::Rate.set_to(5)];
            let problem = Problem::new(CheckState::Undecided, finding).advising(advice);
            let check = Heading::new("a", "").holds(String::new()).with([problem]);
            let text = check.worded_for(started_by).into_result().findings.remove(0).explanation;
            text.strip_prefix("It logged --rate is wrong. ").unwrap().to_owned()
        };
        assert_eq!(worded(StartedBy::Flags), "Raise --budget, or use --rate 5.");
        assert_eq!(
            worded(StartedBy::Plan),
            "Raise --budget, or use the plan's `workload.rate` = 5."
        );
        assert_eq!(
            worded(StartedBy::Test),
            "Raise `ChaosTest::check_budget`, or use `ChaosTest::rate` = 5."
        );
    }
}
