//! Forwards produced batches to the cores that own their partitions.
//!
//! The response is encoded immediately, with placeholders for the remote results. A partition result has a fixed
//! layout, so each is overwritten in place when its core replies. The response is sent after the last reply.
//!
//! The batches for one core are copied into one buffer. Lending the receive buffer instead would let a core with a slow
//! disk hold the receive memory of all other cores.

use std::borrow::Cow;
use std::cell::{Cell, RefCell};
use std::rc::Rc;

use base::io::Runtime;
use base::{CoreId, Instant, LeaderEpoch, Offset, PartitionKey};
use bytes::Bytes;
use smallvec::SmallVec;
use storage::shard::{AppendError, Appended};
use wire::{ErrorCode, Writer};

use crate::node::client::admission::permit::ProducePermit;
use crate::node::client::connection::forwarded_batches::ForwardedBatch;
use crate::node::client::connection::outbox::{Outbox, ResponseSlot};
use crate::node::client::connection::piece::RecordBytes;
use crate::node::client::connection::reply::Reply;
use crate::node::client::connection::sequence_gaps::{BatchSequence, Rejected};
use crate::node::client::errors;
use crate::node::client::purgatory::produce::{
    AckError, AckErrors, Acks, AppendSink, ProduceAppends, ProduceCompletion,
};
use crate::node::context::mailbox::message::{BatchChecks, CoreMessage, CrossCoreAppend};
use crate::node::context::measure::counters::{CloseReason, Counters};
use crate::node::context::measure::stages::{ResponseTiming, Stage};
use crate::node::core::Core;

/// The part number for all batches of a request that are appended on the connection's own core. Each batch for
/// another core has its own part number.
const LOCAL_PART: u32 = u32::MAX;

/// A placeholder in the response for a result from another core.
pub(crate) struct RemotePart {
    /// The byte position of the partition's result in the encoded response.
    pub(crate) position: usize,
    /// The log append time in milliseconds, or -1 if the topic uses `CreateTime`.
    pub(crate) append_time: i64,
    /// `None` unless the batch is idempotent.
    pub(crate) forwarded: Option<ForwardedBatch>,
}

impl RemotePart {
    fn sequence(&self) -> Option<BatchSequence> {
        self.forwarded.as_ref().map(|batch| batch.sequence)
    }
}

/// A validated batch whose partition is on another core.
pub(crate) struct RemoteBatch<'a> {
    pub(crate) owner: CoreId,
    pub(crate) key: PartitionKey,
    pub(crate) batch: Cow<'a, [u8]>,
    pub(crate) checks: BatchChecks,
}

/// Batches of one request that belong to other cores.
#[derive(Default)]
pub(crate) struct RemoteAppends<'a> {
    /// Each batch with its index in `parts`.
    batches: SmallVec<[(u32, RemoteBatch<'a>); 4]>,
    parts: SmallVec<[RemotePart; 4]>,
}

impl<'a> RemoteAppends<'a> {
    pub(crate) fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }

    /// Adds a batch. The caller must have waited for the in-flight budget of the batch's core.
    pub(crate) fn add(&mut self, batch: RemoteBatch<'a>, part: RemotePart) {
        self.batches.push((self.parts.len() as u32, batch));
        self.parts.push(part);
    }

    /// Sends the batches to their cores. The response is sent when all local and remote appends have completed.
    #[expect(clippy::too_many_arguments, reason = "takes over all remaining state of the request")]
    pub(crate) fn send<R: Runtime>(
        mut self,
        core: &Core<R>,
        out: &Rc<Outbox<RecordBytes<R>>>,
        slot: Option<ResponseSlot>,
        version: i16,
        writer: Writer,
        local_appends: &ProduceAppends,
        has_errors: bool,
        permit: Option<ProducePermit>,
    ) {
        let parts = self.parts.len() as u32;
        let pending = Rc::new(PendingProduce {
            runtime: core.runtime.clone(),
            counters: core.counters.clone(),
            out: out.clone(),
            slot,
            version,
            arrived: out.arrived(),
            head: RefCell::new(writer.into_head()),
            parts: self.parts,
            remaining: Cell::new(parts + u32::from(!local_appends.is_empty())),
            has_errors: Cell::new(has_errors),
            permit: Cell::new(permit),
            has_succeeded: Cell::new(false),
        });

        let op = core.context.mailbox.register_request(pending.clone(), parts);
        self.batches.sort_unstable_by_key(|(part, remote)| (remote.owner.0, *part));
        for batches in self.batches.chunk_by_mut(|a, b| a.1.owner == b.1.owner) {
            send_to_owner(core, op, local_appends.acks(), batches);
        }

        if !local_appends.is_empty() {
            let local = Appended {
                base_offset: Offset::ZERO,
                end: Offset::ZERO,
                log_start: Offset::ZERO,
                original_timestamp: None,
                ticket: local_appends.ticket(),
                leader_epoch: LeaderEpoch::default(),
            };
            core.replicas.acknowledge(
                local_appends,
                core.monotonic(),
                ProduceCompletion::Part(out.clone(), pending, LOCAL_PART, local),
            );
        }
    }
}

