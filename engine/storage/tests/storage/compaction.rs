//! Tests compaction with a power loss or a kill at every step.
//!
//! After each recovery, the log must hold either its complete previous contents or the complete compacted result. No
//! temporary files may remain, and another compaction must leave the latest record of each key.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use ::storage::partition::HostedPartition;
use ::storage::shard::{DeleteRecords, LogLoader, Shard};
use base::io::{Disk, DiskOp, FileName};
use base::record::{BatchBuilder, BatchHeader, Codec, Records, crc_matches, payload};
use base::{CoreId, Offset, ProducerEpoch, ProducerId};
use metadata::config::{CleanerSettings, Cleanup, TopicSettings};
use sim_machine::script::{journals, key, on_core};
use sim_machine::{SimDisk, World, joined, script as storage};

const MIB: usize = 1 << 20;
const SEGMENT_BYTES: u32 = 24_000;
/// The set of keys changes after this many records, so that some keys do not occur at the end of the log.
const RECORDS_OF_KEYS: i64 = 75;
const KEYS: i64 = 7;
const DAY: u64 = 86_400_000;

fn settings() -> TopicSettings {
    TopicSettings {
        cleanup: Cleanup::Compact,
        segment_bytes: SEGMENT_BYTES,
        min_cleanable_dirty_ppm: 0,
        delete_retention_ms: DAY,
        index_interval_bytes: 1_000,
        ..TopicSettings::default()
    }
}

fn hosted(settings: &TopicSettings) -> HostedPartition {
    on_core(0, key(0), settings)
}

/// Recovers a shard and starts its background tasks, with compaction initially disabled.
async fn open(world: &World, topic: &TopicSettings) -> Shard<SimDisk> {
    let (shard, report) = storage::open(world, 8 * MIB, &[hosted(topic)], journals(MIB as u64)).await;
    assert_eq!(report.partitions_quarantined, []);
    cleaner(&shard, false);
    world.run_cleaner(&shard);
    world.run_clock(&shard, Duration::from_millis(5));
    shard
}

fn cleaner(shard: &Shard<SimDisk>, enabled: bool) {
    shard.cleaner().set_cleaner(CleanerSettings {
        enabled,
        backoff: Duration::from_millis(1),
        ..CleanerSettings::default()
    });
}

type Value = Option<Vec<u8>>;

/// The key and value of each acknowledged record, by offset.
type Told = BTreeMap<i64, (i64, Value)>;

/// Appends batches of three records, using a few keys at a time and every codec. One record in five is a tombstone.
async fn produce(world: &World, shard: &Shard<SimDisk>, told: &mut Told, batches: i64) {
    const CODECS: [Codec; 5] = [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd];
    for _ in 0..batches {
        let from = shard.bounds(key(0)).expect("hosted").high_watermark.0;
        let mut builder = BatchBuilder::new(CODECS[(from % 5) as usize]);
        if from % 2 == 0 {
            // Each batch has its own producer, so its sequence number is always 0.
            builder.set_producer(ProducerId(from), ProducerEpoch(0), 0);
        }
        for offset in from..from + 3 {
            let value = (offset % 5 != 4).then(|| vec![world.random(|r| r.bits() as u8); 1_000]);
            let key = offset / RECORDS_OF_KEYS * KEYS + (offset * 5 + offset / 9) % KEYS;
            builder.push(1_000 + offset, Some(&key.to_be_bytes()), value.as_deref(), &[]);
            told.insert(offset, (key, value));
        }
        let appended = shard.append(world.now(), key(0), &builder.finish()).expect("room");
        assert_eq!(appended.base_offset, Offset(from));
        shard.until_durable(appended.ticket).await.expect("online");
    }
}

/// Reads the whole log and verifies the records.
async fn read(shard: &Shard<SimDisk>, told: &Told) -> Told {
    let bounds = shard.bounds(key(0)).expect("hosted");
    let (left, next) = read_some(shard, told, bounds.log_start.0, 50_000, u32::MAX).await;
    assert_eq!(next, bounds.high_watermark.0);
    left
}

