//! Clears the write errors that the kernel has stored for an earlier process.
//!
//! Linux remembers a failed writeback, on both the file and its file system, until the error has been reported to
//! some process. After the broker is killed, the first flush of the next start would get that error, even though the
//! disk works again. Clearing the errors hides nothing from recovery, which already assumes that the earlier
//! process's last flushes failed. A disk that still fails reports new errors.

use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::path::Path;

/// Clears and logs the stored errors of a data directory. Call this before writing anything that must be durable.
pub(crate) fn clear(dir: &Path) {
    let of_file_system =
        File::open(dir).ok().and_then(|dir| rustix::fs::syncfs(dir).err()).map(io::Error::from);
    // If the file system reports an error, check every file. Otherwise still check the journals, because another
    // process may have consumed the file system's error. Only the journals of relaxed topics are written through the
    // page cache without an immediate flush.
    let root = if of_file_system.is_some() { dir.to_owned() } else { dir.join("cores") };
    if let Some(error) = clear_tree(&root).or(of_file_system) {
        tracing::warn!(
            directory = %dir.display(),
            %error,
            "a write to this file system failed before startup, so unflushed records of relaxed topics may be lost; \
             check the disk and the kernel log"
        );
    }
}

/// Clears the stored write errors of all files below `dir`, and returns one of them. Entries that cannot be opened
/// are left for recovery to report.
fn clear_tree(dir: &Path) -> Option<io::Error> {
    let mut error = take_error(dir);
    for entry in fs::read_dir(dir).into_iter().flatten().map_while(Result::ok) {
        error = error.or(match entry.file_type() {
            Ok(kind) if kind.is_dir() => clear_tree(&entry.path()),
            Ok(kind) if kind.is_file() => take_error(&entry.path()),
            _ => None,
        });
    }
    error
}

/// Returns and clears a file's stored write error. Unlike `fsync`, this does not flush the device's cache for each
/// file.
fn take_error(path: &Path) -> Option<io::Error> {
    let file = File::open(path).ok()?;
    // SAFETY: the descriptor is open, and the call takes no pointers.
    let result = unsafe { libc::sync_file_range(file.as_raw_fd(), 0, 0, libc::SYNC_FILE_RANGE_WAIT_BEFORE) };
    (result != 0).then(io::Error::last_os_error)
}
