//! Tests the target file's claims about responses, where a wrong one would make a run blame the server.

use whitewater_target::internal::Previous;
use whitewater_target::{Answer, Answered, Change, Request};

use super::SmokeTest;
use super::requests::{get, put};
use super::responses::{RequestResult, describe};
use super::results::Suspect;

/// A write of a new key that is said to have had no effect.
pub(super) struct Refusal {
    key: String,
    quote: String,
}

impl SmokeTest<'_> {
    /// The last response and the rule that classified it, as the end of a message.
    pub(super) fn quote(&mut self) -> String {
        let note = self.client.take_response();
        note.map(|it| format!("; {} (read as {})", it.response, it.reading)).unwrap_or_default()
    }

    /// A run doubts an assumed redirect by itself, so only other refusals need a test.
    pub(super) fn certain_refusal(
        &mut self,
        request: &Request,
        result: &RequestResult,
    ) -> Option<Refusal> {
        let (Request::Write { key, change: Change::Put(_), .. }, Err(error)) = (request, result)
        else {
            return None;
        };
        let is_certain = !error.is_indefinite
            && self.client.assumed_redirect().is_none()
            && !self.unknown_writes.contains(key);
        (is_certain && self.has_registers())
            .then(|| Refusal { key: key.clone(), quote: self.quote() })
    }

    pub(super) async fn confirm_refusal(&mut self, refusal: Option<Refusal>) {
        let Some(Refusal { key, quote }) = refusal else { return };
        for node in self.in_turn() {
            let result = self.send_once(node, get(&key)).await;
            // Any other text is for the test of absent keys to explain.
            if matches!(&result, Ok(Answer { result: Answered::Value(Some(it)), .. }) if !it.is_empty() && it.iter().all(u8::is_ascii_digit))
            {
                let advice = "[[errors]]: give this response means = \"unknown\", unless the server promises that such a write has no effect";
                return self.facts.wrong_in(
                    Suspect::Either,
                    "a refused write",
                    format!("it took effect{quote}"),
                    advice,
                );
            }
        }
    }

    /// A node without a majority may return the value of `key` or fail, but its failure must not look like a result.
    pub(super) async fn read_without_majority(&mut self, node: u32, key: &str, value: &str) {
        let (what, result) = ("a read without a majority", self.send_once(node, get(key)).await);
        match &result {
            Ok(answer)
                if answer.result != Answered::Value(Some(value.to_owned().into()))
                    && !self.is_stale() =>
            {
                let seen = format!(
                    "{}, although a write of `{value}` was acknowledged{}",
                    describe(&result),
                    self.quote()
                );
                let advice = "read: if this response is an error, add `ok` or an [[errors]] rule; otherwise the read was stale";
                self.facts.wrong_in(Suspect::Either, what, seen, advice);
            }
            _ => self.facts.good(what, describe(&result)),
        }
    }

    /// A request that only inserts would look like lost writes in a run.
    pub(super) async fn second_write(&mut self) {
        let key = self.fresh_key();
        if !self.write_anywhere(&key, "3").await {
            return;
        }
        let within = self.settling();
        let result = self.send_until(None, put(&key, "4"), within, |_, it| it.is_ok()).await;
        let (what, quote) = ("a second write of a key", self.quote());
        if result.is_ok() && self.is_readable(&key, "4").await {
            return self.facts.good(what, "replaces the value");
        }
        let seen = format!("{}, and no read returns its value{quote}", describe(&result));
        let advice = "write: use a request that both creates and replaces a key, or a shim that chooses between two";
        self.facts.wrong_in(Suspect::Either, what, seen, advice);
    }

    pub(super) async fn previous_values(&mut self) {
        let (what, key) = ("the previous value that a write returns", self.fresh_key());
        for (value, right) in [
            ("5", vec![Previous::Absent]),
            ("6", vec![Previous::Present, Previous::Value("5".into())]),
        ] {
            // An attempt with an unknown outcome may have written the value already.
            let is_done =
                self.write_anywhere(&key, value).await && !self.unknown_writes.contains(&key);
            let Some(note) = self.client.take_response().filter(|_| is_done) else { return };
            let Some(previous) = &note.previous else { return };
            if !right.contains(previous) {
                let seen = format!(
                    "wrong for the write of {value}, when 5 and then 6 are written to a new key: {}",
                    note.response
                );
                let advice = "write: check `previous` and `existed`, or remove them if the server does not report that";
                return self.facts.wrong_in(Suspect::Either, what, seen, advice);
            }
        }
        self.facts.good(what, "right");
    }
}
