//! The trait with which users specify their own objects.

use std::fmt::Debug;
use std::hash::Hash;

use serde::Serialize;
use serde::de::DeserializeOwned;

/// The sequential specification of an object: how it behaves for a single client.
///
/// The checker looks for an order of the recorded operations that respects real time and that the
/// model allows. Each key is a separate object that starts in [`Model::initial`].
///
/// # Example
///
/// A lock whose fencing tokens must increase:
///
/// ```
/// use serde::{Deserialize, Serialize};
/// # use whitewater_checker::custom::Model;
///
/// #[derive(Clone, Debug, Serialize, Deserialize)]
/// enum Request {
///     Acquire { owner: u64 },
///     Release { owner: u64 },
/// }
///
/// #[derive(Clone, Debug, Serialize, Deserialize)]
/// enum Reply {
///     Granted { token: u64 },
///     Released,
///     Refused,
/// }
///
/// #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
/// struct Lock {
///     holder: Option<u64>,
///     /// The highest token that a client has seen.
///     token: u64,
/// }
///
/// struct FencedLock;
///
/// impl Model for FencedLock {
///     type State = Lock;
///     type Operation = Request;
///     type Output = Reply;
///
///     fn initial(&self) -> Lock {
///         Lock { holder: None, token: 0 }
///     }
///
///     fn step(
///         &self,
///         lock: &Lock,
///         request: &Request,
///         reply: Option<&Reply>,
///     ) -> impl IntoIterator<Item = Lock> {
///         match (request, reply) {
///             (&Request::Acquire { owner }, reply) if lock.holder.is_none() => match reply {
///                 Some(&Reply::Granted { token }) if token > lock.token => {
///                     Some(Lock { holder: Some(owner), token })
///                 }
///                 // The reply was lost, so nobody has seen the new token.
///                 None => Some(Lock { holder: Some(owner), ..*lock }),
///                 Some(_) => None,
///             },
///             (&Request::Release { owner }, reply) if lock.holder == Some(owner) => {
///                 let is_legal = matches!(reply, Some(Reply::Released) | None);
///                 is_legal.then_some(Lock { holder: None, ..*lock })
///             }
///             (_, Some(Reply::Refused) | None) => Some(*lock),
///             _ => None,
///         }
///     }
/// }
///
/// let free = Lock { holder: None, token: 7 };
/// let acquire = Request::Acquire { owner: 3 };
/// let is_allowed = |token| {
///     let reply = Reply::Granted { token };
///     FencedLock.step(&free, &acquire, Some(&reply)).into_iter().count() > 0
/// };
/// assert!(is_allowed(8));
/// assert!(!is_allowed(7));
/// ```
pub trait Model: Send + Sync {
    /// The object's state. Equal states must behave in the same way. Reports show it with `Debug`.
    type State: Clone + Debug + Eq + Hash + Send + Sync;
    /// A request of a client. The history stores it as JSON.
    type Operation: Clone + Debug + Serialize + DeserializeOwned + Send + Sync;
    /// The response to an operation. The history stores it as JSON.
    type Output: Clone + Debug + Serialize + DeserializeOwned + Send + Sync;

    /// The state before the first operation.
    fn initial(&self) -> Self::State;

    /// The states that the object can be in after `operation` returned `output` in `state`.
    ///
    /// Return no state if that output is illegal. A deterministic model returns an `Option`, and a
    /// nondeterministic one a `Vec` with every possible state.
    ///
    /// If `output` is `None`, the client got no response. Return the states that the operation
    /// leads to if it does take effect, whatever it would have returned. The checker itself
    /// considers that it may never take effect.
    ///
    /// The checker also tries orders that did not happen, so expect every combination of state and
    /// operation. A panic makes the verdict an error.
    fn step(
        &self,
        state: &Self::State,
        operation: &Self::Operation,
        output: Option<&Self::Output>,
    ) -> impl IntoIterator<Item = Self::State>;

    /// Whether the operation never changes the state. Returning true makes the check faster. If
    /// [`Model::step`] then changes the state, the verdict is an error.
    fn is_read_only(&self, _operation: &Self::Operation) -> bool {
        false
    }

    /// The kind of an operation, for statistics and signatures. By default, it is the first word of
    /// the operation's `Debug` text, so `TryLock { owner: 3 }` is `try-lock`.
    fn name(&self, operation: &Self::Operation) -> String {
        default_name(&format!("{operation:?}"))
    }

    /// An operation and its output as reports show them, such as `acquire by 3 → token 7`. The
    /// default uses `Debug`.
    fn describe(&self, operation: &Self::Operation, output: Option<&Self::Output>) -> String {
        match output {
            Some(output) => format!("{operation:?} → {output:?}"),
            None => format!("{operation:?}"),
        }
    }
}

/// Converts the leading identifier of a `Debug` text to kebab case.
fn default_name(debug: &str) -> String {
    if !debug.starts_with(char::is_alphabetic) {
        return "operation".to_owned();
    }
    let mut name = String::new();
    let mut is_after_lowercase = false;
    for letter in debug.chars().take_while(|it| it.is_alphanumeric() || *it == '_') {
        if letter.is_uppercase() && is_after_lowercase {
            name.push('-');
        }
        is_after_lowercase = letter.is_lowercase();
        name.extend(letter.to_lowercase());
    }
    name
}

#[cfg(test)]
mod tests {
    use super::default_name;

    #[test]
    fn the_default_name_is_the_variant_without_its_values() {
        assert_eq!(default_name("TryLock { owner: 3 }"), "try-lock");
        assert_eq!(default_name("CAS(1, 2)"), "cas");
        assert_eq!(default_name("(1, 2)"), "operation");
        assert_eq!(default_name("17"), "operation");
    }
}
