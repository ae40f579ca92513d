//! Keeps a producer's batches in order when the log is truncated, restarted or extended by a copied segment.
//!
//! A broker can lose the leadership, replace its log and lead again between two batches in flight. If the first batch
//! was rejected or truncated, the second must not be appended, because librdkafka takes that as an acknowledgement of
//! both. Nor may it get `OUT_OF_ORDER_SEQUENCE_NUMBER`, after which librdkafka sends duplicates under a new epoch.
//!
//! Such a producer is marked as interrupted. Its next batch that may leave a sequence gap gets a retriable error, so
//! that the producer resends from its oldest unacknowledged batch. An outdated mark costs only that one retry.

use base::Offset;

use super::entry::BatchMetadata;
use super::refused::is_later;
use super::table::ProducerTable;

impl ProducerTable {
    /// Takes over the rejections of the `old` log, and treats its lost uncommitted batches as rejected too.
    /// `skips_records` is set if the new log covers offsets whose batches this replica has not appended.
    pub(crate) fn succeed(&mut self, old: &ProducerTable, high_watermark: Offset, skips_records: bool) {
        let mut refused = old.refused.clone();
        for (producer, entry) in old.entries.iter() {
            let mut uncommitted = entry.batches().filter(|batch| batch.last_offset >= high_watermark);
            if let Some(lost) = uncommitted.find(|batch| !self.has_reached(producer, batch)) {
                refused.insert(producer, lost.epoch, lost.first_sequence());
                refused.interrupt(producer);
            }
        }

        // A rejected batch blocks its producer until this replica appends the retry, which may be among the skipped
        // records. For a known producer, the sequence check is enough.
        refused.forget_batches(|producer| {
            skips_records || self.get(producer).is_some_and(|entry| !entry.is_forgotten)
        });
        self.refused = refused;
    }

    /// Whether the log has this batch of the producer, or a later one.
    fn has_reached(&self, producer: i64, batch: &BatchMetadata) -> bool {
        self.get(producer).and_then(|entry| entry.last().copied()).is_some_and(|last| {
            last.epoch > batch.epoch
                || (last.epoch == batch.epoch && !is_later(batch.last_sequence, last.last_sequence))
        })
    }
}
