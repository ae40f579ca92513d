//! Tracks idempotent batches that were rejected before their partition existed on this core.
//!
//! A partition accepts any sequence number from an unknown producer. If it opens between two in-flight batches, it
//! must learn that the first was rejected. Otherwise it appends the second, and the retry can never succeed. The
//! connection cannot prevent that, because it may have forwarded both batches to this core already.

use std::time::Duration;

use base::record::BatchHeader;
use base::{Instant, PartitionKey};
use rustc_hash::FxHashMap;

use crate::log::producers::is_later;

/// The maximum number of rejected batches tracked per core. On overflow all entries are cleared, and a batch is
/// tracked again if its retry is rejected.
const REJECTIONS_MAX: usize = 4 * 1024;

/// How long later batches may be in flight: Kafka's default `request.timeout.ms`. An older rejection must not block
/// its producer, because another broker may have accepted the retry.
const IN_FLIGHT_TIME: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(super) struct EarlyRejections {
    /// The earliest rejected batch and the time of the last rejection, by producer ID and partition.
    batches: FxHashMap<(i64, PartitionKey), (BatchHeader, Instant)>,
    last_rejection: Instant,
}

impl EarlyRejections {
    pub(super) fn insert(&mut self, now: Instant, partition: PartitionKey, header: &BatchHeader) {
        if header.producer_id() < 0 || header.base_sequence() < 0 {
            return;
        }
        let earlier = self.take(now, partition, header).filter(|known| {
            known.producer_epoch() > header.producer_epoch()
                || (known.producer_epoch() == header.producer_epoch()
                    && is_later(header.base_sequence(), known.base_sequence()))
        });
        if self.batches.len() >= REJECTIONS_MAX {
            self.batches.clear();
        }
        self.batches.insert((header.producer_id(), partition), (earlier.unwrap_or(*header), now));
        self.last_rejection = now;
    }

    /// Removes and returns the rejected batch of the producer that sent `next`.
    pub(super) fn take(
        &mut self,
        now: Instant,
        partition: PartitionKey,
        next: &BatchHeader,
    ) -> Option<BatchHeader> {
        if self.batches.is_empty() {
            return None;
        }
        if now.since(self.last_rejection) > IN_FLIGHT_TIME {
            self.batches = FxHashMap::default();
        }
        let (header, rejected_at) = self.batches.remove(&(next.producer_id(), partition))?;
        (now.since(rejected_at) <= IN_FLIGHT_TIME).then_some(header)
    }
}
