//! The source and destination sides of copying a partition's files to another log directory.
//! `node/moves/directory_move.rs` drives the copy.

use std::collections::BTreeMap;
use std::ops::Range;

use base::io::{BLOCK, Disk, DiskError, DiskOp, FileName, IO_BYTES_MAX, Open};
use base::{Bug, Offset, PartitionKey, planted};

use super::state::PartitionHost;
use crate::log::names::{LEADER_EPOCH_CHECKPOINT, PARTITION_METADATA, SegmentFile};
use crate::partition::hosted::Partition;
use crate::shard::replication::quiesce_error::QuiesceError;
use crate::shard::write::backlog::read::Unreadable;

/// Why the files of a partition could not be copied.
#[derive(Debug, thiserror::Error)]
pub enum FileCopyError {
    /// Bytes that were already copied may have changed.
    #[error("the log was truncated, compacted or repaired during the copy")]
    Rewritten,
    /// The copy does not fit on the destination disk.
    #[error("the destination does not have enough free space")]
    NoSpace,
    /// The destination shard has had a disk failure.
    #[error("the destination is offline")]
    DestinationOffline,
    /// The partition cannot be quiesced or is no longer hosted here.
    #[error(transparent)]
    Unavailable(#[from] QuiesceError),
    /// A disk operation failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
}

/// A version of a partition's files. It changes whenever bytes that were already in those files may have been
/// replaced.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FilesVersion {
    revision: u64,
    flush_failures: u64,
}

impl FilesVersion {
    fn of<D: Disk>(partition: &Partition<D>) -> FilesVersion {
        FilesVersion { revision: partition.revision(), flush_failures: partition.health().flush_failures() }
    }
}

/// Maps each file name to the number of leading bytes to copy.
pub type FileLengths = BTreeMap<FileName, u64>;

/// Whether the partition accepts appends while it is copied.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CopyPhase {
    /// Appends continue.
    Online,
    /// Appends are paused, so the files are final.
    Quiesced,
}

/// The part of a log that is in its segment files and that appends do not change.
struct StableRange {
    first_segment: Offset,
    last_segment: Offset,
    last_segment_bytes: u64,
}

impl StableRange {
    fn of<D: Disk>(partition: &Partition<D>, phase: CopyPhase) -> StableRange {
        let active = partition.written().active();
        let (last_segment, last_segment_bytes) = match partition.deferred().as_slice().first() {
            Some(range) => (range.segment, range.start),
            None if phase == CopyPhase::Quiesced && partition.segment().sealed => {
                (active.base, active.bytes.into())
            }
            None => (active.base, partition.segment().aligned),
        };
        let first_segment = partition.written().iter().next().map_or(active.base, |first| first.base);
        StableRange { first_segment, last_segment, last_segment_bytes }
    }

    /// How much of a file to copy, or `None` to leave it out.
    fn bytes_to_copy(&self, name: &str, len: u64, phase: CopyPhase) -> Option<u64> {
        let if_quiesced = (phase == CopyPhase::Quiesced).then_some(len);
        match SegmentFile::parse(name) {
            Some((base, _)) if base < self.first_segment => None,
            Some((base, _)) if base < self.last_segment => Some(len),
            Some((base, SegmentFile::Log)) => {
                (base == self.last_segment).then(|| len.min(self.last_segment_bytes))
            }
            Some((base, kind)) => {
                if_quiesced.filter(|_| base == self.last_segment || kind == SegmentFile::Snapshot)
            }
            None => if_quiesced.filter(|_| [LEADER_EPOCH_CHECKPOINT, PARTITION_METADATA].contains(&name)),
        }
    }
}

impl<D: Disk> PartitionHost<D> {
    /// Prepares a partition to be copied to another log directory, and returns the version of its files and the size
    /// of its log. Until [`Self::end_copy_out`], compaction pauses and no segment write is deferred, because either
    /// could keep the copy from catching up.
    pub fn begin_copy_out(&self, key: PartitionKey) -> Result<(FilesVersion, u64), QuiesceError> {
        let mut table = self.table.borrow_mut();
        let partition =
            table.slot(key).and_then(|slot| table.partition(slot)).ok_or(QuiesceError::UnknownPartition)?;
        if partition.lacks_records()
            || partition.health().is_offline()
            || partition.health().needs_rewrite()
            || self.health.is_offline()
        {
            return Err(QuiesceError::Offline);
        }
        partition.files_mut().begin_copy();
        Ok((FilesVersion::of(partition), partition.head().bytes()))
    }

