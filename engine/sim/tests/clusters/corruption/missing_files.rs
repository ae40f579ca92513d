//! A replica with missing files is copied again before it rejoins the ISR. If no other replica exists, the partition
//! stays offline until the files are restored.

use base::io::{Disk, FileName};
use base::{NodeId, Site, decide};
use metadata::{METADATA_DIRECTORY, StoredMetadata};
use sim::SimNode;
use storage::journal::file_name;
use storage::shard::{Checkpoint, SalvageReplica, salvage_directory};
use wire::create_topics::{Topic, TopicConfig};
use wire::{ErrorCode, Message, Reader, elect_leaders, list_offsets};

use super::fixture::{TOPIC, await_isr, cluster, eventually, read_replica, replica, stop, write};
use crate::cluster::{BROKERS, Cluster, SETTLED, WHOLE, id};

fn with_records(replication_factor: i16) -> Cluster {
    let cluster = cluster(replication_factor, "delete");
    (0..3).for_each(|offset| assert_eq!(write(&cluster, "key", None), offset));
    cluster
}

fn rename(cluster: &Cluster, machine: usize, from: &str, to: &str) {
    let disk = cluster.universe.machine(machine).disk(sim::node::POOL_BYTES);
    let (from, to) = (FileName::new(from), FileName::new(to));
    cluster.universe.run_until(machine, async move {
        disk.rename(&from, &to).await.unwrap();
        disk.sync_all(&[]).await.unwrap();
    });
}

fn assert_complete(cluster: &Cluster, machine: usize, last: i64) {
    assert_eq!(
        eventually(cluster, "read", || read_replica(cluster, machine, 0..=last)),
        Vec::from_iter(0..=last)
    );
}

#[test]
fn deleting_a_directory_on_each_broker_in_turn_loses_nothing() {
    for dir in ["topics", "cores"] {
        let mut cluster = with_records(3);
        for machine in 0..BROKERS {
            stop(&mut cluster, machine);
            cluster.universe.machine(machine).remove_file(dir);
            cluster.start_all();
            cluster.universe.pass(super::STEP);
            await_isr(&cluster, BROKERS);
        }
        (0..BROKERS).for_each(|machine| assert_complete(&cluster, machine, 2));
    }
}

#[test]
fn a_partition_without_a_complete_replica_waits_for_its_files() {
    for replication_factor in [1, 3] {
        let mut cluster = with_records(replication_factor);
        let hosts: Vec<_> =
            (0..BROKERS).filter(|&machine| cluster.ends_on(machine, TOPIC).is_some()).collect();
        for (from, to, has_leader) in [("topics", "moved", false), ("moved", "topics", true)] {
            for &machine in &hosts {
                stop(&mut cluster, machine);
                rename(&cluster, machine, from, to);
            }
            cluster.start_all();
            cluster.universe.pass(WHOLE * 3);
            assert_eq!(cluster.leader(TOPIC).is_some(), has_leader);
        }
        assert_eq!(write(&cluster, "key", None), 3);
        hosts.iter().for_each(|&machine| assert_complete(&cluster, machine, 3));
    }
}

/// Kills all brokers while offset 3 is only in their journals, and renames `dir` to `moved` on each. The brokers are
/// then started, seen to wait, and killed again.
fn with_files_lost_everywhere(dir: &str) -> Cluster {
    let mut cluster = with_records(3);
    for machine in 0..BROKERS {
        let core = replica(&cluster, machine, TOPIC).0;
        cluster
            .universe
            .run_until(machine, async move { core.shard.checkpointer().checkpoint_both().await.unwrap() });
    }
    assert_eq!(cluster.produce(TOPIC, "only in the journals"), Some(3));
    (0..BROKERS).for_each(|machine| cluster.kill(machine));
    (0..BROKERS).for_each(|machine| rename(&cluster, machine, dir, "moved"));
    let starts = [0, 1, 2].map(|machine| cluster.starts_as(machine, id(machine)));
    cluster.universe.pass(WHOLE);
    assert!(starts.iter().all(|start| !start.is_ready()), "a broker started without {dir}");
    (0..BROKERS).for_each(|machine| cluster.kill(machine));
    cluster
}

