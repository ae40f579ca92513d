//! Gives scarce journal and pool memory to accepted work before new batches from producers.

use std::time::Duration;

use base::Instant;

use crate::journal::Lane;

/// A waiting append is retried at least on every tick. If it has not been for this long, it was abandoned.
const RETRY_TIME_MAX: Duration = Duration::from_millis(250);

/// The most bytes that producers can save up or owe.
const CREDIT_MAX: i64 = 1024 * 1024;

/// While replication or a coordinator waits for memory, producers get one byte for every two that those append. That
/// is their part with three replicas, so a flood from other leaders does not stop them.
#[derive(Debug, Default)]
pub(super) struct MemoryPrecedence {
    /// When an append of accepted work last found no memory, unless one has succeeded since.
    refused_at: Option<Instant>,
    /// The lane whose frame was full, or `None` if the buffer pool was.
    full_lane: Option<Lane>,
    producer_credit: i64,
}

/// Whose batch is appended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Work {
    /// A producer's batch on the leader.
    New,
    /// A replicated batch, a coordinator's record or a transaction marker.
    Accepted,
}

impl MemoryPrecedence {
    #[inline]
    pub(super) fn must_wait(&self, work: Work, lane: Lane, now: impl FnOnce() -> Instant) -> bool {
        work == Work::New
            && self.producer_credit <= 0
            && self.full_lane.is_none_or(|full| full == lane)
            && self.refused_at.is_some_and(|at| now().since(at) < RETRY_TIME_MAX)
    }

    pub(super) fn record_refused(&mut self, work: Work, full_lane: Option<Lane>, now: Instant) {
        if work == Work::Accepted {
            (self.refused_at, self.full_lane) = (Some(now), full_lane);
        }
    }

    #[inline]
    pub(super) fn record_appended(&mut self, work: Work, bytes: usize) {
        let change = match work {
            Work::New => -(bytes as i64),
            Work::Accepted => {
                self.refused_at = None;
                bytes as i64 / 2
            }
        };
        self.producer_credit = (self.producer_credit + change).clamp(-CREDIT_MAX, CREDIT_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn producers_that_always_ask_first_get_a_third_of_the_memory() {
        let (mut precedence, now, mut produced) = (MemoryPrecedence::default(), Instant(0), 0);
        for _ in 0..300 {
            precedence.record_refused(Work::Accepted, None, now);
            let work = if precedence.must_wait(Work::New, Lane::Durable, || now) {
                Work::Accepted
            } else {
                Work::New
            };
            precedence.record_appended(work, 10_000);
            produced += u32::from(work == Work::New);
        }

        assert_eq!(produced, 100);
    }

    #[test]
    fn an_abandoned_append_stops_blocking_producers() {
        let mut precedence = MemoryPrecedence::default();
        precedence.record_refused(Work::Accepted, None, Instant(0));

        assert!(precedence.must_wait(Work::New, Lane::Durable, || Instant(1)));
        assert!(!precedence.must_wait(Work::New, Lane::Durable, || Instant(0).after(RETRY_TIME_MAX)));
    }
}
