//! A test harness for simulated clusters, and basic tests of metadata propagation and replication.

#[path = "cluster/acknowledgements.rs"]
mod acknowledgements;
#[path = "cluster/audit.rs"]
mod audit;
#[path = "cluster/bootstrap.rs"]
mod bootstrap;
#[path = "cluster/bucket.rs"]
mod bucket;
#[path = "cluster/elections.rs"]
mod elections;
#[path = "cluster/failover.rs"]
mod failover;
#[path = "cluster/fencing.rs"]
mod fencing;

use std::time::Duration;

use base::io::Runtime;
use base::record::{BatchBuilder, BatchHeader, Codec, Records as Walk, payload};
use base::{NodeId, PartitionKey};
use cluster::peer::{ProtocolVersions, Secret};
use engine::node::PeerSetup;
use sim::SimNode;
use sim::bucket::{BUCKET_SETTINGS, SimBucket};
use sim::node::{Connection, setup, with_log_dirs};
use sim_machine::runtime::SimRuntime;
use sim_machine::world::TaskHandle;
use sim_machine::{Net, PageCorruption, Universe};
use storage::shard::ReplicaOffsets;
use uuid::Uuid;
use wire::create_topics::{self, Topic, TopicConfig};
use wire::{ErrorCode, List, Message, Reader, Records, fetch, produce};

pub(crate) const BROKERS: usize = 3;

/// Enough time for the cluster to fence a killed broker and elect new leaders.
pub(crate) const SETTLED: Duration = Duration::from_secs(4);

/// Enough time for silent connections to time out and for the affected replicas to rejoin the ISR.
pub(crate) const WHOLE: Duration = Duration::from_secs(12);

pub(crate) fn id(machine: usize) -> i32 {
    machine as i32 + 1
}

/// A simulated cluster with one broker per machine.
pub(crate) struct Cluster {
    pub(crate) universe: Universe,
    pub(crate) nodes: Vec<Option<SimNode>>,
    /// The directory ID of each machine, or `None` if the machine has no broker.
    pub(crate) directories: Vec<Option<Uuid>>,
    /// The number of initial voters. The remaining brokers join the cluster later.
    founders: usize,
    /// Settings applied to every broker.
    settings: Vec<(&'static str, &'static str)>,
    /// The core count of each machine from its next start on.
    pub(crate) cores: Vec<u16>,
    /// The disks that each machine uses from its next start on.
    pub(crate) log_dirs: Vec<Vec<usize>>,
    /// The bucket that each machine uses from its next start on.
    pub(crate) buckets: Vec<Option<SimBucket>>,
    /// The inter-broker protocol versions that each machine uses from its next start on.
    pub(crate) protocols: Vec<ProtocolVersions>,
}

impl Cluster {
    pub(crate) fn start(seed: u64) -> Cluster {
        Cluster::found(seed, BROKERS, BROKERS)
    }

    /// Starts a cluster in which the first `founders` machines are the initial voters.
    pub(crate) fn found(seed: u64, founders: usize, machines: usize) -> Cluster {
        Cluster::bootstrap_with_settings(seed, (founders, machines), &[])
    }

    /// Like `found`, but applies `settings` to every broker and puts each in its own rack: `rack-1`, `rack-2` and so
    /// on.
    pub(crate) fn bootstrap_with_settings(
        seed: u64,
        (founders, machines): (usize, usize),
        settings: &[(&'static str, &'static str)],
    ) -> Cluster {
        Cluster::with_cores(seed, founders, vec![2; machines], settings)
    }

    /// Like [`Cluster::bootstrap_with_settings`], with the given core count on each machine.
    pub(crate) fn with_cores(
        seed: u64,
        founders: usize,
        cores: Vec<u16>,
        settings: &[(&'static str, &'static str)],
    ) -> Cluster {
        Cluster::with_layout(seed, founders, cores, 1, settings)
    }

