//! Tests transactions within a partition: what `read_committed` consumers see before and after a restart, and how
//! that state is stored.

use std::time::Duration;

use base::io::{Disk, FileName};
use base::record::{BatchBuilder, BatchHeader, Codec};
use base::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Verification};
use metadata::config::TopicSettings;
use sim::run::SimulationPlan;
use sim::run::search::try_plan;
use sim::run::transactions::Plan;
use sim_machine::script::{hosted, journals, key, open};
use sim_machine::{SimDisk, World};
use storage::log::producers::{OPEN_MAX, ProducerError};
use storage::shard::{AppendError, DeleteRecords, FetchError, Isolation, Marker, PeekPosition, Shard};

const POOL: usize = 8 << 20;

/// Returns settings with small segments, so that transaction markers reach the segment files quickly.
fn settings() -> TopicSettings {
    TopicSettings { segment_bytes: 4 * 1024, ..TopicSettings::default() }
}

fn batch(producer: i64, epoch: i16, sequence: i32) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Codec::None);
    builder.set_producer(ProducerId(producer), ProducerEpoch(epoch), sequence);
    builder.set_transactional(true);
    builder.push(1_000, None, Some(&[7; 200]), &[]);
    builder.finish()
}

fn marker(producer_id: i64, producer_epoch: i16, committed: bool) -> Marker {
    Marker { producer_id, producer_epoch, coordinator_epoch: 0, committed, transaction_version: 0 }
}

/// Appends a transactional batch, waits until it is durable, and returns its offset.
async fn send(world: &World, shard: &Shard<SimDisk>, producer: i64, sequence: i32) -> i64 {
    loop {
        match shard.append(world.now(), key(0), &batch(producer, 0, sequence)) {
            Ok(appended) => {
                shard.until_durable(appended.ticket).await.expect("online");
                return appended.base_offset.0;
            }
            Err(AppendError::Backpressure) => shard.wait_for_capacity().await,
            Err(error) => panic!("{error}"),
        }
    }
}

async fn end(world: &World, shard: &Shard<SimDisk>, producer: i64, committed: bool) -> i64 {
    let appended =
        shard.appender().end_transaction(world.now(), key(0), marker(producer, 0, committed)).expect("taken");
    shard.until_durable(appended.ticket).await.expect("online");
    appended.base_offset.0
}

fn stable(shard: &Shard<SimDisk>) -> i64 {
    shard.appender().last_stable_offset(key(0)).expect("hosted").0
}

/// Returns the first offsets of the aborted transactions that a `read_committed` read at `from` reports.
async fn aborted(shard: &Shard<SimDisk>, from: i64) -> Vec<i64> {
    let fetched = shard.read_committed(key(0), Offset(from), 1 << 20, true).await.expect("it can be read");
    fetched.aborted.iter().map(|txn| txn.first.0).collect()
}

/// Returns the first offsets of all aborted transactions in the log, without duplicates.
async fn all_aborted(shard: &Shard<SimDisk>) -> Vec<i64> {
    let (mut found, mut next) = (Vec::new(), Offset(0));
    while next.0 < stable(shard) {
        let fetched = shard.read_committed(key(0), next, 1_000, true).await.expect("it can be read");
        found.extend(fetched.aborted.iter().map(|txn| txn.first.0));
        next = fetched.next;
    }
    found.dedup();
    found
}

#[test]
fn read_committed_stops_at_the_first_open_transaction() {
    World::new(1).run(async |w| {
        let (shard, _) = open(&w, POOL, &hosted(1, &settings()), journals(1 << 20)).await;
        for (producer, sequence) in [(1, 0), (2, 0), (1, 1)] {
            send(&w, &shard, producer, sequence).await;
        }
        assert_eq!(stable(&shard), 0);
        assert_eq!(end(&w, &shard, 1, false).await, 3);
        assert_eq!((stable(&shard), aborted(&shard, 0).await), (1, vec![0]));
        assert_eq!(
            shard.appender().open_transaction(key(0), 2).map(|open| open.first_offset),
            Some(Offset(1))
        );
        let place =
            |isolation| PeekPosition { key: key(0), from: Offset(1), last_epoch: LeaderEpoch(-1), isolation };
        let bytes = |isolation| shard.reader().peek(place(isolation)).expect("hosted").bytes;
        assert_eq!(bytes(Isolation::ReadCommitted), 0);
        assert!(bytes(Isolation::ReadUncommitted) > 600);
        end(&w, &shard, 2, true).await;
        assert_eq!((stable(&shard), aborted(&shard, 0).await), (5, vec![0]));
        assert_eq!(aborted(&shard, 2).await, [0], "it reaches into what is read");
        assert_eq!(aborted(&shard, 4).await, [0; 0]);
    });
}

