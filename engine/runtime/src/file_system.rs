//! Detects file systems and mount options that are unsuitable for a data directory.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use rustix::fs::{FallocateFlags, fallocate};
use rustix::io::Errno;

/// The mount that holds a directory.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Mount {
    /// The file system type, such as `ext4`.
    pub file_system: String,
    /// The mount point.
    pub point: PathBuf,
    /// The device, if the file system has one.
    source: String,
    /// The options of the mount and of its superblock.
    options: Vec<String>,
}

impl Mount {
    /// Finds the mount of an existing directory. Returns `None` if the mount table is unavailable.
    #[must_use]
    pub fn of(dir: &Path) -> Option<Mount> {
        Mount::find(
            &String::from_utf8_lossy(&fs::read("/proc/self/mountinfo").ok()?),
            &dir.canonicalize().ok()?,
        )
    }

    /// Finds the mount of `dir` in the mount table. Mounts are matched by path, because on Btrfs and overlayfs a
    /// file's device number differs from the device number of its mount.
    fn find(table: &str, dir: &Path) -> Option<Mount> {
        let candidates = table.lines().filter_map(|line| {
            let (mount, superblock) = line.split_once(" - ")?;
            let (mut mount, mut superblock) = (mount.split(' '), superblock.split(' '));
            let point = mount.nth(4)?.replace(r"\040", " ").replace(r"\011", "\t").replace(r"\134", r"\");
            let file_system = superblock.next()?.to_owned();
            let source = superblock.next()?.to_owned();
            let options =
                mount.next()?.split(',').chain(superblock.next()?.split(',')).map(str::to_owned).collect();
            dir.starts_with(&point).then(|| Mount { file_system, point: point.into(), source, options })
        });
        candidates.max_by_key(|mount| mount.point.as_os_str().len())
    }

    /// Finds the mount that holds `dir`, or will hold it once it is created.
    #[must_use]
    pub fn below(dir: &Path) -> Option<Mount> {
        Path::new(".").join(dir).ancestors().find_map(Mount::of)
    }

    /// Returns why the file system type is unsuitable and how to fix that. [`Mount::volatility`] covers those in memory.
    #[must_use]
    pub fn type_problem(&self) -> Option<&'static str> {
        Some(match self.file_system.split('.').next()? {
            "overlay" | "aufs" => "a container's own files are deleted with it; mount a volume",
            "nfs" | "nfs4" | "cifs" | "smb3" | "ceph" | "lustre" | "9p" | "virtiofs" | "vboxsf" | "fuse"
            | "fuseblk" => {
                "network, shared and FUSE file systems may not honour flushes and locks; use ext4 or XFS on a block device"
            }
            "ext2" | "vfat" | "exfat" => {
                "a crash can corrupt a file system without a journal; use ext4 or XFS"
            }
            "btrfs" | "zfs" => {
                "copy-on-write defeats preallocation, so a full disk can fail any write; prefer ext4 or XFS"
            }
            _ => return None,
        })
    }

    /// Returns whether a reboot or the removal of a container deletes the files.
    #[must_use]
    pub fn is_ephemeral(&self) -> bool {
        self.is_in_memory() || self.is_container_layer()
    }

    /// Returns whether the files are a container's own, as opposed to those of a volume.
    #[must_use]
    pub fn is_container_layer(&self) -> bool {
        matches!(self.file_system.as_str(), "overlay" | "aufs" | "fuse.fuse-overlayfs")
    }

    fn is_in_memory(&self) -> bool {
        let device = self.source.trim_end_matches(|c: char| c.is_ascii_digit());
        matches!(self.file_system.as_str(), "tmpfs" | "ramfs" | "devtmpfs" | "rootfs")
            || matches!(device, "/dev/ram" | "/dev/zram")
    }

    /// Returns why a power failure can lose flushed data, or `None` if it cannot. `is_write_through` is whether the
    /// device has no volatile write cache.
    #[must_use]
    pub fn volatility(&self, is_write_through: bool) -> Option<String> {
        if self.is_in_memory() {
            return Some(format!("in memory ({})", self.file_system));
        }

        self.options.iter().find_map(|option| match option.as_str() {
            "volatile" | "fsync=volatile" => Some(format!("mounted with {option}")),
            "nobarrier" | "barrier=0" | "fsync_mode=nobarrier" if !is_write_through => {
                Some(format!("mounted with {option}, on a device with a write cache"))
            }
            _ => None,
        })
    }

    /// The mount options that slow the broker down, each with its effect and the fix.
    pub fn option_problems(&self) -> impl Iterator<Item = (&str, &'static str)> {
        self.options.iter().filter_map(|option| {
            let problem = match option.as_str() {
                "data=journal" => {
                    "all data is written twice and direct I/O is disabled; mount with data=ordered"
                }
                "sync" => "every write waits for its own flush; mount without this option",
                _ => return None,
            };
            Some((option.as_str(), problem))
        })
    }
}

/// Whether the file system refuses `fallocate`, which the broker needs. Other failures, such as a full disk, do not count.
#[must_use]
pub fn lacks_fallocate(dir: &Path) -> bool {
    let path = dir.join(format!("tmp-probe-fallocate-{}", std::process::id()));
    let Ok(file) = File::create_new(&path) else { return false };
    let _ = fs::remove_file(&path);
    fallocate(&file, FallocateFlags::empty(), 0, 4096) == Err(Errno::OPNOTSUPP)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TABLE: &str = r"1 0 0:1 / / rw - overlay overlay rw,lowerdir=/a,volatile
2 1 0:2 / /data rw - tmpfs none rw
3 2 8:1 / /data rw,noatime shared:1 - xfs /dev/sda rw
4 1 8:2 / /old\040disk rw - ext4 /dev/sdb rw,nobarrier,data=journal
5 1 0:3 / /memory rw - tmpfs none rw
6 1 252:0 / /compressed rw - ext4 /dev/zram0 rw";

    fn mount(dir: &str) -> Mount {
        Mount::find(TABLE, Path::new(dir)).unwrap()
    }

    #[test]
    fn directory_resolves_to_its_innermost_and_most_recent_mount() {
        for (dir, is_suitable, option) in
            [("/data/a", true, None), ("/database", false, None), ("/old disk", true, Some("data=journal"))]
        {
            let mount = mount(dir);
            assert_eq!(mount.type_problem().is_none(), is_suitable, "{dir}");
            assert_eq!(mount.is_ephemeral(), dir == "/database", "{dir}");
            assert_eq!(mount.option_problems().next().map(|(name, _)| name), option, "{dir}");
        }
    }

    #[test]
    fn a_write_through_device_excuses_only_missing_barriers() {
        for (dir, expected) in [
            ("/data", [false, false]),
            ("/old disk", [true, false]),
            ("/memory", [true, true]),
            ("/compressed", [true, true]),
            ("/database", [true, true]),
        ] {
            let is_volatile = |is_write_through| mount(dir).volatility(is_write_through).is_some();
            assert_eq!([false, true].map(is_volatile), expected, "{dir}");
        }
    }
}
