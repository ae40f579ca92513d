//! Locks a data directory, and checks its free space and its support for direct I/O.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Seek, Write};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use base::io::DiskSpace;
use rustix::fs::FlockOperation;

use crate::{blocking_fs, past_errors, private_files};

/// The lock on a data directory, held for as long as this process may write to it.
#[derive(Debug)]
pub struct DataDir {
    path: PathBuf,
    lock: File,
}

impl Drop for DataDir {
    /// Unlocks the file explicitly, because closing it is not enough: a forked child shares the `flock`, and would
    /// keep the directory locked until the child calls `exec`.
    fn drop(&mut self) {
        let _ = rustix::fs::flock(&self.lock, FlockOperation::Unlock);
    }
}

/// The reason that a data directory cannot be locked.
#[derive(Debug, thiserror::Error)]
pub enum DataDirError {
    /// Another process holds the lock.
    #[error(
        "the data directory {path} is in use by process {pid}: stop that process, or choose another directory"
    )]
    Held {
        /// The directory.
        path: String,
        /// The PID of the process that holds the lock, or "(unknown PID)".
        pid: String,
    },
    /// The directory cannot be created, opened or locked.
    #[error("the data directory {path} cannot be used: {source}")]
    Io {
        /// The directory.
        path: String,
        /// The underlying I/O error.
        source: io::Error,
    },
}

impl DataDir {
    /// Durably creates the directory if it is missing, and locks it with `flock` on the file `lock`, which stores the
    /// process ID as text. The lock is released whenever the process exits. Write errors that the kernel stored
    /// before this call are logged and cleared, so that they do not fail later flushes. Other accounts lose their access
    /// to the broker's files.
    ///
    /// # Errors
    /// [`DataDirError::Held`] if another process holds the lock.
    pub fn lock(path: &Path) -> Result<DataDir, DataDirError> {
        let shown = path.display().to_string();
        let failed = |source: io::Error| DataDirError::Io { path: shown.clone(), source };
        create_durably(path).map_err(failed)?;
        let mut lock = private_files::options()
            .read(true)
            .create(true)
            .truncate(false)
            .open(path.join("lock"))
            .map_err(failed)?;
        match rustix::fs::flock(&lock, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => {}
            Err(rustix::io::Errno::WOULDBLOCK) => {
                let mut pid = String::new();
                let _ = (&lock).take(20).read_to_string(&mut pid);
                let pid = Some(pid.trim()).filter(|p| !p.is_empty()).unwrap_or("(unknown PID)").to_owned();
                return Err(DataDirError::Held { path: shown, pid });
            }
            Err(e) => return Err(failed(e.into())),
        }

        past_errors::clear(path);
        private_files::close_existing(path);

        let mut write_pid = || {
            lock.set_len(0)?;
            lock.rewind()?;
            writeln!(lock, "{}", std::process::id())
        };
        match write_pid() {
            // The process ID is only informational, so a full disk must not keep the broker from starting.
            Err(e) if e.kind() == io::ErrorKind::StorageFull => {}
            written => written.map_err(failed)?,
        }
        Ok(DataDir { path: path.to_owned(), lock })
    }

    /// Returns the directory's path.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }
}

/// Returns the total and free space of the directory's file system.
///
/// # Errors
/// If `statvfs` fails.
pub fn space(dir: &Path) -> io::Result<DiskSpace> {
    blocking_fs::space(dir)
}

/// Deletes the `ballast` file, which reserves space for when the disk is full. Returns the number of bytes freed, or
/// 0 if there was no such file.
///
/// # Errors
/// If the file cannot be removed.
pub fn drop_ballast(dir: &Path) -> io::Result<u64> {
    let path = dir.join("ballast");
    let bytes = match fs::metadata(&path) {
        Ok(ballast) => ballast.len(),
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(0),
        Err(e) => return Err(e),
    };
    fs::remove_file(&path)?;
    // Sync the directory, because the file's blocks become free only once the file system has committed the removal.
    File::open(dir)?.sync_all()?;
    Ok(bytes)
}

/// Creates a missing data directory, closed to other accounts because it will hold records and credentials.
///
/// # Errors
/// If the directory cannot be created or flushed.
pub fn create_durably(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }

    let path = std::path::absolute(path)?;
    let missing = path.ancestors().take_while(|dir| !dir.exists()).count();

    // Parents keep the default mode, because other accounts may have directories there.
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    private_files::create_dir_all(&path)?;

    for parent in path.ancestors().skip(1).take(missing) {
        match File::open(parent) {
            // Flushing a directory needs the permission to list it, which creating an entry does not.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                return Ok(rustix::fs::syncfs(File::open(&path)?)?);
            }
            opened => opened?.sync_all()?,
        }
    }
    Ok(())
}

