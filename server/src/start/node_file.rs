//! `node.json`, the identity of a log directory, and `clean`, an empty file that exists only after a clean shutdown.
//!
//! | field | value |
//! |---|---|
//! | `version` | 2; version 1 has the same fields, without the last two |
//! | `cluster_id`, `directory_id` | random uuids |
//! | `node_id` | `node.id` at the first start |
//! | `metadata_directory_id` | the ID of the metadata directory at the time of formatting; absent in that directory itself |
//! | `origin_id` | shared by all directories of one broker, even if its metadata directory was replaced; `cluster_id` if absent |
//!
//! A cluster member, or a broker with several directories, keeps a copy in `meta/identity`: a CRC-32C,
//! then the bytes of `node.json`. Each file restores the other.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::Path;

use base::NodeId;
use metadata::ReplicaKey;
use runtime::private_files;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::error::StartError;

/// The identity stored in a data directory, and whether the directory's last shutdown was clean.
#[derive(Clone, Copy, Debug)]
pub(super) struct DataDirIdentity {
    pub(super) cluster: Uuid,
    /// The directory ID.
    pub(super) directory: Uuid,
    /// Whether the previous shutdown was unclean.
    pub(super) unclean: bool,
}

/// The contents of a directory before the broker opens it.
#[derive(Clone, Debug)]
pub(super) enum DirContents {
    /// The directory has no broker data, or does not exist.
    Empty,
    Formatted(StoredIdentity),
    /// The directory's identity cannot be established, for the given reason.
    Unreadable(String),
}

#[derive(Clone, Copy, Debug)]
pub(super) struct StoredIdentity {
    pub(super) node: NodeId,
    /// An ID that is the same in all directories of one broker.
    pub(super) origin: Uuid,
    pub(super) directory: Uuid,
    /// The ID of the broker's metadata directory, or `None` if this is the metadata directory.
    pub(super) metadata_directory: Option<Uuid>,
}

const VERSION: u32 = 2;
const NODE_FILE: &str = "node.json";
const COPY_FILE: &str = "meta/identity";
const CLEAN_FILE: &str = "clean";

#[derive(Serialize, Deserialize)]
struct NodeFile {
    version: u32,
    cluster_id: Uuid,
    node_id: i32,
    directory_id: Uuid,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    metadata_directory_id: Option<Uuid>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    origin_id: Option<Uuid>,
}

/// Reads `node.json`, or creates it on the first start. Also removes the clean shutdown marker.
pub(super) fn open(data: &Path, node: NodeId) -> Result<DataDirIdentity, StartError> {
    let path = data.join(NODE_FILE);
    let shown = path.display();
    let failed = |e: io::Error| StartError::precondition(format!("{shown} cannot be used: {e}"));
    let stored = match fs::read(&path) {
        Err(e) if e.kind() == ErrorKind::PermissionDenied => return Err(failed(e)),
        read => read.ok(),
    };
    if let Some(copy) = read_copy(data).filter(|copy| stored.as_ref() != Some(copy)) {
        replace(&path, &copy).map_err(failed)?;
        tracing::error!("{shown} was corrupt or missing; restored it from {COPY_FILE}");
    }
    let (file, first) = match fs::read(&path) {
        Ok(bytes) => {
            let file: NodeFile = serde_json::from_slice(&bytes).map_err(|e| {
                StartError::precondition(format!("{shown} is corrupt ({e}): restore it from a backup"))
            })?;
            (file, false)
        }
        Err(e) if e.kind() == ErrorKind::NotFound => {
            reject_foreign_data(data)?;
            let file = NodeFile {
                version: VERSION,
                cluster_id: Uuid::new_v4(),
                node_id: node.0,
                directory_id: Uuid::new_v4(),
                metadata_directory_id: None,
                origin_id: None,
            };
            write(data, &file).map_err(failed)?;
            (file, true)
        }
        Err(e) => return Err(failed(e)),
    };
    if !(1..=VERSION).contains(&file.version) {
        return Err(StartError::precondition(format!(
            "{shown} has format version {}, but this build supports only up to {VERSION}: use the Ringlog version that wrote it",
            file.version
        )));
    }
    if file.node_id != node.0 {
        return Err(StartError::precondition(format!(
            "the data directory belongs to node.id={0}, and this broker has node.id={1}: add --set node.id={0}, or choose \
             another directory",
            file.node_id, node.0
        )));
    }
    let clean = take_clean_marker(data).map_err(failed)?;
    Ok(DataDirIdentity { cluster: file.cluster_id, directory: file.directory_id, unclean: !clean && !first })
}

