//! A disk that fails: one operation anywhere, or all of them for a while. What was acknowledged is there
//! afterwards, what can be served is, and service returns by itself.

use std::time::Duration;

use ::storage::partition::HostedPartition;
use ::storage::shard::{
    AppendError, Offline, RecoveryError, RecoveryReport, Shard, ShardSettings, ShardStats,
};
use base::io::{BLOCK, Disk, DiskOp, FileName, Open};
use base::{CoreId, Offset};
use metadata::config::TopicSettings;
use sim_machine::script::{fills, insist, key};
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

/// Every fifth batch is large enough for an extent.
fn batch(number: i64) -> Vec<u8> {
    let bytes = if number % 5 == 4 { 30_000 } else { 500 + (number as usize * 731) % 3_000 };
    storage::batch(number as u8, bytes)
}

/// Appends until it is acknowledged. The offset, and the tries.
async fn produce(world: &World, shard: &Shard<SimDisk>, index: i32, number: i64) -> (Offset, u32) {
    insist(world, shard, key(index), &batch(number)).await
}

/// Cuts the power, recovers, and gives each partition's fills.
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

/// A load in which the `nth` operation after a while fails. What each partition acknowledged, in order, and
/// what the shard counted.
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
            // From here on it must not change any more.
            acknowledged[index as usize] = stored.into_iter().map(|fill| (Offset(0), fill)).collect();
        }
        assert!(!shard.is_offline(), "seed {seed} operation {nth}");
        let fills_only = |list: Vec<(Offset, u8)>| list.into_iter().map(|(_, fill)| fill).collect();
        (acknowledged.into_iter().map(fills_only).collect::<Vec<Vec<u8>>>(), shard.stats())
    });
    (world, acknowledged, stats)
}

#[test]
fn any_one_failing_operation_costs_nothing_that_was_acknowledged() {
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

/// Appends until the partition, or with a full journal its core, takes no more; the fills that were acknowledged.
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

/// Written back as it was read, it would be in the segment for good, and the journal would be gone.
#[test]
fn what_a_failed_flush_dropped_comes_back_from_the_journal() {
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
fn a_core_whose_disk_takes_nothing_is_read_and_comes_back_by_itself() {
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
fn a_core_whose_journal_is_kept_for_one_broken_file_says_so_and_comes_back() {
    let world = World::new(3);
    let before = world.run(|w| async move {
        let (shard, _) = open(&w).await;
        w.faults(|f| f.eio_writes_of = Some("/1/00000000000000000000.log"));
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
        w.faults(|f| f.eio_writes_of = None);
        w.sleep(Duration::from_secs(3)).await;
        assert!(!shard.is_offline());
        produce(&w, &shard, 0, number).await;
        (fills(&shard, key(0)).await, fills(&shard, key(1)).await)
    });
    assert_eq!(before.1.len(), 4);
    let after = after_crash(&world);
    assert_eq!((&after[0], &after[1]), (&before.0, &before.1));
}

/// The names of the core's journal files.
async fn journals(world: &World) -> Vec<String> {
    let names = world.disk(POOL).list(&FileName::core_dir(CoreId(0))).await.expect("listed");
    let names = names.into_iter().map(|entry| entry.name.base().to_string());
    names.filter(|name| name.starts_with("journal-")).collect()
}

#[test]
fn a_disk_that_takes_no_writes_gets_no_fuller_by_what_is_tried() {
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

/// Had the file been used again, what it held at first would be lost with the power (seen at the eighth operation).
#[test]
fn a_fresh_journal_file_whose_write_has_no_answer_is_not_written_again() {
    for later in 2..14 {
        let world = World::new(12);
        let before = world.run(|w| async move {
            let (shard, _) = open(&w).await;
            produce(&w, &shard, 0, 0).await;
            w.sleep(Duration::from_secs(2)).await;
            let ops = w.counters().ops;
            // The frame, then something of the file that it is moved to.
            w.faults(|f| f.stall_at = [ops + 1, ops + later].into());
            produce(&w, &shard, 0, 1).await;
            w.sleep(Duration::from_secs(5)).await;
            fills(&shard, key(0)).await
        });
        assert_eq!(after_crash(&world)[0], before, "operation {later} had no answer");
    }
}

#[test]
fn a_journal_file_that_failed_is_let_go_once_a_checkpoint_covers_it() {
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

/// The directory of a shard that was killed after so many batches, with the first block of files changed, and
/// what recovery makes of it: its report, and the records that it has.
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
fn a_core_without_a_checkpoint_is_refused_and_with_one_of_two_it_loses_nothing_in_silence() {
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
fn files_of_a_later_format_are_refused_by_name() {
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
fn the_first_frame_stands_in_for_the_header_of_its_journal_file() {
    let (sound, records) = recovered_after(21, BATCHES, |_, _| false).expect("sound");
    assert_eq!(records, BATCHES);
    let damaged = recovered_after(21, BATCHES, |name, bytes| {
        let used = bytes[0] == b'R';
        bytes[20] ^= 0x10;
        used && name.starts_with("journal-")
    });
    assert_eq!(damaged, Ok((sound, records)));
}
