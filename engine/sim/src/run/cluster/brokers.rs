//! The running brokers and the clients' access to them. Clients run on their own machine, which has no faults.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use base::io::Runtime;
use base::{NodeId, PartitionKey, Signal};
use engine::node::Core;
use engine::telemetry::ClientTelemetry;
use metadata::{Image, PartitionState};
use sim_machine::disk::SimDisk;
use sim_machine::random::Random;
use sim_machine::runtime::SimRuntime;
use sim_machine::world::World;
use storage::shard::{ReplicaOffsets, Shard};
use wire::Message;

use super::ledger::Partition;
use super::slow_links::FAST;
use crate::bucket::SimBucket;
use crate::client_link::ClientLink;
use crate::node::{Connection, SimNode};
use crate::run::event_counts::EventCounts;

/// The maximum number of brokers.
pub(super) const BROKERS: usize = 5;

/// The request timeout, after which a client tries another broker.
const ANSWERED_WITHIN: Duration = Duration::from_secs(3);

/// The brokers and their clients.
pub(super) struct Brokers {
    /// The brokers that are currently serving.
    nodes: RefCell<[Option<SimNode>; BROKERS]>,
    /// The newest metadata in the cluster when a broker last stopped. It is saved because the stopped broker may have
    /// had the only copy.
    remembered: RefCell<Option<Image>>,
    /// Core 0 of the broker that is shutting down cleanly. It still commits and acknowledges the requests in flight.
    stopping: RefCell<Option<Rc<Core<SimRuntime>>>>,
    /// The number of brokers in this run, including any that joins later.
    pub(super) count: usize,
    /// The clients' machine.
    pub(super) world: World,
    /// The first failure that was detected.
    failure: RefCell<Option<String>>,
    /// The run's coverage counters.
    pub(super) story: RefCell<EventCounts>,
    /// The broker whose files were corrupted or rolled back. It stays set until the cluster has converged.
    pub(super) tampered: Cell<Option<usize>>,
    /// Set once all actions of the plan have run. Group members then stop leaving, so that assignments can converge.
    pub(super) is_healed: Cell<bool>,
    /// While set, idempotent producers of the topic with unclean elections keep retrying their last batches.
    pub(super) loses_last_responses: Cell<bool>,
    /// Administrators' requests that have not completed.
    pub(super) requests_in_flight: Cell<usize>,
    /// Notified when EndTxn has succeeded. The coordinator is writing the markers at that moment.
    pub(super) transaction_ended: Signal,
    /// The link that the producers and consumers share while it is slow.
    pub(super) client_link: Rc<ClientLink>,
    /// The bucket of all brokers, in a run with tiered storage.
    pub(super) bucket: Option<SimBucket>,
    is_traced: bool,
}

/// Returns the node ID of the broker on a machine.
pub(super) fn id(broker: usize) -> NodeId {
    NodeId(broker as i32 + 1)
}

impl Brokers {
    pub(super) fn new(world: World, count: usize, bucket: Option<SimBucket>, is_traced: bool) -> Brokers {
        Brokers {
            nodes: RefCell::default(),
            remembered: RefCell::default(),
            stopping: RefCell::default(),
            count,
            world,
            failure: RefCell::default(),
            story: RefCell::default(),
            tampered: Cell::new(None),
            is_healed: Cell::new(false),
            loses_last_responses: Cell::new(false),
            requests_in_flight: Cell::new(0),
            transaction_ended: Signal::new(),
            client_link: ClientLink::new(FAST),
            bucket,
            is_traced,
        }
    }

    /// Prints a line if the run is traced.
    pub(super) fn trace(&self, line: impl FnOnce() -> String) {
        if self.is_traced {
            println!("{:>12.3} ms  {}", self.world.now().mono.0 as f64 / 1e6, line());
        }
    }

    /// Registers a broker that has started serving.
    pub(super) fn put(&self, broker: usize, node: SimNode) {
        self.nodes.borrow_mut()[broker] = Some(node);
    }

