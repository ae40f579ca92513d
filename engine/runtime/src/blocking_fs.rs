//! What blocks: names, directories, small files. Plain functions over `std::fs` and `rustix`, run
//! on an executor's blocking threads, never on its own.

use std::fs::{self, File as StdFile, OpenOptions};
use std::io::{self, IoSlice, Read, Write};
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use base::io::{DirEntry, DiskSpace, FileName, Open};
use rustix::fs::{CWD, RenameFlags};
use rustix::io::{Errno, ReadWriteFlags};

/// Opens a file for direct transfers, or for usual ones where the file system lies in memory.
pub(crate) fn open(path: &Path, how: Open) -> io::Result<OwnedFd> {
    let mut options = OpenOptions::new();
    options.read(true).write(true).create(how == Open::OrCreate);
    let direct = options.clone().custom_flags(libc::O_DIRECT).open(path);
    match direct {
        Err(e) if e.raw_os_error() == Some(libc::EINVAL) => Ok(options.open(path)?.into()),
        file => Ok(file?.into()),
    }
}

/// The same open file once more, for transfers through the page cache.
pub(crate) fn open_cached(file: impl AsFd) -> io::Result<OwnedFd> {
    let path = format!("/proc/self/fd/{}", file.as_fd().as_raw_fd());
    Ok(OpenOptions::new().read(true).write(true).open(path)?.into())
}

/// Writes all of this at a position.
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

/// Writes a few bytes at a position. They are durable when this returns, and what else the file has to write may stay.
pub(crate) fn write_durably(file: impl AsFd, at: u64, bytes: &[u8]) -> io::Result<()> {
    let written = rustix::io::pwritev2(file, &[IoSlice::new(bytes)], at, ReadWriteFlags::DSYNC)?;
    if written == bytes.len() { Ok(()) } else { Err(io::ErrorKind::WriteZero.into()) }
}

/// Renames within one file system.
pub(crate) fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)
}

/// The same, and fails if the name is taken, on file systems that can tell.
pub(crate) fn rename_to_new(from: &Path, to: &Path) -> io::Result<()> {
    match rustix::fs::renameat_with(CWD, from, CWD, to, RenameFlags::NOREPLACE) {
        Err(Errno::INVAL) => rename(from, to),
        renamed => Ok(renamed?),
    }
}

/// Removes a file or a whole directory; what is not there is removed already.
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

/// Makes the names in a directory durable.
pub(crate) fn sync_dir(path: &Path) -> io::Result<()> {
    StdFile::open(path)?.sync_all()
}

/// A chain of directories whose names are not durable yet.
#[must_use]
pub(crate) struct CreatedDirs {
    /// From the innermost holder to the data directory.
    holders: Vec<PathBuf>,
}

/// Creates `root/dir` with its parents.
pub(crate) fn make_dir(root: &Path, dir: &FileName) -> io::Result<CreatedDirs> {
    let path = root.join(dir.as_str());
    fs::create_dir_all(&path)?;
    let holders = path.ancestors().skip(1).take_while(|holder| holder.starts_with(root));
    Ok(CreatedDirs { holders: holders.map(Path::to_path_buf).collect() })
}

impl CreatedDirs {
    /// Makes the whole chain durable, also directories that were there before: the process that
    /// created one may have died before its sync.
    pub(crate) fn sync(&self) -> io::Result<()> {
        self.holders.iter().try_for_each(|holder| sync_dir(holder))
    }
}

/// The entries of a directory by name, without those that no engine wrote (`lost+found`).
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
            // Removed since the directory was read.
            Err(e) if e.kind() == io::ErrorKind::NotFound => continue,
            Err(e) => return Err(e),
        };
        let len = if meta.is_dir() { 0 } else { meta.len() };
        found.push(DirEntry { name: dir.join(name), is_dir: meta.is_dir(), len });
    }
    found.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(found)
}

/// The length of each file that exists. Paths are resolved from `root`, so its depth adds no cost per file.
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

/// Whether a directory entry may be a component of a [`FileName`].
fn is_ours(name: &str) -> bool {
    !name.starts_with('.')
        && name.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'_' | b'-'))
}

/// Writes `bytes` beside the file, flushes them, says so, and puts them in its place.
pub(crate) fn replace(path: &Path, temporary: &Path, bytes: &[u8], beside: impl FnOnce()) -> io::Result<()> {
    let write = || {
        let mut file = StdFile::create(temporary)?;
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

/// See [`engine::io::Disk::is_lost`].
pub(crate) fn is_lost(path: &Path, open: Option<OwnedFd>, len: u64) -> io::Result<bool> {
    let found = match rustix::fs::stat(path) {
        Err(Errno::NOENT) => return Ok(true),
        found => found?,
    };
    let open = open.map_or(Ok(found), rustix::fs::fstat)?;
    Ok((open.st_dev, open.st_ino) != (found.st_dev, found.st_ino) || found.st_size.unsigned_abs() < len)
}

/// What `read_small` found.
pub(crate) enum SmallFileRead {
    Missing,
    TooLarge,
    Bytes(Vec<u8>),
}

/// A file's bytes, if there are at most `max`.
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

/// The space of a file system: free is what an ordinary user may still write.
pub(crate) fn space(path: &Path) -> io::Result<DiskSpace> {
    let fs = rustix::fs::statvfs(path)?;
    let bytes = |blocks: u64| blocks.saturating_mul(fs.f_frsize);
    Ok(DiskSpace { free: bytes(fs.f_bavail), total: bytes(fs.f_blocks) })
}

/// Makes everything on the file system durable. Some file systems (xfs) leave the device's cache
/// alone when only overwritten blocks are dirty, so one file is flushed by itself as well.
pub(crate) fn sync_all(root: impl AsFd, witness: impl AsFd) -> io::Result<()> {
    rustix::fs::syncfs(root)?;
    rustix::fs::fdatasync(witness)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kept_file_whose_rename_comes_late_replaces_no_segment() {
        let dir = tempfile::tempdir().unwrap();
        let [kept, segment, free] = ["kept", "segment", "free"].map(|name| dir.path().join(name));
        fs::write(&kept, "old").unwrap();
        fs::write(&segment, "acknowledged").unwrap();
        assert_eq!(rename_to_new(&kept, &segment).unwrap_err().kind(), io::ErrorKind::AlreadyExists);
        rename_to_new(&kept, &free).unwrap();
        assert_eq!([segment, free].map(|path| fs::read_to_string(path).unwrap()), ["acknowledged", "old"]);
    }
}
