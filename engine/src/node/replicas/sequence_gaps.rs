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
//! of the gap on its next attempt. The state is on the connection's core, which sees every rejection.

use std::cell::RefCell;
use std::hash::{BuildHasher, Hash};

use base::record::BatchHeader;
use rustc_hash::{FxBuildHasher, FxHashMap};
use wire::ErrorCode;

/// A core remembers at least this many of the latest rejections, and at most twice as many, in about 2 MiB.
const REJECTIONS_KEPT: usize = 28 * 1024;

/// The position of an idempotent batch among those that one connection sends to one partition in one producer epoch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct BatchSequence {
    /// A hash, because the name of an unknown topic may have any length. A collision can only cause a retry.
    stream: u64,
    first: i32,
    next: i32,
}

impl BatchSequence {
    /// `route` identifies the connection and the partition. Returns `None` if the batch is not idempotent.
    pub(crate) fn of(route: impl Hash, batch: &[u8]) -> Option<BatchSequence> {
        let header = BatchHeader::peek(batch).filter(|header| header.producer_id() >= 0)?;
        let first = header.base_sequence();

        Some(BatchSequence {
            stream: FxBuildHasher.hash_one((route, header.producer_id(), header.producer_epoch())),
            first,
            next: first.wrapping_add(header.record_count()) & i32::MAX,
        })
    }
}

/// Retriable errors, by the stream and the sequence number of the batch after the rejected one.
type Rejections = FxHashMap<(u64, i32), ErrorCode>;

/// The sequence gaps that this core's responses have caused.
#[derive(Default)]
pub(crate) struct SequenceGaps {
    recent: RefCell<Rejections>,
    older: RefCell<Rejections>,
}

impl SequenceGaps {
    /// Returns the error with which an arriving batch must be rejected, because the batch before it awaits its retry.
    pub(crate) fn on_arrival(&self, batch: Option<BatchSequence>) -> Option<ErrorCode> {
        let BatchSequence { stream, first, next } = batch?;

        // If this batch is a retry, its earlier rejection no longer applies to the next batch.
        self.take(stream, next);
        self.take(stream, first)
    }

    /// Returns the error code for a batch that another core has appended. If that core rejected the batch before it in
    /// the meantime, this batch gets the same error although it is stored, so that the producer retries both.
    pub(crate) fn on_remote_append(&self, batch: Option<BatchSequence>) -> ErrorCode {
        match batch.and_then(|batch| self.take(batch.stream, batch.first)) {
            Some(cause) => self.reject(batch, cause),
            None => ErrorCode::None,
        }
    }

    /// Records that a batch was rejected with `code`, and returns the error for the response.
    pub(crate) fn reject(&self, batch: Option<BatchSequence>, code: ErrorCode) -> ErrorCode {
        let Some(BatchSequence { stream, first, next }) = batch else { return code };

        let cause = self.take(stream, first);
        let code = cause.filter(|_| code == ErrorCode::OutOfOrderSequenceNumber).unwrap_or(code);

        // Some clients retry a corrupt batch, but librdkafka drops it.
        if code.is_retriable() && code != ErrorCode::CorruptMessage {
            let mut recent = self.recent.borrow_mut();
            if recent.len() >= REJECTIONS_KEPT {
                *self.older.borrow_mut() = std::mem::take(&mut *recent);
            }
            recent.insert((stream, next), code);
        }
        code
    }

    /// Removes and returns the error of the batch that ends just before `sequence`.
    fn take(&self, stream: u64, sequence: i32) -> Option<ErrorCode> {
        // Every idempotent batch gets here, and `remove` hashes its key even if the map is empty.
        let take_from = |rejections: &RefCell<Rejections>| {
            let mut rejections = rejections.borrow_mut();
            if rejections.is_empty() { None } else { rejections.remove(&(stream, sequence)) }
        };
        take_from(&self.recent).or(take_from(&self.older))
    }
}
