//! Saves the end of a log within the free space.
//!
//! If the records do not fit twice, the last of them are copied and then truncated, which frees the space for the next
//! step. Each step makes a complete entry, so after a crash every record is in the log or in an entry. Renaming the
//! segments would need no space, but cannot split a segment.

use std::cell::Cell;
use std::time::Duration;

use base::io::{BLOCK, Disk, FileName};
use base::record::BatchHeader;
use base::{LeaderEpoch, Offset, PartitionKey};
use futures_util::FutureExt;

use super::state::{SetAside, SetAsideError};
use crate::log::set_aside::{SET_ASIDE_DIR, SetAsideManifest};
use crate::shard::disk::space::admission::AppendPurpose;
use crate::shard::read::fetched::FetchError;

/// A step consists of runs of batches, each of which takes about 1/N of the shard's free space.
const RUN_SHARE: u64 = 64;

/// The time for a truncation's space to be released and noticed.
const STEP_PAUSE: Duration = Duration::from_millis(500);

/// Consecutive batches of a log.
struct BatchRun {
    first: Offset,
    bytes: u64,
}

impl<D: Disk> SetAside<D> {
    /// Copies the durable records that `manifest` describes to `set-aside/`, and leaves the log unchanged. Returns
    /// false if space is so short that the caller must use [`SetAside::move_segments`].
    pub async fn copy_records(&self, manifest: &SetAsideManifest) -> Result<bool, SetAsideError> {
        if self.is_moving(manifest).await? {
            return Ok(false);
        }
        match self.save_in_steps(manifest.clone(), None).boxed_local().await {
            Err(SetAsideError::NoSpace) => Ok(false),
            copied => copied.map(|()| true),
        }
    }

    /// Like [`SetAside::copy_records`], for the end of a log that the leader of `epoch` replaces. If space is short,
    /// some of the records are already truncated on return. This method is not cancel-safe.
    pub async fn save_tail(
        &self,
        manifest: &SetAsideManifest,
        epoch: LeaderEpoch,
    ) -> Result<(), SetAsideError> {
        self.save_in_steps(manifest.clone(), Some(epoch)).boxed_local().await
    }

    async fn save_in_steps(
        &self,
        mut rest: SetAsideManifest,
        epoch: Option<LeaderEpoch>,
    ) -> Result<(), SetAsideError> {
        let mut saved = self.earlier_copy(&rest).await?;
        if saved.is_some_and(|first| first <= rest.first) {
            return Ok(());
        }
        let mut runs = self.measure(&rest).await?;
        loop {
            if let Some((first, epoch)) = saved.zip(epoch) {
                rest = self.truncate_saved(rest, first, epoch).await?;
                runs.retain(|run| run.first < first);
                self.env.disk.sleep(STEP_PAUSE).await;
            }
            // Concurrent copies would each count on the same free space.
            while self.is_copying.replace(true) {
                self.copied.wait().await;
            }
            let step = self.copy_step(&rest, &runs, epoch.is_some()).await;
            self.is_copying.set(false);
            self.copied.notify();
            saved = Some(step?);
            if saved == Some(rest.first) {
                return Ok(());
            }
        }
    }

    /// Returns the first offset of a complete copy of the log's end, which an interrupted truncation can leave. Removes
    /// unfinished copies.
    async fn earlier_copy(&self, tail: &SetAsideManifest) -> Result<Option<Offset>, SetAsideError> {
        let (disk, mut complete) = (&self.env.disk, Vec::new());
        let prefix = format!("{}-{}-", tail.key.topic, tail.key.index);
        let entries = disk.list(&FileName::new(SET_ASIDE_DIR)).await?;

        for entry in entries.into_iter().filter(|entry| entry.name.base().starts_with(&prefix)) {
            let mut offsets =
                entry.name.base().rsplit('-').take(4).filter_map(|field| field.parse().ok().map(Offset));
            let is_named =
                |&first: &Offset| SetAsideManifest { first, ..tail.clone() }.directory() == entry.name;
            let Some(first) = offsets.find(is_named) else { continue };
            if self.has_manifest(&entry.name).await? {
                disk.sync_dir(&entry.name).await?;
                complete.push(first);
            } else {
                self.remove(&entry.name).await?;
            }
        }
        Ok(complete.into_iter().min())
    }

