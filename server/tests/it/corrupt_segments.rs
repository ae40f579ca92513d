//! Tests a real broker that starts with corrupt segment files. A consumer must get each acknowledged record at its
//! offset, or an error for only the lost records.

use std::path::{Path, PathBuf};

use base::record::BatchHeader;
use wire::ErrorCode;

use crate::harness::{Broker, Client, Want, batch_at, values};

/// The number of records in the log. Each batch has one record, and all have the same size.
const RECORDS: i64 = 60;
const VALUE_BYTES: usize = 60_000;

fn value(offset: i64) -> Vec<u8> {
    let mut value = vec![offset as u8; VALUE_BYTES];
    value[..8].copy_from_slice(&offset.to_be_bytes());
    value
}

/// Returns a stopped broker whose log has several segments.
fn stopped() -> Broker {
    let mut broker = Broker::start(&[]);
    let mut client = broker.client();
    let configs = [("segment.bytes", "1048576"), ("message.timestamp.before.max.ms", "9223372036854775807")];
    assert_eq!(client.create_topic("t", 1, &configs), ErrorCode::None);
    for offset in 0..RECORDS {
        let sent = client.produce("t", 0, -1, &batch_at(1_000 + offset, &[&value(offset)]));
        assert_eq!(sent, (ErrorCode::None, offset));
    }
    drop(client);
    broker.stop();
    broker
}

/// Returns the paths of the topic's segments, in order.
fn segments(data: &Path) -> Vec<PathBuf> {
    let (mut dirs, mut found) = (vec![data.join("topics")], Vec::new());
    while let Some(dir) = dirs.pop() {
        for path in std::fs::read_dir(dir).expect("a directory").map(|e| e.expect("an entry").path()) {
            if path.is_dir() {
                dirs.push(path);
            } else if path.extension().is_some_and(|e| e == "log") {
                found.push(path);
            }
        }
    }
    found.sort();
    found
}

/// Returns the start position of each batch, followed by the end position of the last.
fn begins(bytes: &[u8]) -> Vec<usize> {
    let mut at = vec![0];
    while let Some(header) = BatchHeader::peek(&bytes[at[at.len() - 1]..]) {
        at.push(at[at.len() - 1] + header.total_bytes().expect("a length"));
    }
    at
}

/// Reads every offset, with both large and single-batch fetches. Returns the offsets that fail.
fn lost(client: &mut Client) -> Vec<i64> {
    let mut lost = Vec::new();
    for partition_max_bytes in [1 << 20, 1] {
        let mut refused = Vec::new();
        let mut from = 0;
        while from < RECORDS {
            let want = Want { partition_max_bytes, ..Want::default() };
            let (error, high_watermark, records) = client.fetch("t", 0, from, want);
            match error {
                ErrorCode::None => {
                    assert_eq!(high_watermark, RECORDS);
                    let records = values(&records);
                    assert!(!records.is_empty(), "nothing at {from}");
                    for (offset, stored) in records {
                        assert_eq!(offset, from, "in order");
                        assert!(stored == value(offset), "another record at {offset}");
                        from += 1;
                    }
                }
                ErrorCode::CorruptMessage => {
                    refused.push(from);
                    from += 1;
                }
                error => panic!("{error:?} at {from}"),
            }
        }
        assert!(lost.is_empty() || lost == refused, "{lost:?} and then {refused:?}");
        lost = refused;
    }
    lost
}

/// Applies `change` to the second segment of a stopped broker and restarts it. Returns the unreadable offsets and
/// that segment's base offset.
fn lost_after(change: impl FnOnce(&mut Vec<u8>, &[usize], &[PathBuf])) -> (Vec<i64>, i64) {
    let mut broker = stopped();
    let segments = segments(broker.data());
    assert!(segments.len() >= 3, "{segments:?}");
    let mut bytes = std::fs::read(&segments[1]).expect("a segment");
    let first = BatchHeader::peek(&bytes).expect("a batch").base_offset().0;
    let begins = begins(&bytes);
    assert!(begins.len() > 15, "{} batches", begins.len());
    change(&mut bytes, &begins, &segments);
    std::fs::write(&segments[1], &bytes).expect("written");
    broker.restart();
    let mut client = broker.client();
    let lost = lost(&mut client);

    // A timestamp lookup never skips a lost record. It also fails for the records that follow one, as far as the time
    // index cannot show that the lost record is older.
    let segment_end = first + begins.len() as i64 - 1;
    for offset in 0..RECORDS {
        let found = client.list_offset("t", 0, 1_000 + offset);
        let follows_loss =
            lost.first().is_some_and(|first_lost| (*first_lost..segment_end).contains(&offset));
        let must_fail = lost.contains(&offset) || follows_loss && found.error_code.is_err();
        let expected = if must_fail { (ErrorCode::CorruptMessage, -1) } else { (ErrorCode::None, offset) };
        assert_eq!((found.error_code, found.offset), expected, "the time of {offset}, without {lost:?}");
    }

    // Appends still succeed.
    let sent = client.produce("t", 0, -1, &batch_at(9_000, &[b"on"]));
    assert_eq!(sent, (ErrorCode::None, RECORDS));
    (lost, first)
}