#[test]
fn restoring_the_files_of_one_replica_is_enough_if_every_replica_lost_files() {
    for dir in ["topics", "cores"] {
        let mut cluster = with_files_lost_everywhere(dir);
        rename(&cluster, 1, "moved", dir);
        cluster.start_all();
        cluster.universe.pass(WHOLE);
        await_isr(&cluster, BROKERS);
        let last = cluster.consume(TOPIC).pop().map(|(_, value)| value);
        assert_eq!((cluster.consume(TOPIC).len(), last.as_deref()), (4, Some("only in the journals")));
    }
}

#[test]
fn a_broker_that_waits_for_metadata_confirms_its_replicas() {
    let mut cluster = Cluster::start(1);
    crate::metadata_faults::create_on(&cluster, TOPIC, &[0, 1]);
    for (machine, dir) in [(0, "cores"), (1, "meta")] {
        cluster.kill(machine);
        cluster.universe.machine(machine).remove_file(dir);
    }
    crate::metadata_faults::start(&mut cluster, &[0, 1]);
    await_isr(&cluster, 2);
    assert_eq!(crate::metadata_faults::values(&cluster, TOPIC), ["first"]);
}

#[test]
fn a_partition_that_an_in_sync_replica_never_saw_needs_no_copy() {
    // A voter fetches the metadata once over each new connection, which would tell it of the topic.
    let mut cluster = Cluster::start(1);
    cluster.universe.pass(crate::cluster::SETTLED);

    let leads = |node: &Option<SimNode>| node.as_ref().unwrap().cores[0].metadata.leads_quorum();
    let controller = cluster.nodes.iter().position(leads).unwrap();
    let (other, unaware) = ((controller + 1) % BROKERS, (controller + 2) % BROKERS);
    cluster.universe.net().block(controller, unaware, true);
    let topic = Topic { name: TOPIC, num_partitions: 1, replication_factor: 3, ..Default::default() };
    assert_eq!(cluster.create_as(controller, topic), ErrorCode::None);
    cluster.universe.pass(std::time::Duration::from_millis(100));
    assert!(crate::metadata_faults::image(&cluster, unaware).topic(TOPIC).is_none());
    (0..BROKERS).for_each(|machine| cluster.kill(machine));
    cluster.universe.net().heal();
    for machine in [controller, other] {
        cluster.universe.machine(machine).remove_file("cores");
    }
    crate::metadata_faults::start(&mut cluster, &[0, 1, 2]);
    await_isr(&cluster, BROKERS);
}

fn salvage(cluster: &Cluster, machine: usize) {
    let world = cluster.universe.machine(machine).clone();
    cluster.universe.run_until(machine, async move {
        let disk = world.disk(sim::node::POOL_BYTES);
        let image = StoredMetadata::read(&disk).await.unwrap().newest;
        let hosted = SalvageReplica::in_directory(&image, NodeId(id(machine)), METADATA_DIRECTORY, &[]);
        salvage_directory(&disk, &hosted, world.now()).await.unwrap();
    });
}

#[test]
fn salvage_ends_the_wait_for_a_broker_that_does_not_return() {
    let mut cluster = Cluster::start(1);
    crate::metadata_faults::create_on(&cluster, TOPIC, &[0, 1]);
    (0..2).for_each(|machine| cluster.kill(machine));
    cluster.universe.machine(0).remove_file("cores");
    for is_salvaged in [false, true] {
        let start = cluster.starts_as(0, id(0));
        cluster.universe.pass(WHOLE);
        assert_eq!(start.is_ready(), is_salvaged);
        if is_salvaged {
            cluster.nodes[0] = Some(cluster.universe.run_until(0, start.join()).unwrap());
        } else {
            cluster.kill(0);
            salvage(&cluster, 0);
        }
    }
}

