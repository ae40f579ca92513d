//! The state that a broker keeps for fetches: every change reaches it, and it stays within its memory.

use std::time::Duration;

use base::record::{BatchBuilder, Codec};
use base::{CoreId, PartitionKey, ProducerEpoch, ProducerId};
use sim::SimNode;
use sim::node::setup;
use sim::tail_consumer::TailConsumer;
use sim_machine::World;
use storage::shard::Marker;
use wire::{ErrorCode, create_acls, delete_records, delete_topics};

use crate::node::{create, send, start};

fn consumer(node: &SimNode, wants_session: bool, partitions: i32) -> TailConsumer {
    TailConsumer::new(node.connect(0), wants_session, (0..partitions).map(|index| ("t", index)))
}

#[test]
fn an_idle_partition_reports_each_acknowledged_change_to_the_next_fetch() {
    for seed in 0..4 {
        let owner = World::new(seed);
        let world = owner.clone();
        let node = world.run_until(start(world.clone(), 3));
        owner.run_until(async move {
            let (mut client, mut consumer) = (node.connect(1), consumer(&node, seed % 2 == 0, 3));
            assert_eq!(create(&mut client, "t", 3).await, ErrorCode::None);
            for round in 0..18 {
                let index = round % 3;
                assert_eq!([consumer.fetch(0).await, consumer.fetch(0).await], [Some(0); 2]);
                let batches = 1 + round / 9;
                for _ in 0..batches {
                    assert_eq!(
                        send(&mut client, "t", index, &"x".repeat(if round % 2 == 0 { 10 } else { 10_000 }))
                            .await
                            .0,
                        ErrorCode::None
                    );
                }
                assert_eq!(consumer.fetch(0).await, Some(batches as usize), "seed {seed}, round {round}");
                assert_eq!(consumer.fetch(0).await, Some(0));
                let offset = consumer.partitions[index as usize].offset;
                let partitions = vec![delete_records::Partition { partition_index: index, offset }];
                let topics = vec![delete_records::Topic { name: "t", partitions }];
                client
                    .call(2, &delete_records::Request { topics, timeout_ms: 5_000 })
                    .await
                    .expect("a response");
                assert_eq!(consumer.fetch(0).await, Some(0));
                assert_eq!(consumer.partitions[index as usize].log_start, offset);
            }
            let sent_at = world.now().mono;
            consumer.send(30_000);
            world.sleep(Duration::from_secs(12)).await;
            let request =
                delete_topics::Request { topic_names: vec!["t"], timeout_ms: 5_000, ..Default::default() };
            client.call(5, &request).await.expect("a response");
            assert_eq!([consumer.receive().await, consumer.fetch(0).await], [Some(0); 2]);
            assert!(
                world.now().mono.since(sent_at) < Duration::from_secs(30),
                "the deletion did not end the wait"
            );
            assert!(
                consumer.partitions.iter().all(|tailed| tailed.error == ErrorCode::UnknownTopicOrPartition)
            );
        });
    }
}

#[test]
fn fetches_beyond_the_memory_budget_return_early_and_still_get_their_records() {
    const BUDGET: usize = 256 * 1024;
    let owner = World::new(1);
    let world = owner.clone();
    owner.run_until(async move {
        let mut setup = setup(2, &[]);
        setup.sizes.fetch_bytes = BUDGET;
        let node = SimNode::start(&world, setup).await.expect("it starts");
        let (mut client, core, index) = (node.connect(1), &node.cores[0], 7);
        assert_eq!(create(&mut client, "t", 50).await, ErrorCode::None);
        let mut consumers: Vec<_> = (0..30).map(|_| consumer(&node, false, 50)).collect();
        consumers.iter_mut().for_each(|consumer| consumer.send(30_000));
        world.sleep(Duration::from_millis(100)).await;
        assert!((BUDGET / 2..=BUDGET).contains(&core.fetch_state_bytes()), "{}", core.fetch_state_bytes());
        assert!((15..28).contains(&core.counters.fetch_over_budget.get()));
        assert_eq!(send(&mut client, "t", index, "x").await.0, ErrorCode::None);
        let sent_at = world.now().mono;
        for mut consumer in consumers {
            assert_eq!(consumer.receive().await, Some(1));
            consumer.connection.close();
        }
        assert!(world.now().mono.since(sent_at) < Duration::from_secs(1));
        world.sleep(Duration::from_secs(15)).await;
        assert_eq!(core.fetch_state_bytes(), 0);
    });
}

