//! The voter set of the metadata quorum (KIP-853). Once it has changed after bootstrap, it is stored in the metadata
//! log like all other cluster state.

use base::{NodeId, VoterId};
use uuid::Uuid;

use super::bytes::{Malformed, Reader, put_list};

/// The maximum number of voters.
pub const VOTERS_MAX: usize = 16;

/// The encoded size of a voter: its broker ID and directory ID.
const REPLICA_BYTES: usize = 20;

/// Uniquely identifies a voter by its broker ID and directory ID (KIP-853).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ReplicaKey {
    /// The broker.
    pub node: NodeId,
    /// The ID of the directory that holds the voter's log.
    pub directory: Uuid,
}

impl ReplicaKey {
    /// Returns the voter's Raft ID.
    #[must_use]
    pub fn voter(&self) -> VoterId {
        VoterId::of(self.directory)
    }
}

/// The voters of the quorum. A change uses joint consensus: it needs a majority of both the new and the old voters.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VoterSet {
    /// The current voters, or the new voters during a change. Never empty.
    pub voters: Vec<ReplicaKey>,
    /// The old voters during a change, otherwise empty.
    pub outgoing: Vec<ReplicaKey>,
}

impl VoterSet {
    /// Returns whether a change of voters is in progress.
    #[must_use]
    pub fn is_joint(&self) -> bool {
        !self.outgoing.is_empty()
    }

    /// Returns the new and old voters, sorted and without duplicates.
    #[must_use]
    pub fn all(&self) -> Vec<ReplicaKey> {
        let mut all = [&self.voters[..], &self.outgoing[..]].concat();
        all.sort_unstable();
        all.dedup();
        all
    }

    /// Returns whether `key` is among the new or old voters.
    #[must_use]
    pub fn contains(&self, key: &ReplicaKey) -> bool {
        self.voters.contains(key) || self.outgoing.contains(key)
    }

    /// Returns whether this set is a valid successor of `before`. A voter change must start from the current voters,
    /// and must complete with the new voters that it announced.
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
