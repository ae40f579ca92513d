//! Rebuilds producer and transaction state as of an earlier offset.
//!
//! Memory holds this state only for the end of the log. For an earlier offset, it is loaded from a segment's
//! `.snapshot`, which holds the state at the segment's base offset, and the following batches are replayed.

use base::io::{Disk, DiskFault, FileName};
use base::record::{EndMarker, HEADER_BYTES};
use base::{Offset, PartitionKey};

use super::state::LogReader;
use crate::log::names::SegmentFile;
use crate::log::producers::SNAPSHOT_BYTES_MAX;
use crate::log::{CorruptRange, ProducerTable};
use crate::shard::read::fetched::FetchError;

/// The backward search stops after this many consecutive segments without a `.snapshot`. A segment has none if there
/// were no producers at its start, or if the broker crashed before writing it.
const MISSING_SNAPSHOTS_MAX: usize = 4;

/// The result of reading a segment's `.snapshot`.
enum SnapshotRead {
    Valid(Box<ProducerTable>),
    Missing,
    Corrupt,
    /// The disk failed to read the file, which may be intact.
    Unreadable,
}

impl<D: Disk> LogReader<D> {
    /// Returns the producer state as of offset `to`, including every transaction that ended between the segment at
    /// `base` and `to`.
    ///
    /// # Errors
    /// See [`FetchError`]. Returns [`FetchError::Quarantined`] if corruption hides any batch, because that batch may
    /// begin or end a transaction.
    pub(in crate::shard) async fn producers_at(
        &self,
        key: PartitionKey,
        base: Offset,
        to: Offset,
    ) -> Result<ProducerTable, FetchError> {
        loop {
            let (mut producers, bases, unreadable) = self.latest_producer_snapshot(key, base).await?;
            producers.know_ends_from(bases.last().copied().unwrap_or(base));
            let replayed = async {
                for base in bases.iter().rev() {
                    match self.replay_segment_producers(key, *base, to, &mut producers).await {
                        Err(error) if Some(*base) < unreadable => return Err(error.into_temporary()),
                        replayed => replayed?,
                    }
                }
                Ok(())
            };
            let replayed = replayed.await;
            // Retention may have deleted an earlier segment that the replay needed. Retry in that case.
            let first = self.table.hosted(key)?.written().iter().next().map(|segment| segment.base);
            if bases.last().is_none_or(|oldest| first <= Some(*oldest)) {
                return replayed.map(|()| producers);
            }
        }
    }

    /// Returns the latest usable producer snapshot at or before `base`, and the base offsets of the segments to replay
    /// on top of it, newest first. The last result is the offset of the newest snapshot that the disk failed to read.
    async fn latest_producer_snapshot(
        &self,
        key: PartitionKey,
        base: Offset,
    ) -> Result<(ProducerTable, Vec<Offset>, Option<Offset>), FetchError> {
        let mut bases: Vec<Offset> =
            self.table.hosted(key)?.written().iter().rev().map(|segment| segment.base).collect();
        bases.retain(|other| *other <= base);
        let (mut producers, mut begin, mut missing) = (ProducerTable::new(), 0, 0);
        let mut unreadable = None;
        while begin < bases.len() && missing < MISSING_SNAPSHOTS_MAX {
            begin += 1;
            match self.read_producer_snapshot(key, bases[begin - 1], begin < bases.len()).await? {
                SnapshotRead::Valid(snapshot) => {
                    producers = *snapshot;
                    break;
                }
                SnapshotRead::Missing => missing += 1,
                // Keep searching backwards. The corrupt snapshot shows that there were producers, and their
                // transactions may have begun in any earlier segment.
                SnapshotRead::Corrupt => missing = 0,
                SnapshotRead::Unreadable => {
                    (missing, unreadable) = (0, unreadable.or(Some(bases[begin - 1])))
                }
            }
        }
        bases.truncate(begin);
        Ok((producers, bases, unreadable))
    }

    /// Reads a segment's producer snapshot. An unreadable snapshot is skipped if the log `has_earlier`
    /// segments. Otherwise the I/O error is returned so that the caller retries, because no other file records the
    /// earlier producer state.
    async fn read_producer_snapshot(
        &self,
        key: PartitionKey,
        base: Offset,
        has_earlier: bool,
    ) -> Result<SnapshotRead, FetchError> {
        let name = FileName::partition_dir(key).join(SegmentFile::Snapshot.name(base));
        let (read, error) = match self.env.disk.read_small(&name, SNAPSHOT_BYTES_MAX).await {
            Ok(None) => return Ok(SnapshotRead::Missing),
            Ok(Some(bytes)) => match ProducerTable::decode_snapshot(&bytes) {
                Ok(producers) => return Ok(SnapshotRead::Valid(Box::new(producers))),
                Err(error) => (SnapshotRead::Corrupt, error.to_string()),
            },
            Err(error) if error.fault == DiskFault::Io && has_earlier => {
                (SnapshotRead::Unreadable, error.to_string())
            }
            Err(error) => return Err(error.into()),
        };
        tracing::warn!(file = %name, error, "producer snapshot is corrupt or unreadable; falling back to an earlier snapshot");
        Ok(read)
    }

    async fn replay_segment_producers(
        &self,
        key: PartitionKey,
        base: Offset,
        to: Offset,
        producers: &mut ProducerTable,
    ) -> Result<(), FetchError> {
        let source = self.verifier.open_source_or_quarantine(key, base).await?;
        self.verifier.retry_unreadable_ranges(key, base);
        // Without this check, every read that needs a lost transaction index would scan the segment in vain.
        let is_lost =
            |range: &CorruptRange| range.segment == base && range.first < to && range.cause.is_lasting();
        let lost = self.table.hosted(key)?.corrupt_ranges().as_slice().iter().copied().find(is_lost);
        if let Some(range) = lost {
            return Err(FetchError::Quarantined(range));
        }
        let mut walk = self.verifier.start_header_walk(&source, base).await?;
        // Compare the producer ID with -1 instead of testing its sign. One flipped bit can make a valid ID negative,
        // but cannot make it -1.
        while let Some(found) =
            self.verifier.find_batch(&source, &mut walk, |found| found.header.producer_id() != -1).await?
        {
            // The header's producer fields and last offset can be trusted only after checking the batch's CRC.
            let Some(batch) = self.verifier.read_verified_batch(&source, &mut walk, &found).await? else {
                continue;
            };
            // The log start offset may fall inside a batch, and truncating there removes the whole batch.
            if found.header.last_offset() >= to {
                break;
            }
            let is_control = found.header.attributes().is_control();
            let end = is_control.then(|| EndMarker::read(&found.header, &batch[HEADER_BYTES..])).flatten();
            producers.apply_with(&found.header, end);
            producers.limit_replay();
            producers.settle_batches(to, to);
            walk.advance_past(&found);
        }
        walk.skipped_below(to).map_or(Ok(()), |range| Err(FetchError::Quarantined(range)))
    }
}
