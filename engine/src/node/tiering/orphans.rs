//! Finds out which uploads can no longer be committed, so that the janitor can delete their orphans.
//!
//! An object that the metadata does not mention may have been committed by a copy of the cluster, or after the backup
//! that this cluster was restored from. Nothing on a disk can tell that from a crash before the commit. The proof is
//! therefore a witness: a process that saw the uploader running in its own cluster, and is still running when the
//! upload is superseded. An object's ID names its uploader, so the objects of any other process are never touched.
//!
//! - A leader is the witness of its own failed uploads, once the remote log has passed their offsets.
//! - A new leader is the witness of its predecessor's uploads above the remote end.

use base::io::Runtime;
use base::{LeaderEpoch, Offset, PartitionKey};
use metadata::{AbandonedUploads, Image, RemoteLog};
use storage::shard::UploadBacklog;
use uuid::Uuid;

use super::log_change::LogFence;
use super::report::PartitionReport;
use super::state::{PartitionJobs, RemoteLogManager, WitnessedUploader};

impl<R: Runtime> RemoteLogManager<R> {
    /// Returns an ID that consists of this leader's uploader ID and a random number.
    pub(super) fn new_object_id(&self, fence: &LogFence) -> Uuid {
        let random = self.context.runtime.random_id().as_u64_pair().1;
        Uuid::from_u64_pair(self.own_uploader_id(fence.leader_epoch), random)
    }

    fn own_uploader_id(&self, epoch: LeaderEpoch) -> u64 {
        let incarnation = self.context.node.incarnation;
        match incarnation.is_nil() {
            true => uploader_id(*self.standalone_id.get_or_init(|| self.context.runtime.random_id()), epoch),
            false => uploader_id(incarnation, epoch),
        }
    }

    /// Watches a partition's leader, and reports its abandoned uploads. Call it before starting an upload. `backlog` is
    /// set if this core leads the partition.
    pub(super) fn poll_orphans(
        &self,
        image: &Image,
        key: PartitionKey,
        backlog: Option<&UploadBacklog>,
        jobs: &PartitionJobs,
    ) {
        let Some((state, generation)) = image.partition(key).zip(image.remote().generation(key.topic)) else {
            return;
        };
        let leader_epoch = state.leader_epoch;
        let remote_end = image.remote().log(key).map_or(Offset::ZERO, RemoteLog::end);
        let id = match backlog {
            Some(_) => Some(self.own_uploader_id(leader_epoch)),
            None => state.leader.and_then(|leader| {
                let peer = self
                    .peers
                    .find_incoming(leader, |peer| Some(peer.incarnation) == image.incarnation(leader))?;
                Some(uploader_id(peer.incarnation, leader_epoch))
            }),
        };
        // A remote log that has shrunk has lost commits.
        let previous =
            jobs.uploader.get().filter(|seen| seen.generation == generation && seen.remote_end <= remote_end);
        let Some(id) = id else { return jobs.uploader.set(previous) };
        let mut failed = None;
        if let Some(previous) = previous {
            let report = |from: Offset, to: Offset| {
                if from < to {
                    let uploads = AbandonedUploads { key, generation, uploader: previous.id, from, to };
                    self.reports.push(PartitionReport::Abandoned(previous.leader_epoch, uploads));
                }
            };
            match previous.failed {
                Some((_, to)) if previous.id == id && remote_end < to => failed = previous.failed,
                Some((from, to)) => report(from, to.min(remote_end)),
                None => {}
            }
            if previous.leader_epoch < leader_epoch
                && backlog.is_some()
                && let Some(ends) = self.shard.replica_log().replica_offsets(key)
            {
                report(remote_end, ends.log_end);
            }
        }
        if let Some(backlog) = backlog.filter(|_| jobs.upload.take_failure()) {
            failed = Some((failed.map_or(remote_end, |(from, _)| from), backlog.stable_end));
        }
        jobs.uploader.set(Some(WitnessedUploader { generation, leader_epoch, id, remote_end, failed }));
    }
}

fn uploader_id(incarnation: Uuid, epoch: LeaderEpoch) -> u64 {
    let (high, low) = incarnation.as_u64_pair();
    (high ^ low).wrapping_add_signed(epoch.0.into())
}
