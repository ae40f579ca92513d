//! Encodes and validates the index of an object.

use std::ops::Range;

use base::{Offset, WallMs};
use metadata::bytes::{Reader, put_list};
use metadata::{Malformed, RemoteObject};
use uuid::Uuid;

use super::block::{BlockInfo, BlockRef, RemoteAborted};
use super::spine::SpineEntry;

const MAGIC: &[u8; 4] = b"RLTI";
const VERSION: u16 = 1;
/// Adds the producer snapshot, and the blocks with unknown transaction outcomes.
const VERSION_EXTENDED: u16 = 2;
/// The position follows the magic, the version, the ID and the base offset.
const POSITION_AT: usize = 4 + 2 + 16 + 8;
const BLOCK_BYTES: usize = 8 + 4 + 8 + 4;
const ABORTED_BYTES: usize = 8 + 8 + 8;

/// An upper bound for the ratio of an index's size in memory to its encoded size.
const EXPANSION: usize = 3;
const _: () = assert!(size_of::<SpineEntry>() <= EXPANSION * SpineEntry::ENCODED_BYTES_MIN);
const _: () = assert!(size_of::<BlockInfo>() <= EXPANSION * BLOCK_BYTES);

/// The index of an object.
#[derive(Debug)]
pub(crate) struct ObjectIndex {
    /// The blocks, which cover the object's offsets and batches exactly.
    pub(crate) blocks: Box<[BlockInfo]>,
    pub(super) aborted: Box<[RemoteAborted]>,
    /// The earlier objects, oldest first.
    pub(crate) spine: Box<[SpineEntry]>,
    /// The size and CRC-32C of the producer snapshot that follows the index.
    pub(crate) producers: Option<(u32, u32)>,
}

impl ObjectIndex {
    /// The bytes of the index in its object.
    pub(crate) fn range(object: &RemoteObject) -> Range<u64> {
        u64::from(object.data_bytes)..u64::from(object.data_bytes) + u64::from(object.index_bytes)
    }

    /// An upper bound for the heap memory of an object's decoded index.
    pub(crate) fn memory_bytes(object: &RemoteObject) -> usize {
        (object.index_bytes as usize).saturating_mul(EXPANSION)
    }

    /// Returns the first block of `object` that ends above `from`.
    pub(crate) fn block(&self, object: &RemoteObject, from: Offset) -> Option<BlockRef> {
        let info = *self.blocks.get(self.blocks.partition_point(|block| block.end <= from))?;
        let later = &self.aborted[self.aborted.partition_point(|txn| txn.last < info.base)..];
        let aborted = later.iter().filter(|txn| txn.overlaps(info.base, info.end)).copied().collect();
        Some(BlockRef { info, end_position: object.position.saturating_add(info.range().end), aborted })
    }

    /// Encodes the index. It ignores the fields of `object` that describe the index itself.
    pub(super) fn encode(&self, object: &RemoteObject) -> Vec<u8> {
        let mut out = MAGIC.to_vec();
        let unknown: Vec<usize> =
            (0..self.blocks.len()).filter(|&at| self.blocks[at].has_unknown_outcomes).collect();
        let version =
            if self.producers.is_some() || !unknown.is_empty() { VERSION_EXTENDED } else { VERSION };
        out.extend_from_slice(&version.to_be_bytes());
        out.extend_from_slice(object.id.as_bytes());
        out.extend_from_slice(&object.base.0.to_be_bytes());
        out.extend_from_slice(&object.position.to_be_bytes());
        put_list(&mut out, &self.blocks, |out, block| {
            out.extend_from_slice(&block.end.0.to_be_bytes());
            out.extend_from_slice(&block.bytes.to_be_bytes());
            out.extend_from_slice(&block.max_timestamp.to_be_bytes());
            out.extend_from_slice(&block.crc.to_be_bytes());
        });
        put_list(&mut out, &self.aborted, |out, txn| {
            out.extend_from_slice(&txn.producer.to_be_bytes());
            out.extend_from_slice(&txn.first.0.to_be_bytes());
            out.extend_from_slice(&txn.last.0.to_be_bytes());
        });
        put_list(&mut out, &self.spine, |out, entry| entry.encode(out));
        if version == VERSION_EXTENDED {
            put_list(&mut out, &unknown, |out, at| out.extend_from_slice(&(*at as u32).to_be_bytes()));
            out.push(u8::from(self.producers.is_some()));
        }
        if let Some((bytes, crc)) = self.producers {
            out.extend_from_slice(&bytes.to_be_bytes());
            out.extend_from_slice(&crc.to_be_bytes());
        }
        let size = (out.len() + size_of::<u32>()) as u32;
        out.extend_from_slice(&size.to_be_bytes());
        out
    }

