//! The scrubber periodically verifies every segment at a limited rate. It finds silent corruption while another replica
//! may still have the data, before a consumer needs it.
//!
//! It holds no buffers between steps and resumes from its saved position after a restart. It quarantines corrupt ranges
//! as a reader does, and releases ranges that are valid again.

use std::cell::Cell;

use base::io::{Disk, DiskResult, FileName};
use base::{Offset, WallMs};
use futures_util::FutureExt;

use super::state::{ScrubLimits, ScrubQueue, Scrubber};
use crate::log::CorruptRange;
use crate::log::scrub::{SCRUB_FILE_BYTES_MAX, Scrub, ScrubPosition, ScrubThrottle};
use crate::shard::read::fetched::FetchError;
use crate::shard::read::segment_reader::source::SegmentSource;
use crate::shard::read::verifier::quarantine::{RangeVerification, VERIFY_BYTES};
use crate::shard::scheduler::budget::IoClass;
use crate::shard::scheduler::load::Load;

/// Progress is saved after this many bytes, which bounds the work repeated after a crash.
const SAVE_BYTES: u64 = 256 * 1024 * 1024;

/// The minimum number of bytes that one scrub step counts against the rate limit, because even a small segment costs
/// a file open.
const STEP_COST_MIN: u64 = 64 * 1024;

/// The progress of one core's scrubber.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ScrubReport {
    /// The number of passes started.
    pub pass: u64,
    /// Whether a pass is in progress.
    pub in_progress: bool,
    /// Bytes checked in the current pass, or in the last pass if none is in progress.
    pub checked: u64,
    /// The current size of all segments, which is what one pass covers.
    pub total: u64,
    /// The number of corrupt ranges found by the pass.
    pub corrupt_ranges: u64,
    /// When the pass started.
    pub began: WallMs,
    /// When the last complete pass ended, or 0 if none has.
    pub ended: WallMs,
}

impl<D: Disk> Scrubber<D> {
    /// Sets this core's share of the scrub limits. A pass in progress continues under the new limits.
    pub fn set_scrub_limits(&self, limits: ScrubLimits) {
        self.limits.set(limits);
    }

    /// Returns the scrubber's progress.
    #[must_use]
    pub fn scrub_report(&self) -> ScrubReport {
        let scrub = *self.progress.borrow();
        ScrubReport {
            pass: scrub.pass,
            in_progress: scrub.at.is_some(),
            checked: scrub.checked,
            total: self.bytes_to_scrub(),
            corrupt_ranges: scrub.damaged,
            began: scrub.began,
            ended: scrub.ended,
        }
    }

    /// Returns the total size of all segments, cached for one second per 1,000 partitions. Reports are built several
    /// times a second, and visiting every partition each time would be a third of an idle core's CPU use.
    fn bytes_to_scrub(&self) -> u64 {
        let now = self.clock.now().mono;
        let table = self.table.borrow();
        let age_max = std::time::Duration::from_secs(table.count() as u64 / 1000);
        if let Some((_, bytes)) = self.total.get().filter(|(at, _)| now.since(*at) < age_max) {
            return bytes;
        }
        let bytes = table.iter().map(|p| p.written().bytes()).sum();
        self.total.set(Some((now, bytes)));
        bytes
    }

    /// Runs the scrubber until the shard closes.
    pub(in crate::shard) async fn run_scrub(&self) {
        let mut throttle = ScrubThrottle::default();
        loop {
            let wait = self.env.signals.ticked.wait();
            if self.health.is_closing() {
                return;
            }
            let (now, limits) = (self.clock.now(), self.limits.get());
            if limits.bytes_per_second == 0 {
                wait.await;
                continue;
            }
            if !self.progress_loaded.get() {
                self.load_scrub().await;
            }
            if self.progress.borrow().is_due(now.wall, limits.interval_ms) {
                self.progress.borrow_mut().begin(now.wall);
                self.queue.replace(ScrubQueue::default());
                self.saved.set(0);
            }
            let at = self.progress.borrow().at;
            match at {
                Some(at) if throttle.may_go(now.mono, limits.bytes_per_second) => {
                    if self.env.disk.try_start(IoClass::Scrub, Load::reading(VERIFY_BYTES as u64)).await {
                        throttle.spend(self.scrub_step(at).await);
                    }
                }
                _ => wait.await,
            }
        }
    }

