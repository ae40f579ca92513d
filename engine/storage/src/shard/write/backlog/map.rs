//! The map of one journal file, and its file format.
//!
//! `cores/<core>/map-<incarnation>` is big-endian:
//!
//! | bytes | field |
//! |---|---|
//! | 8 | magic `RLJMAP01` |
//! | 8 | incarnation of the journal file |
//! | 32 per segment | topic id (16), partition (4), base offset (8), number of batches (4); its batches follow |
//! | 16 per batch | position in the segment (4), length (4), position in the journal file (8) |
//! | 4 | CRC-32C of all preceding bytes |

use std::collections::BTreeMap;

use base::{Bug, Offset, PartitionKey, TopicId, planted};

use crate::journal::{EntryKind, FrameHeader, FrameView};
use crate::partition::deferred::{DeferredRange, JournalAddress};

const MAGIC: [u8; 8] = *b"RLJMAP01";

/// The approximate memory, in bytes, of one segment's entry in a [`JournalMap`].
const SEGMENT_MEMORY_BYTES: usize = 128;

/// The location of one batch in its segment and in a journal file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MappedBatch {
    /// The position in the segment.
    pub position: u32,
    /// The length of the batch.
    pub bytes: u32,
    /// The position in the journal file.
    pub journal_position: u64,
}

impl MappedBatch {
    /// The segment position after the batch.
    #[must_use]
    pub fn end(&self) -> u64 {
        u64::from(self.position) + u64::from(self.bytes)
    }
}

/// An index that locates batches in one journal file. It lists at least all batches whose segment write was deferred.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct JournalMap {
    incarnation: u64,
    /// The batches of each segment, in journal order.
    segments: BTreeMap<(PartitionKey, Offset), Vec<MappedBatch>>,
}

impl JournalMap {
    /// Creates an empty map for the journal file with this incarnation.
    #[must_use]
    pub fn new(incarnation: u64) -> JournalMap {
        JournalMap { incarnation, segments: BTreeMap::new() }
    }

    /// The name of a map's file in its core's directory.
    #[must_use]
    pub fn file_name(incarnation: u64) -> String {
        format!("map-{incarnation}")
    }

    pub(super) fn parse_file_name(name: &str) -> Option<u64> {
        name.strip_prefix("map-")?.parse().ok()
    }

    pub(super) fn push(&mut self, key: PartitionKey, segment: Offset, batch: MappedBatch) {
        self.segments.entry((key, segment)).or_default().push(batch);
    }

    /// Adds the batches of the frame at the start of `bytes`, which were read at file position `at`. Returns the
    /// frame's length on disk, or `None` if no valid frame starts there. Add frames in file order.
    pub fn add_frame(&mut self, at: u64, bytes: &[u8]) -> Option<usize> {
        let header = FrameHeader::peek(bytes)?;
        // Verify only the headers. Readers verify each batch, so a corrupt batch need not hide the other batches in
        // its frame.
        let frame = FrameView::verify_headers(bytes, self.incarnation, header.sequence()).ok()?;
        for entry in frame.entries().filter(|entry| entry.kind == EntryKind::Batch) {
            let batch = MappedBatch {
                position: entry.place.position as u32,
                bytes: entry.payload.len() as u32,
                journal_position: at + entry.at as u64,
            };
            self.push(entry.place.key, entry.place.segment, batch);
        }
        Some(header.disk_bytes())
    }

    /// Returns this file's batches that lie between the first and last journal address of a partition's deferred
    /// `range`, in segment order. The batches may extend beyond the range's blocks.
    #[must_use]
    pub fn batches(&self, key: PartitionKey, range: &DeferredRange) -> &[MappedBatch] {
        let all = self.segments.get(&(key, range.segment)).map_or(&[][..], Vec::as_slice);
        if planted(Bug::MapTruncatedBatches) {
            return all;
        }
        let rest = &all[all.partition_point(|batch| self.address(batch) < range.first)..];
        &rest[..rest.partition_point(|batch| self.address(batch) <= range.last)]
    }

    pub(super) fn address(&self, batch: &MappedBatch) -> JournalAddress {
        JournalAddress { incarnation: self.incarnation, position: batch.journal_position }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let batches: usize = self.segments.values().map(Vec::capacity).sum();
        batches * size_of::<MappedBatch>() + (self.segments.len() + 1) * SEGMENT_MEMORY_BYTES
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = [MAGIC, self.incarnation.to_be_bytes()].concat();
        for ((key, segment), batches) in &self.segments {
            out.extend(key.topic.0.as_bytes());
            out.extend(key.index.to_be_bytes());
            out.extend(segment.0.to_be_bytes());
            out.extend((batches.len() as u32).to_be_bytes());
            for batch in batches {
                out.extend(batch.position.to_be_bytes());
                out.extend(batch.bytes.to_be_bytes());
                out.extend(batch.journal_position.to_be_bytes());
            }
        }
        out.extend(crc32c::crc32c(&out).to_be_bytes());
        out
    }

    /// Decodes a map file. Returns `None` if it is corrupt or belongs to another incarnation.
    #[must_use]
    pub fn decode(bytes: &[u8], incarnation: u64) -> Option<JournalMap> {
        let (body, crc) = bytes.split_last_chunk()?;
        if crc32c::crc32c(body) != u32::from_be_bytes(*crc) {
            return None;
        }
        let rest = &mut body.strip_prefix(&MAGIC)?.strip_prefix(&incarnation.to_be_bytes())?;
        let mut map = JournalMap::new(incarnation);
        while !rest.is_empty() {
            let topic = TopicId(uuid::Uuid::from_bytes(take(rest)?));
            let key = PartitionKey { topic, index: i32::from_be_bytes(take(rest)?) };
            let batches = map.segments.entry((key, Offset(i64::from_be_bytes(take(rest)?)))).or_default();
            for _ in 0..u32::from_be_bytes(take(rest)?) {
                batches.push(MappedBatch {
                    position: u32::from_be_bytes(take(rest)?),
                    bytes: u32::from_be_bytes(take(rest)?),
                    journal_position: u64::from_be_bytes(take(rest)?),
                });
            }
        }
        Some(map)
    }
}

fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    let (field, rest) = bytes.split_first_chunk()?;
    *bytes = rest;
    Some(*field)
}
