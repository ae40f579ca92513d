//! All dedicated controllers are restored from backups or replaced, while the brokers stay intact.

use std::time::Duration;

use base::NodeId;
use base::io::{Disk, FileName};
use engine::node::StartupStatus;
use metadata::Position;
use sim::SimNode;
use sim_machine::world::TaskHandle;
use wire::ErrorCode;

use crate::cluster::{BROKERS, Cluster, SETTLED, WHOLE};
use crate::metadata_faults::{create_on, image, recover, values};
use crate::roles::{start, start_isolated};
use crate::set_aside::{lose_metadata, set_aside};
use crate::txn_client::replica;

const CONTROLLERS: &[NodeId] = &[NodeId(4), NodeId(5), NodeId(6)];

type Starting = (usize, (TaskHandle<Result<SimNode, String>>, StartupStatus));

/// Starts all nodes that have `role`, and gives them time to register.
fn begin_start(cluster: &mut Cluster, role: &str) -> Vec<Starting> {
    let voters: Vec<usize> = (BROKERS..cluster.nodes.len()).collect();
    let machines = if role == "broker" { 0..BROKERS } else { BROKERS..cluster.nodes.len() };
    let starting = machines.map(|machine| (machine, start(cluster, machine, role, &voters))).collect();
    cluster.universe.pass(WHOLE + SETTLED);
    starting
}

fn start_role(cluster: &mut Cluster, role: &str) {
    for (machine, (starting, status)) in begin_start(cluster, role) {
        assert_eq!(status.reason(), None, "machine {machine}");
        let node = cluster.universe.run_until(machine, starting.join());
        cluster.nodes[machine] = Some(node.expect("the node starts"));
    }
}

fn kill_all(cluster: &mut Cluster) {
    (0..cluster.nodes.len()).for_each(|machine| cluster.kill(machine));
}

