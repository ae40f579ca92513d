//! Cross-core messages, their queues and the responses that are pending.
//!
//! Messages for another core accumulate in a list, which the I/O layer transfers with one send and one wakeup. Messages
//! between two cores stay in order.
//!
//! A control message must not overtake, because a metadata image can move the partition of an earlier append. It lends
//! its priority to the messages before it instead. The I/O layer's tasks therefore have control priority, and other
//! messages wait for a task of normal priority on each of the two cores.
//!
//! A produce request takes one message to each core and one back. The results for a core are held in one list, which is
//! sent when a request has all its results or a batch fails. They therefore keep their order across requests, and no
//! failure is delayed. `SequenceGaps` depends on both.

use std::any::Any;
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

use base::io::Priority;
use base::{CoreId, PartitionKey, Signal, Verification};
use bytes::Bytes;
use rustc_hash::FxHashMap;
use slab::Slab;
use smallvec::SmallVec;
use storage::shard::{AppendError, Appended};

use super::registry::ComponentRegistry;
use crate::node::client::purgatory::produce::{AckErrors, Acks, AppendSink};
use crate::node::context::limits::CROSS_CORE_BYTES_MAX;
use crate::node::context::measure::counters::Counters;

/// Credit normally returns with the next results. From this amount on it is sent alone, so that it cannot block the
/// other core while results wait for a follower.
const HELD_CREDIT_MAX: usize = CROSS_CORE_BYTES_MAX / 8;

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
    /// What the partition's core must still check.
    pub checks: BatchChecks,
}

/// The facts that a connection's core adds to a produced batch, for the checks on the partition's core.
#[derive(Clone, Copy, Debug, Default)]
pub struct BatchChecks {
    /// For a transactional batch, the proof that the partition was added to the producer's transaction.
    pub verification: Option<Verification>,
    /// The result of the producer's previous batch was still unknown when this batch arrived.
    pub follows_forwarded_batch: bool,
    /// The request has `acks=1`, so the batch is acknowledged before the followers have it.
    pub is_leader_ack: bool,
}

/// The batches of one request for one core.
pub(crate) type CrossCoreAppends = SmallVec<[CrossCoreAppend; 1]>;

/// The final result of a [`CrossCoreAppend`].
#[derive(Debug)]
pub struct CrossCoreResult {
    /// The id of the produce request.
    pub op: usize,
    /// The index of the batch within the request.
    pub part: u32,
    /// The offsets of the batch, or why it was rejected.
    pub result: Result<Appended, AppendError>,
    /// Why the appended batch cannot be acknowledged, such as a replication timeout. Empty if it can be.
    pub errors: AckErrors,
}

/// A closure that is sent to another core and runs there.
pub(crate) type CoreTask = Box<dyn FnOnce(&ComponentRegistry) + Send>;

