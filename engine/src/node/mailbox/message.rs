//! Cross-core messages, their queues and the responses that are pending.
//!
//! Messages for another core accumulate in a list, which the I/O layer transfers with one send and one wakeup. Messages
//! between two cores stay in order.
//!
//! A control message must not overtake, because a metadata image can move the partition of an earlier append. It lends
//! its priority to the messages before it instead. The I/O layer's tasks therefore have control priority, and other
//! messages wait for a task of normal priority on each of the two cores.

use std::any::Any;
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

use base::io::Priority;
use base::{CoreId, PartitionKey, Signal, Verification};
use bytes::Bytes;
use slab::Slab;
use storage::shard::{AppendError, Appended};

use super::registry::ComponentRegistry;
use crate::node::limits::CROSS_CORE_BYTES_MAX;
use crate::node::measure::counters::Counters;
use crate::node::purgatory::produce::{AckErrors, Acks, AppendSink};

/// A batch to be appended on another core.
#[derive(Debug)]
pub struct CrossCoreAppend {
    /// The id of the produce request on the sending core.
    pub op: usize,
    /// The index of this batch within the request.
    pub part: u32,
    /// The acknowledgement level that the producer requested.
    pub acks: Acks,
    /// The partition.
    pub key: PartitionKey,
    /// One complete, validated record batch.
    pub batch: Bytes,
    /// For a transactional batch, the proof that the partition was added to the producer's transaction.
    pub verification: Option<Verification>,
}

/// A closure that is sent to another core and runs there.
pub(crate) type CoreTask = Box<dyn FnOnce(&ComponentRegistry) + Send>;

/// A message from one core to another.
pub enum CoreMessage {
    /// Asks the receiver to append a batch.
    Append(CrossCoreAppend),
    /// Reports that batches of this total size have been appended, so that the core that sent them can release the
    /// bytes from its in-flight budget. The results of the appends follow in separate messages.
    Credit(usize),
    /// The final result of an append: the batch can be acknowledged, or was rejected.
    Appended {
        /// The id of the produce request.
        op: usize,
        /// The index of the batch within the request.
        part: u32,
        /// The bytes to release from the requesting core's in-flight budget: the size of the batch, or 0 if a
        /// [`CoreMessage::Credit`] has already released them.
        bytes: usize,
        /// The offsets of the batch, or the error.
        result: Result<Appended, AppendError>,
        /// Why the appended batch cannot be acknowledged, such as a replication timeout. Empty if it can be.
        lacks: AckErrors,
    },
    /// Notifies a core that the record buffers that it lent under this id are no longer in use and can be released.
    Release(usize),
    /// Runs a closure on the receiving core.
    Run(CoreTask),
    /// The result of the cross-core call with this id.
    Return(usize, Box<dyn Any + Send>),
    /// Follows a control message, and makes the receiver handle all earlier messages with control priority.
    Expedite,
}

/// One core's queued cross-core messages and pending responses.
pub struct Mailbox {
    id: CoreId,
    counters: Rc<Counters>,
    peers: Vec<CoreChannel>,
    sinks: RefCell<Slab<(Rc<dyn AppendSink>, u32)>>,
    calls: RefCell<Slab<Rc<PendingCall>>>,
}

#[derive(Default)]
struct CoreChannel {
    queue: RefCell<Vec<CoreMessage>>,
    filled: Signal,
    transfer_due: Signal,
    /// The messages from the other core that have not been handled yet.
    received: RefCell<VecDeque<CoreMessage>>,
    arrived: Signal,
    /// The bytes that were sent to the other core and that it has not acknowledged. They include batches and the
    /// tasks sent with `send_counted`.
    in_flight_bytes: Cell<usize>,
    credited: Signal,
}

#[derive(Default)]
struct PendingCall {
    value: RefCell<Option<Box<dyn Any + Send>>>,
    returned: Signal,
}

