//! Reads a stopped machine's journal files and checkpoints, to find what corruption of a page would affect.

use std::ops::Range;

use base::PartitionKey;
use base::io::{BLOCK, FileName};
use sim_machine::world::World;
use storage::journal::{EntryKind, FILE_HEADER_BYTES, FileHeader, FrameHeader, FrameView, file_name};
use storage::partition::DeferredRange;
use storage::shard::{Checkpoint, decode_state};

/// Pages of a segment file.
pub(super) type SegmentPages = (FileName, Range<usize>);

/// The segment ranges whose write is deferred, according to any checkpoint or journaled partition state of one core.
pub(super) struct StoredBacklog(Vec<(PartitionKey, DeferredRange)>);

impl StoredBacklog {
    /// Collects the deferred ranges of one core. It reads both the flushed and the cached contents of each file,
    /// because recovery may see either.
    pub(super) fn read(world: &World, core_dir: &str) -> StoredBacklog {
        let mut states = Vec::new();
        for (name, flushed) in world.files(|name| name.starts_with(core_dir)) {
            for bytes in [flushed, world.as_seen(&FileName::new(name))] {
                states.extend(Checkpoint::decode(&bytes).into_iter().flat_map(|found| found.partitions));
                let entries = frames(&bytes).flat_map(|(_, frame)| frame.entries());
                let entries = entries.filter(|entry| entry.kind == EntryKind::State);
                states.extend(entries.filter_map(|entry| decode_state(entry.payload)));
            }
        }
        let ranges =
            states.iter().flat_map(|state| state.deferred.as_slice().iter().map(|range| (state.key, *range)));
        StoredBacklog(ranges.collect())
    }

    /// Returns the deferred segment pages whose data is stored in this journal frame. If the frame's headers are
    /// corrupt, a rebuilt index of the journal file omits the whole frame.
    pub(super) fn pages_in(&self, frame: &FrameView<'_>) -> Vec<SegmentPages> {
        let mut pages = Vec::new();
        for entry in frame.entries().filter(|entry| entry.kind == EntryKind::Batch) {
            let place = entry.place;
            for (key, range) in
                self.0.iter().filter(|(key, range)| (*key, range.segment) == (place.key, place.segment))
            {
                let start = range.start.max(place.position) as usize;
                let end = range.end.min(place.position + entry.payload.len() as u64) as usize;
                if start < end
                    && (range.first.incarnation..=range.last.incarnation)
                        .contains(&frame.header.incarnation())
                {
                    let name =
                        FileName::partition_dir(*key).join(format_args!("{:020}.log", range.segment.0));
                    pages.push((name, start / BLOCK..end.div_ceil(BLOCK)));
                }
            }
        }
        pages
    }
}

/// The directories of the cores that have a journal, each with a trailing slash.
pub(super) fn core_dirs(world: &World) -> Vec<String> {
    let names = world.file_names(|name| name.contains("/journal-"));
    let mut dirs: Vec<String> =
        names.iter().filter_map(|name| Some(format!("{}/", name.rsplit_once('/')?.0))).collect();
    dirs.dedup();
    dirs
}

/// Returns the journal files that are kept only for deferred segment writes, because the core's newest flushed
/// checkpoint covers them. Recovery must not depend on these files.
pub(super) fn covered_files(world: &World, core_dir: &str) -> Vec<String> {
    let slots = world.files(|name| name.starts_with(core_dir) && name.contains("/checkpoint-"));
    let newest =
        slots.iter().filter_map(|(_, bytes)| Checkpoint::decode(bytes)).max_by_key(|found| found.generation);
    let covered = newest.into_iter().flat_map(|found| found.retained).filter(|file| file.covered);
    covered.map(|file| format!("{core_dir}{}", file_name(file.number))).collect()
}

/// Returns the valid frames written since a journal file was last reused, each with the pages that it occupies.
pub(super) fn frames(bytes: &[u8]) -> impl Iterator<Item = (Range<usize>, FrameView<'_>)> {
    let incarnation = FileHeader::read(bytes).map(|header| header.incarnation());
    let mut at = FILE_HEADER_BYTES as usize;
    std::iter::from_fn(move || {
        while at < bytes.len() {
            let (begin, rest) = (at, &bytes[at..]);
            let claimed = FrameHeader::peek(rest).filter(|h| Some(h.incarnation()) == incarnation);
            let view = claimed.and_then(|h| FrameView::verify(rest, h.incarnation(), h.sequence()).ok());
            at += view.map_or(BLOCK, |view| view.header.disk_bytes());
            if let Some(view) = view {
                return Some((begin / BLOCK..at / BLOCK, view));
            }
        }
        None
    })
}
