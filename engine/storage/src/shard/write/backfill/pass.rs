//! Reads a journal file once for all partitions, and writes what has accumulated.
//!
//! A *pass* reads the oldest file from start to end in large reads, and *stages* each partition's bytes in memory. A
//! partition is written when it has staged a whole step, or when memory runs out and it has staged the most. The pass
//! continues into the next file, because a block may consist of batches from both. Partitions that still retain the
//! oldest file after that are written regardless of their size.
//!
//! A pass always reads the disk, and handles only the ordinary case. After a failed read, and for batches that no map
//! lists, partitions take steps that read for themselves. Those steps decide which partition an error affects.

use base::io::{BLOCK, Disk, DiskError, DiskResult, join_all_boxed};
use base::{Site, buggify};
use futures_util::future::join;

use super::staging::{Pass, StagedBlocks};
use super::state::Backfiller;
use super::step::{STEP_BYTES, SpaceBudget, Step};
use crate::log::names::SegmentFile;
use crate::partition::segment_file::FileKey;
use crate::shard::write::backlog::read::{DeferredRead, Unreadable};

/// Staged bytes may use as much heap memory as 1/N of the buffer pool.
const POOL_DIVISOR: usize = 4;

/// Staged bytes may instead use as much as 1/N of the record cache's limit, if that is more.
const CACHE_DIVISOR: usize = 8;

/// More memory would not make writes larger, because every partition is written once per journal file.
const STAGED_BYTES_MAX: usize = 64 << 20;

/// With smaller writes, each of which needs a flush, a pass would take more operations than reading batches singly.
const WRITE_BYTES_MIN: usize = 32 * 1024;

/// How a partition advances.
enum Action {
    Write(Step),
    /// Less than a block is staged, and the partition's next batch lies beyond the files that the pass has read.
    LeaveFile,
    ReadAlone,
}

impl<D: Disk> Backfiller<D> {
    /// Performs up to `count` reads and `count` steps concurrently. `slots` are the partitions that retain the oldest
    /// journal file, in ascending order. Returns the slots whose step failed.
    pub(super) async fn advance_pass(
        &self,
        (oldest, slots): (u64, &[u32]),
        count: usize,
        budget: SpaceBudget,
    ) -> Vec<(u32, DiskError)> {
        let (mut pass, is_confined) = (self.pass.take(), budget == SpaceBudget::Whole);
        if pass.is_confined != is_confined {
            pass = Pass::default();
            pass.is_confined = is_confined;
        }
        pass.due.retain(|slot| slots.binary_search(slot).is_ok());
        if pass.reads.is_empty() && pass.due.is_empty() {
            self.plan_pass(&mut pass, oldest, slots).await;
        }
        let is_full = pass.staged_bytes() >= self.staged_bytes_max() as u64 || buggify(Site::BackfillLittle);
        let writers = match pass.due.len().min(count) {
            0 => pass.writable_slots(count, if is_full { BLOCK as u64 } else { STEP_BYTES }),
            due => pass.due.drain(..due).collect(),
        };
        let reads = if is_full && !writers.is_empty() { 0 } else { pass.reads.len().min(count) };
        let reads: Vec<_> = pass.reads.drain(..reads).collect();
        let actions: Vec<_> =
            writers.into_iter().filter_map(|slot| Some((slot, self.next_action(&mut pass, slot)?))).collect();
        let (chunks, results) = join(
            join_all_boxed(reads.iter().map(|read| self.backlog.read_large(read.incarnation, &read.blocks))),
            join_all_boxed(actions.iter().map(|(slot, action)| self.perform(*slot, action, budget))),
        )
        .await;
        for (read, chunk) in reads.iter().zip(chunks) {
            match chunk {
                Some(chunk) => pass.stage(read, &chunk),
                None => pass.fall_back_to_steps(slots),
            }
        }
        let failures: Vec<_> = actions
            .iter()
            .zip(results)
            .filter_map(|((slot, _), result)| Some((*slot, result.err()?)))
            .collect();
        for (slot, _) in &failures {
            pass.discard(*slot);
        }
        self.pass.replace(pass);
        failures
    }

    /// Plans the reads of the oldest file, or else of the one after it. If both are staged, makes `slots` due.
    async fn plan_pass(&self, pass: &mut Pass, oldest: u64, slots: &[u32]) {
        // Writing the partition with the most bytes gives writes of twice the average.
        let partitions_max = (2 * self.staged_bytes_max()).min(STAGED_BYTES_MAX) / WRITE_BYTES_MIN;
        if self.table.borrow().iter().filter(|p| !p.deferred().is_empty()).count() > partitions_max {
            return pass.fall_back_to_steps(slots);
        }
        let next = self.backlog.next_file(oldest + 1, u64::MAX).filter(|_| !pass.is_confined);
        for incarnation in [oldest].into_iter().chain(next) {
            let Ok(map) = self.backlog.file_map(incarnation).await else {
                return pass.fall_back_to_steps(slots);
            };
            let (table, now) = (self.table.borrow(), self.clock.now().mono);
            let partitions = table.slots().iter().zip(0..).filter_map(|(partition, slot)| {
                let partition = partition.as_deref().filter(|p| {
                    !p.is_quiesced() && !p.health().is_incomplete() && p.schedule().may_backfill(now)
                })?;
                Some((slot, partition.key(), partition.deferred().as_slice()))
            });
            pass.plan((incarnation, &map), partitions);
            if !pass.reads.is_empty() {
                return;
            }
        }
        pass.due.extend(slots);
    }

    fn staged_bytes_max(&self) -> usize {
        let disk = &self.env.disk;
        (disk.pool_size() / POOL_DIVISOR).max(disk.cache_limit() / CACHE_DIVISOR).min(STAGED_BYTES_MAX)
    }

    /// Returns `None` if another task has changed the partition's range since its bytes were staged.
    fn next_action(&self, pass: &mut Pass, slot: u32) -> Option<Action> {
        let Some(StagedBlocks { key, range, bytes, next }) = pass.take_blocks(slot, STEP_BYTES) else {
            return Some(if pass.discard(slot) { Action::LeaveFile } else { Action::ReadAlone });
        };
        let log = FileKey { partition: key, base: range.segment, kind: SegmentFile::Log };
        let step = Step { log, range, bytes, read: DeferredRead { next, missing_bytes: 0 } };
        if !self.is_current(slot, &step) {
            pass.discard(slot);
            return None;
        }
        Some(Action::Write(step))
    }

    async fn perform(&self, slot: u32, action: &Action, budget: SpaceBudget) -> DiskResult<()> {
        match action {
            Action::Write(step) => self.write_staged(slot, step, budget).await,
            Action::LeaveFile => self.step_past_first_file(slot, budget).await,
            Action::ReadAlone => self.step(slot, Unreadable::Fail, budget).await,
        }
    }
}
