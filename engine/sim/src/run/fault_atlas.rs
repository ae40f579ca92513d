//! The fault atlas: the disk corruption that a run injects, and the losses that it may cause.
//!
//! | corrupt file | pages | allowed consequence |
//! |---|---|---|
//! | journal | frames that a later frame's flush mark covers and no later file lists as unflushed; pages that recovery never reads | loss of those batches and all later ones of their partitions, reported at every start; no offset is reused |
//! | checkpoint | any | startup fails; or reported loss of the data written since the older checkpoint |
//! | segment | any | the batches in and around the page are quarantined |
//! | retained journal file | frames with deferred batches | the same as corruption of those batches in their segments |
//! | index or map | any | none |
//!
//! The last durable frame with a batch is corrupted too, whatever the flush marks say, if the machine was idle before it
//! stopped. Without that pause, recovery could not distinguish its corruption from an unacknowledged frame torn by a
//! power loss. A broker that treated torn frames as corrupt would often fail to start after a power loss.

use std::collections::BTreeSet;

use base::PartitionKey;
use base::io::{BLOCK, FileName};
use sim_machine::PageCorruption;
use sim_machine::random::Random;
use sim_machine::world::World;
use storage::journal::{FileHeader, Lane, file_number};
use storage::log::CorruptRange;

use super::plan::{CorruptionTarget, OfflineCorruption};
use super::stored_journal::{SegmentPages, StoredBacklog, core_dirs, covered_files, frames};

/// One in this many journal corruptions hits a page that recovery never reads.
const UNREAD_EVERY: u64 = 4;

/// The corruption injected so far while the machine was down.
#[derive(Default)]
pub(super) struct FaultAtlas {
    /// The partitions with entries in a corrupt frame.
    suspects: BTreeSet<PartitionKey>,
    journals: u64,
    checkpoints: u64,
    /// Corrupted journal pages that held deferred records.
    pub(super) backlog_pages: u64,
    /// Whether one of those pages is unreadable. Its file may later be reused, and is then set aside by recovery.
    pub(super) has_unreadable_backlog_page: bool,
}

/// A page of a file, and the partitions whose batches it holds.
struct PageLocation {
    file: String,
    page: usize,
    keys: BTreeSet<PartitionKey>,
    /// The segment pages whose write is deferred, and whose data is therefore read from the journal frame that
    /// contains this page.
    deferred: Vec<SegmentPages>,
}

impl PageLocation {
    fn new(file: &str, page: usize) -> PageLocation {
        PageLocation { file: file.to_owned(), page, keys: BTreeSet::new(), deferred: Vec::new() }
    }
}

