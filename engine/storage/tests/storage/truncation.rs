//! Tests log truncation, which a follower performs after a leader change.

use std::time::Duration;

use base::io::FileName;
use base::record::{BatchBuilder, BatchHeader, Codec, gap_batch};
use base::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use metadata::config::TopicSettings;
use sim_machine::script::{hosted, journals, key, open, produce};
use sim_machine::{PageCorruption, SimDisk, World, joined};
use storage::log::producers::{ProducerError, ProducerTable};
use storage::partition::Role;
use storage::shard::{
    AppendError, AppendPurpose, FetchError, Isolation, KnownCorruption, PeekPosition, Shard, TruncateError,
};

const POOL: usize = 8 << 20;

/// Records per batch.
const RECORDS: i64 = 3;

/// The number of batches before truncation. They fill several segments, and several blocks of both indexes.
const BATCHES: i64 = 300;

fn settings() -> TopicSettings {
    TopicSettings { segment_bytes: 512 * 1024, index_interval_bytes: 100, ..TopicSettings::default() }
}

/// Returns a batch's timestamp. Every tenth is out of order, so the last timestamp is not always the largest.
fn time(number: i64) -> i64 {
    if number % 10 == 7 { 500 } else { 10_000 + number }
}

fn batch(number: i64, fill: u8) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Codec::None);
    builder.set_producer(ProducerId(9), ProducerEpoch(0), (number * RECORDS) as i32);
    for _ in 0..RECORDS {
        builder.push(time(number), None, Some(&vec![fill; 40 + (number * 37 % 4_000) as usize]), &[]);
    }
    builder.finish()
}

async fn fill(world: &World, shard: &Shard<SimDisk>, numbers: std::ops::Range<i64>, fill: u8) {
    for number in numbers {
        assert_eq!(produce(world, shard, key(0), &batch(number, fill)).await, Offset(number * RECORDS));
    }
}

/// Asserts that every offset holds the batch last written there, with the right leader epoch, and that timestamp
/// lookups work.
async fn check(shard: &Shard<SimDisk>, cut: i64, end: i64) {
    assert_eq!(shard.bounds(key(0)).expect("hosted").high_watermark, Offset(end * RECORDS));
    let mut next = Offset(0);
    while next < Offset(end * RECORDS) {
        let fetched = shard.read(key(0), next, 60_000, true).await.expect("readable");
        let bytes = joined(&fetched.slices);
        let mut rest = &bytes[..];
        while let Some(header) = BatchHeader::peek(rest) {
            let number = header.base_offset().0 / RECORDS;
            assert_eq!(header.base_offset(), next);
            let epoch = i32::from(number >= cut);
            assert_eq!(header.leader_epoch(), LeaderEpoch(epoch), "batch {number}");
            let total = header.total_bytes().expect("a length");
            assert!(rest[61..total] == batch(number, epoch as u8)[61..], "batch {number}");
            next = header.next_offset();
            rest = &rest[total..];
        }
    }
    for number in [0, cut - 1, cut, end - 1] {
        let found = shard.reader().offset_for_time(key(0), time(number)).await.expect("readable");
        let first = (0..end).find(|n| time(*n) >= time(number));
        assert_eq!(
            found.map(|found| found.offset.0),
            first.map(|n| n * RECORDS),
            "batch {number} by its time"
        );
    }
    let ended = shard.reader().epoch_end(key(0), LeaderEpoch(0)).expect("hosted").expect("known");
    assert_eq!((ended.epoch, ended.end), (LeaderEpoch(0), Offset(cut * RECORDS)));
    let largest = (0..end).map(time).max();
    let found = shard.reader().max_timestamp(key(0)).await.expect("readable");
    assert_eq!(found.map(|found| found.timestamp), largest);
}

