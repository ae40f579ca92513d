//! Blocking file system operations on paths, directories and small files, built on `std::fs` and `rustix`. They run
//! on an executor's helper threads, never on the executor's own thread.

use std::fs::{self, File as StdFile, OpenOptions};
use std::io::{self, IoSlice, Read, Write};
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::path::{Path, PathBuf};

use base::io::{DirEntry, DiskSpace, FileName, Open};
use rustix::fs::{CWD, OFlags, RenameFlags};
use rustix::io::{Errno, ReadWriteFlags};

use crate::private_files;

/// Opens a file with `O_DIRECT`, or without it if the file system rejects the flag, as in-memory file systems do.
pub(crate) fn open(path: &Path, how: Open) -> io::Result<OwnedFd> {
    let file =
        private_files::options().read(true).create(how == Open::OrCreate).truncate(false).open(path)?;
    use_direct_io(file.into())
}

/// Sets the flags that the file and its file system accept. Only the owner may set `O_NOATIME`, without which a read can
/// wait for the file system's journal.
fn use_direct_io(file: OwnedFd) -> io::Result<OwnedFd> {
    for flags in [OFlags::DIRECT | OFlags::NOATIME, OFlags::DIRECT] {
        match rustix::fs::fcntl_setfl(&file, flags) {
            Err(Errno::PERM) => {}
            Ok(()) | Err(Errno::INVAL) => return Ok(file),
            Err(error) => return Err(error.into()),
        }
    }
    Err(Errno::PERM.into())
}

/// Reopens an open file for I/O through the page cache.
pub(crate) fn open_cached(file: impl AsFd) -> io::Result<OwnedFd> {
    let path = format!("/proc/self/fd/{}", file.as_fd().as_raw_fd());
    Ok(OpenOptions::new().read(true).write(true).open(path)?.into())
}

/// Writes all of `bytes` at position `at`.
pub(crate) fn write_all_at(file: impl AsFd, mut at: u64, mut bytes: &[u8]) -> io::Result<()> {
    while !bytes.is_empty() {
        match rustix::io::pwrite(&file, bytes, at) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(written) => {
                at += written as u64;
                bytes = &bytes[written..];
            }
            Err(rustix::io::Errno::INTR) => {}
            Err(e) => return Err(e.into()),
        }
    }
    Ok(())
}

/// Writes a small buffer at position `at` and makes it durable, without having to flush the file's other dirty data.
pub(crate) fn write_durably(file: impl AsFd, at: u64, bytes: &[u8]) -> io::Result<()> {
    let written = rustix::io::pwritev2(file, &[IoSlice::new(bytes)], at, ReadWriteFlags::DSYNC)?;
    if written == bytes.len() { Ok(()) } else { Err(io::ErrorKind::WriteZero.into()) }
}

/// Renames within one file system.
pub(crate) fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)
}

/// Like `rename`, but fails if `to` exists, on file systems that support `RENAME_NOREPLACE`.
pub(crate) fn rename_to_new(from: &Path, to: &Path) -> io::Result<()> {
    match rustix::fs::renameat_with(CWD, from, CWD, to, RenameFlags::NOREPLACE) {
        Err(Errno::INVAL) => rename(from, to),
        renamed => Ok(renamed?),
    }
}

/// Removes a file or a whole directory. Succeeds if the path does not exist.
pub(crate) fn remove(path: &Path) -> io::Result<()> {
    let result = match fs::symlink_metadata(path) {
        Ok(meta) if meta.is_dir() => fs::remove_dir_all(path),
        Ok(_) => fs::remove_file(path),
        Err(e) => Err(e),
    };
    match result {
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

/// Removes a directory if it exists and is empty.
pub(crate) fn remove_if_empty(path: &Path) -> io::Result<()> {
    match rustix::fs::rmdir(path) {
        Err(Errno::NOENT | Errno::NOTEMPTY | Errno::EXIST) => Ok(()),
        removed => Ok(removed?),
    }
}

/// Writes a whole file through the page cache. It avoids `O_TRUNC`, so that a crash cannot lose the bytes that stay the same.
pub(crate) fn write_small(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut file = private_files::options().create(true).truncate(false).open(path)?;
    file.write_all(bytes)?;

    if file.metadata()?.len() > bytes.len() as u64 {
        file.set_len(bytes.len() as u64)?;
    }
    Ok(())
}

/// Makes the entries of a directory durable.
pub(crate) fn sync_dir(path: &Path) -> io::Result<()> {
    StdFile::open(path)?.sync_all()
}

/// Newly created directories whose entries are not durable yet.
#[must_use]
pub(crate) struct CreatedDirs {
    /// The parent directories that must be synced, from the innermost up to the data directory.
    holders: Vec<PathBuf>,
}

/// Creates `root/dir` with its parents.
pub(crate) fn make_dir(root: &Path, dir: &FileName) -> io::Result<CreatedDirs> {
    let path = root.join(dir.as_str());
    private_files::create_dir_all(&path)?;
    let holders = path.ancestors().skip(1).take_while(|holder| holder.starts_with(root));
    Ok(CreatedDirs { holders: holders.map(Path::to_path_buf).collect() })
}

impl CreatedDirs {
    /// Syncs every parent directory, including those that already existed, because the process that created such a
    /// directory may have crashed before syncing it.
    pub(crate) fn sync(&self) -> io::Result<()> {
        self.holders.iter().try_for_each(|holder| sync_dir(holder))
    }
}

/// Lists a directory's entries, sorted by name. Skips names that the engine cannot have written, such as
/// `lost+found`.
pub(crate) fn list(root: &Path, dir: &FileName) -> io::Result<Vec<DirEntry>> {
    let entries = match fs::read_dir(root.join(dir.as_str())) {
        Ok(entries) => entries,
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(e) => return Err(e),
    };
    let mut found = Vec::new();
    for entry in entries {
        let entry = entry?;
        let name = entry.file_name();
        let Some(name) = name.to_str().filter(|n| is_ours(n)) else { continue };
        let meta = match entry.metadata() {
            Ok(meta) => meta,
            // The entry was removed after the directory was read.
            Err(e) if e.kind() == io::ErrorKind::NotFound => continue,
            Err(e) => return Err(e),
        };
        let len = if meta.is_dir() { 0 } else { meta.len() };
        found.push(DirEntry { name: dir.join(name), is_dir: meta.is_dir(), len });
    }
    found.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(found)
}

/// Returns the length of each file, or `None` for a file that does not exist. The directory `root` is opened once, so
/// its path is not resolved again for each file.
pub(crate) fn lengths(root: &Path, files: &[FileName]) -> io::Result<Vec<Option<u64>>> {
    let root = fs::File::open(root)?;
    let length =
        |name: &FileName| match rustix::fs::statat(&root, name.as_str(), rustix::fs::AtFlags::empty()) {
            Ok(stat) => Ok(Some(stat.st_size as u64)),
            Err(rustix::io::Errno::NOENT | rustix::io::Errno::NOTDIR) => Ok(None),
            Err(error) => Err(error.into()),
        };
    files.iter().map(length).collect()
}

/// Returns whether `name` is a valid component of a [`FileName`].
fn is_ours(name: &str) -> bool {
    !name.starts_with('.')
        && name.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'_' | b'-'))
}

