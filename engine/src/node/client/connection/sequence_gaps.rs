//! Passes a batch's retriable error on to the batches in flight after it.
//!
//! When a broker rejects a batch and then recovers, for example by becoming the leader, the producer's next batch has a
//! sequence gap. librdkafka responds to that error by raising its epoch and resending the unacknowledged batches of all
//! partitions. Those that were already appended are then stored twice. The next batch therefore gets the same error as
//! the rejected one.
//!
//! Nor may the next batch succeed, because librdkafka then reports both as delivered. The partition alone cannot prevent
//! that: it accepts any sequence number from an unknown producer, and it may have forgotten the producer or the rejection.
//!
//! An appended batch counts as rejected if the broker loses the leadership before it commits, because it may be truncated.
//!
//! Each rejection covers one batch on the same connection. A producer that has given up the rejected batch thus learns
//! of the gap on its next attempt. The connection sees every rejection, and is closed if it has too many to remember.

use std::cell::{Cell, RefCell};
use std::hash::BuildHasher;
use std::rc::Rc;

use base::record::BatchHeader;
use rustc_hash::{FxBuildHasher, FxHashMap};
use wire::ErrorCode;

/// The connections of a core may remember this many rejections together, in about 2 MiB.
const CORE_REJECTIONS_MAX: usize = 56 * 1024;

/// A connection may remember this many, whatever the others do.
const OWN_REJECTIONS_MIN: usize = 256;

/// The error for the batches behind a corrupt one. Some clients would give them up after `CORRUPT_MESSAGE`.
const BEHIND_CORRUPT_BATCH: ErrorCode = ErrorCode::RequestTimedOut;

/// The position of an idempotent batch among those that one connection sends to one partition in one producer epoch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct BatchSequence {
    /// A hash, because the name of an unknown topic may have any length. A collision can only cause a retry.
    stream: u64,
    first: i32,
    next: i32,
}

impl BatchSequence {
    /// `route` identifies the partition. Returns `None` if the batch is not idempotent.
    pub(crate) fn of(route: u64, batch: &[u8]) -> Option<BatchSequence> {
        let header = BatchHeader::peek(batch).filter(|header| header.producer_id() >= 0)?;
        let first = header.base_sequence();

        Some(BatchSequence {
            stream: FxBuildHasher.hash_one((route, header.producer_id(), header.producer_epoch())),
            first,
            next: first.wrapping_add(header.record_count()) & i32::MAX,
        })
    }

    pub(super) fn start(self) -> SequencePosition {
        SequencePosition(self.stream, self.first)
    }

    /// The start of the producer's next batch.
    pub(super) fn end(self) -> SequencePosition {
        SequencePosition(self.stream, self.next)
    }
}

/// A sequence number of one producer epoch in one partition.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct SequencePosition(u64, i32);

/// What a connection knows about the producer's batch before an arriving one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Predecessor {
    /// There is none, or it does not affect this batch.
    Settled,
    /// Another core may still reject it.
    Forwarded,
    /// It failed with this error and awaits its retry.
    Rejected(ErrorCode),
}

impl Predecessor {
    pub(crate) fn error(self) -> Option<ErrorCode> {
        match self {
            Predecessor::Rejected(code) => Some(code),
            Predecessor::Settled | Predecessor::Forwarded => None,
        }
    }
}

/// When a batch was rejected.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Rejected {
    /// Before the connection read the producer's next batch.
    OnArrival,
    /// By another core, or after its append.
    Later,
}

/// A batch that must fail once.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Gap {
    /// The next batch of one producer.
    Next { stream: u64, first: i32 },
    /// The next idempotent batch for a partition, because the header of a corrupt batch cannot be trusted.
    Unknown { route: u64 },
}

/// Why a batch must fail.
#[derive(Clone, Copy)]
struct Cause {
    code: ErrorCode,
    /// The batch before it was rejected on arrival. The gap is then meant for a batch that arrives later, and the late
    /// result of an earlier attempt must not use it up.
    awaits_arrival: bool,
}

/// The sequence gaps that one connection's responses have caused.
pub(crate) struct SequenceGaps {
    gaps: RefCell<FxHashMap<Gap, Cause>>,
    /// The number of gaps of all connections on this core.
    core_total: Rc<Cell<usize>>,
    has_overflowed: Cell<bool>,
}

impl SequenceGaps {
    pub(super) fn new(core_total: Rc<Cell<usize>>) -> SequenceGaps {
        SequenceGaps { gaps: RefCell::default(), core_total, has_overflowed: Cell::new(false) }
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.gaps.borrow().is_empty()
    }

    /// Whether a rejection could not be remembered. The connection must close, and accepts no more idempotent batches.
    pub(super) fn has_overflowed(&self) -> bool {
        self.has_overflowed.get()
    }

