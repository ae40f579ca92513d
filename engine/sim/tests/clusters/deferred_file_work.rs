//! Cuts the power at every step of segment rolls and of queued removals. Each script also runs with a planted bug.

#![cfg(debug_assertions)]

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use base::io::FileName;
use base::record::{BatchBuilder, Codec};
use base::{Bug, ProducerEpoch, ProducerId};
use metadata::config::TopicSettings;
use sim_machine::faults::{CrashPoint, StepSide};
use sim_machine::script::{batch, fills, hosted, journals, key, open, produce};
use sim_machine::{SimDisk, World};
use storage::log::ProducerTable;
use storage::shard::Shard;

use crate::planted_bugs::holds_only_without;

const POOL: usize = 8 << 20;

/// Each seed loses different unflushed changes.
const SEEDS_PER_STEP: u64 = 6;

/// Runs `script` for each of its disk steps, with a power loss after that step, and returns whether `check` always
/// holds afterwards. `prepare` runs before the first step that counts.
fn holds_at_every_step<S: Clone + 'static>(
    prepare: impl Fn(&World) -> S,
    script: impl AsyncFn(World, S) + Clone + 'static,
    check: impl Fn(&World, &S) -> bool,
) -> bool {
    for seed in 0.. {
        let (world, step) = (World::new(seed), 1 + seed / SEEDS_PER_STEP);
        let state = prepare(&world);
        world.set_crash_point(Some(CrashPoint { step: world.persist_steps() + step, side: StepSide::After }));

        let (script, args) = (script.clone(), (world.clone(), state.clone()));
        let has_finished = world.run_until_crash_point(async move { script(args.0, args.1).await }).is_some();
        world.set_crash_point(None);
        world.crash();

        if !check(&world, &state) {
            return false;
        }
        if has_finished {
            assert!(step > 10, "the script ended after {step} steps");
            break;
        }
    }
    true
}

fn open_shard(world: &World, partitions: i32, settings: TopicSettings) -> Shard<SimDisk> {
    world.run(
        |world| async move { open(&world, POOL, &hosted(partitions, &settings), journals(8 << 20)).await.0 },
    )
}

fn segments_of_two_batches() -> TopicSettings {
    TopicSettings { segment_bytes: 8192, ..TopicSettings::default() }
}

fn idempotent(sequence: u8) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Codec::None);
    builder.set_producer(ProducerId(1), ProducerEpoch(0), sequence.into());
    builder.push(1_000, None, Some(&[sequence; 3_000]), &[]);
    builder.finish()
}

/// The files of a closed segment are complete, a snapshot is never torn, and no acknowledged batch is lost.
fn rolls_survive_a_power_loss() -> bool {
    let prepare = |world: &World| (open_shard(world, 1, segments_of_two_batches()), Rc::new(Cell::new(0)));
    let script = async |world: World, (shard, acknowledged): (Shard<SimDisk>, Rc<Cell<u8>>)| {
        for sequence in 0..7 {
            produce(&world, &shard, key(0), &idempotent(sequence)).await;
            acknowledged.set(sequence + 1);
        }
        shard.checkpointer().checkpoint_both().await.expect("the disk works");
    };

    holds_at_every_step(prepare, script, |world, (shard, acknowledged)| {
        let closed = |name: &str| {
            (0..shard.stats().segments_rolled)
                .any(|segment| name.ends_with(&format!("{:020}.log", 2 * segment)))
        };
        let snapshots = world.files(|name| name.ends_with(".snapshot") && !name.contains("/tmp-"));
        let are_files_whole =
            world.files(closed).iter().all(|(_, bytes)| bytes.len() == 2 * idempotent(0).len())
                && snapshots.iter().all(|(_, bytes)| ProducerTable::decode_snapshot(bytes).is_ok());

        let recovered = open_shard(world, 1, segments_of_two_batches());
        let found = world.run(|_| async move { fills(&recovered, key(0)).await });
        assert!(found.starts_with(&(0..acknowledged.get()).collect::<Vec<_>>()), "{found:?}");
        are_files_whole && !world.has_file(|name| name.contains("/tmp-0"))
    })
}

#[test]
fn a_segment_is_closed_only_after_its_flush() {
    holds_only_without(Bug::RollWithoutFlush, rolls_survive_a_power_loss);
}

#[test]
fn a_rolls_snapshot_is_named_only_after_its_flush() {
    holds_only_without(Bug::RenameUnflushedSnapshot, rolls_survive_a_power_loss);
}

/// Two partitions, each with a segment file that takes several steps to remove.
fn with_large_segments(world: &World) -> Shard<SimDisk> {
    let shard = open_shard(world, 2, TopicSettings::default());
    world.run(|world| async move {
        for partition in (0..2).cycle().take(100) {
            produce(&world, &shard, key(partition), &batch(1, 100_000)).await;
        }
        shard.checkpointer().checkpoint_both().await.expect("the disk works");
        shard
    })
}

#[test]
fn a_deleted_file_never_reappears_truncated() {
    holds_only_without(Bug::ShrinkBeforeRenameIsDurable, || {
        let script = async |world: World, shard: Shard<SimDisk>| {
            for partition in 0..2 {
                shard.delete(key(partition)).await.expect("the disk works");
            }
            world.sleep(Duration::from_secs(1)).await;
        };

        holds_at_every_step(with_large_segments, script, |world, _| {
            let logs = world.files(|name| name.starts_with("topics/") && name.ends_with(".log"));
            logs.iter().all(|(_, bytes)| bytes.len() >= 5_000_000)
        })
    });
}

#[test]
fn a_queued_removal_spares_a_replica_that_has_returned() {
    holds_only_without(Bug::QueueLiveName, || {
        let prepare = |world: &World| (with_large_segments(world), Rc::new(Cell::new(None)));
        let script = async |world: World, (shard, returned): (Shard<SimDisk>, Rc<Cell<Option<bool>>>)| {
            let withdrawn = [1, 0].map(|partition| shard.host().withdraw(key(partition)));
            assert_eq!(shard.host().remove_withdrawn(&withdrawn).await, Ok(true));

            shard.create(hosted(1, &TopicSettings::default()).remove(0));
            returned.set(Some(false));
            produce(&world, &shard, key(0), &batch(2, 50_000)).await;
            returned.set(Some(true));

            // With the planted bug, the directory may vanish under the checkpoint.
            let _ = shard.checkpointer().checkpoint_both().await;
            world.sleep(Duration::from_secs(1)).await;
        };

        holds_at_every_step(prepare, script, |world, (_, returned)| {
            let Some(is_acknowledged) = returned.get() else { return true };
            let dir = format!("{}/", FileName::partition_dir(key(0)));
            let logs = world.files(|name| name.starts_with(&dir) && name.ends_with(".log"));
            let has_old_records = logs.iter().any(|(_, bytes)| bytes.get(1_000) == Some(&1));
            if has_old_records {
                return false;
            }

            let shard = open_shard(world, 1, TopicSettings::default());
            world.pass(Duration::from_secs(2));
            let is_served = world.run(|_| async move {
                shard.read(key(0), base::Offset::ZERO, 1 << 20, true).await.is_ok_and(|read| read.next.0 == 1)
            });
            (is_served || !is_acknowledged) && !world.has_file(|name| name.contains("/dead-"))
        })
    });
}
