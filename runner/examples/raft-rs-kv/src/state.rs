//! The state machine: a table in memory.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
pub enum Command {
    Put { key: String, value: String },
    Append { key: String, value: String },
    Cas { key: String, old: String, new: String },
    Delete { key: String },
}

#[derive(Default, Serialize, Deserialize)]
pub struct State {
    pub applied: u64,
    pub table: BTreeMap<String, String>,
    /// Testing: the XOR of a checksum of each pair, with which replicas are compared.
    #[serde(skip)]
    pub hash: u32,
}

fn checksum(key: &str, value: &str) -> u32 {
    crc32fast::hash(format!("{key}={value}").as_bytes())
}

impl State {
    /// The data of the snapshot is empty if there is none.
    pub fn restore(data: &[u8]) -> serde_json::Result<State> {
        let state: State =
            if data.is_empty() { State::default() } else { serde_json::from_slice(data)? };
        let hash = state.table.iter().fold(0, |all, (key, value)| all ^ checksum(key, value));
        Ok(State { hash, ..state })
    }

    fn set(&mut self, key: String, value: Option<String>) {
        let of = |value: Option<&String>| value.map_or(0, |value| checksum(&key, value));
        self.hash ^= of(self.table.get(&key)) ^ of(value.as_ref());
        match value {
            Some(value) => self.table.insert(key, value),
            None => self.table.remove(&key),
        };
    }

    /// Returns false for a compare-and-set that finds another value.
    pub fn execute(&mut self, command: Command) -> bool {
        match command {
            Command::Put { key, value } => self.set(key, Some(value)),
            Command::Append { key, value } => {
                let longer = self.table.get(&key).cloned().unwrap_or_default() + &value;
                self.set(key, Some(longer));
            }
            Command::Cas { key, old, .. } if self.table.get(&key) != Some(&old) => return false,
            Command::Cas { key, new, .. } => self.set(key, Some(new)),
            Command::Delete { key } => self.set(key, None),
        }
        true
    }
}