#[test]
fn salvaging_one_replica_is_enough_if_every_replica_lost_files() {
    let mut cluster = with_files_lost_everywhere("topics");
    salvage(&cluster, 1);
    cluster.start_all();
    cluster.universe.pass(WHOLE);
    await_isr(&cluster, BROKERS);
    assert_eq!(write(&cluster, "key", None), 4);
}

#[test]
fn salvage_recovers_restored_segments_that_only_the_journals_listed() {
    let mut cluster = Cluster::start(1);
    crate::metadata_faults::create_on(&cluster, TOPIC, &[0, 1]);
    // The first large batch prepares the segment, and the second is written to it as an extent.
    for offset in 1..3 {
        assert_eq!(cluster.produce(TOPIC, &"x".repeat(300_000)), Some(offset));
        cluster.universe.pass(SETTLED / 8);
    }
    (0..2).for_each(|machine| cluster.kill(machine));
    (0..2).for_each(|machine| rename(&cluster, machine, "topics", "moved"));
    crate::metadata_faults::start(&mut cluster, &[0, 1]);
    assert_eq!(cluster.leader(TOPIC), None);
    stop(&mut cluster, 0);
    cluster.universe.machine(0).remove_file("topics");
    rename(&cluster, 0, "moved", "topics");
    salvage(&cluster, 0);
    crate::metadata_faults::start(&mut cluster, &[0]);
    await_isr(&cluster, 2);
    assert_complete(&cluster, 0, 2);
}

#[test]
fn a_standalone_broker_does_not_present_an_incomplete_partition_as_empty() {
    let mut cluster = Cluster::found(1, 0, BROKERS);
    let start = |cluster: &mut Cluster| {
        let (world, setup) = (cluster.universe.machine(0).clone(), sim::node::setup(2, &[("node.id", "1")]));
        let started = cluster.universe.run_until(0, async move { SimNode::start(&world, setup).await });
        cluster.nodes[0] = Some(started.unwrap());
    };
    start(&mut cluster);
    assert_eq!(cluster.create(0, TOPIC, 1), ErrorCode::None);
    write(&cluster, "key", None);
    stop(&mut cluster, 0);
    cluster.universe.machine(0).remove_file("topics");
    start(&mut cluster);
    let list_offsets_error = cluster.ask(0, async |connection| {
        let partitions =
            vec![list_offsets::Partition { timestamp: list_offsets::LATEST, ..Default::default() }];
        let topics = vec![list_offsets::Topic { name: TOPIC, partitions }];
        let request = list_offsets::Request { replica_id: -1, topics, ..Default::default() };
        let body = connection.call(7, &request).await.unwrap();
        let response = list_offsets::Response::decode(7, &mut Reader::new(&body)).unwrap();
        response.topics[0].partitions[0].error_code
    });
    assert_eq!(list_offsets_error, ErrorCode::NotLeaderOrFollower);
    assert_eq!(cluster.fetch(0, super::VERSION, 0, 0).error, ErrorCode::KafkaStorageError);
    assert_eq!(cluster.leaders(0, TOPIC).0, [-1]);
}

#[test]
fn a_forced_election_does_not_hide_missing_files() {
    let mut cluster = with_records(1);
    let victim = cluster.leader(TOPIC).unwrap();
    stop(&mut cluster, victim);
    cluster.universe.machine(victim).remove_file("topics");
    cluster.start_all();
    cluster.ask(victim, async |connection| {
        let topic_partitions = Some(vec![elect_leaders::Topic { topic: TOPIC, partitions: vec![0] }]);
        let request = elect_leaders::Request { election_type: 1, topic_partitions, ..Default::default() };
        connection.call(2, &request).await.unwrap();
    });
    cluster.universe.pass(SETTLED);
    assert_eq!(cluster.leaders(victim, TOPIC).0, [-1]);
}

