//! The engine's refusals as Kafka's error codes.

use std::borrow::Cow;

use wire::ErrorCode;

use crate::controller::{Refused, Why};
use crate::fetch::SessionError;
use crate::log::producers::ProducerError;
use crate::node::control::ControlError;
use crate::record::{BatchError, Blame};
use crate::shard::{AppendError, DeleteRecordsError, FetchError};

/// A refusal: Kafka's code, and a sentence for the client's user.
pub(crate) type Fault = (ErrorCode, String);

/// What a producer is told about a batch that was not accepted.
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

/// What a producer is told about an append that was not made.
pub(crate) fn of_append(error: &AppendError) -> ErrorCode {
    match error {
        // It went away while the request was on its way.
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

/// What a consumer is told.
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

/// What a client is told about records that were not deleted.
pub(crate) fn of_delete_records(error: &DeleteRecordsError) -> ErrorCode {
    match error {
        DeleteRecordsError::UnknownPartition => ErrorCode::UnknownTopicOrPartition,
        DeleteRecordsError::Moved => ErrorCode::NotLeaderOrFollower,
        DeleteRecordsError::OutOfRange { .. } => ErrorCode::OffsetOutOfRange,
        DeleteRecordsError::Offline => ErrorCode::KafkaStorageError,
    }
}

/// What a client is told whose request does not fit its fetch session.
pub(crate) fn of_session(error: &SessionError) -> ErrorCode {
    match error {
        SessionError::NotFound { .. } => ErrorCode::FetchSessionIdNotFound,
        SessionError::Epoch { .. } => ErrorCode::InvalidFetchSessionEpoch,
        SessionError::Form { .. } => ErrorCode::FetchSessionTopicIdError,
    }
}

/// What a client is told about a change that the controller refused.
pub(crate) fn of_refusal(refused: &Refused) -> ErrorCode {
    match refused.why {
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

/// What a client is told when the metadata log did not take a change.
pub(crate) fn of_control(error: &ControlError) -> (ErrorCode, String) {
    if !matches!(error, ControlError::Lost(_)) {
        tracing::error!(%error, "a change of the cluster was not made");
    }
    let code = match error {
        ControlError::TimedOut | ControlError::NoLeader | ControlError::Overtaken | ControlError::InDoubt => {
            ErrorCode::RequestTimedOut
        }
        _ => ErrorCode::KafkaStorageError,
    };
    (code, error.to_string())
}

/// What whoever may not do something to the whole cluster is told, in Kafka's words.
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

/// An outcome as answers have it.
pub(crate) fn told(outcome: Result<(), Fault>) -> (ErrorCode, Option<Cow<'static, str>>) {
    match outcome {
        Ok(()) => (ErrorCode::None, None),
        Err((code, message)) => (code, Some(Cow::Owned(message))),
    }
}
