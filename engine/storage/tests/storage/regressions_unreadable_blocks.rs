//! Regression tests for state that the shard computes while a block is unreadable, and keeps using after the block
//! becomes readable again.

use std::time::Duration;

use ::storage::log::index::{AbortedTxn, Entry};
use ::storage::shard::{DeleteRecords, FetchError, Marker, RecoveryError, Shard, TruncateError};
use base::io::{BLOCK, Disk, DiskOp, FileName, Open};
use base::record::{BatchBuilder, Codec};
use base::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use metadata::config::{Cleanup, TopicSettings};
use sim_machine::faults::{CrashPoint, StepSide};
use sim_machine::script::{hosted, journals, key, produce};
use sim_machine::{PageCorruption, SimDisk, World, script as storage};

/// Batches per segment. Each batch takes two blocks.
const SEGMENT_BATCHES: i64 = 8;
const VALUE_BYTES: usize = 2 * BLOCK - 100;

async fn start(world: &World) -> Result<Shard<SimDisk>, RecoveryError> {
    let segment_bytes = (SEGMENT_BATCHES as usize * 2 * BLOCK) as u32;
    let settings = TopicSettings { segment_bytes, index_interval_bytes: 20_000, ..TopicSettings::default() };
    Ok(storage::start(world, 8 << 20, &hosted(1, &settings), journals(1 << 20)).await?.0)
}

async fn open(world: &World) -> Shard<SimDisk> {
    start(world).await.expect("recovery")
}

/// Restarts the shard, so that none of the log is cached in memory.
async fn reopen(world: &World, shard: Shard<SimDisk>) -> Shard<SimDisk> {
    shard.close(world.now()).await.expect("closed");
    open(world).await
}

fn make_unreadable(world: &World, base: i64, extension: &str, block: u64) {
    let file = FileName::partition_dir(key(0)).join(format_args!("{base:020}.{extension}"));
    world.faults(|f| f.bad_blocks.entry(file).or_default().extend([block]));
}

/// Clears all bad blocks, and waits until the shard retries unreadable ranges.
async fn heal(world: &World, shard: &Shard<SimDisk>) {
    world.faults(|f| f.bad_blocks.clear());
    world.sleep(Duration::from_secs(11)).await;
    shard.tick(world.now());
}

/// Builds a batch of one record. If `sequence` is set, the batch belongs to a transaction of producer 1.
fn batch(time: i64, sequence: Option<i32>) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Codec::None);
    if let Some(sequence) = sequence {
        builder.set_producer(ProducerId(1), ProducerEpoch(0), sequence);
        builder.set_transactional(true);
    }
    builder.push(time, None, Some(&[7; VALUE_BYTES]), &[]);
    builder.finish()
}

/// Regression test: truncation recomputed a segment's maximum timestamp from the readable batches only, so timestamp
/// lookups never again found the batches that had been unreadable.
#[test]
fn timestamp_lookup_finds_batches_that_were_unreadable_during_truncation() {
    // Two segments remain after truncation, and either may hold the newest remaining record. The truncated records
    // are newer still.
    const LEFT: i64 = 2 * SEGMENT_BATCHES - 1;
    let mut cuts = 0;
    for (youngest, block) in (3..LEFT).flat_map(|youngest| (0..14).map(move |block| (youngest, block))) {
        let time = move |offset: i64| match offset {
            LEFT.. => 9_000,
            _ if offset == youngest => 5_000,
            _ => 1_000 + offset,
        };
        cuts += World::new(block).run(async move |w| {
            let shard = open(&w).await;
            for offset in 0..LEFT + 4 {
                produce(&w, &shard, key(0), &batch(time(offset), None)).await;
            }
            let shard = reopen(&w, shard).await;
            make_unreadable(&w, SEGMENT_BATCHES, "log", block);
            // Without the time index, truncation must scan the whole segment.
            make_unreadable(&w, SEGMENT_BATCHES, "timeindex", 0);
            if shard.truncate(key(0), Offset(LEFT), LeaderEpoch(0)).await.is_err() {
                return 0;
            }
            heal(&w, &shard).await;
            let case = format!("the youngest at {youngest}, without block {block}");
            for offset in 0..LEFT {
                shard.read(key(0), Offset(offset), 1, true).await.expect("it can be read again");
            }
            for wanted in (0..=LEFT).map(time) {
                let found =
                    shard.reader().offset_for_time(key(0), wanted).await.expect("read").map(|f| f.offset.0);
                assert_eq!(found, (0..LEFT).find(|offset| time(*offset) >= wanted), "time {wanted}, {case}");
            }
            let found = shard.reader().max_timestamp(key(0)).await.expect("read");
            assert_eq!(found.map(|found| found.offset.0), Some(youngest), "{case}");
            1
        });
    }
    assert!(cuts > 100, "only {cuts} logs were cut");
}

