//! Shared by the transaction APIs: maps transaction coordinator errors to Kafka error codes.

use coordinator::txn::TransactionError;
use wire::ErrorCode;

use super::run::TxnCoordinatorError;
use crate::node::client::errors;

/// Returns the error code for a failed transaction operation.
pub(crate) fn from_failure(failure: &TxnCoordinatorError) -> ErrorCode {
    match failure {
        TxnCoordinatorError::Transaction(error) => from_transaction_error(*error),
        TxnCoordinatorError::NotReady(unready) => errors::from_unavailable(*unready),
        TxnCoordinatorError::Control(error) => errors::from_control_error(error).0,
    }
}

/// Returns the error code for a request that the transaction coordinator rejected.
pub(crate) fn from_transaction_error(error: TransactionError) -> ErrorCode {
    match error {
        TransactionError::InvalidRequest => ErrorCode::InvalidRequest,
        TransactionError::InvalidTransactionTimeout => ErrorCode::InvalidTransactionTimeout,
        TransactionError::InvalidProducerIdMapping => ErrorCode::InvalidProducerIdMapping,
        TransactionError::ProducerFenced => ErrorCode::ProducerFenced,
        TransactionError::ConcurrentTransactions => ErrorCode::ConcurrentTransactions,
        TransactionError::InvalidTxnState => ErrorCode::InvalidTxnState,
        TransactionError::TransactionAbortable => ErrorCode::TransactionAbortable,
        TransactionError::CoordinatorNotAvailable => ErrorCode::CoordinatorNotAvailable,
        TransactionError::NotCoordinator => ErrorCode::NotCoordinator,
        TransactionError::UnknownServerError | TransactionError::NeedsProducerId => {
            ErrorCode::UnknownServerError
        }
    }
}
