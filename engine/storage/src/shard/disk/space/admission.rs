//! Admission control by free disk space.
//!
//! A full file system fails operations partway through, so produce requests are rejected once free space falls below a
//! floor. The rest is reserved for copying acknowledged records from the journal to segments, for offset commits, and
//! for operations that free space.
//!
//! | Free space | Produce | Commits, groups | Reads, deletes, retention | Reusable files, preallocation | Ballast file |
//! |---|---|---|---|---|---|
//! | at least 1.5 times the floor | yes | yes | yes | kept | kept |
//! | at least the floor | yes | yes | expedited | deleted | kept |
//! | below the floor | rejected | yes | yes | deleted | kept |
//! | below [`CRITICAL_FREE_BYTES`] | rejected | rejected | yes | deleted | deleted |
//!
//! Two kinds of appends go further, because retention and uploads wait for them. A follower may use most of the space
//! below the floor for records that the high watermark needs. Ending a transaction may use half of the critical space.
//!
//! Each core decides from the bytes that it has admitted, so one core may reject appends before another. All cores
//! therefore expedite deletion before the floor is reached.
//!
//! While the ballast file is deleted, the floor rises by its size. Otherwise producers would consume that space and
//! none could be released the next time.
//!
//! Produce requests resume only at a margin above the floor. Admitted bytes are counted between free-space checks, so
//! no load can overshoot the floor. An operation that fails for lack of space overrides the checks for
//! [`NO_SPACE_BACKOFF`], because a quota or the inodes may be exhausted.

use std::time::Duration;

use base::io::DiskSpace;
use base::{Bug, Instant, planted};

/// Free space reserved for metadata, checkpoints and log start offsets. It is capped at half the floor.
pub const CRITICAL_FREE_BYTES: u64 = 16 << 20;

/// Replicated records leave 1/N of the space between the floor and the critical level to offset commits and backfill.
const COMMIT_SHARE: u64 = 4;

/// The default free-space floor, below which produce requests are rejected, is 1/N of the file system's size.
const FLOOR_SHARE: u64 = 20;

/// The upper limit of the default free-space floor, in bytes.
const FLOOR_BYTES_MAX: u64 = 1 << 30;

/// How long produce requests are rejected after an operation fails for lack of space, even if space appears free.
pub const NO_SPACE_BACKOFF: Duration = Duration::from_secs(2);

/// How long low space is still reported after a produce request is rejected. Otherwise a burst that is rejected
/// between two free-space checks would go unreported, because both checks find enough space.
const REPORT_LOW_FOR: Duration = Duration::from_secs(10);

/// Active segment files may hold 1/N of the spare space beyond their records.
const UNUSED_SHARE: u64 = 4;

/// A shard relies on another shard's free-space check until it has admitted 1/N of its share.
const SHARED_CHECK_SHARE: u64 = 8;

/// No ballast file is created if it would take more than 1/N of the file system.
const BALLAST_SHARE: u64 = 4;

/// Limits on the use of disk space.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SpaceLimits {
    /// The free bytes below which produce requests are rejected. 0 disables the limit. `None` means 5% of the file
    /// system, up to 1 GiB.
    pub floor: Option<u64>,
    /// The size of the ballast file, which is deleted to free space when the disk is full. 0 disables it.
    pub ballast: u64,
    /// How many shards share the file system, at least 1.
    pub shards: u16,
}

impl Default for SpaceLimits {
    fn default() -> SpaceLimits {
        SpaceLimits { floor: None, ballast: 0, shards: 1 }
    }
}

impl SpaceLimits {
    /// Returns the free bytes below which produce requests are rejected, for a file system of `total` bytes.
    #[must_use]
    pub fn floor_of(&self, total: u64) -> u64 {
        self.floor.unwrap_or((total / FLOOR_SHARE).min(FLOOR_BYTES_MAX))
    }

    /// Whether space is so low that startup must delete the ballast file first.
    #[must_use]
    pub fn should_release_ballast_at_startup(&self, disk: DiskSpace) -> bool {
        disk.free < self.floor_of(disk.total).max(CRITICAL_FREE_BYTES)
    }
}

