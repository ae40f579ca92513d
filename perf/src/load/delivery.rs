//! Sends one producer's batches to their leaders, handles the responses and retries.
//!
//! With one broker, an error is final and a disconnect ends the run. With several, an idempotent producer retries on the
//! next leader, and latency still counts from the scheduled send. Other producers never retry, because that could
//! duplicate or reorder records.
//!
//! A transactional batch is retried even with one broker: it may arrive before the previous transaction's markers.

use std::collections::VecDeque;
use std::io;
use std::rc::Rc;
use std::time::Duration;

use wire::{ApiKey, ErrorCode, Message, Reader, Records, RequestHeader, ResponseHeader, produce};

use super::LoadError;
use super::clock::now_ns;
use super::coordinator::{BACKOFF_NS, is_passing};
use super::interval::{Counts, LatencyKind};
use super::plan::Acks;
use super::produce_request::{self, BatchResult};
use super::run::{RunContext, RunCounters};
use super::socket::{Socket, SocketError};
use super::waiting::{Batch, WaitingBatches};

/// Limits the full batches that all producers together queue for partitions without a leader. With the default of four
/// producers, this is Kafka's `buffer.memory` for each.
const WAITING_BYTES_MAX: usize = 128 << 20;

/// When a producer that can retry gives up on a connection. A host that hangs or loses power never closes it.
const REQUEST_TIMEOUT_NS: u64 = produce_request::TIMEOUT_MS as u64 * 1_000_000;

/// A Produce request that awaits its response.
#[derive(Debug)]
struct InflightRequest {
    correlation_id: i32,
    sent_ns: u64,
    /// At most one per partition, in ascending partition order.
    batches: Vec<Batch>,
}

impl InflightRequest {
    fn batch(&self, partition: usize) -> Option<&Batch> {
        self.batches
            .binary_search_by_key(&partition, |batch| batch.partition)
            .ok()
            .map(|at| &self.batches[at])
    }
}

/// The connection to one leader.
#[derive(Debug)]
struct ProduceConnection {
    socket: Socket,
    inflight: VecDeque<InflightRequest>,
    /// Since when it has been able to accept a request.
    free_ns: u64,
    correlation_id: i32,
    /// In a closed loop, the position in the rotation over this leader's partitions.
    turn: usize,
}

impl ProduceConnection {
    fn deadline_ns(&self, run: &RunContext) -> u64 {
        self.inflight
            .front()
            .filter(|_| can_fail_over(run))
            .map_or(u64::MAX, |oldest| oldest.sent_ns + REQUEST_TIMEOUT_NS)
    }

