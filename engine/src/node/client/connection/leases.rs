//! Accounting for the log memory that Fetch responses pin until they are sent.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use storage::shard::CachePin;

use super::copy_grant::CopyGrant;

/// Counts the read-memory budgets of all cores that are nearly exhausted.
///
/// A stalled consumer pins memory on every core that lent buffers to its response, so all cores need to see the
/// pressure. The counter is written only when a budget crosses its threshold, not for each response.
#[derive(Clone, Debug, Default)]
pub struct ReadMemoryPressure(Arc<AtomicUsize>);

/// Limits the log buffers that one core's responses send without copying, including those lent to other cores. When it
/// is exhausted, records are copied instead, so no fetch waits for it.
#[derive(Debug)]
pub struct LeaseBudget {
    limit: usize,
    held: Cell<usize>,
    pressure: ReadMemoryPressure,
}

/// The minimum allowance of log memory per response while any budget remains, in bytes.
const LOG_BYTES_MIN: usize = 32 * 1024;

/// One response may pin at most `1 / LOG_SHARE` of the remaining log budget.
const LOG_SHARE: usize = 4;

/// The most disk read buffer memory that one response may pin, in bytes. This fits 1 MiB of records plus the
/// unrelated data in their first and last pages.
const FROM_DISK_BYTES_MAX: usize = 1536 * 1024;

impl LeaseBudget {
    /// Creates a budget of `limit` bytes that reports to the broker-wide `pressure` counter.
    #[must_use]
    pub fn new(limit: usize, pressure: ReadMemoryPressure) -> Rc<LeaseBudget> {
        Rc::new(LeaseBudget { limit, held: Cell::new(0), pressure })
    }

    fn remaining(&self) -> usize {
        self.limit.saturating_sub(self.held.get())
    }

    /// Returns how many bytes of log memory one response may pin now, or 0 if the budget is exhausted.
    #[must_use]
    pub fn allowance(&self) -> usize {
        match self.remaining() {
            0 => 0,
            remaining => (remaining / LOG_SHARE).max(LOG_BYTES_MIN),
        }
    }

    /// Returns how many bytes of disk read buffers one response may pin now. Other disk reads use the same buffers,
    /// so some must stay free however many responses are unsent.
    #[must_use]
    pub fn allowance_from_disk(&self) -> usize {
        (self.limit / LOG_SHARE).saturating_sub(self.held.get()).min(FROM_DISK_BYTES_MAX)
    }

    /// Returns whether any core is short of log memory for responses.
    #[must_use]
    pub fn is_under_pressure(&self) -> bool {
        self.pressure.0.load(Ordering::Relaxed) > 0
    }

    fn is_nearly_exhausted(&self) -> bool {
        self.held.get() > self.limit / 4 * 3
    }

    fn set_held(&self, bytes: usize) {
        let before = self.is_nearly_exhausted();
        self.held.set(bytes);
        match (before, self.is_nearly_exhausted()) {
            (false, true) => self.pressure.0.fetch_add(1, Ordering::Relaxed),
            (true, false) => self.pressure.0.fetch_sub(1, Ordering::Relaxed),
            _ => return,
        };
    }

    /// Returns the bytes currently charged.
    #[must_use]
    pub fn held(&self) -> usize {
        self.held.get()
    }

    /// Charges `bytes` to the budget until the returned guard is dropped.
    #[must_use]
    pub fn charge(self: &Rc<Self>, bytes: usize) -> LeaseGuard {
        self.set_held(self.held.get() + bytes);
        LeaseGuard { budget: self.clone(), bytes, cache_pins: Vec::new() }
    }
}

/// A charge on a [`LeaseBudget`], released on drop.
#[derive(Debug)]
pub struct LeaseGuard {
    budget: Rc<LeaseBudget>,
    bytes: usize,
    /// The charges for records that stay in the record cache, which has its own limit.
    pub(crate) cache_pins: Vec<CachePin>,
}

impl LeaseGuard {
    /// Returns the bytes charged.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Increases the charge by `bytes`.
    pub fn grow(&mut self, bytes: usize) {
        self.resize(self.bytes + bytes);
    }

    /// Merges the charge of `other`, which must belong to the same budget, into this guard.
    pub fn merge(&mut self, mut other: LeaseGuard) {
        let bytes = std::mem::take(&mut other.bytes);
        self.bytes += bytes;
        self.cache_pins.append(&mut other.cache_pins);
    }

    /// Adjusts the charge to the bytes actually used.
    pub fn resize(&mut self, bytes: usize) {
        self.budget.set_held(self.budget.held.get() - self.bytes + bytes);
        self.bytes = bytes;
    }
}

impl Drop for LeaseGuard {
    fn drop(&mut self) {
        self.budget.set_held(self.budget.held.get() - self.bytes);
    }
}

/// The budget charges that a response holds until it is sent.
#[derive(Debug)]
pub struct ResponseLeases {
    /// The charge for pinned log memory.
    pub log: LeaseGuard,
    /// The charge for heap copies, if any.
    pub copies: Option<CopyGrant>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_response_pins_a_quarter_of_the_remaining_budget() {
        let log = LeaseBudget::new(32 << 20, ReadMemoryPressure::default());
        assert_eq!(log.allowance(), 8 << 20);
        let _all = log.charge(32 << 20);
        assert_eq!(log.allowance(), 0);
    }

    #[test]
    fn memory_pressure_is_visible_on_all_cores() {
        let cores = ReadMemoryPressure::default();
        let [lender, borrower] = [1 << 20, 1 << 20].map(|limit| LeaseBudget::new(limit, cores.clone()));
        let mut lent = lender.charge(1 << 20);
        assert!(borrower.is_under_pressure());
        let own = borrower.charge(1 << 20);
        lent.resize(1000);
        assert!(lender.is_under_pressure(), "the borrower's budget is still exhausted");
        drop(own);
        assert!(!lender.is_under_pressure() && !borrower.is_under_pressure());
    }
}
