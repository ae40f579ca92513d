//! The reasons for rejecting a producer's batch or transaction marker.

use base::Offset;

/// Why a batch must not be appended.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ProducerError {
    /// OUT_OF_ORDER_SEQUENCE_NUMBER (45): a sequence gap, an unrecognized retry, or a new epoch that does not start
    /// at sequence 0.
    #[error("producer {producer} epoch {epoch}: out-of-order sequence {got} after {last}")]
    OutOfOrder {
        /// The producer ID.
        producer: i64,
        /// The batch's epoch.
        epoch: i16,
        /// The last sequence number under that epoch, −1 if none.
        last: i32,
        /// The batch's first sequence number.
        got: i32,
    },
    /// DUPLICATE_SEQUENCE_NUMBER (46): a retry whose records are in the log, at offsets that are no longer known.
    /// Clients treat this as success, so it must not be sent until all records below `end` can be acknowledged.
    #[error(
        "producer {producer} epoch {epoch}: sequence {got} is a duplicate whose offset is no longer known"
    )]
    Old {
        /// The producer ID.
        producer: i64,
        /// The batch's epoch.
        epoch: i16,
        /// The batch's first sequence number.
        got: i32,
        /// An upper bound on the end offset of the original batch.
        end: Offset,
    },
    /// INVALID_PRODUCER_EPOCH (47): the partition has seen a newer epoch of this producer.
    #[error("producer {producer}: epoch {got} is fenced by {current}")]
    InvalidEpoch {
        /// The producer ID.
        producer: i64,
        /// The newest epoch.
        current: i16,
        /// The producer epoch in the batch.
        got: i16,
    },
    /// TRANSACTION_COORDINATOR_FENCED (52): a newer coordinator has already written a marker for this producer to the
    /// partition.
    #[error("producer {producer}: coordinator epoch {got} is fenced by {current}")]
    CoordinatorFenced {
        /// The producer ID.
        producer: i64,
        /// The newest coordinator's epoch.
        current: i32,
        /// The marker's coordinator epoch.
        got: i32,
    },
    /// INVALID_TXN_STATE (48): a non-transactional batch arrived while the producer has an open transaction.
    #[error("producer {producer} sent a non-transactional batch while its transaction is open")]
    NotInTransaction {
        /// The producer ID.
        producer: i64,
    },
    /// POLICY_VIOLATION (44): the partition or its core has reached the limit on open transactions.
    #[error(
        "producer {producer} cannot begin a transaction on this partition: too many transactions are open"
    )]
    TooManyOpen {
        /// The producer ID.
        producer: i64,
    },
    /// KAFKA_STORAGE_ERROR (56), which clients retry: the partition or its shard cannot hold more producer state.
    #[error("producer {producer} cannot write to this partition: there is no capacity for its state")]
    TooManyProducers {
        /// The producer ID.
        producer: i64,
    },
    /// NOT_ENOUGH_REPLICAS (19), which clients retry: a marker arrived after the verification began, or came from a
    /// newer coordinator than the one that verified the transaction.
    #[error("producer {producer}: the transaction may have ended and must be verified again")]
    Unverified {
        /// The producer ID.
        producer: i64,
    },
}
