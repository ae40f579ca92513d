//! Reads batch headers from a partition's leader. A remote leader is sent a repair request, which it serves to any
//! broker.

use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use base::io::Runtime;
use base::record::{BatchHeader, HEADER_BYTES};
use base::{Offset, PartitionKey};
use cluster::replica::{RepairRequest, RepairResponse};

use super::state::ReplicaRepair;
use crate::node::context::peers::queues::PeerCore;
use crate::node::context::peers::rpc_message::RpcMessage;

/// The request is repeated because both brokers drop messages until their connections are open.
pub(super) const ATTEMPTS: usize = 12;
pub(super) const POLLS_PER_ATTEMPT: usize = 25;
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(10);

impl<R: Runtime> ReplicaRepair<R> {
    /// Returns the header of the leader's first batch that overlaps `offsets`, or `None` if the leader does not
    /// provide it.
    pub(in crate::node) async fn sample_leader(
        self: &Rc<Self>,
        key: PartitionKey,
        offsets: Range<Offset>,
    ) -> Option<BatchHeader> {
        self.leader_headers(key, offsets).await?.first().copied()
    }

    /// Like [`Self::sample_leader`], but also returns the following headers of the same response.
    pub(in crate::node) async fn leader_headers(
        self: &Rc<Self>,
        key: PartitionKey,
        offsets: Range<Offset>,
    ) -> Option<Vec<BatchHeader>> {
        self.request_headers(key, offsets, ATTEMPTS).await
    }

    /// Returns whether the leader provides the batch at `offset`. A leader that lacks it is indistinguishable from a
    /// slow one, so a caller that can do without the batch sets `is_optional` to ask only once.
    pub(in crate::node) async fn leader_provides(
        self: &Rc<Self>,
        key: PartitionKey,
        offset: Offset,
        is_optional: bool,
    ) -> bool {
        let attempts = if is_optional { 1 } else { ATTEMPTS };

        // Asking for one offset keeps a late response about a later batch from being accepted.
        self.request_headers(key, offset..offset.plus(1), attempts).await.is_some()
    }

    async fn request_headers(
        self: &Rc<Self>,
        key: PartitionKey,
        offsets: Range<Offset>,
        attempts: usize,
    ) -> Option<Vec<BatchHeader>> {
        let _sampling = self.sampling.acquire(1).await;
        let image = self.context.catalog().image().clone();
        let state = image.partition(key)?;
        let (leader, first, end) = (state.leader?, offsets.start, offsets.end);
        let overlaps = |header: &BatchHeader| header.last_offset() >= first && header.base_offset() < end;
        if leader == self.context.node.id {
            if !self.context.node.has_replica(state) {
                return None;
            }
            let read = move |repair: Rc<Self>| async move { repair.read_header(key, first).await };
            let header = self.context.call(self, self.context.node.core_of(state), read).await;
            return header.filter(overlaps).map(|header| vec![header]);
        }
        let peer = (leader, image.core_on(leader, state));
        self.sample.set(None);
        for poll in 0..attempts * POLLS_PER_ATTEMPT {
            if poll.is_multiple_of(POLLS_PER_ATTEMPT) {
                self.peers.connect_to_peer(peer);
                let _ =
                    self.peers.send_to(peer, RpcMessage::Repair(RepairRequest { key, first, end }).encode());
            }
            self.context.runtime.sleep(POLL_INTERVAL).await;
            // Repair responses have no request ID, so this one may belong to another request.
            if let Some((sender, partition, headers)) = self.sample.take()
                && (sender, partition) == (peer, key)
                && headers.first().is_some_and(overlaps)
            {
                return Some(headers);
            }
        }
        None
    }

    pub(super) fn record_sample(&self, peer: PeerCore, response: &RepairResponse) {
        let (mut headers, mut rest) = (Vec::new(), &response.records[..]);
        while let Some(header) = BatchHeader::peek(rest) {
            headers.push(*header);
            rest = header.total_bytes().and_then(|length| rest.get(length..)).unwrap_or_default();
        }
        self.sample.set(Some((peer, response.key, headers)));
    }

    pub(super) async fn read_header(&self, key: PartitionKey, offset: Offset) -> Option<BatchHeader> {
        let fetched = self.shard.replica_log().read_for_replica(key, offset, HEADER_BYTES).await.ok()?;
        let bytes: Vec<u8> =
            fetched.slices.iter().flat_map(|slice| slice.iter().copied()).take(HEADER_BYTES).collect();
        BatchHeader::peek(&bytes).copied()
    }
}
