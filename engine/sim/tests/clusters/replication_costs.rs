//! What a replicated batch costs in serial disk waits and in messages between brokers. All times are virtual.
//!
//! Run with `--nocapture` to print the counts.

use std::array::from_fn;
use std::time::Duration;

use base::LeaderEpoch;
use base::record::{BatchBuilder, Codec};
use sim::replicated_topic::{FOLLOWERS, LEADER, ReplicatedTopic, TopicLayout};
use sim_machine::Random;
use sim_machine::script::read_all;
use sim_machine::world::{TaskHandle, WALL_AT_START};
use storage::partition::Role;
use storage::shard::ReplicaOffsets;

use crate::cluster::BROKERS;

const SECOND: Duration = Duration::from_secs(1);

/// Enough time to replicate a batch and to commit it on a fast disk.
const STEP: Duration = Duration::from_millis(10);

const SLOW_FLUSH: Duration = Duration::from_millis(200);

/// Followers learn a high watermark within this time of the acknowledgement.
const ANNOUNCED_WITHIN: Duration = Duration::from_millis(150);

const SPARSE_PARTITIONS: i32 = 96;

/// A batch with one record. Its value is random, so that misplaced bytes are detected.
fn batch(bytes: usize) -> Vec<u8> {
    let mut random = Random::new(bytes as u64);
    let value: Vec<_> = (0..bytes).map(|_| random.bits() as u8).collect();

    let mut builder = BatchBuilder::new(Codec::None);
    builder.push(WALL_AT_START, None, Some(&value), &[]);
    builder.finish()
}

fn offsets(topic: &ReplicatedTopic, machine: usize, index: i32) -> ReplicaOffsets {
    let (core, key) = topic.replica(machine, index);
    core.shard.replica_log().replica_offsets(key).expect("a replica")
}

fn slow_down(topic: &ReplicatedTopic, machine: usize) {
    topic.universe.machine(machine).faults(|faults| faults.flushes_late = SLOW_FLUSH);
}

/// Starts a topic with one partition, and commits a batch at offset 0.
fn one_partition() -> ReplicatedTopic {
    let topic = ReplicatedTopic::start(TopicLayout::default());
    topic.produce(&batch(100));
    topic.universe.pass(3 * SECOND);
    topic
}

/// Sends a batch on a new connection, and advances time by one [`STEP`].
fn send(topic: &ReplicatedTopic, batch: &[u8]) -> TaskHandle<Duration> {
    let acknowledged = topic.send(LEADER, -1, batch);
    topic.universe.pass(STEP);
    acknowledged
}

#[test]
fn an_idle_leader_has_sent_a_batch_to_its_followers_when_its_own_write_starts() {
    for seed in 1..=4 {
        let topic = ReplicatedTopic::start(TopicLayout { seed, ..Default::default() });
        topic.produce(&batch(100));
        topic.universe.pass(3 * SECOND + STEP);

        let (leader, _pending) = (topic.universe.machine(LEADER), topic.send(LEADER, -1, &batch(100)));
        let run_until = |is_done: &dyn Fn() -> bool| {
            let mut steps = (0..10_000).inspect(|_| leader.run_steps(1));
            assert!(steps.any(|_| is_done()), "seed {seed}: the leader is stuck");
        };
        run_until(&|| offsets(&topic, LEADER, 0).log_end.0 == 2);
        let operations = leader.counters().ops;
        run_until(&|| leader.counters().ops > operations);

        // No further task of the leader runs, so the batch must be in the sockets already.
        topic.universe.freeze(LEADER, SECOND);
        topic.universe.pass(STEP);
        assert_eq!(offsets(&topic, LEADER, 0).durable.0, 1);
        assert_eq!(FOLLOWERS.map(|machine| offsets(&topic, machine, 0).durable.0), [2; 2], "seed {seed}");
    }
}

#[test]
fn followers_commit_a_batch_during_the_leaders_previous_commit() {
    let topic = one_partition();
    slow_down(&topic, LEADER);

    for end in 2..6 {
        let _pending = send(&topic, &batch(100));
        assert_eq!(offsets(&topic, LEADER, 0).durable.0, 1, "the leader's commit is still running");
        assert_eq!(FOLLOWERS.map(|machine| offsets(&topic, machine, 0).durable.0), [end; 2]);
    }
}

