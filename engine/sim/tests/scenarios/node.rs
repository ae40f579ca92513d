//! Tests a whole simulated broker through the Kafka protocol, with several cores and with crashes.

use std::time::Duration;

use ::metadata::MetadataRecord;
use base::io::DiskOp;
use base::record::{BatchBuilder, BatchHeader, Codec};
use base::{ProducerEpoch, ProducerId, TopicId};
use sim::SimNode;
use sim::node::{Connection, POOL_BYTES, setup};
use sim_machine::World;
use sim_machine::faults::{CrashPoint, StepSide};
use wire::{ErrorCode, List, Message, Reader, Records, create_topics, delete_topics, fetch, produce};

use crate::metadata;

const VERSION: i16 = 9;

pub(crate) async fn create(client: &mut Connection, name: &str, partitions: i32) -> ErrorCode {
    let topic = create_topics::Topic {
        name,
        num_partitions: partitions,
        replication_factor: -1,
        ..Default::default()
    };
    let request = create_topics::Request { topics: vec![topic], timeout_ms: 1000, ..Default::default() };
    let body = client.call(7, &request).await.expect("an answer");
    create_topics::Response::decode(7, &mut Reader::new(&body)).unwrap().topics[0].error_code
}

pub(crate) fn batch(text: &str) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Codec::None);
    builder.push(1_700_000_000_000, None, Some(text.as_bytes()), &[]);
    builder.finish()
}

pub(crate) async fn send(
    client: &mut Connection,
    topic: &str,
    partition: i32,
    text: &str,
) -> (ErrorCode, i64) {
    send_batch(client, topic, partition, &batch(text)).await
}

async fn send_batch(client: &mut Connection, topic: &str, partition: i32, batch: &[u8]) -> (ErrorCode, i64) {
    let partitions = [produce::PartitionData { index: partition, records: Records::copied(batch) }];
    let topics =
        [produce::TopicData { name: topic, partition_data: List::of(&partitions), ..Default::default() }];
    let request =
        produce::Request { acks: -1, timeout_ms: 1000, topic_data: List::of(&topics), ..Default::default() };
    let body = client.call(VERSION, &request).await.expect("an answer");
    let response = produce::Response::decode(VERSION, &mut Reader::new(&body)).unwrap();
    let topic = response.responses.iter().next().expect("one topic");
    let told = topic.partition_responses.iter().next().expect("one partition");
    (told.error_code, told.base_offset)
}

#[test]
fn produce_errors_are_counted_for_the_partitions_of_every_core() {
    let owner = World::new(1);
    let world = owner.clone();
    owner.run_until(async move {
        let node = SimNode::start(&world, setup(2, &[])).await.expect("it starts");
        let mut client = node.connect(0);
        assert_eq!(create(&mut client, "orders", 2).await, ErrorCode::None);
        for (sequence, expected) in [(0, ErrorCode::None), (5, ErrorCode::OutOfOrderSequenceNumber)] {
            let mut builder = BatchBuilder::new(Codec::None);
            builder.set_producer(ProducerId(9), ProducerEpoch(0), sequence);
            builder.push(sim_machine::world::WALL_AT_START, None, Some(b"order"), &[]);
            let batch = builder.finish();
            for partition in 0..2 {
                assert_eq!(send_batch(&mut client, "orders", partition, &batch).await.0, expected);
            }
        }
        assert_eq!(node.cores.iter().map(|core| core.counters.produce_errors.get()).sum::<u64>(), 2);
    });
}

