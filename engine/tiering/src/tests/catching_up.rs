//! Downloads and fairness when consumers read more partitions than fit in memory.

use std::cell::Cell;
use std::ops::Range;
use std::pin::pin;

use base::Offset;
use futures_util::future::{Either, join, join_all, select};
use metadata::RemotePartition;

use super::fixture::{Fixture, SMALL, STORE, batch, position};
use crate::{RemotePosition, TieringSizes, names};

const BLOCK: usize = 8 << 10;
const BATCHES_PER_BLOCK: i64 = 4;
const SMALL_FETCH: usize = BLOCK / BATCHES_PER_BLOCK as usize;
const MEMORY_BLOCKS: usize = 64;

/// Partitions with identical records.
struct Topic {
    fixture: Fixture,
    partitions: Vec<RemotePartition>,
    bytes_read: Cell<usize>,
}

#[derive(Clone, Copy, Debug)]
struct Consumer {
    partition_bytes: usize,
    response_bytes: usize,
    /// The time that the application needs for a block.
    block_millis: usize,
    /// The local log start.
    end: i64,
}

const FAST: Consumer =
    Consumer { partition_bytes: BLOCK, response_bytes: 20 * BLOCK, block_millis: 1, end: i64::MAX };
const SLOW: Consumer = Consumer { partition_bytes: SMALL_FETCH, block_millis: 1000, ..FAST };

impl Topic {
    fn new(partitions: usize, blocks: i64) -> Topic {
        let sizes = TieringSizes { block_bytes: BLOCK, read_bytes: MEMORY_BLOCKS * BLOCK, ..SMALL };
        let mut fixture = Fixture::new(sizes);
        let batches =
            Vec::from_iter((0..blocks * BATCHES_PER_BLOCK).map(|n| batch(n, 1, n, SMALL_FETCH - 80)));
        let add_partition = |index: usize| {
            (fixture.log, fixture.spine) = Default::default();
            let first = fixture.objects.len();
            (0..).step_by(32).zip(batches.chunks(32)).for_each(|(base, run)| fixture.append(base, run, &[]));
            let mut partition = fixture.partition();
            partition.key.index = index as i32;
            partition.log.before_last.take_if(|_| fixture.objects.len() == first + 1);
            for (number, object) in fixture.objects.iter().enumerate().skip(first) {
                let name = names::object(STORE, partition.generation, partition.key, object);
                let bytes = fixture.lose(number).unwrap();
                fixture.store.objects.borrow_mut().insert(name, bytes);
            }
            partition
        };
        let partitions = (0..partitions).map(add_partition).collect();
        Topic { fixture, partitions, bytes_read: Cell::new(0) }
    }

    /// Reads `partitions` as the broker does: it peeks at all of them, and then reads in rotation up to the size of a
    /// response. Returns the number of fetches, and the largest distance between two partitions in blocks.
    async fn consume(&self, id: u32, consumer: Consumer, partitions: Range<usize>) -> (usize, i64) {
        let end = self.partitions[0].log.end().0.min(consumer.end);
        let read = |index: usize, from, bytes_max| {
            let position = RemotePosition { end: Offset(end), ..position(id, from) };
            self.fixture.reader.try_read(&self.partitions[index], position, bytes_max, false).unwrap()
        };
        let mut positions = Vec::from_iter(partitions.map(|index| (0, index, 0)));
        let (mut fetches, mut spread) = (0, 0);
        while !positions.is_empty() {
            fetches += 1;
            let ready = positions.iter_mut().filter(|(_, index, from)| read(*index, *from, 0).is_some());
            let mut bytes = 0;
            for (served_in, index, from) in
                Vec::from_iter(ready).into_iter().take(consumer.response_bytes / consumer.partition_bytes)
            {
                let batches = read(*index, *from, consumer.partition_bytes).unwrap();
                (*served_in, *from) = (fetches, batches.next.0);
                bytes += batches.range.len();
            }
            let offsets = || positions.iter().map(|(_, _, from)| *from);
            spread = spread.max((offsets().max().unwrap() - offsets().min().unwrap()) / BATCHES_PER_BLOCK);
            positions.retain(|(_, _, from)| *from < end);
            positions.sort_by_key(|(served_in, _, _)| *served_in);
            self.bytes_read.set(self.bytes_read.get() + bytes);
            assert!(self.fixture.reader.memory_bytes() <= MEMORY_BLOCKS * BLOCK);
            self.fixture.sleep(31 + (bytes * consumer.block_millis / BLOCK) as u64).await;
        }
        (fetches, spread)
    }

