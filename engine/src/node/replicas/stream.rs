//! What leaves for one core of another broker: copies of all partitions that it follows, in turns.

use std::rc::Rc;
use std::time::Duration;

use smallvec::SmallVec;

use super::state::{Line, Place, Stream, UNDER_WAY_MAX};
use crate::base::{LeaderEpoch, PartitionKey};
use crate::io::{Disk, Runtime, Slice};
use crate::node::cluster::word::Word;
use crate::node::core::Core;
use crate::peer::{Message, PART_BYTES_MAX, Protocols, Unsent};
use crate::replica::{COPY_BYTES_MAX, Copied, Copy, Led, Manner, Need, Packing, Tombstones, What};
use crate::shard::FetchError;

/// How often somebody who waits looks whether the connection is another one.
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// The same where nothing is under way: whoever has something to send wakes it.
const IDLE_LOOK_EVERY: Duration = Duration::from_millis(250);

/// How long a message waits that was not taken.
const AGAIN_AFTER: Duration = Duration::from_millis(5);

/// Copies that were not answered for so long count as lost.
const ANSWERED_WITHIN: Duration = Duration::from_secs(10);

/// The log's memory.
type Chunk<R> = <<R as Runtime>::Disk as Disk>::Chunk;

/// A copy whose batches lie there.
type Unpacked<R> = Copy<SmallVec<[Slice<Chunk<R>>; 4]>>;

impl<R: Runtime> Core<R> {
    /// The stream to a core of another broker, which begins with the first use.
    pub(super) fn stream(self: &Rc<Self>, place: Place) -> Rc<Stream> {
        if let Some(stream) = self.replicas.streams.borrow().get(&place) {
            return stream.clone();
        }
        let stream = Rc::new(Stream::default());
        // A follower may still tell what became of copies of an earlier life of this broker.
        stream.last.set(self.runtime.random_id().as_u64_pair().1 >> 1);
        self.replicas.streams.borrow_mut().insert(place, stream.clone());
        self.connect(place);
        self.runtime.spawn(self.clone().copy_to(place, stream.clone()));
        stream
    }

    async fn copy_to(self: Rc<Self>, place: Place, stream: Rc<Stream>) {
        let mut has_served_near = false;
        while !self.peers.has_ended() {
            let changed = stream.changed.wait();
            let (now, connection) = (self.monotonic(), self.peers.connection(place));
            let connections = (connection, self.peers.guest_connection(place));
            if stream.under_way.borrow().is_empty() {
                stream.heard.set(now);
            }
            let is_silent = now.since(stream.heard.get()) > ANSWERED_WITHIN;
            if stream.connections.get() != connections || is_silent {
                stream.connections.set(connections);
                stream.heard.set(now);
                stream.lose();
                self.ask_again(place, &stream);
            }
            if connection == 0 {
                // Where the metadata did not name that broker yet, nobody has dialled it.
                self.connect(place);
            }
            if connection == 0 || stream.bytes.get() >= UNDER_WAY_MAX {
                self.within(LOOK_EVERY, changed).await;
                continue;
            }
            if stream.near.is_empty() && !stream.may_catch_up() {
                let is_idle = stream.under_way.borrow().is_empty();
                has_served_near = true;
                self.within(if is_idle { IDLE_LOOK_EVERY } else { LOOK_EVERY }, changed).await;
                continue;
            }
            let number = stream.last.get() + 1;
            // All that somebody waits for, and only then a message of what it has to catch up with. They share none: the follower
            // answers a message as a whole.
            let catches_up = stream.may_catch_up() && (has_served_near || stream.near.is_empty());
            let line = if catches_up { &stream.far } else { &stream.near };
            let copies = self.next_copies(place, &stream, line, number).await;
            has_served_near = !catches_up && stream.near.is_empty();
            if copies.is_empty() {
                continue;
            }
            stream.last.set(number);
            self.replicas.count_packed(copies.packed());
            let (bytes, word) = (copies.bytes(), copies.finish());
            if self.send_copies(place, connection, word).await {
                stream.under_way.borrow_mut().insert(number, bytes);
                stream.bytes.set(stream.bytes.get() + bytes);
            } else {
                // It was not taken, and what is in it is not sent by itself again.
                stream.connections.set((0, 0));
                self.runtime.sleep(AGAIN_AFTER).await;
            }
            // What is in memory is read without waiting: whoever carries it away has his turn.
            self.fair(self.begin_work()).await;
        }
    }

    /// Sends a message over this connection, waiting for room. False if it has ended.
    async fn send_copies(&self, place: Place, connection: u64, word: Message) -> bool {
        loop {
            match self.peers.send_to(place, word.clone()) {
                Ok(()) => return true,
                Err(Unsent::Full) if self.peers.connection(place) == connection => {
                    self.runtime.sleep(AGAIN_AFTER).await;
                }
                Err(_) => return false,
            }
        }
    }

    /// Followers there are asked how far they are: what was under way is lost.
    fn ask_again(&self, place: Place, stream: &Stream) {
        let now = self.monotonic();
        for (key, led) in self.replicas.led.borrow_mut().iter_mut() {
            self.replicas.stir(*key, led, || now);
            led.lost(place);
            if led.wanting().any(|wanting| wanting == place) {
                stream.add(*key, led.is_near(place.0));
            }
        }
    }

