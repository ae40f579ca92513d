//! [`ReplicatedTopic`] is the fixture for counting what replication costs: three brokers, one topic and no other load.

use std::rc::Rc;
use std::time::Duration;

use base::{NodeId, PartitionKey};
use cluster::peer::{ProtocolVersions, Secret};
use engine::node::{Core, PeerSetup};
use sim_machine::world::TaskHandle;
use sim_machine::{IoCap, Net, SimRuntime, Universe};
use storage::shard::DiskScheduler;
use uuid::Uuid;
use wire::create_topics::{self, ReplicaAssignment, Topic};
use wire::{ApiKey, ErrorCode, List, Message, Reader, Records, produce};

use crate::node::{Connection, SimNode, setup};
use crate::tail_consumer::TailConsumer;

/// The machine that leads every partition by default.
pub const LEADER: usize = 0;

/// The machines that follow [`LEADER`].
pub const FOLLOWERS: [usize; 2] = [1, 2];

const BROKERS: usize = 3;
const TOPIC: &str = "replicated";
const PRODUCE_VERSION: i16 = 9;

/// The shape of a [`ReplicatedTopic`] and its cluster.
#[derive(Clone, Copy, Debug)]
pub struct TopicLayout {
    /// The seed of the simulation.
    pub seed: u64,
    /// The shards of each broker.
    pub shards: u16,
    /// The number of partitions.
    pub partitions: i32,
    /// The number of machines that lead partitions, starting with [`LEADER`].
    pub leaders: usize,
}

impl Default for TopicLayout {
    fn default() -> Self {
        TopicLayout { seed: 1, shards: 1, partitions: 1, leaders: 1 }
    }
}

impl TopicLayout {
    fn led_by(self, machine: usize) -> impl Iterator<Item = i32> {
        (machine as i32..self.partitions).step_by(self.leaders)
    }
}

/// A topic with three replicas, a producer and a consumer. Its methods panic if a request fails.
pub struct ReplicatedTopic {
    /// The machines and their network.
    pub universe: Universe,
    /// The broker on each machine.
    pub nodes: Vec<SimNode>,
    layout: TopicLayout,
    schedulers: [DiskScheduler; BROKERS],
    producer: Connection,
    consumer: Option<TailConsumer>,
}

impl ReplicatedTopic {
    /// Starts the brokers and creates the topic.
    #[must_use]
    pub fn start(layout: TopicLayout) -> Self {
        let universe = Universe::new(layout.seed, BROKERS);
        let schedulers: [DiskScheduler; BROKERS] = Default::default();
        let start = |machine: usize| start_broker(&universe, machine, layout, schedulers[machine].clone());
        let starting: Vec<_> = (0..BROKERS).map(start).collect();
        let join = |(machine, task): (usize, TaskHandle<SimNode>)| universe.run_until(machine, task.join());
        let nodes: Vec<_> = starting.into_iter().enumerate().map(join).collect();
        universe.pass(Duration::from_secs(1));

        universe.run_until(LEADER, create_topic(nodes[LEADER].connect(0), layout));
        universe.pass(Duration::from_secs(1));

        let producer = nodes[LEADER].connect(0);
        ReplicatedTopic { universe, nodes, layout, schedulers, producer, consumer: None }
    }

    /// Turns off the checks after each step, which allocate and take more time than the brokers.
    pub fn disable_invariant_checks(&self) {
        (0..BROKERS).for_each(|machine| self.universe.machine(machine).disable_invariant_checks());
    }

    /// Makes every broker pace its commits, as `disk.max_iops` does.
    pub fn pace_disks(&self, iops: u64) {
        let limits = IoCap::token_bucket(iops, 0).limits();
        self.schedulers.iter().for_each(|scheduler| scheduler.set_limits(limits));
    }

    /// Returns the core that hosts a partition on a machine, and the partition's key.
    #[must_use]
    pub fn replica(&self, machine: usize, index: i32) -> (&Rc<Core<SimRuntime>>, PartitionKey) {
        let cores = &self.nodes[machine].cores;
        let topic = cores[0].catalog().image().topic(TOPIC).expect("the topic exists").id;
        let key = PartitionKey { topic, index };

        let core = cores.iter().find(|core| core.shard.replica_log().replica_offsets(key).is_some());
        (core.expect("every broker has a replica"), key)
    }

    /// Sends `batch` to every partition that a machine leads, in one request on a new connection. The task returns the
    /// time until the acknowledgement.
    #[must_use]
    pub fn send(&self, machine: usize, acks: i16, batch: &[u8]) -> TaskHandle<Duration> {
        self.send_on(self.nodes[machine].connect(0), machine, acks, batch)
    }

