//! The state of produce requests that have been appended but not yet acknowledged.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

use smallvec::SmallVec;
use wire::ErrorCode;

use crate::base::{Bug, CoreId, Instant, LeaderEpoch, Offset, PartitionKey, planted};
use crate::io::Runtime;
use crate::node::connection::outbox::{Outbox, Slot};
use crate::node::connection::piece::Piece;
use crate::node::connection::reply::Reply;
use crate::shard::{AppendError, Appended, FrameTimes, Ticket};

/// The condition for acknowledging a produce request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Acks {
    /// `acks=1`: the batches are as durable on the leader as their topic requires. Also used for `acks=0`.
    Leader,
    /// `acks=all`: the batches are below the high watermark.
    All {
        /// When the request's `timeout_ms` expires.
        until: Instant,
    },
}

impl Acks {
    /// Derives the condition from the `acks` and `timeout_ms` of a request that arrived at `now`.
    pub(crate) fn of(acks: i16, timeout_ms: i32, now: Instant) -> Acks {
        let timeout = Duration::from_millis(timeout_ms.max(0).unsigned_abs().into());
        if acks == -1 && !planted(Bug::AcknowledgeAlone) {
            Acks::All { until: now.after(timeout) }
        } else {
            Acks::Leader
        }
    }
}

/// Why an appended batch cannot be acknowledged. The batch may still be committed, and the producer may retry it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Lack {
    /// `timeout_ms` expired before the whole ISR had the batch.
    Time,
    /// The ISR is smaller than `min.insync.replicas`.
    Replicas,
    /// This broker lost the leadership of the partition.
    Leader,
}

impl Lack {
    /// The error code for the produce response.
    pub(crate) fn code(self) -> ErrorCode {
        match self {
            Lack::Time => ErrorCode::RequestTimedOut,
            Lack::Replicas => ErrorCode::NotEnoughReplicasAfterAppend,
            Lack::Leader => ErrorCode::NotLeaderOrFollower,
        }
    }
}

/// The failed partitions of a produce request, each identified by the byte position of its result in the response.
pub(crate) type Lacks = SmallVec<[(u32, Lack); 1]>;

/// A batch that a produce request appended to one partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Appendee {
    pub(super) key: PartitionKey,
    /// The offset after the batch's last record.
    pub(super) end: Offset,
    /// The leader epoch in which the batch was appended.
    pub(super) epoch: LeaderEpoch,
    /// The byte position of the partition's result in the encoded response.
    pub(super) place: u32,
}

/// The batches that one produce request has appended on one core.
pub(crate) struct Taken {
    acks: Acks,
    ticket: Option<Ticket>,
    /// Filled only for `acks=all`.
    appended: SmallVec<[Appendee; 2]>,
}

impl Taken {
    /// Creates an empty set of appends.
    pub(crate) fn new(acks: Acks) -> Taken {
        Taken { acks, ticket: None, appended: SmallVec::new() }
    }

    /// Records an appended batch whose result starts at byte `position` of the response.
    pub(crate) fn add(&mut self, key: PartitionKey, appended: &Appended, position: usize) {
        self.ticket = self.ticket.max(Some(appended.ticket));
        if self.acks != Acks::Leader {
            let Appended { end, leader_epoch: epoch, .. } = *appended;
            self.appended.push(Appendee { key, end, epoch, place: position as u32 });
        }
    }

    /// Whether no batch was appended.
    pub(crate) fn is_empty(&self) -> bool {
        self.ticket.is_none()
    }

    /// The condition for acknowledging the request.
    pub(crate) fn acks(&self) -> Acks {
        self.acks
    }

    /// The ticket of the last journal frame that holds one of the batches.
    pub(crate) fn ticket(&self) -> Ticket {
        self.ticket.unwrap_or_default()
    }

    pub(super) fn appended(&self) -> &[Appendee] {
        &self.appended
    }
}

/// Collects the results of a produce request whose batches are appended on several cores.
pub trait AppendSink {
    /// Reports the outcome of one part of the request. `errors` lists failures that occurred after a successful append.
    fn appended(&self, part: u32, result: Result<Appended, AppendError>, errors: &Lacks);
}

/// The action to take when a produce request can be acknowledged.
pub(crate) enum Then<R: Runtime> {
    /// Sends the prepared response to the client.
    Reply(Rc<Outbox<Piece<R>>>, Slot, Reply<Piece<R>>),
    /// Completes the local part of a request that spans several cores.
    Part(Rc<dyn AppendSink>, u32, Appended),
    /// Sends the result to the core that received the request.
    Mail {
        /// The core that received the request.
        to: CoreId,
        /// The ID of the request on that core.
        op: usize,
        /// The index of this part within the request.
        part: u32,
        /// The batch size to release from that core's in-flight budget, or zero if it was already released.
        bytes: usize,
        /// The result of the append.
        appended: Appended,
    },
}

/// A produce request that awaits acknowledgement.
pub(crate) struct Waiting<R: Runtime> {
    /// The ticket of the last journal frame that holds one of the request's batches.
    pub(super) ticket: Ticket,
    /// When the batches were appended.
    pub(super) since: Instant,
    pub(super) then: Then<R>,
}

/// The journal frame whose requests are being acknowledged, for latency metrics.
#[derive(Clone, Copy)]
pub(super) struct Released {
    pub(super) times: FrameTimes,
    /// The number of the frame's requests acknowledged so far.
    pub(super) acks: u64,
}

/// A core's acknowledgement state, including the `acks=1` requests, which wait only for the local journal. Frames
/// become durable in order, so a FIFO queue suffices and a commit visits only the requests that it completes.
pub struct Acknowledgements<R: Runtime> {
    pub(super) line: RefCell<VecDeque<Waiting<R>>>,
    pub(super) touched: RefCell<Vec<Rc<Outbox<Piece<R>>>>>,
    pub(super) frame: Cell<Option<Released>>,
    /// The ticket of the last frame recorded in the flush metrics.
    pub(super) counted: Cell<u64>,
}

impl<R: Runtime> Default for Acknowledgements<R> {
    fn default() -> Self {
        Acknowledgements {
            line: Default::default(),
            touched: Default::default(),
            frame: Default::default(),
            counted: Default::default(),
        }
    }
}
