//! Facts that the runner records about its own run, as nemesis events in the history. The checker
//! uses them in the verdict.
//!
//! The last fact is [`Fact::End`]. A runner that is killed does not write it, so a history without
//! it belongs to an unfinished run.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use whitewater_history::event::{Event, EventType, Process};

/// One fact. The variant is the event's `f`, its fields are the event's `value`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "f", content = "value", rename_all = "snake_case")]
pub enum Fact {
    /// The first line. It gives the format version of all files in the run folder. Version 1
    /// histories do not have it.
    Recording {
        /// [`crate::store::run_folder::SCHEMA_VERSION`].
        schema_version: u32,
        /// Whether the checker should report a fake violation, as a positive control.
        #[serde(default)]
        canary: bool,
    },
    /// A fault could not be undone.
    Unhealed {
        /// A description of the problem.
        trouble: String,
    },
    /// A node was permanently removed from the cluster and stopped. Its final state is not
    /// compared.
    Left {
        /// The node, such as `n3`.
        node: String,
    },
    /// Part of the plan was not executed.
    Incomplete {
        /// A description of that part.
        reason: String,
    },
    /// The connections between nodes, in a run where nodes use each other's real addresses and
    /// their connections are redirected to the proxies.
    Dials {
        /// The number of connections through the proxies, per pair such as `n1>n2`. Partitions
        /// cannot affect a pair that is missing here.
        redirected: BTreeMap<String, u64>,
        /// Connections to addresses where no node listens, such as `n1>10.0.0.1:53`. At most 64 are
        /// listed.
        elsewhere: BTreeMap<String, u64>,
        /// The number of further such connections that are not listed.
        elsewhere_more: u64,
        /// Connections that were refused or whose destination could not be read, counted by cause.
        trouble: BTreeMap<String, u64>,
    },
    /// The host machine stalled the run until the time of this event. Time bounds are not checked
    /// during a stall ([`crate::recording::starvation`]).
    Starved {
        /// The duration of the stall.
        for_ms: u64,
        /// How the stall was detected.
        sign: StallSymptom,
    },
    /// A warning that does not affect the verdict.
    Note {
        /// The message.
        text: String,
    },
    /// A signal interrupted the run.
    Interrupted {
        /// `SIGTERM`, `SIGINT`.
        signal: String,
    },
    /// The run stopped early because a violation was certain (`--fail-fast`).
    Certain {
        /// The violation's [`crate::run::ranking::signature`].
        signature: String,
    },
    /// The machine failed, or the cluster never worked. The run says nothing about the target.
    Environment {
        /// A description of the failure.
        reason: String,
    },
    /// The last line of a complete recording.
    End {},
}

/// A symptom of an overloaded host machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StallSymptom {
    /// An otherwise idle thread of the runner woke up late, by the duration of the stall.
    LateWake,
    /// The kernel reported that some process was waiting for a CPU nearly all the time.
    CpuPressure,
}

impl Fact {
    /// Converts the fact to a history event. The caller sets the time.
    pub fn event(&self) -> Event {
        let fact = serde_json::to_value(self).unwrap_or_default();
        let f = fact["f"].as_str().unwrap_or_default();
        Event::new(Process::Nemesis, EventType::Info, f, fact["value"].clone())
    }

    /// Parses a nemesis event. `None` if the event is not a fact.
    pub fn from_event(event: &Event) -> Option<Fact> {
        let fact: Value = json!({ "f": event.f, "value": event.value });
        serde_json::from_value(fact).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn facts_have_one_form_in_the_history() {
        let reason = || "no port is free".to_owned();
        let forms = [
            (
                Fact::Recording { schema_version: 2, canary: false },
                r#""f":"recording","value":{"canary":false,"schema_version":2}"#,
            ),
            (
                Fact::Unhealed { trouble: reason() },
                r#""f":"unhealed","value":{"trouble":"no port is free"}"#,
            ),
            (
                Fact::Incomplete { reason: reason() },
                r#""f":"incomplete","value":{"reason":"no port is free"}"#,
            ),
            (Fact::Left { node: "n3".into() }, r#""f":"left","value":{"node":"n3"}"#),
            (Fact::Note { text: reason() }, r#""f":"note","value":{"text":"no port is free"}"#),
            (
                Fact::Interrupted { signal: "SIGTERM".into() },
                r#""f":"interrupted","value":{"signal":"SIGTERM"}"#,
            ),
            (
                Fact::Certain { signature: "vote-once/two-votes".into() },
                r#""f":"certain","value":{"signature":"vote-once/two-votes"}"#,
            ),
            (
                Fact::Environment { reason: reason() },
                r#""f":"environment","value":{"reason":"no port is free"}"#,
            ),
            (
                Fact::Dials {
                    redirected: BTreeMap::from([("n1>n2".to_owned(), 3)]),
                    elsewhere: BTreeMap::new(),
                    elsewhere_more: 0,
                    trouble: BTreeMap::new(),
                },
                r#""f":"dials","value":{"elsewhere":{},"elsewhere_more":0,"redirected":{"n1>n2":3},"trouble":{}}"#,
            ),
            (
                Fact::Starved { for_ms: 1_800, sign: StallSymptom::LateWake },
                r#""f":"starved","value":{"for_ms":1800,"sign":"late_wake"}"#,
            ),
            (
                Fact::Starved { for_ms: 1_003, sign: StallSymptom::CpuPressure },
                r#""f":"starved","value":{"for_ms":1003,"sign":"cpu_pressure"}"#,
            ),
            (Fact::End {}, r#""f":"end","value":{}"#),
        ];
        for (fact, form) in forms {
            let line = serde_json::to_string(&fact.event()).unwrap();
            let whole = format!(r#"{{"process":"nemesis","type":"info",{form},"time_ns":0}}"#);
            assert_eq!(line, whole);
            assert_eq!(Fact::from_event(&serde_json::from_str(&line).unwrap()), Some(fact));
        }
        let phase = Event { f: "phase".into(), ..Fact::End {}.event() };
        assert_eq!(Fact::from_event(&phase), None);
    }
}
