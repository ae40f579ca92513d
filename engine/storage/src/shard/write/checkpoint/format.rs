//! The checkpoint file format.
//!
//! `cores/<core>/checkpoint-0` and `-1` are written alternately, so a torn write leaves the other intact. All integers
//! are big-endian, as in the log's own encodings.
//!
//! | bytes | field |
//! |---|---|
//! | 0–7 | magic: `RLCHKPT4` |
//! | 8–15 | checkpoint generation; recovery uses the file with the higher one |
//! | 16–17 | core |
//! | 18–25 | sequence number of the last journal frame covered |
//! | 26–33 | next sequence number, higher than any seen so far |
//! | 34–41 | highest incarnation used by any of the core's journal files |
//! | 42–49 | length of the partition data |
//! | 50–53 | number of partitions |
//! | 54–57 | CRC-32C of bytes 0–53 followed by the partition data |
//! | … | partition data, which ends with the `journal_section` |
//! | … | high watermarks (see `high_watermarks`), not included in the length above |
//!
//! Versions 1 to 3 are only read. They have the same layout, without the `journal_section`.
//!
//! Each partition is encoded as:
//!
//! | field | bytes |
//! |---|---|
//! | topic id, partition, ownership generation | 16, 4, 4 |
//! | log start offset | 8 |
//! | flags | 1 |
//! | with flag 16: the offset up to which the log is compacted | 8 |
//! | open block: length, bytes | 2, … |
//! | segments and index tails (see `log::segments`, `log::index`) | … |
//! | leader epochs: count, then each epoch and its start offset | 4, 12 each |
//! | producer state (see `log::producers`) | … |
//! | with flag 4: corrupt ranges | … |
//! | with flag 32: closed segments with aborted transactions (see `log::index`) | … |
//! | with flag 64: deferred ranges (see `partition::deferred`) | 4, 56 each |
//!
//! | flag | meaning |
//! |---|---|
//! | 1 | sealed: the active segment's files have their exact lengths |
//! | 2 | the partition is quarantined |
//! | 4 | the log has corrupt ranges |
//! | 8 | there may be offset gaps between batches |
//! | 16 | the log has been compacted |
//! | 32 | the partition has transaction state |
//! | 64 | the partition has deferred ranges |
//!
//! The open block is the last, partial 4 KiB block of the active segment. It is stored here instead of in the segment,
//! so a block with acknowledged records is never rewritten unless another copy exists.

use base::io::{BLOCK, FileName};
use base::{CoreId, LeaderEpoch, Offset, PartitionKey, TopicId};

use super::{high_watermarks, journal_section};
use crate::journal::{HighWatermarkEntry, LanePosition};
use crate::log::index::AbortedIndexes;
use crate::log::{CorruptRanges, IndexTail, LeaderEpochs, ProducerTable, Segments};
use crate::partition::deferred::DeferredRanges;
use crate::partition::stored::PartitionState;
use crate::shard::write::backlog::retained::RetainedFile;

const MAGIC: [u8; 8] = *b"RLCHKPT4";

/// The versions that can be read.
const MAGICS: [[u8; 8]; 4] = [*b"RLCHKPT1", *b"RLCHKPT2", *b"RLCHKPT3", MAGIC];

/// The position of the version digit in the magic. The bytes before it are the same in all versions.
const VERSION_AT: usize = 7;

pub(crate) const HEADER_BYTES: usize = 58;

pub(crate) const CRC_AT: usize = 54;

const SEALED: u8 = 1;

const QUARANTINED: u8 = 2;

const CORRUPT_RANGES: u8 = 4;

const GAPS: u8 = 8;

const COMPACTED: u8 = 16;

const TRANSACTIONS: u8 = 32;

const DEFERRED: u8 = 64;

impl PartitionState {
    fn encode(&self, out: &mut Vec<u8>) {
        out.extend(self.key.topic.0.as_bytes());
        out.extend(self.key.index.to_be_bytes());
        out.extend(self.generation.to_be_bytes());
        out.extend(self.log_start.0.to_be_bytes());
        let flag = |set: bool, flag: u8| u8::from(set) * flag;
        out.push(
            flag(self.sealed, SEALED)
                | flag(self.quarantined, QUARANTINED)
                | flag(!self.corrupt_ranges.is_empty(), CORRUPT_RANGES)
                | flag(self.gaps, GAPS)
                | flag(self.cleaned > Offset::ZERO, COMPACTED)
                | flag(self.has_transactions(), TRANSACTIONS)
                | flag(!self.deferred.is_empty(), DEFERRED),
        );
        if self.cleaned > Offset::ZERO {
            out.extend(self.cleaned.0.to_be_bytes());
        }
        assert!(self.open.len() < BLOCK, "{}: the open block has {} bytes", self.key, self.open.len());
        out.extend((self.open.len() as u16).to_be_bytes());
        out.extend(&self.open);
        self.segments.encode(out);
        self.index.encode(out);
        out.extend((self.epochs.as_slice().len() as u32).to_be_bytes());
        for start in self.epochs.as_slice() {
            out.extend(start.epoch.0.to_be_bytes());
            out.extend(start.start.0.to_be_bytes());
        }
        self.producers.encode(out);
        if !self.corrupt_ranges.is_empty() {
            self.corrupt_ranges.encode(out);
        }
        if self.has_transactions() {
            self.aborted.encode(out);
        }
        if !self.deferred.is_empty() {
            self.deferred.encode(out);
        }
    }

