//! A directory that stands in for a bucket. All calls block.
//!
//! `object_store` has such a store too, but it recreates a root that has disappeared and reports that root's objects
//! as not found. A broker would then upload to the disk beneath an unmounted file system.

use std::collections::BTreeSet;
use std::fs::{self, DirEntry, File, Permissions};
use std::io::{self, ErrorKind, Write};
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use base::io::StoreError;
use bytes::Bytes;
use uuid::Uuid;

/// The start of the name of a file that is still being written.
const TEMPORARY_PREFIX: &str = ".upload-";

/// A temporary file that has not changed for this long was left by a crash.
const ABANDONED_AFTER: Duration = Duration::from_secs(3600);

/// How often an upload creates its directories, which a concurrent deletion removes while they are empty.
const CREATE_ATTEMPTS: usize = 8;

/// The modes exclude other accounts. The umask decides the group's access, which brokers may share.
const DIRECTORY_MODE: u32 = 0o770;
const FILE_MODE: u32 = 0o660;

/// Stores each object as a file below a root directory.
#[derive(Debug)]
pub(crate) struct DirectoryStore {
    root: PathBuf,
    last_use: Mutex<Option<LastUse>>,
}

/// Identifies the file system on which an object was last written or read.
#[derive(Clone, Debug)]
struct LastUse {
    /// The root's device.
    device: u64,
    /// The entry of the root that led to the object. The cluster's marker keeps that directory from being removed.
    entry: PathBuf,
}

impl DirectoryStore {
    pub(crate) fn new(root: PathBuf) -> DirectoryStore {
        DirectoryStore { root, last_use: Mutex::new(None) }
    }

    /// Writes an object atomically and durably. Creates the root, unless it has been in use before.
    pub(crate) fn put(&self, name: &str, parts: &[Bytes]) -> Result<(), StoreError> {
        let is_unused = self.last_use().is_none();
        if is_unused && !self.root.exists() {
            self.create_root().map_err(|e| failure("create", &self.root, &e))?;
        }
        let device = self.check_root()?;
        let path = self.root.join(name);
        let temporary = path.with_file_name(format!("{TEMPORARY_PREFIX}{}", Uuid::new_v4().simple()));
        let write = || {
            let mut file = self.create_file(&temporary)?;
            parts.iter().try_for_each(|part| file.write_all(part))?;
            file.sync_all()?;
            fs::rename(&temporary, &path)?;
            // Another upload may have created a directory without having flushed its entry yet.
            self.parents(&path).chain([self.root.as_path()]).try_for_each(sync_directory)
        };
        write().map_err(|e| {
            let _ = fs::remove_file(&temporary);
            failure("write", &path, &e)
        })?;
        self.record_use(device, name);
        Ok(())
    }

    pub(crate) fn get(&self, name: &str, range: Range<u64>) -> Result<Bytes, StoreError> {
        let path = self.root.join(name);
        let read = || {
            // On overlayfs, a file's device differs from that of its directory.
            let device = fs::metadata(&self.root)?.dev();
            let file = File::open(&path)?;
            if file.metadata()?.len() < range.end {
                return Err(io::Error::from(ErrorKind::UnexpectedEof));
            }
            let mut bytes = vec![0; (range.end - range.start) as usize];
            file.read_exact_at(&mut bytes, range.start)?;
            self.record_use(device, name);
            Ok(Bytes::from(bytes))
        };
        read().map_err(|e| match e.kind() {
            ErrorKind::NotFound => self.check_root().err().unwrap_or(StoreError::NotFound),
            ErrorKind::PermissionDenied => {
                StoreError::Unreadable { reason: failure("read", &path, &e).to_string(), exists: false }
            }
            ErrorKind::UnexpectedEof => StoreError::TooShort,
            _ => failure("read", &path, &e),
        })
    }

