//! Tests that compressed batches are validated like uncompressed batches, regardless of their decompressed contents.

use super::super::codec::{compress, inflate_single_lz4_block, is_java_compatible_lz4};
use super::super::records::bytes_of_next;
use super::super::streaming::WINDOW_BYTES;
use super::*;

const PACKED: [Codec; 4] = [Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd];

/// Compresses the records of an uncompressed batch with `codec`.
fn packed(codec: Codec, plain: &[u8]) -> Vec<u8> {
    let mut batch = plain[..HEADER_BYTES].to_vec();
    compress(codec, &plain[HEADER_BYTES..], &mut batch);
    batch[22] = batch[22] & !7 | Attributes::default().with_codec(codec).0 as u8;
    resealed(batch)
}

/// Validates the batch uncompressed and with every codec, and asserts that the results are equal.
fn judged_alike(what: &str, plain: &[u8], limits: &Limits) -> Result<BatchSummary, BatchError> {
    let mut inspector = BatchValidator::default();
    let judged = inspector.validate(plain, limits);
    for codec in PACKED {
        let packed = inspector.validate(&packed(codec, plain), limits);
        let as_plain = packed.map(|summary| BatchSummary { codec: Codec::None, ..summary });
        assert_eq!(as_plain, judged, "{what}, {codec:?}");
    }
    judged
}

/// Builds a batch of records with these value sizes, each with one header.
fn of_sizes(sizes: &[usize]) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Codec::None);
    for (i, size) in (0_u32..).zip(sizes) {
        let value: Vec<u8> = (0..*size as u32).map(|n| (n.wrapping_mul(n ^ i) >> 7) as u8).collect();
        builder.push(NOW.0 + i64::from(i), Some(b"key"), Some(&value), &[(b"h", Some(&value[..size / 3]))]);
    }
    builder.finish()
}

#[test]
fn batch_that_fails_to_decompress_is_rejected() {
    for codec in PACKED {
        let batch = sample(codec);
        for cut in HEADER_BYTES..batch.len() {
            let error = validate(&resealed(batch[..cut].to_vec()), &limits()).expect_err("it was cut");
            assert!(
                matches!(
                    error.error_kind_for_client(),
                    BatchErrorKind::Corrupt | BatchErrorKind::InvalidRecord
                ),
                "{codec:?} {cut}: {error}"
            );
        }
        let longer = [&batch[..], b"more"].concat();
        validate(&resealed(longer), &limits()).expect_err("something follows the records");
        let noise: Vec<u8> = (0..300_u32).map(|n| (n.wrapping_mul(2_654_435_761) >> 13) as u8).collect();
        let noise = resealed([&batch[..HEADER_BYTES], &noise].concat());
        assert_eq!(
            validate(&noise, &limits()).expect_err("noise").error_kind_for_client(),
            BatchErrorKind::Corrupt,
            "{codec:?}"
        );
    }
}

#[test]
fn decompression_bomb_is_rejected() {
    let mut plain = BatchBuilder::new(Codec::None);
    plain.push(NOW.0, None, Some(&vec![0; 8 << 20]), &[]);
    let plain = plain.finish();
    for codec in PACKED {
        let bomb = packed(codec, &plain);
        let error = validate(&bomb, &limits()).expect_err("8 MiB where 4 are allowed");
        assert_eq!(error, BatchError::Inflate(InflateError::TooLarge { max: INFLATE_MAX }), "{codec:?}");
        assert_eq!(error.error_kind_for_client(), BatchErrorKind::TooLarge);
        let all = Limits { inflate_bytes_max: plain.len() - HEADER_BYTES, ..limits() };
        assert_eq!(validate(&bomb, &all).map(|s| s.plain_bytes), Ok(plain.len() - HEADER_BYTES), "{codec:?}");
        let less = Limits { inflate_bytes_max: plain.len() - HEADER_BYTES - 1, ..limits() };
        assert_eq!(
            validate(&bomb, &less).map_err(|e| e.error_kind_for_client()),
            Err(BatchErrorKind::TooLarge),
            "{codec:?}"
        );
    }
}

#[test]
fn decompressed_record_above_the_topic_limit_is_rejected_as_in_kafka() {
    // Test a record that fits in the decompression window and one that does not.
    for size in [1_000, WINDOW_BYTES * 2] {
        let plain = of_sizes(&[10, size, 10]);
        let records = payload(&plain, INFLATE_MAX).expect("plain");
        let first = bytes_of_next(&records).expect("a record");
        let length = bytes_of_next(&records[first..]).expect("a record") - if size > 8_000 { 3 } else { 2 };
        for codec in PACKED {
            let batch = packed(codec, &plain);
            let judged = |max| validate(&batch, &Limits { inflated_record_bytes_max: max, ..limits() });
            assert!(judged(length).is_ok(), "{codec:?} {size}");
            let error = judged(length - 1).expect_err("one byte too long");
            assert_eq!(
                (error.error_kind_for_client(), error.records()),
                (BatchErrorKind::InvalidRecord, vec![1]),
                "{codec:?} {size}"
            );
        }
        let one = Limits { inflated_record_bytes_max: 1, ..limits() };
        assert!(validate(&plain, &one).is_ok(), "a plain batch is as long as it is");
    }
}

