//! Checks a shard's checkpoints and journal files against its inventory.

use std::collections::BTreeMap;

use base::CoreId;
use base::io::{BLOCK, Disk, DiskResult, FileName, Open, join_all_boxed};

use super::discrepancy::{Discrepancy, DiscrepancyKind};
use super::format::{CheckpointVersion, ListedJournal, ShardInventory};
use super::journaled::JournaledChanges;
use crate::journal::{FileHeader, Lane, file_name, file_number};
use crate::shard::startup::recovery::coverage::CheckpointCoverage;
use crate::shard::startup::recovery::error::{LossPolicy, RecoveryError};
use crate::shard::startup::recovery::replay::set_aside_name;
use crate::shard::startup::recovery::replay_file::{JournalHeaderState, open_journal};
use crate::shard::write::backlog::retained::RetainedFile;
use crate::shard::write::checkpoint::format::file_name as checkpoint_file;
use crate::shard::write::checkpoint::newest::NewestCheckpoint;

/// The number of retained journal files whose headers are read concurrently. At 1 ms per read, this reaches the IOPS
/// limit of most network volumes.
const CONCURRENT_HEADER_READS: usize = 16;

/// The result of checking one shard's directory.
#[derive(Default)]
pub(super) struct ShardCheck {
    /// Lost files that affect the whole shard, meaning that any of its partitions may lack records.
    pub(super) lost: Vec<Discrepancy>,
    /// Lost journal files that were retained for the backlog, by incarnation. Only the partitions with deferred
    /// ranges in those files lack records.
    pub(super) lost_backlog: BTreeMap<u64, Discrepancy>,
    pub(super) coverage: CheckpointCoverage,
    /// The inventory names the newest checkpoint.
    pub(super) is_current: bool,
    /// The inventory lists journal files that recovery replays.
    pub(super) has_frames: bool,
    /// Whether a journal file that recovery replays may contain partition state entries.
    pub(super) has_states: bool,
    pub(super) has_relaxed_lane: bool,
    /// The length of each file in the shard's directory.
    files: BTreeMap<FileName, u64>,
}

pub(super) fn version_of(newest: &NewestCheckpoint) -> CheckpointVersion {
    newest.checkpoint.as_ref().map_or_else(CheckpointVersion::default, |checkpoint| CheckpointVersion {
        incarnation: checkpoint.incarnation,
        generation: checkpoint.generation,
    })
}

impl ShardCheck {
    /// Checks one shard. It reads only the headers of the journal files, unless the newer checkpoint is lost, in
    /// which case it also reads their frames.
    pub(super) async fn run<D: Disk>(
        disk: &D,
        core: CoreId,
        newest: &NewestCheckpoint,
        inventory: Option<&ShardInventory>,
    ) -> Result<ShardCheck, RecoveryError> {
        let (dir, version) = (FileName::core_dir(core), version_of(newest));
        let files = disk.list(&dir).await?.into_iter().map(|entry| (entry.name, entry.len)).collect();
        let mut check = ShardCheck { files, ..ShardCheck::default() };
        check.has_relaxed_lane =
            check.files.keys().any(|name| file_number(name.base()).map(Lane::of_file) == Some(Lane::Relaxed));
        if let Some(checkpoint) = &newest.checkpoint {
            check.coverage = CheckpointCoverage::of(checkpoint, newest.may_be_older);
        }
        match inventory.filter(|inventory| inventory.checkpoint >= version) {
            Some(_) if check.files.is_empty() => {
                check.lost.push(Discrepancy { file: dir, kind: DiscrepancyKind::Missing });
            }
            Some(inventory) => {
                check.is_current = inventory.checkpoint == version;
                if !check.is_current {
                    check.check_older_checkpoint(disk, core, newest, inventory).await?;
                }
                for file in inventory.journals.iter().filter(|file| file.is_in_use) {
                    check.has_frames = true;
                    let lost = check.check_journal(disk, core, file).await?;
                    check.lost.extend(lost);
                }
            }
            None if check.lacks_journal(core, newest) => {
                check.lost.push(Discrepancy { file: dir, kind: DiscrepancyKind::NoJournal });
            }
            None => {}
        }
        let listed = inventory.into_iter().flat_map(|inventory| &inventory.journals);
        let lengths: BTreeMap<_, _> =
            listed.map(|file| ((file.number, file.incarnation), file.bytes)).collect();
        let retained = newest.checkpoint.iter().flat_map(|checkpoint| &checkpoint.retained);
        let retained = Vec::from_iter(retained.map(|&RetainedFile { number, incarnation, .. }| {
            let bytes = lengths.get(&(number, incarnation)).copied().unwrap_or(0);
            ListedJournal { number, incarnation, bytes, is_in_use: false }
        }));
        for group in retained.chunks((disk.files_max() / 2).clamp(1, CONCURRENT_HEADER_READS)) {
            let intact = join_all_boxed(group.iter().map(|file| check.is_intact(disk, core, file))).await;
            for (file, _) in group.iter().zip(intact).filter(|(_, is_intact)| !is_intact) {
                let lost = check.check_journal(disk, core, file).await?;
                check.lost_backlog.extend(lost.map(|lost| (file.incarnation, lost)));
            }
        }
        Ok(check)
    }

