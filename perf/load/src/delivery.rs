//! Sends one producer's batches to their leaders, handles the responses and retries.
//!
//! An idempotent producer retries on a new connection or the next leader, and latency still counts from the scheduled
//! send. Other producers do not retry there, because that could duplicate records.
//!
//! A single broker responds with NOT_LEADER_OR_FOLLOWER while it moves a partition to another core. It has not appended
//! the batch, so every producer retries. Any other error code is final.
//!
//! A transactional batch is retried even with one broker: it may arrive before the previous transaction's markers.

use std::io;
use std::time::Duration;

use client::retry::is_passing;
use wire::ErrorCode;

use super::LoadError;
use super::accumulator::Accumulator;
use super::batch::Batch;
use super::clock::now_ns;
use super::completion::{acknowledge, count_failure, give_up, release, time_request};
use super::coordinator::BACKOFF_NS;
use super::dropped_requests::DroppedRequests;
use super::plan::Acks;
use super::produce_connection::ProduceConnection;
use super::run::{RunContext, RunCounters};
use super::sequencer::Sequencer;
use super::socket::{Socket, SocketError};

/// When the producer abandons a request that has waited at least this long, its broker is marked as unavailable, even
/// though the request has not timed out.
const SILENCE_MIN: Duration = Duration::from_secs(5);

/// One producer's connections and unacknowledged batches.
#[derive(Debug)]
pub(super) struct Delivery {
    /// The producer's global index.
    producer: usize,
    transactional_id: Option<String>,
    /// When the last wait caused by the cluster ended, such as a wait for a new leader. Waits for a busy connection
    /// do not count.
    resumed_ns: u64,
    /// The version of `run.leaders` that was used to assign the buffered batches to brokers.
    leaders_version: u64,
    /// The connection to each broker, indexed like the brokers in `run.leaders`.
    links: Vec<Option<Box<ProduceConnection>>>,
    dropped: DroppedRequests,
    one_way: Duration,
    pub(super) buffer: Accumulator,
    pub(super) sequencer: Sequencer,
}

/// The information that a producer needs to decide whether to send a queued [`Batch`].
#[derive(Clone, Copy, Debug)]
pub(super) struct NextBatch {
    pub(super) partition: usize,
    pub(super) plain_bytes: usize,
    pub(super) ready_ns: u64,
    pub(super) is_closed: bool,
}

impl Delivery {
    pub(super) fn new(producer: usize, run: &RunContext, identity: Option<(i64, i16)>) -> Delivery {
        Delivery {
            producer,
            transactional_id: run.plan.transaction.map(|_| run.transactional_id(producer)),
            resumed_ns: 0,
            leaders_version: run.leaders.version(),
            links: Vec::new(),
            dropped: DroppedRequests::default(),
            one_way: Duration::ZERO,
            buffer: Accumulator::default(),
            sequencer: Sequencer::new(identity),
        }
    }

    /// Adds the connection to broker `node`.
    pub(super) fn connect(&mut self, node: usize, mut socket: Socket) {
        socket.delay(self.one_way);
        self.links.resize_with(self.links.len().max(node + 1), || None);
        // Pass the producer's index as the start of the partition rotation, so that producers do not all write to the
        // same partition at once.
        self.links[node] = Some(Box::new(ProduceConnection::new(socket, self.producer, now_ns())));
    }

    fn link(&self, node: usize) -> Option<&ProduceConnection> {
        self.links.get(node)?.as_deref()
    }

    pub(super) fn is_connected(&self, node: usize) -> bool {
        self.link(node).is_some()
    }

    /// Notes that the cluster prevented sending until `now_ns`, so that the delayed sends do not count as late.
    pub(super) fn resume(&mut self, now_ns: u64) {
        self.resumed_ns = self.resumed_ns.max(now_ns);
    }

    pub(super) fn resumed_ns(&self) -> u64 {
        self.resumed_ns
    }

    /// Adds simulated latency in each direction.
    pub(super) fn delay(&mut self, one_way: Duration) {
        self.one_way = one_way;
        self.links.iter_mut().flatten().for_each(|link| link.socket.delay(one_way));
    }

