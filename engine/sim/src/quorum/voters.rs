//! Voter set changes, and the decision whether the quorum can tolerate the loss of a member's disk.

use cluster::quorum::{QuorumMember as Part, VoterChangeError};
use metadata::{Position, ReplicaKey, VoterSet};
use sim_machine::random::Random;
use uuid::Uuid;

use super::member::Member;

/// The history of voter sets, used to avoid destroying more disks than the quorum can tolerate.
pub(super) struct Voters {
    /// Each voter set, with the index at which it was first observed.
    sets: Vec<(u64, VoterSet)>,
    /// The position of the last voter change that was started.
    begun: Position,
    /// The directories that were replaced or corrupted.
    lost: Vec<ReplicaKey>,
}

impl Voters {
    pub(super) fn new(founders: &[ReplicaKey]) -> Voters {
        let set = VoterSet { voters: founders.to_vec(), outgoing: Vec::new() };
        Voters { sets: vec![(0, set)], begun: Position::default(), lost: Vec::new() }
    }

    /// Records the voter set that a member has applied.
    pub(super) fn look(&mut self, member: &Member) {
        let Some(voter) = member.voter() else { return };
        let (index, set) = (voter.image().position().index, voter.voter_set());
        let after = self.sets.partition_point(|(at, _)| *at <= index);
        if self.sets[after - 1].1 != set {
            // Insert by index, because a lagging member reports an earlier set.
            self.sets.insert(after, (index, set));
        }
    }

    /// Asks member `by` to switch to a random set of voters with intact disks. Returns whether a change was started.
    pub(super) fn ask(&mut self, members: &mut [Member], by: usize, draw: u64) -> bool {
        let mut random = Random::new(draw);
        let mut whole: Vec<ReplicaKey> =
            members.iter().filter(|member| !member.is_damaged).map(|member| member.key).collect();
        let count = [1, 3, 3, 5][random.index(4)].min(whole.len());
        // Never choose two voters: such a quorum stops if either fails, so it is less available than a single voter.
        let count = if count == 2 { 1 } else { count };
        while whole.len() > count {
            whole.swap_remove(random.index(whole.len()));
        }
        let Some(voter) = members[by].voter_mut() else { return false };
        match voter.change_voters(&whole) {
            Ok(position) => {
                self.begun = position;
                true
            }
            Err(
                VoterChangeError::NotLeader | VoterChangeError::InProgress | VoterChangeError::RemovesLeader,
            ) => false,
            Err(VoterChangeError::InvalidVoterSet) => panic!("{whole:?} may vote"),
        }
    }

    /// Returns whether the quorum can tolerate losing the disk of member `one`. A majority must remain in every voter
    /// set that any member may still use. `committed` is the highest index known to be committed.
    pub(super) fn may_lose(&self, members: &[Member], one: usize, committed: u64) -> bool {
        if self.begun.index > committed {
            return false;
        }
        let key = members[one].key;
        // A member that is down may still use any earlier voter set.
        let known =
            members.iter().enumerate().filter(|(other, m)| *other != one && !m.is_damaged).map(|(_, m)| {
                match &m.part {
                    Some(Part::Observer(_)) => u64::MAX,
                    Some(part) => part.durable_image().position().index,
                    None => 0,
                }
            });
        let known = known.min().unwrap_or(0);
        let first = self.sets.partition_point(|(at, _)| *at <= known) - 1;
        let halves = self.sets[first..].iter().flat_map(|(_, set)| [&set.voters, &set.outgoing]);
        halves.into_iter().all(|half| {
            let lost = half.iter().filter(|voter| self.lost.contains(voter)).count();
            !half.contains(&key) || 2 * (lost + 1) < half.len()
        })
    }

    pub(super) fn lose(&mut self, key: ReplicaKey) {
        if !self.lost.contains(&key) {
            self.lost.push(key);
        }
    }
}

/// Returns a key for the same broker with a new directory ID.
pub(super) fn other_directory(key: ReplicaKey, random: &mut Random) -> ReplicaKey {
    ReplicaKey { directory: Uuid::from_u64_pair(random.bits(), random.bits()), ..key }
}
