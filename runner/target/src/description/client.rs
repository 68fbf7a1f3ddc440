//! Parses `[client.*]`, which says how to read and write keys.

use std::collections::BTreeMap;

use toml::de::DeValue;

use super::exchange::{Ask, Exchange};
use super::flaw::Flaw;
use super::notation::Arguments;
use super::reader::{Reader, Value, at};
use crate::profile::Offer;

#[derive(Clone, Debug)]
pub(crate) enum Client {
    /// Requests defined in the target file.
    Asks(BTreeMap<Offer, Exchange>),
    /// The command of a shim, and the operations that it supports.
    Shim(Arguments, Vec<Offer>),
    /// The etcd v3 gRPC API.
    Etcd(EtcdReads),
}

/// The consistency of etcd reads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum EtcdReads {
    /// Reads are confirmed by the leader.
    #[default]
    Linearizable,
    /// Reads come from the member's local state, which may be stale.
    Serializable,
}

impl EtcdReads {
    /// The names used in target files and on the command line.
    pub const NAMES: [&str; 2] = [Self::ALL[0].0, Self::ALL[1].0];
    const ALL: [(&str, Self); 2] =
        [("linearizable", Self::Linearizable), ("serializable", Self::Serializable)];

    /// Looks up a variant by name.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().find(|(known, _)| *known == name).map(|(_, reads)| *reads)
    }
}

const KINDS: [&str; 5] = ["http", "resp", "shim", "command", "etcd"];
const OF_HTTP: &str = "get put post delete patch body headers value absent ok swapped";
const OF_RUN: &str = "run value absent ok swapped";

/// The placeholders that are available in a request.
fn words_of(offer: Offer) -> &'static [&'static str] {
    match offer {
        Offer::Read | Offer::Dequeue => &["key", "here"],
        Offer::Cas => &["key", "old", "new", "here"],
        _ => &["key", "value", "here"],
    }
}

impl Reader<'_> {
    /// Returns the client, and whether it sends requests only to the leader. `leads` says whether
    /// the status reports the leader. `tells_misses` says whether an `[[errors]]` rule identifies a
    /// cas mismatch.
    pub(super) fn client(
        &self,
        value: &Value<'_>,
        leads: bool,
        tells_misses: bool,
    ) -> Result<(Client, bool), Flaw> {
        let (name, place, own) = match value.get_ref() {
            DeValue::Table(table) => match table.iter().collect::<Vec<_>>()[..] {
                [(name, own)] => (&**name.get_ref(), name.span(), own),
                ref several => {
                    let says = match several.is_empty() {
                        true => "`[client]` is empty",
                        false => "more than one client is defined; keep only one",
                    };
                    let help = format!("the client kinds are {}", KINDS.join(", "));
                    return Err(self.flaw(value.span(), says).helped(help));
                }
            },
            _ => (self.word(value, "a table")?, value.span(), value),
        };
        let to = [("any", false), ("leader", true)];
        let to_leader = at(own.get_ref().as_table(), "to", |whom| self.choice(whom, &to))?;
        let (client, place) = match name {
            "http" => self.requests(own, None, tells_misses)?,
            "resp" => self.requests(own, Some(Ask::Redis), tells_misses)?,
            "command" => self.requests(own, Some(Ask::Program), tells_misses)?,
            "shim" => {
                let table = self.table(own, "to command operations")?;
                let offers = |list| self.list(list, |offer| self.choice(offer, &Offer::ALL));
                // The default is read, write and cas, as in etcd and Maelstrom's lin-kv.
                let offers = at(table, "operations", offers)?.unwrap_or(vec![Offer::Cas]);
                let command = self.needed(table, "command", own.span())?;
                let words = self.arguments(command, &self.of_requests(&["here"]))?;
                (Client::Shim(words, offers), command.span())
            }
            "etcd" => {
                let reads = at(self.table(own, "reads")?, "reads", |reads| {
                    self.choice(reads, &EtcdReads::ALL)
                })?;
                (Client::Etcd(reads.unwrap_or_default()), place)
            }
            other => return Err(self.nothing_called(other, place, &KINDS)),
        };
        if to_leader == Some(true) && !leads {
            let flaw = self.flaw(place, "`to = \"leader\"` needs a status that reports the leader");
            let help = "add [status.http] or another status source, with `leads`";
            return Err(flaw.helped(help));
        }
        Ok((client, to_leader == Some(true)))
    }

    /// Parses the requests. Also returns the span of the `read` request.
    fn requests(
        &self,
        value: &Value<'_>,
        run: Option<fn(Arguments) -> Ask>,
        tells_misses: bool,
    ) -> Result<(Client, std::ops::Range<usize>), Flaw> {
        let names = Offer::ALL.map(|(name, _)| name).join(" ");
        let (others, keys) = if run.is_none() { ("to headers", OF_HTTP) } else { ("to", OF_RUN) };
        let table = self.table(value, &format!("{others} {names}"))?;
        let shared = self.headers(table, &self.of_requests(&["here"]))?;
        let mut requests = BTreeMap::new();
        for (name, offer) in Offer::ALL {
            let Some((key, request)) = table.get_key_value(name) else { continue };
            let known = self.of_requests(words_of(offer));
            let mut exchange = self.exchange((name, key.span()), request, run, keys, &known)?;
            self.is_whole(offer, &exchange, tells_misses)?;
            if let Ask::Http { headers, .. } = &mut exchange.ask {
                // A request's own header overrides a shared one.
                for (name, text) in &shared {
                    headers.entry(name.clone()).or_insert_with(|| text.clone());
                }
            }
            requests.insert(offer, exchange);
        }
        self.needed(table, "read", value.span())?;
        self.needed(table, "write", value.span())?;
        let place = requests[&Offer::Read].span.clone();
        Ok((Client::Asks(requests), place))
    }

    /// Checks that a request uses all of its arguments, and that a cas can detect a mismatch.
    fn is_whole(&self, offer: Offer, exchange: &Exchange, tells_misses: bool) -> Result<(), Flaw> {
        // Some locks do not record their holder.
        let is_free = |word: &str| {
            word == "here" || word == "value" && matches!(offer, Offer::Acquire | Offer::Release)
        };
        let mut words = words_of(offer).iter().filter(|word| !is_free(word));
        if let Some(word) = words.find(|word| !exchange.ask.names(word)) {
            let says = format!("`{}` does not use the placeholder {{{word}}}", offer.name());
            return Err(self.flaw(exchange.span.clone(), says).helped(match *word {
                "key" => "add {key} to the path, the body or the command",
                _ => "add it to the path, the body or the command",
            }));
        }
        let is_http = matches!(exchange.ask, Ask::Http { .. });
        let is_told = exchange.signs.contains_key("swapped") || tells_misses;
        if is_http && offer == Offer::Cas && !is_told {
            let says = "`cas` has no way to distinguish a successful swap from a mismatch";
            return Err(self.flaw(exchange.span.clone(), says).helped(
                "add swapped = \"/pointer/to/a/boolean\", or an [[errors]] rule with means = \
                 \"mismatch\"",
            ));
        }
        Ok(())
    }
}
