//! Maps engine errors to Kafka error codes.

use std::borrow::Cow;

use wire::ErrorCode;

use crate::controller::{Refused, Why};
use crate::fetch::SessionError;
use crate::log::producers::ProducerError;
use crate::node::control::ControlError;
use crate::record::{BatchError, Blame};
use crate::shard::{AppendError, DeleteRecordsError, FetchError};

/// A Kafka error code with a human-readable message.
pub(crate) type Fault = (ErrorCode, String);

/// Returns the error code for a batch that failed validation.
pub(crate) fn of_batch(error: &BatchError) -> ErrorCode {
    match error.blame() {
        Blame::Corrupt => ErrorCode::CorruptMessage,
        Blame::InvalidRecord => ErrorCode::InvalidRecord,
        Blame::TooLarge => ErrorCode::MessageTooLarge,
        Blame::LargerThanSegment => ErrorCode::RecordListTooLarge,
        Blame::UnsupportedCompression => ErrorCode::UnsupportedCompressionType,
        Blame::InvalidTimestamp => ErrorCode::InvalidTimestamp,
        Blame::Transactional => ErrorCode::InvalidTxnState,
    }
}

/// Returns the error code for a failed append.
pub(crate) fn of_append(error: &AppendError) -> ErrorCode {
    match error {
        // The partition was removed while the request was in flight.
        AppendError::UnknownPartition => ErrorCode::UnknownTopicOrPartition,
        AppendError::Moved => ErrorCode::NotLeaderOrFollower,
        AppendError::Offline | AppendError::NoSpace | AppendError::NoRoom => ErrorCode::KafkaStorageError,
        AppendError::NotLeader | AppendError::NotNext => ErrorCode::NotLeaderOrFollower,
        AppendError::LargerThanSegment { .. } => ErrorCode::RecordListTooLarge,
        AppendError::Producer(error) => of_producer(error),
    }
}

fn of_producer(error: &ProducerError) -> ErrorCode {
    match error {
        ProducerError::OutOfOrder { .. } => ErrorCode::OutOfOrderSequenceNumber,
        ProducerError::Old { .. } => ErrorCode::DuplicateSequenceNumber,
        ProducerError::InvalidEpoch { .. } => ErrorCode::InvalidProducerEpoch,
        ProducerError::CoordinatorFenced { .. } => ErrorCode::TransactionCoordinatorFenced,
        ProducerError::TooManyOpen { .. } => ErrorCode::PolicyViolation,
        ProducerError::NotInTransaction { .. } | ProducerError::Unverified { .. } => {
            ErrorCode::InvalidTxnState
        }
    }
}

/// Returns the error code for a failed read.
pub(crate) fn of_fetch(error: &FetchError) -> ErrorCode {
    match error {
        FetchError::UnknownPartition => ErrorCode::UnknownTopicOrPartition,
        FetchError::Moved => ErrorCode::NotLeaderOrFollower,
        FetchError::OutOfRange(_) => ErrorCode::OffsetOutOfRange,
        FetchError::Unsettled => ErrorCode::OffsetNotAvailable,
        FetchError::Disk(_) | FetchError::Repairing(_) => ErrorCode::KafkaStorageError,
        FetchError::Fenced(range) if !range.cause.is_lasting() => ErrorCode::KafkaStorageError,
        FetchError::Damaged(_) | FetchError::Fenced(_) => ErrorCode::CorruptMessage,
    }
}

/// Returns the error code for a failed record deletion.
pub(crate) fn of_delete_records(error: &DeleteRecordsError) -> ErrorCode {
    match error {
        DeleteRecordsError::UnknownPartition => ErrorCode::UnknownTopicOrPartition,
        DeleteRecordsError::Moved => ErrorCode::NotLeaderOrFollower,
        DeleteRecordsError::OutOfRange { .. } => ErrorCode::OffsetOutOfRange,
        DeleteRecordsError::Offline => ErrorCode::KafkaStorageError,
    }
}

/// Returns the error code for a request that does not match its fetch session.
pub(crate) fn of_session(error: &SessionError) -> ErrorCode {
    match error {
        SessionError::NotFound { .. } => ErrorCode::FetchSessionIdNotFound,
        SessionError::Epoch { .. } => ErrorCode::InvalidFetchSessionEpoch,
        SessionError::Form { .. } => ErrorCode::FetchSessionTopicIdError,
    }
}

/// Returns the error code for a change that the controller rejected.
pub(crate) fn of_refusal(rejection: &Refused) -> ErrorCode {
    match rejection.why {
        Why::UnknownTopicOrPartition => ErrorCode::UnknownTopicOrPartition,
        Why::UnknownTopicId => ErrorCode::UnknownTopicId,
        Why::InvalidTopic => ErrorCode::InvalidTopicException,
        Why::TopicAlreadyExists => ErrorCode::TopicAlreadyExists,
        Why::InvalidPartitions => ErrorCode::InvalidPartitions,
        Why::InvalidReplicationFactor => ErrorCode::InvalidReplicationFactor,
        Why::InvalidReplicaAssignment => ErrorCode::InvalidReplicaAssignment,
        Why::InvalidConfig => ErrorCode::InvalidConfig,
        Why::InvalidRequest => ErrorCode::InvalidRequest,
        Why::PolicyViolation => ErrorCode::PolicyViolation,
        Why::TopicDeletionDisabled => ErrorCode::TopicDeletionDisabled,
        Why::NoReassignmentInProgress => ErrorCode::NoReassignmentInProgress,
        Why::ElectionNotNeeded => ErrorCode::ElectionNotNeeded,
        Why::PreferredLeaderNotAvailable => ErrorCode::PreferredLeaderNotAvailable,
        Why::EligibleLeadersNotAvailable => ErrorCode::EligibleLeadersNotAvailable,
        Why::UnknownBroker => ErrorCode::BrokerIdNotRegistered,
    }
}

/// Returns the error code and message for a metadata change that failed to commit. Also logs the failure, unless the
/// data directory was lost, which is logged once elsewhere.
pub(crate) fn of_control(error: &ControlError) -> (ErrorCode, String) {
    if !matches!(error, ControlError::Lost(_)) {
        tracing::error!(%error, "failed to commit a cluster metadata change");
    }
    let code = match error {
        ControlError::TimedOut | ControlError::NoLeader | ControlError::Overtaken | ControlError::InDoubt => {
            ErrorCode::RequestTimedOut
        }
        _ => ErrorCode::KafkaStorageError,
    };
    (code, error.to_string())
}

/// Pairs an authorization error code with Kafka's message for it.
pub(crate) fn of_permit(code: ErrorCode) -> Fault {
    let message = match code {
        ErrorCode::ClusterAuthorizationFailed => "Cluster authorization failed.",
        ErrorCode::GroupAuthorizationFailed => "Group authorization failed.",
        ErrorCode::TopicAuthorizationFailed => "Topic authorization failed.",
        ErrorCode::TransactionalIdAuthorizationFailed => "Transactional Id authorization failed.",
        _ => "",
    };
    (code, message.to_owned())
}

/// Converts a result to the `error_code` and `error_message` fields of a response.
pub(crate) fn told(outcome: Result<(), Fault>) -> (ErrorCode, Option<Cow<'static, str>>) {
    match outcome {
        Ok(()) => (ErrorCode::None, None),
        Err((code, message)) => (code, Some(Cow::Owned(message))),
    }
}
