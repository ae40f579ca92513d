//! How a producer's batches get to their leaders: one connection to each, answers, and what must be sent again.
//!
//! With one broker a refusal is the answer, and the end of a connection the end of the run. With several, an idempotent
//! producer sends what was refused or not answered to the next leader, its clock running since it was due. Any other might
//! send it behind later records, or twice: there it stays refused, or unanswered.
//!
//! In a transaction a batch is sent again with one broker too: it may come before the markers of the last transaction.

use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

use wire::{
    ApiKey, ErrorCode, List, Message, Reader, Records, RequestHeader, ResponseHeader, Writer, produce,
};

use super::LoadError;
use super::batch_template::BatchTemplate;
use super::clock::now_ns;
use super::coordinator::{BACKOFF_NS, is_passing};
use super::interval::{Counts, LatencyKind};
use super::plan::Acks;
use super::run::{RunContext, RunCounters};
use super::socket::{Socket, SocketError};
use super::waiting::{Batch, WaitingBatches};

/// `timeout.ms` of a produce request: Kafka's `request.timeout.ms`.
const PRODUCE_TIMEOUT_MS: i32 = 30_000;

/// What all producers together keep of full batches whose partitions have no leader, bytes. With the usual four it is Kafka's
/// `buffer.memory` for each.
const WAITING_BYTES_MAX: usize = 128 << 20;

/// The connection to one leader.
#[derive(Debug)]
struct ProduceConnection {
    socket: Socket,
    inflight: VecDeque<Batch>,
    /// Since when it could take a batch.
    free_ns: u64,
    correlation_id: i32,
    /// In a closed loop: the next of this leader's partitions.
    turn: usize,
}

impl ProduceConnection {
    fn is_free(&self, depth: usize) -> bool {
        self.inflight.len() < depth && self.socket.is_idle()
    }
}

/// What one producer has on its way.
#[derive(Debug)]
pub(super) struct Delivery {
    /// The producer's number.
    producer: usize,
    transactional_id: Option<String>,
    /// What waits stays until then.
    backoff_until_ns: u64,
    /// Whether a batch that arrives twice is there once.
    numbered: bool,
    /// In the order of `run.leaders`.
    links: Vec<Option<ProduceConnection>>,
    one_way: Duration,
    waiting: WaitingBatches,
    /// Images and lists of times that are free to be used again.
    pub(super) images: Vec<BatchTemplate>,
    pub(super) times: Vec<Vec<u64>>,
    out: Writer,
}

