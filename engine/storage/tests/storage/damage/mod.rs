//! Tests corrupt segments. A read must return either the original records or an error. Corrupt ranges must be listed
//! and quarantined, and the surrounding records must stay readable.

mod bad_blocks;
mod base_offsets;
mod compacted;
mod environment;
mod lengths;
mod load;
mod log;
mod misdirected_blocks;
mod repair;

use base::io::{Disk, DiskOp};
use base::record::{BatchBuilder, BatchHeader, Codec};
use base::{LeaderEpoch, Offset, WallMs};
use log::{
    MIB, POOL, Pass, RECORDS, bases, batches, bytes_of, closed, closed_sized, file, key, open, open_sized,
    open_with, pass, produce, put, run_for,
};
use storage::log::{CorruptRange, CorruptionCause};
use storage::shard::{FetchError, KnownCorruption};

/// Applies `change` to the second segment of a closed log, and returns the result of reading the whole log.
fn pass_after(seed: u64, change: impl FnOnce(&mut Vec<u8>, &[(usize, i64)]) + 'static) -> Pass {
    let world = closed(seed);
    world.run(|inner| async move {
        let disk = inner.disk(POOL);
        let name = file(bases(&disk).await[1], ".log");
        let mut bytes = bytes_of(&disk, &name).await;
        let begins = batches(&bytes);
        assert!(begins.len() > 10, "{} batches", begins.len());
        change(&mut bytes, &begins);
        // Open the shard before corrupting the file, because a file that is already too short at startup takes its
        // whole partition offline.
        let shard = open(&inner).await;
        put(&disk, &name, &bytes).await;
        let found = pass(&shard, 20_000).await;
        let again = pass(&shard, MIB).await;
        assert_eq!(found, again, "what is fenced stays fenced, the rest readable");
        // Appends still succeed.
        produce(&inner, &shard, RECORDS).await;
        found
    })
}

#[test]
fn bit_flip_anywhere_in_a_batch_quarantines_only_nearby_records() {
    let world = closed(1);
    let (begin, len) = world.run(|inner| async move {
        let disk = inner.disk(POOL);
        let bytes = bytes_of(&disk, &file(bases(&disk).await[1], ".log")).await;
        let begins = batches(&bytes);
        (begins[5].0, begins[6].0 - begins[5].0)
    });
    // Test every byte of the header, and a sample of the remaining bytes.
    for at in (0..61).chain((61..len).step_by(len / 12)) {
        let found = pass_after(1, move |bytes, _| bytes[begin + at] ^= 0x10);
        let [(first, end, _)] = found.fenced[..] else { panic!("byte {at}: {found:?}") };
        assert!(end - first <= 8, "byte {at}: {first}..{end}");
        assert_eq!(found.read.len() as i64, RECORDS - (end - first), "byte {at}");
    }
}

#[test]
fn zeroed_misdirected_and_stale_blocks_are_never_served() {
    let zeroed = pass_after(2, |bytes, _| bytes[16_384..32_768].fill(0));
    assert_eq!(zeroed.fenced.len(), 1, "{zeroed:?}");
    assert!(zeroed.read.len() as i64 > RECORDS - 20, "{zeroed:?}");

    // Overwrite part of the segment with valid batches from another position.
    let misdirected = pass_after(2, |bytes, begins| {
        let (from, to) = (begins[2].0, begins[6].0);
        let moved = bytes[from..to].to_vec();
        let at = begins[9].0;
        let n = moved.len().min(bytes.len() - at);
        bytes[at..at + n].copy_from_slice(&moved[..n]);
    });
    assert_eq!(misdirected.fenced.len(), 1, "{misdirected:?}");

    // Simulate a batch that another leader wrote at the same offsets.
    let stale = pass_after(2, |bytes, begins| {
        BatchHeader::peek_mut(&mut bytes[begins[4].0..])
            .expect("a header")
            .stamp(Offset(begins[4].1), LeaderEpoch(9));
    });
    assert_eq!((stale.fenced.len(), stale.fenced[0].2), (1, CorruptionCause::Misplaced), "{stale:?}");
}

