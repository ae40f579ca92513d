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
use metadata::{DelayChange, DeletionDelay, Image, MetadataRecord, RemoteRecord, RemoteStore};
use tiering::{RemoteError, names};
use uuid::Uuid;

use super::state::{RemoteLogManager, VerifiedStore};
use crate::node::context::catalog::Catalog;
use crate::node::control::quorum::change_log::ChangeCause;
use crate::node::control::quorum::error::ControlError;

/// How many claims the metadata keeps, so that a write that takes effect late is still recognized.
const CLAIMS_KEPT: usize = 32;

/// The most claims listed. A cluster has one or two in the bucket.
const CLAIMS_LISTED_MAX: usize = 1000;

/// How many claims are written within `tiering.delete_delay_ms`.
const ROUNDS_PER_DELAY: u32 = 4;

/// The longest time between two claims, which is the most that a restart takes from the progress of a long delay.
const ROUND_INTERVAL_MAX: Duration = Duration::from_secs(75);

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
    Remote(#[from] RemoteError),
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
                Ok(()) => {
                    let interval = (manager.delete_delay() / ROUNDS_PER_DELAY).min(ROUND_INTERVAL_MAX);
                    manager.claims.next_round.set(manager.context.monotonic().after(interval));
                }
                Err(JanitorError::Superseded) => manager.claims.reset(),
                Err(error) => {
                    // The same outage may have kept a copy from writing its claim, so this time does not count.
                    manager.claims.pause();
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
        let (listed_at, listing) = self.publish_claim(store, claim).await?;
        if !listing.has_current {
            return Err(JanitorError::StaleListing(names::claims(store.id)));
        }
        if claims.store.get() != Some(store.id) {
            return Err(JanitorError::Superseded);
        }
        claims.unfinished.set(None);
        if listing.foreign.is_empty() {
            self.advance_delay(store.id, claim, listed_at).await?;
        }
        Ok(())
    }

    /// Counts the time between the previous round and a listing without foreign claims towards the deletion delay.
    async fn advance_delay(&self, store: Uuid, claim: Uuid, listed_at: Instant) -> Result<(), JanitorError> {
        let (claims, delay_ms) = (&self.claims, self.delete_delay().as_millis() as u64);
        let catalog = self.context.catalog();
        let remote = catalog.image().remote();
        // A janitor whose claim came in between may have counted the same time.
        let previous = (claims.clean_round.get()).filter(|(previous, _)| {
            remote.store().is_some_and(|store| store.claims.ends_with(&[*previous, claim]))
        });
        let watched_ms = previous.map_or(0, |(_, ended)| listed_at.since(ended).as_millis() as u64);
        let delay = self.deletion_delay();
        let is_settled = delay.due(delay_ms).map_or(&[][..], |due| due.as_slice()) == remote.releases();
        if !is_settled {
            let clock_ms = delay.clock_ms().saturating_add(watched_ms);
            self.change_delay(claim, DelayChange::Advanced { clock_ms, delay_ms }).await?;
        }
        if claims.store.get() != Some(store) {
            return Err(JanitorError::Superseded);
        }
        claims.clean_round.set(Some((claim, self.context.monotonic())));
        // After a restart or an outage, a copy of the cluster gets the time of one round to write its claim.
        claims.released.replace(previous.and(self.deletion_delay().due(delay_ms).cloned()));
        Ok(())
    }

    fn deletion_delay(&self) -> DeletionDelay {
        self.context.catalog().image().remote().delay().clone()
    }

    /// Applies a change to the delay, unless another janitor has committed a claim after `claim`.
    async fn change_delay(&self, claim: Uuid, change: DelayChange) -> Result<(), JanitorError> {
        let decide = move |catalog: &Catalog| {
            let is_latest =
                catalog.image().remote().store().and_then(|store| store.claims.last()) == Some(&claim);
            let record =
                is_latest.then(|| MetadataRecord::Remote(RemoteRecord::DelayChanged(change.clone())));
            (Vec::from_iter(record), is_latest)
        };
        let is_applied = self.metadata.change_metadata_confirmed(ChangeCause::Requested, decide).await?;
        if is_applied { Ok(()) } else { Err(JanitorError::Superseded) }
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
        if !listing.foreign.is_empty() && !self.deletion_delay().is_empty() {
            self.change_delay(claim, DelayChange::Restarted).await?;
        }
        if listed.len() >= CLAIMS_LISTED_MAX {
            return Err(JanitorError::StaleListing(directory));
        }
        if !listing.older.is_empty() {
            assert!(!listing.older.contains(&claim), "the current claim {claim} must stay in the bucket");
            let older = listing.older.iter().map(|&older| names::claim(store.id, older)).collect();
            store.bucket.delete(older).await.map_err(failed)?;
        }
        Ok((listed_at, listing))
    }

    fn set_foreign_claim(&self, object: Option<String>) {
        let was_blocked = self.claims.is_blocked.replace(object.is_some());
        if let Some(object) = object {
            self.claims.pause();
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
