//! Persists the changed high watermarks of replicated partitions once per second. A restarted broker can then serve the
//! same records even while the other replicas are down.
//!
//! The entries join the open frame, or form their own if there are no appends. No request waits for them, so records
//! committed in the last second before a crash may stay invisible until the other replicas return. Checkpoints also
//! store high watermarks, so a clean shutdown loses none.
//!
//! An entry goes to its partition's lane, so a relaxed topic causes no flushes.

use std::time::Duration;

use base::io::Disk;
use base::{Instant, Now};

use super::state::{FRAME_BYTES_TARGET, Journal};
use crate::journal::{HighWatermarkEntry, Lane};

/// How often changed high watermarks are journaled.
const PERSIST_INTERVAL: Duration = Duration::from_secs(1);

/// The maximum number of high watermarks per frame (256 KiB). The rest go into later frames.
const HIGH_WATERMARKS_PER_FRAME: usize = 8192;

impl<D: Disk> Journal<D> {
    /// Journals the changed high watermarks if the interval has passed. Called on every tick.
    pub(in crate::shard) fn persist_high_watermarks(&self, now: Now) {
        let is_stopping = self.health.is_draining() || self.health.is_closing();
        if is_stopping || self.health.is_offline() || self.env.settings().read_only {
            return;
        }
        if self.push_high_watermarks(now.mono, &self.env.disk) {
            self.env.signals.commit_wakeup.notify();
        }
    }

    /// Adds the high watermarks that are due to the open frame. Returns whether any were added.
    fn push_high_watermarks(&self, now: Instant, disk: &D) -> bool {
        let mut pending = self.high_watermarks.borrow_mut();
        let mut table = self.table.borrow_mut();
        let due = pending.last.after(PERSIST_INTERVAL);
        let fits = |lane| {
            self.frame(lane)
                .fits(HIGH_WATERMARKS_PER_FRAME * size_of::<HighWatermarkEntry>(), FRAME_BYTES_TARGET)
        };
        if table.changed_high_watermarks().is_empty() || now < due || !Lane::ALL.into_iter().all(fits) {
            return false;
        }
        let mut slots = std::mem::take(table.changed_high_watermarks());
        let count = slots.len().min(HIGH_WATERMARKS_PER_FRAME);
        for slot in slots.drain(..count) {
            let Some(partition) = table.partition(slot) else { continue };
            partition.hw_dirty = false;
            let watermark = partition.hw_to_persist();
            if std::mem::replace(&mut partition.journaled_hw, watermark) != watermark
                && let Some(watermark) = partition.high_watermark_entry()
            {
                let lane = if partition.settings.is_relaxed() { partition.lane } else { Lane::Durable };
                pending.lists[lane].push(watermark);
            }
        }
        let mut has_entries = false;
        for lane in Lane::ALL {
            let list = &mut pending.lists[lane];
            if !list.is_empty() {
                let take = |bytes| Some(disk.take(bytes).unwrap_or_else(|| disk.take_beside(bytes)));
                self.frame_mut(lane)
                    .push_high_watermarks(list, lane == Lane::Durable, take)
                    .expect("allocation outside the pool cannot fail");
                list.clear();
                has_entries = true;
            }
        }
        if slots.is_empty() {
            pending.last = now;
        }
        *table.changed_high_watermarks() = slots;
        has_entries
    }
}
