//! Compares the bucket with the metadata, the replicas and the models while the run goes on.

use std::collections::BTreeSet;
use std::rc::Rc;

use base::{Offset, PartitionKey};
use metadata::{Image, PartitionState, RemotePartition};
use tiering::names;

use super::objects::{CommittedObject, CommittedObjects, newly_committed};
use super::plan::Retention;
use crate::bucket::SimBucket;
use crate::run::cluster::brokers::{Brokers, id};
use crate::run::cluster::fetch::{IsolationLevel, decode, split_batches};
use crate::run::cluster::history::History;
use crate::run::cluster::ledger::{Partition, batches};
use crate::run::topic::CheckResult;

/// The allowance for rounding between the clocks of clients and brokers.
const CLOCK_TOLERANCE_MS: i64 = 100;

/// A partition that may be tiered, and the uploads that the monitor has seen.
pub(super) struct WatchedPartition {
    partition: Rc<Partition>,
    /// The model of the topic with transactions. The ledger is the model of any other topic.
    history: Option<Rc<History>>,
    /// The limit that releases the partition's objects, if the monitor can verify it.
    retention: Option<Retention>,
    generation: Option<u64>,
    objects: CommittedObjects,
    /// The size and the end offset of the released batches. A later generation may upload and release some again.
    released_bytes: u64,
    released_end: Offset,
}

impl WatchedPartition {
    pub(super) fn new(
        partition: Rc<Partition>,
        history: Option<Rc<History>>,
        retention: Option<Retention>,
    ) -> WatchedPartition {
        let objects = CommittedObjects::new();
        WatchedPartition {
            partition,
            history,
            retention,
            generation: None,
            objects,
            released_bytes: 0,
            released_end: Offset::ZERO,
        }
    }

    fn check(&mut self, brokers: &Brokers, bucket: &SimBucket, image: &Image) -> CheckResult {
        let Some((key, state)) = brokers.partition(&self.partition) else { return Ok(()) };
        let remote = image.remote_partition(key);
        if self.generation != remote.map(|remote| remote.generation) {
            self.generation = remote.map(|remote| remote.generation);
            self.objects.clear();
            self.partition.ledger.borrow_mut().uploaded.clear();
        }
        if let Some(remote) = &remote {
            self.check_released(brokers, remote)?;
            let expires = self.partition.ledger.borrow().expires();
            for object in newly_committed(bucket, remote, &self.objects, expires)? {
                self.check_records(&object).map_err(|error| format!("{error}, in {}", object.name))?;
                brokers.story.borrow_mut().uploads += 1;
                self.objects.insert(object.end, object);
            }
            if let Some(object) = self.objects.values().find(|object| bucket.object(&object.name).is_none()) {
                return Err(format!("a retained object was deleted: {}", object.name));
            }
        }
        self.check_replicas(brokers, key, &state, remote.map_or(0, |remote| remote.log.end().0))
    }

    /// Checks the start of the remote log, and forgets the objects below it.
    fn check_released(&mut self, brokers: &Brokers, remote: &RemotePartition) -> CheckResult {
        let (ledger, offsets) = (self.partition.ledger.borrow(), remote.offsets());
        if offsets.start.0 > ledger.deleted {
            return Err(format!("the remote log starts at {}, but no client deleted that", offsets.start));
        }
        if !offsets.is_empty() && offsets.start.0 < ledger.gone {
            return Err(format!("the bucket serves {offsets:?} after a deletion below {}", ledger.gone));
        }
        while let Some(first) = self.objects.first_entry().filter(|first| *first.key() <= offsets.start.0) {
            let object = first.remove();
            let new =
                split_batches(&object.batches).filter(|(header, _)| header.next_offset() > self.released_end);
            self.released_bytes += new.filter_map(|(header, _)| header.total_bytes()).sum::<usize>() as u64;
            self.released_end = self.released_end.max(Offset(object.end));
            let is_due = match self.retention {
                None => continue,
                Some(Retention::Ms(ms)) => {
                    object.max_timestamp() + ms <= brokers.world.now().wall.0 + CLOCK_TOLERANCE_MS
                }
                Some(Retention::Bytes(bytes)) => self.released_bytes + bytes <= ledger.sent_bytes,
            };
            if !is_due {
                return Err(format!("an object expired too early: {}", object.name));
            }
            brokers.story.borrow_mut().remote_expiries += 1;
        }
        Ok(())
    }