    /// Decodes one partition from the start of `bytes` and returns it with its encoded length. `None` if invalid.
    fn decode(bytes: &[u8]) -> Option<(PartitionState, usize)> {
        let mut at = 0;
        let mut take = |n: usize| {
            let part = bytes.get(at..at + n)?;
            at += n;
            Some(part)
        };
        let topic = TopicId(uuid::Uuid::from_slice(take(16)?).ok()?);
        let index = i32::from_be_bytes(take(4)?.try_into().ok()?);
        let generation = u32::from_be_bytes(take(4)?.try_into().ok()?);
        let log_start = Offset(i64::from_be_bytes(take(8)?.try_into().ok()?));
        let flags = take(1)?[0];
        let cleaned = if flags & COMPACTED == 0 { 0 } else { i64::from_be_bytes(take(8)?.try_into().ok()?) };
        let open_bytes = u16::from_be_bytes(take(2)?.try_into().ok()?) as usize;
        let open = take(open_bytes)?.to_vec();
        let (segments, used) = Segments::decode(&bytes[at..]).ok()?;
        at += used;
        let (index_tail, used) = IndexTail::decode(&bytes[at..]).ok()?;
        at += used;
        let mut take = |n: usize| {
            let part = bytes.get(at..at + n)?;
            at += n;
            Some(part)
        };
        let count = u32::from_be_bytes(take(4)?.try_into().ok()?);
        let mut epochs = LeaderEpochs::new();
        for _ in 0..count {
            let epoch = LeaderEpoch(i32::from_be_bytes(take(4)?.try_into().ok()?));
            epochs.assign(epoch, Offset(i64::from_be_bytes(take(8)?.try_into().ok()?)));
        }
        let (producers, used) = ProducerTable::decode(&bytes[at..]).ok()?;
        at += used;
        let mut damages = CorruptRanges::new();
        if flags & CORRUPT_RANGES != 0 {
            let (read, used) = CorruptRanges::decode(&bytes[at..]).ok()?;
            damages = read;
            at += used;
        }
        let mut aborted = AbortedIndexes::default();
        if flags & TRANSACTIONS != 0 {
            let (read, used) = AbortedIndexes::decode(&bytes[at..]).ok()?;
            aborted = read;
            at += used;
        }
        let (mut deferred, used) =
            if flags & DEFERRED == 0 { Default::default() } else { DeferredRanges::decode(&bytes[at..])? };
        at += used;
        deferred.clip(&segments);
        let is_valid = open.len() < BLOCK
            && u64::from(segments.active().bytes) % BLOCK as u64 == open.len() as u64
            && index_tail.base() == segments.active().base
            && cleaned >= 0
            && log_start <= segments.end();
        let key = PartitionKey { topic, index };
        let state = PartitionState {
            key,
            generation,
            log_start,
            segments,
            open,
            sealed: flags & SEALED != 0,
            quarantined: flags & QUARANTINED != 0,
            gaps: flags & GAPS != 0,
            corrupt_ranges: damages,
            index: index_tail,
            cleaned: Offset(cleaned),
            epochs,
            producers,
            aborted,
            deferred,
        };
        is_valid.then_some((state, at))
    }
}

/// A decoded checkpoint.
#[derive(Clone, Debug, Default)]
pub struct Checkpoint {
    /// Increases with each checkpoint. Recovery uses the valid checkpoint with the higher generation.
    pub generation: u64,
    /// The sequence number of the last journal frame that this checkpoint covers.
    pub included: u64,
    /// A sequence number higher than that of any frame seen so far.
    pub next_sequence: u64,
    /// The highest incarnation used by any of the core's journal files.
    pub incarnation: u64,
    /// The state of each of the core's partitions.
    pub partitions: Vec<PartitionState>,
    /// The high watermarks of the replicated partitions.
    pub high_watermarks: Vec<HighWatermarkEntry>,
    /// The position of the journal's relaxed lane, if that lane is in use. `included`, `next_sequence` and
    /// `incarnation` describe the durable lane.
    pub relaxed: Option<LanePosition>,
    /// The journal files that hold the partitions' deferred ranges.
    pub retained: Vec<RetainedFile>,
}

