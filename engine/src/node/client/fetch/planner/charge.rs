//! Charges the state of fetches to the broker's memory budget.

use std::cell::Cell;
use std::rc::Rc;

use base::BudgetAccount;

/// A consumer with up to this much state is admitted even if the budget is exhausted, so that wide fetches cannot delay
/// consumers of a few partitions.
const ALWAYS_ADMITTED_BYTES_MAX: usize = 8 * 1024;

/// A part of a core's memory for fetches, released on drop.
pub(crate) struct FetchCharge {
    account: Rc<BudgetAccount>,
    bytes: Cell<usize>,
}

impl FetchCharge {
    pub(super) fn new(account: &Rc<BudgetAccount>) -> FetchCharge {
        FetchCharge { account: account.clone(), bytes: Cell::new(0) }
    }

    /// Returns whether the charge of one consumer may change to `bytes`.
    pub(crate) fn admits(&self, bytes: usize) -> bool {
        bytes <= ALWAYS_ADMITTED_BYTES_MAX || self.fits(bytes)
    }

    fn fits(&self, bytes: usize) -> bool {
        let growth = bytes.saturating_sub(self.bytes.get());
        growth == 0 || self.account.used() + growth <= self.account.backpressure_limit()
    }

    /// Changes the charge to `bytes`, unless that is an increase which the budget does not allow.
    pub(crate) fn try_set(&self, bytes: usize) -> bool {
        let fits = self.fits(bytes);
        if fits {
            self.set(bytes);
        }
        fits
    }

    /// Changes the charge to `bytes`, even if that overdraws the budget.
    pub(crate) fn set(&self, bytes: usize) {
        self.account.set(self.account.used() - self.bytes.replace(bytes) + bytes);
    }
}

impl Drop for FetchCharge {
    fn drop(&mut self) {
        self.set(0);
    }
}