    /// When [`Delivery::tick`] has work to do even without a socket event.
    pub(super) fn next_due_ns(&self, run: &RunContext) -> u64 {
        let timers =
            self.links.iter().flatten().map(|link| link.socket.next_due_ns().min(link.deadline_ns(run)));
        timers.fold(self.buffer.expiry_ns(), u64::min)
    }

    /// Follows leader changes, processes socket data whose simulated delay has elapsed, and applies the timeouts.
    pub(super) fn tick(
        &mut self,
        run: &RunContext,
        tally: &mut RunCounters,
        now_ns: u64,
    ) -> Result<(), LoadError> {
        if self.leaders_version != run.leaders.version() {
            self.leaders_version = run.leaders.version();
            self.links.iter_mut().flatten().for_each(|link| link.held.clear());
            self.buffer.route_all(|partition| run.leaders.of(partition));
            self.resume(now_ns);
        }
        for node in 0..self.links.len() {
            let Some(link) = self.link(node) else { continue };
            let is_overdue = link.deadline_ns(run) <= now_ns;
            let has_timed_out = link.timed_out_ns > 0;
            if is_overdue || link.socket.is_due(now_ns) {
                self.writable(node, run, tally, now_ns)?;
                self.readable(node, run, tally)?;
            }
            if is_overdue || has_timed_out {
                self.time_out(node, run, tally, now_ns)?;
            }
        }
        if self.buffer.expiry_ns() <= now_ns {
            self.expire(run, tally, now_ns)?;
        }
        Ok(())
    }

    /// Looks for other leaders after a request timeout. Without idempotence, requests on a new connection to the same
    /// broker could overtake the old ones, so the connection stays open until there is a new leader or the batch expires.
    fn time_out(
        &mut self,
        node: usize,
        run: &RunContext,
        tally: &mut RunCounters,
        now_ns: u64,
    ) -> Result<(), LoadError> {
        let Some(link) = &mut self.links[node] else { return Ok(()) };
        if link.deadline_ns(run) <= now_ns {
            link.timed_out_ns = now_ns;
            tally.lose_broker(node, link.unanswered_since_ns().unwrap_or(now_ns));
        }
        let Some(oldest) = link.inflight.front().filter(|_| link.timed_out_ns > 0) else { return Ok(()) };
        let batch = &oldest.batches[0];
        let has_moved =
            !link.held.is_empty() || run.leaders.of(batch.partition).is_some_and(|leader| leader != node);
        if run.plan.idempotence || has_moved || batch.expires_ns <= now_ns {
            self.disconnect(node, run, tally, io::Error::from(io::ErrorKind::TimedOut).into())?;
        }
        Ok(())
    }

    fn expire(&mut self, run: &RunContext, tally: &mut RunCounters, now_ns: u64) -> Result<(), LoadError> {
        let expired = self.buffer.take_expired(now_ns);
        let fails_transaction = self.transactional_id.is_some() && !expired.is_empty();
        for batch in expired {
            self.sequencer.on_failure(&batch);
            give_up(batch, self.producer, run, now_ns, tally);
        }
        if fails_transaction { Err(LoadError::TransactionExpired) } else { Ok(()) }
    }

    /// Returns the broker, if any, that must respond before a batch of `partition` may be sent to `leader`. A batch
    /// must not overtake a batch that is in flight to a former leader. A retry also waits for later batches in
    /// flight, which will be rejected and return to the queue.
    pub(super) fn blocker(
        &self,
        run: &RunContext,
        leader: usize,
        partition: usize,
        retry: Option<&Batch>,
    ) -> Option<usize> {
        if retry.is_none() && !run.leaders.were_missed(partition, 1) {
            return None;
        }
        (0..self.links.len()).find(|&node| {
            let requests = self.link(node).into_iter().flat_map(|link| &link.inflight);
            let mut sent = requests
                .take_while(|request| retry.is_some() || run.leaders.were_missed(partition, request.sent_ns))
                .filter_map(|request| request.batch(partition));
            sent.any(|sent| {
                node != leader || retry.is_some_and(|retry| sent.first_sequence > retry.first_sequence)
            })
        })
    }

