//! Reads segments that have deferred ranges: blocks that are still only in journal files, because the broker
//! postponed copying them to the segment.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use base::PartitionKey;
use base::io::{BLOCK, FileName};
use runtime::ReadOnlyDisk;
use storage::journal::{FileHeader, file_name, file_number};
use storage::log::cleaner::Swap;
use storage::log::names::SegmentFile;
use storage::partition::DeferredRange;
use storage::shard::{JournalMap, RetainedFile};

use super::checkpoints::{Checkpoints, journaled_states};
use super::files::{core_dirs, files, read_small};

/// The cache of journal maps, which locate the batches in a journal file, is cleared when it has this many entries.
/// The map of a 64 MiB journal file takes at most about 256 KiB.
const CACHED_MAPS_MAX: usize = 1024;

/// Opens segment files. If a segment is inside a data directory, the opener also finds the segment's blocks that are
/// still only in journal files.
#[derive(Default)]
pub(super) struct SegmentOpener {
    root: PathBuf,
    /// The deferred ranges of each segment file, with the core whose journal holds them.
    ranges: BTreeMap<PathBuf, Vec<(u16, PartitionKey, DeferredRange)>>,
    /// Journal files by core and incarnation.
    journals: BTreeMap<(u16, u64), PathBuf>,
    maps: BTreeMap<(u16, u64), JournalMap>,
}

/// The full contents of a segment, including the blocks that have not been copied from the journal yet.
pub(super) struct SegmentBytes {
    /// The length of the segment.
    pub(super) len: u64,
    /// The number of bytes that come from journal files.
    pub(super) deferred: u64,
    pieces: VecDeque<Piece>,
    open: Option<(PathBuf, File)>,
}

/// A contiguous byte range of one file. If `file` is `None`, the range reads as zeros, which fail verification.
struct Piece {
    file: Option<PathBuf>,
    at: u64,
    bytes: u64,
}

impl SegmentOpener {
    /// Opens the `.log` file at `path`.
    pub(super) fn open(&mut self, path: &Path) -> anyhow::Result<SegmentBytes> {
        let path = fs::canonicalize(path)?;
        // A segment's path is `<root>/topics/<topic>/<partition>/<file>`.
        let root = path.ancestors().nth(4).filter(|root| *root != self.root && root.join("cores").is_dir());
        if let Some(root) = root {
            *self = SegmentOpener::load(root)?;
        }
        let mut segment = SegmentBytes { len: 0, deferred: 0, pieces: VecDeque::new(), open: None };
        for (core, key, range) in self.ranges.get(&path).cloned().unwrap_or_default() {
            segment.extend_to(range.start, Some(&path), segment.len);
            self.add_range(&mut segment, core, key, &range)?;
        }
        segment.extend_to(fs::metadata(&path)?.len(), Some(&path), segment.len);
        Ok(segment)
    }

    fn load(root: &Path) -> anyhow::Result<SegmentOpener> {
        let mut opener = SegmentOpener { root: root.to_owned(), ..SegmentOpener::default() };
        let (disk, mut newest, mut swaps) = (ReadOnlyDisk::new(root), BTreeMap::new(), Vec::new());
        for (core, dir) in core_dirs(root)? {
            let checkpoints = Checkpoints::read(&dir)?;
            let journaled = journaled_states(&disk, core, &checkpoints.included());
            let checkpoint = checkpoints.newest.unwrap_or_default();
            opener.find_journals(core, &dir, &checkpoint.retained)?;
            for state in checkpoint.partitions.into_iter().chain(journaled) {
                if newest.get(&state.key).is_none_or(|(generation, _, _)| *generation < state.generation) {
                    newest.insert(state.key, (state.generation, core, state.deferred));
                }
            }
            let swap = read_small(&dir.join("swap")).ok().and_then(|bytes| Swap::decode(&bytes).ok());
            swaps.extend(swap.filter(|swap| swap.segment.is_some()));
        }
        for (key, (_, core, deferred)) in newest {
            let is_compacted =
                |base| swaps.iter().any(|swap| swap.key == key && (swap.base..swap.end).contains(&base));
            for range in deferred.as_slice().iter().filter(|range| !is_compacted(range.segment)) {
                let file = FileName::partition_dir(key).join(SegmentFile::Log.name(range.segment));
                opener.ranges.entry(disk.path(&file)).or_default().push((core, key, *range));
            }
        }
        Ok(opener)
    }