#[test]
fn acknowledgements_and_high_watermarks_wait_for_every_flush() {
    for slow in 0..BROKERS {
        let topic = one_partition();
        slow_down(&topic, slow);
        let began = topic.universe.now();
        let pending: [_; 4] = from_fn(|_| send(&topic, &batch(100)));

        while topic.universe.now() < began + 4 * SLOW_FLUSH {
            let flushed = offsets(&topic, slow, 0).durable.0;
            assert!(flushed == 1 || topic.universe.now() >= began + SLOW_FLUSH);
            for machine in 0..BROKERS {
                assert!(
                    offsets(&topic, machine, 0).high_watermark.0 <= flushed,
                    "machine {machine}, slow {slow}"
                );
            }
            for (offset, acknowledged) in (1..).zip(&pending) {
                assert!(offset < flushed || !acknowledged.is_ready(), "offset {offset}, slow {slow}");
            }
            topic.universe.pass(STEP / 10);
        }

        assert!(pending.iter().all(TaskHandle::is_ready));
    }
}

/// Returns the latencies of a steady load on paced disks. Every broker leads a partition, because a pure follower
/// would commit in step with its leader.
fn paced_latencies(seed: u64, acks: i16) -> Vec<Duration> {
    let topic =
        ReplicatedTopic::start(TopicLayout { seed, partitions: 3, leaders: BROKERS, ..Default::default() });
    topic.disable_invariant_checks();
    topic.pace_disks(100);

    let send = |number: usize| {
        topic.universe.pass(Duration::from_micros(topic.universe.random(|random| random.within(0..10_000))));
        topic.send(number % BROKERS, acks, &batch(100))
    };
    let mut warm_up: Vec<_> = (0..1_000).map(send).collect();
    let measured = warm_up.split_off(400);

    measured.into_iter().map(|latency| topic.universe.run_until(LEADER, latency.join())).collect()
}

#[test]
fn acks_all_waits_for_paced_disks_concurrently() {
    // The ratio depends on the phases of the brokers' commits, so it is taken over several clusters.
    let [one, all] = [1, -1].map(|acks| {
        let mut latencies: Vec<_> = (1..=6).flat_map(|seed| paced_latencies(seed, acks)).collect();
        latencies.sort_unstable();
        latencies[latencies.len() / 2]
    });

    println!("median of acks=1: {one:?}, of acks=all: {all:?}");
    assert!(one > STEP, "commits are not paced");
    assert!(all <= one.mul_f64(1.6));
}

/// The entries, requests and high watermark lists that the leader has sent.
fn sent(topic: &ReplicatedTopic) -> [u64; 3] {
    topic.nodes[LEADER].cores.iter().fold([0; 3], |[entries, requests, lists], core| {
        [
            entries + core.counters.replication_entries.get(),
            requests + core.counters.replication_requests.get(),
            lists + core.counters.replication_high_watermark_lists.get(),
        ]
    })
}

/// Writes one batch to every partition several times, checks that the followers learn the high watermarks, and
/// returns what the leader [`sent`] each time.
fn sparse_costs(layout: TopicLayout) -> Vec<[u64; 3]> {
    let topic = ReplicatedTopic::start(TopicLayout { partitions: SPARSE_PARTITIONS, ..layout });
    topic.disable_invariant_checks();
    topic.produce(&batch(100));
    topic.universe.pass(ANNOUNCED_WITHIN);

    let mut costs = Vec::new();
    for end in 2..10 {
        let before = sent(&topic);
        topic.produce(&batch(100));
        topic.universe.pass(ANNOUNCED_WITHIN);

        for index in 0..SPARSE_PARTITIONS {
            let known = FOLLOWERS.map(|machine| offsets(&topic, machine, index).high_watermark.0);
            assert_eq!(known, [end; 2], "high watermarks of partition {index}");
        }

        // The next request arrives at another phase of the leader's tick.
        topic.universe.pass(STEP);
        let after = sent(&topic);
        costs.push(from_fn(|at| after[at] - before[at]));
    }

    println!("entries, requests and lists: {costs:?}");
    costs
}

