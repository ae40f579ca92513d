//! Verifies a whole data directory, by replaying the journals in memory on top of the checkpoints.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::path::{Path, PathBuf};

use ::storage::journal::{EntryKind, JournalEntry, LogEnd, PerLane};
use ::storage::log::names::SegmentFile;
use ::storage::log::segments::{Applied, BatchLocation};
use ::storage::partition::PartitionState;
use ::storage::shard::{
    CheckpointCoverage, Discrepancy, DiscrepancyKind, JournalReader, LossPolicy, ReadFrame, RecoveryError,
    check_directory, read_extent_blocks,
};
use base::io::FileName;
use base::{CoreId, LeaderEpoch, Now, Offset, PartitionKey};
use futures_util::FutureExt;
use metadata::storage::LogFileEnd;
use metadata::{Image, MoveIntent, storage};
use runtime::ReadOnlyDisk;
use server::StoredDirs;

use super::Report;
use super::partition::{ExpectedSegment, Overlay, verify_segment, verify_small_files};
use super::swap::swap;
use crate::log::backlog::SegmentOpener;
use crate::log::checkpoints::{Checkpoints, journaled_states};
use crate::log::files::{core_dirs, data_dirs, files, listed_data_dirs, read_small};
use crate::log::lines::LinePrinter;

/// A partition's state from its checkpoint, updated by replaying the journal.
pub(super) struct ReplayedPartition {
    core: u16,
    pub(super) state: PartitionState,
    /// The log start offset after journal replay. Files below it may have been deleted.
    log_start: Offset,
    pub(super) head: ::storage::log::Segments,
    broken: bool,
    /// Whether replay of this partition stopped at a torn extent, which is a batch that was written directly to the
    /// segment but never flushed.
    ended: bool,
    /// The base offset of a compacted segment whose swap was committed. After a crash, the files at that offset may
    /// still be those of the old segment.
    pub(super) swapped: Option<Offset>,
}

/// Checks the metadata, and then each of the comma-separated directories.
pub(super) fn verify_data_dirs<W: Write>(
    list: &Path,
    report: &mut Report,
    out: &mut LinePrinter<W>,
) -> anyhow::Result<()> {
    let dirs = data_dirs(list)?;
    let image = image(&dirs.metadata, report, out)?;
    for (path, what) in dirs.stale(image.position().index) {
        report.damage(out, &path.display().to_string(), None, &what)?;
    }
    for (root, hosted) in assignments(&dirs, &image)? {
        verify_data_dir(&root, &hosted, report, out)?;
    }
    Ok(())
}

/// Describes the missing, shortened and stale files in a stopped broker's comma-separated directories. Unlike
/// `verify`, it reads no segment.
pub(crate) fn missing_files(list: &Path) -> anyhow::Result<Vec<String>> {
    let (mut all, mut out) = (Vec::new(), LinePrinter::new(std::io::sink(), false));
    let dirs = listed_data_dirs(list)?;
    let image = image(&dirs.metadata, &mut Report::default(), &mut out)?;
    for (path, _) in dirs.stale(image.position().index) {
        all.push(format!("{} is older than the broker's other files", path.display()));
    }
    for (root, hosted) in assignments(&dirs, &image)? {
        all.extend(discrepancies(&root, &hosted)?.iter().map(|found| format!("{}/{found}", root.display())));
    }

    // A discrepancy counts even if the list is incomplete, because a broker can start without a directory.
    if all.is_empty() {
        StoredDirs::require_all(&dirs.paths())?;
    }
    Ok(all)
}

fn discrepancies(root: &Path, hosted: &BTreeSet<PartitionKey>) -> Result<Vec<Discrepancy>, RecoveryError> {
    check_directory(&ReadOnlyDisk::new(root), hosted).now_or_never().expect("a read-only disk never waits")
}

/// Each directory, with the partitions that the metadata assigns to it.
fn assignments(dirs: &StoredDirs, image: &Image) -> anyhow::Result<Vec<(PathBuf, BTreeSet<PartitionKey>)>> {
    let intents = MoveIntent::list(&ReadOnlyDisk::new(&dirs.metadata)).now_or_never();
    let intents = intents.expect("a read-only disk never waits")?;
    let mut all = Vec::new();
    for (root, id) in &dirs.all {
        let partitions = image.topics().flat_map(|topic| topic.keyed());
        let hosted = partitions.filter(|(_, state)| {
            dirs.node.is_none_or(|node| {
                state.replicas.contains(&node) && Some(state.directory_on(node, &intents)) == *id
            })
        });
        all.push((root.clone(), hosted.map(|(key, _)| key).collect()));
    }
    Ok(all)
}

