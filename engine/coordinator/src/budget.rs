//! The memory budget that all of a broker's coordinators of one kind share.
//!
//! A budget only refuses requests. It never drops state, and a coordinator always loads its whole partition.

use std::sync::Arc;
use std::sync::atomic::Ordering::{AcqRel, Relaxed};
use std::sync::atomic::{AtomicU64, AtomicUsize};

use base::SharedBudget;

/// `1 / GROWTH_SHARE` of a budget is kept for existing groups or transactional IDs, so that abandoned ones cannot
/// stop a running application.
const GROWTH_SHARE: usize = 4;

/// The memory limit for a broker's groups, or for its transactional IDs.
#[derive(Debug)]
pub struct StateBudget {
    minimum: usize,
    shared: SharedBudget,
    /// Whether this broker may have to load the coordinators of other brokers.
    expects_failover: bool,
    used: AtomicUsize,
    /// The use on top of which growth is guaranteed: the value of `used` when new state last fitted, plus the state
    /// that was loaded since.
    baseline: AtomicUsize,
    refusals: AtomicU64,
}

impl StateBudget {
    /// Creates a budget of `limit` bytes that cannot borrow.
    #[must_use]
    pub fn new(limit: usize) -> Arc<StateBudget> {
        StateBudget::borrowing(limit, SharedBudget::default(), false)
    }

    /// Creates a budget that borrows from `shared` beyond `minimum` bytes. If it `expects_failover`, it borrows only half
    /// of what it could, because the state of a failed broker must load whole.
    #[must_use]
    pub fn borrowing(minimum: usize, shared: SharedBudget, expects_failover: bool) -> Arc<StateBudget> {
        let (used, baseline, refusals) = Default::default();
        Arc::new(StateBudget { minimum, shared, expects_failover, used, baseline, refusals })
    }

    /// Returns the current size of the budget in bytes, which falls as other uses borrow.
    #[must_use]
    pub fn limit(&self) -> usize {
        let lent_to_others = self.shared.lent().saturating_sub(self.loan_at(self.used()));
        let available = self.shared.size().saturating_sub(lent_to_others);
        self.minimum.saturating_add(if self.expects_failover { available / 2 } else { available })
    }

    fn loan_at(&self, used: usize) -> usize {
        used.saturating_sub(self.minimum)
    }

    fn add(&self, bytes: usize) {
        // Borrow first, so that another core cannot return a part of the loan before it is recorded.
        self.shared.change_loan(0, bytes);
        let before = self.used.fetch_add(bytes, AcqRel);
        self.shared.change_loan(bytes, self.loan_at(before + bytes) - self.loan_at(before));
    }

    fn remove(&self, bytes: usize) {
        let before = self.used.fetch_sub(bytes, AcqRel);
        self.shared.change_loan(self.loan_at(before), self.loan_at(before - bytes));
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
        let limit = self.limit();
        limit - limit / GROWTH_SHARE
    }

    fn admits(&self, bytes: usize, ceiling: usize) -> bool {
        let used = self.used().saturating_add(bytes);
        if used <= self.limit_for_new() {
            self.baseline.store(used, Relaxed);
        }
        let fits = used <= ceiling;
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
            self.budget.add(bytes - before);
        } else if bytes < before {
            self.budget.remove(before - bytes);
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
        let _ = budget.baseline.fetch_update(Relaxed, Relaxed, add);
    }

    /// Returns whether a new group or transactional ID of `bytes` fits. Counts a refusal if it does not.
    pub(crate) fn admits_new(&self, bytes: usize) -> bool {
        self.budget.admits(bytes, self.budget.limit_for_new())
    }

    /// Returns whether an existing group or transaction may grow by `bytes`. Counts a refusal if it may not.
    ///
    /// Existing state can fill the budget by itself: after a failover, with a lower memory limit, or when other uses have
    /// borrowed the rest. The share for growth then comes on top of that state, because consumers could otherwise not
    /// rejoin their groups.
    pub(crate) fn admits_growth(&self, bytes: usize) -> bool {
        let budget = &*self.budget;
        let guaranteed = budget.baseline.load(Relaxed).saturating_add(budget.minimum / GROWTH_SHARE);
        budget.admits(bytes, budget.limit().max(guaranteed))
    }
}

impl Drop for BudgetCharge {
    fn drop(&mut self) {
        // Growth that leaves with this coordinator becomes available to the others again.
        let loaded = self.loaded_bytes.min(self.bytes);
        self.set(0);
        let budget = &*self.budget;
        let subtract = |before: usize| Some(before.saturating_sub(loaded).min(budget.used()));
        let _ = budget.baseline.fetch_update(Relaxed, Relaxed, subtract);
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
    fn state_borrows_free_memory_and_can_still_grow_when_another_use_takes_the_rest() {
        for (expects_failover, most) in [(false, 6750), (true, 3750)] {
            let shared = SharedBudget::new(8000);
            let mut charge = load(&StateBudget::borrowing(1000, shared.clone(), expects_failover), 0);
            while charge.admits_new(10) {
                charge.set(charge.bytes + 10);
            }
            assert_eq!((charge.bytes, shared.lent()), (most, most - 1000));
            let other = shared.account(0);
            other.set(shared.free());
            assert!(charge.admits_growth(250) && !charge.admits_growth(251));
            drop((charge, other));
            assert_eq!(shared.lent(), 0);
        }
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
