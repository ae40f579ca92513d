//! Lets a partition detect that a transaction has ended since its coordinator verified it.

use super::ids::Offset;

/// The state with which a partition checks, on a transaction's first write, that the transaction has not ended since
/// the coordinator verified it (KIP-890). This value stays valid if the partition moves to another core.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verification {
    /// Every transaction end bumps the producer epoch, so the epoch check rejects late writes. A marker that arrives
    /// during verification belongs to the previous transaction.
    ByEpoch,
    /// The producer keeps its epoch across transactions, so the partition must instead check whether a marker has
    /// arrived since the verification.
    After {
        /// The offset of the producer's last marker before verification started. Any later marker means that the
        /// transaction has ended.
        marker: Option<Offset>,
        /// The epoch of the coordinator that verified the transaction. A marker with a higher coordinator epoch shows
        /// that the verification was stale.
        coordinator_epoch: i32,
    },
}

impl Verification {
    /// Returns this verification with the epoch of the coordinator that confirmed the transaction.
    #[must_use]
    pub fn by(self, coordinator_epoch: i32) -> Verification {
        match self {
            Verification::After { marker, .. } => Verification::After { marker, coordinator_epoch },
            Verification::ByEpoch => Verification::ByEpoch,
        }
    }
}
