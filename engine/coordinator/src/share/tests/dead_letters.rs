//! The contents and size limits of dead-letter batches.

use base::record::{BatchBuilder, BatchHeader, Codec, HEADER_BYTES, Record, Records, payload};
use base::{Offset, ProducerEpoch, ProducerId, WallMs};

use crate::share::{
    DeadLetterBatch, DeadLetterBatchError, DeadLetterCause, DeadLetterContext, DeadLetterRange,
    dead_letters_after,
};

const SEGMENT_BYTES: usize = 1 << 20;

/// Builds a dead-letter batch for rejected records at the offsets from `first` up to 100,000.
fn build(
    first: i64,
    originals: &[u8],
    message_bytes_max: usize,
) -> Result<DeadLetterBatch, DeadLetterBatchError> {
    let context = DeadLetterContext {
        group: "workers".into(),
        topic: "jobs".into(),
        partition: 3,
        now: WallMs(9),
        message_bytes_max,
        segment_bytes: SEGMENT_BYTES,
    };
    let pending = DeadLetterRange {
        offsets: Offset(first)..Offset(100_000),
        delivery_count: 2,
        cause: DeadLetterCause::Rejected,
    };
    DeadLetterBatch::build(&context, &[pending], originals)
}

fn originals(codec: Codec, value_sizes: &[usize]) -> Vec<u8> {
    let mut batch = BatchBuilder::new(codec);
    for &size in value_sizes {
        batch.push(0, Some(b"key"), Some(&vec![0; size]), &[(b"trace", Some(b"7"))]);
    }
    batch.finish()
}

fn records(batch: &DeadLetterBatch) -> Vec<Record<'_>> {
    Records::of(BatchHeader::peek(&batch.bytes).unwrap(), &batch.bytes[HEADER_BYTES..])
        .map(Result::unwrap)
        .collect()
}

fn value_sizes(batch: &DeadLetterBatch) -> Vec<usize> {
    let payload = payload(&batch.bytes, usize::MAX >> 1).unwrap();
    let records = Records::of(BatchHeader::peek(&batch.bytes).unwrap(), &payload);
    records.map(|record| record.unwrap().value.expect("a copied value").len()).collect()
}

#[test]
fn dead_letter_has_the_original_contents_and_the_context_headers() {
    let batch = build(1, &originals(Codec::Gzip, &[1, 2]), 1 << 20).unwrap();
    let records = records(&batch);
    assert_eq!((records.len(), records[0].key, records[0].value), (1, Some(&b"key"[..]), Some(&[0, 0][..])));
    let headers = records[0]
        .headers
        .map(|header| format!("{}={}", header.key.escape_ascii(), header.value.unwrap().escape_ascii()));
    let expected = [
        "trace=7",
        "__dlq.errors.topic=jobs",
        "__dlq.errors.partition=3",
        "__dlq.errors.offset=1",
        "__dlq.errors.group=workers",
        "__dlq.errors.delivery.count=2",
        "__dlq.errors.message=Offset rejected by client.",
    ];
    assert_eq!(headers.collect::<Vec<_>>(), expected);
}

#[test]
fn record_that_fits_only_when_compressed_is_compressed_in_a_batch_of_its_own() {
    for codec in [Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
        let originals = originals(codec, &[10, 11, 20_000, 12]);
        let batches = [0, 2, 3].map(|first| build(first, &originals, 2_000).unwrap());

        assert_eq!(batches.each_ref().map(value_sizes), [vec![10, 11], vec![20_000], vec![12]], "{codec:?}");
        assert!(batches.iter().all(|batch| batch.bytes.len() <= 2_000), "{codec:?}");
    }
}

#[test]
fn added_headers_do_not_count_towards_the_size_limit() {
    let original = originals(Codec::None, &[5_000]);
    assert_eq!(value_sizes(&build(0, &original, original.len()).unwrap()), [5_000]);
    assert_eq!(build(0, &[], 100).unwrap().without_copy, 1);
}

#[test]
fn record_above_a_limit_is_refused_with_a_limit_that_suffices() {
    let originals_below_segment = originals(Codec::None, &[10, 5_000, 5_000]);
    assert_eq!(value_sizes(&build(0, &originals_below_segment, 2_000).unwrap()), [10]);

    let refused = build(1, &originals_below_segment, 2_000).unwrap_err();
    let DeadLetterBatchError::LargerThanLimit { offset: Offset(1), bytes } = refused else {
        panic!("{refused}")
    };
    assert_eq!(value_sizes(&build(1, &originals_below_segment, bytes).unwrap()), [5_000]);

    let refused = build(0, &originals(Codec::None, &[SEGMENT_BYTES]), usize::MAX).unwrap_err();
    assert!(matches!(refused, DeadLetterBatchError::LargerThanSegment { .. }), "{refused}");
}

#[test]
fn record_that_cannot_be_decompressed_is_refused() {
    let mut original = originals(Codec::Gzip, &[10]);
    original[HEADER_BYTES..].fill(0);
    assert_eq!(
        build(0, &original, 2_000).unwrap_err(),
        DeadLetterBatchError::NotCopyable { offset: Offset(0) }
    );
}

#[test]
fn retry_of_a_compressed_dead_letter_adds_nothing() {
    let mut batch = build(0, &originals(Codec::Zstd, &[20_000]), 2_000).unwrap();
    let producer = Some((ProducerId(7), ProducerEpoch(0), 4));
    base::record::restamp(&mut batch.bytes, &base::record::Stamp { base_timestamp: 9, producer });
    assert_eq!(dead_letters_after(&batch.bytes, 4), None);
}

#[test]
fn dead_letter_batch_size_is_bounded() {
    assert!(build(0, &[], usize::MAX).unwrap().bytes.len() < 257 << 10);
    assert!(build(0, &[], 2_000).unwrap().bytes.len() <= 2_000);
}
