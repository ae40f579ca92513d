//! Finds the aborted transactions that overlap the batches returned to a `read_committed` consumer.
//!
//! | Location of the abort marker | Source |
//! |---|---|
//! | near the end of the log | the producer state in memory |
//! | in the active segment | its `.txnindex`, partly on disk and partly buffered in memory |
//! | in a closed segment | its `.txnindex` |
//!
//! A missing entry would make the consumer deliver aborted records, so unlike the other indexes the `.txnindex` is not
//! just a hint. Its length and checksums are known, and its entries are checked against the segment's offset range. If
//! a check fails, the entries are rebuilt from the segment ([`LogReader::producers_at`]).

use base::io::{BLOCK, Disk, DiskError, DiskFault, DiskOp, FileName};
use base::{Bug, Offset, PartitionKey, planted};
use futures_util::FutureExt;

use super::state::LogReader;
use crate::log::ProducerTable;
use crate::log::index::{AbortedIndex, AbortedTxn, Entry, GROUP_ENTRIES};
use crate::log::names::SegmentFile;
use crate::partition::hosted::Partition;
use crate::shard::read::fetched::FetchError;

/// The part of a segment's transaction index that is on disk.
#[derive(PartialEq, Eq, Debug)]
struct StoredTxnIndex {
    base: Offset,
    /// The segment's end offset (exclusive), or `None` for the active segment.
    end: Option<Offset>,
    index: AbortedIndex,
}

/// Collects the aborted transactions that overlap `from..end`. Entries must be visited in marker order.
struct AbortedTxnCollector {
    from: Offset,
    end: Offset,
    /// All markers below this offset have been visited.
    next: Offset,
    transactions: Vec<AbortedTxn>,
}

impl AbortedTxnCollector {
    fn new(from: Offset, end: Offset) -> AbortedTxnCollector {
        AbortedTxnCollector { from, end, next: from, transactions: Vec::new() }
    }

    /// Collects the transaction if it overlaps the requested offsets. Returns false once no later transaction can
    /// overlap them.
    fn visit(&mut self, transaction: AbortedTxn) -> bool {
        if transaction.last < self.next {
            return true;
        }
        self.next = transaction.last.plus(1);
        let hidden = planted(Bug::NameAbortedTooLate) && transaction.last >= self.end;
        if transaction.touches(self.from, self.end) && !hidden {
            self.transactions.push(transaction);
        }
        transaction.last_stable < self.end
    }
}

impl<D: Disk> Partition<D> {
    /// Whether the producer state in memory includes every transaction with an abort marker at or after `from`.
    pub(super) fn has_aborted_txns_in_memory(&self, from: Offset) -> bool {
        from >= self.producers().ends_known_from() || self.has_empty_txn_indexes()
    }

    /// Whether the transaction indexes of all segments are empty.
    fn has_empty_txn_indexes(&self) -> bool {
        self.aborted().is_empty() && self.segment().index.aborted.is_empty()
    }

    fn collect_aborted_from_memory(&self, found: &mut AbortedTxnCollector) {
        let from = found.next.max(self.producers().ends_known_from());
        let _ = self.producers().aborted_from(from).all(|transaction| found.visit(transaction));
    }
}

impl<D: Disk> LogReader<D> {
    /// Returns the aborted transactions that overlap `from..end` in marker order, or `None` if that needs a disk read.
    pub(super) fn aborted_txns_in_memory(
        &self,
        key: PartitionKey,
        from: Offset,
        end: Offset,
    ) -> Option<Vec<AbortedTxn>> {
        let table = self.table.borrow();
        let mut found = AbortedTxnCollector::new(from, end);
        if let Some(partition) =
            table.by_key(key).filter(|partition| partition.producers().has_transactions())
        {
            if !partition.has_aborted_txns_in_memory(from) {
                return None;
            }
            partition.collect_aborted_from_memory(&mut found);
        }
        Some(found.transactions)
    }

    /// Returns the aborted transactions that overlap `from..end`, reading transaction indexes if necessary. The result
    /// is valid only if the partition's revision did not change during the call.
    ///
    /// # Errors
    /// See [`FetchError`].
    pub(in crate::shard) async fn read_aborted_txns(
        &self,
        key: PartitionKey,
        from: Offset,
        end: Offset,
    ) -> Result<Vec<AbortedTxn>, FetchError> {
        if let Some(known) = self.aborted_txns_in_memory(key, from, end) {
            return Ok(known);
        }
        let (mut found, mut seen) = (AbortedTxnCollector::new(from, end), None);
        while let Some(part) =
            self.next_stored_txn_index(key, found.next)?.filter(|part| seen.as_ref() != Some(part))
        {
            if !self.scan_txn_index(key, &part, &mut found).boxed_local().await? {
                return Ok(found.transactions);
            }
            found.next = found.next.max(part.end.unwrap_or(found.next));
            seen = Some(part);
        }
        let partition = self.table.hosted(key)?;
        let known_from = partition.producers().ends_known_from();
        let mut held = partition.segment().index.aborted.held().filter(|held| held.last < known_from);
        if held.all(|transaction| found.visit(transaction)) {
            partition.collect_aborted_from_memory(&mut found);
        }
        Ok(found.transactions)
    }

