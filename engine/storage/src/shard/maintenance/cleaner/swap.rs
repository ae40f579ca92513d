//! Replaces a group of segments with their compacted segment, and recovers from a crash during the swap.
//!
//! | Step | Action | Recovery after a crash |
//! |---|---|---|
//! | 0 | Record the group as closed in both checkpoints. | nothing to do |
//! | 1 | Record the start of the rewrite in `cores/<core>/swap`. | delete `.cleaned`; keep the old segments |
//! | 2 | Write and flush the `.cleaned` files and sync their directory. | as for step 1 |
//! | 3 | Commit the new segment in `swap`. | continue with step 4 |
//! | 4 | Rename old logs to `.deleted`, move `.cleaned` into place, delete other old files. | finish step 4 |
//! | 5 | Record the new segment in both checkpoints. | repeat step 4, which changes nothing |
//! | 6 | Delete the `.deleted` files, then `swap`. | nothing to do |
//!
//! From step 3 on, failed operations are retried until they succeed. Both the old and the new segments are valid, but
//! neither may be modified while it is uncertain which of them recovery would choose.

use base::io::{Disk, DiskFault, DiskResult, FileName};
use base::{Bug, CoreId, Offset, PartitionKey, planted};
use futures_util::FutureExt;
use rustc_hash::FxHashMap;

use super::state::Cleaner;
use crate::log::CorruptRanges;
use crate::log::cleaner::{SWAP_BYTES_MAX, Swap};
use crate::log::names::{CLEANED_SUFFIX, DELETED_SUFFIX, SegmentFile};
use crate::partition::assignment::HostedPartition;
use crate::partition::revision::SwapState;
use crate::partition::stored::PartitionState;
use crate::shard::context::env::UNKNOWN_TOPIC;
use crate::shard::startup::recovery::error::LossPolicy;

/// The files that compaction writes for a segment. Producer snapshots are not rewritten.
const CLEANED_FILES: [SegmentFile; 3] = [SegmentFile::Log, SegmentFile::Index, SegmentFile::TimeIndex];

/// Both checkpoints must record a new segment before the old files are deleted. Recovery may fall back to the older
/// checkpoint, which would otherwise describe files that have been replaced.
pub(crate) const CHECKPOINTS: usize = 2;

/// Returns the path `cores/<core>/swap`.
pub(crate) fn swap_file(core: CoreId) -> FileName {
    FileName::core_dir(core).join("swap")
}

/// Deletes the `.cleaned` files and syncs the deletion. Once the `swap` file is removed, nothing would identify those
/// files if they reappeared after a crash.
pub(crate) async fn remove_cleaned<D: Disk>(disk: &D, swap: &Swap) -> DiskResult<()> {
    let dir = FileName::partition_dir(swap.key);
    for kind in CLEANED_FILES {
        disk.remove(&dir.join(kind.cleaned_name(swap.base))).await?;
    }
    sync_dir_if_exists(disk, &dir).await
}

/// Syncs a directory, unless it no longer exists.
async fn sync_dir_if_exists<D: Disk>(disk: &D, dir: &FileName) -> DiskResult<()> {
    match disk.sync_dir(dir).await {
        Err(error) if error.fault == DiskFault::NotFound => Ok(()),
        synced => synced,
    }
}