/// Makes up to `reads` reads starting at `next`, and verifies the records. Each read returns at least one batch, and
/// otherwise at most `bytes`. Returns the records and the next offset to read.
async fn read_some(
    shard: &Shard<SimDisk>,
    told: &Told,
    mut next: i64,
    bytes: usize,
    mut reads: u32,
) -> (Told, i64) {
    let bounds = shard.bounds(key(0)).expect("hosted");
    let mut left = Told::new();
    while next < bounds.high_watermark.0 && reads > 0 {
        reads -= 1;
        let fetched = shard.read(key(0), Offset(next), bytes, true).await.expect("readable");
        let bytes = joined(&fetched.slices);
        assert!(!bytes.is_empty(), "something stands at {next} or above");
        let mut rest = &bytes[..];
        while let Some(header) = BatchHeader::peek(rest) {
            let (batch, after) = rest.split_at(header.total_bytes().expect("whole"));
            assert!(crc_matches(batch));
            assert!(header.last_offset().0 >= next, "only what was asked for");
            let records = payload(batch, MIB).expect("it inflates");
            for record in Records::of(header, &records).map(|r| r.expect("walked")) {
                let id = i64::from_be_bytes(record.key.expect("keyed").try_into().expect("ours"));
                let is = (id, record.value.map(<[u8]>::to_vec));
                assert_eq!(told.get(&record.offset.0), Some(&is), "as it was acknowledged");
                assert_eq!(record.timestamp, 1_000 + record.offset.0);
                left.insert(record.offset.0, is);
            }
            next = header.next_offset().0;
            rest = after;
        }
    }
    (left, next)
}

fn fold(told: &Told) -> BTreeMap<i64, i64> {
    told.iter().map(|(offset, (key, _))| (*key, *offset)).collect()
}

/// Asserts that the log has the latest record of each key.
fn check_latest(left: &Told, told: &Told) {
    for (key, offset) in fold(told) {
        assert!(left.contains_key(&offset), "the latest of key {key} is at {offset}");
    }
}

/// Asserts that the closed segments hold exactly the latest acknowledged record of each key.
async fn check_compacted(disk: &SimDisk, left: &Told, told: &Told) {
    let dir = FileName::partition_dir(key(0));
    let logs = disk.list(&dir).await.expect("listed");
    let logs = logs.iter().filter(|e| e.name.base().ends_with(".log"));
    let active: i64 = logs.map(|e| e.name.base()[..20].parse().expect("an offset")).max().expect("a segment");
    let closed: Told = told.range(..active).map(|(o, v)| (*o, v.clone())).collect();
    let latest = fold(&closed);
    for (offset, (key, _)) in left.range(..active) {
        assert_eq!(latest[key], *offset, "an older record of key {key} is left");
    }
}

async fn temporary(disk: &SimDisk) -> Vec<String> {
    let mut found = Vec::new();
    for dir in [FileName::partition_dir(key(0)), FileName::core_dir(CoreId(0))] {
        let entries = disk.list(&dir).await.expect("listed");
        let names = entries.iter().map(|e| e.name.base().to_owned());
        found.extend(names.filter(|n| n.ends_with(".cleaned") || n.ends_with(".deleted") || n == "swap"));
    }
    found
}

/// Waits until a compaction has completed and the cleaner finds no more dirty data.
pub(crate) async fn until_compacted(world: &World, shard: &Shard<SimDisk>) {
    for _ in 0..10_000 {
        let stats = shard.stats();
        if stats.compactions > 0 && stats.compaction_dirty_percent_max == 0 {
            return;
        }
        world.sleep(Duration::from_millis(5)).await;
    }
    panic!("no round ended: {:?}", shard.stats());
}

/// Creates an uncompacted log of several segments, with all records written to the segment files.
fn filled(seed: u64, topic: &TopicSettings) -> (World, Told) {
    let world = World::new(seed);
    let (inner, topic) = (world.clone(), topic.clone());
    let told = world.run_until(async move {
        let shard = open(&inner, &topic).await;
        let mut told = Told::new();
        produce(&inner, &shard, &mut told, 50).await;
        shard.close(inner.now()).await.expect("closed");
        told
    });
    world.kill();
    (world, told)
}

