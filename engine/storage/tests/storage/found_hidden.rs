//! Regression tests for state that is derived while a block is unreadable and still used once it is readable again.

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

/// Batches of a segment, each of two blocks.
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

/// A shard that has nothing of the log in memory.
async fn reopen(world: &World, shard: Shard<SimDisk>) -> Shard<SimDisk> {
    shard.close(world.now()).await.expect("closed");
    open(world).await
}

fn make_unreadable(world: &World, base: i64, extension: &str, block: u64) {
    let file = FileName::partition_dir(key(0)).join(format_args!("{base:020}.{extension}"));
    world.faults(|f| f.bad_blocks.entry(file).or_default().extend([block]));
}

/// Every block can be read, and the disk is asked again.
async fn heal(world: &World, shard: &Shard<SimDisk>) {
    world.faults(|f| f.bad_blocks.clear());
    world.sleep(Duration::from_secs(11)).await;
    shard.tick(world.now());
}

/// A batch of one record; with a sequence it is of producer 1's transaction.
fn batch(time: i64, sequence: Option<i32>) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Codec::None);
    if let Some(sequence) = sequence {
        builder.set_producer(ProducerId(1), ProducerEpoch(0), sequence);
        builder.set_transactional(true);
    }
    builder.push(time, None, Some(&[7; VALUE_BYTES]), &[]);
    builder.finish()
}

