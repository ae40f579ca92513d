//! The data directories of the brokers on this machine.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context;
use text::default_dirs::create_unique_dir;

use crate::scratch::ScratchDir;

/// The subdirectory for temporary data, so that a later run can remove the data that a killed run left behind.
const SCRATCH_DIR: &str = "bench";

/// The directories of one cluster. They are deleted on drop, unless they are to be kept.
#[derive(Debug, Default)]
pub(crate) struct LocalData {
    /// A directory on each data disk.
    disks: Vec<PathBuf>,
    /// The start of the directories' names if they are kept.
    kept_name: Option<String>,
    temporary: Vec<ScratchDir>,
}

/// Returns the directory that holds the temporary directories on `disk`.
pub(crate) fn scratch_parent(disk: &Path) -> PathBuf {
    disk.join(SCRATCH_DIR)
}

impl LocalData {
    pub(crate) fn new(disks: Vec<PathBuf>, kept_name: Option<String>) -> LocalData {
        LocalData { disks, kept_name, temporary: Vec::new() }
    }

    /// Creates a directory on each disk for the broker `id`.
    pub(crate) fn create_for_broker(&mut self, id: usize) -> anyhow::Result<Vec<PathBuf>> {
        let suffix = if id == 1 { String::new() } else { format!("-{id}") };
        (0..self.disks.len()).map(|disk| self.create(disk, &suffix)).collect()
    }

    /// Creates a bucket for tiered storage, and returns its URL.
    pub(crate) fn create_bucket(&mut self) -> anyhow::Result<String> {
        let path = self.create(0, "-bucket")?;
        let path = path.canonicalize().with_context(|| format!("cannot resolve {}", path.display()))?;
        Ok(format!("file://{}", path.display()))
    }

    fn create(&mut self, disk: usize, suffix: &str) -> anyhow::Result<PathBuf> {
        let disk = &self.disks[disk];
        let failure = || format!("cannot create a directory in {}", disk.display());
        if let Some(name) = &self.kept_name {
            return create_unique_dir(&disk.join(format!("{name}{suffix}"))).with_context(failure);
        }

        let dir = ScratchDir::new(&scratch_parent(disk), &format!("own{suffix}")).with_context(failure)?;
        let path = dir.path().to_path_buf();
        self.temporary.push(dir);
        Ok(path)
    }
}

impl Drop for LocalData {
    fn drop(&mut self) {
        self.temporary.clear();

        for disk in &self.disks {
            // This fails while another benchmark has its data there.
            let _ = fs::remove_dir(scratch_parent(disk));
        }
    }
}
