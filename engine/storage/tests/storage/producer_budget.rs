//! Tests which producers a shard evicts or refuses when its memory for producer state is full.

use std::time::Duration;

use ::storage::log::producers::{PRODUCER_BYTES, ProducerError};
use ::storage::shard::{AppendError, AppendPurpose, Shard, ShardSettings};
use base::record::{BatchBuilder, Codec};
use base::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use metadata::config::TopicSettings;
use sim_machine::script::{self, key};
use sim_machine::{SimDisk, World};

const PRODUCERS: i64 = 32;
const BUDGET: usize = PRODUCERS as usize * PRODUCER_BYTES;

/// Longer than the two minutes after which a producer is idle, plus the interval at which that is measured.
const UNTIL_IDLE: Duration = Duration::from_secs(155);

/// The IDs of far more one-time producers than the budget holds.
const FLOOD: std::ops::Range<i64> = 100..300;

async fn open(world: &World) -> Shard<SimDisk> {
    let settings = ShardSettings { producer_bytes: BUDGET, ..script::journals(1 << 20) };
    let hosted = script::hosted(2, &TopicSettings::default());
    let (shard, _) = script::open(world, 8 << 20, &hosted, settings).await;
    // Producers become idle only on the shard's ticks.
    world.run_clock(&shard, Duration::from_millis(100));
    shard
}

/// Builds a batch whose timestamp is decades old, which must not make its producer look idle.
fn batch(producer: i64, sequence: i32, is_transactional: bool) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Codec::None);
    builder.set_producer(ProducerId(producer), ProducerEpoch(0), sequence);
    builder.set_transactional(is_transactional);
    builder.push(1_000, None, Some(b"x"), &[]);
    builder.finish()
}

/// Writes a batch to one of the two partitions, and returns its offset once it is committed.
async fn send(
    world: &World,
    shard: &Shard<SimDisk>,
    producer: i64,
    sequence: i32,
) -> Result<Offset, AppendError> {
    let appended = shard.append(world.now(), key(producer as i32 % 2), &batch(producer, sequence, false))?;
    shard.until_durable(appended.ticket).await.expect("online");
    Ok(appended.base_offset)
}

/// Writes two batches for each producer, and returns the offsets of the second ones.
async fn start_producers(
    world: &World,
    shard: &Shard<SimDisk>,
    producers: std::ops::Range<i64>,
) -> Vec<Offset> {
    let mut offsets = Vec::new();
    for producer in producers {
        send(world, shard, producer, 0).await.expect("within the budget");
        offsets.push(send(world, shard, producer, 1).await.expect("a known producer"));
    }
    offsets
}

async fn flood(world: &World, shard: &Shard<SimDisk>) {
    for producer in FLOOD {
        send(world, shard, producer, 0).await.expect("an older one-time producer is evicted");
    }
}

fn is_old_duplicate(result: &Result<Offset, AppendError>) -> bool {
    matches!(result, Err(AppendError::Producer(ProducerError::Old { .. })))
}

fn refused(producer: i64) -> Result<Offset, AppendError> {
    Err(AppendError::Producer(ProducerError::TooManyProducers { producer }))
}

#[test]
fn one_time_producers_displace_only_each_other() {
    World::new(1).run(async |w| {
        let shard = open(&w).await;
        let offsets = start_producers(&w, &shard, 0..8).await;
        for producer in 100..300 {
            send(&w, &shard, producer, 0).await.expect("an older one-time producer is evicted");
            assert!(shard.stats().producer_bytes <= BUDGET as u64);
        }
        for (producer, offset) in (0..).zip(offsets) {
            assert_eq!(send(&w, &shard, producer, 1).await, Ok(offset), "the retry is recognized");
        }
        let stats = shard.stats();
        assert!(stats.producers_evicted >= 200 + 8 - PRODUCERS as u64, "{stats:?}");
        assert_eq!(stats.producers_evicted_early, 0);
    });
}

#[test]
fn retries_of_evicted_one_time_producers_are_not_stored_twice() {
    World::new(1).run(async |w| {
        let shard = open(&w).await;
        flood(&w, &shard).await;
        let ends = || [0, 1].map(|index| shard.bounds(key(index)).expect("hosted").high_watermark);
        let before = ends();
        assert!(is_old_duplicate(&send(&w, &shard, FLOOD.start, 0).await));
        for producer in FLOOD {
            let retry = send(&w, &shard, producer, 0).await;
            assert!(retry.is_ok() || is_old_duplicate(&retry), "{producer}: {retry:?}");
        }
        assert_eq!(ends(), before);
        assert_eq!(send(&w, &shard, FLOOD.start, 1).await, Ok(before[0]), "the producer continues");
        assert!(is_old_duplicate(&send(&w, &shard, FLOOD.start, 0).await));
        assert_eq!(send(&w, &shard, FLOOD.start - 1, 0).await, Ok(before[1]), "its bit is not set");
    });
}

#[test]
fn evicted_one_time_producers_are_forgotten_once_they_are_idle() {
    World::new(1).run(async |w| {
        let shard = open(&w).await;
        flood(&w, &shard).await;
        let bytes = shard.stats().producer_bytes;
        w.sleep(Duration::from_secs(100)).await;
        assert!(is_old_duplicate(&send(&w, &shard, FLOOD.start, 0).await));
        w.sleep(UNTIL_IDLE - Duration::from_secs(100)).await;
        assert!(shard.stats().producer_bytes < bytes);
        send(&w, &shard, FLOOD.start, 0).await.expect("the producer is unknown");
    });
}

