//! Queues incoming Raft messages for the voter. The voter may be waiting for a slow disk, which must not delay other
//! inter-broker messages.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;

use base::{NodeId, Signal};
use cluster::quorum::RaftMessage;

/// The queue size at which backpressure starts. In addition to the queue, each sending broker can have this many
/// bytes in flight.
const QUEUED_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Incoming Raft messages, in arrival order.
#[derive(Default)]
pub(in crate::node) struct RaftInbox {
    queue: RefCell<VecDeque<(NodeId, RaftMessage, usize)>>,
    bytes: Cell<usize>,
    changed: Signal,
}

impl RaftInbox {
    /// Queues a message whose encoded size is `bytes`. Waits while the queue is full.
    pub(super) async fn push(&self, from: NodeId, message: RaftMessage, bytes: usize) {
        loop {
            let changed = self.changed.wait();
            if self.bytes.get() < QUEUED_BYTES_MAX {
                break;
            }
            changed.await;
        }
        self.bytes.set(self.bytes.get() + bytes);
        self.queue.borrow_mut().push_back((from, message, bytes));
        self.changed.notify();
    }

    /// Waits for the next message, and returns it with its sender.
    pub(super) async fn next(&self) -> (NodeId, RaftMessage) {
        loop {
            let changed = self.changed.wait();
            let next = self.queue.borrow_mut().pop_front();
            if let Some((from, message, bytes)) = next {
                self.bytes.set(self.bytes.get() - bytes);
                self.changed.notify();
                return (from, message);
            }
            changed.await;
        }
    }
}