#[test]
fn compacted_log_keeps_latest_values_and_is_readable_from_every_offset() {
    let (world, told) = filled(1, &settings());
    world.run(|inner| async move {
        let shard = open(&inner, &settings()).await;
        let before = read(&shard, &told).await;
        assert_eq!(before, told, "nothing is compacted yet");
        let bytes = shard.table().log_bytes(key(0)).expect("hosted");
        cleaner(&shard, true);
        until_compacted(&inner, &shard).await;
        let left = read(&shard, &told).await;
        check_latest(&left, &told);
        check_compacted(&inner.disk(MIB), &left, &told).await;
        assert!(shard.table().log_bytes(key(0)).expect("hosted") * 2 < bytes);
        let end = shard.bounds(key(0)).expect("hosted").high_watermark.0;
        for from in 0..end {
            let fetched = shard.read(key(0), Offset(from), 1, true).await.expect("readable");
            let bytes = joined(&fetched.slices);
            let header = BatchHeader::peek(&bytes).expect("a batch");
            assert!(header.last_offset().0 >= from, "from {from}");
            // A lookup for the timestamp of offset `from` returns that offset, or the next offset that survived
            // compaction.
            let found = shard.reader().offset_for_time(key(0), 1_000 + from).await.expect("asked");
            let expected = left.range(from..).next().map(|(offset, _)| *offset);
            assert_eq!(found.map(|f| f.offset.0), expected, "the time of {from}");
        }
        let stats = shard.stats();
        assert_eq!(stats.compaction_records_dropped, (told.len() - left.len()) as u64);
        assert!(stats.compaction_bytes_read > stats.compaction_bytes_written);
        assert_eq!(temporary(&inner.disk(MIB)).await, Vec::<String>::new());
        shard.close(inner.now()).await.expect("closed");
    });
}

/// Counts the temporary files that interrupted runs left, to prove that the interruptions happened mid-compaction.
#[derive(Default, Debug)]
struct Met {
    runs: u32,
    cleaned: u32,
    deleted: u32,
    swap: u32,
}

/// Runs compaction for `steps` simulation steps, interrupts it with `end`, and checks the result. Returns false if
/// compaction had already finished.
fn interrupted(seed: u64, steps: u64, met: &mut Met, end: impl Fn(&World)) -> bool {
    let (world, told) = filled(seed, &settings());
    let told = Rc::new(told);
    let (inner, known) = (world.clone(), told.clone());
    let shard = world.run_until(async move {
        let shard = open(&inner, &settings()).await;
        assert!(!known.is_empty());
        shard
    });
    cleaner(&shard, true);
    world.run_steps(steps);
    let unfinished = shard.stats().compactions == 0;
    drop(shard);
    end(&world);
    let disk = world.disk(MIB);
    let left = world.run_until(async move { temporary(&disk).await });
    met.runs += 1;
    met.cleaned += u32::from(left.iter().any(|name| name.ends_with(".cleaned")));
    met.deleted += u32::from(left.iter().any(|name| name.ends_with(".deleted")));
    met.swap += u32::from(left.iter().any(|name| name == "swap"));

    compacts_after_all(&world, &told);
    unfinished
}

/// Asserts that the log is intact after a restart, and that it compacts correctly after further appends.
fn compacts_after_all(world: &World, told: &Told) {
    let (inner, mut told) = (world.clone(), told.clone());
    let told = world.run_until(async move {
        let shard = open(&inner, &settings()).await;
        let disk = inner.disk(MIB);
        assert_eq!(temporary(&disk).await, Vec::<String>::new(), "recovery leaves nothing behind");
        check_latest(&read(&shard, &told).await, &told);
        // Append more records, so that there is always something to compact.
        produce(&inner, &shard, &mut told, 25).await;
        shard.close(inner.now()).await.expect("closed");
        told
    });
    world.kill();
    world.run(|inner| async move {
        let shard = open(&inner, &settings()).await;
        cleaner(&shard, true);
        until_compacted(&inner, &shard).await;
        let left = read(&shard, &told).await;
        check_latest(&left, &told);
        let disk = inner.disk(MIB);
        check_compacted(&disk, &left, &told).await;
        assert_eq!(temporary(&disk).await, Vec::<String>::new());
    });
}

