//! Topic name validation.

use super::{ControllerError, ControllerErrorKind};

/// The maximum length of a topic name, in bytes.
pub const TOPIC_NAME_BYTES_MAX: usize = 249;

/// The topic name that Kafka reserves for its metadata log.
const METADATA_TOPIC: &str = "__cluster_metadata";

/// Validates a topic name as Kafka does: 1 to 249 characters from `[a-zA-Z0-9._-]`, and not `.` or `..`.
///
/// # Errors
/// [`ControllerErrorKind::InvalidTopic`], or [`ControllerErrorKind::InvalidRequest`] for the reserved name.
pub fn check_topic_name(name: &str) -> Result<(), ControllerError> {
    let refuse = |reason: &str| {
        Err(ControllerError::new(ControllerErrorKind::InvalidTopic, format!("topic name {reason}")))
    };
    let legal = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'_' | b'-');
    match name {
        "" => refuse("is empty"),
        "." | ".." => refuse("must not be '.' or '..'"),
        METADATA_TOPIC => Err(ControllerError::new(
            ControllerErrorKind::InvalidRequest,
            format!("{METADATA_TOPIC} is reserved for the metadata log"),
        )),
        _ if name.len() > TOPIC_NAME_BYTES_MAX => {
            refuse(&format!("is {} bytes long, at most {TOPIC_NAME_BYTES_MAX} are allowed", name.len()))
        }
        _ if !name.bytes().all(legal) => refuse("may contain only ASCII letters, digits, '.', '_' and '-'"),
        _ => Ok(()),
    }
}
