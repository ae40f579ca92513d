//! The storage faults that restrict a replica.
//!
//! | Fault | Cause | Ends |
//! |---|---|---|
//! | offline | a segment write failed | when a retry succeeds |
//! | needs a rewrite | a segment flush failed | when the unflushed data has been written again |
//! | lost writes | that data was wrong when it was read back | at a restart, which replays the journal |
//! | quarantined | recovery found records missing | when a truncation rebuilds the partition |
//! | incomplete | files were missing or too short at startup, or were set aside | when the files return or the replica is replaced |
//!
//! Only the second and third are stages of one fault. The others occur in any combination.

use std::collections::BTreeMap;

use base::{Instant, Offset};

/// A part of a log that a set-aside copy failed to read.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum UnreadablePart {
    Records { first: Offset, end: Offset },
    UnrecoveredBlock { position: u64 },
}

/// Whether the active segment's unflushed data can be trusted after a failed flush. The possible transitions are:
///
/// ```text
///   Sound ◀──▶ Suspect ──▶ Lost
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum UnflushedData {
    #[default]
    Sound,
    /// A segment flush failed. Data written since the last successful flush must be rewritten.
    Suspect,
    /// The data read back differed from the data written. Only the journal still has those records.
    Lost,
}

/// The storage faults of one replica.
#[derive(Debug, Default)]
pub(crate) struct ReplicaHealth {
    is_offline: bool,
    unflushed: UnflushedData,
    flush_failures: u64,
    is_quarantined: bool,
    is_incomplete: bool,
    unreadable_since: BTreeMap<UnreadablePart, Instant>,
}

impl ReplicaHealth {
    pub(super) fn from_stored(is_quarantined: bool) -> ReplicaHealth {
        ReplicaHealth { is_quarantined, ..ReplicaHealth::default() }
    }

    /// Copies the count of failed flushes from `replaced`, the health of the same replica before its state was
    /// rebuilt.
    pub(super) fn succeed(&mut self, replaced: &ReplicaHealth) {
        self.flush_failures = replaced.flush_failures;
    }

    /// Whether the last segment write failed. Appends are rejected until a retry succeeds.
    #[inline]
    pub(crate) fn is_offline(&self) -> bool {
        self.is_offline
    }

    /// Whether a failed flush may have dropped data that has not been rewritten.
    #[inline]
    pub(crate) fn needs_rewrite(&self) -> bool {
        self.unflushed != UnflushedData::Sound
    }

    /// Whether a failed flush is known to have dropped data.
    pub(crate) fn has_lost_writes(&self) -> bool {
        self.unflushed == UnflushedData::Lost
    }

    /// The number of failed segment flushes. Compare two readings to detect a failure between them.
    pub(crate) fn flush_failures(&self) -> u64 {
        self.flush_failures
    }

    /// Whether recovery found journal corruption that affects this partition. Reads are served and appends are rejected.
    #[inline]
    pub(crate) fn is_quarantined(&self) -> bool {
        self.is_quarantined
    }

    /// Whether files of the replica were missing or too short at startup. Nothing may modify the replica until it is
    /// replaced. The flag is not persisted, so restoring the files and restarting clears it.
    #[inline]
    pub(crate) fn is_incomplete(&self) -> bool {
        self.is_incomplete
    }

    pub(crate) fn go_offline(&mut self) {
        self.is_offline = true;
    }

    /// Accepts appends again. Returns whether the replica was offline.
    pub(crate) fn go_online(&mut self) -> bool {
        std::mem::take(&mut self.is_offline)
    }

    /// Records a failed flush of the active segment.
    pub(crate) fn on_flush_failed(&mut self) {
        if self.unflushed == UnflushedData::Sound {
            self.unflushed = UnflushedData::Suspect;
        }
        self.flush_failures += 1;
    }

    /// Records that the data of a failed flush has been rewritten. `flush_failures` is the count of failed flushes
    /// when the rewrite began. Returns false if another flush has failed since then, because it may have dropped the
    /// data just written.
    #[must_use]
    pub(crate) fn complete_rewrite(&mut self, flush_failures: u64) -> bool {
        if flush_failures != self.flush_failures {
            return false;
        }
        assert!(self.unflushed == UnflushedData::Suspect, "rewrote data that is {:?}", self.unflushed);
        self.unflushed = UnflushedData::Sound;
        true
    }

    /// Records that the data to be rewritten was wrong when it was read back.
    pub(crate) fn on_writes_lost(&mut self) {
        assert!(self.needs_rewrite(), "writes can be lost only by a failed flush");
        self.unflushed = UnflushedData::Lost;
    }

    /// Quarantines the replica. Returns false if it already was.
    pub(crate) fn quarantine(&mut self) -> bool {
        !std::mem::replace(&mut self.is_quarantined, true)
    }

    /// Records that a set-aside copy failed to read `part`, and returns when that first happened.
    pub(crate) fn on_copy_blocked(&mut self, part: UnreadablePart, now: Instant) -> Instant {
        *self.unreadable_since.entry(part).or_insert(now)
    }

    pub(crate) fn on_files_missing(&mut self) {
        self.is_incomplete = true;
    }

    /// Allows changes to a replica with missing files again, because its remaining files are about to be set aside.
    pub(crate) fn abandon_missing_files(&mut self) {
        self.is_incomplete = false;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rewrite_counts_only_if_no_flush_failed_meanwhile() {
        let mut health = ReplicaHealth::default();
        health.on_flush_failed();
        let began = health.flush_failures();
        health.on_flush_failed();
        assert!(!health.complete_rewrite(began) && health.needs_rewrite());
        assert!(health.complete_rewrite(health.flush_failures()) && !health.needs_rewrite());
    }

    #[test]
    fn lost_writes_stay_recorded_after_later_flush_failures_and_successful_retries() {
        let mut health = ReplicaHealth::default();
        health.on_flush_failed();
        health.on_writes_lost();
        health.on_flush_failed();
        health.go_offline();
        assert!(health.go_online() && !health.go_online());
        assert!(health.has_lost_writes() && health.needs_rewrite());
    }

    #[test]
    #[should_panic(expected = "rewrote data that is Lost")]
    fn completing_a_rewrite_panics_once_writes_are_lost() {
        let mut health = ReplicaHealth::default();
        health.on_flush_failed();
        health.on_writes_lost();
        let _ = health.complete_rewrite(1);
    }

    #[test]
    #[should_panic(expected = "only by a failed flush")]
    fn recording_lost_writes_panics_without_a_failed_flush() {
        ReplicaHealth::default().on_writes_lost();
    }
}
