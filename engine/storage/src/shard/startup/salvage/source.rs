//! Finds the valid batches of one segment: in its file, in the checkpoint's open block and in the journal.
//!
//! After invalid bytes, the search resumes only at a position that the offset index or the journal names. It never
//! scans for a batch header, because a producer can forge one inside a record.

use std::ops::Range;
use std::rc::Rc;

use base::Offset;
use base::io::{Disk, DiskResult, FileName};
use base::record::{BatchHeader, HEADER_BYTES, crc_matches};

use super::evidence::{JournaledBatch, PartitionEvidence};
use super::files::FileReader;
use crate::journal::ExtentView;
use crate::log::index::{Entry, OffsetEntry};
use crate::log::names::SegmentFile;
use crate::log::scan::{GapCheck, HeaderScanner, flaw};

pub(super) struct SalvagedBatch {
    pub(super) header: BatchHeader,
    pub(super) bytes: Vec<u8>,
    /// The batch's position in the segment.
    pub(super) position: u64,
    /// Whether the segment file contains the whole batch.
    pub(super) is_in_file: bool,
    /// Whether the batch directly follows the previous batch in the segment. If so, any offset gap between the two
    /// was left by compaction.
    pub(super) is_adjacent: bool,
}

pub(super) struct SegmentSource<'a, D: Disk> {
    disk: &'a D,
    evidence: &'a PartitionEvidence,
    base: Offset,
    /// The offset range in which the remaining batches of the segment must lie.
    offsets: Range<Offset>,
    allows_gaps: bool,
    position: u64,
    file: FileReader<D>,
    index: FileReader<D>,
    index_position: u64,
    journal: Option<(Rc<FileName>, FileReader<D>)>,
}

impl<'a, D: Disk> SegmentSource<'a, D> {
    /// Opens a segment. `allows_gaps` must be false for an active segment, because its file may be reused and end
    /// with another partition's batches.
    pub(super) async fn open(
        disk: &'a D,
        dir: &FileName,
        evidence: &'a PartitionEvidence,
        offsets: Range<Offset>,
        allows_gaps: bool,
    ) -> DiskResult<Self> {
        let base = offsets.start;
        let offsets = base..offsets.end.min(base.plus(i64::from(i32::MAX) + 1));
        let file = FileReader::open(disk, &dir.join(SegmentFile::Log.name(base))).await?;
        let index = FileReader::open(disk, &dir.join(SegmentFile::Index.name(base))).await?;
        Ok(SegmentSource {
            disk,
            evidence,
            base,
            offsets,
            allows_gaps,
            position: 0,
            file,
            index,
            index_position: 0,
            journal: None,
        })
    }

    pub(super) async fn next(&mut self) -> DiskResult<Option<SalvagedBatch>> {
        let batch = match self.read_stored(self.position).await? {
            Some(batch) if self.continues_log(&batch).await? => Some(batch),
            _ => {
                let journaled = self.next_journaled().await?;
                let before = journaled.as_ref().map_or(u64::MAX, |batch| batch.position);
                self.next_indexed(before).await?.or(journaled)
            }
        };
        if let Some(batch) = &batch {
            self.position = batch.position + batch.bytes.len() as u64;
            self.offsets.start = batch.header.next_offset();
        }
        Ok(batch)
    }

    /// Whether the base offset of a batch that directly follows the previous one can be trusted.
    async fn continues_log(&mut self, batch: &SalvagedBatch) -> DiskResult<bool> {
        if batch.header.base_offset() == self.offsets.start {
            return Ok(true);
        }
        if !self.allows_gaps {
            return Ok(false);
        }

        let end = batch.position + batch.bytes.len() as u64;
        let next_header = [self.file.read(end, HEADER_BYTES).await?];
        let ahead = HeaderScanner::new(&next_header, end, u64::MAX, self.offsets.start);
        Ok(ahead.check_gap(&batch.header, self.offsets.start) != GapCheck::Overlaps)
    }

