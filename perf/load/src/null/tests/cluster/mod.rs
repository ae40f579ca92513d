//! Failover tests with three in-memory brokers that share their logs. One broker dies under load.
//!
//! As in a real cluster, metadata first still names the dead leader, then no leader, and then a new leader that
//! rejects writes for a while. The failover completes only after the other brokers have accepted more batches, so a
//! load that blocks on one partition fails the test.

use std::collections::HashMap;
use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use base::record::BatchHeader;
use wire::{
    ApiKey, ErrorCode, List, Message, Reader, RequestHeader, ResponseHeader, Segment, Writer, create_topics,
    delete_topics, fetch, init_producer_id, metadata, produce,
};

use super::super::handlers::{RequestOutcome, answer};
use super::super::state::{Log, State};
use crate::check::DataCheckCounts;
use crate::cluster_events::ClusterEventKind;
use crate::plan::{Acks, Mode, Pace, Plan};
use crate::{Failover, Outcome, Phase, run};

mod controller;
mod handover;
mod reconnection;
mod rejection;
mod silence;
mod throttling;

/// Times after the kill. Metadata names the dead leader until `NAMED` and no leader until `NOBODY`. The new leader
/// rejects writes until `UNAWARE`.
const NAMED: Duration = Duration::from_millis(30);
const NOBODY: Duration = Duration::from_millis(60);
const UNAWARE: Duration = Duration::from_millis(90);

/// Number of batches that the other brokers must accept before the failover completes.
const MEANWHILE: usize = 20;

/// A special load duration that makes the test stop the load as soon as a leader change has been reported.
const UNTIL_LEADER_CHANGE: Duration = Duration::from_secs(60);

const NODES: usize = 3;

/// Index of the broker to kill, which leads every third partition.
const VICTIM: usize = 1;

struct Brokers {
    state: State,
    nodes: Vec<SocketAddr>,
    streams: Vec<(usize, TcpStream)>,
    killed: Option<Instant>,
    /// Number of batches accepted since the kill.
    taken: usize,
    /// Whether the broker that will be killed appends batches without responding. `swallowed` counts those batches.
    silent: bool,
    swallowed: usize,
    /// The offset assigned to each idempotent batch, by partition, producer ID and sequence number.
    known: HashMap<(i32, i64, i32), i64>,
    /// The next expected sequence number, by partition and producer ID.
    next: HashMap<(i32, i64), i32>,
    /// Whether the brokers can hand out producer IDs. The first InitProducerId request fails and sets this flag,
    /// which imitates a newly started Kafka broker.
    has_ids: bool,
    /// The error that broker [`VICTIM`] returns for every batch. With `LeaderNotAvailable`, metadata also names no
    /// leader for its partitions.
    rejection: Option<ErrorCode>,
    rejected: usize,
    /// The number of upcoming batches of which every second is rejected, as during a move between cores.
    moving: usize,
    controller: controller::Controller,
    /// `connections.max.idle.ms`, and the number of producers' connections that it closed.
    idle_max: Option<Duration>,
    closed_producers: usize,
    /// While this is set, the brokers close and count all new connections.
    refused_connections: Option<usize>,
    /// Whether metadata reports that the topics do not exist.
    has_lost_topics: bool,
    /// While this is set, a Produce request blocks its connection. `stalled` counts those requests.
    is_stalling: bool,
    stalled: usize,
    /// The brokers close the connection on the given number of requests of this API.
    drops: Option<(ApiKey, usize)>,
    quota: throttling::Quota,
    handover: handover::Handover,
}

#[derive(Clone)]
struct Cluster(Arc<Mutex<Brokers>>);

impl Brokers {
    /// Returns the leader that metadata reports, and the broker that actually accepts writes.
    fn leaders(&self, partition: i32) -> (Option<usize>, Option<usize>) {
        let first = partition as usize % NODES;
        if first == VICTIM && self.rejection == Some(ErrorCode::LeaderNotAvailable) {
            return (None, None);
        }

        let next = Some((first + 1) % NODES);
        if self.handover.leader_epoch(partition) > 0 {
            return (next, next);
        }

        let Some(killed) = self.killed.filter(|_| first == VICTIM) else { return (Some(first), Some(first)) };
        match killed.elapsed() {
            since if since < NAMED => (Some(first), None),
            since if since < NOBODY => (None, None),
            since if since < UNAWARE || self.taken < MEANWHILE => (next, None),
            _ => (next, next),
        }
    }