/// A topic that does not flush every write elects a leader after an outage only once every replica has reported its
/// log.
#[test]
fn missing_files_do_not_block_the_election_of_an_intact_replica() {
    let mut cluster = Cluster::start(1);
    let configs = vec![TopicConfig { name: "flush.messages", value: Some("1000") }];
    let topic =
        Topic { name: TOPIC, num_partitions: 1, replication_factor: 3, configs, ..Default::default() };
    assert_eq!(cluster.create_as(0, topic), ErrorCode::None);
    write(&cluster, "key", None);
    let core = replica(&cluster, 0, TOPIC).0;
    cluster.universe.run_until(0, async move { core.shard.checkpointer().checkpoint_both().await.unwrap() });
    (0..BROKERS).for_each(|machine| cluster.kill(machine));
    cluster.universe.machine(0).remove_file("topics");
    cluster.start_all();
    await_isr(&cluster, BROKERS);
    assert_eq!(write(&cluster, "key", None), 1);
    assert_complete(&cluster, 0, 1);
}

/// Kills the leader while offsets 0 to 3 are only in its journal, with their segment write deferred. Returns the
/// cluster, the leader's machine and the journal file that holds those offsets.
fn with_backlog(replication_factor: i16) -> (Cluster, usize, String) {
    decide(Some(Box::new(|site| matches!(site, Site::DeferCopy | Site::HoldBackfill))));
    let mut cluster = with_records(replication_factor);
    write(&cluster, "key", None);
    let victim = cluster.leader(TOPIC).unwrap();
    let core = replica(&cluster, victim, TOPIC).0;
    let dir = FileName::core_dir(core.id);
    cluster
        .universe
        .run_until(victim, async move { core.shard.checkpointer().checkpoint_both().await.unwrap() });
    // Restart the leader. Afterwards the journal file is needed only for the deferred records.
    cluster.kill(victim);
    cluster.start_all();
    cluster.universe.pass(WHOLE);
    cluster.kill(victim);
    decide(None);
    let files = cluster.universe.machine(victim).files(|name| name == dir.join("checkpoint-0").as_str());
    let retained = Checkpoint::decode(&files[0].1).unwrap().retained[0];
    (cluster, victim, dir.join(file_name(retained.number)).to_string())
}

#[test]
fn broker_refuses_to_start_without_the_only_copy_of_its_deferred_records() {
    let (mut cluster, victim, file) = with_backlog(1);
    rename(&cluster, victim, &file, "moved");
    let start = cluster.starts_as(victim, id(victim));
    let error =
        cluster.universe.run_until(victim, async move { start.join().await.err() }).expect("a refusal");
    assert!(error.contains(&file) && error.contains("ringlog log salvage"), "{error}");
    cluster.kill(victim);
    rename(&cluster, victim, "moved", &file);
    cluster.start_all();
    assert_complete(&cluster, victim, 3);
}

#[test]
fn a_replica_that_lost_its_deferred_records_is_copied_before_it_rejoins() {
    let (mut cluster, victim, file) = with_backlog(3);
    cluster.universe.machine(victim).remove_file(&file);
    cluster.start_all();
    cluster.universe.pass(WHOLE);
    await_isr(&cluster, BROKERS);
    assert_eq!(read_replica(&cluster, victim, 0..=3), Some(vec![0, 1, 2, 3]));
}

#[test]
fn a_start_without_metadata_does_not_create_it() {
    let mut cluster = Cluster::found(1, 0, BROKERS);
    let start = |cluster: &Cluster| {
        let (world, setup) = (cluster.universe.machine(0).clone(), sim::node::setup(2, &[("node.id", "1")]));
        cluster.universe.run_until(0, async move { SimNode::start(&world, setup).await }).ok()
    };
    cluster.nodes[0] = start(&cluster);
    stop(&mut cluster, 0);
    rename(&cluster, 0, "meta", "moved");
    assert!(start(&cluster).is_none());
    assert!(!cluster.universe.machine(0).has_file(|name| name.starts_with("meta")));
}