    /// Ends the copy that [`Self::begin_copy_out`] began.
    pub fn end_copy_out(&self, key: PartitionKey) {
        let mut table = self.table.borrow_mut();
        if let Some(partition) = table.slot(key).and_then(|slot| table.partition(slot)) {
            partition.files_mut().end_copy();
        }
    }

    /// Returns the files that can be copied now, with the number of bytes to copy from each. Success also confirms
    /// that all earlier reads of those files are still valid.
    pub async fn files_to_copy(
        &self,
        key: PartitionKey,
        version: FilesVersion,
        phase: CopyPhase,
    ) -> Result<FileLengths, FileCopyError> {
        let slot = self.table.borrow().slot(key).ok_or(QuiesceError::UnknownPartition)?;
        self.backfiller.backfill_partition(slot, Unreadable::Fail).await?;
        let stable = {
            let table = self.table.borrow();
            let partition = table.by_key(key).ok_or(QuiesceError::UnknownPartition)?;
            if FilesVersion::of(partition) != version {
                return Err(FileCopyError::Rewritten);
            }
            StableRange::of(partition, phase)
        };
        let entries = self.env.disk.list(&FileName::partition_dir(key)).await?;
        let files = entries.into_iter().filter_map(|entry| {
            let bytes = stable.bytes_to_copy(entry.name.base(), entry.len, phase)?;
            Some((entry.name, bytes))
        });
        Ok(files.collect())
    }

    /// Reads a range that starts on a block boundary. The result is shorter if the file ends earlier.
    pub async fn read_for_copy(&self, name: &FileName, range: Range<u64>) -> Result<Vec<u8>, DiskError> {
        let file = self.env.disk.open(name, Open::Existing).await?;
        let total = (range.end - range.start) as usize;
        let mut bytes = Vec::with_capacity(total);
        for at in range.step_by(IO_BYTES_MAX) {
            let len = (total - bytes.len()).min(IO_BYTES_MAX);
            let chunk = self.env.disk.read(&file, at, len.next_multiple_of(BLOCK)).await?;
            bytes.extend_from_slice(&chunk[..len.min(chunk.len())]);
            if chunk.len() < len {
                break;
            }
        }
        Ok(bytes)
    }

    /// Creates the directory for a copy of about `bytes` bytes.
    pub async fn begin_copy_in(&self, key: PartitionKey, bytes: u64) -> Result<(), FileCopyError> {
        if self.health.is_stopping() {
            return Err(FileCopyError::DestinationOffline);
        }
        if self.env.disk.space().await?.free < bytes {
            return Err(FileCopyError::NoSpace);
        }
        Ok(self.env.disk.make_dir(&FileName::partition_dir(key)).await?)
    }

    /// Durably writes `bytes` at the block-aligned position `at`, and truncates the file after them.
    pub async fn write_copy(&self, name: &FileName, at: u64, bytes: &[u8]) -> Result<(), FileCopyError> {
        if self.health.is_stopping() {
            return Err(FileCopyError::DestinationOffline);
        }
        if !self.space.has_space_for(bytes.len() as u64) {
            return Err(FileCopyError::NoSpace);
        }
        self.space.record_admitted(bytes.len() as u64);
        let disk = &self.env.disk;
        let file = disk.open(name, Open::OrCreate).await?;
        self.buffer.write_padded(&file, at, bytes).await?;
        disk.truncate(&file, at + bytes.len() as u64).await?;
        if !planted(Bug::MoveUnflushedCopy) {
            disk.flush(&file).await?;
        }
        Ok(())
    }

    /// Deletes the copied files that are not in `expected`, checks that the remaining files are complete, and syncs
    /// their directory entries.
    pub async fn sync_copy(&self, key: PartitionKey, mut expected: FileLengths) -> Result<(), DiskError> {
        let dir = FileName::partition_dir(key);
        for entry in self.env.disk.list(&dir).await? {
            match expected.remove(&entry.name) {
                None => self.recycler.remover.delete_before_reuse(&entry.name, entry.len).await?,
                Some(len) if len != entry.len => return Err(DiskError::found(DiskOp::Write, entry.name)),
                Some(_) => {}
            }
        }
        match expected.pop_first() {
            Some((missing, _)) => Err(DiskError::found(DiskOp::Write, missing)),
            None => self.env.disk.sync_dir(&dir).await,
        }
    }
}