#[test]
fn connections_that_stop_fetching_leave_their_memory_to_active_consumers() {
    let owner = World::new(1);
    let world = owner.clone();
    owner.run_until(async move {
        let mut setup = setup(2, &[]);
        setup.sizes.fetch_bytes = 256 * 1024;
        let node = SimNode::start(&world, setup).await.expect("it starts");
        let (mut client, core) = (node.connect(1), &node.cores[0]);
        assert_eq!(create(&mut client, "t", 50).await, ErrorCode::None);
        let mut paused: Vec<_> = (0..15).map(|number| consumer(&node, number == 0, 50)).collect();
        for consumer in &mut paused {
            assert_eq!(consumer.fetch(0).await, Some(0));
        }
        let mut active = consumer(&node, true, 50);
        assert_eq!((active.fetch(0).await, active.has_session()), (Some(0), false));
        world.sleep(Duration::from_secs(21)).await;
        let refused = core.counters.fetch_over_budget.get();
        assert_eq!((active.fetch(0).await, active.has_session()), (Some(0), true));
        assert_eq!(core.counters.fetch_over_budget.get(), refused);
        assert_eq!(send(&mut client, "t", 7, "x").await.0, ErrorCode::None);
        for consumer in &mut paused {
            assert_eq!(consumer.fetch(0).await, Some(1));
        }
    });
}

#[test]
fn small_fetches_are_admitted_when_the_budget_is_exhausted() {
    const BUDGET: usize = 64 * 1024;
    let owner = World::new(1);
    let world = owner.clone();
    owner.run_until(async move {
        let mut setup = setup(1, &[]);
        setup.sizes.fetch_bytes = BUDGET;
        let node = SimNode::start(&world, setup).await.expect("it starts");
        let (mut client, core) = (node.connect(0), &node.cores[0]);
        assert_eq!(create(&mut client, "t", 50).await, ErrorCode::None);

        // The narrow fetches take the memory that the wide ones leave.
        let widths = [50; 5].into_iter().chain([8; 12]);
        let mut others: Vec<_> = widths.map(|width| consumer(&node, false, width)).collect();
        for other in &mut others {
            assert_eq!(other.fetch(0).await, Some(0));
        }
        let refused = core.counters.fetch_over_budget.get();
        assert!(refused > 0 && core.fetch_state_bytes() > BUDGET);

        for (earlier_batches, wants_session) in [(0, false), (1, true)] {
            let (mut small, parked) = (consumer(&node, wants_session, 8), core.counters.fetch_parked.get());
            assert_eq!(small.fetch(0).await, Some(earlier_batches));
            small.send(30_000);
            world.sleep(Duration::from_secs(1)).await;
            assert_eq!(send(&mut client, "t", 7, "x").await.0, ErrorCode::None);

            assert_eq!((small.receive().await, small.has_session()), (Some(1), wants_session));
            assert_eq!(core.counters.fetch_parked.get(), parked + 1);
        }
        assert_eq!(core.counters.fetch_over_budget.get(), refused);
    });
}

#[test]
fn fetches_of_unknown_or_denied_partitions_retain_nothing() {
    const DENY_ALL: &[(&str, &str)] =
        &[("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")];
    for (settings, code) in
        [(DENY_ALL, ErrorCode::TopicAuthorizationFailed), (&[][..], ErrorCode::UnknownTopicOrPartition)]
    {
        let owner = World::new(1);
        let world = owner.clone();
        owner.run_until(async move {
            let node = SimNode::start(&world, setup(1, settings)).await.expect("it starts");
            for wants_session in [false, true] {
                let mut consumer = consumer(&node, wants_session, 500);
                assert_eq!((consumer.fetch(0).await, consumer.has_session()), (Some(0), false));
                assert!(consumer.partitions.iter().all(|tailed| tailed.error == code));
                assert_eq!(node.cores[0].fetch_state_bytes(), 0);
            }
        });
    }
}

#[test]
fn a_fetch_beyond_the_budget_and_far_wider_than_the_cluster_is_refused() {
    let owner = World::new(1);
    let world = owner.clone();
    owner.run_until(async move {
        let mut setup = setup(1, &[]);
        setup.sizes.fetch_bytes = 256 * 1024;
        let node = SimNode::start(&world, setup).await.expect("it starts");
        assert_eq!(consumer(&node, false, 21_000).fetch(0).await, None);
        let core = &node.cores[0];
        assert_eq!((core.counters.fetch_over_budget.get(), core.fetch_state_bytes()), (1, 0));
    });
}

/// Runs `test` with and without a session, on a topic with one partition on each of three cores.
fn with_consumer(
    settings: &'static [(&'static str, &'static str)],
    test: impl AsyncFn(&World, &SimNode, TailConsumer) + Copy + 'static,
) {
    for wants_session in [false, true] {
        let owner = World::new(u64::from(wants_session));
        let world = owner.clone();
        owner.run_until(async move {
            let node = SimNode::start(&world, setup(3, settings)).await.expect("it starts");
            assert_eq!(create(&mut node.connect(1), "t", 3).await, ErrorCode::None);
            test(&world, &node, consumer(&node, wants_session, 3)).await;
        });
    }
}

