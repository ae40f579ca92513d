//! The [`FileRemover`] type, and the renames that put obsolete files in the queue.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;

use base::io::{DirEntry, Disk, DiskError, DiskFault, DiskResult, FileName};
use base::{Bug, Instant, planted};

use super::failed::FailedRemovals;
use super::queue::{Removal, RemovalQueue, STEP_BYTES_MIN};
use crate::shard::context::env::ShardEnv;
use crate::shard::context::health::state::Health;
use crate::shard::disk::space::state::SpaceMonitor;

/// The name prefix of obsolete files and directories in the core's directory. A number follows it.
const OBSOLETE_PREFIX: &str = "dead-";

/// The name prefix under which release 0.3.0 keeps deleted segment files for reuse.
const FORMER_POOL_PREFIX: &str = "free-";

/// Returns the number in the name of an obsolete file or directory, or `None` for any other name.
pub(in crate::shard) fn obsolete_number(name: &str) -> Option<u64> {
    name.strip_prefix(OBSOLETE_PREFIX).or_else(|| name.strip_prefix(FORMER_POOL_PREFIX))?.parse().ok()
}

/// Removes obsolete files and directories through the log directory's queue.
pub struct FileRemover<D: Disk> {
    pub(super) env: Rc<ShardEnv<D>>,
    pub(super) health: Rc<Health<D>>,
    pub(super) space: Rc<SpaceMonitor<D>>,
    pub(super) failed: RefCell<FailedRemovals>,
    /// The broker has had no recent writes, so removals need no pauses.
    pub(super) is_quiet: Cell<bool>,
    last_number: Cell<u64>,
    /// The targets of timed-out renames, which may appear in the core's directory at any time.
    late_targets: RefCell<BTreeSet<FileName>>,
}

impl<D: Disk> FileRemover<D> {
    pub(in crate::shard) fn new(
        env: &Rc<ShardEnv<D>>,
        health: &Rc<Health<D>>,
        space: &Rc<SpaceMonitor<D>>,
    ) -> Rc<Self> {
        Rc::new(FileRemover {
            env: Rc::clone(env),
            health: Rc::clone(health),
            space: Rc::clone(space),
            failed: RefCell::default(),
            is_quiet: Cell::new(false),
            last_number: Cell::new(0),
            late_targets: RefCell::default(),
        })
    }

    /// Sets whether the broker is idle, meaning that no core has written recently. Unless it is idle, removals are
    /// paced to protect producer latency.
    pub fn set_quiet(&self, is_quiet: bool) {
        self.is_quiet.set(is_quiet);
    }

    /// Deletes a file. Its name is gone on return, but its space may be reclaimed later.
    pub(in crate::shard) async fn delete_file(&self, name: &FileName, bytes: u64) -> DiskResult<()> {
        if let Some(dead) = self.rename_for_deletion(name).await? {
            self.queue_file(dead, bytes);
        }
        Ok(())
    }

    /// Like [`Self::delete_file`], for a directory with files of about `bytes`.
    pub(in crate::shard) async fn delete_dir(&self, dir: &FileName, bytes: u64) -> DiskResult<()> {
        let dead = if planted(Bug::QueueLiveName) {
            Some(dir.clone())
        } else {
            self.rename_for_deletion(dir).await?
        };
        if let Some(dead) = dead {
            self.push(self.removal(dead, bytes, true));
        }
        Ok(())
    }

    /// Deletes a file whose name may be used again. A deletion that timed out may still complete, and would then take
    /// the new file, so this waits until a later removal of the name has succeeded.
    pub(in crate::shard) async fn delete_before_reuse(&self, name: &FileName, bytes: u64) -> DiskResult<()> {
        // The partition waits for this, and removing a small file takes no longer than renaming it.
        let deleted = match bytes <= STEP_BYTES_MIN {
            true => self.env.disk.remove(name).await,
            false => self.delete_file(name, bytes).await,
        };

        if deleted.as_ref().is_err_and(|error| error.fault == DiskFault::Timeout) {
            let is_running = || !self.health.is_stopping() && !self.health.is_offline();
            while self.env.disk.remove(name).await.is_err() && is_running() {
                self.env.signals.ticked.wait().await;
            }
        }
        deleted
    }

