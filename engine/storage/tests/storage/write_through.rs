//! The cost and the durability of commits on a disk that reports no volatile write cache.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use base::io::{DiskOp, IO_BYTES_MAX};
use metadata::config::TopicSettings;
use sim_machine::faults::{CrashPoint, StepSide};
use sim_machine::script::{self, append, batch, fills, journals, key, on_core, produce};
use sim_machine::{SilentFault, SimDisk, World};
use storage::shard::{DiskScheduler, Shard, ShardSettings};

const DURABLE: i32 = 0;
const RELAXED: i32 = 1;

async fn open(world: &World, journal_bytes: u64) -> (Shard<SimDisk>, DiskScheduler) {
    let hosted = [(DURABLE, 1), (RELAXED, u64::MAX)].map(|(index, flush_messages)| {
        on_core(0, key(index), &TopicSettings { flush_messages, ..TopicSettings::default() })
    });
    let settings = ShardSettings { frame_bytes_early: 0, ..journals(journal_bytes) };
    let scheduler = settings.scheduler.clone();
    scheduler.set_write_through(true);
    let (shard, report) = script::open(world, 8 << 20, &hosted, settings).await;
    assert_eq!(report.frames_corrupt, 0);
    (shard, scheduler)
}

#[test]
fn commit_costs_one_operation_per_256_kib() {
    for batches in [1, 2, 7, 40, 80, 100, 200] {
        World::new(1).run(async move |w| {
            w.faults(|f| f.is_write_through = true);
            let (shard, _) = open(&w, 4 << 20).await;
            produce(&w, &shard, key(DURABLE), &batch(1, 100)).await;
            w.sleep(Duration::from_secs(1)).await;
            let (writes, before) = (w.counters().device_writes, shard.stats());
            for _ in 1..batches {
                append(&w, &shard, key(DURABLE), &batch(1, 3_000)).await;
            }
            produce(&w, &shard, key(DURABLE), &batch(1, 3_000)).await;
            assert_eq!(shard.stats().commits, before.commits + 1);
            let bytes = shard.stats().journal_bytes - before.journal_bytes;
            assert_eq!(
                w.counters().device_writes - writes,
                bytes.div_ceil(IO_BYTES_MAX as u64),
                "{bytes} bytes"
            );
        });
    }
}

/// Commits overlapping frames between relaxed writes, while the reported cache mode changes. Cuts the power at `step`,
/// and checks the acknowledged batches. Returns false if the load ended before that step.
fn survives_power_loss_at(step: u64, side: StepSide) -> bool {
    let (world, acknowledged) = (World::new(step), Rc::new(RefCell::new(Vec::new())));
    let (w, seen) = (world.clone(), acknowledged.clone());
    world.faults(|f| (f.is_write_through, f.buggify.slow_writes) = (step.is_multiple_of(2), true));
    let ended = world.run_until_crash_point(async move {
        let (shard, scheduler) = open(&w, 256 << 10).await;
        w.set_crash_point(Some(CrashPoint { step: w.persist_steps() + step, side }));
        for pair in 0..12 {
            append(&w, &shard, key(RELAXED), &batch(pair, 100)).await;
            let mut tickets = Vec::new();
            for fill in [2 * pair, 2 * pair + 1] {
                scheduler.set_write_through(fill % 5 != 0);
                tickets.push((fill, append(&w, &shard, key(DURABLE), &batch(fill, 20_000)).await));
                w.sleep(Duration::from_nanos(1)).await;
            }
            for (fill, ticket) in tickets {
                shard.until_durable(ticket).await.unwrap();
                seen.borrow_mut().push(fill);
            }
        }
        assert!(w.counters().synced_writes > 8 && shard.stats().commits_overlapped > 4);
    });
    world.set_crash_point(None);
    let found = after_power_loss(&world);
    assert!(found.starts_with(&acknowledged.borrow()), "{side:?} {step}: {found:?}");
    ended.is_none()
}

fn after_power_loss(world: &World) -> Vec<u8> {
    world.crash();
    world.run(async |w| fills(&open(&w, 256 << 10).await.0, key(DURABLE)).await)
}

#[test]
fn acknowledged_batches_survive_every_crash_point_whatever_the_disk_reports() {
    for side in [StepSide::Before, StepSide::After] {
        assert!((1..).take_while(|step| survives_power_loss_at(*step, side)).count() > 40);
    }
}

#[test]
fn batches_are_lost_if_the_disk_ignores_the_sync_flag() {
    let is_lost = |seed| {
        let world = World::new(seed);
        world.run(async |w| {
            let (shard, _) = open(&w, 256 << 10).await;
            produce(&w, &shard, key(DURABLE), &batch(1, 100)).await;
            w.faults(|f| (f.is_write_through, f.lie) = (true, Some(SilentFault::JournalFlush)));
            produce(&w, &shard, key(DURABLE), &batch(2, 100)).await;
            w.faults(|f| f.lie = None);
        });
        after_power_loss(&world) == [1]
    };
    assert!((0..20).any(is_lost));
}

#[test]
fn frame_whose_synced_write_fails_is_rewritten_before_its_acknowledgement() {
    for op in [DiskOp::Write, DiskOp::Flush] {
        let world = World::new(1);
        world.run(async move |w| {
            let (shard, _) = open(&w, 256 << 10).await;
            w.run_clock(&shard, Duration::from_millis(50));
            produce(&w, &shard, key(DURABLE), &batch(1, 100)).await;
            w.faults(|f| (f.eio_ppm, f.eio_ops, f.drops_cache) = (1_000_000, vec![op], true));
            let ticket = append(&w, &shard, key(DURABLE), &batch(2, 100)).await;
            assert!(shard.until_durable(ticket).await.is_err());
            assert_eq!(w.counters().synced_writes, 2);
            w.repair_disk();
            w.sleep(Duration::from_secs(3)).await;
            shard.until_durable(ticket).await.unwrap();
        });
        assert_eq!(after_power_loss(&world), [1, 2]);
    }
}
