//! The work per request must grow no faster than the number of shards that the request touches. The work for
//! a fetch at the end of the log must depend only on the partitions that have changed.
//!
//! Run with `--nocapture` to print the counts. A wake-up is a transfer of messages between cores; timers and I/O are
//! not counted. Copies are those to the heap, in addition to the copies into the journal, the segment and the socket.

use std::array::from_fn;
use std::time::Duration;

use base::record::{BatchBuilder, Codec};
use sim::SimNode;
use sim::node::setup;
use sim::tail_consumer::TailConsumer;
use sim_machine::World;
use wire::{List, Records, create_topics, produce};

use crate::cluster::{BROKERS, SETTLED};
use crate::shard_requests::{PAUSE, REPLICATED, SINGLE, ShardClient, batch};

/// Cross-core messages, wake-ups, flushes and record bytes copied to the heap, summed over all brokers.
type Cost = [u64; 4];

/// Periodic work adds to some repetitions of a request, so each count is the lowest of this many.
const REPETITIONS: usize = 11;

fn total_cost(client: &ShardClient) -> Cost {
    let [mut messages, mut wakeups, mut flushes, mut copied] = [0; 4];
    for machine in 0..BROKERS {
        let disk = client.cluster.universe.machine(machine).counters();
        flushes += disk.flushes + disk.file_system_syncs;
        for core in &client.node(machine).cores {
            messages += core.counters.core_messages.get();
            wakeups += core.counters.mails_sent.get();
            copied += core.counters.record_bytes_copied.get() + core.replicas.replicated_bytes().copied;
        }
    }
    [messages, wakeups, flushes, copied]
}

fn measure<const N: usize>(
    client: &ShardClient,
    count: impl Fn(&ShardClient) -> [u64; N],
    request: impl Fn(),
) -> [u64; N] {
    (0..REPETITIONS).fold([u64::MAX; N], |lowest, _| {
        let before = count(client);
        request();
        client.cluster.universe.pass(PAUSE);
        let after = count(client);
        from_fn(|at| lowest[at].min(after[at] - before[at]))
    })
}

fn assert_costs(shards: u16) {
    let client = ShardClient::start([shards; BROKERS], &[]);
    let (all, replicated) = (client.one_per_shard(SINGLE), client.one_per_shard(REPLICATED));
    let (n, bytes) = (u64::from(shards), batch(None).len() as u64);
    let pass = |time| client.cluster.universe.pass(time);
    let long_poll = |written: &[i32]| {
        client.fetch(&all, 0, written.len(), || {
            pass(PAUSE);
            written.iter().for_each(|&index| client.produce(SINGLE, &[index], None));
        });
    };
    let budgets: [(&str, Cost, &dyn Fn()); 13] = [
        ("Produce, one shard", [2, 2, 1, bytes], &|| client.produce(SINGLE, &all[..1], None)),
        ("Produce, all shards", [2 * n, 2 * n, n, n * bytes], &|| client.produce(SINGLE, &all, None)),
        ("Fetch, one shard", [5, 5, 0, 0], &|| client.fetch(&all[..1], 1, 1, || ())),
        ("Fetch, all shards", [5 * n, 5 * n, 0, 0], &|| client.fetch(&all, 1, all.len(), || ())),
        ("Long poll, one produce", [3, 3, 1, 2 * bytes], &|| long_poll(&all[..1])),
        ("Long poll, a produce per shard", [3 * n, 3 * n, n, 2 * n * bytes], &|| long_poll(&all)),
        ("ListOffsets", [2 * n, 2 * n, 0, 0], &|| client.list_offsets()),
        ("OffsetCommit", [2, 2, 3, 100 * n + 200], &|| client.commit_offsets(&all)),
        ("Transaction, one shard", [10, 10, 11, 2 * bytes], &|| client.transact(&all[..1])),
        ("Transaction, all shards", [6 * n, 6 * n, 2 * n + 9, (n + 1) * bytes], &|| client.transact(&all)),
        ("Replicated produce, one shard", [2, 2, 3, 3 * bytes], &|| {
            client.produce(REPLICATED, &replicated[..1], None)
        }),
        ("Replicated produce, all shards", [2 * n, 2 * n, 3 * n, 3 * n * bytes], &|| {
            client.produce(REPLICATED, &replicated, None)
        }),
        ("Idle second", [24 * n, 24 * n, 0, 0], &|| pass(Duration::from_secs(1).saturating_sub(PAUSE))),
    ];
    let mut exceeded = Vec::new();
    for (name, budget, request) in budgets {
        let cost = measure(&client, total_cost, request);
        println!("{shards:2} shards  {name:32} {cost:?}");
        assert_eq!(cost[0] > 0, shards > 1, "{name}: messages are not counted");
        if cost.iter().zip(budget).any(|(count, limit)| *count > limit) {
            exceeded.push(format!("{name}: {cost:?} exceeds {budget:?}"));
        }
    }
    assert!(exceeded.is_empty(), "{exceeded:#?}");
}

#[test]
fn request_costs_are_bounded_with_1_shard() {
    assert_costs(1);
}

#[test]
fn request_costs_are_bounded_with_4_shards() {
    assert_costs(4);
}

#[test]
fn request_costs_are_bounded_with_32_shards() {
    assert_costs(32);
}

#[test]
fn a_produce_request_takes_one_message_and_one_response_per_other_shard() {
    let client = ShardClient::start([4; BROKERS], &[]);
    let partitions: Vec<i32> = (0..8).collect();

    for topic in [SINGLE, REPLICATED] {
        let [messages, ..] = measure(&client, total_cost, || client.produce(topic, &partitions, None));
        assert_eq!(messages, 2 * 3, "{topic}");
        for &index in &partitions {
            assert_eq!(client.locate(topic, index).1.high_watermark.0, REPETITIONS as i64);
        }
    }
}

