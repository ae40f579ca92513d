//! Scratch files for the hardware tests, in a directory that is removed on drop.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::fs::{FallocateFlags, OFlags, fallocate};

use super::aligned::AlignedBuffer;

/// Write size when pre-filling a file.
const PREPARE_BYTES: usize = 1 << 20;

/// Pause between file removals, because discarding gigabytes at once would stall the next measurement.
const REMOVE_PAUSE: Duration = Duration::from_millis(50);

/// The state of a file before a test writes to it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FileAllocation {
    /// Empty, so each write extends the file.
    Extending,
    /// Preallocated but unwritten, so each write makes the file system mark an extent as written.
    Allocated,
    /// Already written, so writes only change data.
    Recycled,
}

impl FileAllocation {
    /// Returns this state's name, as used in file names and in the IDs of hardware tests.
    pub fn word(self) -> &'static str {
        match self {
            FileAllocation::Extending => "extending",
            FileAllocation::Allocated => "allocated",
            FileAllocation::Recycled => "recycled",
        }
    }
}

/// A directory of files for direct I/O.
#[derive(Debug)]
pub struct Scratch {
    dir: PathBuf,
    file_bytes: u64,
    made: u32,
    recycled: Option<PathBuf>,
}

impl Scratch {
    /// Takes over the empty directory `dir` and removes it on drop. Each scratch file has a size of `file_bytes`.
    pub fn new(dir: PathBuf, file_bytes: u64) -> Scratch {
        Scratch { dir, file_bytes, made: 0, recycled: None }
    }

    /// The size of each file.
    pub fn file_bytes(&self) -> u64 {
        self.file_bytes
    }

    /// Opens a file for direct I/O, in the allocation state given by `space`. With `Recycled`, every call opens the
    /// same file.
    pub fn open(&mut self, space: FileAllocation, dsync: bool) -> io::Result<File> {
        let flags = OFlags::DIRECT | if dsync { OFlags::DSYNC } else { OFlags::empty() };
        let open = |path: &Path| {
            let mut options = OpenOptions::new();
            options.read(true).write(true).create(true).truncate(false);
            options.custom_flags(i32::try_from(flags.bits()).expect("open flags are an int")).open(path)
        };
        if space == FileAllocation::Recycled {
            return open(&self.recycled()?);
        }
        self.made += 1;
        let file = open(&self.dir.join(format!("{}-{}", space.word(), self.made)))?;
        if space == FileAllocation::Allocated {
            fallocate(&file, FallocateFlags::empty(), 0, self.file_bytes)?;
        }
        // Flush the file's creation and allocation before the measurement starts.
        file.sync_all()?;
        Ok(file)
    }

    /// Returns the path of the pre-written file, and writes it on first use.
    fn recycled(&mut self) -> io::Result<PathBuf> {
        if let Some(path) = &self.recycled {
            return Ok(path.clone());
        }
        let path = self.dir.join(FileAllocation::Recycled.word());
        let file = OpenOptions::new().write(true).create(true).truncate(true).open(&path)?;
        fallocate(&file, FallocateFlags::empty(), 0, self.file_bytes)?;
        let direct = OpenOptions::new()
            .write(true)
            .custom_flags(i32::try_from(OFlags::DIRECT.bits()).expect("open flags are an int"))
            .open(&path)?;
        let buffer = AlignedBuffer::new(PREPARE_BYTES);
        let mut at = 0;
        while at < self.file_bytes {
            let len = usize::try_from(self.file_bytes - at).unwrap_or(usize::MAX).min(buffer.len());
            direct.write_all_at(&buffer[..len], at)?;
            at += len as u64;
        }
        file.sync_all()?;
        self.recycled = Some(path.clone());
        Ok(path)
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        for entry in fs::read_dir(&self.dir).into_iter().flatten().flatten() {
            // A failed cleanup should not fail a finished measurement.
            let _ = fs::remove_file(entry.path());
            std::thread::sleep(REMOVE_PAUSE);
        }
        let _ = fs::remove_dir(&self.dir);
    }
}

/// Creates a temporary directory next to the test binary. That location is on a disk, while the system's temporary
/// directory may be in memory.
#[cfg(test)]
pub(super) fn on_a_disk() -> tempfile::TempDir {
    let binary = std::env::current_exe().expect("a test binary");
    tempfile::tempdir_in(binary.parent().expect("in a directory")).expect("a directory on a disk")
}