/// Renames the old logs to `.deleted`, moves the `.cleaned` files into place and deletes the other old files (step 4
/// of the swap). Skips any part that is already done.
async fn rename_files<D: Disk>(disk: &D, swap: &Swap) -> DiskResult<()> {
    let dir = FileName::partition_dir(swap.key);
    let entries = disk.list(&dir).await?;
    // A deleted topic's directory may be gone.
    if entries.is_empty() {
        return Ok(());
    }
    let exists = |name: &FileName| entries.iter().any(|entry| entry.name == *name);
    for kind in CLEANED_FILES {
        let (cleaned, name) = (dir.join(kind.cleaned_name(swap.base)), dir.join(kind.name(swap.base)));
        if !exists(&cleaned) {
            continue;
        }
        if kind == SegmentFile::Log && exists(&name) {
            disk.rename(&name, &dir.join(kind.deleted_name(swap.base))).await?;
        }
        disk.rename(&cleaned, &name).await?;
    }
    for entry in &entries {
        match SegmentFile::parse(entry.name.base()) {
            // Delete the transaction index, because compaction has removed all aborted records that it lists.
            Some((base, SegmentFile::TxnIndex)) if swap.base == base => disk.remove(&entry.name).await?,
            Some((base, SegmentFile::Log)) if swap.base < base && base < swap.end => {
                disk.rename(&entry.name, &dir.join(SegmentFile::Log.deleted_name(base))).await?;
            }
            Some((base, _)) if swap.base < base && base < swap.end => disk.remove(&entry.name).await?,
            _ => {}
        }
    }
    disk.sync_dir(&dir).await
}

/// The `swap` files that recovery found. They must stay in place until a checkpoint holds the recovered states.
#[derive(Default)]
pub(crate) struct SwapFiles {
    pub(crate) finished: Vec<FileName>,
    pub(crate) corrupt: Vec<FileName>,
}

/// Finishes or rolls back each core's interrupted swap, and updates the partition states to match.
///
/// # Errors
/// A disk operation failed. Retrying is safe and makes the same decisions.
pub(crate) async fn recover_swaps<D: Disk>(
    disk: &D,
    cores: impl Iterator<Item = CoreId>,
    lacks_checkpoint: impl Fn(CoreId) -> bool,
    states: &mut FxHashMap<PartitionKey, (CoreId, PartitionState)>,
    policy: LossPolicy,
    hosted: &[HostedPartition],
) -> DiskResult<SwapFiles> {
    let topic_name =
        |key| hosted.iter().find(|p| p.key == key).map_or(UNKNOWN_TOPIC, |p| p.topic_name.as_str());
    let mut files = SwapFiles::default();
    let may_heal = policy != LossPolicy::Refuse;
    for core in cores {
        let name = swap_file(core);
        let decoded = match disk.read_small(&name, SWAP_BYTES_MAX).await {
            Ok(None) => continue,
            Ok(Some(bytes)) => Swap::decode(&bytes).map_err(|error| error.to_string()),
            Err(error) if may_heal && matches!(error.fault, DiskFault::Io | DiskFault::TooLarge) => {
                Err(error.to_string())
            }
            Err(error) => return Err(error),
        };
        let swap = match decoded {
            Ok(swap) => swap,
            Err(error) if may_heal => {
                tracing::error!(file = %name, %error, "failed to read the state of an interrupted compaction; keeping the file aside");
                let mut own: Vec<_> = states.values_mut().filter(|(owner, _)| *owner == core).collect();
                own.sort_unstable_by_key(|(_, state)| state.key);
                for (_, state) in own {
                    quarantine_if_swapping(disk, topic_name(state.key), state).await?;
                }
                files.corrupt.push(name);
                continue;
            }
            Err(error) => {
                tracing::error!(file = %name, %error, "the state file of an interrupted compaction is corrupt; renaming it to damaged-swap");
                disk.rename(&name, &FileName::core_dir(core).join("damaged-swap")).await?;
                disk.sync_dir(&FileName::core_dir(core)).await?;
                continue;
            }
        };
        files.finished.push(name);

        let Some((_, state)) = states.get_mut(&swap.key) else {
            // A checkpoint omits the partition only if its replica has left the core.
            if lacks_checkpoint(core) {
                finish_without_state(disk, &swap).await?;
            }
            continue;
        };
        let Some(segment) = swap.segment.as_ref().filter(|_| !planted(Bug::UndoSwap)) else {
            remove_cleaned(disk, &swap).await?;
            continue;
        };
        // `replace` returns false if retention has since deleted the segment and its files.
        if state.segments.replace(segment, swap.end) {
            clear_corrupt_ranges(&mut state.corrupt_ranges, &swap);
            state.aborted.forget(swap.base, swap.end);
            // Drop the deferred ranges of the replaced segments. The checkpoint may still list them if it predates
            // their backfill.
            state.deferred.remove_segments(swap.base..swap.end);
            state.gaps = true;
            rename_files(disk, &swap).await?;
            tracing::info!(topic = topic_name(swap.key), partition = %swap.key, base = swap.base.0, "finished installing a compacted segment during recovery");
        }
        remove_deleted(disk, &swap).await?;
    }
    Ok(files)
}