#[test]
fn acknowledged_requests_survive_a_power_loss() {
    for seed in 0..20 {
        let world = World::new(seed);
        let start = {
            let world = world.clone();
            move || {
                let world = world.clone();
                async move { SimNode::start(&world, setup(2, &[])).await.expect("it starts") }
            }
        };
        let node = world.run_until(start());
        let offsets = world.run_until(async move {
            let mut client = node.connect(0);
            assert_eq!(create(&mut client, "orders", 4).await, ErrorCode::None);
            let mut offsets = Vec::new();
            for number in 0..20 {
                let (error, offset) =
                    send(&mut client, "orders", number % 4, &format!("order {number}")).await;
                assert_eq!(error, ErrorCode::None);
                offsets.push(offset);
            }
            offsets
        });
        assert_eq!(offsets, (0..20).map(|n| n / 4).collect::<Vec<i64>>());
        world.crash();
        let node = world.run_until(start());
        world.run_until(async move {
            let mut client = node.connect(1);
            for partition in 0..4 {
                let asked = [fetch::Partition {
                    partition,
                    fetch_offset: 0,
                    partition_max_bytes: 1 << 20,
                    ..Default::default()
                }];
                let topics =
                    [fetch::Topic { topic: "orders", partitions: List::of(&asked), ..Default::default() }];
                let request = fetch::Request {
                    max_wait_ms: 100,
                    min_bytes: 1,
                    max_bytes: 1 << 20,
                    topics: List::of(&topics),
                    ..Default::default()
                };
                let body = client.call(12, &request).await.expect("an answer");
                let text = String::from_utf8_lossy(&body).into_owned();
                for number in (0..20).filter(|n| n % 4 == partition) {
                    assert!(text.contains(&format!("order {number}")), "seed {seed}: order {number} is gone");
                }
            }
        });
    }
}

/// Fetches a partition from offset 0. Returns the response's high watermark and the end offset of its batches.
pub(crate) async fn read_all(client: &mut Connection, topic: &str) -> (i64, i64) {
    read_from(client, topic, 0, 0).await
}

/// Like `read_all`, but fetches from `fetch_offset` and waits up to `max_wait_ms` for the first record.
async fn read_from(client: &mut Connection, topic: &str, fetch_offset: i64, max_wait_ms: i32) -> (i64, i64) {
    fetch_from(client, topic, fetch_offset, max_wait_ms).await.expect("it can be read")
}

/// Like `read_from`, but returns the partition's error code instead of panicking.
pub(crate) async fn fetch_from(
    client: &mut Connection,
    topic: &str,
    fetch_offset: i64,
    max_wait_ms: i32,
) -> Result<(i64, i64), ErrorCode> {
    const BYTES_MAX: i32 = 4 << 20;
    let asked = [fetch::Partition { fetch_offset, partition_max_bytes: BYTES_MAX, ..Default::default() }];
    let topics = [fetch::Topic { topic, partitions: List::of(&asked), ..Default::default() }];
    let request = fetch::Request {
        max_wait_ms,
        min_bytes: 1,
        max_bytes: BYTES_MAX,
        topics: List::of(&topics),
        ..Default::default()
    };
    let body = client.call(12, &request).await.expect("an answer");
    let response = fetch::Response::decode(12, &mut Reader::new(&body)).unwrap();
    let topic = response.responses.iter().next().expect("one topic");
    let told = topic.partitions.iter().next().expect("one partition");
    if told.error_code != ErrorCode::None {
        return Err(told.error_code);
    }
    let (mut rest, mut end) = (told.records.as_bytes().unwrap_or_default(), fetch_offset);
    while let Some(header) = BatchHeader::peek(rest) {
        end = header.next_offset().0;
        rest = &rest[header.total_bytes().expect("a whole batch")..];
    }
    Ok((told.high_watermark, end))
}

