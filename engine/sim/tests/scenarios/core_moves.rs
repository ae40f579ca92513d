//! Tests moving partitions between the cores of a running broker.

use std::time::Duration;

use base::record::{BatchBuilder, Codec};
use base::{CoreId, Offset, PartitionKey, ProducerEpoch, ProducerId};
use metadata::config::TopicSettings;
use metadata::{MetadataRecord, Partition};
use sim::SimNode;
use sim::node::{Connection, setup};
use sim_machine::faults::{CrashPoint, StepSide};
use sim_machine::script::{append, journals, key, on_core, produce};
use sim_machine::{PageCorruption, SimDisk, World, recover};
use storage::partition::HostedPartition;
use storage::shard::{
    AppendError, FetchError, KnownCorruption, PartitionHandover, QuiesceError, QuiescedPartition, Shard,
};
use wire::{ErrorCode, Message, Reader, find_coordinator, offset_commit, offset_fetch};

use crate::node::{create, fetch_from, read_all, send, start};

const POOL: usize = 8 << 20;
const CORES: u16 = 2;

/// Records per batch.
const RECORDS: i64 = 3;

fn settings() -> TopicSettings {
    TopicSettings { segment_bytes: 100_000, index_interval_bytes: 100, ..TopicSettings::default() }
}

fn batch(number: i64) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Codec::None);
    builder.set_producer(ProducerId(9), ProducerEpoch(0), (number * RECORDS) as i32);
    for _ in 0..RECORDS {
        builder.push(10_000 + number, None, Some(&vec![number as u8; 1_500]), &[]);
    }
    builder.finish()
}

/// Recovers `cores` shards, with the only partition on core `owner`.
async fn open(world: &World, cores: u16, owner: u16) -> Vec<Shard<SimDisk>> {
    open_hosting(world, cores, &[on_core(owner, key(0), &settings())]).await
}

async fn open_hosting(world: &World, cores: u16, hosted: &[HostedPartition]) -> Vec<Shard<SimDisk>> {
    let disk = world.disk(POOL);
    let mut shards = Vec::new();
    for shard in recover(&disk, hosted, cores, world.now()).await.expect("recovery").cores {
        let shard = shard.open(journals(1 << 20), world.now()).await.expect("open");
        world.run_shard(&shard);
        world.run_clock(&shard, Duration::from_millis(20));
        shards.push(shard);
    }
    shards
}

async fn fill(world: &World, shard: &Shard<SimDisk>, numbers: std::ops::Range<i64>) {
    for number in numbers {
        assert_eq!(produce(world, shard, key(0), &batch(number)).await, Offset(number * RECORDS));
    }
}

/// Asserts that the batches up to `end` are readable, tracked in the producer state, and found by timestamp.
async fn check(world: &World, shard: &Shard<SimDisk>, end: i64) {
    assert_eq!(shard.bounds(key(0)).expect("it is here").high_watermark, Offset(end * RECORDS));
    let mut next = Offset(0);
    while next < Offset(end * RECORDS) {
        let fetched = shard.read(key(0), next, 50_000, true).await.expect("it can be read");
        assert!(fetched.next > next);
        next = fetched.next;
    }
    for number in [0, end / 2, end - 1] {
        let found = shard.reader().offset_for_time(key(0), 10_000 + number).await.expect("it can be read");
        assert_eq!(found.map(|found| found.offset), Some(Offset(number * RECORDS)));
    }
    // A retry of the last batch is deduplicated.
    assert_eq!(produce(world, shard, key(0), &batch(end - 1)).await, Offset((end - 1) * RECORDS));
    assert!(!shard.known_corruptions().iter().any(|part| matches!(part, KnownCorruption::Range(..))));
}

/// Performs a move up to the point where the new core would be committed to the metadata.
async fn take_over(
    from: &Shard<SimDisk>,
    to: &Shard<SimDisk>,
    core: u16,
) -> (QuiescedPartition, QuiescedPartition) {
    let (here, handed): (QuiescedPartition, PartitionHandover) =
        from.host().begin_move_out(key(0)).await.expect("it comes to rest");
    let there =
        to.host().begin_move_in(on_core(core, key(0), &settings()), handed).await.expect("it is taken over");
    (here, there)
}

