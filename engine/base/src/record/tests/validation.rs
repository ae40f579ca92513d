use std::io::Write;

use super::*;
use crate::record::{BatchError, BatchErrorKind, RecordFault};

fn refusal(batch: &[u8], limits: &Limits) -> BatchError {
    validate(batch, limits).expect_err("refused")
}

#[test]
fn valid_batch_is_accepted_with_every_codec() {
    for codec in CODECS {
        let summary = validate(&sample(codec), &limits()).unwrap();
        assert_eq!((summary.count, summary.codec, summary.max_timestamp), (3, codec, NOW.0 + 5));
        assert_eq!(summary.producer.unwrap().base_sequence, 40);
        assert_eq!(summary.patch, None);
    }
}

#[test]
fn each_invalid_header_field_is_rejected_with_the_right_error() {
    let batch = sample(Codec::None);
    let cases: &[(&str, usize, &[u8], BatchErrorKind)] = &[
        ("base offset", 7, &[1], BatchErrorKind::InvalidRecord),
        ("old magic", 16, &[1], BatchErrorKind::InvalidRecord),
        ("oldest magic", 16, &[0], BatchErrorKind::InvalidRecord),
        ("magic of the future", 16, &[3], BatchErrorKind::Corrupt),
        ("negative magic", 16, &[0xff], BatchErrorKind::Corrupt),
        ("codec 5", 22, &[5], BatchErrorKind::UnsupportedCompression),
        ("codec 7", 22, &[7], BatchErrorKind::UnsupportedCompression),
        ("control", 22, &[1 << 5], BatchErrorKind::InvalidRecord),
        ("delete horizon", 22, &[1 << 6], BatchErrorKind::InvalidRecord),
        ("transactional", 22, &[1 << 4], BatchErrorKind::Transactional),
        ("append time", 22, &[1 << 3], BatchErrorKind::InvalidTimestamp),
        ("last offset delta", 26, &[3], BatchErrorKind::InvalidRecord),
        ("no records", 57, &[0, 0, 0, 0], BatchErrorKind::InvalidRecord),
        ("negative count", 57, &[0x80, 0, 0, 0], BatchErrorKind::InvalidRecord),
        ("huge count", 23, &[0x7f, 0xff, 0xff, 0xfe], BatchErrorKind::InvalidRecord),
        ("sequence −1", 53, &[0xff; 4], BatchErrorKind::InvalidRecord),
        ("epoch −1", 51, &[0xff; 2], BatchErrorKind::InvalidRecord),
    ];
    for (what, at, bytes, blame) in cases {
        let bad = tampered(&batch, *at, bytes);
        assert_eq!(refusal(&bad, &limits()).error_kind_for_client(), *blame, "{what}");
    }
    // The header's record count agrees with its last offset delta, but not with the number of records in the batch.
    let mut bad = tampered(&batch, 23, &0x7fff_fffei32.to_be_bytes());
    bad = tampered(&bad, 57, &0x7fff_ffffi32.to_be_bytes());
    assert!(matches!(
        refusal(&bad, &limits()),
        BatchError::Record(RecordError { index: 3, fault: RecordFault::Truncated })
    ));
}

#[test]
fn lz4_frame_that_java_clients_cannot_read_is_rejected_as_corrupt() {
    let batch = sample(Codec::Lz4);
    let flags = batch[HEADER_BYTES + 4];
    let frames: [(&str, usize, &[u8]); 6] = [
        ("linked blocks", 4, &[flags & !(1 << 5)]),
        ("another version", 4, &[flags | 1 << 7]),
        ("a dictionary", 4, &[flags | 1]),
        ("the reserved bit", 4, &[flags | 2]),
        ("another magic", 0, &[5]),
        ("a skippable frame", 0, &[0x50, 0x2a, 0x4d, 0x18]),
    ];
    for (what, at, bytes) in frames {
        let error = refusal(&tampered(&batch, HEADER_BYTES + at, bytes), &limits());
        assert_eq!(
            (&error, error.error_kind_for_client()),
            (&BatchError::Lz4Frame, BatchErrorKind::Corrupt),
            "{what}"
        );
    }
    for cut in HEADER_BYTES..HEADER_BYTES + 5 {
        assert_eq!(refusal(&resealed(batch[..cut].to_vec()), &limits()), BatchError::Lz4Frame);
    }
    // The usual encoder of the `kafkajs-lz4` plug-in writes linked blocks, which Java clients cannot read.
    let mut linked = Vec::new();
    let info = lz4_flex::frame::FrameInfo::new().block_mode(lz4_flex::frame::BlockMode::Linked);
    let mut encoder = lz4_flex::frame::FrameEncoder::with_frame_info(info, &mut linked);
    encoder.write_all(&inflate(Codec::Lz4, &batch[HEADER_BYTES..], INFLATE_MAX).unwrap()).unwrap();
    encoder.finish().unwrap();
    let linked = resealed([&batch[..HEADER_BYTES], &linked].concat());
    assert_eq!(refusal(&linked, &limits()), BatchError::Lz4Frame);
}