#[test]
fn forged_batch_inside_a_record_is_not_served_after_corruption() {
    // The record's value contains a valid batch that claims the offset after the corrupt batch.
    let found = pass_after(3, |bytes, begins| {
        let (at, offset) = begins[5];
        let mut builder = BatchBuilder::new(Codec::None);
        builder.push(1, None, Some(b"forged"), &[]);
        let mut forged = builder.finish();
        BatchHeader::peek_mut(&mut forged).expect("a header").stamp(Offset(offset + 1), LeaderEpoch(0));
        let inside = at + 200;
        bytes[inside..inside + forged.len()].copy_from_slice(&forged);
        bytes[at + 8..at + 12].copy_from_slice(&188_i32.to_be_bytes());
    });
    assert_eq!(found.fenced.len(), 1, "{found:?}");
}

#[test]
fn missing_or_truncated_segment_affects_only_its_own_records() {
    let short = pass_after(4, |bytes, begins| bytes.truncate(begins[8].0 + 100));
    let [(first, end, CorruptionCause::Missing)] = short.fenced[..] else { panic!("{short:?}") };
    assert_eq!(short.read.len() as i64, RECORDS - (end - first));

    let world = closed(4);
    world.run(|inner| async move {
        let disk = inner.disk(POOL);
        let bases = bases(&disk).await;
        let shard = open(&inner).await;
        disk.remove(&file(bases[1], ".log")).await.expect("removed");
        let found = pass(&shard, MIB).await;
        assert_eq!(found.fenced, [(bases[1], bases[2], CorruptionCause::Missing)]);
        assert_eq!(shard.stats().corrupt_ranges, 1);
    });
}

#[test]
fn corrupt_or_missing_index_loses_no_records() {
    for (end, kind) in
        [".index", ".timeindex"].into_iter().flat_map(|end| (0..4).map(move |kind| (end, kind)))
    {
        let world = closed(5);
        world.run(|inner| async move {
            let disk = inner.disk(POOL);
            for base in bases(&disk).await {
                let name = file(base, end);
                let mut bytes = bytes_of(&disk, &name).await;
                let each = if end == ".index" { 8 } else { 12 };
                match kind {
                    0 => bytes.fill(0xFF),
                    // Make each entry point at a later batch.
                    1 => bytes
                        .chunks_exact_mut(each)
                        .for_each(|e| e[each - 2] = e[each - 2].wrapping_add(0x40)),
                    // Shift the entries by one, so that each is still valid by itself.
                    2 if bytes.len() > each => bytes.rotate_left(each),
                    _ => bytes.clear(),
                }
                put(&disk, &name, &bytes).await;
            }
            let shard = open(&inner).await;
            for from in 0..RECORDS {
                let fetched = shard.read(key(), Offset(from), 1, true).await.expect("readable");
                let first = fetched.slices.first().expect("a record");
                let base = BatchHeader::peek(first).map(|h| h.base_offset());
                assert_eq!(base, Some(Offset(from)), "{end} {kind}");
                let timed = shard.reader().offset_for_time(key(), 1_000 + from).await.expect("readable");
                assert_eq!(timed.map(|found| found.offset), Some(Offset(from)), "{end} {kind}");
                let time = shard.reader().time_at(key(), Offset(from)).await.expect("readable");
                assert_eq!(time, Some(1_000 + from), "{end} {kind}");
            }
            assert_eq!(shard.stats().corrupt_ranges, 0);
        });
    }
}

#[test]
fn timestamp_lookup_never_returns_a_corrupt_batch() {
    // Try corrupt timestamps, a misdirected batch, a wrong leader epoch and zeroes. In each case, the lookup must
    // return the next readable record.
    type Change = fn(&mut [u8], &[(usize, i64)]);
    let changes: [(&str, Change); 5] = [
        ("base timestamp", |bytes, begins| bytes[begins[6].0 + 34] ^= 0x40),
        ("largest timestamp", |bytes, begins| bytes[begins[6].0 + 42] ^= 0x40),
        ("misdirected", |bytes, begins| {
            let moved = bytes[begins[9].0..begins[10].0].to_vec();
            let at = begins[6].0;
            bytes[at..at + moved.len()].copy_from_slice(&moved);
        }),
        ("stale", |bytes, begins| {
            let header = BatchHeader::peek_mut(&mut bytes[begins[6].0..]).expect("a header");
            header.stamp(Offset(begins[6].1), LeaderEpoch(9));
        }),
        ("zeroes", |bytes, begins| bytes[begins[6].0..begins[7].0].fill(0)),
    ];
    for (name, change) in changes {
        let world = closed(12);
        world.run(|inner| async move {
            let disk = inner.disk(POOL);
            let segment = file(bases(&disk).await[1], ".log");
            let mut bytes = bytes_of(&disk, &segment).await;
            let begins = batches(&bytes);
            let due = begins[6].1;
            change(&mut bytes, &begins);
            put(&disk, &segment, &bytes).await;
            let shard = open(&inner).await;
            let found = shard
                .reader()
                .offset_for_time(key(), 1_000 + due)
                .await
                .expect("an answer")
                .expect("a record");
            assert!((due + 1..=due + 6).contains(&found.offset.0), "{name}: {found:?} for {due}");
            assert_eq!(found.timestamp, 1_000 + found.offset.0, "{name}");
            let time =
                shard.reader().time_at(key(), Offset(due)).await.expect("an answer").expect("a record");
            assert!((1_001 + due..=1_006 + due).contains(&time), "{name}: {time} for {due}");
            let newest = shard.reader().max_timestamp(key()).await.expect("an answer").expect("a record");
            assert_eq!(newest.offset, Offset(RECORDS - 1), "{name}");
        });
    }
}

