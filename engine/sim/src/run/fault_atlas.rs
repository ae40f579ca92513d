//! The fault atlas: what a run damages on its disk, and what that may cost.
//!
//! | damaged | which pages | what it may cost |
//! |---|---|---|
//! | a journal | of frames with another behind them whose flush mark covers them, and which no later file calls unflushed; and what no start reads | those batches and what follows of their partitions, told by every start from then on; no offset is given again |
//! | a checkpoint | any | the start; or what was written since the older one, told |
//! | a segment | any | the batches in and around the page, fenced |
//! | a retained journal file | of frames with deferred batches | the same as corruption of those batches in their segments |
//! | an index or a map | any | nothing |
//!
//! The frame that was flushed last is spared: its bytes are all that says so. What a power cut tore of a frame
//! that was never acknowledged looks the same, and a broker that took it for damage would refuse to go on after
//! every other power cut.

use std::collections::BTreeSet;

use base::PartitionKey;
use base::io::{BLOCK, FileName};
use sim_machine::random::Random;
use sim_machine::world::World;
use storage::journal::{FileHeader, Lane, file_number};
use storage::log::CorruptRange;

use super::plan::{CorruptionTarget, Rot};
use super::stored_journal::{SegmentPages, StoredBacklog, core_dirs, covered_files, frames};

/// One page in so many is damaged where no start looks.
const UNREAD_EVERY: u64 = 4;

/// What was damaged so far while the machine was down.
#[derive(Default)]
pub(super) struct FaultAtlas {
    /// Partitions with something in a damaged frame.
    suspects: BTreeSet<PartitionKey>,
    journals: u64,
    checkpoints: u64,
    /// Corrupted journal pages that held deferred records.
    pub(super) backlog_pages: u64,
}

/// A page, and whose batches lie in it.
struct PageLocation {
    file: String,
    page: usize,
    keys: BTreeSet<PartitionKey>,
    /// The segment pages that are read from the page's frame.
    deferred: Vec<SegmentPages>,
}

impl PageLocation {
    fn new(file: &str, page: usize) -> PageLocation {
        PageLocation { file: file.to_owned(), page, keys: BTreeSet::new(), deferred: Vec::new() }
    }
}

impl FaultAtlas {
    /// Damages a page, if there is one of that kind. Says where.
    pub(super) fn damage(&mut self, world: &World, rot: &Rot) -> Option<String> {
        let mut random = Random::new(rot.draw);
        let place = match rot.part {
            CorruptionTarget::Journal => journal_page(world, &mut random)?,
            CorruptionTarget::Checkpoint => {
                any_page(world, &mut random, |name| name.contains("/checkpoint-"))?
            }
            CorruptionTarget::Segment => backlog_page(world, &mut random)
                .filter(|_| random.coin())
                .or_else(|| any_page(world, &mut random, |name| name.ends_with(".log")))?,
            CorruptionTarget::Index => any_page(world, &mut random, |name| {
                name.contains("/map-")
                    || [".index", ".timeindex", ".snapshot"].iter().any(|end| name.ends_with(end))
            })?,
        };
        if !world.harm(&place.file, place.page, rot.harm) {
            return None;
        }
        self.journals += u64::from(rot.part == CorruptionTarget::Journal);
        self.checkpoints += u64::from(rot.part == CorruptionTarget::Checkpoint);
        self.backlog_pages += u64::from(!place.deferred.is_empty());
        place.deferred.into_iter().for_each(|(segment, pages)| world.mark_corrupt(&segment, pages));
        self.suspects.extend(place.keys);
        Some(format!("page {} of {}", place.page, place.file))
    }

    /// Whether there is damage that a start may tell of, or refuse to go on with.
    pub(super) fn has_any(&self) -> bool {
        self.journals + self.checkpoints > 0
    }

    /// Whether a partition may end before what was promised of it, and go on there.
    pub(super) fn may_give_again(&self) -> bool {
        self.checkpoints > 0
    }

    /// Whether a damaged frame held anything of a partition, or the older checkpoint may count: the journal files
    /// behind it may be in use again.
    pub(super) fn is_suspect(&self, key: &PartitionKey) -> bool {
        self.checkpoints > 0 || self.suspects.contains(key)
    }
}

/// The directory of a partition.
pub(super) fn dir_of(key: &PartitionKey) -> String {
    format!("{}/", FileName::partition_dir(*key))
}