impl Mailbox {
    pub(crate) fn new(id: CoreId, cores: u16, counters: Rc<Counters>) -> Mailbox {
        Mailbox {
            id,
            counters,
            peers: (0..cores).map(|_| CoreChannel::default()).collect(),
            sinks: RefCell::new(Slab::new()),
            calls: RefCell::new(Slab::new()),
        }
    }

    /// Queues a message for another core. Queued messages are transferred together.
    ///
    /// # Panics
    /// Panics if `to` is this core.
    pub fn send(&self, to: CoreId, message: CoreMessage) {
        assert_ne!(to, self.id, "a core must not send a message to itself");
        let peer = &self.peers[usize::from(to.0)];
        if let CoreMessage::Append(append) = &message {
            peer.in_flight_bytes.set(peer.in_flight_bytes.get() + append.batch.len());
        }
        peer.queue.borrow_mut().push(message);
        peer.filled.notify();
    }

    /// Like [`Self::send`]. A control message waits for the earlier messages to that core, but not for other tasks.
    pub(in crate::node) fn send_with(&self, priority: Priority, to: CoreId, message: CoreMessage) {
        self.send(to, message);
        if priority == Priority::Control {
            self.send(to, CoreMessage::Expedite);
            self.peers[usize::from(to.0)].transfer_due.notify();
        }
    }

    /// Sends a task to another core, and charges `bytes` to the in-flight budget for that core. The task must release
    /// those bytes by sending back a [`CoreMessage::Credit`].
    pub(crate) fn send_counted(&self, to: CoreId, bytes: usize, task: CoreTask) {
        let peer = &self.peers[usize::from(to.0)];
        peer.in_flight_bytes.set(peer.in_flight_bytes.get() + bytes);
        self.send(to, CoreMessage::Run(task));
    }

    /// The number of queued messages for all cores.
    #[must_use]
    pub fn queued(&self) -> usize {
        self.peers.iter().map(|peer| peer.queue.borrow().len()).sum()
    }

    /// Starts one transfer per round of the run queue, so that the messages of that round share it. Never returns.
    pub(in crate::node) async fn schedule_transfers(&self, to: CoreId) {
        let peer = &self.peers[usize::from(to.0)];
        loop {
            peer.transfer_due.notify();
            peer.filled.wait().await;
        }
    }

    /// Waits until messages are due for a core, and takes all of them. Call this with control priority.
    pub async fn outgoing(&self, to: CoreId) -> Vec<CoreMessage> {
        let peer = &self.peers[usize::from(to.0)];
        loop {
            let wait = peer.transfer_due.wait();
            let list = std::mem::take(&mut *peer.queue.borrow_mut());
            if !list.is_empty() {
                self.counters.mails_sent.add(1);
                self.counters.core_messages.add(list.len() as u64);
                return list;
            }
            wait.await;
        }
    }

    pub(in crate::node) fn push_received(&self, from: CoreId, messages: Vec<CoreMessage>) {
        let peer = &self.peers[usize::from(from.0)];
        let mut received = peer.received.borrow_mut();
        if received.is_empty() {
            *received = messages.into();
        } else {
            received.extend(messages);
        }
        peer.arrived.notify();
    }

    pub(in crate::node) fn try_receive(&self, from: CoreId) -> Option<CoreMessage> {
        self.peers[usize::from(from.0)].received.borrow_mut().pop_front()
    }

    pub(in crate::node) async fn receive(&self, from: CoreId) -> CoreMessage {
        loop {
            if let Some(message) = self.try_receive(from) {
                return message;
            }
            self.peers[usize::from(from.0)].arrived.wait().await;
        }
    }

    /// Waits until the unacknowledged bytes sent to core `to` are below the limit. A core whose journal is full
    /// applies backpressure by withholding its acknowledgements.
    pub async fn until_space(&self, to: CoreId) {
        let peer = &self.peers[usize::from(to.0)];
        while peer.in_flight_bytes.get() >= CROSS_CORE_BYTES_MAX {
            peer.credited.wait().await;
        }
    }

