//! The object store, with request counters.

use std::cell::Cell;
use std::ops::Range;
use std::rc::Rc;

use base::io::{ObjectStore, StoreError};
use bytes::Bytes;
use uuid::Uuid;

use crate::names;

/// One core's use of the bucket since the broker started.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct BucketStats {
    /// The number of uploads that were started.
    pub put_requests: u64,
    /// The number of ranged reads that were started.
    pub get_requests: u64,
    /// The number of listings that were started.
    pub list_requests: u64,
    /// The number of deletions that were started, each of any number of objects.
    pub delete_requests: u64,
    /// The number of requests that the store refused or did not respond to.
    pub failed_requests: u64,
    /// The size of the successful uploads.
    pub uploaded_bytes: u64,
    /// The size of the successful reads.
    pub downloaded_bytes: u64,
    /// The number of objects in successful deletions.
    pub deleted_objects: u64,
    /// The number of times that a read found a missing, archived or corrupt object, or a gap between objects.
    pub unreadable_objects: u64,
}

/// An [`ObjectStore`] that counts its requests.
#[derive(Debug)]
pub struct Bucket {
    store: Rc<dyn ObjectStore>,
    stats: Cell<BucketStats>,
    verifies_checksums: Cell<Option<bool>>,
}

impl Bucket {
    /// Wraps a store.
    #[must_use]
    pub fn new(store: Rc<dyn ObjectStore>) -> Rc<Bucket> {
        Rc::new(Bucket { store, stats: Cell::default(), verifies_checksums: Cell::new(None) })
    }

    /// Calls [`ObjectStore::put`].
    ///
    /// # Errors
    /// If the request fails. The object may exist nevertheless.
    pub async fn put(&self, name: &str, parts: Vec<Bytes>) -> Result<(), StoreError> {
        let bytes: u64 = parts.iter().map(|part| part.len() as u64).sum();
        self.count(|stats| stats.put_requests += 1);
        self.store.put(name, parts).await.inspect_err(|error| self.count_failure(error))?;
        self.count(|stats| stats.uploaded_bytes += bytes);
        Ok(())
    }

    /// Returns whether the store is known to refuse corrupt uploads. Each call tests it, until a test has a result.
    pub(crate) async fn verifies_checksums(&self, store: Uuid) -> bool {
        if self.verifies_checksums.get().is_none() {
            self.count(|stats| stats.put_requests += 1);
            if let Ok(verifies) = self.store.verifies_checksums(&names::checksum_probe(store)).await
                && self.verifies_checksums.get() != Some(false)
            {
                self.verifies_checksums.set(Some(verifies));
                if !verifies {
                    tracing::info!(
                        "the bucket accepts wrong checksums, so every upload is read back in full"
                    );
                }
            }
        }
        self.is_known_to_verify_checksums()
    }

    /// Returns whether a test has shown that the store refuses corrupt uploads.
    #[must_use]
    pub fn is_known_to_verify_checksums(&self) -> bool {
        self.verifies_checksums.get() == Some(true)
    }

    /// Calls [`ObjectStore::get`].
    ///
    /// # Errors
    /// If the request fails, or the object is missing or too short. A denial that also applies to the store's marker is
    /// reported as an outage, because callers wait for an outage to end but continue without an unreadable object.
    pub async fn get(&self, name: &str, range: Range<u64>) -> Result<Bytes, StoreError> {
        let result = self.counted_get(name, range.clone()).await;
        let Err(StoreError::Unreadable { reason, exists: false }) = &result else { return result };
        let Some(store) = names::parse_store(name) else { return result };
        match self.counted_get(&names::marker(store), 0..1).await {
            // Access to the whole bucket may have returned in the meantime.
            Ok(_) | Err(StoreError::Unreadable { exists: true, .. }) => self.counted_get(name, range).await,
            Err(_) => Err(StoreError::Unavailable(reason.clone())),
        }
    }

    async fn counted_get(&self, name: &str, range: Range<u64>) -> Result<Bytes, StoreError> {
        self.count(|stats| stats.get_requests += 1);
        let bytes = self.store.get(name, range).await.inspect_err(|error| self.count_failure(error))?;
        self.count(|stats| stats.downloaded_bytes += bytes.len() as u64);
        self.count(|stats| stats.failed_requests += self.store.take_stalled_reads());
        Ok(bytes)
    }

    /// Calls [`ObjectStore::list`].
    ///
    /// # Errors
    /// If the request fails.
    pub async fn list(&self, directory: &str, limit: usize) -> Result<Vec<String>, StoreError> {
        self.list_after(directory, "", limit).await
    }

    /// Calls [`ObjectStore::list_after`].
    ///
    /// # Errors
    /// If the request fails.
    pub async fn list_after(
        &self,
        directory: &str,
        after: &str,
        limit: usize,
    ) -> Result<Vec<String>, StoreError> {
        self.count(|stats| stats.list_requests += 1);
        self.store.list_after(directory, after, limit).await.inspect_err(|error| self.count_failure(error))
    }

    /// Calls [`ObjectStore::delete`].
    ///
    /// # Errors
    /// If the request fails. Some of the objects may have been deleted.
    pub async fn delete(&self, names: Vec<String>) -> Result<(), StoreError> {
        let objects = names.len() as u64;
        self.count(|stats| stats.delete_requests += 1);
        self.store.delete(names).await.inspect_err(|error| self.count_failure(error))?;
        self.count(|stats| stats.deleted_objects += objects);
        Ok(())
    }

    /// Returns the counters.
    #[must_use]
    pub fn stats(&self) -> BucketStats {
        self.stats.get()
    }

    pub(crate) fn count_unreadable(&self) {
        self.count(|stats| stats.unreadable_objects += 1);
    }

    /// A response that an object is absent is not a failure of the store.
    fn count_failure(&self, error: &StoreError) {
        if !matches!(error, StoreError::NotFound | StoreError::TooShort) {
            self.count(|stats| stats.failed_requests += 1);
        }
    }

    fn count(&self, change: impl FnOnce(&mut BucketStats)) {
        let mut stats = self.stats.get();
        change(&mut stats);
        self.stats.set(stats);
    }
}
