//! Makes changes to the cluster metadata.
//!
//! Changes run on core 0, one at a time. Each is decided on the latest image and proposed to the metadata quorum. Once
//! it is committed, every core applies it and creates its new partitions. Only then does the request complete, so a
//! client can use a topic that it has created on any connection to this broker.

use std::rc::Rc;
use std::time::Duration;

use super::catalog::Catalog;
use super::control::ControlError;
use super::core::Core;
use crate::base::{CoreId, NodeId};
use crate::controller::{ProducerIds, allocate_producer_ids, prune_elr, required_upgrade};
use crate::io::Runtime;
use crate::metadata::{Credentials, MetadataRecord};
use crate::node::cluster::change_log::{self, ChangeCause};
use crate::node::cluster::propose::ProposalError;
use crate::peer::ProtocolVersions;

/// The pause between attempts while the quorum elects a leader.
const RETRY_BACKOFF: Duration = Duration::from_millis(5);

/// How long a change is retried, including its wait for earlier changes. A controller election takes one or two
/// seconds.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);

/// A live broker tries to connect to every other broker at least once within this time.
const PEER_CONNECT_WAIT: Duration = Duration::from_millis(1500);

/// The guarantee that a successful metadata change gives its caller.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ChangeGuarantee {
    /// Any records are committed. A decision to change nothing may be based on stale metadata.
    Committed,
    /// This broker's metadata reflects the decision, whether or not it produced records.
    Confirmed,
}

/// Converts decided records to the form in which they are written to the metadata log.
pub(super) fn normalize(catalog: &Catalog, records: &mut [MetadataRecord]) {
    let min_isr = |id| catalog.topic_by_id(id).map_or(1, |entry| entry.settings.min_insync_replicas.into());
    prune_elr(catalog.image(), records, min_isr);
}

impl<R: Runtime> Core<R> {
    /// Changes the cluster metadata from any core. `decide` runs on core 0 with the latest catalog, and returns the
    /// records to commit and the caller's result. It runs again if another change is committed first.
    ///
    /// # Errors
    /// Fails if the records were not confirmed as committed. The result of `decide` is then discarded.
    pub async fn change_metadata<T, F>(self: &Rc<Self>, decide: F) -> Result<T, ControlError>
    where
        T: Send + 'static,
        F: Fn(&Catalog) -> (Vec<MetadataRecord>, T) + Send + 'static,
    {
        self.call(CoreId(0), move |core| async move {
            core.change_metadata_on_core_0(ChangeCause::Requested, decide).await
        })
        .await
    }

    /// Like [`Core::change_metadata`], for callers that act on the resulting state. On success, either the active
    /// controller has confirmed that no change is needed, or this core has applied the change.
    ///
    /// # Errors
    /// The errors of [`Core::change_metadata`], and [`ControlError::InDoubt`] if that confirmation is missing.
    pub(super) async fn change_metadata_confirmed<T, F>(
        self: &Rc<Self>,
        cause: ChangeCause,
        decide: F,
    ) -> Result<T, ControlError>
    where
        T: Send + 'static,
        F: Fn(&Catalog) -> (Vec<MetadataRecord>, T) + Send + 'static,
    {
        self.call(CoreId(0), move |core| async move {
            core.run_metadata_change(ChangeGuarantee::Confirmed, cause, decide).await
        })
        .await
    }

    pub(super) async fn change_metadata_on_core_0<T>(
        self: &Rc<Self>,
        cause: ChangeCause,
        decide: impl Fn(&Catalog) -> (Vec<MetadataRecord>, T),
    ) -> Result<T, ControlError> {
        self.run_metadata_change(ChangeGuarantee::Committed, cause, decide).await
    }