#[test]
fn moved_partition_continues_at_the_same_offset() {
    for seed in 0..10 {
        let world = World::new(seed);
        world.run(|w| async move {
            let shards = open(&w, CORES, 0).await;
            let mut end = 0;
            // Move the partition back and forth three times.
            for round in 0..3 {
                let (from, to) = (&shards[round % 2], &shards[(round + 1) % 2]);
                fill(&w, from, end..end + 50).await;
                end += 50;
                let (here, there) = take_over(from, to, (round as u16 + 1) % 2).await;
                assert!(from.host().complete_move_out(key(0)));
                from.host().release(here);
                to.host().release(there);
                assert_eq!(from.bounds(key(0)), Err(FetchError::Moved));
                assert_eq!(from.append(w.now(), key(0), &batch(end)), Err(AppendError::Moved));
                assert_eq!(from.appender().verification_of(key(0), 9), None);
                check(&w, to, end).await;
            }
            fill(&w, &shards[1], end..end + 7).await;
        });
        world.crash();
        // Recovery replays all journals together if the core count changes, and separately otherwise. Test both.
        let (w, cores) = (world.clone(), CORES + seed as u16 % 2);
        world.run_until(async move {
            let shards = open(&w, cores, 1).await;
            check(&w, &shards[1], 157).await;
            fill(&w, &shards[1], 157..160).await;
        });
    }
}

/// After an aborted move, the partition state in the destination core's journal is older than the source core's later
/// appends. Recovery must keep those appends.
#[test]
fn appends_after_an_aborted_move_survive_a_crash() {
    for (seed, cores) in [(0, CORES), (1, CORES + 1), (2, CORES), (3, CORES + 1)] {
        let world = World::new(seed);
        world.run(|w| async move {
            let shards = open(&w, CORES, 0).await;
            fill(&w, &shards[0], 0..40).await;
            let (here, there) = take_over(&shards[0], &shards[1], 1).await;
            if seed >= 2 {
                assert_eq!(shards[1].checkpointer().checkpoint_both().await, Ok(true));
            }
            shards[1].host().abort_move_in(there);
            shards[0].host().abort_move_out(here).await;
            fill(&w, &shards[0], 40..60).await;
        });
        world.crash();
        world.run(|w| async move {
            let shards = open(&w, cores, 0).await;
            check(&w, &shards[0], 60).await;
        });
    }
}

#[test]
fn appends_resume_when_a_move_times_out_during_a_disk_operation() {
    const SLOW: Duration = Duration::from_secs(5);
    for is_flush_slow in [false, true] {
        let world = World::new(1);
        world.run(async move |w| {
            let shard = open(&w, CORES, 0).await.remove(0);
            fill(&w, &shard, 0..5).await;
            w.faults(|f| if is_flush_slow { f.flushes_late = SLOW } else { f.writes_late = SLOW });
            let (source, clock) = (shard.clone(), w.clone());
            let moving = w.start(async move {
                source.host().begin_move_out_until(key(0), Box::pin(clock.sleep(SLOW / 20))).await.err()
            });

            w.sleep(SLOW / 50).await;
            w.faults(|f| (f.flushes_late, f.writes_late) = (Duration::ZERO, Duration::ZERO));
            assert_eq!(shard.append(w.now(), key(0), &batch(5)), Err(AppendError::Backpressure));
            let began = w.now().mono;
            fill(&w, &shard, 5..10).await;
            assert!(w.now().mono.since(began) < SLOW / 5);

            assert_eq!(moving.join().await, Some(QuiesceError::TimedOut));
            fill(&w, &shard, 10..40).await;
        });
        world.crash();
        world.run(async |w| check(&w, &open(&w, CORES, 0).await[0], 40).await);
    }
}

/// Each journal frame repeats the log ends of the previous frame. After an abandoned move, a frame of the target core can
/// therefore name a partition that the core's checkpoint has dropped. Recovery must not treat that as lost data.
#[test]
fn an_abandoned_move_does_not_quarantine_the_partition_at_restart() {
    let hosted = || [on_core(0, key(0), &settings()), on_core(1, key(1), &settings())];
    let world = World::new(1);
    world.run(async move |w| {
        let shards = open_hosting(&w, CORES, &hosted()).await;
        fill(&w, &shards[0], 0..5).await;
        // Crash before the source core resumes the partition. Resuming would invalidate the state that the target
        // core has journaled.
        let (_source, target) = take_over(&shards[0], &shards[1], 1).await;
        // Delay the flush, so that this journal frame is built while the target core has the partition, but becomes
        // durable only after the checkpoint.
        w.faults(|f| f.flushes_late = Duration::from_secs(10));
        let ticket = append(&w, &shards[1], key(1), &batch(0)).await;
        w.sleep(Duration::from_millis(100)).await;
        w.faults(|f| f.flushes_late = Duration::ZERO);
        shards[1].host().abort_move_in(target);
        assert_eq!(shards[1].checkpointer().checkpoint_both().await, Ok(true));
        assert!(!shards[1].durable().covers(ticket), "the checkpoint must not cover the frame");
        shards[1].until_durable(ticket).await.expect("online");
    });
    world.crash();
    world.run(async move |w| {
        // A changed core count makes recovery replay all journals together.
        let shards = open_hosting(&w, CORES + 1, &hosted()).await;
        assert_eq!(shards[0].known_corruptions(), []);
        fill(&w, &shards[0], 5..8).await;
        check(&w, &shards[0], 8).await;
    });
}