    /// Starts a cluster in which each broker has `dirs` log directories, with two cores per directory.
    pub(crate) fn with_log_dirs(seed: u64, brokers: usize, dirs: usize) -> Cluster {
        Cluster::with_layout(seed, brokers, vec![2; brokers], dirs, &[])
    }

    /// Like [`Cluster::with_cores`], but each broker has `dirs` log directories, and its core count applies to each
    /// directory.
    pub(crate) fn with_layout(
        seed: u64,
        founders: usize,
        cores: Vec<u16>,
        dirs: usize,
        settings: &[(&'static str, &'static str)],
    ) -> Cluster {
        let mut cluster = Cluster::unstarted(seed, founders, cores, dirs, settings);
        cluster.start_all();
        cluster
    }

    /// Like [`Cluster::with_layout`], but starts no broker.
    pub(crate) fn unstarted(
        seed: u64,
        founders: usize,
        cores: Vec<u16>,
        dirs: usize,
        settings: &[(&'static str, &'static str)],
    ) -> Cluster {
        let machines = cores.len();
        let log_dirs = vec![(0..dirs).collect(); machines];
        let universe = Universe::new(seed, machines);
        // Disable the invariant checks on machines with many cores. Checking every core after every step takes
        // quadratic time.
        (0..machines).filter(|&m| cores[m] > 4).for_each(|m| universe.machine(m).disable_invariant_checks());
        let (nodes, directories) = ((0..machines).map(|_| None).collect(), vec![None; machines]);
        let protocols = vec![ProtocolVersions::SUPPORTED; machines];
        let (settings, buckets) = (settings.to_vec(), vec![None; machines]);
        let mut cluster =
            Cluster { universe, nodes, directories, founders, settings, cores, log_dirs, buckets, protocols };
        (0..founders).for_each(|machine| cluster.give_directory(machine));
        cluster
    }

    /// Gives a machine a new directory ID, so that it runs a new broker when it is next started.
    pub(crate) fn give_directory(&mut self, machine: usize) {
        let directory = self.universe.random(|r| r.bits());
        self.directories[machine] = Some(Uuid::from_u64_pair(directory, machine as u64));
    }

    pub(crate) fn peers_of(&self, machine: usize) -> PeerSetup {
        let founders = (0..self.founders).filter(|other| *other != machine);
        let founds = machine < self.founders;
        // Any running broker can be the bootstrap server.
        let known = (0..self.nodes.len()).find(|other| *other != machine && self.nodes[*other].is_some());
        let bootstrap = known.filter(|_| !founds).map(Net::address);
        PeerSetup {
            protocols: self.protocols[machine],
            status: Default::default(),
            secret: Secret::new("known to all of them"),
            incarnation: Uuid::from_u128(self.universe.random(|r| r.bits()).into()),
            brokers: founders
                .filter(|_| founds)
                .map(|other| (NodeId(id(other)), Net::address(other)))
                .collect(),
            is_listed_voter: founds,
            bootstrap: bootstrap.into_iter().collect(),
            address: Net::address(machine),
        }
    }

    /// Starts a broker with the given ID on `machine`, without waiting for the startup to complete.
    pub(crate) fn starts_as(&self, machine: usize, id: i32) -> TaskHandle<Result<SimNode, String>> {
        self.starts_then(machine, id, || ())
    }

    /// Like [`Self::starts_as`], and calls `on_started` before any other task runs after the startup.
    pub(crate) fn starts_then(
        &self,
        machine: usize,
        id: i32,
        on_started: impl FnOnce() + 'static,
    ) -> TaskHandle<Result<SimNode, String>> {
        let world = self.universe.machine(machine).clone();
        let (here, net) = (world.clone(), self.universe.net().clone());
        // Use a short `log.scrub.interval.ms`, so that the background checksum scan finds corruption within a second.
        let (id, rack) = (id.to_string(), format!("rack-{id}"));
        let mut settings = vec![("node.id", id.as_str()), ("log.scrub.interval.ms", "1000")];
        let bucket = self.buckets[machine].clone();
        settings.extend(bucket.iter().flat_map(|_| BUCKET_SETTINGS));
        if !self.settings.is_empty() {
            settings.push(("broker.rack", &rack));
            settings.extend(&self.settings);
        }
        let mut setup = setup(self.cores[machine], &settings);
        setup.directory = self.directories[machine].expect("it has one");
        with_log_dirs(&mut setup, &world, &self.log_dirs[machine]);
        // Always start as if after an unclean shutdown. Most brokers in these tests are killed, and a first start has
        // no data to lose.
        setup.unclean = true;
        setup.advertised[0].host = format!("machine-{machine}");
        let peers = self.peers_of(machine);
        world.start(async move {
            let node = SimNode::launch(&here, setup, Some((&net, machine, &peers)), bucket.as_ref()).await;
            on_started();
            node
        })
    }

