//! Makes changes to the cluster metadata.
//!
//! Changes run on core 0, one at a time. Each is decided on the latest image and proposed to the metadata quorum. Once
//! it is committed, every core applies it and creates its new partitions. Only then does the request complete, so a
//! client can use a topic that it has created on any connection to this broker.

use std::rc::Rc;
use std::time::Duration;

use base::io::Runtime;
use cluster::controller::{assign_directories, migration_records, needs_migration, prune_elr};
use futures_util::FutureExt;
use metadata::MetadataRecord;

use super::change_log;
use super::change_log::ChangeCause;
use super::error::ControlError;
use super::propose::ProposalError;
use super::state::MetadataQuorum;
use super::turns::ProposalClass;
use crate::node::context::catalog::Catalog;

/// The pause between attempts while the quorum elects a leader.
const RETRY_BACKOFF: Duration = Duration::from_millis(5);

/// How long a change is retried, including its wait for earlier changes. Replacing a silent controller takes
/// about three seconds.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);

/// The guarantee that a successful metadata change gives its caller.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ChangeGuarantee {
    /// The records of the change, if there are any, are committed. If there are none, the decision to change nothing
    /// may have been based on stale metadata.
    Committed,
    /// This broker has applied the records of the change. If there are none, the active controller has confirmed that
    /// this broker's metadata was current.
    Confirmed,
    /// Like `Confirmed`, but while a core hangs, only core 0 is certain to have applied the records.
    Published,
}

/// Completes the records of a change before they are written to the metadata log: prunes the eligible leader replicas
/// and assigns log directories.
pub(super) fn normalize(catalog: &Catalog, records: &mut [MetadataRecord]) {
    let min_isr = |id| catalog.topic_by_id(id).map_or(1, |entry| entry.settings.min_insync_replicas.into());
    prune_elr(records, min_isr);
    assign_directories(catalog.image(), records);
}

impl<R: Runtime> MetadataQuorum<R> {
    pub(in crate::node) async fn commit_change<T>(
        self: &Rc<Self>,
        cause: ChangeCause,
        decide: impl Fn(&Catalog) -> (Vec<MetadataRecord>, T),
    ) -> Result<T, ControlError> {
        self.run_metadata_change(ChangeGuarantee::Committed, cause, decide).await
    }

    pub(super) async fn run_metadata_change<T>(
        self: &Rc<Self>,
        guarantee: ChangeGuarantee,
        cause: ChangeCause,
        decide: impl Fn(&Catalog) -> (Vec<MetadataRecord>, T),
    ) -> Result<T, ControlError> {
        let mut latest_result = None;
        let mut decide_records = |catalog: &Catalog| {
            let (records, result) = decide(catalog);
            latest_result = Some(result);
            records
        };

        self.decide_and_propose(guarantee, cause, &mut decide_records).boxed_local().await?;
        Ok(latest_result.expect("a change is decided before it succeeds"))
    }

    /// Takes a trait object, so that it is compiled once for all kinds of change.
    async fn decide_and_propose(
        self: &Rc<Self>,
        guarantee: ChangeGuarantee,
        cause: ChangeCause,
        decide: &mut dyn FnMut(&Catalog) -> Vec<MetadataRecord>,
    ) -> Result<(), ControlError> {
        let deadline = self.change_deadline(CHANGE_TIMEOUT);
        let mut guard = self.change_lock.lock().await;

        loop {
            let catalog = self.context.catalog();
            let mut records = decide(&catalog);
            normalize(&catalog, &mut records);

            // Old metadata is migrated before any other change, which is then decided again.
            let is_migration = !records.is_empty() && needs_migration(catalog.image());
            if is_migration {
                records = migration_records(catalog.image());
            }

            let class = ProposalClass::of_local(cause, catalog.image(), &records);
            let is_change = !records.is_empty();
            if !is_change && guarantee == ChangeGuarantee::Committed {
                // No change seems necessary, but this broker's metadata may be stale. Send an empty proposal, so that
                // the active controller checks that.
                match self.propose(catalog.image().position(), records, class).boxed_local().await {
                    Err(ProposalError::Stale(newest))
                        if self.wait_for_metadata_index(newest, deadline).await
                            || self.is_published(newest) =>
                    {
                        continue;
                    }
                    _ => return Ok(()),
                }
            }

            if is_change && self.context.node.read_only {
                return Err(ControlError::ReadOnly);
            }
            let result = self.propose(catalog.image().position(), records.clone(), class).boxed_local().await;
            // Check explicitly that the data directory still exists, because writes to an open file succeed even
            // after the directory is deleted.
            if let Some(lost) = self.context.node.directory_status.lost_reason().filter(|_| is_change) {
                return Err(ControlError::DirectoryLost(lost.to_owned()));
            }

            let can_retry = self.context.monotonic() < deadline;
            match result {
                Ok(()) if is_migration => change_log::log_migration(catalog.image()),
                Err(ProposalError::NotYetApplied(_)) if is_migration => return Err(ControlError::InDoubt),
                Ok(()) => {
                    change_log::log_partition_changes(catalog.image(), &records, cause);
                    return Ok(());
                }
                Err(ProposalError::NotYetApplied(index)) => {
                    let is_enough = match guarantee {
                        ChangeGuarantee::Committed => true,
                        ChangeGuarantee::Published => self.is_published(index),
                        ChangeGuarantee::Confirmed => false,
                    };
                    return if is_enough { Ok(()) } else { Err(ControlError::InDoubt) };
                }
                // The wait for a turn must not delay this broker's ISR changes, or the active controller's failovers.
                Err(ProposalError::Stale(newest)) if can_retry && class.yields_lock(self.is_leader()) => {
                    drop(guard);
                    self.context.runtime.sleep(RETRY_BACKOFF).await;
                    self.wait_for_metadata_index(newest, deadline).await;
                    guard = self.change_lock.lock().await;
                }
                Err(ProposalError::Stale(newest)) if can_retry => {
                    self.wait_for_metadata_index(newest, deadline).await;
                }
                Err(ProposalError::NoLeader) if can_retry => self.context.runtime.sleep(RETRY_BACKOFF).await,
                Err(ProposalError::Stale(_)) => return Err(ControlError::Conflict),
                Err(ProposalError::NoLeader) => return Err(ControlError::NoLeader),
                Err(ProposalError::Failed(error)) => return Err(error),
            }
        }
    }
}
