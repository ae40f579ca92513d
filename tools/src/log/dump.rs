//! `ringlog log dump`, which prints the contents of each kind of storage file.

use std::io::{BufReader, Write};
use std::path::Path;

use anyhow::Context;
use base::Offset;
use base::record::{BatchHeader, Records, TimestampType, payload};
use serde_json::Value;
use storage::journal::{EntryKind, FILE_HEADER_BYTES, HighWatermarkEntry, JournalEntry, file_number};
use storage::log::index::{OffsetEntry, TimeEntry};
use storage::log::names::SegmentFile;
use storage::log::{LeaderEpochs, ProducerTable, names};
use storage::shard::Checkpoint;

use super::DumpArgs;
use super::backlog::SegmentOpener;
use super::batches::{BatchScanner, SegmentItem, StoredBatch};
use super::files::{files, read_small};
use super::indexes::entries;
use super::journals::{Journal, JournalContents};
use super::lines::{LinePrinter, text_or_hex};

/// The maximum decompressed size of a batch.
pub(super) const INFLATE_BYTES_MAX: usize = 256 << 20;

/// Dumps all given files, and returns the number of corruptions found.
pub(super) fn dump<W: Write>(args: &DumpArgs, out: &mut LinePrinter<W>) -> anyhow::Result<u64> {
    let mut damages = 0;
    let mut opener = SegmentOpener::default();
    for path in &args.paths {
        for file in files(path)? {
            damages +=
                dump_file(&file, &mut opener, args, out).with_context(|| file.display().to_string())?;
        }
    }
    Ok(damages)
}

fn dump_file<W: Write>(
    path: &Path,
    opener: &mut SegmentOpener,
    args: &DumpArgs,
    out: &mut LinePrinter<W>,
) -> anyhow::Result<u64> {
    let name = path.file_name().map(|n| n.to_string_lossy().into_owned()).unwrap_or_default();
    out.line("file", "Dumping", &[("file", path.display().to_string().into())])?;
    match SegmentFile::parse(name.trim_end_matches(names::DELETED_SUFFIX)) {
        Some((base, SegmentFile::Log)) => dump_segment(path, base, opener, args, out),
        Some((base, SegmentFile::Index)) => {
            for entry in entries::<OffsetEntry>(&read_small(path)?) {
                let offset = entry.offset(base).0;
                out.line("index", "", &[("offset", offset.into()), ("position", entry.position.into())])?;
            }
            Ok(0)
        }
        Some((base, SegmentFile::TimeIndex)) => {
            for entry in entries::<TimeEntry>(&read_small(path)?) {
                let offset = entry.offset(base).0;
                out.line(
                    "timeindex",
                    "",
                    &[("timestamp", entry.timestamp.into()), ("offset", offset.into())],
                )?;
            }
            Ok(0)
        }
        Some((_, SegmentFile::Snapshot)) => match ProducerTable::decode_snapshot(&read_small(path)?) {
            Ok(table) => dump_producers(&table, out).map(|()| 0),
            Err(error) => broken(path, &error, out),
        },
        Some((_, SegmentFile::TxnIndex)) => Ok(0),
        None if name == names::LEADER_EPOCH_CHECKPOINT => match LeaderEpochs::decode(&read_small(path)?) {
            Ok(epochs) => dump_epochs(&epochs, out).map(|()| 0),
            Err(error) => broken(path, &error, out),
        },
        None if name == names::PARTITION_METADATA => {
            match names::decode_partition_metadata(&read_small(path)?) {
                Ok(topic) => {
                    let kafka = names::encode_uuid(topic.0);
                    let id = topic.to_string();
                    out.line("partition.metadata", "", &[("topicId", kafka.into()), ("uuid", id.into())])?;
                    Ok(0)
                }
                Err(error) => broken(path, &error, out),
            }
        }
        None if name == storage::log::set_aside::MANIFEST_FILE => Ok(0),
        None if file_number(&name).is_some() => dump_journal(path, args, out),
        None if name.starts_with("checkpoint-") => dump_checkpoint(path, args, out),
        None => {
            out.line("skipped", "Skipping unrecognized", &[("file", name.into())])?;
            Ok(0)
        }
    }
}

