//! Estimates a coordinator's memory, and charges it to the broker's budget for groups.
//!
//! The estimates include the unused slots of B-tree nodes, which are most of a small group's memory. A node has 11
//! slots, and stays allocated when its map becomes empty.

use std::sync::Arc;

use base::WallMs;

use super::classic::Group;
use super::context::AfterAppend;
use super::coordinator::Coordinator;
use super::member::Member;
use super::response::OffsetAndMetadata;
use super::sizes::{new_group_bytes, offset_bytes};
use crate::budget::{BudgetCharge, StateBudget};

/// The first nodes of a classic group's members and pending member IDs.
const CLASSIC_GROUP_BYTES: usize = 3584;

/// The state of a consumer, share or streams group, with the first nodes of its maps.
const MANAGED_GROUP_BYTES: usize = 8192;

impl Group {
    /// Returns the group's memory without its offsets and members.
    pub(super) fn base_bytes(&self) -> usize {
        let classic = self.protocol_type.as_ref().map_or(0, |name| CLASSIC_GROUP_BYTES + name.len());
        new_group_bytes(&self.name) + classic + self.managed().map_or(0, |_| MANAGED_GROUP_BYTES)
    }

    /// Returns the group's memory with its offsets, but without its members.
    pub(super) fn stored_bytes(&self) -> usize {
        let offsets = self.offsets.iter().map(|((topic, _), offset)| offset_bytes(topic, &offset.metadata));
        self.base_bytes() + offsets.sum::<usize>()
    }

    /// Returns the memory of the group's members, under any protocol.
    pub(super) fn member_bytes(&self) -> usize {
        self.members.values().map(Member::bytes).sum::<usize>() + self.managed_bytes()
    }

    /// Stores a committed offset, and updates the coordinator's `stored_bytes`.
    pub(super) fn put_offset(
        &mut self,
        key: (String, i32),
        offset: OffsetAndMetadata,
        stored_bytes: &mut usize,
    ) {
        let fixed = offset_bytes(&key.0, "");
        *stored_bytes += fixed + offset.metadata.len();
        *stored_bytes -= self.offsets.insert(key, offset).map_or(0, |old| fixed + old.metadata.len());
    }

    /// Removes a committed offset, and updates the coordinator's `stored_bytes`.
    pub(super) fn remove_offset(&mut self, key: &(String, i32), stored_bytes: &mut usize) {
        *stored_bytes -= self.offsets.remove(key).map_or(0, |old| offset_bytes(&key.0, &old.metadata));
    }
}

impl Coordinator {
    /// Makes the coordinator refuse requests whose state does not fit into `budget`.
    #[must_use]
    pub fn with_budget(self, budget: Arc<StateBudget>) -> Coordinator {
        Coordinator { charge: BudgetCharge::new(budget), ..self }
    }

    /// Returns the named group, which is created if it does not exist.
    pub(super) fn group_mut(&mut self, name: &str, since: WallMs) -> &mut Group {
        self.groups.entry(name.to_owned()).or_insert_with(|| {
            self.stored_bytes += new_group_bytes(name);
            Group::new(name.to_owned(), since)
        })
    }

    pub(super) fn remove_group(&mut self, name: &str) {
        self.stored_bytes -= self.groups.remove(name).map_or(0, |group| group.stored_bytes());
    }

    /// Applies a durable offset commit, and creates its group if necessary.
    pub(super) fn store_offset(&mut self, name: &str, key: (String, i32), offset: OffsetAndMetadata) {
        // `group_mut` would copy the group ID for every offset.
        if !self.groups.contains_key(name) {
            self.group_mut(name, WallMs(offset.timestamp));
        }
        self.groups.get_mut(name).expect("the group exists").put_offset(key, offset, &mut self.stored_bytes);
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let transient = self.waiting_bytes + self.appends.reserved_bytes + self.timers.bytes();
        self.stored_bytes + self.member_bytes + self.open.bytes() + self.share_states.bytes() + transient
    }

    pub(super) fn update_charge(&mut self) {
        self.charge.set(self.memory_bytes());
        self.count_holders();
    }

    pub(super) fn count_holders(&mut self) {
        let groups = self.groups.values().map(|g| (g.name.as_str(), g.stored_bytes() + g.member_bytes()));
        // Include commits in flight, because their completion changes no size and therefore causes no count.
        let commits = self.appends.waiting.iter().filter_map(|(_, after)| match after {
            AfterAppend::Committed { group, reserved_bytes, .. } => Some((group.as_str(), *reserved_bytes)),
            _ => None,
        });

        let others = self.open.sizes().chain(self.share_states.sizes()).chain(self.timers.sizes());
        self.charge.count_holders(groups.chain(commits).chain(others));
    }

    pub(super) fn check_memory(&self) {
        let stored: usize = self.groups.values().map(Group::stored_bytes).sum();
        assert_eq!(self.stored_bytes, stored, "group memory accounting is wrong");
        let pending: usize = self.open.sizes().map(|(_, bytes)| bytes).sum();
        assert_eq!(self.open.bytes(), pending, "accounting of pending offsets is wrong");

        let reserved = self.appends.waiting.iter().map(|(_, after)| match after {
            AfterAppend::Committed { reserved_bytes, .. } => *reserved_bytes,
            _ => 0,
        });
        assert_eq!(
            self.appends.reserved_bytes,
            reserved.sum::<usize>(),
            "accounting of commits in flight is wrong"
        );
    }
}
