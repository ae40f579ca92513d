//! Tests followers that copy closed segments directly into files and then add them to their log.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use base::record::{BatchBuilder, Codec, EndMarker};
use base::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, WallMs};
use metadata::config::TopicSettings;
use sim_machine::faults::{CrashPoint, StepSide};
use sim_machine::script::{batches, hosted, journals, key, open, produce};
use sim_machine::{SimDisk, World};
use storage::partition::Role;
use storage::shard::{AppendPurpose, SegmentCopyError, Shard};

const POOL: usize = 8 << 20;
const EPOCH: LeaderEpoch = LeaderEpoch(2);

/// The number of batches that the follower starts with, and the number per leader segment. Each batch has one record.
const HAD: i64 = 5;
const SEGMENT: i64 = 200;

/// Builds the leader's batch at `offset`. The log spans two epochs and consists of transactions of ten offsets, of
/// which every second is aborted.
fn batch(offset: i64) -> Vec<u8> {
    let mut batch = if offset % 10 == 9 {
        EndMarker { committed: offset % 20 == 9, coordinator_epoch: 0 }.batch(9, 0, WallMs(offset))
    } else {
        let mut builder = BatchBuilder::new(Codec::None);
        builder.set_producer(ProducerId(9), ProducerEpoch(0), (offset - offset / 10) as i32);
        builder.set_transactional(true);
        builder.push(offset, None, Some(&vec![offset as u8; 2_000 + offset as usize]), &[]);
        builder.finish()
    };
    batch[..8].copy_from_slice(&offset.to_be_bytes());
    batch[12..16].copy_from_slice(&i32::from(offset >= 100).to_be_bytes());
    batch
}

async fn follower(world: &World) -> Shard<SimDisk> {
    let settings =
        TopicSettings { index_interval_bytes: 100, retention_ms: None, ..TopicSettings::default() };
    let (shard, report) = open(world, POOL, &hosted(1, &settings), journals(1 << 20)).await;
    assert!(report.partitions_quarantined.is_empty());
    world.run_clock(&shard, Duration::from_millis(50));
    shard.replica_log().set_role(key(0), Role::Follower, EPOCH);
    shard
}

fn end(shard: &Shard<SimDisk>) -> i64 {
    shard.replica_log().replica_offsets(key(0)).expect("hosted").durable.0
}

async fn journal(world: &World, shard: &Shard<SimDisk>, to: i64) {
    for offset in end(shard)..to {
        let (place, batch) = ((key(0), EPOCH, Offset(offset)), batch(offset));
        let appended = shard
            .replica_log()
            .append_replicated_batch(|| world.now(), place, AppendPurpose::Produce, &batch)
            .await
            .expect("taken");
        shard.until_durable(appended.ticket).await.expect("online");
    }
}

/// Copies the leader's batches from the follower's log end offset up to `to`. After each batch, stores the follower's
/// log end offset in `adopted`.
async fn copy(shard: &Shard<SimDisk>, to: i64, adopted: &Cell<i64>) -> Result<(), SegmentCopyError> {
    for offset in end(shard)..to {
        let until = Offset((offset / SEGMENT + 1) * SEGMENT);
        shard
            .copier()
            .copy_closed((key(0), EPOCH, Offset(offset)), until, AppendPurpose::Produce, &batch(offset))
            .await?;
        adopted.set(end(shard));
    }
    Ok(())
}

/// Asserts that the log is a prefix of the leader's, with the same bytes, timestamps, epochs, aborted transactions
/// and producer state.
async fn check(world: &World, shard: &Shard<SimDisk>) {
    let end = end(shard);
    shard.replica_log().set_role(key(0), Role::SoleReplica, LeaderEpoch(3));
    let (mut read, mut aborted, mut next) = (Vec::new(), Vec::new(), Offset(0));
    while next.0 < end / 10 * 10 {
        let fetched = shard.read_committed(key(0), next, 30_000, true).await.expect("readable");
        read.extend(batches(&fetched));
        aborted.extend(fetched.aborted.iter().map(|txn| txn.first.0));
        next = fetched.next;
    }
    aborted.dedup();
    assert!(read == (0..end / 10 * 10).map(|offset| (Offset(offset), batch(offset))).collect::<Vec<_>>());
    assert_eq!(aborted, (10..end - 9).step_by(20).collect::<Vec<_>>());
    for time in [4, 150, 333].into_iter().filter(|time| *time < end) {
        let found = shard.reader().offset_for_time(key(0), time).await.expect("readable");
        assert_eq!(found.map(|found| found.offset.0), Some(time));
    }
    let ended = shard.reader().epoch_end(key(0), LeaderEpoch(0)).expect("hosted").expect("known");
    assert_eq!(ended.end.0, end.min(100));
    assert_eq!(produce(world, shard, key(0), &batch(end - 2)).await, Offset(end - 2), "it is a retry");
}

