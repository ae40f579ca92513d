//! Deletes files immediately, but reclaims their space gradually.
//!
//! Freeing gigabytes at once stalls all other writes to the file system. A large file is therefore renamed to
//! `cores/<core>/dead-<number>`, which is fast, and then truncated by one step per clock tick. Nothing else refers to
//! it, and reclamation resumes after a restart. When the disk is nearly full or the broker is idle, the steps run
//! without pauses.
//!
//! A topic's deletion is committed to the metadata log before any of its files is removed, so a crash can leave
//! orphaned files. The next startup removes them, but only for topics whose deletion is recorded in the metadata. Files
//! of topics that are merely unknown are kept.

use base::io::{Disk, DiskFault, DiskResult, FileName, Open};
use base::{Instant, Site, TopicId, buggify};
use rustc_hash::FxHashMap;

use super::deleted_files::RECLAIM_STEP_BYTES;
use super::state::FileRecycler;

impl<D: Disk> FileRecycler<D> {
    /// Deletes a file. Its name is gone on return, but its space may be reclaimed later.
    pub(in crate::shard) async fn delete_file(&self, name: &FileName, bytes: u64) -> DiskResult<()> {
        let disk = &self.env.disk;
        if bytes <= RECLAIM_STEP_BYTES && !buggify(Site::CutSmallFiles) {
            return disk.remove(name).await;
        }
        if let Some(dead) = self.rename_for_deletion(name).await? {
            self.queue_for_deletion(dead, bytes);
        }
        Ok(())
    }

    /// Deletes a file whose name may be used again. A deletion that timed out may still complete, and would then take
    /// the new file, so this waits until a later removal of the name has succeeded.
    pub(in crate::shard) async fn delete_before_reuse(&self, name: &FileName, bytes: u64) -> DiskResult<()> {
        let deleted = self.delete_file(name, bytes).await;
        if deleted.as_ref().is_err_and(|error| error.fault == DiskFault::Timeout) {
            let is_running = || !self.health.is_stopping() && !self.health.is_offline();
            while self.env.disk.remove(name).await.is_err() && is_running() {
                self.env.signals.ticked.wait().await;
            }
        }
        deleted
    }

    /// Renames a file to `dead-<number>` and returns the new name, or `None` if it had to be removed instead.
    pub(super) async fn rename_for_deletion(&self, name: &FileName) -> DiskResult<Option<FileName>> {
        let disk = &self.env.disk;
        let dead = self.state.borrow_mut().deleted_files.next_name(self.env.core);
        match self.rename_obsolete(name, &dead).await {
            // The disk is too full even for a new directory entry.
            Err(error) if error.fault == DiskFault::NoSpace => disk.remove(name).await.map(|()| None),
            renamed => renamed.map(|()| Some(dead)),
        }
    }

    /// Renames an obsolete file to a new, numbered name in the core's directory.
    pub(super) async fn rename_obsolete(&self, name: &FileName, target: &FileName) -> DiskResult<()> {
        let renamed = self.env.disk.rename(name, target).await;
        if renamed.as_ref().is_err_and(|error| error.fault == DiskFault::Timeout) {
            self.state.borrow_mut().deleted_files.late_rename_targets.insert(target.clone());
        }
        renamed
    }

    /// Queues the files whose rename has completed after its timeout, because nothing else refers to them.
    pub(in crate::shard) async fn delete_late_rename_targets(&self) {
        if self.state.borrow().deleted_files.late_rename_targets.is_empty() {
            return;
        }

        // If the listing fails, the next retention check tries again.
        let Ok(entries) = self.env.disk.list(&FileName::core_dir(self.env.core)).await else { return };
        for entry in entries {
            let is_late = self.state.borrow_mut().deleted_files.late_rename_targets.remove(&entry.name);
            if is_late {
                self.queue_for_deletion(entry.name, entry.len);
            }
        }
    }

    /// Queues an unused file in the core's directory for gradual deletion under its current name.
    pub(super) fn queue_for_deletion(&self, name: FileName, bytes: u64) {
        self.state.borrow_mut().deleted_files.push(name, bytes);
        self.env.signals.deleted.notify();
    }

