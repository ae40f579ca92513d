//! A broker with a corrupt, truncated or missing file recovers from the other brokers, and never discards the only
//! copy of a record.

#[path = "corruption/fixture.rs"]
mod fixture;
#[path = "corruption/lost_ranges.rs"]
mod lost_ranges;
#[path = "corruption/missing_files.rs"]
mod missing_files;
#[path = "corruption/only_copy.rs"]
mod only_copy;
#[path = "corruption/uncommitted.rs"]
mod uncommitted;
#[path = "corruption/unreadable_state.rs"]
mod unreadable_state;
#[path = "corruption/unrepairable.rs"]
mod unrepairable;

use std::time::Duration;

use base::io::{BLOCK, FileName};
use engine::node::OFFSETS_TOPIC;
use sim_machine::{Corruption, DiskSnapshot, World};
use wire::{ErrorCode, List, Message, Reader, fetch, list_offsets};

use self::fixture::{
    STEP, TOPIC, await_isr, cluster, commit_offset, committed_offset, elect_preferred, eventually, flip_bit,
    init_producer, read_replica, replica, stop, transact, write,
};
use crate::cluster::{BROKERS, Cluster, SETTLED, WHOLE};
use crate::follower_reads::VERSION;

/// A wait that exceeds the topic's `segment.ms`, so that the next write rolls the segment.
const ROLL: Duration = Duration::from_millis(1_100);

/// Disk snapshots of a cluster with several segments of transactions, taken just after the leader of `orders` went
/// down.
struct Baseline {
    cluster: Cluster,
    disks: Vec<DiskSnapshot>,
    victim: usize,
    partition_dir: String,
    core_dir: String,
    committed: Vec<i64>,
}

impl Baseline {
    fn new(shut_down: fn(&mut Cluster, usize)) -> Baseline {
        let mut cluster = cluster(3, "delete");
        let victim = cluster.leader(TOPIC).unwrap();
        let mut committed = vec![write(&cluster, "first", None)];
        for segment in 0..3 {
            if segment == 2 {
                // Restart the broker so that it reuses its journal file. Recovery can then no longer fall back from
                // the newer checkpoint to the older one.
                cluster.kill(victim);
                cluster.start_all();
                elect_preferred(&cluster, TOPIC, victim);
            }
            cluster.universe.pass(ROLL);
            transact(&cluster, "aborted", false);
            committed.extend([transact(&cluster, "committed", true), write(&cluster, "plain", None)]);
        }
        cluster.universe.pass(STEP);
        let (partition_dir, core_dir) = {
            let (core, key) = replica(&cluster, victim, TOPIC);
            (FileName::partition_dir(key).to_string(), FileName::core_dir(core.id).to_string())
        };
        shut_down(&mut cluster, victim);
        let disks = (0..BROKERS).map(|machine| cluster.universe.machine(machine).snapshot_disk()).collect();
        Baseline { cluster, disks, victim, partition_dir, core_dir, committed }
    }

    fn disk(&self) -> &World {
        self.cluster.universe.machine(self.victim)
    }

    fn files(&self, dir: &str, kind: &str) -> Vec<String> {
        let names = self.disk().file_names(|name| name.starts_with(dir) && name.contains(kind));
        assert!(!names.is_empty(), "no {kind} in {dir}");
        names
    }

    /// Restores the saved disks, applies `damage` to one broker's disk, and starts the cluster. Every replica must
    /// end up in sync, with exactly the committed records.
    fn check_heals(&mut self, case: &str, damage: impl FnOnce(&World)) {
        println!("{case}");
        for (machine, disk) in self.disks.iter().enumerate() {
            self.cluster.kill(machine);
            self.cluster.universe.machine(machine).restore_disk(disk);
        }
        self.disk().faults(|faults| faults.bad_blocks.clear());
        damage(self.disk());
        self.cluster.start_all();
        let cluster = &self.cluster;
        let last = write(cluster, "last", None);
        for machine in 0..BROKERS {
            let read = eventually(cluster, case, || read_replica(cluster, machine, 0..=last));
            assert_eq!(read, [&self.committed[..], &[last]].concat(), "{case}, machine {machine}");
        }
        await_isr(cluster, BROKERS);
    }

    fn check_every_corruption(&mut self, files: &[String]) {
        for file in files {
            for corruption in Corruption::ALL {
                self.check_heals(&format!("{corruption:?} in {file}"), |disk| {
                    disk.corrupt_file(file, corruption);
                });
            }
        }
    }
}

