//! Persists the changed high watermarks of replicated partitions once per second. A restarted broker can then serve the
//! same records even while the other replicas are down.
//!
//! The entries join the open frame, or form their own if there are no appends. No request waits for them, so records
//! committed in the last second before a crash may stay invisible until the other replicas return. Checkpoints also
//! store high watermarks, so a clean shutdown loses none.
//!
//! An entry has the same durability as its topic. Flushing for a relaxed topic would stall its producers every second
//! and permanently keep its frames out of the page cache.

use std::time::Duration;

use crate::base::{Instant, Now};
use crate::io::Disk;
use crate::journal::ShownTo;
use crate::shard::append::FRAME_BYTES_TARGET;
use crate::shard::state::{Shard, State};

/// How often changed high watermarks are journaled.
const SHOWN_EVERY: Duration = Duration::from_secs(1);

/// The maximum number of high watermarks per frame (256 KiB). The rest go into later frames.
const SHOWN_AT_ONCE: usize = 8192;

impl<D: Disk> Shard<D> {
    /// Journals the changed high watermarks if the interval has passed. Called on every tick.
    pub(crate) fn write_shown(&self, now: Now) {
        let is_stopping = self.inner.draining.get() || self.inner.closing.get();
        if is_stopping || self.inner.is_offline() || self.inner.settings.read_only {
            return;
        }
        if self.inner.state.borrow_mut().push_shown(now.mono, &self.inner.disk) {
            self.inner.work.notify();
        }
    }
}

impl<D: Disk> State<D> {
    /// Adds the high watermarks that are due to the open frame. Returns whether any were added.
    fn push_shown(&mut self, now: Instant, disk: &D) -> bool {
        let due = self.journal.shown.last.after(SHOWN_EVERY);
        let fits = || self.frame.fits(SHOWN_AT_ONCE * size_of::<ShownTo>(), FRAME_BYTES_TARGET);
        if self.journal.shown.slots.is_empty() || now < due || !fits() {
            return false;
        }
        let mut slots = std::mem::take(&mut self.journal.shown.slots);
        let mut list = std::mem::take(&mut self.journal.shown.list);
        let (count, mut durable) = (slots.len().min(SHOWN_AT_ONCE), false);
        for slot in slots.drain(..count) {
            let Some(partition) = self.partition(slot) else { continue };
            partition.shows_more = false;
            let watermark = partition.shown();
            if std::mem::replace(&mut partition.shown_in_journal, watermark) != watermark
                && let Some(watermark) = partition.shown_to()
            {
                list.push(watermark);
                durable |= !partition.settings.is_relaxed();
            }
        }
        let has_entries = !list.is_empty();
        if has_entries {
            let take = |bytes| Some(disk.take(bytes).unwrap_or_else(|| disk.take_beside(bytes)));
            self.frame.push_shown(&list, durable, take).expect("allocation outside the pool cannot fail");
            list.clear();
        }
        if slots.is_empty() {
            self.journal.shown.last = now;
        }
        (self.journal.shown.slots, self.journal.shown.list) = (slots, list);
        has_entries
    }
}
