//! A member of a group of the new protocol, and what it has.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::base::PartitionKey;
use crate::group::Protocol;

/// Partitions of any topics.
pub(crate) type PartitionSet = BTreeSet<PartitionKey>;

/// What a member said of itself.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Member {
    pub(crate) id: String,
    pub(crate) instance: Option<String>,
    pub(crate) rack: Option<String>,
    pub(crate) client_id: String,
    pub(crate) client_host: String,
    pub(crate) names: BTreeSet<String>,
    pub(crate) regex: Option<String>,
    /// The principal whose ACLs limit the topics of `regex`; `None` without a regex or without ACLs.
    pub(crate) principal: Option<String>,
    /// How long it may take to give partitions up.
    pub(crate) rebalance: Duration,
    /// The assignor that it wants.
    pub(crate) assignor: Option<String>,
    /// Set if it speaks the classic protocol.
    pub(crate) classic: Option<ClassicMemberState>,
}

/// What a member of the classic protocol has beside.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ClassicMemberState {
    pub(crate) session: Duration,
    pub(crate) protocols: Vec<Protocol>,
}

/// Where a member stands on its way to its target.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Phase {
    /// It has what it shall have.
    #[default]
    Stable,
    /// It has to give partitions up.
    Revoking,
    /// It waits for partitions that others have to give up.
    Waiting,
}

/// What a member has.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct CurrentAssignment {
    /// The epoch that it is in.
    pub(crate) epoch: i32,
    /// The epoch before, which it may still name if an answer was lost.
    pub(crate) previous: i32,
    pub(crate) phase: Phase,
    pub(crate) assigned: PartitionSet,
    /// What it has to give up.
    pub(crate) revoking: PartitionSet,
    /// The assignment epochs of the partitions that it has owned since before `epoch`.
    pub(crate) assigned_earlier: BTreeMap<PartitionKey, i32>,
}

impl CurrentAssignment {
    /// The member epoch since which it has owned a partition without interruption (KIP-1251); `None` if it does not own it.
    pub(super) fn assignment_epoch(&self, key: &PartitionKey) -> Option<i32> {
        let is_owned = self.assigned.contains(key) || self.revoking.contains(key);
        is_owned.then(|| self.assigned_earlier.get(key).copied().unwrap_or(self.epoch.max(0)))
    }

    /// Everything that nobody else may have.
    pub(super) fn held(&self) -> impl Iterator<Item = &PartitionKey> + Clone {
        self.assigned.iter().chain(&self.revoking)
    }
}

/// The topics of a pattern.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct MatchedTopics {
    pub(crate) topics: BTreeSet<String>,
    /// Index of the metadata that was looked through.
    pub(crate) version: i64,
    /// When, ms since the epoch.
    pub(crate) at: i64,
}