#[test]
fn power_loss_during_compaction_leaves_the_old_or_the_new_log() {
    let mut met = Met::default();
    for seed in 0..2 {
        let over = (1..5_000).find(|steps| !interrupted(seed, *steps, &mut met, World::crash));
        assert!(over.is_some_and(|steps| steps > 50), "compaction was over after {over:?} steps");
    }
    assert!(met.cleaned > 20 && met.deleted > 3 && met.swap > 40, "{met:?}");
}

#[test]
fn kill_during_compaction_leaves_the_old_or_the_new_log() {
    let mut met = Met::default();
    let over = (1..5_000).find(|steps| !interrupted(7, *steps, &mut met, World::kill));
    assert!(over.is_some_and(|steps| steps > 50), "compaction was over after {over:?} steps");
    assert!(met.cleaned > 15 && met.deleted > 3 && met.swap > 30, "{met:?}");
}

#[test]
fn clean_shutdown_during_compaction_leaves_no_temporary_files() {
    for steps in (1..600).step_by(23) {
        let (world, told) = filled(steps, &settings());
        let shard = world.run(|inner| async move { open(&inner, &settings()).await });
        cleaner(&shard, true);
        world.run_steps(steps);
        world.run(|inner| async move {
            shard.close(inner.now()).await.expect("closed");
            assert_eq!(temporary(&inner.disk(MIB)).await, Vec::<String>::new(), "after {steps}");
        });
        world.kill();
        world.run(|inner| async move {
            let shard = open(&inner, &settings()).await;
            check_latest(&read(&shard, &told).await, &told);
        });
    }
}

#[test]
fn reads_continue_while_compaction_renames_segments() {
    let (world, told) = filled(3, &settings());
    let told = Rc::new(told);
    world.run(|inner| async move {
        let shard = open(&inner, &settings()).await;
        cleaner(&shard, true);
        let mut readers = Vec::new();
        for n in 0..4 {
            let (shard, told, world) = (shard.clone(), told.clone(), inner.clone());
            readers.push(inner.start(async move {
                for _ in 0..15 {
                    check_latest(&read(&shard, &told).await, &told);
                    for offset in (n..150).step_by(13) {
                        let found =
                            shard.reader().offset_for_time(key(0), 1_000 + offset).await.expect("asked");
                        assert!(found.is_some_and(|f| f.offset.0 >= offset));
                    }
                    world.sleep(Duration::from_micros(300)).await;
                }
            }));
        }
        for reader in readers {
            reader.join().await;
        }
        assert!(shard.stats().compactions > 0);
    });
}

#[test]
fn reader_in_the_middle_of_a_segment_continues_in_its_replacement() {
    // Each read returns one batch, so `reads` batches are consumed before the swap.
    for reads in 1..40 {
        let (world, told) = filled(u64::from(reads), &settings());
        world.run(|inner| async move {
            let shard = open(&inner, &settings()).await;
            let (mut left, next) = read_some(&shard, &told, 0, 1, reads).await;
            cleaner(&shard, true);
            until_compacted(&inner, &shard).await;
            let (after, end) = read_some(&shard, &told, next, 1, u32::MAX).await;
            assert_eq!(end, shard.bounds(key(0)).expect("hosted").high_watermark.0);
            let survivors = read(&shard, &told).await;
            let expected: Vec<_> = survivors.range(next..).collect();
            assert_eq!(after.range(next..).collect::<Vec<_>>(), expected, "after {reads} reads, from {next}");
            left.extend(after);
            check_latest(&left, &told);
        });
    }
}

