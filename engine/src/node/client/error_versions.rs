//! Replaces the error codes that a request version predates. Clients treat a code that they do not expect as fatal, so
//! older versions get the same substitutes as from Kafka.

use wire::{ApiKey, ErrorCode};

/// Returns the error code to send in place of `code` in this version of the API.
pub(crate) fn error_for_version(key: ApiKey, version: i16, code: ErrorCode) -> ErrorCode {
    let (first_version, substitute) = match (key, code) {
        (ApiKey::Produce, ErrorCode::TransactionAbortable) => (11, ErrorCode::InvalidTxnState),
        (ApiKey::Fetch, ErrorCode::KafkaStorageError) => (6, ErrorCode::NotLeaderOrFollower),
        (ApiKey::ListOffsets, ErrorCode::OffsetNotAvailable) => (5, ErrorCode::LeaderNotAvailable),
        (ApiKey::Metadata, ErrorCode::ListenerNotFound) => (6, ErrorCode::LeaderNotAvailable),
        (ApiKey::DeleteTopics, ErrorCode::TopicDeletionDisabled) => (3, ErrorCode::InvalidRequest),
        (ApiKey::InitProducerId, ErrorCode::ProducerFenced) => (4, ErrorCode::InvalidProducerEpoch),
        (
            ApiKey::AddPartitionsToTxn | ApiKey::AddOffsetsToTxn | ApiKey::EndTxn,
            ErrorCode::ProducerFenced,
        ) => (2, ErrorCode::InvalidProducerEpoch),
        (ApiKey::TxnOffsetCommit, ErrorCode::CoordinatorLoadInProgress) => {
            (2, ErrorCode::CoordinatorNotAvailable)
        }
        (ApiKey::TxnOffsetCommit, ErrorCode::TransactionAbortable) => (4, ErrorCode::InvalidTxnState),
        (ApiKey::TxnOffsetCommit, ErrorCode::StaleMemberEpoch | ErrorCode::GroupIdNotFound) => {
            (6, ErrorCode::IllegalGeneration)
        }
        _ => return code,
    };
    if version < first_version { substitute } else { code }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `request_versions.py` in the client tests covers the errors that a healthy broker can return.
    #[test]
    fn errors_of_disk_faults_and_failovers_are_replaced_only_in_older_versions() {
        for (key, last_old_version, code, substitute) in [
            (ApiKey::Fetch, 5, ErrorCode::KafkaStorageError, ErrorCode::NotLeaderOrFollower),
            (ApiKey::ListOffsets, 4, ErrorCode::OffsetNotAvailable, ErrorCode::LeaderNotAvailable),
            (
                ApiKey::TxnOffsetCommit,
                1,
                ErrorCode::CoordinatorLoadInProgress,
                ErrorCode::CoordinatorNotAvailable,
            ),
        ] {
            assert_eq!(error_for_version(key, last_old_version, code), substitute);
            assert_eq!(error_for_version(key, last_old_version + 1, code), code);
            assert_eq!(error_for_version(ApiKey::Produce, 3, code), code);
        }
    }
}