    /// Finds a core's journal files, including those renamed as corrupt. Each file's incarnation comes from the
    /// checkpoint, or else from the file's header.
    fn find_journals(&mut self, core: u16, dir: &Path, retained: &[RetainedFile]) -> anyhow::Result<()> {
        let listed: BTreeMap<_, _> =
            retained.iter().map(|file| (file_name(file.number), file.incarnation)).collect();
        for path in files(dir)? {
            let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
            let name = name.trim_start_matches("damaged-");
            let from_header = || {
                file_number(name)?;
                let mut block = [0; BLOCK];
                File::open(&path).and_then(|mut file| file.read_exact(&mut block)).ok()?;
                FileHeader::read(&block).map(|header| header.incarnation())
            };
            if let Some(incarnation) = listed.get(name).copied().or_else(from_header) {
                self.journals.insert((core, incarnation), path);
            }
        }
        Ok(())
    }

    fn add_range(
        &mut self,
        segment: &mut SegmentBytes,
        core: u16,
        key: PartitionKey,
        range: &DeferredRange,
    ) -> anyhow::Result<()> {
        for (&id, journal) in
            self.journals.range((core, range.first.incarnation)..=(core, range.last.incarnation))
        {
            if self.maps.len() >= CACHED_MAPS_MAX {
                self.maps.clear();
            }
            let map = match self.maps.entry(id) {
                Entry::Occupied(cached) => cached.into_mut(),
                Entry::Vacant(vacant) => vacant.insert(load_map(journal, id.1)?),
            };
            for batch in
                map.batches(key, range).iter().take_while(|batch| u64::from(batch.position) < range.end)
            {
                segment.extend_to(batch.position.into(), None, 0);
                let at = batch.journal_position + (segment.len - u64::from(batch.position));
                segment.extend_to(batch.end().min(range.end), Some(journal), at);
            }
        }
        segment.extend_to(range.end, None, 0);
        segment.deferred += range.end - range.start;
        Ok(())
    }
}

/// Reads the map that locates the batches in a journal file. If the map is missing or invalid, rebuilds it from the
/// file's frames.
fn load_map(journal: &Path, incarnation: u64) -> anyhow::Result<JournalMap> {
    let saved = read_small(&journal.with_file_name(JournalMap::file_name(incarnation))).ok();
    if let Some(map) = saved.and_then(|bytes| JournalMap::decode(&bytes, incarnation)) {
        return Ok(map);
    }
    let (bytes, mut map, mut at) = (fs::read(journal)?, JournalMap::new(incarnation), BLOCK);
    while at < bytes.len() {
        at += map.add_frame(at as u64, &bytes[at..]).unwrap_or(BLOCK);
    }
    Ok(map)
}

impl SegmentBytes {
    /// Extends the segment to length `end`, unless it is already that long, with the bytes of `file` from `at` on.
    fn extend_to(&mut self, end: u64, file: Option<&Path>, at: u64) {
        if end > self.len {
            self.pieces.push_back(Piece { file: file.map(Path::to_owned), at, bytes: end - self.len });
            self.len = end;
        }
    }
}

impl Read for SegmentBytes {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let Some(piece) = self.pieces.front_mut() else { return Ok(0) };
        let wanted = out.len().min(piece.bytes as usize);
        let mut read = 0;
        if let Some(path) = &piece.file {
            let (_, file) = match &mut self.open {
                Some(open) if open.0 == *path => open,
                other => other.insert((path.clone(), File::open(path)?)),
            };
            read = file.read_at(&mut out[..wanted], piece.at)?;
        }
        if read == 0 {
            out[..wanted].fill(0);
            read = wanted;
        }
        piece.at += read as u64;
        piece.bytes -= read as u64;
        self.pieces.pop_front_if(|piece| piece.bytes == 0);
        Ok(read)
    }
}