#[test]
fn disk_reads_started_before_a_swap_return_every_retained_record() {
    for seed in 0..8 {
        let (world, told) = filled(seed, &settings());
        let (inner, told) = (world.clone(), Rc::new(told));
        world.run_until(async move {
            let shard = open(&inner, &settings()).await;
            let mut readers = Vec::new();
            for n in 0..6 {
                let (shard, told, world) = (shard.clone(), told.clone(), inner.clone());
                readers.push(inner.start(async move {
                    world.sleep(Duration::from_micros(150 * n)).await;
                    while shard.stats().compactions == 0 {
                        let (left, _) = read_some(&shard, &told, 0, 1, u32::MAX).await;
                        check_latest(&left, &told);
                    }
                    read_some(&shard, &told, 0, 1, u32::MAX).await.0
                }));
            }
            cleaner(&shard, true);
            let mut seen = Vec::new();
            for reader in readers {
                seen.push(reader.join().await);
            }
            let left = read(&shard, &told).await;
            assert!(left.len() < told.len());
            for seen in seen {
                assert!(left.keys().all(|offset| seen.contains_key(offset)));
            }
        });
    }
}

#[test]
fn checkpoint_before_a_swap_commits_does_not_mark_the_log_compacted() {
    // The whole log is compacted into one segment, so the round has only one segment swap.
    let topic = TopicSettings { segment_bytes: MIB as u32, ..settings() };
    let mut waited = 0;
    for steps in (20..300).step_by(5) {
        let (world, told) = filled(steps, &settings());
        let (inner, known) = (world.clone(), topic.clone());
        let shard = world.run_until(async move { open(&inner, &known).await });
        cleaner(&shard, true);
        world.run_steps(steps);
        // The `.cleaned` files can be completed, but the swap cannot be committed.
        world.faults(|f| (f.eio_ppm, f.eio_ops) = (1_000_000, vec![DiskOp::Replace]));
        waited += world.run(|inner| async move {
            inner.sleep(Duration::from_millis(100)).await;
            let waits = shard.stats().compactions + shard.stats().compaction_errors == 0;
            shard.close(inner.now()).await.expect("closed, with a checkpoint");
            let left = temporary(&inner.disk(MIB)).await;
            u32::from(waits && left.iter().any(|name| name.ends_with(".timeindex.cleaned")))
        });
        world.faults(|f| f.eio_ppm = 0);
        world.kill();
        compacts_after_all(&world, &told);
    }
    assert!(waited > 3, "{waited} swaps waited");
}

#[test]
fn io_errors_and_a_full_disk_abort_compaction_without_losing_records() {
    let mut failed = 0;
    for seed in 0..60 {
        let (world, told) = filled(seed, &settings());
        world.run(|inner| async move {
            let shard = open(&inner, &settings()).await;
            inner.faults(|f| {
                f.eio_ppm = if seed % 2 == 0 { 80_000 } else { 0 };
                f.eio_ops =
                    vec![DiskOp::Open, DiskOp::Write, DiskOp::Rename, DiskOp::Remove, DiskOp::Replace];
                f.capacity = (seed % 2 == 1).then_some(0);
            });
            cleaner(&shard, true);
            inner.sleep(Duration::from_millis(400)).await;
            inner.faults(|f| (f.eio_ppm, f.capacity) = (0, None));
            inner.sleep(Duration::from_millis(400)).await;
            if !shard.is_offline() {
                check_latest(&read(&shard, &told).await, &told);
            }
        });
        failed += u32::from(world.counters().faults > 0 || seed % 2 == 1);
        world.kill();
    }
    assert!(failed > 40);
}

