//! The inputs and outputs of the transaction coordinator.

use base::{AppendId, Token};

/// A producer id and epoch.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct ProducerIdAndEpoch {
    /// The producer id. Never negative.
    pub id: i64,
    /// The producer epoch. Never negative.
    pub epoch: i16,
}

/// A request to the transaction coordinator.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TxnRequest {
    /// The transactional id.
    pub transactional_id: String,
    /// The operation to perform.
    pub operation: TxnOperation,
}

/// An operation on a transactional id.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TxnOperation {
    /// InitProducerId: fences the previous producer of the transactional id and aborts its open transaction.
    InitProducerId {
        /// The transaction timeout in milliseconds.
        timeout_ms: i32,
        /// The producer's current id and epoch, if it is recovering from an error (KIP-360).
        expected: Option<ProducerIdAndEpoch>,
        /// An unused producer id, supplied when retrying after [`TransactionError::NeedsProducerId`].
        new_producer_id: Option<i64>,
    },
    /// AddPartitionsToTxn: adds partitions to the transaction, starting one if necessary.
    AddPartitions {
        /// The requesting producer.
        producer: ProducerIdAndEpoch,
        /// The topic names and partition indexes to add.
        partitions: Vec<(String, i32)>,
        /// Whether the client expects an epoch bump at the end of each transaction (KIP-890).
        bump_epoch: bool,
    },
    /// Rewrites the current state unchanged. A successful write proves that no other coordinator has taken over.
    ConfirmCoordinator,
    /// EndTxn: commits or aborts the transaction.
    EndTxn {
        /// The requesting producer.
        producer: ProducerIdAndEpoch,
        /// True to commit, false to abort.
        committed: bool,
        /// Whether to bump the producer epoch (KIP-890).
        bump_epoch: bool,
        /// An unused producer id, supplied when retrying after [`TransactionError::NeedsProducerId`].
        new_producer_id: Option<i64>,
    },
}

/// The result of a request. On success, the id and epoch that the producer must use next.
pub type TxnResponse = Result<ProducerIdAndEpoch, TransactionError>;

/// The reason why a transaction request failed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, thiserror::Error)]
pub enum TransactionError {
    /// INVALID_REQUEST (42).
    #[error("the transactional id is empty or too long")]
    InvalidRequest,
    /// INVALID_TRANSACTION_TIMEOUT (50).
    #[error("the transaction timeout must be positive and at most transaction.max.timeout.ms")]
    InvalidTransactionTimeout,
    /// INVALID_PRODUCER_ID_MAPPING (49).
    #[error("the producer id is not assigned to this transactional id")]
    InvalidProducerIdMapping,
    /// PRODUCER_FENCED (90).
    #[error("the producer was fenced by a newer producer with the same transactional id")]
    ProducerFenced,
    /// CONCURRENT_TRANSACTIONS (51). The client should retry.
    #[error("the previous transaction is still completing; retry the request")]
    ConcurrentTransactions,
    /// INVALID_TXN_STATE (48).
    #[error("the operation is not valid in the current transaction state")]
    InvalidTxnState,
    /// TRANSACTION_ABORTABLE (120).
    #[error("the partition is not part of the transaction")]
    TransactionAbortable,
    /// COORDINATOR_NOT_AVAILABLE (15). The coordinator is at capacity.
    #[error("the transaction coordinator is at capacity")]
    CoordinatorNotAvailable,
    /// NOT_COORDINATOR (16). The state change could not be made durable.
    #[error("this broker is not the coordinator for the transactional id")]
    NotCoordinator,
    /// UNKNOWN_SERVER_ERROR (−1). The state record would exceed the maximum batch size.
    #[error("the transaction has too many partitions")]
    UnknownServerError,
    /// Internal and never sent to clients. The caller must allocate a producer id and repeat the request with it.
    #[error("a new producer id must be allocated")]
    NeedsProducerId,
}

/// The key and value of a state record. A value of `None` is a tombstone.
pub(super) type Record = (Vec<u8>, Option<Vec<u8>>);

/// An action that the coordinator's caller must perform.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TxnEffect {
    /// Respond to the request with this token.
    Respond(Token, TxnResponse),
    /// Append records to the coordinator's partition, then report the result with
    /// [`on_appended`](super::TxnCoordinator::on_appended).
    Append(AppendId, Vec<Record>),
    /// Write a transaction's markers to all its partitions, then call
    /// [`on_markers_written`](super::TxnCoordinator::on_markers_written).
    WriteMarkers(TxnMarkers),
}

/// The commit or abort markers to write for one transaction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TxnMarkers {
    /// The transactional id.
    pub transactional_id: String,
    /// The producer id and epoch for the markers, after any epoch bump.
    pub producer: ProducerIdAndEpoch,
    /// True for a commit, false for an abort.
    pub committed: bool,
    /// The `transaction.version` that applies to the markers. In version 2, the markers must bump the producer epoch.
    pub version: i8,
    /// The topic names and partition indexes to write to. May be empty.
    pub partitions: Vec<(String, i32)>,
}