/// A cluster whose brokers are down, and whose controllers run on backups that lack the `late` topics.
fn with_restored_controllers(seed: u64, count: usize, late: &[&'static str]) -> Cluster {
    let mut cluster = Cluster::found(seed, 0, BROKERS + count);
    start_isolated(&mut cluster);
    create_on(&cluster, "early", &[0, 1, 2]);
    let back_up = |machine| {
        cluster.kill(machine);
        (machine, cluster.universe.machine(machine).snapshot_disk())
    };
    let backups: Vec<_> = (BROKERS..BROKERS + count).map(back_up).collect();
    start_isolated(&mut cluster);
    late.iter().for_each(|topic| create_on(&cluster, topic, &[1]));
    kill_all(&mut cluster);
    backups.iter().for_each(|(machine, backup)| cluster.universe.machine(*machine).restore_disk(backup));
    start_role(&mut cluster, "controller");
    cluster
}

/// Two lists of topics that are created after the backup. The metadata log that the restore loses is shorter than the
/// restored controllers' new log with the first list, and longer with the second.
const LATE_TOPICS: [&[&str]; 2] = [&["a"], &["a", "b", "c", "d", "e", "f", "g", "h"]];

#[test]
fn a_sole_controller_adopts_the_metadata_of_brokers_that_start_much_later() {
    for late in LATE_TOPICS {
        let mut cluster = with_restored_controllers(1, 1, late);
        start_role(&mut cluster, "broker");
        late.iter().chain(&["early"]).for_each(|topic| assert_eq!(values(&cluster, topic), ["first"]));
    }
}

#[test]
fn brokers_report_the_recovery_command_when_controllers_are_restored_from_backups() {
    for (count, lost, late) in
        [(3, "4,5,6", LATE_TOPICS[0]), (3, "4,5,6", LATE_TOPICS[1]), (1, "4", LATE_TOPICS[1])]
    {
        // The outcome depends on the random terms of the two histories. Either one must keep the brokers' data.
        let is_reported = (2..10).any(|seed| needs_recovery(seed, count, lost, late));
        assert!(is_reported, "{count} controllers: no seed made the brokers stay out");
    }
}

/// Starts the brokers next to restored controllers, and checks that no topic is lost. Returns true if that took a
/// quorum recovery, and false if the controllers adopted the brokers' newer metadata.
fn needs_recovery(seed: u64, count: usize, lost: &str, late: &[&'static str]) -> bool {
    let mut cluster = with_restored_controllers(seed, count, late);
    if count == 1 {
        // Restart the sole controller again. It can then no longer be sure that no broker has seen its new
        // entries, so it needs the operator too.
        kill_all(&mut cluster);
        start_role(&mut cluster, "controller");
    }
    let starting = begin_start(&mut cluster, "broker");
    let is_reported = starting.iter().any(|(_, (_, status))| status.reason().is_some());
    if is_reported {
        for (_, (_, status)) in starting {
            let reason = status.reason().expect("the broker stays out of the other history");
            assert!(reason.contains(&format!("--lost {lost} --yes")), "{count} controllers: {reason}");
        }
        kill_all(&mut cluster);
        recover(&cluster, 1, &CONTROLLERS[..count]);
        start_role(&mut cluster, "controller");
        start_role(&mut cluster, "broker");
    } else {
        for (machine, (starting, _)) in starting {
            let node = cluster.universe.run_until(machine, starting.join());
            cluster.nodes[machine] = Some(node.expect("the node starts"));
        }
    }
    late.iter().chain(&["early"]).for_each(|topic| assert_eq!(values(&cluster, topic), ["first"]));
    assert!(image(&cluster, BROKERS).topic("a").is_some());
    is_reported
}

#[test]
fn a_topic_created_on_a_restored_controller_survives_the_return_of_a_longer_history() {
    let mut cluster = Cluster::found(1, 0, BROKERS + 1);
    start_isolated(&mut cluster);
    create_on(&cluster, "early", &[0, 1, 2]);
    // Machine 2 stops before the backup, so its metadata does not contradict the restored controller's.
    cluster.kill(2);
    cluster.universe.pass(SETTLED);
    cluster.kill(BROKERS);
    let backup = cluster.universe.machine(BROKERS).snapshot_disk();
    // Each restart skips terms. The lost history thus becomes longer than the new one, and ends in a higher term.
    for _ in 0..8 {
        cluster.kill(BROKERS);
        start_role(&mut cluster, "controller");
    }
    LATE_TOPICS[1].iter().for_each(|topic| create_on(&cluster, topic, &[1]));
    let lost = image(&cluster, 1).position();
    kill_all(&mut cluster);
    cluster.universe.machine(BROKERS).restore_disk(&backup);
    start_role(&mut cluster, "controller");
    let (starting, _) = start(&mut cluster, 2, "broker", &[BROKERS]);
    cluster.universe.pass(WHOLE + SETTLED);
    assert!(starting.is_ready(), "the lagging broker joins the restored controller");
    cluster.nodes[2] = Some(cluster.universe.run_until(2, starting.join()).expect("the node starts"));
    create_on(&cluster, "new", &[2]);
    let current = image(&cluster, BROKERS).position();
    assert!(
        lost.index > current.index && lost.term > current.term,
        "{lost:?} does not supersede {current:?}"
    );

    // The running controller refuses the longer history.
    let returning = [0, 1].map(|machine| start(&mut cluster, machine, "broker", &[BROKERS]));
    cluster.universe.pass(WHOLE + SETTLED);
    let mut reasons = returning.iter().filter_map(|(_, status)| status.reason());
    assert!(reasons.any(|reason| reason.contains("--lost 4 --yes")), "no broker names the remedy");
    assert_eq!(values(&cluster, "new"), ["first"]);

    // Without a controller, the broker fetches from the other brokers, and refuses their history too.
    cluster.kill(BROKERS);
    cluster.universe.pass(WHOLE);
    assert!(image(&cluster, 2).topic("new").is_some());

    // A sole voter adopts the longer history when it starts, and the broker then sets the topic aside.
    start_role(&mut cluster, "controller");
    assert!(image(&cluster, 2).topic("a").is_some());
    // The leader epochs show the adoption, even to a broker that crashes before it has set anything aside.
    let epoch = image(&cluster, 2).topic("early").expect("the topic exists").partitions[0].leader_epoch;
    assert!(::cluster::controller::spans_quorum_recovery(base::LeaderEpoch(0), epoch));
    let is_set_aside = |name: &str| name.starts_with("set-aside/") && name.ends_with(".log");
    assert!(cluster.universe.machine(2).has_file(is_set_aside));
}

#[test]
fn a_lagging_broker_removes_a_deleted_topic_although_it_ignores_the_snapshots_of_observers() {
    let mut cluster = Cluster::found(1, 0, BROKERS + 1);
    start_isolated(&mut cluster);
    create_on(&cluster, "deleted", &[2]);
    cluster.kill(2);
    cluster.universe.pass(SETTLED);
    cluster.delete(0, "deleted");
    // A restarted observer has no cached entries, so it can send only a snapshot.
    kill_all(&mut cluster);
    start_isolated(&mut cluster);
    cluster.universe.pass(WHOLE);
    assert!(image(&cluster, 2).topic("deleted").is_none());
    let is_segment = |name: &str| name.ends_with(".log") && !name.starts_with("meta/");
    assert!(!cluster.universe.machine(2).has_file(is_segment));
}

#[test]
fn empty_controllers_join_the_recovered_cluster_or_go_offline_if_they_started_before_it() {
    let mut cluster = Cluster::found(3, 0, BROKERS + 3);
    let replace_controllers = |cluster: &mut Cluster| {
        for machine in BROKERS..BROKERS + 3 {
            cluster.kill(machine);
            cluster.universe.machine(machine).swap_in_empty_disk();
            cluster.give_directory(machine);
        }
        start_role(cluster, "controller");
    };
    start_isolated(&mut cluster);
    create_on(&cluster, "orders", &[0, 1, 2]);
    kill_all(&mut cluster);
    recover(&cluster, 0, CONTROLLERS);
    replace_controllers(&mut cluster);
    start_role(&mut cluster, "broker");
    let is_offline = |node: &SimNode| node.cores[0].node.directory_status.lost_reason().is_some();
    let offline: Vec<bool> = cluster.nodes.iter().flatten().map(is_offline).collect();

    replace_controllers(&mut cluster);
    assert!((BROKERS..BROKERS + 3).all(|machine| image(&cluster, machine).topic("orders").is_some()));
    assert_eq!(image(&cluster, 0).voters().map(|set| set.all().len()), Some(3));
    assert_eq!(offline, [false, false, false, true, true, true]);
    assert_eq!(values(&cluster, "orders"), ["first"]);
}

#[test]
fn a_topic_that_another_history_lacks_is_set_aside_instead_of_deleted() {
    let mut cluster = Cluster::found(1, 0, BROKERS + 1);
    start_isolated(&mut cluster);
    create_on(&cluster, "early", &[0, 1, 2]);
    let mut other = image(&cluster, 2);
    create_on(&cluster, "new", &[2]);
    // The other history is slightly longer, so nothing suggests a quorum recovery.
    let Position { index, term } = image(&cluster, 2).position();
    other.advance(Position { index: index + 100, term: term + 1 });
    let cores = cluster.nodes[2].as_ref().expect("the broker runs").cores.clone();
    cluster
        .universe
        .run_until(2, async move { cores.iter().for_each(|core| core.apply_image(other.clone())) });
    // Wait long enough for the expiry of set-aside entries to run too.
    cluster.universe.pass(Duration::from_secs(25));

    assert!(image(&cluster, 2).topic("new").is_none());
    let is_set_aside = |name: &str| name.starts_with("set-aside/") && name.ends_with(".log");
    assert!(cluster.universe.machine(2).has_file(is_set_aside));
}

#[test]
fn a_deleted_topic_that_another_history_restores_is_hosted_only_after_both_checkpoints_omit_it() {
    let cluster = Cluster::with_log_dirs(1, BROKERS, 2);
    create_on(&cluster, "restored", &[2]);
    let (mut other, (shard, key)) = (image(&cluster, 2), replica(&cluster, 2, "restored"));
    cluster.delete(0, "restored");
    cluster.universe.pass(SETTLED);

    let Position { index, term } = image(&cluster, 2).position();
    other.advance(Position { index: index + 100, term: term + 1 });
    let cores = cluster.nodes[2].as_ref().expect("the broker runs").cores.clone();
    let checkpoints = || cores.iter().map(|core| core.shard.stats().checkpoints).collect::<Vec<_>>();
    let before = checkpoints();

    // The other cores have not received the metadata yet.
    let owner = cores[0].node.core_of(other.partition(key).expect("the partition exists"));
    let owner = cores[usize::from(owner.0)].clone();
    cluster.universe.run_until(2, async move { owner.apply_image(other) });

    let is_hosted = || shard.replica_log().replica_offsets(key).is_some();
    for _ in (0..SETTLED.as_millis()).take_while(|_| !is_hosted()) {
        cluster.universe.pass(Duration::from_millis(1));
    }
    assert!(is_hosted());

    // The partition may have been on any core of any log directory when it was deleted.
    assert!(cores.len() > 1 && checkpoints().iter().zip(before).all(|(now, before)| *now >= before + 2));
}

/// Returns a cluster whose brokers are down. Its controllers run on backups from before "orders" moved to machine 1
/// and got the record "second". Their log is longer than the lost one.
fn with_undone_reassignment() -> Cluster {
    let mut cluster = Cluster::found(1, 0, BROKERS + 3);
    start_isolated(&mut cluster);
    create_on(&cluster, "orders", &[0]);
    let back_up = |machine| {
        cluster.kill(machine);
        (machine, cluster.universe.machine(machine).snapshot_disk())
    };
    let backups: Vec<_> = (BROKERS..BROKERS + 3).map(back_up).collect();
    start_isolated(&mut cluster);
    assert_eq!(cluster.reassign(0, "orders", Some(&[1])), ErrorCode::None);
    cluster.universe.pass(WHOLE);
    assert_eq!((cluster.leader("orders"), cluster.produce("orders", "second")), (Some(1), Some(1)));

    let lost = image(&cluster, BROKERS).position().index;
    kill_all(&mut cluster);
    backups.iter().for_each(|(machine, backup)| cluster.universe.machine(*machine).restore_disk(backup));
    // Each restart appends to the log.
    let is_long_enough = (0..lost).any(|_| {
        kill_all(&mut cluster);
        start_role(&mut cluster, "controller");
        image(&cluster, BROKERS).position().index > lost
    });
    assert!(is_long_enough);
    cluster
}

/// Replaces a stopped node's metadata log with a snapshot, which claims `position` if one is given.
fn store_snapshot(cluster: &Cluster, machine: usize, position: Option<Position>) {
    let disk = cluster.universe.machine(machine).disk(sim::node::POOL_BYTES);
    cluster.universe.run_until(machine, async move {
        let mut stored = metadata::StoredMetadata::read(&disk).await.expect("intact metadata");
        if let Some(position) = position {
            stored.newest.advance(position);
        }
        let (ballot, voters) = stored.ballot.expect("a ballot");
        metadata::replace_metadata(&disk, &stored.newest, &ballot, &voters).await.expect("a working disk");
    });
}

/// Checks that machine 1 refuses the controllers' metadata, and recovers the quorum on `survivor`.
fn refuse_and_recover(cluster: &mut Cluster, remedy: &str, survivor: usize, lost: &'static [NodeId]) {
    let (_starting, status) = start(cluster, 1, "broker", &[3, 4, 5]);
    cluster.universe.pass(WHOLE + SETTLED);
    let reason = status.reason().expect("the broker stays out of the other history");
    assert!(reason.contains(remedy), "{reason}");
    kill_all(cluster);
    recover(cluster, survivor, lost);

    // A voter cancels its recovery if it finds a lost voter running, so it starts first.
    if survivor >= BROKERS {
        let _starting = start(cluster, survivor, "controller", &[3, 4, 5]);
        cluster.universe.pass(SETTLED);
        kill_all(cluster);
    }
    start_role(cluster, "controller");
    start_role(cluster, "broker");
}

#[test]
fn new_records_do_not_expire_a_replica_whose_reassignment_a_restore_has_undone() {
    let mut cluster = with_undone_reassignment();
    (0..BROKERS).for_each(|machine| lose_history(&cluster, machine));
    start_role(&mut cluster, "broker");
    assert_eq!(set_aside(&cluster, 1), ["first", "second"]);

    assert_eq!(["other", "other"].map(|value| cluster.produce("orders", value)), [Some(0), Some(1)]);
    cluster.universe.pass(2 * WHOLE);
    assert_eq!(set_aside(&cluster, 1), ["first", "second"], "the only copy has expired");
    assert!(cluster.universe.machine(1).has_file(|name| name.contains("-orphaned-")));
}

#[test]
fn a_broker_with_replicas_refuses_a_snapshot_of_another_history() {
    let mut cluster = with_undone_reassignment();
    // Leave no controller with an entry to compare.
    kill_all(&mut cluster);
    (BROKERS..BROKERS + 3).for_each(|machine| store_snapshot(&cluster, machine, None));
    start_role(&mut cluster, "controller");
    refuse_and_recover(&mut cluster, "--lost 4,5,6 --yes", 1, CONTROLLERS);
    assert_eq!(values(&cluster, "orders"), ["first", "second"]);
}

#[test]
fn a_broker_refuses_another_history_with_the_same_term() {
    let mut cluster = with_undone_reassignment();
    store_snapshot(&cluster, 1, Some(image(&cluster, BROKERS).position()));
    refuse_and_recover(&mut cluster, "--lost 4,5,6 --yes", 1, CONTROLLERS);
    assert_eq!(values(&cluster, "orders"), ["first", "second"]);
}

#[test]
fn a_broker_that_lost_its_metadata_refuses_a_copy_of_another_history() {
    for (survivor, lost) in [(0, CONTROLLERS), (BROKERS, &CONTROLLERS[1..])] {
        let mut cluster = with_undone_reassignment();
        cluster.universe.machine(1).remove_file("meta");
        refuse_and_recover(&mut cluster, "ringlog cluster recover", survivor, lost);
        let kept = if survivor == 0 { values(&cluster, "orders") } else { set_aside(&cluster, 1) };
        assert_eq!(kept, ["first", "second"]);
    }
}

/// Returns a stopped cluster in which machines 0 and 1 have led "orders" in the same epoch of different histories, and
/// have each appended their `records`. The controller has the history of machine 1.
fn with_reused_epoch(records: [&[&str]; 2]) -> Cluster {
    let mut cluster = Cluster::found(1, 0, BROKERS + 1);
    start_isolated(&mut cluster);
    crate::txn_client::create(&cluster, "orders", &[2, 0, 1], &[("min.insync.replicas", "1")]);
    assert_eq!(cluster.produce("orders", "first"), Some(0));
    kill_all(&mut cluster);
    let backup = cluster.universe.machine(BROKERS).snapshot_disk();
    let epochs = [0, 1].map(|machine| {
        cluster.universe.machine(BROKERS).restore_disk(&backup);
        start_role(&mut cluster, "controller");
        start_broker(&mut cluster, machine);
        for (value, offset) in records[machine].iter().zip(1..) {
            assert_eq!(cluster.produce("orders", value), Some(offset));
        }
        let epoch = cluster.ends_on(machine, "orders").expect("a replica").last_epoch;
        kill_all(&mut cluster);
        epoch
    });
    assert_eq!(epochs[0], epochs[1]);
    cluster
}

#[test]
fn records_of_another_history_with_the_same_leader_epoch_are_set_aside() {
    for (kept, replaced) in
        [(["same", "kept"], ["same", "replaced"]), (["kept", "same"], ["replaced", "same"])]
    {
        let mut cluster = with_reused_epoch([&kept, &replaced]);
        recover(&cluster, 0, &CONTROLLERS[..1]);
        start_role(&mut cluster, "controller");
        start_role(&mut cluster, "broker");
        assert_eq!(set_aside(&cluster, 1), ["first", replaced[0], replaced[1]]);
        assert_eq!((cluster.in_sync("orders"), set_aside(&cluster, 2).len()), (3, 0));
        assert_eq!(values(&cluster, "orders"), ["first", kept[0], kept[1]]);
    }
}

fn lose_history(cluster: &Cluster, machine: usize) {
    lose_metadata(cluster, machine);
    cluster.universe.machine(machine).remove_file("start-counter");
}

fn start_broker(cluster: &mut Cluster, machine: usize) {
    let (starting, status) = start(cluster, machine, "broker", &[BROKERS]);
    cluster.universe.pass(WHOLE + SETTLED);
    assert_eq!(status.reason(), None);
    let node = cluster.universe.run_until(machine, starting.join());
    cluster.nodes[machine] = Some(node.expect("the node starts"));
}

#[test]
fn a_broker_without_metadata_and_start_counters_sets_aside_records_of_another_history() {
    let mut cluster = with_reused_epoch([&["replaced"], &["kept"]]);
    lose_history(&cluster, 0);
    start_role(&mut cluster, "controller");
    [1, 2, 0].into_iter().for_each(|machine| start_broker(&mut cluster, machine));
    assert_eq!(cluster.in_sync("orders"), 3);
    assert_eq!(set_aside(&cluster, 0), ["first", "replaced"]);
    assert_eq!(values(&cluster, "orders"), ["first", "kept"]);
}

#[test]
fn an_entry_of_another_history_expires_only_if_all_its_batches_match() {
    // The comparison needs several responses.
    let same = &format!("same{}", " ".repeat(200_000))[..];
    for (value, expected) in [("other", &["first", "same", "same", "other", "same"][..]), ("kept", &[])] {
        let mut cluster = with_reused_epoch([&[same, same, value, same], &[same, same, "kept", same]]);
        lose_history(&cluster, 0);
        start_role(&mut cluster, "controller");
        [1, 2].into_iter().for_each(|machine| start_broker(&mut cluster, machine));
        assert_eq!(cluster.reassign(1, "orders", Some(&[1, 2])), ErrorCode::None);
        cluster.universe.pass(SETTLED);
        start_broker(&mut cluster, 0);
        cluster.universe.pass(2 * WHOLE);
        assert_eq!(set_aside(&cluster, 0), expected);
    }
}

#[test]
fn a_restored_broker_does_not_confirm_a_copy_to_a_broker_with_missing_files() {
    for has_registered in [true, false] {
        let mut cluster = Cluster::found(1, 0, BROKERS + 1);
        start_isolated(&mut cluster);
        create_on(&cluster, "orders", &[0, 1]);
        cluster.kill(1);
        let backup = cluster.universe.machine(1).snapshot_disk();
        start_broker(&mut cluster, 1);
        assert_eq!((cluster.in_sync("orders"), cluster.produce("orders", "second")), (2, Some(1)));
        kill_all(&mut cluster);
        cluster.universe.machine(1).restore_disk(&backup);
        let rename = |cluster: &Cluster, from: &'static str, to: &'static str| {
            let disk = cluster.universe.machine(0).disk(sim::node::POOL_BYTES);
            cluster.universe.run_until(0, async move {
                disk.rename(&FileName::new(from), &FileName::new(to)).await.unwrap();
                disk.sync_all(&[]).await.unwrap();
            });
        };
        rename(&cluster, "cores", "moved");
        if has_registered {
            start_role(&mut cluster, "controller");
        }
        let restored = start(&mut cluster, 1, "broker", &[BROKERS]);
        cluster.universe.pass(WHOLE);
        let (_waiting, status) = start(&mut cluster, 0, "broker", &[BROKERS]);
        cluster.universe.pass(WHOLE + SETTLED);
        let reason = status.reason().unwrap_or_default();
        assert!(reason.contains("a complete copy of 1 partitions"), "{has_registered}: {reason}");
        assert!(!reason.contains("start the brokers"), "{has_registered}: {reason}");

        // The handle would keep the killed broker's listener open, which would take some of its successor's connections.
        drop(restored);
        kill_all(&mut cluster);
        rename(&cluster, "moved", "cores");
        start_role(&mut cluster, "controller");
        start_role(&mut cluster, "broker");
        assert_eq!(cluster.in_sync("orders"), 2);
        assert_eq!(values(&cluster, "orders"), ["first", "second"]);
    }
}
