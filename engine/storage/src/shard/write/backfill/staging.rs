//! Plans the reads of a pass, and holds their bytes until they are written.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use base::io::{BLOCK, LARGE_READ_BYTES_MAX};
use base::{PartitionKey, Site, buggify};

use crate::partition::deferred::{DeferredRange, JournalAddress};
use crate::shard::write::backlog::map::JournalMap;

const BLOCK_BYTES: u64 = BLOCK as u64;

/// A read continues across this many bytes that no partition needs, because another read would cost about as much.
const GAP_BYTES_MAX: u64 = 64 * 1024;

/// The state of a pass through the journal.
#[derive(Default)]
pub(super) struct Pass {
    /// Whether the pass reads only the oldest journal file, because free space is tight.
    pub(super) is_confined: bool,
    /// The remaining reads of the current journal file, in file order.
    pub(super) reads: VecDeque<LargeRead>,
    /// The slots of the partitions that must take a step before the pass continues.
    pub(super) due: VecDeque<u32>,
    /// The staged ranges of each slot, in log order. No list is empty.
    staged: BTreeMap<u32, VecDeque<StagedRange>>,
}

/// One read of a journal file.
pub(super) struct LargeRead {
    pub(super) incarnation: u64,
    pub(super) blocks: Range<u64>,
    pieces: Vec<Piece>,
}

/// The part of a batch that lies in a deferred range.
struct Piece {
    journal: Range<u64>,
    /// The journal position of the batch's first byte.
    batch: u64,
    slot: u32,
    /// The `last` address of the range, which identifies it among the slot's staged ranges.
    range: JournalAddress,
}

/// The first bytes of a deferred range, read from the journal and not yet written.
struct StagedRange {
    key: PartitionKey,
    /// The range as it will be once the blocks that were already taken are written.
    range: DeferredRange,
    /// Consecutive bytes from the start of the range, each with the address of its batch.
    parts: VecDeque<(JournalAddress, Vec<u8>)>,
    bytes: u64,
}

/// Whole blocks from the start of a deferred range.
pub(super) struct StagedBlocks {
    pub(super) key: PartitionKey,
    pub(super) range: DeferredRange,
    pub(super) bytes: Vec<u8>,
    /// The address of the last batch in `bytes`.
    pub(super) next: JournalAddress,
}

impl Pass {
    /// Discards all planned reads and staged bytes, and lets these partitions read for themselves.
    pub(super) fn fall_back_to_steps(&mut self, slots: &[u32]) {
        *self =
            Pass { is_confined: self.is_confined, due: slots.iter().copied().collect(), ..Pass::default() };
    }

    /// Plans the reads of all batches in one journal file that continue the staged bytes of these partitions. Discards
    /// the staged bytes of other partitions, and of ranges that have changed.
    pub(super) fn plan<'a>(
        &mut self,
        (incarnation, map): (u64, &JournalMap),
        partitions: impl Iterator<Item = (u32, PartitionKey, &'a [DeferredRange])>,
    ) {
        assert!(self.reads.is_empty(), "a journal file is planned only after the previous one is read");
        let (mut earlier, mut pieces) = (std::mem::take(&mut self.staged), Vec::new());
        for (slot, key, ranges) in partitions {
            let (mut earlier, mut staged) = (earlier.remove(&slot).unwrap_or_default(), VecDeque::new());
            for &range in ranges {
                let kept = earlier.pop_front().filter(|old| old.key == key && range.begins_with(&old.range));
                let (parts, bytes) = kept.map_or_else(Default::default, |old| (old.parts, old.bytes));
                let end = plan_pieces(map, (slot, key), &range, range.start + bytes, &mut pieces);
                if end > range.start {
                    staged.push_back(StagedRange { key, range, parts, bytes });
                }
                // Ranges are written in order, so the bytes of later ones would only occupy memory.
                if end < range.end {
                    break;
                }
            }
            if !staged.is_empty() {
                self.staged.insert(slot, staged);
            }
        }
        pieces.sort_by_key(|piece| piece.journal.start);
        let bytes_max = if buggify(Site::BackfillLittle) { 0 } else { LARGE_READ_BYTES_MAX as u64 };
        for piece in pieces {
            let blocks = blocks_of(&piece.journal);
            match self.reads.back_mut() {
                Some(last)
                    if blocks.start <= last.blocks.end + GAP_BYTES_MAX
                        && blocks.end <= last.blocks.start + bytes_max =>
                {
                    last.blocks.end = last.blocks.end.max(blocks.end);
                    last.pieces.push(piece);
                }
                _ => self.reads.push_back(LargeRead { incarnation, blocks, pieces: vec![piece] }),
            }
        }
    }

