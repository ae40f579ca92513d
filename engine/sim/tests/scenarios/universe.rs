//! Tests inter-broker connections under network faults and broker failures.

use std::collections::BTreeMap;
use std::time::Duration;

use base::io::Address;
use base::{CoreId, NodeId};
use cluster::peer::{
    DATA_WINDOW_BYTES, PART_BYTES_MAX, PeerChannel, PeerSendError, ProtocolVersions, Secret, WINDOW_BYTES,
};
use engine::node::{PeerRpc, PeerSetup};
use sim::SimNode;
use sim::node::setup;
use sim_machine::network::NetFaultCounts;
use sim_machine::runtime::SimRuntime;
use sim_machine::{Net, Universe};
use uuid::Uuid;

const BROKERS: usize = 3;

/// The time within which all connections recover after the last fault. An unresponsive connection times out after 2
/// s, a lost connection attempt after another 2 s, and the next attempt follows within 1 s.
const WHOLE_WITHIN: Duration = Duration::from_secs(8);

fn node_id(machine: usize) -> NodeId {
    NodeId(machine as i32 + 1)
}

/// Three brokers that send each other sequence numbers.
struct Cluster {
    universe: Universe,
    nodes: [Option<SimNode>; BROKERS],
    cores: [u16; BROKERS],
    /// The last number sent, by sender and receiver.
    sent: BTreeMap<(usize, usize), u64>,
    /// The last number received, by receiver, sender and sender incarnation.
    heard: BTreeMap<(usize, NodeId, Uuid), u64>,
    refusals: u64,
}

impl Cluster {
    fn start(seed: u64) -> Cluster {
        let universe = Universe::new(seed, BROKERS);
        let cores = std::array::from_fn(|_| universe.random(|r| r.within(1..4)) as u16);
        let (nodes, sent, heard) = (std::array::from_fn(|_| None), BTreeMap::new(), BTreeMap::new());
        let mut cluster = Cluster { universe, nodes, cores, sent, heard, refusals: 0 };
        (0..BROKERS).for_each(|machine| cluster.start_broker(machine));
        cluster
    }

    fn start_broker(&mut self, machine: usize) {
        let world = self.universe.machine(machine).clone();
        let id = node_id(machine).0.to_string();
        let setup = setup(self.cores[machine], &[("node.id", &id)]);
        let node = self.universe.run_until(machine, async move { SimNode::start(&world, setup).await });
        let node = node.expect("it starts");
        let others = (0..BROKERS).filter(|other| *other != machine);
        let peers = PeerSetup {
            protocols: ProtocolVersions::SUPPORTED,
            status: Default::default(),
            secret: Secret::new("known to all three"),
            incarnation: Uuid::from_u128(self.universe.random(|r| r.bits()).into()),
            brokers: others.map(|other| (node_id(other), Net::address(other))).collect(),
            is_listed_voter: true,
            bootstrap: Vec::new(),
            address: Net::address(machine),
        };
        node.start_peers(self.universe.net(), machine, &peers);
        self.nodes[machine] = Some(node);
    }

    fn pairs() -> impl Iterator<Item = (usize, usize)> {
        (0..BROKERS).flat_map(|from| (0..BROKERS).map(move |to| (from, to))).filter(|(from, to)| from != to)
    }

    /// Makes every broker send its next number to each peer, and check the numbers that it has received.
    fn talk(&mut self) {
        for (from, to) in Cluster::pairs() {
            let Some(node) = &self.nodes[from] else { continue };
            let last = self.sent.entry((from, to)).or_default();
            match node.cores[0].peers.send(node_id(to), (*last + 1).to_be_bytes().to_vec()) {
                Ok(()) => *last += 1,
                Err(PeerSendError::Disconnected) => self.refusals += 1,
                Err(error) => panic!("{error} of {last}"),
            }
        }
        for machine in 0..BROKERS {
            let Some(node) = &self.nodes[machine] else { continue };
            while let Some(message) = node.cores[0].peers.try_receive(PeerChannel::Control) {
                let number = u64::from_be_bytes(message.bytes[..].try_into().expect("a number"));
                let heard = self.heard.entry((machine, message.from, message.incarnation)).or_default();
                assert!(
                    number > *heard,
                    "broker {machine} heard {number} after {heard} of {:?}",
                    message.from
                );
                *heard = number;
            }
        }
    }

    /// Returns whether all brokers are connected to each other in both directions.
    fn is_whole(&self) -> bool {
        self.nodes.iter().enumerate().all(|(machine, node)| {
            let others: Vec<NodeId> = (0..BROKERS).filter(|other| *other != machine).map(node_id).collect();
            let Some(node) = node else { return false };
            let peers = &node.cores[0].peers;
            peers.connected() == others && peers.incoming_brokers() == others
        })
    }

