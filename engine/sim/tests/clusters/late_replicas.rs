//! A replica that returns after an election sets aside only records that may have been lost, and rejoins the ISR.

use base::{Site, decide};
use sim::SimNode;
use sim::node::setup;
use wire::ErrorCode;

use crate::cluster::{Cluster, SETTLED, WHOLE, id};
use crate::metadata_faults::image;
use crate::set_aside::{checkpoint, set_aside};
use crate::tiering::fixture::{create_tiered, produce, produce_tiered, set_configs, start, wait_for};
use crate::txn_client::{create, replica};

const TOPIC: &str = "orders";
const MIN_ISR_1: (&str, &str) = ("min.insync.replicas", "1");

pub(crate) fn stop_cleanly(cluster: &mut Cluster, machine: usize) {
    let node = cluster.nodes[machine].take().expect("the broker runs");
    cluster.universe.run_until(machine, async move { node.stop().await }).expect("a clean shutdown");
    cluster.crash(machine);
}

pub(crate) fn start_cleanly(cluster: &mut Cluster, machine: usize) {
    let mut setup = setup(2, &[("node.id", id(machine).to_string().as_str())]);
    setup.directory = cluster.directories[machine].expect("a directory");
    setup.advertised[0].host = format!("machine-{machine}");
    let (world, net, peers) = (
        cluster.universe.machine(machine).clone(),
        cluster.universe.net().clone(),
        cluster.peers_of(machine),
    );
    let launch = async move { SimNode::launch(&world, setup, Some((&net, machine, &peers)), None).await };
    cluster.nodes[machine] = Some(cluster.universe.run_until(machine, launch).expect("the broker starts"));
}

fn crash_and_start(cluster: &mut Cluster, machine: usize) {
    cluster.crash(machine);
    cluster.start_some(vec![machine]);
}

#[test]
fn an_uncommitted_tail_is_set_aside_only_if_the_elected_replica_had_crashed() {
    for has_crashed in [false, true] {
        let mut cluster = Cluster::start(3);
        create(&cluster, TOPIC, &[0, 1], &[("min.insync.replicas", "2")]);
        assert_eq!(cluster.produce(TOPIC, "first"), Some(0));
        // A crash no longer counts once the replica has rejoined the ISR.
        crash_and_start(&mut cluster, 1);
        cluster.universe.pass(WHOLE);
        cluster.universe.net().block(0, 1, true);
        cluster.send(TOPIC, 0, "never committed", 100);
        cluster.crash(0);
        cluster.universe.pass(SETTLED);
        cluster.universe.net().heal();
        cluster.universe.pass(WHOLE);
        if has_crashed {
            // The election waits for machine 0, so it follows the clean restart.
            crash_and_start(&mut cluster, 1);
        }
        stop_cleanly(&mut cluster, 1);
        start_cleanly(&mut cluster, 1);
        cluster.universe.pass(WHOLE);
        cluster.start_all();
        cluster.universe.pass(WHOLE);
        assert_eq!((cluster.in_sync(TOPIC), set_aside(&cluster, 0).len()), (2, usize::from(has_crashed)));
    }
}

#[test]
fn a_clean_shutdown_does_not_vouch_for_logs_that_were_rolled_back() {
    let mut cluster = Cluster::start(2);
    create(&cluster, TOPIC, &[0, 1], &[]);
    assert_eq!(cluster.produce(TOPIC, "old"), Some(0));
    // The high watermark is stored at most once a second, so the next record stays above it.
    cluster.universe.pass(SETTLED / 16);
    let backup = cluster.universe.machine(0).snapshot_disk();
    assert_eq!(cluster.produce(TOPIC, "new"), Some(1));
    cluster.kill(1);
    cluster.universe.pass(SETTLED);
    stop_cleanly(&mut cluster, 0);
    for path in ["cores", "topics", "inventory"] {
        cluster.universe.machine(0).restore_path(&backup, path);
    }
    start_cleanly(&mut cluster, 0);
    cluster.universe.pass(WHOLE);
    cluster.start_all();
    cluster.universe.pass(WHOLE);
    assert_eq!((cluster.in_sync(TOPIC), cluster.consume(TOPIC).len()), (2, 1));
    assert_eq!(set_aside(&cluster, 1), ["new"]);
}