#[test]
fn batch_size_and_framing_are_validated_before_other_fields() {
    let batch = sample(Codec::None);
    assert_eq!(refusal(&[], &limits()), BatchError::Empty);
    assert_eq!(refusal(&[], &limits()).error_kind_for_client(), BatchErrorKind::InvalidRecord);
    for cut in 1..batch.len() {
        assert_eq!(
            refusal(&batch[..cut], &limits()).error_kind_for_client(),
            BatchErrorKind::Corrupt,
            "cut at {cut}"
        );
    }
    let two = [batch.clone(), batch.clone()].concat();
    assert_eq!(refusal(&two, &limits()), BatchError::Trailing { bytes: batch.len() });
    let short = tampered(&batch, 8, &10i32.to_be_bytes());
    assert_eq!(refusal(&short, &limits()).error_kind_for_client(), BatchErrorKind::Corrupt);
    let negative = tampered(&batch, 8, &(-1i32).to_be_bytes());
    assert_eq!(refusal(&negative, &limits()).error_kind_for_client(), BatchErrorKind::Corrupt);

    let mut flipped = batch.clone();
    *flipped.last_mut().unwrap() ^= 1;
    assert_eq!(refusal(&flipped, &limits()), BatchError::Checksum);

    let max = batch.len() as u32;
    validate(&batch, &Limits { max_bytes: max, segment_bytes: max, ..limits() }).unwrap();
    let tight = Limits { max_bytes: max - 1, ..limits() };
    assert_eq!(refusal(&flipped, &tight).error_kind_for_client(), BatchErrorKind::TooLarge);
    let tight = Limits { segment_bytes: max - 1, ..limits() };
    assert_eq!(refusal(&batch, &tight).error_kind_for_client(), BatchErrorKind::LargerThanSegment);
}

#[test]
fn zstd_requires_produce_version_7() {
    let batch = sample(Codec::Zstd);
    let old = Limits { produce_version: 6, ..limits() };
    assert_eq!(refusal(&batch, &old).error_kind_for_client(), BatchErrorKind::UnsupportedCompression);
    validate(&batch, &Limits { produce_version: 7, ..limits() }).unwrap();
    validate(&sample(Codec::Lz4), &old).unwrap();
}

#[test]
fn each_invalid_record_field_is_reported_with_the_record_index() {
    // Each record is 8 bytes: length, attributes, timestamp delta, offset delta, key length, value length, value and
    // header count.
    let mut builder = BatchBuilder::new(Codec::None);
    builder.push(NOW.0, None, Some(b"x"), &[]);
    builder.push(NOW.0, None, Some(b"y"), &[]);
    let batch = builder.finish();
    let second = HEADER_BYTES + 8;
    assert_eq!(batch[second..], [14, 0, 0, 2, 1, 2, b'y', 0]);
    let cases: &[(&str, usize, u8, RecordFault)] = &[
        ("longer than the batch", 0, 16, RecordFault::Length { length: 8, left: 7 }),
        ("negative length", 0, 1, RecordFault::Length { length: -1, left: 7 }),
        ("no body", 0, 0, RecordFault::Truncated),
        ("shorter than its fields", 0, 12, RecordFault::Truncated),
        ("not its place", 3, 0, RecordFault::OffsetDelta { claimed: 0 }),
        ("key longer than the record", 4, 20, RecordFault::Length { length: 10, left: 3 }),
        ("key length −2", 4, 3, RecordFault::Length { length: -2, left: 3 }),
        ("value ends early", 5, 0, RecordFault::HeaderCount { count: -61, left: 1 }),
        ("more headers than bytes", 7, 2, RecordFault::HeaderCount { count: 1, left: 0 }),
        ("negative headers", 7, 1, RecordFault::HeaderCount { count: -1, left: 0 }),
    ];
    for (what, at, byte, fault) in cases {
        let bad = tampered(&batch, second + at, &[*byte]);
        let error = refusal(&bad, &limits());
        assert_eq!(error, BatchError::Record(RecordError { index: 1, fault: *fault }), "{what}");
        assert_eq!(
            (error.error_kind_for_client(), error.records()),
            (BatchErrorKind::InvalidRecord, vec![1])
        );
    }
    let trailing = resealed([batch.as_slice(), &[0]].concat());
    let leftover = RecordError { index: 2, fault: RecordFault::Leftover { bytes: 1 } };
    assert_eq!(refusal(&trailing, &limits()), BatchError::Record(leftover));
    let endless = resealed([&batch[..second], &[0x80; 8]].concat());
    let varint = RecordError { index: 1, fault: RecordFault::Varint };
    assert_eq!(refusal(&endless, &limits()), BatchError::Record(varint));
}

