//! Sends a follower's replication responses once the appended batches are as durable as their topics require.

use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;

use super::state::{Answer, Place, Start};
use crate::base::{Bug, Offset, planted};
use crate::io::Runtime;
use crate::node::cluster::word::Word;
use crate::node::core::Core;
use crate::peer::Protocols;
use crate::replica::{Copied, What};
use crate::shard::DeleteRecords;

/// How long a response waits for a connection to the leader. By then the leader has timed out the request.
const TOLD_WITHIN: Duration = Duration::from_secs(10);

/// The delay between attempts to send a response.
const AGAIN_AFTER: Duration = Duration::from_millis(10);

impl<R: Runtime> Core<R> {
    /// Sends the response to a fully applied request, or queues it until its batches are durable.
    pub(super) fn answer_copies(self: &Rc<Self>, peer: Place, pending: Answer) {
        if pending.last <= Some(self.shard.durable()) || planted(Bug::CountUnflushed) {
            return self.answer_now(peer, pending);
        }
        let mut queue = self.replicas.answers.borrow_mut();
        let at = queue.partition_point(|(_, other)| other.last <= pending.last);
        queue.insert(at, (peer, pending));
    }

    /// Sends the queued replication responses whose batches have become durable.
    pub(in crate::node) fn answer_leaders(self: &Rc<Self>) {
        let durable = Some(self.shard.durable());
        let next = || self.replicas.answers.borrow_mut().pop_front_if(|(_, pending)| pending.last <= durable);
        while let Some((peer, pending)) = next() {
            self.answer_now(peer, pending);
        }
    }

    fn answer_now(
        self: &Rc<Self>,
        peer: Place,
        Answer { copied: response, starts: leader_offsets, .. }: Answer,
    ) {
        let deletions: Vec<_> =
            leader_offsets.iter().filter_map(|offsets| self.follow_start(offsets)).collect();
        if deletions.is_empty() {
            self.tell_leader(peer, response);
        } else {
            self.runtime.spawn(self.clone().delete_first(peer, response, deletions));
        }
    }

    /// Adopts the leader's high watermark, and returns the deletion needed to reach the leader's log start offset. The
    /// deletion is capped at the local high watermark.
    fn follow_start(&self, offsets: &Start) -> Option<DeleteRecords> {
        let key = offsets.key;
        self.shard.raise_high_watermark(key, offsets.high_watermark);
        let ends = self.shard.replica_ends(key)?;
        let before = offsets.log_start.min(ends.high_watermark);
        (before > ends.log_start && !planted(Bug::KeepDeleted))
            .then_some(DeleteRecords { key, before: Some(before) })
    }

    /// Deletes records before responding, because the leader treats the response as confirmation of the deletion.
    async fn delete_first(self: Rc<Self>, peer: Place, mut response: Copied, deletions: Vec<DeleteRecords>) {
        let outcomes = self.shard.delete_records(&deletions).await;
        for (deletion, _) in deletions.iter().zip(outcomes).filter(|(_, outcome)| outcome.is_err()) {
            response
                .told
                .iter_mut()
                .filter(|entry| entry.key == deletion.key)
                .for_each(|entry| entry.what = What::Refused);
        }
        self.tell_leader(peer, response);
    }

    fn tell_leader(self: &Rc<Self>, peer: Place, mut response: Copied) {
        for entry in response.told.iter_mut().filter(|_| !planted(Bug::CountUnflushed)) {
            // Never report more than this request covered, even if more is durable by now: the leader's
            // log may differ there.
            let durable = self.shard.replica_ends(entry.key).map_or(Offset::ZERO, |ends| ends.durable);
            if let What::Taken(end) = &mut entry.what {
                *end = durable.min(*end);
            }
        }
        for entry in response.told.iter_mut().filter(|entry| matches!(entry.what, What::Ahead(_))) {
            if self.peers.protocol_to(peer) < Protocols::REPLICA_RECOVERY {
                entry.what = What::Refused;
            }
            if let Some(suppressed) = self.log_limiter.admit(self.monotonic()) {
                tracing::warn!(partition = %entry.key, suppressed, "refused to truncate committed records that the leader lacks");
            }
        }
        let message = Word::Copied(response);
        if self.peers.send_to(peer, message.encode()).is_err() {
            self.runtime.spawn(self.clone().tell_again(peer, message.encode()));
        }
    }

    async fn tell_again(self: Rc<Self>, peer: Place, bytes: Bytes) {
        let deadline = self.monotonic().after(TOLD_WITHIN);
        loop {
            // No connection was opened if the leader's broker was missing from the metadata when its request arrived.
            self.connect(peer);
            self.runtime.sleep(AGAIN_AFTER).await;
            if self.peers.send_to(peer, bytes.clone()).is_ok() || self.monotonic() >= deadline {
                return;
            }
        }
    }
}