    fn describe(&self) -> metadata::Response<'_> {
        let brokers = self.nodes.iter().zip(1..).map(|(at, node_id)| metadata::Broker {
            node_id,
            host: at.ip().to_string().into(),
            port: i32::from(at.port()),
            rack: None,
        });
        let topics = self.state.topics.iter().map(|topic| {
            let partitions = (0..topic.partitions.len() as i32).map(|partition_index| {
                let leader = self.leaders(partition_index).0;
                metadata::Partition {
                    partition_index,
                    error_code: if leader.is_some() {
                        ErrorCode::None
                    } else {
                        ErrorCode::LeaderNotAvailable
                    },
                    leader_id: leader.map_or(-1, |node| node as i32 + 1),
                    leader_epoch: self.handover.leader_epoch(partition_index),
                    ..Default::default()
                }
            });
            let name = Some(topic.name.as_str().into());
            if self.has_lost_topics {
                let error_code = ErrorCode::UnknownTopicOrPartition;
                return metadata::Topic { name, error_code, ..Default::default() };
            }
            metadata::Topic {
                name,
                topic_id: topic.id,
                partitions: partitions.collect(),
                ..Default::default()
            }
        });
        metadata::Response { topics: topics.collect(), brokers: brokers.collect(), ..Default::default() }
    }

    /// Checks leadership and the producer's sequence, and returns the batch's base offset.
    fn append(&mut self, node: usize, partition: i32, batch: &[u8]) -> Result<i64, ErrorCode> {
        if let Some(code) = self.rejection.filter(|_| node == VICTIM) {
            self.rejected += 1;
            return Err(code);
        }
        self.moving = self.moving.saturating_sub(1);
        if self.moving % 2 == 1 || self.leaders(partition).1 != Some(node) {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        let header = BatchHeader::peek(batch).expect("a batch");
        // Combine the producer ID and epoch into one key, because each epoch has its own sequence numbers.
        let (producer, sequence) =
            (header.producer_id() << 16 | i64::from(header.producer_epoch()), header.base_sequence());
        if let Some(offset) = self.known.get(&(partition, producer, sequence)) {
            return Ok(*offset);
        }
        if producer >= 0 && sequence != self.next.get(&(partition, producer)).copied().unwrap_or(0) {
            return Err(ErrorCode::OutOfOrderSequenceNumber);
        }
        self.taken += usize::from(self.killed.is_some());
        let offset = self.state.append(0, partition, batch).expect("a partition");
        if producer >= 0 {
            self.known.insert((partition, producer, sequence), offset);
            self.next.insert((partition, producer), sequence + header.record_count());
        }
        Ok(offset)
    }

    /// Handles one request to broker `node`. Returns `None` while there is no response to send.
    fn ask(&mut self, node: usize, frame: &[u8], until: &mut Option<Instant>) -> Option<Vec<u8>> {
        let mut reader = Reader::new(frame);
        let header = RequestHeader::decode(&mut reader).expect("a header");
        let (version, mut out) = (header.api_version, Writer::new());
        let reply = ResponseHeader { correlation_id: header.correlation_id };
        match header.api_key {
            ApiKey::Metadata => {
                let controller_id = self.controller.named();
                reply.frame(version, &metadata::Response { controller_id, ..self.describe() }, &mut out);
                return Some(out.head().to_vec());
            }
            ApiKey::CreateTopics if self.controller.node.is_some() => {
                let request = create_topics::Request::decode(version, &mut reader).expect("a request");
                reply.frame(version, &self.create_topics(node, &request), &mut out);
                return Some(out.head().to_vec());
            }
            ApiKey::DeleteTopics if self.controller.node.is_some() => {
                let request = delete_topics::Request::decode(version, &mut reader).expect("a request");
                reply.frame(version, &self.delete_topics(node, &request), &mut out);
                return Some(out.head().to_vec());
            }
            ApiKey::InitProducerId if !self.has_ids => {
                self.has_ids = true;
                let error_code = ErrorCode::CoordinatorLoadInProgress;
                reply.frame(
                    version,
                    &init_producer_id::Response { error_code, ..Default::default() },
                    &mut out,
                );
                return Some(out.head().to_vec());
            }
            ApiKey::Produce if self.is_stalling => {
                self.stalled += usize::from(until.replace(Instant::now()).is_none());
                return None;
            }
            ApiKey::Produce => {
                let request = produce::Request::decode(version, &mut reader).expect("a request");
                let data = request.topic_data.iter().next().expect("a topic");
                let results = data.partition_data.iter().map(|partition| {
                    let appended =
                        self.append(node, partition.index, partition.records.as_bytes().expect("records"));
                    produce::PartitionResponse {
                        index: partition.index,
                        error_code: appended.err().unwrap_or(ErrorCode::None),
                        base_offset: appended.unwrap_or(-1),
                        ..Default::default()
                    }
                });
                let results: Vec<_> = results.collect();
                let topics = [produce::TopicResponse {
                    name: data.name.into(),
                    topic_id: data.topic_id,
                    partition_responses: List::of(&results),
                }];
                let response = produce::Response {
                    responses: List::of(&topics),
                    throttle_time_ms: self.quota.throttle_time_ms(ApiKey::Produce),
                    ..Default::default()
                };
                if request.acks != 0 {
                    reply.frame(version, &response, &mut out);
                }
                return Some(out.head().to_vec());
            }
            ApiKey::Fetch if self.quota.is_muted() => return None,
            ApiKey::Fetch => {
                if let throttle_time_ms @ 1.. = self.quota.throttle_time_ms(ApiKey::Fetch) {
                    reply.frame(
                        version,
                        &fetch::Response { throttle_time_ms, ..Default::default() },
                        &mut out,
                    );
                    return Some(out.head().to_vec());
                }
                let request = fetch::Request::decode(version, &mut reader).expect("a request");
                let topic = request.topics.iter().next().expect("a topic");
                let of = |p: fetch::Partition| fetch::PartitionData {
                    partition_index: p.partition,
                    error_code: self.check_fetch(node, &p),
                    ..Default::default()
                };
                let partitions: Vec<_> = topic.partitions.iter().map(of).collect();
                if partitions.iter().any(|p| p.error_code.is_err()) {
                    let topics = [fetch::TopicResponse {
                        topic: topic.topic.into(),
                        topic_id: topic.topic_id,
                        partitions: List::of(&partitions),
                    }];
                    let response = fetch::Response { responses: List::of(&topics), ..Default::default() };
                    reply.frame(version, &response, &mut out);
                    return Some(out.head().to_vec());
                }
            }
            _ => {}
        }
        match answer(frame, &mut self.state, *until, &mut out).expect("an answer") {
            RequestOutcome::Later(later) => {
                *until = Some(later);
                None
            }
            RequestOutcome::Now(mut records) => {
                *until = None;
                let mut bytes = Vec::new();
                for segment in out.segments() {
                    match segment {
                        Segment::Head(range) => bytes.extend_from_slice(&out.head()[range]),
                        Segment::Splice { .. } => {
                            records
                                .pop_front()
                                .into_iter()
                                .flatten()
                                .for_each(|batch| bytes.extend_from_slice(&batch));
                        }
                    }
                }
                Some(bytes)
            }
        }
    }
}

