//! When any core last heard from each broker. A core that is silent while its broker is not has probably had no CPU.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use base::{Instant, NodeId};

/// Shared by all cores.
#[derive(Debug, Default)]
pub(crate) struct LastHeard(Mutex<BTreeMap<NodeId, BrokerHeard>>);

impl LastHeard {
    pub(in crate::node) fn of(&self, node: NodeId) -> BrokerHeard {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).entry(node).or_default().clone()
    }
}

/// The entry of one broker.
#[derive(Clone, Debug, Default)]
pub(in crate::node) struct BrokerHeard(Arc<AtomicU64>);

impl BrokerHeard {
    /// Records when one connection last heard from the broker, and returns when any did.
    pub(in crate::node) fn exchange(&self, at: Instant) -> Instant {
        Instant(self.0.fetch_max(at.0, Ordering::Relaxed)).max(at)
    }
}
