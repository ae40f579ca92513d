//! Measures the cost of validating a compressed batch and of recompressing it for its topic, relative to validating
//! the uncompressed batch. It covers 16 KiB and 1 MiB of text records for each codec.

use std::hint::black_box;

use base::record::{BatchBuilder, BatchValidator, Codec, Compression};
use benches::{NOW_MS, SeededRng, compare, limits};
use criterion::{Criterion, criterion_group, criterion_main};

const PACKED: [Codec; 4] = [Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd];

/// Returns a batch of log-like records of about 250 bytes, with repeating words and random numbers.
fn batch(codec: Codec, bytes: usize) -> Vec<u8> {
    let mut builder = BatchBuilder::new(codec);
    let mut chance = SeededRng::new(1);
    while builder.bytes() < bytes {
        let (user, trace) = (chance.below(1 << 16), chance.below(1 << 56));
        let level = ["info", "info", "info", "warn", "error"][chance.below(5) as usize];
        let line = format!(
            r#"{{"time":"2023-11-14T22:13:20.{:03}Z","level":"{level}","service":"checkout","user":{user},"trace":"{trace:014x}","message":"order was accepted","items":{},"total_cents":{}}}"#,
            user % 1000,
            user % 7,
            trace % 100_000,
        );
        builder.push(NOW_MS, Some(&user.to_be_bytes()), Some(line.as_bytes()), &[]);
    }
    builder.finish()
}

fn compressed(_: &mut Criterion) {
    let mut inspector = BatchValidator::default();
    let mut baseline = BatchValidator::default();
    for (size, bytes, rounds) in [("16 KiB", 16 << 10, 400), ("1 MiB", 1 << 20, 8)] {
        let plain = batch(Codec::None, bytes);
        let mut check =
            || _ = black_box(baseline.validate(black_box(&plain), &limits()).expect("our own batch"));
        for codec in PACKED {
            let packed = batch(codec, bytes);
            let ratio = plain.len() as f64 / packed.len() as f64;
            let looked_into =
                || _ = black_box(inspector.validate(black_box(&packed), &limits()).expect("our own batch"));
            compare(
                &format!("{codec:?} (1 : {ratio:.1}) / plain, {size}, checked"),
                rounds,
                looked_into,
                &mut check,
            );
        }
        let summary = inspector.validate(&plain, &limits()).expect("our own batch");
        for codec in PACKED {
            let to = Compression::of(codec);
            let anew = || {
                _ = black_box(inspector.recompress(black_box(&plain), &summary, to, 1 << 22).expect("room"))
            };
            compare(
                &format!("to {codec:?} / plain, {size}, compressed anew"),
                rounds.min(50),
                anew,
                &mut check,
            );
        }
    }
}

criterion_group!(benches, compressed);
criterion_main!(benches);
