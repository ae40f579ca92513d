//! Removes the copies of deleted records that remain outside their segment files.
//!
//! Each deletion sets a deadline, [`erasure_delay`](crate::shard::ShardSettings::erasure_delay) later. Whatever the load
//! has not overwritten by then is erased:
//!
//! | Copy | Erased by |
//! |---|---|
//! | Frames in journal files | the eraser, which replaces the file or fills its tail with zeros |
//! | Partial last blocks in checkpoints | the eraser, which takes both checkpoints |
//! | Files that a crash or an I/O error left in a partition's directory | the eraser |
//! | Segment files kept for reuse | the recycler, when they expire |
//! | The rest of a reused segment file | the trimmer, which rolls the segment |
//!
//! No deadline is stored. A start assumes instead that every file of the previous run holds deleted records, so a stop has
//! nothing to finish.

use std::rc::Rc;

use base::Instant;
use base::io::Disk;
use futures_util::FutureExt;

use super::retention::state::Retention;
use crate::partition::hosted::Partition;
use crate::shard::context::clock::state::ShardClock;
use crate::shard::context::env::ShardEnv;
use crate::shard::context::health::state::Health;
use crate::shard::context::table::state::PartitionTable;
use crate::shard::disk::recycler::state::FileRecycler;
use crate::shard::write::backlog::state::Backlog;
use crate::shard::write::buffer::state::WriteBuffer;
use crate::shard::write::checkpoint::state::Checkpointer;
use crate::shard::write::journal::state::Journal;

/// Erases deleted records from a shard's journal and checkpoints.
pub(in crate::shard) struct Eraser<D: Disk> {
    env: Rc<ShardEnv<D>>,
    clock: Rc<ShardClock<D>>,
    health: Rc<Health<D>>,
    table: Rc<PartitionTable<D>>,
    buffer: Rc<WriteBuffer<D>>,
    journal: Rc<Journal<D>>,
    backlog: Rc<Backlog<D>>,
    recycler: Rc<FileRecycler<D>>,
    checkpointer: Rc<Checkpointer<D>>,
    retention: Rc<Retention<D>>,
}

/// When the copies outside the journal must be erased. The journal keeps a deadline for each of its files.
#[derive(Default)]
struct ErasureDeadlines {
    checkpoints: Option<Instant>,
    leftover_files: Option<Instant>,
}

impl<D: Disk> Eraser<D> {
    #[expect(clippy::too_many_arguments, reason = "each dependency is passed explicitly")]
    pub(in crate::shard) fn new(
        env: &Rc<ShardEnv<D>>,
        clock: &Rc<ShardClock<D>>,
        health: &Rc<Health<D>>,
        table: &Rc<PartitionTable<D>>,
        buffer: &Rc<WriteBuffer<D>>,
        journal: &Rc<Journal<D>>,
        backlog: &Rc<Backlog<D>>,
        recycler: &Rc<FileRecycler<D>>,
        checkpointer: &Rc<Checkpointer<D>>,
        retention: &Rc<Retention<D>>,
    ) -> Rc<Self> {
        Rc::new(Eraser {
            env: Rc::clone(env),
            clock: Rc::clone(clock),
            health: Rc::clone(health),
            table: Rc::clone(table),
            buffer: Rc::clone(buffer),
            journal: Rc::clone(journal),
            backlog: Rc::clone(backlog),
            recycler: Rc::clone(recycler),
            checkpointer: Rc::clone(checkpointer),
            retention: Rc::clone(retention),
        })
    }

    /// Checks the deadlines periodically, until shutdown begins.
    pub(in crate::shard) async fn run(&self) {
        let mut deadlines = ErasureDeadlines::default();
        let mut check_at = Instant(0);

        while !self.health.is_stopping() && !self.env.settings().read_only {
            if self.clock.now().mono < check_at || self.health.is_offline() {
                self.env.signals.ticked.wait().await;
                continue;
            }

            self.accept_request(&mut deadlines).boxed_local().await;
            self.erase_due(&mut deadlines).boxed_local().await;
            check_at = self.clock.now().mono.after(self.env.settings().erasure_check_interval());
        }
    }

    /// Applies the deadline of the deletions since the last check.
    async fn accept_request(&self, deadlines: &mut ErasureDeadlines) {
        let Some(deadline) = self.recycler.take_erasure_request() else { return };

        // A deleted partition's last batches may not be in a journal file yet.
        if self.journal.until_durable(self.journal.last_ticket()).await.is_err() {
            return self.recycler.request_erasure(deadline);
        }

        self.journal.set_erasure_deadline(deadline);
        deadlines.checkpoints.get_or_insert(deadline);
        deadlines.leftover_files.get_or_insert(deadline);
    }

    async fn erase_due(&self, deadlines: &mut ErasureDeadlines) {
        // Old frames may be the only copy of the records that such a partition lacks, and salvage reads them.
        if self.table.borrow().iter().any(Partition::lacks_records) {
            return;
        }

        let now = self.clock.now().mono;
        let delay = self.env.settings().erasure_delay;
        let is_due = |deadline: Option<Instant>| deadline.is_some_and(|deadline| deadline <= now);

        // A busy disk has no bandwidth for backfill, and reuses the backlog's files as soon as they are released.
        if self.buffer.is_disk_saturated() {
            self.journal.postpone_backlog_erasure(now.after(delay));
        }

        // A tail can be erased only while its file is free, so start well before the deadline.
        self.journal.zero_tails(now.after(delay / 2)).await;
        self.journal.leave_overdue_files(now).await;

        let can_release_backlog = self.backlog.delays_erasure() && self.backlog.has_obsolete_files();
        let needs_checkpoints =
            is_due(deadlines.checkpoints) || self.journal.can_delete_overdue_files() || can_release_backlog;
        if needs_checkpoints && self.replace_checkpoints_and_overdue_files().await {
            deadlines.checkpoints = None;
        }

        if is_due(deadlines.leftover_files) && self.retention.remove_leftover_files().await {
            deadlines.leftover_files = None;
        }
    }

    /// Returns whether both checkpoints were taken.
    async fn replace_checkpoints_and_overdue_files(&self) -> bool {
        for _ in 0..2 {
            if self.health.is_stopping() {
                return false;
            }

            let taken = self.checkpointer.take_checkpoint().await;
            if let Err(error) = &taken {
                tracing::warn!(core = self.env.core.0, %error, "failed to take a checkpoint to erase deleted records; will retry");
            }
            if taken != Ok(true) {
                return false;
            }
        }

        self.journal.delete_overdue_files().await;
        true
    }
}