    /// Starts all stopped brokers concurrently.
    pub(crate) fn start_all(&mut self) {
        let is_absent =
            |machine: &usize| self.nodes[*machine].is_none() && self.directories[*machine].is_some();
        self.start_some((0..self.nodes.len()).filter(is_absent).collect());
    }

    pub(crate) fn start_some(&mut self, absent: Vec<usize>) {
        let starting: Vec<_> = absent.iter().map(|&machine| self.starts_as(machine, id(machine))).collect();
        for (machine, starts) in absent.into_iter().zip(starting) {
            let node = self.universe.run_until(machine, async move { starts.join().await });
            self.nodes[machine] = Some(node.expect("it starts"));
        }
    }

    pub(crate) fn kill(&mut self, machine: usize) {
        drop(self.nodes[machine].take());
        self.universe.kill(machine);
    }

    pub(crate) fn crash(&mut self, machine: usize) {
        drop(self.nodes[machine].take());
        self.universe.crash(machine);
    }

    pub(crate) fn connect(&self, machine: usize) -> Connection {
        self.nodes[machine].as_ref().expect("it runs").connect(0)
    }

    /// Runs `ask` on a new connection to a broker, and returns its result.
    pub(crate) fn ask<T: 'static>(
        &self,
        machine: usize,
        ask: impl AsyncFnOnce(&mut Connection) -> T + 'static,
    ) -> T {
        let mut connection = self.connect(machine);
        self.universe.run_until(machine, async move { ask(&mut connection).await })
    }

    pub(crate) fn create(&self, machine: usize, name: &'static str, partitions: i32) -> ErrorCode {
        let topic = Topic { name, num_partitions: partitions, replication_factor: -1, ..Default::default() };
        self.create_as(machine, topic)
    }

    pub(crate) fn create_as(&self, machine: usize, topic: Topic<'static>) -> ErrorCode {
        self.ask(machine, async move |connection| {
            let request =
                create_topics::Request { topics: vec![topic], timeout_ms: 30_000, ..Default::default() };
            let bytes = connection.call(7, &request).await.expect("an answer");
            let response = create_topics::Response::decode(7, &mut Reader::new(&bytes)).expect("it parses");
            response.topics[0].error_code
        })
    }

    /// Sends a Metadata request to `machine`. Returns the leader ID of each partition of the topic, and the IDs of
    /// the listed brokers.
    pub(crate) fn leaders(&self, machine: usize, name: &'static str) -> (Vec<i32>, Vec<i32>) {
        self.ask(machine, async move |connection| {
            let topic = wire::metadata::RequestTopic { name: Some(name), ..Default::default() };
            let request = wire::metadata::Request { topics: Some(vec![topic]), ..Default::default() };
            let bytes = connection.call(12, &request).await.expect("an answer");
            let response = wire::metadata::Response::decode(12, &mut Reader::new(&bytes)).expect("it parses");
            let leaders = response.topics[0].partitions.iter().map(|p| p.leader_id).collect();
            (leaders, response.brokers.iter().map(|broker| broker.node_id).collect())
        })
    }
}

