//! Polls the free disk space, releases space when it is low, and logs changes of the space level.

use std::time::Duration;

use base::io::{Disk, DiskError, DiskFault, DiskResult, DiskSpace, FileName, Open};
use base::{CoreId, Now};

use super::admission::{SpaceLevel, SpaceLimits, SpaceTracker};
use super::state::SpaceMonitor;

/// The ballast file holds no data. It reserves space that can be released when the disk is full.
const BALLAST: &str = "ballast";

impl<D: Disk> SpaceMonitor<D> {
    /// Returns the file system's total and free space.
    ///
    /// # Errors
    /// The file system could not be queried.
    pub async fn disk_space(&self) -> DiskResult<DiskSpace> {
        self.env.disk.space().await
    }

    /// Whether `bytes` fit in the disk's entire free space, not just in this shard's share. This queries the disk,
    /// because another shard may have used that space since the last check.
    pub(in crate::shard) async fn fits_in_turn(&self, bytes: u64) -> DiskResult<bool> {
        let free = self.disk_space().await?.free;
        Ok(bytes + self.state.borrow().space.backfill_reserve() <= free)
    }

    /// Whether produce requests are accepted now, and would be rejected after writing `bytes`. This queries the disk,
    /// because the last check misses a backfill step that was admitted before it and written after it.
    pub(in crate::shard) async fn would_cross_floor(&self, bytes: u64) -> DiskResult<bool> {
        let floor = self.state.borrow().space.floor();
        if floor == 0 || self.space_level() != SpaceLevel::Plenty {
            return Ok(false);
        }
        Ok(self.disk_space().await?.free < floor + bytes)
    }

    /// Sets new disk space limits, which apply from the next check.
    pub fn set_space_limits(&self, limits: SpaceLimits) {
        self.state.borrow_mut().space.set_limits(limits);
    }

    /// Returns which operations the free disk space allows.
    #[must_use]
    pub fn space_level(&self) -> SpaceLevel {
        self.state.borrow().space.level()
    }

    /// Whether producers' records are being rejected for lack of space.
    #[must_use]
    pub fn is_rejecting(&self) -> bool {
        self.state.borrow().space.is_rejecting()
    }

    /// Whether space is low enough that deleted files must be released promptly.
    #[must_use]
    pub fn is_low_on_space(&self) -> bool {
        self.state.borrow().space.is_tight()
    }

    /// Whether space is low, or would not suffice to replace all of the journal's regular files.
    pub(in crate::shard) fn lacks_space_for_journal_files(&self) -> bool {
        let settings = self.env.settings();
        let is_checked = self.spare_space() != u64::MAX;
        is_checked && self.is_low_on_space()
            || !self.has_space_for(settings.journal_bytes * settings.journal_files as u64)
    }

    /// Reads the free space and updates the space level. The callback `unwritten` returns the accepted bytes that are
    /// not in segments yet. It is called after the free space has been read.
    pub(in crate::shard) async fn refresh(
        &self,
        now: Now,
        unwritten: impl FnOnce() -> usize,
    ) -> DiskResult<SpaceLevel> {
        let disk = self.env.disk.space().await?;
        self.env.settings().directory.publish_space(now.mono, disk);

        let needs_ballast_size = self.state.borrow().space.needs_ballast_size(disk);
        let ballast = if needs_ballast_size { self.ballast_bytes().await.ok() } else { None };
        Ok(self.apply_check(now, disk, ballast, unwritten() as u64))
    }

    /// Applies another shard's check instead of querying the disk, if it is recent and leaves ample space. Returns
    /// whether it did.
    pub(in crate::shard) fn adopt_shared_check(&self, now: Now, age_max: Duration) -> bool {
        let latest = self.env.settings().directory.latest_space().filter(|_| self.env.core != CoreId(0));
        let Some((_, disk)) = latest.filter(|(checked_at, _)| now.mono.since(*checked_at) <= age_max) else {
            return false;
        };

        let Some(admitted) = self.state.borrow().space.admitted_if_ample(disk) else { return false };
        self.apply_check(now, disk, None, admitted);
        true
    }

    fn apply_check(&self, now: Now, disk: DiskSpace, ballast: Option<u64>, unwritten: u64) -> SpaceLevel {
        let mut state = self.state.borrow_mut();
        state.space.set_ballast_size(ballast);
        state.space.update(now.mono, disk, unwritten);

        let unused_bytes_max = state.space.unused_bytes_max();
        state.unused.apply_limit(unused_bytes_max);
        self.env.signals.space_checked.notify();
        let reported = state.space.reported_level();
        if std::mem::replace(&mut state.logged_space_level, reported) != reported {
            log_space_level(self.env.core, &state.space);
        }
        state.space.level()
    }

    /// Returns whether `error` was caused by lack of space. If so, produce requests are rejected for a while.
    pub(in crate::shard) fn record_if_out_of_space(&self, error: &DiskError) -> bool {
        let out = error.fault == DiskFault::NoSpace;
        if out {
            let mut state = self.state.borrow_mut();
            let now = self.clock.now().mono;
            state.space.record_no_space(now);
            self.env.stats().no_space_errors += 1;
        }
        out
    }

    /// Returns the size of the ballast file. Core 0 manages the file and caches its size. Other cores check the disk.
    async fn ballast_bytes(&self) -> DiskResult<u64> {
        if let Some(bytes) = self.state.borrow().ballast {
            return Ok(bytes);
        }
        let disk = &self.env.disk;
        match disk.open(&FileName::new(BALLAST), Open::Existing).await {
            Ok(file) => disk.len(&file).await,
            Err(error) if error.fault == DiskFault::NotFound => Ok(0),
            Err(error) => Err(error),
        }
    }

    /// Deletes or recreates the ballast file according to the free space.
    pub(in crate::shard) async fn maintain_ballast(&self) -> DiskResult<()> {
        let disk = &self.env.disk;
        let current = self.state.borrow().ballast;
        if let Some(current) = current
            && self.state.borrow().space.ballast_resize(current).is_none()
        {
            return Ok(());
        }
        let name = FileName::new(BALLAST);
        let current = self.ballast_bytes().await?;
        let wanted = self.state.borrow().space.ballast_resize(current);
        match wanted {
            None => {}
            Some(0) => {
                disk.remove(&name).await?;
                tracing::warn!(
                    bytes = current,
                    "deleted the ballast file to release its disk space; it is recreated when enough space is free"
                );
            }
            Some(bytes) => {
                let file = disk.open(&name, Open::OrCreate).await?;
                self.record_admitted(bytes);
                if let Err(error) = disk.allocate(&file, bytes).await {
                    disk.remove(&name).await?;
                    return Err(error);
                }
            }
        }
        self.state.borrow_mut().ballast = Some(wanted.unwrap_or(current));
        Ok(())
    }
}

fn log_space_level(core: CoreId, space: &SpaceTracker) {
    let (core, free, floor) = (core.0, space.free(), space.floor());
    match space.reported_level() {
        SpaceLevel::Plenty => tracing::info!(
            core,
            free,
            floor,
            "free disk space has recovered; accepting produce requests again"
        ),
        SpaceLevel::Low => {
            tracing::error!(
                core,
                free,
                floor,
                "the disk is nearly full and produce requests are refused; free disk space or reduce retention"
            );
        }
        SpaceLevel::Out => {
            tracing::error!(
                core,
                free,
                floor,
                "the disk is full and produce requests and offset commits are refused; free disk space or reduce retention"
            );
        }
    }
}
