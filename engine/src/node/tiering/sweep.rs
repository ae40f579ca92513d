//! The janitor's deletion of the objects that the metadata has released.
//!
//! The objects are found by listing, which also finds the orphans of failed uploads. An object is never deleted merely
//! because no log refers to it.

use std::collections::BTreeMap;
use std::rc::Rc;

use base::io::Runtime;
use base::{Bug, Offset, PartitionKey, planted};
use futures_util::{StreamExt, stream};
use metadata::{MetadataRecord, RemoteRecord, RemoteStorage, TopicGeneration};
use tiering::names;
use uuid::Uuid;

use super::claims::JanitorError;
use super::state::{RemoteLogManager, VerifiedStore};
use crate::node::catalog::Catalog;
use crate::node::quorum::change_log::ChangeCause;

/// The number of objects per listing and deletion, which is the most that S3 handles in one request.
const PAGE_OBJECTS: usize = 1000;

/// How many directories are swept at a time.
const SWEEP_TASKS: usize = 8;

/// Objects that may be deleted.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum SweepTarget {
    /// The objects of a partition that end at or below an offset.
    Expired { key: PartitionKey, generation: u64, below: Offset },
    /// All objects of a generation.
    Retired(TopicGeneration),
}

impl<R: Runtime> RemoteLogManager<R> {
    /// Starts deleting objects if the claims have released a newer state of the metadata.
    pub(super) fn poll_sweep(self: &Rc<Self>) {
        let Some((released, store)) = self.claims.released().zip(self.janitor_store()) else { return };
        let is_done = self.sweeps.completed.borrow().as_ref().is_some_and(|done| Rc::ptr_eq(done, &released));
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
    async fn sweep(&self, store: &VerifiedStore, released: &RemoteStorage) -> bool {
        let work = self.context.begin_work();
        let targets = {
            let (catalog, mut swept) = (self.context.catalog(), self.sweeps.swept.borrow_mut());
            let current = catalog.image().remote();
            swept.retain(|key, (generation, _)| current.generation(key.topic) == Some(*generation));
            sweep_targets(released, current, &swept)
        };
        self.context.end_work(work).await;
        let sweeps = stream::iter(targets).map(|target| self.sweep_target(store, target));
        let (mut results, mut is_complete) = (sweeps.buffer_unordered(SWEEP_TASKS), true);
        while let Some(result) = results.next().await {
            is_complete &= result.is_ok();
            if let Err(error) = result
                && !matches!(error, JanitorError::Superseded)
                && let Some(suppressed) = self.admit_log_line()
            {
                tracing::warn!(%error, suppressed, "failed to delete released objects from the bucket; retrying");
            }
        }
        is_complete
    }

    async fn sweep_target(&self, store: &VerifiedStore, target: SweepTarget) -> Result<(), JanitorError> {
        match target {
            SweepTarget::Expired { key, generation, below } => {
                self.delete_objects(store, names::partition(store.id, generation, key), Some(below)).await?;
                self.sweeps.swept.borrow_mut().insert(key, (generation, below));
            }
            SweepTarget::Retired(retired) => {
                self.delete_objects(store, names::topic(store.id, retired), None).await?;
                let store = store.id;
                let decide = move |catalog: &Catalog| {
                    let remote = catalog.image().remote();
                    let is_valid =
                        store_id(remote) == Some(store) && remote.retired().any(|other| other == retired);
                    let record =
                        is_valid.then_some(MetadataRecord::Remote(RemoteRecord::TopicPurged(retired)));
                    (Vec::from_iter(record), ())
                };
                self.metadata.change_metadata_confirmed(ChangeCause::Requested, decide).await?;
            }
        }
        Ok(())
    }

    /// Deletes the objects in `directory` that end at or below `below`, or all of them.
    async fn delete_objects(
        &self,
        store: &VerifiedStore,
        directory: String,
        below: Option<Offset>,
    ) -> Result<(), JanitorError> {
        let failed = |error| JanitorError::Bucket(directory.clone(), error);
        let mut last_deleted = None;
        loop {
            self.check_may_delete(store)?;
            let listed = store.bucket.list(&directory, PAGE_OBJECTS).await.map_err(failed)?;
            let (is_full_page, last_listed) = (listed.len() >= PAGE_OBJECTS, listed.last().cloned());
            let names = released_names(listed, &directory, below);
            let Some(last) = names.last().cloned() else { return Ok(()) };
            // Without this check, a bucket that ignores deletions would keep this loop running.
            if last_deleted.as_ref() == Some(&last) {
                return Err(JanitorError::StaleListing(directory));
            }
            self.check_may_delete(store)?;
            store.bucket.delete(names).await.map_err(failed)?;
            if !is_full_page || last_listed.as_ref() != Some(&last) {
                return Ok(());
            }
            last_deleted = Some(last);
        }
    }

    fn check_may_delete(&self, store: &VerifiedStore) -> Result<(), JanitorError> {
        let is_janitor = self.janitor_store().is_some_and(|current| current.id == store.id);
        let is_released =
            self.claims.released().is_some_and(|released| store_id(&released) == Some(store.id));
        if is_janitor && is_released { Ok(()) } else { Err(JanitorError::Superseded) }
    }
}

fn store_id(remote: &RemoteStorage) -> Option<Uuid> {
    remote.store().map(|store| store.id)
}

/// Returns the objects that are released in both states and have not been swept. The current state releases less only
/// if the metadata was rolled back.
fn sweep_targets(
    released: &RemoteStorage,
    current: &RemoteStorage,
    swept: &BTreeMap<PartitionKey, (u64, Offset)>,
) -> Vec<SweepTarget> {
    let expired = released.logs().filter_map(|(key, log)| {
        let generation =
            released.generation(key.topic).filter(|&old| current.generation(key.topic) == Some(old))?;
        let below = log.expired_below.min(current.log(key)?.expired_below);
        let done = swept.get(&key).map_or(Offset::ZERO, |(_, done)| *done);
        (done < below).then_some(SweepTarget::Expired { key, generation, below })
    });
    let still_retired: Vec<_> = current.retired().collect();
    let retired = released.retired().filter(|retired| still_retired.binary_search(retired).is_ok());
    let mut targets: Vec<_> = expired.chain(retired.map(SweepTarget::Retired)).collect();
    targets.sort_unstable();
    targets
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
    use crate::node::tiering::log_change::tests::object;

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
