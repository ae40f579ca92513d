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
use cluster::peer::{LocalBroker, Secret};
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

/// The broker that is real.
pub const REAL: NodeId = NodeId(1);

/// Records of one change while the cluster is made.
const RECORDS_AT_ONCE: usize = 20_000;

/// How closely a wait is measured.
const LOOK_EVERY: Duration = Duration::from_millis(1);

/// Whatever is waited for has happened by then.
const PATIENCE: Duration = Duration::from_secs(30);

/// A large cluster. Times that its methods give are virtual: time-outs, disk and network count, work does not.
pub struct LargeCluster {
    universe: Universe,
    shape: ClusterShape,
    real: Option<SimNode>,
    shared: Rc<Shared>,
    others: Vec<Rc<StubBroker>>,
}

impl LargeCluster {
    /// One of this shape in which every broker is connected, knows the metadata, and leads what it is the preferred leader of.
    ///
    /// # Panics
    /// Here and below: if the real broker does not do what it is waited for.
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

    /// The metadata, as the real broker has them.
    #[must_use]
    pub fn image(&self) -> Image {
        self.real().cores[0].catalog().image().clone()
    }

    /// What has passed between it and the others so far.
    #[must_use]
    pub fn traffic(&self) -> Traffic {
        self.shared.traffic.get()
    }

    /// Lets time pass.
    pub fn pass(&self, time: Duration) {
        self.universe.pass(time);
    }

    /// Makes a change. How long it took until every core of the real broker had it, and every other broker that follows.
    pub fn change(&self, records: Vec<MetadataRecord>) -> Duration {
        let (core, began) = (self.real().cores[0].clone(), self.universe.now());
        let made = self
            .universe
            .run_until(0, async move { core.metadata.change_metadata(move |_| (records.clone(), ())).await });
        made.expect("it is made");
        self.until_told(began)
    }

    /// Kills another broker. How long it took until it was fenced, and everybody was told who leads in its place.
    pub fn fail_over(&mut self, node: NodeId) -> Duration {
        let began = self.universe.now();
        self.others.extract_if(.., |other| other.node() == node).for_each(|other| other.kill());
        self.until("it is fenced", || !self.image().is_live(node));
        self.until_told(began)
    }

    /// Kills the real broker, and lets the others notice.
    pub fn kill(&mut self) {
        self.real = None;
        self.universe.kill(0);
        self.pass(Duration::from_secs(1));
    }

    /// Starts it on what its disk holds. How long it took until it was registered and every partition had a leader.
    pub fn start(&mut self) -> Duration {
        let (world, net, began) =
            (self.universe.machine(0).clone(), self.universe.net().clone(), self.universe.now());
        let peers = PeerSetup {
            status: Default::default(),
            secret: self.shared.secret.clone(),
            incarnation: Uuid::from_u128(self.universe.random(|r| r.bits()).into()),
            brokers: Vec::new(),
            is_listed_voter: true,
            bootstrap: Vec::new(),
            address: Net::address(0),
        };
        let setup = setup(self.shape.cores, &[("node.id", &REAL.0.to_string())]);
        // Looking at every core after every step would be most of the work.
        world.check_nothing();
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