/// Encodes one partition in checkpoint format, as the payload of a `state` journal entry.
pub(crate) fn encode_state(state: &PartitionState) -> Vec<u8> {
    let mut out = Vec::new();
    state.encode(&mut out);
    out
}

/// Decodes the payload of a `state` journal entry. Returns `None` if it is invalid or has trailing bytes.
#[must_use]
pub fn decode_state(bytes: &[u8]) -> Option<PartitionState> {
    PartitionState::decode(bytes).filter(|(_, used)| *used == bytes.len()).map(|(state, _)| state)
}

/// The header fields of a checkpoint that is about to be written.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CheckpointHeader {
    pub(crate) core: CoreId,
    pub(crate) generation: u64,
    pub(crate) included: u64,
    pub(crate) next_sequence: u64,
    pub(crate) incarnation: u64,
}

/// Returns the path `cores/<core>/checkpoint-<slot>`.
pub(crate) fn file_name(core: CoreId, slot: u64) -> FileName {
    FileName::core_dir(core).join(format_args!("checkpoint-{slot}"))
}

/// Starts a checkpoint in `out` by reserving space for the header.
pub(crate) fn begin(out: &mut Vec<u8>) {
    out.clear();
    out.extend(MAGIC);
    out.resize(HEADER_BYTES, 0);
}

/// Appends a partition's state.
pub(crate) fn add(out: &mut Vec<u8>, partition: &PartitionState) {
    partition.encode(out);
}

/// Appends the section that describes the relaxed lane and the retained journal files. It must follow the last partition.
pub(crate) fn add_journal_section(
    out: &mut Vec<u8>,
    relaxed: Option<LanePosition>,
    retained: &[RetainedFile],
) {
    journal_section::encode(out, relaxed, retained);
}

/// Whether `bytes` starts with the magic of a supported checkpoint version.
pub(crate) fn is_supported_version(bytes: &[u8]) -> bool {
    MAGICS.iter().any(|magic| bytes.starts_with(magic))
}

/// Fills in the header. The size has no limit, because a core may inherit the partitions of any number of others.
pub(crate) fn seal(out: &mut [u8], head: &CheckpointHeader, partitions: u32) {
    assert!(is_supported_version(out), "the checkpoint has no header");
    let body_bytes = (out.len() - HEADER_BYTES) as u64;
    let (header, body) = out.split_at_mut(HEADER_BYTES);
    header[8..16].copy_from_slice(&head.generation.to_be_bytes());
    header[16..18].copy_from_slice(&head.core.0.to_be_bytes());
    header[18..26].copy_from_slice(&head.included.to_be_bytes());
    header[26..34].copy_from_slice(&head.next_sequence.to_be_bytes());
    header[34..42].copy_from_slice(&head.incarnation.to_be_bytes());
    header[42..50].copy_from_slice(&body_bytes.to_be_bytes());
    header[50..54].copy_from_slice(&partitions.to_be_bytes());
    let crc = crc32c::crc32c_append(crc32c::crc32c(&header[..CRC_AT]), body);
    header[CRC_AT..].copy_from_slice(&crc.to_be_bytes());
}

/// The checkpoint's length according to its unverified header. The file may be longer. Returns `None` if `bytes` does
/// not start with a checkpoint header.
pub(crate) fn claimed_bytes(bytes: &[u8]) -> Option<u64> {
    let body_bytes = bytes.starts_with(&MAGIC[..VERSION_AT]).then(|| bytes.get(42..50)).flatten()?;
    Some(u64::from_be_bytes(body_bytes.try_into().ok()?).saturating_add(HEADER_BYTES as u64))
}

/// Whether `bytes` starts with a checkpoint magic of an unknown version.
pub(crate) fn is_newer(bytes: &[u8]) -> bool {
    bytes.get(VERSION_AT).is_some_and(u8::is_ascii_digit)
        && bytes.starts_with(&MAGIC[..VERSION_AT])
        && !is_supported_version(bytes)
}

/// Whether an unknown version in the magic is due to corruption and not to a later release. That is the case if the
/// checksum matches once a known version is substituted.
pub(crate) fn has_corrupt_version(bytes: &[u8]) -> bool {
    let rest = bytes.get(MAGIC.len()..).unwrap_or_default();
    let verifies_as = |magic: &[u8; 8]| Checkpoint::decode(&[&magic[..], rest].concat()).is_some();
    rest.is_empty() || MAGICS.iter().any(verifies_as)
}

