//! Releases the unused space of active segment files when the disk fills up, or when it holds deleted records that must
//! be erased.
//!
//! It does so by rolling the segment, which truncates the file to its records. Truncating a file that stays active
//! would be unsafe: a truncation that times out can still complete, and would then cut off later records.
//!
//! The trimmer does not wait for a partition's maintenance lock, because appends may be waiting for the space of the
//! other partitions. It asks compaction to give way, and tries again after the next free-space check.

use std::cell::{Cell, RefCell};
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::rc::Rc;

use base::io::{Disk, DiskResult};
use base::{Instant, PartitionKey, Site, buggify};
use futures_util::FutureExt;

use crate::log::names::SegmentFile;
use crate::partition::hosted::Partition;
use crate::partition::revision::SwapState;
use crate::shard::context::clock::state::ShardClock;
use crate::shard::context::env::ShardEnv;
use crate::shard::context::health::state::Health;
use crate::shard::context::table::state::PartitionTable;
use crate::shard::disk::remover::state::FileRemover;
use crate::shard::disk::space::state::SpaceMonitor;
use crate::shard::replication::quiesce::state::Quiescer;
use crate::shard::replication::quiesce_error::QuiesceError;
use crate::shard::write::buffer::write_guard::WriteGuard;
use crate::shard::write::writer::state::SegmentWriter;

/// Keeps the unused space of a shard's active segments within the limit that the [`SpaceMonitor`] sets.
pub(in crate::shard) struct Trimmer<D: Disk> {
    env: Rc<ShardEnv<D>>,
    clock: Rc<ShardClock<D>>,
    health: Rc<Health<D>>,
    table: Rc<PartitionTable<D>>,
    space: Rc<SpaceMonitor<D>>,
    remover: Rc<FileRemover<D>>,
    writer: Rc<SegmentWriter<D>>,
    quiescer: Rc<Quiescer<D>>,
    /// Whether a partition is being quiesced or rolled.
    is_rolling: Cell<bool>,
    /// The partitions that were rolled. An empty active segment counts as sealed, but a clean shutdown must still write
    /// the partition's metadata files.
    rolled: RefCell<BTreeSet<PartitionKey>>,
}

impl<D: Disk> Trimmer<D> {
    #[expect(clippy::too_many_arguments, reason = "each dependency is passed explicitly")]
    pub(in crate::shard) fn new(
        env: &Rc<ShardEnv<D>>,
        clock: &Rc<ShardClock<D>>,
        health: &Rc<Health<D>>,
        table: &Rc<PartitionTable<D>>,
        space: &Rc<SpaceMonitor<D>>,
        remover: &Rc<FileRemover<D>>,
        writer: &Rc<SegmentWriter<D>>,
        quiescer: &Rc<Quiescer<D>>,
    ) -> Rc<Self> {
        Rc::new(Trimmer {
            env: Rc::clone(env),
            clock: Rc::clone(clock),
            health: Rc::clone(health),
            table: Rc::clone(table),
            space: Rc::clone(space),
            remover: Rc::clone(remover),
            writer: Rc::clone(writer),
            quiescer: Rc::clone(quiescer),
            is_rolling: Cell::new(false),
            rolled: RefCell::default(),
        })
    }

    /// Whether the partition's segment was rolled to release space since the shard opened.
    pub(in crate::shard) fn has_rolled(&self, key: PartitionKey) -> bool {
        self.rolled.borrow().contains(&key)
    }

    /// Waits until a roll in progress has ended. A shutdown would otherwise skip the partition, because it is quiesced.
    pub(in crate::shard) async fn until_idle(&self) {
        loop {
            let wait = self.env.signals.files.wait();
            if !self.is_rolling.get() || self.health.is_offline() {
                return;
            }
            wait.await;
        }
    }

