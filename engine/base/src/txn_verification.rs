//! What shows that a transaction has not ended.

use super::ids::Offset;

/// How a partition knows, when it is given something of a transaction that is not open there, that this has not ended since its
/// coordinator was asked about it (KIP-890). Good for this partition, on whichever core it is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verification {
    /// Each end gives its producer another epoch, and then this one is refused. A marker that came meanwhile is that of the transaction
    /// before.
    ByEpoch,
    /// The producer keeps its epoch.
    After {
        /// Its last marker before the question: any that comes behind it has ended the transaction.
        marker: Option<Offset>,
        /// Of the coordinator that was asked: where a later one has ended a transaction of the producer, it did not know that.
        coordinator_epoch: i32,
    },
}

impl Verification {
    /// The same once a coordinator has confirmed it.
    #[must_use]
    pub fn by(self, coordinator_epoch: i32) -> Verification {
        match self {
            Verification::After { marker, .. } => Verification::After { marker, coordinator_epoch },
            Verification::ByEpoch => Verification::ByEpoch,
        }
    }
}
