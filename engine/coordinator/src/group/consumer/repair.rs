//! Repairs a consumer group whose replayed records are inconsistent. A disk or another broker may have lost some
//! records, and that must not prevent this broker from starting.

use base::PartitionKey;
use rustc_hash::FxHashSet;

use super::member::{CurrentAssignment, Phase};
use super::state::{ConsumerGroup, bytes_of_matched, bytes_of_member, bytes_of_parts};
use crate::group::limits::EPOCH_MAX;

impl ConsumerGroup {
    /// Makes the replayed state consistent. Returns whether anything had to change.
    ///
    /// A member's assignment is dropped if it overlaps another member's assignment or has an impossible epoch. The
    /// member's next heartbeat is then fenced, so the member revokes all its partitions and rejoins. The target
    /// assignment is recomputed for all members.
    pub(crate) fn mend(&mut self) -> bool {
        let epochs = (self.epoch, self.target_epoch);
        self.target_epoch = self.target_epoch.clamp(0, EPOCH_MAX);
        self.epoch = self.epoch.clamp(self.target_epoch, EPOCH_MAX);
        let mut mended = epochs != (self.epoch, self.target_epoch);

        let mut taken = FxHashSet::default();
        let all = self.targets.len();
        self.targets.retain(|id, parts| self.members.contains_key(id) && takes(&mut taken, parts.iter()));
        mended |= self.targets.len() != all;

        let mut taken = FxHashSet::default();
        let all = self.holdings.len();
        let is_sound = |h: &CurrentAssignment| {
            h.epoch <= self.target_epoch && (h.phase == Phase::Revoking || h.revoking.is_empty())
        };
        self.holdings
            .retain(|id, h| self.members.contains_key(id) && is_sound(h) && takes(&mut taken, h.held()));
        mended |= self.holdings.len() != all;
        if !mended {
            return false;
        }

        self.held = taken.into_iter().map(|key| (key, 1)).collect();
        let members = self.members.values().map(bytes_of_member).sum::<usize>();
        let targets = self.targets.values().map(|parts| bytes_of_parts(parts.len())).sum::<usize>();
        let holdings = self.holdings.values().map(|h| bytes_of_parts(h.held().count())).sum::<usize>();
        let regexes = self.regexes.iter().map(|(r, matched)| bytes_of_matched(r, matched)).sum::<usize>();
        self.bytes = members + targets + holdings + regexes;
        if !self.members.is_empty() {
            self.epoch = self.epoch.max(self.target_epoch + 1);
        }
        true
    }
}

/// Adds all `keys` to `taken`, unless any is a duplicate or already taken. Returns whether they were added.
fn takes<'k>(
    taken: &mut FxHashSet<PartitionKey>,
    keys: impl Iterator<Item = &'k PartitionKey> + Clone,
) -> bool {
    let mut own = FxHashSet::default();
    if keys.clone().any(|key| taken.contains(key) || !own.insert(*key)) {
        return false;
    }
    taken.extend(keys);
    true
}