impl Cluster {
    fn start() -> Cluster {
        let doors = [(); NODES].map(|()| TcpListener::bind("127.0.0.1:0").expect("a free port"));
        let nodes: Vec<SocketAddr> =
            doors.iter().map(|door| door.local_addr().expect("an address")).collect();
        let cluster = Cluster(Arc::new(Mutex::new(Brokers {
            state: State::new(nodes[0], true),
            nodes,
            streams: Vec::new(),
            killed: None,
            taken: 0,
            silent: false,
            swallowed: 0,
            known: HashMap::new(),
            next: HashMap::new(),
            has_ids: false,
            rejection: None,
            rejected: 0,
            moving: 0,
            controller: Default::default(),
            idle_max: None,
            closed_producers: 0,
            refused_connections: None,
            has_lost_topics: false,
            is_stalling: false,
            stalled: 0,
            drops: None,
            quota: Default::default(),
            handover: Default::default(),
        })));
        for (node, door) in doors.into_iter().enumerate() {
            let cluster = Arc::downgrade(&cluster.0);
            std::thread::spawn(move || listen(node, &door, &cluster));
        }
        cluster
    }

    fn brokers(&self) -> MutexGuard<'_, Brokers> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The default plan of these tests, with the first broker as its bootstrap broker.
    fn plan(&self) -> Plan {
        let plan = super::plan(&super::NullBroker::start(false).expect("a broker in memory"));
        Plan { brokers: vec![self.brokers().nodes[0].to_string()], ..plan }
    }