#[test]
fn appends_continue_from_the_truncation_offset() {
    for (seed, cut) in [1, 7, 50, 131, 200, 268, 298, 299].into_iter().enumerate() {
        for more in [0, 1, 90] {
            let world = World::new(seed as u64);
            let w = world.clone();
            let end = cut + more;
            world.run_until(async move {
                let (shard, _) = open(&w, POOL, &hosted(1, &settings()), journals(1 << 20)).await;
                fill(&w, &shard, 0..BATCHES, 0).await;
                if seed % 2 == 0 {
                    shard.close(w.now()).await.expect("closed");
                }
            });
            world.kill();
            world.run(|w| async move {
                let (shard, _) = open(&w, POOL, &hosted(1, &settings()), journals(1 << 20)).await;
                let to = Offset(cut * RECORDS);
                shard.truncate(key(0), to, LeaderEpoch(1)).await.expect("it is cut");
                fill(&w, &shard, cut..end, 1).await;
                if more > 0 {
                    check(&shard, cut, end).await;
                }
                if more == 1 {
                    shard.close(w.now()).await.expect("closed");
                }
            });
            world.crash();
            world.run(|w| async move {
                let mut hosted = hosted(1, &settings());
                hosted[0].leader_epoch = LeaderEpoch(1);
                let (shard, _) = open(&w, POOL, &hosted, journals(1 << 20)).await;
                fill(&w, &shard, end..end + 40, 1).await;
                check(&shard, cut, end + 40).await;
                shard.close(w.now()).await.expect("closed");
            });
            // No files of the truncated segments remain.
            let last = Offset((end + 40) * RECORDS);
            let left = world.has_file(|name| {
                let base = name.rsplit('/').next().and_then(|file| file.get(..20)?.parse().ok());
                base.is_some_and(|base: i64| base > last.0)
            });
            assert!(!left, "cut at {cut}");
        }
    }
}

/// Asserts that the producer state expects batch `next`, by checking the results of retried and out-of-order batches.
fn knows_the_producer_before(world: &World, shard: &Shard<SimDisk>, next: i64) {
    let offer = |number| shard.append(world.now(), key(0), &batch(number, 0)).map(|told| told.base_offset);
    let refused = |number| match offer(number) {
        Err(AppendError::Producer(error)) => error,
        other => panic!("batch {number} where {next} is next: {other:?}"),
    };
    assert!(matches!(refused(next + 1), ProducerError::OutOfOrder { .. }), "a gap behind {next}");
    assert!(matches!(refused(0), ProducerError::Old { .. }), "an old retry before {next}");
    assert_eq!(offer(next - 1), Ok(Offset((next - 1) * RECORDS)));
    assert_eq!(offer(next), Ok(Offset(next * RECORDS)));
}

/// Regression test: truncating more batches than the producer state remembers made the log forget the producer.
#[test]
fn producer_state_survives_a_truncation_of_any_depth() {
    // The first segment ends near batch 90.
    for cut in (86..96).chain([10, 200, 294, 295]) {
        World::new(cut as u64).run(|w| async move {
            let (shard, _) = open(&w, POOL, &hosted(1, &settings()), journals(1 << 20)).await;
            fill(&w, &shard, 0..BATCHES, 0).await;
            shard.truncate(key(0), Offset(cut * RECORDS), LeaderEpoch(1)).await.expect("it is cut");
            knows_the_producer_before(&w, &shard, cut);
        });
    }
}

/// The retry of the rejected batch may or may not be among the records that the log skips.
#[test]
fn log_restart_makes_a_rejected_producer_resend_from_its_oldest_batch() {
    for oldest in [0, 1] {
        World::new(1).run(async move |w| {
            let (shard, _) = open(&w, POOL, &hosted(1, &settings()), journals(1 << 20)).await;
            let offer = |number| shard.append(w.now(), key(0), &batch(number, 0)).map(|at| at.base_offset);
            shard.appender().record_rejected_batch(key(0), BatchHeader::peek(&batch(0, 0)).expect("a batch"));
            shard.truncator().reset_log(key(0), Offset(100), LeaderEpoch(1)).await.expect("it restarts");

            assert_eq!(offer(1), Err(AppendError::NotLeader));
            assert!(offer(2).is_err());
            assert_eq!(offer(oldest), Ok(Offset(100)));
        });
    }
}

