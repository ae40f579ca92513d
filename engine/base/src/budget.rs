//! A resource, such as memory or file descriptors, that all shards and uses of a broker borrow from.
//!
//! Each use on each shard has a [`BudgetAccount`] with a guaranteed minimum, which is not part of the [`SharedBudget`].
//! An account borrows what it uses beyond that minimum. It does so in chunks, so most changes touch no shared state.
//!
//! The budget has no queue and wakes no task. A use that waits must be able to make progress within its minimum, and
//! must try again on its shard's tick.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// A budget has at least this many chunks, so that the rounding of a thousand accounts wastes little of it.
const CHUNKS_MIN: usize = 16_384;

const CHUNK_MAX: usize = 1 << 20;

/// Uses that can wait leave 1/N of a budget to the uses that would have to refuse requests.
const RESERVE_SHARE: usize = 4;

/// The amount that accounts may borrow together. Clones refer to the same budget, and the default has nothing to lend.
#[derive(Clone, Default, Debug)]
pub struct SharedBudget(Arc<Totals>);

#[derive(Default, Debug)]
struct Totals {
    size: AtomicUsize,
    lent: AtomicUsize,
    reserve_min: usize,
}

impl SharedBudget {
    /// Creates a budget of `size`.
    #[must_use]
    pub fn new(size: usize) -> SharedBudget {
        SharedBudget::with_reserve(size, 0)
    }

    /// Creates a budget of `size`, of which [`BudgetAccount::backpressure_limit`] leaves at least `reserve_min`.
    #[must_use]
    pub fn with_reserve(size: usize, reserve_min: usize) -> SharedBudget {
        SharedBudget(Arc::new(Totals { size: size.into(), lent: 0.into(), reserve_min }))
    }

    /// Opens an account that can always use `minimum`, and borrows the rest.
    #[must_use]
    pub fn account(&self, minimum: usize) -> BudgetAccount {
        BudgetAccount { budget: self.clone(), minimum, used: Cell::new(0), borrowed: Cell::new(0) }
    }

    /// Returns the amount that may be lent in total.
    #[must_use]
    pub fn size(&self) -> usize {
        self.0.size.load(Relaxed)
    }

    /// Changes the size. Accounts keep what they have borrowed.
    pub fn resize(&self, size: usize) {
        self.0.size.store(size, Relaxed);
    }

    /// Returns the amount that is lent, which can exceed the size.
    #[must_use]
    pub fn lent(&self) -> usize {
        self.0.lent.load(Relaxed)
    }

    /// Returns the amount that can still be borrowed.
    #[must_use]
    pub fn free(&self) -> usize {
        self.size().saturating_sub(self.lent())
    }

    /// Records that a loan changed from `before` to `after`, even if that exceeds the size. This is for a use that
    /// several threads share, and that therefore cannot have an account.
    pub fn change_loan(&self, before: usize, after: usize) {
        if after > before {
            self.0.lent.fetch_add(after - before, Relaxed);
        } else if after < before {
            self.0.lent.fetch_sub(before - after, Relaxed);
        }
    }

    fn try_lend(&self, amount: usize) -> bool {
        let size = self.size();
        let add = |lent: usize| lent.checked_add(amount).filter(|lent| *lent <= size);
        self.0.lent.fetch_update(Relaxed, Relaxed, add).is_ok()
    }

    fn chunk(&self) -> usize {
        (self.size() / CHUNKS_MIN).min(CHUNK_MAX)
    }
}

/// One shard's use of a [`SharedBudget`] for one purpose. Dropping the account returns what it has borrowed.
#[derive(Debug)]
pub struct BudgetAccount {
    budget: SharedBudget,
    minimum: usize,
    used: Cell<usize>,
    /// At least `used - minimum`, and at most two chunks more.
    borrowed: Cell<usize>,
}

impl BudgetAccount {
    /// Opens an account that cannot borrow.
    #[must_use]
    pub fn fixed(limit: usize) -> BudgetAccount {
        SharedBudget::default().account(limit)
    }

    /// Returns the amount that is available whatever other accounts use.
    #[must_use]
    pub fn minimum(&self) -> usize {
        self.minimum
    }

    /// Returns the amount in use.
    #[must_use]
    pub fn used(&self) -> usize {
        self.used.get()
    }

    /// Returns the most that the account could use now. This is below [`BudgetAccount::used`] if the account has a
    /// loan from an overdrawn budget, but never below the minimum.
    #[must_use]
    pub fn limit(&self) -> usize {
        let lent_to_others = self.budget.lent().saturating_sub(self.borrowed.get());
        self.minimum.saturating_add(self.budget.size().saturating_sub(lent_to_others))
    }

