//! Stores the metadata log and its snapshot on disk. The [quorum](cluster::quorum) decides which of the written entries
//! are committed and applied.

use std::ops::DerefMut;

use base::io::{BLOCK, Disk, DiskError, DiskFault, DiskOp, FileName, IO_BYTES_MAX, Open, rewrite_and_flush};
use base::{Site, TopicId, buggify};

use super::ballot::{BALLOT_BYTES_MAX, Ballot, decode_ballot, encode_ballot};
use super::image::{ApplyError, Image};
use super::paths::dir;
use super::record::MetadataRecord;
use super::storage::{self, EncodedEntry, Entry, FRAME_BYTES_MAX, LogFileEnd, StorageError};
use super::voters::ReplicaKey;

/// The log file size at which a snapshot is written and a new file is started.
pub const LOG_BYTES_MAX: u64 = 4 * 1024 * 1024;

/// The size up to which the log may grow while snapshots fail, for example on a full disk. The extra space lets topic
/// deletions still be recorded. Appends fail beyond this size.
const LOG_BYTES_HARD_MAX: u64 = 4 * LOG_BYTES_MAX;

/// The maximum size of a snapshot, in bytes.
pub const SNAPSHOT_BYTES_MAX: usize = 256 * 1024 * 1024;

/// The reason that the metadata log cannot be opened.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the error messages describe the fields")]
pub enum OpenError {
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error("{file}: {error}")]
    Storage { file: FileName, error: StorageError },
    #[error("{file} is corrupt at byte {at}: acknowledged changes follow at byte {intact_at}")]
    Damaged { file: FileName, at: u64, intact_at: u64 },
    #[error("{file} has a gap: expected entry {expected}, found entry {got}")]
    Gap { file: FileName, expected: u64, got: u64 },
    #[error("failed to apply metadata entry {index}: {error}")]
    Unfit { index: u64, error: ApplyError },
    #[error("{file} is too large to be valid ({len} bytes)")]
    TooLarge { file: FileName, len: u64 },
    #[error("{file} is missing or corrupt, so this voter's Raft term and vote are unknown")]
    NoBallot { file: FileName },
    #[error(
        "{file} does not match the configured voters: this data directory belongs to the quorum of \
        brokers {nodes:?}"
    )]
    OtherVoters { file: FileName, nodes: Vec<i32> },
    #[error(
        "this data directory belongs to a cluster of several brokers: set interbroker.listen to its \
        previous value"
    )]
    HasOthers,
    #[error(
        "the metadata log has lost committed entries: it ends at entry {end}, but entry {committed} was \
        committed"
    )]
    Lost { end: u64, committed: u64 },
    #[error("the metadata log is missing or empty, but the data directory has journals")]
    Missing,
}

impl OpenError {
    /// Whether a file is corrupt, unreadable or missing, in which case an intact copy of the metadata would fix the
    /// error. A file written by a newer version does not count as corrupt.
    #[must_use]
    pub fn is_corruption(&self) -> bool {
        match self {
            OpenError::Disk(error) => {
                error.op == DiskOp::Read && matches!(error.fault, DiskFault::Io | DiskFault::TooLarge)
            }
            OpenError::Storage { error, .. } => {
                matches!(error, StorageError::SnapshotDamaged | StorageError::Order { .. })
            }
            OpenError::Damaged { .. }
            | OpenError::Gap { .. }
            | OpenError::Unfit { .. }
            | OpenError::TooLarge { .. }
            | OpenError::NoBallot { .. }
            | OpenError::Lost { .. }
            | OpenError::Missing => true,
            OpenError::OtherVoters { .. } | OpenError::HasOthers => false,
        }
    }

    /// Returns advice for the operator when this error prevents startup, as a suffix for the error message.
    #[must_use]
    pub fn remedy(&self) -> &'static str {
        match self {
            OpenError::OtherVoters { .. } | OpenError::HasOthers => {
                ". To read its records without the other brokers, set server.read_only=true. If the quorum is lost for good, \
                 run `ringlog cluster recover`"
            }
            _ if self.is_corruption() => {
                ". No other broker provided a copy: if this broker belongs to a cluster, start it with its cluster settings \
                 while the others run; otherwise restore the data directory from a backup (`ringlog log dump` still reads \
                 its segments)"
            }
            _ => "",
        }
    }
}

