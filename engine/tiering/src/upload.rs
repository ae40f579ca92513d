//! Stores an object and verifies it.

use base::{Bug, planted};

use crate::bucket::Bucket;
use crate::error::RemoteError;
use crate::format::{BuiltObject, ObjectIndex};

/// Uploads an object and reads its index back. The index is at the end, so that also proves the object's size.
///
/// # Errors
/// If either request fails, or the stored object differs. The object may exist, but must not be committed.
pub async fn upload(bucket: &Bucket, name: &str, built: BuiltObject) -> Result<(), RemoteError> {
    let result = put_and_verify(bucket, name, built).await;
    if planted(Bug::CommitUnverifiedUpload) { Ok(()) } else { result }
}

async fn put_and_verify(bucket: &Bucket, name: &str, built: BuiltObject) -> Result<(), RemoteError> {
    let BuiltObject { object, parts, .. } = built;
    let failed = |error| RemoteError::from_store(name, error);
    bucket.put(name, parts).await.map_err(failed)?;
    let stored = bucket.get(name, ObjectIndex::range(&object)).await.map_err(failed)?;
    // Decoding proves that readers will accept the index, which a comparison of the bytes would not.
    ObjectIndex::decode(&object, &stored).map(drop).map_err(|reason| RemoteError::corrupt(name, reason))
}