#[test]
fn replica_recovers_from_corruption_of_every_kind_of_partition_file() {
    let mut baseline = Baseline::new(stop);
    let of_kind = |kind| baseline.files(&baseline.partition_dir, kind);
    let mut files = vec![of_kind(".log").pop().unwrap()];
    files.extend(
        [".log", ".index", ".timeindex", ".txnindex", ".snapshot"].map(|kind| of_kind(kind).remove(1)),
    );
    files.extend(["leader-epoch-checkpoint", "partition.metadata"].map(|kind| of_kind(kind).remove(0)));
    baseline.check_every_corruption(&files);
}

#[test]
fn replica_recovers_from_corrupt_journals_and_checkpoints() {
    for shut_down in [Cluster::kill, stop] {
        let mut baseline = Baseline::new(shut_down);
        let files = ["checkpoint-", "journal-"].map(|kind| baseline.files(&baseline.core_dir, kind));
        baseline.check_every_corruption(&files.concat());
    }
}

#[test]
fn replica_recovers_from_corruption_of_its_last_frame_with_a_batch() {
    let mut baseline = Baseline::new(|cluster, victim| {
        cluster.universe.pass(SETTLED);
        cluster.kill(victim);
    });
    // The journal file was reused, so any later match is in a frame from before the restart.
    let find = |bytes: &[u8]| bytes.windows(5).position(|window| window == b"plain");
    let journals =
        baseline.disk().files(|name| name.starts_with(&baseline.core_dir) && name.contains("journal-"));
    let (file, at) = journals.iter().find_map(|(name, bytes)| Some((name, find(bytes)?))).unwrap();

    baseline.check_heals("last frame", |disk| disk.edit_file(file, |bytes| bytes[at] ^= 1));
    assert!(baseline.disk().has_file(|name| name.contains("/damaged-journal-")));
}

#[test]
fn cluster_member_recovers_from_corruption_that_stops_a_standalone_broker() {
    let mut baseline = Baseline::new(Cluster::kill);
    let [checkpoints, journals] =
        ["checkpoint-", "journal-"].map(|kind| baseline.files(&baseline.core_dir, kind));
    for file in [&checkpoints[0], &journals[0]] {
        baseline
            .check_heals(&format!("version of {file}"), |disk| disk.edit_file(file, |bytes| bytes[7] ^= 4));
    }
    baseline.check_heals("journal header and first frame", |disk| {
        disk.edit_file(&journals[0], |bytes| bytes[..2 * BLOCK].fill(0xEE));
    });
    baseline.check_heals("unreadable frame", |disk| {
        disk.faults(|faults| faults.bad_blocks = [(FileName::new(journals[0].clone()), [2].into())].into());
    });
    baseline.check_heals("both checkpoints", |disk| {
        checkpoints.iter().for_each(|file| disk.edit_file(file, |bytes| bytes[20] ^= 1));
    });
}

#[test]
fn replica_recovers_from_an_unreadable_compaction_swap_file() {
    let mut baseline = Baseline::new(stop);
    let (victim, swap) = (baseline.victim, FileName::new(format!("{}/swap", baseline.core_dir)));
    let segment = baseline.files(&baseline.partition_dir, ".log").remove(1);
    fixture::interrupt_swap(&baseline.cluster, victim, &swap, &segment);
    baseline.disks[victim] = baseline.disk().snapshot_disk();
    baseline.check_heals("unreadable swap", |disk| {
        disk.faults(|faults| faults.bad_blocks = [(swap, [0].into())].into());
    });
}

#[test]
fn read_committed_restores_a_missing_partition_directory() {
    let mut baseline = Baseline::new(stop);
    let dir = baseline.partition_dir.clone();
    baseline.check_heals("missing directory", |disk| disk.remove_file(&dir));
}

#[test]
fn a_missing_transaction_index_is_rewritten() {
    let mut baseline = Baseline::new(stop);
    let index = baseline.files(&baseline.partition_dir, ".txnindex").remove(0);
    let original = baseline.disk().files(|name| name == index);
    baseline.check_heals("missing index", |disk| disk.remove_file(&index));
    assert_eq!(baseline.disk().files(|name| name == index), original);
}

fn restart_with_flipped_bit(cluster: &mut Cluster, machine: usize, text: &str) {
    stop(cluster, machine);
    flip_bit(cluster, machine, text);
    cluster.start_all();
}

/// Starts a cluster in which the group `billing` has committed offset 900. Further commits follow, so that this
/// commit is not in the segment's last block, of which the checkpoint has a copy.
fn cluster_with_commits() -> Cluster {
    let cluster = cluster(3, "delete");
    commit_offset(&cluster, "billing", 100);
    commit_offset(&cluster, "billing", 900);
    (0..30).for_each(|offset| commit_offset(&cluster, &"x".repeat(200), offset));
    cluster
}