/// Another leader has accepted the retry, so the producer never sends the rejected batch again.
#[test]
fn storage_error_before_a_log_restart_does_not_block_the_producer() {
    World::new(1).run(async move |w| {
        let (shard, _) = open(&w, POOL, &hosted(1, &settings()), journals(1 << 20)).await;
        let offer = |number| shard.append(w.now(), key(0), &batch(number, 0)).map(|at| at.base_offset);
        assert_eq!(shard.appender().reject_for_lack_of_space(key(0), &batch(0, 0)), AppendError::NoSpace);
        shard.truncator().reset_log(key(0), Offset(100), LeaderEpoch(1)).await.expect("it restarts");

        assert_eq!([offer(1), offer(1)], [Err(AppendError::NotLeader), Ok(Offset(100))]);
    });
}

/// A follower replicates from a leader that forgot the producer in a log restart, and let batch 2 overtake batch 1.
#[test]
fn batch_in_a_replicated_sequence_gap_is_not_a_duplicate() {
    let header = |number| *BatchHeader::peek(&batch(number, 0)).expect("a batch");
    let mut table = ProducerTable::new();
    for (number, offset) in [(0, 0), (2, 100), (3, 200)] {
        let mut replicated = header(number);
        replicated.stamp(Offset(offset), LeaderEpoch(0));
        table.apply(&replicated);
    }

    for table in [table.snapshot_below(Offset(200)), table] {
        let verdict = table.check(&header(1));
        assert!(matches!(verdict, Err(ProducerError::OutOfOrder { .. })), "{verdict:?}");
    }
}

/// Regression test: an unreadable time index was treated as empty, so the segment's maximum timestamp was lost.
#[test]
fn truncation_keeps_the_max_timestamp_if_the_time_index_is_unreadable() {
    World::new(1).run(|w| async move {
        let (shard, _) = open(&w, POOL, &hosted(1, &settings()), journals(1 << 20)).await;
        fill(&w, &shard, 0..BATCHES, 0).await;
        let index = FileName::partition_dir(key(0)).join("00000000000000000000.timeindex");
        w.faults(|faults| drop(faults.bad_blocks.insert(index, [0].into())));
        // The last remaining batch has an out-of-order timestamp.
        shard.truncate(key(0), Offset(48 * RECORDS), LeaderEpoch(1)).await.expect("it is cut");
        let found = shard.reader().max_timestamp(key(0)).await.expect("readable");
        assert_eq!(found.map(|found| found.timestamp), Some(time(46)));
    });
}

/// A fetch starts with the old high watermark. After a truncation and new appends, a valid batch can span that
/// offset, which the fetch must not report as corruption.
#[test]
fn a_fetch_overtaken_by_truncation_restarts_with_the_new_high_watermark() {
    const READ_DELAY: Duration = Duration::from_secs(10);
    let world = World::new(1);
    world.run(async |w| {
        let (shard, _) = open(&w, POOL, &hosted(1, &settings()), journals(1 << 20)).await;
        produce(&w, &shard, key(0), &sim_machine::script::batch(0, 20_000)).await;
        shard.close(w.now()).await.expect("closed");
    });
    world.kill();
    world.run(async |w| {
        let (shard, _) = open(&w, POOL, &hosted(1, &settings()), journals(1 << 20)).await;
        w.faults(|f| f.reads_late = READ_DELAY);
        let reader = shard.clone();
        let fetch = w.start(async move { reader.read(key(0), Offset(0), 1, true).await });
        w.sleep(READ_DELAY / 10).await;
        w.faults(|f| f.reads_late = Duration::ZERO);

        // The old high watermark is 1, and the first new batch holds offsets 0 to 2.
        shard.truncate(key(0), Offset(0), LeaderEpoch(1)).await.expect("truncated");
        fill(&w, &shard, 0..20, 1).await;
        assert_eq!(shard.checkpointer().checkpoint_both().await, Ok(true));
        assert!(!fetch.is_ready(), "the fetch must still be waiting for the disk");

        let fetched = fetch.join().await.expect("the new batch is readable");
        assert_eq!((fetched.next, fetched.bounds.high_watermark), (Offset(RECORDS), Offset(20 * RECORDS)));
        assert_eq!(shard.known_corruptions(), []);
    });
}