    /// Deletes a journal file or its map, whose number is never reused, and retries in the background after a failure.
    pub(in crate::shard) async fn delete_numbered(&self, name: &FileName, bytes: u64) {
        // While space is short, backfill needs this file's space for its next step.
        let deleted = match self.health.is_stopping() || self.space.lacks_space_for_journal_files() {
            true => self.env.disk.remove(name).await,
            false => self.delete_file(name, bytes).await,
        };
        if let Err(error) = deleted {
            self.retry_numbered(name, &error);
        }
    }

    /// Schedules another attempt to remove a file whose number is never reused.
    pub(in crate::shard) fn retry_numbered(&self, name: &FileName, error: &DiskError) {
        // Zero bytes, so that the file is never truncated: recovery may read it after a crash.
        self.failed.borrow_mut().record(self.removal(name.clone(), 0, false), error);
    }

    /// Renames a file or directory to `dead-<number>`. Returns the new name, or `None` if nothing is left to remove.
    pub(in crate::shard) async fn rename_for_deletion(
        &self,
        name: &FileName,
    ) -> DiskResult<Option<FileName>> {
        // Recovery runs before the numbers in use are known, and delays no producer.
        if self.env.is_recovering() {
            return self.env.disk.remove(name).await.map(|()| None);
        }

        self.last_number.update(|number| number + 1);
        let dead = self.core_dir().join(format_args!("{OBSOLETE_PREFIX}{:08}", self.last_number.get()));
        match self.rename_obsolete(name, &dead).await {
            // The disk is too full for a new directory entry, or one of the two paths is missing.
            Err(error) if matches!(error.fault, DiskFault::NoSpace | DiskFault::NotFound) => {
                self.env.disk.remove(name).await.map(|()| None)
            }
            renamed => renamed.map(|()| Some(dead)),
        }
    }

    /// Renames an obsolete file to a new, numbered name in the core's directory.
    async fn rename_obsolete(&self, name: &FileName, target: &FileName) -> DiskResult<()> {
        let renamed = self.env.disk.rename(name, target).await;
        if renamed.as_ref().is_err_and(|error| error.fault == DiskFault::Timeout) {
            self.late_targets.borrow_mut().insert(target.clone());
        }
        renamed
    }

    /// Queues the files whose rename has completed after its timeout, because nothing else refers to them.
    pub(in crate::shard) async fn queue_late_targets(&self) {
        if self.late_targets.borrow().is_empty() {
            return;
        }

        // If the listing fails, the next retention check tries again.
        let Ok(entries) = self.env.disk.list(&self.core_dir()).await else { return };
        for entry in entries.into_iter().filter(|entry| self.late_targets.borrow_mut().remove(&entry.name)) {
            self.push(self.removal(entry.name, entry.len, entry.is_dir));
        }
    }

    /// Queues an entry found at startup if its name marks it as obsolete. Returns whether it was queued.
    pub(in crate::shard) fn queue_if_obsolete(&self, entry: &DirEntry) -> bool {
        let Some(number) = obsolete_number(entry.name.base()) else { return false };

        self.last_number.update(|last| last.max(number));
        self.push(self.removal(entry.name.clone(), entry.len, entry.is_dir));
        true
    }

    /// Queues an unused, numbered file in the core's directory under its current name.
    pub(in crate::shard) fn queue_file(&self, name: FileName, bytes: u64) {
        self.push(self.removal(name, bytes, false));
    }

    /// Queues the failed removals again, if a retry is due.
    pub(in crate::shard) fn retry_failed(&self, now: Instant) {
        let due = self.failed.borrow_mut().take_due(now);
        due.into_iter().for_each(|removal| self.push(removal));
    }

    /// The bytes that this shard has deleted and that are not reclaimed yet.
    pub(in crate::shard) fn queued_bytes(&self) -> u64 {
        self.queue().bytes_of(self.env.core)
    }

    pub(super) fn queue(&self) -> &RemovalQueue {
        self.env.settings().directory.removals()
    }

    fn push(&self, removal: Removal) {
        self.queue().push(removal);
        self.env.signals.deleted.notify();
    }

    fn removal(&self, name: FileName, bytes: u64, is_dir: bool) -> Removal {
        Removal { name, bytes, is_dir, core: self.env.core, is_name_durable: false, has_failed: false }
    }

    fn core_dir(&self) -> FileName {
        FileName::core_dir(self.env.core)
    }
}
