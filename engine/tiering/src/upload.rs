//! Stores an object, verifies it, and decides whether a failure is retried.

use std::time::Duration;

use base::io::StoreError;
use base::{Bug, planted};
use uuid::Uuid;

use crate::bucket::Bucket;
use crate::error::RemoteError;
use crate::format::{BuiltObject, ObjectIndex};

/// The delays before the retries. They are finite, because the object holds memory that other partitions need.
const RETRY_DELAYS_MS: [u64; 9] = [250, 500, 1000, 2000, 4000, 4000, 4000, 4000, 4000];

/// The size of one request that reads an object back. A single request would double the upload's memory.
const READ_BACK_BYTES: u64 = 1 << 20;

/// The attempts to upload one object. All use the same name, because the indexes of later objects refer to it.
#[derive(Debug)]
pub struct ObjectUpload {
    store: Uuid,
    name: String,
    built: BuiltObject,
    retries: usize,
    state: UploadState,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum UploadState {
    /// The next attempt must send the object.
    Unsent,
    /// The store has acknowledged the object, and has compared it with its checksum if `is_checked`.
    Stored { is_checked: bool },
    /// A PUT may still arrive corrupt, and replace an object that a retry has verified.
    Abandoned,
}

impl ObjectUpload {
    /// Prepares the upload of an object to the cluster's area `store`.
    #[must_use]
    pub fn new(store: Uuid, name: String, built: BuiltObject) -> ObjectUpload {
        ObjectUpload { store, name, built, retries: 0, state: UploadState::Unsent }
    }

    /// Uploads the object and reads it back from its index to its end, which also proves the object's size.
    /// The batches are read back too, unless the store is known to verify checksums. `on_stored` is called before
    /// the first read.
    ///
    /// # Errors
    /// If a request fails, or the stored object differs. The object may exist, but must not be committed.
    ///
    /// # Panics
    /// If an earlier failure has made the name unsafe, which [`Self::next_retry`] reports.
    pub async fn attempt(&mut self, bucket: &Bucket, on_stored: &dyn Fn()) -> Result<(), RemoteError> {
        assert!(self.state != UploadState::Abandoned, "the abandoned upload of {} is retried", self.name);
        let result = self.put_and_verify(bucket, on_stored).await;
        if planted(Bug::CommitUnverifiedUpload) { Ok(()) } else { result }
    }

    /// Returns the delay before the next attempt, or `None` if the records need a new object.
    pub fn next_retry(&mut self) -> Option<Duration> {
        let delay = RETRY_DELAYS_MS.get(self.retries).filter(|_| self.state != UploadState::Abandoned)?;
        self.retries += 1;
        Some(Duration::from_millis(*delay))
    }

    async fn put_and_verify(&mut self, bucket: &Bucket, on_stored: &dyn Fn()) -> Result<(), RemoteError> {
        if self.state == UploadState::Unsent {
            let is_checked = bucket.verifies_checksums(self.store).await;
            if let Err(error) = bucket.put(&self.name, self.built.parts.clone()).await {
                if !is_checked && !matches!(error, StoreError::Refused(_)) {
                    self.state = UploadState::Abandoned;
                }
                return Err(RemoteError::from_store(&self.name, error));
            }
            self.state = UploadState::Stored { is_checked };
        }
        on_stored();
        let result = self.verify(bucket).await;
        if matches!(result, Err(RemoteError::Missing { .. } | RemoteError::Corrupt { .. })) {
            self.state = UploadState::Unsent;
        }
        result
    }

    async fn verify(&self, bucket: &Bucket) -> Result<(), RemoteError> {
        let (name, object) = (self.name.as_str(), &self.built.object);
        let failed = |error| RemoteError::from_store(name, error);
        let index = ObjectIndex::range(object);
        let size = self.built.parts.iter().map(|part| part.len() as u64).sum();
        let mut stored = bucket.get(name, index.start..size).await.map_err(failed)?;
        let snapshot = stored.split_off(stored.len().min(object.index_bytes as usize));
        if size > index.end && self.built.parts.last() != Some(&snapshot) {
            return Err(RemoteError::corrupt(name, "its producer snapshot differs from the uploaded bytes"));
        }
        // Decoding proves that readers will accept the index, which a comparison of the bytes would not.
        ObjectIndex::decode(object, &stored).map_err(|reason| RemoteError::corrupt(name, reason))?;
        if matches!(self.state, UploadState::Stored { is_checked: true }) {
            return Ok(());
        }
        let (mut parts, mut expected) = (self.built.parts.iter(), &[][..]);
        for start in (0..index.start).step_by(READ_BACK_BYTES as usize) {
            let range = start..index.start.min(start + READ_BACK_BYTES);
            let mut stored = bucket.get(name, range).await.map_err(failed)?;
            while !stored.is_empty() {
                if expected.is_empty() {
                    expected = &parts.next().expect("the parts cover the object")[..];
                }
                let (sent, rest) = expected.split_at(expected.len().min(stored.len()));
                if stored.split_to(sent.len())[..] != *sent {
                    return Err(RemoteError::corrupt(name, "it differs from the uploaded bytes"));
                }
                expected = rest;
            }
        }
        Ok(())
    }
}
