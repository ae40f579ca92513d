//! Moves one member towards its target assignment. The assigned unit `K` is a partition or a streams task.
//!
//! | From | Condition | To | Member epoch |
//! |---|---|---|---|
//! | Stable, Waiting | the member has units outside its target | Revoking | unchanged |
//! | Revoking | it has not confirmed the revocation | Revoking | unchanged |
//! | any | nothing to revoke, but other members hold part of its target | Waiting | the target's |
//! | any | nothing to revoke, and the whole target is free | Stable | the target's |
//!
//! A member may be about to use a unit that it has not reported as owned yet, because Java's clients start on the
//! next assignment while they acknowledge the previous one. A unit is therefore free only once the member has been
//! asked to revoke it and has then sent another heartbeat. If the member never reported the unit, that heartbeat may
//! omit the list of owned units, since clients send only changes. Kafka frees such a partition immediately, so two
//! members can briefly read it there.

use std::collections::{BTreeMap, BTreeSet};

/// A member's progress towards its target.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Phase {
    /// The member owns its whole target assignment.
    #[default]
    Stable,
    /// The member must revoke partitions or tasks.
    Revoking,
    /// The member waits for other members to revoke partitions or tasks.
    Waiting,
}

/// A member's current assignment.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Assignment<K> {
    /// The member epoch.
    pub(crate) epoch: i32,
    /// The previous member epoch, which the member still sends if the response with `epoch` was lost.
    pub(crate) previous: i32,
    pub(crate) phase: Phase,
    pub(crate) assigned: BTreeSet<K>,
    pub(crate) revoking: BTreeSet<K>,
    /// For each partition or task that the member has owned since before `epoch`, the member epoch in which it was
    /// assigned.
    pub(crate) assigned_earlier: BTreeMap<K, i32>,
}

impl<K> Default for Assignment<K> {
    fn default() -> Self {
        Assignment {
            epoch: 0,
            previous: 0,
            phase: Phase::Stable,
            assigned: BTreeSet::new(),
            revoking: BTreeSet::new(),
            assigned_earlier: BTreeMap::new(),
        }
    }
}

impl<K: Ord> Assignment<K> {
    pub(super) fn holds(&self, key: &K) -> bool {
        self.assigned.contains(key) || self.revoking.contains(key)
    }

    /// The member epoch since which the member has held a partition or task without interruption (KIP-1251).
    pub(super) fn assignment_epoch(&self, key: &K) -> Option<i32> {
        self.holds(key).then(|| self.assigned_earlier.get(key).copied().unwrap_or(self.epoch.max(0)))
    }

    /// The partitions or tasks that are assigned or being revoked.
    pub(super) fn held(&self) -> impl Iterator<Item = &K> + Clone {
        self.assigned.iter().chain(&self.revoking)
    }
}

/// A member's target assignment and its epoch.
pub(super) struct Target<'a, K> {
    pub(super) epoch: i32,
    pub(super) parts: &'a BTreeSet<K>,
}

/// The partitions or tasks that a member has reported as owned in its heartbeats.
pub(super) struct ReportedOwnership<'a, K> {
    /// The partitions or tasks that the member owns, or `None` if they are unchanged.
    pub(super) owned: Option<&'a BTreeSet<K>>,
    /// The partitions or tasks that were assigned to the member, but that it has never reported as owned.
    pub(super) unclaimed: &'a BTreeSet<K>,
    /// Whether the member cannot start to use any partition or task until it receives the response. That is the case
    /// if it is joining or uses the classic protocol.
    pub(super) waits: bool,
}

/// Returns the member's next assignment, and the assigned partitions or tasks that the member has still not reported
/// as owned.
pub(super) fn next<K: Ord + Clone>(
    current: &Assignment<K>,
    target: &Target<'_, K>,
    reported: &ReportedOwnership<'_, K>,
    is_held_by_others: impl Fn(&K) -> bool,
) -> (Assignment<K>, BTreeSet<K>) {
    let is_unclaimed =
        |key: &&K| current.holds(key) && reported.owned.is_none_or(|owned| !owned.contains(*key));
    let mut unclaimed: BTreeSet<K> = reported.unclaimed.iter().filter(is_unclaimed).cloned().collect();
    let has_revoked = |keys: &BTreeSet<K>| match reported.owned {
        Some(owned) => owned.is_disjoint(keys),
        None => keys.is_subset(&unclaimed),
    };
    match current.phase {
        Phase::Stable if current.epoch == target.epoch => return (current.clone(), unclaimed),
        Phase::Revoking if !has_revoked(&current.revoking) => return (current.clone(), unclaimed),
        Phase::Stable | Phase::Revoking | Phase::Waiting => {}
    }
    let (mut assigned, revoking): (BTreeSet<K>, BTreeSet<K>) =
        current.assigned.iter().cloned().partition(|key| target.parts.contains(key));
    let is_revoked = reported.waits && has_revoked(&revoking);
    if !revoking.is_empty() && !is_revoked {
        return (Assignment { phase: Phase::Revoking, assigned, revoking, ..current.clone() }, unclaimed);
    }
    unclaimed.retain(|key| assigned.contains(key));
    let epochs = assigned.iter().filter_map(|key| Some((key.clone(), current.assignment_epoch(key)?)));
    let assigned_earlier = epochs.filter(|(_, epoch)| *epoch < target.epoch).collect();
    let mut phase = Phase::Stable;
    for key in target.parts.difference(&current.assigned) {
        if is_held_by_others(key) {
            phase = Phase::Waiting;
        } else {
            assigned.insert(key.clone());
            unclaimed.insert(key.clone());
        }
    }
    let previous = if current.epoch == target.epoch { current.previous } else { current.epoch };
    (
        Assignment {
            epoch: target.epoch,
            previous,
            phase,
            assigned,
            revoking: BTreeSet::new(),
            assigned_earlier,
        },
        unclaimed,
    )
}
