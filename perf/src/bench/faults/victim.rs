//! Chooses the broker that a fault affects.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use report::traffic::faults::AffectedBroker;

use super::list::Victim;

/// The roles of the running brokers.
#[derive(Debug, Default)]
pub(super) struct BrokerRoles {
    /// Each running broker, with the number of the load's partitions that it leads.
    pub(super) led: BTreeMap<i32, u32>,
    /// The active controller, if the quorum has one.
    pub(super) controller: Option<i32>,
}

impl BrokerRoles {
    /// Returns the victim, unless it is not running. Among equal leaders it avoids the controller, whose failure is
    /// slower, so that chance does not give two systems different faults.
    pub(super) fn choose(&self, victim: Victim) -> Option<AffectedBroker> {
        match victim {
            Victim::Leader => self.all().max_by_key(|it| (it.led, !it.was_controller, Reverse(it.id))),
            Victim::Controller => self.all().find(|it| it.was_controller),
            Victim::Broker(id) => self.all().find(|it| it.id == id),
        }
    }

    /// Returns the next broker of a rolling restart. The controller comes last, so that it changes only once.
    pub(super) fn next_to_restart(&self, restarted: &[i32]) -> Option<AffectedBroker> {
        self.all().filter(|it| !restarted.contains(&it.id)).min_by_key(|it| (it.was_controller, it.id))
    }

    fn all(&self) -> impl Iterator<Item = AffectedBroker> {
        self.led.iter().map(|(&id, &led)| AffectedBroker {
            id,
            led,
            was_controller: self.controller == Some(id),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn roles(led: [u32; 3], controller: i32) -> BrokerRoles {
        BrokerRoles { led: (1..).zip(led).collect(), controller: Some(controller) }
    }

    #[test]
    fn the_default_victim_leads_the_most_partitions_and_a_tie_spares_the_controller() {
        for (led, victim, expected) in [
            ([1, 2, 3], Victim::Leader, Some(3)),
            ([3, 2, 1], Victim::Leader, Some(1)),
            ([2, 2, 2], Victim::Leader, Some(2)),
            ([1, 2, 3], Victim::Controller, Some(1)),
            ([1, 2, 3], Victim::Broker(2), Some(2)),
            ([1, 2, 3], Victim::Broker(4), None),
        ] {
            assert_eq!(roles(led, 1).choose(victim).map(|it| it.id), expected, "{led:?} {victim:?}");
        }
    }

    #[test]
    fn a_rolling_restart_takes_each_broker_once_and_the_controller_last() {
        let mut order = Vec::new();
        while let Some(next) = roles([2, 2, 2], 2).next_to_restart(&order) {
            order.push(next.id);
        }
        assert_eq!(order, [1, 3, 2]);
    }
}
