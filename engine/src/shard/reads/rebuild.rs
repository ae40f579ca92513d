//! Producers and their transactions as they were at an earlier offset: read from the log again.
//!
//! Memory knows that for the end of the log. Further back stand the `.snapshot` of each segment, with the state at its beginning, and its
//! batches.

use super::fetched::FetchError;
use crate::base::{Offset, PartitionKey};
use crate::io::{Disk, DiskFault, FileName};
use crate::log::ProducerTable;
use crate::log::names::SegmentFile;
use crate::record::{EndMarker, HEADER_BYTES};
use crate::shard::state::Shard;

/// No `.snapshot` is longer, in bytes.
const SNAPSHOT_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Segments that are gone through where the last ones have no `.snapshot`: then there was no producer at their beginning, or a crash came
/// before it was written.
const SEGMENTS_MAX: usize = 4;

/// What a segment's `.snapshot` is found to be.
enum Snapshot {
    Whole(Box<ProducerTable>),
    Missing,
    /// It does not verify, or cannot be read.
    Broken,
}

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
        loop {
            let (mut producers, bases) = self.last_snapshot(key, base).await?;
            producers.know_ends_from(bases.last().copied().unwrap_or(base));
            let replayed = async {
                for base in bases.iter().rev() {
                    self.replay_segment(key, *base, to, &mut producers).await?;
                }
                Ok(())
            };
            let replayed = replayed.await;
            // Retention may have taken a segment below the one that is asked for, which is no reason to refuse that.
            let first = self.hosted(key)?.written.iter().next().map(|segment| segment.base);
            if bases.last().is_none_or(|oldest| first <= Some(*oldest)) {
                return replayed.map(|()| producers);
            }
        }
    }

    /// The producers at the beginning of the segment at `base`, or of an earlier one; and the segments from `base` back to that one.
    async fn last_snapshot(
        &self,
        key: PartitionKey,
        base: Offset,
    ) -> Result<(ProducerTable, Vec<Offset>), FetchError> {
        let mut bases: Vec<Offset> =
            self.hosted(key)?.written.iter().rev().map(|segment| segment.base).collect();
        bases.retain(|other| *other <= base);
        let (mut producers, mut begin, mut missing) = (ProducerTable::new(), 0, 0);
        while begin < bases.len() && missing < SEGMENTS_MAX {
            begin += 1;
            match self.read_snapshot(key, bases[begin - 1], begin < bases.len()).await? {
                Snapshot::Whole(snapshot) => {
                    producers = *snapshot;
                    break;
                }
                Snapshot::Missing => missing += 1,
                // There were producers, and a transaction of theirs may have begun anywhere before.
                Snapshot::Broken => missing = 0,
            }
        }
        bases.truncate(begin);
        Ok((producers, bases))
    }

    /// That of the first segment is waited for where the disk cannot read it: nothing else knows what came before.
    async fn read_snapshot(
        &self,
        key: PartitionKey,
        base: Offset,
        has_earlier: bool,
    ) -> Result<Snapshot, FetchError> {
        let name = FileName::partition_dir(key).join(SegmentFile::Snapshot.name(base));
        let error = match self.inner.disk.read_small(&name, SNAPSHOT_BYTES_MAX).await {
            Ok(None) => return Ok(Snapshot::Missing),
            Ok(Some(bytes)) => match ProducerTable::decode_snapshot(&bytes) {
                Ok(producers) => return Ok(Snapshot::Whole(Box::new(producers))),
                Err(error) => error.to_string(),
            },
            Err(error) if error.fault == DiskFault::Io && has_earlier => error.to_string(),
            Err(error) => return Err(error.into()),
        };
        tracing::warn!(file = %name, error, "a snapshot of producers does not hold: an earlier one is taken");
        Ok(Snapshot::Broken)
    }

    async fn replay_segment(
        &self,
        key: PartitionKey,
        base: Offset,
        to: Offset,
        producers: &mut ProducerTable,
    ) -> Result<(), FetchError> {
        let source = self.open_or_list(key, base).await?;
        self.ask_again(key, base);
        let mut walk = self.walk_from(&source, base).await?;
        // One wrong bit makes an id negative, and never that of nobody.
        while let Some(found) =
            self.find_batch(&source, &mut walk, |found| found.header.producer_id() != -1).await?
        {
            // Only the CRC of the whole batch vouches for what its header says of its producer and its end.
            let Some(batch) = self.whole_batch(&source, &mut walk, &found).await? else { continue };
            // A log start may divide a batch, and a cut there takes all of it.
            if found.header.last_offset() >= to {
                break;
            }
            let is_control = found.header.attributes().is_control();
            let end = is_control.then(|| EndMarker::read(&found.header, &batch[HEADER_BYTES..])).flatten();
            producers.apply_with(&found.header, end);
            producers.settle_batches(to, to);
            walk.pass(&found);
        }
        walk.passed_below(to).map_or(Ok(()), |damage| Err(FetchError::Fenced(damage)))
    }
}