/// Finishes the renames of a committed swap whose partition is in no checkpoint. If the checkpoints are lost, salvage
/// rebuilds the partition from its `.log` files, so no record may remain only under a temporary name. The `.deleted`
/// files are kept for salvage to set aside.
async fn finish_without_state<D: Disk>(disk: &D, swap: &Swap) -> DiskResult<()> {
    let entries = disk.list(&FileName::partition_dir(swap.key)).await?;
    let is_temporary = |name: &str| name.ends_with(CLEANED_SUFFIX) || name.ends_with(DELETED_SUFFIX);

    // Without temporary files, the swap has finished or its replica was deleted. Any segments may then belong to a new
    // replica of the same partition.
    if swap.segment.is_some() && entries.iter().any(|entry| is_temporary(entry.name.base())) {
        rename_files(disk, swap).await?;
    }
    Ok(())
}

/// Quarantines a partition whose directory has `.deleted` files from an interrupted segment swap. Once the swap has
/// begun renaming files (step 4), records may exist only under temporary names, and retention would delete those
/// files.
async fn quarantine_if_swapping<D: Disk>(
    disk: &D,
    topic: &str,
    state: &mut PartitionState,
) -> DiskResult<()> {
    let entries = disk.list(&FileName::partition_dir(state.key)).await?;
    if entries.iter().any(|entry| entry.name.base().ends_with(DELETED_SUFFIX)) {
        tracing::error!(topic, partition = %state.key, "partition quarantined: compaction was interrupted while replacing its segments");
        state.quarantined = true;
    }
    Ok(())
}

/// Drops the quarantined ranges of the replaced segments. Every batch was valid when it was rewritten, so corruption
/// found since then affects only the old files.
fn clear_corrupt_ranges(ranges: &mut CorruptRanges, swap: &Swap) {
    let starts: Vec<Offset> = ranges.as_slice().iter().map(|range| range.first).collect();
    for first in starts.into_iter().filter(|first| swap.base <= *first && *first < swap.end) {
        ranges.remove(first);
    }
}

async fn remove_deleted<D: Disk>(disk: &D, swap: &Swap) -> DiskResult<()> {
    let dir = FileName::partition_dir(swap.key);
    for entry in disk.list(&dir).await? {
        if entry.name.base().ends_with(DELETED_SUFFIX) {
            disk.remove(&entry.name).await?;
        }
    }
    sync_dir_if_exists(disk, &dir).await
}

impl<D: Disk> Cleaner<D> {
    /// Persists the state of the swap in the core's `swap` file.
    pub(super) async fn store_swap(&self, swap: &Swap) -> DiskResult<()> {
        let is_committed = swap.segment.is_some();
        self.has_committed_swap.update(|was_committed| was_committed || is_committed);
        self.env.disk.replace(&swap_file(self.env.core), swap.encode()).await?;
        self.has_committed_swap.set(is_committed);
        Ok(())
    }

    /// Durably deletes the core's `swap` file.
    pub(in crate::shard) async fn remove_swap_file(&self) -> DiskResult<()> {
        self.env.disk.remove(&swap_file(self.env.core)).await?;
        self.env.disk.sync_dir(&FileName::core_dir(self.env.core)).await
    }

    /// Deletes a committed swap that a failed round has left behind. Its replica may be removed and return, and recovery
    /// would then apply the swap to the new replica's segments. Call this again if the shard was offline.
    pub(super) async fn discard_committed_swap(&self) {
        while self.has_committed_swap.get() && !self.health.is_stopping() && !self.health.is_offline() {
            // Recovery needs the swap while a checkpoint lists the old segments.
            let is_checkpointed = self.checkpointer.checkpoint_both().boxed_local().await == Ok(true);
            if is_checkpointed && self.remove_swap_file().await.is_ok() {
                self.has_committed_swap.set(false);
            } else {
                self.env.signals.ticked.wait().await;
            }
        }
    }