/// A cut counted the times of the batches that it could read. The others were never found by theirs again.
#[test]
fn batches_that_a_cut_could_not_read_are_found_by_their_times() {
    // Two segments are left. The youngest record lies in the second or in the first, and what is cut is younger still.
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
            // Without it the whole segment is counted.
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

/// Ends producer 1's transaction.
async fn end(world: &World, shard: &Shard<SimDisk>, committed: bool) {
    let marker =
        Marker { producer_id: 1, producer_epoch: 0, coordinator_epoch: 0, committed, transaction_version: 0 };
    let appended = shard.appender().end_transaction(world.now(), key(0), marker).expect("taken");
    shard.until_durable(appended.ticket).await.expect("online");
}

/// Commits more transactions than memory holds the ends of, from this sequence on.
async fn commit_many(world: &World, shard: &Shard<SimDisk>, first: i32) {
    for sequence in first..first + 600 {
        produce(world, shard, key(0), &batch(world.now().wall.0, Some(sequence))).await;
        end(world, shard, true).await;
    }
}

/// Offsets 0 and 1 are of a transaction, and 2 aborts it, in block 3; 3 to 7 are of nobody's. More ends follow than memory holds.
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

/// The segment stood in for its index of aborted transactions, without the block that held the marker.
#[test]
fn aborted_records_are_not_shown_while_neither_their_marker_nor_its_index_can_be_read() {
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

/// The transaction was open for ever afterwards, and nothing behind its first record was shown.
#[test]
fn a_cut_waits_for_the_marker_that_it_cannot_read() {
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

/// The entry for the reader's offset was damaged, so it began at the segment's start, where a block could not be read. A closer
/// look began at the entry before and found nothing to list: an intact record was refused for ever.
#[test]
fn a_reader_whose_index_entry_is_damaged_comes_past_what_cannot_be_read_below() {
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

/// The flush of a cut's frame failed. A start read it all the same, removed the segments behind the cut, and lost its power.
/// The next one went on with the whole log: the disk had let go of the frame, or the header of another file, which the first
/// start could not read, called it void.
#[test]
fn a_cut_that_one_start_carried_out_is_not_void_for_the_next() {
    const END: i64 = 3 * SEGMENT_BATCHES;
    let mut ends = std::collections::BTreeSet::new();
    let steps = (1..5).flat_map(|killed| (1..24).map(move |stopped| (killed, stopped)));
    for ((killed, stopped), unread) in steps.flat_map(|steps| (0..4).map(move |unread| (steps, unread))) {
        let world = World::new(stopped);
        let inner = world.clone();
        world.run_until_cut(async move {
            let shard = open(&inner).await;
            for _ in 0..=END {
                produce(&inner, &shard, key(0), &batch(1_000, None)).await;
            }
            // The journal's file takes states from then on.
            shard.truncate(key(0), Offset(END), LeaderEpoch(0)).await.expect("cut");
            inner.sleep(Duration::from_secs(1)).await;
            inner.faults(|f| (f.eio_ppm, f.eio_ops) = (1_000_000, vec![DiskOp::Flush]));
            let cutting = shard.clone();
            inner.spawn(async move { drop(cutting.truncate(key(0), Offset(2), LeaderEpoch(0)).await) });
            while shard.stats().journals_failed == 0 {
                inner.sleep(Duration::from_micros(5)).await;
            }
            inner.faults(|f| f.eio_ppm = 0);
            inner.cut_at(Some(CrashPoint { step: inner.persist_steps() + killed, side: StepSide::Before }));
            inner.sleep(Duration::from_secs(5)).await;
        });
        world.kill();
        let journal = FileName::new(format!("cores/0/journal-{unread:08}"));
        world.faults(|f| f.bad_blocks.entry(journal).or_default().extend([0]));
        world.cut_at(Some(CrashPoint { step: world.persist_steps() + stopped, side: StepSide::After }));
        let inner = world.clone();
        // It is refused where no first frame tells what the header said.
        world.run_until_cut(async move { drop(start(&inner).await) });
        world.cut_at(None);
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

/// Changes a bit of a byte of a file of the first segment.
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

/// The index has no checksum of its own: it named another producer, or a later first record, and a cut took that over.
#[test]
fn aborted_records_are_not_shown_for_a_wrong_bit_in_their_index() {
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

/// A walk over a segment took a read that failed once for damage, and a closer look found none. That was told as CORRUPT_MESSAGE,
/// which ends a consumer.
#[test]
fn a_read_that_fails_once_is_not_told_as_damage() {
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

/// The disk is asked again for a range by who reads in it. A reader in the gap that compaction left before it was refused for ever.
#[test]
fn a_reader_in_a_gap_before_what_could_not_be_read_goes_on_when_it_can() {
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
            // Offset 1 goes for the sake of 2; 3 begins another segment.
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
            // The range begins behind the gap where the batch that the index names holds once, and then cannot be read.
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

/// The segment stood in for its index by the headers of its batches, and nothing vouched for those.
#[test]
fn aborted_records_are_not_shown_for_a_wrong_bit_in_the_marker_that_stands_in_for_their_index() {
    // The marker gets a negative producer, or is no control batch any more.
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

/// The offset of the marker of [`with_a_long_abort`].
const MARKER: i64 = 6 * SEGMENT_BATCHES + 1;

/// One transaction over seven segments was aborted long ago. Its index cannot be read, nor can the last five snapshots.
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

/// A snapshot that did not verify was passed over, and one that the disk could not read was not.
#[test]
fn an_earlier_snapshot_stands_in_for_those_that_cannot_be_read() {
    World::new(1).run(async |w| {
        let shard = with_a_long_abort(&w).await;
        let told = shard.read_committed(key(0), Offset(0), 1, true).await.expect("read").aborted;
        assert_eq!(told.iter().map(|txn| (txn.first.0, txn.last.0)).collect::<Vec<_>>(), [(0, MARKER)]);
    });
}

/// A reader was told that its offset was out of range, for a segment far below it had gone: a consumer jumps then.
#[test]
fn retention_of_what_stands_in_for_an_index_does_not_put_a_reader_out_of_range() {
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

/// A cut took the last batch of a producer that it could read for the last one. The next was refused for ever.
#[test]
fn a_producer_whose_last_batch_a_cut_cannot_read_goes_on() {
    let idempotent = |sequence| {
        let mut builder = BatchBuilder::new(Codec::None);
        builder.set_producer(ProducerId(1), ProducerEpoch(0), sequence);
        builder.push(1_000, None, Some(&[7; VALUE_BYTES]), &[]);
        builder.finish()
    };
    // Whether a batch is taken behind the cut. The producer's last one before it has sequence 1, and lies in block 3.
    let is_taken = |is_hidden: bool, sequence| {
        World::new(1).run(async move |w| {
            let shard = open(&w).await;
            let others = (2..7).map(|_| batch(1_000, None));
            // More are cut off than a partition remembers of a producer.
            for batch in (0..2).map(idempotent).chain(others).chain((2..10).map(idempotent)) {
                produce(&w, &shard, key(0), &batch).await;
            }
            let shard = reopen(&w, shard).await;
            if is_hidden {
                make_unreadable(&w, 0, "log", 3);
            }
            shard.truncate(key(0), Offset(7), LeaderEpoch(0)).await.expect("cut");
            shard.append(w.now(), key(0), &idempotent(sequence)).is_ok()
        })
    };
    assert_eq!([2, 3].map(|sequence| is_taken(false, sequence)), [true, false]);
    assert_eq!(
        [2, 3].map(|sequence| is_taken(true, sequence)),
        [true, true],
        "it is forgotten: any may come"
    );
}

/// Before an entry that named the segment's first offset, the last one of the index was found. The closer look began behind the
/// damage then, so that it was never listed.
#[test]
fn damage_is_listed_behind_an_index_entry_that_names_the_first_offset() {
    World::new(1).run(async |w| {
        let shard = open(&w).await;
        for _ in 0..=SEGMENT_BATCHES {
            produce(&w, &shard, key(0), &batch(1_000, None)).await;
        }
        let shard = reopen(&w, shard).await;
        // The entries are of offsets 3 and 6.
        flip(&w, "index", 3, 3).await;
        flip(&w, "log", 9 * BLOCK, 1).await;
        let read = shard.read(key(0), Offset(4), 1, true).await.map(|fetched| fetched.next);
        let Err(FetchError::Quarantined(range)) = read else { panic!("{read:?}") };
        assert_eq!((range.first, range.end), (Offset(4), Offset(5)));
    });
}