#[test]
fn topic_created_on_any_broker_is_visible_on_all() {
    let cluster = Cluster::start(1);
    for (machine, name) in [(0, "first"), (1, "second"), (2, "third")] {
        assert_eq!(cluster.create(machine, name, 3), ErrorCode::None);
        assert_eq!(cluster.leaders(machine, name).0.len(), 3, "who creates it knows it at once");
    }
    cluster.universe.pass(Duration::from_secs(1));
    let told: Vec<_> = (0..BROKERS).map(|machine| cluster.leaders(machine, "first")).collect();
    assert!(told.iter().all(|same| *same == told[0]), "{told:?}");
    let (mut leaders, brokers) = told[0].clone();
    leaders.sort_unstable();
    assert_eq!((leaders, brokers), (vec![1, 2, 3], vec![1, 2, 3]), "each leads one");
    assert_eq!(cluster.create(1, "third", 1), ErrorCode::TopicAlreadyExists);
}

#[test]
fn broker_with_a_failing_disk_gives_up_leadership_until_it_recovers() {
    for seed in 0..6 {
        let cluster = Cluster::start(seed);
        cluster.create_replicated("orders", 3, 3);
        let send = |text: &str| {
            let sent = (0..3).map(|partition| cluster.produce_to("orders", partition, text));
            sent.filter(Option::is_some).count()
        };
        assert_eq!(send("before"), 3, "seed {seed}");
        // Never fail the first broker, because the test sends its Metadata requests there.
        let failing = cluster.universe.machine(1 + seed as usize % 2);
        failing.faults(|faults| faults.eio_ppm = 1_000_000);
        // Send a record, because the broker detects the disk failure only when it writes.
        let _ = send("meanwhile");
        cluster.universe.pass(SETTLED);
        assert_eq!(send("without it"), 3, "seed {seed}");
        failing.faults(|faults| faults.eio_ppm = 0);
        cluster.universe.pass(WHOLE);
        let (_, brokers) = cluster.leaders(0, "orders");
        assert_eq!(brokers, [1, 2, 3], "seed {seed}: it is back");
        assert_eq!(send("with it"), 3, "seed {seed}");
    }
}

#[test]
fn corrupt_records_are_repaired_from_another_replica() {
    for machine in 0..BROKERS {
        let mut cluster = Cluster::start(machine as u64);
        cluster.create_replicated("orders", 1, 3);
        for number in 0..20 {
            // Write several blocks, because the log's last block is served from memory and is rewritten by the next
            // append.
            assert!(cluster.produce("orders", &format!("{number:500}")).is_some());
        }
        let node = cluster.nodes[machine].take().expect("it runs");
        cluster.universe.run_until(machine, async move { node.stop().await.expect("a sound disk") });
        cluster.universe.crash(machine);
        let world = cluster.universe.machine(machine).clone();
        let segments = || world.files(|name| name.starts_with("topics/") && name.ends_with(".log"));
        let sound = segments();
        assert!(world.harm(&sound[0].0, 0, PageCorruption::Bit), "there is a block");
        assert!(segments() != sound);
        cluster.start_all();
        cluster.universe.pass(WHOLE);
        assert!(segments() == sound, "machine {machine} holds what it held");
        assert_eq!(cluster.consume("orders").len(), 20);
    }
}

/// The offset and value of an acknowledged record.
type Acknowledged = (i64, String);

impl Cluster {
    pub(crate) fn create_replicated(&self, name: &'static str, partitions: i32, replicas: i16) {
        let configs = vec![TopicConfig { name: "min.insync.replicas", value: Some("2") }];
        let (num_partitions, replication_factor) = (partitions, replicas);
        let topic = Topic { name, num_partitions, replication_factor, configs, ..Default::default() };
        assert_eq!(self.create_as(0, topic), ErrorCode::None);
    }

    /// Returns the metadata that core 0 of a broker has applied.
    pub(crate) fn image_on(&self, machine: usize) -> metadata::Image {
        self.nodes[machine].as_ref().expect("it runs").cores[0].catalog().image().clone()
    }