/// The reason that a metadata change failed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum AppendError {
    /// The records are inconsistent with the image. Nothing was written.
    #[error(transparent)]
    Unfit(#[from] ApplyError),
    /// The records exceed the size limit of one append. Nothing was written.
    #[error("a metadata change of {bytes} bytes exceeds the limit of {FRAME_BYTES_MAX} bytes")]
    TooLarge {
        /// The encoded size of the records.
        bytes: usize,
    },
    /// This node is not the active controller. Nothing was written.
    #[error("this broker is not the active controller")]
    NotLeader,
    /// The write failed. The next metadata change discards the failed records, but if the process exits first, they
    /// may reappear after a restart. If the disk was full, nothing has changed.
    #[error(transparent)]
    Disk(#[from] DiskError),
}

/// The contents of a newly opened metadata log, all of which are durable.
#[derive(Debug)]
pub struct RecoveredMetadataLog {
    /// The image stored in the snapshot.
    pub image: Image,
    /// The consecutive entries after the snapshot.
    pub entries: Vec<Entry>,
    /// The persisted Raft ballot and voter list, if the `quorum` file exists.
    pub ballot: Option<(Ballot, Vec<ReplicaKey>)>,
    /// The topics whose deletion is already included in the snapshot, but whose deletion records are still in the log
    /// files.
    pub deleted: Vec<TopicId>,
}

/// The on-disk metadata log, open for a single writer.
pub struct MetadataLog<D: Disk> {
    disk: D,
    file: D::File,
    name: FileName,
    end: u64,
    /// Whether a write past position `end` failed, so that the file's contents beyond `end` are unknown.
    failed: bool,
    snapshot_error: Option<DiskError>,
}

impl<D: Disk> MetadataLog<D> {
    /// Reads the snapshot and the log, and truncates a torn last frame.
    ///
    /// # Errors
    /// On a disk error or corruption.
    pub async fn open(disk: D) -> Result<(MetadataLog<D>, RecoveredMetadataLog), OpenError> {
        disk.make_dir(&dir()).await?;
        let ballot = read_ballot(&disk).await?;
        MetadataLog::open_with(disk, ballot).await
    }

    /// Like [`MetadataLog::open`], for a caller that has already read the Raft term and vote from the `quorum` file.
    pub(super) async fn open_with(
        disk: D,
        ballot: Option<(Ballot, Vec<ReplicaKey>)>,
    ) -> Result<(MetadataLog<D>, RecoveredMetadataLog), OpenError> {
        let image = match disk.read_small(&snapshot_name(), SNAPSHOT_BYTES_MAX).await? {
            None => Image::default(),
            Some(bytes) => storage::decode_snapshot(&bytes)
                .map_err(|error| OpenError::Storage { file: snapshot_name(), error })?,
        };
        let base = image.position();
        let mut last: Option<(FileName, D::File, u64)> = None;
        let mut entries = Vec::new();
        for (name, len) in log_files(&disk).await? {
            // An older log file can be removed if the snapshot covers all its entries. That is always the case,
            // unless the switch to a new file was interrupted.
            let covered = entries.last().is_none_or(|entry: &Entry| entry.position.index <= base.index);
            if let Some((older, _, _)) = last.take().filter(|_| covered) {
                disk.remove(&older).await?;
            }
            let file = disk.open(&name, Open::Existing).await?;
            let (more, end) = read_log(&disk, &name, &file, len).await?;
            storage::join(&mut entries, more)
                .map_err(|error| OpenError::Storage { file: name.clone(), error })?;
            last = Some((name, file, end));
        }
        // If the log has a different term at the snapshot's index, the Raft leader's snapshot replaced a divergent
        // log, and the switch to a new file was interrupted. Discard the entries, because they belong to the
        // divergent log.
        let is_stale = |e: &Entry| e.position.index == base.index && e.position.term != base.term;
        if entries.iter().any(is_stale) {
            (last, entries) = (None, Vec::new());
            remove_stale(&disk).await?;
        }
        let (name, file, end) = match last {
            Some(found) => {
                // A killed process may have created the file without syncing its directory entry. Sync it now, or a
                // power loss could lose the file and everything written to it from now on.
                disk.sync_dir(&dir()).await?;
                found
            }
            None => create_file(&disk, log_name(base.index + 1)).await?,
        };
        let above = entries.split_off(entries.partition_point(|e| e.position.index <= base.index));
        for (expected, got) in (base.index + 1..).zip(above.iter().map(|entry| entry.position.index)) {
            if got != expected {
                return Err(OpenError::Gap { file: name, expected, got });
            }
        }
        let deleted = entries.iter().flat_map(|entry| deleted_topics(&entry.records)).collect();
        let log = MetadataLog { disk, file, name, end, failed: false, snapshot_error: None };
        Ok((log, RecoveredMetadataLog { image, entries: above, ballot, deleted }))
    }

    /// Returns the error of the last snapshot attempt, if it failed.
    #[must_use]
    pub fn snapshot_error(&self) -> Option<&DiskError> {
        self.snapshot_error.as_ref()
    }

    /// Durably appends `entries`. Each one replaces any existing entries from its index on.
    ///
    /// If the current file is full or a write to it has failed, the image `applied` is first written as the snapshot,
    /// and a new file is started with `behind`, the already written entries that follow that image.
    ///
    /// # Errors
    /// On a disk error. The entries may or may not be on disk until the next write, which discards them.
    pub async fn write(
        &mut self,
        entries: &[EncodedEntry],
        applied: &Image,
        behind: &[EncodedEntry],
    ) -> Result<(), AppendError> {
        if self.failed {
            self.snapshot(applied, behind).await?;
        }
        if self.end >= LOG_BYTES_MAX || (self.end > 0 && buggify(Site::MetadataLogFull)) {
            let snapshot = self.snapshot(applied, behind).await;
            self.snapshot_error = snapshot.err();
            if let Some(error) = self.snapshot_error.clone().filter(|_| self.end >= LOG_BYTES_HARD_MAX) {
                return Err(error.into());
            }
        }
        let mut rest = entries;
        while !rest.is_empty() {
            let (frame, after) = rest.split_at(storage::frame_entries(rest));
            let chunks = chunks(&self.disk, &storage::encode_frame(frame));
            self.failed = true;
            let written = append(&self.disk, &self.file, self.end, chunks).await;
            // A write that ran out of space leaves only an incomplete frame, which the next write overwrites, so the
            // file stays usable.
            let in_doubt = |e: &DiskError| e.fault != DiskFault::NoSpace || e.op == DiskOp::Flush;
            self.failed = written.as_ref().is_err_and(in_doubt);
            self.end = written?;
            rest = after;
        }
        Ok(())
    }

    /// Durably stores the term, the vote and the voter list.
    ///
    /// # Errors
    /// On a disk error. The previous values may still be stored.
    pub async fn write_ballot(&self, ballot: &Ballot, voters: &[ReplicaKey]) -> Result<(), DiskError> {
        self.disk.replace(&ballot_name(), encode_ballot(ballot, voters)).await
    }

    /// Writes the image `applied` as the snapshot, and starts a new log file with `behind`, the entries that follow
    /// that image.
    ///
    /// After a failed write, this discards the failed entries, even if they reach the old file later.
    ///
    /// # Errors
    /// On a disk error. The old file then stays in use.
    pub async fn snapshot(&mut self, applied: &Image, behind: &[EncodedEntry]) -> Result<(), DiskError> {
        self.write_snapshot(applied).await?;
        if self.end == 0 && !self.failed {
            return Ok(());
        }
        let name = log_name(applied.position().index + 1);
        if self.failed && behind.is_empty() {
            // Remove the failed file first, because the new file may get the same name. The snapshot covers all its
            // valid entries.
            remove_older(&self.disk, None).await?;
        }
        let (name, file, end) = if behind.is_empty() {
            create_file(&self.disk, name).await?
        } else {
            create_with(&self.disk, name, behind).await?
        };
        (self.name, self.file, self.end, self.failed) = (name, file, end, false);
        // If this fails, the old files only waste space, because all their entries are in the snapshot or superseded.
        remove_older(&self.disk, Some(&self.name)).await
    }

    /// Replaces the whole log with a snapshot from the active controller.
    ///
    /// # Errors
    /// On a disk error.
    pub async fn install(&mut self, image: &Image) -> Result<(), DiskError> {
        self.failed = true;
        self.write_snapshot(image).await?;
        remove_stale(&self.disk).await?;
        let (name, file, end) = create_file(&self.disk, log_name(image.position().index + 1)).await?;
        (self.name, self.file, self.end, self.failed) = (name, file, end, false);
        Ok(())
    }

    /// Writes the snapshot, unless it is too large to be read back at startup.
    async fn write_snapshot(&self, image: &Image) -> Result<(), DiskError> {
        let (file, snapshot) = (snapshot_name(), storage::encode_snapshot(image));
        if snapshot.len() > SNAPSHOT_BYTES_MAX {
            return Err(DiskError { op: DiskOp::Replace, file, fault: DiskFault::TooLarge, errno: 0 });
        }
        self.disk.replace(&file, snapshot).await
    }
}

/// Returns the topics that these records delete.
pub fn deleted_topics(records: &[MetadataRecord]) -> impl Iterator<Item = TopicId> {
    records.iter().filter_map(|record| match record {
        MetadataRecord::TopicDeleted { id } => Some(*id),
        _ => None,
    })
}

const LOG_PREFIX: &str = "log-";

pub(super) fn snapshot_name() -> FileName {
    dir().join("snapshot")
}

/// Returns the name of the file that stores the voter's Raft term and vote.
pub fn ballot_name() -> FileName {
    dir().join("quorum")
}

pub(super) async fn read_ballot<D: Disk>(disk: &D) -> Result<Option<(Ballot, Vec<ReplicaKey>)>, OpenError> {
    let bytes = disk.read_small(&ballot_name(), BALLOT_BYTES_MAX).await?;
    bytes.map(|bytes| decode_ballot(&bytes).ok_or(OpenError::NoBallot { file: ballot_name() })).transpose()
}

fn log_name(first: u64) -> FileName {
    dir().join(format_args!("{LOG_PREFIX}{first:020}"))
}

pub(super) async fn log_files<D: Disk>(disk: &D) -> Result<Vec<(FileName, u64)>, DiskError> {
    let all = disk.list(&dir()).await?.into_iter();
    let logs = all.filter(|e| !e.is_dir && e.name.base().starts_with(LOG_PREFIX));
    Ok(logs.map(|e| (e.name, e.len)).collect())
}

/// Removes every log file except `kept`, oldest first. A later file may supersede the last entries of an earlier
/// file, and in this order a crash cannot make the superseded entries reappear.
async fn remove_older<D: Disk>(disk: &D, kept: Option<&FileName>) -> Result<(), DiskError> {
    let all = log_files(disk).await?.into_iter().map(|(name, _)| name);
    remove_in_order(disk, all.filter(|name| Some(name) != kept)).await
}

/// Removes a log that diverges from the snapshot, newest file first. Recovery recognizes a divergent log by its entry
/// at the snapshot's index, so a crash must not leave later entries behind without that entry.
async fn remove_stale<D: Disk>(disk: &D) -> Result<(), DiskError> {
    let all = log_files(disk).await?.into_iter().map(|(name, _)| name);
    remove_in_order(disk, all.rev()).await
}

/// Removes files in order, syncing the directory between removals so that the order holds after a crash.
async fn remove_in_order<D: Disk>(disk: &D, names: impl Iterator<Item = FileName>) -> Result<(), DiskError> {
    for (nth, name) in names.enumerate() {
        if nth > 0 {
            disk.sync_dir(&dir()).await?;
        }
        disk.remove(&name).await?;
    }
    Ok(())
}

async fn create_file<D: Disk>(disk: &D, name: FileName) -> Result<(FileName, D::File, u64), DiskError> {
    let file = disk.open(&name, Open::OrCreate).await?;
    disk.sync_dir(&dir()).await?;
    Ok((name, file, 0))
}

/// Creates a log file that contains `entries`. The file is written under a temporary name first, because an existing
/// file named `name` may still hold the same entries.
async fn create_with<D: Disk>(
    disk: &D,
    name: FileName,
    entries: &[EncodedEntry],
) -> Result<(FileName, D::File, u64), DiskError> {
    let made = dir().join("next-log");
    disk.remove(&made).await?;
    let file = disk.open(&made, Open::OrCreate).await?;
    let (mut end, mut rest) = (0, entries);
    while !rest.is_empty() {
        let (frame, after) = rest.split_at(storage::frame_entries(rest));
        let chunks = chunks(disk, &storage::encode_frame(frame));
        end = append(disk, &file, end, chunks).await?;
        rest = after;
    }
    disk.rename(&made, &name).await?;
    disk.sync_dir(&dir()).await?;
    Ok((name, file, end))
}

/// Writes and flushes a frame, and returns its end position.
async fn append<D: Disk>(
    disk: &D,
    file: &D::File,
    mut at: u64,
    frame: Vec<D::Chunk>,
) -> Result<u64, DiskError> {
    for chunk in frame {
        let len = chunk.len() as u64;
        disk.write(file, at, chunk).await?;
        at += len;
    }
    disk.flush(file).await?;
    Ok(at)
}

/// Reads a log file's entries, and durably truncates the file after its last complete frame. Returns the entries and
/// that position.
async fn read_log<D: Disk>(
    disk: &D,
    name: &FileName,
    file: &D::File,
    len: u64,
) -> Result<(Vec<Entry>, u64), OpenError> {
    if len > LOG_BYTES_HARD_MAX + FRAME_BYTES_MAX as u64 {
        return Err(OpenError::TooLarge { file: name.clone(), len });
    }
    let mut bytes = Vec::new();
    while (bytes.len() as u64) < len {
        let chunk = disk.read(file, bytes.len() as u64, IO_BYTES_MAX).await?;
        if chunk.is_empty() {
            break;
        }
        bytes.extend_from_slice(&chunk);
    }
    let scan = storage::scan(&bytes).map_err(|error| OpenError::Storage { file: name.clone(), error })?;
    if let LogFileEnd::Damaged { at, intact_at } = scan.verdict {
        return Err(OpenError::Damaged { file: name.clone(), at, intact_at });
    }
    if len > scan.end {
        disk.truncate(file, scan.end).await?;
    }
    // Rewrite and flush the last frame, because the process that wrote it may not have flushed it successfully.
    rewrite_and_flush(disk, file, scan.last, &bytes[scan.last as usize..scan.end as usize]).await?;
    Ok((scan.entries, scan.end))
}

/// Copies a frame into I/O buffers. If the buffer pool is exhausted, allocates outside the pool. That memory is
/// bounded, because only one frame is written at a time.
///
/// The metadata log must not wait for the pool: producers can fill it, and the quorum would lose its leader if a
/// voter could not write.
fn chunks<D: Disk>(disk: &D, frame: &[u8]) -> Vec<D::Chunk> {
    let mut out = Vec::new();
    let mut rest = frame;
    while !rest.is_empty() {
        let mut len = rest.len().min(IO_BYTES_MAX);
        let mut buf = loop {
            match disk.take(len) {
                Some(buf) => break buf,
                None if len > BLOCK => len = (len / 2).next_multiple_of(BLOCK),
                None => {
                    len = rest.len().min(IO_BYTES_MAX);
                    break disk.take_outside_pool(len);
                }
            }
        };
        let (piece, after) = rest.split_at(len);
        buf.deref_mut()[..len].copy_from_slice(piece);
        out.push(disk.seal(buf, len));
        rest = after;
    }
    out
}
