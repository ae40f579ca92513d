//! Tests a broker whose shards all have deferred segment writes on one nearly full disk.

use base::Site;
use engine::node::Setup;
use metadata::config::BacklogLimit;
use sim::SimNode;
use sim::node::setup;
use sim_machine::World;
use wire::ErrorCode;

use super::{ACCUMULATE, SECOND, force};
use crate::node::{create, read_all, send};

const CORES: u16 = 4;
const FILE_BYTES: u64 = 1 << 20;
const FLOOR_BYTES: u64 = 2 << 20;
const BATCHES: i64 = 120;

fn small_setup(cores: u16) -> Setup {
    let mut setup = setup(cores, &[]);
    (setup.sizes.journal_bytes, setup.sizes.journal_bytes_first) = (FILE_BYTES, FILE_BYTES);
    (setup.settings.disk_floor_bytes, setup.settings.disk_ballast_bytes) = (Some(FLOOR_BYTES), 0);
    setup
}

async fn start(world: &World, cores: u16) -> Result<SimNode, String> {
    SimNode::start(world, small_setup(cores)).await
}

/// Starts a broker with deferred segment writes on a nearly full disk. The free space exceeds the critical level,
/// which is half the configured minimum, by one and a half journal files.
async fn nearly_full(world: &World) -> SimNode {
    let node = start(world, CORES).await.unwrap();
    let mut client = node.connect(0);
    assert_eq!(create(&mut client, "t", CORES.into()).await, ErrorCode::None);
    for offset in 0..BATCHES {
        // Do not defer the last batches, so that the active journal file holds no deferred records.
        force(if offset < 80 { ACCUMULATE } else { &[Site::HoldBackfill] });
        for partition in 0..CORES.into() {
            assert_eq!(
                send(&mut client, "t", partition, &"x".repeat(30_000)).await,
                (ErrorCode::None, offset)
            );
        }
    }
    for core in &node.cores {
        core.shard.checkpointer().checkpoint_both().await.unwrap();
        assert!(core.shard.stats().backlog_bytes > 2 * FILE_BYTES);
    }
    world.sleep(SECOND).await;
    // The broker first releases its preallocated space, so take that space too.
    for _ in 0..2 {
        let capacity = world.used() + FLOOR_BYTES / 2 + FILE_BYTES * 3 / 2;
        world.faults(|f| f.capacity = Some(capacity));
        world.sleep(SECOND).await;
    }
    node
}

fn assert_backfilled(node: &SimNode) {
    for stats in node.cores.iter().map(|core| core.shard.stats()) {
        assert_eq!((stats.backlog_bytes, stats.backlog_file_bytes, stats.no_space_errors), (0, 0, 0));
    }
}

#[test]
fn shards_backfill_one_at_a_time_when_free_space_is_low() {
    World::new(1).run(async |w| {
        let node = nearly_full(&w).await;
        force(&[]);
        w.sleep(10 * SECOND).await;
        assert_backfilled(&node);
    });
}

#[test]
fn shutdown_copies_the_deferred_records_of_every_shard() {
    World::new(2).run(async |w| {
        let node = nearly_full(&w).await;
        node.stop().await.unwrap();
        assert_backfilled(&node);
    });
}

#[test]
fn a_nearly_full_broker_with_a_backlog_starts_with_more_cores() {
    let world = World::new(3);
    world.run(async |w| {
        let node = nearly_full(&w).await;
        assert_eq!(create(&mut node.connect(0), "u", CORES.into()).await, ErrorCode::None);
    });
    world.crash();
    world.run(async |w| {
        let capacity = w.used() + 6 * FILE_BYTES;
        w.faults(|f| f.capacity = Some(capacity));
        let node = start(&w, 2 * CORES).await.unwrap();
        assert_eq!(read_all(&mut node.connect(0), "t").await.0, BATCHES);
    });
}

#[test]
fn failed_change_of_the_core_count_keeps_the_previous_partition_placement() {
    let world = World::new(3);
    world.run(async |w| drop(nearly_full(&w).await));
    world.crash();
    for cores in [2, CORES] {
        world.run(async move |w| {
            let capacity = w.used() + 6 * FILE_BYTES;
            w.faults(|f| f.capacity = Some(capacity));
            let started = start(&w, cores).await;
            if cores == CORES {
                assert_eq!(read_all(&mut started.unwrap().connect(0), "t").await.0, BATCHES);
            } else {
                assert!(started.is_err_and(|error| error.contains("moving partitions")));
            }
        });
        world.crash();
    }
}

#[test]
fn sealing_allows_a_change_of_the_core_count_that_lacked_space() {
    let world = World::new(3);
    world.run(async |w| drop(nearly_full(&w).await));
    world.crash();
    world.capacity(Some(world.used() + 6 * FILE_BYTES));
    world.run(async |w| assert!(start(&w, 2).await.is_err_and(|error| error.contains("ringlog log seal"))));
    world.crash();
    world.run(async |w| {
        // These are the settings of `ringlog log seal`.
        let mut setup = small_setup(CORES);
        (setup.read_only, setup.settings.backlog_limit) = (true, BacklogLimit::Bytes(0));
        SimNode::start(&w, setup).await.unwrap().stop().await.unwrap();
    });
    world.crash();
    world.run(async |w| {
        let node = start(&w, 2).await.unwrap();
        assert_eq!(read_all(&mut node.connect(0), "t").await.0, BATCHES);
    });
}
