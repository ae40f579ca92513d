//! Restores, lists and releases the retained journal files.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use base::io::{BLOCK, Disk, DiskResult, FileName, Open};
use base::{Bug, planted};
use futures_util::FutureExt;

use super::map::JournalMap;
use super::state::{Backlog, BacklogFile};
use crate::journal::{FileHeader, FrameHeader, file_number};
use crate::partition::hosted::Partition;

/// The maximum number of released files kept for reuse under load. Retention releases files in bursts, and overwriting
/// a file is faster than filling a new one.
const SPARE_FILES_MAX: usize = 16;

/// A journal file that the deferred ranges of a checkpoint may refer to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RetainedFile {
    /// The number in the file's name.
    pub number: u32,
    /// The incarnation of the file's frames.
    pub incarnation: u64,
    /// The checkpoint covers all the file's frames, so recovery does not need to open it.
    pub covered: bool,
}

impl<D: Disk> Backlog<D> {
    /// Retains the journal files that the deferred ranges of the recovered partitions refer to. `listed` comes from
    /// the core's checkpoint. The next checkpoint must cover the whole journal.
    pub(in crate::shard) async fn restore(&self, listed: &[RetainedFile]) -> DiskResult<()> {
        let entries = self.env.disk.list(&FileName::core_dir(self.env.core)).await?;
        let mut unlisted: BTreeMap<_, _> =
            entries.iter().filter_map(|entry| Some((file_number(entry.name.base())?, entry))).collect();
        for file in listed {
            let bytes = unlisted.remove(&file.number).map_or(0, |entry| entry.len);
            self.restore_file(file.number, file.incarnation, bytes);
        }
        // Also check the journal files that the checkpoint does not list, because a state entry may have deferred
        // ranges that are newer than the checkpoint.
        let spans = self.spans();
        for (number, entry) in unlisted.into_iter().filter(|_| !spans.is_empty()) {
            if let Some(incarnation) = self.read_incarnation(&entry.name).await?
                && spans.iter().any(|(first, last)| (*first..=*last).contains(&incarnation))
            {
                self.restore_file(number, incarnation, entry.len);
            }
        }
        for incarnation in entries.iter().filter_map(|entry| JournalMap::parse_file_name(entry.name.base())) {
            if !self.state.borrow().files.contains_key(&incarnation) {
                self.remove_map(incarnation).await;
            }
        }
        self.refresh();
        Ok(())
    }

    fn restore_file(&self, number: u32, incarnation: u64, bytes: u64) {
        self.state.borrow_mut().files.entry(incarnation).or_insert_with(|| {
            self.journal.files.hold(number);
            BacklogFile { covered_bytes: Some(bytes), reusable: false, ..BacklogFile::new(number) }
        });
    }

    /// Identifies a journal file by its header, or else by its first frame.
    async fn read_incarnation(&self, name: &FileName) -> DiskResult<Option<u64>> {
        let file = self.env.disk.open(name, Open::Existing).await?;
        let (blocks, _) = self.salvage(&file, 0, 2 * BLOCK).await?;
        let from_frame = || FrameHeader::peek(&blocks[BLOCK..]).map(|frame| frame.incarnation());
        Ok(FileHeader::read(&blocks).map(|header| header.incarnation()).or_else(from_frame))
    }

    /// Returns the incarnations of the first and last journal file of every deferred range, sorted.
    fn spans(&self) -> Vec<(u64, u64)> {
        let table = self.table.borrow();
        let ranges = table.iter().flat_map(|partition| partition.deferred().as_slice());
        let mut spans: Vec<_> =
            ranges.map(|range| (range.first.incarnation, range.last.incarnation)).collect();
        spans.sort_unstable();
        spans
    }

    /// Returns the total length of the retained files with these incarnations.
    pub(in crate::shard) fn file_bytes(&self, incarnations: RangeInclusive<u64>) -> u64 {
        self.state.borrow().files.range(incarnations).filter_map(|(_, file)| file.covered_bytes).sum()
    }

    /// Drops the deferred ranges of segments that retention has deleted. The files of those segments may already have
    /// been reused.
    pub(in crate::shard) fn skip_expired(&self, partition: &mut Partition<D>) {
        self.env.stats().backlog_bytes_skipped += partition.drop_expired_deferred_ranges();
    }

    /// Recomputes the backlog's size, and which journal files it needs, from the partitions' deferred ranges.
    pub(in crate::shard) fn refresh(&self) {
        let state = &mut *self.state.borrow_mut();
        (state.bytes, state.spanned_file_bytes, state.obsolete_files) = (0, 0, 0);
        for partition in self.table.borrow_mut().iter_mut().filter(|p| !p.deferred().is_empty()) {
            self.skip_expired(partition);
            state.bytes += partition.deferred().bytes();
        }
        let mut spans = self.spans().into_iter().peekable();
        for (incarnation, file) in &mut state.files {
            while spans.next_if(|(_, last)| last < incarnation).is_some() {}
            let is_spanned = spans.peek().is_some_and(|(first, _)| first <= incarnation);
            if is_spanned && !planted(Bug::ReleaseRetainedEarly) {
                file.list();
                state.spanned_file_bytes += file.covered_bytes.unwrap_or(0);
            } else {
                state.obsolete_files += 1;
            }
        }
        // Drop the maps that were built despite read errors, because the unreadable blocks may have become readable.
        state.maps.retain(|cached| cached.read_error.is_none());
    }