#[test]
fn batch_arriving_after_its_transaction_ended_is_rejected() {
    World::new(1).run(async |w| {
        let (shard, _) = open(&w, POOL, &hosted(1, &settings()), journals(1 << 20)).await;
        let first = batch(1, 0, 0);
        let asked = shard
            .appender()
            .verification(key(0), BatchHeader::peek(&first).expect("a batch"))
            .expect("it is new");
        // The coordinator aborts the transaction while the verification is in flight.
        end(&w, &shard, 1, false).await;
        let late = shard.appender().append_verified(w.now(), key(0), &first, asked);
        assert_eq!(late, Err(AppendError::Producer(ProducerError::Unverified { producer: 1 })));
        assert_eq!(shard.appender().open_transaction(key(0), 1), None);
    });
}

/// An older client's offset commit can arrive just after its transaction has ended. Accepting it would leave a
/// hanging transaction.
#[test]
fn offset_commit_arriving_after_its_transaction_ended_is_rejected() {
    World::new(1).run(async |w| {
        let (shard, _) = open(&w, POOL, &hosted(1, &settings()), journals(1 << 20)).await;
        let offsets = batch(1, 0, -1);
        let asked = shard.appender().verification_of(key(0), 1).expect("hosted").by(0);
        shard.appender().append_offsets(w.now(), key(0), &offsets, asked).expect("it is open");
        end(&w, &shard, 1, true).await;
        let unverified = Err(AppendError::Producer(ProducerError::Unverified { producer: 1 }));
        assert_eq!(shard.appender().append_offsets(w.now(), key(0), &offsets, asked), unverified);
        // A stale coordinator confirms the transaction, unaware that its successor has ended it.
        let asked = shard.appender().verification_of(key(0), 1).expect("hosted");
        assert_eq!(shard.appender().append_offsets(w.now(), key(0), &offsets, asked.by(-1)), unverified);
        shard.appender().append_offsets(w.now(), key(0), &offsets, asked.by(0)).expect("it is the next one");
    });
}

/// Newer clients start their next transaction while the previous one is still being completed.
#[test]
fn marker_of_the_previous_transaction_does_not_reject_a_batch_of_the_next() {
    World::new(1).run(async |w| {
        let (shard, _) = open(&w, POOL, &hosted(1, &settings()), journals(1 << 20)).await;
        send(&w, &shard, 1, 0).await;
        let next = batch(1, 1, 0);
        assert!(shard.appender().verification(key(0), BatchHeader::peek(&next).expect("a batch")).is_some());
        let raised = Marker { producer_epoch: 1, transaction_version: 2, ..marker(1, 0, true) };
        shard.appender().end_transaction(w.now(), key(0), raised).expect("taken");
        shard
            .appender()
            .append_verified(w.now(), key(0), &next, Verification::ByEpoch)
            .expect("it belongs to the next one");
        let late = shard.appender().append_verified(w.now(), key(0), &batch(1, 0, 1), Verification::ByEpoch);
        assert!(matches!(late, Err(AppendError::Producer(ProducerError::InvalidEpoch { .. }))));
    });
}

#[test]
fn partition_limits_the_number_of_open_transactions() {
    World::new(1).run(async |w| {
        let (shard, _) = open(&w, POOL, &hosted(1, &TopicSettings::default()), journals(1 << 20)).await;
        let append = async |producer: i64, sequence| loop {
            match shard.append(w.now(), key(0), &batch(producer, 0, sequence)) {
                Err(AppendError::Backpressure) => shard.wait_for_capacity().await,
                appended => return appended,
            }
        };
        for producer in 0..OPEN_MAX as i64 {
            append(producer, 0).await.expect("there is room");
        }
        let refused = Err(AppendError::Producer(ProducerError::TooManyOpen { producer: 1 << 40 }));
        assert_eq!(append(1 << 40, 0).await, refused);
        append(0, 1).await.expect("its transaction is open");
        end(&w, &shard, 0, false).await;
        append(1 << 40, 0).await.expect("there is room again");
    });
}

#[test]
fn aborted_transactions_are_recovered_from_the_txnindex_or_the_log() {
    let world = World::new(1);
    let (begun, files) = world.run(async |w| {
        let (shard, _) = open(&w, POOL, &hosted(1, &settings()), journals(1 << 20)).await;
        let mut begun = Vec::new();
        for sequence in 0..40 {
            begun.push(send(&w, &shard, 1, sequence).await);
            end(&w, &shard, 1, false).await;
        }
        shard.close(w.now()).await.expect("closed");
        (begun, w.files(|name| name.ends_with(".txnindex")))
    });
    assert!(files.len() > 1, "{} indexes", files.len());
    assert!(files.iter().all(|(_, bytes)| bytes.len().is_multiple_of(34) && !bytes.is_empty()));
    for is_lost in [false, true] {
        world.crash();
        let begun = begun.clone();
        world.run(async move |w| {
            if is_lost {
                for (name, _) in w.files(|name| name.ends_with(".txnindex")) {
                    w.disk(POOL).remove(&FileName::new(&name)).await.expect("removed");
                }
            }
            let (shard, _) = open(&w, POOL, &hosted(1, &settings()), journals(1 << 20)).await;
            assert_eq!(all_aborted(&shard).await, begun, "indexes are lost: {is_lost}");
        });
    }
}

