//! Collects what the remaining checkpoints and journal files say about each partition.

use std::collections::BTreeMap;
use std::rc::Rc;

use base::io::{BLOCK, Disk, DiskResult, FileName};
use base::{CoreId, Offset, PartitionKey};
use rustc_hash::FxHashMap;

use super::files::FileReader;
use crate::journal::{
    BatchPlacement, EntryKind, FILE_HEADER_BYTES, FileHeader, FrameHeader, FrameView, Lane, LogEnd, PerLane,
    file_number,
};
use crate::partition::stored::PartitionState;
use crate::shard::maintenance::cleaner::swap::recover_swaps;
use crate::shard::startup::inventory::journaled::JournaledChanges;
use crate::shard::startup::recovery::coverage::CheckpointCoverage;
use crate::shard::startup::recovery::error::{LossPolicy, RecoveryError};
use crate::shard::write::checkpoint::format::decode_state;
use crate::shard::write::checkpoint::newest::newest;

/// A batch or extent entry in a journal file.
pub(super) struct JournaledBatch {
    pub(super) place: BatchPlacement,
    pub(super) is_extent: bool,
    pub(super) file: Rc<FileName>,
    /// The position and length of the entry's payload in that file.
    pub(super) payload: (u64, usize),
    is_covered: bool,
    incarnation: u64,
}

#[derive(Default)]
pub(super) struct PartitionEvidence {
    /// The newest state in a checkpoint or journal.
    pub(super) state: Option<PartitionState>,
    /// The journaled batches, by base offset.
    pub(super) batches: BTreeMap<Offset, JournaledBatch>,
    /// The newest ownership generation. `log_start` and `log_end` come only from this generation, because a
    /// truncation may have lowered them.
    pub(super) generation: u32,
    pub(super) log_start: Offset,
    pub(super) log_end: Offset,
}

impl PartitionEvidence {
    fn observe(&mut self, generation: u32, log_start: Offset, log_end: Offset) {
        if generation > self.generation {
            (self.generation, self.log_start, self.log_end) = (generation, log_start, log_end);
        } else if generation == self.generation {
            (self.log_start, self.log_end) = (self.log_start.max(log_start), self.log_end.max(log_end));
        }
    }

    fn add_state(&mut self, state: PartitionState) {
        self.observe(state.generation, state.log_start, state.segments.end());
        if self.state.as_ref().is_none_or(|known| known.generation < state.generation) {
            self.state = Some(state);
        }
    }

    fn add_batch(&mut self, batch: JournaledBatch) {
        let order = |batch: &JournaledBatch| (batch.place.generation, !batch.is_covered, batch.incarnation);
        if self.batches.get(&batch.place.base_offset).is_none_or(|known| order(known) < order(&batch)) {
            self.batches.insert(batch.place.base_offset, batch);
        }
    }

    /// Drops the batches that were truncated, or that an earlier recovery discarded as never acknowledged.
    fn drop_obsolete_batches(&mut self) {
        self.batches.retain(|&offset, batch| match &self.state {
            Some(state) if offset < state.segments.end() => {
                state.epochs.epoch_of(offset).is_none_or(|epoch| epoch == batch.place.leader_epoch)
            }
            Some(state) if batch.is_covered && !state.quarantined => false,
            _ => batch.place.generation >= self.generation,
        });
        if let Some((_, last)) = self.batches.last_key_value() {
            self.log_end = self.log_end.max(last.place.last_offset.plus(1));
        }
    }
}

#[derive(Default)]
pub(super) struct Evidence {
    pub(super) partitions: BTreeMap<PartitionKey, PartitionEvidence>,
    pub(super) cores: Vec<CoreId>,
    /// Whether corruption has destroyed both checkpoints of a shard, or journal frames that no checkpoint covers.
    pub(super) has_corrupt_shard: bool,
    /// Whether a shard has no valid checkpoint.
    pub(super) lacks_checkpoint: bool,
    /// The highest checkpoint generation found. New checkpoints must exceed it, and also `sequence` and
    /// `incarnation`, to supersede the old files.
    pub(super) checkpoint_generation: u64,
    pub(super) sequence: u64,
    pub(super) incarnation: u64,
}

async fn has_lost_frames<D: Disk>(
    disk: &D,
    core: CoreId,
    coverage: &CheckpointCoverage,
) -> Result<bool, RecoveryError> {
    let mut journal = JournaledChanges::default();
    journal.read(disk, core, coverage, LossPolicy::Replicate).await?;
    Ok(!journal.corrupt.is_empty())
}