    /// Registers a call to another core and returns its id.
    pub(in crate::node) fn begin_call(&self) -> usize {
        self.calls.borrow_mut().insert(Rc::default())
    }

    /// Waits for the result of a call.
    pub(in crate::node) async fn call_result(&self, id: usize) -> Box<dyn Any + Send> {
        let call = self.calls.borrow()[id].clone();
        loop {
            let wait = call.returned.wait();
            if let Some(value) = call.value.take() {
                self.calls.borrow_mut().remove(id);
                return value;
            }
            wait.await;
        }
    }

    /// Passes the result of a call to the task that waits for it.
    pub(in crate::node) fn complete_call(&self, id: usize, value: Box<dyn Any + Send>) {
        let call = self.calls.borrow().get(id).cloned().expect("the call is pending");
        call.value.replace(Some(value));
        call.returned.notify();
    }

    pub(in crate::node) fn credit(&self, by: CoreId, bytes: usize) {
        let peer = &self.peers[usize::from(by.0)];
        let before = peer.in_flight_bytes.get();
        peer.in_flight_bytes
            .set(before.checked_sub(bytes).expect("credit never exceeds the bytes in flight"));
        if before >= CROSS_CORE_BYTES_MAX {
            peer.credited.notify();
        }
    }

    /// Registers a produce request that expects `parts` append results. Returns the id that identifies the request in
    /// cross-core messages.
    pub fn register_request(&self, sink: Rc<dyn AppendSink>, parts: u32) -> usize {
        self.sinks.borrow_mut().insert((sink, parts))
    }

    pub(in crate::node) fn appended(
        &self,
        op: usize,
        part: u32,
        result: Result<Appended, AppendError>,
        lacks: &AckErrors,
    ) {
        let mut sinks = self.sinks.borrow_mut();
        let (sink, remaining) = sinks.get_mut(op).expect("the request is pending");
        let sink = sink.clone();
        *remaining -= 1;
        if *remaining == 0 {
            sinks.remove(op);
        }
        drop(sinks);
        sink.appended(part, result, lacks);
    }
}

/// Creates a task that runs on the target core's component of type `C`.
pub(in crate::node) fn core_task<C: 'static>(work: impl FnOnce(&Rc<C>) + Send + 'static) -> CoreTask {
    Box::new(move |components| work(&components.get()))
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Poll, Waker};

    use super::*;

    #[test]
    fn cross_core_batches_count_as_in_flight_until_acknowledged() {
        let (mailbox, other) = (Mailbox::new(CoreId(0), 2, Rc::default()), CoreId(1));
        let batch = Bytes::from(vec![0; CROSS_CORE_BYTES_MAX]);
        let (acks, key) = (Acks::Leader, PartitionKey::default());
        mailbox.send(
            other,
            CoreMessage::Append(CrossCoreAppend { op: 0, part: 0, acks, key, batch, verification: None }),
        );
        let mut space = pin!(mailbox.until_space(other));
        let mut poll = || space.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        assert_eq!(poll(), Poll::Pending);
        // Simulate a batch that has reached the other core but has not been appended there yet.
        mailbox.peers[1].queue.borrow_mut().clear();
        assert_eq!(poll(), Poll::Pending);
        mailbox.credit(other, CROSS_CORE_BYTES_MAX);
        assert_eq!(poll(), Poll::Ready(()));
    }

    #[test]
    fn bytes_charged_for_a_task_count_as_in_flight_until_a_credit_message_arrives() {
        let (mailbox, other) = (Mailbox::new(CoreId(0), 2, Rc::default()), CoreId(1));
        (0..2).for_each(|_| mailbox.send_counted(other, CROSS_CORE_BYTES_MAX / 2, Box::new(|_| ())));
        let mut space = pin!(mailbox.until_space(other));
        let mut poll = || space.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        assert_eq!(poll(), Poll::Pending);
        mailbox.credit(other, CROSS_CORE_BYTES_MAX / 2);
        assert_eq!(poll(), Poll::Ready(()));
    }
}