    /// The next message, for partitions of one line.
    ///
    /// It ends before it is likely to outgrow one part of the connection: the other side would have to join the parts.
    async fn next_copies(
        &self,
        place: Place,
        stream: &Stream,
        line: &Line,
        number: u64,
    ) -> Packing<Chunk<R>> {
        let lent = (&self.replicas.lent, &stream.lent);
        let mut copies = Packing::new(Word::begin_copies(), number, lent, self.shard.pool_size());
        let takes_closed =
            std::ptr::eq(line, &stream.far) && self.peers.protocol_to(place) >= Protocols::CLOSED_SEGMENTS;
        let mut largest = 0;
        while let Some(room) = PART_BYTES_MAX.checked_sub(copies.bytes() + COPY_BYTES_MAX)
            && room >= largest
            && let Some(key) = line.take()
        {
            let wanted = |led: &Led| Some((led.epoch(), led.next(place.0)?, led.is_in_sync(place.0)));
            let wanted = self.replicas.led.borrow().get(&key).and_then(wanted);
            let Some((epoch, need, is_in_sync)) = wanted else { continue };
            let closed =
                (takes_closed && need.batches).then(|| self.shard.closed_end(key, need.from)).flatten();
            // Whoever tends followers adds it again.
            if need.batches && !is_in_sync && self.is_throttled(place.0, key)
                || !stream.has_turn(key, closed.is_some(), self.monotonic())
            {
                continue;
            }
            let need = Need { manner: closed.map_or(need.manner, Manner::Closed), ..need };
            let Some(copy) = self.copy(place, (key, epoch), need, room).await else { continue };
            let bytes = copies.push(&copy);
            largest = largest.max(bytes);
            if !is_in_sync {
                self.note_given(place.0, key, bytes);
            }
            if let Some(led) = self.replicas.led.borrow().get(&key).filter(|led| led.next(place.0).is_some())
            {
                stream.add(key, led.is_near(place.0));
            }
        }
        copies
    }

    /// With batches of `room` bytes at most, but one at least.
    async fn copy(
        &self,
        place: Place,
        (key, epoch): (PartitionKey, LeaderEpoch),
        need: Need,
        room: usize,
    ) -> Option<Unpacked<R>> {
        let (mut next, mut records) = (need.from, SmallVec::new());
        let mut manner = need.manner;
        if need.batches {
            let closed = match manner {
                Manner::Closed(end) => {
                    Some(Box::pin(self.shard.read_copy_of(key, need.from..end, room)).await)
                }
                _ => None,
            };
            // Compaction may have left nothing at the end of a segment.
            let read = match closed.filter(|read| !read.as_ref().is_ok_and(|fetched| fetched.bytes == 0)) {
                Some(read) => read,
                None => {
                    manner = Manner::Follow;
                    self.shard.read_early(key, need.from, room).await
                }
            };
            match read {
                // Whoever says that there is more adds it again.
                Ok(fetched) if fetched.bytes == 0 => return None,
                Ok(fetched) => (next, records) = (fetched.next, fetched.slices),
                // Retention has passed it meanwhile: it learns where the log starts now.
                Err(FetchError::OutOfRange(_)) => {
                    if let Some(led) = self.replicas.led.borrow_mut().get_mut(&key) {
                        self.replicas.stir(key, led, || self.monotonic());
                        led.lost(place);
                    }
                    return None;
                }
                Err(error) => {
                    if let Some(suppressed) = self.log_limiter.admit(self.monotonic()) {
                        tracing::error!(suppressed, partition = %key, %error, "a follower cannot be given what it lacks");
                    }
                    return None;
                }
            }
        }
        let ends = self.shard.replica_ends(key)?;
        let mut all = self.replicas.led.borrow_mut();
        let led = all.get_mut(&key).filter(|led| led.epoch() == epoch)?;
        led.sent(place.0, &need, next);
        let mut tombstones = self.shard.tombstones_from(key, need.from);
        if tombstones != Tombstones::Complete && self.peers.protocol_to(place) < Protocols::REPLICA_RECOVERY {
            tombstones = Tombstones::Complete;
        }
        Some(Copy {
            key,
            epoch,
            turn: need.turn,
            manner,
            from: need.from,
            before: self.shard.epoch_before(key, need.from),
            high_watermark: ends.high_watermark,
            log_start: ends.log_start,
            tombstones,
            records,
        })
    }

    /// A follower's core has answered.
    pub(in crate::node) fn take_answers(self: &Rc<Self>, place: Place, copied: Copied) {
        let stream = self.replicas.streams.borrow().get(&place).cloned();
        let Some(stream) = stream else { return };
        let Some(bytes) = stream.under_way.borrow_mut().remove(&copied.number) else { return };
        stream.bytes.set(stream.bytes.get() - bytes);
        let now = self.monotonic();
        stream.heard.set(now);
        for told in copied.told {
            let Some(ends) = self.shard.replica_ends(told.key) else { continue };
            if let Some(led) = self.replicas.led.borrow_mut().get_mut(&told.key) {
                self.replicas.stir(told.key, led, || now);
                let common = |last, end| self.shard.common_end(told.key, last, end);
                led.told(place.0, (told.turn, told.what), common, ends.log_start, now);
                // A follower that fell back counts at once; progress can wait for the periodic check.
                if !matches!(told.what, What::Taken(_)) {
                    self.shard.set_replicated_end(told.key, led.epoch(), led.replicated_end());
                }
            }
            self.spread(told.key);
        }
        // There is room again for what waits.
        if !stream.near.is_empty() || stream.may_catch_up() {
            stream.changed.notify();
        }
    }
}