/// Commits or aborts the transaction of producer 1.
async fn end(world: &World, shard: &Shard<SimDisk>, committed: bool) {
    let marker =
        Marker { producer_id: 1, producer_epoch: 0, coordinator_epoch: 0, committed, transaction_version: 0 };
    let appended = shard.appender().end_transaction(world.now(), key(0), marker).expect("taken");
    shard.until_durable(appended.ticket).await.expect("online");
}

/// Commits more transactions than the partition keeps in memory, starting at sequence number `first`.
async fn commit_many(world: &World, shard: &Shard<SimDisk>, first: i32) {
    for sequence in first..first + 600 {
        produce(world, shard, key(0), &batch(world.now().wall.0, Some(sequence))).await;
        end(world, shard, true).await;
    }
}

/// Creates a log with an aborted transaction at offsets 0 and 1, its marker at offset 2 in block 3, and
/// non-transactional records at 3 to 7. Enough transactions follow to evict the aborted one from memory.
async fn with_an_old_abort(world: &World) -> Shard<SimDisk> {
    let shard = open(world).await;
    for sequence in 0..2 {
        produce(world, &shard, key(0), &batch(world.now().wall.0, Some(sequence))).await;
    }
    end(world, &shard, false).await;
    for _ in 3..8 {
        produce(world, &shard, key(0), &batch(world.now().wall.0, None)).await;
    }
    commit_many(world, &shard, 2).await;
    reopen(world, shard).await
}

/// Regression test: an unreadable `.txnindex` was rebuilt from the segment, skipping the unreadable block that held
/// the abort marker.
#[test]
fn aborted_records_stay_hidden_if_marker_and_txnindex_are_unreadable() {
    World::new(1).run(async |w| {
        let shard = with_an_old_abort(&w).await;
        let aborted = async || {
            let fetched = shard.read_committed(key(0), Offset(0), 1, true).await?;
            Ok::<Vec<_>, FetchError>(fetched.aborted.iter().map(|txn| txn.first).collect())
        };
        make_unreadable(&w, 0, "txnindex", 0);
        make_unreadable(&w, 0, "log", 3);
        let told = aborted().await;
        assert!(matches!(told, Err(FetchError::Quarantined(_))), "{told:?}");
        assert!(shard.read(key(0), Offset(0), 1, true).await.is_ok(), "other readers go on");
        heal(&w, &shard).await;
        make_unreadable(&w, 0, "txnindex", 0);
        assert_eq!(aborted().await, Ok(vec![Offset(0)]));
    });
}

/// Regression test: truncation missed an unreadable marker, so the transaction stayed open and the last stable offset
/// never advanced.
#[test]
fn truncation_fails_while_a_transaction_marker_is_unreadable() {
    World::new(1).run(async |w| {
        let shard = with_an_old_abort(&w).await;
        make_unreadable(&w, 0, "log", 3);
        let cut = shard.truncate(key(0), Offset(7), LeaderEpoch(0)).await;
        assert!(
            matches!(cut, Err(TruncateError::Quarantined(_))),
            "{cut:?}, {:?}",
            shard.appender().open_transaction(key(0), 1)
        );
        heal(&w, &shard).await;
        assert_eq!(shard.truncate(key(0), Offset(7), LeaderEpoch(0)).await, Ok(()));
        assert_eq!(shard.appender().last_stable_offset(key(0)), Some(Offset(7)));
    });
}

