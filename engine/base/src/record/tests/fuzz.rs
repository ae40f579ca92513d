use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::record::records::RecordSummary;

/// Passes `bytes` to every function that parses untrusted batches.
fn exercise(bytes: &[u8]) {
    if let Ok(summary) = validate(bytes, &limits()) {
        assert!(summary.count > 0);
    }
    let Some(header) = BatchHeader::peek(bytes) else { return };
    let Ok(payload) = payload(bytes, INFLATE_MAX) else { return };
    assert!(payload.len() <= INFLATE_MAX.max(bytes.len()));
    let mut records = 0usize;
    for record in Records::of(header, &payload) {
        if let Ok(record) = record {
            records += 1;
            assert!(record.headers.count() <= payload.len());
        }
        assert!(records <= payload.len(), "a record takes at least a byte");
    }
    see_alike(header, &payload);
}

/// Asserts that the validator's fast parser yields the same records and errors as the `Records` iterator.
fn see_alike(header: &BatchHeader, payload: &[u8]) {
    let mut checked = Records::of(header, payload);
    for record in Records::of(header, payload).take(header.record_count().max(0) as usize) {
        let read = record.map(|record| RecordSummary::of(&record)).map_err(|error| error.fault);
        assert_eq!(checked.next_summary(), read);
    }
}

proptest! {
    #![proptest_config(config(1500))]

    #[test]
    fn random_bytes_never_panic_or_exceed_the_output_limit(bytes in vec(any::<u8>(), 0..300)) {
        exercise(&bytes);
        exercise(&bytes[..bytes.len().min(HEADER_BYTES)]);
        for codec in CODECS {
            if let Ok(out) = inflate(codec, &bytes, 1000) {
                prop_assert!(out.len() <= 1000);
            }
        }
    }

    #[test]
    fn corrupted_batches_never_panic_or_exceed_the_output_limit(
        codec in 0usize..5,
        hits in vec((any::<prop::sample::Index>(), any::<u8>()), 1..8),
        cut in any::<prop::sample::Index>(),
        sealed in any::<bool>(),
    ) {
        let mut batch = sample(CODECS[codec]);
        for (at, byte) in hits {
            let at = at.index(batch.len());
            batch[at] = byte;
        }
        if sealed {
            batch[16] = 2;
            batch = resealed(batch);
        } else {
            batch.truncate(cut.index(batch.len()) + 1);
        }
        exercise(&batch);
    }
}

#[test]
fn decompression_bomb_stops_at_the_output_limit() {
    let zeros = vec![0u8; 64 << 20];
    for codec in [Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
        let mut bomb = Vec::new();
        compress(codec, &zeros, &mut bomb);
        assert_eq!(inflate(codec, &bomb, 1 << 20), Err(InflateError::TooLarge { max: 1 << 20 }), "{codec:?}");
    }
}

#[test]
fn impossible_snappy_length_is_rejected_before_allocating() {
    // These tiny inputs declare decompressed sizes of 4 GiB − 1 and 64 MiB.
    for (claim, error) in [
        (&[0xff, 0xff, 0xff, 0xff, 0x0f, 0, 0][..], InflateError::TooLarge { max: 1 << 30 }),
        (&[0x80, 0x80, 0x80, 0x20, 0, 0][..], InflateError::Damaged),
    ] {
        assert_eq!(inflate(Codec::Snappy, claim, 1 << 30), Err(error));
    }
}