    /// Removes a broker that stops serving.
    pub(super) fn take(&self, broker: usize) -> Option<SimNode> {
        self.remembered.replace(self.newest());
        self.nodes.borrow_mut()[broker].take()
    }

    /// Includes the metadata of a broker that no longer serves in [`Self::newest`], until [`Self::end_shutdown`].
    pub(super) fn begin_shutdown(&self, node: &SimNode) {
        self.stopping.replace(Some(node.cores[0].clone()));
    }

    /// Saves the last metadata of the broker that has shut down.
    pub(super) fn end_shutdown(&self) {
        self.remembered.replace(self.newest());
        self.stopping.replace(None);
    }

    pub(super) fn serves(&self, broker: usize) -> bool {
        self.nodes.borrow()[broker].is_some()
    }

    /// The size of a running broker's journal backlog.
    pub(super) fn backlog_bytes(&self, broker: usize) -> u64 {
        let nodes = self.nodes.borrow();
        nodes[broker].iter().flat_map(|node| &node.cores).map(|core| core.shard.stats().backlog_bytes).sum()
    }

    /// Whether a running broker's wall clock is more than a second behind that of the clients.
    pub(super) fn is_clock_behind(&self, broker: usize) -> bool {
        let wall = self.nodes.borrow()[broker].as_ref().map(|node| node.cores[0].runtime.now().wall);
        wall.is_some_and(|wall| self.world.now().wall.0 - wall.0 > 1_000)
    }

    /// Whether a running broker reports that it refuses writes for lack of space.
    pub(super) fn has_full_disk(&self) -> bool {
        let nodes = self.nodes.borrow();
        nodes.iter().flatten().flat_map(|node| &node.cores).any(|core| core.shard.stats().disk_level > 0)
    }

    /// Whether the partition's leader keeps a running follower out of the ISR after a full disk or a hung shard.
    pub(super) fn has_follower_on_probation(&self, partition: &Partition) -> bool {
        let Some((_, state)) = self.partition(partition) else { return false };
        let nodes = self.nodes.borrow();
        let running = |node: NodeId| nodes[node.0 as usize - 1].as_ref();
        let Some(leader) = state.leader.and_then(running) else { return false };

        let mut outside =
            state.replicas.iter().filter(|node| !state.isr.contains(node) && running(**node).is_some());
        outside.any(|node| leader.cores.iter().any(|core| core.replicas.is_on_probation(*node)))
    }

    /// Returns the number of closed segments that the running brokers have copied from leaders since they started.
    pub(super) fn adopted(&self) -> u64 {
        let nodes = self.nodes.borrow();
        nodes
            .iter()
            .flatten()
            .flat_map(|node| node.cores.iter())
            .map(|core| core.shard.stats().segments_adopted)
            .sum()
    }

    /// Adds a broker's journal counters to the run's coverage counters, before the broker stops or the run ends.
    pub(super) fn count_journal(&self, broker: usize, crashes: bool) {
        for core in self.nodes.borrow()[broker].iter().flat_map(|node| &node.cores) {
            self.story.borrow_mut().count_journal(&core.shard.stats(), crashes);
            self.story.borrow_mut().core_moves += core.mover.completed_moves();
            self.story.borrow_mut().directory_moves +=
                core.counters.partitions_moved.get() - core.mover.completed_moves();
            self.story.borrow_mut().producers_evicted += core.shard.stats().producers_evicted;
            self.story.borrow_mut().producers_guaranteed += core.shard.stats().producers_guaranteed;
            if core.id.0 == 0 {
                self.story.borrow_mut().groups_refused += core.node.group_budget.refusals();
            }
        }
    }

    /// Records a failure, unless an earlier one is already recorded.
    pub(super) fn fail(&self, what: String) {
        self.trace(|| what.clone());
        self.failure.borrow_mut().get_or_insert(what);
    }

    /// Returns the first failure.
    pub(super) fn failure(&self) -> Option<String> {
        let timeout = self.client_link.timeouts.borrow().first().copied();
        let disconnect = timeout.map(|timeout| format!("a slow client was disconnected: {timeout}"));
        self.failure.borrow().clone().or(disconnect)
    }

