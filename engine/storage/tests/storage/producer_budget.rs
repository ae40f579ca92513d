//! Tests that a shard that is short of memory evicts or refuses producers, but never stores a retry twice.

use std::time::Duration;

use ::storage::log::producers::{PRODUCER_BYTES, ProducerError};
use ::storage::shard::{AppendError, AppendPurpose, Shard, ShardSettings};
use base::record::{BatchBuilder, Codec};
use base::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, SharedBudget};
use metadata::config::TopicSettings;
use sim_machine::script::{self, key};
use sim_machine::{SimDisk, World};

const MINIMUM: usize = 32 * PRODUCER_BYTES;

/// The number of producers that a leader guarantees to each of the two partitions.
const GUARANTEED: i64 = 16;

/// These producers fit into [`MINIMUM`] only if most of them are evicted.
const FLOOD: std::ops::Range<i64> = 0..70;

async fn open(world: &World, memory: &SharedBudget) -> Shard<SimDisk> {
    let settings =
        ShardSettings { memory: memory.clone(), producer_bytes: MINIMUM, ..script::journals(1 << 20) };
    let hosted = script::hosted(2, &TopicSettings::default());
    let (shard, _) = script::open(world, 8 << 20, &hosted, settings).await;
    world.run_clock(&shard, Duration::from_millis(100));
    shard
}

fn batch(world: &World, producer: i64, sequence: i32, is_transactional: bool) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Codec::None);
    builder.set_producer(ProducerId(producer), ProducerEpoch(0), sequence);
    builder.set_transactional(is_transactional);
    builder.push(world.now().wall.0, None, Some(b"x"), &[]);
    builder.finish()
}

/// Writes a batch to one of the two partitions, and returns its offset once it is committed.
async fn send(
    world: &World,
    shard: &Shard<SimDisk>,
    producer: i64,
    sequence: i32,
) -> Result<Offset, AppendError> {
    let appended =
        shard.append(world.now(), key(producer as i32 % 2), &batch(world, producer, sequence, false))?;
    shard.until_durable(appended.ticket).await.expect("online");
    Ok(appended.base_offset)
}

/// Sends each producer's batch with this sequence number. A first attempt and a retry must get the same offset.
async fn flood(world: &World, shard: &Shard<SimDisk>, sequence: i32) {
    for producer in FLOOD {
        let offset = Offset((FLOOD.end * i64::from(sequence) + producer) / 2);
        assert_eq!(send(world, shard, producer, sequence).await, Ok(offset), "producer {producer}");
    }
}

/// Starts producers until one is refused, and returns its ID.
async fn fill(world: &World, shard: &Shard<SimDisk>) -> i64 {
    for producer in 0..1_000 {
        if let Err(error) = send(world, shard, producer, 0).await {
            assert_eq!(error, AppendError::Producer(ProducerError::TooManyProducers { producer }));
            return producer;
        }
    }
    panic!("no producer was refused");
}

fn replicate_new_producer(
    world: &World,
    shard: &Shard<SimDisk>,
    index: i32,
    offset: i64,
) -> Result<(), AppendError> {
    let mut batch = batch(world, 2 * offset + i64::from(index), 0, false);
    batch[..8].copy_from_slice(&offset.to_be_bytes());
    batch[12..16].copy_from_slice(&0_i32.to_be_bytes());
    shard.appender().append_as_follower(AppendPurpose::Produce, world.now(), key(index), &batch).map(drop)
}

/// Replicates new producers to an empty partition until one is refused, and returns how many were admitted.
fn fill_as_follower(world: &World, shard: &Shard<SimDisk>, index: i32) -> i64 {
    for offset in 0..1_000 {
        if let Err(error) = replicate_new_producer(world, shard, index, offset) {
            assert!(matches!(error, AppendError::Producer(ProducerError::TooManyProducers { .. })));
            return offset;
        }
    }
    panic!("no producer was refused");
}

#[test]
fn retries_of_evicted_producers_get_their_offsets_after_a_long_pause_and_after_restarts() {
    let world = World::new(1);
    world.run(async |w| {
        let shard = open(&w, &SharedBudget::default()).await;
        flood(&w, &shard, 0).await;
        assert!(shard.checkpointer().checkpoint_both().await.expect("the disk works"));
        flood(&w, &shard, 1).await;
        assert!(shard.stats().producers_evicted > 100);
        w.sleep(Duration::from_secs(400)).await;
        flood(&w, &shard, 0).await;
    });
    // The first start replays the second batches, and the next one has only a checkpoint.
    for _ in 0..2 {
        world.crash();
        world.run(async |w| {
            let shard = open(&w, &SharedBudget::default()).await;
            assert!(shard.stats().producer_bytes <= MINIMUM as u64);
            flood(&w, &shard, 0).await;
            flood(&w, &shard, 1).await;
        });
    }
}

