//! How transactions end in which offsets were committed.

use base::{Bug, ProducerId, Token, WallMs, planted};

use super::context::AfterAppend;
use super::coordinator::Coordinator;
use super::request::TransactionEnd;
use super::response::{Effect, GroupError, GroupResponse};

impl Coordinator {
    /// A producer's transaction ends in this partition. The answer comes when that is safe.
    pub(super) fn end_transaction(&mut self, token: Token, end: TransactionEnd, out: &mut Vec<Effect>) {
        let id = self.appends.push(AfterAppend::Ended { token, end });
        out.push(Effect::AppendEnd(id, end));
    }

    /// As it is in the log from now on.
    pub fn replay_end(&mut self, producer: ProducerId, committed: bool) {
        for (group, place, offset) in self.open.end(producer) {
            if committed || planted(Bug::CommitAbortedOffsets) {
                self.group_mut(&group, WallMs(offset.timestamp)).offsets.insert(place, offset);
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

    /// Whether an offset that a group has committed may be another one as soon as a transaction ends.
    #[must_use]
    pub fn is_unstable(&self, group: &str, place: &(String, i32)) -> bool {
        self.open.has(group, place)
    }
}
