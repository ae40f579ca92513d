//! Checks that the files and subdirectories of a data directory are still at their original paths, using
//! [`base::io::loss`].
//!
//! Each watched path stays open. Its inode number therefore cannot be reused, and a new directory is never mistaken
//! for the old one.

use std::fs::File;
use std::io::{self, Read};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};

use base::io::{FileId, PathLoss, PathState, loss};
use rustix::fs::{Stat, StatVfsMountFlags};
use rustix::io::Errno;

/// Watches a set of files and directories that must not be moved or replaced.
#[derive(Debug)]
pub struct DirWatch {
    parts: Vec<WatchedPath>,
    /// Paths that do not exist yet, and are watched once they do.
    awaited: Vec<PathBuf>,
    /// A reusable buffer for the contents of `/proc/self/mountinfo`.
    mounts: String,
    /// The device number in the format of `mountinfo`.
    device: String,
}

#[derive(Debug)]
struct WatchedPath {
    path: PathBuf,
    open: File,
    id: FileId,
}

/// The result of one check of the watched paths.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct DirCheck {
    /// The first watched path that was removed, moved or replaced, and what happened to it.
    pub lost: Option<(PathBuf, PathLoss)>,
    /// Whether the file system has become read-only.
    pub read_only: bool,
}

impl DirWatch {
    /// Starts watching the directory `root` and its entries `parts`. The entries in `later` are watched once they
    /// exist.
    ///
    /// # Errors
    /// If one of `parts` cannot be opened.
    pub fn begin(root: &Path, parts: &[&str], later: &[&str]) -> io::Result<DirWatch> {
        // Check the root first, because its loss is the most useful thing to report to the operator.
        let paths = std::iter::once(root.to_owned()).chain(parts.iter().map(|part| root.join(part)));
        let parts = paths.map(WatchedPath::open).collect::<io::Result<Vec<WatchedPath>>>()?;
        let device = parts[0].id.device;
        let mut watch = DirWatch {
            parts,
            awaited: later.iter().map(|part| root.join(part)).collect(),
            mounts: String::new(),
            device: format!("{}:{}", rustix::fs::major(device), rustix::fs::minor(device)),
        };
        watch.take_in();
        Ok(watch)
    }

    /// Starts watching the paths in `awaited` that have been created since the last check.
    fn take_in(&mut self) {
        let parts = &mut self.parts;
        self.awaited.retain(|path| match seen(path) {
            PathState::File(_) => WatchedPath::open(path.clone()).map(|part| parts.push(part)).is_err(),
            _ => true,
        });
    }

    /// Checks all watched paths. Makes one system call per path, and does not allocate while the directory is
    /// healthy.
    pub fn look(&mut self) -> DirCheck {
        let lost = self
            .parts
            .iter()
            .find_map(|part| loss(part.id, seen(&part.path)).map(|loss| (part.path.clone(), loss)));
        if lost.is_none() {
            self.take_in();
        }
        let flags = rustix::fs::fstatvfs(self.parts[0].open.as_fd()).map(|fs| fs.f_flag);
        let read_only = flags.is_ok_and(|flags| flags.contains(StatVfsMountFlags::RDONLY));
        self.mounts.clear();
        // If `mountinfo` is unreadable, the mount options are not checked.
        let _ = File::open("/proc/self/mountinfo").and_then(|mut list| list.read_to_string(&mut self.mounts));
        DirCheck { lost, read_only: read_only || has_given_up(&self.device, &self.mounts) }
    }
}

impl WatchedPath {
    fn open(path: PathBuf) -> io::Result<WatchedPath> {
        let open = File::open(&path)?;
        let id = id(&rustix::fs::fstat(&open)?);
        Ok(WatchedPath { path, open, id })
    }
}

/// Returns whether ext4 has stopped writing to `device` after an error. Newer kernels report this only through the
/// `emergency_ro` mount option.
fn has_given_up(device: &str, mounts: &str) -> bool {
    let of_device = |mount: &&str| mount.split(' ').nth(2) == Some(device);
    let has_given_up = |mount: &str| mount.split([' ', ',']).any(|word| word == "emergency_ro");
    mounts.lines().filter(of_device).any(has_given_up)
}

fn seen(path: &Path) -> PathState {
    match rustix::fs::stat(path) {
        Ok(stat) => PathState::File(id(&stat)),
        Err(Errno::NOENT | Errno::NOTDIR | Errno::STALE) => PathState::Nothing,
        Err(_) => PathState::Unknown,
    }
}

fn id(stat: &Stat) -> FileId {
    FileId { device: stat.st_dev, inode: stat.st_ino }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    /// Creates and watches a directory that contains a file and a subdirectory.
    fn watched() -> (tempfile::TempDir, PathBuf, DirWatch) {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().join("data");
        fs::create_dir_all(root.join("meta")).unwrap();
        fs::write(root.join("lock"), "1").unwrap();
        let mut watch = DirWatch::begin(&root, &["lock", "meta"], &["topics"]).unwrap();
        assert_eq!(watch.look(), DirCheck::default());
        (dir, root, watch)
    }

    #[test]
    fn each_missing_path_is_detected_and_the_root_is_reported_first() {
        for (removed, named) in [("meta", "meta"), ("lock", "lock"), ("", "")] {
            let (_dir, root, mut watch) = watched();
            fs::rename(root.join(removed), root.with_extension("away")).unwrap();
            let lost = watch.look().lost;
            assert_eq!(lost, Some((root.join(named), PathLoss::Gone)), "without {removed:?}");
        }
    }

    #[test]
    fn recreated_directory_is_detected_as_replaced() {
        let (_dir, root, mut watch) = watched();
        // Some file systems immediately reuse the inode number of a removed directory.
        fs::remove_dir(root.join("meta")).unwrap();
        fs::create_dir(root.join("meta")).unwrap();
        assert_eq!(watch.look().lost, Some((root.join("meta"), PathLoss::Replaced)));
    }

    #[test]
    fn emergency_read_only_is_detected_from_mount_options() {
        let mounts = "31 1 7:0 / /data rw,relatime shared:1 - ext4 /dev/loop0 rw,errors=remount-ro,emergency_ro\n\
                      32 1 7:1 / /more rw,relatime shared:2 - ext4 /dev/loop1 rw,errors=remount-ro\n";
        let given_up = ["7:0", "7:1", "7:2"].map(|device| has_given_up(device, mounts));
        assert_eq!(given_up, [true, false, false]);
    }

    #[test]
    fn path_created_later_is_watched_once_it_exists() {
        let (_dir, root, mut watch) = watched();
        fs::create_dir(root.join("topics")).unwrap();
        assert_eq!(watch.look().lost, None);
        fs::remove_dir(root.join("topics")).unwrap();
        assert_eq!(watch.look().lost, Some((root.join("topics"), PathLoss::Gone)));
    }
}
