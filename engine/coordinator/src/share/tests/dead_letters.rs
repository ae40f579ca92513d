//! The contents and size limits of dead-letter batches.

use base::record::{BatchBuilder, BatchHeader, Codec, HEADER_BYTES, Record, Records};
use base::{Offset, WallMs};

use crate::share::{DeadLetterBatch, DeadLetterCause, DeadLetterContext, DeadLetterRange};

/// Builds a dead-letter batch for rejected records at the offsets from `first` up to 100,000.
fn build(first: i64, originals: &[u8], batch_bytes_max: usize) -> Option<DeadLetterBatch> {
    let context = DeadLetterContext {
        group: "workers".into(),
        topic: "jobs".into(),
        partition: 3,
        now: WallMs(9),
        batch_bytes_max,
    };
    let pending = DeadLetterRange {
        offsets: Offset(first)..Offset(100_000),
        delivery_count: 2,
        cause: DeadLetterCause::Rejected,
    };
    DeadLetterBatch::build(&context, &[pending], originals)
        .inspect(|batch| assert!(batch.bytes.len() <= batch_bytes_max))
}

fn originals(value_sizes: &[usize]) -> Vec<u8> {
    let mut batch = BatchBuilder::new(Codec::Gzip);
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

#[test]
fn dead_letter_has_the_original_contents_and_the_context_headers() {
    let batch = build(1, &originals(&[1, 2]), 1 << 20).unwrap();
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
fn dead_letter_omits_the_original_only_if_it_cannot_fit_alone() {
    let (originals, mut sizes) = (originals(&[1_000, 1_001, 5_000, 10]), Vec::new());
    while sizes.len() < 4 {
        let batch = build(sizes.len() as i64, &originals, 2_000).unwrap();
        sizes.extend(records(&batch).iter().map(|record| record.value.map(<[u8]>::len)));
        assert_eq!(batch.offsets[0].end, Offset(sizes.len() as i64));
    }
    assert_eq!(sizes, [Some(1_000), Some(1_001), None, Some(10)]);
}

#[test]
fn dead_letter_batch_size_is_bounded() {
    assert!(build(0, &[], usize::MAX).unwrap().bytes.len() < 257 << 10);
    assert!(build(0, &[], 100).is_none());
}