impl Delivery {
    pub(super) fn new(producer: usize, run: &RunContext) -> Delivery {
        Delivery {
            producer,
            transactional_id: run.plan.transaction.map(|_| run.transactional_id(producer)),
            backoff_until_ns: 0,
            numbered: run.plan.idempotence,
            links: Vec::new(),
            one_way: Duration::ZERO,
            waiting: WaitingBatches::default(),
            images: Vec::new(),
            times: Vec::new(),
            out: Writer::new(),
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
        self.links[node] = Some(link);
    }

    fn link(&self, node: usize) -> Option<&ProduceConnection> {
        self.links.get(node)?.as_ref()
    }

    pub(super) fn is_connected(&self, node: usize) -> bool {
        self.link(node).is_some()
    }

    /// Leaders or a commit were waited for until `now_ns`: what that held up was not late.
    pub(super) fn resume(&mut self, now_ns: u64) {
        self.links.iter_mut().flatten().for_each(|link| link.free_ns = link.free_ns.max(now_ns));
    }

    /// Makes the ways longer, by so much in each direction.
    pub(super) fn delay(&mut self, one_way: Duration) {
        self.one_way = one_way;
        self.links.iter_mut().flatten().for_each(|link| link.socket.delay(one_way));
    }

    /// Whether something has come to the end of a longer way: no socket tells of it.
    pub(super) fn is_due(&self, node: usize, now_ns: u64) -> bool {
        self.link(node).is_some_and(|link| link.socket.is_due(now_ns))
    }

    /// Whether new batches of a partition can be sent: it has a leader, and none of its older ones wait.
    pub(super) fn is_led(&self, run: &RunContext, partition: usize) -> bool {
        run.leaders.of(partition).is_some() && !self.waiting.holds(partition)
    }

    /// Since when the leader's connection is free; `None` while it is not.
    pub(super) fn free_since(&self, run: &RunContext, partition: usize) -> Option<u64> {
        let link = self.link(run.leaders.of(partition)?)?;
        link.is_free(run.plan.depth).then_some(link.free_ns)
    }

    /// In a closed loop: the partition of this leader whose turn it is, if the connection is free. Older batches go first.
    pub(super) fn turn(&mut self, run: &RunContext, node: usize) -> Option<usize> {
        let partitions = run.leaders.led(node);
        let link = self.links.get_mut(node)?.as_mut()?;
        let mut waiting = self.waiting.firsts().filter_map(|(_, batch)| run.leaders.of(batch.partition));
        if partitions.is_empty() || !link.is_free(run.plan.depth) || waiting.any(|leader| leader == node) {
            return None;
        }
        link.turn += 1;
        Some(partitions[(link.turn - 1) % partitions.len()])
    }

    /// Whether one more full batch may wait for its leader.
    pub(super) fn has_room(&self, run: &RunContext) -> bool {
        let batches = WAITING_BYTES_MAX / run.plan.producers / run.plan.batch_bytes;
        self.waiting.len() < batches.max(1)
    }

    /// A full batch waits for its leader.
    pub(super) fn put(&mut self, batch: Batch) {
        self.waiting.put(batch);
    }

    /// Sends a batch to its leader, whose connection is free.
    pub(super) fn send(
        &mut self,
        run: &RunContext,
        tally: &mut RunCounters,
        mut batch: Batch,
    ) -> Result<(), LoadError> {
        let node = run.leaders.of(batch.partition).expect("its connection is free");
        let link = self.links[node].as_mut().expect("it is free");
        link.correlation_id = link.correlation_id.wrapping_add(1);
        batch.correlation_id = link.correlation_id;
        let image = batch.image.take().expect("a batch that is sent has its bytes");
        if run.leaders.are_several() || self.transactional_id.is_some() {
            batch.image = Some(Rc::clone(&image));
        }
        encode(run, self.transactional_id.as_deref(), &batch, image.bytes().len(), &mut self.out);
        if batch.sent_ns == 0 {
            batch.sent_ns = now_ns();
        }
        if run.plan.acks == Acks::None {
            self.times.push(batch.planned);
        } else {
            link.inflight.push_back(batch);
        }
        let out = &self.out;
        let sent = link.socket.send(|outgoing| {
            let at = out.splices()[0].at;
            outgoing.head.extend_from_slice(&out.head()[..at]);
            outgoing.tail.extend_from_slice(&out.head()[at..]);
            outgoing.image = Some(image);
        });
        match sent {
            Ok(back) => self.images.extend(back.and_then(Rc::into_inner)),
            Err(why) => self.lose(node, run, tally, why)?,
        }
        Ok(())
    }

    /// Sends what waits and has a leader now.
    pub(super) fn send_waiting(
        &mut self,
        run: &RunContext,
        tally: &mut RunCounters,
        now_ns: u64,
    ) -> Result<(), LoadError> {
        if now_ns < self.backoff_until_ns {
            return Ok(());
        }
        loop {
            let next = self.waiting.firsts().find(|(_, batch)| self.can_leave(run, batch));
            let Some(at) = next.map(|(at, _)| at) else { return Ok(()) };
            let batch = self.waiting.take(at);
            self.send(run, tally, batch)?;
        }
    }

    fn can_leave(&self, run: &RunContext, batch: &Batch) -> bool {
        // What left behind it is refused too and comes back: until then it would be out of order.
        let behind =
            |sent: &Batch| sent.partition == batch.partition && sent.first_sequence > batch.first_sequence;
        self.free_since(run, batch.partition).is_some()
            && !self.links.iter().flatten().any(|link| link.inflight.iter().any(behind))
    }

    /// A connection ended.
    fn lose(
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
        for batch in link.inflight {
            if self.numbered {
                self.waiting.put(batch);
            } else {
                give_up(&batch, self.producer, run, now_ns, tally);
            }
        }
        tally.strays.extend(run.leaders.led(node).iter().map(|partition| (*partition, node)));
        Ok(())
    }

    /// The kernel takes bytes again.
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
        match link.socket.flush() {
            Ok(back) => self.images.extend(back.and_then(Rc::into_inner)),
            Err(why) => return self.lose(node, run, tally, why),
        }
        if blocked && link.socket.is_idle() {
            link.free_ns = now_ns;
        }
        Ok(())
    }