fn broken<W: Write>(
    path: &Path,
    error: &dyn std::fmt::Display,
    out: &mut LinePrinter<W>,
) -> anyhow::Result<u64> {
    out.damage(&path.display().to_string(), None, &error.to_string())?;
    Ok(1)
}

fn dump_segment<W: Write>(
    path: &Path,
    base: Offset,
    opener: &mut SegmentOpener,
    args: &DumpArgs,
    out: &mut LinePrinter<W>,
) -> anyhow::Result<u64> {
    let file = opener.open(path)?;
    let bytes = file.len;
    out.line("segment", "Log", &[("startingOffset", base.0.into()), ("bytes", bytes.into())])?;
    let mut batches = BatchScanner::new(BufReader::with_capacity(1 << 20, file), bytes, base);
    let mut damages = 0;
    loop {
        match batches.next()? {
            SegmentItem::Batch(batch) => damages += dump_batch(&batch, args, out)?,
            SegmentItem::End => return Ok(damages),
            SegmentItem::Unused => {
                let unused = bytes - batches.position();
                out.line(
                    "unused",
                    "Unused preallocated space",
                    &[("position", batches.position().into()), ("bytes", unused.into())],
                )?;
                return Ok(damages);
            }
            SegmentItem::Broken(what) => {
                out.damage(&path.display().to_string(), Some(batches.position()), what)?;
                return Ok(damages + 1);
            }
        }
    }
}

/// Dumps one batch, using the field names of `kafka-dump-log`.
pub(super) fn dump_batch<W: Write>(
    batch: &StoredBatch,
    args: &DumpArgs,
    out: &mut LinePrinter<W>,
) -> anyhow::Result<u64> {
    let header = batch.header();
    let attributes = header.attributes();
    let valid = batch.is_valid();
    let time = time_name(attributes.timestamp_type());
    let last_sequence = match header.base_sequence() {
        -1 => -1,
        first => first.wrapping_add(header.last_offset_delta()) & i32::MAX,
    };
    out.line(
        "batch",
        "",
        &[
            ("baseOffset", header.base_offset().0.into()),
            ("lastOffset", header.last_offset().0.into()),
            ("count", header.record_count().into()),
            ("baseSequence", header.base_sequence().into()),
            ("lastSequence", last_sequence.into()),
            ("producerId", header.producer_id().into()),
            ("producerEpoch", header.producer_epoch().into()),
            ("partitionLeaderEpoch", header.leader_epoch().0.into()),
            ("isTransactional", attributes.is_transactional().into()),
            ("isControl", attributes.is_control().into()),
            ("position", batch.position.into()),
            (time, header.max_timestamp().into()),
            ("size", batch.bytes.len().into()),
            ("magic", header.magic().into()),
            ("compresscodec", codec_name(attributes.codec()).into()),
            ("crc", header.crc().into()),
            ("isvalid", valid.into()),
        ],
    )?;
    let mut damages = u64::from(!valid);
    if valid && (args.records || args.data) {
        damages += dump_records(batch, args, out)?;
    }
    Ok(damages)
}

fn dump_records<W: Write>(
    batch: &StoredBatch,
    args: &DumpArgs,
    out: &mut LinePrinter<W>,
) -> anyhow::Result<u64> {
    let header = batch.header();
    let records = match payload(&batch.bytes, INFLATE_BYTES_MAX) {
        Ok(records) => records,
        Err(error) => {
            out.damage("records", Some(batch.position), &error.to_string())?;
            return Ok(1);
        }
    };
    let time = time_name(header.attributes().timestamp_type());
    for record in Records::of(header, &records) {
        let record = match record {
            Ok(record) => record,
            Err(error) => {
                out.damage("records", Some(batch.position), &error.to_string())?;
                return Ok(1);
            }
        };
        let size = |bytes: Option<&[u8]>| bytes.map_or(Value::from(-1), |b| b.len().into());
        let sequence = match header.base_sequence() {
            -1 => -1,
            first => first.wrapping_add(record.offset_delta) & i32::MAX,
        };
        let mut fields = vec![
            ("offset", Value::from(record.offset.0)),
            (time, record.timestamp.into()),
            ("keySize", size(record.key)),
            ("valueSize", size(record.value)),
            ("sequence", sequence.into()),
            ("headerKeys", record.headers.map(|h| text_or_hex(Some(h.key))).collect()),
        ];
        if args.data {
            fields.push(("key", text_or_hex(record.key)));
            fields.push(("payload", text_or_hex(record.value)));
        }
        out.line("record", "|", &fields)?;
    }
    Ok(0)
}

