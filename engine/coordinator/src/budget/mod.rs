//! The memory budget that all of a broker's coordinators of one kind share.
//!
//! A budget only refuses requests. It never drops state, and a coordinator always loads its whole partition.
//!
//! The top of a budget is a reserve. Below it, every request is admitted. Within it, admission depends on how much
//! the request's holder already has, so that one application cannot lock out the others.

mod holders;

use std::sync::atomic::Ordering::{AcqRel, Relaxed};
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use base::{Instant, LogRateLimiter, SharedBudget};

use self::holders::{HolderSizes, holder_of};

/// `1 / RESERVE_SHARE` of a budget is kept for existing groups or transactional IDs and for small holders, so that
/// abandoned state cannot stop other applications.
const RESERVE_SHARE: usize = 4;

/// Holders are known to within about 1/N of a coordinator's size: it reports its N largest holders, and counts again
/// once its size has changed by 1/N. The work of counting is therefore proportional to the changes.
const COUNT_PRECISION: usize = 64;

/// The memory limit for a broker's groups, or for its transactional IDs.
#[derive(Debug)]
pub struct StateBudget {
    minimum: usize,
    shared: SharedBudget,
    /// Whether this broker may have to load the coordinators of other brokers.
    expects_failover: bool,
    used: AtomicUsize,
    /// The use on top of which growth is guaranteed: the value of `used` when it was last below the reserve, plus
    /// the state that was loaded since.
    baseline: AtomicUsize,
    refusals: AtomicU64,
    /// The sum of all coordinators' latest counts. Requests lock it only while more than half of the budget is used.
    holders: Mutex<HolderSizes>,
    /// Shared by all cores, because each would otherwise log the same warning.
    warnings: Mutex<LogRateLimiter>,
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
        let (used, baseline, refusals, holders, warnings) = Default::default();
        Arc::new(StateBudget {
            minimum,
            shared,
            expects_failover,
            used,
            baseline,
            refusals,
            holders,
            warnings,
        })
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

    /// Returns up to `count` ID patterns, such as `orders-*`, with their approximate memory in bytes, largest first.
    /// They are kept up to date only while more than half of the budget is used.
    #[must_use]
    pub fn largest_holders(&self, count: usize) -> Vec<(String, usize)> {
        self.holders().largest(count)
    }

    /// Returns `None` if a warning about a refusal must be suppressed, or else the number suppressed since the last one.
    #[must_use]
    pub fn admit_warning(&self, now: Instant) -> Option<u64> {
        self.warnings.lock().unwrap_or_else(PoisonError::into_inner).admit(now)
    }

    fn holders(&self) -> MutexGuard<'_, HolderSizes> {
        self.holders.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the memory of all IDs that have the same holder as `id`.
    fn held_with(&self, id: &str) -> usize {
        let holder = holder_of(id);
        self.holders().get(&holder)
    }

    /// Returns the use up to which every request is admitted.
    fn unreserved(&self) -> usize {
        let limit = self.limit();
        limit - limit / RESERVE_SHARE
    }

    /// Returns the use at which `quarters` quarters of the reserve are taken.
    ///
    /// Existing state can fill the budget by itself: after a failover, with a lower memory limit, or when other uses have
    /// borrowed the rest. The reserve then comes on top of that state, because consumers could otherwise not rejoin
    /// their groups.
    fn reserve_level(&self, quarters: usize) -> usize {
        let baseline = self.baseline.load(Relaxed);
        let start = self.unreserved().max(baseline);
        let end = self.limit().max(baseline.saturating_add(self.minimum / RESERVE_SHARE));
        end - end.saturating_sub(start) / 4 * (4 - quarters)
    }

    /// Returns whether `bytes` more fit below the reserve or below `ceiling`. Counts a refusal if they do not.
    fn admits(&self, bytes: usize, ceiling: impl FnOnce() -> usize) -> bool {
        let used = self.used().saturating_add(bytes);
        if used <= self.unreserved() {
            self.baseline.store(used, Relaxed);
            return true;
        }

        let fits = used <= ceiling();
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
    /// This coordinator's part of the budget's holders.
    holders: Vec<(String, usize)>,
    /// The value of `bytes` when `holders` was counted, or `None` if a count is due.
    counted_bytes: Option<usize>,
}

impl BudgetCharge {
    pub(crate) fn new(budget: Arc<StateBudget>) -> BudgetCharge {
        BudgetCharge { budget, bytes: 0, loaded_bytes: 0, holders: Vec::new(), counted_bytes: None }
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
            |before: usize| Some(before.max(budget.unreserved()).saturating_add(bytes).min(budget.used()));
        let _ = budget.baseline.fetch_update(Relaxed, Relaxed, add);
    }

