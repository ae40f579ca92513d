use base::io::BLOCK;
use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::storage::{Entry, LogFileEnd, StorageError, decode_snapshot, encode_frame, encode_snapshot, scan};

fn entry(index: u64, term: u64, records: Vec<MetadataRecord>) -> Entry {
    Entry { position: Position { index, term }, records }
}

fn frames(entries: &[Entry]) -> Vec<u8> {
    entries.iter().flat_map(|e| encode_frame(&[e.encode()])).collect()
}

fn bytes_of(record: &MetadataRecord) -> Vec<u8> {
    let mut out = Vec::new();
    record.encode(&mut out);
    out
}

#[test]
fn every_record_round_trips_and_truncated_records_are_rejected() {
    let moves = Some(Reassignment { from: vec![NodeId(1)], to: vec![NodeId(2)] });
    let unclean = Some(LeaderEpoch(3));
    let newer = [(moves.clone(), None), (None, unclean), (moves, unclean)].map(|(reassignment, epoch)| {
        let state = PartitionState { reassignment, unclean_epoch: epoch, ..state(1) };
        MetadataRecord::PartitionChanged { key: key(1, 0), state }
    });
    let with_elr = [None, unclean].map(|unclean_epoch| {
        let (elr, last_known_elr) = (vec![NodeId(2)], vec![NodeId(3)]);
        let state = PartitionState { elr, last_known_elr, unclean_epoch, ..state(1) };
        MetadataRecord::PartitionChanged { key: key(1, 0), state }
    });
    let with_log_start = [(unclean, 0), (None, 40)].map(|(doubtful_epoch, start)| {
        let state = PartitionState { doubtful_epoch, log_start: base::Offset(start), ..state(1) };
        MetadataRecord::PartitionChanged { key: key(1, 0), state }
    });
    let cores = vec![(NodeId(2), base::CoreId(95))];
    let with_cores =
        MetadataRecord::PartitionChanged { key: key(1, 0), state: PartitionState { cores, ..state(1) } };
    let mut state = state(1);
    state.set_directory(NodeId(2), Uuid::from_u128(80), 7);
    let with_directory = MetadataRecord::PartitionChanged { key: key(1, 0), state };
    for record in every_kind()
        .into_iter()
        .chain(newer)
        .chain(with_elr)
        .chain(with_log_start)
        .chain([with_directory, with_cores])
    {
        let bytes = bytes_of(&record);
        assert_eq!(MetadataRecord::decode(&bytes), Ok(record.clone()));
        for cut in 0..bytes.len() {
            MetadataRecord::decode(&bytes[..cut]).expect_err(&format!("{record:?} cut at {cut}"));
        }
        let longer = [bytes.as_slice(), &[0]].concat();
        assert_eq!(MetadataRecord::decode(&longer), Err(Malformed::Leftover { bytes: 1 }));
    }
}

#[test]
fn unknown_record_kind_or_version_is_reported() {
    let mut bytes = bytes_of(&created(1, "t"));
    bytes[1] = 2;
    assert_eq!(MetadataRecord::decode(&bytes), Err(Malformed::UnknownRecord { kind: 3, version: 2 }));
    assert_eq!(MetadataRecord::decode(&[200, 1]), Err(Malformed::UnknownRecord { kind: 200, version: 1 }));
}

#[test]
fn oversized_count_is_rejected_before_allocating() {
    let mut bytes = bytes_of(&MetadataRecord::PartitionCreated { key: key(1, 0), state: state(0) });
    bytes[22..26].copy_from_slice(&u32::MAX.to_be_bytes());
    assert!(matches!(MetadataRecord::decode(&bytes), Err(Malformed::Short { .. })));
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(400) })]

    #[test]
    fn decoding_corrupt_bytes_does_not_panic(
        noise in vec(any::<u8>(), 0..200),
        hits in vec((any::<prop::sample::Index>(), any::<u8>()), 1..6),
    ) {
        let _ = MetadataRecord::decode(&noise);
        let _ = scan(&noise);
        let _ = decode_snapshot(&noise);
        let image = image_of(&every_kind());
        let mut snapshot = encode_snapshot(&image);
        let mut log = frames(&[entry(1, 1, every_kind()), entry(2, 1, vec![created(5, "five")])]);
        let mut records: Vec<Vec<u8>> = every_kind().iter().map(bytes_of).collect();
        for (at, byte) in hits {
            for target in records.iter_mut().chain([&mut snapshot, &mut log]) {
                let at = at.index(target.len());
                target[at] = byte;
            }
        }
        records.iter().for_each(|r| drop(MetadataRecord::decode(r)));
        if let Ok(decoded) = decode_snapshot(&snapshot) {
            prop_assert_eq!(decoded, image);
        }
        let scanned = scan(&log).expect("a checksum stands before every decoder");
        prop_assert!(scanned.entries.len() <= 2);
    }
}

#[test]
fn frames_spanning_several_blocks_round_trip() {
    let long = set(ConfigResource::AllBrokers, "x", &"y".repeat(3 * BLOCK));
    let entries = [entry(5, 2, vec![long]), entry(6, 2, every_kind()), entry(7, 3, vec![])];
    let bytes = frames(&entries);
    assert_eq!(bytes.len(), 6 * BLOCK);
    let scanned = scan(&bytes).unwrap();
    assert_eq!(scanned.entries, entries);
    assert_eq!((scanned.end, scanned.verdict), (bytes.len() as u64, LogFileEnd::Clean));
    let encoded = entries.clone().map(|entry| entry.encode());
    assert_eq!(scan(&encode_frame(&encoded)).unwrap().entries, entries);

    let preallocated = [bytes.clone(), vec![0; 3 * BLOCK]].concat();
    assert_eq!(scan(&preallocated).unwrap().end, bytes.len() as u64);
    assert_eq!(scan(&[]).unwrap().verdict, LogFileEnd::Clean);
}

