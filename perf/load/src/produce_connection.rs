//! A producer's connection to one broker, and its requests in flight.

use std::collections::VecDeque;
use std::rc::Rc;

use wire::{ApiKey, Message, Reader, Records, RequestHeader, ResponseHeader, produce};

use super::LoadError;
use super::batch::Batch;
use super::plan::Acks;
use super::produce_request::{self, BatchResult};
use super::run::RunContext;
use super::socket::{Socket, SocketError};
use super::throttle::ThrottleMeter;

/// From this version on, a broker responds at once and then mutes the connection for the throttle time (KIP-219).
const CLIENT_THROTTLES_FROM: i16 = 6;

/// A connection that was unused for this long may have been closed for being idle. It is below any practical
/// `connections.max.idle.ms`, and above the time in which a broker rejects a request with `acks=0`.
const IDLE_MIN_NS: u64 = 500_000_000;

/// A request on a connection that is already closed fails within one round trip. A request that waited longer than
/// this had reached a broker that did not respond.
const RESET_DELAY_MAX_NS: u64 = 500_000_000;

/// A Produce request that awaits its response.
#[derive(Debug)]
pub(super) struct InflightRequest {
    correlation_id: i32,
    pub(super) sent_ns: u64,
    /// The request's batches, at most one per partition, in ascending partition order.
    pub(super) batches: Vec<Batch>,
}

impl InflightRequest {
    pub(super) fn batch(&self, partition: usize) -> Option<&Batch> {
        self.batches
            .binary_search_by_key(&partition, |batch| batch.partition)
            .ok()
            .map(|at| &self.batches[at])
    }
}

/// The connection to one leader.
#[derive(Debug)]
pub(super) struct ProduceConnection {
    pub(super) socket: Socket,
    pub(super) inflight: VecDeque<InflightRequest>,
    /// The time since which the connection has been able to accept a request.
    pub(super) free_ns: u64,
    /// When the connection was opened, or a request on it last completed. With `acks=0`, sending completes a request.
    pub(super) used_ns: u64,
    correlation_id: i32,
    /// In a closed loop, the position in the round-robin order of this leader's partitions.
    pub(super) turn: usize,
    /// The end of a throttle or retry backoff. Until then, no queued batch is sent and no request times out.
    pub(super) backoff_until_ns: u64,
    /// When a request last timed out without the connection being closed. Any response resets it to 0.
    pub(super) timed_out_ns: u64,
    /// Partitions whose batches may not be sent until this connection's next response arrives, so that their batches
    /// stay in order.
    pub(super) held: Vec<usize>,
}

impl ProduceConnection {
    pub(super) fn new(socket: Socket, turn: usize, now_ns: u64) -> ProduceConnection {
        ProduceConnection {
            socket,
            inflight: VecDeque::new(),
            free_ns: now_ns,
            used_ns: now_ns,
            correlation_id: 0,
            turn,
            backoff_until_ns: 0,
            timed_out_ns: 0,
            held: Vec::new(),
        }
    }

    /// Returns since when the connection has been waiting for a response.
    pub(super) fn unanswered_since_ns(&self) -> Option<u64> {
        self.inflight.front().map(|oldest| oldest.sent_ns.max(self.backoff_until_ns))
    }

    /// Whether an idle timeout can explain that the other side closed the connection at `now_ns`.
    pub(super) fn was_idle(&self, acks: Acks, now_ns: u64) -> bool {
        let was_unused_at = |time_ns: u64| time_ns >= self.used_ns + IDLE_MIN_NS;
        match self.inflight.front() {
            // The request crossed the close, or a load balancer had dropped the connection silently.
            Some(oldest) => {
                let has_failed_at_once =
                    self.timed_out_ns == 0 && now_ns < oldest.sent_ns + RESET_DELAY_MAX_NS;
                has_failed_at_once && was_unused_at(oldest.sent_ns)
            }
            // Closing the connection is the broker's only way to reject a request with `acks=0`.
            None if acks == Acks::None => self.socket.has_sent_all() && was_unused_at(now_ns),
            None => true,
        }
    }

    /// Returns when the oldest request times out. With a single broker there is no timeout, because there is no other
    /// leader to try.
    pub(super) fn deadline_ns(&self, run: &RunContext) -> u64 {
        match self.unanswered_since_ns() {
            Some(since_ns) if run.leaders.are_several() => {
                since_ns.max(self.timed_out_ns) + run.plan.limits.request_timeout_ns()
            }
            _ => u64::MAX,
        }
    }

    /// Records the request that was just written as in flight.
    pub(super) fn await_response(&mut self, batches: Vec<Batch>, sent_ns: u64) {
        self.inflight.push_back(InflightRequest { correlation_id: self.correlation_id, sent_ns, batches });
    }

    pub(super) fn write(
        &mut self,
        run: &RunContext,
        transactional_id: Option<&str>,
        batches: &[Batch],
    ) -> Result<(), SocketError> {
        self.correlation_id = self.correlation_id.wrapping_add(1);
        let header = RequestHeader {
            api_key: ApiKey::Produce,
            api_version: run.produce_version,
            correlation_id: self.correlation_id,
            client_id: Some(run.plan.access.client_id().into()),
        };
        let mut out = run.buffers.request.borrow_mut();
        out.clear();
        let records =
            batches.iter().map(|b| (b.partition, Records::Splice { bytes: b.encoded().bytes().len() }));
        produce_request::with_request(
            &run.topics,
            run.plan.acks.code(),
            (run.plan.limits.request_timeout_ns() / 1_000_000) as i32,
            transactional_id,
            records,
            |request| {
                header.frame(request, &mut out);
            },
        );
        self.socket.send(|outgoing| {
            outgoing.head.extend_from_slice(out.head());
            let spliced = out.splices().iter().zip(batches);
            outgoing.batches.extend(spliced.map(|(splice, batch)| (splice.at, Rc::clone(batch.encoded()))));
        })
    }

    /// Removes and returns the oldest request in flight with its per-batch results, if its response has been
    /// received.
    pub(super) fn take_response(
        &mut self,
        run: &RunContext,
        throttle: &mut ThrottleMeter,
        now_ns: u64,
    ) -> Result<Option<(InflightRequest, Vec<BatchResult>)>, LoadError> {
        if !self.socket.is_idle() {
            // The socket cannot send while it re-authenticates, and reading the next frame may finish that. Update
            // `free_ns`, so that the wait does not count as a late send.
            self.free_ns = now_ns;
        }
        let Some(frame) = self.socket.frame()? else { return Ok(None) };
        let mut reader = Reader::new(frame);
        let header = ResponseHeader::decode(ApiKey::Produce, run.produce_version, &mut reader)?;
        let request = self.inflight.front().filter(|request| request.correlation_id == header.correlation_id);
        let request = request.ok_or(LoadError::Unexpected { what: "a Produce response out of order" })?;
        let response = produce::Response::decode(run.produce_version, &mut reader)?;
        let results =
            produce_request::results(&run.topics, &response, request.batches.iter().map(|b| b.partition))?;

        let throttled_until_ns = throttle.record(response.throttle_time_ms, now_ns);
        if throttled_until_ns > now_ns && run.produce_version >= CLIENT_THROTTLES_FROM {
            self.backoff_until_ns = throttled_until_ns;
        }

        self.socket.drop_frame();
        self.timed_out_ns = 0;
        self.used_ns = now_ns;
        if self.inflight.len() == run.plan.depth {
            self.free_ns = now_ns;
        }
        Ok(self.inflight.pop_front().map(|request| (request, results)))
    }
}
