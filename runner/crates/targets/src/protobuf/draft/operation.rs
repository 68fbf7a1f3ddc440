//! The operations that are drafted, and what APIs call them.

use super::words::{Names, is_one_of, position, words};

/// Words that do not change what a name means, as in `ClientGetValue`.
const FILLERS: Names = "kv key value val pair data item entry record db raw client raft rpc handle do op cmd command \
                        request req args response resp reply result strong linearizable consistent";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Operation {
    Read,
    Write,
    Delete,
    Cas,
    Append,
}

impl Operation {
    pub(super) const ALL: [Self; 5] =
        [Self::Read, Self::Write, Self::Delete, Self::Cas, Self::Append];

    /// Its key in a target file.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Write => "write",
            Self::Delete => "delete",
            Self::Cas => "cas",
            Self::Append => "append",
        }
    }

    pub(super) fn verbs(self) -> Names {
        match self {
            Self::Read => "get read lookup query fetch retrieve range",
            Self::Write => "put set write upsert store insert update",
            Self::Delete => "delete del remove",
            Self::Cas => "cas compareandswap compareandset compareswap compareandput",
            Self::Append => "append",
        }
    }

    /// A client needs these. The others are left out if there is any doubt about them.
    pub(super) fn is_required(self) -> bool {
        matches!(self, Self::Read | Self::Write)
    }

    /// How usual `name` is for this operation, from 0. `None` if it says something else or more, as `DeleteRange` does.
    pub(super) fn rank(self, name: &str) -> Option<usize> {
        let rest = words(name).into_iter().filter(|it| !is_one_of(it, FILLERS));
        position(&String::from_iter(rest), self.verbs())
    }

    pub(super) fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|it| it.rank(name).is_some())
    }
}
