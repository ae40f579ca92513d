//! The [`SpaceMonitor`] type, its state and its invariants.

use std::cell::RefCell;
use std::rc::Rc;

use base::CoreId;
use base::io::Disk;

use super::admission::{AppendPurpose, SpaceLevel, SpaceLimits, SpaceTracker};
use super::unused::UnusedSpace;
use crate::shard::context::clock::state::ShardClock;
use crate::shard::context::counters::ShardStats;
use crate::shard::context::env::ShardEnv;

/// Tracks free disk space and decides which writes it allows.
pub struct SpaceMonitor<D: Disk> {
    pub(super) env: Rc<ShardEnv<D>>,
    pub(super) clock: Rc<ShardClock<D>>,
    pub(super) state: RefCell<SpaceState>,
}

/// The mutable state of the [`SpaceMonitor`].
pub(super) struct SpaceState {
    /// Decides which appends the free space allows.
    pub(super) space: SpaceTracker,
    /// The space level that was last logged.
    pub(super) logged_space_level: SpaceLevel,
    pub(super) unused: UnusedSpace,
    /// The size of the ballast file, once known.
    pub(super) ballast: Option<u64>,
}

impl<D: Disk> SpaceMonitor<D> {
    pub(in crate::shard) fn new(env: &Rc<ShardEnv<D>>, clock: &Rc<ShardClock<D>>) -> Rc<Self> {
        Rc::new(SpaceMonitor {
            env: Rc::clone(env),
            clock: Rc::clone(clock),
            state: RefCell::new(SpaceState::new(env.settings().space)),
        })
    }

    /// This core's share of the free bytes. It is unlimited before the first check.
    pub(in crate::shard) fn spare_space(&self) -> u64 {
        self.state.borrow().space.share()
    }

    /// This core's share of the free bytes that producers may use. It is unlimited before the first check.
    pub(in crate::shard) fn share_above_floor(&self) -> u64 {
        self.state.borrow().space.share_above_floor()
    }

    /// Whether there is space for an optional allocation of `bytes`. A false result is not recorded as a rejection.
    pub(in crate::shard) fn has_space_for(&self, bytes: u64) -> bool {
        self.state.borrow().space.has_space_for(AppendPurpose::Produce, bytes)
    }

    /// Whether `bytes` can be written without rejecting a kind of append that is accepted now.
    pub(in crate::shard) fn keeps_level_after(&self, bytes: u64) -> bool {
        let space = &self.state.borrow().space;
        let is_plenty = space.level() == SpaceLevel::Plenty;
        space.has_space_for(if is_plenty { AppendPurpose::Produce } else { AppendPurpose::Commit }, bytes)
    }

    /// Whether there is space for an append of `bytes`. Records a rejection if not.
    pub(in crate::shard) fn admits(&self, purpose: AppendPurpose, bytes: u64) -> bool {
        let mut state = self.state.borrow_mut();
        let has = state.space.has_space_for(purpose, bytes);
        if !has {
            state.space.record_rejection(purpose);
        }
        has
    }

    /// Whether there is space for an append of `bytes` that needs a new journal file of `file_bytes`.
    pub(in crate::shard) fn has_space_for_journal(
        &self,
        purpose: AppendPurpose,
        bytes: u64,
        file_bytes: u64,
    ) -> bool {
        self.state.borrow().space.has_space_for_journal(purpose, bytes, file_bytes)
    }

    /// Records the rejection of a batch that needed `bytes`, including any new journal file.
    pub(in crate::shard) fn record_rejected_batch(&self, purpose: AppendPurpose, bytes: u64) {
        self.state.borrow_mut().space.record_rejected_batch(purpose, bytes);
    }

    /// Records bytes that will be written to disk and that no free-space check has included yet.
    pub(in crate::shard) fn record_admitted(&self, bytes: u64) {
        self.state.borrow_mut().space.record_admitted(bytes);
    }

    /// Resets the free-space state that was built up during recovery, and applies the configured limits.
    pub(in crate::shard) fn reset(&self, limits: SpaceLimits) {
        self.state.replace(SpaceState::new(limits));
    }

    pub(in crate::shard) fn fill_space_stats(&self, stats: &mut ShardStats) {
        let state = self.state.borrow();
        stats.disk_bytes_free = state.space.free();
        stats.disk_bytes_floor = state.space.floor();
        stats.disk_level = state.space.reported_level() as u64;
        stats.preallocated_bytes = state.unused.bytes;
        stats.ballast_bytes = state.ballast.unwrap_or(0);
    }

    /// Asserts the invariants that hold at every await point.
    pub(in crate::shard) fn check(&self) {
        let state = self.state.borrow();
        assert!(
            state.ballast.is_none() || self.env.core == CoreId(0),
            "only core 0 manages the ballast file"
        );
    }
}

impl SpaceState {
    fn new(limits: SpaceLimits) -> Self {
        SpaceState {
            space: SpaceTracker::new(limits),
            logged_space_level: SpaceLevel::Plenty,
            unused: UnusedSpace::default(),
            ballast: None,
        }
    }
}
