//! Reads aborted transactions from a follower, for a leader that can neither read nor rebuild a transaction index.

use std::rc::Rc;
use std::time::Duration;

use base::NodeId;
use base::io::Runtime;
use storage::log::index::AbortedTxn;
use storage::shard::FetchError;
use tiering::RemoteAborted;

use super::state::RemoteLogManager;
use crate::node::context::peers::aborted_query::{AbortedQuery, AbortedResult};
use crate::node::context::peers::queues::PeerCore;
use crate::node::context::peers::rpc_message::RpcMessage;

const QUERY_TIMEOUT: Duration = Duration::from_secs(10);

impl<R: Runtime> RemoteLogManager<R> {
    /// Returns the aborted transactions from any follower that knows them, or `None` if they are lost on all followers.
    ///
    /// # Errors
    /// Returns a follower that may know them later.
    pub(super) async fn aborted_on_followers(
        &self,
        query: AbortedQuery,
    ) -> Result<Option<Vec<RemoteAborted>>, NodeId> {
        let replicas =
            self.context.catalog().image().partition(query.key).map(|state| state.replicas.to_vec());
        let mut outcome = Ok(None);
        for node in replicas.unwrap_or_default() {
            if node == self.context.node.id {
                continue;
            }
            let build = |request_id| RpcMessage::QueryAborted { request_id, query };
            let result = match self.peers.query(node, QUERY_TIMEOUT, build).await {
                Some(RpcMessage::AbortedResponse { result, .. }) => result,
                _ => AbortedResult::Unavailable,
            };
            let may_know_later = match result {
                AbortedResult::Known(aborted) => return Ok(Some(aborted)),
                AbortedResult::Unavailable => true,
                AbortedResult::Missing => false,
                // The follower will repair a batch that this leader has.
                AbortedResult::Corrupt(offset) => self.shard.read(query.key, offset, 0, true).await.is_ok(),
            };
            if may_know_later {
                outcome = Err(node);
            }
        }
        outcome
    }

    /// Responds to a leader's query, which can arrive on any core.
    pub(in crate::node) async fn handle_aborted_query(
        self: Rc<Self>,
        from: PeerCore,
        request_id: u64,
        query: AbortedQuery,
    ) {
        let core = {
            let (node, catalog) = (&self.context.node, self.context.catalog());
            let state = catalog.image().partition(query.key).filter(|state| node.has_replica(state));
            state.map_or(self.context.id, |state| node.core_of(state))
        };
        let read = move |manager: Rc<Self>| async move { manager.read_aborted(query).await };
        let result = self.context.call(&self, core, read).await.unwrap_or(AbortedResult::Unavailable);
        let response = RpcMessage::AbortedResponse { request_id, result };
        self.peers.respond(from, QUERY_TIMEOUT, response.encode()).await;
    }

    /// Returns `None` if the result cannot be determined now.
    async fn read_aborted(&self, query: AbortedQuery) -> Option<AbortedResult> {
        let AbortedQuery { key, from, end, .. } = query;
        let bounds = self.shard.bounds(key).ok().filter(|bounds| bounds.leader_epoch == query.epoch)?;
        let durable = self.shard.replica_log().replica_offsets(key)?.durable;
        if from < bounds.log_start {
            return Some(AbortedResult::Missing);
        }
        if bounds.last_stable < end {
            // A lagging follower may need this upload to catch up, so only the records that it already has count.
            let is_in_sync =
                self.context.catalog().image().partition(key)?.isr.contains(&self.context.node.id);
            let may_have_markers = end.max(query.corrupt_end) <= durable && bounds.high_watermark < durable;
            return (!is_in_sync && !may_have_markers).then_some(AbortedResult::Missing);
        }
        let (mut next, mut remaining, mut crc, mut aborted) = (from, query.bytes as usize, 0, Vec::new());
        while next < end && remaining > 0 {
            let fetched = match self.shard.read_committed(key, next, remaining, true).await {
                Ok(fetched) if fetched.bytes == 0 => break,
                Ok(fetched) => fetched,
                Err(FetchError::Quarantined(range)) if range.cause.is_lasting() => {
                    let is_retained = bounds.log_start <= range.first;
                    return Some(if is_retained {
                        AbortedResult::Corrupt(range.first)
                    } else {
                        AbortedResult::Missing
                    });
                }
                Err(_) => return None,
            };
            crc = fetched.slices.iter().fold(crc, |crc, slice| crc32c::crc32c_append(crc, slice));
            aborted.extend(fetched.aborted.iter().map(to_remote));
            (next, remaining) = (fetched.next, remaining.saturating_sub(fetched.bytes));
        }
        Some(if (next, crc) == (end, query.crc) {
            AbortedResult::Known(aborted)
        } else {
            AbortedResult::Missing
        })
    }
}

pub(super) fn to_remote(aborted: &AbortedTxn) -> RemoteAborted {
    RemoteAborted { producer: aborted.producer, first: aborted.first, last: aborted.last }
}
