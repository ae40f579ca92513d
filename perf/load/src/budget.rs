//! The byte budget of a process, which its threads spend at their own speeds.

use std::sync::atomic::{AtomicU64, Ordering};

use super::plan::Plan;

/// One thread's view. It is updated once per turn, so each other thread may overshoot by one turn's records.
#[derive(Debug)]
pub(super) struct ByteBudget<'a> {
    limit: Option<u64>,
    shared: &'a AtomicU64,
    /// This thread's bytes at the last update.
    counted: u64,
    /// All threads' bytes at the last update.
    spent: u64,
}

impl<'a> ByteBudget<'a> {
    /// Creates a thread's view of the budget. The `bytes_sent` so far do not count against it.
    pub(super) fn new(plan: &Plan, shared: &'a AtomicU64, bytes_sent: u64) -> ByteBudget<'a> {
        let applies =
            plan.bytes_max != u64::MAX && plan.mode.produces() && plan.slice().index < plan.producers;
        let limit = applies.then(|| plan.slice().share(plan.bytes_max, plan.producers));
        ByteBudget { limit, shared, counted: bytes_sent, spent: 0 }
    }

    /// Takes this thread's cumulative bytes, and returns the value at which it must stop.
    pub(super) fn update(&mut self, bytes_sent: u64) -> u64 {
        let Some(limit) = self.limit else { return u64::MAX };
        self.spent = match bytes_sent - std::mem::replace(&mut self.counted, bytes_sent) {
            0 => self.shared.load(Ordering::Relaxed),
            more => self.shared.fetch_add(more, Ordering::Relaxed) + more,
        };
        bytes_sent.saturating_add(limit.saturating_sub(self.spent))
    }

    /// Whether this fraction of the budget is gone.
    pub(super) fn has_spent(&self, share: f64) -> bool {
        self.limit.is_some_and(|limit| self.spent as f64 >= limit as f64 * share)
    }
}
