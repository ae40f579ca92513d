//! Keeps a retriable error from causing `OUT_OF_ORDER_SEQUENCE_NUMBER` for the batches in flight after it.
//!
//! When a broker rejects a batch and then recovers, for example by becoming the leader, the producer's next batch has a
//! sequence gap. librdkafka responds to that error by raising its epoch and resending the unacknowledged batches of all
//! partitions. Those that were already appended are then stored twice. The next batch therefore gets the same error as
//! the rejected one.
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
#[derive(Clone, Copy, Debug)]
pub(crate) struct BatchSequence {
    /// A hash, because the name of an unknown topic may have any length. A collision can only change an error code.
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

/// The sequence gaps that this core's responses have caused. Only rejected batches access it.
#[derive(Default)]
pub(crate) struct SequenceGaps {
    recent: RefCell<Rejections>,
    older: RefCell<Rejections>,
}

impl SequenceGaps {
    /// Records that a batch was rejected with `code`, and returns the error for the response.
    pub(crate) fn reject(&self, batch: Option<BatchSequence>, code: ErrorCode) -> ErrorCode {
        let Some(BatchSequence { stream, first, next }) = batch else { return code };
        let (mut recent, mut older) = (self.recent.borrow_mut(), self.older.borrow_mut());

        let cause = recent.remove(&(stream, first)).or(older.remove(&(stream, first)));
        let code = cause.filter(|_| code == ErrorCode::OutOfOrderSequenceNumber).unwrap_or(code);

        // Some clients retry a corrupt batch, but librdkafka drops it.
        if code.is_retriable() && code != ErrorCode::CorruptMessage {
            if recent.len() >= REJECTIONS_KEPT {
                *older = std::mem::take(&mut *recent);
            }
            recent.insert((stream, next), code);
        }
        code
    }
}