/// Recovery keeps the partition on its old core. The partition state that the move wrote to the new core's journal
/// must not take effect, even if a checkpoint is corrupted later.
#[test]
fn state_entry_of_a_move_interrupted_by_a_crash_is_never_replayed() {
    for slot in 0..2 {
        let world = World::new(slot);
        world.run(|w| async move {
            let shards = open(&w, CORES, 0).await;
            fill(&w, &shards[0], 0..40).await;
            let _ = take_over(&shards[0], &shards[1], 1).await;
        });
        world.crash();
        world.run(|w| async move {
            let shards = open(&w, CORES, 0).await;
            fill(&w, &shards[0], 40..60).await;
        });
        world.crash();
        assert!(world.harm(&format!("cores/1/checkpoint-{slot}"), 0, PageCorruption::Zeros));
        world.run(|w| async move {
            let shards = open(&w, CORES, 0).await;
            check(&w, &shards[0], 60).await;
        });
    }
}

/// Regression test: the journal frame with a moved partition's state was corrupt. Recovery silently skipped the new
/// core's later appends, and their offsets were assigned again.
#[test]
fn offsets_are_not_reused_if_the_state_entry_of_a_move_is_corrupt() {
    let world = World::new(3);
    world.run(|w| async move {
        let shards = open(&w, CORES, 0).await;
        fill(&w, &shards[0], 0..5).await;
        let (here, there) = take_over(&shards[0], &shards[1], 1).await;
        assert!(shards[0].host().complete_move_out(key(0)));
        shards[0].host().release(here);
        shards[1].host().release(there);
        fill(&w, &shards[1], 5..8).await;
    });
    world.crash();
    assert!(world.harm("cores/1/journal-00000000", 1, PageCorruption::Bit));
    world.run(|w| async move {
        let shards = open(&w, CORES, 1).await;
        assert_eq!(shards[1].known_corruptions(), [KnownCorruption::Journal(key(0), Offset(5 * RECORDS))]);
        assert_eq!(shards[1].append(w.now(), key(0), &batch(8)), Err(AppendError::Offline));
    });
}

/// Returns the first partition of a topic, and the core that owns it.
fn place(node: &SimNode, topic: &str) -> (PartitionKey, CoreId) {
    let catalog = node.cores[0].catalog();
    let (key, partition) = catalog.topic(topic).expect("it is there").topic.keyed().next().expect("one");
    (key, node.cores[0].node.core_of(partition))
}

async fn until_moved(world: &World, node: &SimNode) {
    while node.cores.iter().any(|core| !core.mover.pending_moves().is_empty()) {
        world.sleep(Duration::from_micros(100)).await;
    }
}

/// Returns the other core of a two-core broker.
fn other(core: CoreId) -> CoreId {
    CoreId(1 - core.0)
}

