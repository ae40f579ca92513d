//! Finds the journal files that another process has deleted, replaced or truncated, and takes them out of use.

use base::io::{Disk, FileName};

use super::state::Journal;
use crate::journal::{JournalFile, Lane, file_name};

impl<D: Disk> Journal<D> {
    /// The active, sealed and free files of both lanes.
    pub(in crate::shard) fn ring_files(&self) -> Vec<JournalFile> {
        self.state(Lane::Durable).ring.members().chain(self.state(Lane::Relaxed).ring.members()).collect()
    }

    /// The files that only the backlog needs.
    pub(in crate::shard) fn backlog_files(&self) -> Vec<JournalFile> {
        self.state(Lane::Durable).ring.retained_files().collect()
    }

    /// The handle of a file, if the journal has it open. It stays readable after the file is deleted.
    pub(in crate::shard) fn open_handle(&self, number: u32) -> Option<D::File> {
        self.state(Lane::of_file(number)).files.get(&number).cloned()
    }

    /// Those of `files` that recovery would not find.
    pub(in crate::shard) async fn lost_files(&self, files: Vec<JournalFile>) -> Vec<JournalFile> {
        let mut lost = Vec::new();
        for file in files {
            if self
                .env
                .disk
                .is_lost(&self.path_of(file), self.open_handle(file.number).as_ref(), file.bytes)
                .await
            {
                lost.push(file);
            }
        }
        lost
    }

    /// Places no further frame in a lost file. Returns false if the file is no longer in use, or cannot be given up yet.
    pub(in crate::shard) fn abandon(&self, file: JournalFile) -> bool {
        let lane = file.lane();
        let is_in_failover = self.has_failed(lane) && self.active_file(lane) == Some(file);
        if is_in_failover || !self.state_mut(lane).ring.abandon(file) {
            return false;
        }
        tracing::error!(
            file = %self.path_of(file),
            "another process deleted, replaced or truncated a journal file; copying the records that are still \
             readable to their segments. Never delete journal files: they hold acknowledged records"
        );
        self.env.stats().journals_failed += 1;
        self.env.signals.files.notify();
        true
    }

    fn path_of(&self, file: JournalFile) -> FileName {
        FileName::core_dir(self.env.core).join(file_name(file.number))
    }
}