fn has_copied_files(world: &World) -> bool {
    world.has_file(|name| name.ends_with(".copied"))
}

#[test]
fn copied_segments_are_written_once_and_appends_continue_after_them() {
    let world = World::new(1);
    world.run(|w| async move {
        let shard = follower(&w).await;
        journal(&w, &shard, HAD).await;
        let before = shard.stats();
        copy(&shard, 2 * SEGMENT + 55, &Cell::default()).await.expect("taken");
        assert_eq!(end(&shard), 2 * SEGMENT, "a part of a segment is no part of the log");
        shard.copier().adopt_copied(key(0)).await.expect("adopted");
        let after = shard.stats();
        assert_eq!((end(&shard), after.segments_adopted), (2 * SEGMENT + 55, 3));
        assert!(
            after.journal_bytes - before.journal_bytes < (after.bytes_in - before.bytes_in) / 20,
            "{after:?}"
        );
        journal(&w, &shard, 2 * SEGMENT + 75).await;
        check(&w, &shard).await;
    });
    let segment = world.files(|name| name.ends_with("0200.log")).remove(0).1;
    assert!(segment == (SEGMENT..2 * SEGMENT).flat_map(batch).collect::<Vec<u8>>(), "the leader's file");
    assert!(!has_copied_files(&world));
}

#[test]
fn power_loss_during_a_copy_leaves_whole_segments_and_the_copy_resumes() {
    let mut ends = std::collections::BTreeSet::new();
    for (step, side) in (1..).flat_map(|step| [(step, StepSide::Before), (step, StepSide::After)]) {
        let (world, adopted) = (World::new(step), Rc::new(Cell::new(HAD)));
        let (w, told) = (world.clone(), adopted.clone());
        let has_ended = world.run_until_crash_point(async move {
            let shard = follower(&w).await;
            journal(&w, &shard, HAD).await;
            w.set_crash_point(Some(CrashPoint { step: w.persist_steps() + step, side }));
            copy(&shard, SEGMENT, &told).await.expect("taken");
        });
        world.crash();
        world.set_crash_point(None);
        ends.insert(world.run(|w| async move {
            let shard = follower(&w).await;
            let found = end(&shard);
            assert!(found >= adopted.get(), "step {step}: {found}");
            // Resume with either a segment copy or journaled appends. Both must handle leftover files.
            if step % 2 == 0 {
                copy(&shard, SEGMENT, &adopted).await.expect("taken");
            }
            journal(&w, &shard, SEGMENT + 25).await;
            shard.retention().apply_retention(w.now()).await;
            assert!(!has_copied_files(&w), "step {step}");
            shard.close(w.now()).await.expect("closed");
            found
        }));
        world.crash();
        world.run(|w| async move { check(&w, &follower(&w).await).await });
        if has_ended.is_some() {
            assert!(step > 20, "there were only {step} steps");
            break;
        }
    }
    assert_eq!(ends, [HAD, SEGMENT].into());
}

#[test]
fn segment_copy_is_retried_after_any_io_error() {
    let mut failed = 0;
    for nth in 0..70 {
        let world = World::new(nth);
        failed += world.run(|w| async move {
            let shard = follower(&w).await;
            journal(&w, &shard, HAD).await;
            let op = w.counters().ops + nth;
            w.faults(|faults| faults.eio_at = [op].into());
            let mut failed = 0;
            while copy(&shard, SEGMENT, &Cell::default()).await.is_err() {
                failed += 1;
                assert!(failed < 50, "operation {nth}");
                w.sleep(Duration::from_millis(100)).await;
            }
            w.faults(|faults| faults.eio_at.clear());
            failed.min(1)
        });
        world.crash();
        world.run(|w| async move {
            let shard = follower(&w).await;
            assert_eq!(end(&shard), SEGMENT, "operation {nth}");
            check(&w, &shard).await;
        });
    }
    assert!(failed > 20, "{failed} failed");
}

#[test]
fn leader_change_discards_a_partial_segment_copy() {
    World::new(2).run(|w| async move {
        let shard = follower(&w).await;
        journal(&w, &shard, HAD).await;
        copy(&shard, 150, &Cell::default()).await.expect("taken");
        assert_eq!(shard.copier().copied_end(key(0), EPOCH), Some(Offset(150)));
        shard.replica_log().set_role(key(0), Role::Follower, LeaderEpoch(3));
        assert!(!shard.copier().is_copying(key(0)));
        shard.copier().adopt_copied(key(0)).await.expect("there is nothing");
        copy(&shard, 150, &Cell::default()).await.expect_err("that leader leads no more");
        shard.retention().apply_retention(w.now()).await;
        assert_eq!((end(&shard), has_copied_files(&w)), (HAD, false));
        check(&w, &shard).await;
    });
}
