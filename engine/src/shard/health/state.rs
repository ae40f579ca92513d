//! A core's disk space state.

use crate::shard::SpaceLimits;
use crate::shard::health::space::{Purpose, Space, SpaceLevel};

/// A core's disk space state.
pub(crate) struct HealthState {
    /// Decides which appends the free space allows.
    pub(super) space: Space,
    /// The space level that was last logged.
    pub(super) space_told: SpaceLevel,
    /// The size of the ballast file, once known.
    pub(super) ballast: Option<u64>,
}

impl HealthState {
    pub(crate) fn new(limits: SpaceLimits) -> Self {
        HealthState { space: Space::new(limits), space_told: SpaceLevel::Plenty, ballast: None }
    }

    /// Which operations the free disk space allows.
    pub(crate) fn space_level(&self) -> SpaceLevel {
        self.space.level()
    }

    /// Whether deleted files must be released promptly instead of being kept for reuse.
    pub(crate) fn is_tight_of_space(&self) -> bool {
        self.space.is_tight()
    }

    /// This core's share of the free bytes. It is unlimited before the first check.
    pub(crate) fn spare_space(&self) -> u64 {
        self.space.share()
    }

    /// Whether there is space for an optional allocation of `bytes`. A false result is not recorded as a rejection.
    pub(crate) fn has_room_for(&self, bytes: u64) -> bool {
        self.space.has(Purpose::Produce, bytes)
    }

    /// Whether there is space for an append of `bytes`. Records a rejection if not.
    pub(crate) fn admits(&mut self, purpose: Purpose, bytes: u64) -> bool {
        let has = self.space.has(purpose, bytes);
        if !has {
            self.space.refused(purpose);
        }
        has
    }

    /// Records bytes that will be written to disk and that no free-space check has included yet.
    pub(crate) fn spend_space(&mut self, bytes: u64) {
        self.space.spend(bytes);
    }
}
