//! Verifies the files of one partition.

use std::io::{BufReader, Cursor, Read, Write};
use std::path::{Path, PathBuf};

use anyhow::Context;
use base::record::BatchHeader;
use base::{LeaderEpoch, Offset};
use storage::log::index::{Entry, OffsetEntry, TimeEntry};
use storage::log::names::SegmentFile;
use storage::log::{LeaderEpochs, ProducerTable, names};

use super::Report;
use crate::log::backlog::SegmentOpener;
use crate::log::batches::{BatchScanner, SegmentItem};
use crate::log::files::{files, read_small};
use crate::log::indexes::ScannedBatches;
use crate::log::lines::LinePrinter;

/// The last bytes of a file, as stored in the checkpoint or the journal. They replace the file's own bytes from
/// position `at` onward.
#[derive(Clone, Debug)]
pub(super) struct Overlay {
    /// The file position at which the overlay starts.
    pub(super) at: u64,
    pub(super) bytes: Vec<u8>,
}

/// The expected state of a segment, according to the checkpoint and journal.
#[derive(Clone, Debug)]
pub(super) struct ExpectedSegment {
    /// The segment's base offset.
    pub(super) base: Offset,
    /// The segment's size and end offset, or `None` to accept whatever the file holds.
    pub(super) size_and_end: Option<(u64, Offset)>,
    /// The tail of the `.log` file, from the checkpoint or the journal.
    pub(super) log: Option<Overlay>,
    /// The tail of the `.index` file, from the checkpoint or the journal.
    pub(super) offsets: Option<Overlay>,
    /// The tail of the `.timeindex` file, from the checkpoint or the journal.
    pub(super) times: Option<Overlay>,
    /// Whether compaction wrote the segment. After a crash, some of its files may still have their `.cleaned` names.
    pub(super) cleaned: bool,
    /// Whether there may be offset gaps between batches.
    pub(super) gaps: bool,
    /// The partition's leader epochs, if they are known.
    pub(super) epochs: Option<LeaderEpochs>,
    /// Whether the segment is closed. Compaction may have removed its last batches, so its records can stop before
    /// its end offset.
    pub(super) closed: bool,
}

impl ExpectedSegment {
    /// Creates the expected state of a segment for which only the file is available, without a checkpoint.
    pub(super) fn file(base: Offset) -> ExpectedSegment {
        ExpectedSegment {
            base,
            size_and_end: None,
            log: None,
            offsets: None,
            times: None,
            cleaned: false,
            gaps: true,
            epochs: None,
            closed: false,
        }
    }

    fn path(&self, dir: &Path, kind: SegmentFile) -> PathBuf {
        let cleaned = dir.join(kind.cleaned_name(self.base));
        if self.cleaned && cleaned.exists() { cleaned } else { dir.join(kind.name(self.base)) }
    }

    /// Checks a batch's base offset against `due` and its leader epoch against the known epochs. Returns a
    /// description of any mismatch.
    fn misplaced(&self, header: &BatchHeader, due: Offset) -> Option<String> {
        let epochs = self.epochs.as_ref()?;
        if !self.gaps && header.base_offset() != due {
            return Some(format!("the batch has base offset {}, expected {due}", header.base_offset()));
        }
        let epoch = epochs.epoch_of(header.base_offset())?;
        let other = header.leader_epoch();
        (epoch != other).then(|| {
            let base = header.base_offset();
            format!("the batch at offset {base} has leader epoch {}, expected {}", other.0, epoch.0)
        })
    }
}

/// Verifies every segment in a directory, and the partition's auxiliary files.
pub(super) fn verify_directory<W: Write>(
    dir: &Path,
    report: &mut Report,
    out: &mut LinePrinter<W>,
) -> anyhow::Result<()> {
    report.partitions += 1;
    let mut opener = SegmentOpener::default();
    for path in files(dir)? {
        let name = path.file_name().map(|n| n.to_string_lossy().into_owned()).unwrap_or_default();
        if let Some((base, SegmentFile::Log)) = SegmentFile::parse(&name) {
            verify_segment(dir, &ExpectedSegment::file(base), &mut opener, report, out)?;
        }
    }
    verify_small_files(dir, report, out)
}