    async fn run_metadata_change<T>(
        self: &Rc<Self>,
        guarantee: ChangeGuarantee,
        cause: ChangeCause,
        decide: impl Fn(&Catalog) -> (Vec<MetadataRecord>, T),
    ) -> Result<T, ControlError> {
        let deadline = self.change_deadline(CHANGE_TIMEOUT);
        let _guard = self.control().change_lock.lock().await;
        let connect_deadline = self.monotonic().after(PEER_CONNECT_WAIT);
        loop {
            let catalog = self.catalog();
            let (mut records, value) = decide(&catalog);
            normalize(&catalog, &mut records);
            let version_of = |node| {
                if node == self.node.id {
                    Some(ProtocolVersions::SUPPORTED.last)
                } else {
                    self.peers.protocol_of(node)
                }
            };
            match required_upgrade(catalog.image(), &records, version_of) {
                Ok(None) => {}
                Ok(Some(raised)) => records.insert(0, raised),
                // A broker that has just started may not have connected yet, so its version is unknown.
                Err(node)
                    if version_of(node).is_none()
                        && catalog.image().is_live(node)
                        && self.monotonic() < connect_deadline =>
                {
                    self.runtime.sleep(RETRY_BACKOFF).await;
                    continue;
                }
                Err(node) => return Err(ControlError::UnsupportedByBroker(node)),
            }
            let is_change = !records.is_empty();
            if !is_change && guarantee == ChangeGuarantee::Committed {
                // Only the active controller knows whether the decision was based on the latest metadata.
                match self.propose(catalog.image().position(), records).await {
                    Err(ProposalError::Stale(newest))
                        if self.wait_for_metadata_index(newest, deadline).await =>
                    {
                        continue;
                    }
                    _ => return Ok(value),
                }
            }
            if is_change && self.node.read_only {
                return Err(ControlError::ReadOnly);
            }
            let result = self.propose(catalog.image().position(), records.clone()).await;
            // Writes to an open file still succeed after the data directory is deleted.
            if let Some(lost) = self.node.directory_status.lost_reason().filter(|_| is_change) {
                return Err(ControlError::DirectoryLost(lost.to_owned()));
            }
            let can_retry = self.monotonic() < deadline;
            match result {
                Ok(()) => {
                    change_log::log_partition_changes(catalog.image(), &records, cause);
                    return Ok(value);
                }
                Err(ProposalError::NotYetApplied) if guarantee == ChangeGuarantee::Committed => {
                    return Ok(value);
                }
                Err(ProposalError::NotYetApplied) => return Err(ControlError::InDoubt),
                Err(ProposalError::Stale(newest)) if can_retry => {
                    self.wait_for_metadata_index(newest, deadline).await;
                }
                Err(ProposalError::NoLeader) if can_retry => self.runtime.sleep(RETRY_BACKOFF).await,
                Err(ProposalError::Stale(_)) => return Err(ControlError::Conflict),
                Err(ProposalError::NoLeader) => return Err(ControlError::NoLeader),
                Err(ProposalError::Failed(error)) => return Err(error),
            }
        }
    }

    /// Creates those of the bootstrap users that do not exist yet. The first administrator cannot be created through
    /// the Kafka API, which requires authentication.
    ///
    /// # Errors
    /// The errors of [`Core::change_metadata`], and [`ControlError::InDoubt`] if the outcome is unknown.
    pub async fn add_bootstrap_users(self: &Rc<Self>, users: Credentials) -> Result<(), ControlError> {
        let decide = move |catalog: &Catalog| {
            let new =
                users.clone().into_iter().filter(|(key, _)| !catalog.image().credentials().contains_key(key));
            (new.map(|(key, credential)| MetadataRecord::CredentialSet { key, credential }).collect(), ())
        };
        self.change_metadata_confirmed(ChangeCause::Requested, decide).await
    }

    /// The voters of the metadata quorum, as known to this broker. Call it on core 0.
    pub(crate) fn voter_nodes(&self) -> Vec<NodeId> {
        self.control().voter_nodes()
    }

    /// Allocates a producer id that is unique in the cluster.
    ///
    /// # Errors
    /// Fails if a new block of ids is needed and cannot be reserved in the metadata.
    pub async fn allocate_producer_id(self: &Rc<Self>) -> Result<i64, ControlError> {
        self.call(CoreId(0), |core| async move {
            loop {
                let ids = &core.control().producer_ids;
                let (next, end) = ids.get();
                if next < end {
                    ids.set((next + 1, end));
                    return Ok(next);
                }
                let node = core.node.id;
                let block = core
                    .change_metadata_on_core_0(ChangeCause::Requested, move |catalog| {
                        match allocate_producer_ids(catalog.image(), node) {
                            Some((record, ids)) => (vec![record], Some(ids)),
                            None => (Vec::new(), None),
                        }
                    })
                    .await?;
                let ProducerIds { first, next } = block.expect("2^63 producer ids are never used up");
                // A concurrent request may also have reserved a block. Its remaining ids are skipped, never reused.
                ids.set((first.0, next.0));
            }
        })
        .await
    }
}