    /// Returns a broker's metadata image, or `None` if it is not serving.
    pub(super) fn image(&self, broker: usize) -> Option<Image> {
        self.nodes.borrow()[broker].as_ref().map(|node| node.cores[0].catalog().image().clone())
    }

    /// Core 0 of a running broker.
    pub(super) fn first_core(&self, broker: usize) -> Option<Rc<Core<SimRuntime>>> {
        self.core(broker, 0)
    }

    /// A core of a running broker.
    pub(super) fn core(&self, broker: usize, index: usize) -> Option<Rc<Core<SimRuntime>>> {
        self.nodes.borrow()[broker].as_ref()?.cores.get(index).cloned()
    }

    /// Whether a broker has kept a replica on another core than the committed metadata names.
    pub(super) fn has_uncommitted_cores(&self, broker: usize) -> bool {
        self.nodes.borrow()[broker].iter().any(|node| !node.cores[0].node.ownership.uncommitted().is_empty())
    }

    /// A broker's metadata, if all its cores have the same version.
    pub(super) fn settled_image(&self, broker: usize) -> Option<Image> {
        let (image, nodes) = (self.image(broker)?, self.nodes.borrow());
        let mut cores = nodes[broker].as_ref()?.cores.iter();
        cores.all(|core| core.catalog().image().position() == image.position()).then_some(image)
    }

    /// The client metrics that a running broker exports.
    pub(super) fn telemetry(&self, broker: usize) -> Option<Arc<ClientTelemetry>> {
        self.nodes.borrow()[broker].as_ref().map(|node| node.cores[0].node.telemetry.clone())
    }

    /// Returns the latest metadata image that any broker has or had.
    pub(super) fn newest(&self) -> Option<Image> {
        let stopping = self.stopping.borrow().as_ref().map(|core| core.catalog().image().clone());

        (0..BROKERS)
            .filter_map(|broker| self.image(broker))
            .chain(stopping)
            .chain(self.remembered.borrow().clone())
            .max_by_key(Image::position)
    }

    /// Returns a partition's leader and leader epoch, according to a random broker.
    pub(super) fn leader(&self, topic: &str, index: i32, random: &mut Random) -> Option<(usize, i32)> {
        let image = self.image(random.index(self.count))?;
        let state = image.topic(topic)?.partitions.get(index as usize)?;
        let leader = state.leader?;
        Some((leader.0 as usize - 1, state.leader_epoch.0))
    }

    /// Returns a partition's state in the latest metadata.
    pub(super) fn partition(&self, partition: &Partition) -> Option<(PartitionKey, PartitionState)> {
        let (image, index) = (self.newest()?, partition.index);
        let topic = image.topic(&partition.topic)?;
        Some((PartitionKey { topic: topic.id, index }, topic.partitions.get(index as usize)?.clone()))
    }

    /// Returns whether a partition has had an unclean leader election.
    pub(super) fn has_lost(&self, partition: &Partition) -> bool {
        self.partition(partition).is_some_and(|(_, state)| state.unclean_epoch.is_some())
    }

    /// Returns a partition's latest leader epoch, or −1 if no broker knows the partition.
    pub(super) fn leader_epoch(&self, partition: &Partition) -> i32 {
        self.partition(partition).map_or(-1, |(_, state)| state.leader_epoch.0)
    }

    /// Returns a lower bound on the epoch of the last unclean election that `broker` knew about when it responded to
    /// a client as the partition's leader.
    pub(super) fn known_losses(&self, broker: usize, partition: &Partition) -> i32 {
        if !partition.may_lose {
            return -1;
        }
        let (image, index) = (self.image(broker), partition.index as usize);
        let state = image.as_ref().and_then(|image| image.topic(&partition.topic)?.partitions.get(index));
        let epoch = state.and_then(|state| state.unclean_epoch).map_or(-1, |epoch| epoch.0);
        // A broker that is no longer the leader may have learned of the election only after it responded, so do not
        // count that election.
        let leads = state.is_some_and(|state| state.leader == Some(id(broker)));
        if leads { epoch } else { epoch - 1 }
    }

