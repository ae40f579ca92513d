//! Creates the cluster's area in the bucket, and checks that this broker's bucket holds it.
//!
//! A broker with a wrong URL, or with a `file://` directory that other hosts do not share, would upload objects that
//! no other broker can read. It does not find the marker, and therefore leaves its records on the disk.

use std::rc::Rc;

use base::CoreId;
use base::io::{Runtime, StoreError};
use bytes::Bytes;
use metadata::{Image, MetadataRecord, RemoteRecord, RemoteStore};
use tiering::{Bucket, names};
use uuid::Uuid;

use super::claims::is_janitor;
use super::state::RemoteLogManager;
use crate::node::context::catalog::Catalog;
use crate::node::control::quorum::change_log::ChangeCause;
use crate::node::control::quorum::error::ControlError;

#[derive(Debug, thiserror::Error)]
enum IdentityError {
    #[error("failed to access {name}: {error}; check the tiering.* settings and the bucket's permissions")]
    Bucket { name: String, error: StoreError },
    #[error("the bucket lacks the object {0}; set tiering.url to the same shared bucket on every broker")]
    MissingMarker(String),
    #[error(transparent)]
    Metadata(#[from] ControlError),
}

impl<R: Runtime> RemoteLogManager<R> {
    /// Starts to verify or create the store if necessary.
    pub(super) fn poll_identity(self: &Rc<Self>, has_tiered_partitions: bool) {
        let (catalog, identity) = (self.context.catalog(), &self.identity);
        let needs_store = has_tiered_partitions || self.acts_as_janitor(catalog.image());
        if !needs_store || store_id(catalog.image()).is_some_and(|store| identity.is_verified(store)) {
            return identity.is_unusable.set(false);
        }
        let Some(bucket) = self.bucket.clone() else {
            identity.is_unusable.set(true);
            if self.admit_log_line().is_some() {
                tracing::error!(
                    "the cluster uses tiered storage, but this broker has no bucket, so it uploads nothing and applies \
                     no retention to tiered topics; set tiering.url as on the other brokers"
                );
            }
            return;
        };
        if !identity.job.try_begin(self.context.monotonic()) {
            return;
        }
        let manager = self.clone();
        self.context.runtime.spawn(async move {
            let result = manager.establish_store(&bucket).await;
            manager.identity.is_unusable.set(result.is_err());
            manager.end_job(&manager.identity.job, result.is_ok());
            if let Err(error) = result
                && let Some(suppressed) = manager.admit_log_line()
            {
                tracing::error!(%error, suppressed, "the bucket is unusable, so this broker uploads nothing and applies no retention to tiered topics");
            }
        });
    }

    async fn establish_store(self: &Rc<Self>, bucket: &Bucket) -> Result<(), IdentityError> {
        if store_id(self.context.catalog().image()).is_none() {
            // Any core may be the only one with a tiered partition, but one marker per broker is enough.
            let create = |manager: Rc<Self>| async move { manager.create_store(None).await };
            self.context.call(self, CoreId(0), create).await?;
        }
        let Some(store) = store_id(self.context.catalog().image()) else { return Ok(()) };
        let name = names::marker(store);
        match bucket.get(&name, 0..1).await {
            // An archived marker identifies the bucket too.
            Ok(_) | Err(StoreError::Unreadable { exists: true, .. }) => {
                self.identity.verified.set(Some(store))
            }
            Err(StoreError::NotFound) => {
                let catalog = self.context.catalog();
                if !self.acts_as_janitor(catalog.image()) || has_uploads(catalog.image()) {
                    return Err(IdentityError::MissingMarker(name));
                }
                self.create_store(Some(store)).await?;
            }
            Err(error) => return Err(IdentityError::Bucket { name, error }),
        }
        Ok(())
    }

    /// Writes a marker and commits its store, unless another broker is faster. Only the janitor may replace a store,
    /// because brokers with different buckets would otherwise take turns.
    async fn create_store(&self, replaced: Option<Uuid>) -> Result<(), IdentityError> {
        let _guard = self.identity.creation.lock().await;
        let catalog = self.context.catalog();
        let is_needed = store_id(catalog.image()) == replaced && self.may_act(catalog.image());
        let Some(bucket) = self.bucket.as_ref().filter(|_| is_needed) else { return Ok(()) };
        let candidate = self.identity.candidate.get().filter(|&id| Some(id) != replaced);
        let id = candidate.unwrap_or_else(|| self.context.runtime.random_id());
        self.identity.candidate.set(Some(id));
        let name = names::marker(id);
        let written = async {
            bucket.put(&name, vec![Bytes::from(id.to_string())]).await?;
            // A store whose marker cannot be read back would be replaced again at once.
            bucket.get(&name, 0..1).await
        };
        if let Err(error) = written.await {
            return Err(IdentityError::Bucket { name, error });
        }
        let node = self.context.node.id;
        let decide = move |catalog: &Catalog| {
            let image = catalog.image();
            let may_replace = replaced.is_none() || is_janitor(image, node) && !has_uploads(image);
            if store_id(image) != replaced || !may_replace {
                return (Vec::new(), store_id(image) == Some(id));
            }
            (
                vec![MetadataRecord::Remote(RemoteRecord::StoreSet(RemoteStore { id, claims: Vec::new() }))],
                true,
            )
        };
        let is_created = self.metadata.change_metadata_confirmed(ChangeCause::Requested, decide).await?;
        self.identity.candidate.set(None);
        if is_created {
            tracing::info!(store = %id, ?replaced, "created the cluster's area in the bucket");
        } else {
            // A leftover marker is harmless.
            let _ = bucket.delete(vec![name]).await;
        }
        Ok(())
    }
}

fn store_id(image: &Image) -> Option<Uuid> {
    image.remote().store().map(|store| store.id)
}

fn has_uploads(image: &Image) -> bool {
    image.remote().logs().next().is_some()
}