/// A range is fenced: there must be damage in it, and no more than `most` bytes behind that.
pub(super) fn judge(
    world: &World,
    key: &PartitionKey,
    range: &CorruptRange,
    most: u64,
) -> Result<(), String> {
    let name = |end: &str| FileName::new(format!("{}{:020}.{end}", dir_of(key), range.segment.0));
    let pages = world.damaged(&name("log"));
    let (first, end) = (range.position as usize / BLOCK, (range.end_position as usize).div_ceil(BLOCK));
    let Some(last) = pages.range(first..end).next_back() else {
        return Err(format!("intact records are fenced: {range:?}, damaged pages {pages:?}"));
    };
    let behind = u64::from(range.end_position).saturating_sub((last + 1) as u64 * BLOCK as u64);
    // Where a range ends is told by the index.
    if behind > most && world.damaged(&name("index")).is_empty() {
        return Err(format!(
            "{behind} intact bytes behind the damage are fenced: {range:?}, pages {pages:?}"
        ));
    }
    Ok(())
}

fn any_page(world: &World, random: &mut Random, pick: impl Fn(&str) -> bool) -> Option<PageLocation> {
    let mut pages = Vec::new();
    for (file, bytes) in world.files(pick) {
        let held = bytes.chunks(BLOCK).enumerate().filter(|(_, page)| page.iter().any(|b| *b != 0));
        pages.extend(held.map(|(page, _)| PageLocation::new(&file, page)));
    }
    choose(pages, random)
}

fn choose<T>(mut items: Vec<T>, random: &mut Random) -> Option<T> {
    (!items.is_empty()).then(|| items.swap_remove(random.index(items.len())))
}

/// A page of a frame with deferred batches, in a file that recovery does not replay.
fn backlog_page(world: &World, random: &mut Random) -> Option<PageLocation> {
    let mut places = Vec::new();
    for dir in core_dirs(world) {
        let (backlog, covered) = (StoredBacklog::read(world, &dir), covered_files(world, &dir));
        for (file, bytes) in world.files(|name| covered.iter().any(|file| file == name)) {
            for (pages, frame) in frames(&bytes) {
                let deferred = backlog.pages_in(&frame);
                let place =
                    |page| PageLocation { deferred: deferred.clone(), ..PageLocation::new(&file, page) };
                places.extend(pages.filter(|_| !deferred.is_empty()).map(place));
            }
        }
    }
    choose(places, random)
}

/// A page of one journal lane whose loss can be detected.
fn journal_page(world: &World, random: &mut Random) -> Option<PageLocation> {
    let dir = choose(core_dirs(world), random)?;
    let lane_of = |name: &str| file_number(name.strip_prefix(&dir)?).map(Lane::of_file);
    let lane = lane_of(&choose(world.file_names(|name| lane_of(name).is_some()), random)?);
    let (files, backlog) = (world.files(|name| lane_of(name) == lane), StoredBacklog::read(world, &dir));
    let (mut framed, mut unread, mut mark, mut headers) = (Vec::new(), Vec::new(), 0, Vec::new());
    for (file, bytes) in &files {
        let place = |page| PageLocation::new(file, page);
        let Some(header) = FileHeader::read(bytes) else { continue };
        mark = mark.max(header.first_sequence().saturating_sub(1));
        headers.push(header);
        unread.push(place(0));
        // After a kill a start reads frames of which the platter has only a part.
        let seen = world.as_seen(&FileName::new(file));
        let read: BTreeSet<usize> = frames(bytes).chain(frames(&seen)).flat_map(|(pages, _)| pages).collect();
        let held = bytes.chunks(BLOCK).enumerate().skip(1).filter(|(_, page)| page.iter().any(|b| *b != 0));
        unread.extend(held.map(|(page, _)| page).filter(|page| !read.contains(page)).map(place));
        for (pages, view) in frames(bytes) {
            mark = mark.max(view.header.flush_mark());
            let keys: BTreeSet<PartitionKey> = view.entries().map(|entry| entry.place.key).collect();
            let place =
                |page| PageLocation { keys: keys.clone(), deferred: backlog.pages_in(&view), ..place(page) };
            framed.extend(pages.map(|page| (view.header.sequence(), place(page))));
        }
    }
    let promised = |sequence| sequence <= mark && !headers.iter().any(|h| h.was_unflushed(sequence));
    let all: BTreeSet<u64> = framed.iter().map(|(sequence, _)| *sequence).collect();
    framed.retain(|(sequence, _)| promised(*sequence) && all.contains(&(sequence + 1)));
    if random.within(0..UNREAD_EVERY) == 0 && !unread.is_empty() || framed.is_empty() {
        return choose(unread, random);
    }
    choose(framed, random).map(|(_, place)| place)
}
