//! Maps engine errors to Kafka error codes.

use std::borrow::Cow;

use base::record::{BatchError, BatchErrorKind};
use cluster::controller::{ControllerError, ControllerErrorKind};
use coordinator::group::GroupError;
use storage::log::producers::ProducerError;
use storage::shard::{AppendError, DeleteRecordsError, FetchError};
use wire::ErrorCode;

use crate::node::client::fetch::session::SessionError;
use crate::node::control::quorum::error::ControlError;
use crate::node::coordination::coordinators::host::CoordinatorNotReady;

/// A Kafka error code with a human-readable message.
pub(crate) type ApiError = (ErrorCode, String);

/// Returns the error code for a batch that failed validation.
pub(crate) fn from_batch_error(error: &BatchError) -> ErrorCode {
    match error.error_kind_for_client() {
        BatchErrorKind::Corrupt => ErrorCode::CorruptMessage,
        BatchErrorKind::InvalidRecord => ErrorCode::InvalidRecord,
        BatchErrorKind::TooLarge => ErrorCode::MessageTooLarge,
        BatchErrorKind::LargerThanSegment => ErrorCode::RecordListTooLarge,
        BatchErrorKind::UnsupportedCompression => ErrorCode::UnsupportedCompressionType,
        BatchErrorKind::InvalidTimestamp => ErrorCode::InvalidTimestamp,
        BatchErrorKind::Transactional => ErrorCode::InvalidTxnState,
    }
}

/// Returns the error code for a failed append.
pub(crate) fn from_append_error(error: &AppendError) -> ErrorCode {
    match error {
        // The partition was removed while the request was in flight.
        AppendError::UnknownPartition => ErrorCode::UnknownTopicOrPartition,
        AppendError::Moved => ErrorCode::NotLeaderOrFollower,
        AppendError::Offline | AppendError::NoSpace | AppendError::Backpressure => {
            ErrorCode::KafkaStorageError
        }
        AppendError::NotLeader | AppendError::NonContiguous => ErrorCode::NotLeaderOrFollower,
        AppendError::LargerThanSegment { .. } => ErrorCode::RecordListTooLarge,
        AppendError::Producer(error) => from_producer_error(error),
    }
}

fn from_producer_error(error: &ProducerError) -> ErrorCode {
    match error {
        ProducerError::OutOfOrder { .. } => ErrorCode::OutOfOrderSequenceNumber,
        ProducerError::Old { .. } => ErrorCode::DuplicateSequenceNumber,
        ProducerError::InvalidEpoch { .. } => ErrorCode::InvalidProducerEpoch,
        ProducerError::CoordinatorFenced { .. } => ErrorCode::TransactionCoordinatorFenced,
        ProducerError::TooManyProducers { .. } => ErrorCode::KafkaStorageError,
        ProducerError::TooManyOpen { .. } => ErrorCode::PolicyViolation,
        ProducerError::NotInTransaction { .. } => ErrorCode::InvalidTxnState,
        // The batch may belong to a valid transaction that a new coordinator has begun. The retry is verified again,
        // and the coordinator rejects it if its transaction has ended. All producers retry this code.
        ProducerError::Unverified { .. } => ErrorCode::NotEnoughReplicas,
    }
}

/// Returns the error code for a failed read.
pub(crate) fn from_fetch_error(error: &FetchError) -> ErrorCode {
    match error {
        FetchError::UnknownPartition => ErrorCode::UnknownTopicOrPartition,
        FetchError::Moved => ErrorCode::NotLeaderOrFollower,
        FetchError::OutOfRange(_) => ErrorCode::OffsetOutOfRange,
        FetchError::HighWatermarkUnknown => ErrorCode::OffsetNotAvailable,
        FetchError::Disk(_) | FetchError::Repairing(_) => ErrorCode::KafkaStorageError,
        FetchError::Remote(_) | FetchError::RemoteTimeout => ErrorCode::KafkaStorageError,
        FetchError::Quarantined(range) if !range.cause.is_lasting() => ErrorCode::KafkaStorageError,
        FetchError::Corrupt(_) | FetchError::Quarantined(_) => ErrorCode::CorruptMessage,
        FetchError::EndLost(_) => ErrorCode::CorruptMessage,
    }
}

/// Returns the error code for a failed record deletion.
pub(crate) fn from_delete_records_error(error: &DeleteRecordsError) -> ErrorCode {
    match error {
        DeleteRecordsError::UnknownPartition => ErrorCode::UnknownTopicOrPartition,
        DeleteRecordsError::Moved => ErrorCode::NotLeaderOrFollower,
        DeleteRecordsError::OutOfRange { .. } => ErrorCode::OffsetOutOfRange,
        DeleteRecordsError::Offline => ErrorCode::KafkaStorageError,
    }
}

/// Returns the error code for a request that does not match its fetch session.
pub(crate) fn from_session_error(error: &SessionError) -> ErrorCode {
    match error {
        SessionError::NotFound { .. } => ErrorCode::FetchSessionIdNotFound,
        SessionError::Epoch { .. } => ErrorCode::InvalidFetchSessionEpoch,
        SessionError::Form { .. } => ErrorCode::FetchSessionTopicIdError,
    }
}

