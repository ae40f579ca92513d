//! [`LargeCluster`] simulates a cluster that is too large to run in full on one machine.
//!
//! One broker runs the real code on all of its cores. It is the only voter, and therefore the active controller.
//! The other brokers are stubs.
//!
//! | Module | Purpose |
//! |---|---|
//! | `shape` | broker and partition counts, and the metadata records that create them |
//! | `stub_broker` | the connections and responses of a stub broker |

mod shape;
mod stub_broker;

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use base::NodeId;
use cluster::peer::{LocalBroker, ProtocolVersions, Secret};
use engine::node::PeerSetup;
use metadata::{Image, MetadataRecord};
pub use shape::ClusterShape;
use sim_machine::network::Net;
use sim_machine::runtime::SimRuntime;
use sim_machine::universe::Universe;
pub use stub_broker::Traffic;
use stub_broker::{Shared, StubBroker};
use uuid::Uuid;

use crate::node::{SimNode, setup};

/// The ID of the one real broker. All others are stubs.
pub const REAL: NodeId = NodeId(1);

/// The number of records per metadata change while the cluster is set up.
const RECORDS_AT_ONCE: usize = 20_000;

/// The polling interval, which is also the resolution of measured times.
const LOOK_EVERY: Duration = Duration::from_millis(1);

/// The timeout for every wait.
const PATIENCE: Duration = Duration::from_secs(30);

/// A large cluster of one real broker and many stub brokers. Its methods return durations in virtual time, which
/// include timeouts and disk and network latency, but no CPU time.
pub struct LargeCluster {
    universe: Universe,
    shape: ClusterShape,
    real: Option<SimNode>,
    shared: Rc<Shared>,
    others: Vec<Rc<StubBroker>>,
}

impl LargeCluster {
    /// Creates a cluster in which every broker is connected, has the metadata and leads its preferred partitions.
    ///
    /// # Panics
    /// This and the other methods panic if the real broker does not reach the expected state in time.
    #[must_use]
    pub fn gather(seed: u64, shape: ClusterShape) -> LargeCluster {
        let universe = Universe::new(seed, 2);
        let runtime = SimRuntime::new(universe.machine(1).clone(), true);
        let shared =
            Rc::new(Shared { runtime, secret: Secret::new("known to the crowd"), traffic: Cell::default() });
        let mut crowd = LargeCluster { universe, shape, real: None, shared, others: Vec::new() };
        crowd.start();
        let (cluster, cores) = (crowd.image().cluster(), shape.cores);
        for node in (2..=shape.brokers).map(NodeId) {
            let id = shape::id_of(node);
            let myself = LocalBroker { cluster, node, directory: id, epoch: None, incarnation: id, cores };
            crowd.others.push(StubBroker::start(crowd.shared.clone(), crowd.universe.net(), myself));
        }
        crowd.pass(Duration::from_millis(200));
        crowd.change((2..=shape.brokers).flat_map(|node| shape.broker(NodeId(node))).collect());
        let mut records = shape.partitions().peekable();
        while records.peek().is_some() {
            crowd.change(records.by_ref().take(RECORDS_AT_ONCE).collect());
        }
        let known = crowd.image().position();
        crowd.others.iter().for_each(|other| other.follow(known));
        crowd.pass(Duration::from_secs(1));
        crowd
    }

    /// Returns the real broker's metadata image.
    #[must_use]
    pub fn image(&self) -> Image {
        self.real().cores[0].catalog().image().clone()
    }

    /// Returns the traffic between the real broker and the stubs so far.
    #[must_use]
    pub fn traffic(&self) -> Traffic {
        self.shared.traffic.get()
    }

    /// Advances the virtual time.
    pub fn pass(&self, time: Duration) {
        self.universe.pass(time);
    }

    /// Commits a metadata change. Returns how long the change took to reach all cores of the real broker and all
    /// stubs that follow the metadata.
    pub fn change(&self, records: Vec<MetadataRecord>) -> Duration {
        let (core, began) = (self.real().cores[0].clone(), self.universe.now());
        let made = self
            .universe
            .run_until(0, async move { core.metadata.change_metadata(move |_| (records.clone(), ())).await });
        made.expect("it is made");
        self.until_told(began)
    }

    /// Kills a stub broker. Returns how long it took until that broker was fenced and all brokers knew the new
    /// leaders.
    pub fn fail_over(&mut self, node: NodeId) -> Duration {
        let began = self.universe.now();
        self.others.extract_if(.., |other| other.node() == node).for_each(|other| other.kill());
        self.until("it is fenced", || !self.image().is_live(node));
        self.until_told(began)
    }

    /// Kills the real broker, and waits for the stubs to notice.
    pub fn kill(&mut self) {
        self.real = None;
        self.universe.kill(0);
        self.pass(Duration::from_secs(1));
    }

    /// Starts the real broker from its disk. Returns how long it took until the broker was registered and every
    /// partition had a leader.
    pub fn start(&mut self) -> Duration {
        let (world, net, began) =
            (self.universe.machine(0).clone(), self.universe.net().clone(), self.universe.now());
        let peers = PeerSetup {
            protocols: ProtocolVersions::SUPPORTED,
            status: Default::default(),
            secret: self.shared.secret.clone(),
            incarnation: Uuid::from_u128(self.universe.random(|r| r.bits()).into()),
            brokers: Vec::new(),
            is_listed_voter: true,
            bootstrap: Vec::new(),
            address: Net::address(0),
        };
        let (id, rebalances) = (REAL.0.to_string(), self.shape.rebalances_cores.to_string());
        let setup = setup(
            self.shape.cores,
            &[("node.id", id.as_str()), ("server.rebalance_cores", rebalances.as_str())],
        );
        // Checking the invariants of every core after every step would dominate the run time.
        world.disable_invariant_checks();
        let real =
            self.universe.run_until(0, async move { SimNode::join(&world, (&net, 0), setup, peers).await });
        self.real = Some(real.expect("it starts"));
        self.until("every partition has a leader", || {
            let image = self.image();
            image
                .unled_topics()
                .flat_map(|topic| &topic.partitions)
                .all(|partition| partition.leader.is_some())
        });
        self.universe.now() - began
    }

    fn real(&self) -> &SimNode {
        self.real.as_ref().expect("it runs")
    }

    fn until_told(&self, began: Duration) -> Duration {
        let last = self.image().position();
        let has = |other: &Rc<StubBroker>| other.known().is_none_or(|known| known >= last);
        let cores_have = || self.real().cores.iter().all(|core| core.catalog().image().position() >= last);
        self.until("everybody is told", || self.others.iter().all(has) && cores_have());
        self.universe.now() - began
    }

    fn until(&self, what: &str, is_so: impl Fn() -> bool) {
        let give_up = self.universe.now() + PATIENCE;
        while !is_so() {
            assert!(self.universe.now() < give_up, "not within {PATIENCE:?}: {what}");
            self.pass(LOOK_EVERY);
        }
    }
}
