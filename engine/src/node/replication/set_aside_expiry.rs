//! Counts the records that a log directory keeps in `set-aside/` as a possible last copy, and deletes the entries
//! that are confirmed to be redundant.
//!
//! Offsets and leader epochs identify records only within one metadata history. Restored controllers reuse both, and a
//! broker cannot always detect the restore. An entry's last batch is therefore compared with the leader's too, and
//! all its batches are if there is a sign of another history.
//!
//! A removed replica can also be the only intact copy, so the leader's log and the uploaded records are read first.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use base::io::{DiskResult, FileName, Runtime};
use base::record::BatchHeader;
use base::{CoreId, LeaderEpoch, NodeId, Offset, PartitionKey};
use cluster::controller::{LogReport, spans_quorum_recovery};
use cluster::replica::OFFSET_MAX;
use metadata::{Image, PartitionState};
use storage::log::set_aside::{SetAsideManifest, SetAsideReason};

use crate::node::context::process::Node;
use crate::node::core::Core;

/// How often the `set-aside/` directory is scanned. It is polled because operators remove entries while the broker
/// runs.
const SCAN_INTERVAL: Duration = Duration::from_secs(10);

/// How long a scan reads one entry's records from the bucket, so that other entries and the metrics do not wait.
const UPLOAD_CHECK_TIME: Duration = Duration::from_secs(5);

/// The progress of the checks that take more than one scan.
#[derive(Default)]
struct ExpiryProgress {
    /// The entries that agree with the log of the leader of this epoch. A comparison reads a whole segment.
    compared: BTreeMap<FileName, LeaderEpoch>,
    /// The offset up to which an entry's records have been read from the bucket.
    next_uploaded: BTreeMap<FileName, Offset>,
    /// The leaders with a check that this scan has not finished. Starting no second one limits the load on their disks.
    busy_leaders: BTreeSet<NodeId>,
    /// Whether this scan has an unfinished read of the bucket. Starting no second one keeps the scan short.
    is_bucket_busy: bool,
    /// Whether that read has advanced, or a new leader epoch has cancelled a check. The next scan then starts at once,
    /// because a full disk may be waiting for it.
    is_scan_due: bool,
}

impl<R: Runtime> Core<R> {
    /// Periodically counts the set-aside entries and deletes the redundant ones. Runs on one core of each log
    /// directory until its task is cancelled.
    pub(in crate::node) async fn expire_set_aside(self: Rc<Self>) {
        let (mut has_warned, mut progress) = (false, ExpiryProgress::default());
        loop {
            match self.expire_entries(&mut progress).await {
                Ok(()) => has_warned = false,
                Err(error) if !std::mem::replace(&mut has_warned, true) => {
                    tracing::warn!(%error, "failed to check the records that were set aside; retrying");
                }
                Err(_) => {}
            }

            if !std::mem::take(&mut progress.is_scan_due) {
                self.runtime.sleep(SCAN_INTERVAL).await;
            }
        }
    }

