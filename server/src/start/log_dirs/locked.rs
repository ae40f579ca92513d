//! Locks the broker's directories, and then formats the new ones.

use std::path::{Path, PathBuf};

use base::NodeId;
use engine::node::{LogDir, LogDirFailure};
use runtime::data_dir::{DataDir, DataDirError};
use storage::shard::SpaceLimits;
use uuid::Uuid;

use super::deadline::{DEADLINE, run_each};
use super::prepare::prepare;
use super::roster::{self, KnownDir};
use super::survey::{SurveyedDir, survey, take_metadata_dir, take_replacement};
use crate::config::Config;
use crate::start::error::StartError;
use crate::start::node_file::{self, DataDirIdentity, DirContents};
use crate::start::owner;

/// The directories of a broker, locked until this is dropped.
#[derive(Debug)]
pub(in crate::start) struct LockedDirs {
    metadata: DataDir,
    /// The metadata directory's identity, set once the directory is open. It is cached because opening removes the
    /// clean shutdown marker, and so must happen only once.
    identity: Option<DataDirIdentity>,
    /// Whether the metadata directory is a separate `metadata.log.dir`, which hosts no replicas.
    pub(in crate::start) is_metadata_only: bool,
    extras: Vec<ExtraDir>,
    known: Vec<KnownDir>,
}

/// A directory other than the metadata directory.
#[derive(Debug)]
struct ExtraDir {
    dir: SurveyedDir,
    /// The lock, or the reason that the directory is offline.
    lock: Result<DataDir, String>,
    /// The directory's identity, set once the directory is open.
    identity: Option<DataDirIdentity>,
}

impl LockedDirs {
    /// Locks and checks every log directory. A failure is fatal, unless the failed directory has been used before and
    /// is not the metadata directory.
    pub(in crate::start) fn lock(config: &Config) -> Result<LockedDirs, StartError> {
        let (metadata, others, is_metadata_only) = select(config)?;
        let limits = engine::node::space_limits(&config.broker, 1);
        owner::adopt(&metadata)?;
        let metadata = DataDir::lock(&metadata)?;
        prepare(metadata.path(), limits)?;
        let known = roster::read(metadata.path());
        let inputs = others.iter().map(|dir| (dir.clone(), find(&known, dir).cloned())).collect();
        let read_only = config.read_only;
        let locks =
            run_each(inputs, DEADLINE, move |(dir, known)| lock_extra(&dir, known, limits, read_only));
        let mut extras = Vec::new();
        for (dir, lock) in others.into_iter().zip(locks) {
            let lock = lock.unwrap_or_else(|timeout| Ok(Err(timeout)))?;
            if let (Err(reason), None, None) = (&lock, find(&known, &dir), dir.identity()) {
                let path = dir.path.display();
                return Err(StartError::precondition(format!(
                    "cannot add the log directory {path}: {reason}"
                )));
            }
            extras.push(ExtraDir { dir, lock, identity: None });
        }
        Ok(LockedDirs { metadata, identity: None, is_metadata_only, extras, known })
    }

    /// Returns the online directories, starting with the metadata directory.
    pub(in crate::start) fn online(&self) -> Vec<&Path> {
        let extras = self.extras.iter().filter_map(|extra| extra.lock.as_ref().ok());
        std::iter::once(&self.metadata).chain(extras).map(DataDir::path).collect()
    }

    /// Returns the directories other than the metadata directory, including those that are offline.
    pub(in crate::start) fn extra_paths(&self) -> impl Iterator<Item = &Path> {
        self.extras.iter().map(|extra| extra.dir.path.as_path())
    }

    /// Returns the directory that was at `path` at the previous startup, if this startup found nothing there.
    pub(in crate::start) fn absent(&self, path: &Path) -> Option<KnownDir> {
        let extra = self.extras.iter().find(|extra| extra.dir.path == path)?;
        let is_absent = extra.lock.is_err() && matches!(extra.dir.contents, DirContents::Empty);
        if is_absent { find(&self.known, &extra.dir).cloned() } else { None }
    }

    /// Takes a data directory offline and releases its lock. Returns false if it was not online.
    pub(in crate::start) fn take_offline(&mut self, failure: &LogDirFailure) -> bool {
        let mut online = self.extras.iter_mut().filter(|extra| extra.lock.is_ok());
        let Some(extra) = online.find(|extra| extra.dir.path.to_string_lossy() == failure.path) else {
            return false;
        };
        extra.lock = Err(failure.reason.clone());
        true
    }

    /// Opens the metadata directory. An empty one is formatted.
    pub(in crate::start) fn open_metadata(&mut self, node: NodeId) -> Result<DataDirIdentity, StartError> {
        if let Some(identity) = self.identity {
            return Ok(identity);
        }
        let path = self.metadata.path();
        if let Some(survivor) = self.extras.iter().find_map(|extra| extra.dir.identity())
            && matches!(node_file::inspect(path), DirContents::Empty)
        {
            tracing::warn!(
                "the metadata directory {} is empty, but the other log directories are not: copying the metadata from \
                 the cluster. If its disk is only unmounted, stop the broker and mount it",
                path.display()
            );
            node_file::format_replacement(path, survivor)?;
        }
        Ok(*self.identity.insert(node_file::open(path, node)?))
    }

