//! Tests I/O errors, both in a single operation and in all operations for a period. Acknowledged records must
//! survive, reads must continue where possible, and the shard must recover automatically.

use std::time::Duration;

use ::storage::partition::HostedPartition;
use ::storage::shard::{
    AppendError, Offline, RecoveryError, RecoveryReport, Shard, ShardSettings, ShardStats,
};
use base::io::{BLOCK, Disk, DiskOp, FileName, Open};
use base::{CoreId, Offset};
use metadata::config::TopicSettings;
use sim_machine::script::{fills, key, produce_with_retries};
use sim_machine::{SimDisk, World, recover, script as storage};

const POOL: usize = 8 << 20;
const JOURNAL: u64 = 256 * 1024;
const PARTITIONS: i32 = 3;

fn hosted() -> Vec<HostedPartition> {
    storage::hosted(PARTITIONS, &TopicSettings { segment_bytes: 128 * 1024, ..TopicSettings::default() })
}

async fn open(world: &World) -> (Shard<SimDisk>, RecoveryReport) {
    let settings = ShardSettings {
        journal_files: 3,
        frame_bytes_early: 0,
        extent_bytes_min: 8192,
        ..storage::journals(JOURNAL)
    };
    let opened = storage::open(world, POOL, &hosted(), settings).await;
    world.run_clock(&opened.0, Duration::from_millis(50));
    opened
}

/// Builds a batch. Every fifth one is large enough to be written as an extent.
fn batch(number: i64) -> Vec<u8> {
    let bytes = if number % 5 == 4 { 30_000 } else { 500 + (number as usize * 731) % 3_000 };
    storage::batch(number as u8, bytes)
}

/// Appends a batch, retrying until it is acknowledged. Returns its offset and the number of attempts.
async fn produce(world: &World, shard: &Shard<SimDisk>, index: i32, number: i64) -> (Offset, u32) {
    produce_with_retries(world, shard, key(index), &batch(number)).await
}

/// Simulates a power loss and recovers. Returns the recovered batches of each partition, each identified by the byte
/// that its record value repeats.
fn after_crash(world: &World) -> Vec<Vec<u8>> {
    world.crash();
    world.faults(|f| f.eio_at.clear());
    world.run(|w| async move {
        let (shard, report) = open(&w).await;
        assert_eq!(
            (report.frames_corrupt, report.partitions_quarantined.len()),
            (0, 0),
            "no damage: {report:?}"
        );
        let mut all = Vec::new();
        for index in 0..PARTITIONS {
            all.push(fills(&shard, key(index)).await);
        }
        all
    })
}

/// Runs a workload in which the `nth` disk operation after warm-up fails. Returns the simulated machine, the batches
/// of each partition, and the shard's statistics. Each batch is identified by the byte that its record value repeats.
fn fail_once(seed: u64, nth: u64) -> (World, Vec<Vec<u8>>, ShardStats) {
    let world = World::new(seed);
    let (acknowledged, stats) = world.run(|w| async move {
        let (shard, _) = open(&w).await;
        for number in 0..6 {
            produce(&w, &shard, (number % 3) as i32, number).await;
        }
        let fails = w.counters().ops + nth;
        w.faults(|f| f.eio_at = [fails].into());
        let producers: Vec<_> = (0..PARTITIONS)
            .map(|index| {
                let (w, shard) = (w.clone(), shard.clone());
                let own = w.clone();
                own.start(async move {
                    let mut taken = Vec::new();
                    for number in 10..34 {
                        taken.push((produce(&w, &shard, index, number).await.0, number as u8));
                    }
                    taken
                })
            })
            .collect();
        let mut acknowledged = Vec::new();
        for producer in producers {
            acknowledged.push(producer.join().await);
        }
        for index in 0..PARTITIONS {
            let stored = fills(&shard, key(index)).await;
            for (offset, fill) in &acknowledged[index as usize] {
                assert_eq!(stored[offset.0 as usize], *fill, "seed {seed} operation {nth}");
            }
            acknowledged[index as usize].sort_unstable();
            // Expect exactly the current log contents after recovery.
            acknowledged[index as usize] = stored.into_iter().map(|fill| (Offset(0), fill)).collect();
        }
        assert!(!shard.is_offline(), "seed {seed} operation {nth}");
        let fills_only = |list: Vec<(Offset, u8)>| list.into_iter().map(|(_, fill)| fill).collect();
        (acknowledged.into_iter().map(fills_only).collect::<Vec<Vec<u8>>>(), shard.stats())
    });
    (world, acknowledged, stats)
}