/// Verifies the auxiliary files of a partition. Recovery rebuilds these files instead of replaying the journal onto
/// them, so they only need to be well-formed.
pub(super) fn verify_small_files<W: Write>(
    dir: &Path,
    report: &mut Report,
    out: &mut LinePrinter<W>,
) -> anyhow::Result<()> {
    for path in files(dir)? {
        let name = path.file_name().map(|n| n.to_string_lossy().into_owned()).unwrap_or_default();
        let verdict = match SegmentFile::parse(&name) {
            Some((_, SegmentFile::Snapshot)) => {
                ProducerTable::decode_snapshot(&read_small(&path)?).map(|_| ())
            }
            None if name == names::LEADER_EPOCH_CHECKPOINT => {
                LeaderEpochs::decode(&read_small(&path)?).map(|_| ())
            }
            None if name == names::PARTITION_METADATA => {
                names::decode_partition_metadata(&read_small(&path)?).map(|_| ())
            }
            _ => Ok(()),
        };
        if let Err(error) = verdict {
            report.damage(out, &path.display().to_string(), Some(error.at as u64), &error.to_string())?;
        }
    }
    Ok(())
}

/// Verifies one segment. Batches must be contiguous and have valid checksums, increasing offsets and non-decreasing
/// leader epochs. Every entry of the offset index and the time index must point to a batch.
pub(super) fn verify_segment<W: Write>(
    dir: &Path,
    expected: &ExpectedSegment,
    opener: &mut SegmentOpener,
    report: &mut Report,
    out: &mut LinePrinter<W>,
) -> anyhow::Result<()> {
    report.segments += 1;
    let path = expected.path(dir, SegmentFile::Log);
    let file = path.display().to_string();
    let Some((source, end)) = open(&path, expected, opener, report)? else {
        report.damage(out, &file, None, "the file is missing or shorter than its recorded size")?;
        return Ok(());
    };
    let mut batches = BatchScanner::new(source, end, expected.base);
    let mut seen = ScannedBatches::default();
    let mut epoch = LeaderEpoch(-1);
    loop {
        let due = batches.next_offset();
        match batches.next()? {
            SegmentItem::Batch(batch) => {
                let header = batch.header();
                if let Some(what) = expected.misplaced(header, due) {
                    report.damage(out, &file, Some(batch.position), &what)?;
                }
                report.batches += 1;
                report.bytes += batch.bytes.len() as u64;
                seen.note(batch.position, header.last_offset(), header.max_timestamp());
                if !batch.is_valid() {
                    let what = format!("the batch at offset {} fails its checksum", header.base_offset());
                    report.damage(out, &file, Some(batch.position), &what)?;
                }
                // The checksum does not cover the leader epoch. If the expected epochs are unknown, at least check
                // that it never decreases.
                if expected.epochs.is_none() && header.leader_epoch() < epoch {
                    let what =
                        format!("leader epoch decreases to {} from {}", header.leader_epoch().0, epoch.0);
                    report.damage(out, &file, Some(batch.position), &what)?;
                }
                epoch = header.leader_epoch();
            }
            SegmentItem::End => break,
            SegmentItem::Unused if expected.size_and_end.is_none() => break,
            SegmentItem::Unused => {
                let what = "zeroes where a batch should be";
                report.damage(out, &file, Some(batches.position()), what)?;
                return Ok(());
            }
            SegmentItem::Broken(what) => {
                report.damage(out, &file, Some(batches.position()), what)?;
                return Ok(());
            }
        }
    }
    if let Some((_, end)) = expected.size_and_end
        && batches.next_offset() != end
        && !(expected.closed && batches.next_offset() < end)
    {
        let what = format!("the segment ends at offset {}, expected {end}", batches.next_offset());
        report.damage(out, &file, Some(batches.position()), &what)?;
    }
    let (base, offsets, times) = (expected.base, &expected.offsets, &expected.times);
    let check = |bytes: &[u8]| seen.check_offsets(base, bytes);
    let path = expected.path(dir, SegmentFile::Index);
    verify_index::<OffsetEntry, W>(&path, offsets.as_ref(), check, report, out)?;
    let check = |bytes: &[u8]| seen.check_times(base, bytes);
    let path = expected.path(dir, SegmentFile::TimeIndex);
    verify_index::<TimeEntry, W>(&path, times.as_ref(), check, report, out)
}

