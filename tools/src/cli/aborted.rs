//! The client's part of the `read_committed` isolation level.

use std::collections::HashSet;

use base::record::{BatchHeader, EndMarker, HEADER_BYTES};
use wire::fetch;

/// Filters out aborted records for a `read_committed` consumer, using the aborted transactions in a fetch response.
#[derive(Default)]
pub(super) struct AbortedTransactionFilter {
    /// The first offset and producer ID of each aborted transaction not yet reached, in descending order.
    coming: Vec<(i64, i64)>,
    /// The producers that have an aborted transaction open at the current position.
    open: HashSet<i64>,
}

impl AbortedTransactionFilter {
    pub(super) fn of(told: Option<Vec<fetch::AbortedTransaction>>) -> AbortedTransactionFilter {
        let told = told.unwrap_or_default().into_iter();
        let mut coming: Vec<(i64, i64)> = told.map(|t| (t.first_offset, t.producer_id)).collect();
        coming.sort_unstable_by(|a, b| b.cmp(a));
        AbortedTransactionFilter { coming, open: HashSet::new() }
    }

    /// Returns whether the next batch should be delivered. Control batches and aborted batches are skipped.
    pub(super) fn lets_through(&mut self, header: &BatchHeader, batch: &[u8]) -> bool {
        while let Some(&(first, producer)) = self.coming.last()
            && first <= header.last_offset().0
        {
            self.coming.pop();
            self.open.insert(producer);
        }
        if header.attributes().is_control() {
            let end = batch.get(HEADER_BYTES..).and_then(|payload| EndMarker::read(header, payload));
            if end.is_some_and(|end| !end.committed) {
                self.open.remove(&header.producer_id());
            }
            return false;
        }
        !(header.attributes().is_transactional() && self.open.contains(&header.producer_id()))
    }
}