    /// The next queued batch that may be sent to a broker.
    pub(super) fn next_for(&mut self, run: &RunContext, node: usize) -> Option<NextBatch> {
        loop {
            let batch = self.buffer.next_for(node)?;
            let &Batch { partition, plain_bytes, ready_ns, is_closed, .. } = batch;
            let Some(blocker) = self.blocker(run, node, partition, batch.was_sent().then_some(batch)) else {
                return Some(NextBatch { partition, plain_bytes, ready_ns, is_closed });
            };
            self.buffer.route(partition, None);
            self.links[blocker]
                .as_mut()
                .expect("the blocking connection has a request in flight")
                .held
                .push(partition);
        }
    }

    fn release_held(&mut self, run: &RunContext, held: Vec<usize>, now_ns: u64) {
        for partition in held {
            self.buffer.route(partition, run.leaders.of(partition));
            self.resume(now_ns);
        }
    }

    pub(super) fn backoff_until_ns(&self, node: usize) -> u64 {
        self.link(node).map_or(0, |link| link.backoff_until_ns)
    }

    /// Returns the time since which the connection to broker `node` has been able to accept a request, or `None` if
    /// it cannot accept one now.
    pub(super) fn free_since(&self, run: &RunContext, node: usize) -> Option<u64> {
        let link = self.link(node)?;
        (link.inflight.len() < run.plan.depth && link.socket.is_idle())
            .then_some(link.free_ns.max(self.resumed_ns))
    }

    /// Returns the next of this leader's `partitions` in round-robin order. Used in a closed loop, where records have
    /// no schedule.
    pub(super) fn next_in_turn(&mut self, node: usize, partitions: &[usize]) -> usize {
        let link = self.links[node].as_mut().expect("the connection is free");
        link.turn += 1;
        partitions[(link.turn - 1) % partitions.len()]
    }

    /// Queues a new batch or a retry.
    pub(super) fn queue(&mut self, run: &RunContext, batch: Batch) {
        let leader = run.leaders.of(batch.partition);
        self.buffer.insert(batch, leader);
    }

    /// Drops the batches that were never sent, as if their records had not been scheduled.
    pub(super) fn discard_unsent(&mut self, run: &RunContext, tally: &mut RunCounters) {
        for batch in self.buffer.take_all() {
            if batch.was_sent() {
                self.queue(run, batch);
            } else {
                tally.records_sent -= batch.records;
                release(batch, run);
            }
        }
    }