/// A fetch reads from disk in several steps until its response is full, and producers append in the meantime.
#[test]
fn fetch_returns_no_records_above_its_reported_high_watermark() {
    // A number of records that is too large for a single disk read.
    const LONG: i64 = 40;
    let mut grown = 0;
    for seed in 0..20 {
        let world = World::new(seed);
        let own = world.clone();
        let node =
            world.run_until(async move { SimNode::start(&own, setup(1, &[])).await.expect("it starts") });
        let text = "x".repeat(50_000);
        let long = text.clone();
        world.run_until(async move {
            let mut client = node.connect(0);
            assert_eq!(create(&mut client, "orders", 1).await, ErrorCode::None);
            for _ in 0..LONG {
                assert_eq!(send(&mut client, "orders", 0, &long).await.0, ErrorCode::None);
            }
        });
        world.crash();
        let own = world.clone();
        let node =
            world.run_until(async move { SimNode::start(&own, setup(1, &[])).await.expect("it starts") });
        world.faults(|f| f.buggify.slow_reads = true);
        let (mut consumer, mut producer) = (node.connect(0), node.connect(0));
        let reading = world.start(async move { read_all(&mut consumer, "orders").await });
        let (high_watermark, end) = world.run_until(async move {
            while !reading.is_ready() {
                assert_eq!(send(&mut producer, "orders", 0, "more").await.0, ErrorCode::None);
            }
            reading.join().await
        });
        assert!(end <= high_watermark, "seed {seed}: {end} is read below {high_watermark}");
        grown += u64::from(high_watermark > LONG);
    }
    assert!(grown > 0, "no fetch met a producer");
}

/// A thousand fetches wait on one partition. Some time out, while the others keep waiting and must still be woken by
/// new records.
#[test]
fn every_long_poll_fetch_on_one_partition_gets_a_response() {
    const MANY: usize = 1_000;
    const SHORT: Duration = Duration::from_millis(100);
    const LONG_MS: i32 = 60_000;
    let world = World::new(1);
    let node = world.run_until(start(world.clone(), 2));
    let (mut producer, mut consumers) = (node.connect(0), Vec::new());
    consumers.extend((0..MANY).map(|number| node.connect(number % 2)));
    let mut producer = world.run_until(async move {
        assert_eq!(create(&mut producer, "orders", 1).await, ErrorCode::None);
        producer
    });
    for offset in 0..2 {
        let is_patient = |number: usize| number.is_multiple_of(3);
        let wait_ms = |number| if is_patient(number) { LONG_MS } else { 1 + number as i32 % 50 };
        let waiting = consumers.into_iter().enumerate().map(|(number, mut consumer)| {
            let wait_ms = wait_ms(number);
            world.start(async move {
                let read = read_from(&mut consumer, "orders", offset, wait_ms).await;
                (consumer, read)
            })
        });
        let waiting: Vec<_> = waiting.collect();
        world.pass(SHORT);
        for (number, fetch) in waiting.iter().enumerate() {
            assert_eq!(fetch.is_ready(), !is_patient(number), "fetch {number} of round {offset}");
        }
        let since = world.now().mono;
        (producer, consumers) = world.run_until(async move {
            assert_eq!(send(&mut producer, "orders", 0, "text").await.0, ErrorCode::None);
            let mut consumers = Vec::new();
            for (number, fetch) in waiting.into_iter().enumerate() {
                let (consumer, read) = fetch.join().await;
                let there = offset + i64::from(is_patient(number));
                assert_eq!(read, (there, there), "fetch {number} of round {offset}");
                consumers.push(consumer);
            }
            (producer, consumers)
        });
        assert!(
            world.now().mono.since(since) < Duration::from_secs(1),
            "they are told, and do not look by themselves"
        );
    }
}

