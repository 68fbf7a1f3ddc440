//! A node's name, and what can be seen of its process and its files.

pub fn node_name(number: u32) -> String {
    format!("n{number}")
}

/// The observed state of a node's process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProcessState {
    /// The process has exited with this status.
    Down(String),
    /// The process is stopped (state `T`).
    Stopped,
    Runs(char),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileChange {
    Created,
    Renamed,
    Removed,
}