impl FaultAtlas {
    /// Corrupts a page of the requested kind, if there is one, and describes its location.
    pub(super) fn damage(&mut self, world: &World, rot: &OfflineCorruption) -> Option<String> {
        let mut random = Random::new(rot.draw);
        let place = match rot.part {
            CorruptionTarget::Journal => journal_page(world, &mut random, false)?,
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
        self.corrupt(world, rot, place)
    }

    /// Like [`Self::damage`], for the last durable frame with a batch. The machine must have been idle before it stopped.
    pub(super) fn damage_last_frame(&mut self, world: &World, rot: &OfflineCorruption) -> Option<String> {
        self.corrupt(world, rot, journal_page(world, &mut Random::new(rot.draw), true)?)
    }

    fn corrupt(&mut self, world: &World, rot: &OfflineCorruption, place: PageLocation) -> Option<String> {
        if !world.harm(&place.file, place.page, rot.harm) {
            return None;
        }
        self.journals += u64::from(rot.part == CorruptionTarget::Journal);
        self.checkpoints += u64::from(rot.part == CorruptionTarget::Checkpoint);
        self.backlog_pages += u64::from(!place.deferred.is_empty());
        self.has_unreadable_backlog_page |=
            !place.deferred.is_empty() && rot.harm == PageCorruption::Unreadable;
        place.deferred.into_iter().for_each(|(segment, pages)| world.mark_corrupt(&segment, pages));
        self.suspects.extend(place.keys);
        Some(format!("page {} of {}", place.page, place.file))
    }

    /// Returns whether a journal or checkpoint was corrupted, which startup may report or fail on.
    pub(super) fn has_any(&self) -> bool {
        self.journals + self.checkpoints > 0
    }

    /// Returns whether a partition may lose acknowledged records and reuse their offsets.
    pub(super) fn may_reuse_offsets(&self) -> bool {
        self.checkpoints > 0
    }

    /// Returns whether a partition may have lost data to the injected corruption. That is the case if a corrupt
    /// journal frame held its entries. It is also the case if a checkpoint is corrupt, because the journal files that
    /// the older checkpoint needs may have been reused.
    pub(super) fn is_suspect(&self, key: &PartitionKey) -> bool {
        self.checkpoints > 0 || self.suspects.contains(key)
    }
}

/// Returns the path of a partition's directory.
pub(super) fn dir_of(key: &PartitionKey) -> String {
    format!("{}/", FileName::partition_dir(*key))
}

/// Checks that a quarantined range contains a corrupt page, and extends at most `most` bytes beyond the last such
/// page.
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
    // The broker finds the end of a quarantined range in the index, so allow a longer range if the index is corrupt
    // too.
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

/// Picks a journal page from a frame with batches that are not yet in their segments, in a file that recovery does
/// not replay.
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

/// Picks a page of the durable or the relaxed journal whose loss recovery must detect. With `is_last_frame`, it is a
/// page of the last durable frame with a batch.
fn journal_page(world: &World, random: &mut Random, is_last_frame: bool) -> Option<PageLocation> {
    let dir = choose(core_dirs(world), random)?;
    let lane_of = |name: &str| file_number(name.strip_prefix(&dir)?).map(Lane::of_file);
    let lane = match is_last_frame {
        true => Some(Lane::Durable),
        false => lane_of(&choose(world.file_names(|name| lane_of(name).is_some()), random)?),
    };
    let (files, backlog) = (world.files(|name| lane_of(name) == lane), StoredBacklog::read(world, &dir));
    let (mut framed, mut unread, mut mark, mut headers) = (Vec::new(), Vec::new(), 0, Vec::new());
    let mut last_with_batch = 0;
    let mut flushed_later = Vec::new();

    for (file, bytes) in &files {
        let place = |page| PageLocation::new(file, page);
        let Some(header) = FileHeader::read(bytes) else { continue };
        mark = mark.max(header.first_sequence().saturating_sub(1));
        headers.push(header);
        unread.push(place(0));
        // After a process kill, recovery also reads frames that are only partly durable.
        let seen = world.as_seen(&FileName::new(file));
        let read: BTreeSet<usize> = frames(bytes).chain(frames(&seen)).flat_map(|(pages, _)| pages).collect();
        let held = bytes.chunks(BLOCK).enumerate().skip(1).filter(|(_, page)| page.iter().any(|b| *b != 0));
        unread.extend(held.map(|(page, _)| page).filter(|page| !read.contains(page)).map(place));
        for (pages, view) in frames(bytes) {
            mark = mark.max(view.header.flush_mark());
            flushed_later.extend(view.header.flushed_relaxed_frames());
            if view.entries().any(|entry| entry.header().is_some()) {
                last_with_batch = last_with_batch.max(view.header.sequence());
            }
            let keys: BTreeSet<PartitionKey> = view.entries().map(|entry| entry.place.key).collect();
            let place =
                |page| PageLocation { keys: keys.clone(), deferred: backlog.pages_in(&view), ..place(page) };
            framed.extend(pages.map(|page| (view.header.sequence(), place(page))));
        }
    }

    if is_last_frame {
        framed.retain(|(sequence, _)| *sequence == last_with_batch);
        return choose(framed, random).map(|(_, place)| place);
    }

    let promised = |sequence| {
        let is_flushed = sequence <= mark && !headers.iter().any(|h| h.was_unflushed(sequence));
        is_flushed || flushed_later.iter().any(|range| range.contains(&sequence))
    };
    let all: BTreeSet<u64> = framed.iter().map(|(sequence, _)| *sequence).collect();
    framed.retain(|(sequence, _)| promised(*sequence) && all.contains(&(sequence + 1)));
    if random.within(0..UNREAD_EVERY) == 0 && !unread.is_empty() || framed.is_empty() {
        return choose(unread, random);
    }
    choose(framed, random).map(|(_, place)| place)
}
