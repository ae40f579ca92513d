//! Checks that appends, group commits and reads of recent batches do not allocate after warm-up, and bounds the
//! allocations of a replicated batch.
//!
//! This binary contains a single test, because it counts every allocation in the process.

use std::alloc::System;
use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use base::record::{BatchBuilder, Codec};
use base::{CoreId, LeaderEpoch, Now, Offset, PartitionKey, ProducerEpoch, ProducerId, TopicId};
use metadata::config::TopicSettings;
use sim::replicated_topic::{ReplicatedTopic, TopicLayout};
use sim_machine::{NullDisk, recover};
use stats_alloc::{INSTRUMENTED_SYSTEM, Region, StatsAlloc};
use storage::partition::HostedPartition;
use storage::shard::{AppendError, ShardSettings};

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

const PARTITIONS: i32 = 16;
const POOL: usize = 8 << 20;
const WARM: usize = 6_000;
const COUNTED: usize = 1_400;
const FETCH_BYTES: usize = 64 * 1024;

/// The shards per broker, and the most allocations that one more batch in a request may cause.
const REPLICATED_BATCH_BUDGETS: [(u16, f64); 2] = [(1, 2.0), (3, 2.0)];

/// Allocation counts for each kind of operation.
#[derive(Default)]
struct Seen {
    append: usize,
    commit: usize,
    read: usize,
}

/// Runs `work` and adds its number of allocations to `into`.
fn count<T>(into: &mut usize, work: impl FnOnce() -> T) -> T {
    let region = Region::new(ALLOCATOR);
    let value = work();
    let change = region.change();
    *into += change.allocations + change.reallocations;
    value
}

/// Polls a future once and returns its output. Operations on the null disk always complete immediately.
fn ready<F: Future>(future: F) -> F::Output {
    let mut future = std::pin::pin!(future);
    match future.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(value) => value,
        Poll::Pending => panic!("the null disk is never busy"),
    }
}

/// A background task of the shard that the test polls manually.
struct Job<'a>(Pin<Box<dyn Future<Output = ()> + 'a>>);

impl Job<'_> {
    fn step(&mut self) {
        let state = self.0.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        assert!(state.is_pending(), "the job ended");
    }
}

fn key(index: usize) -> PartitionKey {
    PartitionKey { topic: TopicId(uuid::Uuid::from_u128(7)), index: index as i32 }
}

#[test]
fn hot_paths_stay_within_their_allocation_budgets() {
    append_commit_and_hot_read_do_not_allocate_after_warm_up();
    replicated_batches_stay_within_their_budgets();
}

/// Returns the mean allocations of three brokers, the client and the simulator for a request with a small batch for
/// each partition.
fn allocations_per_request(shards: u16, partitions: i32) -> f64 {
    const REQUESTS: u32 = 100;

    let topic = ReplicatedTopic::start(TopicLayout { shards, partitions, ..TopicLayout::default() });
    topic.disable_invariant_checks();
    let batch = sim_machine::script::batch(7, 100);
    let produce = || (0..REQUESTS).for_each(|_| topic.produce(&batch));
    produce();

    let mut allocations = 0;
    count(&mut allocations, produce);
    allocations as f64 / f64::from(REQUESTS)
}

/// Compares requests with few and with many batches, so that the simulator's allocations per message and per disk
/// operation cancel out.
fn replicated_batches_stay_within_their_budgets() {
    const FEW: i32 = 12;
    const MANY: i32 = 108;

    let is_within = REPLICATED_BATCH_BUDGETS.map(|(shards, budget)| {
        let [few, many] = [FEW, MANY].map(|partitions| allocations_per_request(shards, partitions));
        let per_batch = (many - few) / f64::from(MANY - FEW);
        println!("{shards} shards: {per_batch:.2} allocations per batch; {few:.0} and {many:.0} per request");
        per_batch <= budget
    });
    assert!(!is_within.contains(&false), "the budgets are {REPLICATED_BATCH_BUDGETS:?}");
}

fn append_commit_and_hot_read_do_not_allocate_after_warm_up() {
    let disk = NullDisk::new(POOL);
    let now = Now::default();
    let hosted: Vec<HostedPartition> = (0..PARTITIONS as usize)
        .map(|index| HostedPartition {
            topic_name: "test".to_owned(),
            key: key(index),
            core: CoreId(0),
            leader_epoch: LeaderEpoch(0),
            settings: TopicSettings { segment_bytes: 2 << 20, ..TopicSettings::default() },
        })
        .collect();
    let mut recovered = ready(recover(&disk, &hosted, 1, now)).expect("an empty disk");
    let settings =
        ShardSettings { journal_bytes: 4 << 20, journal_bytes_first: 4 << 20, ..ShardSettings::default() };
    let shard = ready(recovered.cores.remove(0).open(settings, now)).expect("open");
    for part in hosted.iter().filter(|p| shard.bounds(p.key).is_err()) {
        shard.create(part.clone());
    }
    let mut commits = Job(Box::pin(shard.committer().run_commits()));
    let mut writer = Job(Box::pin(shard.run_writer()));

    let value = [5_u8; 16_000];
    let mut builder = BatchBuilder::new(Codec::None);
    let mut batch = Vec::new();
    let mut seen = Seen::default();
    for i in 0..WARM + COUNTED {
        if i == WARM {
            seen = Seen::default();
        }
        let (key, turn) = (key(i % PARTITIONS as usize), (i / PARTITIONS as usize) as i32);
        batch.clear();
        builder.set_producer(ProducerId(i64::from(key.index)), ProducerEpoch(0), turn);
        builder.push(1_000, None, Some(&value), &[]);
        builder.finish_into(&mut batch);
        let appended = loop {
            match count(&mut seen.append, || shard.append(now, key, &batch)) {
                Ok(appended) => break appended,
                Err(AppendError::Backpressure) => writer.step(),
                Err(error) => panic!("{error}"),
            }
        };
        // Most frames hold one batch and take one write. Every seventh holds two batches and takes two writes.
        if i % 7 != 0 {
            count(&mut seen.commit, || commits.step());
        }
        writer.step();
        if shard.durable().covers(appended.ticket) {
            let from = Offset((appended.base_offset.0 - 2).max(0));
            let read = count(&mut seen.read, || ready(shard.read(key, from, FETCH_BYTES, true)));
            assert!(read.expect("in memory").bytes >= batch.len());
        }
    }
    let stats = shard.stats();
    assert!(stats.checkpoints > 5 && stats.commits > (WARM / 2) as u64, "{stats:?}");
    assert_eq!(stats.bytes_read_cold, 0, "every read was of the tail");
    let allocations = (seen.append, seen.commit, seen.read);
    assert_eq!(allocations, (0, 0, 0), "in {COUNTED} appends, commits and reads");
}