/// Regression test: with a corrupt index entry, a read started at the beginning of the segment and hit an unreadable
/// block. The verifier started at the previous index entry and found nothing to quarantine, so reads of an intact
/// record always failed.
#[test]
fn read_with_a_corrupt_index_entry_skips_earlier_unreadable_blocks() {
    for seed in 0..40 {
        let world = World::new(seed);
        world.run(async |w| {
            let shard = open(&w).await;
            for _ in 0..=SEGMENT_BATCHES {
                produce(&w, &shard, key(0), &batch(1_000, None)).await;
            }
            shard.close(w.now()).await.expect("closed");
        });
        world.crash();
        let index = FileName::partition_dir(key(0)).join(format_args!("{:020}.index", 0));
        assert!(world.harm(index.as_str(), 0, PageCorruption::Bit));
        make_unreadable(&world, 0, "log", 1);
        let last = Offset(SEGMENT_BATCHES - 1);
        let read = world.run(async move |w| open(&w).await.read(key(0), last, 1, true).await.map(|f| f.next));
        assert_eq!(read, Ok(last.plus(1)), "seed {seed}");
    }
}

/// Regression test: the flush of a truncation's frame failed. Recovery applied the frame anyway, deleted the later
/// segments and lost power. The next recovery expected the full log, because the disk had dropped the frame, or
/// because a previously unreadable journal header invalidated it.
#[test]
fn truncation_applied_by_one_recovery_is_not_undone_by_the_next() {
    const END: i64 = 3 * SEGMENT_BATCHES;
    let mut ends = std::collections::BTreeSet::new();
    let steps = (1..5).flat_map(|killed| (1..24).map(move |stopped| (killed, stopped)));
    for ((killed, stopped), unread) in steps.flat_map(|steps| (0..4).map(move |unread| (steps, unread))) {
        let world = World::new(stopped);
        let inner = world.clone();
        world.run_until_crash_point(async move {
            let shard = open(&inner).await;
            for _ in 0..=END {
                produce(&inner, &shard, key(0), &batch(1_000, None)).await;
            }
            // This first truncation switches the journal to a file that can hold state entries.
            shard.truncate(key(0), Offset(END), LeaderEpoch(0)).await.expect("cut");
            inner.sleep(Duration::from_secs(1)).await;
            inner.faults(|f| (f.eio_ppm, f.eio_ops) = (1_000_000, vec![DiskOp::Flush]));
            let cutting = shard.clone();
            inner.spawn(async move { drop(cutting.truncate(key(0), Offset(2), LeaderEpoch(0)).await) });
            while shard.stats().journals_failed == 0 {
                inner.sleep(Duration::from_micros(5)).await;
            }
            inner.faults(|f| f.eio_ppm = 0);
            inner.set_crash_point(Some(CrashPoint {
                step: inner.persist_steps() + killed,
                side: StepSide::Before,
            }));
            inner.sleep(Duration::from_secs(5)).await;
        });
        world.kill();
        let journal = FileName::new(format!("cores/0/journal-{unread:08}"));
        world.faults(|f| f.bad_blocks.entry(journal).or_default().extend([0]));
        world.set_crash_point(Some(CrashPoint {
            step: world.persist_steps() + stopped,
            side: StepSide::After,
        }));
        let inner = world.clone();
        // This recovery fails if the file has no first frame to substitute for its unreadable header.
        world.run_until_crash_point(async move { drop(start(&inner).await) });
        world.set_crash_point(None);
        world.crash();
        world.faults(|f| f.bad_blocks.clear());
        let case = format!("killed at {killed}, stopped at {stopped}, without journal {unread}");
        ends.insert(world.run(async move |w| {
            let shard = open(&w).await;
            let end = shard.bounds(key(0)).expect("hosted").high_watermark.0;
            for offset in 0..end {
                let read = shard.read(key(0), Offset(offset), 1, true).await.map(|fetched| fetched.next);
                assert_eq!(read, Ok(Offset(offset + 1)), "{case}");
            }
            end
        }));
    }
    assert_eq!(ends, [2, END].into(), "it is cut in some runs, and whole in the others");
}

