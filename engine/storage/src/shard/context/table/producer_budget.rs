//! The counters behind a core's budget for producer state.

use std::collections::VecDeque;

use base::{Instant, LogRateLimiter, Offset};

use crate::log::ProducerTable;
use crate::log::producers::PRODUCER_BYTES;
use crate::shard::context::settings::PRODUCER_BYTES_DEFAULT;

/// The size of a partition's producer table, taken before a change.
#[derive(Clone, Copy, Default, Debug)]
pub(in crate::shard) struct ProducerTally {
    pub(super) producers: usize,
    pub(super) open_transactions: usize,
    pub(super) evicted: u64,
}

impl ProducerTally {
    pub(in crate::shard) fn of(table: &ProducerTable) -> ProducerTally {
        ProducerTally {
            producers: table.charged_entries(),
            open_transactions: table.open_len(),
            evicted: table.evicted(),
        }
    }
}

/// A core's budget for producer state.
#[derive(Debug)]
pub(super) struct ProducerBudget {
    pub(super) producers_max: usize,
    /// Upper bounds on the producers and open transactions in all partitions. Removals are noticed by recounting.
    /// `producers` includes the memory that is kept for evicted producers.
    pub(super) producers: usize,
    pub(super) open_transactions: usize,
    /// The number of producers from which to evict again. It is above `producers_max` for a while after an eviction
    /// that freed too little, so that not every append scans all producers.
    pub(super) evict_from: usize,
    pub(super) aged_at: Instant,
    /// Earlier high watermarks by slot, oldest first, each with the time at which they were noted.
    pub(super) watermarks: VecDeque<(Instant, Vec<Offset>)>,
    /// The high watermarks, by slot, below which producers count as idle.
    pub(super) idle_below: Vec<Offset>,
    pub(super) evicted: u64,
    pub(super) evicted_early: u64,
    pub(super) refused: u64,
    /// The values of `evicted`, `evicted_early` and `refused` that the log has reported.
    logged: [u64; 3],
    log_limiter: LogRateLimiter,
}

impl ProducerBudget {
    pub(super) fn new() -> ProducerBudget {
        let producers_max = PRODUCER_BYTES_DEFAULT / PRODUCER_BYTES;
        ProducerBudget {
            producers_max,
            producers: 0,
            open_transactions: 0,
            evict_from: producers_max,
            aged_at: Instant(0),
            watermarks: VecDeque::new(),
            idle_below: Vec::new(),
            evicted: 0,
            evicted_early: 0,
            refused: 0,
            logged: [0; 3],
            log_limiter: LogRateLimiter::default(),
        }
    }

    pub(super) fn log_changes(&mut self, now: Instant) {
        let totals = [self.evicted, self.evicted_early, self.refused];
        if totals == self.logged || self.log_limiter.admit(now).is_none() {
            return;
        }
        let [evicted, evicted_early, refused] =
            std::array::from_fn(|index| totals[index] - self.logged[index]);
        self.logged = totals;
        if evicted_early + refused == 0 {
            tracing::info!(
                evicted,
                "evicted idle or one-time producers to limit the memory for producer state"
            );
        } else {
            tracing::warn!(
                evicted,
                evicted_early,
                refused,
                "too many producers were active in the last two minutes; a retry by a producer that was evicted early \
                 can be a duplicate: reuse producers, or give the broker more memory"
            );
        }
    }
}
