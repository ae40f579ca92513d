//! Planned leader changes under an `acks=1` load, none of which may lose an acknowledged record.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use base::{CoreId, NodeId, PartitionKey};
use metadata::PartitionState;
use wire::ErrorCode;

use super::load::Load;
use super::scenario::Scenario;
use crate::run::cluster::reassigner::{assign, elect_preferred};
use crate::run::topic::CheckResult;

/// How long a change may take. A requested election waits for one particular follower, which may lag for 30 s.
const CHANGE_TIME_MAX: Duration = Duration::from_secs(90);

/// The pause before a request is repeated.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// A way in which an operator replaces a leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PlannedChange {
    /// The leader's broker stops cleanly, and starts again.
    Shutdown,
    /// The leader's broker enters maintenance mode, and leaves it again.
    Maintenance,
    /// Another replica becomes the preferred leader, and is elected on request.
    Election,
    /// The leader's replica is removed.
    Reassignment,
    /// The leader's replica is asked to move to another core, and an election follows.
    CoreMove,
}

impl PlannedChange {
    /// Every kind of change.
    pub const ALL: [PlannedChange; 5] =
        [Self::Shutdown, Self::Maintenance, Self::Election, Self::Reassignment, Self::CoreMove];
}

impl Scenario<'_, '_> {
    /// Replaces the leader of the load's first partition, and checks that no acknowledged record is lost.
    pub fn replace_leader(&mut self, load: &Load, change: PlannedChange) -> CheckResult {
        let topic = load.shape.topic;
        let (key, state) = self.first_partition(topic)?;
        let leader = state.leader.ok_or("the partition has no leader")?;
        let broker = leader.0 as usize - 1;
        self.run.brokers.trace(|| format!("{change:?} replaces leader {} of {key}", leader.0));

        match change {
            PlannedChange::Shutdown => {
                self.shut_down(broker);
                self.start(broker);
            }
            PlannedChange::CoreMove => self.move_to_next_core(broker, key, &state)?,
            _ => {}
        }

        // A stop without an in-sync follower leaves the partition to its old leader, and other changes wait for one.
        let deadline = self.universe().now() + CHANGE_TIME_MAX;
        while change != PlannedChange::Shutdown && self.universe().now() < deadline {
            let (_, state) = self.first_partition(topic)?;
            if state.leader != Some(leader) {
                break;
            }
            self.request(change, topic, leader, &state)?;
            self.pass(RETRY_PAUSE)?;
        }

        let result = self.check_nothing_is_lost(load).map_err(|error| format!("{change:?}: {error}"));
        if change == PlannedChange::Maintenance {
            self.set_maintenance(broker, false)?;
        }
        result
    }

    /// Asks for a preferred leader election in a topic's first partition, and returns the result.
    pub fn elect(&mut self, via: usize, topic: &'static str) -> Result<Option<ErrorCode>, String> {
        let result = Rc::new(Cell::new(None));
        let shared = result.clone();
        self.run.call(async move |brokers, random| {
            shared.set(elect_preferred(brokers, via, (topic, 0), random).await?);
            Ok(())
        })?;
        Ok(result.get())
    }

    /// Makes one attempt to reassign a topic's first partition.
    pub fn assign(&mut self, via: usize, topic: &'static str, replicas: Vec<NodeId>) -> CheckResult {
        let replicas = replicas.iter().map(|node| node.0).collect();
        self.run
            .call(async move |brokers, random| assign(brokers, via, (topic, 0), Some(replicas), random).await)
    }

    /// Offsets are reused if the records at them were lost, so this waits until the current leaders have acknowledged more.
    pub fn check_nothing_is_lost(&mut self, load: &Load) -> CheckResult {
        let deadline = self.universe().now() + CHANGE_TIME_MAX;
        let before = load.acknowledgements_of_first_partition();
        while load.acknowledgements_of_first_partition() == before {
            if self.universe().now() >= deadline {
                return Err("producers did not resume".to_owned());
            }
            self.pass(RETRY_PAUSE)?;
        }

        self.pass(Duration::from_secs(1))?;
        if load.has_lost_records() { Err("acknowledged records were lost".to_owned()) } else { Ok(()) }
    }

    fn first_partition(&self, topic: &str) -> Result<(PartitionKey, PartitionState), String> {
        let image = self.image();
        let first = image.topic(topic).and_then(|topic| topic.keyed().next());
        first.map(|(key, state)| (key, state.clone())).ok_or_else(|| format!("{topic} does not exist"))
    }

    fn move_to_next_core(&mut self, broker: usize, key: PartitionKey, state: &PartitionState) -> CheckResult {
        let core = self.run.brokers.first_core(broker).ok_or("the leader is down")?;
        core.mover.move_partition(key, CoreId((core.node.core_of(state).0 + 1) % core.node.cores));
        self.pass(Duration::from_secs(1))
    }

    fn request(
        &mut self,
        change: PlannedChange,
        topic: &'static str,
        leader: NodeId,
        state: &PartitionState,
    ) -> CheckResult {
        let via = self.universe().random(|random| random.index(self.brokers));
        let mut others: Vec<NodeId> = state.replicas.iter().copied().filter(|node| *node != leader).collect();
        others.sort_by_key(|node| !state.isr.contains(node));

        match change {
            PlannedChange::Shutdown => Ok(()),
            PlannedChange::Maintenance => self.set_maintenance(leader.0 as usize - 1, true),
            PlannedChange::Reassignment => self.assign(via, topic, others),
            PlannedChange::Election | PlannedChange::CoreMove => {
                others.push(leader);
                self.assign(via, topic, others)?;
                self.elect(via, topic).map(drop)
            }
        }
    }
}
