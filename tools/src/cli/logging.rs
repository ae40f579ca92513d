//! The process's own log: its filter and its format.

use std::io::IsTerminal;

use tracing_subscriber::EnvFilter;

use super::LogFormat;
use super::exit::UsageError;

/// Log targets of earlier releases, with the current targets of the same code.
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

/// Returns the filter from `RINGLOG_LOG`, else from `RUST_LOG`, else `info`.
pub(super) fn filter() -> Result<EnvFilter, UsageError> {
    let parse = |directives: &str| EnvFilter::try_new(with_moved_targets(directives));
    match std::env::var("RINGLOG_LOG") {
        Ok(chosen) if !chosen.is_empty() => parse(&chosen).map_err(|e| {
            UsageError::new(format!(
                "RINGLOG_LOG={chosen:?} is not a valid log filter ({e}); examples: warn or \
                 info,server=debug"
            ))
        }),
        _ => {
            let general = std::env::var(EnvFilter::DEFAULT_ENV).ok();
            Ok(general.and_then(|chosen| parse(&chosen).ok()).unwrap_or_else(|| EnvFilter::new("info")))
        }
    }
}

/// Repeats each directive for the current targets of the code that it selected in earlier releases.
fn with_moved_targets(directives: &str) -> String {
    let mut added = Vec::new();
    for directive in directives.split(',') {
        let (target, level) = directive.split_at(directive.find('=').unwrap_or(directive.len()));
        for (old, new) in MOVED_TARGETS {
            if let Some(submodule) = target.strip_prefix(old) {
                added.push((target.len(), format!("{new}{submodule}{level},")));
            } else if !target.is_empty() && old.starts_with(target) {
                added.push((target.len(), format!("{new}{level},")));
            }
        }
    }
    // The last directive for a target wins, so the user's own come last, after those from more specific targets.
    added.sort_by_key(|(specificity, _)| *specificity);
    added.into_iter().map(|(_, directive)| directive).collect::<String>() + directives
}

/// Sends the log to standard error.
pub(super) fn start(format: Option<LogFormat>, filter: EnvFilter) {
    let terminal = std::io::stderr().is_terminal();
    let builder = tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr);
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
    }
}
