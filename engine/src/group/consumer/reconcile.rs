//! How one member moves towards its target.
//!
//! | from | when | to | epoch |
//! |---|---|---|---|
//! | Stable, Waiting | something is to be given up | Revoking | as it was |
//! | Revoking | it still has what it shall give up, or did not say | Revoking | as it was |
//! | any | nothing to give up, others still hold something of its target | Waiting | the target's |
//! | any | nothing to give up, everything else is free | Stable | the target's |
//!
//! Giving up comes first and keeps the epoch; only then is the member in the target's epoch and gets
//! what is free of what it shall have.
//!
//! A member that was told a partition may be about to take it while it says that it has none: Java's clients go on to
//! the next assignment while they acknowledge the one before. So whatever it says, a partition is free only when it calls
//! again after it was told to give it up. What it never claimed it may then leave out: it says what it owns only where
//! that is new to it. (In Kafka such a partition is free at once, and for a moment two members read it.)

use super::member::{CurrentAssignment, PartitionSet, Phase};
use crate::base::PartitionKey;

/// What a member shall have, and when.
pub(super) struct Target<'a> {
    /// The epoch of the target.
    pub(super) epoch: i32,
    /// The partitions.
    pub(super) parts: &'a PartitionSet,
}

/// What a member says of what it has.
pub(super) struct ReportedOwnership<'a> {
    /// The partitions that it owns; `None`: the same as before.
    pub(super) owned: Option<&'a PartitionSet>,
    /// What it was told to have and never said that it owns.
    pub(super) unclaimed: &'a PartitionSet,
    /// It takes nothing up meanwhile: a member of the classic protocol, which waits for its part.
    pub(super) waits: bool,
}

/// What the member has after it said what it owns, and what of that it has never claimed.
pub(super) fn next(
    holding: &CurrentAssignment,
    target: &Target<'_>,
    said: &ReportedOwnership<'_>,
    is_held_by_others: impl Fn(&PartitionKey) -> bool,
) -> (CurrentAssignment, PartitionSet) {
    let is_unclaimed = |key: &&PartitionKey| said.owned.is_none_or(|owned| !owned.contains(*key));
    let has = |key: &&PartitionKey| holding.assigned.contains(*key) || holding.revoking.contains(*key);
    let mut unclaimed: PartitionSet =
        said.unclaimed.iter().filter(is_unclaimed).filter(has).copied().collect();
    let gave_up = |parts: &PartitionSet| match said.owned {
        Some(owned) => owned.is_disjoint(parts),
        None => parts.is_subset(&unclaimed),
    };
    match holding.phase {
        Phase::Stable if holding.epoch == target.epoch => return (holding.clone(), unclaimed),
        Phase::Revoking if !gave_up(&holding.revoking) => return (holding.clone(), unclaimed),
        Phase::Stable | Phase::Revoking | Phase::Waiting => {}
    }
    let (kept, revoking): (PartitionSet, PartitionSet) =
        holding.assigned.iter().partition(|key| target.parts.contains(*key));
    let are_given_up = said.waits && gave_up(&revoking);
    if !revoking.is_empty() && !are_given_up {
        return (
            CurrentAssignment { phase: Phase::Revoking, assigned: kept, revoking, ..holding.clone() },
            unclaimed,
        );
    }
    unclaimed.retain(|key| kept.contains(key));
    let epochs = kept.iter().filter_map(|key| Some((*key, holding.assignment_epoch(key)?)));
    let assigned_earlier = epochs.filter(|(_, epoch)| *epoch < target.epoch).collect();
    let mut assigned = kept;
    let mut waits = false;
    for key in target.parts {
        if assigned.contains(key) {
            continue;
        }
        if is_held_by_others(key) {
            waits = true;
        } else {
            assigned.insert(*key);
            unclaimed.insert(*key);
        }
    }
    let holding = CurrentAssignment {
        epoch: target.epoch,
        previous: if holding.epoch == target.epoch { holding.previous } else { holding.epoch },
        phase: if waits { Phase::Waiting } else { Phase::Stable },
        assigned,
        revoking: PartitionSet::new(),
        assigned_earlier,
    };
    (holding, unclaimed)
}
