//! A `read_committed` consumer that works like Kafka's clients: the response lists the aborted transactions, and the
//! client filters out their records.

use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};

use base::record::{BatchHeader, EndMarker, HEADER_BYTES, crc_matches};
use storage::log::AbortedTxn;

/// The base offset and checksum of a batch that the consumer delivers.
pub(in crate::run) type Seen = (i64, u32);

/// Filters a fetch response. Returns the batches to deliver, and the offset after the last batch.
pub(in crate::run) fn committed(
    bytes: &[u8],
    aborted: &[AbortedTxn],
) -> Result<(Vec<Seen>, Option<i64>), String> {
    let mut to_come: BinaryHeap<Reverse<(i64, i64)>> =
        aborted.iter().map(|txn| Reverse((txn.first.0, txn.producer))).collect();
    let (mut aborting, mut seen, mut next) = (BTreeSet::new(), Vec::new(), None);
    let mut rest = bytes;
    while let Some(header) = BatchHeader::peek(rest) {
        let whole = header.total_bytes().and_then(|n| rest.get(..n)).ok_or("a torn batch")?;
        if !crc_matches(whole) {
            return Err(format!("the batch at {} fails its checksum", header.base_offset()));
        }
        let producer = header.producer_id();
        while let Some(Reverse((first, _))) = to_come.peek()
            && *first <= header.last_offset().0
        {
            aborting.extend(to_come.pop().map(|Reverse((_, producer))| producer));
        }
        let attributes = header.attributes();
        if attributes.is_control() {
            let end = EndMarker::read(header, &whole[HEADER_BYTES..]);
            if end.is_some_and(|end| !end.committed) {
                aborting.remove(&producer);
            }
        } else if header.record_count() > 0
            && !(attributes.is_transactional() && aborting.contains(&producer))
        {
            seen.push((header.base_offset().0, header.crc()));
        }
        next = Some(header.next_offset().0);
        rest = &rest[whole.len()..];
    }
    Ok((seen, next))
}
