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
            if let Some(next) = self.take_if(|_| true) {
                return next;
            }
            changed.await;
        }
    }

    /// Removes the next message if there is one, and if `is_wanted` accepts it.
    pub(super) fn take_if(
        &self,
        is_wanted: impl FnOnce(&RaftMessage) -> bool,
    ) -> Option<(NodeId, RaftMessage)> {
        let (from, message, bytes) =
            self.queue.borrow_mut().pop_front_if(|(_, message, _)| is_wanted(message))?;
        self.bytes.set(self.bytes.get() - bytes);
        self.changed.notify();
        Some((from, message))
    }
}
