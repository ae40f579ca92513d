//! Works through the log directory's queue, one step at a time. Every shard that has queued a removal takes part.

use base::io::{BLOCK, Disk, DiskFault, DiskResult, FileName, Open};
use base::{Bug, Site, buggify, planted};

use super::queue::{NextStep, Removal, cost};
use super::state::FileRemover;

/// The result of one step: its cost, and the removals that are left of it.
type StepOutcome = (u64, Vec<Removal>);

impl<D: Disk> FileRemover<D> {
    /// Reclaims the space of deleted files until `Shard::close`.
    pub(in crate::shard) async fn run_removals(&self) {
        loop {
            let deleted = self.env.signals.deleted.wait();
            if self.health.is_closing() {
                return;
            }

            let now = self.env.disk.now();
            match self.queue().begin_step(now, self.is_hurried()) {
                NextStep::Idle => deleted.await,
                NextStep::Wait(delay) => {
                    self.env.disk.sleep(delay).await;
                    // A disk without a clock does not sleep.
                    if self.env.disk.now() == now {
                        self.env.signals.ticked.wait().await;
                    }
                }
                NextStep::Run(removal, step_bytes) => self.run_step(removal, step_bytes).await,
            }
        }
    }

    /// Runs other work that releases `bytes`, at the pace of the queue.
    pub(in crate::shard) async fn run_paced<T>(&self, bytes: u64, work: impl Future<Output = T>) -> T {
        if !self.is_hurried() {
            self.env.disk.sleep(self.queue().delay(self.env.disk.now())).await;
        }

        let began = self.env.disk.now();
        let output = work.await;
        self.queue().charge(cost(bytes), began, self.env.disk.now());
        output
    }

    fn is_hurried(&self) -> bool {
        self.is_quiet.get()
            || self.space.lacks_space_for_journal_files()
            || self.queued_bytes() > self.space.spare_space() / 2
    }

    async fn run_step(&self, removal: Removal, step_bytes: u64) {
        let step_bytes = if buggify(Site::CutSmallFiles) { BLOCK as u64 } else { step_bytes };
        let began = self.env.disk.now();
        let outcome = match removal.is_dir {
            true => self.remove_or_split_dir(&removal, step_bytes).await,
            false => self.remove_or_shrink_file(&removal, step_bytes).await,
        };

        let (step_cost, left) = outcome.unwrap_or_else(|error| {
            if error.fault != DiskFault::NotFound {
                self.failed.borrow_mut().record(removal.clone(), &error);
            }
            (cost(0), Vec::new())
        });
        self.queue().charge(step_cost, began, self.env.disk.now());
        self.queue().end_step(&removal, left);
    }

    async fn remove_or_shrink_file(&self, removal: &Removal, step_bytes: u64) -> DiskResult<StepOutcome> {
        let disk = &self.env.disk;
        if removal.bytes <= step_bytes {
            disk.remove(&removal.name).await?;
            return Ok((cost(removal.bytes), Vec::new()));
        }

        self.make_name_durable(removal).await?;
        let rest = Removal { bytes: removal.bytes - step_bytes, is_name_durable: true, ..removal.clone() };
        disk.truncate(&disk.open(&removal.name, Open::Existing).await?, rest.bytes).await?;
        Ok((step_bytes, vec![rest]))
    }

    /// Removes a directory that fits in one step. A larger one is queued again after its entries.
    async fn remove_or_split_dir(&self, removal: &Removal, step_bytes: u64) -> DiskResult<StepOutcome> {
        let entries = self.env.disk.list(&removal.name).await?;
        let total = cost(0) + entries.iter().map(|entry| cost(entry.len)).sum::<u64>();
        if total <= step_bytes && !entries.iter().any(|entry| entry.is_dir) {
            self.env.disk.remove(&removal.name).await?;
            return Ok((total, Vec::new()));
        }

        self.make_name_durable(removal).await?;
        let part = |name, bytes, is_dir| Removal { name, bytes, is_dir, is_name_durable: true, ..*removal };
        let parts = entries.into_iter().map(|entry| part(entry.name, entry.len, entry.is_dir));
        Ok((cost(0), parts.chain([part(removal.name.clone(), 0, false)]).collect()))
    }

    /// After a crash, the earlier name must not reappear with only a part of its contents.
    async fn make_name_durable(&self, removal: &Removal) -> DiskResult<()> {
        if removal.is_name_durable || planted(Bug::ShrinkBeforeRenameIsDurable) {
            return Ok(());
        }
        self.env.disk.sync_dir(&FileName::core_dir(removal.core)).await
    }
}