#[test]
fn maximum_index_does_not_overflow_the_order_check() {
    // Regression test for an overflow of `index + 1`, found by the `fuzz_metadata_logs` target.
    let scanned = scan(&frames(&[entry(u64::MAX, 1, every_kind()), entry(2, 1, vec![])]));
    assert!(matches!(scanned, Err(StorageError::Order { index: 2, .. })), "{scanned:?}");
}

#[test]
fn torn_last_frame_ends_the_log_at_any_truncation_point() {
    let first = frames(&[entry(1, 1, vec![created(1, "a")])]);
    let last = frames(&[entry(2, 1, vec![set(ConfigResource::AllBrokers, "x", &"y".repeat(2 * BLOCK))])]);
    for cut in (1..last.len()).step_by(97) {
        let scanned = scan(&[&first, &last[..cut]].concat()).unwrap();
        assert_eq!((scanned.entries.len(), scanned.end), (1, BLOCK as u64));
        assert_eq!(scanned.verdict, LogFileEnd::Torn { at: BLOCK as u64 });
    }
    for lost in 0..last.len() / BLOCK {
        let mut torn = last.clone();
        torn[lost * BLOCK..(lost + 1) * BLOCK].fill(0);
        assert_eq!(scan(&[first.clone(), torn].concat()).unwrap().entries.len(), 1, "block {lost} lost");
    }
}

#[test]
fn corrupt_frame_before_a_valid_frame_is_reported_as_corruption() {
    let mut bytes = frames(&[entry(1, 1, every_kind()), entry(2, 1, vec![created(5, "five")])]);
    bytes[100] ^= 1;
    let intact_at = (bytes.len() - BLOCK) as u64;
    assert_eq!(scan(&bytes).unwrap().verdict, LogFileEnd::Damaged { at: 0, intact_at });
}

#[test]
fn frame_embedded_in_a_record_is_not_mistaken_for_a_frame() {
    let forged = frames(&[entry(9, 9, vec![created(9, "forged")])]);
    // Try every alignment of the forged frame relative to the block boundaries of the frame that contains it.
    for shift in (0..BLOCK).step_by(4) {
        let text = format!("{}{}", " ".repeat(shift), forged.iter().map(|&b| b as char).collect::<String>());
        let mut bytes = frames(&[entry(1, 1, vec![set(ConfigResource::AllBrokers, "x", &text)])]);
        bytes[10] ^= 1;
        assert_eq!(scan(&bytes).unwrap().verdict, LogFileEnd::Torn { at: 0 }, "shift {shift}");
    }
}

#[test]
fn entry_with_a_repeated_index_replaces_the_log_suffix() {
    let entries = [
        entry(1, 1, vec![created(1, "a")]),
        entry(2, 1, vec![created(2, "b")]),
        entry(3, 1, vec![created(3, "c")]),
        entry(2, 2, vec![created(4, "d")]),
    ];
    let scanned = scan(&frames(&entries)).unwrap();
    assert_eq!(scanned.entries, [entries[0].clone(), entries[3].clone()]);
    for bad in [entry(0, 2, vec![]), entry(1, 0, vec![])] {
        let start = [entry(1, 1, vec![])];
        scan(&frames(&[start.as_slice(), &[bad]].concat())).expect_err("refused");
    }
}

#[test]
fn scan_accepts_index_gaps() {
    let entries = [1, 2, 4, 5].map(|index| entry(index, 1, vec![created(index as u128, "a")]));
    assert_eq!(scan(&frames(&entries)).unwrap().entries, entries);
    let replaced = [entries.as_slice(), &[entry(3, 2, vec![])]].concat();
    let kept = scan(&frames(&replaced)).unwrap().entries;
    assert_eq!(kept.iter().map(|entry| entry.position.index).collect::<Vec<_>>(), [1, 2, 3]);
}

#[test]
fn snapshot_round_trips_and_corruption_is_detected() {
    let image = image_of(&every_kind());
    let bytes = encode_snapshot(&image);
    assert_eq!(decode_snapshot(&bytes), Ok(image));
    for at in 0..bytes.len() {
        let mut bad = bytes.clone();
        bad[at] ^= 0x10;
        assert_eq!(decode_snapshot(&bad), Err(StorageError::SnapshotDamaged), "byte {at}");
        assert_eq!(decode_snapshot(&bytes[..at]), Err(StorageError::SnapshotDamaged), "cut at {at}");
    }
}

proptest! {
    /// The mutated records include those for users, ACLs, quotas and delegation tokens.
    #[test]
    fn mutated_record_is_rejected_or_round_trips(
        record in prop::sample::select(every_kind()),
        edits in vec((any::<prop::sample::Index>(), any::<u8>()), 1..4),
    ) {
        let encoded = |record: &MetadataRecord| {
            let mut out = Vec::new();
            record.encode(&mut out);
            out
        };
        let mut bytes = encoded(&record);
        edits.iter().for_each(|(at, byte)| *at.get_mut(&mut bytes) = *byte);
        if let Ok(read) = MetadataRecord::decode(&bytes) {
            prop_assert_eq!(MetadataRecord::decode(&encoded(&read)), Ok(read));
        }
    }
}