#[test]
fn records_without_a_key_are_reported_individually_if_keys_are_required() {
    for codec in CODECS {
        let mut builder = BatchBuilder::new(codec);
        for key in [Some(&b"a"[..]), None, Some(b""), None] {
            builder.push(NOW.0, key, Some(b"x"), &[]);
        }
        let batch = builder.finish();
        validate(&batch, &limits()).unwrap();
        let compacted = Limits { keys_required: true, ..limits() };
        let error = refusal(&batch, &compacted);
        assert_eq!(
            (error.error_kind_for_client(), error.records()),
            (BatchErrorKind::InvalidRecord, vec![1, 3]),
            "{codec:?}"
        );
    }
}

#[test]
fn out_of_range_timestamps_are_reported_individually() {
    let mut builder = BatchBuilder::new(Codec::None);
    for ahead in [0, 3_600_001, 5, -11, i64::MAX - NOW.0] {
        builder.push(NOW.0 + ahead, None, Some(b"x"), &[]);
    }
    let batch = builder.finish();
    let error = refusal(&batch, &Limits { timestamp_before_max_ms: 10, ..limits() });
    assert_eq!(
        (error.error_kind_for_client(), error.records()),
        (BatchErrorKind::InvalidTimestamp, vec![1, 3, 4])
    );
    let open = Limits { timestamp_after_max_ms: u64::MAX, ..limits() };
    validate(&batch, &open).unwrap();
}

#[test]
fn record_without_a_timestamp_passes_any_timestamp_limits() {
    let mut builder = BatchBuilder::new(Codec::None);
    builder.push(-1, None, Some(b"x"), &[]);
    let tight = Limits { timestamp_before_max_ms: 0, timestamp_after_max_ms: 0, ..limits() };
    assert_eq!(validate(&builder.finish(), &tight).unwrap().max_timestamp, -1);
}

#[test]
fn wrong_max_timestamp_in_the_header_is_corrected() {
    // Some clients omit the maximum timestamp in compressed batches. Unless the broker corrects it, timestamp lookups
    // skip those batches.
    for (codec, claimed) in
        CODECS.into_iter().flat_map(|codec| [(codec, NOW.0), (codec, -1), (codec, i64::MAX)])
    {
        let mut batch = tampered(&sample(codec), 35, &claimed.to_be_bytes());
        let summary = validate(&batch, &limits()).unwrap();
        assert_eq!(summary.patch, Some(Patch::MaxTimestamp(NOW.0 + 5)), "{codec:?} {claimed}");
        summary.patch.unwrap().apply(&mut batch);
        assert_eq!(batch, sample(codec), "{codec:?} {claimed}");
    }
}

#[test]
fn log_append_time_topic_accepts_any_timestamp_and_overwrites_it() {
    let mut builder = BatchBuilder::new(Codec::None);
    builder.push(i64::MAX, None, Some(b"x"), &[]);
    let mut batch = builder.finish();
    let limits = Limits { timestamp_type: TimestampType::LogAppendTime, ..limits() };
    let summary = validate(&batch, &limits).unwrap();
    assert_eq!(summary.max_timestamp, NOW.0);
    summary.patch.unwrap().apply(&mut batch);
    let header = BatchHeader::peek(&batch).unwrap();
    assert_eq!(header.attributes().timestamp_type(), TimestampType::LogAppendTime);
    assert_eq!(header.max_timestamp(), NOW.0);
    assert!(crc_matches(&batch));
}
