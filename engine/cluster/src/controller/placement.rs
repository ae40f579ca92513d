//! Assigns partitions to cores, balanced by partition count. A partition normally stays on its core.

use base::CoreId;
use metadata::Image;

use super::PARTITIONS_PER_CORE_MAX;

/// The number of partitions on each core.
pub(super) struct CorePlacement {
    counts: Vec<usize>,
}

impl CorePlacement {
    /// Counts the partitions in `image`, ignoring those on cores that no longer exist.
    pub(super) fn new(image: &Image, cores: u16) -> CorePlacement {
        assert!(cores > 0, "a broker must have at least one core");
        let mut counts = vec![0; cores.into()];
        for partition in image.topics().flat_map(|t| &t.partitions) {
            if let Some(count) = counts.get_mut(usize::from(partition.core.0)) {
                *count += 1;
            }
        }
        CorePlacement { counts }
    }

    /// Adds a partition to the core that has the fewest, and returns that core.
    pub(super) fn place(&mut self) -> CoreId {
        let core = (0..self.counts.len()).min_by_key(|&c| self.counts[c]).expect("at least one core");
        self.counts[core] += 1;
        CoreId(core as u16)
    }

    /// Removes one partition from the count of `core`.
    pub(super) fn remove(&mut self, core: CoreId) {
        self.counts[usize::from(core.0)] -= 1;
    }

    /// The number of partitions on `core`.
    pub(super) fn count(&self, core: CoreId) -> usize {
        self.counts[usize::from(core.0)]
    }

    /// Whether `core` exists and is below its partition limit.
    pub(super) fn has_capacity(&self, core: CoreId) -> bool {
        self.counts.get(usize::from(core.0)).is_some_and(|count| *count < PARTITIONS_PER_CORE_MAX)
    }

    /// The number of partitions across all cores.
    pub(super) fn total(&self) -> usize {
        self.counts.iter().sum()
    }

    /// Whether one core has no partitions while another has several, as happens after cores are added.
    pub(super) fn is_unbalanced(&self) -> bool {
        self.counts.contains(&0) && self.counts.iter().any(|&n| n > 1)
    }
}