    async fn load_scrub(&self) {
        let name = self.scrub_file();
        let read = self.env.disk.read_small(&name, SCRUB_FILE_BYTES_MAX).await;
        let scrub = read.ok().flatten().and_then(|bytes| Scrub::decode(&bytes)).unwrap_or_default();
        self.saved.set(scrub.checked);
        self.progress.replace(scrub);
        self.progress_loaded.set(true);
    }

    /// Persists the scrubber's progress.
    pub(in crate::shard) async fn save_scrub(&self) -> DiskResult<()> {
        if !self.progress_loaded.get() {
            return Ok(());
        }
        let scrub = *self.progress.borrow();
        self.env.disk.replace(&self.scrub_file(), scrub.encode().into_bytes()).await?;
        self.saved.set(scrub.checked);
        Ok(())
    }

    fn scrub_file(&self) -> FileName {
        FileName::core_dir(self.env.core).join("scrub")
    }

    /// Runs one scrub step from `at`. Returns the bytes to charge against the rate limit.
    async fn scrub_step(&self, at: ScrubPosition) -> u64 {
        let Some(at) = self.scrub_target(at) else {
            {
                let mut scrub = self.progress.borrow_mut();
                (scrub.at, scrub.ended) = (None, self.clock.now().wall);
                tracing::info!(
                    core = self.env.core.0,
                    pass = scrub.pass,
                    bytes = scrub.checked,
                    damaged = scrub.damaged,
                    "scrubber finished verifying all segments"
                );
            }
            self.save_scrub_or_warn().await;
            return STEP_COST_MIN;
        };
        // Bytes that are read again to confirm corruption also count against the rate limit.
        let reread_bytes = Cell::new(0);
        let (position, next) = match self.scrub_segment(at, &reread_bytes).await {
            Ok(reached) => reached,
            // The partition or segment was removed, or the disk timed out. Skip to the next segment.
            Err(_) => (u64::MAX, Offset(i64::MAX)),
        };
        let bytes = if position == u64::MAX { 0 } else { position.saturating_sub(at.position) };
        let checked = {
            let mut scrub = self.progress.borrow_mut();
            scrub.checked += bytes;
            scrub.at = Some(ScrubPosition { position, next, ..at });
            scrub.checked
        };
        if checked >= self.saved.get() + SAVE_BYTES {
            self.save_scrub_or_warn().await;
        }
        (bytes + reread_bytes.get()).max(STEP_COST_MIN)
    }

    async fn save_scrub_or_warn(&self) {
        if let Err(error) = self.save_scrub().await {
            tracing::warn!(%error, "failed to save scrubber progress");
        }
    }

    /// Returns the first position at or after `at` that has data to verify, or `None` at the end of the pass.
    fn scrub_target(&self, at: ScrubPosition) -> Option<ScrubPosition> {
        let table = self.table.borrow();
        let first_in = |key, from: ScrubPosition| {
            let partition = table.by_key(key)?;
            let same = |base, bytes| key == from.key && base == from.segment && from.position < bytes;
            partition.written().iter().filter(|s| s.bytes > 0).find_map(|s| {
                if same(s.base, u64::from(s.bytes)) {
                    return Some(from);
                }
                let later = key != from.key
                    || s.base > from.segment
                    || (s.base == from.segment && from.position == 0);
                later.then_some(ScrubPosition { key, segment: s.base, position: 0, next: s.base })
            })
        };
        if let Some(here) = first_in(at.key, at) {
            return Some(here);
        }

        let mut queue = self.queue.borrow_mut();
        let added = &table.slots()[queue.queued_slots..];
        queue.keys.extend(added.iter().flatten().map(|partition| partition.key()));
        queue.queued_slots = table.slots().len();

        while let Some(next) = queue.keys.pop_first() {
            if next > at.key
                && let Some(target) = first_in(next, ScrubPosition::start_of(next))
            {
                return Some(target);
            }
        }
        None
    }

