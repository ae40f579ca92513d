//! The janitor's claims, which reveal copies of the cluster that use the same bucket.
//!
//! A copy, such as a restored backup, still needs objects that this cluster has released. Each cluster therefore
//! regularly commits a random token and then writes it to the bucket. A token that the metadata does not know must come
//! from another history, and stops all deletion.

use std::rc::Rc;
use std::time::Duration;

use base::io::{Runtime, StoreError};
use base::{Bug, CoreId, Instant, NodeId, planted};
use bytes::Bytes;
use metadata::{Image, MetadataRecord, RemoteRecord, RemoteStore};
use tiering::names;
use uuid::Uuid;

use super::state::{RemoteLogManager, VerifiedStore};
use crate::node::catalog::Catalog;
use crate::node::quorum::change_log::ChangeCause;
use crate::node::quorum::error::ControlError;

/// How many claims the metadata keeps, so that a write that takes effect late is still recognized.
const CLAIMS_KEPT: usize = 32;

/// The most claims listed. A cluster has one or two in the bucket.
const CLAIMS_LISTED_MAX: usize = 1000;

/// How many claims are written within `tiering.delete_delay_ms`.
const ROUNDS_PER_DELAY: u32 = 4;

/// The claims in one listing.
#[derive(Default, PartialEq, Eq, Debug)]
struct ClaimListing {
    /// This cluster's claims that precede the current one.
    older: Vec<Uuid>,
    foreign: Vec<Uuid>,
    has_current: bool,
}

/// The reason that the janitor could not finish a step.
#[derive(Debug, thiserror::Error)]
pub(super) enum JanitorError {
    #[error("request for {0} failed: {1}")]
    Bucket(String, StoreError),
    #[error("the listing of {0} does not show the latest changes")]
    StaleListing(String),
    #[error(transparent)]
    Metadata(#[from] ControlError),
    #[error("this broker is no longer the one that deletes objects")]
    Superseded,
}

/// Whether `node` deletes the cluster's objects: it is the live broker with the lowest ID.
pub(super) fn is_janitor(image: &Image, node: NodeId) -> bool {
    let mut brokers = image.brokers().filter(|(_, broker)| !broker.is_dedicated_controller());
    brokers.find(|(id, _)| image.is_live(*id)).is_some_and(|(id, _)| id == node)
}

impl<R: Runtime> RemoteLogManager<R> {
    pub(super) fn acts_as_janitor(&self, image: &Image) -> bool {
        self.context.id == CoreId(0) && is_janitor(image, self.context.node.id) && self.may_act(image)
    }

    /// The store, if this core may delete objects from it.
    pub(super) fn janitor_store(&self) -> Option<VerifiedStore> {
        let catalog = self.context.catalog();
        self.usable_store(catalog.image()).filter(|_| self.acts_as_janitor(catalog.image()))
    }

    /// Starts the next round of claims if it is due.
    pub(super) fn poll_claims(self: &Rc<Self>) {
        let (claims, now) = (&self.claims, self.context.monotonic());
        let Some(store) = self.janitor_store() else { return claims.reset() };
        let is_due = claims.store.get() != Some(store.id) || now >= claims.next_round.get();
        if !is_due || !claims.job.try_begin(now) {
            return;
        }
        let manager = self.clone();
        self.context.runtime.spawn(async move {
            let result = manager.run_claim_round(&store).await;
            manager.end_job(&manager.claims.job, result.is_ok());
            match result {
                Ok(()) => manager.claims.next_round.set(now.after(manager.delete_delay() / ROUNDS_PER_DELAY)),
                Err(JanitorError::Superseded) => manager.claims.reset(),
                Err(error) => {
                    // The same outage may have kept a copy from writing its claim, so the delay starts again.
                    manager.claims.releases.take();
                    if let Some(suppressed) = manager.admit_log_line() {
                        tracing::warn!(%error, suppressed, "failed to renew the cluster's claim in the bucket; no objects are deleted until a retry succeeds");
                    }
                }
            }
        });
    }

    fn delete_delay(&self) -> Duration {
        self.context.node.settings.tiering.delete_delay
    }

    async fn run_claim_round(&self, store: &VerifiedStore) -> Result<(), JanitorError> {
        let claims = &self.claims;
        if claims.store.get() != Some(store.id) {
            claims.reset();
            // The previous janitor may not have completed its round. Its claim allows no deletion, because a copy of
            // the cluster may know it too.
            if let Some(&inherited) = self.confirm_claims(store.id, None).await?.last() {
                self.publish_claim(store, inherited).await?;
            }
            claims.store.set(Some(store.id));
        }
        let claim = claims.unfinished.get().unwrap_or_else(|| self.context.runtime.random_id());
        claims.unfinished.set(Some(claim));
        self.confirm_claims(store.id, Some(claim)).await?;
        let remote = Rc::new(self.context.catalog().image().remote().clone());
        let (listed_at, listing) = self.publish_claim(store, claim).await?;
        if !listing.has_current {
            return Err(JanitorError::StaleListing(names::claims(store.id)));
        }
        if claims.store.get() != Some(store.id) {
            return Err(JanitorError::Superseded);
        }
        claims.unfinished.set(None);
        if listing.foreign.is_empty() {
            claims.releases.borrow_mut().on_clean_listing(listed_at, remote, self.delete_delay());
        }
        Ok(())
    }

