//! Identifies the directories that are passed to an offline command.

use std::path::{Path, PathBuf};

use base::NodeId;
use futures_util::FutureExt;
use metadata::METADATA_DIRECTORY;
use runtime::ReadOnlyDisk;
use storage::shard::{StaleStorage, StartCounters};
use uuid::Uuid;

use super::roster;
use super::survey::{SurveyedDir, survey, take_metadata_dir};
use crate::start::error::StartError;
use crate::start::node_file;

/// The log directories of a stopped broker.
#[derive(Debug)]
pub struct StoredDirs {
    /// The broker's ID, unless the metadata directory is new or its identity is unreadable.
    pub node: Option<NodeId>,
    /// The directory that holds the metadata, or would hold it for a new broker.
    pub metadata: PathBuf,
    /// Every listed directory, with the ID by which the metadata refers to it, if any. The metadata directory is
    /// first.
    pub all: Vec<(PathBuf, Option<Uuid>)>,
}

impl StoredDirs {
    /// Identifies a directory, or a comma-separated list of them, without modifying anything.
    ///
    /// # Errors
    /// The directories do not belong together, or their metadata directory is not among them.
    pub fn identify(list: &Path) -> Result<StoredDirs, StartError> {
        let items = list.to_str().filter(|_| !list.exists()).unwrap_or_default().split(',').map(str::trim);
        let mut paths: Vec<&Path> = items.filter(|item| !item.is_empty()).map(Path::new).collect();
        if paths.is_empty() {
            paths.push(list);
        }
        let mut others = survey(&paths)?;
        let first = take_metadata_dir(&mut others, 0)?;
        let node = first.identity().map(|identity| identity.node);
        // If there is only one directory, keep its path as the user wrote it, because commands print that path.
        let metadata = if others.is_empty() { paths[0].to_owned() } else { first.path };
        let mut all = vec![(metadata.clone(), Some(METADATA_DIRECTORY))];
        all.extend(
            others.iter().map(|dir| (dir.path.clone(), dir.identity().map(|identity| identity.directory))),
        );
        Ok(StoredDirs { node, metadata, all })
    }

    /// Returns the paths of the listed directories.
    #[must_use]
    pub fn paths(&self) -> Vec<PathBuf> {
        self.all.iter().map(|(path, _)| path.clone()).collect()
    }

    /// Checks that `paths` has every directory that the broker had at its last startup, so that a command's result
    /// covers the whole broker. A directory that is gone causes only a warning, because its disk may have failed.
    ///
    /// Omitted directories are not added, because `paths` may be a copy, and they would belong to the live broker.
    ///
    /// # Errors
    /// An omitted directory is still at its last known path.
    pub fn require_all(paths: &[PathBuf]) -> Result<(), StartError> {
        let id = |dir: &SurveyedDir| dir.identity().map(|identity| identity.directory);
        let listed: Vec<Uuid> = survey(paths)?.iter().filter_map(id).collect();
        let mut omitted: Vec<_> = paths.iter().flat_map(|path| roster::read(path)).collect();
        omitted.retain(|known| !listed.contains(&known.id));

        let omitted_paths: Vec<_> = omitted.iter().map(|known| &known.path).collect();
        let mut present = Vec::new();
        for (known, found) in omitted.iter().zip(survey(&omitted_paths)?) {
            if id(&found) == Some(known.id) {
                present.push(known.path.clone());
            } else {
                tracing::warn!(
                    "skipping the broker's log directory {}, which is missing or unreadable; if it still exists, \
                     mount it and add it to the comma-separated list",
                    known.path.display()
                );
            }
        }
        if present.is_empty() {
            return Ok(());
        }

        let join =
            |paths: &[PathBuf]| paths.iter().map(|path| path.to_string_lossy()).collect::<Vec<_>>().join(",");
        Err(StartError::precondition(format!(
            "the broker also stores data in {}: pass all of its log directories, as in {},{}, or copies of them all",
            join(&present),
            join(paths),
            join(&present)
        )))
    }

    /// Detects directories that were replaced by an older copy, by comparing their start counters as broker startup
    /// does. Returns each stale path with the cause and the remedies. `metadata_index` is the index of the last entry
    /// in the metadata log.
    #[must_use]
    pub fn stale(&self, metadata_index: u64) -> Vec<(PathBuf, String)> {
        let Ok(own) = node_file::replica_key(&self.metadata) else { return Vec::new() };
        let mut dirs = vec![(own.directory, &self.metadata)];
        dirs.extend(self.all[1..].iter().filter_map(|(path, id)| Some(((*id)?, path))));
        let disks: Vec<_> = dirs.iter().map(|&(id, path)| (id, ReadOnlyDisk::new(path))).collect();
        let counters = StartCounters::read(&disks).now_or_never().expect("a read-only disk never waits");
        let paths: Vec<&str> = dirs.iter().map(|(_, path)| path.to_str().unwrap_or("DIR")).collect();
        let describe = |stale: StaleStorage| {
            let path = match stale {
                StaleStorage::DataDirectory(at) => dirs[at].1.clone(),
                StaleStorage::MetadataDirectory(_) => self.metadata.clone(),
                StaleStorage::MetadataLog { .. } => self.metadata.join("meta"),
            };
            (path, stale.describe(&paths))
        };
        let log = counters.stale_metadata(metadata_index);
        counters.stale_directories().chain(log).map(describe).collect()
    }
}
