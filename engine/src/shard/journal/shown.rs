//! Up to where readers see partitions that other brokers have too is written down once a second, where it has changed: a start
//! of this broker shows as much again, also while the others are away.
//!
//! It rides in the open frame, or in one of its own if nobody appends. Nobody waits for it: what was shown in the last second
//! before a crash may have to wait for the other replicas. Checkpoints hold it too, so a clean stop leaves nothing out.
//!
//! It is as safe as the records that it speaks of. A flush for the sake of a relaxed topic would hold up its producers each second,
//! and keep its frames out of the page cache for good.

use std::time::Duration;

use crate::base::{Instant, Now};
use crate::io::Disk;
use crate::journal::ShownTo;
use crate::shard::append::FRAME_BYTES_TARGET;
use crate::shard::state::{Shard, State};

/// How often.
const SHOWN_EVERY: Duration = Duration::from_secs(1);

/// Partitions of one frame: 256 KiB. The others follow in the next.
const SHOWN_AT_ONCE: usize = 8192;

impl<D: Disk> Shard<D> {
    /// Time passes: puts into the open frame what is due.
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
    /// Whether the open frame has more than before.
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
            let shown = partition.shown();
            if std::mem::replace(&mut partition.shown_in_journal, shown) != shown
                && let Some(shown) = partition.shown_to()
            {
                list.push(shown);
                durable |= !partition.settings.is_relaxed();
            }
        }
        let has_more = !list.is_empty();
        if has_more {
            let take = |bytes| Some(disk.take(bytes).unwrap_or_else(|| disk.take_beside(bytes)));
            self.frame.push_shown(&list, durable, take).expect("there is memory beside the pool");
            list.clear();
        }
        if slots.is_empty() {
            self.journal.shown.last = now;
        }
        (self.journal.shown.slots, self.journal.shown.list) = (slots, list);
        has_more
    }
}
