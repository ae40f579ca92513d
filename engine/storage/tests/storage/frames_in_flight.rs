//! Tests concurrent journal frames in combination with power loss, I/O errors, journal file changes and relaxed
//! topics.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use ::storage::partition::HostedPartition;
use ::storage::shard::{AppendError, DeleteRecords, Offline, RecoveryReport, Shard, ShardSettings, Ticket};
use base::io::DiskOp;
use metadata::config::TopicSettings;
use sim_machine::script::{batch, fills, journals, key, on_core, pair};
use sim_machine::{PageCorruption, SimDisk, World, recover, script as storage};

const SEEDS: u64 = 120;
const POOL: usize = 8 << 20;
const JOURNAL: u64 = 128 * 1024;

/// The indexes of the durable and the relaxed partition.
const DURABLE: i32 = 0;
const RELAXED: i32 = 1;
/// The index of a relaxed partition in which every batch reaches `flush.messages` and is therefore flushed.
const FLUSHED: i32 = 2;

fn hosted() -> Vec<HostedPartition> {
    let part = |index, flush_messages| {
        on_core(0, key(index), &TopicSettings { flush_messages, ..TopicSettings::default() })
    };
    vec![part(DURABLE, 1), part(RELAXED, u64::MAX), part(FLUSHED, 2)]
}

/// Opens a shard that starts a new frame even while another is in flight.
async fn open(world: &World) -> (Shard<SimDisk>, RecoveryReport) {
    let settings = ShardSettings { frame_bytes_early: 0, ..journals(JOURNAL) };
    storage::open(world, POOL, &hosted(), settings).await
}

/// Appends a batch and yields to the committer, so that the next append goes into a new frame.
async fn put(world: &World, shard: &Shard<SimDisk>, index: i32, fill: u8) -> Ticket {
    let batch = if index == FLUSHED { pair(fill) } else { batch(fill, 5000) };
    let appended = shard.append(world.now(), key(index), &batch).expect("room");
    world.sleep(Duration::from_nanos(1)).await;
    appended.ticket
}

/// Simulates a power loss and recovers. Returns the recovered batches of the partitions that flush every append,
/// those of the relaxed partition, and the recovery report. Each batch is identified by the byte that its record
/// value repeats.
fn after_crash(world: &World) -> (Vec<u8>, Vec<u8>, RecoveryReport) {
    world.crash();
    let (durable, relaxed, report) = world.run(|w| async move {
        let (shard, report) = open(&w).await;
        let flushed = [fills(&shard, key(DURABLE)).await, fills(&shard, key(FLUSHED)).await].concat();
        (flushed, fills(&shard, key(RELAXED)).await, report)
    });
    assert_eq!(
        (report.frames_corrupt, report.partitions_quarantined.len()),
        (0, 0),
        "a power cut is no damage"
    );
    (durable, relaxed, report)
}

/// Runs recovery without opening the shard, and returns the report.
fn report_of_start(world: &World) -> RecoveryReport {
    world.run(|w| async move {
        let recovered = recover(&w.disk(POOL), &hosted(), 1, w.now()).await;
        recovered.expect("recovery").report
    })
}

#[test]
fn a_second_frame_starts_once_it_is_large_enough() {
    const EARLY: usize = 64 * 1024;
    World::new(1).run(async |w| {
        let settings = ShardSettings { frame_bytes_early: EARLY, ..ShardSettings::default() };
        let (shard, _) = storage::open(&w, POOL, &hosted(), settings).await;
        storage::produce(&w, &shard, key(DURABLE), &batch(1, 100)).await;
        put(&w, &shard, DURABLE, 2).await;
        for overlapped in [0, 1] {
            shard.append(w.now(), key(DURABLE), &batch(3, EARLY / 2)).expect("room");
            w.sleep(Duration::from_nanos(1)).await;
            assert_eq!(shard.stats().commits_overlapped, overlapped);
        }
    });
}