    /// Counts the coordinator's holders if memory is getting short and the last count is out of date. `sizes` lists IDs
    /// with their memory, and may repeat an ID.
    pub(crate) fn count_holders<'a>(&mut self, sizes: impl Iterator<Item = (&'a str, usize)>) {
        let is_current = self
            .counted_bytes
            .is_some_and(|counted| counted.abs_diff(self.bytes) <= counted / COUNT_PRECISION);
        if is_current || self.budget.used() <= self.budget.limit() / 2 {
            return;
        }

        let mut holders = HolderSizes::default();
        for (id, bytes) in sizes {
            holders.add(holder_of(id), bytes);
        }
        self.report_holders(holders.largest(COUNT_PRECISION));
        self.counted_bytes = Some(self.bytes);
    }

    /// Makes another count due. Call it regularly, because one holder can replace another while the size stays the same.
    pub(crate) fn expire_count(&mut self) {
        self.counted_bytes = None;
    }

    fn report_holders(&mut self, holders: Vec<(String, usize)>) {
        let mut total = self.budget.holders();
        for (holder, bytes) in &self.holders {
            total.subtract(holder, *bytes);
        }
        for (holder, bytes) in &holders {
            total.add(holder.clone(), *bytes);
        }
        self.holders = holders;
    }

    /// Returns whether the new group or transactional ID `id` of `bytes` fits. Counts a refusal if it does not.
    ///
    /// New IDs leave the last quarter of the reserve to existing ones. Of the rest, a holder must leave as much free as
    /// it holds, so each careless application takes at most half of what the previous one left.
    pub(crate) fn admits_new(&self, id: &str, bytes: usize) -> bool {
        let budget = &*self.budget;
        budget.admits(bytes, || budget.reserve_level(3).saturating_sub(budget.held_with(id)))
    }

    /// Returns whether the existing group or transaction `id` may grow by `bytes`. Counts a refusal if it may not.
    ///
    /// A holder with most of the state gets only half of the reserve, so that it stops before the new IDs of others do.
    pub(crate) fn admits_growth(&self, id: &str, bytes: usize) -> bool {
        let budget = &*self.budget;
        budget.admits(bytes, || {
            let holds_most = budget.held_with(id) > budget.used() / 2;
            budget.reserve_level(if holds_most { 2 } else { 4 })
        })
    }
}

impl Drop for BudgetCharge {
    fn drop(&mut self) {
        self.report_holders(Vec::new());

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

    /// Adds new IDs with the holder of `id` until one is refused.
    fn fill(charge: &mut BudgetCharge, id: &str) {
        while charge.admits_new(id, 10) {
            let bytes = charge.bytes + 10;
            charge.set(bytes);
            charge.count_holders(std::iter::once((id, bytes)));
        }
    }

    #[test]
    fn each_careless_holder_leaves_memory_for_the_next() {
        let budget = StateBudget::new(3200);
        let charges = ["first-1", "second-1", "third-1"].map(|id| {
            let mut charge = load(&budget, 0);
            fill(&mut charge, id);
            charge
        });

        assert_eq!(charges.each_ref().map(|charge| charge.bytes), [2400, 300, 150]);
        assert!(charges[0].admits_new("shop", 150) && !charges[0].admits_new("shop", 151));
        assert_eq!(budget.largest_holders(2)[1], ("second-*".to_owned(), 300));

        drop(charges);
        assert!(budget.largest_holders(1).is_empty());
    }

    #[test]
    fn holders_are_counted_rarely_and_only_when_memory_is_short() {
        let mut charge = load(&StateBudget::new(100_000), 0);
        let mut counted_at = Vec::new();
        for bytes in 0..100_000 {
            charge.set(bytes);
            charge.count_holders(std::iter::once_with(|| {
                counted_at.push(bytes);
                ("first", bytes)
            }));
        }
        assert_eq!(counted_at[0], 50_001);
        assert!((40..50).contains(&counted_at.len()), "{counted_at:?}");

        charge.expire_count();
        charge.count_holders(std::iter::once(("second", 99_999)));
        assert_eq!(charge.budget.largest_holders(2), [("seco*".to_owned(), 99_999)]);
    }

    #[test]
    fn state_borrows_free_memory_and_can_still_grow_when_another_use_takes_the_rest() {
        for (expects_failover, most) in [(false, 6750), (true, 3750)] {
            let shared = SharedBudget::new(8000);
            let mut charge = load(&StateBudget::borrowing(1000, shared.clone(), expects_failover), 0);
            fill(&mut charge, "app-1");
            assert_eq!((charge.bytes, shared.lent()), (most, most - 1000));
            let other = shared.account(0);
            other.set(shared.free());
            assert!(charge.admits_growth("shop", 250) && !charge.admits_growth("shop", 251));
            drop((charge, other));
            assert_eq!(shared.lent(), 0);
        }
    }

    #[test]
    fn repeated_loads_allow_only_one_share_of_growth() {
        let budget = StateBudget::new(1000);
        let (mut first, second) = (load(&budget, 900), load(&budget, 900));
        assert!(first.admits_growth("shop", 250) && !first.admits_growth("shop", 251));
        first.set(900 + 250);
        assert!(!load(&budget, 0).admits_growth("shop", 1));
        drop(first);
        assert!(second.admits_growth("shop", 250) && !second.admits_growth("shop", 251));
    }

    #[test]
    fn a_failover_to_a_busy_broker_leaves_the_share_for_growth() {
        let budget = StateBudget::new(1000);
        let mut own = load(&budget, 0);
        own.set(750);
        assert!(load(&budget, 750).admits_growth("shop", 250));
    }
}