    /// Injects random faults for 30 s.
    fn suffer(&mut self) {
        self.universe.net().faults(|faults| {
            faults.refused_ppm = 100_000;
            faults.dial_timeout_ppm = 100_000;
            faults.slow_ppm = 100_000;
            faults.stalled_ppm = 5_000;
            faults.cut_ppm = 5_000;
        });
        for _ in 0..300 {
            self.universe.pass(Duration::from_millis(100));
            self.talk();
            let (chance, machine, other) =
                self.universe.random(|r| (r.within(0..100), r.index(BROKERS), r.index(BROKERS)));
            match chance {
                0 | 1 => {
                    drop(self.nodes[machine].take());
                    match chance {
                        0 => self.universe.kill(machine),
                        _ => self.universe.crash(machine),
                    }
                    self.universe.pass(Duration::from_millis(self.universe.random(|r| r.within(0..5_000))));
                    self.start_broker(machine);
                }
                2..=5 => self.universe.net().block(machine, other, chance < 4),
                _ => {}
            }
        }
    }

    fn until_whole(&mut self) -> Duration {
        const STEP: Duration = Duration::from_millis(50);
        let mut took = Duration::ZERO;
        while !self.is_whole() {
            assert!(took < WHOLE_WITHIN, "brokers do not find each other again");
            self.universe.pass(STEP);
            took += STEP;
        }
        took
    }
}

fn run(seed: u64) -> (u64, NetFaultCounts) {
    let mut cluster = Cluster::start(seed);
    cluster.until_whole();
    cluster.suffer();
    cluster.universe.net().heal();
    // Wait for timeouts, because a connection that lost its traffic during the faults still appears connected until
    // it times out. That takes 5 s while its broker is heard on other connections, as if one core had no CPU.
    cluster.universe.pass(Duration::from_secs(6));
    cluster.until_whole();
    // The first send after a disconnect fails, and later sends must arrive.
    cluster.talk();
    cluster.talk();
    let sent = cluster.sent.clone();
    cluster.universe.pass(Duration::from_secs(1));
    cluster.talk();
    for ((from, to), number) in sent {
        let heard = cluster.heard.iter().filter(|((at, of, _), _)| (*at, *of) == (to, node_id(from)));
        assert_eq!(heard.map(|(_, number)| *number).max(), Some(number), "from {from} to {to}");
    }
    assert!(cluster.is_whole(), "and they stay connected");
    assert!(cluster.refusals > 0, "a sender is told that there is no connection");
    (cluster.universe.trace_hash(), cluster.universe.net().broken())
}

#[test]
fn brokers_reconnect_after_any_network_fault() {
    let mut missing: Option<Vec<&str>> = None;
    for seed in 0..10 {
        let (_, broken) = run(seed);
        let still = broken.missing();
        missing =
            Some(missing.map_or(still.clone(), |m| m.into_iter().filter(|n| still.contains(n)).collect()));
    }
    assert_eq!(missing, Some(Vec::new()), "some trouble never was");
}

#[test]
fn multi_machine_simulation_is_deterministic() {
    assert_eq!(run(77), run(77));
}

#[test]
fn broker_with_the_wrong_secret_is_rejected_without_affecting_others() {
    let mut cluster = Cluster::start(1);
    drop(cluster.nodes[2].take());
    cluster.universe.kill(2);
    let world = cluster.universe.machine(2).clone();
    let node = cluster.universe.run_until(2, async move {
        SimNode::start(&world, setup(1, &[("node.id", "3")])).await.expect("it starts")
    });
    let brokers = vec![(node_id(0), Net::address(0)), (node_id(1), Address { port: 1, ..Net::address(1) })];
    let secret = Secret::new("another");
    let (bootstrap, address) = (Vec::new(), Net::address(0));
    let peers = PeerSetup {
        protocols: ProtocolVersions::SUPPORTED,
        status: Default::default(),
        secret,
        incarnation: Uuid::nil(),
        brokers,
        is_listed_voter: true,
        bootstrap,
        address,
    };
    node.start_peers(cluster.universe.net(), 2, &peers);
    cluster.universe.pass(Duration::from_secs(10));
    assert!(node.cores[0].peers.connected().is_empty() && node.cores[0].peers.incoming_brokers().is_empty());
    let first = cluster.nodes[0].as_ref().expect("it runs");
    assert_eq!(first.cores[0].peers.connected(), [node_id(1)]);
}

/// Core 0 of the first two brokers.
const FIRST: (NodeId, CoreId) = (NodeId(1), CoreId(0));
const SECOND: (NodeId, CoreId) = (NodeId(2), CoreId(0));

impl Cluster {
    fn connected(seed: u64) -> Cluster {
        let mut cluster = Cluster::start(seed);
        cluster.until_whole();
        cluster.universe.pass(Duration::from_secs(1));
        cluster
    }

    fn peers(&self, machine: usize) -> &PeerRpc<SimRuntime> {
        &self.nodes[machine].as_ref().expect("it runs").cores[0].peers
    }

    /// Keeps the first broker's data queue to the second broker full for `millis`.
    fn flood(&self, millis: u64, mut each_step: impl FnMut()) {
        for _ in 0..millis / 50 {
            while self.peers(0).send_to(SECOND, vec![0; PART_BYTES_MAX]).is_ok() {}
            self.universe.pass(Duration::from_millis(50));
            each_step();
        }
    }

