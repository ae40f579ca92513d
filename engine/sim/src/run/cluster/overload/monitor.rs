//! Checks that overload does nothing to a healthy cluster but slow its producers down.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use base::{Instant, NodeId};
use cluster::controller::is_in_maintenance;
use cluster::flow::SlowdownCause;
use engine::node::CloseReason;
use metadata::Image;
use metadata::config::LivenessSettings;
use wire::ErrorCode;

use super::load::{Load, LoadShape, closed_error};
use crate::run::cluster::brokers::{Brokers, id};

const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// The longest time that a light request may take, and that a load may go without an acknowledgement.
pub(super) const PROGRESS_WITHIN: Duration = Duration::from_secs(5);

/// Brokers may hold as many unacknowledged bytes as the cluster can write in this time, which is the replica lag limit.
const PIPELINED_SECONDS_MAX: u64 = 5;

/// The loads of a scenario, and what has gone wrong under them.
#[derive(Default)]
pub(super) struct Monitor {
    pub(super) loads: RefCell<Vec<Rc<Load>>>,
    /// The cluster's capacity in bytes per second, if all brokers have the same limit.
    pub(super) capacity: Cell<Option<u64>>,
    /// The times that each kind of light request took.
    pub(super) request_times: RefCell<BTreeMap<String, Vec<Duration>>>,
    /// The brokers whose cores or disks have at most half the speed of another broker's. They may be marked as slow.
    pub(super) slower_brokers: RefCell<Vec<NodeId>>,
    /// Those of `slower_brokers` that were marked as slow. They give up their leaderships and leave the ISRs.
    handing_over: RefCell<BTreeSet<NodeId>>,
    /// Those of `slower_brokers` that a leader found far slower. They leave its ISRs even if none is marked as slow, which
    /// happens if there are several.
    far_slower: RefCell<BTreeSet<NodeId>>,
    /// Those of `slower_brokers` that took half of the lag limit for one commit. A request can wait for two commits, so their
    /// leaders can find them silent.
    silent: RefCell<BTreeSet<NodeId>>,
    /// The last broker that was the active controller.
    controller: Cell<Option<NodeId>>,
    expects_election: Cell<bool>,
    /// The first violation of each invariant. A run continues after one, because the later ones show its consequences.
    violations: RefCell<BTreeMap<&'static str, (Instant, String)>>,
}

impl Monitor {
    pub(super) fn report(&self, brokers: &Brokers, invariant: &'static str, details: String) {
        self.violations.borrow_mut().entry(invariant).or_insert_with(|| {
            brokers.trace(|| format!("overload: {details}"));
            (brokers.world.now().mono, details)
        });
    }

    /// Returns the violations in the order in which they occurred.
    pub(super) fn take_violations(&self) -> Vec<String> {
        let mut violations: Vec<_> = self.violations.take().into_values().collect();
        violations.sort();
        violations.iter().map(|(at, details)| format!("at {} ms, {details}", at.0 / 1_000_000)).collect()
    }

    /// Checks the cluster until the task is stopped.
    pub(super) async fn run(self: Rc<Self>, brokers: Rc<Brokers>, mut before: Image) {
        // A controller in maintenance mode resigns as soon as it has a successor.
        let is_resigning = |broker| {
            brokers.first_core(broker).is_some_and(|core| core.metadata.leads_quorum())
                && is_in_maintenance(&before, id(broker))
        };
        self.expects_election.set((0..brokers.count).any(is_resigning));

        loop {
            brokers.world.sleep(CHECK_INTERVAL).await;
            self.check_brokers(&brokers);
            self.check_loads(&brokers);

            if let Some(image) = brokers.newest().filter(|image| image.position() != before.position()) {
                self.check_change(&brokers, &before, &image);
                before = image;
            }
        }
    }

