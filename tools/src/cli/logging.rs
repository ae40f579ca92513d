//! The process's own log: its filter, its format and its destination.

use std::io::{IsTerminal, Write};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use commands::exit::UsageError;
use server::RunningBroker;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::writer::BoxMakeWriter;

use super::LogFormat;
use super::log_queue::LogQueue;

/// How long an exiting process waits for its queued log lines.
const FLUSH_WAIT: Duration = Duration::from_secs(5);

/// The queue in front of standard error. Without it, each thread writes its own lines.
static QUEUE: OnceLock<Arc<LogQueue>> = OnceLock::new();

/// Each log target of an earlier release, paired with the current target of the same code.
const MOVED_TARGETS: [(&str, &str); 14] = [
    ("engine::config", "metadata::config"),
    ("engine::controller", "cluster::controller"),
    ("engine::group", "coordinator::group"),
    ("engine::journal", "storage::journal"),
    ("engine::log", "storage::log"),
    ("engine::metadata", "metadata"),
    ("engine::partition", "storage::partition"),
    ("engine::peer", "cluster::peer"),
    ("engine::quorum", "cluster::quorum"),
    ("engine::replica", "cluster::replica"),
    ("engine::security", "metadata::security"),
    ("engine::shard", "storage::shard"),
    ("engine::txn", "coordinator::txn"),
    ("store", "runtime"),
];

/// Modules that moved into a new intermediate module, which changed their log targets. Each entry has the former
/// parent, the intermediate module and the names of the moved modules.
const GROUPED_MODULES: [(&str, &str, &[&str]); 11] = [
    ("engine::shard::", "context", &["clock", "health"]),
    ("engine::shard::", "disk", &["files", "recycler", "space"]),
    ("engine::shard::", "maintenance", &["cleaner", "retention", "scrubber"]),
    ("engine::shard::", "read", &["reader", "verifier"]),
    ("engine::shard::", "replication", &["copier", "set_aside", "truncation"]),
    ("engine::shard::", "startup", &["inventory", "recovery"]),
    (
        "engine::shard::",
        "write",
        &["backfill", "backlog", "checkpoint", "commit", "journal", "journal_watch", "writer"],
    ),
    ("engine::node::requests::", "clients", &["sasl_authenticate"]),
    ("engine::node::requests::", "cluster_admin", &["alter_replica_log_dirs"]),
    ("engine::node::requests::", "common", &["internal_topics"]),
    ("engine::node::requests::", "topics", &["metadata"]),
];

/// `object_store` logs every retry, which would flood the log while the bucket is down. The broker reports the failures
/// itself. A later directive for the same target overrides this one.
const QUIET_LIBRARIES: &str = "object_store=off,";

/// Returns the filter from `RINGLOG_LOG`, else from `RUST_LOG`, else `info`.
pub(super) fn filter() -> Result<EnvFilter, UsageError> {
    let parse = |directives: &str| {
        let quiet = if directives.is_empty() { "" } else { QUIET_LIBRARIES };
        EnvFilter::try_new(format!("{quiet}{}", with_moved_targets(directives)))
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

/// Keeps log filters from earlier releases working. Each directive for a moved module is repeated for the module's
/// current target, unless the filter already names that target.
fn with_moved_targets(directives: &str) -> String {
    let parsed: Vec<(&str, &str)> = directives
        .split(',')
        .map(|directive| directive.split_at(directive.find('=').unwrap_or(directive.len())))
        .filter(|(target, _)| !target.is_empty())
        .collect();
    let is_named = |new: &str| parsed.iter().any(|(target, _)| new.starts_with(target));
    let mut added = Vec::new();
    for &(target, level) in &parsed {
        let grouped = with_group(target);
        let moved = MOVED_TARGETS.iter().filter(|(_, new)| !is_named(new)).filter_map(|(old, new)| {
            let submodule = grouped.strip_prefix(old).or(old.starts_with(target).then_some(""))?;
            Some(format!("{new}{submodule}"))
        });
        let regrouped = (grouped != target && grouped.starts_with("engine::node")).then(|| grouped.clone());
        added.extend(moved.chain(regrouped).map(|new| (target.len(), format!("{new}{level},"))));
    }
    // The last directive for a target wins, so put the directives derived from more specific targets last.
    added.sort_by_key(|(specificity, _)| *specificity);
    added.into_iter().map(|(_, directive)| directive).collect::<String>() + directives
}

/// Returns the current path of a log target that names one of `GROUPED_MODULES`. Other targets are returned
/// unchanged.
fn with_group(target: &str) -> String {
    let grouped = GROUPED_MODULES.iter().find_map(|(parent, group, modules)| {
        let path = target.strip_prefix(parent)?;
        modules.contains(&path.split("::").next()?).then(|| format!("{parent}{group}::{path}"))
    });
    grouped.unwrap_or_else(|| target.to_owned())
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

#[cfg(test)]
mod tests {
    use super::with_moved_targets;

    #[test]
    fn filters_of_earlier_releases_also_select_the_moved_code() {
        assert_eq!(with_moved_targets("warn,server=debug"), "warn,server=debug");
        assert_eq!(with_moved_targets("store::disk=trace"), "runtime::disk=trace,store::disk=trace");
        let filter = with_moved_targets("engine::shard=off,engine=debug");
        let for_shard: Vec<&str> = filter.split(',').filter(|d| d.starts_with("storage::shard")).collect();
        assert_eq!(for_shard, ["storage::shard=debug", "storage::shard=off"]);
        assert!(filter.contains("cluster::quorum=debug"), "{filter}");
        for (old, new) in [
            ("engine::shard::cleaner=debug", "storage::shard::maintenance::cleaner=debug"),
            ("engine::node::requests::metadata=off", "engine::node::requests::topics::metadata=off"),
        ] {
            assert_eq!(with_moved_targets(old), format!("{new},{old}"));
        }
    }

    #[test]
    fn a_directive_for_a_current_log_target_overrides_one_for_its_former_name() {
        let filter = with_moved_targets("engine=warn,storage=debug");
        assert!(!filter.contains("storage::") && filter.contains("cluster::quorum=warn"), "{filter}");
    }
}
