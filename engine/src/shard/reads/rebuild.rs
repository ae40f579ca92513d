//! Producers and their transactions as they were at an earlier offset: read from the log again.
//!
//! Memory knows that for the end of the log. Further back stand the `.snapshot` of each segment, with the state at its beginning, and the
//! headers of its batches.

use super::fetched::FetchError;
use crate::base::{Offset, PartitionKey};
use crate::io::{Disk, FileName};
use crate::log::ProducerTable;
use crate::log::names::SegmentFile;
use crate::record::{EndMarker, HEADER_BYTES};
use crate::shard::state::Shard;

/// No `.snapshot` is longer, in bytes.
const SNAPSHOT_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Segments that are gone through where the last ones have no `.snapshot`: then there was no producer at their beginning, or a crash came
/// before it was written.
const SEGMENTS_MAX: usize = 4;

impl<D: Disk> Shard<D> {
    /// The producers as of `to`, with all ends of transactions from the segment at `base` on that lie below it.
    ///
    /// # Errors
    /// See [`FetchError`]. [`FetchError::Fenced`] where damage hides batches: one of them may begin or end a transaction.
    pub(crate) async fn producers_at(
        &self,
        key: PartitionKey,
        base: Offset,
        to: Offset,
    ) -> Result<ProducerTable, FetchError> {
        let bases: Vec<Offset> = {
            let partition = self.hosted(key)?;
            let below = partition.written.iter().rev().map(|segment| segment.base);
            below.filter(|other| *other <= base).take(SEGMENTS_MAX).collect()
        };
        let mut producers = ProducerTable::new();
        let mut begin = bases.len();
        for (place, base) in bases.iter().enumerate() {
            if let Some(snapshot) = self.read_snapshot(key, *base).await? {
                (producers, begin) = (snapshot, place + 1);
                break;
            }
        }
        producers.know_ends_from(bases[..begin].last().copied().unwrap_or(base));
        for base in bases[..begin].iter().rev() {
            self.replay_segment(key, *base, to, &mut producers).await?;
        }
        Ok(producers)
    }

    async fn read_snapshot(
        &self,
        key: PartitionKey,
        base: Offset,
    ) -> Result<Option<ProducerTable>, FetchError> {
        let name = FileName::partition_dir(key).join(SegmentFile::Snapshot.name(base));
        let Some(bytes) = self.inner.disk.read_small(&name, SNAPSHOT_BYTES_MAX).await? else {
            return Ok(None);
        };
        let read = ProducerTable::decode_snapshot(&bytes);
        if let Err(error) = &read {
            tracing::warn!(file = %name, %error, "a snapshot of producers does not hold: an earlier one is taken");
        }
        Ok(read.ok())
    }

    async fn replay_segment(
        &self,
        key: PartitionKey,
        base: Offset,
        to: Offset,
        producers: &mut ProducerTable,
    ) -> Result<(), FetchError> {
        let source = self.source(key, base).await?;
        self.ask_again(key, base);
        let mut walk = self.walk_from(&source, base).await?;
        while let Some(found) =
            self.find_batch(&source, &mut walk, |found| found.header.producer_id() >= 0).await?
        {
            // A log start may divide a batch, and a cut there takes all of it.
            if found.header.last_offset() >= to {
                break;
            }
            let end = match found.header.attributes().is_control() {
                false => None,
                true => match self.whole_batch(&source, &mut walk, &found).await? {
                    Some(batch) => EndMarker::read(&found.header, &batch[HEADER_BYTES..]),
                    None => continue,
                },
            };
            producers.apply_with(&found.header, end);
            producers.settle_batches(to, to);
            walk.pass(&found);
        }
        walk.passed_below(to).map_or(Ok(()), |damage| Err(FetchError::Fenced(damage)))
    }
}
