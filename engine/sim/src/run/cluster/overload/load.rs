//! Producers that pipeline requests on long-lived connections. They are not idempotent, and never retry a batch.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::rc::Rc;
use std::time::Duration;

use base::Instant;
use base::io::Runtime;
use base::record::{BatchBuilder, Codec};
use engine::node::CloseReason;
use sim_machine::{Random, SimRuntime};
use wire::{ApiKey, ErrorCode, List, Message, Reader, Records, produce};

use crate::node::Connection;
use crate::run::cluster::brokers::Brokers;

const VERSION: i16 = 9;

/// The default request timeout of Kafka's clients.
const TIMEOUT_MS: i32 = 30_000;

/// A producer stops sending while the broker has not read this many bytes.
const SOCKET_BYTES: usize = 64 << 10;

/// The shortest pause between the sends of an open loop. It bounds the number of simulation steps.
const TICK_MIN: Duration = Duration::from_millis(10);

const RECONNECT_BACKOFF: Duration = Duration::from_millis(50);

/// When producers send.
#[derive(Clone, Copy, Debug)]
pub enum Pace {
    /// All connections together offer this many bytes per second, without waiting for responses.
    Open(u64),
    /// Each connection keeps this many requests in flight.
    Closed(usize),
}

/// The producers of one topic.
#[derive(Clone, Copy, Debug)]
pub struct LoadShape {
    /// The topic's name.
    pub topic: &'static str,
    /// -1 for `acks=all`. With 0, a request counts as acknowledged once the broker has read it.
    pub acks: i16,
    /// The number of connections. They are spread over the partitions.
    pub connections: usize,
    /// The size of the record values in one request.
    pub request_bytes: usize,
    /// Whether a request has a batch for every partition of its leader, as with the Java client.
    pub spans_partitions: bool,
    /// When the requests are sent.
    pub pace: Pace,
}

/// The error that a load counts when the broker closes a connection.
pub(super) fn closed_error(reason: CloseReason) -> String {
    format!("connection closed: {reason:?}")
}

/// Running producers and their results.
pub struct Load {
    pub(super) shape: LoadShape,
    brokers: Rc<Brokers>,
    is_stopped: Cell<bool>,
    measured_since: Cell<Instant>,
    /// The latency of each acknowledged request.
    latencies: RefCell<Vec<Duration>>,
    last_acknowledged: Cell<Instant>,
    longest_pause: Cell<Duration>,
    pub(super) errors: RefCell<BTreeMap<String, u64>>,
    /// For each connection, the requests that the broker has read and not yet responded to.
    accepted: Vec<Cell<usize>>,
    /// The highest acknowledged offset of each partition.
    last_offsets: RefCell<BTreeMap<i32, i64>>,
    has_lost_records: Cell<bool>,
    first_partition_acks: Cell<u64>,
}

impl Load {
    pub(super) fn start(brokers: &Rc<Brokers>, shape: LoadShape, random: &mut Random) -> Rc<Load> {
        let now = brokers.world.now().mono;
        let load = Rc::new(Load {
            shape,
            brokers: brokers.clone(),
            is_stopped: Cell::new(false),
            measured_since: Cell::new(now),
            latencies: RefCell::default(),
            last_acknowledged: Cell::new(now),
            longest_pause: Cell::default(),
            errors: RefCell::default(),
            accepted: vec![Cell::new(0); shape.connections],
            last_offsets: RefCell::default(),
            has_lost_records: Cell::new(false),
            first_partition_acks: Cell::new(0),
        });

        for number in 0..shape.connections {
            brokers.world.spawn(load.clone().run(number, random.split()));
        }
        load
    }

    /// Makes the producers close their connections.
    pub fn stop(&self) {
        self.is_stopped.set(true);
    }

    /// Forgets the throughput, latencies and pauses so far.
    pub fn restart_measurement(&self) {
        self.measured_since.set(self.now());
        self.last_acknowledged.set(self.now());
        self.longest_pause.take();
        self.latencies.take();
    }