    /// Returns the first transaction index on disk that may list abort markers at or after offset `next` that the
    /// producer state in memory lacks.
    fn next_stored_txn_index(
        &self,
        key: PartitionKey,
        next: Offset,
    ) -> Result<Option<StoredTxnIndex>, FetchError> {
        let partition = self.table.hosted(key)?;
        let known_from = partition.producers().ends_known_from();
        let first = partition.written().find(next).map_or(next, |segment| segment.base);
        let closed = partition.aborted().range(first, known_from).next();
        let closed = closed.map(|(base, index)| {
            let end = Some(partition.written().end_of(base));
            StoredTxnIndex { base, end, index: index.clone() }
        });
        let index = &partition.segment().index;
        let active = StoredTxnIndex { base: index.base(), end: None, index: index.aborted.on_disk() };
        let is_wanted = active.index.entries > 0 && active.base < known_from;
        Ok(closed.or(is_wanted.then_some(active)))
    }

    /// Scans a transaction index from its first relevant entry. Returns false if later indexes need not be scanned.
    async fn scan_txn_index(
        &self,
        key: PartitionKey,
        part: &StoredTxnIndex,
        found: &mut AbortedTxnCollector,
    ) -> Result<bool, FetchError> {
        let before = (found.transactions.len(), found.next);
        match self.scan_txn_index_file(key, part, found).await {
            Err(error) if error.fault == DiskFault::Timeout || error.fault.is_environmental() => {
                Err(error.into())
            }
            Err(error) => {
                tracing::warn!(topic = %self.env.topic_name(key), partition = %key, %error, "transaction index is corrupt or unreadable; scanning its segment instead");
                found.transactions.truncate(before.0);
                found.next = before.1;
                let end = part.end.unwrap_or(self.table.hosted(key)?.written().end());
                let is_lost = error.fault == DiskFault::NotFound
                    || error == DiskError::found(error.op, error.file.clone());
                let rebuilt = self.producers_at(key, part.base, end).boxed_local().await;
                let producers = if is_lost { rebuilt } else { rebuilt.map_err(FetchError::into_temporary) }?;
                self.restore_txn_index(key, part, &producers).await;
                Ok(producers.aborted_from(found.next).all(|transaction| found.visit(transaction)))
            }
            visited => Ok(visited?),
        }
    }

    /// Rewrites the `.txnindex` of a closed segment, so that later fetches need not read the whole segment again. The
    /// file is written only if the reconstructed entries match the checksums in the checkpoint.
    async fn restore_txn_index(&self, key: PartitionKey, part: &StoredTxnIndex, producers: &ProducerTable) {
        let mut bytes = Vec::new();
        producers.aborted_from(part.base).for_each(|transaction| transaction.write(&mut bytes));
        let mut groups = bytes.chunks(AbortedTxn::GROUP_BYTES).enumerate();
        let is_original = bytes.len() == part.index.entries * AbortedTxn::BYTES
            && part.index.sums.has_any()
            && groups.all(|(group, entries)| part.index.sums.holds(group, entries));
        let is_current = self.table.hosted(key).is_ok_and(|partition| {
            partition.aborted().of(part.base) == Some(&part.index)
                && part.end > Some(partition.offsets().log_start())
        });
        if !is_original || !is_current || self.env.settings().read_only {
            return;
        }
        let Some(_guard) = self.table.try_lock_closed_segments(key) else { return };
        let file = FileName::partition_dir(key).join(SegmentFile::TxnIndex.name(part.base));
        match self.env.disk.replace(&file, bytes).await {
            Ok(()) => tracing::info!(%file, "restored a transaction index from its segment"),
            Err(error) => tracing::warn!(%file, %error, "failed to restore a transaction index"),
        }
        self.segment_reader.invalidate_read_caches(key);
    }

    async fn scan_txn_index_file(
        &self,
        key: PartitionKey,
        part: &StoredTxnIndex,
        found: &mut AbortedTxnCollector,
    ) -> Result<bool, DiskError> {
        let revision = self.table.borrow().by_key(key).map_or(0, |partition| partition.revision());
        let file = self.segment_reader.read_handle(key, revision, part.base, SegmentFile::TxnIndex).await?;
        let corrupt_index = || {
            let name = FileName::partition_dir(key).join(SegmentFile::TxnIndex.name(part.base));
            DiskError::found(DiskOp::Read, name)
        };
        let read = async |group: usize, entries: usize| {
            let bytes = (entries * AbortedTxn::BYTES).next_multiple_of(BLOCK);
            let chunk = self.env.disk.read(&file, (group * AbortedTxn::GROUP_BYTES) as u64, bytes).await?;
            chunk.get(..entries * AbortedTxn::BYTES).map(<[u8]>::to_vec).ok_or_else(corrupt_index)
        };
        // Each checksum covers a group of entries. Binary search for the last group whose first marker is below
        // `found.next`, or else the first group. The search reads unverified entries, but only the entry on which it
        // ends can make it skip too far, and that entry is verified with its group below.
        let groups = part.index.entries.div_ceil(GROUP_ENTRIES);
        let (mut group, mut upper) = (0, groups);
        while group + 1 < upper {
            let middle = usize::midpoint(group, upper);
            match AbortedTxn::read(&read(middle, 1).await?).last < found.next {
                true => group = middle,
                false => upper = middle,
            }
        }
        let mut last = part.base.plus(-1);
        for group in group..groups {
            let entries = GROUP_ENTRIES.min(part.index.entries - group * GROUP_ENTRIES);
            let entries = read(group, entries).await?;
            if !part.index.sums.holds(group, &entries) {
                return Err(corrupt_index());
            }
            for transaction in entries.chunks_exact(AbortedTxn::BYTES).map(AbortedTxn::read) {
                let is_valid = transaction.first < transaction.last && transaction.last > last;
                if !is_valid || part.end.is_some_and(|end| transaction.last >= end) {
                    return Err(corrupt_index());
                }
                last = transaction.last;
                if !found.visit(transaction) {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }
}