    /// Takes the second broker's received messages, and returns their sizes.
    fn drain(&self, channel: PeerChannel) -> Vec<usize> {
        std::iter::from_fn(|| self.peers(1).try_receive(channel)).map(|message| message.bytes.len()).collect()
    }
}

#[test]
fn control_messages_and_responses_overtake_queued_data() {
    let cluster = Cluster::connected(2);
    cluster.universe.net().limit_bandwidth(0, 100_000);
    cluster.flood(100, || ());

    cluster.peers(0).send(SECOND.0, vec![0; 1]).expect("it has its own queue");
    cluster.peers(0).send_data_response(SECOND, vec![0; 2].into()).expect("it has its own queue");
    cluster.flood(100, || ());
    assert_eq!([PeerChannel::Control, PeerChannel::Data].map(|channel| cluster.drain(channel)), [[1], [2]]);
}

#[test]
fn a_busy_receiver_bounds_its_memory_and_disconnects_only_when_it_is_stuck() {
    let cluster = Cluster::connected(3);
    let connections = || (cluster.peers(0).connection(SECOND), cluster.peers(0).control_connection(SECOND.0));
    let before = connections();

    for _ in 0..3 {
        cluster.flood(4_000, || ());
        assert_eq!(cluster.drain(PeerChannel::Data).iter().sum::<usize>(), WINDOW_BYTES);
        assert_eq!(connections(), before);
    }

    cluster.flood(7_000, || ());
    assert!(connections().0 != before.0 && connections().1 == before.1);
}

#[test]
fn a_data_connection_carries_more_than_the_receive_limit_per_round_trip() {
    let cluster = Cluster::connected(4);
    // No acknowledgement returns, so everything that arrives was sent within one round trip.
    cluster.universe.net().block(1, 0, true);

    let mut received = 0;
    cluster.flood(1_200, || received += cluster.drain(PeerChannel::Data).iter().sum::<usize>());
    assert_eq!(received, DATA_WINDOW_BYTES);
}

#[test]
fn a_stall_of_both_brokers_does_not_close_their_connections() {
    let cluster = Cluster::connected(5);
    let connections = || (cluster.peers(0).connection(SECOND), cluster.peers(1).connection(FIRST));
    let before = connections();

    (0..BROKERS).for_each(|machine| cluster.universe.freeze(machine, Duration::from_secs(3)));
    cluster.universe.pass(Duration::from_secs(6));
    assert_eq!(connections(), before);
}

#[test]
fn the_round_trip_does_not_rise_during_bulk_transfers() {
    const DELAY: Duration = Duration::from_millis(200);
    let cluster = Cluster::connected(6);
    cluster.universe.net().limit_bandwidth(0, 2_000_000);
    cluster.universe.net().add_round_trip(1, DELAY);

    cluster.flood(8_000, || drop(cluster.drain(PeerChannel::Data)));
    assert!(cluster.peers(0).round_trip(SECOND.0) < Some(DELAY / 10));

    cluster.universe.pass(Duration::from_secs(12));
    assert!(cluster.peers(0).round_trip(SECOND.0) >= Some(DELAY));
}

#[test]
#[cfg(debug_assertions)]
fn the_round_trip_would_rise_during_bulk_transfers_without_that_rule() {
    base::plant(Some(base::Bug::RaiseRoundTripUnderLoad));
    let outcome = std::panic::catch_unwind(the_round_trip_does_not_rise_during_bulk_transfers);
    base::plant(None);
    assert!(outcome.is_err());
}

#[test]
fn a_reconnect_during_bulk_transfers_does_not_raise_the_round_trip() {
    const DELAY: Duration = Duration::from_millis(200);
    let mut cluster = Cluster::connected(7);
    cluster.universe.net().limit_bandwidth(0, 2_000_000);
    cluster.universe.net().add_round_trip(2, DELAY);
    cluster.flood(500, || drop(cluster.drain(PeerChannel::Data)));

    cluster.nodes[2] = None;
    cluster.universe.kill(2);
    cluster.start_broker(2);
    cluster.flood(3_000, || drop(cluster.drain(PeerChannel::Data)));
    assert!(cluster.is_whole());
    assert!(cluster.peers(0).round_trip(node_id(2)) < Some(DELAY / 10));
}

/// Leaked tasks would add up, because a seed search simulates thousands of clusters in one process.
#[test]
fn dropping_a_universe_drops_its_tasks() {
    let (universe, held) = (Universe::new(1, 1), std::rc::Rc::new(()));
    let (world, holding) = (universe.machine(0).clone(), held.clone());
    universe.machine(0).spawn(async move {
        world.sleep(Duration::from_hours(1)).await;
        drop(holding);
    });
    universe.pass(Duration::from_secs(1));
    assert_eq!(std::rc::Rc::strong_count(&held), 2);
    drop(universe);
    assert_eq!(std::rc::Rc::strong_count(&held), 1);
}
