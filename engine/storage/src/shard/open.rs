//! Opens a recovered shard and advances its clock.

use std::rc::Rc;

use base::io::{Disk, DiskResult, FileName};
use base::{Now, Offset};

use super::components::Shard;
use super::context::counters::ShardStats;
use super::context::settings::ShardSettings;
use super::maintenance::scrubber::state::ScrubLimits;
use crate::journal::{Lane, OBSOLETE_MARKER_NAME};

impl<D: Disk> Shard<D> {
    /// Applies `settings` to a recovered shard and makes it ready to serve. The first journal file is preallocated
    /// before this returns; more are added when the disk is idle or the journal is half full.
    ///
    /// # Errors
    /// Returns the disk error if the journal cannot be prepared.
    ///
    /// # Panics
    /// Panics if another handle to the shard exists.
    pub async fn open(self, settings: ShardSettings, now: Now) -> DiskResult<Shard<D>> {
        self.reset_after_recovery(settings, now);
        self.inner.clock.load_saved_time(now).await;
        self.open_journals().await?;
        Ok(self)
    }

    /// Applies the settings and resets the counters and open files left by recovery. Partition data is kept.
    fn reset_after_recovery(&self, settings: ShardSettings, now: Now) {
        assert!(Rc::strong_count(&self.inner) == 1, "a shard has only one handle before it is opened");
        self.inner.clock.set_now(now);
        self.inner.clock.restart(now);
        self.inner.scrubber.set_scrub_limits(ScrubLimits {
            bytes_per_second: settings.scrub_bytes_per_second,
            interval_ms: settings.scrub_interval_ms,
        });
        self.inner.retention.set_producer_expiration(settings.producer_expiration_ms);
        self.inner.retention.set_retention_check_interval(settings.retention_check_interval_ms);
        *self.inner.env.stats() = ShardStats::default();
        self.inner.space.reset(settings.space);
        self.inner.files.reset_file_cache(&settings.descriptors);
        self.inner.buffer.borrow_memory_from(&settings.memory);
        self.inner.table.borrow_mut().finish_recovery();
        self.inner.table.borrow_mut().set_producer_budget(&settings.memory, settings.producer_bytes);
        self.inner.env.configure(settings);
    }

    async fn open_journals(&self) -> DiskResult<()> {
        let dir = FileName::core_dir(self.inner.env.core);
        self.inner.env.disk.make_dir(&dir).await?;
        // Sync the directory, because a killed process may have left directory entries that are not durable yet.
        self.inner.env.disk.sync_dir(&dir).await?;
        for entry in self.inner.env.disk.list(&dir).await? {
            if self.inner.remover.queue_if_obsolete(&entry) {
                continue;
            }
            if entry.name.base() == OBSOLETE_MARKER_NAME {
                self.inner.env.disk.remove(&entry.name).await?;
            }
            self.inner.journal.adopt(&entry);
        }
        self.schedule_erasure_of_previous_run();

        if !self.inner.journal.files.has_free(Lane::Durable) {
            self.inner
                .journal
                .files
                .prepare_journal(Lane::Durable, self.inner.env.settings().journal_bytes_first)
                .await?;
        }
        Ok(())
    }

    /// Treats the files of the previous run as if their records had just been deleted, because some may have been.
    fn schedule_erasure_of_previous_run(&self) {
        let deadline =
            self.inner.clock.now().mono.after(self.inner.env.settings().erasure_delay_after_start());

        // A new shard has no journal files yet, but may have taken over partitions from a removed one.
        let mut table = self.inner.table.borrow_mut();
        let has_records = table.iter().any(|partition| partition.log_end() > Offset::ZERO);
        let files = &self.inner.journal.files;
        if has_records || !files.ring_files().is_empty() || !files.backlog_files().is_empty() {
            table.iter_mut().for_each(|partition| partition.suspect_residue(deadline));
            self.inner.recycler.request_erasure(deadline);
        }
    }

    /// Advances the shard's clock and triggers periodic work, such as time-based flushes of relaxed topics and retries
    /// of failed segment writes.
    pub fn tick(&self, now: Now) {
        self.inner.clock.set_now(now);
        self.inner.clock.watch_clock(now);
        let oldest_frame_age = self.inner.journal.oldest_frame_age();
        self.inner.env.disk.report_commits(oldest_frame_age);
        self.inner.journal.flusher.flush_relaxed_if_due(now);
        self.inner.journal.high_watermarks.persist_high_watermarks(now);
        self.inner.journal.confirm_idle_lanes(now.mono);
        self.inner.recycler.expire_reuse_candidates(now.mono);
        self.inner.remover.retry_failed(now.mono);
        self.inner.files.return_descriptors();
        self.inner.writer.retry_offline();
        self.inner.segment_reader.free_memory_for_read(&self.inner.env.disk);
        self.inner.cache.tick(now.mono, self.inner.buffer.unwritten_bytes());
        self.inner.appender.expire_large_batch(now);
        self.inner.table.borrow_mut().tick_producers(now.mono, &self.inner.env);
        self.check_components();
        self.inner.env.signals.writer_wakeup.notify();
        self.inner.env.signals.capacity_freed.notify();
        self.inner.env.signals.ticked.notify();
    }
}