impl Checkpoint {
    /// Decodes a checkpoint file, ignoring trailing bytes. Returns `None` if the checkpoint is invalid.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Checkpoint> {
        let u64_at = |at: usize| Some(u64::from_be_bytes(bytes.get(at..at + 8)?.try_into().ok()?));
        let header = bytes.get(..HEADER_BYTES)?;
        let body = bytes[HEADER_BYTES..].get(..usize::try_from(u64_at(42)?).ok()?)?;
        let crc = u32::from_be_bytes(header[CRC_AT..].try_into().ok()?);
        let is_valid = is_supported_version(header)
            && crc == crc32c::crc32c_append(crc32c::crc32c(&header[..CRC_AT]), body);
        if !is_valid {
            return None;
        }
        let mut checkpoint = Checkpoint {
            generation: u64_at(8)?,
            included: u64_at(18)?,
            next_sequence: u64_at(26)?,
            incarnation: u64_at(34)?,
            partitions: Vec::new(),
            relaxed: None,
            retained: Vec::new(),
            high_watermarks: high_watermarks::read(&bytes[HEADER_BYTES + body.len()..], u64_at(8)?),
        };
        let count = u32::from_be_bytes(header[50..54].try_into().ok()?);
        let mut at = 0;
        for _ in 0..count {
            let (partition, used) = PartitionState::decode(&body[at..])?;
            at += used;
            checkpoint.partitions.push(partition);
        }
        if header.starts_with(&MAGIC) {
            (checkpoint.relaxed, checkpoint.retained) = journal_section::decode(&body[at..])?;
            return Some(checkpoint);
        }
        (at == body.len()).then_some(checkpoint)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::index::AbortedTxn;

    #[test]
    fn a_file_that_ends_within_its_magic_is_not_from_a_newer_release() {
        let checkpoint = b"RLCHKPT9";
        let journal = b"RLJRNL99";

        for length in 0..=MAGIC.len() {
            let is_whole = length == MAGIC.len();
            assert_eq!(is_newer(&checkpoint[..length]), is_whole, "{length}");
            assert_eq!(crate::journal::FileHeader::is_newer(&journal[..length]), is_whole, "{length}");
        }
    }

    #[test]
    fn header_states_the_length() {
        let head = CheckpointHeader {
            core: CoreId(0),
            generation: 1,
            included: 0,
            next_sequence: 1,
            incarnation: 1,
        };
        let mut out = vec![0; HEADER_BYTES + 100];
        out[..MAGIC.len()].copy_from_slice(&MAGIC);
        seal(&mut out, &head, 0);
        assert_eq!(claimed_bytes(&out), Some(out.len() as u64));
    }

    #[test]
    fn every_version_of_a_checkpoint_is_read() {
        let head = CheckpointHeader {
            core: CoreId(0),
            generation: 1,
            included: 0,
            next_sequence: 1,
            incarnation: 1,
        };
        let plain = PartitionState::new(PartitionKey::default(), LeaderEpoch(0));
        let (mut active, mut closed) = (plain.clone(), plain.clone());
        active.index.on_aborted(AbortedTxn {
            producer: 1,
            first: Offset(0),
            last: Offset(1),
            last_stable: Offset(2),
        });
        closed.aborted.close(Offset(0), active.index.aborted.whole());
        for (states, magic) in [
            ([&plain, &plain], b"RLCHKPT1"),
            ([&active, &plain], b"RLCHKPT2"),
            ([&closed, &active], b"RLCHKPT3"),
            ([&active, &closed], b"RLCHKPT4"),
        ] {
            let mut out = Vec::new();
            begin(&mut out);
            states.iter().for_each(|state| add(&mut out, state));
            if *magic == MAGIC {
                add_journal_section(&mut out, None, &[]);
            }
            out[..MAGIC.len()].copy_from_slice(magic);
            seal(&mut out, &head, 2);

            let read = Checkpoint::decode(&out).expect("the checkpoint is valid").partitions;
            assert!(read.iter().map(|state| &state.aborted).eq(states.map(|state| &state.aborted)));
        }
    }

    #[test]
    fn log_start_after_log_end_is_rejected_without_panicking() {
        let head = CheckpointHeader {
            core: CoreId(0),
            generation: 1,
            included: 0,
            next_sequence: 1,
            incarnation: 1,
        };
        let read = |log_start| {
            let key = PartitionKey::default();
            let state = PartitionState { log_start, ..PartitionState::new(key, LeaderEpoch(0)) };
            let mut out = Vec::new();
            begin(&mut out);
            add(&mut out, &state);
            add_journal_section(&mut out, None, &[]);
            seal(&mut out, &head, 1);
            Checkpoint::decode(&out)
        };
        assert_eq!(read(Offset(0)).expect("the checkpoint is valid").partitions.len(), 1);
        assert!(read(Offset(1)).is_none());
    }
}
