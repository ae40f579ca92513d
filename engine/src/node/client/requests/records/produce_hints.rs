//! Leader hints in Produce responses (KIP-951). With a hint, a producer retries at the new leader without a backoff or
//! a Metadata request.

use base::PartitionKey;
use metadata::{Image, Topic};
use wire::produce::PartitionResponse;
use wire::{ErrorCode, LeaderIdAndEpoch, NodeEndpoint};

use crate::node::client::fetch::handler::response::endpoint;
use crate::node::context::view::ListenerView;

/// The first version that supports leader hints.
pub(super) const VERSION_WITH_HINTS: i16 = 10;

/// The leaders that one response names.
#[derive(Default)]
pub(super) struct LeaderHints(Vec<i32>);

impl LeaderHints {
    /// Adds the partition's leader to `result` if the batch was sent to the wrong broker.
    pub(super) fn add(&mut self, view: ListenerView<'_>, topic: &Topic, result: &mut PartitionResponse<'_>) {
        if result.error_code == ErrorCode::NotLeaderOrFollower
            && let Some(partition) = usize::try_from(result.index).ok().and_then(|i| topic.partitions.get(i))
            && let leader @ LeaderIdAndEpoch { leader_id: leader_id @ 0.., .. } =
                view.leader(PartitionKey { topic: topic.id, index: result.index }, partition)
        {
            result.current_leader = leader;
            if !self.0.contains(&leader_id) {
                self.0.push(leader_id);
            }
        }
    }

    /// Returns the addresses of the leaders that were added.
    pub(super) fn into_endpoints(self, view: ListenerView<'_>, image: &Image) -> Vec<NodeEndpoint<'static>> {
        if self.0.is_empty() {
            return Vec::new();
        }
        view.nodes(image).into_iter().filter(|node| self.0.contains(&node.id)).map(endpoint).collect()
    }
}