    /// Whether a retained file has its length and its own header. This takes one read, because a large backlog has
    /// thousands of files. [`Self::check_journal`] examines the files that fail.
    async fn is_intact<D: Disk>(&self, disk: &D, core: CoreId, listed: &ListedJournal) -> bool {
        let file = FileName::core_dir(core).join(file_name(listed.number));
        if DiscrepancyKind::of_length(self.files.get(&file).copied(), listed.bytes).is_some() {
            return false;
        }
        let Ok(handle) = disk.open(&file, Open::Existing).await else { return false };
        let Ok(block) = disk.read(&handle, 0, BLOCK).await else { return false };
        FileHeader::read(&block).is_some_and(|header| header.incarnation() == listed.incarnation)
    }

    /// Whether a shard that has no inventory has lost all its journal files. This can be determined only for shard 0,
    /// because an interrupted startup may have been adding or removing any other shard.
    fn lacks_journal(&self, core: CoreId, newest: &NewestCheckpoint) -> bool {
        core == CoreId(0)
            && newest.checkpoint.as_ref().is_some_and(|checkpoint| checkpoint.included > 0)
            && !self.files.keys().any(|name| name.base().contains("journal-"))
    }

    /// Checks whether the previous checkpoint can replace a lost newer checkpoint. It can if the journal still has
    /// every frame between the two.
    async fn check_older_checkpoint<D: Disk>(
        &mut self,
        disk: &D,
        core: CoreId,
        newest: &NewestCheckpoint,
        inventory: &ShardInventory,
    ) -> Result<(), RecoveryError> {
        let slot = inventory.checkpoint.generation % 2;
        let file = checkpoint_file(core, slot);
        let kind = match newest.invalid[slot as usize] {
            Some(expected) => DiscrepancyKind::of_length(self.files.get(&file).copied(), expected),
            None if self.files.contains_key(&file) => Some(DiscrepancyKind::Stale),
            None => Some(DiscrepancyKind::Missing),
        };
        // Recovery handles a checkpoint that is present but corrupt.
        let Some(kind) = kind else { return Ok(()) };
        self.coverage.may_be_older = true;
        if version_of(newest).generation + 1 == inventory.checkpoint.generation {
            let mut journal = JournaledChanges::default();
            journal.read(disk, core, &self.coverage, LossPolicy::Replicate).await?;
            let is_reached = |lane| journal.reached[&core][lane] >= inventory.covered[lane];
            if journal.corrupt.is_empty() && Lane::ALL.into_iter().all(is_reached) {
                return Ok(());
            }
        }
        self.lost.push(Discrepancy { file, kind });
        Ok(())
    }

    async fn check_journal<D: Disk>(
        &mut self,
        disk: &D,
        core: CoreId,
        listed: &ListedJournal,
    ) -> DiskResult<Option<Discrepancy>> {
        let file = FileName::core_dir(core).join(file_name(listed.number));
        let found = self.files.get(&file).copied();
        let aside = self.files.get(&set_aside_name(&file)).copied();
        if let Some(kind) = DiscrepancyKind::of_length(found.or(aside), listed.bytes) {
            return Ok(Some(Discrepancy { file, kind }));
        }
        if found.is_none() {
            return Ok(None);
        }
        let handle = disk.open(&file, Open::Existing).await?;
        let lane = Lane::of_file(listed.number);
        let is_stale = match open_journal(disk, core, lane, &file, &handle, LossPolicy::Refuse).await {
            Ok(JournalHeaderState::Valid(header)) => {
                self.has_states |= listed.is_in_use && header.may_hold_states();
                header.incarnation() < listed.incarnation
            }
            Ok(JournalHeaderState::Unused | JournalHeaderState::Unidentified) => true,
            // Recovery and reads handle corrupt and unreadable headers.
            _ => false,
        };
        Ok(is_stale.then_some(Discrepancy { file, kind: DiscrepancyKind::Stale }))
    }
}