#[test]
fn frame_after_a_hung_frame_is_neither_acknowledged_nor_recovered_without_it() {
    let (mut void, mut all) = (0, 0);
    for seed in 0..SEEDS {
        let world = World::new(seed);
        world.run(|w| async move {
            let (shard, _) = open(&w).await;
            let first = put(&w, &shard, DURABLE, 1).await;
            shard.until_durable(first).await.expect("online");
            let hangs = w.counters().ops + 1;
            w.faults(|f| f.stall_at = [hangs].into());
            let (second, third) = (put(&w, &shard, DURABLE, 2).await, put(&w, &shard, DURABLE, 3).await);
            assert!(!second.covers(third), "two frames");
            w.sleep(Duration::from_secs(1)).await;
            assert_eq!(shard.durable(), first, "acknowledged in order");
            assert_eq!(shard.stats().commits_overlapped, 1);
            assert_eq!(fills(&shard, key(DURABLE)).await, [1], "visible in order");
        });
        let (left, _, report) = after_crash(&world);
        assert!([1, 2, 3].starts_with(&left) && !left.is_empty(), "seed {seed}: {left:?}");
        void += usize::from(left.len() == 1 && report.torn);
        all += usize::from(left.len() == 3);
    }
    assert!(void > 10 && all > 10, "the third frame was void {void} times and counted {all} times");
}

#[test]
fn failed_write_or_flush_moves_in_flight_frames_to_another_file() {
    // The next four operations are the writes of both frames, followed by their flushes, in either order.
    for (seed, failing) in (0..SEEDS).flat_map(|seed| (1..5).map(move |nth| (seed, nth))) {
        let world = World::new(seed);
        world.run(|w| async move {
            let (shard, _) = open(&w).await;
            let first = put(&w, &shard, DURABLE, 1).await;
            shard.until_durable(first).await.expect("online");
            let fails = w.counters().ops + failing;
            w.faults(|f| f.eio_at = [fails].into());
            let (second, third) = (put(&w, &shard, DURABLE, 2).await, put(&w, &shard, DURABLE, 3).await);
            shard.until_durable(second).await.expect("another file took it");
            shard.until_durable(third).await.expect("another file took it");
            assert_eq!((shard.is_offline(), shard.stats().journals_failed), (false, 1));
            let fourth = put(&w, &shard, DURABLE, 4).await;
            shard.until_durable(fourth).await.expect("online");
            assert_eq!(fills(&shard, key(DURABLE)).await, [1, 2, 3, 4]);
        });
        let (left, _, _) = after_crash(&world);
        assert_eq!(left, [1, 2, 3, 4], "seed {seed} operation {failing}");
    }
}

#[test]
fn a_flushed_frame_makes_the_relaxed_frames_before_it_durable() {
    let mut behind = 0;
    for seed in 0..SEEDS {
        let world = World::new(seed);
        world.run(|w| async move {
            let (shard, _) = open(&w).await;
            let written = put(&w, &shard, RELAXED, 1).await;
            shard.until_durable(written).await.expect("written");
            storage::produce(&w, &shard, key(RELAXED), &batch(2, 5000)).await;
            let durable = put(&w, &shard, FLUSHED, 3).await;
            put(&w, &shard, RELAXED, 4).await;
            shard.until_durable(durable).await.expect("online");
        });
        let (durable, relaxed, _) = after_crash(&world);
        assert_eq!(durable, [3], "seed {seed}");
        assert!([1, 2, 4].starts_with(&relaxed) && relaxed.len() >= 2, "seed {seed}: {relaxed:?}");
        behind += usize::from(relaxed.len() == 2);
    }
    assert!(behind > 10, "what came behind it was lost {behind} times");
}

#[test]
fn failed_flush_in_the_relaxed_lane_blocks_later_acknowledgements() {
    for seed in 0..SEEDS {
        let world = World::new(seed);
        world.run(|w| async move {
            let (shard, _) = open(&w).await;
            let relaxed = put(&w, &shard, RELAXED, 1).await;
            shard.until_durable(relaxed).await.expect("written");
            w.faults(|f| (f.eio_ppm, f.eio_ops) = (1_000_000, vec![DiskOp::Flush]));
            let (second, third) = (put(&w, &shard, FLUSHED, 2).await, put(&w, &shard, RELAXED, 3).await);
            assert_eq!(shard.until_durable(second).await, Err(Offline));
            assert_eq!(shard.until_durable(third).await, Err(Offline));
            w.faults(|f| f.eio_ppm = 0);
        });
        let (durable, relaxed, _) = after_crash(&world);
        assert!(
            relaxed != [3] && relaxed != [1, 3] || durable == [2],
            "seed {seed}: {durable:?} {relaxed:?}"
        );
    }
}