/// Opens an additional log directory, and formats it if it is empty. The metadata directory must already be open.
pub(super) fn open_extra(data: &Path, metadata_dir: &Path) -> Result<DataDirIdentity, StartError> {
    let owner = read(metadata_dir).map_err(|e| unusable(metadata_dir, e))?;
    keep_copy_with_metadata(metadata_dir)?;
    if matches!(inspect(data), DirContents::Empty) {
        let metadata_directory_id = Some(owner.directory_id);
        write(
            data,
            &NodeFile { version: VERSION, directory_id: Uuid::new_v4(), metadata_directory_id, ..owner },
        )
        .map_err(|e| unusable(data, e))?;
        mark_clean(data)?;
    }
    let identity = open(data, NodeId(owner.node_id))?;
    keep_copy(data)?;
    Ok(identity)
}

/// Formats `data` to replace a lost metadata directory, for the broker that owns the data directory `survivor`. The
/// next startup treats the previous shutdown as unclean. The replacement gets a new directory ID, so that it does not
/// inherit the lost directory's quorum vote and replicas.
pub(super) fn format_replacement(data: &Path, survivor: StoredIdentity) -> Result<(), StartError> {
    let file = NodeFile {
        version: VERSION,
        cluster_id: Uuid::new_v4(),
        origin_id: Some(survivor.origin),
        node_id: survivor.node.0,
        directory_id: Uuid::new_v4(),
        metadata_directory_id: None,
    };
    write(data, &file).map_err(|e| unusable(data, e))
}

fn unusable(data: &Path, error: impl std::fmt::Display) -> StartError {
    StartError::precondition(format!("{} cannot be used: {error}", data.join(NODE_FILE).display()))
}

/// Reads a directory's identity without modifying anything.
pub(super) fn inspect(data: &Path) -> DirContents {
    match read(data) {
        Ok(file) => DirContents::Formatted(StoredIdentity {
            node: NodeId(file.node_id),
            origin: file.origin_id.unwrap_or(file.cluster_id),
            directory: file.directory_id,
            metadata_directory: file.metadata_directory_id,
        }),
        Err(e) if e.kind() == ErrorKind::NotFound => match reject_foreign_data(data) {
            Ok(()) => DirContents::Empty,
            Err(refusal) => DirContents::Unreadable(refusal.to_string()),
        },
        Err(e) => DirContents::Unreadable(format!("cannot read {NODE_FILE}: {e}")),
    }
}

fn read(data: &Path) -> io::Result<NodeFile> {
    let file: NodeFile =
        serde_json::from_slice(&read_copy(data).map_or_else(|| fs::read(data.join(NODE_FILE)), Ok)?)?;
    if file.version <= VERSION { Ok(file) } else { Err(io::Error::other("it has a newer format")) }
}

/// Rejects a directory that has data but no `node.json`. Giving a new cluster ID to old data, or to another program's
/// data, would go unnoticed until too late.
fn reject_foreign_data(data: &Path) -> Result<(), StartError> {
    let shown = data.display();
    if data.join("meta.properties").exists() {
        return Err(StartError::precondition(format!(
            "{shown} is a data directory of Apache Kafka (it holds meta.properties): choose another directory"
        )));
    }
    if let Some(holds) = ["cores", "topics", "meta"].into_iter().find(|name| data.join(name).exists()) {
        return Err(StartError::precondition(format!(
            "{shown} contains data ({holds}) but no {NODE_FILE}: restore that file, or choose another directory"
        )));
    }
    Ok(())
}

/// Durably removes the clean shutdown marker, and returns whether it existed.
pub(super) fn take_clean_marker(data: &Path) -> io::Result<bool> {
    match fs::remove_file(data.join(CLEAN_FILE)) {
        Ok(()) => sync_dir(data).map(|()| true),
        Err(e) if e.kind() == ErrorKind::NotFound => Ok(false),
        Err(e) => Err(e),
    }
}

/// Writes the clean shutdown marker.
pub(super) fn mark_clean(data: &Path) -> Result<(), StartError> {
    let mark = || {
        private_files::create(&data.join(CLEAN_FILE)).and_then(|f| f.sync_all()).and_then(|()| sync_dir(data))
    };
    mark().map_err(|e| {
        StartError::failed(format!("failed to write the clean shutdown marker in {}: {e}", data.display()))
    })
}

fn write(data: &Path, file: &NodeFile) -> io::Result<()> {
    replace(&data.join(NODE_FILE), &serde_json::to_vec_pretty(file)?)
}

