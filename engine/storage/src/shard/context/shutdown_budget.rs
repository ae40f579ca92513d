//! Bounds how much of the backlog a clean shutdown copies to segments.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// At 40 MB/s, copying this many bytes takes 54 s, which is less than half of the packaged service's stop timeout.
const DEFAULT_BYTES: u64 = 2 << 30;

/// The backlog bytes that a broker's shards may still copy at shutdown, if the backlog limit follows the disk. Clones
/// share the budget, so that a small backlog is completed however it is spread over the shards.
#[derive(Clone, Debug)]
pub struct ShutdownBudget(Arc<AtomicU64>);

impl Default for ShutdownBudget {
    fn default() -> Self {
        ShutdownBudget::new(DEFAULT_BYTES)
    }
}

impl ShutdownBudget {
    /// Creates a budget of this size.
    #[must_use]
    pub fn new(bytes: u64) -> Self {
        ShutdownBudget(Arc::new(AtomicU64::new(bytes)))
    }

    /// Whether the shards have copied as much as the budget allows.
    #[must_use]
    pub fn is_spent(&self) -> bool {
        self.0.load(Ordering::Relaxed) == 0
    }

    pub(in crate::shard) fn spend(&self, bytes: u64) {
        let subtract = |left: u64| Some(left.saturating_sub(bytes));
        let _ = self.0.fetch_update(Ordering::Relaxed, Ordering::Relaxed, subtract);
    }
}
