//! Finds out before the faults which data a server accepts: deletes, empty values, long ones and special characters.
//!
//! A refusal is no bug, so these requests have keys of their own and are not part of the history.

use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, sleep};
use whitewater_checker::internal::secrets::head;
use whitewater_schedule::workload::values::{NON_ASCII, QUOTES, SPECIALS, padded, special};
use whitewater_target::choices::{COLD_KEYS, VALUE_BYTES};
use whitewater_target::internal::TextValues;
use whitewater_target::{Answered, Change, Client, ClientError, Next, Request};
use whitewater_workload::clients::DataKinds;

const WITHIN: Duration = Duration::from_secs(2);
/// A value is too large if it takes this much longer than a number. It would delay heartbeats, and
/// a correct server would then be unavailable.
const SLOWDOWN_MAX: Duration = Duration::from_millis(100);
/// Sizes grow by this factor, so that the first one that is too large does little harm.
const GROWTH: usize = 4;
/// A value with special characters is never longer. A lower `value_bytes` therefore leaves them out.
const SPECIAL_BYTES: usize = 40;
/// A node may serve stale reads, or be in an election.
const TRIES: u32 = 5;
const RETRY_PAUSE: Duration = Duration::from_millis(50);

#[derive(Debug, thiserror::Error)]
enum Refusal {
    #[error("{0}")]
    Error(String),
    #[error("a read did not show it")]
    Absent,
    #[error("a read returned something else")]
    Different,
    /// The write was acknowledged, and the node responds, but not with a value.
    #[error("a read failed: {0}")]
    Unreadable(String),
    #[error("it took {} ms", .0.as_millis())]
    Slow(Duration),
}

pub(crate) struct DataProbe {
    pub connections: Box<dyn Client>,
    /// A node that has acknowledged a write.
    pub node: u32,
    pub text_values: TextValues,
    /// If so, a shim's `delete` may be meant only for the keys of watches.
    pub(crate) has_watches: bool,
    /// For each kind of data that is left out, a sentence with the reason.
    pub notes: Vec<String>,
    /// Whether the target allows a read to miss the latest write.
    pub(crate) has_stale_reads: bool,
    /// For each write that the server has acknowledged and then not shown, a sentence. That is no clean refusal, so
    /// the run cannot pass.
    pub damage: Vec<String>,
    /// The first write after which the server no longer took a number.
    pub(crate) stopped_by: Option<String>,
    /// Whether the response to the latest update said what the key had held.
    pub(crate) has_previous: bool,
}

impl DataProbe {
    /// The part of `wanted` that the server accepts.
    pub(crate) async fn accepted(&mut self, wanted: DataKinds) -> DataKinds {
        let mut accepted = DataKinds::default();
        if wanted.deletes {
            let result = async {
                self.store("delete", Some("1".into())).await?;
                self.store("delete", None).await
            }
            .await;
            accepted.deletes = match result {
                // That may only have been a stale read, which is for the checker to decide.
                Err(Refusal::Different) if !self.has_watches && self.has_stale_reads => true,
                // A short run may have no delete in its history, and must not pass either.
                Err(why @ Refusal::Different) if !self.has_watches => {
                    self.note_damage("a delete", &why, COLD_KEYS);
                    true
                }
                // A target file need not describe absent keys, but a deleted one must look like them.
                Err(why @ Refusal::Unreadable(_))
                    if !self.has_watches && self.read("absent").await.is_ok() =>
                {
                    self.note_damage("a delete", &why, COLD_KEYS);
                    true
                }
                result => self.note("deletes", "a delete", result).is_some(),
            };
        }
        accepted.second_deletes =
            accepted.deletes && self.has_previous && self.store("delete", None).await.is_ok();
        if wanted.value_bytes == 0 {
            return accepted;
        }
        // A server that parses values as numbers shows that here, and never gets one that it cannot parse.
        let result = self.store("text", Some("007".into())).await;
        let Some(usual) = self.note("values other than numbers", "the value 007", result) else {
            self.overwrite("text", "the value 007").await;
            return accepted;
        };
        let result = self.store("empty", Some(Bytes::new())).await;
        accepted.empty_values = self.note("empty values", "one", result).is_some();
        self.overwrite("empty", "an empty value").await;
        accepted.value_bytes = self.largest(wanted.value_bytes, usual).await;
        for kind in 0..SPECIALS.len() {
            accepted.specials[kind] = accepted.value_bytes >= SPECIAL_BYTES
                && self.stopped_by.is_none()
                && self.takes_special(kind).await;
        }
        accepted
    }

    async fn takes_special(&mut self, kind: usize) -> bool {
        let (characters, key) = (SPECIALS[kind].0, format!("special{kind}"));
        if self.text_values == TextValues::Alphanumeric
            || self.text_values == TextValues::WithoutQuotes && characters == QUOTES
        {
            return false;
        }
        // A request does not say that it is UTF-8, so a server may use another encoding.
        let must_be_kept = self.text_values != TextValues::MayBeChanged && characters != NON_ASCII;
        let value = special(1, kind);
        let what = format!("the value `{}`", String::from_utf8_lossy(&value));
        let result = self.store(&key, Some(value)).await;
        let is_working = self.overwrite(&key, &what).await;
        match result {
            // That may only have been a stale read, which is for the checker to decide.
            Err(Refusal::Absent) if self.has_stale_reads && must_be_kept => true,
            Err(why @ (Refusal::Different | Refusal::Absent | Refusal::Unreadable(_)))
                if is_working && must_be_kept =>
            {
                self.note_damage(&what, &why, VALUE_BYTES);
                true
            }
            result => self.note(&format!("values with {characters}"), &what, result).is_some(),
        }
    }