#[test]
fn truncation_rolls_evicted_producers_back() {
    // After eight batches, the first is no longer in memory and must be read from the log.
    for batches in [2, 8] {
        World::new(1).run(async move |w| {
            let shard = open(&w, &SharedBudget::default()).await;
            for sequence in 0..batches {
                flood(&w, &shard, sequence).await;
            }
            assert!(shard.checkpointer().checkpoint_both().await.expect("the disk works"));
            for index in [0, 1] {
                script::produce(&w, &shard, key(index), &script::batch(1, 10)).await;
                shard.truncate(key(index), Offset(FLOOD.end / 2), LeaderEpoch(0)).await.expect("truncated");
            }
            flood(&w, &shard, 0).await;
            flood(&w, &shard, 1).await;
            assert_eq!(shard.bounds(key(0)).expect("hosted").high_watermark, Offset(FLOOD.end));
        });
    }
}

#[test]
fn producers_borrow_free_memory_and_return_it_when_another_use_needs_it() {
    World::new(1).run(async |w| {
        let memory = SharedBudget::new(64 * MINIMUM);
        let shard = open(&w, &memory).await;
        flood(&w, &shard, 0).await;
        assert!(shard.stats().producers_evicted == 0 && memory.lent() > MINIMUM);
        let other = memory.account(0);
        assert!(other.try_add(62 * MINIMUM));
        w.sleep(Duration::from_secs(1)).await;
        assert!(other.try_add(2 * MINIMUM));
        flood(&w, &shard, 0).await;
    });
}

#[test]
fn new_producers_are_refused_until_others_expire() {
    World::new(1).run(async |w| {
        let shard = open(&w, &SharedBudget::new(MINIMUM)).await;
        let refused = fill(&w, &shard).await;
        assert!(refused > 250 && shard.stats().producer_bytes <= 2 * MINIMUM as u64, "{refused}");
        let gap = ProducerError::OutOfOrder { producer: refused, epoch: 0, last: -1, got: 1 };
        assert_eq!(
            send(&w, &shard, refused, 1).await,
            Err(AppendError::Producer(gap)),
            "it cannot overtake the retry"
        );
        flood(&w, &shard, 0).await;
        for producer in 0..refused {
            send(&w, &shard, producer, 1).await.expect("a known producer continues");
        }
        script::produce(&w, &shard, key(0), &script::batch(1, 10)).await;
        send(&w, &shard, refused, 0).await.expect_err("no producer has expired");
        shard.retention().set_producer_expiration(1_000);
        w.sleep(Duration::from_secs(2)).await;
        shard.retention().apply_retention(w.now()).await;
        w.sleep(Duration::from_secs(2)).await;
        send(&w, &shard, refused, 0).await.expect("the others have expired");
        let stats = shard.stats();
        assert_eq!((stats.producer_bytes, stats.producers_refused), (PRODUCER_BYTES as u64, 2));
    });
}

#[test]
fn state_beyond_the_budget_opens_and_stops_growing_until_memory_is_free() {
    let world = World::new(1);
    world.run(async |w| {
        let shard = open(&w, &SharedBudget::new(1 << 30)).await;
        for (producer, sequence) in (0..400).map(|id| (id, 0)).chain((1..5).map(|sequence| (0, sequence))) {
            send(&w, &shard, producer, sequence).await.expect("memory is free");
        }
    });
    world.crash();
    world.run(async |w| {
        let memory = SharedBudget::default();
        let shard = open(&w, &memory).await;
        assert_eq!(send(&w, &shard, 2, 0).await, Ok(Offset(1)), "the retry is recognized");
        send(&w, &shard, 0, 5).await.expect("an entry with five batches does not grow");
        for (producer, sequence) in [(2, 1), (400, 0)] {
            memory.resize(0);
            let refusal = AppendError::Producer(ProducerError::TooManyProducers { producer });
            assert_eq!(send(&w, &shard, producer, sequence).await, Err(refusal));
            memory.resize(1 << 30);
            send(&w, &shard, producer, sequence).await.expect("memory is free");
        }
    });
}