    /// Verifies one piece of a segment, and returns the file position and offset reached. `reread_bytes` receives the
    /// number of bytes read again to confirm corruption.
    async fn scrub_segment(
        &self,
        at: ScrubPosition,
        reread_bytes: &Cell<u64>,
    ) -> Result<(u64, Offset), FetchError> {
        let revision = self.table.hosted(at.key)?.revision();
        let mut source = match self.segment_reader.open_source(at.key, at.segment).await {
            Ok(source) => source,
            Err(FetchError::Disk(error)) => {
                let found = self.verifier.quarantine_segment(at.key, revision, at.segment, error)?;
                self.progress.borrow_mut().damaged += u64::from(found);
                return Ok((u64::MAX, Offset(i64::MAX)));
            }
            Err(error) => return Err(error),
        };
        if let Some(range) = self.verifier.quarantined_range_at(&source, at.position) {
            self.recheck_quarantined_range(source, range).await?;
            return Ok((u64::from(range.end_position), range.end));
        }
        let until = at.position + VERIFY_BYTES as u64;
        if let Some(quarantined) = self.verifier.next_quarantined_position(&source, at.position) {
            source.end_at(quarantined);
        }
        let should_stop = |position, _| position >= until;
        match self.verifier.verify_range(&source, at.position, at.next, should_stop).await? {
            RangeVerification::Valid { position, next } => Ok((position, next)),
            RangeVerification::Corrupt { position, next, cause } => {
                if at.position > 0
                    && !self.confirm_corruption(&source, (position, next), reread_bytes).await?
                {
                    // The segment has been rewritten, so the saved scrub position is no longer a batch boundary. Skip
                    // to the next segment.
                    return Ok((u64::MAX, Offset(i64::MAX)));
                }
                // Reopen the whole segment, because `source` was limited to the next quarantined range and the
                // corruption may extend past that point.
                let whole = self.segment_reader.open_source(at.key, at.segment).await?;
                if whole.revision != source.revision {
                    // Compaction replaced the segment. The next pass verifies the new one.
                    return Ok((u64::MAX, Offset(i64::MAX)));
                }
                let range =
                    self.verifier.find_corrupt_range(&whole, position, next, cause).boxed_local().await?;
                let found = self.verifier.quarantine_range(at.key, whole.revision, range);
                self.progress.borrow_mut().damaged += u64::from(found);
                Ok((u64::from(range.end_position), range.end))
            }
        }
    }

    /// Whether a scan from a trusted batch boundary also finds corruption at position `at`.
    async fn confirm_corruption(
        &self,
        source: &SegmentSource<D>,
        (at, expected): (u64, Offset),
        reread_bytes: &Cell<u64>,
    ) -> Result<bool, FetchError> {
        let (position, next) = self.verifier.find_valid_start(source, expected).await?;
        reread_bytes.set(at.saturating_sub(position));
        let result = self.verifier.verify_range(source, position, next, |reached, _| reached > at).await?;
        Ok(matches!(result, RangeVerification::Corrupt { position: corrupt_at, .. } if corrupt_at == at))
    }

    /// Verifies a quarantined range again, and lifts the quarantine if it is now valid.
    async fn recheck_quarantined_range(
        &self,
        mut source: SegmentSource<D>,
        range: CorruptRange,
    ) -> Result<(), FetchError> {
        let end = u64::from(range.end_position);
        source.end_at(end);
        let result =
            self.verifier.verify_range(&source, u64::from(range.position), range.first, |_, _| false).await?;
        let mut table = self.table.borrow_mut();
        let gaps = table.by_key(source.key).is_some_and(|p| p.may_have_gaps());
        // In a log with offset gaps, a valid range may end early, because its last offsets may not exist.
        let ends = |next| next == range.end || (gaps && next <= range.end);
        let is_valid =
            matches!(result, RangeVerification::Valid { position, next } if position == end && ends(next));
        let same = table.by_key(source.key).is_some_and(|p| p.revision() == source.revision);
        let slot = table.slot(source.key).filter(|_| is_valid && same);
        let removed = slot.and_then(|slot| table.partition(slot)?.corrupt_ranges_mut().remove(range.first));
        if removed.is_some() {
            tracing::info!(
                topic = %self.env.topic_name(source.key),
                partition = %source.key,
                first_offset = range.first.0,
                end_offset = range.end.0,
                "a quarantined range passed verification and is readable again"
            );
        }
        Ok(())
    }
}
