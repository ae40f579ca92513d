//! Finds out which I/O backend a broker uses.

use std::sync::Once;

use crate::admin;

/// The backend that a `/metrics` page names.
pub(super) fn parse(page: &str) -> Option<String> {
    let (_, labels, _) = admin::samples(page).find(|(name, ..)| *name == "ringlog_io_backend_info")?;
    admin::label(labels, "backend").map(str::to_string)
}

/// Prints the fallback warning from a local broker's log, once for all brokers and runs of this process.
pub(super) fn show_fallback_warning(log: &str) {
    static SHOWN: Once = Once::new();
    // A quote ends the message in a JSON log.
    let warning = log.find("falling back to epoll").and_then(|at| log[at..].split(['\n', '"']).next());
    if let Some(warning) = warning {
        SHOWN.call_once(|| eprintln!("warning {warning}"));
    }
}