fn dump_journal<W: Write>(path: &Path, args: &DumpArgs, out: &mut LinePrinter<W>) -> anyhow::Result<u64> {
    let journal = match Journal::read(path)? {
        JournalContents::Journal(journal) => journal,
        JournalContents::Unused => {
            out.line("journal", "Unused journal file", &[])?;
            return Ok(0);
        }
        JournalContents::Broken => {
            return broken(path, &"the journal header and first frame are both corrupt", out);
        }
        JournalContents::Newer => return broken(path, &"the journal has an unsupported newer format", out),
    };
    out.line(
        "journal",
        "",
        &[
            ("incarnation", journal.header.incarnation().into()),
            ("firstSequence", journal.header.first_sequence().into()),
            ("bytes", journal.bytes.len().into()),
        ],
    )?;
    let mut position = FILE_HEADER_BYTES;
    while let Some(view) = journal.frame(position) {
        out.line(
            "frame",
            "",
            &[
                ("position", position.into()),
                ("sequence", view.header.sequence().into()),
                ("flushMark", view.header.flush_mark().into()),
                ("entries", view.header.entries().into()),
                ("diskBytes", view.header.disk_bytes().into()),
                ("relaxedMark", view.header.relaxed_mark().into()),
            ],
        )?;
        for entry in view.entries() {
            let place = &entry.place;
            if let EntryKind::LogEnds | EntryKind::HighWatermarks = entry.kind {
                dump_ends(&entry, out)?;
                dump_shown(entry.high_watermarks(), out)?;
                continue;
            }
            out.line(
                "entry",
                "|",
                &[
                    ("type", format!("{:?}", entry.kind).into()),
                    ("partition", place.key.to_string().into()),
                    ("generation", place.generation.into()),
                    ("leaderEpoch", place.leader_epoch.0.into()),
                    ("baseOffset", place.base_offset.0.into()),
                    ("lastOffset", place.last_offset.0.into()),
                    ("segment", place.segment.0.into()),
                    ("position", place.position.into()),
                    ("appendTime", place.appended_at.0.into()),
                    ("size", entry.header().and_then(BatchHeader::total_bytes).unwrap_or(0).into()),
                    ("journaled", entry.payload.len().into()),
                ],
            )?;
            // Only batch entries contain records. An extent entry refers to a batch that was written directly to its
            // segment.
            if (args.records || args.data) && entry.kind == EntryKind::Batch {
                dump_records(
                    &StoredBatch { position: place.position, bytes: entry.payload.to_vec() },
                    args,
                    out,
                )?;
            }
        }
        position += view.header.disk_bytes() as u64;
    }
    if journal.claims_frame(position) {
        // Distinguishing a torn frame from a corrupt one needs the core's other files, so leave that to `verify`.
        out.line("broken", "Torn or corrupt frame", &[("position", position.into())])?;
    }
    Ok(0)
}

/// Dumps a journal entry that lists the log end offsets of the partitions in the previous frame.
fn dump_ends<W: Write>(entry: &JournalEntry<'_>, out: &mut LinePrinter<W>) -> anyhow::Result<()> {
    for end in entry.log_ends() {
        let (partition, generation) = (end.key().to_string().into(), end.generation().into());
        let fields = [("partition", partition), ("generation", generation), ("logEnd", end.end().0.into())];
        out.line("end", "|", &fields)?;
    }
    Ok(())
}

/// Dumps the stored high watermarks of replicated partitions.
fn dump_shown<W: Write>(shown: &[HighWatermarkEntry], out: &mut LinePrinter<W>) -> anyhow::Result<()> {
    for shown in shown {
        let (partition, epoch) = (shown.key().to_string().into(), shown.epoch().0.into());
        let fields =
            [("partition", partition), ("leaderEpoch", epoch), ("highWatermark", shown.end().0.into())];
        out.line("shown", "|", &fields)?;
    }
    Ok(())
}

