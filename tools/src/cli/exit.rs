//! Exit codes: the lab's table, and the code of a broker that did not start.

use client::ClientError;
pub use perf::exit::{FAILED, INTERRUPTED, PRECONDITION, USAGE, UsageError};
use server::StartError;

use crate::printable::printable;

/// A cluster that is not well, as `cluster status` found: a check of its data, like others.
pub const UNWELL: u8 = perf::exit::DATA_CHECK;

/// An error and its causes, escaped for the terminal. Local errors keep their line breaks, which lay out excerpts and
/// suggestions. A broker's rejection does not, because it can quote a name that a client chose.
#[must_use]
pub fn sentence(error: &anyhow::Error) -> String {
    let text = perf::exit::sentence(error);
    if error.chain().any(|cause| matches!(cause.downcast_ref(), Some(ClientError::Refused { .. }))) {
        return printable(&text);
    }
    text.lines().map(printable).collect::<Vec<_>>().join("\n")
}

/// The code of an error that ends the program.
#[must_use]
pub fn code(error: &anyhow::Error) -> u8 {
    match error.chain().find_map(|cause| cause.downcast_ref::<StartError>()) {
        Some(e) => u8::try_from(e.exit_code()).unwrap_or(FAILED),
        None => perf::exit::code(error),
    }
}

#[cfg(test)]
mod tests {
    use anyhow::Context;

    use super::*;

    #[test]
    fn a_broker_that_did_not_start_has_its_own_code() {
        let error = Err::<(), _>(StartError::Precondition("no io_uring".to_string())).context("serve");
        assert_eq!(code(&error.expect_err("an error")), PRECONDITION);
        assert_eq!(code(&UsageError::new("bad flag").into()), USAGE);
    }
}
