//! Identifies the configured directories and rejects unsafe combinations, without writing to any of them.

use std::io;
use std::path::{Path, PathBuf};

use super::deadline::{DEADLINE, run_each};
use crate::start::error::StartError;
use crate::start::node_file::{self, DirContents, StoredIdentity};

/// The maximum number of log directories. Each needs at least two threads.
const DIRS_MAX: usize = 256;

/// A configured directory.
#[derive(Clone, Debug)]
pub(super) struct SurveyedDir {
    /// The absolute path as configured. Unlike `path`, it does not depend on the state of the disk.
    pub(super) configured: PathBuf,
    /// The path with symbolic links resolved.
    pub(super) path: PathBuf,
    pub(super) contents: DirContents,
}

impl SurveyedDir {
    pub(super) fn identity(&self) -> Option<StoredIdentity> {
        match self.contents {
            DirContents::Formatted(identity) => Some(identity),
            _ => None,
        }
    }

    pub(super) fn has_metadata(&self) -> bool {
        self.identity().is_some_and(|identity| identity.metadata_directory.is_none())
    }
}

/// Reads the identity of each directory.
pub(super) fn survey(paths: &[impl AsRef<Path>]) -> Result<Vec<SurveyedDir>, StartError> {
    if paths.len() > DIRS_MAX {
        return Err(StartError::precondition(format!("log.dirs has more than {DIRS_MAX} directories")));
    }
    let paths: io::Result<Vec<PathBuf>> = paths.iter().map(std::path::absolute).collect();
    let paths = paths.map_err(|e| StartError::precondition(format!("cannot resolve log.dirs: {e}")))?;
    let results = run_each(paths.clone(), DEADLINE, |path| (resolve(&path), node_file::inspect(&path)));
    let surveyed = paths.into_iter().zip(results).map(|(configured, result)| {
        let (path, contents) =
            result.unwrap_or_else(|reason| (configured.clone(), DirContents::Unreadable(reason)));
        SurveyedDir { configured, path, contents }
    });
    Ok(surveyed.collect())
}

/// Resolves the symbolic links in the part of `path` that exists.
fn resolve(path: &Path) -> PathBuf {
    path.canonicalize().unwrap_or_else(|_| match path.parent().zip(path.file_name()) {
        Some((parent, name)) => resolve(parent).join(name),
        None => path.to_owned(),
    })
}

/// Removes the metadata directory from `dirs` and returns it. A new broker uses the one at index `preferred`.
pub(super) fn take_metadata_dir(
    dirs: &mut Vec<SurveyedDir>,
    preferred: usize,
) -> Result<SurveyedDir, StartError> {
    let found = dirs.iter().position(SurveyedDir::has_metadata);
    let refusal = pairs(dirs).find_map(|(a, b)| conflict(a, b)).or_else(|| match found {
        Some(at) => dirs.iter().find_map(|dir| foreign(dir, &dirs[at])),
        None => missing_metadata(dirs),
    });
    match refusal {
        Some(refusal) => Err(StartError::precondition(refusal)),
        None => Ok(dirs.remove(found.unwrap_or(preferred))),
    }
}

/// Chooses an empty directory to replace a lost metadata directory, and removes it from `dirs`. Returns `None` if any
/// directory may hold metadata, or if the directories do not belong to one broker.
pub(super) fn take_replacement(dirs: &mut Vec<SurveyedDir>, preferred: usize) -> Option<SurveyedDir> {
    let may_have_metadata =
        |dir: &SurveyedDir| dir.has_metadata() || matches!(dir.contents, DirContents::Unreadable(_));
    if dirs.iter().any(may_have_metadata)
        || pairs(dirs).any(|(a, b)| conflict(a, b).or(foreign(a, b)).is_some())
    {
        return None;
    }
    let at = std::iter::once(preferred).chain(0..dirs.len()).find(|&at| dirs[at].identity().is_none())?;
    Some(dirs.remove(at))
}

fn pairs(dirs: &[SurveyedDir]) -> impl Iterator<Item = (&SurveyedDir, &SurveyedDir)> {
    dirs.iter().enumerate().flat_map(move |(at, a)| dirs[at + 1..].iter().map(move |b| (a, b)))
}

fn conflict(a: &SurveyedDir, b: &SurveyedDir) -> Option<String> {
    let problem = if a.path == b.path {
        "are the same directory: list it once"
    } else if a.path.starts_with(&b.path) || b.path.starts_with(&a.path) {
        "are nested: choose directories that do not contain each other"
    } else if a.identity().zip(b.identity()).is_some_and(|(a, b)| a.directory == b.directory) {
        "have the same directory ID, so one is a copy: list only the current one"
    } else if a.has_metadata() && b.has_metadata() {
        "each hold the metadata of a different broker: remove one from the list, or empty it"
    } else {
        return None;
    };
    Some(format!("the log directories {} and {} {problem}", a.configured.display(), b.configured.display()))
}

/// Returns an error message if `dir` belongs to another broker. Such a directory must not be opened, because recovery
/// would drop the partitions that this broker's metadata does not list.
fn foreign(dir: &SurveyedDir, metadata: &SurveyedDir) -> Option<String> {
    let (identity, owner) = (dir.identity()?, metadata.identity()?);
    (identity.metadata_directory != Some(owner.directory) && identity.origin != owner.origin).then(|| {
        format!(
            "the log directory {} belongs to another broker (node.id={}) than the metadata in {}: remove it from the \
             list, or empty it",
            dir.path.display(),
            identity.node.0,
            metadata.path.display()
        )
    })
}

/// Returns an error message if the metadata directory is missing although the broker is not new. A broker is new only
/// if all of its directories are empty; otherwise its metadata disk may just be unmounted.
fn missing_metadata(dirs: &[SurveyedDir]) -> Option<String> {
    let unreadable = dirs.iter().filter(|_| dirs.len() > 1).find_map(|dir| match &dir.contents {
        DirContents::Unreadable(reason) => {
            Some(format!("the log directory {} cannot be used: {reason}", dir.path.display()))
        }
        _ => None,
    });
    unreadable.or_else(|| {
        let dir = dirs.iter().find(|dir| dir.identity().is_some())?;
        Some(format!(
            "{} is one of several log directories of a broker whose metadata directory is missing: mount that \
             directory and include it in the comma-separated list. If it is lost, a cluster member needs an empty \
             directory in its place, and a standalone broker needs a backup (see docs/replace-a-disk.md)",
            dir.path.display()
        ))
    })
}