#[test]
fn wrong_record_count_is_rejected() {
    let batch = of_sizes(&[100; 3]);
    for count in [1, 2, 4, 1000, i32::MAX] {
        let lie = tampered(&batch, 23, &(count - 1).to_be_bytes());
        let lie = tampered(&lie, 57, &count.to_be_bytes());
        let error = judged_alike("count", &lie, &limits()).expect_err("three records");
        assert_eq!(
            (error.error_kind_for_client(), error.records()),
            (BatchErrorKind::InvalidRecord, vec![count.min(3)]),
            "{count}"
        );
    }
}

#[test]
fn wrong_offset_delta_is_rejected() {
    let mut builder = BatchBuilder::new(Codec::None);
    (0..3).for_each(|_| builder.push(NOW.0, None, Some(b"x"), &[]));
    let batch = builder.finish();
    for index in 0..3 {
        // Each record is 8 bytes, and its offset delta follows the length, attributes and timestamp delta.
        let delta = HEADER_BYTES + 8 * index + 3;
        let lie = tampered(&batch, delta, &[batch[delta] + 2]);
        let error = judged_alike("offset", &lie, &limits()).expect_err("not its place");
        assert_eq!(
            (error.error_kind_for_client(), error.records()),
            (BatchErrorKind::InvalidRecord, vec![index as i32])
        );
    }
}

#[test]
fn out_of_range_timestamps_are_reported_despite_a_plausible_header() {
    let mut builder = BatchBuilder::new(Codec::None);
    for ahead in [0, -11, 3_600_001, 5] {
        builder.push(NOW.0 + ahead, None, Some(b"x"), &[]);
    }
    let tight = Limits { timestamp_before_max_ms: 10, ..limits() };
    // Make the header claim that the maximum timestamp is the current time.
    let batch = tampered(&builder.finish(), 35, &NOW.0.to_be_bytes());
    let error = judged_alike("timestamps", &batch, &tight).expect_err("two are outside");
    assert_eq!(
        (error.error_kind_for_client(), error.records()),
        (BatchErrorKind::InvalidTimestamp, vec![1, 2])
    );
}

#[test]
fn records_of_any_size_stream_through_the_decompression_window() {
    let long = WINDOW_BYTES;
    let sizes: &[&[usize]] = &[
        &[0],
        &[long / 4 * 3 - 40, long / 4 * 3 - 10, long / 4 * 3, long],
        &[10, 2 * long, 10, 10, 3 * long + 1, 0],
        &[1000; 700],
        &[long / 3; 9],
    ];
    for sizes in sizes {
        let batch = of_sizes(sizes);
        let limits = Limits { max_bytes: 4 << 20, ..limits() };
        let summary = judged_alike("length", &batch, &limits).expect("an honest batch");
        assert_eq!((summary.count as usize, summary.plain_bytes), (sizes.len(), batch.len() - HEADER_BYTES));
        assert_eq!((summary.patch, summary.max_timestamp), (None, NOW.0 + sizes.len() as i64 - 1));
    }
}

#[test]
fn record_larger_than_the_window_is_fully_validated() {
    let mut builder = BatchBuilder::new(Codec::None);
    builder.push(NOW.0, None, Some(&vec![7; 2 * WINDOW_BYTES]), &[(b"h", None)]);
    let batch = builder.finish();
    // The record starts with a 3-byte length, the attributes, the timestamp delta and the offset delta. Its last 4
    // bytes are the headers.
    let (offset, headers) = (HEADER_BYTES + 5, batch.len() - 4);
    assert_eq!((batch[offset], &batch[headers..]), (0, &[2, 2, b'h', 1][..]));
    let lies: [(&str, usize, &[u8]); 7] = [
        ("longer than the batch", HEADER_BYTES + 2, &[batch[HEADER_BYTES + 2] + 1]),
        ("another offset", offset, &[2]),
        ("a key of -2 bytes", offset + 1, &[3]),
        ("a value that ends early", offset + 2, &[batch[offset + 2] ^ 0x20]),
        ("more headers than bytes", headers, &[8]),
        ("fewer headers", headers, &[0]),
        ("a header without a name", headers + 1, &[1]),
    ];
    for (what, at, bytes) in lies {
        let lie = tampered(&batch, at, bytes);
        for batch in [lie.clone()].into_iter().chain(PACKED.map(|codec| packed(codec, &lie))) {
            let error = validate(&batch, &limits()).expect_err(what);
            assert_eq!(
                (error.error_kind_for_client(), error.records()),
                (BatchErrorKind::InvalidRecord, vec![0]),
                "{what}: {error}"
            );
        }
    }
    let keys = Limits { keys_required: true, ..limits() };
    assert_eq!(judged_alike("key", &batch, &keys), Err(BatchError::Keyless { records: vec![0] }));
}