#[test]
fn delete_records_and_retention_work_during_compaction() {
    let topic = TopicSettings {
        cleanup: Cleanup::CompactAndDelete,
        retention_ms: None,
        retention_bytes: None,
        ..settings()
    };
    let (world, told) = filled(5, &topic);
    world.run(|inner| async move {
        let shard = open(&inner, &topic).await;
        cleaner(&shard, true);
        let want = DeleteRecords { key: key(0), before: Some(Offset(40)) };
        assert_eq!(shard.retention().delete_records(&[want]).await, [Ok(Offset(40))]);
        until_compacted(&inner, &shard).await;
        shard.retention().apply_retention(inner.now()).await;
        let bounds = shard.bounds(key(0)).expect("hosted");
        assert_eq!(bounds.log_start, Offset(40));
        let kept: Told = told.range(40..).map(|(o, v)| (*o, v.clone())).collect();
        check_latest(&read(&shard, &told).await, &kept);
        let old = TopicSettings { retention_ms: Some(1), ..topic.clone() };
        shard.update(key(0), old);
        inner.sleep(Duration::from_secs(1)).await;
        shard.retention().apply_retention(inner.now()).await;
        shard.retention().apply_retention(inner.now()).await;
        let bounds = shard.bounds(key(0)).expect("hosted");
        assert_eq!(bounds.log_start, bounds.high_watermark, "all of it was older than a millisecond");
        let compacted = TopicSettings { cleanup: Cleanup::Compact, ..topic };
        shard.update(key(0), compacted);
    });
}

#[test]
fn closed_segments_smaller_than_a_block_are_compacted() {
    // All records fit in one segment, so the segment can roll only by age. The last batch is written late enough to
    // cause that roll.
    let topic = TopicSettings {
        segment_bytes: 1 << 20,
        max_compaction_lag_ms: 50,
        min_cleanable_dirty_ppm: 1_000_000,
        ..settings()
    };
    let world = World::new(7);
    world.run(|inner| async move {
        let shard = open(&inner, &topic).await;
        cleaner(&shard, true);
        let mut told = Told::new();
        produce(&inner, &shard, &mut told, 18).await;
        until_compacted(&inner, &shard).await;
        let left = read(&shard, &told).await;
        check_latest(&left, &told);
        check_compacted(&inner.disk(MIB), &left, &told).await;
        assert!(left.len() < told.len());
        shard.close(inner.now()).await.expect("closed");
    });
}

/// Regression test: a coordinator that was loading the log read an offset commit. Two compactions then removed the
/// commit and its tombstone before the coordinator reached the tombstone, so the expired offset reappeared.
#[test]
fn compaction_during_a_coordinator_load_does_not_resurrect_deleted_keys() {
    let topic = TopicSettings { delete_retention_ms: 0, ..settings() };
    World::new(1).run(async move |w| {
        let shard = open(&w, &topic).await;
        let append = async |id: i64, value: Option<&[u8]>| {
            let mut builder = BatchBuilder::new(Codec::None);
            builder.push(w.now().wall.0, Some(&id.to_be_bytes()), value, &[]);
            storage::produce(&w, &shard, key(0), &builder.finish()).await;
        };
        // Each append rolls a segment, which triggers a compaction.
        let roll = async |times| {
            for _ in 0..times {
                append(1, Some(&[1; SEGMENT_BYTES as usize * 2 / 3])).await;
                w.sleep(Duration::from_millis(100)).await;
            }
        };
        append(0, Some(b"deleted")).await;
        roll(100).await;
        append(0, None).await;
        roll(2).await;
        let (mut load, mut is_there, mut reads) = (LogLoader::new(key(0)), Vec::new(), 0);
        while let Some(bytes) = load.next(shard.reader()).await.expect("readable") {
            let mut rest = &bytes[..];
            while let Some(header) = BatchHeader::peek(rest) {
                let (batch, after) = rest.split_at(header.total_bytes().expect("whole"));
                let records = payload(batch, MIB).expect("it inflates");
                let records = Records::of(header, &records).map(|record| record.expect("walked"));
                is_there.extend(records.filter(|r| r.key == Some(&[0; 8])).map(|r| r.value.is_some()));
                rest = after;
            }
            reads += 1;
            if reads == 1 {
                cleaner(&shard, true);
                roll(50).await;
            }
        }
        assert_eq!(is_there, [true, false], "the record, and its tombstone");
        drop(load);
        until_compacted(&w, &shard).await;
    });
}