#[test]
fn scattered_one_time_producers_are_refused_instead_of_forgotten() {
    World::new(1).run(async |w| {
        let shard = open(&w).await;
        let mut last = Ok(Offset::ZERO);
        for number in 0..8 * PRODUCERS {
            last = send(&w, &shard, 1_000 * number, 0).await;
            assert!(shard.stats().producer_bytes <= BUDGET as u64);
        }
        assert_eq!(last, refused(1_000 * (8 * PRODUCERS - 1)));
        assert!(is_old_duplicate(&send(&w, &shard, 0, 0).await));
    });
}

#[test]
fn a_first_batch_is_remembered_unless_one_time_producers_flood_the_shard() {
    World::new(1).run(async |w| {
        let shard = open(&w).await;
        start_producers(&w, &shard, 0..PRODUCERS - 1).await;
        let offset = send(&w, &shard, 100, 0).await.expect("within the budget");
        assert_eq!(send(&w, &shard, 101, 0).await, refused(101));
        assert_eq!(send(&w, &shard, 100, 0).await, Ok(offset), "the retry is recognized");
    });
}

#[test]
fn new_producers_are_refused_until_others_are_idle() {
    World::new(1).run(async |w| {
        let shard = open(&w).await;
        let offsets = start_producers(&w, &shard, 0..PRODUCERS).await;
        w.sleep(Duration::from_secs(100)).await;
        assert_eq!(send(&w, &shard, 100, 0).await, refused(100));
        assert_eq!(send(&w, &shard, 0, 1).await, Ok(offsets[0]));
        let active = send(&w, &shard, 0, 2).await.expect("a known producer continues");
        script::produce(&w, &shard, key(0), &script::batch(1, 10)).await;
        w.sleep(UNTIL_IDLE - Duration::from_secs(100)).await;
        assert_eq!(send(&w, &shard, 100, 1).await, Err(AppendError::Offline), "it cannot overtake the retry");
        send(&w, &shard, 100, 0).await.expect("idle producers are evicted");
        assert_eq!(send(&w, &shard, 0, 2).await, Ok(active));
        let stats = shard.stats();
        assert_eq!(
            (stats.producers_evicted, stats.producers_evicted_early, stats.producers_refused),
            (2, 0, 1)
        );
    });
}

#[test]
fn producers_that_reuse_truncated_offsets_are_not_idle() {
    World::new(1).run(async |w| {
        let shard = open(&w).await;
        start_producers(&w, &shard, 0..PRODUCERS).await;
        w.sleep(UNTIL_IDLE).await;
        for index in [0, 1] {
            shard.truncate(key(index), Offset::ZERO, LeaderEpoch(0)).await.expect("truncated");
        }
        start_producers(&w, &shard, 100..100 + PRODUCERS).await;
        assert_eq!(send(&w, &shard, 200, 0).await, refused(200));
        // Another high watermark from before the truncation becomes two minutes old.
        w.sleep(Duration::from_secs(35)).await;
        assert_eq!(send(&w, &shard, 200, 0).await, refused(200));
        assert_eq!(shard.stats().producers_evicted, 0);
    });
}

#[test]
fn open_transactions_and_uncommitted_batches_are_never_evicted() {
    World::new(1).run(async |w| {
        let shard = open(&w).await;
        for producer in 0..PRODUCERS / 2 {
            script::produce(&w, &shard, key(0), &batch(producer, 0, true)).await;
        }
        w.sleep(UNTIL_IDLE).await;
        for producer in PRODUCERS / 2..PRODUCERS {
            shard.append(w.now(), key(0), &batch(producer, 0, false)).expect("within the budget");
        }
        assert_eq!(send(&w, &shard, 102, 0).await, refused(102));
        assert_eq!(shard.stats().producers_evicted, 0);
    });
}

#[test]
fn one_partition_may_use_the_whole_budget() {
    const MANY: i64 = 17_000;
    World::new(1).run(async |w| {
        let hosted = script::hosted(2, &TopicSettings::default());
        let settings =
            ShardSettings { producer_bytes: MANY as usize * PRODUCER_BYTES, ..script::journals(8 << 20) };
        let (shard, _) = script::open(&w, 8 << 20, &hosted, settings).await;
        for producer in 0..MANY {
            script::append(&w, &shard, key(0), &batch(producer, 7, false)).await;
        }
        script::produce(&w, &shard, key(0), &script::batch(1, 10)).await;
        assert_eq!(send(&w, &shard, MANY, 0).await, refused(MANY));
        assert_eq!(send(&w, &shard, 0, 7).await, Ok(Offset::ZERO), "the retry is recognized");
        assert_eq!(shard.stats().producers_evicted, 0);
    });
}

#[test]
fn replication_exceeds_the_budget() {
    World::new(1).run(async |w| {
        let shard = open(&w).await;
        start_producers(&w, &shard, 0..PRODUCERS).await;
        let first = shard.bounds(key(0)).expect("hosted").high_watermark.0;
        for number in 0..PRODUCERS {
            let mut batch = batch(100 + number, 7, false);
            batch[..8].copy_from_slice(&(first + number).to_be_bytes());
            batch[12..16].copy_from_slice(&0_i32.to_be_bytes());
            let appended =
                shard.appender().append_as_follower(AppendPurpose::Produce, w.now(), key(0), &batch);
            shard.until_durable(appended.expect("never refused").ticket).await.expect("online");
        }
        let stats = shard.stats();
        assert_eq!((stats.producer_bytes, stats.producers_evicted), (2 * BUDGET as u64, 0));
    });
}