/// Sends one core's batches of request `op` in one message.
fn send_to_owner<R: Runtime>(core: &Core<R>, op: usize, acks: Acks, batches: &mut [(u32, RemoteBatch<'_>)]) {
    let borrowed = batches.iter().filter_map(|(_, remote)| match &remote.batch {
        Cow::Borrowed(batch) => Some(*batch),
        Cow::Owned(_) => None,
    });
    let mut copies = Vec::<u8>::with_capacity(borrowed.clone().map(<[u8]>::len).sum());
    borrowed.for_each(|batch| copies.extend_from_slice(batch));
    core.counters.record_bytes_copied.add(copies.len() as u64);

    let (owner, mut copies) = (batches[0].1.owner, Bytes::from(copies));
    let appends = batches.iter_mut().map(|(part, remote)| {
        let batch = match std::mem::take(&mut remote.batch) {
            Cow::Borrowed(batch) => copies.split_to(batch.len()),
            Cow::Owned(batch) => Bytes::from(batch),
        };
        CrossCoreAppend { op, part: *part, acks, key: remote.key, batch, checks: remote.checks }
    });
    core.context.mailbox.send(owner, CoreMessage::Append(appends.collect()));
}

/// A Produce request that is waiting for results from other cores.
struct PendingProduce<R: Runtime> {
    runtime: R,
    counters: Rc<Counters>,
    out: Rc<Outbox<RecordBytes<R>>>,
    slot: Option<ResponseSlot>,
    version: i16,
    arrived: Instant,
    head: RefCell<Vec<u8>>,
    parts: SmallVec<[RemotePart; 4]>,
    remaining: Cell<u32>,
    has_errors: Cell<bool>,
    permit: Cell<Option<ProducePermit>>,
    /// Whether any part has succeeded.
    has_succeeded: Cell<bool>,
}

impl<R: Runtime> AppendSink for PendingProduce<R> {
    fn appended(&self, part: u32, result: Result<Appended, AppendError>, failures: &AckErrors) {
        if part == LOCAL_PART && result.is_err() {
            // The local journal failed, but the response already reports the local batches as successful. Close the
            // connection instead of sending that response.
            self.out.close(CloseReason::Offline);
        } else if part != LOCAL_PART {
            self.fill(&self.parts[part as usize], &result);
            self.counters.produce_errors.add(u64::from(result.is_err()));
        }
        for (position, failure) in failures {
            let remote = self.parts.get(part as usize);
            if *failure == AckError::NotLeader {
                self.out.reject_batch(remote.and_then(RemotePart::sequence), failure.code(), Rejected::Later);
            }

            // Another core does not know where its result goes in the response, so use the position that was stored
            // when the batch was forwarded.
            let position = remote.map_or(*position as usize, |part| part.position);
            self.overwrite(position + size_of::<i32>(), &failure.code().code().to_be_bytes());
            self.counters.produce_errors.add(1);
        }
        if result.is_err() {
            self.has_errors.set(true);
        } else if failures.is_empty() {
            self.has_succeeded.set(true);
        }
        self.remaining.set(self.remaining.get() - 1);
        if self.remaining.get() == 0 {
            self.finish();
        }
    }
}

impl<R: Runtime> PendingProduce<R> {
    fn overwrite(&self, at: usize, bytes: &[u8]) {
        self.head.borrow_mut()[at..at + bytes.len()].copy_from_slice(bytes);
    }

    fn fill(&self, part: &RemotePart, result: &Result<Appended, AppendError>) {
        let (code, base, time, start) = match result {
            Ok(a) => {
                // The batch is stored, but the producer must retry it together with a rejected one before it.
                let cause = self.out.sequence_gaps.on_result(part.sequence());
                let code = cause.map_or(ErrorCode::None, |cause| {
                    self.out.reject_batch(part.sequence(), cause, Rejected::Later)
                });
                (code, a.base_offset.0, log_append_time(a, part.append_time), a.log_start.0)
            }
            Err(error) => (
                self.out.reject_batch(part.sequence(), errors::from_append_error(error), Rejected::Later),
                -1,
                -1,
                -1,
            ),
        };
        let mut at = part.position + size_of::<i32>();
        let mut put = |bytes: &[u8]| {
            self.overwrite(at, bytes);
            at += bytes.len();
        };
        put(&code.code().to_be_bytes());
        put(&base.to_be_bytes());
        if self.version >= 2 {
            put(&time.to_be_bytes());
        }
        if self.version >= 5 {
            put(&start.to_be_bytes());
        }
    }

    fn finish(&self) {
        let now = self.runtime.monotonic();
        if let Some(permit) = self.permit.take().filter(|_| self.has_succeeded.get()) {
            permit.drained(now);
        }

        let writer = Writer::with_buffer(self.head.take());
        match self.slot {
            Some(slot) => self.out.complete(slot, Reply::new(writer).timed(timed(self.arrived, now))),
            None => self.out.buffers().recycle_writer(writer),
        }
        if self.slot.is_none() && self.has_errors.get() {
            self.out.close(CloseReason::SilentError);
        }
        self.out.flush();
    }
}

/// Returns the timestamps needed to record the `acknowledge` and `total` latencies of a Produce request whose
/// response became ready at `since`.
pub(crate) fn timed(arrived: Instant, since: Instant) -> ResponseTiming {
    ResponseTiming { last: Stage::ProduceAcknowledge, total: Stage::ProduceTotal, arrived, since }
}

/// Returns `log_append_time_ms` for the response: -1 if the topic uses `CreateTime`, and the time of the original
/// append if the batch is a retry.
pub(crate) fn log_append_time(appended: &Appended, append_time: i64) -> i64 {
    if append_time == -1 { -1 } else { appended.original_timestamp.unwrap_or(append_time) }
}
