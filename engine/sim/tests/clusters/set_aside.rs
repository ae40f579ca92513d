//! Elections and quorum recoveries neither destroy the last copy of a record nor undo a deletion.

use std::time::Duration;

use base::record::{BatchHeader, Records, crc_matches, payload};
use base::{NodeId, Offset, Site, decide};
use cluster::controller::accept_loss_record;
use metadata::MetadataRecord;
use sim::node::log_dir_path;
use sim_machine::World;
use wire::{ErrorCode, Message, Reader, alter_replica_log_dirs as alter, delete_records};

use crate::cluster::{BROKERS, Cluster, SETTLED, WHOLE};
use crate::core_balance::{start_move, without_rebalancing};
use crate::metadata_faults::{image, recover};
use crate::short_logs::lose_journal_tail;
use crate::txn_client::{create, replica};

const TOPIC: &str = "orders";

/// Returns the values of the records that a machine has saved in its `set-aside/` directory instead of discarding
/// them.
pub(crate) fn set_aside(cluster: &Cluster, machine: usize) -> Vec<String> {
    set_aside_on(cluster.universe.machine(machine))
}

fn set_aside_on(disk: &World) -> Vec<String> {
    let mut values = Vec::new();
    let is_segment = |name: &str| name.starts_with("set-aside/") && name.ends_with(".log");
    for (name, bytes) in disk.visible_files(is_segment) {
        let mut rest = &bytes[..];
        while !rest.is_empty() {
            let header = BatchHeader::peek(rest).expect("a batch header");
            let (batch, after) = rest.split_at(header.total_bytes().expect("a batch length"));
            assert!(crc_matches(batch), "{name} is corrupt");
            for record in Records::of(header, &payload(batch, 1 << 20).expect("records")) {
                let value = record.expect("a record").value.unwrap_or_default();
                values.push(String::from_utf8_lossy(value).trim_end().to_owned());
            }
            rest = after;
        }
    }
    values
}

fn counted_entries(cluster: &Cluster, machine: usize) -> u64 {
    let cores = &cluster.nodes[machine].as_ref().expect("it runs").cores;
    cores.iter().map(|core| core.shard.stats().set_aside_entries).sum()
}

/// Produces a record that spans several blocks.
fn produce(cluster: &Cluster, value: &str) -> i64 {
    cluster.produce(TOPIC, &format!("{value:9000}")).expect("an acknowledgement")
}

pub(crate) fn checkpoint(cluster: &Cluster, machine: usize) {
    let (shard, _) = replica(cluster, machine, TOPIC);
    let taken =
        cluster.universe.run_until(machine, async move { shard.checkpointer().checkpoint_both().await });
    assert_eq!(taken, Ok(true));
}

fn start_and_settle(cluster: &mut Cluster, machine: usize) {
    cluster.start_some(vec![machine]);
    cluster.universe.pass(WHOLE);
}

/// Removes a metadata file, so that the stopped broker must copy the current metadata before it recovers its
/// partitions.
pub(crate) fn lose_metadata(cluster: &Cluster, machine: usize) {
    cluster.universe.machine(machine).remove_file("meta/quorum");
}

/// Returns a cluster in which both replicas have the first two records. Machine 1 is down and has missed "third" and
/// "fourth".
fn with_lagging_replica() -> Cluster {
    let mut cluster = Cluster::start(1);
    create(&cluster, TOPIC, &[0, 1], &[("min.insync.replicas", "1")]);
    assert_eq!(["first", "second"].map(|value| produce(&cluster, value)), [0, 1]);
    cluster.kill(1);
    cluster.universe.pass(SETTLED);
    assert_eq!(["third", "fourth"].map(|value| produce(&cluster, value)), [2, 3]);
    cluster
}

fn elect_lagging_replica(cluster: &mut Cluster) {
    cluster.kill(0);
    cluster.start_some(vec![1]);
    cluster.universe.pass(SETTLED);
    assert_eq!(cluster.elect(2), ErrorCode::None);
    cluster.universe.pass(SETTLED / 4);
}