/// The kind of append, which determines how much free space it needs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AppendPurpose {
    /// A producer's records.
    Produce,
    /// A producer's records on a follower without which the high watermark cannot advance.
    RequiredReplica,
    /// The broker's own records, such as offset commits and group metadata.
    Commit,
    /// A transaction marker, or a record of the transaction coordinator. An open transaction blocks uploads and
    /// compaction, so ending it frees space.
    Transaction,
}

impl AppendPurpose {
    /// Whether the batch comes from a producer, and not from a broker.
    pub(crate) fn is_produced(self) -> bool {
        matches!(self, AppendPurpose::Produce | AppendPurpose::RequiredReplica)
    }
}

/// Which operations the free disk space allows.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum SpaceLevel {
    /// All operations are allowed.
    #[default]
    Plenty,
    /// Produce requests are rejected.
    Low,
    /// Only writes that free space are allowed.
    Out,
}

/// A state machine that derives the [`SpaceLevel`] from free-space checks, failed operations and admitted bytes.
#[derive(Clone, Debug)]
pub(crate) struct SpaceTracker {
    limits: SpaceLimits,
    disk: Option<DiskSpace>,
    level: SpaceLevel,
    /// Bytes of accepted appends that the last free-space check did not include.
    admitted: u64,
    /// Whether a produce request was rejected since the last check.
    rejected_produce: bool,
    /// Low space is reported until this time.
    report_low_until: Option<Instant>,
    /// The most space that a rejected batch needed, for as long as low space is reported.
    rejected_bytes: u64,
    /// The size of the ballast file, if known.
    ballast: Option<u64>,
    /// Produce requests are rejected at least until this time.
    reject_until: Option<Instant>,
}

impl SpaceTracker {
    /// Creates a tracker that admits everything until the first check.
    pub(crate) fn new(limits: SpaceLimits) -> SpaceTracker {
        SpaceTracker {
            limits,
            disk: None,
            level: SpaceLevel::Plenty,
            admitted: 0,
            rejected_produce: false,
            report_low_until: None,
            rejected_bytes: 0,
            ballast: None,
            reject_until: None,
        }
    }

    /// Sets new limits. The level is recomputed at the next check.
    pub(crate) fn set_limits(&mut self, limits: SpaceLimits) {
        self.limits = limits;
    }

    /// The current space level.
    pub(crate) fn level(&self) -> SpaceLevel {
        self.level
    }

    /// Returns the space level to show in logs and metrics. It stays low for a while after a produce request was
    /// rejected.
    pub(crate) fn reported_level(&self) -> SpaceLevel {
        if self.report_low_until.is_some() { self.level.max(SpaceLevel::Low) } else { self.level }
    }

    /// Whether producers' records are being rejected. That can last at any level, because a large batch or the journal file
    /// that it needs may exceed this shard's share of the free space. A burst that fits after the next check does not count.
    pub(crate) fn is_rejecting(&self) -> bool {
        self.level != SpaceLevel::Plenty
            || self.rejected_bytes > self.share_above_floor() && !planted(Bug::HideRejectedAppends)
    }

    /// Whether free space is so low that this shard rejects produce requests, or that another shard might. The space
    /// of deleted files must then be freed promptly, and no file is kept for reuse.
    pub(crate) fn is_tight(&self) -> bool {
        self.is_rejecting() || self.free() < self.floor() + self.floor() / 2
    }

    /// The most space that this shard's active segment files may hold beyond their records. It falls to 0 as space
    /// becomes [tight](Self::is_tight), and is unlimited before the first check.
    pub(crate) fn unused_bytes_max(&self) -> u64 {
        let Some(disk) = self.disk else { return u64::MAX / 2 };
        let spare = if self.is_tight() { 0 } else { disk.free - (self.floor() + self.floor() / 2) };
        spare / UNUSED_SHARE / u64::from(self.limits.shards.max(1))
    }