/// Checks the checkpoints, journals and segments of one directory.
fn verify_data_dir<W: Write>(
    root: &Path,
    hosted: &BTreeSet<PartitionKey>,
    report: &mut Report,
    out: &mut LinePrinter<W>,
) -> anyhow::Result<()> {
    let cores = core_dirs(root)?;
    let mut known: BTreeMap<PartitionKey, ReplayedPartition> = BTreeMap::new();
    let mut included = Vec::new();
    for (core, dir) in &cores {
        let checkpoints = Checkpoints::read(dir)?;
        checkpoints.tell(report, out)?;
        included.push(checkpoints.included());
        for state in checkpoints.newest.into_iter().flat_map(|checkpoint| checkpoint.partitions) {
            let newer = known.get(&state.key).is_none_or(|held| held.state.generation < state.generation);
            if newer && hosted.contains(&state.key) {
                known.insert(state.key, ReplayedPartition::new(*core, state));
            }
        }
    }
    for key in hosted {
        // A partition created after the checkpoint exists only in a journal. That can be any core's journal, so
        // `u16::MAX` stands for an unknown core.
        known
            .entry(*key)
            .or_insert_with(|| ReplayedPartition::new(u16::MAX, PartitionState::new(*key, LeaderEpoch(0))));
    }
    for (_, dir) in &cores {
        swap(root, dir, &mut known, report, out)?;
    }
    let disk = ReadOnlyDisk::new(root);
    for ((core, _), included) in cores.iter().zip(&included) {
        for state in journaled_states(&disk, *core, included) {
            if known.get(&state.key).is_some_and(|held| held.state.generation < state.generation) {
                known.insert(state.key, ReplayedPartition::new(*core, state));
            }
        }
    }
    for ((core, _), included) in cores.iter().zip(included) {
        overlay(&disk, *core, included, &mut known, report, out)?;
    }
    let mut opener = SegmentOpener::default();
    for known in known.values() {
        verify_partition(root, known, &mut opener, report, out)?;
    }
    let found = match discrepancies(root, hosted) {
        // The unsupported format has already been reported above.
        Err(RecoveryError::NewerFormat(_)) => Vec::new(),
        found => found?,
    };
    for Discrepancy { file, kind } in found {
        // Skip the files of known segments, because verifying each segment has already reported a missing or short
        // file.
        if kind == DiscrepancyKind::Unlisted || SegmentFile::parse(file.base()).is_none() {
            report.damage(out, &disk.path(&file).display().to_string(), None, &format!("{file} {kind}"))?;
        }
    }
    Ok(())
}

impl ReplayedPartition {
    fn new(core: u16, state: PartitionState) -> ReplayedPartition {
        ReplayedPartition {
            core,
            log_start: state.log_start,
            head: state.segments.clone(),
            state,
            broken: false,
            ended: false,
            swapped: None,
        }
    }

    /// Returns whether journal entries from `core` apply to the partition. Their `generation` must equal the
    /// partition's ownership generation, which is raised to invalidate older entries.
    fn takes(&self, core: u16, generation: u32) -> bool {
        let is_here = self.core == core || self.core == u16::MAX;
        let is_open = !self.broken && !self.ended && !self.state.quarantined;
        is_here && is_open && generation == self.state.generation
    }
}

/// Loads the metadata image, up to the first unreadable entry.
pub(in crate::log) fn image<W: Write>(
    root: &Path,
    report: &mut Report,
    out: &mut LinePrinter<W>,
) -> anyhow::Result<Image> {
    let dir = root.join("meta");
    let snapshot = dir.join("snapshot");
    let mut image = Image::default();
    if snapshot.exists() {
        match storage::decode_snapshot(&read_small(&snapshot)?) {
            Ok(read) => image = read,
            Err(error) => {
                report.damage(out, &snapshot.display().to_string(), None, &error.to_string())?;
            }
        }
    }
    let mut entries = Vec::new();
    let logs = if dir.exists() { files(&dir)? } else { Vec::new() };
    for path in logs {
        if !path.file_name().is_some_and(|n| n.to_string_lossy().starts_with("log-")) {
            continue;
        }
        let file = path.display().to_string();
        let scan = match storage::scan(&read_small(&path)?) {
            Ok(scan) => scan,
            Err(error) => {
                report.damage(out, &file, None, &error.to_string())?;
                continue;
            }
        };
        if let LogFileEnd::Damaged { at, .. } = scan.verdict {
            report.damage(out, &file, Some(at), "acknowledged metadata is corrupt")?;
        }
        // A later log file can overwrite the last entries of an earlier one.
        if let Err(error) = storage::join(&mut entries, scan.entries) {
            report.damage(out, &file, None, &error.to_string())?;
        }
    }
    let (mut index, file) = (image.position().index, dir.display().to_string());
    for entry in entries {
        if entry.position.index <= index {
            continue;
        }
        if entry.position.index != index + 1 {
            let what =
                format!("gap in the metadata log: entry {} follows entry {index}", entry.position.index);
            report.damage(out, &file, None, &what)?;
        }
        index = entry.position.index;
        for record in &entry.records {
            if let Err(error) = image.apply(record) {
                report.damage(out, &file, None, &error.to_string())?;
            }
        }
        image.advance(entry.position);
    }
    Ok(image)
}

