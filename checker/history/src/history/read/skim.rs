//! Reads single lines of a JSON Lines history, for statistics that must tolerate a damaged file.

use std::borrow::Cow;
use std::sync::LazyLock;

use memchr::memmem;

use super::entry::KeyLayout;
use super::line::{Chunk, CompactEvent, NONE};
use crate::event::{Event, EventType};
use crate::history::operation::NO_NODE;
use crate::history::{CustomOperation, OperationKind};

/// Finds the `f` of a transaction. No other line of a run has this string outside its values.
static TRANSACTION: LazyLock<memmem::Finder<'static>> =
    LazyLock::new(|| memmem::Finder::new(b"\"txn\""));

/// Parses each line in the same way as the strict reader, but keeps no values.
#[derive(Default)]
pub struct Skimmer {
    chunk: Chunk,
}

/// The parts of a client's event that statistics need.
pub struct ClientEvent {
    /// The client process.
    pub process: u64,
    /// Whether it is an invocation, or else how the operation ended.
    pub kind: EventType,
    /// An index into [`Skimmer::keys`].
    pub key: u32,
    /// An index into [`Skimmer::nodes`].
    pub node: Option<u16>,
    /// For an invocation, the type of its operation, such as `read` or `txn`.
    pub name: Cow<'static, str>,
}

impl Skimmer {
    /// Returns the time of a line, with its event unless that is the nemesis's. Returns `None` if
    /// the line is malformed or has no time.
    pub fn line(&mut self, line: &[u8]) -> Option<(u64, Option<ClientEvent>)> {
        let known_events = self.chunk.nemesis.len();
        // Statistics need none of these beyond one line.
        (self.chunk.values, self.chunk.commands, self.chunk.steps) = Default::default();
        let is_transaction = TRANSACTION.find(line).is_some();
        self.chunk.key_layout = if is_transaction { KeyLayout::InSteps } else { KeyLayout::Unsure };
        self.chunk.line(line).ok()?;
        let event = self.chunk.events.pop();
        let of_nemesis = self.chunk.nemesis.get(known_events).map(|(_, event)| event.time_ns);
        let time_ns = event.map(|event| event.time_ns).or(of_nemesis);
        let time_ns = time_ns.filter(|time_ns| *time_ns != NONE)?;
        let event = event.map(|event| ClientEvent {
            process: event.process,
            kind: event.kind,
            key: event.key,
            node: (event.node != NO_NODE).then_some(event.node),
            name: if event.kind == EventType::Invoke { self.name(&event) } else { "".into() },
        });
        Some((time_ns, event))
    }

    fn name(&self, event: &CompactEvent) -> Cow<'static, str> {
        match OperationKind::from_marker(event.function, event.saw) {
            OperationKind::SingleKey => event.function.word().into(),
            OperationKind::Transaction => "txn".into(),
            OperationKind::Custom => {
                let custom = CustomOperation::stored(&self.chunk.values, event.value);
                custom.map(|custom| custom.name).unwrap_or_default().into()
            }
        }
    }

    /// The names of the keys so far.
    pub fn keys(&self) -> Vec<String> {
        self.chunk.keys.texts().map(str::to_owned).collect()
    }

    /// The names of the nodes so far.
    pub fn nodes(&self) -> Vec<String> {
        self.chunk.nodes.texts().map(str::to_owned).collect()
    }

    /// The events of the nemesis so far.
    pub fn nemesis(&self) -> impl Iterator<Item = &Event> + Clone {
        self.chunk.nemesis.iter().map(|(_, event)| event)
    }
}
