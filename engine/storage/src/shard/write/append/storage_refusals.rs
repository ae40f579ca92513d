//! Tracks idempotent batches that were rejected with a storage error, and that their producers will retry.
//!
//! The producer's later batches in flight then have a sequence gap. OUT_OF_ORDER_SEQUENCE_NUMBER would make
//! librdkafka bump its epoch and resend the unacknowledged batches of all partitions, which duplicates them. The
//! later batches therefore get the storage error too.

use base::PartitionKey;
use base::record::BatchHeader;
use rustc_hash::FxHashMap;

use crate::log::ProducerTable;
use crate::log::producers::SequenceVerdict;

/// The maximum number of rejected batches tracked per core. On overflow all entries are cleared, and a batch is
/// tracked again if its retry is rejected.
const REFUSALS_MAX: usize = 32 * 1024;

/// The first refused batch, by partition and producer id. Only failed appends access this map.
#[derive(Default)]
pub(super) struct StorageRefusals(FxHashMap<(PartitionKey, i64), BatchHeader>);

impl StorageRefusals {
    /// Remembers a rejected batch if it had the sequence number that was expected next from its producer.
    pub(super) fn note(&mut self, key: PartitionKey, producers: &ProducerTable, header: &BatchHeader) {
        if header.producer_id() < 0 || header.base_sequence() < 0 || !is_next(producers, header) {
            return;
        }
        if self.0.len() >= REFUSALS_MAX {
            self.0.clear();
        }
        self.0.insert((key, header.producer_id()), *header);
    }

    /// Whether this batch must wait for the retry of an earlier rejected batch with the same producer and epoch.
    pub(super) fn blocks(&self, key: PartitionKey, producers: &ProducerTable, header: &BatchHeader) -> bool {
        self.0.get(&(key, header.producer_id())).is_some_and(|refused| {
            refused.producer_epoch() == header.producer_epoch() && is_next(producers, refused)
        })
    }
}

fn is_next(producers: &ProducerTable, header: &BatchHeader) -> bool {
    producers.check(header) == Ok(SequenceVerdict::Append)
}
