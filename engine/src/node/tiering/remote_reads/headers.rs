//! Finds the leader epoch and the timestamp at an offset in the bucket, for ListOffsets and consumer lag.
//!
//! Monitoring tools ask for these regularly and for all partitions, and can do without them. A core therefore runs the
//! lookups in the background, drops those that exceed a short queue, and remembers the results.

use std::rc::Rc;

use base::io::Runtime;
use base::record::BatchHeader;
use base::{Instant, LeaderEpoch, Offset};
use metadata::RemotePartition;

use super::header_lookups::{BatchSummary, LookupKey, lookup_key};
use super::state::RemoteReads;
use super::tiers::{OffsetLocation, Tiers};

/// The most lookups that wait on one core. Each downloads one block.
const QUEUED_MAX: usize = 16;

/// The most results that one core remembers. They are all forgotten when there are more.
const RESULTS_MAX: usize = 4096;

impl<R: Runtime> RemoteReads<R> {
    /// Returns the timestamp of the batch at `offset` in the bucket if it is known, and otherwise looks it up for a
    /// later call.
    pub(in crate::node) fn time_at(self: &Rc<Self>, tiers: &Tiers, offset: Offset) -> Option<i64> {
        let OffsetLocation::Remote(remote) = tiers.locate(offset) else { return None };
        Some(self.summary_at(remote, offset)?.timestamp).filter(|timestamp| *timestamp >= 0)
    }

    /// Returns the leader epoch of the batch at `offset` in the bucket, or `None` if it is not known by `deadline`.
    pub(in crate::node) async fn epoch_at(
        self: &Rc<Self>,
        tiers: &Tiers,
        offset: Offset,
        deadline: Instant,
    ) -> Option<LeaderEpoch> {
        let OffsetLocation::Remote(remote) = tiers.locate(offset) else { return None };
        if remote.log.last_epoch == LeaderEpoch(0) {
            return Some(remote.log.last_epoch);
        }
        if let Some(summary) = self.summary_at(remote, offset) {
            return Some(summary.leader_epoch);
        }
        let key = lookup_key(remote, offset);
        let ended = async {
            while self.headers.queue.borrow().contains(&key) {
                self.headers.ended.wait().await;
            }
            Ok(())
        };
        self.run_until(deadline, ended).await.ok()?;
        self.headers.results.borrow().get(&key).map(|summary| summary.leader_epoch)
    }

    /// Returns a result that needs no download, or queues its lookup if there is capacity.
    fn summary_at(self: &Rc<Self>, remote: &RemotePartition, offset: Offset) -> Option<BatchSummary> {
        let key = lookup_key(remote, offset);
        if let Some(summary) = self.headers.results.borrow().get(&key) {
            return Some(*summary);
        }
        // The committed offset of an active consumer differs in every request, but its block is usually in memory.
        if let Some(batches) = self.reader()?.cached(remote, offset) {
            return BatchHeader::peek(&batches).map(BatchSummary::of);
        }
        let queue = &self.headers.queue;
        if queue.borrow().len() >= QUEUED_MAX || queue.borrow().contains(&key) {
            return None;
        }
        queue.borrow_mut().push_back(key);
        if queue.borrow().len() == 1 {
            self.context.runtime.spawn(self.clone().run_header_lookups());
        }
        None
    }

    async fn run_header_lookups(self: Rc<Self>) {
        let lookups = &self.headers;
        loop {
            let Some(key) = lookups.queue.borrow().front().copied() else { return };
            if let Some(summary) = self.look_up_header(key).await {
                let mut results = lookups.results.borrow_mut();
                if results.len() >= RESULTS_MAX {
                    results.clear();
                }
                results.insert(key, summary);
            }
            lookups.queue.borrow_mut().pop_front();
            lookups.ended.notify();
        }
    }

    async fn look_up_header(&self, (key, generation, offset): LookupKey) -> Option<BatchSummary> {
        // Check the metadata again, because the object may have expired while the lookup was queued.
        let remote = self.context.catalog().image().remote_partition(key)?;
        if remote.generation != generation
            || !remote.offsets().contains(&offset)
            || self.context.is_stopping()
        {
            return None;
        }
        let block = self.read_block(&remote, offset).await.ok()?;
        BatchHeader::peek(&block.bytes()).map(BatchSummary::of)
    }
}
