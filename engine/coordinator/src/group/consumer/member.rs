//! A member of a group of the new protocol, and what it has.

use std::collections::BTreeSet;
use std::time::Duration;

use base::PartitionKey;

use crate::group::Protocol;
use crate::group::reconcile::Assignment;
pub(crate) use crate::group::reconcile::Phase;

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

/// A member's current partitions.
pub(crate) type CurrentAssignment = Assignment<PartitionKey>;

/// The topics of a pattern.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct MatchedTopics {
    pub(crate) topics: BTreeSet<String>,
    /// Index of the metadata that was looked through.
    pub(crate) version: i64,
    /// When, ms since the epoch.
    pub(crate) at: i64,
}