    async fn expire_entries(self: &Rc<Self>, progress: &mut ExpiryProgress) -> DiskResult<()> {
        let entries = self.shard.set_aside().scan().await?;
        let names: BTreeSet<_> = entries.iter().map(|(directory, _)| directory).collect();
        progress.compared.retain(|directory, _| names.contains(directory));
        progress.next_uploaded.retain(|directory, _| names.contains(directory));
        let were_busy = std::mem::take(&mut progress.busy_leaders);
        progress.is_bucket_busy = false;
        if entries.is_empty() || self.node.read_only || self.context.is_stopping() {
            return Ok(());
        }

        let image = self.catalog().image().clone();
        // Until the broker has registered, its metadata may be stale.
        let is_current =
            !self.node.has_peers(&image) || image.incarnation(self.node.id) == Some(self.node.incarnation);
        let keys: BTreeSet<_> =
            entries.iter().filter(|_| is_current).map(|(_, manifest)| manifest.key).collect();
        let leaders: Vec<_> =
            keys.into_iter().filter_map(|key| Some((key, vec![image.partition(key)?.leader?]))).collect();
        let query = move |core: Rc<Self>| async move { core.controller().query_logs(&leaders).await };
        let logs = self.call(CoreId(0), query).await;
        let queued = self.entries_awaiting_leaders(&image, &entries, &were_busy, progress).await;

        for (directory, manifest) in entries {
            if queued.get(&directory).is_some_and(|leader| progress.busy_leaders.contains(leader)) {
                continue;
            }

            let has_copy = image.partition(manifest.key).is_some_and(|state| {
                let log = state.leader.and_then(|leader| logs.get(&(manifest.key, leader)));
                log.is_some_and(|log| leader_has_copy(&self.node, &image, &manifest, state, log))
            });
            if has_copy && self.shard.set_aside().has_segments(&directory).await? {
                let Some(is_redundant) = self.is_redundant(&image, &directory, &manifest, progress).await
                else {
                    let epoch = |image: &Image| image.partition(manifest.key).map(|state| state.leader_epoch);
                    progress.is_scan_due |= epoch(self.catalog().image()) != epoch(&image);
                    continue;
                };
                if !is_redundant {
                    // Store the result, because retention or compaction will remove the leader's batch.
                    self.shard.set_aside().mark_orphaned(&directory, manifest).await?;
                    continue;
                }
            }
            if has_copy || image.was_deleted(manifest.key.topic) {
                self.shard.set_aside().remove(&directory).await?;
                let cause = if has_copy { "the leader has them" } else { "their topic was deleted" };
                tracing::info!(topic = manifest.topic, partition = %manifest.key, %directory, "deleted set-aside records: {cause}");
            }
        }
        Ok(())
    }

    /// Returns the entries that cannot expire before one of `leaders` has verified its log, each with that leader. A scan
    /// skips them while the leader is busy, which saves a directory listing and a request for each.
    async fn entries_awaiting_leaders(
        &self,
        image: &Image,
        entries: &[(FileName, SetAsideManifest)],
        leaders: &BTreeSet<NodeId>,
        progress: &ExpiryProgress,
    ) -> BTreeMap<FileName, NodeId> {
        let (mut candidates, mut queries) = (Vec::new(), Vec::new());
        for (entry, manifest) in entries {
            if manifest.reason == SetAsideReason::Reassigned
                && let Some(state) = image.partition(manifest.key)
                && let Some(leader) = state.leader.filter(|leader| leaders.contains(leader))
                && progress.compared.get(entry) == Some(&state.leader_epoch)
            {
                candidates.push((entry, leader, manifest.end));
                queries.push((manifest.key, manifest.first));
            }
        }
        if candidates.is_empty() {
            return BTreeMap::new();
        }

        // An entry that retention has passed needs no verification, so it must expire even if its leader stays busy.
        let readable = self.groups.offsets_after(&queries).await;
        let mut awaiting = BTreeMap::new();
        for ((entry, leader, end), offsets) in candidates.into_iter().zip(readable) {
            if offsets.is_some_and(|offsets| offsets.start < end) {
                awaiting.insert(entry.clone(), leader);
            }
        }
        awaiting
    }

    /// Returns whether the partition has readable copies of an entry's records, or `None` if the check must be repeated.
    async fn is_redundant(
        &self,
        image: &Image,
        entry: &FileName,
        manifest: &SetAsideManifest,
        progress: &mut ExpiryProgress,
    ) -> Option<bool> {
        let state = image.partition(manifest.key)?;
        if progress.compared.get(entry) != Some(&state.leader_epoch) {
            if !self.agrees_with_leader(image, entry, manifest).await? {
                return Some(false);
            }
            progress.compared.insert(entry.clone(), state.leader_epoch);
        }
        if manifest.reason != SetAsideReason::Reassigned {
            return Some(true);
        }
        let (key, leader) = (manifest.key, state.leader?);
        let log_start = self.groups.offsets_after(&[(key, manifest.first)]).await.pop()??.start;
        if log_start >= manifest.end {
            return Some(true);
        }
        if !progress.busy_leaders.insert(leader) {
            return None;
        }
        // A local leader has copied its log since the entry was made, which checked every batch.
        let is_intact =
            leader == self.node.id || self.repair.is_leader_intact(image, key, manifest.end).await?;
        progress.busy_leaders.remove(&leader);
        if !is_intact || self.catalog().image().remote().generation(key.topic).is_none() {
            return is_intact.then_some(true);
        }
        if std::mem::replace(&mut progress.is_bucket_busy, true) {
            return None;
        }
        let next = progress.next_uploaded.entry(entry.clone()).or_insert(manifest.first);
        *next = log_start.max(*next);
        let from = *next;
        let is_readable = self.is_upload_readable(key, next, manifest.end).await;

        progress.is_bucket_busy = is_readable.is_none();
        progress.is_scan_due |= progress.is_bucket_busy && *next > from;
        is_readable
    }

