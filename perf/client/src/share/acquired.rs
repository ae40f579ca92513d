//! Selects the acquired records from a ShareFetch response. The response carries whole batches, but the member may
//! have acquired only some of their offsets.

use base::record::{BatchHeader, Record, Records, crc_matches, payload};
use uuid::Uuid;
use wire::share_fetch::{AcquiredRecords, PartitionData};

use super::session::{AcknowledgeType, Acknowledgements};

/// The maximum size of one decompressed batch.
const DECOMPRESSED_BYTES_MAX: usize = 512 << 20;

/// A batch with a bad CRC or format.
#[derive(Debug, thiserror::Error)]
#[error("a fetched record batch is corrupt")]
pub struct CorruptBatch;

/// Passes each acquired record and its delivery count to `process`, and collects the acknowledgements that it returns.
/// Acquired offsets without a record, such as transaction markers, are acknowledged as gaps.
pub fn for_each_acquired<E: From<CorruptBatch>>(
    topic_id: Uuid,
    data: &PartitionData<'_>,
    acknowledgements: &mut Acknowledgements,
    mut process: impl FnMut(&Record<'_>, i16) -> Result<AcknowledgeType, E>,
) -> Result<(), E> {
    let mut acknowledge =
        |offsets, kind| acknowledgements.add((topic_id, data.partition_index), offsets, kind);
    // The acquired offset ranges that are not acknowledged yet, in descending order.
    let mut ranges: Vec<AcquiredRecords> = data.acquired_records.clone();
    ranges.sort_unstable_by_key(|range| std::cmp::Reverse(range.first_offset));
    for_each_record(data.records.as_bytes().unwrap_or_default(), |record| {
        let offset = record.offset.0;
        while let Some(passed) = ranges.pop_if(|range| range.last_offset < offset) {
            acknowledge(passed.first_offset..=passed.last_offset, AcknowledgeType::Gap);
        }
        if let Some(range) = ranges.last_mut().filter(|range| range.first_offset <= offset) {
            acknowledge(range.first_offset..=offset - 1, AcknowledgeType::Gap);
            acknowledge(offset..=offset, process(record, range.delivery_count)?);
            range.first_offset = offset + 1;
        }
        Ok::<(), E>(())
    })?;
    for range in ranges.iter().rev() {
        acknowledge(range.first_offset..=range.last_offset, AcknowledgeType::Gap);
    }
    Ok(())
}

/// Calls `visit` for each record in `bytes`. Skips control batches, and an incomplete batch at the end.
fn for_each_record<E: From<CorruptBatch>>(
    mut bytes: &[u8],
    mut visit: impl FnMut(&Record<'_>) -> Result<(), E>,
) -> Result<(), E> {
    while let Some(header) = BatchHeader::peek(bytes) {
        let total = header.total_bytes().ok_or(CorruptBatch)?;
        let Some((batch, rest)) = bytes.split_at_checked(total) else { break };
        bytes = rest;
        if !crc_matches(batch) {
            return Err(CorruptBatch.into());
        }
        if header.attributes().is_control() {
            continue;
        }
        let records = payload(batch, DECOMPRESSED_BYTES_MAX).map_err(|_| CorruptBatch)?;
        for record in Records::of(header, &records) {
            visit(&record.map_err(|_| CorruptBatch)?)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use base::record::{BatchBuilder, Codec};

    use super::*;

    #[test]
    fn only_acquired_offsets_are_processed_and_missing_records_are_gaps() {
        let mut builder = BatchBuilder::new(Codec::None);
        for _ in 0..6 {
            builder.push(0, None, Some(b"job"), &[]);
        }
        let batch = builder.finish();
        let range = |(first_offset, last_offset, delivery_count)| AcquiredRecords {
            first_offset,
            last_offset,
            delivery_count,
        };
        let data = PartitionData {
            records: wire::Records::Bytes { bytes: &batch, at: 0 },
            acquired_records: [(1, 2, 3), (5, 7, 1)].map(range).into(),
            ..PartitionData::default()
        };
        let (mut processed, mut pending) = (Vec::new(), Acknowledgements::default());
        let process = |record: &Record<'_>, count| {
            processed.push((record.offset.0, count));
            Ok::<_, CorruptBatch>(AcknowledgeType::Accept)
        };
        for_each_acquired(Uuid::nil(), &data, &mut pending, process).unwrap();
        assert_eq!(processed, [(1, 3), (2, 3), (5, 1)]);
        let batches =
            pending.0.values().flatten().map(|b| (b.first_offset, b.last_offset, b.acknowledge_types[0]));
        assert_eq!(Vec::from_iter(batches), [(1, 2, 1), (5, 5, 1), (6, 7, 0)]);
    }
}
