//! Carries a [`Cycle`] in a finding, and [`Levels`] in a check result.
//!
//! Those two structs are exhaustive, so a new field would break programs that construct them. In
//! memory, the cycle is therefore a line of the finding's `evidence`, and the levels are the end of
//! the check's `summary`. In JSON they are fields of their own, `cycle` and `levels`.

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::cycle::Cycle;
use super::level::Levels;

const CYCLE_PREFIX: &str = "cycle: ";

pub(crate) fn cycle_line(cycle: &Cycle) -> String {
    let json = serde_json::to_string(cycle).expect("a cycle has only string map keys");
    format!("{CYCLE_PREFIX}{json}")
}

pub(crate) fn cycle_in(line: &str) -> Option<Cycle> {
    serde_json::from_str(line.strip_prefix(CYCLE_PREFIX)?).ok()
}

/// The JSON form of a finding's `evidence`.
pub(crate) mod evidence {
    use super::*;

    #[derive(Serialize, Deserialize)]
    struct Fields {
        evidence: Vec<String>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        cycle: Option<Cycle>,
    }

    pub(crate) fn serialize<S: Serializer>(lines: &[String], to: S) -> Result<S::Ok, S::Error> {
        let evidence = lines.iter().filter(|line| cycle_in(line).is_none()).cloned().collect();
        Fields { evidence, cycle: lines.iter().find_map(|line| cycle_in(line)) }.serialize(to)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<String>, D::Error> {
        let Fields { evidence, cycle } = Fields::deserialize(from)?;
        Ok(cycle.iter().map(cycle_line).chain(evidence).collect())
    }
}

/// The JSON form of a check's `summary`.
pub(crate) mod summary {
    use super::*;

    #[derive(Serialize, Deserialize)]
    struct Fields {
        summary: String,
        #[serde(skip_deserializing, skip_serializing_if = "Option::is_none")]
        levels: Option<Levels>,
    }

    pub(crate) fn serialize<S: Serializer>(summary: &str, to: S) -> Result<S::Ok, S::Error> {
        Fields { summary: summary.to_owned(), levels: Levels::from_summary(summary) }.serialize(to)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<String, D::Error> {
        Fields::deserialize(from).map(|fields| fields.summary)
    }
}
