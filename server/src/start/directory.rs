//! The watch over the data directory: a thread that looks four times a second whether it is still there.
//!
//! It waits for no core and no core waits for it: they learn of it with their next tick.

use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;

use store::{DirCheck, DirWatch};

use super::error::StartError;
use crate::runtime::DirectoryStatus;

/// The time between two looks.
const EVERY: Duration = Duration::from_millis(250);

/// The thread. It ends with this.
#[derive(Debug)]
pub(super) struct DataDirMonitor {
    stop: Option<mpsc::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl DataDirMonitor {
    /// Begins to watch the directory of a broker with that many cores, all of which serve.
    pub(super) fn begin(
        data: PathBuf,
        cores: usize,
        standing: Arc<DirectoryStatus>,
    ) -> Result<DataDirMonitor, StartError> {
        let failed =
            |e| StartError::failed(format!("the data directory {} cannot be watched: {e}", data.display()));
        let names: Vec<String> = ["lock", "meta", "cores"]
            .into_iter()
            .map(str::to_owned)
            .chain((0..cores).map(|core| format!("cores/{core}")))
            .collect();
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        let mut watch = DirWatch::begin(&data, &names, &["topics"]).map_err(failed)?;
        let (stop, stopped) = mpsc::channel();
        let place = data.clone();
        let watching = move || {
            while stopped.recv_timeout(EVERY) == Err(mpsc::RecvTimeoutError::Timeout) {
                learn(&standing, &place, watch.look());
                if standing.lost_reason().is_some() {
                    return;
                }
            }
        };
        let thread =
            std::thread::Builder::new().name("data-directory".to_owned()).spawn(watching).map_err(failed)?;
        Ok(DataDirMonitor { stop: Some(stop), thread: Some(thread) })
    }
}

impl Drop for DataDirMonitor {
    fn drop(&mut self) {
        drop(self.stop.take());
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

/// Takes in what a look found, and says what is new.
fn learn(standing: &DirectoryStatus, data: &Path, look: DirCheck) {
    if let Some((path, loss)) = look.lost {
        let what = format!(
            "{} {loss}. This broker is offline and rejects all writes: restore {} and restart the broker",
            path.display(),
            data.display()
        );
        tracing::error!("{what}");
        standing.mark_lost(what);
        return;
    }
    if standing.set_read_only(look.read_only) {
        if look.read_only {
            tracing::error!(data = %data.display(), "the file system is read-only: writes are rejected until it is writable again");
        } else {
            tracing::warn!(data = %data.display(), "the data directory's file system is writable again");
        }
    }
}
