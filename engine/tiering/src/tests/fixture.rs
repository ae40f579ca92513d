//! A remote log under construction, and a reader for it.

use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use base::record::{BatchBuilder, BatchHeader, Codec};
use base::{LeaderEpoch, Offset, PartitionKey, Signal, WallMs};
use metadata::{RemoteLog, RemoteObject, RemotePartition};
use uuid::Uuid;

use super::store::MemoryStore;
use crate::{
    Bucket, ConsumerId, ObjectBuilder, ReaderHooks, RemoteAborted, RemoteBatches, RemoteError,
    RemotePosition, RemoteReader, Spine, TieringSizes, names,
};

pub(super) const SMALL: TieringSizes =
    TieringSizes { object_bytes: 1 << 12, block_bytes: 256, fanout: 3, upload_bytes: 0, read_bytes: 1 << 16 };
pub(super) const STORE: Uuid = Uuid::from_u128(0xabc);
pub(super) const UPLOAD_TIME: WallMs = WallMs(777);

/// A seeded xorshift generator.
pub(super) struct Random(u64);

impl Random {
    pub(super) fn new(seed: u64) -> Random {
        Random(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1)
    }

    pub(super) fn below(&mut self, limit: i64) -> i64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 >> 8) as i64 % limit
    }
}

pub(super) fn batch(base: i64, records: i64, timestamp: i64, value_bytes: usize) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Codec::None);
    (0..records).for_each(|_| builder.push(timestamp, None, Some(&vec![base as u8; value_bytes]), &[]));
    let mut bytes = builder.finish();
    BatchHeader::peek_mut(&mut bytes).unwrap().stamp(Offset(base), LeaderEpoch(4));
    bytes
}

pub(super) fn header(batch: &[u8]) -> &BatchHeader {
    BatchHeader::peek(batch).unwrap()
}

/// A position in a log that has no local part.
pub(super) fn position(consumer: u32, from: i64) -> RemotePosition {
    RemotePosition { consumer: ConsumerId(consumer), from: Offset(from), end: Offset(i64::MAX) }
}

pub(super) fn onwards(from: i64) -> Range<Offset> {
    Offset(from)..Offset(i64::MAX)
}

pub(super) struct Fixture {
    pub(super) store: Rc<MemoryStore>,
    pub(super) bucket: Rc<Bucket>,
    pub(super) reader: Rc<RemoteReader>,
    pub(super) sizes: TieringSizes,
    pub(super) objects: Vec<RemoteObject>,
    pub(super) spine: Spine,
    pub(super) log: Option<RemoteLog>,
    pub(super) deleted_below: Offset,
    loaded: Rc<Signal>,
}

impl Fixture {
    pub(super) fn new(sizes: TieringSizes) -> Fixture {
        let (store, loaded) = (Rc::<MemoryStore>::default(), Rc::<Signal>::default());
        let bucket = Bucket::new(store.clone());
        let reader = RemoteReader::new(bucket.clone(), sizes, hooks(&store, &loaded));
        let (objects, spine) = Default::default();
        Fixture { store, bucket, reader, sizes, objects, spine, log: None, deleted_below: Offset(0), loaded }
    }

    /// Creates objects in which each block is one record, whose timestamp is its offset.
    pub(super) fn uniform(sizes: TieringSizes, objects: i64, blocks: i64) -> Fixture {
        let mut fixture = Fixture::new(sizes);
        (0..objects).for_each(|n| fixture.append_uniform(n * blocks, blocks));
        fixture
    }

    pub(super) fn append_uniform(&mut self, base: i64, blocks: i64) {
        let value_bytes = self.sizes.block_bytes - 80;
        let batches: Vec<_> = (base..base + blocks).map(|n| batch(n, 1, n, value_bytes)).collect();
        self.append(base, &batches, &[]);
    }

    pub(super) fn append(&mut self, base: i64, batches: &[Vec<u8>], aborted: &[RemoteAborted]) {
        let before_last = self.objects.last().copied();
        let position = before_last.map_or(0, |object| object.end_position());
        let mut builder = ObjectBuilder::new(Offset(base), position, &self.sizes);
        batches.chunks(3).for_each(|run| builder.push(run.concat(), aborted.iter().copied()).unwrap());
        let built = builder.finish(Uuid::from_u128(self.objects.len() as u128), UPLOAD_TIME, &mut self.spine);
        let (last, last_epoch) = (built.object, built.last_epoch);
        let start = Offset(base);
        let first = RemoteLog {
            start,
            start_position: 0,
            expired_below: Offset(0),
            last,
            before_last,
            last_epoch,
            max_timestamp: None,
        };
        self.log = Some(RemoteLog { last, before_last, ..self.log.unwrap_or(first) });
        self.objects.push(last);
        self.store.objects.borrow_mut().insert(self.name(self.objects.len() - 1), built.parts.concat());
    }

    /// Replaces the reader with one that has cached nothing.
    pub(super) fn restart(&mut self) {
        self.reader = RemoteReader::new(self.bucket.clone(), self.sizes, hooks(&self.store, &self.loaded));
    }

    pub(super) fn partition(&self) -> RemotePartition {
        let (log, deleted_below) = (self.log.unwrap(), self.deleted_below);
        RemotePartition { store: STORE, key: PartitionKey::default(), generation: 5, log, deleted_below }
    }

    pub(super) fn name(&self, object: usize) -> String {
        names::object(STORE, 5, PartitionKey::default(), &self.objects[object])
    }

    pub(super) fn lose(&self, object: usize) -> Option<Vec<u8>> {
        self.store.objects.borrow_mut().remove(&self.name(object))
    }

    pub(super) fn flip(&self, object: usize, at: usize) {
        self.store.objects.borrow_mut().get_mut(&self.name(object)).unwrap()[at] ^= 1;
    }

    pub(super) fn gets(&self) -> u64 {
        self.bucket.stats().get_requests
    }

    pub(super) fn run<T>(&self, job: impl Future<Output = T>) -> T {
        self.store.executor.block_on(job)
    }

    pub(super) async fn sleep(&self, millis: u64) {
        self.store.executor.sleep(Duration::from_millis(millis)).await;
    }

    /// Reads like a fetch, which tries again only when it is woken.
    pub(super) async fn fetch(&self, from: i64, bytes_max: usize) -> Result<RemoteBatches, RemoteError> {
        self.fetch_at(position(0, from), bytes_max).await
    }

    pub(super) async fn fetch_at(
        &self,
        at: RemotePosition,
        bytes_max: usize,
    ) -> Result<RemoteBatches, RemoteError> {
        loop {
            if let Some(batches) = self.reader.try_read(&self.partition(), at, bytes_max, true)? {
                return Ok(batches);
            }
            self.loaded.wait().await;
        }
    }

    /// Reads one block without read-ahead, and returns the offset after it.
    pub(super) fn peek(&self, from: i64) -> Result<i64, RemoteError> {
        self.run(self.reader.read_block(&self.partition(), Offset(from))).map(|batches| batches.next.0)
    }
}

fn hooks(store: &MemoryStore, loaded: &Rc<Signal>) -> ReaderHooks {
    let (spawner, timer, clock) = (store.executor.clone(), store.executor.clone(), store.executor.clone());
    let loaded = loaded.clone();
    ReaderHooks {
        spawn: Box::new(move |task| spawner.spawn(task)),
        sleep: Box::new(move |time| timer.sleep(time)),
        now: Box::new(move || clock.now()),
        on_loaded: Box::new(move |_| loaded.notify()),
    }
}
