//! Operations on the consumer groups that this core coordinates, other than the membership protocol.

use wire::ErrorCode;

use crate::base::{ProducerEpoch, ProducerId};
use crate::group::{
    Answer, Ask, Coordinator, Described, DescribedConsumerGroup, Fetched, GroupError, Listed, TransactionEnd,
};
use crate::io::Runtime;
use crate::node::coordinators::host::CoordinatorNotReady;
use crate::node::core::Core;
use crate::node::requests::group;
use crate::shard::Marker;

impl<R: Runtime> Core<R> {
    /// Returns a group's committed offsets. `member` is the member ID and epoch, which are validated for groups that
    /// use the KIP-848 consumer protocol. Callers outside the group pass no member ID.
    ///
    /// # Errors
    /// See [`CoordinatorNotReady`]. The inner error says why the member may not fetch offsets.
    pub(crate) fn group_offsets(
        &self,
        partition: i32,
        group: &str,
        member: (Option<&str>, i32),
        partitions: Option<&[(String, i32)]>,
    ) -> Result<Result<Vec<Fetched>, GroupError>, CoordinatorNotReady> {
        let (member, epoch) = member;
        self.groups
            .inspect(partition, |c| c.may_fetch(group, member, epoch).map(|()| c.fetch(group, partitions)))
    }

    /// Describes a group for DescribeGroups.
    ///
    /// # Errors
    /// See [`CoordinatorNotReady`].
    pub(crate) fn describe_local_group(
        &self,
        partition: i32,
        group: &str,
    ) -> Result<Option<Described>, CoordinatorNotReady> {
        self.groups.inspect(partition, |c| c.describe(group))
    }

    /// Describes a group that uses the KIP-848 consumer protocol, for ConsumerGroupDescribe.
    ///
    /// # Errors
    /// See [`CoordinatorNotReady`].
    pub(crate) fn describe_local_consumer_group(
        &self,
        partition: i32,
        group: &str,
    ) -> Result<Option<DescribedConsumerGroup>, CoordinatorNotReady> {
        self.groups.inspect(partition, |c| c.describe_consumer(group))
    }

    /// Lists the groups that this core coordinates. The flag is true if a coordinator is still loading.
    #[must_use]
    pub fn group_list(&self) -> (Vec<Listed>, bool) {
        let mut list = Vec::new();
        let all_loaded = self.groups.inspect_all(|coordinator| list.extend(coordinator.list()));
        (list, !all_loaded)
    }

    /// Writes a transaction marker to a `__consumer_offsets` partition on this core, through its group coordinator.
    pub(in crate::node) async fn write_offsets_marker(&self, partition: i32, marker: Marker) -> ErrorCode {
        let end = TransactionEnd {
            producer: ProducerId(marker.producer_id),
            epoch: ProducerEpoch(marker.producer_epoch),
            coordinator_epoch: marker.coordinator_epoch,
            committed: marker.committed,
            version: marker.transaction_version,
        };
        match self.call_coordinator::<Coordinator>(partition, Ask::EndTransaction(end)).await {
            Ok(Answer::EndTransaction(result)) => group::error_code(result),
            Ok(other) => unreachable!("unexpected response to EndTransaction: {other:?}"),
            Err(error) => group::from_unavailable(error),
        }
    }

    /// Removes all groups' committed offsets for a deleted topic.
    pub(crate) fn delete_topic_offsets(&self, topic: &str) {
        self.groups.step_all(|coordinator, out| coordinator.forget_topic(self.now(), topic, out));
    }
}