impl Evidence {
    pub(super) async fn collect<D: Disk>(disk: &D) -> Result<Evidence, RecoveryError> {
        let dirs = disk.list(&FileName::new("cores")).await?.into_iter().filter(|entry| entry.is_dir);
        let cores: Vec<CoreId> = dirs.filter_map(|dir| dir.name.base().parse().ok()).map(CoreId).collect();
        let mut evidence = Evidence::default();
        let (mut states, mut coverage) = (FxHashMap::<_, (CoreId, PartitionState)>::default(), Vec::new());
        let mut without_checkpoint = Vec::new();
        for &core in &cores {
            let found = newest(disk, core, LossPolicy::Replicate).await?;
            without_checkpoint.extend(found.checkpoint.is_none().then_some(core));
            let checkpoint = found.checkpoint.unwrap_or_default();
            let covered = CheckpointCoverage::of(&checkpoint, found.may_be_older);
            evidence.has_corrupt_shard |=
                found.loss.is_some() || has_lost_frames(disk, core, &covered).await?;
            evidence.checkpoint_generation = evidence.checkpoint_generation.max(checkpoint.generation);
            evidence.sequence = evidence.sequence.max(checkpoint.next_sequence);
            evidence.incarnation = evidence.incarnation.max(checkpoint.incarnation);
            coverage.push(covered.up_to);
            for state in checkpoint.partitions {
                if states.get(&state.key).is_none_or(|(_, known)| known.generation < state.generation) {
                    states.insert(state.key, (core, state));
                }
            }
        }

        evidence.lacks_checkpoint = !without_checkpoint.is_empty();
        let lacks_checkpoint = |core| without_checkpoint.contains(&core);
        recover_swaps(disk, cores.iter().copied(), lacks_checkpoint, &mut states, LossPolicy::Replicate, &[])
            .await?;
        for (key, (_, state)) in states {
            evidence.partitions.entry(key).or_default().add_state(state);
        }
        for (&core, covered) in cores.iter().zip(coverage) {
            for entry in disk.list(&FileName::core_dir(core)).await? {
                if file_number(entry.name.base().trim_start_matches("damaged-")).is_some() {
                    evidence.read_journal(disk, Rc::new(entry.name), covered).await?;
                }
            }
        }
        evidence.partitions.values_mut().for_each(PartitionEvidence::drop_obsolete_batches);
        Ok(Evidence { cores, ..evidence })
    }

    /// Reads the valid frames written since the journal file was last reused, including frames after a corrupt one.
    async fn read_journal<D: Disk>(
        &mut self,
        disk: &D,
        name: Rc<FileName>,
        covered: PerLane<u64>,
    ) -> DiskResult<()> {
        let mut file = FileReader::open(disk, &name).await?;
        let in_header = FileHeader::read(&file.read(0, BLOCK).await?).map(|header| header.incarnation());
        let (mut incarnation, mut position) = (in_header, FILE_HEADER_BYTES);
        while Some(position) < file.size() {
            let (start, is_first) = (position, position == FILE_HEADER_BYTES);
            position += BLOCK as u64;
            let Some(header) = FrameHeader::peek(&file.read(start, BLOCK).await?) else { continue };
            // Accept a later incarnation than the file header's only from the first frame. Any other block that looks
            // like a frame may be part of a producer's record.
            let claimed = Some(header.incarnation());
            if claimed < incarnation || (claimed > incarnation && !is_first) {
                continue;
            }
            let bytes = file.read(start, header.disk_bytes()).await?;
            if let Ok(frame) = FrameView::verify(&bytes, header.incarnation(), header.sequence()) {
                let is_covered = header.sequence() <= covered[Lane::of_incarnation(header.incarnation())];
                self.add_frame(&frame, (&name, start), is_covered);
                (incarnation, position) = (claimed, start + header.disk_bytes() as u64);
            }
        }
        if let Some(incarnation) = incarnation.filter(|number| Lane::of_incarnation(*number) == Lane::Durable)
        {
            self.incarnation = self.incarnation.max(incarnation);
        }
        Ok(())
    }

    /// The checkpoint of a quarantined partition covers the frames that it lost, so only the journal knows its log end.
    fn add_covered_log_end(&mut self, end: &LogEnd) {
        let Some(partition) = self.partitions.get_mut(&end.key()) else { return };
        if partition
            .state
            .as_ref()
            .is_some_and(|state| state.quarantined && state.generation == end.generation())
        {
            partition.observe(end.generation(), partition.log_start, end.end());
        }
    }

    fn add_frame(&mut self, frame: &FrameView<'_>, (file, position): (&Rc<FileName>, u64), is_covered: bool) {
        self.sequence = self.sequence.max(frame.header.sequence());
        for entry in frame.entries() {
            let place = entry.place;
            match entry.kind {
                EntryKind::Batch | EntryKind::Extent => {
                    let partition = self.partitions.entry(place.key).or_default();
                    if !is_covered {
                        partition.observe(place.generation, partition.log_start, Offset::ZERO);
                    }
                    partition.add_batch(JournaledBatch {
                        place,
                        is_extent: entry.kind == EntryKind::Extent,
                        file: file.clone(),
                        payload: (position + entry.at as u64, entry.payload.len()),
                        is_covered,
                        incarnation: frame.header.incarnation(),
                    });
                }
                _ if is_covered => entry.log_ends().iter().for_each(|end| self.add_covered_log_end(end)),
                EntryKind::State => {
                    if let Some(state) = decode_state(entry.payload) {
                        self.partitions.entry(place.key).or_default().add_state(state);
                    }
                }
                EntryKind::LogStart => {
                    let start = place.base_offset;
                    self.partitions.entry(place.key).or_default().observe(place.generation, start, start);
                }
                _ => {
                    for end in entry.log_ends() {
                        let partition = self.partitions.entry(end.key()).or_default();
                        partition.observe(end.generation(), partition.log_start, end.end());
                    }
                }
            }
        }
    }
}
