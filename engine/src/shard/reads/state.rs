//! What readers of a core share.

use std::rc::{Rc, Weak};

use crate::base::PartitionKey;
use crate::io::Disk;
use crate::partition::probes::Probes;
use crate::shard::reads::pace::Pace;
use crate::shard::reads::page_cache::Pages;

/// What readers of a core share.
pub(crate) struct ReadingState<D: Disk> {
    pub(super) pages: Pages<D>,
    pub(super) pace: Pace,
    /// Reads because of others that failed.
    pub(super) probes: Probes,
}

impl<D: Disk> Default for ReadingState<D> {
    fn default() -> Self {
        ReadingState { pages: Pages::default(), pace: Pace::default(), probes: Probes::default() }
    }
}

/// The loads that are under way on a core.
#[derive(Default)]
pub(crate) struct Loads(Vec<(PartitionKey, Weak<()>)>);

impl Loads {
    /// One lasts from now on as long as `life` does.
    pub(crate) fn begin(&mut self, key: PartitionKey, life: &Rc<()>) {
        self.0.retain(|(_, life)| life.strong_count() > 0);
        self.0.push((key, Rc::downgrade(life)));
    }

    /// Whether somebody loads the partition.
    pub(crate) fn has(&self, key: PartitionKey) -> bool {
        self.0.iter().any(|(loaded, life)| *loaded == key && life.strong_count() > 0)
    }
}
