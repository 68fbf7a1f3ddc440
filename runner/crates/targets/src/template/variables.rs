//! Placeholders that get their values during a run: `{cluster.dir}`, `{SERVICE.port}`, `{choice.NAME}`,
//! `{setup.NAME}` and `{incarnation}`.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};

pub(crate) const CLUSTER_DIR: &str = "cluster.dir";
/// One more than the number of times that a node has been wiped.
pub(crate) const INCARNATION: &str = "incarnation";
/// The prefix of the values that setup requests capture.
pub(crate) const CAPTURED: &str = "setup";

/// The prefix of the settings that a seed chooses.
pub(crate) const CHOICE: &str = "choice";

/// A value that every template which uses it shares. A node may have its own.
#[derive(Clone, Debug, Default)]
pub(crate) struct Variable(Arc<RwLock<BTreeMap<Option<u32>, String>>>, Arc<AtomicBool>);

impl Variable {
    pub(super) fn get(&self) -> Option<String> {
        self.values().get(&None).cloned()
    }

    pub(super) fn of_node(&self, node: u32) -> Option<String> {
        let values = self.values();
        values.get(&Some(node)).or(values.get(&None)).cloned()
    }

    /// Whether its value is the hexadecimal digits of bytes.
    pub(super) fn is_binary(&self) -> bool {
        self.1.load(Ordering::SeqCst)
    }

    fn values(&self) -> RwLockReadGuard<'_, BTreeMap<Option<u32>, String>> {
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }
}

impl PartialEq for Variable {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for Variable {}

/// The variables of a target file, by their full names. Clones share the values.
#[derive(Clone, Debug, Default)]
pub(crate) struct Variables(BTreeMap<String, Variable>);

impl Variables {
    pub(crate) fn declare(&mut self, name: String) {
        self.0.entry(name).or_default();
    }

    pub(super) fn find(&self, name: &str) -> Option<Variable> {
        self.0.get(name).cloned()
    }

    /// Whether a choice has this value on every node.
    pub(crate) fn is_chosen(&self, name: &str, value: &str) -> bool {
        self.find(&format!("{CHOICE}.{name}"))
            .is_some_and(|it| it.values().values().all(|it| it == value))
    }

    pub(crate) fn set_binary(&self, name: &str, is_binary: bool) {
        self.find(name).iter().for_each(|it| it.1.store(is_binary, Ordering::SeqCst));
    }

    /// Does nothing if the name was not declared. A value for all nodes replaces those of single ones.
    pub(crate) fn set(&self, name: &str, value: String) {
        let (name, node) =
            if self.0.contains_key(name) { (name, None) } else { crate::choices::split_node(name) };
        if let Some(variable) = self.0.get(name) {
            let mut values = variable.0.write().unwrap_or_else(PoisonError::into_inner);
            values.retain(|_, _| node.is_some());
            values.insert(node, value);
        }
    }
}