    fn validate(&self, bytes: Vec<u8>, position: u64, is_in_file: bool) -> Option<SalvagedBatch> {
        let header = *BatchHeader::peek(&bytes)?;
        let is_valid = flaw(&header, bytes.len() as u64, self.offsets.start).is_none()
            && header.next_offset() <= self.offsets.end
            && crc_matches(&bytes);
        is_valid.then_some(SalvagedBatch {
            header,
            bytes,
            position,
            is_in_file,
            is_adjacent: position == self.position,
        })
    }

    /// Reads the batch at `position` of the segment file. If the batch extends into the partial last block, those
    /// bytes come from the checkpoint.
    async fn read_stored(&mut self, position: u64) -> DiskResult<Option<SalvagedBatch>> {
        let state = self.evidence.state.as_ref().filter(|state| state.segments.active().base == self.base);
        let open_block = state.map(|state| {
            (
                u64::from(state.segments.active().bytes).saturating_sub(state.open.len() as u64),
                &state.open[..],
            )
        });
        for tail in [(u64::MAX, &[][..])].into_iter().chain(open_block) {
            let head = self.read_with_tail(position, HEADER_BYTES, tail).await?;
            let header = BatchHeader::peek(&head).filter(|h| flaw(h, u64::MAX, self.offsets.start).is_none());
            let Some(len) = header.and_then(BatchHeader::total_bytes) else { continue };
            let bytes = self.read_with_tail(position, len, tail).await?;
            if let Some(batch) = self.validate(bytes, position, tail.1.is_empty()) {
                return Ok(Some(batch));
            }
        }
        Ok(None)
    }

    /// Reads as if the file ended with `tail` from position `start` on.
    async fn read_with_tail(
        &mut self,
        position: u64,
        len: usize,
        (start, tail): (u64, &[u8]),
    ) -> DiskResult<Vec<u8>> {
        let from_file = start.saturating_sub(position).min(len as u64) as usize;
        let mut bytes = self.file.read(position, from_file).await?;
        bytes.extend(tail.iter().skip(position.saturating_sub(start) as usize).take(len - from_file));
        Ok(bytes)
    }

    async fn next_indexed(&mut self, before: u64) -> DiskResult<Option<SalvagedBatch>> {
        loop {
            let bytes = self.index.read(self.index_position, OffsetEntry::BYTES).await?;
            let entry = (bytes.len() == OffsetEntry::BYTES).then(|| OffsetEntry::read(&bytes));
            let Some(entry) = entry.filter(|entry| u64::from(entry.position) < before) else {
                return Ok(None);
            };
            self.index_position += OffsetEntry::BYTES as u64;
            if u64::from(entry.position) > self.position
                && let Some(batch) = self.read_stored(entry.position.into()).await?
                && batch.header.last_offset() == entry.offset(self.base)
            {
                return Ok(Some(batch));
            }
        }
    }

    async fn next_journaled(&mut self) -> DiskResult<Option<SalvagedBatch>> {
        let evidence = self.evidence;
        for (_, entry) in evidence.batches.range(self.offsets.clone()) {
            if entry.place.segment > self.base {
                break;
            }
            let bytes = self.read_journaled(entry).await?;
            if let Some(batch) = self.validate(bytes, entry.place.position, false) {
                return Ok(Some(batch));
            }
        }
        Ok(None)
    }

    async fn read_journaled(&mut self, entry: &JournaledBatch) -> DiskResult<Vec<u8>> {
        let open = match self.journal.take().filter(|(name, _)| *name == entry.file) {
            Some(open) => open,
            None => (entry.file.clone(), FileReader::open(self.disk, &entry.file).await?),
        };
        let payload = self.journal.insert(open).1.read(entry.payload.0, entry.payload.1).await?;
        if !entry.is_extent {
            return Ok(payload);
        }
        let Some(extent) = ExtentView::read(&entry.place, &payload) else { return Ok(Vec::new()) };
        Ok([extent.head, &self.file.read(extent.at, extent.middle).await?, extent.tail].concat())
    }
}