/// Writes `bytes` to `temporary`, flushes it and renames it to `path`. The `beside` hook runs just before the rename.
pub(crate) fn replace(path: &Path, temporary: &Path, bytes: &[u8], beside: impl FnOnce()) -> io::Result<()> {
    let write = || {
        let mut file = private_files::create(temporary)?;
        file.write_all(bytes)?;
        file.sync_all()?;
        beside();
        fs::rename(temporary, path)
    };
    if let Err(e) = write() {
        let _ = fs::remove_file(temporary);
        return Err(e);
    }
    sync_dir(path.parent().unwrap_or(Path::new("/")))
}

/// Implements [`base::io::Disk::is_lost`] for the file at `path`.
pub(crate) fn is_lost(path: &Path, open: Option<OwnedFd>, len: u64) -> io::Result<bool> {
    let found = match rustix::fs::stat(path) {
        Err(Errno::NOENT) => return Ok(true),
        found => found?,
    };
    let open = open.map_or(Ok(found), rustix::fs::fstat)?;
    Ok((open.st_dev, open.st_ino) != (found.st_dev, found.st_ino) || found.st_size.unsigned_abs() < len)
}

/// The result of `read_small`.
pub(crate) enum SmallFileRead {
    Missing,
    TooLarge,
    Bytes(Vec<u8>),
}

/// Reads a whole file, unless it is larger than `max` bytes.
pub(crate) fn read_small(path: &Path, max: usize) -> io::Result<SmallFileRead> {
    let file = match StdFile::open(path) {
        Ok(file) => file,
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(SmallFileRead::Missing),
        Err(e) => return Err(e),
    };
    if file.metadata()?.len() > max as u64 {
        return Ok(SmallFileRead::TooLarge);
    }
    let mut bytes = Vec::new();
    file.take(max as u64 + 1).read_to_end(&mut bytes)?;
    Ok(if bytes.len() > max { SmallFileRead::TooLarge } else { SmallFileRead::Bytes(bytes) })
}

/// Returns a file system's total space and the space available to unprivileged users.
pub(crate) fn space(path: &Path) -> io::Result<DiskSpace> {
    let fs = rustix::fs::statvfs(path)?;
    let bytes = |blocks: u64| blocks.saturating_mul(fs.f_frsize);
    Ok(DiskSpace { free: bytes(fs.f_bavail), total: bytes(fs.f_blocks) })
}

/// Syncs the whole file system. Some file systems, such as XFS, skip the device cache flush when only overwritten
/// blocks are dirty. To force that cache flush, the file `witness` is also flushed individually.
pub(crate) fn sync_all(root: impl AsFd, witness: impl AsFd) -> io::Result<()> {
    rustix::fs::syncfs(root)?;
    rustix::fs::fdatasync(witness)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rename_to_new_does_not_replace_an_existing_segment() {
        let dir = tempfile::tempdir().unwrap();
        let [kept, segment, free] = ["kept", "segment", "free"].map(|name| dir.path().join(name));
        fs::write(&kept, "old").unwrap();
        fs::write(&segment, "acknowledged").unwrap();
        assert_eq!(rename_to_new(&kept, &segment).unwrap_err().kind(), io::ErrorKind::AlreadyExists);
        rename_to_new(&kept, &free).unwrap();
        assert_eq!([segment, free].map(|path| fs::read_to_string(path).unwrap()), ["acknowledged", "old"]);
    }
}
