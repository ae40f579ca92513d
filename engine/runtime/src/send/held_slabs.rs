//! Limits the slabs that one socket keeps allocated.
//!
//! An unread spliced byte keeps its whole huge page allocated, even after the cache has evicted it. The kernel does not
//! report when a page is released, so this module estimates it. No memory is reused because of that estimate.

use std::sync::Arc;

use base::io::{SOCKET_BUFFERS_BYTES, SlabHold, SlabPages, SpliceBudget};

/// The most slabs that one connection may hold. That covers full socket buffers whose slabs contribute 160 KiB each.
const SLABS_MAX: usize = 64;

/// One connection may hold 1/N of the budget.
const CONNECTION_SHARE: usize = 4;

/// The slabs of one connection's unread sends, each with the stream position after its last byte.
#[derive(Default, Debug)]
pub(super) struct HeldSlabs(Vec<(SlabHold, u64)>);

impl HeldSlabs {
    pub(super) fn count(&self) -> usize {
        self.0.len()
    }

    pub(super) fn contains(&self, slab: &Arc<SlabPages>) -> bool {
        self.0.iter().any(|(hold, _)| hold.is_on(slab))
    }

    /// Returns how many more slabs a connection may hold whose socket has accepted `position` bytes.
    ///
    /// Half of the budget is reserved for peers that are known to be reading, so that any number of consumers that never
    /// read cannot make the others copy.
    pub(super) fn capacity(&self, budget: &SpliceBudget, position: u64) -> usize {
        let limit = budget.limit();
        let own_max = limit.div_ceil(CONNECTION_SHARE).min(SLABS_MAX);
        let total_max = if position > SOCKET_BUFFERS_BYTES { limit } else { limit / 2 };
        own_max.saturating_sub(self.count()).min(total_max.saturating_sub(budget.held()))
    }

    /// Holds `slabs` until the peer has read the stream up to `end`.
    pub(super) fn hold(&mut self, slabs: &[&Arc<SlabPages>], end: u64) {
        for slab in slabs {
            match self.0.iter_mut().find(|(hold, _)| hold.is_on(slab)) {
                Some((_, held_until)) => *held_until = end,
                None => self.0.push((slab.hold(), end)),
            }
        }
    }

    /// Releases the slabs that the peer must have read for the socket to accept `position` bytes.
    pub(super) fn release_read(&mut self, position: u64) {
        self.release_until(position.saturating_sub(SOCKET_BUFFERS_BYTES));
    }

    pub(super) fn release_until(&mut self, position: u64) {
        self.0.retain(|(_, end)| *end > position);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn budget(limit: usize) -> Arc<SpliceBudget> {
        let budget = Arc::new(SpliceBudget::default());
        budget.set_limit(limit);
        budget
    }

    /// Returns a connection that has spliced from new slabs at `position` until it was refused.
    fn stalled(budget: &Arc<SpliceBudget>, position: u64) -> HeldSlabs {
        let mut held = HeldSlabs::default();
        while held.capacity(budget, position) > 0 {
            held.hold(&[&SlabPages::new(Some(Arc::clone(budget)))], position + 1);
        }
        held
    }

    #[test]
    fn consumers_that_never_read_leave_half_of_the_budget_to_the_others() {
        let budget = budget(400);
        let silent: Vec<_> = (0..1000).map(|_| stalled(&budget, 0)).collect();
        assert_eq!((silent[0].count(), budget.held()), (SLABS_MAX, 200));

        let readers: Vec<_> = (0..1000).map(|_| stalled(&budget, SOCKET_BUFFERS_BYTES + 1)).collect();
        assert_eq!((readers[0].count(), budget.held()), (SLABS_MAX, 400));

        drop((silent, readers));
        assert_eq!(budget.held(), 0);
    }

    #[test]
    fn a_shared_slab_counts_once_and_until_its_last_send_was_read() {
        let budget = budget(8);
        let slab = SlabPages::new(Some(Arc::clone(&budget)));
        let mut first = HeldSlabs::default();
        let mut second = HeldSlabs::default();
        first.hold(&[&slab], 100);
        first.hold(&[&slab], 200);
        second.hold(&[&slab], 50);
        assert_eq!(budget.held(), 1);

        second.release_until(50);
        first.release_until(199);
        first.release_read(199 + SOCKET_BUFFERS_BYTES);
        assert_eq!(budget.held(), 1);
        first.release_read(200 + SOCKET_BUFFERS_BYTES);
        assert_eq!(budget.held(), 0);
    }
}