    /// Returns the active controller, according to `machine`.
    pub(crate) fn controller_seen_by(&self, machine: usize) -> Option<usize> {
        let core = &self.nodes[machine].as_ref().expect("it runs").cores[0];
        Some(core.metadata.quorum_members()?.0?.0 as usize - 1)
    }

    /// Returns the machines that lead the partitions of a topic, according to core 0 of `machine`.
    pub(crate) fn leaders_on(&self, machine: usize, name: &str) -> Vec<Option<usize>> {
        let image = self.image_on(machine);
        let partitions = &image.topic(name).expect("it was created").partitions;
        partitions.iter().map(|state| state.leader.map(|leader| leader.0 as usize - 1)).collect()
    }

    /// Returns whether every partition of a topic acknowledges `text` at the leader that `machine` knows.
    pub(crate) fn accepts_everywhere(&self, machine: usize, name: &'static str, text: &str) -> bool {
        (0..).zip(self.leaders_on(machine, name)).all(|(partition, leader)| {
            leader.is_some_and(|leader| self.produce_at(leader, name, partition, text).is_some())
        })
    }

    /// Returns the ISR size of partition 0 of a topic, according to its leader.
    pub(crate) fn in_sync(&self, name: &'static str) -> usize {
        let node = self.nodes[self.leader(name).expect("somebody leads")].as_ref().expect("it runs");
        let catalog = node.cores[0].catalog();
        catalog.image().topic(name).expect("it was created").partitions[0].isr.len()
    }

    /// Returns the leader of partition 0 of a topic, according to a running broker.
    pub(crate) fn leader(&self, name: &'static str) -> Option<usize> {
        self.leader_of(name, 0)
    }

    /// Returns the machine that leads each partition of a topic. All brokers must be running.
    pub(crate) fn led(&self, name: &'static str) -> Vec<usize> {
        self.leaders(0, name).0.into_iter().map(|leader| leader as usize - 1).collect()
    }

    pub(crate) fn leader_of(&self, name: &'static str, partition: usize) -> Option<usize> {
        let here = (0..self.nodes.len()).find(|machine| self.nodes[*machine].is_some())?;
        let leader = *self.leaders(here, name).0.get(partition)?;
        (0..self.nodes.len()).find(|machine| id(*machine) == leader && self.nodes[*machine].is_some())
    }

    pub(crate) fn delete(&self, machine: usize, name: &'static str) {
        let deleted = self.ask(machine, async move |connection| {
            let topics = vec![wire::delete_topics::Topic { name: Some(name), ..Default::default() }];
            let request = wire::delete_topics::Request { topics, timeout_ms: 30_000, ..Default::default() };
            let bytes = connection.call(6, &request).await.expect("an answer");
            let response =
                wire::delete_topics::Response::decode(6, &mut Reader::new(&bytes)).expect("it parses");
            response.responses[0].error_code
        });
        assert_eq!(deleted, ErrorCode::None);
    }

    /// Returns each broker's offsets for partition 0 of a topic. All brokers must be running.
    pub(crate) fn ends(&self, name: &'static str) -> Vec<ReplicaOffsets> {
        let ends = |machine| self.ends_on(machine, name).expect("it has a replica");
        (0..self.nodes.len()).map(ends).collect()
    }

    /// Returns one broker's offsets for partition 0 of a topic, or `None` if it has no replica.
    pub(crate) fn ends_on(&self, machine: usize, name: &'static str) -> Option<ReplicaOffsets> {
        let cores = &self.nodes[machine].as_ref().expect("it runs").cores;
        let catalog = cores[0].catalog();
        let key = PartitionKey { topic: catalog.image().topic(name).expect("it was created").id, index: 0 };
        cores.iter().find_map(|core| core.shard.replica_log().replica_offsets(key))
    }

    /// Produces a record with `acks=all` and no retries. Returns its offset, or `None` after an error or a timeout.
    pub(crate) fn produce(&self, name: &'static str, text: &str) -> Option<i64> {
        self.produce_to(name, 0, text)
    }

