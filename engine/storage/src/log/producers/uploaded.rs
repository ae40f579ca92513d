//! The producer state with which a log continues after its uploaded records.

use base::Offset;
use base::record::{BatchHeader, EndMarker, HEADER_BYTES};

use super::table::ProducerTable;

impl ProducerTable {
    /// Encodes the state for a log that has lost everything from `at` on. `at` must not be above the last stable offset.
    ///
    /// The result has no open transaction, because each one has been decided, and its marker will not be written again.
    /// It may lack a producer that has five later batches, which the producer sends only once the earlier ones are
    /// acknowledged.
    #[must_use]
    pub fn encode_uploaded(&self, at: Offset) -> Vec<u8> {
        let mut table = self.snapshot_below(at);
        if table.has_transactions() {
            table.forget_markers_from(at);
            table.forget_open();
            table.know_ends_from(at);
        }
        let mut bytes = Vec::new();
        table.encode(&mut bytes);
        bytes
    }

    /// Applies verified, whole batches, without keeping the history that a truncation would need.
    pub fn replay_uploaded(&mut self, mut batches: &[u8]) {
        while let Some(header) = BatchHeader::peek(batches)
            && let Some((batch, rest)) =
                header.total_bytes().and_then(|bytes| batches.split_at_checked(bytes))
        {
            let is_control = header.attributes().is_control();
            self.apply_with(
                header,
                is_control.then(|| EndMarker::read(header, &batch[HEADER_BYTES..])).flatten(),
            );
            self.limit_replay();
            self.settle(header.next_offset(), header.next_offset());
            batches = rest;
        }
    }
}
