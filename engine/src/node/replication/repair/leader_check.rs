//! Has a partition's leader read its whole log before a removed replica's files are deleted.
//!
//! A leader knows only of the corruption that a read has met, and the removed replica may have the only intact copy.

use base::io::Runtime;
use base::{NodeId, Offset, PartitionKey};
use cluster::replica::{LogCondition, VerifyLogRequest, VerifyLogResponse};
use metadata::Image;

use super::sample::{ATTEMPTS, POLL_INTERVAL, POLLS_PER_ATTEMPT};
use super::state::ReplicaRepair;
use crate::node::context::peers::rpc_message::RpcMessage;

impl<R: Runtime> ReplicaRepair<R> {
    /// Returns whether a remote leader's local log is intact and reaches `end`, or `None` if the leader has not
    /// responded yet. It then keeps reading, and a later call returns the result.
    pub(in crate::node) async fn is_leader_intact(
        &self,
        image: &Image,
        key: PartitionKey,
        end: Offset,
    ) -> Option<bool> {
        let state = image.partition(key)?;
        let (leader, epoch) = (state.leader?, state.leader_epoch);
        let request = VerifyLogRequest {
            key,
            epoch,
            corrupt_offset: Offset::ZERO,
            high_watermark: end,
            accepts_lost: false,
        };
        let check = (key, end);
        // A positive result is kept, so that the leader reads its log once even if the deletion has to wait.
        if self.leader_checks.borrow().get(&check).is_none_or(|(earlier, _)| *earlier != request) {
            self.leader_checks.borrow_mut().insert(check, (request, None));
        }
        for poll in 0..ATTEMPTS * POLLS_PER_ATTEMPT {
            let result = self.leader_checks.borrow().get(&check)?.1;
            if result == Some(false) {
                self.leader_checks.borrow_mut().remove(&check);
            }
            if result.is_some() {
                return result;
            }
            if poll.is_multiple_of(POLLS_PER_ATTEMPT) {
                let peer = (leader, image.core_on(leader, state));
                self.send_verification_message(peer, &RpcMessage::VerifyLog(request));
            }
            self.context.runtime.sleep(POLL_INTERVAL).await;
        }
        None
    }

    /// Stores the response if [`Self::is_leader_intact`] has asked for it.
    pub(super) fn record_leader_check(&self, source: NodeId, response: &VerifyLogResponse) {
        let (key, end) = (response.request.key, response.request.high_watermark);
        if let Some((request, result)) = self.leader_checks.borrow_mut().get_mut(&(key, end))
            && *request == response.request
            && self.context.catalog().image().partition(key).is_some_and(|state| state.leader == Some(source))
        {
            *result = Some(response.condition == LogCondition::Intact);
        }
    }

    /// Forgets the checks of leaders that have been replaced.
    pub(super) fn expire_leader_checks(&self) {
        let catalog = self.context.catalog();
        self.leader_checks.borrow_mut().retain(|(key, _), (request, _)| {
            catalog.image().partition(*key).is_some_and(|state| state.leader_epoch == request.epoch)
        });
    }
}