/// Reads a core's journal with the engine's own reader, and applies it to the partitions in memory.
///
/// This cannot use [`storage::shard::recover`]. Recovery stops at the first error, whereas verification must report
/// all of them. Recovery also writes the data that it replays, which would have to be kept in memory.
fn overlay<W: Write>(
    disk: &ReadOnlyDisk,
    core: u16,
    mut included: CheckpointCoverage,
    known: &mut BTreeMap<PartitionKey, ReplayedPartition>,
    report: &mut Report,
    out: &mut LinePrinter<W>,
) -> anyhow::Result<()> {
    loop {
        let replayed = replay(disk, core, &included, known, report, out).now_or_never();
        let Err(error) = replayed.expect("a read-only disk never waits") else { return Ok(()) };
        // Report the error that would stop recovery, skip the affected part, and verify the rest.
        let (file, at, what) = match error.downcast()? {
            RecoveryError::JournalGap { core, lane, included: end, first } => {
                included.up_to[lane] = first - 1;
                let what = format!(
                    "the journal begins with frame {first}, but the newest valid checkpoint ends at \
                     frame {end}: the frames in between are missing"
                );
                (FileName::core_dir(core), None, what)
            }
            RecoveryError::JournalHeader(file) => {
                disk.leave_out(file.clone());
                (file, Some(0), "the journal header and first frame are both corrupt".to_owned())
            }
            RecoveryError::NewerFormat(file) => {
                disk.leave_out(file.clone());
                (file, Some(0), "the journal has an unsupported newer format".to_owned())
            }
            other => return Err(other.into()),
        };
        report.damage(out, &disk.path(&file).display().to_string(), at, &what)?;
    }
}

async fn replay<W: Write>(
    disk: &ReadOnlyDisk,
    core: u16,
    included: &CheckpointCoverage,
    known: &mut BTreeMap<PartitionKey, ReplayedPartition>,
    report: &mut Report,
    out: &mut LinePrinter<W>,
) -> anyhow::Result<()> {
    let mut reader = JournalReader::open(disk, CoreId(core), included, LossPolicy::Refuse).await?;
    let mut unflushed = PerLane([false; 2]);
    while let Some((lane, frame)) = reader.next().await? {
        match frame {
            ReadFrame::Frame { view, is_flushed: proven, .. } => {
                report.frames += 1;
                for entry in view.entries() {
                    for end in entry.log_ends().iter().filter(|_| !unflushed[lane]) {
                        check_journaled_log_end(core, end, known, report, out)?;
                    }
                    if holds(disk, core, &entry, proven, known, report, out).await? {
                        apply(core, &entry, known, report, out)?;
                    }
                }
            }
            ReadFrame::Corrupt { file, position, .. } => {
                let what = "a flushed journal frame is corrupt";
                report.damage(out, &disk.path(&file).display().to_string(), Some(position), what)?;
            }
            // Missing frames of relaxed topics are not corruption if they were never flushed.
            ReadFrame::Unflushed { .. } => unflushed[lane] = true,
        }
    }
    let ends = reader.end().0;
    for file in ends.iter().flat_map(|end| &end.headers_corrupt) {
        let file = disk.path(file).display().to_string();
        let what = "the journal header is corrupt: recovery uses the first frame instead";
        out.line("torn", "Corrupt header", &[("file", file.into()), ("what", what.into())])?;
    }
    if ends.iter().any(|end| end.torn || end.has_partial_frame) {
        let what = "the journal ends with frames that were never flushed: recovery discards them";
        out.line("torn", "Journal", &[("core", core.into()), ("what", what.into())])?;
    }
    Ok(())
}

/// Returns whether a journal entry should be applied. For an extent, which is a batch written directly to its
/// segment, this verifies the segment blocks. Invalid blocks are reported as corrupt if a flush mark proves that they
/// were durable. Otherwise they are a torn write, and the partition's log ends there, as in recovery.
async fn holds<W: Write>(
    disk: &ReadOnlyDisk,
    core: u16,
    entry: &JournalEntry<'_>,
    proven: bool,
    known: &mut BTreeMap<PartitionKey, ReplayedPartition>,
    report: &mut Report,
    out: &mut LinePrinter<W>,
) -> anyhow::Result<bool> {
    let place = &entry.place;
    let (Some(extent), Some(known)) = (entry.extent(), known.get_mut(&place.key)) else { return Ok(true) };
    if !known.takes(core, place.generation) || known.head.end() != place.base_offset {
        return Ok(true);
    }
    if read_extent_blocks(disk, place, &extent).await?.is_some() {
        return Ok(true);
    }
    let file = FileName::partition_dir(place.key).join(SegmentFile::Log.name(place.segment));
    let file = disk.path(&file).display().to_string();
    if proven {
        report.damage(out, &file, Some(extent.at), "the blocks of an extent are corrupt")?;
        return Ok(true);
    }
    known.ended = true;
    let what = "an extent was never flushed: recovery truncates the partition before it";
    out.line(
        "torn",
        "Segment",
        &[("file", file.into()), ("position", extent.at.into()), ("what", what.into())],
    )?;
    Ok(false)
}

