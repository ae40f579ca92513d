//! The guard that a partition uses to detect that a verified transaction has since ended.

use super::ids::Offset;

/// Lets a partition check, on a transaction's first write, that the transaction has not ended since it was verified
/// with the coordinator (KIP-890). It stays valid if the partition moves to another core.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verification {
    /// Every transaction end bumps the producer epoch, so the epoch check rejects late writes. A marker that arrives
    /// during verification belongs to the previous transaction.
    ByEpoch,
    /// The producer keeps its epoch across transactions, so markers must be compared instead.
    After {
        /// The producer's last marker before verification started. Any later marker has ended the transaction.
        marker: Option<Offset>,
        /// The epoch of the verifying coordinator. A marker from a newer coordinator shows that its response was
        /// stale.
        coordinator_epoch: i32,
    },
}

impl Verification {
    /// Returns the verification with the epoch of the coordinator that confirmed it.
    #[must_use]
    pub fn by(self, coordinator_epoch: i32) -> Verification {
        match self {
            Verification::After { marker, .. } => Verification::After { marker, coordinator_epoch },
            Verification::ByEpoch => Verification::ByEpoch,
        }
    }
}
