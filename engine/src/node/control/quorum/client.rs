//! Lets any core change the metadata, by forwarding the change to the quorum on core 0.

use std::rc::Rc;

use base::io::{Priority, Runtime};
use base::{CoreId, NodeId};
use cluster::controller::{BootstrapUsers, IsrChange, ProducerIds, allocate_producer_ids, isr_records};
use futures_util::future::LocalBoxFuture;
use metadata::MetadataRecord;

use super::boxed_change::{BoxedChange, BoxedResult, box_change};
use super::change_log::ChangeCause;
use super::changes::ChangeGuarantee;
use super::error::ControlError;
use super::isr_batches::IsrBatcher;
use super::requested_change::ChangeTimeout;
use super::state::MetadataQuorum;
use crate::node::context::catalog::Catalog;
use crate::node::context::core_context::CoreContext;

/// A core's access to the metadata quorum. Only the instance on core 0 holds the quorum itself.
pub struct QuorumClient<R: Runtime> {
    context: Rc<CoreContext<R>>,
    quorum: Option<Rc<MetadataQuorum<R>>>,
    isr_batcher: IsrBatcher,
}

impl<R: Runtime> QuorumClient<R> {
    pub(in crate::node) fn new(
        context: &Rc<CoreContext<R>>,
        quorum: Option<Rc<MetadataQuorum<R>>>,
    ) -> Rc<Self> {
        context.register(QuorumClient {
            context: context.clone(),
            quorum,
            isr_batcher: IsrBatcher::default(),
        })
    }

