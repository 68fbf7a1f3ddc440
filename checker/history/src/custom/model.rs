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
/// A pool from which `Take` may return any item. If the response is lost, any item may be gone, so
/// there are several possible states. It is often easiest to list every legal output with its
/// state, and then keep those that match.
///
/// ```
/// use std::collections::BTreeSet;
/// use serde::{Deserialize, Serialize};
/// # use whitewater_history::custom::Model;
///
/// #[derive(Clone, Debug, Serialize, Deserialize)]
/// enum Request {
///     Put(u64),
///     Take,
/// }
///
/// type Items = BTreeSet<u64>;
///
/// struct Pool;
///
/// impl Model for Pool {
///     type State = Items;
///     type Operation = Request;
///     /// The item that was taken, if any.
///     type Output = Option<u64>;
///
///     fn initial(&self) -> Items {
///         Items::new()
///     }
///
///     fn step(
///         &self,
///         items: &Items,
///         request: &Request,
///         output: Option<&Option<u64>>,
///     ) -> impl IntoIterator<Item = Items> {
///         let legal = match *request {
///             Request::Put(item) => vec![(None, items | &[item].into())],
///             Request::Take if items.is_empty() => vec![(None, Items::new())],
///             Request::Take => items.iter().map(|&it| (Some(it), items - &[it].into())).collect(),
///         };
///         let matching = legal.into_iter().filter(move |(it, _)| output.is_none_or(|seen| seen == it));
///         matching.map(|(_, state)| state)
///     }
/// }
///
/// let items = Items::from([1, 2]);
/// let states = |output| Pool.step(&items, &Request::Take, output).into_iter().count();
/// assert_eq!([states(Some(&Some(2))), states(Some(&Some(3))), states(None)], [1, 0, 2]);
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