#[test]
fn open_transaction_survives_a_power_loss_and_can_be_completed() {
    let world = World::new(1);
    world.run(async |w| {
        let (shard, _) = open(&w, POOL, &hosted(1, &settings()), journals(1 << 20)).await;
        for sequence in 0..40 {
            send(&w, &shard, 1, sequence).await;
        }
        w.sleep(Duration::from_millis(100)).await;
    });
    for _ in 0..2 {
        world.crash();
        world.run(async |w| {
            let (shard, _) = open(&w, POOL, &hosted(1, &settings()), journals(1 << 20)).await;
            assert_eq!(stable(&shard), 0);
            assert_eq!(
                shard.appender().open_transaction(key(0), 1).map(|open| open.first_offset),
                Some(Offset(0))
            );
        });
    }
    world.crash();
    world.run(async |w| {
        let (shard, _) = open(&w, POOL, &hosted(1, &settings()), journals(1 << 20)).await;
        end(&w, &shard, 1, false).await;
        assert_eq!((stable(&shard), aborted(&shard, 20).await), (41, vec![0]));
    });
}

#[test]
fn deep_truncation_restores_open_transactions() {
    World::new(1).run(async |w| {
        let (shard, _) = open(&w, POOL, &hosted(1, &settings()), journals(1 << 20)).await;
        let (mut open_at, mut sequence) = (0, 0);
        // Complete more transactions than the partition keeps in memory.
        for round in 0..300 {
            let first = send(&w, &shard, 1, sequence).await;
            let second = send(&w, &shard, 1, sequence + 1).await;
            sequence += 2;
            if round == 20 {
                open_at = first;
                assert_eq!(second, first + 1);
            }
            end(&w, &shard, 1, round % 2 == 0).await;
        }
        shard.truncate(key(0), Offset(open_at + 1), LeaderEpoch(1)).await.expect("cut");
        let open = shard.appender().open_transaction(key(0), 1).expect("its end was cut");
        assert_eq!((open.first_offset.0, stable(&shard)), (open_at, open_at));
        assert_eq!(all_aborted(&shard).await.len(), 10);
    });
}

#[test]
fn transaction_invariants_hold_under_random_crashes() {
    for seed in 0..30 {
        let plan = Plan::of(seed);
        assert!(plan.acts() > 0);
        try_plan(&plan).unwrap_or_else(|failure| panic!("seed {seed}: {failure}"));
    }
}

#[test]
fn faulty_disk_may_fail_reads_but_never_exposes_aborted_records() {
    let mut refused = 0;
    for seed in 0..30 {
        refused +=
            try_plan(&Plan::rough(seed)).unwrap_or_else(|failure| panic!("seed {seed}: {failure}")).fenced;
    }
    assert!(refused > 30, "only {refused} reads were refused");
}

/// Deleting a segment also deletes its index of aborted transactions. A fetch that already holds the records must fail,
/// because an incomplete list would make them look committed.
#[test]
fn deletion_during_a_fetch_does_not_expose_aborted_records() {
    const READ_DELAY: Duration = Duration::from_secs(4);
    let delete_during_read = |disk_read: u32| {
        let world = World::new(1);
        world.run(async |w| {
            let (shard, _) = open(&w, POOL, &hosted(1, &settings()), journals(1 << 20)).await;
            // The abort marker for offset 0 is several segments later, so the fetch needs several indexes.
            send(&w, &shard, 2, 0).await;
            for sequence in 0..60 {
                send(&w, &shard, 1, sequence).await;
                end(&w, &shard, 1, false).await;
                if sequence == 30 {
                    end(&w, &shard, 2, false).await;
                }
            }
            shard.close(w.now()).await.expect("closed");
        });
        world.kill();
        world.run(async move |w| {
            let (shard, _) = open(&w, POOL, &hosted(1, &settings()), journals(1 << 20)).await;
            w.faults(|f| f.reads_late = READ_DELAY);
            let reader = shard.clone();
            let fetch = w.start(async move { reader.read_committed(key(0), Offset(0), 1, true).await });
            w.sleep(READ_DELAY * disk_read + READ_DELAY / 2).await;
            w.faults(|f| f.reads_late = Duration::ZERO);
            let request = DeleteRecords { key: key(0), before: None };
            shard.retention().delete_records(&[request]).await.remove(0).expect("deleted");
            shard.retention().apply_retention(w.now()).await;
            fetch.join().await.map(|fetched| fetched.aborted.iter().map(|txn| txn.first).collect::<Vec<_>>())
        })
    };
    // Delete during each disk read of the fetch in turn, until the fetch finishes first.
    let (disk_reads, result) = (0..20)
        .map(|disk_read| (disk_read, delete_during_read(disk_read)))
        .find(|(_, result)| !matches!(result, Err(FetchError::OutOfRange(_))))
        .expect("the fetch finishes");
    assert_eq!(result, Ok(vec![Offset(0)]), "deletion after {disk_reads} disk reads");
    assert!(disk_reads >= 3, "the fetch must read the records and at least two indexes from disk");
}
