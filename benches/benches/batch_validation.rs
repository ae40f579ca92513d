//! Compares full validation of a record batch with computing only its CRC-32C. It uses 16 KiB batches of large
//! records, where the checksum dominates, and of small records. `walk` only iterates over the records, and `headers`
//! uses records that cannot take the fast path.

use std::hint::black_box;

use base::record::{BatchBuilder, BatchHeader, Codec, HEADER_BYTES, Records, validate};
use benches::{NOW_MS, batch, compare, limits};
use criterion::{BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};

/// Position of the attributes field, where the checksummed bytes begin.
const CRC_FROM: usize = 21;

/// Returns a batch of small records, each with a key and two headers.
fn with_headers() -> Vec<u8> {
    let mut builder = BatchBuilder::new(Codec::None);
    let headers: [(&[u8], Option<&[u8]>); 2] = [(b"trace", Some(b"0123456789abcdef")), (b"kind", None)];
    (0..104).for_each(|i| builder.push(NOW_MS + i, Some(b"key-0123"), Some(&[7; 100]), &headers));
    builder.finish()
}

/// Iterates over all records, and sums their fields so that the compiler cannot optimize the work away.
fn walk(batch: &[u8]) -> i64 {
    let header = BatchHeader::peek(batch).expect("our own batch");
    let records = Records::of(header, &batch[HEADER_BYTES..]);
    records.map(|r| r.expect("our own record")).map(|r| r.timestamp ^ i64::from(r.offset_delta)).sum()
}

fn validation(c: &mut Criterion) {
    let limits = limits();
    let mut group = c.benchmark_group("batch_validation");
    let batches = [
        ("1 KiB records", batch(15, 1024, NOW_MS)),
        ("100 B records", batch(148, 100, NOW_MS)),
        ("headers", with_headers()),
    ];
    for (name, batch) in &batches {
        group.throughput(Throughput::Bytes(batch.len() as u64));
        group.bench_with_input(BenchmarkId::new("crc32c", name), batch, |b, batch| {
            b.iter(|| crc32c::crc32c(black_box(&batch[CRC_FROM..])));
        });
        group.bench_with_input(BenchmarkId::new("validate", name), batch, |b, batch| {
            b.iter(|| validate(black_box(batch), &limits).expect("our own batch"));
        });
        group.bench_with_input(BenchmarkId::new("walk", name), batch, |b, batch| {
            b.iter(|| walk(black_box(batch)));
        });
    }
    group.finish();
    for (name, batch) in &batches {
        compare(
            &format!("validate / crc32c, {name}"),
            2_000,
            || {
                black_box(validate(black_box(batch), &limits).expect("our own batch"));
            },
            || {
                black_box(crc32c::crc32c(black_box(&batch[CRC_FROM..])));
            },
        );
    }
}

criterion_group!(benches, validation);
criterion_main!(benches);
