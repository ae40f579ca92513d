//! The file `log-dirs.json` in the metadata directory, which lists the other log directories that the broker had at
//! its previous startup.
//!
//! The list distinguishes a failed disk from a mistyped new path, and an unmounted disk from a replaced one. Data
//! safety does not depend on the file, so a corrupt one is ignored.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::start::node_file::{self, DirContents};

const FILE: &str = "log-dirs.json";

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(in crate::start) struct KnownDir {
    pub(super) id: Uuid,
    pub(super) path: PathBuf,
    pub(super) mount_point: PathBuf,
}

impl KnownDir {
    /// Returns whether this directory's disk is unmounted, which is the case if `path` is now on a file system above
    /// the directory's former mount point.
    pub(in crate::start) fn is_unmounted(&self, path: &Path) -> bool {
        let current = mount_point(path);
        current != self.mount_point && self.mount_point.starts_with(current)
    }

    /// Returns whether `path` holds this directory, as opposed to an empty or foreign one.
    pub(in crate::start) fn is_at(&self, path: &Path) -> bool {
        matches!(node_file::inspect(path), DirContents::Formatted(stored) if stored.directory == self.id)
    }
}

pub(super) fn read(metadata_dir: &Path) -> Vec<KnownDir> {
    serde_json::from_slice(&fs::read(metadata_dir.join(FILE)).unwrap_or_default()).unwrap_or_default()
}

pub(super) fn write(metadata_dir: &Path, dirs: &[KnownDir]) -> io::Result<()> {
    node_file::replace(&metadata_dir.join(FILE), &serde_json::to_vec_pretty(dirs)?)
}

/// The root of the file system that holds `path`, or would hold it once it is created.
pub(super) fn mount_point(path: &Path) -> PathBuf {
    let mut existing =
        path.ancestors().filter_map(|dir| Some((dir, fs::metadata(dir).ok()?.dev()))).peekable();
    let device = existing.peek().map(|(_, device)| *device);
    existing.take_while(|(_, other)| Some(*other) == device).last().map_or(path, |(dir, _)| dir).to_owned()
}