/// Writes the backup copy of `node.json`, unless an intact copy already exists.
pub(super) fn keep_copy(data: &Path) -> Result<(), StartError> {
    if read_copy(data).is_some() {
        return Ok(());
    }
    let path = data.join(COPY_FILE);
    let copy = || {
        let bytes = fs::read(data.join(NODE_FILE))?;
        private_files::create_dir_all(&data.join("meta"))?;
        sync_dir(data)?;
        replace(&path, &[&crc32c::crc32c(&bytes).to_be_bytes()[..], &bytes].concat())
    };
    copy().map_err(|e| StartError::precondition(format!("{} cannot be written: {e}", path.display())))
}

/// Like [`keep_copy`] for the metadata directory, but does not recreate a lost `meta/`, which the operator may move back.
pub(super) fn keep_copy_with_metadata(data: &Path) -> Result<(), StartError> {
    let is_lost = data.join("cores").exists() && !data.join("meta").exists();
    if is_lost { Ok(()) } else { keep_copy(data) }
}

fn read_copy(data: &Path) -> Option<Vec<u8>> {
    let bytes = fs::read(data.join(COPY_FILE)).ok()?;
    let (crc, copy) = bytes.split_first_chunk()?;
    (!copy.is_empty() && u32::from_be_bytes(*crc) == crc32c::crc32c(copy)).then(|| copy.to_vec())
}

/// The broker and directory ids of an existing data directory. Changes nothing.
pub(super) fn replica_key(data: &Path) -> Result<ReplicaKey, StartError> {
    let path = data.join(NODE_FILE);
    let file = read(data)
        .map_err(|e| StartError::precondition(format!("{} cannot be read: {e}", path.display())))?;
    Ok(ReplicaKey { node: NodeId(file.node_id), directory: file.directory_id })
}

/// Replaces a file atomically and durably.
pub(super) fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let temporary = path.with_added_extension("new");
    let mut out = private_files::create(&temporary)?;
    out.write_all(bytes)?;
    out.sync_all()?;
    fs::rename(&temporary, path)?;
    sync_dir(path.parent().expect("the file is in the data directory"))
}

fn sync_dir(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reopening_keeps_the_cluster_id_and_rejects_another_node_id() {
        let dir = tempfile::tempdir().unwrap();
        let first = open(dir.path(), NodeId(1)).unwrap();
        assert!(!first.unclean);
        let second = open(dir.path(), NodeId(1)).unwrap();
        assert!(second.unclean, "nobody marked a clean stop");
        assert_eq!(first.cluster, second.cluster);
        assert_eq!(first.directory, second.directory);
        mark_clean(dir.path()).unwrap();
        assert!(!open(dir.path(), NodeId(1)).unwrap().unclean);
        let error = open(dir.path(), NodeId(2)).err().unwrap();
        assert_eq!(error.exit_code(), 3);
        assert!(error.to_string().contains("node.id=1"), "{error}");
    }

    #[test]
    fn kafka_directory_or_data_without_node_json_is_rejected() {
        for (name, said) in [("meta.properties", "Apache Kafka"), ("cores", "no node.json")] {
            let dir = tempfile::tempdir().unwrap();
            fs::write(dir.path().join(name), "").unwrap();
            let error = open(dir.path(), NodeId(1)).err().unwrap();
            assert!(error.exit_code() == 3 && error.to_string().contains(said), "{error}");
            assert!(!dir.path().join(NODE_FILE).exists());
        }
    }

    #[test]
    fn a_cluster_member_keeps_its_identity_when_either_file_is_corrupt_or_missing() {
        let dir = tempfile::tempdir().unwrap();
        let start = || {
            let origin = open(dir.path(), NodeId(1)).unwrap();
            keep_copy(dir.path()).unwrap();
            origin.directory
        };
        let directory = start();
        for path in [COPY_FILE, NODE_FILE].map(|name| dir.path().join(name)) {
            let mut bytes = fs::read(&path).unwrap();
            // Change one digit, so that the file is still valid JSON but has a different directory ID.
            let digit = bytes.iter_mut().rfind(|byte| byte.is_ascii_digit()).unwrap();
            *digit ^= 1;
            fs::write(&path, bytes).unwrap();
            assert_eq!(start(), directory);
            fs::remove_file(&path).unwrap();
            assert_eq!(start(), directory);
        }
    }

    #[test]
    fn malformed_node_json_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join(NODE_FILE), "{").unwrap();
        assert!(open(dir.path(), NodeId(1)).is_err());
    }
}
