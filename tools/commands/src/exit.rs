//! The message and the exit code of a failed command. [`text::exit`] lists the codes.

use client::ClientError;
use server::StartError;
use text::exit::FAILED;
use text::printable::printable;

/// The exit code of `cluster status` for an unhealthy cluster. It is the same as for other failed data checks.
pub const UNWELL: u8 = text::exit::DATA_CHECK;

/// Formats an error and its causes, escaped for the terminal. Local errors keep their line breaks, which lay out
/// excerpts and suggestions. Line breaks in a broker's error are escaped, because it can quote a name that a client
/// chose.
#[must_use]
pub fn sentence(error: &anyhow::Error) -> String {
    let text = text::exit::sentence(error);
    if error.chain().any(|cause| matches!(cause.downcast_ref(), Some(ClientError::Refused { .. }))) {
        return printable(&text);
    }
    text.lines().map(printable).collect::<Vec<_>>().join("\n")
}

/// Returns the exit code for a fatal error.
#[must_use]
pub fn code(error: &anyhow::Error) -> u8 {
    match error.chain().find_map(|cause| cause.downcast_ref::<StartError>()) {
        Some(e) => u8::try_from(e.exit_code()).unwrap_or(FAILED),
        None => client::exit::code(error),
    }
}

#[cfg(test)]
mod tests {
    use anyhow::Context;
    use text::exit::{PRECONDITION, USAGE, UsageError};

    use super::*;

    #[test]
    fn startup_errors_map_to_their_own_exit_codes() {
        let error = Err::<(), _>(StartError::Precondition("no io_uring".to_string())).context("serve");
        assert_eq!(code(&error.expect_err("an error")), PRECONDITION);
        assert_eq!(code(&UsageError::new("bad flag").into()), USAGE);
    }
}
