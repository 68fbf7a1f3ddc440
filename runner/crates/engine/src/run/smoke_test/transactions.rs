//! Smoke-tests transactions on a healthy cluster: one that appends, and one that reads its result.

use tokio::time::sleep;
use whitewater_target::{ClientError, Level, ListValue, Transaction, TransactionStep};

use super::SmokeTest;
use super::requests::{AGAIN, REQUEST};
use super::waiting::Wait;

const ADVICE: &str = "txn: execute the steps in order in one transaction, and respond with the same \
                      steps and each read's list, such as [[\"r\",\"k1\",[1,3]],[\"append\",\"k2\",5]]";

#[derive(Debug, thiserror::Error)]
enum TransactionError {
    #[error("none committed; through n{node}: {error}")]
    NotCommitted { node: u32, error: ClientError },
    #[error("{when}, it read {} instead of {}", reads.join(" and "), wanted.join(" and "))]
    WrongReads { when: &'static str, reads: Vec<String>, wanted: Vec<String> },
}

impl SmokeTest<'_> {
    pub(super) async fn transactions(&mut self) {
        let Some(level) = self.context.target.consistency() else { return };
        let what = "a transaction";
        match self.append_and_read(level).await {
            Ok(()) => self.facts.good(
                what,
                format!("it and a later one read its appends; --workload txn checks for {level}"),
            ),
            Err(seen) => self.facts.wrong(what, seen.to_string(), ADVICE),
        }
    }

    async fn append_and_read(&mut self, level: Level) -> Result<(), TransactionError> {
        let read = |key: &String| TransactionStep::Read { key: key.clone() };
        let append = |key: &String, element| TransactionStep::Append { key: key.clone(), element };
        let mut keys = [String::new(), String::new()];
        // Each attempt has new keys, because a failed one may have taken effect.
        let first = |test: &mut Self| {
            keys = [test.fresh_key(), test.fresh_key()];
            let [a, b] = &keys;
            vec![read(a), append(a, 1), append(b, 2), read(a), append(a, 3)]
        };
        let reads = self.commit_anywhere(first, |_| true).await?;
        expect(&reads, &[&[], &[1]], "before and after its own append of 1")?;
        let wanted: &[&[u64]] = &[&[1, 3], &[2]];
        // At a level without real-time order, the appends may become visible later.
        let may_be_stale = !level.implies(Level::StrongReadCommitted) || self.is_stale();
        let is_final = |reads: &[ListValue]| !may_be_stale || has_lists(reads, wanted);
        let reads = self.commit_anywhere(|_| keys.iter().map(read).collect(), is_final).await?;
        expect(&reads, wanted, "after another transaction's appends")
    }

    /// Sends transactions to each node in turn, until one commits with reads that `is_final`
    /// accepts. Returns the last result if time runs out.
    async fn commit_anywhere(
        &mut self,
        mut steps: impl FnMut(&mut Self) -> Vec<TransactionStep>,
        is_final: impl Fn(&[ListValue]) -> bool,
    ) -> Result<Vec<ListValue>, TransactionError> {
        let mut wait =
            Wait::new(self.context, "a transaction to commit".to_owned(), self.settling());
        loop {
            let mut results = Vec::new();
            for node in self.in_turn() {
                let transaction = Transaction::new(steps(self));
                results.push(match self.client.transact(node, transaction, REQUEST).await {
                    Ok(committed) if is_final(&committed.reads) => return Ok(committed.reads),
                    Ok(committed) => Ok(committed.reads),
                    Err(error) => Err(TransactionError::NotCommitted { node, error }),
                });
            }
            wait.show(String::new);
            if wait.is_over() {
                // The first node is the leader, if that is known.
                return results.into_iter().next().unwrap_or(Ok(Vec::new()));
            }
            sleep(AGAIN).await;
        }
    }
}

fn has_lists(reads: &[ListValue], wanted: &[&[u64]]) -> bool {
    let is_list = |(read, wanted): (&ListValue, &&[u64])| match read {
        ListValue::Absent => wanted.is_empty(),
        read => *read == ListValue::Elements(wanted.to_vec()),
    };
    reads.len() == wanted.len() && reads.iter().zip(wanted).all(is_list)
}

fn expect(
    reads: &[ListValue],
    wanted: &[&[u64]],
    when: &'static str,
) -> Result<(), TransactionError> {
    if has_lists(reads, wanted) {
        return Ok(());
    }
    let reads: Vec<String> = reads.iter().map(ToString::to_string).collect();
    let wanted: Vec<String> = wanted.iter().map(|list| format!("{list:?}")).collect();
    Err(TransactionError::WrongReads { when, reads, wanted })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_absent_key_is_an_empty_list_and_a_wrong_read_is_shown() {
        let wanted: &[&[u64]] = &[&[], &[1]];
        let one = ListValue::Elements(vec![1]);
        expect(&[ListValue::Absent, one.clone()], wanted, "now").unwrap();
        assert!(!has_lists(&[ListValue::Absent], wanted));
        let error = expect(&[one, ListValue::Absent], wanted, "now").unwrap_err().to_string();
        assert_eq!(error, "now, it read [1] and null instead of [] and [1]");
    }
}
