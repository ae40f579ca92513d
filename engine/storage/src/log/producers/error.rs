//! Why a partition takes no batch, or no marker, of a producer.

use base::Offset;

/// Why a batch must not be appended.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ProducerError {
    /// OUT_OF_ORDER_SEQUENCE_NUMBER (45): a gap, a retry of which nothing is known, or a new epoch that does not begin at 0.
    #[error("producer {producer} epoch {epoch}: out-of-order sequence {got} after {last}")]
    OutOfOrder {
        /// The producer id.
        producer: i64,
        /// The batch's epoch.
        epoch: i16,
        /// The last sequence number under that epoch, −1 if none.
        last: i32,
        /// The batch's first.
        got: i32,
    },
    /// DUPLICATE_SEQUENCE_NUMBER (46): a retry whose records are there, and where is forgotten. Clients take it for success, so
    /// they may hear it once all that is below `end` is safe.
    #[error(
        "producer {producer} epoch {epoch}: sequence {got} is a duplicate whose offset is no longer known"
    )]
    Old {
        /// The producer id.
        producer: i64,
        /// The batch's epoch.
        epoch: i16,
        /// The batch's first sequence number.
        got: i32,
        /// It ends here at the latest.
        end: Offset,
    },
    /// INVALID_PRODUCER_EPOCH (47): a newer incarnation has written here.
    #[error("producer {producer}: epoch {got} is fenced by {current}")]
    InvalidEpoch {
        /// The producer id.
        producer: i64,
        /// The newest epoch.
        current: i16,
        /// The batch's.
        got: i16,
    },
    /// TRANSACTION_COORDINATOR_FENCED (52): a later coordinator has ended a transaction of this producer here.
    #[error("producer {producer}: coordinator epoch {got} is fenced by {current}")]
    CoordinatorFenced {
        /// The producer id.
        producer: i64,
        /// The newest coordinator's epoch.
        current: i32,
        /// The marker's.
        got: i32,
    },
    /// INVALID_TXN_STATE (48): a batch without a transaction while one is open.
    #[error("producer {producer} sent a non-transactional batch while its transaction is open")]
    NotInTransaction {
        /// The producer id.
        producer: i64,
    },
    /// POLICY_VIOLATION (44): the partition, or its core, has as many transactions open as it can remember.
    #[error(
        "producer {producer} cannot begin a transaction on this partition: too many transactions are open"
    )]
    TooManyOpen {
        /// The producer id.
        producer: i64,
    },
    /// INVALID_TXN_STATE (48): the transaction has ended since its coordinator was asked about it.
    #[error("producer {producer}: the transaction has ended")]
    Unverified {
        /// The producer id.
        producer: i64,
    },
}