    /// Returns whether the bucket has the records from `next` to `end` that the leader has deleted from its disk, or
    /// `None` if the check must continue at `next`. The leader does not wait for a removed replica at a corrupt range.
    /// It uploads a placeholder and deletes the segment, after which its own log is intact again.
    async fn is_upload_readable(&self, key: PartitionKey, next: &mut Offset, end: Offset) -> Option<bool> {
        let is_uploaded = self.catalog().image().remote().log(key).is_some_and(|log| log.end() > *next);
        if *next >= end || self.repair.leader_provides(key, *next, is_uploaded).await {
            return Some(true);
        }

        let Some(verified) = self.remote_reads.verify_uploaded(key, *next..end, UPLOAD_CHECK_TIME).await
        else {
            // The leader may have the records, and only have responded late.
            return Some(self.repair.leader_provides(key, *next, false).await);
        };
        *next = verified;
        (verified >= end).then_some(true)
    }

    /// Returns whether an entry's batches are consistent with the leader's log, or `None` if the check must be
    /// repeated. A batch that the leader no longer stores counts as consistent, so that a broker frees its space
    /// after a long downtime too. If the histories may differ, the last batch must be identical.
    async fn agrees_with_leader(
        &self,
        image: &Image,
        entry: &FileName,
        manifest: &SetAsideManifest,
    ) -> Option<bool> {
        let (key, offset) = (manifest.key, manifest.end.plus(-1));
        if self.repair.may_have_other_history(manifest.last_epoch, image.partition(key)?.leader_epoch) {
            let sample = self.repair.sample_leader(key, offset..manifest.end).await?;
            let batches = self.shard.set_aside().last_batches(entry, manifest.end).await.ok()?;
            let is_last_identical = batches.is_some_and(|(_, last)| is_identical(&last, &sample));
            return Some(is_last_identical && self.all_batches_agree(entry, manifest).await?);
        }
        let Some(sample) = self.leader_batch(image, key, offset..manifest.end).await? else {
            return Some(true);
        };
        let batches = self.shard.set_aside().last_batches(entry, manifest.end).await.ok()?;
        let Some((epoch_start, last)) = batches else { return Some(false) };
        if is_same_or_compacted(&last, &sample) {
            return Some(true);
        }
        // A broker that failed before its replica was reassigned can have an uncommitted tail, which a later leader
        // overwrote. The leader then still has the earlier batches of that epoch.
        let earlier = epoch_start.base_offset()..sample.base_offset();
        let may_be_uncommitted = sample.leader_epoch() > last.leader_epoch()
            && earlier.start < earlier.end
            && !image.partition(key)?.replicas.contains(&self.node.id);
        if !may_be_uncommitted {
            return Some(false);
        }
        let sample = self.leader_batch(image, key, earlier).await?;
        Some(sample.is_none_or(|sample| is_same_or_compacted(&epoch_start, &sample)))
    }