/// Regression test: after a journal file failed, the header of its replacement marked all earlier frames as flushed.
/// When a power loss removed unflushed relaxed frames, recovery therefore quarantined their partitions.
#[test]
fn losing_relaxed_frames_in_a_failed_file_is_not_corruption() {
    let (mut lost, mut cut_short) = (0, 0);
    for (seed, failing) in (0..SEEDS).flat_map(|seed| (1..3).map(move |nth| (seed, nth))) {
        let world = World::new(seed);
        world.run(|w| async move {
            let (shard, _) = open(&w).await;
            put(&w, &shard, RELAXED, 1).await;
            let flushed = put(&w, &shard, FLUSHED, 2).await;
            shard.until_durable(flushed).await.expect("online");
            for fill in [3, 4] {
                let written = put(&w, &shard, RELAXED, fill).await;
                shard.until_durable(written).await.expect("written");
            }
            let fails = w.counters().ops + failing;
            w.faults(|f| f.eio_at = [fails].into());
            let moved = put(&w, &shard, FLUSHED, 5).await;
            shard.until_durable(moved).await.expect("another file took it");
            assert_eq!(shard.stats().journals_failed, 1);
            // This batch becomes durable in the replacement file, but it follows batches that may be lost.
            put(&w, &shard, RELAXED, 6).await;
            let last = put(&w, &shard, FLUSHED, 7).await;
            shard.until_durable(last).await.expect("online");
        });
        let (durable, relaxed, report) = after_crash(&world);
        assert_eq!(durable, [2, 5, 7], "seed {seed} operation {failing}");
        let prefix = [1, 3, 4, 6].starts_with(&relaxed) && !relaxed.is_empty();
        assert!(prefix, "seed {seed} operation {failing}: {relaxed:?}");
        lost += usize::from(report.frames_unflushed > 0);
        cut_short += usize::from(relaxed.len() < 3);
        // The partition accepts appends at its new log end.
        let more = world.run(|w| async move {
            let (shard, _) = open(&w).await;
            let ticket = put(&w, &shard, RELAXED, 8).await;
            shard.until_durable(ticket).await.expect("written");
            fills(&shard, key(RELAXED)).await
        });
        assert_eq!(more, [&relaxed[..], &[8]].concat());
    }
    assert!(lost > 20 && cut_short > 20, "{lost} {cut_short}");
}

#[test]
fn acknowledged_frames_survive_journal_file_changes_and_power_loss() {
    let (mut overlapped, mut files) = (0, 0);
    for seed in 0..SEEDS {
        let world = World::new(seed);
        let (shard, _) = world.run(|w| async move { open(&w).await });
        let acknowledged = Rc::new(RefCell::new(Vec::new()));
        for producer in 0..6_u8 {
            let (w, shard, acknowledged) = (world.clone(), shard.clone(), acknowledged.clone());
            world.spawn(async move {
                for turn in 0..20 {
                    let fill = producer * 20 + turn;
                    let appended = loop {
                        match shard.append(w.now(), key(DURABLE), &batch(fill, 9000)) {
                            Ok(appended) => break appended,
                            Err(AppendError::Backpressure) => shard.wait_for_capacity().await,
                            Err(error) => panic!("{error}"),
                        }
                    };
                    shard.until_durable(appended.ticket).await.expect("online");
                    acknowledged.borrow_mut().push((appended.base_offset.0, fill));
                }
            });
        }
        world.run_steps(200 + seed * 17);
        overlapped += shard.stats().commits_overlapped;
        files += shard.stats().journal_bytes / JOURNAL;
        let (left, _, _) = after_crash(&world);
        for (offset, fill) in acknowledged.borrow().iter() {
            assert_eq!(left.get(*offset as usize), Some(fill), "seed {seed}: offset {offset}");
        }
    }
    assert!(overlapped > SEEDS && files > SEEDS, "{overlapped} frames overlapped, {files} files were filled");
}

