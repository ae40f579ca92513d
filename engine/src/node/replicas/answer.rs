//! When a leader's core is told what became of its copies: once they are as safe here as their topics promise.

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

/// For so long an answer waits for a connection to the leader, which has given up on it by then.
const TOLD_WITHIN: Duration = Duration::from_secs(10);

/// How often it looks.
const AGAIN_AFTER: Duration = Duration::from_millis(10);

impl<R: Runtime> Core<R> {
    /// All copies of a message are taken: the answer leaves now, or behind the commit that it waits for.
    pub(super) fn answer_copies(self: &Rc<Self>, place: Place, answer: Answer) {
        if answer.last <= Some(self.shard.durable()) || planted(Bug::CountUnflushed) {
            return self.answer_now(place, answer);
        }
        let mut answers = self.replicas.answers.borrow_mut();
        let at = answers.partition_point(|(_, other)| other.last <= answer.last);
        answers.insert(at, (place, answer));
    }

    /// Sends the answers that waited for what is durable now.
    pub(in crate::node) fn answer_leaders(self: &Rc<Self>) {
        let durable = Some(self.shard.durable());
        let next = || self.replicas.answers.borrow_mut().pop_front_if(|(_, answer)| answer.last <= durable);
        while let Some((place, answer)) = next() {
            self.answer_now(place, answer);
        }
    }

    fn answer_now(self: &Rc<Self>, place: Place, Answer { copied, starts, .. }: Answer) {
        let deleted: Vec<_> = starts.iter().filter_map(|start| self.follow_start(start)).collect();
        if deleted.is_empty() {
            self.tell_leader(place, copied);
        } else {
            self.runtime.spawn(self.clone().delete_first(place, copied, deleted));
        }
    }

    /// What the leader has deleted goes here too, as far as it is durable here.
    fn follow_start(&self, start: &Start) -> Option<DeleteRecords> {
        let key = start.key;
        self.shard.raise_high_watermark(key, start.high_watermark);
        let ends = self.shard.replica_ends(key)?;
        let before = start.log_start.min(ends.high_watermark);
        (before > ends.log_start && !planted(Bug::KeepDeleted))
            .then_some(DeleteRecords { key, before: Some(before) })
    }

    /// Before anything is told: the leader takes an answer for the word that nobody reads there any more.
    async fn delete_first(self: Rc<Self>, place: Place, mut copied: Copied, deleted: Vec<DeleteRecords>) {
        let outcomes = self.shard.delete_records(&deleted).await;
        for (wanted, _) in deleted.iter().zip(outcomes).filter(|(_, outcome)| outcome.is_err()) {
            copied
                .told
                .iter_mut()
                .filter(|told| told.key == wanted.key)
                .for_each(|told| told.what = What::Refused);
        }
        self.tell_leader(place, copied);
    }

    fn tell_leader(self: &Rc<Self>, place: Place, mut copied: Copied) {
        for told in copied.told.iter_mut().filter(|_| !planted(Bug::CountUnflushed)) {
            // Where other copies became durable meanwhile, those are not told of yet: the leader may have another log there.
            let durable = self.shard.replica_ends(told.key).map_or(Offset::ZERO, |ends| ends.durable);
            if let What::Taken(end) = &mut told.what {
                *end = durable.min(*end);
            }
        }
        for told in copied.told.iter_mut().filter(|told| matches!(told.what, What::Ahead(_))) {
            if self.peers.protocol_to(place) < Protocols::REPLICA_RECOVERY {
                told.what = What::Refused;
            }
            if let Some(suppressed) = self.log_limiter.admit(self.monotonic()) {
                tracing::warn!(partition = %told.key, suppressed, "refused to truncate committed records that the leader lacks");
            }
        }
        let word = Word::Copied(copied);
        if self.peers.send_to(place, word.encode()).is_err() {
            self.runtime.spawn(self.clone().tell_again(place, word.encode()));
        }
    }

    async fn tell_again(self: Rc<Self>, place: Place, bytes: Bytes) {
        let give_up = self.monotonic().after(TOLD_WITHIN);
        loop {
            // Where the metadata did not name that broker yet when its copies came, nobody has dialled it.
            self.connect(place);
            self.runtime.sleep(AGAIN_AFTER).await;
            if self.peers.send_to(place, bytes.clone()).is_ok() || self.monotonic() >= give_up {
                return;
            }
        }
    }
}
