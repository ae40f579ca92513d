//! Iterates over the record batches of a block that was read from the bucket.

use base::Offset;
use base::record::BatchHeader;

/// Returns the header and the bytes of each whole batch at the start of `bytes`.
pub(super) fn split(mut bytes: &[u8]) -> impl Iterator<Item = (&BatchHeader, &[u8])> {
    std::iter::from_fn(move || {
        let header = BatchHeader::peek(bytes)?;
        let (batch, rest) = bytes.split_at_checked(header.total_bytes()?)?;
        bytes = rest;
        Some((header, batch))
    })
}

/// Returns the size and the end offset of the batches that begin below `end`. The first batch is always included,
/// so that a reader gets past offsets that compaction has removed.
pub(super) fn prefix_below(bytes: &[u8], end: Offset) -> Option<(usize, Offset)> {
    split(bytes)
        .enumerate()
        .take_while(|(index, (header, _))| *index == 0 || header.base_offset() < end)
        .map(|(_, (header, batch))| (batch.len(), header.next_offset()))
        .reduce(|(total, _), (size, next)| (total + size, next))
}

/// Builds batches of one record each from (offset, leader epoch, timestamp).
#[cfg(test)]
pub(super) fn build(batches: &[(i64, i32, i64)]) -> Vec<u8> {
    use base::record::{BatchBuilder, Codec};

    let encode = |&(offset, epoch, timestamp): &(i64, i32, i64)| {
        let mut builder = BatchBuilder::new(Codec::None);
        builder.push(timestamp, None, Some(b"value"), &[]);
        let mut batch = builder.finish();
        BatchHeader::peek_mut(&mut batch).unwrap().stamp(Offset(offset), base::LeaderEpoch(epoch));
        batch
    };
    batches.iter().flat_map(encode).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_ends_before_the_first_batch_at_the_limit_but_is_never_empty() {
        let bytes = build(&[(5, 0, 0), (6, 0, 0), (9, 0, 0)]);
        let size = bytes.len() / 3;
        let prefixes = [3, 6, 7, 9, 10].map(|end| prefix_below(&bytes, Offset(end)));
        let expected = [(1, 6), (1, 6), (2, 7), (2, 7), (3, 10)];
        assert_eq!(prefixes, expected.map(|(batches, next)| Some((batches * size, Offset(next)))));
        assert_eq!(prefix_below(&[], Offset(3)), None);
    }

    #[test]
    fn a_partial_batch_is_left_out() {
        let bytes = build(&[(0, 0, 0), (1, 0, 0)]);
        for length in 0..=bytes.len() {
            assert_eq!(split(&bytes[..length]).count(), length / (bytes.len() / 2));
        }
    }
}