fn delete_below(cluster: &Cluster, leader: usize, offset: i64) {
    let error = cluster.ask(leader, async move |connection| {
        let partitions = vec![delete_records::Partition { partition_index: 0, offset }];
        let topics = vec![delete_records::Topic { name: TOPIC, partitions }];
        let request = delete_records::Request { topics, timeout_ms: 1_000 };
        let bytes = connection.call(2, &request).await.expect("a response");
        let response = delete_records::Response::decode(2, &mut Reader::new(&bytes)).expect("it parses");
        response.topics[0].partitions[0].error_code
    });
    assert_eq!(error, ErrorCode::None);
}

#[test]
fn a_confirmed_deletion_survives_the_election_of_a_replica_that_missed_it() {
    for (offset, next) in [(1, 2), (3, 3)] {
        let mut cluster = with_lagging_replica();
        delete_below(&cluster, 0, offset);
        elect_lagging_replica(&mut cluster);
        assert_eq!(cluster.ends_on(1, TOPIC).expect("a replica").log_start, Offset(offset));
        assert_eq!(produce(&cluster, "other"), next);
        start_and_settle(&mut cluster, 0);
        assert_eq!(cluster.ends_on(0, TOPIC), cluster.ends_on(1, TOPIC));
    }
}

#[test]
fn records_lost_in_an_unclean_election_are_kept_until_their_topic_is_deleted() {
    let mut cluster = with_lagging_replica();
    elect_lagging_replica(&mut cluster);
    assert_eq!(["other", "other"].map(|value| produce(&cluster, value)), [2, 3]);
    start_and_settle(&mut cluster, 0);
    cluster.crash(0);
    start_and_settle(&mut cluster, 0);
    assert_eq!(set_aside(&cluster, 0), ["third", "fourth"]);
    assert_eq!((cluster.in_sync(TOPIC), counted_entries(&cluster, 0)), (2, 1));
    cluster.delete(1, TOPIC);
    cluster.universe.pass(2 * WHOLE);
    assert_eq!((set_aside(&cluster, 0), counted_entries(&cluster, 0)), (vec![], 0));
}

#[test]
fn records_above_the_stored_high_watermark_are_set_aside_if_a_shorter_log_is_elected() {
    let mut cluster = Cluster::start(2);
    create(&cluster, TOPIC, &[0, 1], &[]);
    assert_eq!(cluster.produce(TOPIC, "old"), Some(0));
    // The high watermark is stored at most once a second, so the next record stays above it.
    cluster.universe.pass(SETTLED / 16);
    assert_eq!(cluster.produce(TOPIC, "new"), Some(1));
    cluster.kill(1);
    cluster.universe.pass(SETTLED);
    cluster.kill(0);
    lose_journal_tail(&cluster, 0);
    (0..2).for_each(|machine| start_and_settle(&mut cluster, machine));
    assert_eq!((cluster.in_sync(TOPIC), cluster.consume(TOPIC).len()), (2, 1));
    assert_eq!(set_aside(&cluster, 1), ["new"]);
}

#[test]
fn an_ordinary_failover_sets_nothing_aside() {
    let mut cluster = Cluster::start(3);
    create(&cluster, TOPIC, &[0, 1, 2], &[]);
    produce(&cluster, "first");
    (1..BROKERS).for_each(|machine| cluster.universe.net().block(0, machine, true));
    cluster.send(TOPIC, 0, "never committed", 100);
    let log_end = |cluster: &Cluster| cluster.ends_on(0, TOPIC).expect("a replica").log_end;
    assert_eq!(log_end(&cluster), Offset(2));
    cluster.crash(0);
    cluster.universe.pass(SETTLED);
    cluster.universe.net().heal();
    start_and_settle(&mut cluster, 0);
    assert_eq!((log_end(&cluster), counted_entries(&cluster, 0)), (Offset(1), 0));
}

