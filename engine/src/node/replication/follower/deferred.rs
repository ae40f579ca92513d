//! Applies the replication entries that wait for disk I/O, such as copies of closed segments.
//!
//! Each partition has its own queue, so its entries stay in order while several partitions proceed concurrently. A request
//! gets its response after its last entry.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

use base::PartitionKey;
use base::io::Runtime;
use cluster::replica::ReplicatePartition;

use super::state::{DeferredRequest, Follower, FollowerInbox, PendingReplicateResponse};
use crate::node::context::peers::connection::ReceiveLease;
use crate::node::context::peers::queues::PeerCore;

impl<R: Runtime> Follower<R> {
    /// Queues the remaining `entries` of a request, whose other results are in `pending`.
    pub(super) fn defer_entries(
        self: &Rc<Self>,
        (peer, inbox): (PeerCore, &Rc<FollowerInbox>),
        pending: PendingReplicateResponse,
        entries: Vec<ReplicatePartition>,
        lease: ReceiveLease,
    ) {
        let request = Rc::new(DeferredRequest {
            pending: RefCell::new(pending),
            entries_left: Cell::new(entries.len()),
            has_batches: entries.iter().any(|entry| !entry.records.is_empty()),
            lease,
        });

        for entry in entries {
            let key = entry.key;
            let start_queue = || {
                self.context.runtime.spawn(self.clone().run_deferred_entries(peer, inbox.clone(), key));
                VecDeque::new()
            };
            inbox
                .deferred
                .borrow_mut()
                .entry(key)
                .or_insert_with(start_queue)
                .push_back((request.clone(), entry));
        }
    }

    async fn run_deferred_entries(
        self: Rc<Self>,
        peer: PeerCore,
        inbox: Rc<FollowerInbox>,
        key: PartitionKey,
    ) {
        while inbox.deferred.borrow().get(&key).is_some_and(|queue| !queue.is_empty()) {
            self.shard.buffer().until_rolled(key).await;
            let _permit = inbox.deferred_permits.acquire(1).await;
            let next = inbox.deferred.borrow_mut().get_mut(&key).and_then(VecDeque::pop_front);
            let Some((request, entry)) = next else { break };

            let mut applied = PendingReplicateResponse::new(request.pending.borrow().response.request_id, 1);
            self.apply_replicate_entry(request.lease.sender(), &mut applied, &entry, self.context.now())
                .await;
            if let Some(pending) = request.finish_entry(applied) {
                self.respond_when_durable(peer, pending);
            }
            self.context.end_work(self.context.begin_work()).await;
        }
        inbox.deferred.borrow_mut().remove(&key);
    }
}

impl DeferredRequest {
    /// Adds the result of one entry. Returns the whole response after the last one.
    fn finish_entry(&self, mut applied: PendingReplicateResponse) -> Option<PendingReplicateResponse> {
        let pending = &mut *self.pending.borrow_mut();
        pending.response.partitions.append(&mut applied.response.partitions);
        pending.leader_offsets.append(&mut applied.leader_offsets);
        pending.ticket = pending.ticket.max(applied.ticket);

        self.entries_left.update(|left| left - 1);
        (self.entries_left.get() == 0).then(|| std::mem::replace(pending, applied))
    }
}