    /// Fills a consumer's share with the first blocks of `partitions`, and reads nothing.
    async fn abandon(&self, id: u32, partitions: Range<usize>) {
        for _ in 0..10 {
            for partition in &self.partitions[partitions.clone()] {
                self.fixture.reader.try_read(partition, position(id, 0), 0, false).unwrap();
            }
            self.fixture.sleep(500).await;
        }
    }

    fn downloaded(&self) -> usize {
        self.fixture.bucket.stats().downloaded_bytes as usize
    }

    #[track_caller]
    fn assert_downloads_follow_reads(&self, case: &str) {
        let factor = self.downloaded() as f64 / self.bytes_read.get() as f64;
        assert!(factor <= 1.3, "{case}: downloaded {factor:.2} times the bytes read");
    }
}

#[test]
fn downloads_follow_reads_and_partitions_take_turns() {
    let whole_blocks = Consumer { partition_bytes: BLOCK, ..SLOW };
    let small_fetches = Consumer { partition_bytes: SMALL_FETCH, ..FAST };
    for (partitions, blocks) in [(1, 150), (8, 24), (45, 10), (120, 6)] {
        for consumer in [FAST, SLOW, whole_blocks, small_fetches] {
            let (topic, case) =
                (Topic::new(partitions, blocks), format!("{partitions} partitions, {consumer:?}"));
            let (_, spread) = topic.fixture.run(topic.consume(0, consumer, 0..partitions));
            topic.assert_downloads_follow_reads(&case);
            assert!(partitions < MEMORY_BLOCKS || spread <= 2, "{case}: {spread} blocks apart");
        }
    }
}

#[test]
fn downloads_follow_reads_on_a_thousand_partitions() {
    for consumer in [FAST, SLOW] {
        let topic = Topic::new(1000, 2);
        let (_, spread) = topic.fixture.run(topic.consume(0, consumer, 0..1000));
        topic.assert_downloads_follow_reads(&format!("{consumer:?}"));
        assert_eq!(spread, 1);
    }
}

#[test]
fn a_slow_consumer_does_not_delay_a_second_one() {
    let alone = Topic::new(1, 8);
    let (expected, _) = alone.fixture.run(alone.consume(1, FAST, 0..1));
    let topic = Topic::new(100, 8);
    let second = async {
        topic.fixture.sleep(5000).await;
        // The slow consumer waits for the same block.
        topic.consume(1, FAST, 99..100).await
    };
    let (_, (fetches, _)) = topic.fixture.run(join(topic.consume(0, SLOW, 0..100), second));
    assert!(fetches <= expected, "{fetches} fetches instead of {expected}");
    topic.assert_downloads_follow_reads("two consumers");
}

#[test]
fn consumers_do_not_evict_each_others_unread_blocks() {
    for (consumers, each) in [(3, 50), (30, 5), (150, 1)] {
        let topic = Topic::new(150, 4);
        let consume = |n: usize| topic.consume(n as u32, [SLOW, FAST][n % 2], n * each..(n + 1) * each);
        topic.fixture.run(join_all((0..consumers).map(consume)));
        topic.assert_downloads_follow_reads(&format!("{consumers} consumers"));
    }
}

#[test]
fn read_ahead_stops_at_the_local_log() {
    let topic = Topic::new(1, 64);
    topic.fixture.run(topic.consume(0, Consumer { end: 16 * BATCHES_PER_BLOCK, ..FAST }, 0..1));
    topic.fixture.run(topic.fixture.sleep(5000));
    topic.assert_downloads_follow_reads("the tiers overlap");
}

#[test]
fn paused_partitions_do_not_block_the_others() {
    let mut topic = Topic::new(100, 1);
    topic.fixture.log = Some(topic.partitions[0].log);
    topic.fixture.run(topic.abandon(0, 1..100));
    assert!(topic.downloaded() < MEMORY_BLOCKS * BLOCK);
    // Another consumer's interest in a paused partition must not hide the stall.
    let other = pin!(async {
        for _ in 0..2 {
            topic.abandon(1, 1..2).await;
        }
    });
    let fetch = pin!(topic.fixture.fetch(0, BLOCK));
    assert!(matches!(topic.fixture.run(select(fetch, other)), Either::Left((Ok(_), _))));
}

#[test]
fn the_share_of_a_departed_consumer_expires() {
    let topic = Topic::new(200, 1);
    topic.fixture.run(topic.abandon(0, 0..100));
    let whole_share = topic.downloaded();
    topic.fixture.run(topic.fixture.sleep(61_000));
    topic.fixture.run(topic.abandon(1, 100..200));
    assert_eq!(topic.downloaded(), 2 * whole_share);
}
