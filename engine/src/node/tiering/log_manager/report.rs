//! The facts about a partition that a broker reports to the metadata, and the conditions under which they are recorded.

use std::cell::RefCell;
use std::collections::BTreeMap;

use base::{LeaderEpoch, NodeId, Offset, PartitionKey};
use cluster::controller::{deletion_record, leader_may_lack, spans_quorum_recovery};
use metadata::{AbandonedUploads, MetadataRecord, RemoteLog, RemoteRecord};
use storage::log::retention::RetentionLimits;

use super::job::RepeatedJob;
use super::log_change::LogFence;
use crate::node::context::catalog::Catalog;

/// Bounds the metadata while deletion is blocked. Further orphans wait for retention.
const ABANDONED_MAX: usize = 50_000;

/// The [`AbandonedUploads::to`] of a leader whose epoch has ended.
pub(super) const ALL_LATER_UPLOADS: Offset = Offset(i64::MAX);

/// A replica's log start offset after its topic's tiering was enabled.
#[derive(Clone, Copy)]
pub(super) struct ReplicaStart {
    pub(super) generation: u64,
    /// See [`metadata::InitialStart::leader_epoch`].
    pub(super) leader_epoch: LeaderEpoch,
    pub(super) offset: Offset,
}

/// A fact that retention or deletion depends on.
#[derive(Clone, Copy)]
pub(super) enum PartitionReport {
    Start(PartitionKey, ReplicaStart),
    /// The records below an offset have expired before their upload.
    Expired {
        fence: LogFence,
        limits: RetentionLimits,
        below: Offset,
    },
    /// The leader of this epoch has abandoned uploads.
    Abandoned(LeaderEpoch, AbandonedUploads),
}

/// A report replaces an earlier one with the same subject.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ReportSubject {
    Start(PartitionKey),
    Expired(PartitionKey),
    Abandoned(AbandonedUploads),
}

/// The reports that await the end of the tick.
#[derive(Default)]
pub(super) struct ReportQueue {
    pub(super) job: RepeatedJob,
    pub(super) waiting: RefCell<BTreeMap<ReportSubject, PartitionReport>>,
}

impl ReportQueue {
    pub(super) fn push(&self, report: PartitionReport) {
        let subject = match report {
            PartitionReport::Start(key, _) => ReportSubject::Start(key),
            PartitionReport::Expired { fence, .. } => ReportSubject::Expired(fence.key),
            PartitionReport::Abandoned(_, uploads) => ReportSubject::Abandoned(uploads),
        };
        self.waiting.borrow_mut().insert(subject, report);
    }
}

impl PartitionReport {
    /// Returns the record for this report of broker `node`, or `None` if it is outdated.
    pub(super) fn record(&self, catalog: &Catalog, node: NodeId) -> Option<MetadataRecord> {
        let (image, remote) = (catalog.image(), catalog.image().remote());
        match *self {
            PartitionReport::Start(key, start) => {
                let mut initial = remote.initial_start(key)?.clone();
                initial.unreported.remove(initial.unreported.iter().position(|other| *other == node)?);
                // Local retention stops at the remote end, unless a quorum recovery has lowered that since.
                if start.offset > remote.log(key).map_or(Offset::ZERO, RemoteLog::end)
                    && !spans_quorum_recovery(initial.leader_epoch, image.partition(key)?.leader_epoch)
                {
                    initial.offset = initial.offset.max(start.offset);
                    initial.leader_epoch = initial.leader_epoch.min(start.leader_epoch);
                }
                let is_valid = remote.generation(key.topic) == Some(start.generation);
                is_valid.then_some(MetadataRecord::Remote(RemoteRecord::InitialStartSet(key, initial)))
            }
            PartitionReport::Expired { fence, limits, below } => {
                let (old, entry) = (image.partition(fence.key)?, catalog.topic_by_id(fence.key.topic)?);
                let mut record = deletion_record(image, fence.key, below)?;
                // Retention promises no client that the records are gone, so it must not cost a replica its eligibility.
                if let MetadataRecord::PartitionChanged { state, .. } = &mut record {
                    state.elr.clone_from(&old.elr);
                    state.last_known_elr.clone_from(&old.last_known_elr);
                }
                let is_valid = fence.holds(image) && limits == RetentionLimits::from(&*entry.settings);
                (is_valid && old.log_start < below).then_some(record)
            }
            PartitionReport::Abandoned(epoch, uploads) => {
                let starting_at = |from| AbandonedUploads { from, ..uploads };
                let is_reported = remote
                    .abandoned()
                    .range(starting_at(Offset::ZERO)..=starting_at(ALL_LATER_UPLOADS))
                    .any(|other| other.to == ALL_LATER_UPLOADS);
                // After a loss of records or of metadata, these objects may hold the only copy of acknowledged records.
                let is_valid = !leader_may_lack(image.partition(uploads.key)?, epoch)
                    && remote.generation(uploads.key.topic) == Some(uploads.generation)
                    && !is_reported
                    && remote.abandoned().len() < ABANDONED_MAX;
                is_valid.then_some(MetadataRecord::Remote(RemoteRecord::UploadsAbandoned(uploads)))
            }
        }
    }
}
