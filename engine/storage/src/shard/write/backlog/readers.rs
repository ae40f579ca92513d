//! Tracks the partitions that fetches are reading, to predict whether they will share journal pages.
//!
//! A page pays off if it costs less than the separate reads that it replaces. Those are the reads of the partitions
//! whose readers are approaching the page, and are close enough to find it still cached.

use std::ops::Range;
use std::time::Duration;

use base::{Instant, PartitionKey};

use crate::partition::deferred::JournalAddress;

/// The longest distance in the journal, in bytes, over which readers share pages. It bounds the bytes that one fetch
/// reads for other partitions. Reads of a partition that are further apart belong to different readers.
pub(super) const DISTANCE_MAX: u64 = 1 << 30;

/// A reader that has not read for this long is assumed to have stopped. A consumer of many partitions may take several
/// seconds to return to each of them.
const IDLE_TIME_MAX: Duration = Duration::from_secs(30);

/// The most readers that are tracked. With more partitions, one fetch of each would not fit in [`DISTANCE_MAX`].
const READERS_MAX: usize = 2048;

/// The latest read of a partition's deferred batches.
pub(super) struct Reader {
    pub(super) key: PartitionKey,
    /// The address after the last batch.
    pub(super) end: JournalAddress,
    /// The cost of reading the partition's batches separately, relative to reading the whole journal.
    pub(super) cost: f64,
    pub(super) at: Instant,
}

/// The recent readers of a shard's backlog.
#[derive(Default)]
pub(super) struct Readers(Vec<Reader>);

impl Readers {
    /// Records a read, and returns whether it should load whole pages. It replaces the partition's reads that ended in
    /// `nearby`. Readers that are in `approaching` will need the same pages while they are cached.
    pub(super) fn record(
        &mut self,
        read: Reader,
        nearby: Range<JournalAddress>,
        approaching: Range<JournalAddress>,
    ) -> bool {
        self.0.retain(|other| {
            let is_same = other.key == read.key && nearby.contains(&other.end);
            !is_same && read.at.since(other.at) < IDLE_TIME_MAX
        });
        let others = self.0.iter().filter(|other| approaching.contains(&other.end));
        let saved: f64 = others.map(|other| other.cost).sum();
        let is_cheaper = saved > 0.0 && saved + read.cost > 1.0;
        if self.0.len() < READERS_MAX {
            self.0.push(read);
        }
        is_cheaper
    }
}
