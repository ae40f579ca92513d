//! The state of the janitor, and the delay between the release of an object and its deletion.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use base::{Instant, Offset, PartitionKey};
use metadata::RemoteStorage;
use uuid::Uuid;

use super::job::RepeatedJob;

/// The janitor's progress in claiming the store. It is empty on all other cores.
#[derive(Default)]
pub(super) struct ClaimState {
    pub(super) job: RepeatedJob,
    /// The store that this state belongs to.
    pub(super) store: Cell<Option<Uuid>>,
    pub(super) next_round: Cell<Instant>,
    /// A claim whose round has not completed. It is retried, because new claims would push the ones that are still in
    /// the bucket out of the metadata.
    pub(super) unfinished: Cell<Option<Uuid>>,
    pub(super) is_blocked: Cell<bool>,
    pub(super) releases: RefCell<ReleaseDelay<Rc<RemoteStorage>>>,
}

/// Holds back states of the metadata until the bucket has shown no foreign claim for the whole delay.
pub(super) struct ReleaseDelay<T> {
    waiting: VecDeque<(Instant, T)>,
    released: Option<T>,
}

/// The janitor's progress in deleting objects.
#[derive(Default)]
pub(super) struct SweepState {
    pub(super) job: RepeatedJob,
    /// The last state of the metadata whose released objects were all deleted.
    pub(super) completed: RefCell<Option<Rc<RemoteStorage>>>,
    /// For each remote log, its generation and the offset up to which its objects were deleted.
    pub(super) swept: RefCell<BTreeMap<PartitionKey, (u64, Offset)>>,
}

impl ClaimState {
    pub(super) fn is_blocked(&self) -> bool {
        self.is_blocked.get()
    }

    /// A state of the metadata whose released objects may be deleted now.
    pub(super) fn released(&self) -> Option<Rc<RemoteStorage>> {
        self.releases.borrow().released.clone()
    }

    /// Forgets all progress, because other brokers may act as the janitor for a while.
    pub(super) fn reset(&self) {
        self.store.set(None);
        self.unfinished.set(None);
        self.is_blocked.set(false);
        self.releases.take();
    }
}

impl<T> Default for ReleaseDelay<T> {
    fn default() -> Self {
        ReleaseDelay { waiting: VecDeque::new(), released: None }
    }
}

impl<T> ReleaseDelay<T> {
    /// Records a listing without foreign claims. `state` is from before the listing, and the janitor's own claim was
    /// written before it too.
    pub(super) fn on_clean_listing(&mut self, listed_at: Instant, state: T, delay: Duration) {
        self.waiting.push_back((listed_at, state));
        while self.waiting.front().is_some_and(|(since, _)| listed_at.since(*since) >= delay) {
            self.released = self.waiting.pop_front().map(|(_, state)| state);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_state_is_released_by_the_first_listing_after_the_whole_delay() {
        let mut releases = ReleaseDelay::default();
        let released = [100, 104, 109, 110, 113, 130].map(|time| {
            releases.on_clean_listing(Instant(time), time, Duration::from_nanos(10));
            releases.released
        });
        assert_eq!(released, [None, None, None, Some(100), Some(100), Some(113)]);
    }
}