#[test]
fn a_replica_that_is_reassigned_after_an_unclean_election_is_kept() {
    for finds_it_at_startup in [false, true] {
        let mut cluster = with_lagging_replica();
        elect_lagging_replica(&mut cluster);
        assert_eq!(["other", "other"].map(|value| produce(&cluster, value)), [2, 3]);
        assert_eq!(cluster.reassign(1, TOPIC, Some(&[1, 2])), ErrorCode::None);
        cluster.universe.pass(SETTLED);
        if finds_it_at_startup {
            lose_metadata(&cluster, 0);
        }
        start_and_settle(&mut cluster, 0);
        assert_eq!(set_aside(&cluster, 0), ["first", "second", "third", "fourth"]);
    }
}

#[test]
fn a_cancelled_reassignment_keeps_a_new_replica_that_led_before_an_unclean_election() {
    // The replicas are not voters, and machine 5 keeps the reassignment from completing.
    let mut cluster = Cluster::found(1, BROKERS, 6);
    (BROKERS..6).for_each(|machine| cluster.give_directory(machine));
    cluster.start_all();
    cluster.universe.pass(SETTLED);
    create(&cluster, TOPIC, &[3], &[("min.insync.replicas", "1")]);
    assert_eq!(produce(&cluster, "first"), 0);
    cluster.kill(5);
    assert_eq!(cluster.reassign(0, TOPIC, Some(&[3, 4, 5])), ErrorCode::None);
    cluster.universe.pass(SETTLED);
    cluster.kill(3);
    cluster.universe.pass(SETTLED);
    assert_eq!(produce(&cluster, "second"), 1);
    cluster.kill(4);
    start_and_settle(&mut cluster, 3);
    assert_eq!(cluster.elect(0), ErrorCode::None);
    cluster.universe.net().block(3, 4, true);
    start_and_settle(&mut cluster, 4);
    assert_eq!(cluster.ends_on(4, TOPIC).expect("a replica").log_end, Offset(2));

    assert_eq!(cluster.reassign(0, TOPIC, None), ErrorCode::None);
    cluster.universe.pass(SETTLED);
    cluster.universe.net().heal();
    assert_eq!(produce(&cluster, "other"), 1);
    cluster.universe.pass(3 * WHOLE);
    assert_eq!(set_aside(&cluster, 4), ["first", "second"]);
}

/// Records an unclean election of machine 0, which leads already. The ISR stays.
fn accept_loss(cluster: &Cluster) {
    let (key, image) = (replica(cluster, 0, TOPIC).1, image(cluster, 0));
    let epoch = image.partition(key).expect("the partition exists").leader_epoch;
    let core = cluster.nodes[0].as_ref().expect("the broker is running").cores[0].clone();
    let accepted = cluster.universe.run_until(0, async move {
        core.metadata
            .change_metadata(move |catalog| {
                (Vec::from_iter(accept_loss_record(catalog.image(), key, epoch)), ())
            })
            .await
    });
    accepted.expect("the record is committed");
    cluster.universe.pass(SETTLED);
}

#[test]
fn a_replaced_follower_is_set_aside_unless_it_has_copied_a_record_since_its_leader_lost_some() {
    for has_copied in [false, true] {
        let cluster = Cluster::start(1);
        create(&cluster, TOPIC, &[0, 1], &[]);
        produce(&cluster, "first");
        accept_loss(&cluster);
        if has_copied {
            produce(&cluster, "second");
        }
        assert_eq!(cluster.reassign(0, TOPIC, Some(&[0, 2])), ErrorCode::None);
        let was_set_aside = (0..200).any(|_| {
            cluster.universe.pass(SETTLED / 100);
            !set_aside(&cluster, 1).is_empty()
        });
        assert_eq!(was_set_aside, !has_copied);
        cluster.universe.pass(3 * WHOLE);
        assert_eq!((cluster.ends_on(1, TOPIC), set_aside(&cluster, 1)), (None, vec![]));
    }
}

