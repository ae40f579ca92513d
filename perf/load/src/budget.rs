//! The limit on the bytes that one generator process sends. Its threads draw on this shared budget at their own
//! speeds.

use std::sync::atomic::{AtomicU64, Ordering};

use super::plan::Plan;

/// One thread's view of the process's byte budget. Each thread updates its view once per event loop iteration, so
/// every other thread may overshoot the budget by one iteration's records.
#[derive(Debug)]
pub(super) struct ByteBudget<'a> {
    limit: Option<u64>,
    shared: &'a AtomicU64,
    /// The bytes that this thread had sent at the last update.
    counted: u64,
    /// The bytes that all threads together had sent at the last update.
    spent: u64,
}

impl<'a> ByteBudget<'a> {
    /// Creates a thread's view of the byte budget. `bytes_sent` is what the thread has already sent, and does not
    /// count against the budget.
    pub(super) fn new(plan: &Plan, shared: &'a AtomicU64, bytes_sent: u64) -> ByteBudget<'a> {
        let applies =
            plan.bytes_max != u64::MAX && plan.mode.produces() && plan.slice().index < plan.producers;
        let limit = applies.then(|| plan.slice().share(plan.bytes_max, plan.producers));
        ByteBudget { limit, shared, counted: bytes_sent, spent: 0 }
    }

    /// Records that this thread has sent `bytes_sent` bytes in total, and returns the total at which the thread must
    /// stop sending.
    pub(super) fn update(&mut self, bytes_sent: u64) -> u64 {
        let Some(limit) = self.limit else { return u64::MAX };
        self.spent = match bytes_sent - std::mem::replace(&mut self.counted, bytes_sent) {
            0 => self.shared.load(Ordering::Relaxed),
            more => self.shared.fetch_add(more, Ordering::Relaxed) + more,
        };
        bytes_sent.saturating_add(limit.saturating_sub(self.spent))
    }

    /// Returns whether at least the fraction `share` of the budget has been used.
    pub(super) fn has_spent(&self, share: f64) -> bool {
        self.limit.is_some_and(|limit| self.spent as f64 >= limit as f64 * share)
    }
}
