//! The queue that sends one connection's responses in request order.
//!
//! Each request reserves a [`ResponseSlot`] when it arrives. Slots may be completed later and in any order, but a
//! response is sent only after all earlier ones.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::VecDeque;
use std::io::IoSlice;
use std::pin::pin;
use std::rc::{Rc, Weak};
use std::task::Poll;
use std::time::Duration;

use base::io::{AsPiece, Pieces};
use base::{Instant, Signal};
use smallvec::SmallVec;
use wire::ErrorCode;

use super::buffers::Buffers;
use super::copy_grant::UNCHARGED_BYTES;
use super::forwarded_batches::ForwardedBatch;
use super::memory_share::Contention;
use super::reply::Reply;
use super::sequence_gaps::{BatchSequence, Predecessor, Rejected, SequenceGaps};
use super::shared_reply::{QueuedReply, ReplySlice, SharedReplies};
use super::socket::OutboxSocket;
use super::transfer_rate::TransferRate;
use crate::node::context::limits::{IN_FLIGHT_REQUESTS_MAX, REPLY_BYTES_MAX};
use crate::node::context::measure::counters::CloseReason;
use crate::node::context::measure::stages::ResponseTiming;

/// The maximum number of slices in one vectored send. Each batch in memory is a slice, so small batches need many.
const PARTS_MAX: usize = 256;

/// A reserved position in a connection's response order.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ResponseSlot(u64);

/// A connection's responses that are waiting for an earlier response or for the socket.
pub struct Outbox<P> {
    buffers: Rc<Buffers<P>>,
    queue: RefCell<ResponseQueue<P>>,
    space: Signal,
    closed: Cell<bool>,
    socket: OnceCell<Weak<dyn OutboxSocket>>,
    /// The size of the queued responses without their records.
    encoded_bytes: Cell<usize>,
    /// The connection's place among the core's backlogged connections.
    backlog_ticket: Cell<Option<u64>>,
    /// The connection's entry among the core's revocable connections.
    pub(super) revocation_ticket: Cell<Option<u64>>,
    arrived: Cell<Instant>,
    send_rate: Cell<TransferRate>,
    /// The connection's place in the queues of the copy budget, kept after a fetch has given up waiting.
    pub(super) queue_ticket: Cell<Option<u64>>,
    /// The size of the batch for which the previous fetch got no memory.
    pub(crate) awaited_batch: Cell<Option<usize>>,
    pub(crate) sequence_gaps: SequenceGaps,
}

struct ResponseQueue<P> {
    slots: VecDeque<Option<QueuedReply<P>>>,
    /// The sequence number of the front slot.
    first: u64,
    /// The index of the part of the first queued response that is sent next. The next unsent byte is at `offset`
    /// within that part.
    part: usize,
    offset: usize,
    bytes: usize,
    /// When the socket accepted the first byte of the first queued response.
    sending_since: Option<Instant>,
}

impl<P> Default for ResponseQueue<P> {
    fn default() -> Self {
        ResponseQueue {
            slots: Default::default(),
            first: Default::default(),
            part: Default::default(),
            offset: Default::default(),
            bytes: Default::default(),
            sending_since: Default::default(),
        }
    }
}

impl<P: AsPiece + Clone + 'static> ResponseQueue<P> {
    /// Visits the slices of the next send, up to [`PARTS_MAX`] slices and `bytes_max` bytes.
    fn visit_ready<'a>(&'a self, bytes_max: usize, mut visit: impl FnMut(ReplySlice, &'a [u8])) {
        let (mut slices_left, mut bytes_left) = (PARTS_MAX, bytes_max);
        let (mut first_part, mut offset) = (self.part, self.offset);
        for (index, reply) in self.slots.iter().map_while(Option::as_ref).enumerate() {
            for part in first_part..reply.parts() {
                let rest = &reply.part(part).bytes()[offset..];
                let len = rest.len().min(bytes_left);
                visit(ReplySlice { reply: index, part, range: offset..offset + len }, &rest[..len]);
                offset = 0;
                slices_left -= 1;
                bytes_left -= len;
                if slices_left == 0 || bytes_left == 0 {
                    return;
                }
            }
            first_part = 0;
        }
    }
}

