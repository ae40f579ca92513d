//! Detects that a log directory that was unmounted or too full at startup can be opened. Shards are assigned to
//! directories at startup, so the broker then repeats its startup.

use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock, mpsc};
use std::time::Duration;

use engine::node::LogDir;

use super::error::StartError;
use super::log_dirs::KnownDir;
use crate::config::Config;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A handle to the thread that watches one directory, whose disk may hang. Dropping the handle stops the thread.
#[derive(Debug)]
pub(super) struct OfflineDirWatch {
    pub(super) path: PathBuf,
    repair: Arc<OnceLock<&'static str>>,
    _stop: mpsc::Sender<()>,
}

impl OfflineDirWatch {
    /// Waits for the disk of the `absent` directory if there is one, and otherwise for free space. Must be called
    /// before recovery, so that space that is freed during the startup counts too.
    pub(super) fn start(
        path: &Path,
        absent: Option<KnownDir>,
        config: &Config,
    ) -> Result<OfflineDirWatch, StartError> {
        let file_bytes = config.journal_bytes;
        let journals_bytes = file_bytes * (config.journal_files * config.cores.executors().len()) as u64;
        let (_stop, stopped) = mpsc::channel();
        let repair = Arc::new(OnceLock::new());

        let watched = path.to_owned();
        let report = Arc::clone(&repair);
        let watch = move || {
            let (is_repaired, description) = match absent {
                Some(dir) => (wait_for_mount(&watched, &dir, &stopped), "has been mounted"),
                None => (wait_for_space(&watched, journals_bytes, file_bytes, &stopped), "has space again"),
            };
            if is_repaired {
                report.get_or_init(|| description);
            }
        };

        std::thread::Builder::new().spawn(watch).map_err(|error| StartError::thread(&error))?;
        Ok(OfflineDirWatch { path: path.to_owned(), repair, _stop })
    }

    /// Whether the startup has left the watched directory offline.
    pub(super) fn is_offline_in(&self, dirs: &[LogDir]) -> bool {
        dirs.iter().any(|dir| dir.cores == 0 && Path::new(&dir.path) == self.path)
    }

    /// Describes the change that makes another attempt to open the directory worthwhile, if there has been one.
    pub(super) fn repair(&self) -> Option<&'static str> {
        self.repair.get().copied()
    }
}

/// Returns whether a disk was mounted that holds `dir`. The disk is checked only once, because an operator who mounts
/// another disk may still be preparing it, or copying the directory to it.
fn wait_for_mount(path: &Path, dir: &KnownDir, stopped: &mpsc::Receiver<()>) -> bool {
    wait_until(stopped, || !dir.is_unmounted(path)) && dir.is_at(path)
}

/// Returns whether the disk had no space for the journals, and has gained some.
fn wait_for_space(path: &Path, journals_bytes: u64, file_bytes: u64, stopped: &mpsc::Receiver<()>) -> bool {
    let free = || runtime::data_dir::space(path).ok().map(|space| space.free);
    let Some(initial) = free().filter(|&bytes| bytes < journals_bytes) else { return false };

    // Only recovery knows how much it needs. Doubling keeps the number of failed attempts small.
    wait_until(stopped, || free() >= Some(2 * initial + file_bytes))
}

/// Returns false if the watch is dropped before the condition holds.
fn wait_until(stopped: &mpsc::Receiver<()>, condition: impl Fn() -> bool) -> bool {
    while stopped.recv_timeout(CHECK_INTERVAL) == Err(mpsc::RecvTimeoutError::Timeout) {
        if condition() {
            return true;
        }
    }
    false
}