    /// The free bytes at the last check, or 0 before the first.
    pub(crate) fn free(&self) -> u64 {
        self.disk.map_or(0, |disk| disk.free)
    }

    /// One shard's share of the free bytes. It is unlimited before the first check.
    pub(crate) fn share(&self) -> u64 {
        self.disk.map_or(u64::MAX, |disk| disk.free / u64::from(self.limits.shards.max(1)))
    }

    /// One shard's share of the free bytes above the floor. It is unlimited before the first check.
    pub(crate) fn share_above_floor(&self) -> u64 {
        self.share().saturating_sub(self.floor() / u64::from(self.limits.shards.max(1)))
    }

    /// The free bytes below which produce requests are rejected, or 0 before the first check.
    pub(crate) fn floor(&self) -> u64 {
        match self.base_floor() {
            0 => 0,
            limit => limit + self.ballast_missing(),
        }
    }

    /// Returns the free bytes below which produce requests are rejected while the ballast file exists.
    fn base_floor(&self) -> u64 {
        self.disk.map_or(0, |disk| self.limits.floor_of(disk.total))
    }

    /// The target size of the ballast file.
    fn ballast_wanted(&self) -> u64 {
        let wanted = self.limits.ballast;
        if self.disk.is_some_and(|disk| disk.total / BALLAST_SHARE < wanted) { 0 } else { wanted }
    }

    fn ballast_missing(&self) -> u64 {
        self.ballast.map_or(0, |bytes| self.ballast_wanted().saturating_sub(bytes))
    }

    /// Whether free space is so low that the ballast file's size affects which appends are accepted.
    pub(crate) fn needs_ballast_size(&self, disk: DiskSpace) -> bool {
        let floor = self.limits.floor_of(disk.total);
        self.limits.ballast > 0 && disk.free < floor + floor / 8 + 2 * self.limits.ballast
    }

    /// Returns the bytes admitted since this shard's own last check, which another shard's check of `disk` may not
    /// include. Returns `None` if space is not ample even so.
    pub(crate) fn admitted_if_ample(&self, disk: DiskSpace) -> Option<u64> {
        let spare = disk.free.checked_sub(2 * (self.limits.floor_of(disk.total) + self.limits.ballast))?;
        let is_ample = self.admitted < spare / SHARED_CHECK_SHARE / u64::from(self.limits.shards.max(1));
        (is_ample && self.disk.is_some() && !self.is_tight()).then_some(self.admitted)
    }

    /// Records the size of the ballast file, or `None` if it was not checked.
    pub(crate) fn set_ballast_size(&mut self, bytes: Option<u64>) {
        self.ballast = bytes;
    }

    /// Applies a free-space check. `unwritten` is the number of admitted bytes not yet written to segments.
    pub(crate) fn update(&mut self, now: Instant, disk: DiskSpace, unwritten: u64) {
        self.disk = Some(disk);
        self.admitted = unwritten;
        let left = self.projected_free();
        let may_resume = self.reject_until.is_none_or(|until| now >= until);
        let refused = std::mem::take(&mut self.rejected_produce);
        if refused {
            self.report_low_until = Some(now.after(REPORT_LOW_FOR));
        } else if self.report_low_until.is_some_and(|until| now >= until) {
            (self.report_low_until, self.rejected_bytes) = (None, 0);
        }

        let near = refused || self.level != SpaceLevel::Plenty;
        let enough = self.floor() + if near { self.margin() } else { 0 };
        self.level = if left < self.critical_floor() {
            SpaceLevel::Out
        } else if left < enough || !may_resume {
            SpaceLevel::Low
        } else {
            self.reject_until = None;
            SpaceLevel::Plenty
        };
    }

    /// Records that an operation failed for lack of space.
    pub(crate) fn record_no_space(&mut self, now: Instant) {
        self.reject_until = Some(now.after(NO_SPACE_BACKOFF));
        self.level = self.level.max(SpaceLevel::Low);
    }

