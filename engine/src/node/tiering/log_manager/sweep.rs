//! The janitor's deletion of the objects that the metadata has released.
//!
//! The objects are found by listing, which also finds the orphans of failed uploads. An object is never deleted merely
//! because no log refers to it.

use std::rc::Rc;
use std::sync::Arc;

use base::io::Runtime;
use base::{Bug, Offset, PartitionKey, planted};
use futures_util::{StreamExt, stream};
use metadata::{AbandonedUploads, MetadataRecord, Release, RemoteRecord};
use tiering::names;
use uuid::Uuid;

use super::claims::JanitorError;
use super::state::{RemoteLogManager, VerifiedStore};
use crate::node::context::catalog::Catalog;
use crate::node::control::quorum::change_log::ChangeCause;

/// The number of objects per listing and deletion, which is the most that S3 handles in one request.
const PAGE_OBJECTS: usize = 1000;

/// How many directories are swept at a time.
const SWEEP_TASKS: usize = 8;

/// The most purges in one metadata change.
const PURGES_MAX: usize = 1000;

impl<R: Runtime> RemoteLogManager<R> {
    /// Starts deleting objects if the claims have released a newer state of the metadata.
    pub(super) fn poll_sweep(self: &Rc<Self>) {
        let Some((released, store)) = self.claims.released.borrow().clone().zip(self.janitor_store()) else {
            return;
        };
        let is_done =
            self.sweeps.completed.borrow().as_ref().is_some_and(|done| Arc::ptr_eq(done, &released));
        if is_done || !self.sweeps.job.try_begin(self.context.monotonic()) {
            return;
        }
        let manager = self.clone();
        self.context.runtime.spawn(async move {
            let is_complete = manager.sweep(&store, &released).await;
            manager.sweeps.completed.replace(is_complete.then_some(released));
            manager.end_job(&manager.sweeps.job, is_complete);
        });
    }

    /// Returns whether all objects that `released` allows were deleted. One failure does not stop the other deletions.
    async fn sweep(&self, store: &VerifiedStore, released: &[Release]) -> bool {
        let work = self.context.begin_work();
        let targets: Vec<Release> = {
            let (catalog, mut swept) = (self.context.catalog(), self.sweeps.swept.borrow_mut());
            let current = catalog.image().remote();
            swept.retain(|key, (generation, _)| current.generation(key.topic) == Some(*generation));
            let is_swept = |release: &Release| match release {
                Release::Expired { key, below, .. } => swept.get(key).is_some_and(|(_, done)| below <= done),
                _ => false,
            };
            released
                .iter()
                .copied()
                .filter(|release| current.includes(release) && !is_swept(release))
                .collect()
        };
        self.context.end_work(work).await;
        let sweeps = stream::iter(targets).map(|target| self.sweep_target(store, target));
        let (mut results, mut purges, mut is_complete) =
            (sweeps.buffer_unordered(SWEEP_TASKS), Vec::new(), true);
        let mut fail = |error: JanitorError| {
            is_complete = false;
            if !matches!(error, JanitorError::Superseded)
                && let Some(suppressed) = self.admit_log_line()
            {
                tracing::warn!(%error, suppressed, "failed to delete released objects from the bucket; retrying");
            }
        };
        while let Some(result) = results.next().await {
            match result {
                Ok(purge) => purges.extend(purge.map(MetadataRecord::Remote)),
                Err(error) => fail(error),
            }
        }
        for records in purges.chunks(PURGES_MAX) {
            let (store, records) = (store.id, records.to_vec());
            let decide = move |catalog: &Catalog| {
                let is_valid = catalog.image().remote().store().is_some_and(|current| current.id == store);
                (if is_valid { records.clone() } else { Vec::new() }, ())
            };
            if let Err(error) = self.metadata.change_metadata_confirmed(ChangeCause::Requested, decide).await
            {
                fail(error.into());
            }
        }
        is_complete
    }

    /// Deletes the objects of one release, and returns the record that removes it from the metadata.
    async fn sweep_target(
        &self,
        store: &VerifiedStore,
        target: Release,
    ) -> Result<Option<RemoteRecord>, JanitorError> {
        match target {
            Release::Expired { key, generation, below } => {
                self.delete_objects(store, target, names::partition(store.id, generation, key), Some(below))
                    .await?;
                self.sweeps.swept.borrow_mut().insert(key, (generation, below));
                Ok(None)
            }
            Release::Retired(retired) => {
                self.delete_objects(store, target, names::topic(store.id, retired), None).await?;
                Ok(Some(RemoteRecord::TopicPurged(retired)))
            }
            Release::Abandoned(uploads) => {
                self.delete_orphans(store, uploads).await?;
                Ok(Some(RemoteRecord::OrphansPurged(uploads)))
            }
        }
    }

