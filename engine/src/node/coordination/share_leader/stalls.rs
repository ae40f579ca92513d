//! Reports the share partitions whose dead letters cannot be written. Only a partition's leader knows the reason.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use base::io::Runtime;
use base::{CoreId, PartitionKey};
use wire::describe_share_group_offsets::DeadLetterStall;

use super::state::ShareLeader;

impl<R: Runtime> ShareLeader<R> {
    /// Describes the waiting dead letters of a group, in those of the partitions that this broker leads.
    pub(in crate::node) async fn dead_letter_stalls(
        self: &Rc<Self>,
        group: &str,
        keys: BTreeSet<PartitionKey>,
    ) -> Vec<DeadLetterStall<'static>> {
        let catalog = self.context.catalog();
        let node = &self.context.node;
        let mut by_core: BTreeMap<CoreId, Vec<PartitionKey>> = BTreeMap::new();
        for key in keys {
            if let Some(state) = catalog.image().partition(key).filter(|state| node.leads(state)) {
                by_core.entry(node.core_of(state)).or_default().push(key);
            }
        }

        let group: Arc<str> = group.into();
        let queries = by_core.into_iter().map(|(core, keys)| (core, (group.clone(), keys)));
        let describe = |share: Rc<Self>, (group, keys): (Arc<str>, Vec<PartitionKey>)| async move {
            keys.into_iter().filter_map(|key| share.describe_stall(&group, key)).collect::<Vec<_>>()
        };
        self.context.call_each(self, queries, describe).await.concat()
    }

    fn describe_stall(&self, group: &str, key: PartitionKey) -> Option<DeadLetterStall<'static>> {
        let partition = self.find(group, key)?;
        let reason = partition.stall.borrow().as_ref()?.to_string();
        let waiting = partition.dead_letters.borrow();

        Some(DeadLetterStall {
            topic_name: self.context.topic_name(key)?.into(),
            partition_index: key.index,
            records: waiting.iter().map(|range| range.offsets.end.0 - range.offsets.start.0).sum(),
            reason: reason.into(),
        })
    }
}
