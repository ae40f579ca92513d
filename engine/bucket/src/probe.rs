//! The blocking check of `ringlog doctor`.

use base::io::{ObjectStore, StoreError};
use bytes::Bytes;
use uuid::Uuid;

use crate::client::BucketClient;
use crate::location::BucketLocation;
use crate::response::Expiration;

const CONTENTS: &[u8] = b"ringlog doctor wrote this object, and it can be deleted";

/// An operation that tiered storage needs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ProbeStep {
    /// Writing an object.
    Write,
    /// Reading a part of an object.
    RangedRead,
    /// Listing objects.
    List,
    /// Deleting an object.
    Delete,
}

/// The first operation of a probe that failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ProbeFailure {
    /// The operation.
    pub step: ProbeStep,
    /// The cause. It holds no secrets.
    pub reason: String,
}

/// The properties of a working bucket that lose records or add costs.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct BucketHazards {
    /// The date and the name of a lifecycle rule that would have deleted the probe object.
    pub expiration: Option<String>,
    /// Whether the bucket keeps deleted objects as old versions.
    pub is_versioned: bool,
    /// Whether the store did not refuse an upload for its wrong checksum.
    pub ignores_checksums: bool,
}

impl BucketClient {
    /// Writes, reads, lists and deletes an object with a random name. This call blocks.
    ///
    /// # Errors
    /// The first operation that failed or gave a wrong result.
    pub fn probe(&self) -> Result<BucketHazards, ProbeFailure> {
        // An upload would create the directory, but with this user as its owner instead of the broker's.
        if let BucketLocation::Directory(root) = self.location()
            && let Some(Err(error)) = self.location().inspect_dir(|dir| dir.metadata())
        {
            let reason = format!("cannot access {}: {error}", root.display());
            return Err(ProbeFailure { step: ProbeStep::Write, reason });
        }
        let directory = format!("doctor-{}", Uuid::new_v4().simple());
        let name = format!("{directory}/probe");
        self.read_pool.block_on(async {
            let written = self.upload(&name, vec![Bytes::from_static(CONTENTS)]).await;
            let response =
                written.map_err(|e| ProbeFailure { step: ProbeStep::Write, reason: e.to_string() })?;
            let (read, listed) = (self.get(&name, 8..14).await, self.list(&directory, 2).await);
            // Cloudflare R2 has no versioning, but sends a version ID for uploads. A failed read keeps the warning.
            let is_versioned = response.as_ref().is_some_and(|put| is_version(put.version.as_deref()))
                && self.read_version(&name).await.ok().is_none_or(|id| is_version(id.as_deref()));
            let ignores_checksums = self.verifies_checksums(&name).await != Ok(true);
            let deleted = self.delete(vec![name.clone()]).await;
            let part = Bytes::from_static(&CONTENTS[8..14]);
            expect(ProbeStep::RangedRead, read, part, "the store returned the wrong bytes")?;
            expect(ProbeStep::List, listed, vec![name.clone()], "the listing lacks the new object")?;
            expect(ProbeStep::Delete, deleted, (), "")?;
            let is_missing = match self.get(&name, 0..1).await {
                Err(StoreError::NotFound) => Ok(true),
                other => other.map(|_| false),
            };
            expect(ProbeStep::Delete, is_missing, true, "the deleted object is still readable")?;
            Ok(response.map_or_else(BucketHazards::default, |response| BucketHazards {
                expiration: response.extensions.get::<Expiration>().map(|rule| rule.0.clone()),
                is_versioned,
                ignores_checksums,
            }))
        })
    }
}

/// The version ID is "null" while versioning is suspended.
fn is_version(id: Option<&str>) -> bool {
    !matches!(id, None | Some("" | "null"))
}

fn expect<T: PartialEq>(
    step: ProbeStep,
    result: Result<T, StoreError>,
    expected: T,
    mismatch: &str,
) -> Result<(), ProbeFailure> {
    match result {
        Ok(actual) if actual == expected => Ok(()),
        Ok(_) => Err(ProbeFailure { step, reason: mismatch.to_owned() }),
        Err(error) => Err(ProbeFailure { step, reason: error.to_string() }),
    }
}