    fn write(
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

    /// The oldest request with its results, if its response has been received.
    fn take_response(
        &mut self,
        run: &RunContext,
        now_ns: u64,
    ) -> Result<Option<(InflightRequest, Vec<BatchResult>)>, LoadError> {
        if !self.socket.is_idle() {
            // The next frame may complete a re-authentication that blocks the connection.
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
        self.socket.drop_frame();
        if self.inflight.len() == run.plan.depth {
            self.free_ns = now_ns;
        }
        Ok(self.inflight.pop_front().map(|request| (request, results)))
    }
}

/// One producer's connections and unacknowledged batches.
#[derive(Debug)]
pub(super) struct Delivery {
    /// The producer's global index.
    producer: usize,
    transactional_id: Option<String>,
    /// Queued batches are not retried before this time.
    backoff_until_ns: u64,
    /// Indexed like the brokers in `run.leaders`.
    links: Vec<Option<Box<ProduceConnection>>>,
    one_way: Duration,
    waiting: WaitingBatches,
}

impl Delivery {
    pub(super) fn new(producer: usize, run: &RunContext) -> Delivery {
        Delivery {
            producer,
            transactional_id: run.plan.transaction.map(|_| run.transactional_id(producer)),
            backoff_until_ns: 0,
            links: Vec::new(),
            one_way: Duration::ZERO,
            waiting: WaitingBatches::default(),
        }
    }

    /// Takes a connection to a broker.
    pub(super) fn connect(&mut self, node: usize, mut socket: Socket) {
        socket.delay(self.one_way);
        self.links.resize_with(self.links.len().max(node + 1), || None);
        // Producers start at different partitions, or all would fill the same one.
        let turn = self.producer;
        let link =
            ProduceConnection { socket, inflight: VecDeque::new(), free_ns: 0, correlation_id: 0, turn };
        self.links[node] = Some(Box::new(link));
    }

    fn link(&self, node: usize) -> Option<&ProduceConnection> {
        self.links.get(node)?.as_deref()
    }

    pub(super) fn is_connected(&self, node: usize) -> bool {
        self.link(node).is_some()
    }

    /// Notes that a leader change or a commit blocked sends until `now_ns`, so that they do not count as late.
    pub(super) fn resume(&mut self, now_ns: u64) {
        self.links.iter_mut().flatten().for_each(|link| link.free_ns = link.free_ns.max(now_ns));
    }

    /// Adds simulated latency in each direction.
    pub(super) fn delay(&mut self, one_way: Duration) {
        self.one_way = one_way;
        self.links.iter_mut().flatten().for_each(|link| link.socket.delay(one_way));
    }

    /// When [`Delivery::tick`] has work to do even without a socket event.
    pub(super) fn next_due_ns(&self, run: &RunContext) -> u64 {
        let retry_ns = if self.waiting.len() > 0 { self.backoff_until_ns } else { u64::MAX };
        let timers =
            self.links.iter().flatten().map(|link| link.socket.next_due_ns().min(link.deadline_ns(run)));
        timers.fold(retry_ns, u64::min)
    }

    /// Serves delayed sockets, expires requests and sends queued batches.
    pub(super) fn tick(
        &mut self,
        run: &RunContext,
        tally: &mut RunCounters,
        now_ns: u64,
    ) -> Result<(), LoadError> {
        let is_expired = |link: &ProduceConnection| link.deadline_ns(run) <= now_ns;
        for node in 0..self.links.len() {
            if self.link(node).is_some_and(|link| link.socket.is_due(now_ns) || is_expired(link)) {
                self.writable(node, run, tally, now_ns)?;
                self.readable(node, run, tally)?;
            }
            if self.link(node).is_some_and(is_expired) {
                self.disconnect(node, run, tally, io::Error::from(io::ErrorKind::TimedOut).into())?;
            }
            if self.waiting.len() > 0 && now_ns >= self.backoff_until_ns {
                self.send_waiting(node, run, tally)?;
            }
        }
        Ok(())
    }

    /// The broker for a new batch of this partition. `None` while there is no leader or older batches must go first.
    pub(super) fn route(&self, run: &RunContext, partition: usize) -> Option<usize> {
        self.leader(run, partition).filter(|_| !self.waiting.holds(partition))
    }

    /// The partition's leader, unless a batch that is in flight to a former leader could be overtaken.
    fn leader(&self, run: &RunContext, partition: usize) -> Option<usize> {
        let leader = run.leaders.of(partition)?;
        let is_pending = |link: &ProduceConnection| {
            let mut earlier =
                link.inflight.iter().take_while(|sent| run.leaders.were_missed(partition, sent.sent_ns));
            earlier.any(|sent| sent.batch(partition).is_some())
        };
        let mut others =
            (0..self.links.len()).filter(|node| *node != leader).filter_map(|node| self.link(node));
        (!others.any(is_pending)).then_some(leader)
    }

    /// Since when the connection to a broker has been able to accept a request; `None` while it cannot.
    pub(super) fn free_since(&self, run: &RunContext, node: usize) -> Option<u64> {
        let link = self.link(node)?;
        (link.inflight.len() < run.plan.depth && link.socket.is_idle()).then_some(link.free_ns)
    }

    /// In a closed loop, the next of this leader's `partitions` in rotation.
    pub(super) fn next_in_turn(&mut self, node: usize, partitions: &[usize]) -> usize {
        let link = self.links[node].as_mut().expect("the connection is free");
        link.turn += 1;
        partitions[(link.turn - 1) % partitions.len()]
    }

    /// Whether another full batch may be queued.
    pub(super) fn can_queue(&self, run: &RunContext) -> bool {
        let batches = WAITING_BYTES_MAX / run.plan.producers / run.plan.batch_bytes;
        self.waiting.len() < batches.max(1)
    }

    /// Queues a full batch until its partition has a leader.
    pub(super) fn queue(&mut self, batch: Batch) {
        self.waiting.put(batch);
    }

    /// Sends batches of different partitions in one request. The connection must be free.
    pub(super) fn send(
        &mut self,
        node: usize,
        run: &RunContext,
        tally: &mut RunCounters,
        mut batches: Vec<Batch>,
    ) -> Result<(), LoadError> {
        let link = self.links[node].as_mut().expect("the connection is free");
        batches.sort_unstable_by_key(|batch| batch.partition);
        let sent_ns = now_ns();
        let written = link.write(run, self.transactional_id.as_deref(), &batches);
        for batch in &mut batches {
            if batch.sent_ns == 0 {
                batch.sent_ns = sent_ns;
            }
            if !can_fail_over(run) && self.transactional_id.is_none() {
                run.buffers.release_template(&mut batch.template);
            }
        }
        if run.plan.acks == Acks::None {
            batches.into_iter().for_each(|batch| release(batch, run));
        } else {
            link.inflight.push_back(InflightRequest {
                correlation_id: link.correlation_id,
                sent_ns,
                batches,
            });
        }
        written.or_else(|why| self.disconnect(node, run, tally, why))
    }

    fn send_waiting(
        &mut self,
        node: usize,
        run: &RunContext,
        tally: &mut RunCounters,
    ) -> Result<(), LoadError> {
        while self.free_since(run, node).is_some() {
            let mut size = RequestSize::new(run);
            let ready = self.waiting.firsts().filter(|(_, batch)| self.can_retry_on(node, run, batch));
            let fitting = ready.take_while(|(_, batch)| size.try_add(batch.encoded().bytes().len()));
            let positions: Vec<usize> = fitting.map(|(at, _)| at).collect();
            if positions.is_empty() {
                break;
            }
            let batches = positions.into_iter().rev().map(|at| self.waiting.take(at)).collect();
            self.send(node, run, tally, batches)?;
        }
        Ok(())
    }

    fn can_retry_on(&self, node: usize, run: &RunContext, batch: &Batch) -> bool {
        // Later batches in flight will be rejected too. They must be back in the queue first to keep their order.
        let requests = self.links.iter().flatten().flat_map(|link| &link.inflight);
        let mut inflight = requests.filter_map(|request| request.batch(batch.partition));
        self.leader(run, batch.partition) == Some(node)
            && !inflight.any(|sent| sent.first_sequence > batch.first_sequence)
    }

    /// Handles a failed connection.
    fn disconnect(
        &mut self,
        node: usize,
        run: &RunContext,
        tally: &mut RunCounters,
        why: SocketError,
    ) -> Result<(), LoadError> {
        if !run.leaders.are_several() || run.plan.acks == Acks::None || !why.is_end() {
            return Err(why.into());
        }
        let Some(link) = self.links[node].take() else { return Ok(()) };
        let now_ns = now_ns();
        for batch in link.inflight.into_iter().flat_map(|request| request.batches) {
            if run.plan.idempotence {
                self.waiting.put(batch);
            } else {
                give_up(&batch, self.producer, run, now_ns, tally);
            }
        }
        tally.strays.extend(run.leaders.led(node).iter().map(|partition| (*partition, node)));
        Ok(())
    }

    /// Continues a request that the socket had not accepted in full.
    pub(super) fn writable(
        &mut self,
        node: usize,
        run: &RunContext,
        tally: &mut RunCounters,
        now_ns: u64,
    ) -> Result<(), LoadError> {
        let Some(link) = self.links[node].as_mut().filter(|link| !link.socket.has_sent_all()) else {
            return Ok(());
        };
        let blocked = !link.socket.is_idle();
        if let Err(why) = link.socket.flush() {
            return self.disconnect(node, run, tally, why);
        }
        if blocked && link.socket.is_idle() {
            link.free_ns = now_ns;
        }
        Ok(())
    }

    /// Reads and handles responses.
    pub(super) fn readable(
        &mut self,
        node: usize,
        run: &RunContext,
        tally: &mut RunCounters,
    ) -> Result<(), LoadError> {
        match self.read_responses(node, run, tally) {
            Err(LoadError::Socket(why)) => self.disconnect(node, run, tally, why),
            read => read,
        }
    }

    fn read_responses(
        &mut self,
        node: usize,
        run: &RunContext,
        tally: &mut RunCounters,
    ) -> Result<(), LoadError> {
        while let Some(link) = &mut self.links[node]
            && link.socket.fill()?
        {
            let now_ns = now_ns();
            while let Some(link) = &mut self.links[node]
                && let Some((request, results)) = link.take_response(run, now_ns)?
            {
                if let Some(at) = results.iter().position(|result| !result.error.is_err()) {
                    time_request(&request.batches[at], now_ns, tally);
                }
                let mut handled = Ok(());
                for (mut batch, result) in request.batches.into_iter().zip(results) {
                    batch.refused = result.error;
                    match result.error {
                        ErrorCode::None => acknowledge(batch, result.base_offset, run, now_ns, tally),
                        _ => handled = handled.and(self.rejected(batch, node, run, tally, now_ns)),
                    }
                }
                handled?;
            }
        }
        Ok(())
    }

    /// Queues a rejected batch for a retry, or counts it as failed.
    fn rejected(
        &mut self,
        batch: Batch,
        node: usize,
        run: &RunContext,
        tally: &mut RunCounters,
        now_ns: u64,
    ) -> Result<(), LoadError> {
        let code = batch.refused;
        let follows_retry =
            code == ErrorCode::OutOfOrderSequenceNumber && self.waiting.holds(batch.partition);
        if run.leaders.are_several() && code.is_retriable() {
            tally.strays.push((batch.partition, node));
        }
        if self.transactional_id.is_some() {
            if !follows_retry && !is_passing(code) {
                return Err(LoadError::Transaction { code });
            }
            tally.retried(now_ns);
            self.backoff_until_ns = now_ns + BACKOFF_NS;
            self.waiting.put(batch);
        } else if can_fail_over(run) && (follows_retry || code.is_retriable()) {
            self.waiting.put(batch);
        } else {
            count_failure(&batch, self.producer, tally);
            release(batch, run);
        }
        Ok(())
    }

    /// Whether no batch is queued or in flight.
    pub(super) fn is_clear(&self) -> bool {
        self.waiting.len() == 0
            && self.links.iter().flatten().all(|link| link.inflight.is_empty() && link.socket.has_sent_all())
    }

    /// Gives up all unacknowledged batches.
    pub(super) fn abandon(&mut self, run: &RunContext, tally: &mut RunCounters, now_ns: u64) {
        let requests = self.links.iter_mut().flatten().flat_map(|link| link.inflight.drain(..));
        for batch in self.waiting.drain().chain(requests.flat_map(|request| request.batches)) {
            give_up(&batch, self.producer, run, now_ns, tally);
        }
    }
}

/// Applies `max.request.size` to the batches of one request. Without that setting, a request has one batch.
#[derive(Debug)]
pub(super) struct RequestSize {
    bytes: usize,
    limit: usize,
}

impl RequestSize {
    pub(super) fn new(run: &RunContext) -> RequestSize {
        RequestSize { bytes: 0, limit: run.plan.request_bytes.unwrap_or(0) }
    }

    /// The first batch always fits, as in Java's producer.
    pub(super) fn fits(&self, bytes: usize) -> bool {
        self.bytes == 0 || self.bytes + bytes <= self.limit
    }

    pub(super) fn add(&mut self, bytes: usize) {
        self.bytes += bytes;
    }

    fn try_add(&mut self, bytes: usize) -> bool {
        let fits = self.fits(bytes);
        if fits {
            self.add(bytes);
        }
        fits
    }
}

fn can_fail_over(run: &RunContext) -> bool {
    run.plan.idempotence && run.leaders.are_several()
}

fn release(mut batch: Batch, run: &RunContext) {
    run.buffers.release_template(&mut batch.template);
    run.buffers.release_times(batch.planned);
}

/// The batch may or may not be in the log, so the data check accepts both.
fn count_failure(batch: &Batch, producer: usize, tally: &mut RunCounters) {
    let end = batch.first_sequence + batch.records;
    tally.ledger(batch.partition, producer).unsure.insert(batch.first_sequence..end);
    if batch.refused.is_err() {
        tally.refused(batch.refused, batch.records);
    } else {
        tally.unanswered += batch.records;
    }
}

fn give_up(batch: &Batch, producer: usize, run: &RunContext, now_ns: u64, tally: &mut RunCounters) {
    count_failure(batch, producer, tally);
    time_records(batch, run, now_ns, tally);
    if batch.sent_ns > 0 {
        time_request(batch, now_ns, tally);
    }
}

/// Records the response time of each scheduled record.
fn time_records(batch: &Batch, run: &RunContext, now_ns: u64, tally: &mut RunCounters) {
    let due_ns = batch.planned.first().copied().unwrap_or(batch.sent_ns);
    if run.leaders.were_missed(batch.partition, due_ns) {
        tally.waited(batch.partition, now_ns.saturating_sub(due_ns));
    }
    tally.recorder.batch_latency(batch.partition, &batch.planned, batch.sent_ns, now_ns);
}

/// Records the service time of the request that carried `batch`. In a closed loop, that is also the response time.
fn time_request(batch: &Batch, now_ns: u64, tally: &mut RunCounters) {
    // A warm-up request that completes within the window counts. Otherwise a closed loop would hide the stall.
    let from_ns = tally.window_start_ns().min(now_ns).max(batch.sent_ns);
    let planned_ns = batch.planned.first().copied().unwrap_or(from_ns);
    if batch.planned.is_empty() {
        tally.recorder.request_latency(
            batch.partition,
            LatencyKind::Response,
            planned_ns,
            batch.sent_ns,
            now_ns,
        );
    }
    tally.recorder.request_latency(batch.partition, LatencyKind::Service, planned_ns, batch.sent_ns, now_ns);
}

fn acknowledge(batch: Batch, base_offset: i64, run: &RunContext, now_ns: u64, tally: &mut RunCounters) {
    time_records(&batch, run, now_ns, tally);
    let counts = Counts { records_in: batch.records, bytes_in: batch.bytes, ..Counts::default() };
    tally.recorder.count_records(batch.partition, now_ns, counts);
    tally.records_acked += batch.records;
    let end = &mut tally.ends[batch.partition];
    *end = (*end).max(base_offset + batch.records as i64);
    release(batch, run);
}