    /// Takes answers.
    pub(super) fn readable(
        &mut self,
        node: usize,
        run: &RunContext,
        tally: &mut RunCounters,
    ) -> Result<(), LoadError> {
        match self.take_answers(node, run, tally) {
            Err(LoadError::Socket(why)) => self.lose(node, run, tally, why),
            taken => taken,
        }
    }

    fn take_answers(
        &mut self,
        node: usize,
        run: &RunContext,
        tally: &mut RunCounters,
    ) -> Result<(), LoadError> {
        let Some(link) = self.links[node].as_mut() else { return Ok(()) };
        while link.socket.fill()? {
            let now_ns = now_ns();
            if !link.socket.is_idle() {
                // This may be the end of a login that it waits for.
                link.free_ns = now_ns;
            }
            while let Some(frame) = link.socket.frame()? {
                let answer = answer(run, frame)?;
                link.socket.drop_frame();
                if link.inflight.len() == run.plan.depth {
                    link.free_ns = now_ns;
                }
                let sent = link.inflight.pop_front().filter(|i| i.correlation_id == answer.correlation_id);
                let mut sent =
                    sent.ok_or(LoadError::Unexpected { what: "a Produce response out of order" })?;
                if answer.error.is_err() {
                    // The one before it was refused and waits.
                    let early = answer.error == ErrorCode::OutOfOrderSequenceNumber
                        && self.waiting.holds(sent.partition);
                    if self.transactional_id.is_some() {
                        if !early && !is_passing(answer.error) {
                            return Err(LoadError::Transaction { code: answer.error });
                        }
                        if run.leaders.are_several() && answer.error.is_retriable() {
                            tally.strays.push((sent.partition, node));
                        }
                        tally.retried(now_ns);
                        (sent.refused, self.backoff_until_ns) = (answer.error, now_ns + BACKOFF_NS);
                        self.waiting.put(sent);
                        continue;
                    }
                    if run.leaders.are_several() && (early || answer.error.is_retriable()) {
                        tally.strays.push((sent.partition, node));
                        if self.numbered {
                            sent.refused = answer.error;
                            self.waiting.put(sent);
                            continue;
                        }
                    }
                    tally.refused(answer.error, sent.records);
                    let end = sent.first_sequence + sent.records;
                    tally.ledger(sent.partition, self.producer).unsure.push(sent.first_sequence..end);
                } else {
                    acknowledge(&sent, answer.base_offset, run, now_ns, tally);
                }
                self.images.extend(sent.image.and_then(Rc::into_inner));
                self.times.push(sent.planned);
            }
        }
        Ok(())
    }

    /// Whether nothing is on its way.
    pub(super) fn is_clear(&self) -> bool {
        self.waiting.len() == 0
            && self.links.iter().flatten().all(|link| link.inflight.is_empty() && link.socket.has_sent_all())
    }

    /// Gives up what is not acknowledged at `now_ns`.
    pub(super) fn abandon(&mut self, run: &RunContext, tally: &mut RunCounters, now_ns: u64) {
        let carried = self.links.iter_mut().flatten().flat_map(|link| link.inflight.drain(..));
        for batch in self.waiting.drain().chain(carried) {
            give_up(&batch, self.producer, run, now_ns, tally);
        }
    }
}

