//! The state of produce requests that have been appended but not yet acknowledged.

use std::rc::Rc;
use std::time::Duration;

use base::io::Runtime;
use base::{Bug, CoreId, Instant, LeaderEpoch, Offset, PartitionKey, planted};
use smallvec::SmallVec;
use storage::shard::{AppendError, Appended, FrameTimes, Ticket};
use wire::ErrorCode;

use crate::node::client::admission::permit::ProducePermit;
use crate::node::client::connection::outbox::{Outbox, ResponseSlot};
use crate::node::client::connection::piece::RecordBytes;
use crate::node::client::connection::reply::Reply;
use crate::node::client::connection::sequence_gaps::{BatchSequence, Rejected};

/// The condition for acknowledging a produce request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Acks {
    /// `acks=0`: like `acks=1`, but only to release the request's capacity.
    None,
    /// `acks=1`: the batches are as durable on the leader as their topic requires.
    Leader,
    /// `acks=all`: the batches are below the high watermark.
    All {
        /// When the request's `timeout_ms` expires.
        deadline: Instant,
    },
}

impl Acks {
    /// Derives the condition from the `acks` and `timeout_ms` of a request that arrived at `now`.
    pub(crate) fn from_request(acks: i16, timeout_ms: i32, now: Instant) -> Acks {
        let timeout = Duration::from_millis(timeout_ms.max(0).unsigned_abs().into());
        if acks == -1 && !planted(Bug::AcknowledgeAlone) {
            Acks::All { deadline: now.after(timeout) }
        } else if acks == 0 {
            Acks::None
        } else {
            Acks::Leader
        }
    }

    #[inline]
    pub(crate) fn awaits_followers(self) -> bool {
        matches!(self, Acks::All { .. })
    }
}

/// Why an appended batch cannot be acknowledged. The batch may still be committed, and the producer may retry it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AckError {
    /// `timeout_ms` expired before the whole ISR had the batch.
    TimedOut,
    /// The ISR is smaller than `min.insync.replicas`.
    NotEnoughReplicas,
    /// This broker lost the leadership of the partition.
    NotLeader,
}

impl AckError {
    /// The error code for the produce response.
    pub(crate) fn code(self) -> ErrorCode {
        match self {
            AckError::TimedOut => ErrorCode::RequestTimedOut,
            AckError::NotEnoughReplicas => ErrorCode::NotEnoughReplicasAfterAppend,
            AckError::NotLeader => ErrorCode::NotLeaderOrFollower,
        }
    }
}

/// The failed partitions of a produce request, each identified by the byte position of its result in the response.
pub(crate) type AckErrors = SmallVec<[(u32, AckError); 1]>;

/// A batch that a produce request appended to one partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct AppendedPartition {
    pub(in crate::node) key: PartitionKey,
    /// The offset after the batch's last record.
    pub(super) end: Offset,
    /// The leader epoch in which the batch was appended.
    pub(super) epoch: LeaderEpoch,
    /// The byte position of the partition's result in the encoded response.
    pub(super) position: u32,
    /// Set if the batch is idempotent and its connection is on this core.
    pub(super) sequence: Option<BatchSequence>,
}

/// The batches that one produce request has appended on one core.
pub(crate) struct ProduceAppends {
    acks: Acks,
    ticket: Option<Ticket>,
    appended: SmallVec<[AppendedPartition; 2]>,
}

impl ProduceAppends {
    /// Creates an empty set of appends.
    pub(crate) fn new(acks: Acks) -> ProduceAppends {
        ProduceAppends { acks, ticket: None, appended: SmallVec::new() }
    }

    /// Records an appended batch whose result starts at byte `position` of the response.
    #[inline]
    pub(crate) fn add(
        &mut self,
        key: PartitionKey,
        appended: &Appended,
        position: usize,
        sequence: Option<BatchSequence>,
    ) {
        self.ticket = Some(self.ticket().max(appended.ticket));

        let Appended { end, leader_epoch: epoch, .. } = *appended;
        self.appended.push(AppendedPartition { key, end, epoch, position: position as u32, sequence });
    }

    /// Whether no batch was appended.
    pub(crate) fn is_empty(&self) -> bool {
        self.ticket.is_none()
    }

    /// The condition for acknowledging the request.
    pub(crate) fn acks(&self) -> Acks {
        self.acks
    }

    /// Returns the journal position that must be durable before all the batches can be acknowledged.
    pub(crate) fn ticket(&self) -> Ticket {
        self.ticket.unwrap_or_default()
    }

    pub(in crate::node) fn appended(&self) -> &[AppendedPartition] {
        &self.appended
    }
}

/// Collects the results of a produce request whose batches are appended on several cores.
pub trait AppendSink {
    /// Reports the outcome of one part of the request. `errors` lists failures that occurred after a successful append.
    fn appended(&self, part: u32, result: Result<Appended, AppendError>, errors: &AckErrors);
}

/// The action to take when a produce request can be acknowledged.
#[expect(clippy::large_enum_variant, reason = "boxing the reply would allocate for every produce request")]
pub(crate) enum ProduceCompletion<R: Runtime> {
    /// Sends the prepared response to the client.
    Reply(Rc<Outbox<RecordBytes<R>>>, ResponseSlot, Reply<RecordBytes<R>>, Option<ProducePermit>),
    /// Only ends the admission of a request with `acks=0`.
    NoReply(ProducePermit),
    /// Completes the local part of a request that spans several cores.
    Part(Rc<Outbox<RecordBytes<R>>>, Rc<dyn AppendSink>, u32, Appended),
    /// Sends the result to the core that received the request.
    CrossCore {
        /// The core that received the request.
        to: CoreId,
        /// The ID of the request on that core.
        op: usize,
        /// The index of this part within the request.
        part: u32,
        /// The bytes to release from the in-flight budget of core `to`: the size of the batch, or zero if they were
        /// already released.
        bytes: usize,
        /// The result of the append.
        appended: Appended,
    },
}

/// A produce request that awaits acknowledgement.
pub(crate) struct UnackedProduce<R: Runtime> {
    /// The journal position that must be durable before the request's batches can be acknowledged.
    pub(super) ticket: Ticket,
    /// When the batches were appended.
    pub(super) appended_at: Instant,
    /// The partitions that the request appended to. Empty with `acks=all`, because the watch lists have them.
    pub(super) partitions: SmallVec<[PartitionKey; 2]>,
    pub(super) completion: ProduceCompletion<R>,
}

/// A produce request that waits for high watermarks.
pub(crate) trait WaitingProduce {
    /// Called as soon as a batch loses its leader, because the request may still wait for other partitions.
    fn record_lost_leader(&self, batch: Option<BatchSequence>);
}

impl<R: Runtime> WaitingProduce for UnackedProduce<R> {
    fn record_lost_leader(&self, batch: Option<BatchSequence>) {
        if let ProduceCompletion::Reply(outbox, ..) | ProduceCompletion::Part(outbox, ..) = &self.completion {
            outbox.reject_batch(batch, AckError::NotLeader.code(), Rejected::Later);
        }
    }
}

/// The journal frame whose requests are being acknowledged, for latency metrics.
#[derive(Clone, Copy)]
pub(super) struct AckedFrame {
    pub(super) ticket: Ticket,
    pub(super) times: FrameTimes,
    /// The number of the frame's requests acknowledged so far.
    pub(super) acks: u64,
}
