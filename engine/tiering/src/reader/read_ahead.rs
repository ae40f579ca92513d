//! Loads the blocks that sequential consumers will read next.
//!
//! A *stream* follows a consumer from block to block. Its window starts at one block, and triples with every round
//! trip to the store. One half of the stream's task finds the next objects and loads their indexes, and the other loads
//! blocks, so that the downloads do not pause at the end of an object or a group.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use base::{Offset, Signal};
use futures_util::future::{join, select};
use metadata::{RemoteObject, RemotePartition};

use super::hooks::until;
use super::keys::{ConsumerId, LogId, RemotePosition, SlotKey};
use super::loader::{Loader, ObjectPart};
use super::search::Search;
use crate::format::{Block, ObjectIndex};
use crate::sizes::TieringSizes;

/// The most blocks, and the most indexes, that one stream loads ahead. With 1 MiB blocks and 30 ms per request, that
/// is 2 GiB/s.
const DEPTH_MAX: usize = 64;

/// How many windows ahead objects are located. Entering a group takes up to three requests before the first block.
const INDEX_WINDOWS: u64 = 4;

/// A stream ends if its consumer finishes no block for this long. Its blocks stay reserved.
const IDLE_TIME: Duration = Duration::from_secs(2);

/// The progress of one consumer.
#[derive(Debug)]
struct Stream {
    partition: Cell<RemotePartition>,
    consumer: Cell<ConsumerId>,
    /// The offset at which the consumer leaves the remote log.
    end: Cell<Offset>,
    /// The end of the last block that the consumer has finished.
    offset: Cell<Offset>,
    /// The position in the remote log that corresponds to `offset`.
    position: Cell<u64>,
    /// The window that the stream gets if memory allows.
    wanted_bytes: Cell<u64>,
    /// The located objects whose blocks have not all been requested.
    objects: RefCell<VecDeque<RemoteObject>>,
    /// The end offsets of the requested blocks that the consumer has not finished.
    blocks: RefCell<VecDeque<Offset>>,
    /// Notified when the consumer advances, or `objects` changes.
    changed: Signal,
}

impl Stream {
    /// The distance from the consumer to `position`.
    fn lead(&self, position: u64) -> u64 {
        position.saturating_sub(self.position.get())
    }

    /// Returns whether another index fits. With small objects, indexes could otherwise crowd out the blocks.
    fn may_load_index(&self, window: u64) -> bool {
        let objects = self.objects.borrow();
        let bytes: u64 = objects.iter().skip(1).map(|object| ObjectIndex::memory_bytes(object) as u64).sum();
        objects.len() < DEPTH_MAX && bytes <= window / 4
    }

    async fn consumer_advanced(&self) {
        let offset = self.offset.get();
        until(&self.changed, || self.offset.get() > offset).await;
    }
}

#[derive(Debug)]
pub(super) struct ReadAhead {
    loader: Rc<Loader>,
    block_bytes: u64,
    /// The limit for the sum of all windows.
    budget: u64,
    /// The streams by the offset at which their consumer will continue.
    streams: RefCell<BTreeMap<(LogId, Offset), Rc<Stream>>>,
    /// The number of tasks, which includes streams that another has replaced.
    running: Cell<u64>,
    /// The sum of the wanted windows.
    wanted_bytes: Cell<u64>,
}

impl ReadAhead {
    pub(super) fn new(loader: Rc<Loader>, sizes: &TieringSizes) -> Rc<ReadAhead> {
        Rc::new(ReadAhead {
            loader,
            block_bytes: sizes.block_bytes.max(1) as u64,
            // The rest is for indexes, and for the blocks that consumers are reading.
            budget: sizes.read_bytes as u64 / 4 * 3,
            streams: RefCell::default(),
            running: Cell::new(0),
            wanted_bytes: Cell::new(0),
        })
    }

    /// Records that a consumer has read `block` to its end.
    pub(super) fn advance(self: &Rc<Self>, partition: &RemotePartition, read: RemotePosition, block: &Block) {
        let (log, end) = (LogId::of(partition), block.info.end);
        let known = self.streams.borrow_mut().remove(&(log, block.info.base));
        let Some(stream) = known else { return self.start(partition, read, block) };
        stream.partition.set(*partition);
        stream.consumer.set(read.consumer);
        stream.end.set(read.end);
        stream.offset.set(end);
        stream.position.set(block.end_position);
        let wanted = stream.wanted_bytes.get() + 2 * u64::from(block.info.bytes);
        self.set_wanted(&stream, wanted.min(DEPTH_MAX as u64 * self.block_bytes));
        stream.blocks.borrow_mut().retain(|block_end| *block_end > end);
        stream.changed.notify();
        self.streams.borrow_mut().insert((log, end), stream);
    }

