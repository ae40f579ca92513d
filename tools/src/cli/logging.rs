//! The process's own log: its filter, its format and its destination.

use std::io::{IsTerminal, Write};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use server::RunningBroker;
use text::exit::UsageError;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::writer::BoxMakeWriter;

use super::LogFormat;
use super::log_queue::LogQueue;

/// How long an exiting process waits for its queued log lines.
const FLUSH_WAIT: Duration = Duration::from_secs(5);

/// The queue in front of standard error. Without it, each thread writes its own lines.
static QUEUE: OnceLock<Arc<LogQueue>> = OnceLock::new();

/// `object_store` logs every retry, which would flood the log while the bucket is down. The broker reports the failures
/// itself. A later directive for the same target overrides this one.
const QUIET_LIBRARIES: &str = "object_store=off,";

/// Returns the filter from `RINGLOG_LOG`, else from `RUST_LOG`, else `info`.
pub(super) fn filter() -> Result<EnvFilter, UsageError> {
    let parse = |directives: &str| {
        let quiet = if directives.is_empty() { "" } else { QUIET_LIBRARIES };
        EnvFilter::try_new(format!("{quiet}{directives}"))
    };
    match std::env::var("RINGLOG_LOG") {
        Ok(chosen) if !chosen.is_empty() => parse(&chosen).map_err(|e| {
            UsageError::new(format!(
                "RINGLOG_LOG={chosen:?} is not a valid log filter ({e}); examples: warn or \
                 info,server=debug"
            ))
        }),
        _ => {
            let general = std::env::var(EnvFilter::DEFAULT_ENV).ok();
            Ok(general
                .and_then(|chosen| parse(&chosen).ok())
                .unwrap_or_else(|| EnvFilter::new(format!("{QUIET_LIBRARIES}info"))))
        }
    }
}

/// Makes a dedicated thread write the log. Call this before [`start`], and call [`flush`] before the process exits. If
/// the thread cannot be started, the log is written directly.
pub(super) fn start_writer_thread() {
    let Ok(queue) = LogQueue::start(std::io::stderr()) else { return };
    let queue = QUEUE.get_or_init(|| queue);
    RunningBroker::set_log_flush(flush);

    let print_panic = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        if queue.drain(FLUSH_WAIT) {
            print_panic(panic);
        } else {
            // Writing to the stalled sink would block, and the broker would keep running without this thread.
            print_line(&panic.to_string());
        }
    }));
}

/// Waits a limited time until the queued log lines are written.
pub(super) fn flush() {
    if let Some(queue) = QUEUE.get() {
        queue.drain(FLUSH_WAIT);
    }
}

/// Prints a line on standard error, after all lines that have been logged.
pub(super) fn print_line(text: &str) {
    let line = format!("{text}\n");

    // An error cannot be reported anywhere else.
    let _ = match QUEUE.get().map(Arc::as_ref) {
        Some(mut queue) => queue.write_all(line.as_bytes()),
        None => std::io::stderr().write_all(line.as_bytes()),
    };
}

/// Sends the log to standard error.
pub(super) fn start(format: Option<LogFormat>, filter: EnvFilter) {
    let writer = match QUEUE.get() {
        Some(queue) => BoxMakeWriter::new(Arc::clone(queue)),
        None => BoxMakeWriter::new(std::io::stderr),
    };
    // The subscriber would report a failed write with `eprintln!`, which panics when standard error fails.
    let builder =
        tracing_subscriber::fmt().log_internal_errors(false).with_env_filter(filter).with_writer(writer);

    let terminal = std::io::stderr().is_terminal();
    let format = format.unwrap_or(if terminal { LogFormat::Pretty } else { LogFormat::Json });
    // This fails only if a subscriber is already installed.
    let _ = match format {
        LogFormat::Pretty => builder.with_ansi(terminal).compact().try_init(),
        LogFormat::Json => builder.json().with_span_list(false).try_init(),
    };
}