#[test]
fn a_group_coordinator_waits_for_the_repair_of_a_corrupt_offset_commit() {
    let mut cluster = cluster_with_commits();
    let victim = cluster.leader(OFFSETS_TOPIC).unwrap();
    restart_with_flipped_bit(&mut cluster, victim, "billing");
    elect_preferred(&cluster, OFFSETS_TOPIC, victim);
    assert_eq!(committed_offset(&cluster, "billing"), 900);
}

#[test]
fn a_group_coordinator_waits_for_an_unreadable_offset_commit() {
    for is_corrupt_on_leader in [false, true] {
        let mut cluster = cluster_with_commits();
        let segment =
            FileName::partition_dir(replica(&cluster, 0, OFFSETS_TOPIC).1).join("00000000000000000000.log");
        // Machine 0 stops first, so it is not the next leader.
        for machine in 0..BROKERS {
            stop(&mut cluster, machine);
            if is_corrupt_on_leader && machine > 0 {
                flip_bit(&cluster, machine, "billing");
            } else {
                let disk = cluster.universe.machine(machine);
                disk.faults(|faults| faults.bad_blocks = [(segment.clone(), [0].into())].into());
            }
        }
        cluster.start_all();
        cluster.universe.pass(Duration::from_secs(60));
        cluster.universe.machine(0).faults(|faults| faults.bad_blocks.clear());
        assert_eq!(committed_offset(&cluster, "billing"), 900, "{is_corrupt_on_leader}");
    }
}

#[test]
fn a_transaction_coordinator_waits_for_the_repair_of_a_producer_epoch() {
    const STATE_TOPIC: &str = "__transaction_state";
    let mut cluster = cluster(3, "delete");
    init_producer(&cluster, "payments");
    let (producer_id, epoch) = init_producer(&cluster, "payments");
    for _ in 0..30 {
        init_producer(&cluster, &"x".repeat(200));
    }
    let victim = cluster.leader(STATE_TOPIC).unwrap();
    restart_with_flipped_bit(&mut cluster, victim, "payments");
    elect_preferred(&cluster, STATE_TOPIC, victim);
    assert_eq!(init_producer(&cluster, "payments"), (producer_id, epoch + 1));
}

fn offset_for_time(cluster: &Cluster, machine: usize, timestamp: i64) -> Option<i64> {
    cluster.ask(machine, async move |connection| {
        let partitions = vec![list_offsets::Partition { timestamp, ..Default::default() }];
        let topics = vec![list_offsets::Topic { name: TOPIC, partitions }];
        let request = list_offsets::Request { replica_id: -1, topics, ..Default::default() };
        let body = connection.call(7, &request).await.unwrap();
        let response = list_offsets::Response::decode(7, &mut Reader::new(&body)).unwrap();
        let result = &response.topics[0].partitions[0];
        (result.error_code == ErrorCode::None).then_some(result.offset)
    })
}

#[test]
fn a_timestamp_lookup_waits_for_an_unreadable_range_of_the_only_copy() {
    let mut cluster = cluster(1, "delete");
    let offsets = ["unreadable", "intact", "last"].map(|key| write(&cluster, key, None));
    let victim = cluster.leader(TOPIC).unwrap();
    let segment =
        FileName::partition_dir(replica(&cluster, victim, TOPIC).1).join("00000000000000000000.log");
    stop(&mut cluster, victim);
    cluster.universe.machine(victim).faults(|faults| faults.bad_blocks = [(segment, [0].into())].into());
    cluster.start_all();
    cluster.universe.pass(SETTLED);
    assert_eq!(offset_for_time(&cluster, victim, 1), None);
    assert_eq!(offset_for_time(&cluster, victim, i64::MAX), Some(-1));
    cluster.universe.machine(victim).faults(|faults| faults.bad_blocks.clear());
    assert_eq!(eventually(&cluster, "a lookup", || offset_for_time(&cluster, victim, 1)), offsets[0]);
}

#[test]
fn consumers_retry_until_a_corrupt_range_is_repaired() {
    let mut cluster = cluster(3, "delete");
    let offsets = ["corrupt", "intact"].map(|key| write(&cluster, key, None));
    let victim = cluster.leader(TOPIC).unwrap();
    restart_with_flipped_bit(&mut cluster, victim, "corrupt");
    elect_preferred(&cluster, TOPIC, victim);
    cluster.universe.pass(STEP);
    assert_eq!(cluster.fetch(victim, VERSION, victim, offsets[0]).error, ErrorCode::KafkaStorageError);
    let first_by_time = eventually(&cluster, "lookup by timestamp", || offset_for_time(&cluster, victim, 1));
    assert_eq!(first_by_time, offsets[0]);
}