/// Flips one bit in the first segment's file with the given extension.
async fn flip(world: &World, extension: &str, at: usize, bit: u8) {
    let (disk, name) = (world.disk(8 << 20), format!("{:020}.{extension}", 0));
    let file = disk.open(&FileName::partition_dir(key(0)).join(name), Open::Existing).await.expect("there");
    let (len, place) = (disk.len(&file).await.expect("a length"), (at / BLOCK * BLOCK) as u64);
    let read = disk.read(&file, place, BLOCK).await.expect("read");
    let mut block = disk.take(BLOCK).expect("room");
    block[..BLOCK].fill(0);
    block[..read.len()].copy_from_slice(&read);
    block[at % BLOCK] ^= bit;
    disk.write(&file, place, disk.seal(block, BLOCK)).await.expect("written");
    disk.truncate(&file, len).await.expect("cut");
}

/// Regression test: the `.txnindex` format has no checksum. A bit flip changed an aborted transaction's producer ID
/// or raised its first offset, and truncation then kept the corrupt entry.
#[test]
fn aborted_records_stay_hidden_after_a_bit_flip_in_the_txnindex() {
    World::new(1).run(async |w| {
        let shard = with_an_old_abort(&w).await;
        let aborted = async || shard.read_committed(key(0), Offset(0), 1, true).await.expect("read").aborted;
        let sound = aborted().await;
        assert_eq!(sound.iter().map(|txn| (txn.producer, txn.first.0)).collect::<Vec<_>>(), [(1, 0)]);
        for at in 0..AbortedTxn::BYTES {
            flip(&w, "txnindex", at, 1).await;
            assert_eq!(aborted().await, sound, "byte {at}");
            flip(&w, "txnindex", at, 1).await;
        }
        flip(&w, "txnindex", 9, 1).await;
        shard.truncate(key(0), Offset(7), LeaderEpoch(0)).await.expect("cut");
        produce(&w, &shard, key(0), &batch(w.now().wall.0, None)).await;
        shard.close(w.now()).await.expect("closed");
        let files = w.files(|name| name.ends_with(".txnindex"));
        let entries: Vec<_> = files.iter().map(|(_, bytes)| AbortedTxn::read(bytes)).collect();
        assert_eq!(entries, sound, "what the cut has left");
    });
}

/// Regression test: a segment scan treated a transient read error as corruption, although the verifier found none.
/// The fetch returned `CORRUPT_MESSAGE`, which is fatal for a consumer.
#[test]
fn transient_read_error_is_not_reported_as_corruption() {
    World::new(1).run(async |w| {
        let mut shard = with_an_old_abort(&w).await;
        make_unreadable(&w, 0, "txnindex", 0);
        let mut refused = 0;
        for failing in 0..32 {
            shard = reopen(&w, shard).await;
            let op = w.counters().ops + failing;
            w.faults(|f| f.eio_at = [op].into());
            let read =
                shard.read_committed(key(0), Offset(0), 1, true).await.map(|fetched| fetched.aborted.len());
            assert!(matches!(read, Ok(1) | Err(FetchError::Disk(_))), "operation {failing}: {read:?}");
            refused += u32::from(read.is_err());
            w.faults(|f| f.eio_at.clear());
        }
        assert!(refused > 0, "no read met the fault");
    });
}