#[test]
fn reader_beyond_the_truncation_offset_is_notified_of_the_divergence() {
    let world = World::new(1);
    world.run(|w| async move {
        let (shard, _) = open(&w, POOL, &hosted(1, &settings()), journals(1 << 20)).await;
        fill(&w, &shard, 0..20, 0).await;
        shard.table().take_changes(|_, _| {});
        shard.truncate(key(0), Offset(30), LeaderEpoch(1)).await.expect("it is cut");
        let mut told = Vec::new();
        shard.table().take_changes(|key, high_watermark| told.push((key, high_watermark)));
        assert_eq!(told, [(key(0), Some(Offset(30)))]);
        let read = shard.read(key(0), Offset(45), 1_000, true).await;
        assert!(matches!(read, Err(FetchError::OutOfRange(_))), "{:?}", read.err());
        let place = PeekPosition {
            key: key(0),
            from: Offset(45),
            last_epoch: LeaderEpoch(0),
            isolation: Isolation::default(),
        };
        let diverging = shard.reader().peek(place).expect("hosted").diverging.expect("the logs part");
        assert_eq!((diverging.epoch, diverging.end), (LeaderEpoch(0), Offset(30)));
    });
}

#[test]
fn new_leader_reports_epoch_ends_from_its_log_end_not_its_high_watermark() {
    let world = World::new(1);
    let w = world.clone();
    world.run_until(async move {
        let (shard, _) = open(&w, POOL, &hosted(1, &settings()), journals(1 << 20)).await;
        fill(&w, &shard, 0..20, 0).await;
        // Simulate a restarted leader that has not heard from any follower yet.
        shard.replica_log().reset_high_watermark(key(0));
        shard.replica_log().set_role(key(0), Role::Leader, LeaderEpoch(1));
        assert_eq!(shard.bounds(key(0)).expect("hosted").high_watermark, Offset(0));
        for epoch in [0, 1] {
            let told = shard.reader().epoch_end(key(0), LeaderEpoch(epoch)).expect("hosted").expect("known");
            assert_eq!((told.epoch, told.end), (LeaderEpoch(epoch), Offset(60)));
        }
        let place = PeekPosition {
            key: key(0),
            from: Offset(60),
            last_epoch: LeaderEpoch(0),
            isolation: Isolation::default(),
        };
        assert_eq!(shard.reader().peek(place).expect("hosted").diverging, None);
    });
}

#[test]
fn invalid_truncation_changes_nothing() {
    let world = World::new(1);
    world.run(|w| async move {
        let (shard, _) = open(&w, POOL, &hosted(1, &settings()), journals(1 << 20)).await;
        fill(&w, &shard, 0..20, 0).await;
        let cut = async |to, epoch| shard.truncate(key(0), Offset(to), LeaderEpoch(epoch)).await;
        assert_eq!(cut(31, 0).await, Err(TruncateError::NotBatchBoundary(Offset(31))));
        let (log_start, log_end) = (Offset(0), Offset(60));
        assert_eq!(
            cut(61, 0).await,
            Err(TruncateError::OutOfRange { asked: Offset(61), log_start, log_end })
        );
        assert_eq!(cut(60, 3).await, Ok(()), "it ends there");
        let (asked, current) = (LeaderEpoch(2), LeaderEpoch(3));
        assert_eq!(cut(30, 2).await, Err(TruncateError::StaleEpoch { asked, current }));
        assert_eq!(shard.truncate(key(1), Offset(0), asked).await, Err(TruncateError::UnknownPartition));
        assert_eq!(shard.bounds(key(0)).expect("hosted").high_watermark, Offset(60));
    });
}