    /// Treats an upload like a consumer's read, so that the final logs must agree with it.
    fn check_records(&self, object: &CommittedObject) -> CheckResult {
        let mut ledger = self.partition.ledger.borrow_mut();
        for batch in batches(&object.batches) {
            ledger.uploaded.insert(batch.first, batch);
            if self.history.is_none() {
                ledger.see(batch, self.partition.may_lose)?;
            }
        }
        let records = decode(&object.batches, &[], object.base)?.records;
        let Some(history) = &self.history else { return Ok(()) };
        for record in &records {
            if history.is_open(history.observe(
                self.partition.index,
                record,
                IsolationLevel::ReadUncommitted,
            )?) {
                return Err(format!("a record of an open transaction was uploaded: {record:?}"));
            }
        }
        Ok(())
    }

    /// Checks that no in-sync replica has dropped records that are neither uploaded nor deleted.
    fn check_replicas(
        &self,
        brokers: &Brokers,
        key: PartitionKey,
        state: &PartitionState,
        remote_end: i64,
    ) -> CheckResult {
        let droppable = remote_end.max(self.partition.ledger.borrow().deleted);
        let is_intact =
            |broker: &usize| state.isr.contains(&id(*broker)) && brokers.tampered.get() != Some(*broker);
        for broker in (0..brokers.count).filter(is_intact) {
            let start = brokers.ends(broker, key, state).map_or(0, |ends| ends.log_start.0);
            if start > droppable {
                return Err(format!(
                    "records were dropped before their upload: the log of broker {} starts at {start}, and the remote \
                     log ends at {remote_end}",
                    id(broker).0
                ));
            }
        }
        Ok(())
    }
}

pub(super) struct Monitor {
    bucket: SimBucket,
    partitions: Vec<WatchedPartition>,
    /// The objects that were in the bucket before their release, including those of failed uploads. A write that
    /// lands after the release, such as that of a leader that was cut off, may never be deleted.
    deletable: BTreeSet<String>,
}

impl Monitor {
    pub(super) fn new(bucket: SimBucket, partitions: Vec<WatchedPartition>) -> Monitor {
        Monitor { bucket, partitions, deletable: BTreeSet::new() }
    }

    /// Checks the invariants that always hold.
    pub(super) fn check(&mut self, brokers: &Brokers) -> CheckResult {
        let Some(image) = brokers.newest() else { return Ok(()) };
        for watched in &mut self.partitions {
            watched.check(brokers, &self.bucket, &image).map_err(|error| watched.partition.told(&error))?;
        }
        Ok(())
    }

    /// Checks that no remote log could lose its oldest object and still hold `retention.bytes`.
    pub(super) fn check_size_limits(&self) -> CheckResult {
        for watched in &self.partitions {
            let bytes: usize = watched.objects.values().skip(1).map(|object| object.batches.len()).sum();
            if matches!(watched.retention, Some(Retention::Bytes(limit)) if bytes as u64 > limit) {
                return Err(watched.partition.told(&format!("{bytes} bytes follow the oldest object")));
            }
        }
        Ok(())
    }

    /// Remembers the objects that are not released yet.
    pub(super) fn note_objects(&mut self, image: &Image) {
        self.deletable.extend(self.unreleased(image));
    }

    /// Checks that the released objects are gone.
    pub(super) fn check_deleted(&self, image: &Image) -> CheckResult {
        if let Some(retired) = image.remote().retired().next() {
            return Err(format!("{retired:?} is not purged"));
        }
        let unreleased = self.unreleased(image);
        let is_left = |name: &&String| !unreleased.contains(*name) && self.bucket.object(name).is_some();
        let left = self.deletable.iter().find(is_left);
        left.map_or(Ok(()), |name| Err(format!("a released object is not deleted: {name}")))
    }

    fn unreleased(&self, image: &Image) -> BTreeSet<String> {
        let mut unreleased = BTreeSet::new();
        let Some(store) = image.remote().store() else { return unreleased };
        for tiered in image.remote().topics() {
            for (key, _) in image.topic_by_id(tiered.topic).into_iter().flat_map(|topic| topic.keyed()) {
                // Without a remote log, or beyond its end, no record can release the object of a failed upload.
                let released_below = image.remote_partition(key).map_or(Offset::ZERO, |remote| {
                    remote.log.expired_below.max(remote.deleted_below).min(remote.log.end())
                });
                let directory = names::partition(store.id, tiered.generation, key);
                let objects = self.bucket.names_below(&format!("{directory}/")).into_iter();
                unreleased
                    .extend(objects.filter(|name| names::parse_object_end(name) > Some(released_below)));
            }
        }
        unreleased
    }
}
