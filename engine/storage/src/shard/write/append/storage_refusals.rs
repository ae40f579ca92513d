//! Idempotent batches that were refused with a storage error, and that their producers will retry.
//!
//! The batches in flight after such a batch have a sequence gap. OUT_OF_ORDER_SEQUENCE_NUMBER makes librdkafka bump its
//! epoch and resend the unacknowledged batches of all partitions, which duplicates them. So those batches get the
//! storage error too.

use base::PartitionKey;
use base::record::BatchHeader;
use rustc_hash::FxHashMap;

use crate::log::ProducerTable;
use crate::log::producers::SequenceVerdict;

/// The maximum number of refusals tracked per core. On overflow all are cleared; retries restore the relevant ones.
const REFUSALS_MAX: usize = 32 * 1024;

/// The first refused batch, by partition and producer id. Only failed appends access this map.
#[derive(Default)]
pub(super) struct StorageRefusals(FxHashMap<(PartitionKey, i64), BatchHeader>);

impl StorageRefusals {
    /// Remembers a refused batch if it was its producer's next one.
    pub(super) fn note(&mut self, key: PartitionKey, producers: &ProducerTable, header: &BatchHeader) {
        if header.producer_id() < 0 || header.base_sequence() < 0 || !is_next(producers, header) {
            return;
        }
        if self.0.len() >= REFUSALS_MAX {
            self.0.clear();
        }
        self.0.insert((key, header.producer_id()), *header);
    }

    /// Whether a refused batch of the same producer and epoch has yet to be appended.
    pub(super) fn blocks(&self, key: PartitionKey, producers: &ProducerTable, header: &BatchHeader) -> bool {
        self.0.get(&(key, header.producer_id())).is_some_and(|refused| {
            refused.producer_epoch() == header.producer_epoch() && is_next(producers, refused)
        })
    }
}

fn is_next(producers: &ProducerTable, header: &BatchHeader) -> bool {
    producers.check(header) == Ok(SequenceVerdict::Append)
}