/// Returns the error code for a change that the controller rejected.
pub(crate) fn from_rejection(rejection: &ControllerError) -> ErrorCode {
    match rejection.kind {
        ControllerErrorKind::UnknownTopicOrPartition => ErrorCode::UnknownTopicOrPartition,
        ControllerErrorKind::UnknownTopicId => ErrorCode::UnknownTopicId,
        ControllerErrorKind::InvalidTopic => ErrorCode::InvalidTopicException,
        ControllerErrorKind::TopicAlreadyExists => ErrorCode::TopicAlreadyExists,
        ControllerErrorKind::InvalidPartitions => ErrorCode::InvalidPartitions,
        ControllerErrorKind::InvalidReplicationFactor => ErrorCode::InvalidReplicationFactor,
        ControllerErrorKind::InvalidReplicaAssignment => ErrorCode::InvalidReplicaAssignment,
        ControllerErrorKind::InvalidConfig => ErrorCode::InvalidConfig,
        ControllerErrorKind::InvalidRequest => ErrorCode::InvalidRequest,
        ControllerErrorKind::PolicyViolation => ErrorCode::PolicyViolation,
        ControllerErrorKind::TopicDeletionDisabled => ErrorCode::TopicDeletionDisabled,
        ControllerErrorKind::NoReassignmentInProgress => ErrorCode::NoReassignmentInProgress,
        ControllerErrorKind::ElectionNotNeeded => ErrorCode::ElectionNotNeeded,
        ControllerErrorKind::PreferredLeaderNotAvailable => ErrorCode::PreferredLeaderNotAvailable,
        ControllerErrorKind::EligibleLeadersNotAvailable => ErrorCode::EligibleLeadersNotAvailable,
        ControllerErrorKind::UnknownBroker => ErrorCode::BrokerIdNotRegistered,
    }
}

/// Returns the error code and message for a metadata change that failed to commit. Also logs the failure, unless the
/// data directory was lost, which is logged once elsewhere.
pub(crate) fn from_control_error(error: &ControlError) -> (ErrorCode, String) {
    if !matches!(error, ControlError::DirectoryLost(_)) {
        tracing::error!(%error, "failed to commit a cluster metadata change");
    }
    let code = match error {
        ControlError::TimedOut | ControlError::NoLeader | ControlError::Conflict | ControlError::InDoubt => {
            ErrorCode::RequestTimedOut
        }
        _ => ErrorCode::KafkaStorageError,
    };
    (code, error.to_string())
}

/// Pairs an authorization error code with Kafka's message for it.
pub(crate) fn authorization_failure(code: ErrorCode) -> ApiError {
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
pub(crate) fn error_fields(outcome: Result<(), ApiError>) -> (ErrorCode, Option<Cow<'static, str>>) {
    match outcome {
        Ok(()) => (ErrorCode::None, None),
        Err((code, message)) => (code, Some(Cow::Owned(message))),
    }
}

/// Returns the error code for a coordinator that cannot serve requests.
pub(crate) fn from_unavailable(unready: CoordinatorNotReady) -> ErrorCode {
    match unready {
        CoordinatorNotReady::Loading => ErrorCode::CoordinatorLoadInProgress,
        CoordinatorNotReady::Unavailable => ErrorCode::NotCoordinator,
        CoordinatorNotReady::NotWritable => ErrorCode::CoordinatorNotAvailable,
    }
}

/// Returns the error code for a request that the group coordinator rejected.
pub(crate) fn from_group_error(error: GroupError) -> ErrorCode {
    match error {
        GroupError::InvalidGroupId => ErrorCode::InvalidGroupId,
        GroupError::InvalidSessionTimeout => ErrorCode::InvalidSessionTimeout,
        GroupError::UnknownMemberId => ErrorCode::UnknownMemberId,
        GroupError::MemberIdRequired => ErrorCode::MemberIdRequired,
        GroupError::FencedInstanceId => ErrorCode::FencedInstanceId,
        GroupError::IllegalGeneration => ErrorCode::IllegalGeneration,
        GroupError::InconsistentGroupProtocol => ErrorCode::InconsistentGroupProtocol,
        GroupError::RebalanceInProgress => ErrorCode::RebalanceInProgress,
        GroupError::GroupMaxSizeReached => ErrorCode::GroupMaxSizeReached,
        GroupError::CoordinatorNotAvailable => ErrorCode::CoordinatorNotAvailable,
        GroupError::InvalidCommitOffsetSize => ErrorCode::InvalidCommitOffsetSize,
        GroupError::OffsetMetadataTooLarge => ErrorCode::OffsetMetadataTooLarge,
        GroupError::GroupIdNotFound => ErrorCode::GroupIdNotFound,
        GroupError::NonEmptyGroup => ErrorCode::NonEmptyGroup,
        GroupError::GroupSubscribedToTopic => ErrorCode::GroupSubscribedToTopic,
        GroupError::InvalidRequest => ErrorCode::InvalidRequest,
        GroupError::FencedMemberEpoch => ErrorCode::FencedMemberEpoch,
        GroupError::StaleMemberEpoch => ErrorCode::StaleMemberEpoch,
        GroupError::UnreleasedInstanceId => ErrorCode::UnreleasedInstanceId,
        GroupError::UnsupportedAssignor => ErrorCode::UnsupportedAssignor,
        GroupError::UnsupportedVersion => ErrorCode::UnsupportedVersion,
        GroupError::InvalidRegularExpression => ErrorCode::InvalidRegularExpression,
        GroupError::StreamsInvalidTopology => ErrorCode::StreamsInvalidTopology,
        GroupError::NotCoordinator => ErrorCode::NotCoordinator,
        GroupError::UnknownServerError => ErrorCode::UnknownServerError,
        GroupError::InvalidProducerEpoch => ErrorCode::InvalidProducerEpoch,
    }
}

/// Converts a coordinator result to an error code.
pub(crate) fn from_group_result(result: Result<(), GroupError>) -> ErrorCode {
    result.map_or_else(from_group_error, |()| ErrorCode::None)
}
