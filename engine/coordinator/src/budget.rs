//! The memory budget that all of a broker's coordinators of one kind share.
//!
//! A budget only refuses requests. It never drops state, and a coordinator always loads its whole partition.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};

/// `1 / GROWTH_SHARE` of a budget is kept for existing groups or transactional IDs, so that abandoned ones cannot
/// stop a running application.
const GROWTH_SHARE: usize = 4;

/// The memory limit for a broker's groups, or for its transactional IDs.
#[derive(Debug)]
pub struct StateBudget {
    limit: usize,
    used: AtomicUsize,
    /// The value of `used` when a coordinator last finished loading, without the growth that earlier loads allowed.
    used_after_load: AtomicUsize,
    refusals: AtomicU64,
}

impl StateBudget {
    /// Creates a budget of `limit` bytes.
    #[must_use]
    pub fn new(limit: usize) -> Arc<StateBudget> {
        Arc::new(StateBudget { limit, used: 0.into(), used_after_load: 0.into(), refusals: 0.into() })
    }

    /// Returns the size of the budget in bytes.
    #[must_use]
    pub fn limit(&self) -> usize {
        self.limit
    }

    /// Returns the estimated memory of all loaded coordinators in bytes. It can exceed the limit.
    #[must_use]
    pub fn used(&self) -> usize {
        self.used.load(Relaxed)
    }

    /// Returns how often the budget has refused a request or a part of one.
    #[must_use]
    pub fn refusals(&self) -> u64 {
        self.refusals.load(Relaxed)
    }

    /// Returns the use up to which new groups or transactional IDs are accepted.
    fn limit_for_new(&self) -> usize {
        self.limit - self.limit / GROWTH_SHARE
    }

    fn admits(&self, bytes: usize, ceiling: usize) -> bool {
        let fits = self.used().saturating_add(bytes) <= ceiling;
        if !fits {
            self.refusals.fetch_add(1, Relaxed);
        }
        fits
    }
}

/// One coordinator's part of a [`StateBudget`], which is released on drop.
#[derive(Debug)]
pub(crate) struct BudgetCharge {
    budget: Arc<StateBudget>,
    bytes: usize,
    loaded_bytes: usize,
}

impl BudgetCharge {
    pub(crate) fn new(budget: Arc<StateBudget>) -> BudgetCharge {
        BudgetCharge { budget, bytes: 0, loaded_bytes: 0 }
    }

    pub(crate) fn unlimited() -> BudgetCharge {
        BudgetCharge::new(StateBudget::new(usize::MAX))
    }

    /// Records the coordinator's current size.
    pub(crate) fn set(&mut self, bytes: usize) {
        let before = std::mem::replace(&mut self.bytes, bytes);
        if bytes > before {
            self.budget.used.fetch_add(bytes - before, Relaxed);
        } else if bytes < before {
            self.budget.used.fetch_sub(before - bytes, Relaxed);
        }
    }

    /// Records the size of a coordinator that has finished loading.
    pub(crate) fn set_loaded(&mut self, bytes: usize) {
        self.set(bytes);
        self.loaded_bytes = bytes;
        // Add only the loaded state. Otherwise every load would allow another share of growth.
        let budget = &*self.budget;
        let add =
            |before: usize| Some(before.max(budget.limit_for_new()).saturating_add(bytes).min(budget.used()));
        let _ = budget.used_after_load.fetch_update(Relaxed, Relaxed, add);
    }

    /// Returns whether a new group or transactional ID of `bytes` fits. Counts a refusal if it does not.
    pub(crate) fn admits_new(&self, bytes: usize) -> bool {
        self.budget.admits(bytes, self.budget.limit_for_new())
    }

    /// Returns whether an existing group or transaction may grow by `bytes`. Counts a refusal if it may not.
    ///
    /// Loaded state can fill the budget by itself, after a failover or with a lower memory limit. The share for growth
    /// then comes on top of that state, because consumers could otherwise not rejoin their groups.
    pub(crate) fn admits_growth(&self, bytes: usize) -> bool {
        let (limit, loaded) = (self.budget.limit, self.budget.used_after_load.load(Relaxed));
        self.budget.admits(bytes, limit.max(loaded.saturating_add(limit / GROWTH_SHARE)))
    }
}

impl Drop for BudgetCharge {
    fn drop(&mut self) {
        // Growth that leaves with this coordinator becomes available to the others again.
        let loaded = self.loaded_bytes.min(self.bytes);
        self.set(0);
        let budget = &*self.budget;
        let subtract = |before: usize| Some(before.saturating_sub(loaded).min(budget.used()));
        let _ = budget.used_after_load.fetch_update(Relaxed, Relaxed, subtract);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(budget: &Arc<StateBudget>, bytes: usize) -> BudgetCharge {
        let mut charge = BudgetCharge::new(Arc::clone(budget));
        charge.set_loaded(bytes);
        charge
    }

    #[test]
    fn repeated_loads_allow_only_one_share_of_growth() {
        let budget = StateBudget::new(1000);
        let (mut first, second) = (load(&budget, 900), load(&budget, 900));
        assert!(first.admits_growth(250) && !first.admits_growth(251));
        first.set(900 + 250);
        assert!(!load(&budget, 0).admits_growth(1));
        drop(first);
        assert!(second.admits_growth(250) && !second.admits_growth(251));
    }

    #[test]
    fn a_failover_to_a_busy_broker_leaves_the_share_for_growth() {
        let budget = StateBudget::new(1000);
        let mut own = load(&budget, 0);
        own.set(750);
        assert!(load(&budget, 750).admits_growth(250));
    }
}
