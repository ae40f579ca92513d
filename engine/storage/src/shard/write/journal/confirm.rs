//! Records on disk that the last frames of an idle lane were flushed.
//!
//! Only a later frame's flush mark lets recovery tell a corrupt frame from a torn write, and only the next frame's log
//! end offsets name the partitions that lost records. An idle lane therefore writes one *confirming frame*, which has
//! nothing else. That frame holds no partition's entries, so it needs no confirmation itself.

use std::time::Duration;

use base::io::Disk;
use base::{Bug, Instant, planted};

use super::state::Journal;
use crate::journal::Lane;

/// How long a lane is idle before it writes the confirming frame. An append that arrives during that commit waits for
/// it, which at this interval happens to too few appends to affect their p99 latency.
const CONFIRM_AFTER: Duration = Duration::from_secs(1);

impl<D: Disk> Journal<D> {
    /// Opens a confirming frame in each idle lane that needs one. Called on every tick.
    pub(in crate::shard) fn confirm_idle_lanes(&self, now: Instant) {
        if self.health.is_stopping() || self.health.is_offline() || planted(Bug::LeaveLastFrameUnconfirmed) {
            return;
        }

        for lane in Lane::ALL {
            let (progress, open) = (&self.progress[lane], &self.frames[lane]);
            let is_idle = progress.in_flight() == 0
                && open.builder().is_empty()
                && now.since(progress.last_sealed()) >= CONFIRM_AFTER;
            if !is_idle || !open.has_unconfirmed_entries(progress.flush_mark()) {
                continue;
            }

            // The frame must not flush records of relaxed topics that have not asked for it.
            let needs_flush = progress.flush_mark() == progress.acknowledged();
            let disk = &self.env.disk;
            let take = |bytes| Some(disk.take(bytes).unwrap_or_else(|| disk.take_outside_pool(bytes)));

            // A frame needs an entry, and every release can read an empty list. Sealing adds the log end offsets.
            let pushed = open.builder_mut().push_high_watermarks(&[], needs_flush, take);
            pushed.expect("allocation outside the pool cannot fail");
            self.env.signals.commit_wakeup.notify();
        }
    }
}