#[test]
fn single_io_error_loses_no_acknowledged_records() {
    let (mut journals, mut segments, mut checkpoints) = (0, 0, 0);
    for nth in 1..400 {
        let (world, acknowledged, stats) = fail_once(nth % 7, nth);
        journals += stats.journals_failed;
        segments += stats.segment_errors;
        checkpoints += stats.checkpoints_failed;
        assert_eq!(after_crash(&world), acknowledged, "operation {nth}: {stats:?}");
    }
    assert!(journals > 20 && segments > 5 && checkpoints > 0, "{journals} {segments} {checkpoints}");
}

/// Appends until the partition rejects appends, or the whole core rejects them because its journal is full. Returns
/// the acknowledged batches, each identified by the byte that its record value repeats.
async fn produce_while_it_takes(world: &World, shard: &Shard<SimDisk>, index: i32) -> Vec<u8> {
    let mut acknowledged = Vec::new();
    let mut refused = 0;
    while refused < 40 && acknowledged.len() < 50 {
        let fill = 10 + acknowledged.len() as i64;
        match shard.append(world.now(), key(index), &batch(fill)) {
            Ok(appended) if shard.until_durable(appended.ticket).await.is_ok() => {
                acknowledged.push(fill as u8);
                refused = 0;
                continue;
            }
            Ok(_) => return acknowledged,
            Err(AppendError::Backpressure | AppendError::Offline) => refused += 1,
            Err(error) => panic!("{error}"),
        }
        world.sleep(Duration::from_millis(100)).await;
    }
    acknowledged
}

/// A failed flush can drop data. If the shard rewrote the segment with the bytes that it reads back from disk, that
/// loss would become permanent once the journal was freed.
#[test]
fn data_dropped_by_a_failed_flush_is_restored_from_the_journal() {
    let mut dropped = 0;
    for nth in 1..300 {
        let world = World::new(nth % 7);
        let acknowledged = world.run(|w| async move {
            let (shard, _) = open(&w).await;
            for number in 0..6 {
                produce(&w, &shard, (number % 3) as i32, number).await;
            }
            let fails = w.counters().ops + nth;
            w.faults(|f| (f.drops_cache, f.eio_at) = (true, [fails].into()));
            let producers: Vec<_> = (0..PARTITIONS)
                .map(|index| {
                    let (w, shard) = (w.clone(), shard.clone());
                    let own = w.clone();
                    own.start(async move { produce_while_it_takes(&w, &shard, index).await })
                })
                .collect();
            let mut acknowledged = Vec::new();
            for producer in producers {
                acknowledged.push(producer.join().await);
            }
            acknowledged
        });
        dropped += usize::from(acknowledged.iter().any(|taken| taken.len() < 50));
        for (stored, acknowledged) in after_crash(&world).into_iter().zip(acknowledged) {
            let stored: Vec<u8> = stored.into_iter().filter(|fill| *fill >= 10).collect();
            assert!(stored.starts_with(&acknowledged), "operation {nth}: {stored:?} {acknowledged:?}");
        }
    }
    assert!(dropped > 0, "no flush dropped anything that counted");
}

#[test]
fn core_serves_reads_while_all_writes_fail_and_then_recovers() {
    for (seed, ops) in [
        vec![DiskOp::Flush],
        vec![DiskOp::Write],
        vec![DiskOp::Write, DiskOp::Flush, DiskOp::Open, DiskOp::Allocate, DiskOp::Replace, DiskOp::SyncDir],
    ]
    .into_iter()
    .enumerate()
    {
        let world = World::new(seed as u64);
        let before = world.run(|w| async move {
            let (shard, _) = open(&w).await;
            for number in 0..20 {
                produce(&w, &shard, 0, number).await;
            }
            w.faults(|f| (f.eio_ppm, f.eio_ops) = (1_000_000, ops));
            let appended = shard.append(w.now(), key(0), &batch(20)).expect("nobody knows yet");
            assert_eq!(shard.until_durable(appended.ticket).await, Err(Offline));
            assert!(shard.is_offline());
            let refused = shard.append(w.now(), key(0), &batch(21));
            assert_eq!(refused.unwrap_err(), AppendError::Offline);
            assert_eq!(fills(&shard, key(0)).await.len(), 20, "what was acknowledged is still served");
            w.sleep(Duration::from_secs(20)).await;
            assert!(shard.is_offline());
            w.faults(|f| f.eio_ppm = 0);
            w.sleep(Duration::from_secs(3)).await;
            assert!(!shard.is_offline(), "it found a file that it can write");
            assert_eq!(fills(&shard, key(0)).await.len(), 21, "what was under way was not lost");
            for number in 21..60 {
                produce(&w, &shard, 0, number).await;
            }
            let stored = fills(&shard, key(0)).await;
            assert_eq!(stored, (0..60).collect::<Vec<u8>>());
            stored
        });
        assert_eq!(after_crash(&world)[0], before);
    }
}