    /// Kills broker [`VICTIM`] once it has appended a batch without responding. If `forgets` is set, each partition
    /// that it led loses its last batch. Returns the number of lost records.
    fn kill(&self, forgets: bool) -> u64 {
        self.brokers().silent = true;
        while self.brokers().swallowed == 0 {
            std::thread::sleep(Duration::from_millis(1));
        }
        let mut brokers = self.brokers();
        brokers.killed = Some(Instant::now());
        let streams = brokers.streams.iter().filter(|(node, _)| *node == VICTIM);
        streams.for_each(|(_, stream)| drop(stream.shutdown(Shutdown::Both)));
        let logs = brokers.state.topics[0].partitions.iter_mut().skip(VICTIM).step_by(NODES);
        let forget = |log: &mut Log| {
            let last = log.batches.pop_back().expect("a batch");
            let records = log.end - last.base;
            log.end = last.base;
            records as u64
        };
        if forgets { logs.map(forget).sum() } else { 0 }
    }
}

/// Accepts connections until the broker is killed or the test ends.
fn listen(node: usize, door: &TcpListener, shared: &Weak<Mutex<Brokers>>) {
    door.set_nonblocking(true).expect("a listener");
    while let Some(cluster) = shared.upgrade().map(Cluster)
        && !(node == VICTIM && cluster.brokers().killed.is_some())
    {
        let Ok((stream, _)) = door.accept() else {
            drop(cluster);
            std::thread::sleep(Duration::from_millis(1));
            continue;
        };
        stream.set_nonblocking(false).expect("a socket");
        let mut brokers = cluster.brokers();
        if let Some(refused) = &mut brokers.refused_connections {
            *refused += 1;
            continue;
        }
        stream.set_read_timeout(brokers.idle_max).expect("a socket");
        brokers.streams.push((node, stream.try_clone().expect("a socket")));
        let shared = shared.clone();
        std::thread::spawn(move || serve(node, stream, &shared));
    }
}

fn serve(node: usize, mut stream: TcpStream, shared: &Weak<Mutex<Brokers>>) {
    let mut size = [0; 4];
    let mut has_produced = false;
    loop {
        if let Err(error) = stream.read_exact(&mut size) {
            if error.kind() == ErrorKind::WouldBlock
                && let Some(cluster) = shared.upgrade().map(Cluster)
            {
                cluster.brokers().closed_producers += usize::from(has_produced);
                drop(stream.shutdown(Shutdown::Both));
            }
            return;
        }
        let mut frame = vec![0; u32::from_be_bytes(size) as usize];
        if stream.read_exact(&mut frame).is_err() {
            return;
        }
        has_produced |= frame[..2] == ApiKey::Produce.code().to_be_bytes();
        let mut until = None;
        let answered = loop {
            let Some(cluster) = shared.upgrade().map(Cluster) else { return };
            let mut brokers = cluster.brokers();
            if let Some((api, left @ 1..)) = &mut brokers.drops
                && frame[..2] == api.code().to_be_bytes()
            {
                *left -= 1;
                return drop(stream.shutdown(Shutdown::Both));
            }
            if let Some(bytes) = brokers.ask(node, &frame, &mut until) {
                let silent = brokers.silent && node == VICTIM;
                brokers.swallowed +=
                    usize::from(silent && frame[..2] == ApiKey::Produce.code().to_be_bytes());
                break (!silent).then_some(bytes);
            }
            drop(brokers);
            std::thread::sleep(Duration::from_millis(1));
        };
        if answered.is_some_and(|bytes| stream.write_all(&bytes).is_err()) {
            return;
        }
    }
}

