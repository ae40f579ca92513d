//! A pending wake-up in virtual time.

use std::task::Waker;

pub(crate) struct Timer {
    pub(crate) at: u64,
    pub(crate) number: u64,
    pub(crate) waker: Waker,
}

impl PartialEq for Timer {
    fn eq(&self, other: &Timer) -> bool {
        self.number == other.number
    }
}

impl Eq for Timer {}

impl PartialOrd for Timer {
    fn partial_cmp(&self, other: &Timer) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Timer {
    /// Reverses the order, so that the max-heap yields the earliest timer first. Ties go to the timer that was
    /// created first.
    fn cmp(&self, other: &Timer) -> std::cmp::Ordering {
        (other.at, other.number).cmp(&(self.at, self.number))
    }
}