#[test]
fn core_goes_offline_while_an_unwritable_segment_pins_its_full_journal() {
    fill_journal_with_unwritable_segment(|_| ());
}

#[test]
fn core_goes_offline_while_a_segment_is_unwritable_and_the_journal_cannot_grow() {
    // Skip the preallocation of segments, which would fail too and take the healthy partition offline.
    base::decide(Some(Box::new(|site| site == base::Site::NothingAhead)));
    fill_journal_with_unwritable_segment(|f| (f.eio_ppm, f.eio_ops) = (1_000_000, vec![DiskOp::Allocate]));
}

/// Asserts that producers get an error once the journal is full, and that the core recovers with the disk.
fn fill_journal_with_unwritable_segment(other_faults: fn(&mut sim_machine::Faults)) {
    let world = World::new(3);
    let before = world.run(move |w| async move {
        let (shard, _) = open(&w).await;
        w.faults(|f| f.eio_writes_of = Some("/1/00000000000000000000.log"));
        w.faults(other_faults);
        for number in 0..4 {
            produce(&w, &shard, 1, number).await;
        }
        let (mut number, mut waited) = (0, 0);
        loop {
            match shard.append(w.now(), key(0), &batch(number)) {
                Ok(appended) if shard.until_durable(appended.ticket).await.is_ok() => number += 1,
                Ok(_) | Err(AppendError::Offline) => break,
                Err(AppendError::Backpressure) => shard.wait_for_capacity().await,
                Err(error) => panic!("{error}"),
            }
            waited += 1;
            assert!(waited < 10_000, "nobody says that it will take nothing any more");
        }
        assert!(shard.is_offline());
        w.faults(|f| (f.eio_writes_of, f.eio_ppm) = (None, 0));
        w.sleep(Duration::from_secs(3)).await;
        assert!(!shard.is_offline());
        produce(&w, &shard, 0, number).await;
        (fills(&shard, key(0)).await, fills(&shard, key(1)).await)
    });
    assert_eq!(before.1.len(), 4);
    let after = after_crash(&world);
    assert_eq!((&after[0], &after[1]), (&before.0, &before.1));
}

/// Returns the names of the core's journal files.
async fn journals(world: &World) -> Vec<String> {
    let names = world.disk(POOL).list(&FileName::core_dir(CoreId(0))).await.expect("listed");
    let names = names.into_iter().map(|entry| entry.name.base().to_string());
    names.filter(|name| name.starts_with("journal-")).collect()
}

#[test]
fn retries_on_an_unwritable_disk_do_not_use_more_space() {
    let world = World::new(11);
    world.run(|w| async move {
        let (shard, _) = open(&w).await;
        produce(&w, &shard, 0, 0).await;
        w.faults(|f| (f.eio_ppm, f.eio_ops) = (1_000_000, vec![DiskOp::Write]));
        let appended = shard.append(w.now(), key(0), &batch(1)).expect("nobody knows yet");
        assert_eq!(shard.until_durable(appended.ticket).await, Err(Offline));
        w.sleep(Duration::from_secs(60)).await;
        let names = journals(&w).await;
        assert!(names.len() <= 4, "one that failed and three: {names:?}");
    });
}

/// If the journal file were reused while the write hangs, a power loss could lose the file's new contents. The case
/// `later == 8` triggered this bug.
#[test]
fn new_journal_file_is_not_reused_while_a_write_to_it_hangs() {
    for later in 2..14 {
        let world = World::new(12);
        let before = world.run(|w| async move {
            let (shard, _) = open(&w).await;
            produce(&w, &shard, 0, 0).await;
            w.sleep(Duration::from_secs(2)).await;
            let ops = w.counters().ops;
            // Stall the frame's write, and then one operation on the replacement journal file.
            w.faults(|f| f.stall_at = [ops + 1, ops + later].into());
            produce(&w, &shard, 0, 1).await;
            w.sleep(Duration::from_secs(5)).await;
            fills(&shard, key(0)).await
        });
        assert_eq!(after_crash(&world)[0], before, "operation {later} had no answer");
    }
}