/// Fetches until the broker skips all partitions.
async fn make_idle(node: &SimNode, consumer: &mut TailConsumer) {
    let checked = || node.cores.iter().map(|core| core.counters.fetch_partitions_checked.get()).sum::<u64>();
    assert_eq!([consumer.fetch(0).await, consumer.fetch(0).await], [Some(0); 2]);
    let before = checked();
    assert_eq!((consumer.fetch(0).await, checked()), (Some(0), before));
    assert!(consumer.partitions.iter().all(|tailed| tailed.error == ErrorCode::None));
}

fn locate(node: &SimNode, index: usize) -> (PartitionKey, CoreId) {
    let catalog = node.cores[0].catalog();
    let (key, state) = catalog.topic("t").expect("it exists").topic.keyed().nth(index).expect("a partition");
    (key, node.cores[0].node.core_of(state))
}

#[test]
fn an_acl_change_applies_to_idle_partitions() {
    const SETTINGS: &[(&str, &str)] = &[
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("allow.everyone.if.no.acl.found", "true"),
    ];
    const READ: i8 = 3;
    const WRITE: i8 = 4;
    with_consumer(SETTINGS, async |_, node, mut consumer| {
        let allow = |operation| create_acls::Request {
            creations: vec![create_acls::Creation {
                resource_type: 2,
                resource_name: "t",
                principal: "User:*",
                host: "*",
                operation,
                permission_type: 3,
                ..Default::default()
            }],
        };
        let mut client = node.connect(1);
        make_idle(node, &mut consumer).await;
        // The topic's first ACL denies every other operation.
        client.call(3, &allow(WRITE)).await.expect("a response");
        assert_eq!(send(&mut client, "t", 1, "x").await.0, ErrorCode::None);
        assert_eq!(consumer.fetch(0).await, Some(0));
        assert!(consumer.partitions.iter().all(|tailed| tailed.error == ErrorCode::TopicAuthorizationFailed));
        client.call(3, &allow(READ)).await.expect("a response");
        assert_eq!(consumer.fetch(0).await, Some(1));
        make_idle(node, &mut consumer).await;
    });
}

#[test]
fn a_new_last_stable_offset_wakes_a_fetch_of_an_idle_partition() {
    with_consumer(&[], async |world, node, mut consumer| {
        consumer.is_read_committed = true;
        for index in 0..3 {
            let (key, core) = locate(node, index);
            let shard = &node.cores[usize::from(core.0)].shard;
            make_idle(node, &mut consumer).await;
            let mut builder = BatchBuilder::new(Codec::None);
            builder.set_producer(ProducerId(1), ProducerEpoch(0), 0);
            builder.set_transactional(true);
            builder.push(sim_machine::world::WALL_AT_START, None, Some(&[7; 10]), &[]);
            shard.append(world.now(), key, &builder.finish()).expect("it is appended");
            world.sleep(Duration::from_millis(500)).await;
            make_idle(node, &mut consumer).await;
            assert_eq!(consumer.partitions[index].high_watermark, 1);
            let sent_at = world.now().mono;
            consumer.send(30_000);
            world.sleep(Duration::from_millis(100)).await;
            let marker = Marker {
                producer_id: 1,
                producer_epoch: 0,
                coordinator_epoch: 0,
                committed: true,
                transaction_version: 0,
            };
            shard.appender().end_transaction(world.now(), key, marker).expect("it is appended");
            assert_eq!(consumer.receive().await, Some(2));
            assert!(world.now().mono.since(sent_at) < Duration::from_secs(30), "the fetch timed out");
        }
    });
}

#[test]
fn an_idle_partition_is_followed_through_moves_between_cores() {
    // The broker would otherwise undo the moves, which leave a core empty.
    with_consumer(&[("server.rebalance_cores", "false")], async |world, node, mut consumer| {
        let mut client = node.connect(1);
        // Three moves return the partition to the core on which the consumer last saw it.
        for moves in [1, 3, 1, 3, 1, 3] {
            make_idle(node, &mut consumer).await;
            for _ in 0..moves {
                let (key, from) = locate(node, 0);
                let to = CoreId((from.0 + 1) % 3);
                // A request that another core forwards is pending nowhere while it is in the mailbox.
                node.cores[usize::from(from.0)].mover.move_partition(key, to);
                while node.cores.iter().any(|core| !core.mover.pending_moves().is_empty()) {
                    world.sleep(Duration::from_millis(1)).await;
                }
                assert_eq!(locate(node, 0).1, to);
            }
            for _ in 0..2 {
                assert_eq!(send(&mut client, "t", 0, "x").await.0, ErrorCode::None);
                assert_eq!(consumer.fetch(0).await, Some(1));
                make_idle(node, &mut consumer).await;
            }
        }
    });
}