/// Returns the cross-core messages and the partition checks for one record: a small and then a large one, each
/// without and with a session. A consumer of two partitions per shard waits for the record, fetches without its
/// partition, and then adds the partition again.
fn tail_fetch_costs(shards: u16) -> Vec<[u64; 2]> {
    let owner = World::new(1);
    let world = owner.clone();
    world.disable_invariant_checks();
    owner.run_until(async move {
        let node = SimNode::start(&world, setup(shards, &[])).await.expect("it starts");
        let (mut producer, num_partitions) = (node.connect(1), 2 * i32::from(shards));
        let topic = create_topics::Topic {
            name: SINGLE,
            num_partitions,
            replication_factor: 1,
            ..Default::default()
        };
        let create = create_topics::Request { topics: vec![topic], timeout_ms: 5_000, ..Default::default() };
        producer.call(7, &create).await.expect("a response");
        let catalog = node.cores[1].catalog();
        let mut keys = catalog.image().topic(SINGLE).expect("it exists").keyed().map(|(key, _)| key);
        let index = keys.find(|key| node.cores[1].shard.bounds(*key).is_ok()).expect("a partition").index;
        let count = || {
            let counters = node.cores.iter().map(|core| &core.counters);
            counters
                .fold([0; 2], |[a, b], c| [a + c.core_messages.get(), b + c.fetch_partitions_checked.get()])
        };
        let (mut costs, mut end) = (Vec::new(), 0);
        for (wants_session, bytes) in [(false, 100), (true, 100), (false, 10_000), (true, 10_000)] {
            let partitions = (0..num_partitions).map(|index| (SINGLE, index));
            let mut consumer = TailConsumer::new(node.connect(2), wants_session, partitions);
            consumer.partitions[index as usize].offset = end;
            let mut builder = BatchBuilder::new(Codec::None);
            builder.push(sim_machine::world::WALL_AT_START, None, Some(&vec![7; bytes]), &[]);
            let batch = builder.finish();
            let data = [produce::PartitionData { index, records: Records::copied(&batch) }];
            let topics =
                [produce::TopicData { name: SINGLE, partition_data: List::of(&data), ..Default::default() }];
            let request = produce::Request {
                acks: -1,
                timeout_ms: 5_000,
                topic_data: List::of(&topics),
                ..Default::default()
            };
            let mut lowest = [u64::MAX; 2];
            for _ in 0..REPETITIONS {
                let before = count();
                consumer.send(5_000);
                world.sleep(PAUSE).await;
                producer.call(12, &request).await.expect("a response");
                assert_eq!(consumer.receive().await, Some(1));
                for is_paused in [true, false] {
                    consumer.partitions[index as usize].is_paused = is_paused;
                    assert_eq!(consumer.fetch(5).await, Some(0));
                }
                lowest = from_fn(|at| lowest[at].min(count()[at] - before[at]));
                end += 1;
            }
            assert_eq!(consumer.has_session(), wants_session);
            costs.push(lowest);
        }
        costs
    })
}

#[test]
fn a_fetch_at_the_log_end_costs_the_same_with_4_16_and_64_shards() {
    for shards in [4, 16, 64] {
        // A small batch comes with its notification. A large one is then requested, lent and returned.
        assert_eq!(tail_fetch_costs(shards), [[1, 2], [1, 2], [4, 2], [4, 2]], "{shards} shards");
    }
}

#[test]
fn a_restarted_follower_rejoins_the_isrs_of_all_shards_in_few_commits() {
    let mut client = ShardClient::start([16; BROKERS], &[]);
    let image = |client: &ShardClient| client.node(client.leader).cores[0].catalog().image().clone();
    client.cluster.kill((client.leader + 1) % BROKERS);
    client.cluster.universe.pass(SETTLED);
    let before = image(&client).position().index;
    client.cluster.start_all();
    client.cluster.universe.pass(SETTLED);
    let after = image(&client);
    assert!(after.topic(REPLICATED).expect("it exists").keyed().all(|(_, state)| state.isr.len() == BROKERS));
    let commits = after.position().index - before;
    assert!(commits <= 8, "{commits} metadata commits");
}

#[test]
fn remote_markers_and_verification_bypass_core_0() {
    let client = ShardClient::start([4; BROKERS], &[]);
    let partitions = client.one_per_shard(SINGLE);
    let sent_by_core_0 =
        |client: &ShardClient| from_fn(|machine| client.node(machine).cores[0].counters.core_messages.get());
    assert_eq!(
        measure::<BROKERS>(&client, sent_by_core_0, || client.transact(&partitions[1..])),
        [0; BROKERS]
    );
}

#[test]
fn a_fetch_sees_a_commit_that_happens_just_before_it_starts_waiting() {
    let client = ShardClient::start([2; BROKERS], &[]);
    let partitions = client.one_per_shard(SINGLE);
    let high_watermark = || client.locate(SINGLE, partitions[0]).1.high_watermark.0;
    // For some of these delays, the commit happens after the fetch has checked for data but before it has registered
    // as a waiter.
    for delay_us in (0..1_000).step_by(5) {
        let (before, producer) = (high_watermark(), client.send_produce(SINGLE, &partitions[..1], None));
        client.cluster.universe.pass(Duration::from_micros(delay_us));
        client.fetch(&partitions[..1], high_watermark() - before, 1, || ());
        producer.close();
    }
}