    /// Commits `added` unless it is known already, and returns the claims that the active controller has confirmed.
    async fn confirm_claims(&self, store: Uuid, added: Option<Uuid>) -> Result<Vec<Uuid>, JanitorError> {
        self.janitor_store().ok_or(JanitorError::Superseded)?;
        let node = self.context.node.id;
        let decide = move |catalog: &Catalog| {
            let image = catalog.image();
            let current =
                image.remote().store().filter(|current| current.id == store && is_janitor(image, node));
            let Some(mut claims) = current.map(|current| current.claims.clone()) else {
                return (Vec::new(), None);
            };
            let Some(added) = added.filter(|added| !claims.contains(added)) else {
                return (Vec::new(), Some(claims));
            };
            claims.push(added);
            claims.drain(..claims.len().saturating_sub(CLAIMS_KEPT));
            let record = RemoteRecord::StoreSet(RemoteStore { id: store, claims: claims.clone() });
            (vec![MetadataRecord::Remote(record)], Some(claims))
        };
        self.metadata
            .change_metadata_confirmed(ChangeCause::Requested, decide)
            .await?
            .ok_or(JanitorError::Superseded)
    }

    /// Writes a committed claim, looks for foreign ones, and deletes the cluster's older ones. Also returns when the
    /// listing began.
    async fn publish_claim(
        &self,
        store: &VerifiedStore,
        claim: Uuid,
    ) -> Result<(Instant, ClaimListing), JanitorError> {
        let (name, directory) = (names::claim(store.id, claim), names::claims(store.id));
        let written = store.bucket.put(&name, vec![Bytes::from(claim.to_string())]).await;
        written.map_err(|error| JanitorError::Bucket(name, error))?;
        let listed_at = self.context.monotonic();
        let failed = |error| JanitorError::Bucket(directory.clone(), error);
        let listed = store.bucket.list(&directory, CLAIMS_LISTED_MAX).await.map_err(failed)?;
        // A stale image would not know the claim of a newer janitor.
        let known = self.confirm_claims(store.id, None).await?;
        let listing = classify(listed.iter().filter_map(|name| names::parse_claim(name)), &known, claim);
        self.set_foreign_claim(listing.foreign.first().map(|&foreign| names::claim(store.id, foreign)));
        if listed.len() >= CLAIMS_LISTED_MAX {
            return Err(JanitorError::StaleListing(directory));
        }
        if !listing.older.is_empty() {
            let older = listing.older.iter().map(|&older| names::claim(store.id, older)).collect();
            store.bucket.delete(older).await.map_err(failed)?;
        }
        Ok((listed_at, listing))
    }

    fn set_foreign_claim(&self, object: Option<String>) {
        let was_blocked = self.claims.is_blocked.replace(object.is_some());
        if let Some(object) = object {
            self.claims.releases.take();
            if self.admit_log_line().is_some() {
                tracing::error!(
                    object,
                    "no objects are deleted from the bucket, because it holds the claim of a copy or a later state of \
                     this cluster, which may still need them. If no other copy runs, delete that object"
                );
            }
        } else if was_blocked {
            tracing::info!("the bucket no longer holds the claim of another cluster; deletion resumes");
        }
    }
}

/// Sorts the listed claims. `known` holds the claims in the metadata, oldest first.
fn classify(listed: impl Iterator<Item = Uuid>, known: &[Uuid], current: Uuid) -> ClaimListing {
    let older = &known[..known.iter().position(|&claim| claim == current).unwrap_or(0)];
    let mut listing = ClaimListing::default();
    for claim in listed {
        listing.has_current |= claim == current;
        if older.contains(&claim) {
            listing.older.push(claim);
        } else if !known.contains(&claim) && !planted(Bug::IgnoreForeignClaim) {
            listing.foreign.push(claim);
        }
    }
    listing
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_older_claims_are_deleted_and_only_unknown_ones_are_foreign() {
        let id = Uuid::from_u128;
        let listing = classify([1, 2, 3, 9].map(id).into_iter(), &[0, 1, 2, 3].map(id), id(2));
        assert_eq!(listing, ClaimListing { older: vec![id(1)], foreign: vec![id(9)], has_current: true });
        assert!(!classify([id(1)].into_iter(), &[1, 2].map(id), id(2)).has_current);
    }
}