    /// Whether some journal files are retained only because a checkpoint lists them.
    pub(in crate::shard) fn has_obsolete_files(&self) -> bool {
        self.state.borrow().obsolete_files > 0
    }

    /// Whether a retained journal file may hold deleted records whose erasure is overdue.
    pub(in crate::shard) fn delays_erasure(&self) -> bool {
        self.journal.has_overdue_backlog()
    }

    /// Whether to take an extra checkpoint just to release journal files that the backlog no longer needs. Under load
    /// that is usually unnecessary, because checkpoints are frequent anyway.
    pub(in crate::shard) fn needs_checkpoint(&self) -> bool {
        let state = self.state.borrow();
        let is_worthwhile = state.bytes == 0 || state.obsolete_files >= self.env.settings().journal_files;
        let is_idle = !self.buffer.is_disk_saturated() || self.health.is_draining();
        state.obsolete_files > 0 && (is_worthwhile && is_idle || self.is_space_tight())
    }

    /// Starts collecting the retained journal files that the next checkpoint must list. Call it before capturing the
    /// first partition.
    pub(in crate::shard) fn begin_checkpoint(&self) {
        if !self.is_empty() {
            self.state.borrow_mut().files.values_mut().for_each(|file| file.listed = false);
            self.refresh();
        }
    }

    /// Returns the journal files that any deferred range has needed since [`Self::begin_checkpoint`].
    pub(in crate::shard) fn listed_files(&self) -> Vec<RetainedFile> {
        let describe = |(&incarnation, file): (&u64, &BacklogFile)| RetainedFile {
            number: file.number,
            incarnation,
            covered: file.covered_bytes.is_some(),
        };
        self.state.borrow().files.iter().filter(|(_, file)| file.listed).map(describe).collect()
    }

    /// Releases the retained journal files that neither checkpoint lists, and saves the journal maps that are
    /// complete. Call it once the checkpoint is durable and the journal has freed the files that the checkpoint
    /// covers.
    pub(in crate::shard) async fn finish_checkpoint(&self) {
        if self.is_empty() {
            return;
        }
        let released = self.release_unlisted();
        self.refresh();
        self.check_released(&released);
        self.release_spare_files().await;
        for incarnation in released {
            self.remove_map(incarnation).await;
        }
        self.save_maps().await;
    }

    /// Asserts that no deferred range begins or ends in a released file. A range may grow past such a file, if the file
    /// has none of its batches.
    fn check_released(&self, released: &[u64]) {
        if released.is_empty() || planted(Bug::ReleaseRetainedEarly) {
            return;
        }
        for file in self.spans().into_iter().flat_map(<[u64; 2]>::from) {
            assert!(
                released.binary_search(&file).is_err(),
                "released journal incarnation {file}, which the backlog needs"
            );
        }
    }

    /// Releases the retained journal files that neither checkpoint lists, and returns their incarnations.
    fn release_unlisted(&self) -> Vec<u64> {
        let state = &mut *self.state.borrow_mut();
        let mut released = Vec::new();
        state.files.retain(|incarnation, file| {
            file.covered_bytes =
                file.covered_bytes.or_else(|| self.journal.files.retained_bytes(file.number));
            file.listing_slots -= u8::from(!file.listed);
            if file.listing_slots > 0 {
                return true;
            }
            released.push(*incarnation);
            self.cache.invalidate_journal(*incarnation);
            if file.reusable && file.covered_bytes.is_some() {
                state.spare.push(file.number);
            } else {
                self.journal.files.release(file.number, false);
            }
            false
        });
        state.releases += released.len() as u64;
        state.maps.retain(|cached| state.files.contains_key(&cached.incarnation));
        self.handles.borrow_mut().retain(|(incarnation, _)| state.files.contains_key(incarnation));
        released
    }

    /// Returns released files to the journal for reuse if it needs more files, and deletes the files that are
    /// unlikely to be reused.
    pub(in crate::shard) async fn release_spare_files(&self) {
        let expects_reuse =
            self.buffer.is_disk_saturated() && !self.is_space_tight() && !self.health.is_draining();
        let keep = if expects_reuse { SPARE_FILES_MAX } else { 0 };
        {
            let spare = &mut self.state.borrow_mut().spare;
            while (self.journal.files.has_vacancy() || spare.len() > keep)
                && let Some(number) = spare.pop()
            {
                // On a nearly full disk, delete the file instead of reusing it, because the backfill of the next file
                // needs its space.
                self.journal.files.release(number, !self.is_space_tight());
            }
        }
        self.env.signals.files.notify();
        self.journal.files.remove_failed_journals().boxed_local().await;
    }
}