/// Crashes before and after each disk step of a move, while a producer is running.
#[test]
fn crash_at_any_step_of_a_move_leaves_the_partition_on_one_core_with_all_records() {
    let (mut cut, mut moved, mut stayed) = (0, 0, 0);
    // Try more crash points than a move has disk steps, so that every step is covered.
    for (seed, step) in (0..5).flat_map(|seed| (0..18).map(move |step| (seed, step))) {
        for side in [StepSide::Before, StepSide::After] {
            let world = World::new(seed);
            let node = world.run_until(start(world.clone(), CORES));
            let (node, before) = world.run(|w| async move {
                let mut client = node.connect(0);
                assert_eq!(create(&mut client, "orders", 1).await, ErrorCode::None);
                for offset in 0..5 {
                    assert_eq!(send(&mut client, "orders", 0, "text").await, (ErrorCode::None, offset));
                }
                w.set_crash_point(Some(CrashPoint { step: w.persist_steps() + step, side }));
                let (key, before) = place(&node, "orders");
                node.cores[1].mover.move_partition(key, other(before));
                (node, before)
            });
            let told = std::rc::Rc::new(std::cell::Cell::new(5));
            let (own, w) = (told.clone(), world.clone());
            let ended = world.run_until_crash_point(async move {
                let mut client = node.connect(1);
                while !node.cores.iter().all(|core| core.mover.pending_moves().is_empty()) || own.get() < 8 {
                    assert_eq!(send(&mut client, "orders", 0, "text").await, (ErrorCode::None, own.get()));
                    own.set(own.get() + 1);
                    w.sleep(Duration::from_micros(50)).await;
                }
            });
            cut += u32::from(ended.is_none());
            world.crash();
            let node = world.run_until(start(world.clone(), CORES));
            let owner = place(&node, "orders").1;
            if owner == before {
                stayed += 1
            } else {
                moved += 1
            }
            let hosts = |core: &CoreId| node.cores[usize::from(core.0)].shard.stats().partitions;
            assert_eq!((hosts(&owner), hosts(&other(owner))), (1, 0), "step {step}");
            let told = told.get();
            world.run_until(async move {
                let mut client = node.connect(0);
                let (high_watermark, end) = read_all(&mut client, "orders").await;
                // One unacknowledged record may have been in flight.
                assert!(
                    high_watermark == end && (told..=told + 1).contains(&end),
                    "step {step}: {end}, {told}"
                );
                assert_eq!(send(&mut client, "orders", 0, "text").await, (ErrorCode::None, end));
            });
        }
    }
    assert!(cut > 100 && moved > 50 && stayed > 30, "{cut} were cut, {moved} moved, {stayed} stayed");
}

#[test]
fn partition_stays_available_if_its_move_cannot_be_committed() {
    let world = World::new(7);
    let node = world.run_until(start(world.clone(), CORES));
    world.run(|w| async move {
        let mut client = node.connect(0);
        assert_eq!(create(&mut client, "orders", 1).await, ErrorCode::None);
        assert_eq!(send(&mut client, "orders", 0, "text").await, (ErrorCode::None, 0));
        let (key, before) = place(&node, "orders");
        // Fail writes to the metadata log.
        w.faults(|f| f.eio_writes_of = Some("00000000000000000001"));
        node.cores[0].mover.move_partition(key, other(before));
        until_moved(&w, &node).await;
        w.faults(|f| f.eio_writes_of = None);
        assert_eq!(place(&node, "orders").1, before);
        assert_eq!(node.cores.iter().map(|core| core.counters.partitions_moved.get()).sum::<u64>(), 0);
        for offset in 1..5 {
            assert_eq!(send(&mut client, "orders", 0, "text").await, (ErrorCode::None, offset));
        }
    });
    world.crash();
    let node = world.run_until(start(world.clone(), CORES));
    world.run_until(async move {
        assert_eq!(read_all(&mut node.connect(1), "orders").await, (5, 5));
    });
}

/// The quorum can commit a move without the proposing broker receiving the response.
#[test]
fn metadata_that_assigns_a_new_core_without_a_move_is_corrected() {
    let world = World::new(5);
    let node = world.run_until(start(world.clone(), CORES));
    world.run(|w| async move {
        let mut client = node.connect(0);
        assert_eq!(create(&mut client, "orders", 1).await, ErrorCode::None);
        assert_eq!(send(&mut client, "orders", 0, "text").await, (ErrorCode::None, 0));
        let (key, before) = place(&node, "orders");
        let named = node.cores[0].metadata.change_metadata(move |catalog| {
            let old = catalog.image().partition(key).expect("it is there").clone();
            let partition_epoch = old.partition_epoch + 1;
            let state = Partition { core: other(before), partition_epoch, ..old };
            (vec![MetadataRecord::PartitionChanged { key, state }], ())
        });
        named.await.expect("it is written");
        until_moved(&w, &node).await;
        for offset in 1..5 {
            assert_eq!(send(&mut client, "orders", 0, "text").await, (ErrorCode::None, offset));
        }
        assert_eq!(read_all(&mut client, "orders").await, (5, 5));
        let hosted = |core: CoreId| node.cores[usize::from(core.0)].shard.stats().partitions;
        assert_eq!((place(&node, "orders").1, hosted(before), hosted(other(before))), (before, 1, 0));
        assert_eq!(node.cores[0].node.ownership.uncommitted(), []);
    });
}