/// Regression test: a journal flush failed, so the frame was rewritten to a replacement file, whose header
/// invalidates the original frame. The flush of that header also failed, and the broker was killed. Recovery read the
/// header from the page cache, but the header never reached the disk. After a power loss, the invalidated frame
/// reappeared and was reported as corruption.
#[test]
fn frame_stays_invalid_if_the_flush_of_the_replacement_header_failed() {
    let mut moved = 0;
    for seed in 0..400 {
        let world = World::new(seed);
        world.run(|w| async move {
            let (shard, _) = open(&w).await;
            let first = put(&w, &shard, DURABLE, 1).await;
            shard.until_durable(first).await.expect("online");
            let all = DeleteRecords { key: key(DURABLE), before: None };
            assert!(shard.retention().delete_records(&[all]).await.iter().all(Result::is_ok));
            w.faults(|f| (f.eio_ppm, f.eio_ops) = (500_000, vec![DiskOp::Flush]));
            put(&w, &shard, DURABLE, 2).await;
            w.sleep(Duration::from_millis(2)).await;
        });
        world.kill();
        world.faults(|f| f.eio_ppm = 0);
        moved += u64::from(report_of_start(&world).journals > 1);
        world.crash();
        let report = report_of_start(&world);
        assert!(report.partitions_quarantined.is_empty(), "seed {seed}: {report:?}");
    }
    assert!(moved > 10, "a frame went to another file {moved} times");
}

/// Regression test: recovery skipped the sequence numbers of unfinished frames, and recorded that in only one
/// checkpoint. The next recovery could not read that checkpoint, and took a newer journal file as proof that those
/// frames had been flushed. It quarantined partitions that had lost nothing.
#[test]
fn skipped_frames_are_not_reported_as_corrupt_with_the_older_checkpoint() {
    // Recovery learns of the unfinished frame either from a later frame, or only from a checkpoint that was taken
    // while the unfinished frame was in flight.
    for by_checkpoint in [false, true] {
        let mut void = 0;
        for (seed, slot) in (0..SEEDS).flat_map(|seed| [(seed, 0), (seed, 1)]) {
            let case = format!("seed {seed}, by checkpoint: {by_checkpoint}, without checkpoint {slot}");
            let world = World::new(seed);
            world.run(|w| async move {
                let (shard, _) = open(&w).await;
                // Write until the journal is in its second file. The next startup reuses the first file and leaves
                // the second intact.
                for _ in 0..20 {
                    let ticket = put(&w, &shard, DURABLE, 1).await;
                    shard.until_durable(ticket).await.expect("online");
                }
                assert_eq!(shard.checkpointer().checkpoint_both().await, Ok(true));
                w.sleep(Duration::from_secs(1)).await;
                let hangs = w.counters().ops + 1;
                w.faults(|f| f.stall_at = [hangs].into());
                put(&w, &shard, DURABLE, 2).await;
                if by_checkpoint {
                    assert_eq!(shard.checkpointer().checkpoint_both().await, Ok(true));
                } else {
                    put(&w, &shard, DURABLE, 3).await;
                    w.sleep(Duration::from_secs(1)).await;
                }
            });
            world.crash();
            let (acknowledged, torn) = world.run(|w| async move {
                let (shard, report) = open(&w).await;
                let last = put(&w, &shard, DURABLE, 4).await;
                shard.until_durable(last).await.expect("online");
                let flushed = [fills(&shard, key(DURABLE)).await, fills(&shard, key(FLUSHED)).await].concat();
                (flushed, report.torn)
            });
            if acknowledged.contains(&2) || torn == by_checkpoint {
                continue;
            }
            void += 1;
            world.crash();
            assert!(
                world.harm(&format!("cores/0/checkpoint-{slot}"), 0, PageCorruption::Unreadable),
                "{case}"
            );
            let (left, report) = world.run(|w| async move {
                let (shard, report) = open(&w).await;
                let flushed = [fills(&shard, key(DURABLE)).await, fills(&shard, key(FLUSHED)).await].concat();
                (flushed, report)
            });
            assert_eq!((report.frames_corrupt, report.partitions_quarantined), (0, vec![]), "{case}");
            assert_eq!(left, acknowledged, "{case}");
        }
        assert!(void > 20, "by checkpoint: {by_checkpoint}: frames were void {void} times");
    }
}