fn dump_checkpoint<W: Write>(path: &Path, args: &DumpArgs, out: &mut LinePrinter<W>) -> anyhow::Result<u64> {
    let checkpoint = match Checkpoint::try_decode(&read_small(path)?) {
        Ok(checkpoint) => checkpoint,
        Err(flaw) => return broken(path, &flaw, out),
    };
    out.line(
        "checkpoint",
        "",
        &[
            ("generation", checkpoint.generation.into()),
            ("included", checkpoint.included.into()),
            ("nextSequence", checkpoint.next_sequence.into()),
            ("incarnation", checkpoint.incarnation.into()),
            ("partitions", checkpoint.partitions.len().into()),
            ("retainedFiles", checkpoint.retained.len().into()),
            ("relaxedIncluded", checkpoint.relaxed.map_or(0, |lane| lane.included).into()),
        ],
    )?;
    for state in &checkpoint.partitions {
        let active = state.segments.active();
        out.line(
            "partition",
            "",
            &[
                ("partition", state.key.to_string().into()),
                ("generation", state.generation.into()),
                ("logStart", state.log_start.0.into()),
                ("end", state.segments.end().0.into()),
                ("segments", state.segments.len().into()),
                ("bytes", state.segments.bytes().into()),
                ("activeSegment", active.base.0.into()),
                ("activeBytes", active.bytes.into()),
                ("openBytes", state.open.len().into()),
                ("sealed", state.sealed.into()),
                ("fenced", state.quarantined.into()),
                ("leaderEpoch", state.epochs.latest().map_or(-1, |e| e.0).into()),
                ("producers", state.producers.len().into()),
                ("backlogBytes", state.deferred.bytes().into()),
            ],
        )?;
        if args.records || args.data {
            for segment in state.segments.iter() {
                out.line(
                    "segment",
                    "|",
                    &[
                        ("base", segment.base.0.into()),
                        ("bytes", segment.bytes.into()),
                        ("maxTimestamp", segment.max.timestamp.into()),
                        ("lastAppend", segment.last_append.0.into()),
                    ],
                )?;
            }
            dump_epochs(&state.epochs, out)?;
            dump_producers(&state.producers, out)?;
        }
    }
    dump_shown(&checkpoint.high_watermarks, out)?;
    Ok(0)
}

/// Dumps the producer state, with one line per producer.
pub(super) fn dump_producers<W: Write>(
    table: &ProducerTable,
    out: &mut LinePrinter<W>,
) -> anyhow::Result<()> {
    for (producer, entry) in table.sorted() {
        let last = entry.last();
        out.line(
            "producer",
            "",
            &[
                ("producerId", producer.into()),
                ("producerEpoch", entry.epoch.into()),
                ("coordinatorEpoch", entry.coordinator_epoch.into()),
                ("currentTxnFirstOffset", entry.txn_first_offset.map_or(-1, |o| o.0).into()),
                ("lastTimestamp", entry.last_timestamp.into()),
                ("firstSequence", last.map_or(-1, |b| b.first_sequence()).into()),
                ("lastSequence", entry.last_sequence().into()),
                ("lastOffset", last.map_or(-1, |b| b.last_offset.0).into()),
                ("batches", entry.batches().count().into()),
            ],
        )?;
    }
    Ok(())
}

/// Dumps the leader epochs, with one line per epoch.
pub(super) fn dump_epochs<W: Write>(epochs: &LeaderEpochs, out: &mut LinePrinter<W>) -> anyhow::Result<()> {
    for start in epochs.as_slice() {
        out.line("epoch", "", &[("epoch", start.epoch.0.into()), ("startOffset", start.start.0.into())])?;
    }
    Ok(())
}

fn time_name(kind: TimestampType) -> &'static str {
    match kind {
        TimestampType::CreateTime => "CreateTime",
        TimestampType::LogAppendTime => "LogAppendTime",
    }
}

fn codec_name(codec: Option<base::record::Codec>) -> &'static str {
    use base::record::Codec;
    match codec {
        Some(Codec::None) => "none",
        Some(Codec::Gzip) => "gzip",
        Some(Codec::Snappy) => "snappy",
        Some(Codec::Lz4) => "lz4",
        Some(Codec::Zstd) => "zstd",
        None => "unknown",
    }
}
