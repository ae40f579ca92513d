//! Lets a leader step down without waiting for its own disk.
//!
//! A broker applies metadata only once it is durable. With a slow disk, it would keep its producers long after other
//! brokers have taken over. It therefore fetches newer metadata into memory, and uses it only to give up partitions.
//! Their replicas keep the old leader epoch, so they accept nothing from the new leaders yet.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use base::io::Runtime;
use base::{Bug, CoreId, PartitionKey, planted};
use cluster::flow::SAMPLE_INTERVAL;
use metadata::{Image, Partition};

use crate::node::context::successors::Successor;
use crate::node::core::Core;

/// How often the metadata log is checked, and how long it must have been waiting for the disk.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

impl<R: Runtime> Core<R> {
    /// Runs on core 0 until the task is stopped.
    pub(in crate::node) async fn watch_for_successors(self: Rc<Self>) {
        let (mut preview, mut source) = (None::<Image>, None);
        loop {
            self.runtime.sleep_until_tick(CHECK_INTERVAL).await;
            let applied = self.quorum().applied_index();
            if preview.take_if(|image| image.position().index <= applied).is_some() {
                self.set_successors(BTreeMap::new()).await;
            }

            let is_waiting =
                self.quorum().write_time() >= CHECK_INTERVAL || self.quorum().stalled_since().is_some();
            if !is_waiting && preview.is_none() || planted(Bug::LeadUntilPersisted) {
                continue;
            }

            if let Some(newer) = self.quorum().fetch_preview(preview.as_ref(), &mut source).await {
                self.set_successors(self.find_successors(&newer)).await;
                preview = Some(newer);
            }
        }
    }

    fn find_successors(&self, newer: &Image) -> BTreeMap<PartitionKey, Successor> {
        let (catalog, own) = (self.catalog(), Some(self.node.id));
        let partitions = catalog.image().topics().flat_map(|topic| topic.keyed());

        let successor = |(key, old): (PartitionKey, &Partition)| {
            let new =
                newer.partition(key).filter(|new| new.leader_epoch > old.leader_epoch && new.leader != own);
            let new = new.map(|new| Successor { leader: new.leader, epoch: new.leader_epoch });

            // If the leadership returns, the old epoch has ended all the same.
            let earlier = || self.node.successors.after(key, old.leader_epoch);
            Some((key, new.or_else(|| earlier().map(|earlier| Successor { leader: None, ..earlier }))?))
        };
        partitions.filter(|(_, old)| old.replicas.contains(&self.node.id)).filter_map(successor).collect()
    }

    async fn set_successors(self: &Rc<Self>, successors: BTreeMap<PartitionKey, Successor>) {
        let changed = self.node.successors.replace(successors);
        if !changed.is_empty() {
            let inputs = (0..self.node.cores).map(|core| (CoreId(core), changed.clone()));
            self.context.call_each(self, inputs, Self::release_replaced).await;
        }
    }

    async fn release_replaced(self: Rc<Self>, keys: Vec<PartitionKey>) {
        let mut replaced = BTreeSet::new();
        for key in keys {
            let was_leading = self.replicas.leads_followers(key);
            self.replicas.reapply_replica_role(key);
            if was_leading && !self.replicas.leads_followers(key) {
                replaced.insert(key);
            }
        }

        self.reconcile_coordinators();
        self.share.reconcile();
        if replaced.is_empty() {
            return;
        }

        // No request with `acks=1` may be acknowledged for records that will be truncated. A request that was waiting for
        // memory may have appended some batches already, even to a partition that was replaced earlier.
        replaced.extend(self.node.successors.keys());
        self.purgatory.fail_unreplicated_produces(&replaced);
        self.shard.wake_capacity_waiters();
        self.runtime.sleep(SAMPLE_INTERVAL).await;
        self.purgatory.fail_unreplicated_produces(&replaced);
    }
}
