//! `ringlog log seal`: copies all records from the journals to their segments. This is needed after a crash, or after
//! a shutdown that left some records only in the journal.
//!
//! The command starts a broker on a free loopback port and stops it. Recovery replays the journals, and the shutdown
//! completes the segments and truncates them to their exact lengths.

use std::path::{Path, PathBuf};

use anyhow::Context;
use server::config::{Config, ConfigSources};
use server::cores::CpuSelection;

use super::files::{core_dirs, data_dirs};

/// The arguments of `ringlog log seal`.
#[derive(clap::Args, Clone, Debug)]
pub(super) struct SealArgs {
    /// Data directories of a stopped broker (comma-separated)
    path: PathBuf,
}

/// Seals the directory. Returns the number of cores whose journals were drained.
///
/// # Errors
/// If the path is not a data directory, the directory is in use, or a disk operation fails.
pub(super) fn seal(args: &SealArgs) -> anyhow::Result<usize> {
    let dirs = data_dirs(&args.path)?;
    let cores = dirs.all.iter().map(|(dir, _)| cores_of(dir)).sum::<anyhow::Result<usize>>()?;
    let node =
        dirs.node.with_context(|| format!("cannot read {}", dirs.metadata.join("node.json").display()))?;
    let flag = |name: &str, value: String| (name.to_owned(), value);
    let flags = vec![
        flag("log.dirs", args.path.to_string_lossy().into_owned()),
        flag("listeners", "127.0.0.1:0".to_owned()),
        // Run the broker in read-only mode, so that it needs no quorum and does not delete records under the default
        // retention settings.
        flag("server.read_only", "true".to_owned()),
        flag("journal.backlog_bytes", "0".to_owned()),
        flag("node.id", node.0.to_string()),
    ];
    let mut config = Config::load(&ConfigSources { flags, ..ConfigSources::default() })
        .map_err(server::StartError::from)?;
    // Run all cores on CPU 0, because this machine may have fewer CPUs than the broker used.
    config.cores = CpuSelection::These(vec![0; cores]);
    config.is_cores_auto = false;
    if dirs.all.len() > 1 {
        config.shards = cores;
    }
    let broker = server::start(config)?;
    let offline = broker.log_dirs().iter().find(|dir| dir.cores == 0).cloned();
    broker.stop()?;
    if let Some(dir) = offline {
        anyhow::bail!("{} was not sealed: {}", dir.path, dir.status.lost_reason().unwrap_or_default());
    }
    Ok(cores)
}

/// Returns the number of shards in a directory. Sealing starts the same number of shards, so that no partition has to
/// move.
fn cores_of(data: &Path) -> anyhow::Result<usize> {
    let last = core_dirs(data)?.pop().map(|(core, _)| usize::from(core) + 1);
    last.with_context(|| format!("{} contains no core directories", data.join("cores").display()))
}