    /// Stages the pieces in `bytes`, which are all the blocks of `read`. Reads must be staged in the planned order.
    pub(super) fn stage(&mut self, read: &LargeRead, bytes: &[u8]) {
        let index = |position: u64| (position - read.blocks.start) as usize;
        for piece in &read.pieces {
            let mut ranges = self.staged.get_mut(&piece.slot).into_iter().flatten();
            let Some(staged) = ranges.find(|staged| staged.range.last == piece.range) else { continue };
            let address = JournalAddress { incarnation: read.incarnation, position: piece.batch };
            let part = &bytes[index(piece.journal.start)..index(piece.journal.end)];
            staged.parts.push_back((address, part.to_vec()));
            staged.bytes += part.len() as u64;
        }
    }

    pub(super) fn staged_bytes(&self) -> u64 {
        self.staged.values().flatten().map(|staged| staged.bytes).sum()
    }

    /// Returns up to `count` slots that have staged at least `bytes_min`, or all of their first range. Those with the
    /// most bytes come first.
    pub(super) fn writable_slots(&self, count: usize, bytes_min: u64) -> Vec<u32> {
        let mut slots: Vec<(u64, u32)> = (self.staged.iter())
            .filter(|(_, ranges)| {
                ranges[0].bytes >= bytes_min.min(ranges[0].range.end - ranges[0].range.start)
            })
            .map(|(slot, ranges)| (ranges.iter().map(|staged| staged.bytes).sum(), *slot))
            .collect();
        slots.sort_unstable();
        slots.into_iter().rev().take(count).map(|(_, slot)| slot).collect()
    }

    /// Takes up to `bytes_max` of a slot's first staged range. Returns `None` if no whole block is staged. If the blocks
    /// are not written, the rest no longer matches the partition's range.
    pub(super) fn take_blocks(&mut self, slot: u32, bytes_max: u64) -> Option<StagedBlocks> {
        let ranges = self.staged.get_mut(&slot).filter(|ranges| ranges[0].bytes >= BLOCK_BYTES)?;
        let blocks = ranges[0].take_blocks(bytes_max);
        ranges.pop_front_if(|staged| staged.range.start == staged.range.end);
        if ranges.is_empty() {
            self.staged.remove(&slot);
        }
        Some(blocks)
    }

    /// Discards a slot's staged bytes and ignores its planned pieces. Returns whether the slot was part of the pass.
    pub(super) fn discard(&mut self, slot: u32) -> bool {
        self.staged.remove(&slot).is_some()
    }
}

impl StagedRange {
    fn take_blocks(&mut self, bytes_max: u64) -> StagedBlocks {
        let len = (self.bytes.min(bytes_max) / BLOCK_BYTES * BLOCK_BYTES) as usize;
        let (range, mut bytes) = (self.range, Vec::with_capacity(len));
        while bytes.len() < len {
            let (address, part) = self.parts.pop_front().expect("the parts hold all staged bytes");
            let (taken, rest) = part.split_at(part.len().min(len - bytes.len()));
            bytes.extend_from_slice(taken);
            if !rest.is_empty() {
                self.parts.push_front((address, rest.to_vec()));
            }
            self.range.first = address;
        }
        self.range.start += len as u64;
        self.bytes -= len as u64;
        StagedBlocks { key: self.key, range, bytes, next: self.range.first }
    }
}

/// Adds the pieces of `range` that `map` has from segment position `at` on, up to the first missing byte. Returns the
/// position after them.
fn plan_pieces(
    map: &JournalMap,
    (slot, key): (u32, PartitionKey),
    range: &DeferredRange,
    mut at: u64,
    pieces: &mut Vec<Piece>,
) -> u64 {
    let batches = map.batches(key, range);
    for batch in &batches[batches.partition_point(|batch| batch.end() <= at)..] {
        let (start, end) = (u64::from(batch.position), batch.end().min(range.end));
        if !(start..end).contains(&at) {
            break;
        }
        let journal = batch.journal_position + (at - start)..batch.journal_position + (end - start);
        let blocks = blocks_of(&journal);
        if blocks.end - blocks.start > LARGE_READ_BYTES_MAX as u64 {
            break;
        }
        pieces.push(Piece { journal, batch: batch.journal_position, slot, range: range.last });
        at = end;
    }
    at
}

fn blocks_of(bytes: &Range<u64>) -> Range<u64> {
    bytes.start / BLOCK_BYTES * BLOCK_BYTES..bytes.end.next_multiple_of(BLOCK_BYTES)
}