    /// Reads the records, and divides them into runs.
    async fn measure(&self, tail: &SetAsideManifest) -> Result<Vec<BatchRun>, SetAsideError> {
        if !self.fits(BLOCK as u64) {
            return Err(SetAsideError::NoSpace);
        }
        let run_bytes = self.space.spare_space() / RUN_SHARE;
        let (mut runs, mut run) = (Vec::new(), BatchRun { first: tail.first, bytes: 0 });
        let (mut next, mut read) = (tail.first, Vec::new());
        // Failing only at the end lets the retries of all unreadable parts overlap.
        let blocked = Cell::new(None);
        let skip = |part, error| {
            if let Err(error) = self.skip_unreadable(tail.key, part, error) {
                blocked.set(Some(error));
            }
            Ok(())
        };
        while next < tail.end {
            read.clear();
            next = self.read_batches(tail, next, &mut read, &skip).await?;
            let mut position = 0;
            while let Some(header) = read.get(position..).and_then(BatchHeader::peek)
                && let Some(bytes) = header.total_bytes()
            {
                if run.bytes > 0 && run.bytes + bytes as u64 > run_bytes {
                    runs.push(std::mem::replace(
                        &mut run,
                        BatchRun { first: header.base_offset(), bytes: 0 },
                    ));
                }
                run.bytes += bytes as u64;
                position += bytes;
            }
        }
        runs.push(run);
        blocked.take().map_or(Ok(runs), |error| Err(FetchError::Disk(error).into()))
    }

    /// Whether a copy leaves half of the space for producers, or three quarters of the space for commits. It may use the
    /// latter, because a full disk may be unable to free space until this replica is back in the ISR.
    fn fits(&self, bytes: u64) -> bool {
        bytes <= self.space.spare_space() / 2
            && (self.space.has_space_for(2 * bytes) || self.space.admits(AppendPurpose::Commit, 4 * bytes))
    }

    /// Returns which space a copy may use if it cannot be divided into steps. It may exceed this shard's share, but then
    /// fails rather than go below the floor.
    pub(super) async fn admit_whole(&self, bytes: u64) -> Result<AppendPurpose, SetAsideError> {
        if self.fits(bytes) {
            Ok(AppendPurpose::Commit)
        } else if self.space.has_space_for(0) && !self.space.would_cross_floor(bytes).await? {
            Ok(AppendPurpose::Produce)
        } else {
            Err(SetAsideError::NoSpace)
        }
    }

    /// Copies as many of the last `runs` as fit, and returns the first copied offset.
    async fn copy_step(
        &self,
        tail: &SetAsideManifest,
        runs: &[BatchRun],
        may_truncate: bool,
    ) -> Result<Offset, SetAsideError> {
        let has_backlog = self.has_backlog(tail.key);
        let (mut bytes, mut first) = (0, None);
        for run in runs.iter().rev() {
            // One run may be a large batch, which cannot be divided.
            let is_minimal = bytes == 0 && self.space.admits(AppendPurpose::Commit, run.bytes);
            bytes += run.bytes;
            // Truncating a backlog frees no space until its journal files are released, so repeated steps would use up
            // the space for commits. Backfill is urgent on such a disk, so a retry finds no backlog.
            let may_continue = may_truncate && (!has_backlog || self.space.has_space_for(2 * bytes));
            if (is_minimal || self.fits(bytes)) && (may_continue || run.first == tail.first) {
                first = Some(run.first);
            }
        }
        let (first, purpose) = match first {
            Some(first) => (first, AppendPurpose::Commit),
            None => (tail.first, self.admit_whole(bytes).await?),
        };
        let step = SetAsideManifest { first, ..tail.clone() };
        let copied = self.write_entry(&step, purpose).await;
        if copied.is_err() && !self.has_manifest(&step.directory()).await? {
            self.remove(&step.directory()).await?;
        }
        copied.map(|()| step.first)
    }

    fn has_backlog(&self, key: PartitionKey) -> bool {
        self.table.borrow().by_key(key).is_some_and(|partition| !partition.deferred().is_empty())
    }

    /// Truncates the records from `saved` on, frees their space, and returns what remains of `tail`.
    async fn truncate_saved(
        &self,
        tail: SetAsideManifest,
        saved: Offset,
        epoch: LeaderEpoch,
    ) -> Result<SetAsideManifest, SetAsideError> {
        let key = tail.key;
        assert!(tail.first < saved, "{key}: a step would truncate records that the caller keeps");
        let current =
            || self.describe(key, tail.reason).map(|log| SetAsideManifest { first: tail.first, ..log });
        if current().as_ref() != Some(&tail) {
            return Err(SetAsideError::Changed);
        }
        self.truncator.truncate(key, saved, epoch).await?;
        // The last segment's file would otherwise keep its length until the next append.
        let quiesced = self.quiescer.quiesce(key).boxed_local().await?;
        let rest = current().filter(|rest| rest.end == saved);
        let may_seal = rest.is_some()
            && !self.has_backlog(key)
            && self.table.borrow().by_key(key).is_some_and(|partition| !partition.segment().sealed);
        let sealed = if may_seal { self.writer.seal_active_files(quiesced.slot()).await } else { Ok(()) };
        quiesced.end();
        sealed?;
        rest.ok_or(SetAsideError::Changed)
    }
}