/// Regression test: the corrupt batch stayed in its segment after truncation, so new records at the same offsets were
/// unreadable.
#[test]
fn log_can_be_truncated_at_the_start_of_a_corrupt_range() {
    let world = World::new(1);
    world.run(|w| async move {
        let (shard, _) = open(&w, POOL, &hosted(1, &settings()), journals(1 << 20)).await;
        fill(&w, &shard, 0..40, 0).await;
        shard.close(w.now()).await.expect("closed");
    });
    world.crash();
    let segment = FileName::partition_dir(key(0)).join("00000000000000000000.log");
    assert!(world.harm(segment.as_str(), 20, PageCorruption::Bit));
    let (cut, end) = world.run(|w| async move {
        let (shard, _) = open(&w, POOL, &hosted(1, &settings()), journals(1 << 20)).await;
        let mut next = 0;
        let first = loop {
            // The corruption is detected by reading it.
            drop(shard.read(key(0), Offset(next), 60_000, true).await);
            if let [KnownCorruption::Range(_, range)] = shard.known_corruptions()[..] {
                break range.first;
            }
            next += RECORDS;
            assert!(next < 40 * RECORDS, "nobody finds the damage");
        };
        let cut = first.0 / RECORDS;
        shard.truncate(key(0), first, LeaderEpoch(1)).await.expect("it is cut");
        fill(&w, &shard, cut..cut + 20, 1).await;
        check(&shard, cut, cut + 20).await;
        (cut, cut + 20)
    });
    world.crash();
    world.run(|w| async move {
        let mut hosted = hosted(1, &settings());
        hosted[0].leader_epoch = LeaderEpoch(1);
        let (shard, _) = open(&w, POOL, &hosted, journals(1 << 20)).await;
        check(&shard, cut, end).await;
    });
}

#[test]
fn journal_file_is_marked_as_holding_states_only_after_a_truncation() {
    let magics = |world: &World| {
        let journals = world.files(|name| name.contains("/journal-"));
        journals.into_iter().map(|(_, bytes)| bytes[..8].to_vec()).collect::<Vec<_>>()
    };
    let world = World::new(1);
    world.run(|w| async move {
        let (shard, _) = open(&w, POOL, &hosted(1, &settings()), journals(1 << 20)).await;
        fill(&w, &shard, 0..20, 0).await;
    });
    assert!(magics(&world).iter().all(|magic| magic == b"RLJRNL01" || magic == &[0; 8]));
    world.kill();
    world.run(|w| async move {
        let (shard, _) = open(&w, POOL, &hosted(1, &settings()), journals(1 << 20)).await;
        shard.truncate(key(0), Offset(30), LeaderEpoch(1)).await.expect("it is cut");
    });
    assert!(magics(&world).iter().any(|magic| magic == b"RLJRNL02"));
}

#[test]
fn follower_rejects_batches_from_a_stale_leader() {
    let world = World::new(1);
    world.run(|w| async move {
        let (shard, _) = open(&w, POOL, &hosted(1, &settings()), journals(1 << 20)).await;
        shard.replica_log().set_role(key(0), Role::Follower, LeaderEpoch(2));
        let copy = async |number: i64, epoch| {
            let mut batch = batch(number, 0);
            let header = BatchHeader::peek_mut(&mut batch).expect("a batch");
            header.stamp(Offset(number * RECORDS), LeaderEpoch(epoch));
            shard
                .replica_log()
                .append_replicated_batch(
                    || w.now(),
                    (key(0), LeaderEpoch(epoch), Offset(0)),
                    AppendPurpose::Produce,
                    &batch,
                )
                .await
                .map(|appended| appended.end)
        };
        assert_eq!(copy(0, 1).await, Err(AppendError::NotLeader));
        assert_eq!(copy(0, 2).await, Ok(Offset(RECORDS)));
    });
}

#[test]
fn follower_rejects_batches_with_huge_gaps_or_negative_offset_ranges() {
    let world = World::new(1);
    let w = world.clone();
    world.run_until(async move {
        let (shard, _) = open(&w, POOL, &hosted(1, &settings()), journals(1 << 20)).await;
        shard.replica_log().set_role(key(0), Role::Follower, LeaderEpoch(2));
        let copy = async |first: i64, records: i64| {
            let mut batch = gap_batch(Offset(0), Offset(records), LeaderEpoch(2));
            BatchHeader::peek_mut(&mut batch).expect("a batch").stamp(Offset(first), LeaderEpoch(2));
            let place = (key(0), LeaderEpoch(2), Offset(0));
            shard
                .replica_log()
                .append_replicated_batch(|| w.now(), place, AppendPurpose::Produce, &batch)
                .await
                .map(|appended| appended.end)
        };
        assert_eq!(copy(i64::MAX / 4, 1).await, Err(AppendError::NonContiguous));
        assert_eq!(copy(0, -5).await, Err(AppendError::NonContiguous));
        assert_eq!(shard.replica_log().replica_offsets(key(0)).map(|ends| ends.log_end), Some(Offset(0)));
        assert_eq!(copy(1 << 33, 1).await, Ok(Offset((1 << 33) + 1)), "compaction leaves such gaps");
    });
}