    fn check_brokers(&self, brokers: &Brokers) {
        let cores =
            || (0..brokers.count).filter_map(|broker| Some((brokers.first_core(broker)?, id(broker))));
        for (_, node) in cores().filter(|(core, node)| core.replicas.is_slow(*node, core.monotonic())) {
            if self.slower_brokers.borrow().contains(&node) {
                self.handing_over.borrow_mut().insert(node);
                self.expects_election.update(|expects| expects || self.controller.get() == Some(node));
            } else {
                self.report(brokers, "disk", format!("broker {} is marked as slow", node.0));
            }
        }

        for slowdown in cores().flat_map(|(core, _)| core.slowdowns()) {
            let is_slower = self.slower_brokers.borrow().contains(&slowdown.broker);
            if is_slower && slowdown.cause == SlowdownCause::FarSlower {
                self.far_slower.borrow_mut().insert(slowdown.broker);
            }
        }

        for &node in self.slower_brokers.borrow().iter() {
            let mut shards = (0..).map_while(|index| brokers.core(node.0 as usize - 1, index));
            if shards.any(|core| {
                2 * core.shard.journal().oldest_frame_age() >= LivenessSettings::REPLICA_LAG_DEFAULT
            }) {
                self.silent.borrow_mut().insert(node);
            }
        }

        for (core, node) in cores() {
            if core.metadata.leads_quorum() {
                self.controller.set(Some(node));
            }
            let is_headless =
                core.metadata.quorum_members().is_some_and(|(controller, _)| controller.is_none());
            if is_headless && !self.expects_election.get() {
                self.report(brokers, "controller", format!("broker {} has no active controller", node.0));
            }
        }
    }

    fn hands_over(&self, node: NodeId) -> bool {
        self.handing_over.borrow().contains(&node)
    }

    fn may_leave_isrs(&self, node: NodeId) -> bool {
        self.hands_over(node)
            || self.far_slower.borrow().contains(&node)
            || self.silent.borrow().contains(&node)
    }

    fn check_loads(&self, brokers: &Brokers) {
        // A replaced leader closes a connection whose `acks=1` requests still wait for its disk.
        let moved = format!("{:?}", ErrorCode::NotLeaderOrFollower);
        let released = closed_error(CloseReason::Offline);

        for load in self.loads.borrow().iter() {
            let LoadShape { topic, acks, .. } = load.shape;
            let is_handover = |error: &String| *error == moved || acks == 1 && *error == released;
            let is_expected = |error: &&String| !self.handing_over.borrow().is_empty() && is_handover(error);
            if let Some(error) = load.errors.borrow().keys().find(|error| !is_expected(error)) {
                self.report(brokers, "produce", format!("a produce request to {topic} failed: {error}"));
            }
            if load.longest_pause() > PROGRESS_WITHIN {
                self.report(
                    brokers,
                    "progress",
                    format!("{topic} acknowledged nothing for {PROGRESS_WITHIN:?}"),
                );
            }

            let bytes = load.pipelined_bytes();
            let is_excessive = self.capacity.get().is_some_and(|rate| bytes > rate * PIPELINED_SECONDS_MAX);
            if is_excessive {
                self.report(
                    brokers,
                    "memory",
                    format!("brokers hold {} KiB of requests to {topic}", bytes >> 10),
                );
            }
        }
    }

    fn check_change(&self, brokers: &Brokers, before: &Image, image: &Image) {
        if image.position().term != before.position().term && !self.expects_election.get() {
            self.report(
                brokers,
                "election",
                format!("a controller was elected in term {}", image.position().term),
            );
        }
        for (node, _) in before.brokers().filter(|(node, _)| before.is_live(*node) && !image.is_live(*node)) {
            self.report(brokers, "fencing", format!("broker {} was fenced", node.0));
        }

        for topic in image.topics() {
            let may_lag = self
                .loads
                .borrow()
                .iter()
                .any(|load| load.shape.topic == topic.name && load.shape.acks != -1);
            for (key, state) in topic.keyed() {
                let Some(old) = before.partition(key) else { continue };
                let name = format!("{}-{}", topic.name, key.index);
                let is_handover = old.leader.is_some_and(|node| self.hands_over(node));
                if state.leader != old.leader
                    && state.leader != state.replicas.first().copied()
                    && !is_handover
                {
                    self.report(
                        brokers,
                        "leader",
                        format!("the leader of {name} changed to {:?}", state.leader),
                    );
                }
                let mut removed = old.isr.iter().filter(|node| !state.isr.contains(node));
                if !may_lag && removed.any(|node| !self.may_leave_isrs(*node)) {
                    self.report(brokers, "ISR", format!("the ISR of {name} shrank to {:?}", state.isr));
                }
            }
        }
    }
}