    fn send_on(
        &self,
        mut connection: Connection,
        machine: usize,
        acks: i16,
        batch: &[u8],
    ) -> TaskHandle<Duration> {
        let data = |index| produce::PartitionData { index, records: Records::copied(batch) };
        let data: Vec<_> = self.layout.led_by(machine).map(data).collect();
        let topics =
            [produce::TopicData { name: TOPIC, partition_data: List::of(&data), ..Default::default() }];
        let request = produce::Request {
            acks,
            timeout_ms: 30_000,
            topic_data: List::of(&topics),
            ..Default::default()
        };
        connection.send(PRODUCE_VERSION, &request);

        let world = self.universe.machine(machine).clone();
        let sent_at = world.now().mono;
        self.universe.machine(machine).start(async move {
            expect_acknowledgement(connection).await;
            world.now().mono.since(sent_at)
        })
    }

    /// Writes `batch` to every partition of [`LEADER`] with `acks=all`, on a long-lived connection.
    pub fn produce(&self, batch: &[u8]) {
        let acknowledged = self.send_on(self.producer.clone(), LEADER, -1, batch);
        self.universe.run_until(LEADER, acknowledged.join());
    }

    /// Sends the consumer's next fetch, and returns the number of batches in the response.
    pub fn fetch(&mut self) -> usize {
        let mut consumer = self.consumer.take().unwrap_or_else(|| {
            let partitions = self.layout.led_by(LEADER).map(|index| (TOPIC, index));
            TailConsumer::new(self.nodes[LEADER].connect(0), true, partitions)
        });

        let (batches, consumer) =
            self.universe.run_until(LEADER, async move { (consumer.fetch(500).await, consumer) });
        self.consumer = Some(consumer);
        batches.expect("the fetch succeeds")
    }
}

fn node_id(machine: usize) -> NodeId {
    NodeId(machine as i32 + 1)
}

fn start_broker(
    universe: &Universe,
    machine: usize,
    layout: TopicLayout,
    scheduler: DiskScheduler,
) -> TaskHandle<SimNode> {
    let mut setup = setup(layout.shards, &[("node.id", &node_id(machine).0.to_string())]);
    setup.scheduler = scheduler;
    setup.directory = Uuid::from_u64_pair(1, machine as u64);
    setup.advertised[0].host = format!("machine-{machine}");

    let others = (0..BROKERS).filter(|other| *other != machine);
    let peers = PeerSetup {
        protocols: ProtocolVersions::SUPPORTED,
        status: Default::default(),
        secret: Secret::new("known to all of them"),
        incarnation: Uuid::from_u64_pair(2, machine as u64),
        brokers: others.map(|other| (node_id(other), Net::address(other))).collect(),
        is_listed_voter: true,
        bootstrap: Default::default(),
        address: Net::address(machine),
    };

    let (world, net) = (universe.machine(machine).clone(), universe.net().clone());
    world.faults(|faults| faults.is_quiet = true);
    universe.machine(machine).start(async move {
        SimNode::join(&world, (&net, machine), setup, peers).await.expect("the broker starts")
    })
}

async fn create_topic(mut connection: Connection, layout: TopicLayout) {
    let assign = |partition_index: i32| {
        let leader = partition_index as usize % layout.leaders;
        let broker_ids = (0..BROKERS).map(|nth| node_id((leader + nth) % BROKERS).0).collect();
        ReplicaAssignment { partition_index, broker_ids }
    };
    let assignments = (0..layout.partitions).map(assign).collect();
    let topic =
        Topic { name: TOPIC, num_partitions: -1, replication_factor: -1, assignments, configs: Vec::new() };
    let request = create_topics::Request { topics: vec![topic], timeout_ms: 30_000, ..Default::default() };

    let body = connection.call(7, &request).await.expect("a response");
    let response = create_topics::Response::decode(7, &mut Reader::new(&body)).expect("the response parses");
    assert_eq!(response.topics[0].error_code, ErrorCode::None);
}

async fn expect_acknowledgement(mut connection: Connection) {
    let body = connection
        .receive(ApiKey::Produce, PRODUCE_VERSION, connection.correlation())
        .await
        .expect("a response");
    let response =
        produce::Response::decode(PRODUCE_VERSION, &mut Reader::new(&body)).expect("the response parses");

    let topic = response.responses.iter().next().expect("the topic");
    topic.partition_responses.iter().for_each(|partition| assert_eq!(partition.error_code, ErrorCode::None));
}
