//! Holds the Produce requests for a moving partition on their connections' cores.
//!
//! A request waits before it chooses a core or verifies a transaction, and its connection handles no later request
//! meanwhile. Batches therefore keep their order, and none has to be rejected or forwarded by the old core.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

use base::{CoreId, Instant, PartitionKey, Signal};

/// A held partition and the core that runs its move. The release of one move can arrive after the hold of the next.
pub(super) type HoldId = (PartitionKey, CoreId);

/// One core's held partitions, and the requests that are still appending or forwarding their batches.
#[derive(Default)]
pub(crate) struct ProduceGate {
    /// When each hold expires.
    holds: RefCell<BTreeMap<HoldId, Instant>>,
    /// The number of drains so far.
    generation: Cell<u64>,
    /// The requests in progress that entered after the latest drain began, and those that entered before.
    newer_requests: Cell<usize>,
    older_requests: Cell<usize>,
    /// Notified when a hold or the last of the older requests ends.
    pub(super) changed: Signal,
}

/// Keeps moves from starting until a request has appended or forwarded all its batches.
pub(crate) struct ProduceInProgress<'a> {
    gate: &'a ProduceGate,
    generation: u64,
}

impl ProduceGate {
    #[inline]
    pub(super) fn has_holds(&self) -> bool {
        !self.holds.borrow().is_empty()
    }

    /// Registers a request. The caller must not have awaited anything since it checked the holds.
    #[inline]
    pub(crate) fn enter(&self) -> ProduceInProgress<'_> {
        self.newer_requests.set(self.newer_requests.get() + 1);
        ProduceInProgress { gate: self, generation: self.generation.get() }
    }

    pub(super) fn hold(&self, id: HoldId, expiry: Instant) {
        self.holds.borrow_mut().insert(id, expiry);
    }

    pub(super) fn release(&self, id: HoldId) {
        self.holds.borrow_mut().remove(&id);
        self.changed.notify();
    }

    /// When the last hold on the selected partitions expires.
    pub(super) fn held_until(&self, is_selected: impl Fn(PartitionKey) -> bool) -> Option<Instant> {
        self.holds.borrow().iter().filter(|((key, _), _)| is_selected(*key)).map(|(_, expiry)| *expiry).max()
    }

    /// Waits for the requests that are in progress now.
    pub(super) async fn drain(&self) {
        self.generation.set(self.generation.get() + 1);
        self.older_requests.set(self.older_requests.get() + self.newer_requests.take());

        while self.older_requests.get() > 0 {
            self.changed.wait().await;
        }
    }
}

impl Drop for ProduceInProgress<'_> {
    #[inline]
    fn drop(&mut self) {
        let gate = self.gate;
        if self.generation == gate.generation.get() {
            gate.newer_requests.set(gate.newer_requests.get() - 1);
        } else if gate.older_requests.replace(gate.older_requests.get() - 1) == 1 {
            gate.changed.notify();
        }
    }
}
