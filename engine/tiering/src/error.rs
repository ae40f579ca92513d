//! The reasons that an upload or a remote read fails.

use base::io::StoreError;
use base::{Offset, PartitionKey};

/// The reason that an upload or a remote read failed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RemoteError {
    /// The store did not respond, or refused the request.
    #[error("the request for object {name} failed: {reason}")]
    Unavailable {
        /// The object's name.
        name: String,
        /// The store's error.
        reason: String,
    },
    /// An object that should exist does not.
    #[error("object {name} is missing from the bucket")]
    Missing {
        /// The object's name.
        name: String,
    },
    /// The store withholds an object, for example because it is archived. The object may be intact.
    #[error("object {name} cannot be read: {reason}")]
    Unreadable {
        /// The object's name.
        name: String,
        /// The store's error.
        reason: String,
    },
    /// An object differs from what was uploaded.
    #[error("object {name} is corrupt: {reason}")]
    Corrupt {
        /// The object's name.
        name: String,
        /// The check that failed.
        reason: &'static str,
    },
    /// The remote log has no object for some of its offsets, because the record of their upload was lost.
    #[error("no known object holds the offsets from {from} up to {to} of partition {key}")]
    Gap {
        /// The partition.
        key: PartitionKey,
        /// The requested offset.
        from: Offset,
        /// The first offset of the next object.
        to: Offset,
    },
    /// The records are in the bucket, but this broker has none configured.
    #[error("the records are in tiered storage, but tiering.url is not set on this broker")]
    NoBucket,
}

impl RemoteError {
    /// Returns whether a retry may succeed without an operator's help.
    #[must_use]
    pub fn is_transient(&self) -> bool {
        matches!(self, RemoteError::Unavailable { .. })
    }

    pub(crate) fn from_store(name: &str, error: StoreError) -> RemoteError {
        match error {
            StoreError::NotFound => RemoteError::Missing { name: name.to_owned() },
            StoreError::TooShort => RemoteError::corrupt(name, "it is shorter than expected"),
            StoreError::Unreadable { reason, .. } => {
                RemoteError::Unreadable { name: name.to_owned(), reason }
            }
            StoreError::Refused(reason) | StoreError::Unavailable(reason) => {
                RemoteError::Unavailable { name: name.to_owned(), reason }
            }
        }
    }

    pub(crate) fn corrupted_in_transit(name: &str) -> RemoteError {
        RemoteError::Unavailable {
            name: name.to_owned(),
            reason: "the response was corrupted in transit".to_owned(),
        }
    }

    pub(crate) fn corrupt(name: &str, reason: &'static str) -> RemoteError {
        RemoteError::Corrupt { name: name.to_owned(), reason }
    }
}