    /// Like [`BudgetAccount::limit`], for a use that only slows down at its limit. It leaves a reserve for other uses.
    #[must_use]
    pub fn backpressure_limit(&self) -> usize {
        let reserve = (self.budget.size() / RESERVE_SHARE).max(self.budget.0.reserve_min);
        self.limit().saturating_sub(reserve).max(self.minimum)
    }

    /// Uses `amount` more, unless that needs a loan which the budget cannot give.
    #[must_use]
    pub fn try_add(&self, amount: usize) -> bool {
        let Some(used) = self.used().checked_add(amount) else { return false };
        let missing = used.saturating_sub(self.minimum).saturating_sub(self.borrowed.get());
        if missing > 0 {
            let loans = [missing.saturating_add(self.budget.chunk()), missing];
            let Some(loan) = loans.into_iter().find(|loan| self.budget.try_lend(*loan)) else { return false };
            self.borrowed.update(|borrowed| borrowed + loan);
        }
        self.used.set(used);
        true
    }

    /// Uses `amount` more, even if that overdraws the budget. No account can borrow until the excess is returned.
    pub fn add(&self, amount: usize) {
        if !self.try_add(amount) {
            self.used.update(|used| used + amount);
            self.set_borrowed(self.used() - self.minimum);
        }
    }

    /// Uses `amount` less.
    ///
    /// # Panics
    /// If less than `amount` is in use.
    pub fn remove(&self, amount: usize) {
        self.used.set(self.used().checked_sub(amount).expect("an account released more than it used"));
        let needed = self.used().saturating_sub(self.minimum);
        let spare = if needed == 0 { 0 } else { self.budget.chunk() };
        if self.borrowed.get() > needed + 2 * spare {
            self.set_borrowed(needed + spare);
        }
    }

    /// Records that `used` is in use, even if that overdraws the budget.
    pub fn set(&self, used: usize) {
        match used.checked_sub(self.used()) {
            Some(growth) => self.add(growth),
            None => self.remove(self.used() - used),
        }
    }

    fn set_borrowed(&self, borrowed: usize) {
        self.budget.change_loan(self.borrowed.replace(borrowed), borrowed);
    }
}

impl Drop for BudgetAccount {
    fn drop(&mut self) {
        self.set_borrowed(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_account_can_borrow_everything_but_the_minimum_of_another() {
        let budget = SharedBudget::new(1 << 30);
        let (greedy, other) = (budget.account(100), budget.account(50));
        assert!(greedy.try_add(1 << 29) && greedy.try_add((1 << 29) + 100) && !greedy.try_add(1));
        assert!(other.try_add(50) && !other.try_add(1));
        drop(greedy);
        assert_eq!(other.limit(), (1 << 30) + 50);
        assert_eq!(other.backpressure_limit(), (3 << 28) + 50);
        assert!(other.try_add(1 << 30));
    }

    #[test]
    fn an_overdraft_stops_all_loans_until_it_is_returned() {
        let budget = SharedBudget::new(1000);
        let (loaded, other) = (budget.account(100), budget.account(50));
        loaded.set(2000);
        assert_eq!((loaded.limit(), other.limit(), budget.free()), (1100, 50, 0));
        assert!(other.try_add(50) && !other.try_add(1));
        loaded.set(600);
        assert!(other.try_add(500) && !other.try_add(1));
    }

    #[test]
    fn small_changes_do_not_touch_the_budget() {
        let budget = SharedBudget::new(1 << 30);
        let account = budget.account(1000);
        account.set(1 << 20);
        let lent = budget.lent();
        for used in [(1 << 20) + 60_000, (1 << 20) - 60_000] {
            account.set(used);
            assert_eq!(budget.lent(), lent);
        }
        account.set(1000);
        assert_eq!(budget.lent(), 0);
    }

    #[test]
    fn threads_together_get_exactly_the_budget_and_their_minimums() {
        let budget = SharedBudget::new(100_000);
        let fill = |account: BudgetAccount| {
            while account.try_add(1) {}
            account
        };
        let threads =
            [10; 4].map(|minimum| budget.account(minimum)).map(|a| std::thread::spawn(move || fill(a)));
        let accounts = threads.map(|thread| thread.join().unwrap());
        assert_eq!(accounts.iter().map(BudgetAccount::used).sum::<usize>(), 100_040);
    }
}
