//! Opens a shard, and moves its clock on.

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
    /// Makes what recovery left ready to serve, under these settings. The first journal file is prepared before this
    /// returns; more are prepared when half of what is there is used.
    ///
    /// # Errors
    /// The disk's, when the journal cannot be prepared.
    ///
    /// # Panics
    /// If somebody else has a handle to the shard already.
    pub async fn open(mut self, settings: ShardSettings, now: Now) -> DiskResult<Shard<D>> {
        self.begin(settings, now);
        self.recall_time(now).await;
        self.open_journals().await?;
        Ok(self)
    }

    /// Leaves nothing of recovery but the partitions: what is counted, and which files are open, begins anew.
    fn begin(&mut self, settings: ShardSettings, now: Now) {
        let inner = Rc::get_mut(&mut self.inner).expect("nobody uses a shard before it is open");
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
        state.segments.begin(inner.disk.files_max());
        for partition in state.partitions.iter_mut().flatten() {
            partition.begin();
            state.had_flaws |= partition.is_flawed();
        }
        inner.settings = settings;
    }

    async fn open_journals(&self) -> DiskResult<()> {
        let inner = &self.inner;
        let dir = FileName::core_dir(inner.core);
        inner.disk.make_dir(&dir).await?;
        // A process that was killed may have left names that only a sync makes durable.
        inner.disk.sync_dir(&dir).await?;
        for entry in inner.disk.list(&dir).await? {
            let mut state = inner.state.borrow_mut();
            if let Some(number) = entry.name.base().strip_prefix("free-").and_then(|n| n.parse().ok()) {
                state.segments.add_free(entry.name, entry.len, number);
                continue;
            }
            if state.segments.find_deleted(&entry.name, entry.len) {
                continue;
            }
            // A number of a file that is kept aside is not given again: the next one would take its name.
            let base = entry.name.base();
            let name = base.strip_prefix("damaged-").unwrap_or(base);
            let Some(number) = crate::journal::file_number(name) else { continue };
            state.journal.note_number(number);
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

    /// `producer.id.expiration.ms` from now on.
    pub fn set_producer_expiration(&self, ms: u64) {
        self.inner.producer_expiration_ms.set(ms);
    }

    /// `log.retention.check.interval.ms` from now on.
    pub fn set_retention_check_interval(&self, ms: u64) {
        self.inner.retention_check_interval_ms.set(ms);
    }

    pub(crate) fn retention_check_interval_ms(&self) -> u64 {
        self.inner.retention_check_interval_ms.get()
    }

    /// How it compacts from now on: this core's share.
    pub fn set_cleaner(&self, settings: CleanerSettings) {
        self.inner.cleaner.set(settings);
    }

    /// The clock moves on: ages of unflushed relaxed batches are judged against it.
    pub fn tick(&self, now: Now) {
        self.inner.now.set(now);
        self.watch_clock(now);
        self.flush_relaxed_if_due(now);
        self.write_shown(now);
        self.end_offers(now.mono);
        {
            let mut state = self.inner.state.borrow_mut();
            state.retry_offline();
            state.make_read_room(&self.inner.disk);
            state.drop_large(self.inner.durable.get(), now);
            self.inner.check(&state);
        }
        self.inner.written.notify();
        self.inner.room.notify();
        self.inner.ticked.notify();
    }
}
