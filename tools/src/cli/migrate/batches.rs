//! Turns fetched record batches into log entries.

use std::collections::VecDeque;
use std::ops::Range;

use anyhow::ensure;
use base::record::{BatchHeader, Codec, Record, Records, crc_matches, payload};
use metadata::config::PLAIN_BYTES_MAX;
use serde::{Deserialize, Serialize};
use twox_hash::XxHash3_128;

use super::log::{EntryKind, LogEntry};
use crate::cli::aborted::AbortedTransactionFilter;

/// The codecs that some consumers need an extra library for.
const OPTIONAL_CODECS: [(Codec, &str); 3] =
    [(Codec::Snappy, "snappy"), (Codec::Lz4, "lz4"), (Codec::Zstd, "zstd")];

/// The codecs that occur in a log.
#[derive(Clone, Copy, Default, Debug, Serialize, Deserialize)]
pub(super) struct CodecSet(u8);

impl CodecSet {
    pub(super) fn extend(&mut self, other: CodecSet) {
        self.0 |= other.0;
    }

    fn contains(self, codec: Codec) -> bool {
        self.0 & (1 << codec as u8) != 0
    }

    /// Names the codecs in this set that the consumers of a log with only the `known` codecs may lack.
    pub(super) fn optional_beyond(self, known: CodecSet) -> impl Iterator<Item = &'static str> {
        let is_new = move |codec| known.0 != 0 && self.contains(codec) && !known.contains(codec);
        OPTIONAL_CODECS.into_iter().filter(move |(codec, _)| is_new(*codec)).map(|(_, name)| name)
    }
}

/// Decodes the batches of one partition.
#[derive(Default)]
pub(super) struct BatchDecoder {
    pub(super) codecs: CodecSet,
    hashed: Vec<u8>,
}

impl BatchDecoder {
    /// Appends the entries that are in `unread`, and advances its start past the complete batches.
    pub(super) fn decode(
        &mut self,
        mut bytes: &[u8],
        mut aborted: AbortedTransactionFilter,
        unread: &mut Range<i64>,
        entries: &mut VecDeque<LogEntry>,
    ) -> anyhow::Result<()> {
        while let Some(header) = BatchHeader::peek(bytes).filter(|_| !unread.is_empty()) {
            let offset = header.base_offset().0;
            ensure!(
                header.magic() == 2,
                "the records at offset {offset} have a format from before Kafka 0.11"
            );
            // A response can end with a partial batch.
            let Some((batch, rest)) = header.total_bytes().and_then(|total| bytes.split_at_checked(total))
            else {
                break;
            };
            ensure!(crc_matches(batch), "the batch at offset {offset} has a wrong checksum");

            let kind = match aborted.lets_through(header, batch) {
                true => EntryKind::Committed,
                false if header.attributes().is_control() => EntryKind::Control,
                false => EntryKind::Aborted,
            };
            if header.record_count() > 0 {
                self.codecs.0 |= header.attributes().codec().map_or(0, |codec| 1 << codec as u8);
                let records = payload(batch, PLAIN_BYTES_MAX)?;
                for record in Records::of(header, &records) {
                    let record = record?;
                    if unread.contains(&record.offset.0) {
                        entries.push_back(self.entry(&record, kind, header.leader_epoch().0));
                    }
                }
            }

            unread.start = unread.start.max(header.next_offset().0);
            bytes = rest;
        }
        Ok(())
    }

    /// Saved progress contains these hashes, so changing them discards it.
    fn entry(&mut self, record: &Record<'_>, kind: EntryKind, leader_epoch: i32) -> LogEntry {
        self.hashed.clear();
        self.hashed.extend(record.timestamp.to_le_bytes());
        self.append(record.key);
        self.append(record.value);
        for header in record.headers {
            self.append(Some(header.key));
            self.append(header.value);
        }

        let hash = |bytes| XxHash3_128::oneshot(bytes) as u64;
        let content = hash(&self.hashed);
        LogEntry {
            kind,
            offset: record.offset.0,
            leader_epoch,
            timestamp: record.timestamp,
            key: record.key.map_or(content, hash),
            content,
            is_tombstone: record.value.is_none(),
        }
    }

    fn append(&mut self, field: Option<&[u8]>) {
        self.hashed.extend(field.map_or(u32::MAX, |bytes| bytes.len() as u32).to_le_bytes());
        self.hashed.extend_from_slice(field.unwrap_or_default());
    }
}
