//! Temporary data directories, and the cleanup of those that a killed benchmark left behind.
//!
//! A directory is deleted only if it contains the marker file that [`ScratchDir::new`] writes, never because of its
//! name. The benchmark that uses the directory keeps the marker locked. Such a lock also works between containers
//! that cannot see each other's processes.

use std::fs::{self, File, read_dir, read_link};
use std::io;
use std::path::{Path, PathBuf};

use rustix::process::{Pid, Signal, kill_process};
use text::default_dirs;

/// The default of `--min-free`. It covers what a fast disk writes between two checks and while the run stops.
pub const MARGIN_BYTES: u64 = 2 << 30;

const MARKER: &str = ".ringlog-scratch";

/// The file that a running broker keeps locked in its data directory.
const BROKER_LOCK: &str = "lock";

/// A new directory that is deleted on drop.
#[derive(Debug)]
pub struct ScratchDir {
    path: PathBuf,
    _marker: File,
}

impl ScratchDir {
    /// Creates a directory in `parent`, named after `role` and this process. An existing directory is never reused.
    pub fn new(parent: &Path, role: &str) -> io::Result<ScratchDir> {
        let path = default_dirs::create_unique_dir(&parent.join(format!("{role}-{}", std::process::id())))?;
        // Lock the marker file before renaming it into place, or a concurrent cleanup would treat the directory as
        // abandoned.
        let marker = tempfile::NamedTempFile::new_in(&path)?;
        marker.as_file().lock()?;
        Ok(ScratchDir { _marker: marker.persist(path.join(MARKER))?, path })
    }

    /// The directory's path.
    pub fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for ScratchDir {
    fn drop(&mut self) {
        // A failed cleanup is not worth failing a finished run for.
        let _ = fs::remove_dir_all(&self.path);
    }
}

/// Deletes the scratch directories in `parent` whose benchmark process has died, after killing any brokers that still
/// run in them. Returns the number of such directories.
pub fn remove_abandoned(parent: &Path) -> usize {
    let entries = read_dir(parent).into_iter().flatten().flatten();
    let abandoned: Vec<PathBuf> = entries.map(|entry| entry.path()).filter(|dir| is_abandoned(dir)).collect();
    for dir in &abandoned {
        kill_brokers_in(dir);
        // Ignore a failure, because the next run tries again.
        let _ = fs::remove_dir_all(dir);
    }
    abandoned.len()
}

fn is_abandoned(dir: &Path) -> bool {
    let is_locked = |name| File::open(dir.join(name)).ok().map(|file| file.try_lock_shared().is_err());
    is_locked(MARKER) == Some(false) && is_locked(BROKER_LOCK) != Some(true)
}

/// Kills the broker processes whose working directory is in `dir`. A broker's stdin is `/dev/null`, which
/// distinguishes it from a user's shell.
fn kill_brokers_in(dir: &Path) {
    let Ok(dir) = dir.canonicalize() else { return };
    for process in read_dir("/proc").into_iter().flatten().flatten() {
        let pid = process.file_name().to_str().and_then(|name| name.parse().ok()).and_then(Pid::from_raw);
        let inside = read_link(process.path().join("cwd")).is_ok_and(|cwd| cwd.starts_with(&dir));
        let reads = read_link(process.path().join("fd/0")).is_ok_and(|input| input != Path::new("/dev/null"));
        if let Some(pid) = pid.filter(|_| inside && !reads) {
            // Ignore errors, because the process may have exited already.
            let _ = kill_process(pid, Signal::KILL);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::process::{Child, Command, Stdio};

    use super::*;

    fn abandoned_dir(parent: &Path) -> PathBuf {
        let dir = parent.join("abandoned");
        fs::create_dir(&dir).unwrap();
        fs::write(dir.join(MARKER), "").unwrap();
        dir
    }

    fn broker_in(dir: &Path) -> Child {
        Command::new("sleep").arg("60").current_dir(dir).stdin(Stdio::null()).spawn().unwrap()
    }

    #[test]
    fn only_abandoned_directories_and_their_brokers_are_removed() {
        let parent = tempfile::tempdir().unwrap();
        let (abandoned, live) =
            (abandoned_dir(parent.path()), ScratchDir::new(parent.path(), "live").unwrap());
        let (mut orphan, mut running) = (broker_in(&abandoned), broker_in(live.path()));
        let mut shell = Command::new("cat").current_dir(&abandoned).stdin(Stdio::piped()).spawn().unwrap();
        assert_eq!(remove_abandoned(parent.path()), 1);
        assert!(!abandoned.exists() && live.path().exists());
        assert!(!orphan.wait().unwrap().success());
        assert!(running.try_wait().unwrap().is_none());
        assert!(shell.wait().unwrap().success());
        running.kill().unwrap();
        running.wait().unwrap();
    }

    #[test]
    fn a_directory_stays_while_a_broker_holds_its_lock() {
        let parent = tempfile::tempdir().unwrap();
        let lock = File::create(abandoned_dir(parent.path()).join(BROKER_LOCK)).unwrap();
        lock.lock().unwrap();
        assert_eq!(remove_abandoned(parent.path()), 0);
        lock.unlock().unwrap();
        assert_eq!(remove_abandoned(parent.path()), 1);
    }

    #[test]
    fn an_existing_directory_of_the_same_name_is_left_alone() {
        let parent = tempfile::tempdir().unwrap();
        let existing = parent.path().join(format!("own-{}", std::process::id()));
        fs::create_dir(&existing).unwrap();
        drop(ScratchDir::new(parent.path(), "own").unwrap());
        assert_eq!(remove_abandoned(parent.path()), 0);
        let left: Vec<PathBuf> =
            read_dir(parent.path()).unwrap().map(|entry| entry.unwrap().path()).collect();
        assert_eq!(left, [existing]);
    }
}