/// Regression test: an unreadable range was retried only by reads inside it. A read from the compaction gap just
/// before the range therefore failed permanently.
#[test]
fn read_in_a_gap_before_an_unreadable_range_succeeds_once_the_disk_recovers() {
    let mut refused = 0;
    for seed in 0..200 {
        refused += World::new(seed).run(async move |w| {
            let settings = TopicSettings {
                cleanup: Cleanup::Compact,
                segment_bytes: 8 * BLOCK as u32,
                min_cleanable_dirty_ppm: 0,
                index_interval_bytes: 100,
                ..TopicSettings::default()
            };
            let open = async || storage::open(&w, 8 << 20, &hosted(1, &settings), journals(1 << 20)).await.0;
            let shard = open().await;
            // Compaction removes offset 1, because offset 2 has the same key. Offset 3 starts a new segment.
            for (id, bytes) in [(0, BLOCK), (1, 10), (1, 4 * BLOCK), (2, 7 * BLOCK)] {
                let mut builder = BatchBuilder::new(Codec::None);
                builder.push(w.now().wall.0, Some(&[id]), Some(&vec![7; bytes]), &[]);
                produce(&w, &shard, key(0), &builder.finish()).await;
            }
            w.run_cleaner(&shard);
            w.run_clock(&shard, Duration::from_millis(100));
            while shard.stats().compaction_records_dropped == 0 {
                w.sleep(Duration::from_millis(100)).await;
            }
            shard.close(w.now()).await.expect("closed");
            let shard = open().await;
            // The test needs a quarantined range that starts right after the compaction gap. That happens only if the
            // indexed batch is read successfully once and a later read of it fails, so make reads fail at random.
            w.faults(|f| (f.eio_ppm, f.eio_ops) = (400_000, vec![DiskOp::Read]));
            let read = shard.read(key(0), Offset(2), 1, true).await;
            let was_refused = matches!(read, Err(FetchError::Quarantined(range)) if range.first == Offset(2));
            w.faults(|f| f.eio_ppm = 0);
            heal(&w, &shard).await;
            let read = shard.read(key(0), Offset(1), 1, true).await.map(|fetched| fetched.next);
            assert_eq!(read, Ok(Offset(3)), "seed {seed}");
            u32::from(was_refused)
        });
    }
    assert!(refused > 0, "no range began behind the gap");
}

/// Regression test: an unreadable `.txnindex` was rebuilt from batch headers that had not been verified.
#[test]
fn aborted_records_stay_hidden_with_a_corrupt_marker_and_no_txnindex() {
    // Make the marker's producer ID negative, or clear its control flag.
    const PRODUCER_AT: usize = 43;
    const ATTRIBUTES_AT: usize = 21;
    for (at, bit) in [(PRODUCER_AT, 0x80), (ATTRIBUTES_AT + 1, 0x20)] {
        World::new(1).run(async move |w| {
            let shard = with_an_old_abort(&w).await;
            make_unreadable(&w, 0, "txnindex", 0);
            flip(&w, "log", 2 * batch(0, Some(0)).len() + at, bit).await;
            let told = shard.read_committed(key(0), Offset(0), 1, true).await.map(|fetched| fetched.aborted);
            assert!(matches!(told, Err(FetchError::Quarantined(_))), "byte {at}: {told:?}");
        });
    }
}

/// The offset of the abort marker in [`with_a_long_abort`].
const MARKER: i64 = 6 * SEGMENT_BATCHES + 1;

/// Creates a log with an old aborted transaction that spans seven segments. Its `.txnindex` and the last five
/// producer snapshots are unreadable.
async fn with_a_long_abort(world: &World) -> Shard<SimDisk> {
    let shard = open(world).await;
    for sequence in 0..MARKER as i32 {
        produce(world, &shard, key(0), &batch(world.now().wall.0, Some(sequence))).await;
    }
    end(world, &shard, false).await;
    commit_many(world, &shard, MARKER as i32).await;
    let shard = reopen(world, shard).await;
    make_unreadable(world, 6 * SEGMENT_BATCHES, "txnindex", 0);
    (2..=6).for_each(|segment| make_unreadable(world, segment * SEGMENT_BATCHES, "snapshot", 0));
    shard
}

/// Regression test: the `.txnindex` rebuild skipped corrupt producer snapshots, but failed on unreadable ones.
#[test]
fn txnindex_rebuild_falls_back_to_an_earlier_readable_snapshot() {
    World::new(1).run(async |w| {
        let shard = with_a_long_abort(&w).await;
        let told = shard.read_committed(key(0), Offset(0), 1, true).await.expect("read").aborted;
        assert_eq!(told.iter().map(|txn| (txn.first.0, txn.last.0)).collect::<Vec<_>>(), [(0, MARKER)]);
    });
}

