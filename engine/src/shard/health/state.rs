//! A core's disk space state.

use crate::shard::SpaceLimits;
use crate::shard::health::space::{AppendPurpose, SpaceLevel, SpaceTracker};

/// A core's disk space state.
pub(crate) struct HealthState {
    /// Decides which appends the free space allows.
    pub(super) space: SpaceTracker,
    /// The space level that was last logged.
    pub(super) logged_space_level: SpaceLevel,
    /// The size of the ballast file, once known.
    pub(super) ballast: Option<u64>,
}

impl HealthState {
    pub(crate) fn new(limits: SpaceLimits) -> Self {
        HealthState {
            space: SpaceTracker::new(limits),
            logged_space_level: SpaceLevel::Plenty,
            ballast: None,
        }
    }

    /// Which operations the free disk space allows.
    pub(crate) fn space_level(&self) -> SpaceLevel {
        self.space.level()
    }

    /// Whether deleted files must be released promptly instead of being kept for reuse.
    pub(crate) fn is_low_on_space(&self) -> bool {
        self.space.is_tight()
    }

    /// This core's share of the free bytes. It is unlimited before the first check.
    pub(crate) fn spare_space(&self) -> u64 {
        self.space.share()
    }

    /// Whether there is space for an optional allocation of `bytes`. A false result is not recorded as a rejection.
    pub(crate) fn has_space_for(&self, bytes: u64) -> bool {
        self.space.has_space_for(AppendPurpose::Produce, bytes)
    }

    /// Whether there is space for an append of `bytes`. Records a rejection if not.
    pub(crate) fn admits(&mut self, purpose: AppendPurpose, bytes: u64) -> bool {
        let has = self.space.has_space_for(purpose, bytes);
        if !has {
            self.space.record_rejection(purpose);
        }
        has
    }

    /// Records bytes that will be written to disk and that no free-space check has included yet.
    pub(crate) fn record_admitted(&mut self, bytes: u64) {
        self.space.record_admitted(bytes);
    }
}