    fn start(self: &Rc<Self>, partition: &RemotePartition, read: RemotePosition, block: &Block) {
        let key = (LogId::of(partition), block.info.end);
        let has_room = self.running.get() < self.budget / self.block_bytes
            && !self.loader.cache().is_waiting(read.consumer);
        if !has_room || block.info.end >= read.end || self.streams.borrow().contains_key(&key) {
            return;
        }
        let stream = Rc::new(Stream {
            partition: Cell::new(*partition),
            consumer: Cell::new(read.consumer),
            end: Cell::new(read.end),
            offset: Cell::new(block.info.end),
            position: Cell::new(block.end_position),
            wanted_bytes: Cell::new(0),
            objects: RefCell::default(),
            blocks: RefCell::default(),
            changed: Signal::new(),
        });
        self.set_wanted(&stream, 1);
        self.running.set(self.running.get() + 1);
        self.streams.borrow_mut().insert(key, stream.clone());
        (self.loader.hooks.spawn)(Box::pin(self.clone().run(key.0, stream)));
    }

    fn set_wanted(&self, stream: &Stream, bytes: u64) {
        self.wanted_bytes.set(self.wanted_bytes.get() - stream.wanted_bytes.replace(bytes) + bytes);
    }

    /// A stream loads the blocks that begin within its window. If memory is short, all windows shrink in proportion.
    fn window(&self, stream: &Stream) -> u64 {
        let total = self.wanted_bytes.get().max(self.budget).max(1);
        let share = u128::from(stream.wanted_bytes.get()) * u128::from(self.budget) / u128::from(total);
        (share as u64).max(1)
    }

    async fn run(self: Rc<Self>, log: LogId, stream: Rc<Stream>) {
        let idle = async {
            let mut seen = None;
            while seen.replace(stream.offset.get()) != Some(stream.offset.get()) {
                (self.loader.hooks.sleep)(IDLE_TIME).await;
            }
        };
        let work = join(self.locate_objects(log, &stream), self.load_blocks(log, &stream));
        select(pin!(idle), pin!(work)).await;

        self.set_wanted(&stream, 0);
        self.running.set(self.running.get() - 1);
        let (mut streams, key) = (self.streams.borrow_mut(), (log, stream.offset.get()));
        if streams.get(&key).is_some_and(|other| Rc::ptr_eq(other, &stream)) {
            streams.remove(&key);
        }
        let mut cache = self.loader.cache();
        for object in stream.objects.take() {
            cache.set_ahead(&SlotKey::Index(object.id), false);
        }
    }

    async fn locate_objects(&self, log: LogId, stream: &Stream) {
        let (mut offset, mut position) = (stream.offset.get(), stream.position.get());
        loop {
            until(&stream.changed, || {
                offset.max(stream.offset.get()) < stream.end.get()
                    && stream.lead(position) < INDEX_WINDOWS * self.window(stream)
                    && stream.may_load_index(self.window(stream))
            })
            .await;
            let partition = stream.partition.get();
            let mut search = Search::new(&self.loader, &partition, offset.max(stream.offset.get()));
            let Ok(Some(object)) = search.next(|_| true).await else {
                stream.consumer_advanced().await;
                continue;
            };
            if !self.loader.prefetch_index(ObjectPart::index(log, object)) {
                stream.consumer_advanced().await;
                continue;
            }
            (offset, position) = (object.end, object.end_position());
            stream.objects.borrow_mut().push_back(object);
            stream.changed.notify();
        }
    }

    async fn load_blocks(&self, log: LogId, stream: &Stream) {
        let (mut offset, mut position) = (stream.offset.get(), stream.position.get());
        loop {
            until(&stream.changed, || {
                !stream.objects.borrow().is_empty()
                    && offset.max(stream.offset.get()) < stream.end.get()
                    && stream.lead(position) < self.window(stream)
                    && stream.blocks.borrow().len() < DEPTH_MAX
            })
            .await;
            let object = stream.objects.borrow()[0];
            let mut block = None;
            if offset.max(stream.offset.get()) < object.end {
                // The consumer may advance while the index is loading.
                let next = self
                    .loader
                    .with_index(log, object, |index| index.block(&object, offset.max(stream.offset.get())));
                // An unreadable object is skipped here. The consumer gets the error when it arrives there.
                block = next.await.ok().flatten();
            }
            let Some(block) = block else {
                (offset, position) = (offset.max(object.end), object.end_position());
                stream.objects.borrow_mut().pop_front();
                self.loader.cache().set_ahead(&SlotKey::Index(object.id), false);
                stream.changed.notify();
                continue;
            };
            let after = (block.info.end, block.end_position);
            if self.loader.prefetch_block(stream.consumer.get(), ObjectPart::block(log, object, block)) {
                (offset, position) = after;
                stream.blocks.borrow_mut().push_back(offset);
            } else {
                stream.consumer_advanced().await;
            }
        }
    }
}
