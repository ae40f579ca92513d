//! State shared by a core's readers.

use std::rc::{Rc, Weak};

use crate::base::PartitionKey;
use crate::io::Disk;
use crate::partition::probes::Probes;
use crate::shard::reads::pace::Pace;
use crate::shard::reads::page_cache::Pages;

/// State shared by a core's readers.
pub(crate) struct ReadingState<D: Disk> {
    pub(super) pages: Pages<D>,
    pub(super) pace: Pace,
    /// The core's count of extra reads issued after read errors.
    pub(super) probes: Probes,
}

impl<D: Disk> Default for ReadingState<D> {
    fn default() -> Self {
        ReadingState { pages: Pages::default(), pace: Pace::default(), probes: Probes::default() }
    }
}

/// The logs that coordinators are currently loading on this core.
#[derive(Default)]
pub(crate) struct Loads(Vec<(PartitionKey, Weak<()>)>);

impl Loads {
    /// Registers a load, which stays active until `token` is dropped.
    pub(crate) fn begin(&mut self, key: PartitionKey, token: &Rc<()>) {
        self.0.retain(|(_, token)| token.strong_count() > 0);
        self.0.push((key, Rc::downgrade(token)));
    }

    /// Whether the partition is being loaded.
    pub(crate) fn has(&self, key: PartitionKey) -> bool {
        self.0.iter().any(|(loaded, token)| *loaded == key && token.strong_count() > 0)
    }
}
