//! Creates and zero-fills the durable lane's journal files while the disk is idle.
//!
//! A commit to unwritten file system extents must also write metadata. Zeros avoid that, but delay every commit that
//! meets them. They are therefore written only while no shard of the disk commits, by one shard at a time, in small
//! steps. Under a constant load the files stay unfilled, and the first pass of commits writes their extents.
//!
//! Only a shard's oldest files are filled, up to its share of `journal.fill_bytes`.
//!
//! Zeros must never replace a frame. They are written only beyond every frame that the file has ever held, and each frame
//! and header passes [`JournalFiles::until_writable`] first.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use base::io::{Disk, DiskError, DiskResult};
use base::{Instant, Site, buggify};

use super::files::{FILL_STEP_BYTES, JournalFiles, UnfilledRange, zeros};
use super::progress::LaneProgress;
use crate::journal::{Lane, PerLane};
use crate::shard::context::env::ShardEnv;
use crate::shard::context::health::state::Health;
use crate::shard::disk::space::state::SpaceMonitor;
use crate::shard::scheduler::budget::IoClass;
use crate::shard::scheduler::idle::FillPermit;
use crate::shard::scheduler::load::Load;

/// Zeros are flushed in portions of this size. Otherwise the next commit's flush would have to wait for all of them.
const FLUSH_BYTES: u64 = 4 * FILL_STEP_BYTES;

/// Files are created ahead of need only while the journal takes at most 1/N of the shard's share of the free space.
const FREE_SPACE_SHARE: u64 = 10;

/// How often a shard with nothing to fill looks again. Doing so at every tick would add to an idle broker's CPU time.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Prepares journal files ahead of the load.
pub(super) struct ZeroFiller<D: Disk> {
    env: Rc<ShardEnv<D>>,
    health: Rc<Health<D>>,
    space: Rc<SpaceMonitor<D>>,
    progress: Rc<PerLane<LaneProgress>>,
    files: Rc<JournalFiles<D>>,
    /// An error ends the fill until the next start, so that a failing disk gets no optional work.
    has_failed: Cell<bool>,
    recheck_at: Cell<Instant>,
}

impl<D: Disk> ZeroFiller<D> {
    pub(super) fn new(
        env: &Rc<ShardEnv<D>>,
        health: &Rc<Health<D>>,
        space: &Rc<SpaceMonitor<D>>,
        progress: &Rc<PerLane<LaneProgress>>,
        files: &Rc<JournalFiles<D>>,
    ) -> Self {
        ZeroFiller {
            env: Rc::clone(env),
            health: Rc::clone(health),
            space: Rc::clone(space),
            progress: Rc::clone(progress),
            files: Rc::clone(files),
            has_failed: Cell::new(false),
            recheck_at: Cell::default(),
        }
    }

    /// The zeros that the shard would still write if the disk stayed idle.
    pub(super) fn pending_bytes(&self) -> u64 {
        if !self.is_enabled() {
            return 0;
        }

        let unfilled: u64 = self.files.unfilled_ranges().iter().map(|range| range.bytes).sum();
        unfilled + self.missing_files() * self.env.settings().journal_bytes
    }

    /// Whether anything is left to fill.
    fn has_work(&self) -> bool {
        if self.env.settings().journal_fill_bytes == 0 || self.env.disk.now() < self.recheck_at.get() {
            return false;
        }

        let has_work =
            self.is_enabled() && (self.missing_files() > 0 || !self.files.unfilled_ranges().is_empty());
        if !has_work {
            self.recheck_at.set(self.env.disk.now().after(RECHECK_INTERVAL));
        }
        has_work
    }

    /// Creates one of the missing files if the disk is idle. Only the task that adds the files that the load needs may
    /// call this, so that the two together do not exceed `journal.files`.
    pub(super) async fn add_file_if_idle(&self) {
        if !self.has_work() || self.missing_files() == 0 {
            return;
        }
        let Some(_permit) = self.permit() else { return };

        let bytes = self.env.settings().journal_bytes;
        if let Err(error) = self.files.add_file(Lane::Durable, bytes, FILL_STEP_BYTES).await {
            self.give_up(&error);
        }
    }

