//! The disk faults of transaction runs. A failed read must succeed once the faults end, unless `is_lasting` says that
//! the corruption is permanent.

use base::PartitionKey;
use base::io::{BLOCK, DiskOp, FileName};
use sim_machine::PageCorruption;
use sim_machine::random::Random;
use sim_machine::world::World;
use storage::shard::FetchError;

use super::partitions::{draw_uncompacted, key_of};
use crate::run::fault_atlas::dir_of;
use crate::run::plan::OPERATIONS;

/// The extensions of auxiliary files, whose contents are derived from the segments.
const BESIDE: [&str; 4] = [".index", ".timeindex", ".txnindex", ".snapshot"];

/// A change in the disk's faults.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the field names are self-explanatory")]
pub enum DiskFaultEvent {
    /// Operations fail with this probability, in parts per million.
    Errors { ppm: u32, only: Option<DiskOp> },
    /// This many blocks of partition files become temporarily unreadable.
    Hide { blocks: usize, draw: u64 },
    /// A block of an index or snapshot file is permanently corrupted.
    OfflineCorruption { harm: PageCorruption, draw: u64 },
    /// A block of a closed segment is permanently corrupted.
    RotSegment { partition: usize, harm: PageCorruption, draw: u64 },
    /// Operations stop failing, and the temporarily unreadable blocks become readable.
    Heal,
}

impl DiskFaultEvent {
    pub(super) fn draw(random: &mut Random) -> DiskFaultEvent {
        match random.within(0..10) {
            0 => DiskFaultEvent::Errors { ppm: random.within(0..300_000) as u32, only: Some(DiskOp::Read) },
            1 => {
                let only = random.coin().then(|| OPERATIONS[random.index(OPERATIONS.len())]);
                DiskFaultEvent::Errors { ppm: random.within(0..100_000) as u32, only }
            }
            2..5 => DiskFaultEvent::Hide { blocks: random.within(1..6) as usize, draw: random.bits() },
            5..7 => DiskFaultEvent::OfflineCorruption {
                harm: PageCorruption::ALL[random.index(PageCorruption::ALL.len())],
                draw: random.bits(),
            },
            // Do not inject corruption that the engine cannot detect: another partition's batch with the same
            // offsets, or a raised offset in a compacted log. See `docs/internals/storage.md`.
            7 if random.coin() => {
                let partition = draw_uncompacted(random);
                let harm =
                    [PageCorruption::Bit, PageCorruption::Zeros, PageCorruption::Unreadable][random.index(3)];
                DiskFaultEvent::RotSegment { partition, harm, draw: random.bits() }
            }
            _ => DiskFaultEvent::Heal,
        }
    }

    pub(super) fn happen(&self, world: &World) {
        match *self {
            DiskFaultEvent::Errors { ppm, only } => {
                world.faults(|f| (f.eio_ppm, f.eio_ops) = (ppm, only.into_iter().collect()));
            }
            DiskFaultEvent::Hide { blocks, draw } => {
                let random = &mut Random::new(draw);
                let is_read = |name: &str| name.ends_with(".log") || is_beside(name);
                for (file, block) in (0..blocks).filter_map(|_| any_block(world, random, is_read)) {
                    world.note(&[8], || format!("block {block} of {file} is hidden"));
                    world.faults(|f| {
                        f.bad_blocks.entry(FileName::new(file)).or_default().extend([block as u64])
                    });
                }
            }
            DiskFaultEvent::OfflineCorruption { harm, draw } => rot(world, harm, draw, is_beside),
            DiskFaultEvent::RotSegment { partition, harm, draw } => {
                let dir = dir_of(&key_of(partition));
                let is_segment = |name: &str| name.starts_with(&dir) && name.ends_with(".log");
                let active =
                    world.files(is_segment).into_iter().map(|(name, _)| name).max().unwrap_or_default();
                rot(world, harm, draw, |name| is_segment(name) && name != active);
            }
            DiskFaultEvent::Heal => world.faults(|f| {
                f.eio_ppm = 0;
                f.bad_blocks.clear();
            }),
        }
    }
}

/// Returns whether a read may fail permanently. That is the case if a segment of the partition is corrupt, or the
/// producer snapshot of the first segment, which cannot be rebuilt.
pub(super) fn is_lasting(world: &World, key: &PartitionKey, error: &FetchError) -> bool {
    let dir = dir_of(key);
    let is_segment = |name: &str| name.starts_with(&dir) && name.ends_with(".log");
    let is_first_snapshot = |file: &FileName| {
        let first = world.files(is_segment).into_iter().map(|(name, _)| name).min();
        first.is_some_and(|log| log.replace(".log", ".snapshot") == file.as_str())
    };
    match error {
        FetchError::Disk(error) if is_first_snapshot(&error.file) => !world.damaged(&error.file).is_empty(),
        _ => world.is_damaged(is_segment),
    }
}

fn rot(world: &World, harm: PageCorruption, draw: u64, pick: impl Fn(&str) -> bool) {
    let Some((file, block)) = any_block(world, &mut Random::new(draw), pick) else { return };
    if world.harm(&file, block, harm) {
        world.note(&[8], || format!("block {block} of {file} is damaged"));
    }
}

fn is_beside(name: &str) -> bool {
    BESIDE.iter().any(|end| name.ends_with(end)) || name.contains("/map-")
}

fn any_block(world: &World, random: &mut Random, pick: impl Fn(&str) -> bool) -> Option<(String, usize)> {
    let mut files = world.files(pick);
    files.retain(|(_, bytes)| !bytes.is_empty());
    let (file, bytes) = (!files.is_empty()).then(|| files.swap_remove(random.index(files.len())))?;
    Some((file, random.index(bytes.len().div_ceil(BLOCK))))
}