    fn quorum(&self) -> &Rc<MetadataQuorum<R>> {
        self.quorum.as_ref().expect("the quorum is accessed only on core 0")
    }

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
        let (change, unbox) = box_change(decide);
        self.forward_change(ChangeGuarantee::Committed, ChangeCause::Requested, change).await.map(unbox)
    }

    /// Like [`Self::change_metadata`], for callers that act on the resulting state. On success, either the active
    /// controller has confirmed that no change is needed, or this core has applied the change.
    ///
    /// # Errors
    /// The errors of [`Self::change_metadata`], and [`ControlError::InDoubt`] if that confirmation is missing.
    pub(in crate::node) async fn change_metadata_confirmed<T, F>(
        self: &Rc<Self>,
        cause: ChangeCause,
        decide: F,
    ) -> Result<T, ControlError>
    where
        T: Send + 'static,
        F: Fn(&Catalog) -> (Vec<MetadataRecord>, T) + Send + 'static,
    {
        let (change, unbox) = box_change(decide);
        self.forward_change(ChangeGuarantee::Confirmed, cause, change).await.map(unbox)
    }

    fn forward_change(
        self: &Rc<Self>,
        guarantee: ChangeGuarantee,
        cause: ChangeCause,
        change: BoxedChange,
    ) -> LocalBoxFuture<'_, Result<BoxedResult, ControlError>> {
        Box::pin(self.context.call(self, CoreId(0), move |client| async move {
            client.quorum().run_metadata_change(guarantee, cause, change).await
        }))
    }

    /// Waits until every core has applied the metadata up to `index`.
    pub(in crate::node) async fn until_applied(self: &Rc<Self>, index: u64) {
        let wait = move |client: Rc<Self>| async move {
            while client.quorum().applied_index.get() < index {
                client.quorum().changed.wait().await;
            }
        };
        self.context.call(self, CoreId(0), wait).await;
    }

    /// Requests ISR changes as the partitions' leader, with the guarantee of [`Self::change_metadata_confirmed`]. It also
    /// succeeds while another core hangs, because a follower whose join is in doubt holds back the high watermark.
    ///
    /// # Errors
    /// Fails if the outcome is unknown.
    pub async fn change_isrs(self: &Rc<Self>, changes: Vec<IsrChange>) -> Result<(), ControlError> {
        let node = self.context.node.id;
        let submit = move |client: Rc<Self>| async move {
            let commit = async |batch: Vec<IsrChange>| {
                let decide = move |catalog: &Catalog| (isr_records(catalog.image(), node, &batch), ());
                client
                    .quorum()
                    .run_metadata_change(ChangeGuarantee::Published, ChangeCause::IsrUpdate, decide)
                    .await
            };
            let committed = client.isr_batcher.submit(changes, commit).await;
            committed.map(|()| client.context.catalog().image().position().index)
        };
        let index = self.context.call_with(Priority::Control, self, CoreId(0), submit).await?;

        while self.context.catalog().image().position().index < index {
            self.context.metadata_applied.wait().await;
        }
        Ok(())
    }

    /// Creates the initial SCRAM users that `ringlog cluster init` specified.
    ///
    /// # Errors
    /// The errors of [`Self::change_metadata`], and [`ControlError::InDoubt`] if the outcome is unknown.
    pub(in crate::node) async fn add_bootstrap_users(
        self: &Rc<Self>,
        users: BootstrapUsers,
    ) -> Result<(), ControlError> {
        if !users.added.is_empty() || !users.records(self.context.catalog().image()).is_empty() {
            let decide = move |catalog: &Catalog| (users.records(catalog.image()), ());
            self.change_metadata_confirmed(ChangeCause::Requested, decide).await?;
        }
        if self.context.catalog().image().credentials().is_empty() {
            tracing::warn!(
                "the initial SCRAM users were not created because the cluster is not new; to add a user, run \
                 `ringlog cluster init` without --once and restart the broker"
            );
        }
        Ok(())
    }

    /// Allocates a producer id that is unique in the cluster.
    ///
    /// # Errors
    /// Fails if a new block of ids is needed and cannot be reserved in the metadata.
    pub async fn allocate_producer_id(self: &Rc<Self>) -> Result<i64, ControlError> {
        self.context
            .call(self, CoreId(0), |client| async move {
                loop {
                    let ids = &client.quorum().producer_ids;
                    let (next, end) = ids.get();
                    if next < end {
                        ids.set((next + 1, end));
                        return Ok(next);
                    }
                    let node = client.context.node.id;
                    let block = client
                        .quorum()
                        .commit_change(ChangeCause::Requested, move |catalog| {
                            match allocate_producer_ids(catalog.image(), node) {
                                Some((record, ids)) => (vec![record], Some(ids)),
                                None => (Vec::new(), None),
                            }
                        })
                        .await?;
                    let ProducerIds { first, next } = block.expect("2^63 producer ids are never used up");
                    // A concurrent request may also have reserved a block of producer ids. The unused ids of that
                    // block are skipped and never allocated.
                    ids.set((first.0, next.0));
                }
            })
            .await
    }

    /// Like [`Self::change_metadata`], but retries across controller elections until `timeout`. A sole voter ignores
    /// the timeout and waits for its disk.
    pub(in crate::node) async fn change_metadata_within<T, F>(
        self: &Rc<Self>,
        timeout: ChangeTimeout,
        decide: F,
    ) -> Result<T, ControlError>
    where
        T: Send + 'static,
        F: Fn(&Catalog) -> (Vec<MetadataRecord>, T) + Send + 'static,
    {
        let (change, unbox) = box_change(decide);
        self.forward_change_within(timeout, change).await.map(unbox)
    }

    fn forward_change_within(
        self: &Rc<Self>,
        timeout: ChangeTimeout,
        decide: BoxedChange,
    ) -> LocalBoxFuture<'_, Result<BoxedResult, ControlError>> {
        let run = move |client: Rc<Self>| async move {
            let quorum = client.quorum().clone();
            let change = move |deadline| async move {
                quorum.retry_change(ChangeCause::Requested, deadline, decide).await
            };
            client.quorum().run_within(timeout, change).await
        };
        Box::pin(self.context.call(self, CoreId(0), run))
    }

    /// Whether this broker believes that it is the active controller. Always false on cores other than core 0.
    #[must_use]
    pub fn leads_quorum(&self) -> bool {
        self.quorum.as_ref().is_some_and(|quorum| quorum.is_leader())
    }

    /// The active controller and the quorum's voters, as known to this broker. `None` on cores other than core 0.
    #[must_use]
    pub fn quorum_members(&self) -> Option<(Option<NodeId>, Vec<NodeId>)> {
        self.quorum.as_ref().map(|quorum| (quorum.leader(), quorum.voter_nodes()))
    }
}
