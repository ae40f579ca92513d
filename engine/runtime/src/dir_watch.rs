//! Looks whether the parts of a data directory are still where they were opened. [`engine::io::loss`] judges.
//!
//! Each part stays open meanwhile: so its inode is not given to another file, and a new directory never passes for
//! the old one.

use std::fs::File;
use std::io::{self, Read};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};

use base::io::{FileId, PathLoss, PathState, loss};
use rustix::fs::{Stat, StatVfsMountFlags};
use rustix::io::Errno;

/// Some files and directories, all of which must stay.
#[derive(Debug)]
pub struct DirWatch {
    parts: Vec<WatchedPath>,
    /// Those that are not there yet.
    awaited: Vec<PathBuf>,
    /// The last list of mounts; its memory is used again.
    mounts: String,
    /// The device as that list names it.
    device: String,
}

#[derive(Debug)]
struct WatchedPath {
    path: PathBuf,
    open: File,
    id: FileId,
}

/// What a look found.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct DirCheck {
    /// The first part that is lost.
    pub lost: Option<(PathBuf, PathLoss)>,
    /// The file system takes no writes.
    pub read_only: bool,
}

impl DirWatch {
    /// Watches the directory `root` with its entries `parts`, and with those of `later` once they are there.
    ///
    /// # Errors
    /// One of `parts` cannot be opened.
    pub fn begin(root: &Path, parts: &[&str], later: &[&str]) -> io::Result<DirWatch> {
        // What lies around the others comes first: it is what a person needs to know.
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

    /// Watches what was awaited and is there.
    fn take_in(&mut self) {
        let parts = &mut self.parts;
        self.awaited.retain(|path| match seen(path) {
            PathState::File(_) => WatchedPath::open(path.clone()).map(|part| parts.push(part)).is_err(),
            _ => true,
        });
    }

    /// Looks once: a system call for each part, and nothing from the heap while all is well.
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
        // Without the list nothing is known of that.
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

/// Whether ext4 stopped writing to this device after an error of its own: newer kernels say so in the mount's options
/// alone.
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

    /// A directory with a file and a directory, watched.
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
    fn each_part_is_missed_and_what_is_around_it_first() {
        for (removed, named) in [("meta", "meta"), ("lock", "lock"), ("", "")] {
            let (_dir, root, mut watch) = watched();
            fs::rename(root.join(removed), root.with_extension("away")).unwrap();
            let lost = watch.look().lost;
            assert_eq!(lost, Some((root.join(named), PathLoss::Gone)), "without {removed:?}");
        }
    }

    #[test]
    fn a_new_directory_never_passes_for_the_old_one() {
        let (_dir, root, mut watch) = watched();
        // Some file systems give the number of what was just removed to the next.
        fs::remove_dir(root.join("meta")).unwrap();
        fs::create_dir(root.join("meta")).unwrap();
        assert_eq!(watch.look().lost, Some((root.join("meta"), PathLoss::Replaced)));
    }

    #[test]
    fn a_file_system_that_gave_up_is_known_by_its_mounts_options() {
        let mounts = "31 1 7:0 / /data rw,relatime shared:1 - ext4 /dev/loop0 rw,errors=remount-ro,emergency_ro\n\
                      32 1 7:1 / /more rw,relatime shared:2 - ext4 /dev/loop1 rw,errors=remount-ro\n";
        let given_up = ["7:0", "7:1", "7:2"].map(|device| has_given_up(device, mounts));
        assert_eq!(given_up, [true, false, false]);
    }

    #[test]
    fn what_comes_later_is_watched_from_then_on() {
        let (_dir, root, mut watch) = watched();
        fs::create_dir(root.join("topics")).unwrap();
        assert_eq!(watch.look().lost, None);
        fs::remove_dir(root.join("topics")).unwrap();
        assert_eq!(watch.look().lost, Some((root.join("topics"), PathLoss::Gone)));
    }
}
