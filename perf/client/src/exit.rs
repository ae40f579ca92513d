//! Maps the client's errors to exit codes.

use std::error::Error;

use text::exit::{CONNECTION, FAILED, INTERRUPTED};

use crate::ClientError;
use crate::admin::AdminUnreachable;

/// Returns the exit code for a fatal error. The outermost cause that has a code decides.
#[must_use]
pub fn code(error: &anyhow::Error) -> u8 {
    error.chain().find_map(of_cause).unwrap_or(FAILED)
}

/// Returns the exit code of `cause`, if it is an error of this crate or of [`text::exit`].
#[must_use]
pub fn of_cause(cause: &(dyn Error + 'static)) -> Option<u8> {
    if cause.is::<AdminUnreachable>() {
        return Some(CONNECTION);
    }
    cause.downcast_ref().map(of_client).or_else(|| text::exit::of_cause(cause))
}

/// Returns the exit code for a failed request.
#[must_use]
pub fn of_client(error: &ClientError) -> u8 {
    match error {
        ClientError::Interrupted => INTERRUPTED,
        ClientError::Access { .. } => CONNECTION,
        _ if error.is_connection() => CONNECTION,
        _ => FAILED,
    }
}

#[cfg(test)]
mod tests {
    use std::io;

    use anyhow::anyhow;
    use text::exit::{UsageError, sentence};

    use super::*;

    #[test]
    fn error_message_does_not_repeat_causes() {
        let source = io::Error::other("Connection refused");
        let error = anyhow::Error::from(ClientError::Connect { address: "h:1".to_string(), source });
        assert_eq!(sentence(&error), "cannot connect to h:1: Connection refused");
        assert_eq!(
            sentence(&error.context("topic list")),
            "topic list: cannot connect to h:1: Connection refused"
        );
        assert_eq!(UsageError::because(anyhow!("b").context("a")).to_string(), "a: b");
    }
}
