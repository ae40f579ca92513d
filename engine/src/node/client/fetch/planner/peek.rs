//! Finds out how much data the partitions of a fetch have, without reading it.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use base::CoreId;
use base::io::Runtime;
use storage::shard::{FetchError, PeekPosition};
use tiering::ConsumerId;

use super::feed::Subscription;
use super::log_ends::LogEnd;
use super::state::FetchPlanner;
use super::target::FetchTarget;
use crate::node::tiering::remote_reads::read::TieredPeek;

/// The index of a target, its consumer and position, and the subscription to start.
type RemotePeek = (usize, ConsumerId, PeekPosition, Option<Arc<Subscription>>);

impl<R: Runtime> FetchPlanner<R> {
    /// Fills in a new target from what this core knows. If that is not enough, leaves it to [`Self::peek_remote`].
    pub(in crate::node) fn peek_now(&self, target: &mut FetchTarget, end: Rc<LogEnd>) {
        self.context.counters.fetch_partitions_checked.add(1);
        let position = target.position();
        if let Some((bounds, bytes)) = end.peek(position)
            && target.preferred_replica.is_none()
            && let Some(log_start) = self.remote_reads.known_log_start(target.key, bounds.log_start)
        {
            (target.bounds, target.tiered_log_start) = (Some(bounds), Some(log_start));
            (target.available, target.is_at_end) = (bytes as u64, bytes == 0);
            target.pushed = end.records();
        } else if target.core == self.context.id {
            target.apply_peek(self.peek_partition(target.consumer, position));
        } else {
            target.unpeeked = Some(end);
        }
    }

    /// Peeks at the remaining targets on their cores, concurrently.
    pub(in crate::node) async fn peek_remote(self: &Rc<Self>, targets: &mut [FetchTarget]) {
        let mut remote: BTreeMap<CoreId, Vec<RemotePeek>> = BTreeMap::new();
        for (index, target) in targets.iter_mut().enumerate() {
            if let Some(end) = target.unpeeked.take() {
                remote.entry(target.core).or_default().push((
                    index,
                    target.consumer,
                    target.position(),
                    end.pending_subscription(),
                ));
            }
        }
        if remote.is_empty() {
            return;
        }
        let peek = |planner: Rc<Self>, positions: Vec<RemotePeek>| async move {
            let peek = |(index, consumer, position, subscription): RemotePeek| {
                if let Some(subscription) = subscription {
                    subscription.start(&planner.context, &planner.shard);
                }
                (index, planner.peek_partition(consumer, position))
            };
            positions.into_iter().map(peek).collect::<Vec<_>>()
        };
        for (index, peeked) in self.context.call_each(self, remote, peek).await.into_iter().flatten() {
            targets[index].apply_peek(peeked);
        }
        self.log_ends.apply_updates();
    }

    fn peek_partition(&self, consumer: ConsumerId, position: PeekPosition) -> Result<TieredPeek, FetchError> {
        self.remote_reads.peek(consumer, position, |position| self.replicas.peek_for_consumer(position))
    }
}