/// Returns a reader for the segment and the segment's length, including any tail from the checkpoint or the journal.
/// Returns `None` if the file is missing or too short.
fn open(
    path: &Path,
    expected: &ExpectedSegment,
    opener: &mut SegmentOpener,
    report: &mut Report,
) -> anyhow::Result<Option<(Box<dyn Read>, u64)>> {
    let end = expected.size_and_end.map(|(bytes, _)| bytes);
    let on_disk = match &expected.log {
        Some(overlay) => overlay.at,
        None => end.unwrap_or(0),
    };
    let overlay = expected.log.as_ref().map_or(&[][..], |o| &o.bytes).to_vec();
    if !path.try_exists().with_context(|| path.display().to_string())? {
        // A segment smaller than one block may have no file, because its only block is kept in the checkpoint or the
        // journal.
        return Ok(end
            .filter(|_| on_disk == 0)
            .map(|end| (Box::new(Cursor::new(overlay)) as Box<dyn Read>, end)));
    }
    let file = opener.open(path).with_context(|| path.display().to_string())?;
    report.backlog_bytes += file.deferred;
    let length = file.len;
    if length < on_disk {
        return Ok(None);
    }
    let reader = BufReader::with_capacity(1 << 20, file);
    Ok(Some(match end {
        Some(end) => (Box::new(reader.take(on_disk).chain(Cursor::new(overlay))), end),
        None => (Box::new(reader), length),
    }))
}

fn verify_index<E: Entry, W: Write>(
    path: &Path,
    overlay: Option<&Overlay>,
    check: impl Fn(&[u8]) -> Option<(u64, String)>,
    report: &mut Report,
    out: &mut LinePrinter<W>,
) -> anyhow::Result<()> {
    let Some(bytes) = index_bytes::<E>(path, overlay)? else {
        let what = "the index is missing or shorter than its recorded size";
        report.damage(out, &path.display().to_string(), None, what)?;
        return Ok(());
    };
    report.indexes += 1;
    if let Some((at, what)) = check(&bytes) {
        report.damage(out, &path.display().to_string(), Some(at), &what)?;
    }
    Ok(())
}

/// Reads a whole index, and replaces its tail with `overlay` if there is one. Without an overlay, trailing zeroes are
/// ignored, because Kafka preallocates the index of an active segment.
fn index_bytes<E: Entry>(path: &Path, overlay: Option<&Overlay>) -> anyhow::Result<Option<Vec<u8>>> {
    let mut bytes = if path.exists() { read_small(path)? } else { Vec::new() };
    match overlay {
        Some(overlay) => {
            if (bytes.len() as u64) < overlay.at {
                return Ok(None);
            }
            bytes.truncate(overlay.at as usize);
            bytes.extend(&overlay.bytes);
        }
        None if !path.exists() => return Ok(None),
        None => {
            let used = bytes.iter().rposition(|&b| b != 0).map_or(0, |last| last + 1);
            if bytes.len() - used >= E::BYTES {
                bytes.truncate(used.next_multiple_of(E::BYTES));
            }
        }
    }
    Ok(Some(bytes))
}