/// A message from one core to another.
pub enum CoreMessage {
    /// Asks the receiver to append its batches of one request.
    Append(CrossCoreAppends),
    /// Releases this many bytes from the receiver's in-flight budget.
    Credit(usize),
    /// The results of appends, in the order in which they completed.
    Appended {
        /// The results, which may belong to several requests.
        results: SmallVec<[CrossCoreResult; 1]>,
        /// The bytes to release from the receiver's in-flight budget.
        credit: usize,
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
    /// The number of batches without a result, for each produce request from the other core.
    unfinished: RefCell<FxHashMap<usize, usize>>,
    /// The results and the credit that have not been sent to the other core yet.
    held_results: RefCell<SmallVec<[CrossCoreResult; 1]>>,
    held_credit: Cell<usize>,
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
        if let CoreMessage::Append(appends) = &message {
            let bytes: usize = appends.iter().map(|append| append.batch.len()).sum();
            peer.in_flight_bytes.set(peer.in_flight_bytes.get() + bytes);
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

    pub(in crate::node) async fn until_received(&self, from: CoreId) {
        let peer = &self.peers[usize::from(from.0)];
        while peer.received.borrow().is_empty() {
            peer.arrived.wait().await;
        }
    }

    /// Registers a request from another core. Each of its batches must end in [`Self::return_result`].
    pub(in crate::node) fn expect_results(&self, from: CoreId, op: usize, batches: usize) {
        self.peers[usize::from(from.0)].unfinished.borrow_mut().insert(op, batches);
    }

    /// Returns the result of a batch to core `to`, with the `credit` that has not been returned for it yet.
    pub(in crate::node) fn return_result(&self, to: CoreId, result: CrossCoreResult, credit: usize) {
        let peer = &self.peers[usize::from(to.0)];
        let mut unfinished = peer.unfinished.borrow_mut();
        let batches = unfinished.get_mut(&result.op).expect("the request is registered");
        let mut held = peer.held_results.borrow_mut();

        *batches -= 1;
        if *batches == 0 {
            unfinished.remove(&result.op);
        } else if result.result.is_ok() && result.errors.is_empty() {
            held.push(result);
            return self.return_credit(to, credit);
        }

        held.push(result);
        let (results, credit) = (std::mem::take(&mut *held), peer.held_credit.take() + credit);
        self.send(to, CoreMessage::Appended { results, credit });
    }

    /// Releases `bytes` from the in-flight budget of core `to`, at the latest with the next results.
    pub(in crate::node) fn return_credit(&self, to: CoreId, bytes: usize) {
        let held = &self.peers[usize::from(to.0)].held_credit;
        held.set(held.get() + bytes);
        if held.get() >= HELD_CREDIT_MAX {
            self.send(to, CoreMessage::Credit(held.take()));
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

    pub(in crate::node) fn appended(&self, CrossCoreResult { op, part, result, errors }: CrossCoreResult) {
        let mut sinks = self.sinks.borrow_mut();
        let (sink, remaining) = sinks.get_mut(op).expect("the request is pending");
        let sink = sink.clone();
        *remaining -= 1;
        if *remaining == 0 {
            sinks.remove(op);
        }
        drop(sinks);
        sink.appended(part, result, &errors);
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

    use base::{LeaderEpoch, Offset};
    use storage::shard::Ticket;

    use super::*;
    use crate::node::client::purgatory::produce::AckError;

    #[test]
    fn cross_core_batches_count_as_in_flight_until_acknowledged() {
        let (mailbox, other) = (Mailbox::new(CoreId(0), 2, Rc::default()), CoreId(1));
        let batch = Bytes::from(vec![0; CROSS_CORE_BYTES_MAX]);
        let (acks, key) = (Acks::Leader, PartitionKey::default());
        let append = CrossCoreAppend { op: 0, part: 0, acks, key, batch, checks: BatchChecks::default() };
        mailbox.send(other, CoreMessage::Append(SmallVec::from_buf([append])));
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

    fn success(op: usize) -> CrossCoreResult {
        let appended = Appended {
            base_offset: Offset::ZERO,
            end: Offset::ZERO,
            log_start: Offset::ZERO,
            original_timestamp: None,
            ticket: Ticket::default(),
            leader_epoch: LeaderEpoch::default(),
        };
        CrossCoreResult { op, part: 0, result: Ok(appended), errors: AckErrors::new() }
    }

    /// Takes the messages for core 1, and returns the request ids of their results and their credit.
    fn take_sent(mailbox: &Mailbox) -> Vec<(Vec<usize>, usize)> {
        let sent = mailbox.peers[1].queue.take().into_iter().map(|message| match message {
            CoreMessage::Appended { results, credit } => {
                (results.iter().map(|result| result.op).collect(), credit)
            }
            CoreMessage::Credit(credit) => (Vec::new(), credit),
            _ => panic!("unexpected message"),
        });
        sent.collect()
    }

    #[test]
    fn held_results_keep_their_order_and_failures_are_not_held() {
        let (mailbox, other) = (Mailbox::new(CoreId(0), 2, Rc::default()), CoreId(1));
        mailbox.expect_results(other, 7, 4);
        mailbox.expect_results(other, 8, 1);

        mailbox.return_result(other, success(7), 10);
        mailbox.return_result(other, success(8), 10);
        assert_eq!(take_sent(&mailbox), [(vec![7, 8], 20)]);

        let errors = AckErrors::from_buf([(0, AckError::NotLeader)]);
        mailbox.return_result(other, CrossCoreResult { errors, ..success(7) }, 0);
        mailbox.return_result(other, CrossCoreResult { result: Err(AppendError::Moved), ..success(7) }, 10);
        assert_eq!(take_sent(&mailbox), [(vec![7], 0), (vec![7], 10)]);
    }

    #[test]
    fn credit_returns_while_results_wait_for_a_follower() {
        let mailbox = Mailbox::new(CoreId(0), 2, Rc::default());
        (0..CROSS_CORE_BYTES_MAX / 1024).for_each(|_| mailbox.return_credit(CoreId(1), 1024));
        assert_eq!(take_sent(&mailbox), vec![(Vec::<usize>::new(), HELD_CREDIT_MAX); 8]);
    }
}