impl<P: AsPiece + Clone + 'static> Outbox<P> {
    /// Creates an empty outbox that is not yet attached to a socket.
    #[must_use]
    pub fn new(buffers: Rc<Buffers<P>>) -> Outbox<P> {
        Outbox {
            sequence_gaps: SequenceGaps::new(buffers.rejections.clone()),
            buffers,
            queue: RefCell::default(),
            space: Signal::new(),
            closed: Cell::new(false),
            socket: OnceCell::new(),
            encoded_bytes: Cell::new(0),
            backlog_ticket: Cell::new(None),
            revocation_ticket: Cell::new(None),
            arrived: Cell::default(),
            send_rate: Cell::default(),
            queue_ticket: Cell::default(),
            awaited_batch: Cell::default(),
        }
    }

    /// Attaches the outbox to its socket.
    ///
    /// # Panics
    /// If it is already attached.
    pub fn attach(&self, socket: Weak<dyn OutboxSocket>) {
        assert!(self.socket.set(socket).is_ok(), "outbox is already attached to a socket");
    }

    /// Returns the core's buffer pools.
    #[must_use]
    pub fn buffers(&self) -> &Rc<Buffers<P>> {
        &self.buffers
    }

    /// Records the time at which request bytes were received.
    pub fn set_arrived(&self, at: Instant) {
        self.arrived.set(at);
    }

    /// Returns the time at which the current request was received.
    #[must_use]
    pub fn arrived(&self) -> Instant {
        self.arrived.get()
    }

    /// Reserves the next position in the response order.
    pub fn reserve(&self) -> ResponseSlot {
        let mut queue = self.queue.borrow_mut();
        queue.slots.push_back(None);
        ResponseSlot(queue.first + queue.slots.len() as u64 - 1)
    }

    /// Stores the response for `slot`, to be sent by a later [`Outbox::flush`]. If the connection is closed, the
    /// response is discarded.
    ///
    /// # Panics
    /// If the slot was already completed.
    pub fn complete(&self, slot: ResponseSlot, reply: Reply<P>) {
        if self.closed.get() {
            reply.recycle(&self.buffers);
            return;
        }
        let mut queue = self.queue.borrow_mut();
        queue.bytes += reply.bytes();
        self.add_unsent(reply.encoded_bytes());
        let index = (slot.0 - queue.first) as usize;
        let before = queue.slots[index].replace(QueuedReply::Owned(reply));
        assert!(before.is_none(), "slot {slot:?} was completed twice");
    }

    fn add_unsent(&self, bytes: usize) {
        self.encoded_bytes.update(|encoded| encoded + bytes);
        if self.is_backlogged() && self.backlog_ticket.get().is_none() {
            self.backlog_ticket
                .set(self.socket.get().map(|socket| self.buffers.backlogged.insert(socket.clone())));
        }
        self.buffers.add_unsent(bytes);
    }

    fn remove_unsent(&self, bytes: usize) {
        self.encoded_bytes.update(|encoded| encoded - bytes);
        if !self.is_backlogged()
            && let Some(ticket) = self.backlog_ticket.take()
        {
            self.buffers.backlogged.remove(ticket);
        }
        self.buffers.remove_unsent(bytes);
    }

    fn is_backlogged(&self) -> bool {
        self.encoded_bytes.get() > UNCHARGED_BYTES
    }

    /// Reserves a slot and completes it immediately.
    pub fn reply(&self, reply: Reply<P>) {
        let slot = self.reserve();
        self.complete(slot, reply);
    }

    /// Sends the completed responses at the front of the queue.
    pub fn flush(&self) {
        if let Some(socket) = self.socket.get().and_then(Weak::upgrade) {
            socket.flush();
        }
    }

    /// Closes the connection and discards unsent responses.
    pub fn close(&self, reason: CloseReason) {
        if let Some(socket) = self.socket.get().and_then(Weak::upgrade) {
            socket.close(reason);
        }
    }

    /// Returns what became of the producer's batch before an arriving one. `route` identifies the partition.
    #[inline]
    pub(crate) fn predecessor_of(&self, route: u64, batch: Option<BatchSequence>) -> Predecessor {
        match (self.sequence_gaps.on_arrival(route, batch), batch) {
            (Some(code), _) => Predecessor::Rejected(code),
            (None, Some(batch)) if self.buffers.forwarded.has_predecessor(batch) => Predecessor::Forwarded,
            (None, _) => Predecessor::Settled,
        }
    }

    /// Records that a produced batch goes to another core, until the result is dropped.
    pub(crate) fn track_forwarded(&self, batch: BatchSequence) -> ForwardedBatch {
        self.buffers.forwarded.track(batch)
    }

    /// Records that a produced batch was rejected with `code`, and returns the error for the response.
    pub(crate) fn reject_batch(
        &self,
        batch: Option<BatchSequence>,
        code: ErrorCode,
        when: Rejected,
    ) -> ErrorCode {
        let code = self.sequence_gaps.reject(batch, code, when);
        if self.sequence_gaps.has_overflowed() {
            self.close(CloseReason::Rejections);
        }
        code
    }

    /// Returns whether the connection is closed.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.closed.get()
    }

    /// Drops all queued responses. The socket calls this when it closes.
    pub fn abandon(&self) {
        self.closed.set(true);
        let mut queue = self.queue.borrow_mut();
        queue.slots.clear();
        queue.bytes = 0;
        drop(queue);
        self.remove_unsent(self.encoded_bytes.get());
        self.buffers.notify_closed();
        self.space.notify();
    }

    /// Returns whether every reserved slot has been completed and sent.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.queue.borrow().slots.is_empty()
    }

    /// Returns whether the limits on outstanding requests and unsent bytes allow another request to be processed.
    #[must_use]
    pub fn has_space(&self) -> bool {
        let queue = self.queue.borrow();
        queue.slots.len() < IN_FLIGHT_REQUESTS_MAX
            && queue.bytes < REPLY_BYTES_MAX
            && self.buffers.has_response_capacity(queue.bytes)
    }

    /// Waits until another request may be processed or the connection closes. A connection with nothing unsent never
    /// waits for other clients.
    pub async fn until_space(&self) {
        while !self.is_closed() {
            if self.queued_bytes() == 0 {
                self.buffers.close_slow_connections();
            }
            if self.has_space() {
                return;
            }
            // The unsent bytes of other connections count too, so also wait on the core-wide signal.
            let (mut own, mut all) = (pin!(self.space.wait()), pin!(self.buffers.until_unsent_decreases()));
            std::future::poll_fn(|cx| match own.as_mut().poll(cx) {
                Poll::Ready(()) => Poll::Ready(()),
                Poll::Pending => all.as_mut().poll(cx),
            })
            .await;
        }
    }

    /// Waits until every reserved slot has been completed and sent, or the connection closes.
    pub async fn until_empty(&self) {
        while !self.is_closed() && !self.is_empty() {
            self.space.wait().await;
        }
    }

    /// Returns whether a response is ready but the socket has not accepted all of it.
    #[must_use]
    pub fn is_sending(&self) -> bool {
        self.queue.borrow().slots.front().is_some_and(Option::is_some)
    }

    /// Waits until the socket has accepted all responses that are ready, or the connection closes.
    pub(super) async fn until_sent(&self) {
        while self.is_sending() {
            self.space.wait().await;
        }
    }

    pub(super) fn round_trip_time(&self) -> Option<Duration> {
        self.socket.get()?.upgrade()?.round_trip_time()
    }

    pub(crate) fn send_rate(&self) -> TransferRate {
        self.send_rate.get()
    }

    /// Stops waiting for a batch if it cannot be among the `available` bytes that the next fetch starts with.
    pub(crate) fn forget_batch_above(&self, available: u64) {
        self.awaited_batch.set(self.awaited_batch.get().filter(|bytes| *bytes as u64 <= available));
    }

    /// Returns whether the client is known to receive its responses slowly.
    pub(crate) fn is_slow(&self) -> bool {
        self.send_rate.get().is_slow()
    }

    /// Returns `None` unless other connections are waiting for memory that this connection should release quickly.
    #[must_use]
    pub fn contention(&self) -> Option<Contention> {
        if self.is_backlogged() && self.buffers.has_response_backlog() {
            return Some(Contention(0));
        }
        self.queue.borrow().slots.iter().flatten().find_map(|reply| reply.copies()?.contention())
    }

    /// Returns whether the responses that are ready may keep their memory until the client acknowledges them.
    /// That is too long for the memory that is set aside for fast clients.
    #[must_use]
    pub fn may_stay_pinned(&self) -> bool {
        let queue = self.queue.borrow();
        let mut ready = queue.slots.iter().map_while(Option::as_ref);
        !ready.any(|reply| reply.copies().is_some_and(|grant| grant.is_short_term))
    }

    /// Calls `send` with the bytes that are ready: at most 256 slices and `bytes_max` bytes, which must be at least 1.
    /// Returns `None` if nothing is ready.
    pub fn gather<T>(&self, bytes_max: usize, send: impl FnOnce(&[IoSlice<'_>]) -> T) -> Option<T> {
        let queue = self.queue.borrow();
        let mut iov: SmallVec<[IoSlice<'_>; PARTS_MAX]> = SmallVec::new();
        queue.visit_ready(bytes_max, |_, bytes| iov.push(IoSlice::new(bytes)));
        (!iov.is_empty()).then(|| send(&iov))
    }

    /// Returns the same bytes as [`Outbox::gather`], in a form that stays valid after they are consumed or the
    /// connection closes.
    pub fn share(&self, bytes_max: usize) -> impl Pieces + use<P> {
        let mut queue = self.queue.borrow_mut();
        let parts: usize = queue.slots.iter().map_while(Option::as_ref).map(|reply| reply.parts()).sum();
        let mut slices = Vec::with_capacity(parts.min(PARTS_MAX));
        queue.visit_ready(bytes_max, |slice, _| slices.push(slice));
        let count = slices.last().map_or(0, |slice| slice.reply + 1);
        let replies = queue.slots.iter_mut().take(count).map(|slot| {
            let reply = slot.take().expect("only complete responses are ready").into_shared();
            *slot = Some(QueuedReply::Shared(reply.clone()));
            reply
        });
        SharedReplies { replies: replies.collect(), slices }
    }

    /// Returns the total size of the completed responses that are not fully sent.
    #[must_use]
    pub fn queued_bytes(&self) -> usize {
        self.queue.borrow().bytes
    }

    /// Removes `sent` bytes from the queue after a send. Calls `on_sent` for each response that is now fully sent and
    /// has timing information.
    ///
    /// # Panics
    /// If `sent` exceeds the bytes that were ready.
    pub fn advance(&self, mut sent: usize, now: Instant, mut on_sent: impl FnMut(&ResponseTiming)) {
        let mut queue = self.queue.borrow_mut();
        let mut unsent = 0;
        while sent > 0 {
            let since = *queue.sending_since.get_or_insert(now);
            let reply = queue.slots.front().and_then(Option::as_ref).expect("only complete replies are sent");
            let left = reply.part(queue.part).len() - queue.offset;
            let parts = reply.parts();
            if sent < left {
                queue.offset += sent;
                break;
            }
            sent -= left;
            queue.offset = 0;
            queue.part += 1;
            if queue.part == parts {
                let reply = queue.slots.pop_front().flatten().expect("the front slot was checked above");
                queue.first += 1;
                queue.part = 0;
                queue.bytes -= reply.bytes();
                queue.sending_since = None;
                let mut rate = self.send_rate.get();
                rate.record(reply.bytes(), now.since(since));
                self.send_rate.set(rate);
                unsent += reply.encoded_bytes();
                reply.stages().iter().for_each(&mut on_sent);
                if let Some(reply) = reply.into_owned() {
                    reply.recycle(&self.buffers);
                }
            }
        }
        drop(queue);
        self.remove_unsent(unsent);
        self.space.notify();
    }
}

#[cfg(test)]
mod tests {
    use wire::Writer;

    use super::*;

    fn reply(bytes: &[u8]) -> Reply<Vec<u8>> {
        let mut writer = Writer::new();
        writer.raw(bytes);
        Reply::new(writer)
    }

    fn sendable(outbox: &Outbox<Vec<u8>>) -> Vec<u8> {
        outbox.gather(usize::MAX, |iov| iov.iter().flat_map(|s| s.to_vec()).collect()).unwrap_or_default()
    }

    #[test]
    fn responses_are_sent_in_request_order() {
        let outbox = Outbox::new(Rc::new(Buffers::<Vec<u8>>::new(1 << 20)));
        let slots = [outbox.reserve(), outbox.reserve(), outbox.reserve()];
        outbox.complete(slots[1], reply(b"two"));
        assert_eq!(sendable(&outbox), b"");
        outbox.complete(slots[0], reply(b"one"));
        assert_eq!(sendable(&outbox), b"onetwo");
        outbox.advance(4, Instant(0), |_| {});
        assert_eq!(sendable(&outbox), b"wo");
        outbox.complete(slots[2], reply(b"three"));
        assert_eq!(sendable(&outbox), b"wothree");
        outbox.advance(7, Instant(0), |_| {});
        assert!(outbox.is_empty());
    }

    #[test]
    fn gather_respects_the_byte_limit_and_resumes() {
        let outbox = Outbox::new(Rc::new(Buffers::<Vec<u8>>::new(1 << 20)));
        outbox.reply(reply(b"one"));
        outbox.reply(reply(b"a long one"));
        let mut sends = Vec::new();
        while let Some(sent) = outbox.gather(4, |iov| iov.iter().flat_map(|s| s.to_vec()).collect::<Vec<_>>())
        {
            outbox.advance(sent.len(), Instant(0), |_| {});
            sends.push(String::from_utf8(sent).expect("valid UTF-8"));
        }
        assert_eq!(sends, ["onea", " lon", "g on", "e"]);
    }

    #[test]
    fn core_wide_limit_on_unsent_bytes_blocks_slow_clients_first() {
        let buffers = Rc::new(Buffers::<Vec<u8>>::new(1000));
        let [slow, other, quick] = std::array::from_fn(|_| Outbox::new(buffers.clone()));
        slow.reply(reply(&[0; 600]));
        other.reply(reply(&[0; 600]));
        assert!(!slow.has_space() && !other.has_space(), "1200 unsent bytes exceed the budget of 1000");
        assert!(quick.has_space(), "a connection with nothing unsent is not blocked");
        other.reply(reply(&[0; 2800]));
        assert!(quick.has_space(), "nor is it at the hard limit");
        other.abandon();
        assert!(quick.has_space() && slow.has_space());
        slow.advance(600, Instant(0), |_| {});
        assert!(!buffers.has_response_backlog());
    }

    #[test]
    fn hard_limit_closes_the_oldest_backlogged_connections_instead_of_blocking_others() {
        struct Stalled(Outbox<Vec<u8>>);
        impl OutboxSocket for Stalled {
            fn flush(self: Rc<Self>) {}
            fn close(&self, _: CloseReason) {
                self.0.abandon();
            }
        }
        const BUDGET: usize = 2 * UNCHARGED_BYTES;
        let buffers = Rc::new(Buffers::new(BUDGET));
        let clients = [BUDGET, 100, BUDGET, BUDGET, 2 * BUDGET].map(|bytes| {
            let client = Rc::new(Stalled(Outbox::new(buffers.clone())));
            client.0.attach(Rc::<Stalled>::downgrade(&client));
            client.0.reply(reply(&vec![0; bytes]));
            client
        });
        let quick = &clients[0].0;
        quick.advance(BUDGET, Instant(0), |_| {});
        let closed_by_request = || {
            let cx = &mut std::task::Context::from_waker(std::task::Waker::noop());
            assert!(pin!(quick.until_space()).poll(cx).is_ready());
            clients.each_ref().map(|client| client.0.is_closed())
        };
        assert_eq!(closed_by_request(), [false, false, true, false, false]);
        clients[4].0.reply(reply(&vec![0; 4 * BUDGET]));
        assert_eq!(closed_by_request(), [false, false, true, true, false], "the last one stays");
    }

    #[test]
    fn outstanding_requests_and_unsent_bytes_apply_backpressure() {
        let outbox = Outbox::new(Rc::new(Buffers::<Vec<u8>>::new(1 << 20)));
        for _ in 0..IN_FLIGHT_REQUESTS_MAX {
            assert!(outbox.has_space());
            outbox.reserve();
        }
        assert!(!outbox.has_space());
        let outbox = Outbox::new(Rc::new(Buffers::<Vec<u8>>::new(1 << 20)));
        outbox.reply(reply(&vec![0; REPLY_BYTES_MAX]));
        assert!(!outbox.has_space());
        outbox.advance(1, Instant(0), |_| {});
        assert!(!outbox.has_space(), "bytes count until the whole response is sent");
        outbox.advance(REPLY_BYTES_MAX - 1, Instant(0), |_| {});
        assert!(outbox.has_space());
    }
}
