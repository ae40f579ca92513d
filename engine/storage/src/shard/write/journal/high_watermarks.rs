//! Persists the changed high watermarks of replicated partitions once per second. A restarted broker can then serve the
//! same records even while the other replicas are down.
//!
//! The entries join the open frame, or form their own if there are no appends. No request waits for them, so records
//! committed in the last second before a crash may stay invisible until the other replicas return. Checkpoints also
//! store high watermarks, so a clean shutdown loses none.
//!
//! An entry goes to its partition's lane, so a relaxed topic causes no flushes.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use base::io::Disk;
use base::{Instant, Now};

use super::open_frame::{FRAME_BYTES_TARGET, OpenFrame};
use crate::journal::{HighWatermarkEntry, Lane, PerLane};
use crate::shard::context::env::ShardEnv;
use crate::shard::context::health::state::Health;
use crate::shard::context::table::state::PartitionTable;

/// How often changed high watermarks are journaled.
const PERSIST_INTERVAL: Duration = Duration::from_secs(1);

/// The maximum number of high watermarks per frame (256 KiB). The rest go into later frames.
const HIGH_WATERMARKS_PER_FRAME: usize = 8192;

/// Tracks the high watermarks that have yet to be journaled.
#[derive(Default)]
struct PendingHighWatermarks {
    /// When high watermarks were last journaled.
    last: Instant,
    /// Scratch buffers, kept to avoid allocations.
    lists: PerLane<Vec<HighWatermarkEntry>>,
}

/// Adds changed high watermarks to the open frames.
pub(crate) struct HighWatermarkWriter<D: Disk> {
    env: Rc<ShardEnv<D>>,
    health: Rc<Health<D>>,
    table: Rc<PartitionTable<D>>,
    frames: Rc<PerLane<OpenFrame<D::Buf>>>,
    pending: RefCell<PendingHighWatermarks>,
}

impl<D: Disk> HighWatermarkWriter<D> {
    pub(super) fn new(
        env: &Rc<ShardEnv<D>>,
        health: &Rc<Health<D>>,
        table: &Rc<PartitionTable<D>>,
        frames: &Rc<PerLane<OpenFrame<D::Buf>>>,
    ) -> Rc<Self> {
        Rc::new(HighWatermarkWriter {
            env: Rc::clone(env),
            health: Rc::clone(health),
            table: Rc::clone(table),
            frames: Rc::clone(frames),
            pending: RefCell::default(),
        })
    }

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
        let mut pending = self.pending.borrow_mut();
        let mut table = self.table.borrow_mut();
        let due = pending.last.after(PERSIST_INTERVAL);
        let fits = |lane| {
            self.frames[lane]
                .builder()
                .fits(HIGH_WATERMARKS_PER_FRAME * size_of::<HighWatermarkEntry>(), FRAME_BYTES_TARGET)
        };
        if table.changed_high_watermarks().is_empty() || now < due || !Lane::ALL.into_iter().all(fits) {
            return false;
        }
        let mut slots = std::mem::take(table.changed_high_watermarks());
        let count = slots.len().min(HIGH_WATERMARKS_PER_FRAME);
        for slot in slots.drain(..count) {
            let Some(partition) = table.partition(slot) else { continue };
            if let Some(watermark) = partition.take_high_watermark_to_journal() {
                let lane = if partition.settings().is_relaxed() {
                    partition.journal().lane()
                } else {
                    Lane::Durable
                };
                pending.lists[lane].push(watermark);
            }
        }
        let mut has_entries = false;
        for lane in Lane::ALL {
            let list = &mut pending.lists[lane];
            if !list.is_empty() {
                let take = |bytes| Some(disk.take(bytes).unwrap_or_else(|| disk.take_outside_pool(bytes)));
                self.frames[lane]
                    .builder_mut()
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