#[test]
fn a_check_that_a_new_leader_epoch_cancels_is_repeated_at_once() {
    const SECOND: Duration = Duration::from_secs(1);
    const SCAN_INTERVAL: Duration = Duration::from_secs(10);

    let cluster = without_rebalancing(1, &[0, 1]);
    accept_loss(&cluster);
    assert_eq!(cluster.reassign(0, TOPIC, Some(&[0, 2])), ErrorCode::None);

    // A scan counts the entries before it checks them.
    let deadline = cluster.universe.now() + 2 * SCAN_INTERVAL;
    while counted_entries(&cluster, 1) == 0 {
        assert!(cluster.universe.now() < deadline, "no scan has found the removed replica");
        cluster.universe.pass(Duration::from_millis(1));
    }

    // The scan reads the manifest, waits 10 ms for the leader's batch, and then reads the entry's segment. Delay only that
    // read, so that the check asks the leader to verify its log after the move.
    cluster.universe.pass(Duration::from_millis(8));
    let removed = cluster.universe.machine(1);
    removed.faults(|faults| faults.reads_late = 2 * SECOND);
    cluster.universe.pass(SECOND / 2);
    removed.faults(|faults| faults.reads_late = Duration::ZERO);

    let key = replica(&cluster, 0, TOPIC).1;
    let epoch = || cluster.image_on(1).partition(key).expect("the partition exists").leader_epoch;
    let old_epoch = epoch();
    start_move(&cluster, Duration::ZERO);
    cluster.universe.pass(SECOND);
    assert!(epoch() > old_epoch, "the move has not raised the leader epoch");
    assert_eq!(set_aside(&cluster, 1), ["first"], "the check ended before the move");

    cluster.universe.pass(SCAN_INTERVAL - 2 * SECOND);
    assert!(set_aside(&cluster, 1).is_empty(), "the check has waited for the next periodic scan");
}

#[test]
fn a_stray_replica_is_deleted_only_after_the_leader_confirms_that_it_has_the_records() {
    let mut cluster = with_lagging_replica();
    assert_eq!(cluster.reassign(0, TOPIC, Some(&[0])), ErrorCode::None);
    cluster.universe.pass(SETTLED);
    lose_metadata(&cluster, 1);
    cluster.start_all();
    cluster.kill(0);
    cluster.universe.pass(WHOLE);
    assert_eq!(set_aside(&cluster, 1), ["first", "second"]);
    start_and_settle(&mut cluster, 0);
    assert!(set_aside(&cluster, 1).is_empty());
}

#[test]
fn a_reassigned_replica_expires_although_it_has_an_uncommitted_tail() {
    for is_start_deleted in [false, true] {
        let mut cluster = Cluster::start(3);
        create(&cluster, TOPIC, &[0, 1, 2], &[]);
        produce(&cluster, "first");
        (1..BROKERS).for_each(|machine| cluster.universe.net().block(0, machine, true));
        cluster.send(TOPIC, 0, "never committed", 100);
        cluster.crash(0);
        cluster.universe.pass(SETTLED);
        cluster.universe.net().heal();
        cluster.universe.pass(WHOLE);
        assert_eq!(cluster.reassign(1, TOPIC, Some(&[1, 2])), ErrorCode::None);
        cluster.universe.pass(SETTLED);
        lose_metadata(&cluster, 0);
        start_and_settle(&mut cluster, 0);
        assert_eq!(set_aside(&cluster, 0), ["first", "never committed"]);
        if is_start_deleted {
            delete_below(&cluster, 1, 1);
        }
        assert_eq!(produce(&cluster, "second"), 1);
        cluster.universe.pass(2 * WHOLE);
        assert!(set_aside(&cluster, 0).is_empty(), "start deleted: {is_start_deleted}");
    }
}

