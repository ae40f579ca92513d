//! The inventory file of one shard. It is outside `cores/`, so that it outlives the files that it describes.
//!
//! | bytes | field, big-endian |
//! |---|---|
//! | 0–7 | magic `RLINVT01` |
//! | 8–11 | CRC-32C of the rest, without the padding |
//! | 12–27 | the checkpoint's highest journal incarnation and its generation |
//! | 28–43 | the last frame that it covers in the durable and in the relaxed lane |
//! | 44–47 | number of journal files |
//! | 21 each | number (4), incarnation (8), length (8), 1 if in use or 0 if only retained (1) |

use base::CoreId;
use base::io::{BLOCK, Disk, DiskFault, DiskResult, FileName};
use zerocopy::byteorder::big_endian::{U32, U64};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

use crate::journal::{Lane, LanePosition, PerLane};

const MAGIC: [u8; 8] = *b"RLINVT01";

const BODY_AT: usize = 12;

/// The size limit of an inventory file, which is enough for three million retained journal files.
const FILE_BYTES_MAX: usize = 64 << 20;

const FILE_PREFIX: &str = "shard-";

/// Orders a shard's checkpoints by age. The journal incarnation is compared first, because the checkpoint generation
/// restarts when a shard is removed and added again.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(crate) struct CheckpointVersion {
    pub(crate) incarnation: u64,
    pub(crate) generation: u64,
}

/// A journal file as listed in the inventory. Each reuse of the file has a new incarnation number.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct ListedJournal {
    pub(crate) number: u32,
    pub(crate) incarnation: u64,
    pub(crate) bytes: u64,
    /// The file may have frames that the checkpoint does not cover.
    pub(crate) is_in_use: bool,
}

/// The checkpoint and journal files that a shard had made durable when the inventory was written.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct ShardInventory {
    pub(crate) checkpoint: CheckpointVersion,
    /// The sequence number of the last frame that the checkpoint covers, for each journal lane.
    pub(crate) covered: PerLane<u64>,
    pub(crate) journals: Vec<ListedJournal>,
}

#[derive(FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned)]
#[repr(C)]
struct Header {
    magic: [u8; 8],
    crc: U32,
    incarnation: U64,
    generation: U64,
    covered: [U64; 2],
    journals: U32,
}

#[derive(FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned)]
#[repr(C)]
struct JournalRecord {
    number: U32,
    incarnation: U64,
    bytes: U64,
    is_in_use: u8,
}

pub(super) fn inventory_dir() -> FileName {
    FileName::new("inventory")
}

pub(super) fn inventory_file(core: CoreId) -> FileName {
    inventory_dir().join(format_args!("{FILE_PREFIX}{}", core.0))
}

/// The shards that have an inventory file.
pub(super) async fn listed_shards<D: Disk>(disk: &D) -> DiskResult<Vec<CoreId>> {
    let entries = disk.list(&inventory_dir()).await?;
    let numbers =
        entries.iter().filter_map(|entry| entry.name.base().strip_prefix(FILE_PREFIX)?.parse().ok());
    Ok(numbers.map(CoreId).collect())
}

impl ShardInventory {
    /// Reads a shard's inventory. Returns `None` if it is missing, torn or unreadable.
    pub(crate) async fn read<D: Disk>(disk: &D, core: CoreId) -> DiskResult<Option<ShardInventory>> {
        match disk.read_small(&inventory_file(core), FILE_BYTES_MAX).await {
            Err(error) if matches!(error.fault, DiskFault::Io | DiskFault::TooLarge) => {
                tracing::warn!(%error, "failed to read an inventory; checking the files against the checkpoints only");
                Ok(None)
            }
            read => Ok(read?.and_then(|bytes| ShardInventory::decode(&bytes))),
        }
    }

    /// Durably deletes a shard's inventory. This must precede the deletion of its other files.
    pub(crate) async fn remove<D: Disk>(disk: &D, core: CoreId) -> DiskResult<()> {
        disk.remove(&inventory_file(core)).await?;
        match disk.sync_dir(&inventory_dir()).await {
            Err(error) if error.fault == DiskFault::NotFound => Ok(()),
            synced => synced,
        }
    }

    /// Returns a journal position beyond every frame that the listed files of `lane` can hold, or `None` if the lane
    /// was unused.
    pub(crate) fn lane_limit(&self, lane: Lane) -> Option<LanePosition> {
        let files = self.journals.iter().filter(|file| file.is_in_use && Lane::of_file(file.number) == lane);
        let checkpointed = (lane == Lane::Durable).then_some(self.checkpoint.incarnation);
        let incarnation = files.clone().map(|file| file.incarnation).chain(checkpointed).max()?;
        let included = self.covered[lane] + files.map(|file| file.bytes / BLOCK as u64).sum::<u64>();
        Some(LanePosition { included, next_sequence: included + 1, incarnation })
    }

    /// Encodes the inventory, reusing the allocation of `out`.
    pub(super) fn encode(&self, mut out: Vec<u8>) -> Vec<u8> {
        let header = Header {
            magic: MAGIC,
            crc: U32::ZERO,
            incarnation: self.checkpoint.incarnation.into(),
            generation: self.checkpoint.generation.into(),
            covered: self.covered.0.map(U64::new),
            journals: (self.journals.len() as u32).into(),
        };
        out.clear();
        out.extend(header.as_bytes());
        for file in &self.journals {
            let record = JournalRecord {
                number: file.number.into(),
                incarnation: file.incarnation.into(),
                bytes: file.bytes.into(),
                is_in_use: file.is_in_use.into(),
            };
            out.extend(record.as_bytes());
        }
        let crc = crc32c::crc32c(&out[BODY_AT..]);
        out[MAGIC.len()..BODY_AT].copy_from_slice(&crc.to_be_bytes());
        out
    }

    fn decode(bytes: &[u8]) -> Option<ShardInventory> {
        let (header, rest) = Header::ref_from_prefix(bytes).ok()?;
        let (records, padding) =
            <[JournalRecord]>::ref_from_prefix_with_elems(rest, header.journals.get() as usize).ok()?;
        let crc = crc32c::crc32c(&bytes[BODY_AT..bytes.len() - padding.len()]);
        let journals = records.iter().map(|record| ListedJournal {
            number: record.number.get(),
            incarnation: record.incarnation.get(),
            bytes: record.bytes.get(),
            is_in_use: record.is_in_use != 0,
        });
        (header.magic == MAGIC && header.crc.get() == crc).then(|| ShardInventory {
            checkpoint: CheckpointVersion {
                incarnation: header.incarnation.get(),
                generation: header.generation.get(),
            },
            covered: PerLane(header.covered.map(U64::get)),
            journals: journals.collect(),
        })
    }
}
