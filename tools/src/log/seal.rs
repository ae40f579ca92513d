//! `ringlog log seal`: completes the segments after a crash, or after a shutdown that left a backlog.
//!
//! It starts a broker on a free loopback port and stops it. Recovery replays the journals, and the shutdown backfills
//! the segments and truncates them to their exact lengths.

use std::path::{Path, PathBuf};

use anyhow::Context;
use server::config::{Config, ConfigSources};
use server::cores::CpuSelection;

/// `ringlog log seal`
#[derive(clap::Args, Clone, Debug)]
pub(super) struct SealArgs {
    /// Data directory of a stopped broker
    path: PathBuf,
}

/// Seals the directory. Returns the number of cores whose journals were drained.
///
/// # Errors
/// If it is no data directory, or is in use, or a disk operation fails.
pub(super) fn seal(args: &SealArgs) -> anyhow::Result<usize> {
    let cores = cores_of(&args.path)?;
    let flag = |name: &str, value: String| (name.to_owned(), value);
    let flags = vec![
        flag("log.dirs", args.path.to_string_lossy().into_owned()),
        flag("listeners", "127.0.0.1:0".to_owned()),
        // A read-only broker needs no quorum, and deletes nothing under the default retention settings.
        flag("server.read_only", "true".to_owned()),
        flag("journal.backlog_bytes", "0".to_owned()),
        flag("node.id", node_id(&args.path)?.to_string()),
    ];
    let mut config = Config::load(&ConfigSources { flags, ..ConfigSources::default() })
        .map_err(server::StartError::from)?;
    // There may be fewer CPUs here than the broker had.
    config.cores = CpuSelection::These(vec![0; cores]);
    server::start(config)?.stop()?;
    Ok(cores)
}

/// How many cores the broker ran on: as many seal it, so that no partition has to move.
fn cores_of(data: &Path) -> anyhow::Result<usize> {
    let dir = data.join("cores");
    let entries = std::fs::read_dir(&dir).with_context(|| {
        format!("{} is not an initialized data directory: cannot read cores/", data.display())
    })?;
    let numbers = entries.filter_map(|e| e.ok()?.file_name().to_str()?.parse::<usize>().ok());
    numbers
        .max()
        .map(|last| last + 1)
        .with_context(|| format!("{} contains no core directories", dir.display()))
}

fn node_id(data: &Path) -> anyhow::Result<i64> {
    let path = data.join("node.json");
    let text = std::fs::read_to_string(&path).with_context(|| path.display().to_string())?;
    let node: serde_json::Value = serde_json::from_str(&text).with_context(|| path.display().to_string())?;
    node["node_id"].as_i64().with_context(|| format!("{} has no node_id field", path.display()))
}