    pub(crate) fn produce_to(&self, name: &'static str, partition: i32, text: &str) -> Option<i64> {
        self.produce_at(self.leader_of(name, partition as usize)?, name, partition, text)
    }

    /// Like `produce`, but sends to the given broker, which may be a stale leader.
    fn produce_at(&self, leader: usize, name: &'static str, partition: i32, text: &str) -> Option<i64> {
        let (error, offset) = self.send_at(leader, name, partition, text, (-1, 1_000))?;
        (error == ErrorCode::None).then_some(offset)
    }

    /// Sends a Produce request with `timeout_ms` to the partition's leader, and returns the error code and offset.
    /// Returns `None` if there is no leader or no response.
    pub(crate) fn send(
        &self,
        name: &'static str,
        partition: i32,
        text: &str,
        timeout_ms: i32,
    ) -> Option<(ErrorCode, i64)> {
        self.send_at(self.leader_of(name, partition as usize)?, name, partition, text, (-1, timeout_ms))
    }

    pub(crate) fn send_at(
        &self,
        leader: usize,
        name: &'static str,
        partition: i32,
        text: &str,
        (acks, timeout_ms): (i16, i32),
    ) -> Option<(ErrorCode, i64)> {
        let mut builder = BatchBuilder::new(Codec::None);
        builder.push(1_700_000_000_000, None, Some(text.as_bytes()), &[]);
        let batch = builder.finish();
        let (mut connection, world) = (self.connect(leader), self.universe.machine(leader).clone());
        self.universe.run_until(leader, async move {
            let send = async {
                let partitions =
                    [produce::PartitionData { index: partition, records: Records::copied(&batch) }];
                let topics = [produce::TopicData {
                    name,
                    partition_data: List::of(&partitions),
                    ..Default::default()
                }];
                let request = produce::Request {
                    acks,
                    timeout_ms,
                    topic_data: List::of(&topics),
                    ..Default::default()
                };
                let body = connection.call(9, &request).await.ok()?;
                let response = produce::Response::decode(9, &mut Reader::new(&body)).expect("it parses");
                let told = response.responses.iter().next()?.partition_responses.iter().next()?;
                Some((told.error_code, told.base_offset))
            };
            // The response may never arrive.
            SimRuntime::new(world, true).run_with_timeout(Duration::from_secs(8), send).await.flatten()
        })
    }

    /// Consumes all records of partition 0, and returns their offsets and values.
    pub(crate) fn consume(&self, name: &'static str) -> Vec<Acknowledged> {
        let leader = self.leader(name).expect("somebody leads");
        self.ask(leader, async move |connection| {
            let (mut read, mut next) = (Vec::new(), 0);
            loop {
                let asked = [fetch::Partition {
                    fetch_offset: next,
                    partition_max_bytes: 1 << 20,
                    ..Default::default()
                }];
                let topics =
                    [fetch::Topic { topic: name, partitions: List::of(&asked), ..Default::default() }];
                let (max_bytes, topics) = (1 << 20, List::of(&topics));
                let request = fetch::Request { max_bytes, topics, ..Default::default() };
                let body = connection.call(12, &request).await.expect("an answer");
                let response = fetch::Response::decode(12, &mut Reader::new(&body)).expect("it parses");
                let topic = response.responses.iter().next().expect("the topic");
                let told = topic.partitions.iter().next().expect("the partition");
                assert_eq!(told.error_code, ErrorCode::None);
                let mut rest = told.records.as_bytes().unwrap_or_default();
                if rest.is_empty() {
                    return read;
                }
                while let Some(header) = BatchHeader::peek(rest) {
                    let (batch, after) = rest.split_at(header.total_bytes().expect("a whole batch"));
                    let bytes = payload(batch, 1 << 20).expect("its records");
                    for record in Walk::of(header, &bytes) {
                        let record = record.expect("a record");
                        let text = String::from_utf8_lossy(record.value.unwrap_or_default()).into_owned();
                        read.push((record.offset.0, text));
                    }
                    next = header.next_offset().0;
                    rest = after;
                }
            }
        })
    }
}
