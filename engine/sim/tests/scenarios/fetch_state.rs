//! The state that a broker keeps for fetches: every change reaches it, and it stays within its memory.

use std::time::Duration;

use sim::SimNode;
use sim::node::setup;
use sim::tail_consumer::TailConsumer;
use sim_machine::World;
use wire::{ErrorCode, delete_records, delete_topics};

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
