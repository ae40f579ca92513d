//! Newtypes for identifiers.

use std::fmt;
use std::hash::{Hash, Hasher};

use uuid::Uuid;

/// A topic ID (KIP-516). It is random, so a recreated topic gets a new one. Paths on disk use the ID, never the topic
/// name.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct TopicId(pub Uuid);

/// Hashes one integer, which is much cheaper than a byte string. A replicated batch takes dozens of look-ups.
impl Hash for TopicId {
    #[inline]
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u128(u128::from_le_bytes(self.0.into_bytes()));
    }
}

impl TopicId {
    /// The ID that means "none" in the protocol.
    pub const ZERO: TopicId = TopicId(Uuid::nil());
}

impl fmt::Display for TopicId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.as_hyphenated().fmt(f)
    }
}

/// Identifies a partition by topic ID and partition index.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug, Default)]
pub struct PartitionKey {
    /// The topic ID.
    pub topic: TopicId,
    /// The zero-based partition index.
    pub index: i32,
}

impl fmt::Display for PartitionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.topic, self.index)
    }
}

/// A record's position in its partition, starting at 0. Once an offset has been exposed outside the process, it is
/// never assigned to another record.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug, Default)]
pub struct Offset(pub i64);

impl Offset {
    /// The first offset of a new partition.
    pub const ZERO: Offset = Offset(0);

    /// Returns the offset `n` records later.
    #[must_use]
    pub fn plus(self, n: i64) -> Offset {
        Offset(self.0 + n)
    }
}

impl fmt::Display for Offset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A partition's leader epoch (KIP-101). It increases with every leader change, and is stored in each batch.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug, Default)]
pub struct LeaderEpoch(pub i32);

/// A producer ID (KIP-98). In the protocol, −1 means none.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
pub struct ProducerId(pub i64);

/// A producer epoch, which fences older incarnations of the same producer ID.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
pub struct ProducerEpoch(pub i16);

/// A broker's ID in its cluster.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug, Default)]
pub struct NodeId(pub i32);

/// The zero-based number of a core and its shard, independent of the CPU that it is pinned to.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug, Default)]
pub struct CoreId(pub u16);

/// Identifies a voter of the metadata quorum. The ID is tied to a data directory, so a broker with a replaced
/// directory is a new voter, and is not assumed to have the old one's votes and log entries.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
pub struct VoterId(pub u64);

impl VoterId {
    /// Derives the voter ID from a directory ID.
    #[must_use]
    pub fn of(directory: Uuid) -> VoterId {
        let (high, low) = directory.as_u64_pair();
        // Each half of a random UUID has a few fixed bits, so combine both. The value 0 is reserved for "no voter".
        VoterId((high ^ low.rotate_left(32)).max(1))
    }
}

impl fmt::Display for VoterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}
