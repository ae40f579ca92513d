//! `ringlog log export`: prints the records of a set-aside entry in the format of `consume -f json`.
//!
//! The segments are read twice, because a transaction's outcome follows its records, and an entry may have no
//! transaction index.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{BufReader, BufWriter, Write};
use std::path::{Path, PathBuf};

use anyhow::Context;
use base::Offset;
use base::record::{BatchHeader, EndMarker, HEADER_BYTES, Records, payload};
use commands::table::counted;
use storage::log::names::{DELETED_SUFFIX, SegmentFile};

use super::batches::{BatchScanner, SegmentItem, StoredBatch};
use super::dump::INFLATE_BYTES_MAX;
use super::files::files;
use super::set_aside::read_manifest;
use crate::cli::format::ConsumedRecord;

/// `ringlog log export`
#[derive(clap::Args, Clone, Debug)]
pub(super) struct ExportArgs {
    /// Path of an entry, as listed by `log set-aside`
    entry: PathBuf,
    /// Also print the records of transactions whose outcome is not in the entry, instead of failing at the end
    #[arg(long)]
    include_undecided: bool,
}

/// Prints the entry's records, and returns the number of corruptions found.
pub(super) fn export(args: &ExportArgs, to: impl Write) -> anyhow::Result<u64> {
    let manifest = read_manifest(&args.entry).with_context(|| {
        format!(
            "{} is not a set-aside entry with a valid manifest: pass a path that `log set-aside` lists with a topic, \
             or inspect the files with `log dump`",
            args.entry.display()
        )
    })?;
    let segments = segments(&args.entry)?;
    let outcomes = TransactionOutcomes::read(&segments)?;

    let mut out = BufWriter::new(to);
    let mut end = manifest.first;
    let mut exported = 0;
    let mut aborted = 0;
    let mut undecided = 0;
    let mut replaced = 0;
    let corruptions = scan(&segments, |segment, batch| {
        let header = batch.header();
        end = end.max(header.next_offset());
        if header.attributes().is_control() {
            return Ok(());
        }

        let is_committed = outcomes.is_committed(header);
        let records = payload(&batch.bytes, INFLATE_BYTES_MAX)?;
        for record in Records::of(header, &records) {
            let record = &record?;
            // The partition still has the earlier records, unless an interrupted compaction took their segment.
            if record.offset < manifest.first {
                replaced += u64::from(segment.is_replaced);
                continue;
            }

            match is_committed {
                Some(false) => aborted += 1,
                None if !args.include_undecided => undecided += 1,
                _ => {
                    let topic = &manifest.topic;
                    ConsumedRecord { topic, partition: manifest.key.index, record, delivery_count: None }
                        .json(&mut out)?;
                    exported += 1;
                }
            }
        }
        Ok(())
    })?;
    out.flush()?;

    eprintln!("{} exported, {aborted} aborted", counted(exported, "record"));
    for corruption in &corruptions {
        eprintln!("the export is incomplete: {}", corruption.description);
    }
    let is_short = end < manifest.end;
    if is_short {
        eprintln!("the export is incomplete: offsets {end} to {} are missing", manifest.end.0 - 1);
    }
    if replaced > 0 {
        eprintln!(
            "the export is incomplete: the partition may lack {replaced} of the records before offset {}, which are in \
             the entry's {DELETED_SUFFIX} files; inspect them with `log dump`",
            manifest.first
        );
    }
    anyhow::ensure!(
        undecided == 0,
        "left out {} of transactions whose outcome is not in the entry; pass --include-undecided to export them too",
        counted(undecided, "record")
    );
    Ok(corruptions.len() as u64 + u64::from(is_short) + u64::from(replaced > 0))
}

struct EntrySegment {
    base: Offset,
    path: PathBuf,
    /// Whether an interrupted compaction was replacing it. It may have the only copy of its records.
    is_replaced: bool,
}

/// Returns the segments in order. A compacted segment precedes those that it replaces.
fn segments(entry: &Path) -> anyhow::Result<Vec<EntrySegment>> {
    let mut segments = Vec::new();
    for path in files(entry)? {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if let Some((base, SegmentFile::Log)) = SegmentFile::parse(name.trim_end_matches(DELETED_SUFFIX)) {
            let is_replaced = name.ends_with(DELETED_SUFFIX);
            segments.push(EntrySegment { base, path, is_replaced });
        }
    }
    Ok(segments)
}

/// A part of a segment that cannot be read.
struct Corruption {
    /// The offset after the last batch before it.
    offset: Offset,
    description: String,
}

/// Calls `visit` for each valid batch, and returns what it had to skip.
fn scan(
    segments: &[EntrySegment],
    mut visit: impl FnMut(&EntrySegment, &StoredBatch) -> anyhow::Result<()>,
) -> anyhow::Result<Vec<Corruption>> {
    let mut corruptions = Vec::new();
    let mut visited_end = Offset::ZERO;
    for segment in segments {
        let path = &segment.path;
        let file = File::open(path).with_context(|| path.display().to_string())?;
        let bytes = file.metadata()?.len();
        let mut batches = BatchScanner::new(BufReader::with_capacity(1 << 20, file), bytes, segment.base);

        loop {
            let offset = batches.next_offset();
            let position = batches.position();
            let place = || format!("{} at position {position}", path.display());
            let corruption = |what| Corruption { offset, description: format!("{}: {what}", place()) };

            match batches.next().with_context(place)? {
                // After their compacted segment, these batches would be duplicates or bring outdated values back.
                SegmentItem::Batch(batch)
                    if segment.is_replaced && batch.header().base_offset() < visited_end => {}
                SegmentItem::Batch(batch) if batch.is_valid() => {
                    visit(segment, &batch).with_context(place)?;
                    visited_end = batch.header().next_offset();
                }
                SegmentItem::Batch(_) => corruptions.push(corruption("the batch's checksum is wrong")),
                SegmentItem::Broken(what) => {
                    corruptions.push(corruption(what));
                    break;
                }
                SegmentItem::End | SegmentItem::Unused => break,
            }
        }
    }
    Ok(corruptions)
}

/// The transaction markers of an entry.
struct TransactionOutcomes {
    /// Whether each marker is a commit, by producer ID and offset.
    markers: BTreeMap<(i64, Offset), bool>,
    /// The offsets at which corruption may hide a marker.
    corrupt: BTreeSet<Offset>,
}

impl TransactionOutcomes {
    fn read(segments: &[EntrySegment]) -> anyhow::Result<TransactionOutcomes> {
        let mut markers = BTreeMap::new();
        let corruptions = scan(segments, |_, batch| {
            let header = batch.header();
            if header.attributes().is_control()
                && let Some(marker) = EndMarker::read(header, &batch.bytes[HEADER_BYTES..])
            {
                markers.insert((header.producer_id(), header.base_offset()), marker.committed);
            }
            Ok(())
        })?;

        let corrupt = corruptions.iter().map(|corruption| corruption.offset).collect();
        Ok(TransactionOutcomes { markers, corrupt })
    }

    /// Returns whether a data batch is committed, or `None` if the entry does not tell.
    fn is_committed(&self, header: &BatchHeader) -> Option<bool> {
        if !header.attributes().is_transactional() {
            return Some(true);
        }

        let producer = header.producer_id();
        let next = header.next_offset();
        let (&(owner, marker), &is_commit) = self.markers.range((producer, next)..).next()?;

        // After corruption, the next marker may belong to a later transaction.
        let is_certain = owner == producer && self.corrupt.range(next..=marker).next().is_none();
        is_certain.then_some(is_commit)
    }
}