    /// Returns the error with which an arriving batch must be rejected, because the batch before it awaits its retry.
    #[inline]
    pub(crate) fn on_arrival(&self, route: u64, batch: Option<BatchSequence>) -> Option<ErrorCode> {
        let BatchSequence { stream, first, next } = batch.filter(|_| !self.is_empty())?;
        if self.has_overflowed() {
            return Some(ErrorCode::RequestTimedOut);
        }

        // If this batch is a retry, its earlier rejection no longer applies to the next batch.
        self.take(Gap::Next { stream, first: next });
        let unknown = self.take(Gap::Unknown { route }).filter(|_| first > 0);
        self.take(Gap::Next { stream, first }).or(unknown)
    }

    /// Returns the error of the batch before one whose result has come, if that batch was rejected meanwhile.
    pub(crate) fn on_result(&self, batch: Option<BatchSequence>) -> Option<ErrorCode> {
        let BatchSequence { stream, first, .. } = batch?;
        let gap = Gap::Next { stream, first };
        let cause = if self.is_empty() { None } else { self.gaps.borrow().get(&gap).copied() }?;
        if cause.awaits_arrival { Some(cause.code) } else { self.take(gap) }
    }

    /// Records that a batch was rejected with `code`, and returns the error for the response.
    pub(super) fn reject(&self, batch: Option<BatchSequence>, code: ErrorCode, when: Rejected) -> ErrorCode {
        let Some(BatchSequence { stream, next, .. }) = batch else { return code };

        let cause = self.on_result(batch);
        let code = cause.filter(|_| code == ErrorCode::OutOfOrderSequenceNumber).unwrap_or(code);

        if code.is_retriable() {
            let passed_on = if code == ErrorCode::CorruptMessage { BEHIND_CORRUPT_BATCH } else { code };
            self.insert(
                Gap::Next { stream, first: next },
                Cause { code: passed_on, awaits_arrival: when == Rejected::OnArrival },
            );
        }
        code
    }

    /// Records that the batch for a partition was corrupt.
    pub(crate) fn note_corrupt(&self, route: u64) {
        self.insert(Gap::Unknown { route }, Cause { code: BEHIND_CORRUPT_BATCH, awaits_arrival: true });
    }

    fn insert(&self, gap: Gap, cause: Cause) {
        let mut gaps = self.gaps.borrow_mut();
        if gaps.len() >= OWN_REJECTIONS_MIN && self.core_total.get() >= CORE_REJECTIONS_MAX {
            self.has_overflowed.set(true);
        } else if gaps.insert(gap, cause).is_none() {
            self.core_total.update(|total| total + 1);
        }
    }

    fn take(&self, gap: Gap) -> Option<ErrorCode> {
        // `remove` hashes its key even if the map is empty.
        let taken = if self.is_empty() { None } else { self.gaps.borrow_mut().remove(&gap) };
        taken.inspect(|_| self.core_total.update(|total| total - 1)).map(|cause| cause.code)
    }
}

impl Drop for SequenceGaps {
    fn drop(&mut self) {
        let own = self.gaps.get_mut().len();
        self.core_total.update(|total| total - own);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const REJECTED: ErrorCode = ErrorCode::NotLeaderOrFollower;

    fn batch(stream: usize, first: i32) -> Option<BatchSequence> {
        Some(BatchSequence { stream: stream as u64, first, next: first + 1 })
    }

    #[test]
    fn a_late_result_does_not_let_the_second_retry_overtake_the_first() {
        let gaps = SequenceGaps::new(Rc::default());
        gaps.reject(batch(0, 0), REJECTED, Rejected::Later);

        assert_eq!(gaps.on_arrival(0, batch(0, 0)), None);
        gaps.reject(batch(0, 0), REJECTED, Rejected::OnArrival);
        gaps.reject(batch(0, 1), REJECTED, Rejected::Later);

        assert_eq!(gaps.on_arrival(0, batch(0, 1)), Some(REJECTED));
    }

    #[test]
    fn a_connection_with_too_many_rejections_overflows_and_forgets_none() {
        let total = Rc::new(Cell::new(0));
        let [greedy, modest] = [(); 2].map(|()| SequenceGaps::new(total.clone()));
        for stream in 0..=CORE_REJECTIONS_MAX {
            assert!(!greedy.has_overflowed());
            greedy.reject(batch(stream, 0), REJECTED, Rejected::OnArrival);
        }
        modest.reject(batch(0, 0), REJECTED, Rejected::OnArrival);

        assert!(greedy.has_overflowed() && !modest.has_overflowed());
        assert!(greedy.on_arrival(0, batch(CORE_REJECTIONS_MAX, 1)).is_some());
        drop(greedy);
        assert_eq!((total.get(), modest.on_arrival(0, batch(0, 1))), (1, Some(REJECTED)));
    }
}
