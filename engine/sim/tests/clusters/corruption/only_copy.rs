//! If the only complete replica of a partition is corrupt, the partition stays offline until the operator acts. The
//! same broker's replicated partitions recover by themselves.

use base::io::{BLOCK, FileName};
use sim_machine::World;
use wire::create_topics::{ReplicaAssignment, Topic, TopicConfig};
use wire::{ErrorCode, elect_leaders};

use super::fixture::{
    STEP, await_isr, cluster, eventually, interrupt_swap, read_replica, replica, stop, write,
};
use crate::cluster::{BROKERS, Cluster, SETTLED, WHOLE, id};

const SCRATCH: &str = "scratch";
const VICTIM: usize = 0;

/// A cluster in which the broker `VICTIM` is stopped and has the only copy of offsets 0 to 2 of the topic `scratch`.
/// The older of its two checkpoints covers only offset 0.
struct OnlyCopy {
    cluster: Cluster,
    partition_dir: String,
    core_dir: String,
}

impl OnlyCopy {
    fn new(lagging: Option<usize>) -> OnlyCopy {
        let mut cluster = cluster(3, "delete");
        let broker_ids = [VICTIM].into_iter().chain(lagging).map(id).collect();
        let topic = Topic {
            name: SCRATCH,
            num_partitions: -1,
            replication_factor: -1,
            assignments: vec![ReplicaAssignment { partition_index: 0, broker_ids }],
            configs: vec![TopicConfig { name: "min.insync.replicas", value: Some("1") }],
        };
        assert_eq!(cluster.create_as(VICTIM, topic), ErrorCode::None);
        cluster.universe.pass(STEP);
        assert_eq!(write(&cluster, "replicated", None), 0);
        if let Some(machine) = lagging {
            cluster.kill(machine);
            cluster.universe.pass(SETTLED);
        }
        for offset in 0..3 {
            assert_eq!(
                eventually(&cluster, "produce", || cluster.produce(SCRATCH, &"x".repeat(BLOCK))),
                offset
            );
            if offset == 0 {
                cluster.kill(VICTIM);
                cluster.start_some(vec![VICTIM]);
            }
        }
        let (partition_dir, core_dir) = {
            let (core, key) = replica(&cluster, VICTIM, SCRATCH);
            (FileName::partition_dir(key).to_string(), FileName::core_dir(core.id).to_string())
        };
        stop(&mut cluster, VICTIM);
        OnlyCopy { cluster, partition_dir, core_dir }
    }

    fn disk(&self) -> &World {
        self.cluster.universe.machine(VICTIM)
    }

    fn core_files(&self, prefix: &str) -> Vec<(String, Vec<u8>)> {
        self.disk().files(|name| name.starts_with(&format!("{}/{prefix}", self.core_dir)))
    }

    fn segments(&self) -> Vec<(String, Vec<u8>)> {
        self.disk().files(|name| name.starts_with(&self.partition_dir) && name.contains(".log"))
    }

    fn corrupt_journal(&self) {
        for (name, _) in self.core_files("journal-") {
            self.disk().edit_file(&name, |bytes| bytes[..2 * BLOCK].fill(0xEE));
        }
    }

    fn assert_offline_across_restarts(&mut self) {
        let segments = self.segments();
        assert!(!segments.is_empty());
        self.cluster.start_all();
        for shut_down in [stop, Cluster::crash] {
            assert_eq!(
                eventually(&self.cluster, "healing", || read_replica(&self.cluster, VICTIM, 0..=0)),
                [0]
            );
            await_isr(&self.cluster, BROKERS);
            let (core, now) = (replica(&self.cluster, VICTIM, SCRATCH).0, self.disk().now());
            self.cluster
                .universe
                .run_until(VICTIM, async move { core.shard.retention().apply_retention(now).await });
            shut_down(&mut self.cluster, VICTIM);
            self.cluster.start_all();
            self.cluster.universe.pass(WHOLE);
            assert_eq!(self.cluster.leader(SCRATCH), None);
            assert!(self.segments() == segments, "the segments changed");
        }
    }

    fn accept_loss(&mut self, log_end: i64) {
        self.cluster.ask(VICTIM, async |connection| {
            let topic_partitions = Some(vec![elect_leaders::Topic { topic: SCRATCH, partitions: vec![0] }]);
            let request = elect_leaders::Request { election_type: 1, topic_partitions, ..Default::default() };
            connection.call(2, &request).await.unwrap();
        });
        for offset in [log_end, log_end + 1] {
            assert_eq!(eventually(&self.cluster, "produce", || self.cluster.produce(SCRATCH, "new")), offset);
            assert_eq!(self.cluster.consume(SCRATCH).len() as i64, offset + 1);
            self.cluster.crash(VICTIM);
            self.cluster.start_all();
        }
    }
}

#[test]
fn each_loss_of_a_journal_needs_its_own_unclean_election() {
    let mut case = OnlyCopy::new(None);
    for log_end in [3, 5] {
        case.corrupt_journal();
        case.assert_offline_across_restarts();
        case.accept_loss(log_end);
        stop(&mut case.cluster, VICTIM);
    }
}

#[test]
fn corrupt_last_isr_member_stays_offline_then_wins_an_election_against_a_shorter_log() {
    let mut case = OnlyCopy::new(Some(1));
    case.corrupt_journal();
    case.assert_offline_across_restarts();
    case.accept_loss(3);
}

#[test]
fn records_beyond_the_recovered_log_end_are_kept() {
    let mut case = OnlyCopy::new(None);
    let (newer, _) =
        case.core_files("checkpoint-").into_iter().max_by_key(|(_, bytes)| bytes[8..16].to_vec()).unwrap();
    case.disk().edit_file(&newer, |bytes| bytes[20] ^= 1);
    case.corrupt_journal();
    case.assert_offline_across_restarts();
    let (_, segment) = case.segments().remove(0);
    case.accept_loss(1);
    assert!(
        case.disk().files(|name| name.starts_with("set-aside/")).iter().any(|(_, copy)| *copy == segment)
    );
}

#[test]
fn corrupt_checkpoints_and_the_journal_that_needs_them_are_kept() {
    let mut case = OnlyCopy::new(None);
    for (name, _) in case.core_files("checkpoint-") {
        case.disk().edit_file(&name, |bytes| bytes[20] ^= 1);
    }
    let originals = [case.core_files("checkpoint-"), case.core_files("journal-")].concat();
    case.assert_offline_across_restarts();
    let kept = case.core_files("damaged-");
    for (name, bytes) in originals {
        assert!(kept.iter().any(|(_, copy)| *copy == bytes), "{name} was not kept");
    }
    case.accept_loss(0);
}

#[test]
fn a_segment_that_compaction_was_replacing_is_kept() {
    let mut case = OnlyCopy::new(None);
    let swap = FileName::new(format!("{}/swap", case.core_dir));
    interrupt_swap(&case.cluster, VICTIM, &swap, &case.segments()[0].0);
    case.assert_offline_across_restarts();
}