    async fn largest(&mut self, wanted: usize, usual: Duration) -> usize {
        let mut largest = 0;
        while largest < wanted {
            let length = (largest * GROWTH).max(16).min(wanted);
            let start = Instant::now();
            let (mut result, mut is_working) = self.try_length(length).await;
            // A quick error may have nothing to do with the size, and would leave long values out of the whole run.
            if matches!(result, Err(Refusal::Error(_)))
                && is_working
                && start.elapsed() < WITHIN / 2
            {
                (result, is_working) = self.try_length(length).await;
            }
            let result = match result {
                // That may only have been a stale read, which is for the checker to decide.
                Err(Refusal::Absent) if largest > 0 && self.has_stale_reads => return length,
                // The workload is likely to get the same damage into the history.
                Err(why @ (Refusal::Different | Refusal::Absent | Refusal::Unreadable(_)))
                    if largest > 0 && (is_working || !matches!(why, Refusal::Unreadable(_))) =>
                {
                    self.note_damage(&format!("a value of {length} bytes"), &why, VALUE_BYTES);
                    return length;
                }
                Ok(time) if time > 2 * usual + SLOWDOWN_MAX => Err(Refusal::Slow(time)),
                other => other,
            };
            match self.note(
                &format!("values of more than {largest} bytes"),
                &format!("{length} bytes"),
                result,
            ) {
                Some(_) => largest = length,
                None => break,
            }
        }
        largest
    }

    /// Also returns whether the server still works afterwards.
    async fn try_length(&mut self, length: usize) -> (Result<Duration, Refusal>, bool) {
        let result = self.store(&length.to_string(), Some(padded(1, length))).await;
        (result, self.overwrite(&length.to_string(), &format!("{length} bytes")).await)
    }

    fn note<T>(&mut self, kind: &str, tried: &str, result: Result<T, Refusal>) -> Option<T> {
        result.map_err(|why| self.notes.push(format!("{kind} are left out, because a test with {tried} failed before the faults: {why}"))).ok()
    }

    fn note_damage(&mut self, what: &str, why: &Refusal, choice: &str) {
        self.damage.push(format!(
            "before the faults, the server acknowledged {what}, but {why}; if that is a known limit, lower \
             `{choice}` under [choices] in the target file"
        ));
    }

    /// Keeps a value that the workload may not use out of all later snapshots. Returns whether that worked.
    async fn overwrite(&mut self, name: &str, what: &str) -> bool {
        let result = self.store(name, Some("0".into())).await;
        match &result {
            Ok(_) => self.stopped_by = None,
            Err(why) => {
                let text = format!(
                    "the server stopped serving after a write of {what} to `probe{name}` through n{} ({why})",
                    self.node
                );
                self.stopped_by.get_or_insert(text);
            }
        }
        result.is_ok()
    }

    async fn read(&mut self, name: &str) -> Result<Answered, Refusal> {
        let start = Instant::now();
        match self.ask(Request::Get { key: format!("probe{name}"), leader_only: false }).await {
            // A value that timed out may only be too much for the server.
            Err(Refusal::Error(reason)) if start.elapsed() < WITHIN / 2 => {
                Err(Refusal::Unreadable(reason))
            }
            result => result,
        }
    }

    /// Writes or deletes a key, and reads it back. Returns how long the write took.
    async fn store(&mut self, name: &str, value: Option<Bytes>) -> Result<Duration, Refusal> {
        let start = Instant::now();
        self.ask(Request::Write {
            key: format!("probe{name}"),
            change: value.clone().map_or(Change::Delete, Change::Put),
            command: (0, 0),
        })
        .await?;
        self.has_previous =
            self.connections.take_response().is_some_and(|it| it.previous.is_some());
        let (time, mut refusal) = (start.elapsed(), Refusal::Absent);
        for _ in 0..TRIES {
            refusal = match self.read(name).await? {
                Answered::Value(stored) if stored == value => return Ok(time),
                Answered::Value(None) => Refusal::Absent,
                Answered::Value(Some(stored)) if stored.is_empty() => Refusal::Absent,
                _ => Refusal::Different,
            };
            sleep(RETRY_PAUSE).await;
        }
        Err(refusal)
    }

    async fn ask(&mut self, request: Request) -> Result<Answered, Refusal> {
        let (mut tries, start) = (1..TRIES, Instant::now());
        loop {
            match self.connections.ask(self.node, request.clone(), WITHIN).await {
                Ok(answer) => return Ok(answer.result),
                Err(ClientError { next: Next::Leader { node, .. }, .. })
                    if tries.next().is_some() =>
                {
                    self.node = node
                }
                // Only after a quick error, because a value that timed out may be too much for the server.
                Err(ClientError { next: Next::Later, .. })
                    if start.elapsed() < WITHIN / 2 && tries.next().is_some() =>
                {
                    sleep(RETRY_PAUSE).await
                }
                // The reason may quote the value.
                Err(error) => return Err(Refusal::Error(head(&error.reason, 200))),
            }
        }
    }
}
