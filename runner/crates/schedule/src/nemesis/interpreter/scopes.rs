//! The roles and the loads of the blocks that are running.

use std::collections::BTreeMap;

use crate::nemesis::roles::Roles;
use crate::workload::Load;

pub(super) type ScopeId = u32;
/// The scope of what is in no sequence. It has no roles.
pub(super) const OUTSIDE: ScopeId = 0;

#[derive(Debug, Default)]
pub(super) struct Scopes {
    last: ScopeId,
    roles: BTreeMap<ScopeId, Roles>,
    /// The last one applies.
    loads: Vec<(ScopeId, Load)>,
}

impl Scopes {
    pub(super) fn open(&mut self, roles: Roles) -> ScopeId {
        self.last += 1;
        self.roles.insert(self.last, roles);
        self.last
    }

    pub(super) fn close(&mut self, scope: ScopeId, outer: ScopeId) {
        self.loads.retain(|it| it.0 != scope);
        let previous = self.roles.remove(&scope).and_then(|it| it.previous);
        self.note_hit(outer, previous);
    }

    pub(super) fn roles(&self, scope: ScopeId) -> Option<&Roles> {
        self.roles.get(&scope)
    }

    pub(super) fn note_leader(&mut self, leader: Option<u32>) {
        self.roles.values_mut().for_each(|it| it.current_leader = leader.or(it.current_leader));
    }

    pub(super) fn note_hit(&mut self, scope: ScopeId, node: Option<u32>) {
        self.roles.entry(scope).and_modify(|it| it.previous = node.or(it.previous));
    }

    pub(super) fn change_load(&mut self, scope: ScopeId, load: Option<Load>) {
        self.loads.extend(load.map(|it| (scope, it)));
    }

    pub(super) fn load(&self) -> Load {
        self.loads.last().map_or(Load::Usual, |it| it.1)
    }
}
