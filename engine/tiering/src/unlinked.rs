//! Finds the objects that only lost indexes name.
//!
//! Consumers can still read such an object through a cached index, or once a lost object is put back, so a leader must
//! know its producers. A listing cannot prove that an object was committed, so records are never served this way.

use std::ops::Range;

use base::Offset;
use base::io::StoreError;
use bytes::{Buf, Bytes};
use metadata::{RemoteObject, RemotePartition};
use uuid::Uuid;

use crate::bucket::Bucket;
use crate::error::RemoteError;
use crate::format::ObjectIndex;
use crate::names;

const LIST_PAGE_NAMES: usize = 1_000;
const TRAILER_BYTES: u32 = 4;

/// An object of which only the name is known.
#[derive(Debug)]
pub(crate) struct UnlinkedObject {
    name: String,
    offsets: Range<Offset>,
    id: Uuid,
}

impl UnlinkedObject {
    /// Lists the earlier objects of `lost`'s uploader that end above `from`, oldest first.
    pub(crate) async fn list(
        bucket: &Bucket,
        partition: &RemotePartition,
        from: Offset,
        lost: &RemoteObject,
    ) -> Result<Vec<UnlinkedObject>, RemoteError> {
        let directory = names::partition(partition.store, partition.generation, partition.key);
        let [mut after, until] = [from, lost.base].map(|end| names::before_objects(&directory, end.plus(1)));
        let mut objects = Vec::new();
        while after < until {
            let page = bucket.list_after(&directory, &after, LIST_PAGE_NAMES).await;
            let page = page.map_err(|error| RemoteError::from_store(&directory, error))?;
            after.clone_from(page.last().unwrap_or(&until));
            objects.extend(page.into_iter().filter(|name| *name < until).filter_map(|name| {
                names::parse_object(&name).map(|(offsets, id)| UnlinkedObject { name, offsets, id })
            }));
        }
        // Even the orphans of the same uploader have this log's records. Those of another uploader may not, and
        // trusting one could acknowledge a retry that the log lacks.
        let uploader = |id: Uuid| id.as_u64_pair().0;
        objects.retain(|object| uploader(object.id) == uploader(lost.id));
        Ok(objects)
    }

    /// Rebuilds the descriptor from the end of the object.
    pub(crate) async fn describe(&self, bucket: &Bucket) -> Result<RemoteObject, RemoteError> {
        let corrupt = || RemoteError::corrupt(&self.name, "it does not end with an index");
        let size = self.size(bucket).await?;
        let last = |bytes: u32| size.checked_sub(bytes).filter(|_| bytes > 0).ok_or_else(corrupt);
        let data_bytes = last(self.download(bucket, last(TRAILER_BYTES)?..size).await?.get_u32())?;
        let tail = self.download(bucket, data_bytes..size).await?;
        ObjectIndex::describe(self.id, &self.offsets, data_bytes, &tail).ok_or_else(corrupt)
    }

    /// Finds the size by bisection, because a listing returns only names.
    async fn size(&self, bucket: &Bucket) -> Result<u32, RemoteError> {
        let mut size = 0;
        for bit in (0..u32::BITS).rev() {
            let larger: u32 = size | (1 << bit);
            match bucket.get(&self.name, u64::from(larger - 1)..u64::from(larger)).await {
                Ok(_) => size = larger,
                Err(StoreError::TooShort) => {}
                Err(error) => return Err(RemoteError::from_store(&self.name, error)),
            }
        }
        Ok(size)
    }

    /// Downloads a range twice, because no checksum of it is known.
    async fn download(&self, bucket: &Bucket, range: Range<u32>) -> Result<Bytes, RemoteError> {
        let get = || bucket.get(&self.name, range.start.into()..range.end.into());
        let failed = |error| RemoteError::from_store(&self.name, error);
        let first = get().await.map_err(failed)?;
        if get().await.map_err(failed)? != first {
            return Err(RemoteError::corrupted_in_transit(&self.name));
        }
        Ok(first)
    }
}