    /// The acknowledged bytes per second.
    #[must_use]
    pub fn throughput(&self) -> u64 {
        let bytes = self.latencies.borrow().len() * self.shape.request_bytes;
        (bytes as f64 / self.now().since(self.measured_since.get()).as_secs_f64()) as u64
    }

    /// A percentile of the time from sending a request to its acknowledgement, or the whole measurement if there was none.
    #[must_use]
    pub fn latency(&self, percentile: usize) -> Duration {
        let mut latencies = self.latencies.borrow_mut();
        latencies.sort_unstable();
        let rank = latencies.len().saturating_sub(1) * percentile / 100;
        latencies.get(rank).copied().unwrap_or(self.now().since(self.measured_since.get()))
    }

    /// The longest time without any acknowledgement.
    #[must_use]
    pub fn longest_pause(&self) -> Duration {
        self.longest_pause.get().max(self.now().since(self.last_acknowledged.get()))
    }

    /// Whether a new leader has given acknowledged offsets to other records.
    #[must_use]
    pub fn has_lost_records(&self) -> bool {
        self.has_lost_records.get()
    }

    /// Whether a request has failed, or a broker has closed a connection.
    #[must_use]
    pub fn has_errors(&self) -> bool {
        !self.errors.borrow().is_empty()
    }

    /// The highest offset that was acknowledged in a partition.
    #[must_use]
    pub fn last_acknowledged_offset(&self, partition: i32) -> Option<i64> {
        self.last_offsets.borrow().get(&partition).copied()
    }

    pub(super) fn acknowledgements_of_first_partition(&self) -> u64 {
        self.first_partition_acks.get()
    }

    /// The bytes that brokers have read and not acknowledged, beyond one request per connection.
    pub(super) fn pipelined_bytes(&self) -> u64 {
        let requests: usize = self.accepted.iter().map(|count| count.get().saturating_sub(1)).sum();
        (requests * self.shape.request_bytes) as u64
    }

    fn now(&self) -> Instant {
        self.brokers.world.now().mono
    }

    async fn run(self: Rc<Self>, number: usize, mut random: Random) {
        while !self.is_stopped.get() {
            if let Some((leader, partitions)) = self.route(number)
                && let Some(mut connection) = self.brokers.connect_with_socket(leader, &mut random)
            {
                if let Err(error) = self.pipeline(number, &mut connection, &partitions, &mut random).await {
                    *self.errors.borrow_mut().entry(error).or_default() += 1;
                }
                connection.close();
                self.accepted[number].set(0);
            }
            self.brokers.world.sleep(RECONNECT_BACKOFF).await;
        }
    }

    /// Returns the broker and the partitions to which a connection writes.
    fn route(&self, number: usize) -> Option<(usize, Vec<i32>)> {
        let image = self.brokers.newest()?;
        let partitions = &image.topic(self.shape.topic)?.partitions;
        let own = number % partitions.len();
        let leader = partitions[own].leader?;

        let is_written = |&index: &usize| {
            index == own || self.shape.spans_partitions && partitions[index].leader == Some(leader)
        };
        let written = (0..partitions.len()).filter(is_written).map(|index| index as i32);
        Some((leader.0 as usize - 1, written.collect()))
    }

