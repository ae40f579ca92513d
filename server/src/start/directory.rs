//! Checks periodically that each log directory still exists and is writable. The cores read the result at their next
//! tick. The same thread keeps the limits of the directory's disk up to date.

use std::io;
use std::path::Path;
use std::rc::Rc;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use engine::node::LogDir;
use metadata::METADATA_DIRECTORY;
use runtime::{DirCheck, DirWatch};
use storage::shard::RateLimit;

use super::disk_limits::DiskLimitWatch;
use super::error::StartError;
use super::offline_watch::OfflineDirWatch;
use crate::runtime::Core;

const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// How long the metadata directory may reject writes before it counts as lost, which stops the broker. The delay
/// keeps a brief error from stopping the other disks too.
const OFFLINE_MAX: Duration = Duration::from_secs(30);

/// How long the broker may take to shut down after losing its metadata directory. The process then exits anyway,
/// because the shutdown may block on the failed disk.
const EXIT_DEADLINE: Duration = Duration::from_secs(30);

/// A handle to the thread that checks one directory. Dropping the handle stops the thread without joining it, because
/// the thread may be blocked on a hung disk.
#[derive(Debug)]
pub(super) struct DataDirMonitor {
    _stop: mpsc::Sender<()>,
}

impl DataDirMonitor {
    /// Starts a monitor for each online directory. All cores must already have created their files.
    pub(super) fn start_all(dirs: &[LogDir], limit: RateLimit) -> Result<Vec<DataDirMonitor>, StartError> {
        let start = |dir: &LogDir| {
            DataDirMonitor::start(dir.clone(), limit).map_err(|e| {
                StartError::failed(format!("the data directory {} cannot be watched: {e}", dir.path))
            })
        };
        dirs.iter().filter(|dir| dir.cores > 0).map(start).collect()
    }

    fn start(dir: LogDir, limit: RateLimit) -> io::Result<DataDirMonitor> {
        let cores: Vec<String> = (0..dir.cores).map(|core| format!("cores/{core}")).collect();
        let names: Vec<&str> =
            ["lock", "meta", "cores"].into_iter().chain(cores.iter().map(String::as_str)).collect();
        let mut watch = DirWatch::begin(Path::new(&dir.path), &names, &["topics"])?;
        let mut limits = DiskLimitWatch::begin(&dir, limit);
        let (_stop, stopped) = mpsc::channel();
        std::thread::Builder::new().name("data-directory".to_owned()).spawn(move || {
            while dir.status.lost_reason().is_none()
                && stopped.recv_timeout(CHECK_INTERVAL) == Err(mpsc::RecvTimeoutError::Timeout)
            {
                update_status(&dir, watch.look());
                limits.refresh_if_due();
            }
        })?;
        Ok(DataDirMonitor { _stop })
    }
}

/// Marks the metadata directory as lost if writes to it keep failing. A full disk does not count as a failure,
/// because retention can free space. This task runs on core 0 of a broker with several directories.
pub(super) async fn watch_metadata_writes(core: Rc<Core>) {
    let mut offline_for = Duration::ZERO;
    while offline_for < OFFLINE_MAX {
        runtime::executor::sleep(CHECK_INTERVAL).await;
        let is_failing = core.shard.health().is_offline() && core.shard.stats().disk_level == 0;
        offline_for = if is_failing { offline_for + CHECK_INTERVAL } else { Duration::ZERO };
    }
    let dir = &core.node.log_dirs[0];
    dir.status.mark_lost(format!(
        "the metadata directory {} cannot be written: repair its disk and restart the broker",
        dir.path
    ));
}

/// Waits for a stop signal, or until a broker with several directories loses its metadata directory. Returns the time
/// at which either happened, or `None` if the broker should restart to open one of `offline_dirs`.
pub(super) fn wait_for_stop(
    dirs: &[LogDir],
    offline_dirs: &[OfflineDirWatch],
    signals: &mpsc::Receiver<Instant>,
    before_exit: fn(),
) -> Option<Instant> {
    if dirs.len() == 1 {
        return Some(signals.recv().expect("the signal thread runs until the process exits"));
    }
    while dirs[0].status.lost_reason().is_none() {
        if let Ok(received) = signals.recv_timeout(CHECK_INTERVAL) {
            return Some(received);
        }
        for dir in offline_dirs {
            if let Some(repair) = dir.repair() {
                tracing::warn!(
                    "restarting, because the offline log directory {} {repair}",
                    dir.path.display()
                );
                return None;
            }
        }
    }
    tracing::error!("stopping the broker because its metadata directory {} has failed", dirs[0].path);
    // At the thread limit, the shutdown runs without a deadline.
    let _ = std::thread::Builder::new().spawn(move || {
        std::thread::sleep(EXIT_DEADLINE);
        before_exit();
        std::process::exit(1);
    });
    Some(Instant::now())
}

fn update_status(dir: &LogDir, check: DirCheck) {
    if let Some((path, loss)) = check.lost {
        let effect = if dir.id == METADATA_DIRECTORY {
            "This broker is offline and rejects all writes"
        } else {
            "The replicas in this log directory are offline"
        };
        let reason =
            format!("{} {loss}. {effect}: restore {} and restart the broker", path.display(), dir.path);
        tracing::error!("{reason}");
        dir.status.mark_lost(reason);
        return;
    }
    if dir.status.set_read_only(check.read_only) {
        if check.read_only {
            tracing::error!(
                data = dir.path,
                "the file system is read-only: writes are rejected until it is writable again"
            );
        } else {
            tracing::warn!(data = dir.path, "the data directory's file system is writable again");
        }
    }
}
