//! Applies the replication requests from each leader core in arrival order.

use std::rc::Rc;

use base::io::Runtime;
use cluster::replica::{LeaderProducers, ReplicateMode, ReplicateRequest, ReplicateResponse};
use storage::shard::{PREFETCH_PARTITIONS, Ticket};

use super::state::{Follower, FollowerInbox, PendingReplicateResponse};
use crate::node::peers::connection::ReceiveLease;
use crate::node::peers::queues::PeerCore;

impl<R: Runtime> Follower<R> {
    /// Queues a replication request from a leader's core. Each partition's entries are applied in arrival order.
    pub(in crate::node) fn handle_replicate_request(
        self: &Rc<Self>,
        peer: PeerCore,
        request: ReplicateRequest,
        lease: ReceiveLease,
    ) {
        let known = self.inboxes.borrow().get(&peer).cloned();
        let inbox = known.unwrap_or_else(|| {
            let inbox = Rc::new(FollowerInbox::default());
            self.inboxes.borrow_mut().insert(peer, inbox.clone());
            self.peers.connect_to_peer(peer);
            self.context.runtime.spawn(self.clone().run_follower_inbox(peer, inbox.clone()));
            self.context.runtime.spawn(self.clone().run_deferred_replication(peer, inbox.clone()));
            inbox
        });
        inbox.push(request, lease);
    }

    async fn run_follower_inbox(self: Rc<Self>, peer: PeerCore, inbox: Rc<FollowerInbox>) {
        loop {
            let changed = inbox.changed.wait();
            let next = inbox.waiting.borrow_mut().pop_front();
            let Some((ReplicateRequest { request_id, partitions }, lease)) = next else {
                changed.await;
                continue;
            };

            let response = ReplicateResponse { request_id, partitions: Vec::with_capacity(partitions.len()) };
            let (mut pending, mut deferred) = (
                PendingReplicateResponse { response, ticket: Ticket::default(), leader_offsets: Vec::new() },
                Vec::new(),
            );

            let now = self.context.now();
            let mut entries = partitions.into_iter();
            for position in 0..entries.len() {
                if position.is_multiple_of(PREFETCH_PARTITIONS) {
                    let upcoming = entries.as_slice().iter().map(|entry| (entry.key, &entry.records[..]));
                    self.shard.table().prefetch_appends(upcoming);
                }
                let Some(request) = entries.next() else { break };

                let is_closed = matches!(request.mode, ReplicateMode::ClosedSegment(_))
                    || matches!(request.producers, Some(LeaderProducers::LostRange(_)))
                    || self.shard.copier().is_copying(request.key);
                if is_closed || inbox.deferred_counts.borrow().contains_key(&request.key) {
                    *inbox.deferred_counts.borrow_mut().entry(request.key).or_default() += 1;
                    deferred.push(request);
                } else {
                    self.apply_replicate_entry(lease.sender(), &mut pending, &request, now).await;
                }
            }

            if deferred.is_empty() {
                // The next request is applied while this response waits for its flush.
                self.respond_when_durable(peer, pending);
            } else {
                inbox.deferred.borrow_mut().push_back((pending, deferred, lease.defer()));
                inbox.deferred_added.notify();
            }

            // Yield only between requests. A producer's connection also appends a whole request per turn, and would
            // otherwise get hundreds of times the follower's share of a busy core.
            self.context.end_work(self.context.begin_work()).await;
        }
    }

    async fn run_deferred_replication(self: Rc<Self>, peer: PeerCore, inbox: Rc<FollowerInbox>) {
        loop {
            let changed = inbox.deferred_added.wait();
            let next = inbox.deferred.borrow_mut().pop_front();
            let Some((mut pending, partitions, lease)) = next else {
                changed.await;
                continue;
            };
            for request in partitions {
                self.apply_replicate_entry(lease.sender(), &mut pending, &request, self.context.now()).await;
                inbox.finish_deferred(request.key);
            }
            self.respond_when_durable(peer, pending);
            self.context.end_work(self.context.begin_work()).await;
        }
    }
}