    /// Fills the existing files until the shard closes.
    pub(super) async fn run(&self) {
        let mut chunk = None;

        while !self.health.is_closing() {
            let has_work = self.has_work() && self.is_disk_idle() && self.next_range().is_some();
            let Some(_permit) = has_work.then(|| self.env.disk.try_claim_fill()).flatten() else {
                drop(chunk.take());
                self.env.signals.writer_wakeup.wait().await;
                continue;
            };

            // Commits may arrive during this wait, so the range is chosen afterwards.
            self.env.disk.pace(IoClass::SegmentWrite, Load::writing(FILL_STEP_BYTES)).await;
            let Some(range) = self.next_range().filter(|_| self.is_disk_idle()) else { continue };

            let chunk = chunk.get_or_insert_with(|| zeros(&self.env, FILL_STEP_BYTES as usize));
            if let Err(error) = self.fill_step(range, chunk.clone()).await {
                self.give_up(&error);
            }
        }
    }

    /// Writes zeros to the start of `range`, and flushes them if they complete a portion.
    async fn fill_step(&self, range: UnfilledRange, chunk: D::Chunk) -> DiskResult<()> {
        self.files.write_zeros(range, chunk).await?;
        self.env.stats().journal_fill_bytes += FILL_STEP_BYTES;

        let is_last = range.bytes == FILL_STEP_BYTES;
        let ends_portion = range.at % FLUSH_BYTES < FILL_STEP_BYTES;
        if (is_last || ends_portion) && self.is_enabled() && self.is_disk_idle() {
            self.files.flush_zeros(range.file).await?;
        }
        Ok(())
    }

    fn give_up(&self, error: &DiskError) {
        self.has_failed.set(true);
        tracing::warn!(
            core = self.env.core.0,
            %error,
            "failed to zero-fill a journal file; the first commits to new journal files will be slower"
        );
    }

    /// A backlog disables the fill, because its files leave the journal after a single use.
    fn is_enabled(&self) -> bool {
        if self.env.is_recovering() || self.has_failed.get() {
            return false;
        }

        let settings = self.env.settings();
        let is_wanted = settings.journal_fill_bytes > 0 && !settings.read_only;
        let is_healthy = !self.health.is_offline() && !self.progress[Lane::Durable].has_failed();
        is_wanted
            && is_healthy
            && !self.health.is_stopping()
            && !self.space.is_low_on_space()
            && !self.files.ring(Lane::Durable).has_held()
    }

    /// How many more files fit `journal.files`, the shard's share of `journal.fill_bytes` and the free space.
    fn missing_files(&self) -> u64 {
        let settings = self.env.settings();
        let ring = self.files.ring(Lane::Durable);
        if ring.files() == 0 || !self.space.has_space_for(settings.journal_bytes) {
            return 0;
        }

        let bytes_max = settings.journal_fill_bytes.min(self.space.share_above_floor() / FREE_SPACE_SHARE);
        let affordable = bytes_max.saturating_sub(ring.bytes_total()) / settings.journal_bytes;
        affordable.min(settings.journal_files.saturating_sub(ring.files()) as u64)
    }

    fn next_range(&self) -> Option<UnfilledRange> {
        if self.is_enabled() { self.files.unfilled_ranges().first().copied() } else { None }
    }

    fn is_disk_idle(&self) -> bool {
        let is_committing = Lane::ALL.into_iter().any(|lane| self.progress[lane].in_flight() > 0);
        (!is_committing && self.env.disk.is_idle()) || buggify(Site::JournalAhead)
    }

    fn permit(&self) -> Option<FillPermit<'_>> {
        if self.is_disk_idle() { self.env.disk.try_claim_fill() } else { None }
    }
}
