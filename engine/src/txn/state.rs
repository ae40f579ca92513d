//! What is known of a transactional id.

use std::collections::BTreeSet;

use super::ask::{Ending, Producer, TransactionError};

/// No producer id.
pub(super) const NOBODY: i64 = -1;

/// No epoch.
pub(super) const NO_EPOCH: i16 = -1;

/// A producer with this epoch gets no other: the next one is left for whoever has to fence it.
pub(super) const EPOCH_LAST: i16 = i16::MAX - 1;

/// The epoch of a producer id's final markers. It is never handed out and begins no transaction, but earlier releases did both.
pub(super) const EPOCH_RETIRED: i16 = i16::MAX;

/// The `transaction.version` from which on each end raises the epoch (KIP-890).
pub(super) const BUMPS: i16 = 2;

/// Where a transaction stands.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[expect(missing_docs, reason = "Kafka's own names; see the picture of the module")]
pub enum State {
    Empty,
    Ongoing,
    PrepareCommit,
    PrepareAbort,
    CompleteCommit,
    CompleteAbort,
    Dead,
    PrepareEpochFence,
}

impl State {
    /// All that Kafka has, by their numbers. Nothing stays in the last two here.
    pub const ALL: [State; 8] = [
        State::Empty,
        State::Ongoing,
        State::PrepareCommit,
        State::PrepareAbort,
        State::CompleteCommit,
        State::CompleteAbort,
        State::Dead,
        State::PrepareEpochFence,
    ];

    /// Kafka's word for it.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            State::Empty => "Empty",
            State::Ongoing => "Ongoing",
            State::PrepareCommit => "PrepareCommit",
            State::PrepareAbort => "PrepareAbort",
            State::CompleteCommit => "CompleteCommit",
            State::CompleteAbort => "CompleteAbort",
            State::Dead => "Dead",
            State::PrepareEpochFence => "PrepareEpochFence",
        }
    }

    /// The state of a word.
    #[must_use]
    pub fn named(name: &str) -> Option<State> {
        State::ALL.into_iter().find(|state| state.name() == name)
    }

    /// Whether the transaction is being ended in its partitions.
    #[must_use]
    pub fn is_ending(self) -> bool {
        matches!(self, State::PrepareCommit | State::PrepareAbort)
    }
}

/// What is known of a transactional id.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Transaction {
    /// Its producer, at least 0.
    pub producer_id: i64,
    /// The producer's epoch, at least 0.
    pub producer_epoch: i16,
    /// The epoch before, if the producer itself asked for the newer one, else −1. A restart forgets it, as Kafka does.
    pub last_producer_epoch: i16,
    /// The producer id before, −1 for none.
    pub previous_producer_id: i64,
    /// The producer id from the end of this transaction on, −1 if it stays.
    pub next_producer_id: i64,
    /// How long a transaction may take, ms.
    pub timeout_ms: i32,
    /// Where it stands.
    pub state: State,
    /// Where it has written to.
    pub partitions: BTreeSet<(String, i32)>,
    /// When it began, ms since the epoch; −1 without one.
    pub started_ms: i64,
    /// When this last changed, ms since the epoch.
    pub updated_ms: i64,
    /// The `transaction.version` that its client speaks.
    pub client_version: i16,
}

impl Transaction {
    /// The producer as it is now.
    #[must_use]
    pub fn producer(&self) -> Producer {
        Producer { id: self.producer_id, epoch: self.producer_epoch }
    }

    /// Whether its producer gets no other epoch.
    pub(super) fn is_exhausted(&self) -> bool {
        self.producer_epoch >= EPOCH_LAST
    }

    /// The same under the `fresh` producer id, at epoch 0.
    pub(super) fn rotated(self, fresh: Option<i64>) -> Result<Transaction, TransactionError> {
        let producer_id = fresh.ok_or(TransactionError::NeedsProducerId)?;
        Ok(Transaction { producer_id, producer_epoch: 0, previous_producer_id: self.producer_id, ..self })
    }

    /// What is to be written to its partitions, while it ends.
    pub(super) fn ending(&self, transactional_id: &str) -> Option<Ending> {
        self.state.is_ending().then(|| Ending {
            transactional_id: transactional_id.to_owned(),
            producer: self.producer(),
            committed: self.state == State::PrepareCommit,
            // Under version 2 a partition refuses a marker that does not raise the epoch of its open transaction.
            version: if self.client_version >= BUMPS && self.producer_epoch != EPOCH_RETIRED { 2 } else { 0 },
            partitions: self.partitions.iter().cloned().collect(),
        })
    }

    /// What it is once it has ended everywhere.
    pub(super) fn completed(&self, now_ms: i64) -> Transaction {
        let state =
            if self.state == State::PrepareCommit { State::CompleteCommit } else { State::CompleteAbort };
        let mut next = Transaction {
            state,
            partitions: BTreeSet::new(),
            next_producer_id: NOBODY,
            updated_ms: now_ms,
            ..self.clone()
        };
        if self.next_producer_id != NOBODY {
            next.previous_producer_id = self.producer_id;
            (next.producer_id, next.producer_epoch) = (self.next_producer_id, 0);
        }
        next
    }
}