/// Corrupts offset 1 on the leader or a follower, then lets compaction remove that record from the other replicas.
/// Returns the cluster, the machine with the corrupt replica, and a machine with an intact replica.
fn compacted_past_corruption(replication_factor: i16, on_leader: bool) -> (Cluster, usize, usize) {
    let mut cluster = cluster(replication_factor, "compact");
    assert_eq!(["early", "updated", "middle", "unique"].map(|key| write(&cluster, key, None)), [0, 1, 2, 3]);
    let leader = cluster.leader(TOPIC).unwrap();
    let follower =
        (0..BROKERS).find(|&other| other != leader && cluster.ends_on(other, TOPIC).is_some()).unwrap();
    let (victim, peer) = if on_leader { (leader, follower) } else { (follower, leader) };
    stop(&mut cluster, victim);
    flip_bit(&cluster, victim, "updated");
    for key in ["updated", "roll"] {
        write(&cluster, key, None);
        cluster.universe.pass(SETTLED);
    }
    assert_eq!(read_replica(&cluster, peer, 0..=5).unwrap(), COMPACTED);
    cluster.start_all();
    elect_preferred(&cluster, TOPIC, leader);
    (cluster, victim, peer)
}

/// The offsets that survive in [`compacted_past_corruption`].
const COMPACTED: [i64; 5] = [0, 2, 3, 4, 5];

fn assert_compacted_replicas_heal(cluster: &Cluster) {
    for machine in 0..BROKERS {
        assert_eq!(eventually(cluster, "rebuild", || read_replica(cluster, machine, 0..=5)), COMPACTED);
    }
    await_isr(cluster, BROKERS);
}

#[test]
fn a_replica_is_rebuilt_if_its_peers_compacted_the_corrupt_range() {
    for on_leader in [true, false] {
        let (mut cluster, victim, _) = compacted_past_corruption(3, on_leader);
        assert_compacted_replicas_heal(&cluster);
        cluster.crash(victim);
        cluster.start_all();
        assert_compacted_replicas_heal(&cluster);
    }
}

/// The fetch must get NOT_LEADER_OR_FOLLOWER, because OFFSET_OUT_OF_RANGE would make the consumer apply
/// `auto.offset.reset`.
#[test]
fn a_fetch_that_waits_on_a_discarded_log_is_sent_to_the_new_leader() {
    let (cluster, victim, _) = compacted_past_corruption(3, true);
    assert_eq!(read_replica(&cluster, victim, 0..=5), None);
    let error = cluster.ask(victim, async |connection| {
        let partitions =
            [fetch::Partition { fetch_offset: 6, partition_max_bytes: 1 << 20, ..Default::default() }];
        let topics = [fetch::Topic { topic: TOPIC, partitions: List::of(&partitions), ..Default::default() }];
        let (max_bytes, topics) = (1 << 20, List::of(&topics));
        let request =
            fetch::Request { max_wait_ms: 20_000, min_bytes: 1, max_bytes, topics, ..Default::default() };
        let body = connection.call(VERSION, &request).await.unwrap();
        let response = fetch::Response::decode(VERSION, &mut Reader::new(&body)).unwrap();
        let topic = response.responses.iter().next().unwrap();
        topic.partitions.iter().next().unwrap().error_code
    });
    assert_eq!(error, ErrorCode::NotLeaderOrFollower);
}

#[test]
fn a_rebuild_survives_a_power_cut_while_the_log_is_discarded() {
    for delay_ms in [0, 2, 8, 30] {
        let (mut cluster, victim, _) = compacted_past_corruption(3, true);
        assert_eq!(read_replica(&cluster, victim, 0..=5), None);
        let is_discarded = (0..20_000).any(|_| {
            cluster.universe.pass(Duration::from_millis(1));
            cluster.ends_on(victim, TOPIC).unwrap().log_end.0 == 0
        });
        assert!(is_discarded);
        cluster.universe.pass(Duration::from_millis(delay_ms));
        cluster.crash(victim);
        cluster.start_all();
        assert_compacted_replicas_heal(&cluster);
    }
}

/// One replica needs a rebuild, but has the only intact copy of offset 3. The other replica has not yet detected that
/// its own copy is corrupt.
#[test]
fn two_replicas_that_are_corrupt_in_different_places_lose_nothing() {
    for on_leader in [true, false] {
        let (cluster, victim, peer) = compacted_past_corruption(2, on_leader);
        flip_bit(&cluster, peer, "unique");
        assert_eq!(eventually(&cluster, "rebuild", || read_replica(&cluster, victim, 0..=5)), COMPACTED);
        cluster.universe.pass(WHOLE);
        assert_eq!(read_replica(&cluster, peer, 0..=5).unwrap(), COMPACTED);
        await_isr(&cluster, 2);
    }
}