    /// Commits a compacted segment whose files are durable, and replaces the old segments with it (steps 3 to 6).
    /// Returns false if the shard stops first, in which case recovery finishes the swap.
    ///
    /// `cleaned`, if given, becomes the first dirty offset. That offset changes together with the segment, so that a
    /// checkpoint has both changes or neither. Otherwise a superseded record might never be considered for removal
    /// again.
    pub(super) async fn swap_segments(&self, slot: u32, swap: &Swap, cleaned: Option<Offset>) -> bool {
        while let Err(error) = self.store_swap(swap).await {
            tracing::warn!(topic = %self.env.topic_name(swap.key), partition = %swap.key, %error, "failed to write the compaction state file; retrying");
            if !self.wait_to_retry_swap(slot).await {
                return false;
            }
        }
        self.set_swap_state(slot, SwapState::InProgress);
        while let Err(error) = rename_files(&*self.env.disk, swap).await {
            tracing::error!(topic = %self.env.topic_name(swap.key), partition = %swap.key, %error, "failed to rename compacted segment files; disk reads of this partition fail until a retry succeeds");
            self.set_swap_state(slot, SwapState::Failed);
            if !self.wait_to_retry_swap(slot).await {
                return false;
            }
        }
        {
            let mut table = self.table.borrow_mut();
            self.files.mark_dir_unsynced(swap.key);
            self.segment_reader.invalidate_segments(swap.key, swap.base..swap.end);
            let Some(partition) = table.partition(slot) else { return false };
            let segment = swap.segment.as_ref().expect("a committed swap has a segment");
            clear_corrupt_ranges(partition.corrupt_ranges_mut(), swap);
            partition.replace_segments(swap.base..swap.end, segment);
            partition.advance_cleaned(cleaned.unwrap_or(Offset::ZERO));
        }
        self.set_swap_state(slot, SwapState::Idle);
        self.recycler.note_deletion();

        for _ in 0..CHECKPOINTS {
            while !matches!(self.checkpointer.take_checkpoint().boxed_local().await, Ok(true)) {
                if !self.wait_to_retry_swap(slot).await {
                    return false;
                }
            }
        }
        if let Err(error) = self.remove_replaced_segments(swap).await {
            self.table.borrow_mut().schedule_orphan_cleanup(swap.key);
            tracing::warn!(topic = %self.env.topic_name(swap.key), partition = %swap.key, %error, "failed to delete old segment files after compaction; will retry at the next retention check");
        }
        true
    }

    fn set_swap_state(&self, slot: u32, swap: SwapState) {
        let mut table = self.table.borrow_mut();
        if let Some(partition) = table.partition(slot) {
            partition.files_mut().advance_swap(swap);
        }
        drop(table);
        self.env.signals.files.notify();
    }

    /// Waits for the next tick. Returns false if the shard is stopping or the partition is gone.
    async fn wait_to_retry_swap(&self, slot: u32) -> bool {
        self.env.signals.ticked.wait().await;
        !self.health.is_stopping() && self.table.borrow().key_of(slot).is_some()
    }

    async fn remove_replaced_segments(&self, swap: &Swap) -> DiskResult<()> {
        let dir = FileName::partition_dir(swap.key);
        for entry in self.env.disk.list(&dir).await? {
            if entry.name.base().ends_with(DELETED_SUFFIX) {
                self.recycler
                    .delete_or_keep_for_reuse(
                        swap.key,
                        &entry.name,
                        entry.len,
                        self.recycler.reuse_window(swap.key),
                    )
                    .await?;
            }
        }

        // The files were renamed into the core's directory.
        self.env.disk.sync_dir(&FileName::core_dir(self.env.core)).await?;
        sync_dir_if_exists(&*self.env.disk, &dir).await
    }
}