/// The level of direct I/O support in a directory's file system.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DirectIo {
    /// Block-sized direct I/O works.
    Supported,
    /// The file system is tmpfs. All operations work, but nothing is durable.
    InMemory,
    /// Block-sized direct I/O is rejected.
    Unsupported,
}

/// A one-block buffer, aligned for direct I/O.
#[repr(align(4096))]
struct Block([u8; 4096]);

/// Checks for direct I/O support by writing one block in `dir`. If the disk is full, checks instead that the existing
/// `lock` file opens with `O_DIRECT`.
///
/// # Errors
/// If the write fails for a reason other than missing direct I/O support, such as missing permissions, or if the disk
/// is full and the check of `lock` fails too.
pub fn probe_direct_io(dir: &Path) -> io::Result<DirectIo> {
    const TMPFS: rustix::fs::FsWord = 0x0102_1994;
    if rustix::fs::statfs(dir)?.f_type == TMPFS {
        return Ok(DirectIo::InMemory);
    }
    let path = dir.join(format!("tmp-probe-{}", std::process::id()));
    let write = || {
        let file = OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(true)
            .custom_flags(libc::O_DIRECT)
            .open(&path)?;
        let block = Block([0x52; 4096]);
        file.write_all_at(&block.0, 0)
    };
    let result = write();
    let _ = fs::remove_file(&path);
    match result {
        Ok(()) => Ok(DirectIo::Supported),
        Err(e) if e.raw_os_error() == Some(libc::EINVAL) => Ok(DirectIo::Unsupported),
        Err(e) if e.kind() == io::ErrorKind::StorageFull && opens_directly(&dir.join("lock")) => {
            Ok(DirectIo::Supported)
        }
        Err(e) => Err(e),
    }
}

fn opens_directly(path: &Path) -> bool {
    OpenOptions::new().read(true).custom_flags(libc::O_DIRECT).open(path).is_ok()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn lock_error_names_the_holder_and_drop_releases_the_lock() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a/b");
        let held = DataDir::lock(&path).unwrap();
        let error = DataDir::lock(&path).unwrap_err().to_string();
        assert!(error.contains(&format!("process {}", std::process::id())), "{error}");
        drop(held);
        DataDir::lock(&path).unwrap();
    }

    #[test]
    fn forked_child_does_not_keep_the_directory_locked() {
        let dir = tempfile::tempdir().unwrap();
        let held = DataDir::lock(dir.path()).unwrap();
        // Simulates the duplicate descriptor that a forked child holds until `exec`.
        let _childs = held.lock.try_clone().unwrap();
        drop(held);
        DataDir::lock(dir.path()).unwrap();
    }

    fn mode(path: &Path) -> u32 {
        path.metadata().unwrap().permissions().mode() & 0o7777
    }

    fn create_with_mode(path: &Path, mode: u32) {
        fs::create_dir(path).unwrap();
        fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
    }

    #[test]
    fn a_new_data_directory_is_closed_to_other_accounts_but_its_parents_are_not() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("plain")).unwrap();
        let default = mode(&dir.path().join("plain"));

        DataDir::lock(&dir.path().join("parent/new")).unwrap();
        assert_eq!(
            ["parent", "parent/new"].map(|name| mode(&dir.path().join(name))),
            [default, default & !0o007]
        );
    }

    #[test]
    fn an_existing_directory_is_closed_unless_it_is_shared_and_its_records_always_are() {
        let dir = tempfile::tempdir().unwrap();
        for (name, before, other_entry, after) in [
            ("own", 0o755, "lost+found", 0o750),
            ("home", 0o755, "public_html", 0o755),
            ("sticky", 0o1777, "lost+found", 0o1777),
        ] {
            let data = dir.path().join(name);
            create_with_mode(&data, before);
            create_with_mode(&data.join("topics"), 0o775);
            create_with_mode(&data.join(other_entry), 0o755);

            DataDir::lock(&data).unwrap();
            let modes = [mode(&data), mode(&data.join("topics")), mode(&data.join(other_entry))];
            assert_eq!(modes, [after, 0o770, 0o755], "{name}");
        }
    }

    #[test]
    fn a_symbolic_link_does_not_change_the_mode_of_its_target() {
        let dir = tempfile::tempdir().unwrap();
        let data = dir.path().join("data");
        create_with_mode(&data, 0o755);
        create_with_mode(&dir.path().join("target"), 0o755);
        std::os::unix::fs::symlink("../target", data.join("set-aside")).unwrap();

        DataDir::lock(&data).unwrap();
        assert_eq!(mode(&dir.path().join("target")), 0o755);
    }
}