    /// Queues the failed deletions again, if a retry is due.
    pub(in crate::shard) fn retry_failed_deletions(&self, now: Instant) {
        let due = self.env.failed_deletions.borrow_mut().take_due(now);
        for (name, bytes) in due {
            self.queue_for_deletion(name, bytes);
        }
    }

    /// Deletes a directory and the files in it.
    pub(in crate::shard) async fn delete_dir(&self, dir: &FileName) -> DiskResult<()> {
        for entry in self.env.disk.list(dir).await? {
            self.delete_file(&entry.name, entry.len).await?;
        }
        self.env.disk.remove(dir).await
    }

    /// Removes a deleted topic's directory if it is empty. It is empty when the last core has deleted its partitions
    /// of that topic.
    pub(in crate::shard) async fn remove_topic_dir(&self, topic: TopicId) -> DiskResult<()> {
        let dir = FileName::topic_dir(topic);
        if self.env.disk.list(&dir).await?.is_empty() {
            self.env.disk.remove(&dir).await?;
        }
        Ok(())
    }

    /// Removes the files of the `deleted` topics that an earlier run of the broker left behind. No shard may be
    /// hosting those topics.
    ///
    /// # Errors
    /// Returns any disk error.
    pub async fn remove_deleted_topics(&self, deleted: &[TopicId]) -> DiskResult<()> {
        if deleted.is_empty() || self.env.settings().read_only {
            return Ok(());
        }
        let deleted: FxHashMap<FileName, TopicId> =
            deleted.iter().map(|&topic| (FileName::topic_dir(topic), topic)).collect();
        let mut orphaned = self.env.disk.list(&FileName::new("topics")).await?;
        orphaned.retain(|entry| entry.is_dir && deleted.contains_key(&entry.name));
        if orphaned.is_empty() {
            return Ok(());
        }

        for topic in &orphaned {
            for partition in self.env.disk.list(&topic.name).await? {
                if partition.is_dir && partition.name.base().parse::<u32>().is_ok() {
                    self.delete_dir(&partition.name).await?;
                }
            }
            self.remove_topic_dir(deleted[&topic.name]).await?;
        }
        tracing::info!(topics = orphaned.len(), "removed leftover files of deleted topics");
        Ok(())
    }

    /// Sets whether the broker is idle, meaning that no core has written recently. Unless it is idle, file deletion
    /// is throttled to protect producer latency.
    pub fn set_quiet(&self, quiet: bool) {
        self.state.borrow_mut().deleted_files.quiet = quiet;
    }

    /// Reclaims the space of deleted files until `Shard::close`.
    pub(in crate::shard) async fn run_deletions(&self) {
        loop {
            let (deleted, ticked) = (self.env.signals.deleted.wait(), self.env.signals.ticked.wait());
            if self.health.is_closing() {
                return;
            }
            let (next, unthrottled) = {
                let mut state = self.state.borrow_mut();
                (state.deleted_files.next(), state.deleted_files.quiet || self.space.is_low_on_space())
            };
            let Some((name, bytes, remaining)) = next else {
                deleted.await;
                continue;
            };
            self.shrink_deleted_file(name, bytes, remaining).await;
            if !unthrottled {
                ticked.await;
            }
        }
    }

    /// Truncates a deleted file from `bytes` to `remaining`, or removes it if `remaining` is zero.
    async fn shrink_deleted_file(&self, name: FileName, bytes: u64, remaining: u64) {
        let disk = &self.env.disk;
        let result = async {
            if remaining == 0 {
                return disk.remove(&name).await;
            }
            let file = disk.open(&name, Open::Existing).await?;
            disk.truncate(&file, remaining).await
        };
        let result = result.await;

        let deleted_files = &mut self.state.borrow_mut().deleted_files;
        deleted_files.bytes -= bytes;
        match result {
            Ok(()) if remaining > 0 => {
                deleted_files.bytes += remaining;
                deleted_files.files.push_front((name, remaining));
            }
            Err(error) if error.fault != DiskFault::NotFound => {
                self.env.failed_deletions.borrow_mut().record(name, bytes, &error);
            }
            _ => self.env.failed_deletions.borrow_mut().forget(&name),
        }
    }
}
