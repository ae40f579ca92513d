//! Operations on the consumer groups that this core coordinates, other than the membership protocol.

use std::collections::BTreeSet;
use std::rc::Rc;

use base::io::Runtime;
use base::{ProducerEpoch, ProducerId};
use coordinator::group::{
    Coordinator, FetchedOffsets, GroupError, GroupListing, GroupRequest, GroupResponse, TransactionEnd,
};
use storage::shard::{Marker, Shard};
use wire::ErrorCode;

use crate::node::client::errors;
use crate::node::context::core_context::CoreContext;
use crate::node::context::peers::queues::PeerRpc;
use crate::node::coordination::coordinators::host::CoordinatorNotReady;
use crate::node::coordination::coordinators::state::CoordinatorRuntime;
use crate::node::tiering::remote_reads::state::RemoteReads;

/// Queries and maintains the consumer groups that this core coordinates.
pub struct Groups<R: Runtime> {
    pub(super) context: Rc<CoreContext<R>>,
    pub(super) shard: Shard<R::Disk>,
    pub(super) peers: Rc<PeerRpc<R>>,
    pub(super) coordinators: Rc<CoordinatorRuntime<R, Coordinator>>,
    pub(super) remote_reads: Rc<RemoteReads<R>>,
}

impl<R: Runtime> Groups<R> {
    pub(in crate::node) fn new(
        context: &Rc<CoreContext<R>>,
        shard: &Shard<R::Disk>,
        peers: &Rc<PeerRpc<R>>,
        coordinators: &Rc<CoordinatorRuntime<R, Coordinator>>,
        remote_reads: &Rc<RemoteReads<R>>,
    ) -> Rc<Self> {
        context.register(Groups {
            context: context.clone(),
            shard: shard.clone(),
            peers: peers.clone(),
            coordinators: coordinators.clone(),
            remote_reads: remote_reads.clone(),
        })
    }

    /// Returns a group's committed offsets. `member` is the member ID and epoch, which are validated for groups that
    /// use the KIP-848 consumer protocol. Callers outside the group pass no member ID.
    ///
    /// # Errors
    /// See [`CoordinatorNotReady`]. The inner error says why the member may not fetch offsets.
    pub(in crate::node) fn group_offsets(
        &self,
        partition: i32,
        group: &str,
        member: (Option<&str>, i32),
        partitions: Option<&[(String, i32)]>,
    ) -> Result<Result<Vec<FetchedOffsets>, GroupError>, CoordinatorNotReady> {
        let (member, epoch) = member;
        self.coordinators
            .inspect(partition, |c| c.may_fetch(group, member, epoch).map(|()| c.fetch(group, partitions)))
    }

    /// Lists the groups that this core coordinates. The flag is true if a coordinator is still loading.
    #[must_use]
    pub fn group_list(&self) -> (Vec<GroupListing>, bool) {
        let mut list = Vec::new();
        let all_loaded = self.coordinators.inspect_all(|coordinator| list.extend(coordinator.list()));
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
        match self.coordinators.submit(partition, GroupRequest::EndTransaction(end)).await {
            Ok(GroupResponse::EndTransaction(result)) => errors::from_group_result(result),
            Ok(other) => unreachable!("unexpected response to EndTransaction: {other:?}"),
            Err(error) => errors::from_unavailable(error),
        }
    }

    /// Removes all groups' committed offsets for deleted topics.
    pub(in crate::node) fn delete_topic_offsets(&self, topics: &BTreeSet<&str>) {
        if topics.is_empty() {
            return;
        }
        self.coordinators
            .step_all(|coordinator, out| coordinator.forget_topics(self.context.now(), topics, out));
    }
}