#[test]
fn open_transactions_are_never_evicted() {
    World::new(1).run(async |w| {
        let shard = open(&w, &SharedBudget::default()).await;
        for producer in 0..(MINIMUM / PRODUCER_BYTES) as i64 {
            script::produce(&w, &shard, key(0), &batch(&w, 100 + producer, 0, true)).await;
        }
        assert_eq!((fill(&w, &shard).await, shard.stats().producers_evicted), (0, 0));
    });
}

#[test]
fn follower_overdraws_the_budget_and_then_waits_for_memory() {
    World::new(1).run(async |w| {
        let memory = SharedBudget::default();
        let shard = open(&w, &memory).await;
        let replicate = |offset: i64| replicate_new_producer(&w, &shard, 0, offset);
        let refused =
            (0..1_000).find(|offset| replicate(*offset).is_err()).expect("the overdraft is limited");
        let refusal = ProducerError::TooManyProducers { producer: 2 * refused };
        assert_eq!(replicate(refused), Err(AppendError::Producer(refusal)));
        assert!(memory.lent() > MINIMUM);
        memory.resize(MINIMUM);
        assert_eq!(replicate(refused), Ok(()));
        assert_eq!(send(&w, &shard, 0, 0).await, Ok(Offset::ZERO), "the retry is recognized");
    });
}

#[test]
fn leader_admits_a_few_producers_after_another_partition_took_every_overdraft() {
    World::new(1).run(async |w| {
        let shard = open(&w, &SharedBudget::default()).await;
        fill_as_follower(&w, &shard, 0);

        // The last two rounds are retries.
        for sequence in [0, 1, 2, 0, 2] {
            for number in 0..GUARANTEED {
                let offset = Offset(GUARANTEED * i64::from(sequence) + number);
                assert_eq!(send(&w, &shard, 2 * number + 1, sequence).await, Ok(offset));
            }
        }

        let producer = 2 * GUARANTEED + 1;
        let refusal = AppendError::Producer(ProducerError::TooManyProducers { producer });
        assert_eq!(send(&w, &shard, producer, 0).await, Err(refusal));
        assert_eq!(shard.stats().producers_refused, 2);
    });
}

#[test]
fn full_follower_replicates_twice_the_producers_that_a_leader_guarantees() {
    World::new(1).run(async |w| {
        let shard = open(&w, &SharedBudget::default()).await;
        fill_as_follower(&w, &shard, 0);

        assert_eq!(fill_as_follower(&w, &shard, 1), 2 * GUARANTEED);
        assert!(shard.stats().producer_bytes <= 3 * MINIMUM as u64);
    });
}

#[test]
fn retries_of_producers_that_a_full_follower_admitted_get_their_offsets_after_restarts() {
    let world = World::new(1);
    world.run(async |w| {
        let shard = open(&w, &SharedBudget::default()).await;
        fill_as_follower(&w, &shard, 0);
        fill_as_follower(&w, &shard, 1);
        assert!(shard.stats().producers_guaranteed > 0);

        // This commit also makes the replicated batches durable.
        script::produce(&w, &shard, key(1), &script::batch(1, 10)).await;
    });

    // The first start replays the batches, and the next one has only a checkpoint.
    for _ in 0..2 {
        world.crash();
        world.run(async |w| {
            let shard = open(&w, &SharedBudget::default()).await;
            for offset in 0..2 * GUARANTEED {
                assert_eq!(send(&w, &shard, 2 * offset + 1, 0).await, Ok(Offset(offset)));
            }
        });
    }
}

#[test]
fn a_large_checkpoint_is_recovered_from_either_file() {
    // Their state is larger than one read, so recovery does not keep the first file while it reads the second.
    const PRODUCERS: i64 = 5_000;
    let world = World::new(1);
    world.run(async |w| {
        let shard = open(&w, &SharedBudget::new(1 << 30)).await;
        for producer in 0..PRODUCERS {
            send(&w, &shard, producer, 0).await.expect("memory is free");
        }
        assert!(shard.checkpointer().checkpoint_both().await.expect("the disk works"));
    });
    for _ in 0..2 {
        world.crash();
        world.run(async |w| {
            let shard = open(&w, &SharedBudget::new(1 << 30)).await;
            for producer in [0, PRODUCERS / 2, PRODUCERS - 1] {
                assert_eq!(send(&w, &shard, producer, 0).await, Ok(Offset(producer / 2)));
            }
        });
    }
}