#[test]
fn a_sparse_batch_costs_one_entry_per_follower() {
    for shards in [1, 3, 8] {
        let streams = 2 * u64::from(shards);
        for [entries, requests, lists] in sparse_costs(TopicLayout { shards, ..Default::default() }) {
            assert_eq!(entries, 2 * SPARSE_PARTITIONS as u64, "{shards} shards");

            // The end of a turn may split the batches, and a tick may split their high watermarks.
            assert!((streams..=2 * streams).contains(&requests), "{requests} requests, {shards} shards");
            assert!((streams..=2 * streams).contains(&lists), "{lists} lists, {shards} shards");
        }
    }
}

#[test]
fn a_follower_counts_a_refusal_under_one_cause() {
    let topic = one_partition();
    let refusals = |machine: usize| -> Vec<u64> {
        topic.nodes[machine].cores[0].counters.replication_refusals.iter().map(|count| count.get()).collect()
    };
    let before = FOLLOWERS.map(refusals);

    // To this follower, the leader is now stale.
    let (core, key) = topic.replica(FOLLOWERS[0], 0);
    core.shard.replica_log().set_role(key, Role::Follower, LeaderEpoch(9));
    let _pending = send(&topic, &batch(100));
    assert_eq!(FOLLOWERS.map(|machine| offsets(&topic, machine, 0).log_end.0), [1, 2]);

    let after = FOLLOWERS.map(refusals);
    assert_eq!(after[0].iter().zip(&before[0]).filter(|(now, earlier)| now > earlier).count(), 1);
    assert_eq!(after[1], before[1]);
}

/// Checks that batches of these sizes reach the followers unchanged before the leader can seal their frame. Returns
/// whether the leader wrote any of them as an extent.
fn replicate_from_open_frame(sizes: &[usize]) -> bool {
    // Recent traffic widens the produce window, which would otherwise hold the requests back.
    let topic = ReplicatedTopic::start(TopicLayout::default());
    let mut batches = vec![batch(500_000); 24];
    batches.iter().for_each(|batch| topic.produce(batch));
    topic.universe.pass(STEP);

    let committed = batches.len();
    let extents = || topic.replica(LEADER, 0).0.shard.stats().extents;
    let extents_before = extents();

    // The first four batches occupy both of the leader's commit workers.
    batches.extend([100, 90_001, 90_002, 90_003].iter().chain(sizes).copied().map(batch));
    slow_down(&topic, LEADER);
    let pending: Vec<_> = batches[committed..].iter().map(|batch| send(&topic, batch)).collect();
    topic.universe.pass(2 * STEP);
    assert_eq!(
        offsets(&topic, LEADER, 0).durable.0,
        committed as i64,
        "the leader's commit is still running"
    );
    let early_ends: [_; BROKERS] = from_fn(|machine| offsets(&topic, machine, 0).log_end.0 as usize);

    topic.universe.machine(LEADER).faults(|faults| faults.flushes_late = Duration::ZERO);
    topic.universe.pass(SECOND);
    assert!(pending.iter().all(TaskHandle::is_ready));
    (0..BROKERS).for_each(|machine| assert_log(&topic, machine, &batches));

    assert_eq!(early_ends, [batches.len(); BROKERS], "log ends during the leader's commit");
    extents() > extents_before
}

fn assert_log(topic: &ReplicatedTopic, machine: usize, batches: &[Vec<u8>]) {
    /// The leader overwrites the base offset and the leader epoch, which end here.
    const ASSIGNED_BYTES: usize = 16;

    let (core, key) = topic.replica(machine, 0);
    let core = core.clone();
    let stored = topic.universe.run_until(machine, async move { read_all(&core.shard, key).await });

    assert_eq!(stored.len(), batches.len(), "machine {machine}");
    for (expected, ((offset, stored), batch)) in (0..).zip(stored.iter().zip(batches)) {
        assert_eq!(offset.0, expected, "machine {machine}");
        assert!(stored[ASSIGNED_BYTES..] == batch[ASSIGNED_BYTES..], "machine {machine}, offset {expected}");
    }
}

#[test]
fn batches_that_span_buffers_replicate_from_the_open_frame() {
    assert!(!replicate_from_open_frame(&[10, 5_000, 30_000, 120_001, 120_002, 7, 120_003, 120_004, 30_001]));
}

#[test]
fn extents_replicate_from_the_open_frame() {
    assert!(replicate_from_open_frame(&[140_000, 10, 700_000, 262_144, 5_000]));
}