    /// Decodes and validates the index of `object`. The error describes the corruption.
    pub(crate) fn decode(object: &RemoteObject, bytes: &[u8]) -> Result<ObjectIndex, &'static str> {
        if bytes.len() != object.index_bytes as usize || crc32c::crc32c(bytes) != object.index_crc {
            return Err("the index does not match its checksum");
        }
        let mut r = Reader(bytes);
        let has_magic = r.bytes(MAGIC.len()) == Ok(&MAGIC[..]);
        let (true, Ok(version @ (VERSION | VERSION_EXTENDED))) = (has_magic, r.u16()) else {
            return Err("the index has an unknown format, which a newer release may have written");
        };
        let index = ObjectIndex::decode_fields(object, version, r).map_err(|_| "the index is malformed")?;
        if index.is_consistent(object) { Ok(index) } else { Err("the index contradicts the metadata") }
    }

    /// Rebuilds a descriptor from `tail`, which is everything after the batches. Its times are the latest possible.
    pub(crate) fn describe(
        id: Uuid,
        offsets: &Range<Offset>,
        data_bytes: u32,
        tail: &[u8],
    ) -> Option<RemoteObject> {
        let position = Reader(tail.get(POSITION_AT..)?).u64().ok()?;
        // A producer snapshot may follow the index, which ends with its own size.
        (0..=tail.len())
            .filter(|&size| tail[..size].ends_with(&(size as u32).to_be_bytes()))
            .map(|size| RemoteObject {
                id,
                base: offsets.start,
                end: offsets.end,
                position,
                data_bytes,
                index_bytes: size as u32,
                index_crc: crc32c::crc32c(&tail[..size]),
                max_timestamp: i64::MAX,
                retention_time: WallMs(i64::MAX),
            })
            .find(|object| ObjectIndex::decode(object, &tail[..object.index_bytes as usize]).is_ok())
    }

    fn decode_fields(
        object: &RemoteObject,
        version: u16,
        mut r: Reader<'_>,
    ) -> Result<ObjectIndex, Malformed> {
        if (r.uuid()?, Offset(r.i64()?), r.u64()?) != (object.id, object.base, object.position) {
            return Err(Malformed::Range);
        }
        let (mut base, mut start) = (object.base, 0_u32);
        let mut blocks = r.list(BLOCK_BYTES, |r| {
            let (end, bytes) = (Offset(r.i64()?), r.u32()?);
            let (max_timestamp, crc) = (r.i64()?, r.u32()?);
            let block =
                BlockInfo { base, end, start, bytes, max_timestamp, crc, has_unknown_outcomes: false };
            (base, start) = (end, start.checked_add(bytes).ok_or(Malformed::Range)?);
            Ok(block)
        })?;
        let aborted = r.list(ABORTED_BYTES, |r| {
            Ok(RemoteAborted { producer: r.i64()?, first: Offset(r.i64()?), last: Offset(r.i64()?) })
        })?;
        let spine = r.list(SpineEntry::ENCODED_BYTES_MIN, SpineEntry::decode)?;
        if version == VERSION_EXTENDED {
            for at in r.list(size_of::<u32>(), |r| Ok(r.u32()? as usize))? {
                blocks.get_mut(at).ok_or(Malformed::Range)?.has_unknown_outcomes = true;
            }
        }
        let producers =
            if version == VERSION_EXTENDED && r.u8()? != 0 { Some((r.u32()?, r.u32()?)) } else { None };
        if r.u32()? != object.index_bytes {
            return Err(Malformed::Range);
        }
        r.end()?;
        Ok(ObjectIndex { blocks: blocks.into(), aborted: aborted.into(), spine: spine.into(), producers })
    }

    /// The spine must name only earlier objects, or else a lookup might never end.
    pub(super) fn is_consistent(&self, object: &RemoteObject) -> bool {
        let last = self.blocks.last().map(|block| (block.end, block.range().end));
        last == Some((object.end, object.data_bytes.into()))
            && self.blocks.iter().all(|block| block.base < block.end && block.bytes > 0)
            && self.aborted.is_sorted_by_key(|txn| txn.last)
            && self.spine.is_sorted_by(|earlier, later| earlier.end() <= later.base)
            && self.spine.last().is_none_or(|entry| entry.end() <= object.base)
    }
}
