//! Opens a recovered shard and advances its clock.

use std::rc::Rc;

use super::settings::ShardSettings;
use super::state::Shard;
use crate::base::Now;
use crate::config::CleanerSettings;
use crate::io::{Disk, DiskResult, FileName};
use crate::journal::JournalFile;
use crate::shard::damage::scrub_state::{ScrubLimits, ScrubState};
use crate::shard::health::counters::ShardStats;
use crate::shard::health::shard_clock::ShardClock;
use crate::shard::health::state::HealthState;

impl<D: Disk> Shard<D> {
    /// Applies `settings` to a recovered shard and makes it ready to serve. The first journal file is preallocated
    /// before this returns; more are added when the journal is half full.
    ///
    /// # Errors
    /// Returns the disk error if the journal cannot be prepared.
    ///
    /// # Panics
    /// Panics if another handle to the shard exists.
    pub async fn open(mut self, settings: ShardSettings, now: Now) -> DiskResult<Shard<D>> {
        self.reset_after_recovery(settings, now);
        self.load_saved_time(now).await;
        self.open_journals().await?;
        Ok(self)
    }

    /// Applies the settings and resets the counters and open files left by recovery. Partition data is kept.
    fn reset_after_recovery(&mut self, settings: ShardSettings, now: Now) {
        let inner = Rc::get_mut(&mut self.inner).expect("a shard has only one handle before it is opened");
        inner.now.set(now);
        inner.clock = ShardClock::new(now);
        inner.scrub = ScrubState::new(ScrubLimits {
            bytes_per_second: settings.scrub_bytes_per_second,
            interval_ms: settings.scrub_interval_ms,
        });
        inner.producer_expiration_ms.set(settings.producer_expiration_ms);
        inner.retention_check_interval_ms.set(settings.retention_check_interval_ms);
        let state = inner.state.get_mut();
        state.stats = ShardStats::default();
        state.health = HealthState::new(settings.space);
        state.segments.reset_file_cache(inner.disk.files_max());
        for partition in state.partitions.iter_mut().flatten() {
            partition.finish_recovery();
            state.had_unhealthy_partitions |= partition.is_unhealthy();
        }
        inner.settings = settings;
    }

    async fn open_journals(&self) -> DiskResult<()> {
        let inner = &self.inner;
        let dir = FileName::core_dir(inner.core);
        inner.disk.make_dir(&dir).await?;
        // A killed process may have left directory entries that are not durable yet.
        inner.disk.sync_dir(&dir).await?;
        for entry in inner.disk.list(&dir).await? {
            let mut state = inner.state.borrow_mut();
            if let Some(number) = entry.name.base().strip_prefix("free-").and_then(|n| n.parse().ok()) {
                state.segments.add_free(entry.name, entry.len, number);
                continue;
            }
            if state.segments.enqueue_if_deleted(&entry.name, entry.len) {
                continue;
            }
            // Never reuse the number of a quarantined journal file: a later quarantine would overwrite that file.
            let base = entry.name.base();
            let name = base.strip_prefix("damaged-").unwrap_or(base);
            let Some(number) = crate::journal::file_number(name) else { continue };
            state.journal.reserve_file_number(number);
            if name != base {
                continue;
            }
            if entry.len >= inner.settings.journal_bytes_first {
                state.journal.reuse(JournalFile { number, bytes: entry.len }, inner.settings.journal_files);
            }
        }
        if !inner.state.borrow().journal.has_free() {
            self.prepare_journal(inner.settings.journal_bytes_first).await?;
        }
        Ok(())
    }

    /// Updates `producer.id.expiration.ms`.
    pub fn set_producer_expiration(&self, ms: u64) {
        self.inner.producer_expiration_ms.set(ms);
    }

    /// Updates `log.retention.check.interval.ms`.
    pub fn set_retention_check_interval(&self, ms: u64) {
        self.inner.retention_check_interval_ms.set(ms);
    }

    pub(crate) fn retention_check_interval_ms(&self) -> u64 {
        self.inner.retention_check_interval_ms.get()
    }

    /// Updates the compaction settings. The limits in `settings` are this core's share of the broker's.
    pub fn set_cleaner(&self, settings: CleanerSettings) {
        self.inner.cleaner.set(settings);
    }

    /// Advances the shard's clock and triggers periodic work, such as time-based flushes of relaxed topics and retries
    /// of failed segment writes.
    pub fn tick(&self, now: Now) {
        self.inner.now.set(now);
        self.watch_clock(now);
        self.flush_relaxed_if_due(now);
        self.persist_high_watermarks(now);
        self.expire_reuse_candidates(now.mono);
        {
            let mut state = self.inner.state.borrow_mut();
            state.retry_offline();
            state.free_memory_for_read(&self.inner.disk);
            state.expire_large_batch(self.inner.durable.get(), now);
            self.inner.check(&state);
        }
        self.inner.writer_wakeup.notify();
        self.inner.capacity_freed.notify();
        self.inner.ticked.notify();
    }
}