    /// Whether there is space for an append of `bytes`.
    #[inline]
    pub(crate) fn has_space_for(&self, purpose: AppendPurpose, bytes: u64) -> bool {
        let critical = self.critical_floor();
        let (worst, reserve) = match purpose {
            AppendPurpose::Produce => (SpaceLevel::Plenty, self.floor()),
            AppendPurpose::RequiredReplica => {
                (SpaceLevel::Low, critical + (self.base_floor() - critical) / COMMIT_SHARE)
            }
            AppendPurpose::Commit => (SpaceLevel::Low, critical),
            AppendPurpose::Transaction => (SpaceLevel::Out, critical / 2),
        };
        let Some(disk) = self.disk.filter(|_| self.floor() > 0) else { return self.level <= worst };
        // Each shard counts its accepted bytes independently, so each may use only its share of the free space.
        let share = disk.free.saturating_sub(reserve) / u64::from(self.limits.shards);
        self.level <= worst && self.admitted + bytes <= share
    }

    /// Whether there is space for an append of `bytes` that needs a new journal file of `file_bytes`.
    pub(crate) fn has_space_for_journal(&self, purpose: AppendPurpose, bytes: u64, file_bytes: u64) -> bool {
        // The reserve exists for the other appends, and a shard's share of it may be smaller than any journal file.
        let shared = bytes + file_bytes / u64::from(self.limits.shards);
        match purpose {
            AppendPurpose::Produce => self.has_space_for(purpose, bytes + file_bytes),
            AppendPurpose::RequiredReplica => self.has_space_for(AppendPurpose::Commit, shared),
            AppendPurpose::Commit | AppendPurpose::Transaction => self.has_space_for(purpose, shared),
        }
    }

    /// Returns the bytes that a backfill must leave free, for metadata and for the appends that all shards have
    /// already accepted.
    pub(crate) fn backfill_reserve(&self) -> u64 {
        self.critical_floor() + self.admitted * u64::from(self.limits.shards)
    }

    /// Records that an append was rejected for lack of space.
    pub(crate) fn record_rejection(&mut self, purpose: AppendPurpose) {
        self.rejected_produce |= purpose.is_produced();
    }

    /// Records the rejection of a batch that needed `bytes`, including any new journal file.
    pub(crate) fn record_rejected_batch(&mut self, purpose: AppendPurpose, bytes: u64) {
        self.record_rejection(purpose);
        if purpose.is_produced() {
            self.rejected_bytes = self.rejected_bytes.max(bytes);
        }
    }

    /// Counts `bytes` of accepted writes against the free space until the next check.
    pub(crate) fn record_admitted(&mut self, bytes: u64) {
        self.admitted += bytes;
    }

    /// Returns the new size for a ballast file of `current` bytes, or `None` if it should not change.
    pub(crate) fn ballast_resize(&self, current: u64) -> Option<u64> {
        let wanted = self.ballast_wanted();
        let disk = self.disk?;
        let reserve = self.critical_floor().max(CRITICAL_FREE_BYTES.min(wanted));
        if current > 0 && (disk.free < reserve || self.level == SpaceLevel::Out || current != wanted) {
            return Some(0);
        }
        let required = self.base_floor() + self.margin() + wanted + reserve;
        (current == 0 && wanted > 0 && self.level == SpaceLevel::Plenty && self.projected_free() >= required)
            .then_some(wanted)
    }

    /// The free bytes minus the admitted bytes, assuming that every shard has admitted as much as this one.
    fn projected_free(&self) -> u64 {
        self.free().saturating_sub(self.admitted * u64::from(self.limits.shards))
    }

    fn critical_floor(&self) -> u64 {
        CRITICAL_FREE_BYTES.min(self.base_floor() / 2)
    }