    /// Returns the first `limit` names below `directory`, and removes the abandoned temporary files there.
    pub(crate) fn list(&self, directory: &str, after: &str, limit: usize) -> Result<Vec<String>, StoreError> {
        let (mut names, mut pending) = (BTreeSet::new(), vec![directory.to_owned()]);
        while let Some(directory) = pending.pop() {
            let path = self.root.join(&directory);
            let mut visit = |entry: io::Result<DirEntry>| {
                let entry = entry?;
                let Ok(file_name) = entry.file_name().into_string() else { return Ok(()) };
                let name = format!("{directory}/{file_name}");
                if file_name.starts_with(TEMPORARY_PREFIX) {
                    remove_if_abandoned(&entry);
                } else if entry.file_type()?.is_dir() {
                    pending.push(name);
                } else if name.as_str() > after && names.insert(name) && names.len() > limit {
                    names.pop_last();
                }
                Ok(())
            };
            let listed = fs::read_dir(&path)
                .and_then(|mut entries| entries.try_for_each(|entry| ignore_missing(visit(entry))));
            ignore_missing(listed).map_err(|e| failure("list", &path, &e))?;
        }
        self.check_root()?;
        Ok(names.into_iter().collect())
    }

    /// Deletes objects, and the directories that this leaves empty.
    pub(crate) fn delete(&self, names: &[String]) -> Result<(), StoreError> {
        let paths: Vec<PathBuf> = names.iter().map(|name| self.root.join(name)).collect();
        for path in &paths {
            ignore_missing(fs::remove_file(path)).map_err(|e| failure("delete", path, &e))?;
        }
        let directories: BTreeSet<&Path> = paths.iter().flat_map(|path| self.parents(path)).collect();
        // The reverse order visits each directory before its parent.
        for directory in directories.into_iter().rev() {
            ignore_missing(sync_directory(directory)).map_err(|e| failure("flush", directory, &e))?;
            let _ = fs::remove_dir(directory);
        }
        self.check_root().map(drop)
    }

    /// Returns the root's device, or an error if the root is missing or has been unmounted.
    fn check_root(&self) -> Result<u64, StoreError> {
        let root = self.root.display();
        let device = fs::metadata(&self.root)
            .map_err(|e| StoreError::Unavailable(format!("cannot access {root}: {e}; create or mount it")))?
            .dev();
        // Mounting a file system again can change its device number, so a new number alone proves nothing.
        let last_use = self.last_use().clone();
        if last_use.is_some_and(|used| used.device != device && !used.entry.exists()) {
            return Err(StoreError::Unavailable(format!("{root} has been unmounted; mount it again")));
        }
        Ok(device)
    }

    fn record_use(&self, device: u64, name: &str) {
        let entry = self.root.join(name.split_once('/').map_or(name, |(first, _)| first));
        let previous = self.last_use().replace(LastUse { device, entry: entry.clone() });

        // The root keeps its mode, because other clusters or programs may use it too.
        if previous.is_none_or(|previous| previous.entry != entry)
            && let Err(error) = close_to_others(&entry)
        {
            tracing::warn!(%error, "failed to hide {} from other accounts: run `chmod o-rwx` on it", entry.display());
        }
    }

    fn last_use(&self) -> MutexGuard<'_, Option<LastUse>> {
        self.last_use.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The directories between `path` and the root, innermost first.
    fn parents<'a>(&'a self, path: &'a Path) -> impl Iterator<Item = &'a Path> {
        path.ancestors().skip(1).take_while(|directory| *directory != self.root)
    }

    /// Creates the root. Its parents keep the default mode.
    fn create_root(&self) -> io::Result<()> {
        let missing = self.root.ancestors().take_while(|directory| !directory.exists()).count();
        self.root.parent().map_or(Ok(()), fs::create_dir_all)?;
        fs::DirBuilder::new().recursive(true).mode(DIRECTORY_MODE).create(&self.root)?;
        self.root.ancestors().skip(1).take(missing).try_for_each(sync_directory)
    }