    /// Returns the leader's first batch in `offsets`, or a later one if compaction has removed them. The inner `None`
    /// means that the leader no longer stores the first offset, and the outer one that the request must be repeated.
    async fn leader_batch(
        &self,
        image: &Image,
        key: PartitionKey,
        offsets: Range<Offset>,
    ) -> Option<Option<BatchHeader>> {
        let first = offsets.start;
        let readable = self.groups.offsets_after(&[(key, first)]).await.pop().flatten();
        if readable.is_some_and(|readable| readable.start > first) {
            return Some(None);
        }
        let compacts =
            self.catalog().topic_by_id(key.topic).is_some_and(|topic| topic.settings.cleanup.compacts());
        let end = if compacts { OFFSET_MAX } else { offsets.end };
        let sample = self.repair.sample_leader(key, first..end).await;
        // The leader does not provide batches that are only in the bucket.
        (sample.is_some() || image.remote().log(key).is_some_and(|log| log.end() > first)).then_some(sample)
    }

    /// Compares every batch of an entry from the leader's log start offset on, because a producer can send the same
    /// last batch to two histories. Returns `None` if the check must be repeated.
    async fn all_batches_agree(&self, entry: &FileName, manifest: &SetAsideManifest) -> Option<bool> {
        let (key, end) = (manifest.key, manifest.end);
        let from = self.groups.offsets_after(&[(key, manifest.first)]).await.pop()??.start;
        let compacts = self.catalog().topic_by_id(key.topic)?.settings.cleanup.compacts();
        let (mut leader, mut result) = (VecDeque::<BatchHeader>::new(), Some(false));
        let compare = async |local: BatchHeader| {
            if local.last_offset() < from {
                return true;
            }
            let first = local.base_offset().max(from);
            leader.drain(..leader.partition_point(|batch| batch.last_offset() < first));
            if leader.is_empty() {
                leader = self.repair.leader_headers(key, first..end).await.unwrap_or_default().into();
            }
            let agrees = leader
                .front()
                .map(|batch| is_identical(&local, batch) || compacts && is_same_or_compacted(&local, batch));
            let continues = agrees == Some(true) && local.next_offset() < end;
            if !continues {
                result = agrees;
            }
            continues
        };
        self.shard.set_aside().visit_batches(entry, from, compare).await.ok()?;
        result
    }
}

fn is_identical(local: &BatchHeader, leader: &BatchHeader) -> bool {
    let identity = |batch: &BatchHeader| (batch.leader_epoch(), batch.last_offset(), batch.crc());
    identity(local) == identity(leader)
}

/// Returns whether the leader's batch equals the local one, or compaction can explain the difference.
fn is_same_or_compacted(local: &BatchHeader, leader: &BatchHeader) -> bool {
    let is_removed = leader.base_offset() > local.last_offset() || leader.record_count() == 0;
    let is_rewritten = |batch: &BatchHeader| batch.is_compacted() || batch.delete_horizon().is_some();
    let position = |batch: &BatchHeader| (batch.leader_epoch(), batch.last_offset());
    let may_be_equal = local.crc() == leader.crc() || is_rewritten(local) || is_rewritten(leader);
    is_removed || (position(local) == position(leader) && may_be_equal)
}

fn leader_has_copy(
    node: &Node,
    image: &Image,
    manifest: &SetAsideManifest,
    state: &PartitionState,
    leader: &LogReport,
) -> bool {
    // A quorum recovery can lose the metadata of uploads, which leaves a gap below the leader's local log.
    let is_tiered = image.remote().generation(manifest.key.topic).is_some();
    if is_tiered && spans_quorum_recovery(manifest.last_epoch, state.leader_epoch) {
        return false;
    }
    // If the set-aside log and the leader's log end in the same leader epoch, they cannot have diverged. Both are
    // prefixes of the log of that epoch's leader.
    let is_same_epoch = leader.last_epoch == manifest.last_epoch;
    let is_same_history = match manifest.reason {
        SetAsideReason::Truncated => is_same_epoch,
        SetAsideReason::Reassigned => {
            is_same_epoch || !node.may_hold_last_copy(image, manifest.key, manifest.last_epoch)
        }
        // Matching leader epochs prove nothing here. A partition that is created again reuses the epochs of the
        // orphaned partition.
        SetAsideReason::Orphaned | SetAsideReason::Unrecovered => false,
    };
    is_same_history && leader.leader_epoch == state.leader_epoch && leader.has_committed(manifest.end)
}