    /// Returns the shard that hosts a broker's replica.
    pub(super) fn shard(&self, broker: usize, state: &PartitionState) -> Option<Shard<SimDisk>> {
        let nodes = self.nodes.borrow();
        let cores = &nodes[broker].as_ref()?.cores;
        Some(cores[usize::from(cores[0].node.core_of(state).0)].shard.clone())
    }

    /// Returns the metadata image of the core that hosts a broker's replica. That image can lag behind the image of
    /// core 0.
    pub(super) fn replica_image(&self, broker: usize, state: &PartitionState) -> Option<Image> {
        let nodes = self.nodes.borrow();
        let cores = &nodes[broker].as_ref()?.cores;
        Some(cores[usize::from(cores[0].node.core_of(state).0)].catalog().image().clone())
    }

    /// Returns the log offsets of a broker's replica.
    pub(super) fn ends(
        &self,
        broker: usize,
        key: PartitionKey,
        state: &PartitionState,
    ) -> Option<ReplicaOffsets> {
        self.shard(broker, state)?.replica_log().replica_offsets(key)
    }

    /// Returns the first offset that a broker's replica serves from either tier.
    pub(super) fn log_start(&self, broker: usize, key: PartitionKey, state: &PartitionState) -> Option<i64> {
        let local = self.ends(broker, key, state)?.log_start;
        let remote = self.replica_image(broker, state)?.remote_partition(key);
        Some(remote.map_or(local, |remote| remote.log_start(local)).0)
    }

    /// Returns whether a broker needs the bucket to serve an offset.
    pub(super) fn is_remote(&self, broker: usize, partition: &Partition, offset: i64) -> bool {
        let ends = || self.partition(partition).and_then(|(key, state)| self.ends(broker, key, &state));
        self.bucket.is_some() && ends().is_some_and(|ends| offset < ends.log_start.0)
    }

    /// Opens a connection to a random core of a broker.
    pub(super) fn connect(&self, broker: usize, random: &mut Random) -> Option<Connection> {
        let nodes = self.nodes.borrow();
        let node = nodes[broker].as_ref()?;
        Some(node.connect(random.index(node.cores.len())))
    }

    /// Like [`Brokers::connect`], but uses the clients' link while that is slow.
    pub(super) fn connect_remotely(&self, broker: usize, random: &mut Random) -> Option<Connection> {
        if self.client_link.bytes_per_second.get() == FAST {
            return self.connect(broker, random);
        }
        let nodes = self.nodes.borrow();
        let node = nodes[broker].as_ref()?;
        Some(node.connect_over(&self.client_link, random.index(node.cores.len())))
    }

    /// Like [`Brokers::connect`], but over a fast link of its own, so that requests use the broker's receive memory.
    pub(super) fn connect_with_socket(&self, broker: usize, random: &mut Random) -> Option<Connection> {
        let nodes = self.nodes.borrow();
        let node = nodes[broker].as_ref()?;
        Some(node.connect_over(&ClientLink::new(FAST), random.index(node.cores.len())))
    }

    /// Sends a request and returns the response body, or `None` on a timeout or disconnect.
    pub(super) async fn call<'a, M: Message<'a>>(
        &self,
        connection: &mut Connection,
        version: i16,
        body: &M,
    ) -> Option<Vec<u8>> {
        self.run_with_timeout(connection.call(version, body)).await?.ok()
    }

    /// Sends one request on a new connection. Returns `None` if the broker is down or does not respond.
    pub(super) async fn request<'a, M: Message<'a>>(
        &self,
        broker: usize,
        (version, body): (i16, &M),
        random: &mut Random,
    ) -> Option<Vec<u8>> {
        let mut connection = self.connect(broker, random)?;
        let response = self.call(&mut connection, version, body).await;
        connection.close();
        response
    }

    /// Runs `job` with the client's request timeout.
    pub(super) async fn run_with_timeout<T>(&self, job: impl Future<Output = T>) -> Option<T> {
        SimRuntime::new(self.world.clone(), true).run_with_timeout(ANSWERED_WITHIN, job).await
    }
}
