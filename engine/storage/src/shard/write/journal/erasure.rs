//! Erases deleted records from the journal files that later frames have not overwritten in time.
//!
//! A busy lane overwrites its files well before their deadline, except for short tails, which are filled with zeros. A
//! file that is overdue all the same is deleted, after the lane has switched to another one. Neither step changes a frame
//! that recovery may read.

use base::io::{Disk, DiskResult, IO_BYTES_MAX};
use base::{Bug, Instant, planted};

use super::files::zeros;
use super::state::Journal;
use crate::journal::{JournalFile, Lane};
use crate::shard::scheduler::budget::IoClass;
use crate::shard::scheduler::load::Load;

impl<D: Disk> Journal<D> {
    /// Requires everything that the files hold now to be erased at `deadline`.
    pub(in crate::shard) fn set_erasure_deadline(&self, deadline: Instant) {
        for lane in Lane::ALL.into_iter().filter(|_| !planted(Bug::KeepJournalResidue)) {
            self.files.ring_mut(lane).residue.set_deadline(deadline);
        }
    }

    /// Moves the deadlines of the files that only the backlog needs.
    pub(in crate::shard) fn postpone_backlog_erasure(&self, deadline: Instant) {
        self.files.ring_mut(Lane::Durable).postpone_retained(deadline);
    }

    /// Whether a checkpoint would allow an overdue file to be deleted.
    pub(in crate::shard) fn can_delete_overdue_files(&self) -> bool {
        Lane::ALL.into_iter().any(|lane| {
            let ring = self.files.ring(lane);
            ring.files() > 1
                && ring.members().any(|file| ring.is_overdue(file) && ring.active() != Some(file))
        })
    }

    /// Whether a file that only the backlog needs is overdue.
    pub(in crate::shard) fn has_overdue_backlog(&self) -> bool {
        let ring = self.files.ring(Lane::Durable);
        ring.retained_files().any(|file| ring.is_overdue(file))
    }

    /// Makes the files overdue whose deadline is not after `now`, and switches each lane away from such a file.
    pub(in crate::shard) async fn leave_overdue_files(&self, now: Instant) {
        for lane in Lane::ALL.into_iter().filter(|_| !self.health.is_stopping()) {
            self.files.ring_mut(lane).residue.set_now(now);
            if let Err(error) = self.capacity.prepare_replacement(lane).await {
                tracing::warn!(%error, "failed to replace a journal file that holds deleted records; will retry");
            }
        }

        while Lane::ALL.into_iter().any(|lane| self.capacity.can_leave_overdue_file(lane)) {
            self.env.signals.commit_wakeup.notify();
            self.env.signals.ticked.wait().await;
        }
    }

    /// Deletes the free files that are overdue. Take both checkpoints first, so that the older one stays usable.
    pub(in crate::shard) async fn delete_overdue_files(&self) {
        for lane in Lane::ALL {
            self.files.ring_mut(lane).discard_overdue();
        }
        self.files.remove_failed_journals().await;
    }

    /// Overwrites the tails of free files with zeros, if their deadline is not after `horizon`.
    pub(in crate::shard) async fn zero_tails(&self, horizon: Instant) {
        for lane in Lane::ALL {
            let next_tail =
                || self.files.ring(lane).tail_due_by(horizon).filter(|_| !self.health.is_stopping());

            while next_tail().is_some() {
                // The file may be reused during this wait, so the tail is chosen again.
                self.env.disk.pace(IoClass::SegmentWrite, Load::writing(IO_BYTES_MAX as u64)).await;
                let Some((file, tail)) = next_tail() else { break };
                let from = tail.end.saturating_sub(IO_BYTES_MAX as u64).max(tail.start);

                // A commit that needs this file waits for one write at most.
                self.files.ring_mut(lane).begin_zeroing(file);
                let written = self.write_zeros(file, from, (tail.end - from) as usize).await;
                self.files.ring_mut(lane).end_zeroing(written.is_ok().then_some(from));
                self.env.signals.files.notify();

                if let Err(error) = written {
                    tracing::warn!(%error, "failed to erase deleted records from a journal file; deleting the file");
                    self.files.remove_failed_journals().await;
                }
            }
        }
    }

    async fn write_zeros(&self, file: JournalFile, at: u64, bytes: usize) -> DiskResult<()> {
        let handle = self.files.open(file).await?;
        let chunk = zeros(&self.env, bytes);
        match file.lane() {
            Lane::Durable => self.env.disk.write_synced(&handle, at, chunk).await,
            Lane::Relaxed => self.env.disk.write_durably(&handle, at, chunk).await,
        }
    }
}