    /// Sends batches of different partitions in one request. The connection must be able to accept a request.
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
            self.buffer.route(batch.partition, Some(node));
            if !batch.was_sent() {
                batch.sent_ns = sent_ns;
            }
            if !can_retry(run) && self.transactional_id.is_none() {
                run.buffers.release_template(&mut batch.template);
            }
        }
        if run.plan.acks == Acks::None {
            link.used_ns = sent_ns;
            batches.into_iter().for_each(|batch| release(batch, run));
        } else {
            link.await_response(batches, sent_ns);
        }
        written.or_else(|why| self.disconnect(node, run, tally, why))
    }

    /// Handles a closed or failed connection. An idle one is reopened, and its broker fails only if that does not work.
    fn disconnect(
        &mut self,
        node: usize,
        run: &RunContext,
        tally: &mut RunCounters,
        why: SocketError,
    ) -> Result<(), LoadError> {
        if !why.is_end() {
            return Err(why.into());
        }
        let Some(link) = self.links[node].take() else { return Ok(()) };
        let now_ns = now_ns();

        if link.was_idle(run.plan.acks, now_ns) {
            tally.closed_idle.insert(node);
        } else if run.plan.acks == Acks::None {
            // Nothing shows which of the records arrived.
            return Err(why.into());
        } else {
            tally.lose_broker(node, link.unanswered_since_ns().unwrap_or(now_ns));
        }

        let has_dropped_requests = !link.inflight.is_empty();
        for batch in link.inflight.into_iter().flat_map(|request| request.batches) {
            if run.plan.idempotence {
                self.queue(run, batch);
            } else {
                give_up(batch, self.producer, run, now_ns, tally);
            }
        }
        self.release_held(run, link.held, now_ns);

        if has_dropped_requests {
            self.dropped.on_drop(&run.leaders)?;
        }
        Ok(())
    }

    /// Writes the rest of a request that the socket accepted only in part.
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
        if run.plan.acks == Acks::None && link.socket.has_sent_all() {
            link.used_ns = now_ns;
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
                && let Some((request, results)) =
                    link.take_response(run, &mut tally.produce_throttle, now_ns)?
            {
                self.dropped.on_response();
                if !link.held.is_empty() {
                    let held = std::mem::take(&mut link.held);
                    self.release_held(run, held, now_ns);
                }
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
        let follows_retry = code == ErrorCode::OutOfOrderSequenceNumber
            && self
                .buffer
                .first(batch.partition)
                .is_some_and(|first| first.first_sequence < batch.first_sequence);
        if run.leaders.are_several() && code.is_retriable() {
            tally.strays.push((batch.partition, node, batch.sent_ns));
        }
        if self.transactional_id.is_some() {
            if !follows_retry && !is_passing(code) {
                return Err(LoadError::Transaction { code });
            }
            tally.retried(now_ns);
            self.back_off(node, now_ns);
            self.queue(run, batch);
        } else if can_retry(run) && (follows_retry || run.leaders.may_have_moved(code)) {
            if !run.leaders.are_several() {
                // There is no other leader to look for, so no metadata refresh delays the retry.
                self.back_off(node, now_ns);
            }
            if !run.plan.idempotence {
                let ledger = tally.ledger(batch.partition, self.producer);
                ledger.unordered.insert(batch.first_sequence..batch.end_sequence());
            }
            self.queue(run, batch);
        } else {
            self.sequencer.on_failure(&batch);
            if now_ns - batch.sent_ns >= run.plan.limits.request_timeout_ns() {
                give_up(batch, self.producer, run, now_ns, tally);
            } else {
                // Record no latency, because a quick rejection would make the latency percentiles look better than
                // they are.
                count_failure(&batch, self.producer, tally);
                release(batch, run);
            }
        }
        Ok(())
    }

    fn back_off(&mut self, node: usize, now_ns: u64) {
        if let Some(link) = &mut self.links[node] {
            link.backoff_until_ns = link.backoff_until_ns.max(now_ns + BACKOFF_NS);
        }
    }

    /// Whether no batch is queued or in flight.
    pub(super) fn is_clear(&self) -> bool {
        self.buffer.is_empty()
            && self.links.iter().flatten().all(|link| link.inflight.is_empty() && link.socket.has_sent_all())
    }

    /// Gives up all unacknowledged batches.
    pub(super) fn abandon(&mut self, run: &RunContext, tally: &mut RunCounters, now_ns: u64) {
        let partitions = run.plan.producer_partitions(self.producer);
        let silence_ns = SILENCE_MIN.min(run.plan.answers_max).as_nanos() as u64;
        for node in 0..self.links.len() {
            if let Some(since_ns) = self.link(node).and_then(ProduceConnection::unanswered_since_ns)
                && since_ns + silence_ns <= now_ns
            {
                for partition in run.leaders.led_within(node, &partitions) {
                    tally.recorder.leader_silent(*partition, since_ns);
                }
            }
        }
        let requests = self.links.iter_mut().flatten().flat_map(|link| link.inflight.drain(..));
        for batch in self.buffer.take_all().chain(requests.flat_map(|request| request.batches)) {
            give_up(batch, self.producer, run, now_ns, tally);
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

    /// Returns whether a batch of `bytes` bytes fits in the request. The first batch always fits, as in Java's
    /// producer.
    pub(super) fn fits(&self, bytes: usize) -> bool {
        self.bytes == 0 || self.bytes + bytes <= self.limit
    }

    pub(super) fn add(&mut self, bytes: usize) {
        self.bytes += bytes;
    }
}

/// Whether a batch can be sent again after its partition has moved, without the risk of a duplicate.
fn can_retry(run: &RunContext) -> bool {
    run.plan.idempotence || !run.leaders.are_several()
}