#[test]
fn max_timestamp_lookup_skips_corrupt_batches_after_the_log_start() {
    let world = closed(13);
    world.run(|inner| async move {
        let disk = inner.disk(POOL);
        let last = *bases(&disk).await.last().expect("segments");
        let name = file(last, ".log");
        let mut bytes = bytes_of(&disk, &name).await;
        let begins = batches(&bytes);
        // Corrupt the last batch before the segment's partial last block, because that batch is read from the file
        // after a restart.
        let (at, damaged) = begins[begins.len() - 4];
        bytes[at + 30] ^= 1;
        put(&disk, &name, &bytes).await;
        let shard = open(&inner).await;
        let wants = [storage::shard::DeleteRecords { key: key(), before: Some(Offset(damaged - 1)) }];
        shard.retention().delete_records(&wants).await.pop().expect("an answer").expect("deleted");
        let found = shard.reader().max_timestamp(key()).await.expect("an answer").expect("a record");
        assert_eq!(found.offset, Offset(RECORDS - 1));
        let fetched = shard.read(key(), Offset(damaged), MIB, true).await;
        assert!(matches!(fetched, Err(FetchError::Quarantined(_))));
    });
}

#[test]
fn corrupt_range_survives_a_restart_and_is_deleted_with_its_segment() {
    let world = closed(6);
    let listed = world.run(|inner| async move {
        let disk = inner.disk(POOL);
        let name = file(bases(&disk).await[1], ".log");
        let mut bytes = bytes_of(&disk, &name).await;
        bytes[10_000] ^= 1;
        put(&disk, &name, &bytes).await;
        let shard = open(&inner).await;
        pass(&shard, MIB).await;
        let listed = shard.known_corruptions();
        assert_eq!(listed.len(), 1, "{listed:?}");
        shard.close(inner.now()).await.expect("closed");
        listed
    });
    world.kill();
    world.run(|inner| async move {
        let shard = open(&inner).await;
        assert_eq!(shard.known_corruptions(), listed);
        let [KnownCorruption::Range(_, CorruptRange { end, .. })] = listed[..] else { panic!("{listed:?}") };
        let wants = [storage::shard::DeleteRecords { key: key(), before: Some(Offset(RECORDS - 1)) }];
        shard.retention().delete_records(&wants).await.pop().expect("an answer").expect("deleted");
        shard.retention().apply_retention(inner.now()).await;
        assert!(shard.bounds(key()).expect("hosted").log_start > end);
        assert_eq!(shard.known_corruptions(), []);
    });
}

#[test]
fn timestamp_lookup_finds_records_after_a_corrupt_range() {
    let world = closed(7);
    world.run(|inner| async move {
        let disk = inner.disk(POOL);
        let name = file(bases(&disk).await[1], ".log");
        let mut bytes = bytes_of(&disk, &name).await;
        let begins = batches(&bytes);
        bytes[begins[3].0 + 16] = 7;
        put(&disk, &name, &bytes).await;
        let shard = open(&inner).await;
        let behind = begins[begins.len() - 1].1;
        let found = shard
            .reader()
            .offset_for_time(key(), 1_000 + behind)
            .await
            .expect("an answer")
            .expect("a record");
        assert_eq!(found.offset, Offset(behind));
        let damaged = shard.reader().offset_for_time(key(), 1_000 + begins[3].1).await.expect("an answer");
        assert!(damaged.expect("a record").offset > Offset(begins[3].1), "the next one that can be read");
    });
}