#[test]
fn uploaded_records_are_not_set_aside_after_a_doubtful_election() {
    let (mut cluster, _) = start(1, (3, 3), &[]);
    create_tiered(&cluster, TOPIC, &[0, 1], &[MIN_ISR_1, ("local.retention.ms", "-1")]);
    produce(&cluster, TOPIC, 3);
    cluster.kill(1);
    cluster.universe.pass(SETTLED);
    crash_and_start(&mut cluster, 0);
    cluster.universe.pass(WHOLE);
    assert!(
        image(&cluster, 0).topic(TOPIC).expect("the topic exists").partitions[0].doubtful_epoch.is_some()
    );
    assert_eq!(set_configs(&cluster, TOPIC, &[("local.retention.ms", "1000")]), ErrorCode::None);
    produce_tiered(&cluster, TOPIC, 3);
    cluster.start_all();
    cluster.universe.pass(WHOLE);
    assert_eq!((cluster.in_sync(TOPIC), set_aside(&cluster, 1).len()), (2, 0));
}

/// A follower with a full disk joins only an ISR that needs it.
fn rejoin_with_a_full_disk(cluster: &Cluster) {
    assert_eq!(set_configs(cluster, TOPIC, &[("min.insync.replicas", "2")]), ErrorCode::None);
    wait_for(cluster, "a full ISR", || cluster.in_sync(TOPIC) == 2);
}

#[test]
fn a_full_disk_sets_a_tail_aside_in_steps() {
    let settings = [("ringlog.disk.floor.bytes", "2000000"), ("ringlog.disk.ballast.bytes", "0")];
    let mut cluster = Cluster::bootstrap_with_settings(1, (3, 3), &settings);
    create(&cluster, TOPIC, &[0, 1], &[MIN_ISR_1]);
    assert_eq!(cluster.produce(TOPIC, "first"), Some(0));
    cluster.kill(1);
    cluster.universe.pass(SETTLED);
    let lost: Vec<_> = (10..30).map(|number| number.to_string()).collect();
    for value in &lost {
        cluster.produce(TOPIC, &format!("{value:50000}")).expect("an acknowledgement");
    }
    cluster.kill(0);
    cluster.start_some(vec![1]);
    cluster.universe.pass(SETTLED);
    assert_eq!(cluster.elect(2), ErrorCode::None);
    cluster.kill(1);
    cluster.start_some(vec![0]);
    let world = cluster.universe.machine(0).clone();
    // The broker deletes its spare files when the disk is first full.
    for _ in 0..2 {
        world.capacity(Some(world.used() + 1_900_000));
        cluster.universe.pass(SETTLED / 2);
    }
    cluster.start_all();
    let entries = || world.file_names(|name| name.ends_with("/manifest")).len();
    wait_for(&cluster, "the third step", || entries() >= 3);
    crash_and_start(&mut cluster, 0);
    rejoin_with_a_full_disk(&cluster);
    let mut saved = set_aside(&cluster, 0);
    saved.sort();
    assert_eq!(saved, lost);
    world.capacity(None);
    cluster.universe.pass(WHOLE);
    assert_eq!((cluster.produce(TOPIC, "second"), cluster.in_sync(TOPIC)), (Some(1), 2));
}