    /// Sends requests until the load stops or a request fails.
    async fn pipeline(
        &self,
        number: usize,
        connection: &mut Connection,
        partitions: &[i32],
        random: &mut Random,
    ) -> Result<(), String> {
        let LoadShape { topic: name, acks, connections, request_bytes, pace, .. } = self.shape;
        let mut builder = BatchBuilder::new(Codec::None);
        builder.push(
            self.brokers.world.now().wall.0,
            None,
            Some(&vec![7; request_bytes / partitions.len()]),
            &[],
        );
        let batch = builder.finish();
        let data = |&index: &i32| produce::PartitionData { index, records: Records::copied(&batch) };
        let data: Vec<_> = partitions.iter().map(data).collect();
        let topics = [produce::TopicData { name, partition_data: List::of(&data), ..Default::default() }];
        let request = produce::Request {
            acks,
            timeout_ms: TIMEOUT_MS,
            topic_data: List::of(&topics),
            ..Default::default()
        };

        let runtime = SimRuntime::new(self.brokers.world.clone(), true);
        let interval = match pace {
            Pace::Open(rate) => Duration::from_secs((connections * request_bytes) as u64) / rate as u32,
            Pace::Closed(_) => Duration::from_secs(1),
        };
        let mut next_send = self.now().after(interval * random.index(100) as u32 / 100);
        let mut in_flight = VecDeque::new();
        let earlier_offsets = self.last_offsets.borrow().clone();

        while !self.is_stopped.get() {
            let mut due = 0;
            while next_send <= self.now() {
                (due, next_send) = (due + 1, next_send.after(interval));
            }
            let count = match pace {
                Pace::Open(_) => {
                    due.min(SOCKET_BYTES.div_ceil(request_bytes).saturating_sub(connection.unread_requests()))
                }
                Pace::Closed(window) => window - in_flight.len(),
            };
            for _ in 0..count {
                connection.send(VERSION, &request);
                in_flight.push_back(self.now());
            }
            if acks == 0 {
                let read = in_flight.len() - connection.unread_requests();
                in_flight.drain(..read).for_each(|sent| self.record_acknowledged(sent));
            }
            self.accepted[number].set(in_flight.len() - connection.unread_requests());

            let oldest = connection.correlation() + 1 - in_flight.len() as i32;
            let response = connection.receive(ApiKey::Produce, VERSION, oldest);
            if let Some(body) =
                runtime.run_with_timeout(next_send.since(self.now()).max(TICK_MIN), response).await
            {
                let body = body.map_err(closed_error)?;
                let sent = in_flight.pop_front().ok_or("a response without a request")?;
                self.record(&body, sent, &earlier_offsets)?;
            }
        }
        Ok(())
    }

    /// `earlier_offsets` were acknowledged before the connection sent anything.
    fn record(&self, body: &[u8], sent: Instant, earlier_offsets: &BTreeMap<i32, i64>) -> Result<(), String> {
        let response =
            produce::Response::decode(VERSION, &mut Reader::new(body)).map_err(|e| e.to_string())?;
        let topic = response.responses.iter().next().ok_or("a response without its topic")?;
        if let Some(failed) =
            topic.partition_responses.iter().find(|result| result.error_code != ErrorCode::None)
        {
            return Err(format!("{:?}", failed.error_code));
        }

        for result in &topic.partition_responses {
            let is_reused =
                earlier_offsets.get(&result.index).is_some_and(|last| result.base_offset <= *last);
            self.has_lost_records.update(|has_lost| has_lost || is_reused);
            self.first_partition_acks.update(|count| count + u64::from(result.index == 0));

            let mut last_offsets = self.last_offsets.borrow_mut();
            let last = last_offsets.entry(result.index).or_default();
            *last = result.base_offset.max(*last);
        }

        self.record_acknowledged(sent);
        Ok(())
    }

    fn record_acknowledged(&self, sent: Instant) {
        self.latencies.borrow_mut().push(self.now().since(sent));
        self.longest_pause.set(self.longest_pause());
        self.last_acknowledged.set(self.now());
    }
}

impl fmt::Display for Load {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}: {} KiB/s, p50 {:.1?}, p99 {:.1?}, longest pause {:.1?}, {} KiB pipelined, errors {:?}",
            self.shape.topic,
            self.throughput() >> 10,
            self.latency(50),
            self.latency(99),
            self.longest_pause(),
            self.pipelined_bytes() >> 10,
            self.errors.borrow()
        )
    }
}
