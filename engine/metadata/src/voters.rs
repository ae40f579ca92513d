//! Who votes on the metadata, once that has changed since the founding (KIP-853). It is part of the log, as all else that a cluster
//! consists of.

use base::{NodeId, VoterId};
use uuid::Uuid;

use super::bytes::{Malformed, Reader, put_list};

/// The most voters at a time.
pub const VOTERS_MAX: usize = 16;

/// What a voter takes: its broker and its directory.
const REPLICA_BYTES: usize = 20;

/// A voter as it is told from all others: a broker and its data directory (KIP-853).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ReplicaKey {
    /// The broker.
    pub node: NodeId,
    /// The directory that holds its log.
    pub directory: Uuid,
}

impl ReplicaKey {
    /// What the quorum calls it.
    #[must_use]
    pub fn voter(&self) -> VoterId {
        VoterId::of(self.directory)
    }
}

/// All voters. While they change, two majorities have to agree: one of those that are to vote, and one of those that did.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VoterSet {
    /// Those that vote, or are to; at least one.
    pub voters: Vec<ReplicaKey>,
    /// Those that voted before a change that is on its way; else none.
    pub outgoing: Vec<ReplicaKey>,
}

impl VoterSet {
    /// Whether a change is on its way.
    #[must_use]
    pub fn is_joint(&self) -> bool {
        !self.outgoing.is_empty()
    }

    /// Everybody who has a vote now, once, in order.
    #[must_use]
    pub fn all(&self) -> Vec<ReplicaKey> {
        let mut all = [&self.voters[..], &self.outgoing[..]].concat();
        all.sort_unstable();
        all.dedup();
        all
    }

    /// Whether a broker with this directory has a vote now.
    #[must_use]
    pub fn contains(&self, key: &ReplicaKey) -> bool {
        self.voters.contains(key) || self.outgoing.contains(key)
    }

    /// Whether it can follow `before`: a change begins with the voters that there are, and ends with those that it was for.
    #[must_use]
    pub(super) fn follows(&self, before: Option<&VoterSet>) -> bool {
        match before {
            _ if self.voters.is_empty() || self.voters.len() > VOTERS_MAX => false,
            None => true,
            Some(before) if before.is_joint() => !self.is_joint() && self.voters == before.voters,
            Some(before) => self.outgoing == before.voters,
        }
    }
}

pub(super) fn put_replicas(out: &mut Vec<u8>, replicas: &[ReplicaKey]) {
    put_list(out, replicas, |out, replica| {
        out.extend_from_slice(&replica.node.0.to_be_bytes());
        out.extend_from_slice(replica.directory.as_bytes());
    });
}

pub(super) fn take_replicas(r: &mut Reader<'_>) -> Result<Vec<ReplicaKey>, Malformed> {
    r.list(REPLICA_BYTES, |r| Ok(ReplicaKey { node: NodeId(r.i32()?), directory: r.uuid()? }))
}