#[test]
fn failed_journal_file_is_released_once_a_checkpoint_covers_it() {
    let world = World::new(5);
    world.run(|w| async move {
        let (shard, _) = open(&w).await;
        for round in 0..30 {
            let fails = w.counters().ops + 1;
            w.faults(|f| f.eio_at = [fails].into());
            produce(&w, &shard, 0, round).await;
            w.sleep(Duration::from_secs(2)).await;
        }
        let names = journals(&w).await;
        assert!(names.len() <= 5, "{names:?}");
        assert!(shard.stats().journals_failed >= 20, "{:?}", shard.stats());
    });
}

/// Writes `batches` batches, kills the shard, and lets `change` modify the first block of its files. Returns the
/// recovery report and the number of recovered records.
fn recovered_after(
    seed: u64,
    batches: i64,
    change: impl Fn(&str, &mut Vec<u8>) -> bool + Copy + 'static,
) -> Result<(RecoveryReport, i64), RecoveryError> {
    let world = World::new(seed);
    world.run(|w| async move {
        let (shard, _) = open(&w).await;
        for number in 0..batches {
            produce(&w, &shard, (number % 3) as i32, number).await;
        }
        assert!(shard.stats().checkpoints >= 2, "{:?}", shard.stats());
    });
    world.kill();
    world.run(|w| async move {
        let disk = w.disk(POOL);
        let dir = FileName::core_dir(CoreId(0));
        for entry in disk.list(&dir).await.expect("listed") {
            let file = disk.open(&entry.name, Open::Existing).await.expect("there");
            let mut bytes = disk.read(&file, 0, BLOCK).await.expect("readable").to_vec();
            bytes.resize(BLOCK, 0);
            if change(entry.name.base(), &mut bytes) {
                let mut buffer = disk.take(BLOCK).expect("memory");
                buffer[..BLOCK].copy_from_slice(&bytes);
                disk.write(&file, 0, disk.seal(buffer, BLOCK)).await.expect("written");
            }
        }
        let recovered = recover(&disk, &hosted(), 1, w.now()).await?;
        let ends = hosted().into_iter().map(|p| recovered.end_of(p.key).expect("hosted").0);
        let sum = ends.sum();
        Ok((recovered.report, sum))
    })
}

const BATCHES: i64 = 400;

#[test]
fn recovery_with_corrupt_checkpoints_either_fails_or_loses_nothing() {
    let both = recovered_after(21, BATCHES, |name, bytes| {
        bytes[60] ^= 1;
        name.starts_with("checkpoint-")
    });
    assert_eq!(both, Err(RecoveryError::NoCheckpoint(CoreId(0))));
    let (mut told, mut whole) = (0, 0);
    for (seed, batches) in (0..).zip((BATCHES..BATCHES + 120).step_by(5)) {
        for slot in ["checkpoint-0", "checkpoint-1"] {
            let one = recovered_after(seed, batches, move |name, bytes| {
                bytes[60] ^= 1;
                name == slot
            });
            match one {
                Ok((report, records)) => {
                    assert_eq!((report.frames_corrupt, report.partitions_quarantined.len()), (0, 0));
                    assert_eq!(records, batches, "{slot} of {batches}");
                    whole += 1;
                }
                Err(RecoveryError::JournalGap { included, first, .. }) => {
                    assert!(first > included + 1);
                    told += 1;
                }
                Err(error) => panic!("{error}"),
            }
        }
    }
    assert!(told > 0 && whole > 0, "{told} were told, {whole} recovered");
}

#[test]
fn recovery_rejects_newer_formats_and_names_the_file() {
    for (file, at, version) in [("checkpoint-", 7, b'9'), ("journal-", 7, b'3')] {
        let refused = recovered_after(21, BATCHES, move |name, bytes| {
            let used = bytes[0] == b'R';
            bytes[at] = version;
            used && name.starts_with(file)
        });
        let Err(RecoveryError::NewerFormat(name)) = refused else { panic!("{refused:?}") };
        assert!(name.base().starts_with(file), "{name}");
    }
}

#[test]
fn first_frame_substitutes_for_a_corrupt_journal_header() {
    let (sound, records) = recovered_after(21, BATCHES, |_, _| false).expect("sound");
    assert_eq!(records, BATCHES);
    let damaged = recovered_after(21, BATCHES, |name, bytes| {
        let used = bytes[0] == b'R';
        bytes[20] ^= 0x10;
        used && name.starts_with("journal-")
    });
    assert_eq!(damaged, Ok((sound, records)));
}