/// Runs a load during which a broker is killed. Returns the outcome and the number of records lost with the broker.
fn failover(forgets: bool, change: impl FnOnce(&mut Plan)) -> (Outcome, u64) {
    let cluster = Cluster::start();
    let broker = super::NullBroker::start(false).expect("a broker in memory");
    let mut plan = super::plan(&broker);
    plan.brokers = cluster.brokers().nodes.iter().map(SocketAddr::to_string).collect();
    (plan.partitions, plan.idempotence, plan.duration) = (6, true, Duration::from_secs(1));
    change(&mut plan);
    let (mut killer, stop) = (None, AtomicBool::new(false));
    let outcome = run(&plan, &stop, &mut |progress| {
        let mut events = progress.totals.iter().flat_map(|totals| totals.events.iter());
        if plan.duration == UNTIL_LEADER_CHANGE
            && events.any(|event| event.kind == ClusterEventKind::LeaderChange)
        {
            stop.store(true, Ordering::Relaxed);
        }
        if progress.phase == Phase::Measure && !progress.elapsed.is_zero() && killer.is_none() {
            let cluster = cluster.clone();
            killer = Some(std::thread::spawn(move || cluster.kill(forgets)));
        }
    });
    let outcome = outcome.expect("a run");
    assert!(outcome.failure.is_none(), "{:?}", outcome.failure);
    (outcome, killer.expect("it was measured").join().expect("it was killed"))
}

#[track_caller]
fn is_whole(outcome: &Outcome) {
    let sent = outcome.records_sent;
    assert_eq!((outcome.records_acked, outcome.unanswered, outcome.errors.len()), (sent, 0, 0));
    // Each record is read by the consumers, and again in the final read-back.
    assert_eq!(outcome.findings, DataCheckCounts { read: 2 * sent, ..DataCheckCounts::default() });
    let Some(Failover { partitions, pause, lost }) = outcome.failover else { panic!("nobody noticed") };
    assert_eq!((partitions, lost), (2, Some(0)));
    assert!(pause >= UNAWARE, "{pause:?}");
}

#[test]
fn leader_failure_causes_a_pause_but_no_record_loss() {
    is_whole(&failover(false, |_| {}).0);
    is_whole(&failover(false, |plan| plan.keys = 1_000).0);
}

#[test]
fn two_threads_report_one_leader_change_from_the_dead_broker() {
    let (outcome, _) =
        failover(false, |plan| (plan.keys, plan.threads, plan.duration) = (1_000, 2, UNTIL_LEADER_CHANGE));
    let changes = outcome.events.iter().filter(|event| event.kind == ClusterEventKind::LeaderChange);
    let changes: Vec<_> = changes.map(|event| (event.count, event.from.clone(), event.to.clone())).collect();
    assert_eq!(changes, [(2, [2].into(), [3].into())]);
    let response = outcome.breakdown.brokers[&2].latency.produce_response.as_ref().expect("samples");
    assert!(Duration::from_nanos(response.max()) >= UNAWARE, "the wait counts for the dead broker");
}

#[test]
fn requests_with_many_partitions_are_retried_per_partition() {
    is_whole(&failover(false, |plan| (plan.keys, plan.request_bytes) = (1_000, Some(1 << 20))).0);
}

#[test]
fn closed_loop_continues_on_the_remaining_leaders() {
    is_whole(&failover(false, |plan| plan.pace = Pace::Closed).0);
}

#[test]
fn records_missing_on_the_new_leader_count_as_lost() {
    let (outcome, forgotten) = failover(true, |_| {});
    assert!(forgotten > 0);
    assert_eq!(outcome.failover.and_then(|seen| seen.lost), Some(forgotten), "{:?}", outcome.findings);
    assert!(outcome.findings.lost >= forgotten && outcome.findings.duplicate == 0, "{:?}", outcome.findings);
}

#[test]
fn non_idempotent_producer_does_not_resend() {
    let (outcome, _) = failover(false, |plan| {
        (plan.idempotence, plan.acks) = (false, Acks::Leader);
        (plan.mode, plan.consumers) = (Mode::Produce, 0);
    });
    assert!(outcome.findings.clean(), "{:?}", outcome.findings);
    let refused: u64 = outcome.errors.iter().map(|(_, records)| records).sum();
    assert_eq!(outcome.records_acked + outcome.unanswered + refused, outcome.records_sent);
    assert!(outcome.unanswered > 0, "the victim answered everything");
}
