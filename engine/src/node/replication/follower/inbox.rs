//! Applies the replication requests from each leader core in arrival order.

use std::rc::Rc;

use base::io::Runtime;
use cluster::replica::{LeaderProducers, ReplicateMode, ReplicateRequest};
use rustc_hash::FxHashSet;
use storage::shard::PREFETCH_PARTITIONS;

use super::state::{Follower, FollowerInbox, PendingReplicateResponse};
use crate::node::context::peers::connection::ReceiveLease;
use crate::node::context::peers::queues::PeerCore;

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
            let inbox = Rc::new(FollowerInbox::new());
            self.inboxes.borrow_mut().insert(peer, inbox.clone());
            self.peers.connect_to_peer(peer);
            self.context.runtime.spawn(self.clone().run_follower_inbox(peer, inbox.clone()));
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

            let mut pending = PendingReplicateResponse::new(request_id, partitions.len());
            let (mut deferred, mut deferred_keys) = (Vec::new(), FxHashSet::default());

            let now = self.context.now();
            let mut entries = partitions.into_iter();
            for position in 0..entries.len() {
                if position.is_multiple_of(PREFETCH_PARTITIONS) {
                    let upcoming = entries.as_slice().iter().map(|entry| (entry.key, &entry.records[..]));
                    self.shard.table().prefetch_appends(upcoming);
                }
                let Some(request) = entries.next() else { break };

                let waits_for_disk = matches!(request.mode, ReplicateMode::ClosedSegment(_))
                    || matches!(request.producers, Some(LeaderProducers::LostRange(_)))
                    || self.shard.copier().is_copying(request.key)
                    || self.shard.buffer().must_wait_for_rolls(request.key);
                let follows_deferred = inbox.deferred.borrow().contains_key(&request.key)
                    || deferred_keys.contains(&request.key);
                if waits_for_disk || follows_deferred {
                    deferred_keys.insert(request.key);
                    deferred.push(request);
                } else {
                    self.apply_replicate_entry(lease.sender(), &mut pending, &request, now).await;
                }
            }

            if deferred.is_empty() {
                // The next request is applied while this response waits for its flush.
                self.respond_when_durable(peer, pending);
            } else {
                self.defer_entries((peer, &inbox), pending, deferred, lease.defer());
            }

            // Yield only between requests. A producer's connection also appends a whole request per turn, and would
            // otherwise get hundreds of times the follower's share of a busy core.
            self.context.end_work(self.context.begin_work()).await;
        }
    }
}