/// The leader and the follower share a log prefix, after which each has an epoch that the other never saw (KIP-279).
#[test]
fn divergence_point_is_found_when_logs_have_disjoint_epochs() {
    let world = World::new(1);
    let w = world.clone();
    world.run_until(async move {
        let (shard, _) = open(&w, POOL, &hosted(2, &settings()), journals(1 << 20)).await;
        let (leader, follower) = (key(0), key(1));
        // Each list gives the epochs of consecutive batches of three records.
        for (of, epochs) in [(leader, vec![0, 0, 0, 0, 2]), (follower, vec![0, 0, 1, 1])] {
            shard.replica_log().set_role(of, Role::Follower, LeaderEpoch(2));
            for (number, epoch) in (0..).zip(epochs) {
                let mut batch = batch(number, epoch as u8);
                let header = BatchHeader::peek_mut(&mut batch).expect("a batch");
                header.stamp(Offset(number * RECORDS), LeaderEpoch(epoch));
                let place = (of, LeaderEpoch(2), Offset(0));
                shard
                    .replica_log()
                    .append_replicated_batch(|| w.now(), place, AppendPurpose::Produce, &batch)
                    .await
                    .expect("it follows");
            }
        }
        let mut rounds = 0;
        let met = loop {
            let ends = shard.replica_log().replica_offsets(follower).expect("hosted");
            let to = shard.replica_log().common_end(leader, ends.last_epoch, ends.log_end).expect("hosted");
            let before = shard.replica_log().epoch_before(leader, to);
            if (to, before) == (ends.log_end, ends.last_epoch) {
                break to;
            }
            let end = shard.replica_log().follower_truncation_offset(follower, before, to);
            shard
                .replica_log()
                .truncate_to_batch_boundary(follower, end, LeaderEpoch(2), None)
                .await
                .expect("it is cut");
            rounds += 1;
            assert!(rounds < 5, "{ends:?}");
        };
        assert_eq!(met, Offset(2 * RECORDS));
    });
}

#[test]
fn stale_truncation_does_not_apply_after_a_new_leader_epoch() {
    for pause_us in (0..4_000).step_by(100) {
        let world = World::new(pause_us);
        let w = world.clone();
        world.run_until(async move {
            let (shard, _) = open(&w, POOL, &hosted(1, &settings()), journals(1 << 20)).await;
            fill(&w, &shard, 0..40, 0).await;
            shard.replica_log().set_role(key(0), Role::Follower, LeaderEpoch(1));
            let here = shard.clone();
            let cut = w.start(async move { here.truncate(key(0), Offset(30), LeaderEpoch(1)).await });
            w.sleep(Duration::from_micros(pause_us)).await;
            shard.replica_log().set_role(key(0), Role::Follower, LeaderEpoch(2));
            let counted = shard.replica_log().replica_offsets(key(0)).expect("hosted").log_end;
            let _ = cut.join().await;
            let end = shard.replica_log().replica_offsets(key(0)).expect("hosted").log_end;
            assert_eq!(end, counted, "after {pause_us} µs");
        });
    }
}

#[test]
fn largest_timestamp_is_found_while_its_batch_moves_to_a_segment() {
    World::new(1).run(|w| async move {
        let (shard, _) = open(&w, POOL, &hosted(1, &settings()), journals(4 << 20)).await;
        fill(&w, &shard, 0..20, 0).await;
        assert_eq!(shard.checkpointer().checkpoint_both().await, Ok(true));
        fill(&w, &shard, 20..22, 0).await;

        w.faults(|f| f.reads_late = Duration::from_secs(1));
        let reader = shard.clone();
        let lookup = w.start(async move { reader.reader().max_timestamp(key(0)).await });
        w.sleep(Duration::from_millis(1)).await;
        assert_eq!(shard.checkpointer().checkpoint_both().await, Ok(true));

        assert_eq!(lookup.join().await.expect("readable").map(|found| found.timestamp), Some(time(21)));
    });
}
