//! The state of one transactional id.

use std::collections::BTreeSet;

use super::request::{ProducerIdAndEpoch, TransactionError, TxnMarkers};

pub(super) const NO_PRODUCER_ID: i64 = -1;

pub(super) const NO_EPOCH: i16 = -1;

/// The highest epoch given to a producer. The next epoch, `i16::MAX`, is reserved for fencing that producer.
pub(super) const EPOCH_LAST: i16 = i16::MAX - 1;

/// The epoch of a producer id's final markers. This epoch is never given to a producer and cannot start a
/// transaction. State written by earlier releases may break both rules.
pub(super) const EPOCH_RETIRED: i16 = i16::MAX;

/// The first `transaction.version` in which every commit or abort bumps the producer epoch (KIP-890).
pub(super) const EPOCH_BUMP_VERSION: i16 = 2;

/// The lifecycle state of a transaction.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[expect(missing_docs, reason = "Kafka's state names; see the diagram in the module overview")]
pub enum TxnState {
    Empty,
    Ongoing,
    PrepareCommit,
    PrepareAbort,
    CompleteCommit,
    CompleteAbort,
    Dead,
    PrepareEpochFence,
}

impl TxnState {
    /// All of Kafka's transaction states, indexed by their stored code. Ringlog never puts a transactional ID in
    /// `Dead` or `PrepareEpochFence`.
    pub const ALL: [TxnState; 8] = [
        TxnState::Empty,
        TxnState::Ongoing,
        TxnState::PrepareCommit,
        TxnState::PrepareAbort,
        TxnState::CompleteCommit,
        TxnState::CompleteAbort,
        TxnState::Dead,
        TxnState::PrepareEpochFence,
    ];

    /// Returns Kafka's name for the state.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            TxnState::Empty => "Empty",
            TxnState::Ongoing => "Ongoing",
            TxnState::PrepareCommit => "PrepareCommit",
            TxnState::PrepareAbort => "PrepareAbort",
            TxnState::CompleteCommit => "CompleteCommit",
            TxnState::CompleteAbort => "CompleteAbort",
            TxnState::Dead => "Dead",
            TxnState::PrepareEpochFence => "PrepareEpochFence",
        }
    }

    /// Parses Kafka's name for a state.
    #[must_use]
    pub fn from_name(name: &str) -> Option<TxnState> {
        TxnState::ALL.into_iter().find(|state| state.name() == name)
    }

    /// Whether a commit or abort has been decided and its markers are being written.
    #[must_use]
    pub fn is_completing(self) -> bool {
        matches!(self, TxnState::PrepareCommit | TxnState::PrepareAbort)
    }
}

/// The metadata of a transactional id: its producer, and its current or most recent transaction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Transaction {
    /// The current producer id. Never negative.
    pub producer_id: i64,
    /// The current producer epoch. Never negative.
    pub producer_epoch: i16,
    /// The previous epoch if the producer may still retry with it, otherwise −1. As in Kafka, it is not persisted.
    pub last_producer_epoch: i16,
    /// The producer id before the last rotation, or −1.
    pub previous_producer_id: i64,
    /// The producer id to rotate to when this transaction completes, or −1 to keep the current one.
    pub next_producer_id: i64,
    /// The transaction timeout in milliseconds.
    pub timeout_ms: i32,
    /// The transaction's lifecycle state.
    pub state: TxnState,
    /// The partitions added to the transaction.
    pub partitions: BTreeSet<(String, i32)>,
    /// The transaction's start time in Unix milliseconds, or −1 if there is no transaction.
    pub started_ms: i64,
    /// The time of the last update in Unix milliseconds.
    pub updated_ms: i64,
    /// The `transaction.version` that the client uses.
    pub client_version: i16,
}

impl Transaction {
    /// Returns the current producer id and epoch.
    #[must_use]
    pub fn producer(&self) -> ProducerIdAndEpoch {
        ProducerIdAndEpoch { id: self.producer_id, epoch: self.producer_epoch }
    }

    /// Whether the producer id has run out of epochs.
    pub(super) fn is_exhausted(&self) -> bool {
        self.producer_epoch >= EPOCH_LAST
    }

    /// Switches to `new_producer_id` at epoch 0.
    pub(super) fn rotated(self, new_producer_id: Option<i64>) -> Result<Transaction, TransactionError> {
        let producer_id = new_producer_id.ok_or(TransactionError::NeedsProducerId)?;
        Ok(Transaction { producer_id, producer_epoch: 0, previous_producer_id: self.producer_id, ..self })
    }

    /// Returns the markers to write, or `None` unless a commit or abort is prepared.
    pub(super) fn markers(&self, transactional_id: &str) -> Option<TxnMarkers> {
        self.state.is_completing().then(|| TxnMarkers {
            transactional_id: transactional_id.to_owned(),
            producer: self.producer(),
            committed: self.state == TxnState::PrepareCommit,
            // Under transaction version 2, a partition refuses a marker that does not raise the epoch of its open
            // transaction. `EPOCH_RETIRED` cannot be raised, so its markers use version 0.
            version: if self.client_version >= EPOCH_BUMP_VERSION && self.producer_epoch != EPOCH_RETIRED {
                2
            } else {
                0
            },
            partitions: self.partitions.iter().cloned().collect(),
        })
    }

    /// Returns the transaction metadata that follows once all markers are written.
    pub(super) fn completed(&self, now_ms: i64) -> Transaction {
        let state = if self.state == TxnState::PrepareCommit {
            TxnState::CompleteCommit
        } else {
            TxnState::CompleteAbort
        };
        let mut next = Transaction {
            state,
            partitions: BTreeSet::new(),
            next_producer_id: NO_PRODUCER_ID,
            updated_ms: now_ms,
            ..self.clone()
        };
        if self.next_producer_id != NO_PRODUCER_ID {
            next.previous_producer_id = self.producer_id;
            (next.producer_id, next.producer_epoch) = (self.next_producer_id, 0);
        }
        next
    }
}
