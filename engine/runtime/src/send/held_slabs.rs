//! Limits the slabs that one socket keeps allocated.
//!
//! An unread spliced byte keeps its whole huge page allocated, even after the cache has evicted it. The kernel does not
//! report when a page is released, so this module estimates it. No memory is reused because of that estimate.

use std::sync::Arc;

use base::io::{Piece, SOCKET_BUFFERS_BYTES, SlabHold, SlabPages, SpliceBudget};

/// The most slabs that one connection may hold. That covers full socket buffers whose slabs contribute 160 KiB each.
const SLABS_MAX: usize = 64;

/// One connection may hold 1/N of what the others leave of the budget.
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
        let total_max = if position > SOCKET_BUFFERS_BYTES { limit } else { limit / 2 };
        let left_by_others = (total_max + self.count()).saturating_sub(budget.held());
        left_by_others.div_ceil(CONNECTION_SHARE).min(SLABS_MAX).saturating_sub(self.count())
    }

    /// Holds the slabs of the first `bytes` of `pieces`, which were sent from `position` on.
    pub(super) fn hold(&mut self, pieces: &[Piece<'_>], position: u64, bytes: usize) {
        let mut end = position;
        for piece in pieces {
            if end >= position + bytes as u64 {
                return;
            }
            end = (end + piece.len() as u64).min(position + bytes as u64);

            let Some(slab) = piece.slab().filter(|slab| slab.splice_budget().is_some()) else { continue };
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
    use base::io::CacheUse;

    use super::*;

    /// Sends one byte of `slab`, which ends at `end`.
    fn send(held: &mut HeldSlabs, slab: &Arc<SlabPages>, end: u64) {
        let unsent = SlabPages::new(CacheUse::Written, Some(budget(0)));
        held.hold(&[Piece::new(&[0], Some(slab)), Piece::new(&[0], Some(&unsent))], end - 1, 1);
        assert!(held.contains(slab) && !held.contains(&unsent));
    }

    fn budget(limit: usize) -> Arc<SpliceBudget> {
        let budget = Arc::new(SpliceBudget::default());
        budget.set_limit(limit);
        budget
    }

    /// Returns a connection that has spliced from new slabs at `position` until it was refused.
    fn stalled(budget: &Arc<SpliceBudget>, position: u64) -> HeldSlabs {
        let mut held = HeldSlabs::default();
        while held.capacity(budget, position) > 0 {
            send(&mut held, &SlabPages::new(CacheUse::Written, Some(Arc::clone(budget))), position + 1);
        }
        held
    }

    #[test]
    fn consumers_that_never_read_leave_half_of_the_budget_to_the_others() {
        let budget = budget(1000);
        let silent: Vec<_> = (0..1000).map(|_| stalled(&budget, 0)).collect();
        assert_eq!((silent[0].count(), budget.held()), (SLABS_MAX, 500));

        let readers: Vec<_> = (0..1000).map(|_| stalled(&budget, SOCKET_BUFFERS_BYTES + 1)).collect();
        assert_eq!((readers[0].count(), budget.held()), (SLABS_MAX, 1000));

        drop((silent, readers));
        assert_eq!(budget.held(), 0);
    }

    #[test]
    fn a_shared_slab_counts_once_and_until_its_last_send_was_read() {
        let budget = budget(8);
        let slab = SlabPages::new(CacheUse::Written, Some(Arc::clone(&budget)));
        let mut first = HeldSlabs::default();
        let mut second = HeldSlabs::default();
        send(&mut first, &slab, 100);
        send(&mut first, &slab, 200);
        send(&mut second, &slab, 50);
        assert_eq!(budget.held(), 1);

        second.release_until(50);
        first.release_until(199);
        first.release_read(199 + SOCKET_BUFFERS_BYTES);
        assert_eq!(budget.held(), 1);
        first.release_read(200 + SOCKET_BUFFERS_BYTES);
        assert_eq!(budget.held(), 0);
    }
}
