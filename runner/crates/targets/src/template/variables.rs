//! Placeholders that belong to the whole cluster and get their values during a run: `{cluster.dir}`,
//! `{SERVICE.port}`, `{choice.NAME}` and `{setup.NAME}`.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError, RwLock};

pub(crate) const CLUSTER_DIR: &str = "cluster.dir";
/// The prefix of the values that setup requests capture.
pub(crate) const CAPTURED: &str = "setup";

/// The prefix of the settings that a seed chooses.
pub(crate) const CHOICE: &str = "choice";

/// A value that every template which uses it shares.
#[derive(Clone, Debug, Default)]
pub(crate) struct Variable(Arc<RwLock<Option<String>>>);

impl Variable {
    pub(super) fn get(&self) -> Option<String> {
        self.0.read().unwrap_or_else(PoisonError::into_inner).clone()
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

    /// Whether a choice has this value.
    pub(crate) fn is_chosen(&self, name: &str, value: &str) -> bool {
        self.find(&format!("{CHOICE}.{name}")).is_some_and(|it| it.get().as_deref() == Some(value))
    }

    /// Does nothing if the name was not declared.
    pub(crate) fn set(&self, name: &str, value: String) {
        if let Some(variable) = self.0.get(name) {
            *variable.0.write().unwrap_or_else(PoisonError::into_inner) = Some(value);
        }
    }
}
