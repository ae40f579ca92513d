//! State shared by a core's readers.

use std::rc::{Rc, Weak};

use crate::base::PartitionKey;
use crate::io::Disk;
use crate::partition::probes::ProbeBudget;
use crate::shard::reads::page_cache::PageCache;
use crate::shard::reads::read_latency::ReadLatencyTracker;

/// State shared by a core's readers.
pub(crate) struct ReadingState<D: Disk> {
    pub(super) pages: PageCache<D>,
    pub(super) latency: ReadLatencyTracker,
    /// The core's count of extra reads issued after read errors.
    pub(super) probes: ProbeBudget,
}

impl<D: Disk> Default for ReadingState<D> {
    fn default() -> Self {
        ReadingState {
            pages: PageCache::default(),
            latency: ReadLatencyTracker::default(),
            probes: ProbeBudget::default(),
        }
    }
}

/// The logs that coordinators are currently loading on this core.
#[derive(Default)]
pub(crate) struct ActiveLoads(Vec<(PartitionKey, Weak<()>)>);

impl ActiveLoads {
    /// Registers a load, which stays active until `token` is dropped.
    pub(crate) fn begin(&mut self, key: PartitionKey, token: &Rc<()>) {
        self.0.retain(|(_, token)| token.strong_count() > 0);
        self.0.push((key, Rc::downgrade(token)));
    }

    /// Whether the partition is being loaded.
    pub(crate) fn contains(&self, key: PartitionKey) -> bool {
        self.0.iter().any(|(loaded, token)| *loaded == key && token.strong_count() > 0)
    }
}
