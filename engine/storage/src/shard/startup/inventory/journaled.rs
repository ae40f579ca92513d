//! Reads the changes that the journals record after the checkpoints. Retention and truncation delete files once their
//! journal entry is durable, so after a crash a checkpoint can list segments that were legitimately deleted.

use std::collections::{BTreeMap, BTreeSet};

use base::io::Disk;
use base::{CoreId, Offset, PartitionKey};
use rustc_hash::FxHashMap;

use crate::journal::{EntryKind, JournalEntry, PerLane};
use crate::partition::stored::PartitionState;
use crate::shard::startup::recovery::coverage::CheckpointCoverage;
use crate::shard::startup::recovery::error::{LossPolicy, RecoveryError};
use crate::shard::startup::recovery::merge::JournalReader;
use crate::shard::startup::recovery::read_frame::ReadFrame;
use crate::shard::write::checkpoint::format::decode_state;

/// A summary of one partition's journal entries between two truncations or moves, that is, within one ownership
/// generation.
#[derive(Default)]
struct JournaledLog {
    log_start: Offset,
    has_first_batch: bool,
    /// The end offset of each segment that received batches, by base offset.
    segment_ends: BTreeMap<Offset, Offset>,
    /// The length of each of those segments.
    segment_bytes: BTreeMap<Offset, u64>,
}

/// A summary of the journals that have been read so far.
#[derive(Default)]
pub(crate) struct JournaledChanges {
    /// The sequence number of the last frame in each journal lane, for every core whose journal has been read.
    pub(super) reached: BTreeMap<CoreId, PerLane<u64>>,
    /// The cores whose journals have a gap or a corrupt frame.
    pub(in crate::shard) corrupt: BTreeSet<CoreId>,
    /// Each partition's newest state entry, and the core that wrote it.
    pub(super) states: FxHashMap<PartitionKey, (CoreId, PartitionState)>,
    logs: FxHashMap<(PartitionKey, u32), JournaledLog>,
}

impl JournaledChanges {
    /// Reads a core's journal into this summary, unless it has already been read.
    pub(crate) async fn read<D: Disk>(
        &mut self,
        disk: &D,
        core: CoreId,
        coverage: &CheckpointCoverage,
        policy: LossPolicy,
    ) -> Result<(), RecoveryError> {
        if self.reached.contains_key(&core) {
            return Ok(());
        }
        let mut reader = JournalReader::open(disk, core, coverage, policy).await?;
        let mut is_corrupt = false;
        while let Some((_, frame)) = reader.next().await? {
            match frame {
                ReadFrame::Frame { view, .. } => view.entries().for_each(|entry| self.add(core, &entry)),
                ReadFrame::Corrupt { .. } => is_corrupt = true,
                ReadFrame::Unflushed { .. } => {}
            }
        }
        let ends = reader.end();
        if is_corrupt || ends.0.iter().any(|end| end.loss.is_some()) {
            self.corrupt.insert(core);
        }
        self.reached.insert(core, PerLane::from_fn(|lane| ends[lane].sequence_reached));
        Ok(())
    }

    fn add(&mut self, core: CoreId, entry: &JournalEntry<'_>) {
        let place = &entry.place;
        let log = self.logs.entry((place.key, place.generation)).or_default();
        match entry.kind {
            EntryKind::LogStart => log.log_start = log.log_start.max(place.base_offset),
            EntryKind::Batch | EntryKind::Extent => {
                log.has_first_batch |= place.base_offset == Offset::ZERO;
                log.segment_ends.insert(place.segment, place.last_offset.plus(1));

                let bytes = entry.header().and_then(|header| header.total_bytes()).unwrap_or(0);
                log.segment_bytes.insert(place.segment, place.position.saturating_add(bytes as u64));
            }
            EntryKind::State
                if self
                    .states
                    .get(&place.key)
                    .is_none_or(|(_, known)| known.generation < place.generation) =>
            {
                self.states.extend(decode_state(entry.payload).map(|state| (place.key, (core, state))));
            }
            _ => {}
        }
    }

    /// Whether a journaled log start offset has passed the end of the segment at `base`. The segment ends at `end`,
    /// or later if the journal has more batches for it.
    pub(crate) fn is_deleted(
        &self,
        key: PartitionKey,
        generation: u32,
        (base, end): (Offset, Offset),
    ) -> bool {
        self.logs.get(&(key, generation)).is_some_and(|log| {
            log.segment_ends.get(&base).map_or(end, |journaled| end.max(*journaled)) <= log.log_start
        })
    }

    /// Whether recovery would append batches to `state`.
    pub(super) fn extends(&self, state: &PartitionState) -> bool {
        let log = self.logs.get(&(state.key, state.generation));
        log.and_then(|log| log.segment_ends.values().next_back())
            .is_some_and(|end| *end > state.segments.end())
    }

    /// Returns the partition, base offset and length of each segment that a replay would write and then close. The
    /// replay continues from `state`, or from an empty log.
    pub(super) fn closed_segments(
        &self,
        key: PartitionKey,
        state: Option<&PartitionState>,
    ) -> Vec<(PartitionKey, Offset, u64)> {
        let generation = state.map_or(1, |state| state.generation);
        let Some(log) = self.logs.get(&(key, generation)) else { return Vec::new() };

        let mut lengths = log.segment_bytes.clone();
        if let Some(active) = state.map(|state| state.segments.active()).filter(|active| active.bytes > 0) {
            lengths.entry(active.base).or_insert(u64::from(active.bytes));
        }

        let closed = lengths.iter().zip(lengths.keys().skip(1));
        let retained = closed.filter(|(_, end)| **end > log.log_start);
        retained.map(|((base, bytes), _)| (key, *base, *bytes)).collect()
    }

    /// Whether the journal holds the log of a new partition from its beginning.
    pub(super) fn creates(&self, key: PartitionKey) -> bool {
        self.logs.get(&(key, 1)).is_some_and(|log| log.has_first_batch)
    }
}