    /// Returns how far free space must rise above the floor before produce requests are accepted again. Without this
    /// margin, deleting one segment would let producers append just one more batch.
    fn margin(&self) -> u64 {
        self.base_floor() / 8
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;
    const TOTAL: u64 = 10_000 * MIB;

    fn at(millis: u64) -> Instant {
        Instant::default().after(Duration::from_millis(millis))
    }

    fn space(floor: u64, ballast: u64, shards: u16) -> SpaceTracker {
        SpaceTracker::new(SpaceLimits { floor: Some(floor), ballast, shards })
    }

    fn take(space: &mut SpaceTracker, purpose: AppendPurpose, bytes: u64) -> bool {
        let has = space.has_space_for(purpose, bytes);
        space.record_admitted(if has { bytes } else { 0 });
        has
    }

    fn read(space: &mut SpaceTracker, millis: u64, free: u64) -> SpaceLevel {
        space.update(at(millis), DiskSpace { free, total: TOTAL }, 0);
        space.level()
    }

    #[test]
    fn rejects_produce_below_the_floor_and_commits_below_the_critical_level() {
        let mut space = space(80 * MIB, 0, 1);
        assert!(take(&mut space, AppendPurpose::Produce, MIB), "before the first check");
        assert_eq!(read(&mut space, 0, 80 * MIB), SpaceLevel::Plenty);
        assert_eq!(read(&mut space, 1, 80 * MIB - 1), SpaceLevel::Low);
        assert!(!take(&mut space, AppendPurpose::Produce, 1) && take(&mut space, AppendPurpose::Commit, MIB));
        assert_eq!(read(&mut space, 2, 16 * MIB), SpaceLevel::Low);
        assert_eq!(read(&mut space, 3, 16 * MIB - 1), SpaceLevel::Out);
        assert!(!take(&mut space, AppendPurpose::Produce, 1) && !take(&mut space, AppendPurpose::Commit, 1));
    }

    #[test]
    fn another_shards_check_is_used_only_while_space_is_ample() {
        let (mut space, disk) = (space(100 * MIB, 0, 4), |free| DiskSpace { free: free * MIB, total: TOTAL });
        assert_eq!(space.admitted_if_ample(disk(1_800)), None, "before its own first check");

        read(&mut space, 0, 1_800 * MIB);
        space.record_admitted(49 * MIB);
        assert_eq!(
            [1_800, 1_000, 150].map(|free| space.admitted_if_ample(disk(free))),
            [Some(49 * MIB), None, None]
        );
    }

    #[test]
    fn each_kind_of_append_leaves_space_for_the_more_important_ones() {
        use AppendPurpose::{Commit, Produce, RequiredReplica, Transaction};
        let mut space = space(80 * MIB, 0, 1);
        for (purpose, reserve) in [(Produce, 80), (RequiredReplica, 32), (Commit, 16), (Transaction, 8)] {
            read(&mut space, 0, (reserve + 1) * MIB);
            assert!(take(&mut space, purpose, MIB) && !take(&mut space, purpose, 1), "{purpose:?}");
        }
    }

    #[test]
    fn deletion_is_expedited_before_any_shard_rejects_produce_requests() {
        let (mut quiet, mut busy) = (space(80 * MIB, 0, 2), space(80 * MIB, 0, 2));
        assert!(!quiet.is_tight(), "before the first check");
        assert_eq!(read(&mut quiet, 0, 120 * MIB), SpaceLevel::Plenty);
        assert!(!quiet.is_tight());
        busy.update(at(1), DiskSpace { free: 100 * MIB, total: TOTAL }, 15 * MIB);
        assert_eq!(busy.level(), SpaceLevel::Low);
        assert_eq!(read(&mut quiet, 1, 100 * MIB), SpaceLevel::Plenty);
        assert!(quiet.is_tight() && busy.is_tight());
        let mut unlimited = space(0, 0, 2);
        assert_eq!(read(&mut unlimited, 2, 0), SpaceLevel::Plenty);
        assert!(!unlimited.is_tight());
    }

    #[test]
    fn produce_resumes_only_when_free_space_is_a_margin_above_the_floor() {
        let mut space = space(80 * MIB, 0, 1);
        read(&mut space, 0, 79 * MIB);
        assert_eq!(read(&mut space, 1, 80 * MIB), SpaceLevel::Low);
        assert_eq!(read(&mut space, 2, 90 * MIB - 1), SpaceLevel::Low);
        assert_eq!(read(&mut space, 3, 90 * MIB), SpaceLevel::Plenty);
        assert_eq!(read(&mut space, 4, 80 * MIB), SpaceLevel::Plenty);
    }

    #[test]
    fn appends_between_checks_cannot_push_free_space_below_the_floor() {
        let mut space = space(80 * MIB, 0, 2);
        read(&mut space, 0, 100 * MIB);
        assert!(take(&mut space, AppendPurpose::Produce, 10 * MIB), "this shard's half");
        assert!(!take(&mut space, AppendPurpose::Produce, 1));
        assert!(take(&mut space, AppendPurpose::Commit, MIB));
        // Bytes not yet written to a segment still count at the next check.
        space.update(at(1), DiskSpace { free: 100 * MIB, total: TOTAL }, 6 * MIB);
        assert_eq!(space.level(), SpaceLevel::Plenty);
        assert!(
            take(&mut space, AppendPurpose::Produce, 4 * MIB) && !take(&mut space, AppendPurpose::Produce, 1)
        );
        // After a rejection, producers stay rejected while free space is less than the margin above the floor.
        space.record_rejection(AppendPurpose::Produce);
        space.update(at(2), DiskSpace { free: 100 * MIB, total: TOTAL }, 6 * MIB);
        assert_eq!(space.level(), SpaceLevel::Low);
        space.update(at(3), DiskSpace { free: 100 * MIB, total: TOTAL }, 5 * MIB);
        assert_eq!(space.level(), SpaceLevel::Plenty);
        // With free space far above the floor, a rejection only indicates a burst and does not change the space
        // level.
        space.record_rejection(AppendPurpose::Produce);
        space.update(at(4), DiskSpace { free: 1000 * MIB, total: TOTAL }, 5 * MIB);
        assert_eq!(space.level(), SpaceLevel::Plenty);
    }

    #[test]
    fn no_space_error_rejects_produce_for_a_while_despite_free_space() {
        for floor in [80 * MIB, 0] {
            let mut space = space(floor, 0, 1);
            read(&mut space, 0, 1000 * MIB);
            space.record_no_space(at(10));
            assert!(
                !take(&mut space, AppendPurpose::Produce, 1) && take(&mut space, AppendPurpose::Commit, 1)
            );
            assert_eq!(read(&mut space, 2009, 1000 * MIB), SpaceLevel::Low);
            assert_eq!(read(&mut space, 2010, 1000 * MIB), SpaceLevel::Plenty);
            assert!(take(&mut space, AppendPurpose::Produce, 1));
        }
    }

    #[test]
    fn free_space_floor_defaults_to_a_fraction_of_the_file_system() {
        let auto = SpaceLimits::default();
        assert_eq!(auto.floor_of(256 * MIB), 256 * MIB / 20);
        assert_eq!(auto.floor_of(1 << 40), 1 << 30);
        assert_eq!(SpaceLimits { floor: Some(7), ..auto }.floor_of(1 << 40), 7);
        assert!(auto.should_release_ballast_at_startup(DiskSpace { free: (1 << 30) - 1, total: 1 << 40 }));
        assert!(!auto.should_release_ballast_at_startup(DiskSpace { free: 1 << 30, total: 1 << 40 }));
        assert!(
            SpaceLimits { floor: Some(0), ..auto }
                .should_release_ballast_at_startup(DiskSpace { free: 0, total: 1 << 40 })
        );
    }

    #[test]
    fn ballast_is_released_last_and_recreated_only_with_enough_space() {
        let mut space = space(80 * MIB, 64 * MIB, 1);
        assert_eq!(space.ballast_resize(0), None, "before the first check");
        read(&mut space, 0, 169 * MIB);
        assert_eq!(space.ballast_resize(0), None, "the ballast would leave too little space");
        read(&mut space, 1, 170 * MIB);
        assert_eq!((space.ballast_resize(0), space.ballast_resize(64 * MIB)), (Some(64 * MIB), None));
        assert_eq!(space.ballast_resize(32 * MIB), Some(0), "the configured size changed");
        read(&mut space, 2, 79 * MIB);
        assert_eq!((space.ballast_resize(0), space.ballast_resize(64 * MIB)), (None, None));
        read(&mut space, 3, 15 * MIB);
        assert_eq!(space.ballast_resize(64 * MIB), Some(0));
        // The ballast file is also deleted if the free-space floor is disabled, and is not recreated immediately.
        let mut space = SpaceTracker::new(SpaceLimits { floor: Some(0), ballast: 64 * MIB, shards: 1 });
        read(&mut space, 0, 15 * MIB);
        assert_eq!(space.ballast_resize(64 * MIB), Some(0));
        read(&mut space, 1, 79 * MIB);
        assert_eq!(space.ballast_resize(0), None);
    }

    #[test]
    fn producers_cannot_use_released_ballast_space() {
        let mut space = space(80 * MIB, 64 * MIB, 1);
        space.set_ballast_size(Some(64 * MIB));
        assert_eq!(read(&mut space, 0, 79 * MIB), SpaceLevel::Low);
        // The ballast file is deleted, which frees its bytes.
        space.set_ballast_size(Some(0));
        assert_eq!(read(&mut space, 1, 143 * MIB), SpaceLevel::Low);
        assert!(!take(&mut space, AppendPurpose::Produce, 1) && take(&mut space, AppendPurpose::Commit, 1));
        assert_eq!(space.floor(), 144 * MIB);
        assert_eq!(read(&mut space, 2, 153 * MIB), SpaceLevel::Low);
        assert_eq!(read(&mut space, 3, 154 * MIB), SpaceLevel::Plenty);
        // A file system that is too small for a ballast file gets none, and its free-space floor is not raised.
        space.update(at(4), DiskSpace { free: 90 * MIB, total: 255 * MIB }, 0);
        assert_eq!((space.level(), space.ballast_resize(0)), (SpaceLevel::Plenty, None));
    }

    #[test]
    fn shard_is_rejecting_only_while_a_rejected_batch_exceeds_its_share() {
        let mut space = space(80 * MIB, 0, 4);
        read(&mut space, 0, 200 * MIB);
        space.record_rejected_batch(AppendPurpose::Produce, MIB);
        read(&mut space, 250, 200 * MIB);
        assert!(!space.is_rejecting(), "a burst was rejected");

        space.record_rejected_batch(AppendPurpose::Produce, 31 * MIB);
        assert_eq!(read(&mut space, 500, 200 * MIB), SpaceLevel::Plenty);
        assert!(space.is_rejecting() && space.is_tight());
        read(&mut space, 750, 204 * MIB);
        assert!(!space.is_rejecting(), "space was freed");

        read(&mut space, 10_499, 200 * MIB);
        assert!(space.is_rejecting());
        read(&mut space, 10_500, 200 * MIB);
        assert!(!space.is_rejecting(), "no such batch has arrived again");
    }

    #[test]
    fn produce_rejection_between_space_checks_is_reported_as_low_space() {
        let mut space = space(80 * MIB, 0, 1);
        read(&mut space, 0, 200 * MIB);
        assert!(!take(&mut space, AppendPurpose::Produce, 121 * MIB));
        space.record_rejection(AppendPurpose::Produce);
        assert_eq!(read(&mut space, 250, 200 * MIB), SpaceLevel::Plenty);
        assert_eq!(space.reported_level(), SpaceLevel::Low);
        read(&mut space, 10_249, 200 * MIB);
        assert_eq!(space.reported_level(), SpaceLevel::Low);
        read(&mut space, 10_250, 200 * MIB);
        assert_eq!(space.reported_level(), SpaceLevel::Plenty);
    }

    #[test]
    fn disabled_free_space_floor_accepts_appends_until_the_disk_is_full() {
        let mut space = space(0, 0, 1);
        assert_eq!(read(&mut space, 0, 1), SpaceLevel::Plenty);
        assert!(
            take(&mut space, AppendPurpose::Produce, 10 * MIB)
                && take(&mut space, AppendPurpose::Commit, 10 * MIB)
        );
    }
}
