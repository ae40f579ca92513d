//! Completes transactions that contain offset commits.

use base::{Bug, ProducerId, Token, planted};

use super::context::AfterAppend;
use super::coordinator::Coordinator;
use super::request::TransactionEnd;
use super::response::{Effect, GroupError, GroupResponse};

impl Coordinator {
    /// Appends a producer's transaction marker. The response is sent once the marker is durable.
    pub(super) fn end_transaction(&mut self, token: Token, end: TransactionEnd, out: &mut Vec<Effect>) {
        let id = self.appends.push(AfterAppend::Ended { token, end });
        out.push(Effect::AppendEnd(id, end));
    }

    /// Applies a transaction marker that is in the log. The producer's pending offsets take effect on a commit, and
    /// are discarded on an abort.
    pub fn replay_end(&mut self, producer: ProducerId, committed: bool) {
        for (group, place, offset) in self.open.end(producer) {
            if committed || planted(Bug::CommitAbortedOffsets) {
                self.store_offset(&group, place, offset);
            }
        }
    }

    pub(super) fn ended(
        &mut self,
        token: Token,
        end: TransactionEnd,
        result: Result<(), GroupError>,
        out: &mut Vec<Effect>,
    ) {
        if result.is_ok() {
            self.replay_end(end.producer, end.committed);
        }
        out.push(Effect::Answer(token, GroupResponse::EndTransaction(result)));
    }

    /// Returns whether a group's partition has a pending offset commit in an open transaction.
    #[must_use]
    pub fn is_unstable(&self, group: &str, place: &(String, i32)) -> bool {
        self.open.unstable_in(group)(place)
    }
}
