//! Deleted files: their names go at once, their bytes slowly.
//!
//! Freeing gigabytes at a stroke makes every other write of the file system wait. So a large file that is
//! deleted is renamed to `cores/<core>/dead-<number>`, which takes a moment, and is cut there from its end, a
//! step with each tick of the clock. No other name leads to it, and the next start goes on where this one
//! stopped. When the disk is nearly full, or nobody writes, one step follows the other.
//!
//! A topic is deleted once the metadata log says so, and that is before its first file goes. So a broker that dies in
//! between leaves files that no partition leads to; the next one removes them, of those topics only whose
//! deletion it has read. What the metadata merely does not know is kept.

use rustc_hash::FxHashMap;

use super::deleted_files::STEP;
use crate::base::{Site, TopicId, buggify};
use crate::io::{Disk, DiskFault, DiskResult, FileName, Open};
use crate::shard::state::Shard;

impl<D: Disk> Shard<D> {
    /// Deletes a file: its name is gone when this returns, its bytes soon.
    pub(crate) async fn delete_file(&self, name: &FileName, bytes: u64) -> DiskResult<()> {
        let disk = &self.inner.disk;
        if bytes <= STEP && !buggify(Site::CutSmallFiles) {
            return disk.remove(name).await;
        }
        if let Some(dead) = self.take_name(name).await? {
            self.give_back(dead, bytes);
        }
        Ok(())
    }

    /// Gives a file the name of a deleted one. `None` if it was removed instead.
    pub(super) async fn take_name(&self, name: &FileName) -> DiskResult<Option<FileName>> {
        let disk = &self.inner.disk;
        let dead = self.inner.state.borrow_mut().segments.deleted_files.next_name(self.inner.core);
        match disk.rename(name, &dead).await {
            // Not even room for a name.
            Err(error) if error.fault == DiskFault::NoSpace => disk.remove(name).await.map(|()| None),
            renamed => renamed.map(|()| Some(dead)),
        }
    }

    /// Deletes a file of the core's directory that nobody opens any more, under the name that it has.
    pub(crate) fn give_back(&self, name: FileName, bytes: u64) {
        self.inner.state.borrow_mut().segments.deleted_files.push(name, bytes);
        self.inner.deleted.notify();
    }

    /// Deletes what a directory holds, and removes it.
    pub(crate) async fn delete_dir(&self, dir: &FileName) -> DiskResult<()> {
        for entry in self.inner.disk.list(dir).await? {
            self.delete_file(&entry.name, entry.len).await?;
        }
        self.inner.disk.remove(dir).await
    }

    /// Removes a deleted topic's directory if nothing is left in it: the last of its cores does.
    pub(crate) async fn remove_topic_dir(&self, topic: TopicId) -> DiskResult<()> {
        let dir = FileName::topic_dir(topic);
        if self.inner.disk.list(&dir).await?.is_empty() {
            self.inner.disk.remove(&dir).await?;
        }
        Ok(())
    }

    /// Gives back what an earlier life left of these topics, which are deleted and hosted by nobody.
    ///
    /// # Errors
    /// The disk's. The next start tries again.
    pub async fn remove_deleted_topics(&self, deleted: &[TopicId]) -> DiskResult<()> {
        if deleted.is_empty() || self.inner.settings.read_only {
            return Ok(());
        }
        let deleted: FxHashMap<FileName, TopicId> =
            deleted.iter().map(|&topic| (FileName::topic_dir(topic), topic)).collect();
        let mut left = self.inner.disk.list(&FileName::new("topics")).await?;
        left.retain(|entry| entry.is_dir && deleted.contains_key(&entry.name));
        if left.is_empty() {
            return Ok(());
        }
        tracing::info!(topics = left.len(), "removing what was left of topics that are deleted");
        for topic in &left {
            for partition in self.inner.disk.list(&topic.name).await? {
                if partition.is_dir && partition.name.base().parse::<u32>().is_ok() {
                    self.delete_dir(&partition.name).await?;
                }
            }
            self.remove_topic_dir(deleted[&topic.name]).await?;
        }
        Ok(())
    }

    /// Whether no core has written lately, or one has: beside producers deletion takes its time.
    pub fn set_quiet(&self, quiet: bool) {
        self.inner.state.borrow_mut().segments.deleted_files.quiet = quiet;
    }

    /// Gives back the bytes of deleted files until [`Shard::close`].
    pub(crate) async fn run_deletions(&self) {
        loop {
            let (deleted, ticked) = (self.inner.deleted.wait(), self.inner.ticked.wait());
            if self.inner.closing.get() {
                return;
            }
            let (next, hurry) = {
                let mut state = self.inner.state.borrow_mut();
                (
                    state.segments.deleted_files.next(),
                    state.segments.deleted_files.quiet || state.health.is_tight_of_space(),
                )
            };
            let Some((name, bytes, left)) = next else {
                deleted.await;
                continue;
            };
            self.shorten(name, bytes, left).await;
            if !hurry {
                ticked.await;
            }
        }
    }

    /// One step of a file.
    async fn shorten(&self, name: FileName, bytes: u64, left: u64) {
        let disk = &self.inner.disk;
        let cut = async {
            if left == 0 {
                return disk.remove(&name).await;
            }
            let file = disk.open(&name, Open::Existing).await?;
            disk.truncate(&file, left).await
        };
        let cut = cut.await;
        let deleted_files = &mut self.inner.state.borrow_mut().segments.deleted_files;
        match cut {
            Ok(()) => {
                deleted_files.bytes -= bytes - left;
                if left > 0 {
                    deleted_files.files.push_front((name, left));
                }
            }
            Err(error) if error.fault == DiskFault::NotFound => deleted_files.bytes -= bytes,
            Err(error) => {
                // Others may go; the next start tries this one again.
                tracing::warn!(core = self.inner.core.0, %error, "a deleted file's space was not given back");
                deleted_files.bytes -= bytes;
            }
        }
    }
}