    /// Checks the unused space after each free-space check, until the shard closes. `refresh` checks the free space
    /// again, so that waiting appends see what was released.
    pub(in crate::shard) async fn run(&self, refresh: impl AsyncFn()) {
        let mut requested = Vec::new();
        let mut erase_at = Instant(0);

        while !self.health.is_closing() {
            if !self.space.is_release_pending() {
                self.env.signals.space_checked.wait().await;
            }
            let mut busy = Vec::new();
            let has_released =
                !self.health.is_stopping() && !self.env.settings().read_only && self.trim(&mut busy).await;
            self.replace_requests(&requested, &busy);
            requested = busy;
            if has_released {
                refresh().await;
            }
            self.space.end_release();

            let now = self.clock.now().mono;
            if now >= erase_at && !self.health.is_stopping() && !self.env.settings().read_only {
                if self.erase_residue(&mut requested).boxed_local().await {
                    erase_at = now.after(self.env.settings().erasure_check_interval());
                }
                self.replace_requests(&[], &requested);
            }
        }
    }

    /// Rolls the segments whose residue is overdue, and adds the partitions that it skipped because of their maintenance
    /// lock to `busy`. Returns false if it should run again after the next free-space check.
    async fn erase_residue(&self, busy: &mut Vec<PartitionKey>) -> bool {
        let measured = self.measure_files(Partition::has_unmeasured_residue, Partition::on_residue_measured);
        if let Err(error) = measured.await {
            tracing::debug!(%error, "failed to read the sizes of active segment files; will retry");
        }

        let now = self.clock.now().mono;
        let is_overdue = |p: &Partition<D>| p.has_overdue_residue(now) && can_roll(p);
        let keys = Vec::from_iter(self.table.borrow().iter().filter(|p| is_overdue(p)).map(Partition::key));

        let busy_before = busy.len();
        for key in keys {
            // Appends may be waiting for the release of space.
            if self.health.is_stopping() || self.space.is_release_pending() {
                return false;
            }

            let unused =
                self.table.borrow().by_key(key).filter(|p| is_overdue(p)).map(Partition::unused_bytes);
            if let Some(bytes) = unused {
                self.remover.run_paced(bytes, self.trim_segment(key, busy)).await;
            }
        }
        busy.len() == busy_before
    }

    /// Pauses the compaction of the `busy` partitions until the next round, and resumes it for the other `previous` ones.
    fn replace_requests(&self, previous: &[PartitionKey], busy: &[PartitionKey]) {
        let table = self.table.borrow();
        for partition in previous.iter().filter_map(|key| table.by_key(*key)) {
            partition.quiescence().withdraw_request();
        }
        for partition in busy.iter().filter_map(|key| table.by_key(*key)) {
            partition.quiescence().request();
        }
    }

    /// Counts the unused space if that is due, and releases it if it exceeds the limit. Returns whether any was released.
    /// Adds the partitions that it skipped because of their maintenance lock to `busy`.
    async fn trim(&self, busy: &mut Vec<PartitionKey>) -> bool {
        if buggify(Site::TrimSegment) {
            let largest = self.table.borrow().iter().max_by_key(|p| p.segment().size()).map(Partition::key);
            if let Some(key) = largest {
                self.trim_segment(key, busy).await;
            }
        }
        if !self.space.is_unused_count_due() {
            return false;
        }
        // After a crash or a move between cores, an idle partition would otherwise keep its preallocated space
        // indefinitely.
        if let Err(error) =
            self.measure_files(Partition::is_file_size_unknown, Partition::on_file_measured).await
        {
            tracing::debug!(%error, "failed to read the sizes of active segment files; will retry");
        }
        let mut files: Vec<(u64, PartitionKey)> = {
            let table = self.table.borrow();
            self.rolled.borrow_mut().retain(|key| table.by_key(*key).is_some());
            table.iter().map(|p| (p.unused_bytes(), p.key())).filter(|(bytes, _)| *bytes > 0).collect()
        };
        let mut unused = files.iter().map(|(bytes, _)| bytes).sum();
        self.space.set_unused(unused, files.len() as u64);
        if unused <= self.space.unused_bytes_max() {
            return false;
        }
        files.sort_by_key(|(bytes, _)| Reverse(*bytes));
        let mut trimmed = 0;
        for &(bytes, key) in &files {
            // Go well below the limit, so that the next check does not start another round.
            if unused <= self.space.unused_bytes_max() / 2 || self.health.is_stopping() {
                break;
            }
            if self.remover.run_paced(bytes, self.trim_segment(key, busy)).await {
                unused -= bytes;
                trimmed += 1;
                self.space.set_unused(unused, files.len() as u64 - trimmed);
            }
        }
        trimmed > 0
    }