/// Checks a partition against a log end offset that the journal recorded. If the replayed log is shorter, records
/// were lost in a corrupt frame, and recovery would quarantine the partition.
fn check_journaled_log_end<W: Write>(
    core: u16,
    told: &LogEnd,
    known: &mut BTreeMap<PartitionKey, ReplayedPartition>,
    report: &mut Report,
    out: &mut LinePrinter<W>,
) -> anyhow::Result<()> {
    let (key, end) = (told.key(), told.end());
    let Some(known) = known.get_mut(&key).filter(|known| known.takes(core, told.generation())) else {
        return Ok(());
    };
    if known.head.end() < end {
        known.broken = true;
        let what = format!(
            "records are missing: the log ends at offset {}, but the journal recorded {end}",
            known.head.end()
        );
        report.damage(out, &key.to_string(), None, &what)?;
    }
    Ok(())
}

fn apply<W: Write>(
    core: u16,
    entry: &JournalEntry<'_>,
    known: &mut BTreeMap<PartitionKey, ReplayedPartition>,
    report: &mut Report,
    out: &mut LinePrinter<W>,
) -> anyhow::Result<()> {
    let place = &entry.place;
    let Some(known) = known.get_mut(&place.key) else { return Ok(()) };
    // Skip state entries (partition snapshots), because they were already applied before the replay.
    if entry.kind == EntryKind::State || !known.takes(core, place.generation) {
        return Ok(());
    }
    if entry.kind == EntryKind::LogStart {
        known.log_start = known.log_start.max(place.base_offset);
        return Ok(());
    }
    let now = Now { wall: place.appended_at, ..Now::default() };
    let at = u32::try_from(place.position).map(|position| BatchLocation { segment: place.segment, position });
    let header = entry.header();
    match (header, at) {
        (Some(header), Ok(at)) => match known.head.apply(header, at, now, u32::MAX) {
            Ok(Applied::Already) => {}
            Ok(_) => report.batches_in_journal += 1,
            Err(error) => {
                known.broken = true;
                report.damage(out, &place.key.to_string(), None, &error.to_string())?;
            }
        },
        _ => report.damage(
            out,
            &place.key.to_string(),
            None,
            "a journal entry has an invalid batch header or position",
        )?,
    }
    Ok(())
}

fn verify_partition<W: Write>(
    root: &Path,
    known: &ReplayedPartition,
    opener: &mut SegmentOpener,
    report: &mut Report,
    out: &mut LinePrinter<W>,
) -> anyhow::Result<()> {
    report.partitions += 1;
    let state = &known.state;
    if state.quarantined {
        let what = "the partition is quarantined because its log could not be fully recovered";
        report.damage(out, &state.key.to_string(), None, what)?;
    }
    let dir = root.join(FileName::partition_dir(state.key).as_str());
    let (segments, active) = (&state.segments, state.segments.active());
    for segment in segments.iter() {
        let end = segments.end_of(segment.base);
        let dropped = end <= known.log_start && segment.base != active.base;
        let untouched = segment.bytes == 0;
        if untouched || (dropped && !dir.join(SegmentFile::Log.name(segment.base)).exists()) {
            continue;
        }
        let mut expected = ExpectedSegment {
            size_and_end: Some((u64::from(segment.bytes), end)),
            cleaned: known.swapped == Some(segment.base),
            gaps: state.gaps || known.swapped.is_some(),
            epochs: Some(state.epochs.clone()),
            closed: segment.base != active.base,
            ..ExpectedSegment::file(segment.base)
        };
        if segment.base == active.base {
            let laid = |(at, bytes): (u64, &[u8])| Some(Overlay { at, bytes: bytes.to_vec() });
            let aligned = u64::from(segment.bytes).saturating_sub(state.open.len() as u64);
            expected.log = laid((aligned, &state.open));
            expected.offsets = laid(state.index.offsets.unwritten());
            expected.times = laid(state.index.times.unwritten());
        }
        verify_segment(&dir, &expected, opener, report, out)?;
    }
    if dir.exists() { verify_small_files(&dir, report, out) } else { Ok(()) }
}
