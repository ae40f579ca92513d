//! The state of the janitor.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::sync::Arc;

use base::{Instant, Offset, PartitionKey};
use metadata::Release;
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
    /// The claim and the end of the previous round, if it succeeded and found no foreign claim.
    pub(super) clean_round: Cell<Option<(Uuid, Instant)>>,
    /// The releases whose objects may be deleted now.
    pub(super) released: RefCell<Option<Arc<Vec<Release>>>>,
}

/// The janitor's progress in deleting objects.
#[derive(Default)]
pub(super) struct SweepState {
    pub(super) job: RepeatedJob,
    /// The last releases whose objects were all deleted.
    pub(super) completed: RefCell<Option<Arc<Vec<Release>>>>,
    /// For each remote log, its generation and the offset up to which its objects were deleted.
    pub(super) swept: RefCell<BTreeMap<PartitionKey, (u64, Offset)>>,
}

impl ClaimState {
    pub(super) fn is_blocked(&self) -> bool {
        self.is_blocked.get()
    }

    /// Stops deletion, and the delay's clock, until two consecutive rounds have found no foreign claim.
    pub(super) fn pause(&self) {
        self.clean_round.set(None);
        self.released.take();
    }

    /// Forgets this janitor's state, because other brokers may act as the janitor for a while.
    pub(super) fn reset(&self) {
        self.store.set(None);
        self.unfinished.set(None);
        self.is_blocked.set(false);
        self.pause();
    }
}