/// Nobody knows what became of a batch.
fn give_up(batch: &Batch, producer: usize, run: &RunContext, now_ns: u64, tally: &mut RunCounters) {
    let end = batch.first_sequence + batch.records;
    tally.ledger(batch.partition, producer).unsure.push(batch.first_sequence..end);
    if batch.refused.is_err() {
        tally.refused(batch.refused, batch.records);
    } else {
        tally.unanswered += batch.records;
    }
    time(batch, run, now_ns, tally);
}

/// Times a request that ended at `now_ns`.
fn time(sent: &Batch, run: &RunContext, now_ns: u64, tally: &mut RunCounters) {
    let due_ns = sent.planned.first().copied().unwrap_or(sent.sent_ns);
    if run.leaders.were_missed(sent.partition, due_ns) {
        tally.waited(sent.partition, now_ns.saturating_sub(due_ns));
    }
    for &planned_ns in &sent.planned {
        tally.recorder.latency(LatencyKind::Response, planned_ns, planned_ns, now_ns);
    }
    if sent.sent_ns == 0 {
        return;
    }
    // A request of the warm-up that is answered within the window belongs to it: a closed loop would
    // otherwise hide the very stall that it waits for.
    let from_ns = tally.window_start_ns().min(now_ns).max(sent.sent_ns);
    let planned_ns = sent.planned.first().copied().unwrap_or(from_ns);
    if sent.planned.is_empty() {
        tally.recorder.latency(LatencyKind::Response, planned_ns, sent.sent_ns, now_ns);
    }
    tally.recorder.latency(LatencyKind::Service, planned_ns, sent.sent_ns, now_ns);
}

fn acknowledge(sent: &Batch, base_offset: i64, run: &RunContext, now_ns: u64, tally: &mut RunCounters) {
    time(sent, run, now_ns, tally);
    let counts = Counts { records_in: sent.records, bytes_in: sent.bytes, ..Counts::default() };
    tally.recorder.count(now_ns, counts);
    tally.records_acked += sent.records;
    let end = &mut tally.ends[sent.partition];
    *end = (*end).max(base_offset + sent.records as i64);
}

fn encode(
    run: &RunContext,
    transactional_id: Option<&str>,
    batch: &Batch,
    batch_bytes: usize,
    out: &mut Writer,
) {
    let records = Records::Splice { bytes: batch_bytes };
    let partitions = [produce::PartitionData { index: batch.partition as i32, records }];
    let topics = [produce::TopicData {
        name: &run.plan.topic,
        topic_id: run.topic_id,
        partition_data: List::of(&partitions),
    }];
    let request = produce::Request {
        acks: run.plan.acks.code(),
        timeout_ms: PRODUCE_TIMEOUT_MS,
        topic_data: List::of(&topics),
        transactional_id,
    };
    let header = RequestHeader {
        api_key: ApiKey::Produce,
        api_version: run.produce_version,
        correlation_id: batch.correlation_id,
        client_id: Some(run.plan.access.client_id().into()),
    };
    out.clear();
    header.frame(&request, out);
}

struct ProduceAck {
    correlation_id: i32,
    error: ErrorCode,
    base_offset: i64,
}

fn answer(run: &RunContext, frame: &[u8]) -> Result<ProduceAck, LoadError> {
    let version = run.produce_version;
    let mut reader = Reader::new(frame);
    let header = ResponseHeader::decode(ApiKey::Produce, version, &mut reader)?;
    let response = produce::Response::decode(version, &mut reader)?;
    let partition = response.responses.iter().next().and_then(|t| t.partition_responses.iter().next());
    let partition =
        partition.ok_or(LoadError::Unexpected { what: "a Produce response without a partition" })?;
    Ok(ProduceAck {
        correlation_id: header.correlation_id,
        error: partition.error_code,
        base_offset: partition.base_offset,
    })
}