#[test]
fn unreadable_range_fails_reads_until_the_disk_recovers() {
    let world = closed(8);
    world.run(|inner| async move {
        let shard = open(&inner).await;
        inner.faults(|f| (f.eio_ppm, f.eio_ops) = (1_000_000, vec![DiskOp::Read]));
        let refused = shard.read(key(), Offset(40), MIB, true).await;
        let Err(FetchError::Quarantined(range)) = refused else { panic!("it was read") };
        assert_eq!(range.cause, CorruptionCause::Unreadable);
        assert!(shard.bounds(key()).is_ok() && !shard.is_offline());
        inner.faults(|f| f.eio_ppm = 0);
        let later = |ms| base::Now { wall: WallMs(inner.now().wall.0 + ms), ..inner.now() };
        shard.tick(later(1_000));
        assert!(matches!(shard.read(key(), Offset(40), MIB, true).await, Err(FetchError::Quarantined(_))));
        shard.tick(later(60_000));
        let found = pass(&shard, MIB).await;
        assert_eq!((found.read.len() as i64, found.fenced.len()), (RECORDS, 0));
        assert_eq!(shard.known_corruptions(), []);
    });
}

#[test]
fn scrubber_detects_corruption_and_releases_a_restored_range() {
    let world = closed(9);
    world.run(|inner| async move {
        let disk = inner.disk(POOL);
        let name = file(bases(&disk).await[1], ".log");
        let sound = bytes_of(&disk, &name).await;
        let mut bytes = sound.clone();
        bytes[20_000] ^= 4;
        put(&disk, &name, &bytes).await;
        let shard = open_with(&inner, 1 << 20).await;
        run_for(&inner, &shard, 5).await;
        let report = shard.scrubber().scrub_report();
        assert_eq!((report.pass, report.corrupt_ranges, report.in_progress), (1, 1, false), "{report:?}");
        assert!(report.checked > report.total / 2 && report.ended.0 > 0, "{report:?}");
        assert_eq!(shard.known_corruptions().len(), 1);
        assert_eq!(pass(&shard, MIB).await.fenced.len(), 1);
        put(&disk, &name, &sound).await;
        run_for(&inner, &shard, 60).await;
        assert_eq!(shard.scrubber().scrub_report().pass, 2);
        assert_eq!(shard.known_corruptions(), []);
        assert_eq!(pass(&shard, MIB).await.fenced, []);
    });
}

#[test]
fn corruption_deep_in_a_segment_is_verified_without_reading_from_the_start() {
    const LOG: i64 = 300;
    let world = closed_sized(14, 4 << 20, LOG);
    world.run(|inner| async move {
        let disk = inner.disk(POOL);
        let name = file(0, ".log");
        let mut bytes = bytes_of(&disk, &name).await;
        let begins = batches(&bytes);
        let (at, offset) = begins[begins.len() - 20];
        bytes[at + 100] ^= 4;
        put(&disk, &name, &bytes).await;
        let shard = open_sized(&inner, 4 << 20, 200_000).await;
        let before = inner.counters().segment_bytes_read;
        run_for(&inner, &shard, 10).await;
        let read = inner.counters().segment_bytes_read - before;
        let report = shard.scrubber().scrub_report();
        assert_eq!((report.pass, report.in_progress, report.corrupt_ranges), (1, false, 1), "{report:?}");
        assert!(read >= report.total - 8192 && read < report.total + 400_000, "{read} of {}", report.total);
        let [KnownCorruption::Range(_, range)] = shard.known_corruptions()[..] else {
            panic!("{:?}", shard.known_corruptions())
        };
        assert_eq!((range.first, range.end), (Offset(offset), Offset(offset + 1)));
    });
}

#[test]
fn scrubber_respects_its_rate_and_resumes_after_a_restart() {
    let world = closed(10);
    let rate = 40_000;
    let mut checked = 0;
    for life in 0..20 {
        let report = world.run(|inner| async move {
            let shard = open_with(&inner, rate).await;
            run_for(&inner, &shard, 2).await;
            shard.close(inner.now()).await.expect("closed");
            shard.scrubber().scrub_report()
        });
        world.kill();
        assert_eq!(report.pass, 1, "life {life}: {report:?}");
        assert!(report.checked <= checked + 2 * rate + 130_000, "life {life}: {report:?} after {checked}");
        assert!(report.checked > checked || !report.in_progress, "life {life}: {report:?} after {checked}");
        checked = report.checked;
        if !report.in_progress {
            assert_eq!((report.checked, report.corrupt_ranges), (report.total, 0), "every byte once");
            return;
        }
    }
    panic!("no pass came to its end: {checked} bytes");
}