/// Regression test: retention deleted an old segment during a `.txnindex` rebuild. A fetch at a much later offset got
/// `OFFSET_OUT_OF_RANGE`, which makes a consumer reset its position.
#[test]
fn retention_during_a_txnindex_rebuild_does_not_cause_out_of_range() {
    const FROM: i64 = 3 * SEGMENT_BATCHES;
    World::new(1).run(async |w| {
        let shard = with_a_long_abort(&w).await;
        w.faults(|f| f.reads_late = Duration::from_millis(100));
        let reader = shard.clone();
        let read = w.start(async move {
            let told =
                reader.read_committed(key(0), Offset(MARKER - 1), 1, true).await.expect("read").aborted;
            assert_eq!(told.iter().map(|txn| (txn.first.0, txn.last.0)).collect::<Vec<_>>(), [(0, MARKER)]);
        });
        w.sleep(Duration::from_secs(2)).await;
        assert!(!read.is_ready(), "it is at the first of the segments");
        let want = DeleteRecords { key: key(0), before: Some(Offset(FROM)) };
        assert_eq!(shard.retention().delete_records(&[want]).await, [Ok(Offset(FROM))]);
        w.faults(|f| f.bad_blocks.retain(|name, _| !name.base().starts_with(&format!("{FROM:020}"))));
        shard.retention().apply_retention(w.now()).await;
        while !read.is_ready() {
            w.sleep(Duration::from_millis(100)).await;
        }
    });
}

/// With an earlier batch as its last, the producer's next batch would always be rejected. Without any state, its retry
/// would be appended again.
#[test]
fn truncation_fails_while_the_last_batch_of_a_producer_is_unreadable() {
    let idempotent = |sequence| {
        let mut builder = BatchBuilder::new(Codec::None);
        builder.set_producer(ProducerId(1), ProducerEpoch(0), sequence);
        builder.push(1_000, None, Some(&[7; VALUE_BYTES]), &[]);
        builder.finish()
    };
    World::new(1).run(async move |w| {
        let shard = open(&w).await;
        let others = (2..7).map(|_| batch(1_000, None));
        // Truncate more batches than the partition remembers per producer.
        for batch in (0..2).map(idempotent).chain(others).chain((2..10).map(idempotent)) {
            produce(&w, &shard, key(0), &batch).await;
        }
        let shard = reopen(&w, shard).await;
        // The producer's last remaining batch has sequence number 1 and is in block 3.
        make_unreadable(&w, 0, "log", 3);
        let result = shard.truncate(key(0), Offset(7), LeaderEpoch(0)).await;
        assert!(matches!(result, Err(TruncateError::Quarantined(_))), "{result:?}");
        heal(&w, &shard).await;
        shard.truncate(key(0), Offset(7), LeaderEpoch(0)).await.expect("the log is readable");
        let offset_of =
            |sequence| Some(shard.append(w.now(), key(0), &idempotent(sequence)).ok()?.base_offset.0);
        assert_eq!([1, 3, 2].map(offset_of), [Some(1), None, Some(7)]);
    });
}

/// Regression test: a corrupt index entry had the segment's base offset, and looking up its predecessor returned the
/// index's last entry. The verifier then started after the corrupt batch and never quarantined it.
#[test]
fn corruption_is_quarantined_after_an_index_entry_with_the_base_offset() {
    World::new(1).run(async |w| {
        let shard = open(&w).await;
        for _ in 0..=SEGMENT_BATCHES {
            produce(&w, &shard, key(0), &batch(1_000, None)).await;
        }
        let shard = reopen(&w, shard).await;
        // The index has entries for offsets 3 and 6. Change the first to 0.
        flip(&w, "index", 3, 3).await;
        flip(&w, "log", 9 * BLOCK, 1).await;
        let read = shard.read(key(0), Offset(4), 1, true).await.map(|fetched| fetched.next);
        let Err(FetchError::Quarantined(range)) = read else { panic!("{read:?}") };
        assert_eq!((range.first, range.end), (Offset(4), Offset(5)));
    });
}
