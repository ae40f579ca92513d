//! Detects that space has been freed in a log directory that was too full to open. Shards are assigned to directories
//! at startup, so the broker then repeats its startup.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use engine::node::LogDir;

use super::error::StartError;
use crate::config::Config;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A handle to the thread that watches one directory, whose disk may hang. Dropping the handle stops the thread.
#[derive(Debug)]
pub(super) struct SpaceWatch {
    pub(super) path: PathBuf,
    freed: Arc<AtomicBool>,
    _stop: mpsc::Sender<()>,
}

impl SpaceWatch {
    /// Must be called before recovery, so that space that is freed during the startup counts too.
    pub(super) fn start(path: &Path, config: &Config) -> Result<SpaceWatch, StartError> {
        let file_bytes = config.journal_bytes;
        let journals_bytes = file_bytes * (config.journal_files * config.cores.executors().len()) as u64;
        let ((_stop, stopped), freed) = (mpsc::channel(), Arc::new(AtomicBool::new(false)));
        let (watched, report) = (path.to_owned(), Arc::clone(&freed));
        let watch = move || {
            let free = || runtime::data_dir::space(&watched).ok().map(|space| space.free);
            let Some(initial) = free().filter(|&bytes| bytes < journals_bytes) else { return };
            while stopped.recv_timeout(CHECK_INTERVAL) == Err(mpsc::RecvTimeoutError::Timeout) {
                // Only recovery knows how much it needs. Doubling keeps the number of failed attempts small.
                if free() >= Some(2 * initial + file_bytes) {
                    report.store(true, Ordering::Relaxed);
                    return;
                }
            }
        };

        std::thread::Builder::new().spawn(watch).map_err(|error| StartError::thread(&error))?;
        Ok(SpaceWatch { path: path.to_owned(), freed, _stop })
    }

    /// Whether the startup has left the watched directory offline.
    pub(super) fn is_offline_in(&self, dirs: &[LogDir]) -> bool {
        dirs.iter().any(|dir| dir.cores == 0 && Path::new(&dir.path) == self.path)
    }

    /// Whether another attempt to open the directory is worthwhile.
    pub(super) fn poll_freed(&self) -> bool {
        self.freed.load(Ordering::Relaxed)
    }
}