#[test]
fn recompression_between_all_codecs_preserves_the_records() {
    let mut inspector = BatchValidator::default();
    for plain in [sample(Codec::None), of_sizes(&[10, 2 * WINDOW_BYTES, 900, 70_000])] {
        for from in CODECS {
            let batch = if from == Codec::None { plain.clone() } else { packed(from, &plain) };
            let summary = inspector.validate(&batch, &limits()).unwrap();
            for to in CODECS {
                let stored = inspector.recompress(&batch, &summary, Compression::of(to), 4 << 20).unwrap();
                assert!(crc_matches(&stored), "{from:?} to {to:?}");
                let again = validate(&stored, &Limits { max_bytes: 4 << 20, ..limits() }).unwrap();
                assert_eq!(again, BatchSummary { codec: to, ..summary }, "{from:?} to {to:?}");
                assert!(
                    *payload(&stored, INFLATE_MAX).unwrap() == plain[HEADER_BYTES..],
                    "{from:?} to {to:?}"
                );
            }
        }
    }
}

#[test]
fn recompression_applies_the_level_the_size_limit_and_log_append_time() {
    let batch = of_sizes(&[50_000; 4]);
    let mut inspector = BatchValidator::default();
    let limits = Limits { timestamp_type: TimestampType::LogAppendTime, ..limits() };
    let summary = inspector.validate(&batch, &limits).unwrap();
    // For lz4, Kafka's default level 9 is the fastest.
    let levels = [(Codec::Gzip, [0, 1, 9]), (Codec::Lz4, [9, 3, 12]), (Codec::Zstd, [-100, 1, 22])];
    for (codec, levels) in levels {
        let sizes = levels.map(|level| {
            let stored =
                inspector.recompress(&batch, &summary, Compression { codec, level }, 1 << 20).unwrap();
            let header = BatchHeader::peek(&stored).unwrap();
            assert_eq!(header.attributes().timestamp_type(), TimestampType::LogAppendTime);
            assert_eq!((header.max_timestamp(), crc_matches(&stored)), (NOW.0, true));
            let plain = payload(&stored, INFLATE_MAX).expect("it inflates");
            assert!(*plain == batch[HEADER_BYTES..], "{codec:?} {level}");
            assert!(codec != Codec::Lz4 || is_java_compatible_lz4(&stored[HEADER_BYTES..]), "{level}");
            stored.len()
        });
        assert!(sizes[0] > sizes[1] && sizes[1] > sizes[2], "{codec:?}: {sizes:?}");
    }
    let max = batch.len() as u32;
    let packed = packed(Codec::Zstd, &batch);
    let summary = inspector.validate(&packed, &limits).unwrap();
    let plain = Compression::of(Codec::None);
    assert_eq!(inspector.recompress(&packed, &summary, plain, max).map(|b| b.len()), Ok(batch.len()));
    for to in CODECS {
        let error = inspector.recompress(&packed, &summary, Compression::of(to), 100).expect_err("100 bytes");
        assert_eq!(
            (&error, error.error_kind_for_client()),
            (&BatchError::RecompressedTooLarge { codec: to, max: 100 }, BatchErrorKind::TooLarge)
        );
    }
    assert!(inspector.recompress(&packed, &summary, plain, max - 1).is_err());
}

#[test]
fn the_single_block_lz4_decoder_agrees_with_the_frame_decoder() {
    let plain = b"a record that repeats ".repeat(20);
    let (mut frame, mut out) = (Vec::new(), vec![0; 1 << 17]);
    compress(Codec::Lz4, &plain, &mut frame);
    assert_eq!(inflate_single_lz4_block(&frame, &mut out), Some(plain.len()));
    assert_eq!(inflate_single_lz4_block(&frame, &mut out[..plain.len() - 1]), None);
    for bit in 0..frame.len() * 8 {
        let mut flipped = frame.clone();
        flipped[bit / 8] ^= 1 << (bit % 8);
        if let Some(bytes) = inflate_single_lz4_block(&flipped, &mut out) {
            assert_eq!(inflate(Codec::Lz4, &flipped, out.len()).as_deref(), Ok(&out[..bytes]), "bit {bit}");
        }
    }
}
