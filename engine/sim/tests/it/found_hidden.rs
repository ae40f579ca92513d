//! What is worked out from a segment while a block of it cannot be read, and counts on when it can (`engine/docs/testing.md`).

use std::time::Duration;

use engine::base::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use engine::config::TopicSettings;
use engine::io::{BLOCK, FileName};
use engine::record::{BatchBuilder, Codec};
use engine::shard::{CutError, FetchError, Marker, Shard};
use sim::{SimDisk, World};

use crate::storage::{self, hosted, journals, key, produce};

/// Batches of a segment, each of two blocks.
const SEGMENT_BATCHES: i64 = 8;
const VALUE_BYTES: usize = 2 * BLOCK - 100;

async fn open(world: &World) -> Shard<SimDisk> {
    let segment_bytes = (SEGMENT_BATCHES as usize * 2 * BLOCK) as u32;
    let settings = TopicSettings { segment_bytes, index_interval_bytes: 20_000, ..TopicSettings::default() };
    storage::open(world, 8 << 20, &hosted(1, &settings), journals(1 << 20)).await.0
}

/// A shard that has nothing of the log in memory.
async fn reopen(world: &World, shard: Shard<SimDisk>) -> Shard<SimDisk> {
    shard.close(world.now()).await.expect("closed");
    open(world).await
}

fn make_unreadable(world: &World, base: i64, extension: &str, block: u64) {
    let file = FileName::partition_dir(key(0)).join(format_args!("{base:020}.{extension}"));
    world.faults(|f| f.bad_blocks.entry(file).or_default().extend([block]));
}

/// Every block can be read, and the disk is asked again.
async fn heal(world: &World, shard: &Shard<SimDisk>) {
    world.faults(|f| f.bad_blocks.clear());
    world.sleep(Duration::from_secs(11)).await;
    shard.tick(world.now());
}

/// A batch of one record; with a sequence it is of producer 1's transaction.
fn batch(time: i64, sequence: Option<i32>) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Codec::None);
    if let Some(sequence) = sequence {
        builder.set_producer(ProducerId(1), ProducerEpoch(0), sequence);
        builder.set_transactional(true);
    }
    builder.push(time, None, Some(&[7; VALUE_BYTES]), &[]);
    builder.finish()
}

/// A cut counted the times of the batches that it could read. The others were never found by theirs again.
#[test]
fn batches_that_a_cut_could_not_read_are_found_by_their_times() {
    // Two segments are left. The youngest record lies in the second or in the first, and what is cut is younger still.
    const LEFT: i64 = 2 * SEGMENT_BATCHES - 1;
    let mut cuts = 0;
    for (youngest, block) in (3..LEFT).flat_map(|youngest| (0..14).map(move |block| (youngest, block))) {
        let time = move |offset: i64| match offset {
            LEFT.. => 9_000,
            _ if offset == youngest => 5_000,
            _ => 1_000 + offset,
        };
        cuts += World::new(block).run(async move |w| {
            let shard = open(&w).await;
            for offset in 0..LEFT + 4 {
                produce(&w, &shard, key(0), &batch(time(offset), None)).await;
            }
            let shard = reopen(&w, shard).await;
            make_unreadable(&w, SEGMENT_BATCHES, "log", block);
            // Without it the whole segment is counted.
            make_unreadable(&w, SEGMENT_BATCHES, "timeindex", 0);
            if shard.cut(key(0), Offset(LEFT), LeaderEpoch(0)).await.is_err() {
                return 0;
            }
            heal(&w, &shard).await;
            let case = format!("the youngest at {youngest}, without block {block}");
            for offset in 0..LEFT {
                shard.read(key(0), Offset(offset), 1, true).await.expect("it can be read again");
            }
            for wanted in (0..=LEFT).map(time) {
                let found = shard.offset_for_time(key(0), wanted).await.expect("read").map(|f| f.offset.0);
                assert_eq!(found, (0..LEFT).find(|offset| time(*offset) >= wanted), "time {wanted}, {case}");
            }
            let found = shard.max_timestamp(key(0)).await.expect("read");
            assert_eq!(found.map(|found| found.offset.0), Some(youngest), "{case}");
            1
        });
    }
    assert!(cuts > 100, "only {cuts} logs were cut");
}

/// Offsets 0 and 1 are of a transaction, and 2 aborts it, in block 3; 3 to 7 are of nobody's. More ends follow than memory holds.
async fn with_an_old_abort(world: &World) -> Shard<SimDisk> {
    let shard = open(world).await;
    let end = async |producer_id, committed| {
        let marker = Marker {
            producer_id,
            producer_epoch: 0,
            coordinator_epoch: 0,
            committed,
            transaction_version: 0,
        };
        let appended = shard.end_transaction(world.now(), key(0), marker).expect("taken");
        shard.until_durable(appended.ticket).await.expect("online");
    };
    for sequence in 0..2 {
        produce(world, &shard, key(0), &batch(world.now().wall.0, Some(sequence))).await;
    }
    end(1, false).await;
    for _ in 3..8 {
        produce(world, &shard, key(0), &batch(world.now().wall.0, None)).await;
    }
    for sequence in 2..600 {
        produce(world, &shard, key(0), &batch(world.now().wall.0, Some(sequence))).await;
        end(1, true).await;
    }
    reopen(world, shard).await
}

/// The segment stood in for its index of aborted transactions, without the block that held the marker.
#[test]
fn aborted_records_are_not_shown_while_neither_their_marker_nor_its_index_can_be_read() {
    World::new(1).run(async |w| {
        let shard = with_an_old_abort(&w).await;
        let aborted = async || {
            let fetched = shard.read_committed(key(0), Offset(0), 1, true).await?;
            Ok::<Vec<_>, FetchError>(fetched.aborted.iter().map(|txn| txn.first).collect())
        };
        make_unreadable(&w, 0, "txnindex", 0);
        make_unreadable(&w, 0, "log", 3);
        let told = aborted().await;
        assert!(matches!(told, Err(FetchError::Fenced(_))), "{told:?}");
        assert!(shard.read(key(0), Offset(0), 1, true).await.is_ok(), "other readers go on");
        heal(&w, &shard).await;
        make_unreadable(&w, 0, "txnindex", 0);
        assert_eq!(aborted().await, Ok(vec![Offset(0)]));
    });
}

/// The transaction was open for ever afterwards, and nothing behind its first record was shown.
#[test]
fn a_cut_waits_for_the_marker_that_it_cannot_read() {
    World::new(1).run(async |w| {
        let shard = with_an_old_abort(&w).await;
        make_unreadable(&w, 0, "log", 3);
        let cut = shard.cut(key(0), Offset(7), LeaderEpoch(0)).await;
        assert!(matches!(cut, Err(CutError::Fenced(_))), "{cut:?}, {:?}", shard.open_transaction(key(0), 1));
        heal(&w, &shard).await;
        assert_eq!(shard.cut(key(0), Offset(7), LeaderEpoch(0)).await, Ok(()));
        assert_eq!(shard.last_stable_offset(key(0)), Some(Offset(7)));
    });
}