    /// Creates a file and its directories, but never the root.
    fn create_file(&self, path: &Path) -> io::Result<File> {
        let create = || File::options().write(true).create_new(true).mode(FILE_MODE).open(path);

        for _ in 0..CREATE_ATTEMPTS {
            match create() {
                Err(e) if e.kind() == ErrorKind::NotFound => {}
                created => return created,
            }
            for directory in self.parents(path).collect::<Vec<_>>().into_iter().rev() {
                match fs::DirBuilder::new().mode(DIRECTORY_MODE).create(directory) {
                    Err(e) if !matches!(e.kind(), ErrorKind::AlreadyExists | ErrorKind::NotFound) => {
                        return Err(e);
                    }
                    _ => {}
                }
            }
        }
        create()
    }
}

/// Removes other accounts' access from a directory that an earlier release or a copy has left open.
fn close_to_others(path: &Path) -> io::Result<()> {
    let entry = match path.symlink_metadata() {
        Ok(entry) if entry.is_dir() && entry.mode() & 0o007 != 0 => entry,
        _ => return Ok(()),
    };
    fs::set_permissions(path, Permissions::from_mode(entry.mode() & !0o007))
}

fn sync_directory(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

fn remove_if_abandoned(entry: &DirEntry) {
    let modified = entry.metadata().and_then(|metadata| metadata.modified());
    if modified.is_ok_and(|at| at.elapsed().is_ok_and(|age| age > ABANDONED_AFTER)) {
        let _ = fs::remove_file(entry.path());
    }
}

fn ignore_missing(result: io::Result<()>) -> io::Result<()> {
    result.or_else(|e| if e.kind() == ErrorKind::NotFound { Ok(()) } else { Err(e) })
}

fn failure(action: &str, path: &Path, error: &io::Error) -> StoreError {
    StoreError::Unavailable(format!("failed to {action} {}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_files_beneath_a_mount_do_not_hide_that_it_is_gone() {
        let dir = tempfile::tempdir().unwrap();
        let store = DirectoryStore::new(dir.path().to_owned());
        fs::write(dir.path().join("not-mounted"), "").unwrap();
        store.record_use(store.check_root().unwrap().wrapping_add(1), "store/marker");
        let is_unavailable = |error: StoreError| matches!(error, StoreError::Unavailable(_));
        assert!(is_unavailable(store.put("store/a", &[Bytes::from("a")]).unwrap_err()));
        assert!(is_unavailable(store.get("store/marker", 0..1).unwrap_err()));
        // The file system is mounted again, with a new device number.
        fs::create_dir(dir.path().join("store")).unwrap();
        assert_eq!(store.put("store/a", &[Bytes::from("a")]), Ok(()));
    }

    #[test]
    fn a_new_root_is_closed_to_other_accounts() {
        let dir = tempfile::tempdir().unwrap();
        DirectoryStore::new(dir.path().join("parent/root")).put("store/a", &[Bytes::from("a")]).unwrap();

        let mode = |name: &str| dir.path().join(name).metadata().unwrap().mode() & 0o777;
        assert_eq!(mode("parent/root"), mode("parent") & 0o770);
    }

    #[test]
    fn objects_in_an_existing_root_are_closed_to_other_accounts() {
        let dir = tempfile::tempdir().unwrap();
        let others = |name: &str| dir.path().join(name).metadata().unwrap().mode() & 0o007;
        fs::create_dir(dir.path().join("store")).unwrap();
        fs::write(dir.path().join("store/marker"), "m").unwrap();
        for name in [".", "store"] {
            fs::set_permissions(dir.path().join(name), Permissions::from_mode(0o755)).unwrap();
        }

        let store = DirectoryStore::new(dir.path().to_owned());
        store.get("store/marker", 0..1).unwrap();
        assert_eq!([".", "store"].map(others), [0o005, 0]);

        store.put("store/topics/a", &[Bytes::from("a")]).unwrap();
        assert_eq!(["store/topics", "store/topics/a"].map(others), [0, 0]);
    }
}