    /// Passes the length of the active segment's file to `record`, for each partition that `is_unknown` selects.
    async fn measure_files(
        &self,
        is_unknown: fn(&Partition<D>) -> bool,
        record: fn(&mut Partition<D>, u64),
    ) -> DiskResult<()> {
        let keys: Vec<_> = {
            let table = self.table.borrow();
            table.iter().filter(|p| is_unknown(p)).map(|p| p.file_key(SegmentFile::Log)).collect()
        };
        if keys.is_empty() {
            return Ok(());
        }
        let lengths = self.env.disk.lengths(keys.iter().map(|key| key.name()).collect()).await?;
        let mut table = self.table.borrow_mut();
        for (key, bytes) in keys.into_iter().zip(lengths) {
            if let Some(partition) = table.slot(key.partition).and_then(|slot| table.partition(slot))
                && partition.file_key(SegmentFile::Log) == key
            {
                record(partition, bytes.unwrap_or(0));
            }
        }
        Ok(())
    }

    /// Rolls a partition's active segment. Returns false if the partition cannot be rolled now.
    async fn trim_segment(&self, key: PartitionKey, busy: &mut Vec<PartitionKey>) -> bool {
        if self.table.borrow().by_key(key).is_none_or(|p| p.is_quiesced() || !can_roll(p)) {
            return false;
        }
        if self.table.borrow().by_key(key).is_some_and(is_busy) {
            busy.push(key);
            return false;
        }
        self.is_rolling.set(true);
        let result = self.quiesce_and_roll(key).await;
        self.is_rolling.set(false);
        self.env.signals.files.notify();
        match result {
            Ok(rolled) => {
                self.env.stats().segments_trimmed += u64::from(rolled);
                rolled
            }
            Err(error) => {
                tracing::debug!(topic = %self.env.topic_name(key), partition = %key, %error, "failed to release the segment's preallocated space; will retry");
                false
            }
        }
    }

    async fn quiesce_and_roll(&self, key: PartitionKey) -> Result<bool, QuiesceError> {
        let guard = self.quiescer.quiesce(key).boxed_local().await?;
        self.rolled.borrow_mut().insert(key);
        let rolled = self.roll(guard.write_guard()).await;
        guard.end();
        Ok(rolled?)
    }

    async fn roll(&self, guard: &WriteGuard<'_, D>) -> DiskResult<bool> {
        let end =
            self.table.borrow_mut().partition(guard.slot()).filter(|p| can_roll(p)).map(|p| p.log_end());
        let Some(end) = end else { return Ok(false) };
        self.writer.roll_now(guard, self.clock.now()).await?;
        self.writer.write_snapshot(guard.slot(), end).await?;
        Ok(true)
    }
}

fn can_roll<D: Disk>(partition: &Partition<D>) -> bool {
    partition.segment().size() > 0 && !partition.health().is_offline() && !partition.lacks_records()
}

/// Whether quiescing the partition would have to wait for its maintenance lock.
fn is_busy<D: Disk>(partition: &Partition<D>) -> bool {
    partition.locks().is_maintenance_locked() || partition.files().swap() != SwapState::Idle
}