#[test]
fn bit_flip_in_any_header_field_loses_that_batch() {
    let fields = [
        ("base offset", 7),
        ("length", 9),
        ("length, its last byte", 11),
        ("leader epoch", 14),
        ("magic", 16),
        ("checksum", 18),
        ("attributes", 22),
        ("last offset delta", 26),
        ("base timestamp", 31),
        ("largest timestamp", 39),
        ("producer id", 47),
        ("producer epoch", 51),
        ("base sequence", 55),
        ("count of records", 60),
    ];
    for (field, at) in fields {
        let (lost, first) = lost_after(|bytes, begins, _| bytes[begins[6] + at] ^= 0x04);
        // If the length field is corrupt, the next batch is lost too, unless the index points to that batch.
        let next = if field.starts_with("length") { 2 } else { 1 };
        assert!(
            lost[0] == first + 6 && lost.len() <= next,
            "{field}: {lost:?}, and {} is damaged",
            first + 6
        );
    }
}

#[test]
fn zeroed_block_loses_only_the_batches_that_overlap_it() {
    let mut touched = Vec::new();
    let (lost, first) = lost_after(|bytes, begins, _| {
        let (from, to) = (81_920, 86_016);
        bytes[from..to].fill(0);
        let touches = |n: &usize| begins[*n] < to && begins[n + 1] > from;
        touched = (0..begins.len() - 1).filter(touches).map(|n| n as i64).collect();
    });
    let touched: Vec<i64> = touched.into_iter().map(|n| first + n).collect();
    assert!(touched.iter().all(|offset| lost.contains(offset)), "{lost:?} for {touched:?}");
    assert!(lost.len() <= touched.len() + 1, "{lost:?} for {touched:?}");
}

#[test]
fn misplaced_valid_batches_are_never_served() {
    // All batches have the same length, so the misplaced ones line up with the batch boundaries.
    let (lost, first) = lost_after(|bytes, begins, _| {
        let moved = bytes[begins[2]..begins[5]].to_vec();
        bytes[begins[8]..begins[11]].copy_from_slice(&moved);
    });
    assert_eq!(lost, [first + 8, first + 9, first + 10], "what went backwards");
    let (lost, first) = lost_after(|bytes, begins, _| {
        let moved = bytes[begins[8]..begins[11]].to_vec();
        bytes[begins[2]..begins[5]].copy_from_slice(&moved);
    });
    assert_eq!(lost, [first + 2, first + 3, first + 4], "and what went forwards");
}

#[test]
fn segment_overwritten_with_another_segments_batches_is_fully_quarantined() {
    let mut held = 0;
    let (lost, first) = lost_after(|bytes, begins, segments| {
        let older = std::fs::read(&segments[0]).expect("a segment");
        let n = older.len().min(bytes.len());
        bytes[..n].copy_from_slice(&older[..n]);
        held = begins.len() as i64 - 1;
    });
    assert_eq!(lost, (first..first + held).collect::<Vec<_>>());
}

#[test]
fn bytes_beyond_the_log_end_are_ignored() {
    let mut broker = stopped();
    let segments = segments(broker.data());
    let last = &segments[segments.len() - 1];
    let mut bytes = std::fs::read(last).expect("a segment");
    // Append valid batches that would continue the log exactly, and batches from an older segment.
    let older = std::fs::read(&segments[0]).expect("a segment");
    let mut next = older[..begins(&older)[1]].to_vec();
    let header = BatchHeader::peek_mut(&mut next).expect("a header");
    header.stamp(base::Offset(RECORDS), base::LeaderEpoch(0));
    bytes.extend(next);
    bytes.extend(older);
    std::fs::write(last, &bytes).expect("written");
    broker.restart();
    let mut client = broker.client();
    assert_eq!(lost(&mut client), [] as [i64; 0]);
    assert_eq!(client.fetch("t", 0, RECORDS, Want::default()), (ErrorCode::None, RECORDS, vec![]));
    // The bytes beyond the log end must still be ignored after appends partly overwrite them and the broker restarts.
    for offset in RECORDS..RECORDS + 3 {
        let sent = client.produce("t", 0, -1, &batch_at(1_000 + offset, &[&value(offset)[..500]]));
        assert_eq!(sent, (ErrorCode::None, offset));
    }
    drop(client);
    broker.restart();
    let mut client = broker.client();
    let (error, high_watermark, records) = client.fetch("t", 0, RECORDS, Want::default());
    assert_eq!((error, high_watermark), (ErrorCode::None, RECORDS + 3));
    let read = values(&records);
    assert_eq!(read.len(), 3);
    assert!(read.iter().all(|(offset, stored)| *stored == value(*offset)[..500]), "what was written last");
}