/// Machine 0 returns with a full disk and 3 MB of records that the elected leader lacks.
fn assert_full_replica_rejoins(lacks_first_segment: bool, has_backlog: bool) {
    const IN_FIRST_SEGMENT: usize = 20;
    let settings = [("ringlog.disk.floor.bytes", "16000000"), ("ringlog.disk.ballast.bytes", "0")];
    let mut cluster = Cluster::bootstrap_with_settings(1, (3, 3), &settings);
    create(&cluster, TOPIC, &[0, 1], &[MIN_ISR_1, ("segment.bytes", "1048576")]);
    cluster.kill(1);
    cluster.universe.pass(SETTLED);
    let lost: Vec<_> = (10..70).map(|number| number.to_string()).collect();
    for (offset, value) in lost.iter().enumerate() {
        if has_backlog && offset == 30 {
            // The first segment must not be part of the backlog, which would restore most of it.
            checkpoint(&cluster, 0);
            decide(Some(Box::new(|site| {
                matches!(site, Site::DeferCopy | Site::HoldBackfill | Site::NoExtent)
            })));
        }
        cluster.produce(TOPIC, &format!("{value:50000}")).expect("an acknowledgement");
    }
    let (shard, _) = replica(&cluster, 0, TOPIC);
    cluster.universe.run_until(0, async move {
        assert_eq!(shard.checkpointer().checkpoint_both().await, Ok(true));
        assert_eq!(shard.stats().backlog_bytes > 0, has_backlog);
    });
    cluster.kill(0);
    cluster.start_some(vec![1]);
    cluster.universe.pass(SETTLED);
    assert_eq!(cluster.elect(2), ErrorCode::None);
    let world = cluster.universe.machine(0).clone();
    if lacks_first_segment {
        // Machine 0 must know of the election, because recovery refuses to drop records of an only copy.
        for (stopped, started) in [(1, 0), (0, 1)] {
            cluster.kill(stopped);
            cluster.start_some(vec![started]);
            cluster.universe.pass(SETTLED);
        }
        let first = world.file_names(|name| name.starts_with("topics/") && name.ends_with("0000.log"));
        world.remove_file(&first[0]);
    }
    world.capacity(Some(world.used() + 12_000_000));
    world.faults(|faults| faults.eio_writes_of = Some(".moving/00000000000000000040.log"));
    cluster.start_all();
    cluster.universe.pass(SETTLED);
    if lacks_first_segment && has_backlog {
        wait_for(&cluster, "an interrupted move", || world.has_file(|name| name.contains(".moving/")));
        crash_and_start(&mut cluster, 0);
    }
    world.faults(|faults| faults.eio_writes_of = None);
    decide(None);
    rejoin_with_a_full_disk(&cluster);
    world.capacity(None);
    crash_and_start(&mut cluster, 0);
    let mut saved = set_aside(&cluster, 0);
    saved.sort();
    assert_eq!(saved, lost[if lacks_first_segment { IN_FIRST_SEGMENT } else { 0 }..]);
    wait_for(&cluster, "a write", || cluster.in_sync(TOPIC) == 2 && cluster.produce(TOPIC, "new").is_some());
}

#[test]
fn a_full_disk_sets_aside_a_tail_with_a_backlog() {
    assert_full_replica_rejoins(false, true);
}

#[test]
fn a_full_disk_sets_aside_an_incomplete_replica() {
    assert_full_replica_rejoins(true, false);
}

#[test]
fn a_full_disk_sets_aside_an_incomplete_replica_with_a_backlog() {
    assert_full_replica_rejoins(true, true);
}

#[test]
fn a_replica_with_a_short_segment_sets_aside_its_readable_records_and_rejoins() {
    let mut cluster = Cluster::start(3);
    create(&cluster, TOPIC, &[0, 1], &[MIN_ISR_1, ("segment.bytes", "1048576")]);
    cluster.kill(1);
    cluster.universe.pass(SETTLED);
    let lost: Vec<_> = (10..32).map(|number| number.to_string()).collect();
    for value in &lost {
        cluster.produce(TOPIC, &format!("{value:50000}")).expect("an acknowledgement");
    }
    checkpoint(&cluster, 0);
    cluster.kill(0);
    cluster.start_some(vec![1]);
    cluster.universe.pass(SETTLED);
    assert_eq!(cluster.elect(2), ErrorCode::None);
    // Machine 0 must know of the election, because recovery refuses to drop records of an only copy.
    for (stopped, started) in [(1, 0), (0, 1)] {
        cluster.kill(stopped);
        cluster.start_some(vec![started]);
        cluster.universe.pass(SETTLED);
    }
    let world = cluster.universe.machine(0).clone();
    let first = world.file_names(|name| name.starts_with("topics/") && name.ends_with("0000.log"));
    // The file then ends inside the second of its 20 batches.
    world.edit_file(&first[0], |bytes| bytes.truncate(75_000));
    cluster.start_all();
    wait_for(&cluster, "a full ISR", || cluster.in_sync(TOPIC) == 2);
    assert_eq!(set_aside(&cluster, 0), [&lost[..1], &lost[20..]].concat());
}
