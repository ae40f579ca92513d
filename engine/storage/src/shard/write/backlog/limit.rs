//! Limits the size of the backlog, and the disk space that it wastes.
//!
//! A deferred record takes no more space than a copied one, and backfill in file order needs free space for only one
//! journal file. The risk is *waste*: bytes in retained files that retention has deleted or that were already copied.
//! Backfill tolerates waste up to a quarter of the backlog, so the default limit keeps that much space free.

use base::io::Disk;
use metadata::config::BacklogLimit;

use super::state::Backlog;

/// Backfill runs even without spare disk bandwidth once the waste exceeds 1/N of the backlog.
const WASTE_DIVISOR: u64 = 4;

impl<D: Disk> Backlog<D> {
    /// Whether the backlog may grow by `bytes`.
    pub(in crate::shard) fn admits(&self, bytes: u64) -> bool {
        let total = self.state.borrow().bytes;
        if self.exceeds_limit(total + bytes) {
            let is_enabled = self.env.settings().backlog_limit != BacklogLimit::Bytes(0);
            self.env.stats().backlog_limit_hits += u64::from(is_enabled);
            return false;
        }
        !self.is_space_tight() && !self.health.is_draining() && self.wasted_bytes() <= total
    }

    fn exceeds_limit(&self, bytes: u64) -> bool {
        let settings = self.env.settings();
        match settings.backlog_limit {
            BacklogLimit::FollowsDisk => {
                bytes / WASTE_DIVISOR > self.space.share_above_floor()
                    || self.state.borrow().files.len() >= settings.backlog_files_max
            }
            BacklogLimit::Bytes(limit) => bytes > limit,
            BacklogLimit::Unlimited => false,
        }
    }

    /// Whether the disk lacks the space to replace all of the journal's regular files. Deferring writes may retain
    /// each of those files, and the journal then needs new ones.
    pub(in crate::shard) fn is_space_tight(&self) -> bool {
        self.space.is_low_on_space() || self.space.lacks_space_for_journal_files()
    }

    /// Whether the retained journal files waste so much space that backfill must run even without spare disk
    /// bandwidth.
    pub(in crate::shard) fn wastes_space(&self) -> bool {
        let mut tolerated = self.state.borrow().bytes / WASTE_DIVISOR;
        // The disk keeps filling after the backlog has reached its limit. Reclaiming the waste of a large backlog
        // takes long, so it must begin well before producers are rejected.
        if self.env.settings().backlog_limit == BacklogLimit::FollowsDisk {
            tolerated = tolerated.min(self.space.share_above_floor());
        }
        self.wasted_bytes() > tolerated
    }

    /// Returns the bytes in retained journal files that no deferred range needs, less a tolerance of the journal's
    /// normal total size.
    fn wasted_bytes(&self) -> u64 {
        let state = self.state.borrow();
        state.spanned_file_bytes.saturating_sub(state.bytes + self.ring_bytes())
    }

    fn ring_bytes(&self) -> u64 {
        self.env.settings().journal_bytes * self.env.settings().journal_files as u64
    }
}