#[test]
fn topic_lost_in_a_quorum_recovery_keeps_its_journaled_and_deferred_records() {
    for (finds_it_at_startup, has_backlog) in [(false, true), (true, true), (true, false)] {
        let mut cluster = Cluster::start(4);
        decide(Some(Box::new(move |site| {
            has_backlog && matches!(site, Site::DeferCopy | Site::HoldBackfill)
        })));
        cluster.kill(2);
        cluster.universe.pass(SETTLED);
        create(&cluster, TOPIC, &[1], &[]);
        produce(&cluster, "first");
        if has_backlog {
            checkpoint(&cluster, 1);
            assert!(replica(&cluster, 1, TOPIC).0.stats().backlog_bytes > 0);
        }
        produce(&cluster, "second");
        (0..2).for_each(|machine| cluster.crash(machine));
        recover(&cluster, 2, &[NodeId(1)]);
        if finds_it_at_startup {
            lose_metadata(&cluster, 1);
        }
        cluster.start_some(vec![1, 2]);
        cluster.universe.pass(WHOLE);
        cluster.crash(1);
        decide(None);
        assert_eq!(set_aside(&cluster, 1), ["first", "second"]);
    }
}

/// Moves the replica on machine 1 to its other disk, and returns the number of that disk.
fn move_to_other_disk(cluster: &Cluster) -> usize {
    let has_files =
        |disk| cluster.universe.machine(1).log_dir(disk).has_file(|name| name.starts_with("topics/"));
    let target = usize::from(has_files(0));
    cluster.ask(1, async move |connection| {
        let (path, topics) = (log_dir_path(target), vec![alter::Topic { name: TOPIC, partitions: vec![0] }]);
        let request = alter::Request { dirs: vec![alter::Dir { path: &path, topics }] };
        connection.call(2, &request).await.expect("a response");
    });
    cluster.universe.pass(SETTLED);
    assert!(has_files(target) && !has_files(1 - target));
    target
}

#[test]
fn a_replica_stays_online_if_a_quorum_recovery_undoes_its_move() {
    // The seed decides whether the crash undoes a removal of the source's files that is not durable.
    for seed in 0..12 {
        let mut cluster = Cluster::with_log_dirs(seed, BROKERS, 2);
        create(&cluster, TOPIC, &[1], &[]);
        produce(&cluster, "first");
        checkpoint(&cluster, 1);
        cluster.kill(2);
        cluster.universe.pass(SETTLED);
        move_to_other_disk(&cluster);
        produce(&cluster, "second");
        (0..2).for_each(|machine| cluster.crash(machine));
        recover(&cluster, 2, &[NodeId(1)]);
        lose_metadata(&cluster, 1);
        cluster.start_some(vec![1, 2]);
        cluster.universe.pass(SETTLED);
        assert_eq!((cluster.consume(TOPIC).len(), produce(&cluster, "third")), (2, 2), "seed {seed}");
    }
}

#[test]
fn new_records_do_not_expire_a_replica_whose_move_the_metadata_has_lost() {
    let mut cluster = Cluster::with_log_dirs(5, BROKERS, 2);
    create(&cluster, TOPIC, &[1], &[]);
    produce(&cluster, "first");
    checkpoint(&cluster, 1);
    let key = replica(&cluster, 1, TOPIC).1;
    let directories = image(&cluster, 1).partition(key).expect("the partition exists").directories.clone();
    let target = move_to_other_disk(&cluster);
    produce(&cluster, "second");
    cluster.kill(1);
    cluster.universe.pass(WHOLE);

    // Like the metadata of restored controllers, this names the old directory and shows no quorum recovery.
    let mut state = image(&cluster, 0).partition(key).expect("the partition exists").clone();
    state.directories = directories;
    state.partition_epoch += 1;
    let core = cluster.nodes[0].as_ref().expect("the broker is running").cores[0].clone();
    let undone = cluster.universe.run_until(0, async move {
        core.metadata
            .change_metadata(move |_| {
                (vec![MetadataRecord::PartitionChanged { key, state: state.clone() }], ())
            })
            .await
    });
    undone.expect("the record is committed");
    cluster.universe.pass(SETTLED);
    lose_metadata(&cluster, 1);
    start_and_settle(&mut cluster, 1);
    let disk = cluster.universe.machine(1).log_dir(target);
    assert_eq!(set_aside_on(&disk), ["first", "second"]);

    assert_eq!(["other", "other"].map(|value| produce(&cluster, value)), [0, 1]);
    cluster.universe.pass(2 * WHOLE);
    assert_eq!(set_aside_on(&disk), ["first", "second"], "the only copy has expired");
}