    /// Opens the directories other than the metadata directory, which must already be open. `shards` has the shard
    /// count of each online directory. Returns the directories, and whether any of them was shut down uncleanly.
    pub(in crate::start) fn open_extras(
        &mut self,
        shards: &[usize],
        read_only: bool,
    ) -> Result<(Vec<LogDir>, bool), StartError> {
        let (mut opened, mut known, mut unclean) = (Vec::new(), Vec::new(), false);
        let mut shards = shards[1..].iter();
        for ExtraDir { dir, lock, identity } in &mut self.extras {
            let failure = |reason| LogDirFailure { path: dir.path.to_string_lossy().into_owned(), reason };
            if let Err(reason) = lock {
                known.extend(find(&self.known, dir).cloned());
                opened.push(failure(reason.clone()).into_offline_dir(Uuid::new_v4()));
                continue;
            }
            let open = || node_file::open_extra(&dir.path, self.metadata.path());
            let identity = match identity.map_or_else(open, Ok) {
                Err(error) if dir.identity().is_some() => return Err(failure(error.to_string()).into()),
                result => *identity.insert(result?),
            };
            let (id, cores) = (identity.directory, *shards.next().expect("a count per online directory"));
            unclean |= identity.unclean;
            known.push(KnownDir {
                id,
                path: dir.configured.clone(),
                mount_point: roster::mount_point(&dir.path),
            });
            opened.push(LogDir::new(id, dir.path.to_string_lossy().into_owned(), cores as u16));
        }
        if !read_only && known != self.known {
            self.replace_roster(&known);
            self.known = known;
        }
        Ok((opened, unclean))
    }

    fn replace_roster(&self, known: &[KnownDir]) {
        for gone in self.known.iter().filter(|old| known.iter().all(|new| new.id != old.id)) {
            tracing::warn!(
                "the log directory {} was emptied, replaced or removed from log.dirs: any replicas that it held are \
                 offline until it returns or they are copied from other brokers",
                gone.path.display()
            );
        }
        if let Err(error) = roster::write(self.metadata.path(), known) {
            tracing::warn!(%error, "failed to record the log directories; the next start may not detect an unmounted disk");
        }
    }
}

/// Returns the directories that [`LockedDirs::lock`] would try to lock, starting with the metadata directory, and
/// whether that one hosts no replicas.
pub(in crate::start) fn planned(config: &Config) -> Result<(Vec<PathBuf>, bool), StartError> {
    let (metadata, others, is_metadata_only) = select(config)?;
    Ok((std::iter::once(metadata).chain(others.into_iter().map(|dir| dir.path)).collect(), is_metadata_only))
}

/// Returns the metadata directory, the other directories, and whether the metadata directory is separate from
/// `log.dirs`.
fn select(config: &Config) -> Result<(PathBuf, Vec<SurveyedDir>, bool), StartError> {
    let settings = &config.broker;
    let mut dirs = survey(&settings.log_dirs)?;
    let (mut preferred, mut is_separate) = (0, false);
    if let Some(wanted) = survey(settings.metadata_dir.as_slice())?.pop() {
        if let Some(actual) = dirs.iter().find(|dir| dir.has_metadata() && dir.path != wanted.path) {
            tracing::warn!(
                "metadata.log.dir is ignored because the metadata is already in {}",
                actual.path.display()
            );
        } else if let Some(at) = dirs.iter().position(|dir| dir.path == wanted.path) {
            preferred = at;
        } else {
            dirs.insert(0, wanted);
            is_separate = true;
        }
    }
    let can_copy_metadata = settings.peers.is_some() && settings.roles.is_broker() && !config.read_only;
    let replacement = can_copy_metadata.then(|| take_replacement(&mut dirs, preferred)).flatten();
    let metadata = replacement.map_or_else(|| take_metadata_dir(&mut dirs, preferred), Ok)?;
    if !settings.roles.is_broker() {
        return Ok((metadata.path, Vec::new(), false));
    }
    Ok((metadata.path, dirs, is_separate))
}

fn find<'a>(known: &'a [KnownDir], dir: &SurveyedDir) -> Option<&'a KnownDir> {
    known.iter().find(|known| known.path == dir.configured)
}

/// Locks a directory other than the metadata directory. The outer error stops the broker, and the inner one only
/// takes the directory offline.
fn lock_extra(
    dir: &SurveyedDir,
    known: Option<KnownDir>,
    limits: SpaceLimits,
    read_only: bool,
) -> Result<Result<DataDir, String>, StartError> {
    Ok(match (&dir.contents, known) {
        (DirContents::Unreadable(reason), _) => Err(reason.clone()),
        (DirContents::Empty, Some(known)) if known.is_unmounted(&dir.path) => {
            Err(format!("no disk is mounted at {}", known.mount_point.display()))
        }
        (DirContents::Empty, _) if read_only => Err("it is empty, and server.read_only is set".to_owned()),
        _ => match DataDir::lock(&dir.path) {
            Ok(lock) => prepare(&dir.path, limits).map(|()| lock).map_err(|error| error.to_string()),
            Err(DataDirError::Io { source, .. }) => Err(source.to_string()),
            Err(held) => return Err(held.into()),
        },
    })
}
