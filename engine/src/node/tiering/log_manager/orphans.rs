//! Finds out which uploads can no longer be committed, so that the janitor can delete their orphans.
//!
//! An object that the metadata does not mention may have been committed by a copy of the cluster, or after the backup
//! that this cluster was restored from. Nothing on a disk can tell that from a crash before the commit. The proof is
//! therefore a witness: a process that saw the uploader running in its own cluster, and is still running when the
//! upload is superseded. An object's ID names its uploader, so the objects of any other process are never touched.
//!
//! - A leader is the witness of its own failed uploads, once the remote log has passed their offsets.
//! - Every replica is a witness of all uploads of a leader, once that leader has a successor. The leader may have
//!   crashed before reporting its failures, and so may any other witness.

use base::io::Runtime;
use base::{LeaderEpoch, Offset, PartitionKey};
use metadata::{AbandonedUploads, Image, RemoteLog};
use storage::shard::UploadBacklog;
use uuid::Uuid;

use super::log_change::LogFence;
use super::report::{ALL_LATER_UPLOADS, PartitionReport};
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
        let (mut first, mut failed) = (Offset::ZERO, None);
        match previous {
            Some(previous) if previous.id == id => {
                (first, failed) = (previous.first, previous.failed);
                if let Some((from, to)) = failed.take_if(|(_, to)| *to <= remote_end) {
                    self.report_abandoned(key, &previous, from, to);
                }
            }
            Some(previous) => {
                self.report_superseded(image, key, jobs);
                first = previous.remote_end;
            }
            None => {}
        }
        if let Some(backlog) = backlog.filter(|_| jobs.upload.take_failure()) {
            failed = Some((failed.map_or(remote_end, |(from, _)| from), backlog.stable_end));
        }
        jobs.uploader.set(Some(WitnessedUploader {
            generation,
            leader_epoch,
            id,
            first,
            remote_end,
            failed,
        }));
    }

    /// Reports all uploads of the witnessed leader if it has a successor. Call it before forgetting that leader.
    pub(super) fn report_superseded(&self, image: &Image, key: PartitionKey, jobs: &PartitionJobs) {
        let remote_end = image.remote().log(key).map_or(Offset::ZERO, RemoteLog::end);
        if let Some(seen) = jobs.uploader.get().filter(|seen| seen.remote_end <= remote_end)
            && image
                .partition(key)
                .is_some_and(|state| state.leader.is_some() && seen.leader_epoch < state.leader_epoch)
        {
            self.report_abandoned(key, &seen, seen.first, ALL_LATER_UPLOADS);
        }
    }

    fn report_abandoned(&self, key: PartitionKey, seen: &WitnessedUploader, from: Offset, to: Offset) {
        if from < to {
            let uploads = AbandonedUploads { key, generation: seen.generation, uploader: seen.id, from, to };
            self.reports.push(PartitionReport::Abandoned(seen.leader_epoch, uploads));
        }
    }
}

fn uploader_id(incarnation: Uuid, epoch: LeaderEpoch) -> u64 {
    let (high, low) = incarnation.as_u64_pair();
    (high ^ low).wrapping_add_signed(epoch.0.into())
}