/// After a failed flush, a metadata change can still be readable from the page cache although it never reached the
/// disk.
#[test]
fn broker_restarts_after_a_failed_metadata_flush() {
    let created = |n: u128| {
        let id = TopicId(uuid::Uuid::from_u128(n));
        [MetadataRecord::TopicCreated { id, name: format!("topic-{n}") }]
    };
    let mut failed = 0;
    for seed in 0..50 {
        let world = World::new(seed);
        let open = || {
            let disk = world.disk(POOL_BYTES);
            world.run_until(async move { metadata::open(disk).await })
        };
        let (mut log, _) = open().expect("an empty disk");
        world.run_until(async move { log.append(&created(1)).await.map(drop) }).expect("a disk that works");
        world.kill();
        let (mut log, _) = open().expect("what was written");
        world.faults(|f| (f.eio_ppm, f.eio_ops) = (1_000_000, vec![DiskOp::Flush]));
        failed += u64::from(world.run_until(async move { log.append(&created(2)).await.is_err() }));
        world.kill();
        world.faults(|f| f.eio_ppm = 0);
        let (mut log, _) = open().expect("a disk that works again");
        world.run_until(async move { log.append(&created(3)).await.map(drop) }).expect("a disk that works");
        world.crash();
        let (_, image) = open().unwrap_or_else(|error| panic!("seed {seed}: {error}"));
        assert!(image.topic("topic-1").is_some() && image.topic("topic-3").is_some(), "seed {seed}");
    }
    assert_eq!(failed, 50);
}

pub(crate) async fn start(world: World, cores: u16) -> SimNode {
    SimNode::start(&world, setup(cores, &[])).await.expect("it starts")
}

/// Startup moves only the partitions of removed cores.
#[test]
fn partition_moved_at_startup_keeps_records_that_are_only_in_the_journal() {
    check_move_to_empty_core(3, Duration::ZERO);
}

#[test]
fn partition_moved_after_startup_keeps_records_that_were_only_in_the_journal() {
    check_move_to_empty_core(2, Duration::from_secs(3));
}

/// Deleting topics leaves core 1 empty. The broker restarts with two cores, and must move a partition to that core
/// `within` this time. The partition's records are only in the old core's journal, and no checkpoint lists it.
fn check_move_to_empty_core(cores_before: u16, within: Duration) {
    let (mut moved, mut cut) = (0, 0);
    for seed in 0..60 {
        let world = World::new(seed);
        let node = world.run_until(start(world.clone(), cores_before));
        world.run_until(async move {
            let mut client = node.connect(0);
            for topic in ["first", "gone", "second", "gone-too"] {
                assert_eq!(create(&mut client, topic, 1).await, ErrorCode::None);
            }
            for topic in ["first", "second"] {
                for _ in 0..3 {
                    assert_eq!(send(&mut client, topic, 0, "text").await.0, ErrorCode::None);
                }
            }
            let request =
                delete_topics::Request { topic_names: vec!["gone", "gone-too"], ..Default::default() };
            client.call(4, &request).await.expect("an answer");
        });
        world.crash();
        // Interrupt the startup at an arbitrary step. The next startup must recover from that state.
        world.set_crash_point(Some(CrashPoint { step: world.persist_steps() + seed, side: StepSide::After }));
        cut += u64::from(world.run_until_crash_point(start(world.clone(), 2)).is_none());
        world.crash();
        let node = world.run_until(start(world.clone(), 2));
        world.pass(within);
        moved += u64::from(node.cores.iter().all(|core| core.shard.stats().partitions == 1));
        world.run_until(async move {
            let mut client = node.connect(1);
            for topic in ["first", "second"] {
                assert_eq!(read_all(&mut client, topic).await, (3, 3), "seed {seed}: {topic}");
            }
        });
    }
    assert!(moved == 60 && cut > 20, "{moved} starts moved a partition, {cut} were cut");
}

#[test]
fn changing_the_core_count_keeps_all_records() {
    for seed in 0..5 {
        let world = World::new(seed);
        for (round, cores) in (0..).zip([2, 3, 3, 1, 1, 2, 2]) {
            let node = world.run_until(start(world.clone(), cores));
            world.run_until(async move {
                let mut client = node.connect(0);
                assert_eq!(create(&mut client, &format!("topic-{round}"), 1).await, ErrorCode::None);
                for topic in 0..=round {
                    let name = format!("topic-{topic}");
                    assert_eq!(send(&mut client, &name, 0, "text").await.0, ErrorCode::None);
                    let there = round - topic + 1;
                    assert_eq!(read_all(&mut client, &name).await, (there, there), "seed {seed}: {name}");
                }
            });
            world.crash();
        }
    }
}
