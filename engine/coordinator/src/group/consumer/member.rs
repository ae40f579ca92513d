//! A member of a KIP-848 consumer group, and its assignment.

use std::collections::BTreeSet;
use std::time::Duration;

use base::PartitionKey;

use crate::group::Protocol;
use crate::group::reconcile::Assignment;
pub(crate) use crate::group::reconcile::Phase;

/// A set of partitions from any topics.
pub(crate) type PartitionSet = BTreeSet<PartitionKey>;

/// A member's metadata, as reported in its heartbeats.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Member {
    pub(crate) id: String,
    pub(crate) instance: Option<String>,
    pub(crate) rack: Option<String>,
    pub(crate) client_id: String,
    pub(crate) client_host: String,
    pub(crate) names: BTreeSet<String>,
    pub(crate) regex: Option<String>,
    /// The principal whose ACLs limit which topics `regex` may match. `None` if the member has no regex or ACLs are
    /// off.
    pub(crate) principal: Option<String>,
    /// The rebalance timeout: how long the member may take to revoke partitions.
    pub(crate) rebalance: Duration,
    /// The member's preferred server-side assignor.
    pub(crate) assignor: Option<String>,
    /// Set if the member uses the classic protocol.
    pub(crate) classic: Option<ClassicMemberState>,
}

/// The additional state of a member that uses the classic protocol.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ClassicMemberState {
    pub(crate) session: Duration,
    pub(crate) protocols: Vec<Protocol>,
}

/// A member's current partitions.
pub(crate) type CurrentAssignment = Assignment<PartitionKey>;

/// The topics that a regex subscription matches.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct MatchedTopics {
    pub(crate) topics: BTreeSet<String>,
    /// The metadata log index at which the pattern was resolved.
    pub(crate) version: i64,
    /// When the pattern was resolved, in milliseconds since the Unix epoch.
    pub(crate) at: i64,
}