    /// Deletes those of `uploads` that are not in the remote log. It lists only the objects around their offsets.
    async fn delete_orphans(
        &self,
        store: &VerifiedStore,
        uploads: AbandonedUploads,
    ) -> Result<(), JanitorError> {
        let directory = names::partition(store.id, uploads.generation, uploads.key);
        let failed = |error| JanitorError::Bucket(directory.clone(), error);
        let mut after = names::before_objects(&directory, uploads.from);
        loop {
            self.check_may_delete(store, Release::Abandoned(uploads))?;
            let listed = store.bucket.list_after(&directory, &after, PAGE_OBJECTS).await.map_err(failed)?;
            let (mut orphans, mut is_past_uploads) = (Vec::new(), false);
            for name in &listed {
                let Some((offsets, id)) = names::parse_object(name) else { continue };
                is_past_uploads = offsets.start >= uploads.to;
                if id.as_u64_pair().0 == uploads.uploader
                    && (uploads.from..uploads.to).contains(&offsets.start)
                    && !self.may_be_committed(store, uploads.key, offsets.end, id).await?
                {
                    orphans.push(name.clone());
                }
            }
            if !orphans.is_empty() {
                self.check_may_delete(store, Release::Abandoned(uploads))?;
                store.bucket.delete(orphans).await.map_err(failed)?;
            }
            match listed.last().filter(|_| listed.len() >= PAGE_OBJECTS && !is_past_uploads) {
                Some(last) if *last > after => after.clone_from(last),
                Some(_) => return Err(JanitorError::StaleListing(directory)),
                None => return Ok(()),
            }
        }
    }

    /// Whether an object is in the remote log, or its indexes can no longer tell.
    async fn may_be_committed(
        &self,
        store: &VerifiedStore,
        key: PartitionKey,
        end: Offset,
        id: Uuid,
    ) -> Result<bool, JanitorError> {
        let Some(remote) = self.context.catalog().image().remote_partition(key) else { return Ok(false) };
        if end <= remote.log.start {
            return Ok(true);
        }
        let last = Offset(end.0 - 1);
        match store.reader.find_object(&remote, last).await {
            // An object in a gap may be one whose commit was lost.
            Ok(found) => Ok(found.is_some_and(|object| object.id == id || last < object.base)),
            Err(error) if error.is_transient() => Err(error.into()),
            Err(_) => Ok(true),
        }
    }

    /// Deletes the objects in `directory` that end at or below `below`, or all of them.
    async fn delete_objects(
        &self,
        store: &VerifiedStore,
        target: Release,
        directory: String,
        below: Option<Offset>,
    ) -> Result<(), JanitorError> {
        let failed = |error| JanitorError::Bucket(directory.clone(), error);
        let mut last_deleted = None;
        loop {
            self.check_may_delete(store, target)?;
            let listed = store.bucket.list(&directory, PAGE_OBJECTS).await.map_err(failed)?;
            let (is_full_page, last_listed) = (listed.len() >= PAGE_OBJECTS, listed.last().cloned());
            let names = released_names(listed, &directory, below);
            let Some(last) = names.last().cloned() else { return Ok(()) };
            // Without this check, a bucket that ignores deletions would keep this loop running.
            if last_deleted.as_ref() == Some(&last) {
                return Err(JanitorError::StaleListing(directory));
            }
            self.check_may_delete(store, target)?;
            store.bucket.delete(names).await.map_err(failed)?;
            if !is_full_page || last_listed.as_ref() != Some(&last) {
                return Ok(());
            }
            last_deleted = Some(last);
        }
    }

    fn check_may_delete(&self, store: &VerifiedStore, target: Release) -> Result<(), JanitorError> {
        let catalog = self.context.catalog();
        let remote = catalog.image().remote();
        let is_janitor = self.janitor_store().is_some_and(|current| current.id == store.id);
        let is_released =
            self.claims.store.get() == Some(store.id) && self.claims.released.borrow().is_some();
        if !is_janitor || !is_released || !remote.includes(&target) {
            return Err(JanitorError::Superseded);
        }
        assert!(!self.claims.is_blocked(), "{target:?} is deleted despite the claim of another cluster");
        let is_unused = match target {
            Release::Expired { key, below, .. } => remote.log(key).is_some_and(|log| below <= log.start),
            Release::Retired(retired) => remote.generation(retired.topic) != Some(retired.generation),
            // Orphans are checked against the current generation's log.
            Release::Abandoned(uploads) => remote.generation(uploads.key.topic) == Some(uploads.generation),
        };
        assert!(is_unused, "{target:?} may include retained objects");
        Ok(())
    }
}

/// Keeps the names in `directory` whose objects end at or below `below`, or all of them.
fn released_names(mut listed: Vec<String>, directory: &str, below: Option<Offset>) -> Vec<String> {
    let mut deletes_retained = planted(Bug::DeleteRetainedObject);
    listed.retain(|name| {
        let is_released = |below| names::parse_object_end(name).is_some_and(|end| end <= below);
        name.strip_prefix(directory).is_some_and(|rest| rest.starts_with('/'))
            && (below.is_none_or(is_released) || std::mem::take(&mut deletes_retained))
    });
    listed
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::tiering::log_manager::log_change::tests::object;

    #[test]
    fn only_objects_of_the_partition_that_end_at_or_below_the_bound_are_deleted() {
        let key = |index| PartitionKey { index, ..PartitionKey::default() };
        let name = |index, n| names::object(Uuid::nil(), 7, key(index), &object(n));
        let directory = names::partition(Uuid::nil(), 7, key(1));
        let listed = vec![name(1, 0), name(1, 1), name(1, 2), format!("{directory}/notes"), name(10, 0)];
        let released = |below: Option<i64>| released_names(listed.clone(), &directory, below.map(Offset));
        assert_eq!(released(Some(19)), listed[..1]);
        assert_eq!(released(Some(20)), listed[..2]);
        assert_eq!(released(None), listed[..4]);
    }
}
