//! Closes the gap that a failover leaves if the replicas had different log start offsets when tiering was enabled.
//!
//! Each replica applies retention on its own, so the first leader may upload records that a follower has already
//! deleted. If that follower takes over before the uploads reach its log, the offsets in between are in neither tier.
//! The log then starts at the new leader's log start offset, as it would after a failover without tiering.
//!
//! Lost metadata leaves a similar gap, whose records must not be skipped. A leader therefore closes a gap only with
//! proof that its records had expired: each replica reports its log start offset to the metadata once, when it learns
//! that tiering is enabled.

use std::rc::Rc;

use base::PartitionKey;
use base::io::Runtime;
use cluster::controller::{leader_may_lack, spans_quorum_recovery};
use metadata::{Image, RemoteLog};
use storage::log::retention::RetentionLimits;
use storage::shard::UploadBacklog;

use super::log_change::{LogChange, LogFence};
use super::report::{PartitionReport, ReplicaStart};
use super::state::{PartitionJobs, RemoteLogManager};
use crate::node::context::catalog::Catalog;

impl<R: Runtime> RemoteLogManager<R> {
    /// Reports where the local log starts, if the metadata asks for that.
    pub(super) fn report_initial_start(&self, image: &Image, key: PartitionKey) {
        if self.is_start_unreported(image, key)
            && self.shard.retention().is_log_start_settled(key)
            && let Some(start) = self.replica_start(image, key)
        {
            self.reports.push(PartitionReport::Start(key, start));
        }
    }

    fn is_start_unreported(&self, image: &Image, key: PartitionKey) -> bool {
        image
            .remote()
            .initial_start(key)
            .is_some_and(|initial| initial.unreported.contains(&self.context.node.id))
    }

    fn replica_start(&self, image: &Image, key: PartitionKey) -> Option<ReplicaStart> {
        let (state, ends) = (image.partition(key)?, self.shard.replica_log().replica_offsets(key)?);
        let leader_epoch =
            if leader_may_lack(state, ends.last_epoch) { ends.last_epoch } else { state.leader_epoch };
        Some(ReplicaStart {
            generation: image.remote().generation(key.topic)?,
            leader_epoch,
            offset: ends.log_start,
        })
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
        let Some((remote, entry)) = catalog.image().remote_partition(key).zip(catalog.topic_by_id(key.topic))
        else {
            return false;
        };
        let (log, local_start) = (remote.log, backlog.start);
        if remote.offsets().is_empty() || local_start <= log.end() {
            return false;
        }
        let initial =
            catalog.image().remote().initial_start(key).map(|start| (start.offset, start.leader_epoch));
        let has_expired = initial.is_some_and(|(offset, epoch)| {
            // After an unclean or doubtful election, uploads of a later epoch may hold newer records at expired offsets.
            let may_be_newer =
                log.last_epoch > epoch && leader_may_lack(&entry.topic.partitions[key.index as usize], epoch);
            local_start <= offset && !may_be_newer && !spans_quorum_recovery(epoch, fence.leader_epoch)
        });
        if !has_expired {
            return self.is_start_unreported(catalog.image(), key);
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
