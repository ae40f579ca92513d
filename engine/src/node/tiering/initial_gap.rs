//! Closes the gap that a failover leaves if the replicas had different log start offsets when tiering was enabled.
//!
//! Each replica applies retention on its own, so the first leader may upload records that a follower has already
//! deleted. If that follower takes over before the uploads reach its log, the offsets in between are in neither tier.
//! The log then starts at the new leader's log start offset, as it would after a failover without tiering.
//!
//! Lost metadata leaves a similar gap, whose records must not be skipped. A leader therefore closes a gap only if it saw
//! that its log started there before the first upload. It does not remember that across a restart.

use std::rc::Rc;

use base::io::Runtime;
use cluster::controller::spans_quorum_recovery;
use metadata::{Image, RemoteLog};
use storage::log::retention::RetentionLimits;
use storage::shard::UploadBacklog;

use super::log_change::{LogChange, LogFence};
use super::state::{InitialStart, PartitionJobs, RemoteLogManager};
use crate::node::catalog::{Catalog, TopicEntry};

impl<R: Runtime> RemoteLogManager<R> {
    /// Remembers where a topic's local logs start, if its tiering was enabled between `old` and `new`.
    pub(in crate::node) fn note_initial_starts(&self, entry: &TopicEntry, old: &Image, new: &Image) {
        let Some(generation) = new.remote().generation(entry.topic.id) else { return };
        if old.remote().generation(entry.topic.id) == Some(generation) {
            return;
        }
        for key in self.context.own_partitions(entry).filter(|&key| new.remote().log(key).is_none()) {
            let Some(ends) = self.shard.replica_log().replica_offsets(key) else { continue };
            let leader_epoch = entry.topic.partitions[key.index as usize].leader_epoch;
            let initial = InitialStart { generation, leader_epoch, offset: ends.log_start };
            self.partitions.borrow_mut().entry(key).or_default().initial_start.set(Some(initial));
        }
    }

    /// Returns whether such a gap follows the remote log, and starts to close it. Uploads must wait meanwhile, because
    /// they would enclose the gap.
    pub(super) fn poll_initial_gap(
        self: &Rc<Self>,
        catalog: &Catalog,
        fence: LogFence,
        backlog: &UploadBacklog,
        jobs: &Rc<PartitionJobs>,
    ) -> bool {
        let key = fence.key;
        let Some(initial) = jobs.initial_start.get() else { return false };
        let Some((remote, entry)) = catalog.image().remote_partition(key).zip(catalog.topic_by_id(key.topic))
        else {
            return false;
        };
        let (log, local_start) = (remote.log, backlog.start);
        let has_gap = !remote.offsets().is_empty() && log.end() < local_start;
        let is_explained = initial.generation == fence.generation
            && local_start <= initial.offset
            // After an unclean or doubtful election, the uploads may hold newer records at expired offsets.
            && entry.topic.partitions[key.index as usize].last_risky_election() <= Some(initial.leader_epoch)
            && !spans_quorum_recovery(initial.leader_epoch, fence.leader_epoch);
        if !has_gap || !is_explained {
            return false;
        }
        if !jobs.upload.try_begin(self.context.monotonic()) {
            return true;
        }
        // The objects are not released here. Retention deletes them when it passes their offsets.
        let planned =
            Box::new(RemoteLog { start: log.end(), start_position: log.last.end_position(), ..log });
        let change = LogChange::Expire { planned, limits: RetentionLimits::from(&*entry.settings) };
        let (manager, jobs) = (self.clone(), jobs.clone());
        self.context.runtime.spawn(async move {
            let is_committed = matches!(manager.commit(fence, change).await, Ok(true));
            manager.end_job(&jobs.upload, is_committed);
            if is_committed {
                tracing::warn!(
                    topic = manager.context.topic_name(key),
                    partition = %key,
                    log_start = local_start.0,
                    "the log now starts at the new leader's log start offset, because that replica had deleted the \
                     earlier records before tiering was enabled"
                );
            }
        });
        true
    }
}