#[test]
fn long_poll_fetch_completes_when_its_partition_moves() {
    const LONG_MS: i32 = 60_000;
    for from in 0..CORES {
        let world = World::new(u64::from(from));
        let node = world.run_until(start(world.clone(), CORES));
        world.run(|w| async move {
            let (mut client, mut consumer) = (node.connect(0), node.connect(usize::from(from)));
            assert_eq!(create(&mut client, "orders", 1).await, ErrorCode::None);
            assert_eq!(send(&mut client, "orders", 0, "text").await, (ErrorCode::None, 0));
            let began = w.now().mono;
            let waiting = w.start(async move {
                let first = fetch_from(&mut consumer, "orders", 1, LONG_MS).await;
                (consumer, first)
            });
            w.sleep(Duration::from_millis(50)).await;
            let (key, before) = place(&node, "orders");
            node.cores[0].mover.move_partition(key, other(before));
            until_moved(&w, &node).await;
            assert_eq!(place(&node, "orders").1, other(before));
            assert_eq!(send(&mut client, "orders", 0, "text").await, (ErrorCode::None, 1));
            let (mut consumer, first) = waiting.join().await;
            assert_eq!(first, Err(ErrorCode::NotLeaderOrFollower), "it is told to look again");
            assert_eq!(fetch_from(&mut consumer, "orders", 1, LONG_MS).await, Ok((2, 2)));
            assert!(w.now().mono.since(began) < Duration::from_secs(2));
        });
    }
}

async fn commit(client: &mut Connection, offset: i64) -> ErrorCode {
    let partition = offset_commit::Partition { committed_offset: offset, ..Default::default() };
    let topics =
        vec![offset_commit::Topic { name: "orders", partitions: vec![partition], ..Default::default() }];
    let request = offset_commit::Request {
        group_id: "readers",
        generation_id_or_member_epoch: -1,
        topics,
        ..Default::default()
    };
    let body = client.call(8, &request).await.expect("an answer");
    let response = offset_commit::Response::decode(8, &mut Reader::new(&body)).unwrap();
    response.topics[0].partitions[0].error_code
}

async fn committed(client: &mut Connection) -> (ErrorCode, i64) {
    let topics =
        vec![offset_fetch::GroupTopic { name: "orders", partition_indexes: vec![0], ..Default::default() }];
    let group = offset_fetch::Group { group_id: "readers", topics: Some(topics), ..Default::default() };
    let request = offset_fetch::Request { groups: vec![group], ..Default::default() };
    let body = client.call(8, &request).await.expect("an answer");
    let response = offset_fetch::Response::decode(8, &mut Reader::new(&body)).unwrap();
    let group = &response.groups[0];
    let offset = group.topics.first().map_or(-1, |topic| topic.partitions[0].committed_offset);
    (group.error_code, offset)
}

#[test]
fn group_coordinator_moves_with_its_offsets_partition() {
    let world = World::new(3);
    let own = world.clone();
    let one = [("offsets.topic.num.partitions", "1")];
    let node =
        world.run_until(async move { SimNode::start(&own, setup(CORES, &one)).await.expect("it starts") });
    world.run(|w| async move {
        let mut client = node.connect(0);
        assert_eq!(create(&mut client, "orders", 1).await, ErrorCode::None);
        let keys = vec!["readers"];
        let request = find_coordinator::Request { coordinator_keys: keys, ..Default::default() };
        client.call(4, &request).await.expect("an answer");
        let mut last = -1;
        for round in 0..6 {
            while commit(&mut client, round).await != ErrorCode::None {
                w.sleep(Duration::from_millis(5)).await;
            }
            let (key, before) = place(&node, "__consumer_offsets");
            node.cores[0].mover.move_partition(key, other(before));
            let is_moving = || {
                place(&node, "__consumer_offsets").1 == before
                    || !node.cores.iter().all(|core| core.mover.pending_moves().is_empty())
            };
            // During the move, OffsetFetch returns either the committed offset or a retriable error.
            while is_moving() || last != round {
                match committed(&mut client).await {
                    (ErrorCode::None, offset) => {
                        assert_eq!(offset, round);
                        last = offset;
                    }
                    (ErrorCode::NotCoordinator | ErrorCode::CoordinatorLoadInProgress, _) => {}
                    other => panic!("{other:?}"),
                }
                w.sleep(Duration::from_micros(200)).await;
            }
        }
    });
}
