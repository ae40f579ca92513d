//! What becomes of copies that a leader's core sends: they are appended as they are.

use std::collections::hash_map::Entry;
use std::rc::Rc;
use std::sync::atomic::Ordering;

use super::state::{Answer, Inbox, Place, Start};
use crate::base::{Bug, LeaderEpoch, PartitionKey, planted};
use crate::io::Runtime;
use crate::node::core::Core;
use crate::partition::Role;
use crate::record::{BatchHeader, crc_matches};
use crate::replica::{Copied, Copies, Copy, Manner, Told, What};
use crate::shard::{CopyError, CutError, Purpose, Ticket};

impl<R: Runtime> Core<R> {
    /// Copies came from a core of another broker: they are taken behind those that came before.
    pub(in crate::node) fn receive_copies(self: &Rc<Self>, place: Place, copies: Copies) {
        let known = self.replicas.inboxes.borrow().get(&place).cloned();
        let inbox = known.unwrap_or_else(|| {
            let inbox = Rc::new(Inbox::default());
            self.replicas.inboxes.borrow_mut().insert(place, inbox.clone());
            self.connect(place);
            self.runtime.spawn(self.clone().take_copies(place, inbox.clone()));
            self.runtime.spawn(self.clone().take_aside(place, inbox.clone()));
            inbox
        });
        inbox.waiting.borrow_mut().push_back(copies);
        inbox.changed.notify();
    }

    async fn take_copies(self: Rc<Self>, place: Place, inbox: Rc<Inbox>) {
        loop {
            let changed = inbox.changed.wait();
            let next = inbox.waiting.borrow_mut().pop_front();
            let Some(Copies { number, copies }) = next else {
                changed.await;
                continue;
            };
            let copied = Copied { number, told: Vec::with_capacity(copies.len()) };
            let (mut answer, mut aside) = (Answer { copied, last: None, starts: Vec::new() }, Vec::new());
            for copy in copies {
                let is_closed = matches!(copy.manner, Manner::Closed(_)) || self.shard.is_copying(copy.key);
                if is_closed || inbox.keys_aside.borrow().contains_key(&copy.key) {
                    *inbox.keys_aside.borrow_mut().entry(copy.key).or_default() += 1;
                    aside.push(copy);
                } else {
                    self.take_for(place, &mut answer, &copy).await;
                }
            }
            if aside.is_empty() {
                // The next ones are taken meanwhile.
                self.answer_copies(place, answer);
            } else {
                inbox.aside.borrow_mut().push_back((answer, aside));
                inbox.put_aside.notify();
            }
        }
    }

    async fn take_aside(self: Rc<Self>, place: Place, inbox: Rc<Inbox>) {
        loop {
            let changed = inbox.put_aside.wait();
            let next = inbox.aside.borrow_mut().pop_front();
            let Some((mut answer, copies)) = next else {
                changed.await;
                continue;
            };
            for copy in copies {
                self.take_for(place, &mut answer, &copy).await;
                if let Entry::Occupied(mut left) = inbox.keys_aside.borrow_mut().entry(copy.key) {
                    *left.get_mut() -= 1;
                    if *left.get() == 0 {
                        left.remove();
                    }
                }
            }
            self.answer_copies(place, answer);
        }
    }

    /// Takes one copy of a message.
    async fn take_for(self: &Rc<Self>, place: Place, answer: &mut Answer, copy: &Copy) {
        let work = self.begin_work();
        let (what, ticket) = self.take_copy(place, copy).await;
        let Copy { key, turn, log_start, high_watermark, .. } = *copy;
        answer.last = answer.last.max(ticket);
        answer.copied.told.push(Told { key, turn, what });
        // Both wait for the disk: what is not durable yet is neither shown nor deleted.
        let lags = self
            .shard
            .replica_ends(key)
            .is_some_and(|ends| ends.log_start < log_start || ends.high_watermark < high_watermark);
        if lags && let What::Taken(_) = what {
            answer.starts.push(Start { key, log_start, high_watermark });
        }
        self.fair(work).await;
    }

    /// Does what a leader asks. Gives what to tell it once the ticket is durable.
    async fn take_copy(self: &Rc<Self>, place: Place, copy: &Copy) -> (What, Option<Ticket>) {
        const REFUSED: (What, Option<Ticket>) = (What::Refused, None);
        let Copy { key, epoch, from, .. } = *copy;
        if self.node.is_diverged.load(Ordering::Relaxed) {
            return REFUSED;
        }
        if self.shard.leader_epoch(key) < Some(epoch) && !self.is_told_of(key, epoch).await {
            return REFUSED;
        }
        match self.shard.leader_epoch(key) {
            // Whoever leads under an older epoch leads no more.
            Some(newest) if epoch < newest && !planted(Bug::FollowOlderLeader) => return REFUSED,
            // Metadata says so too, soon.
            Some(newest) if epoch > newest => self.step_down(key, epoch),
            Some(_) if self.replicas.led.borrow().contains_key(&key) => return REFUSED,
            Some(_) => {}
            None => return REFUSED,
        }
        if self.replicas.repairs.borrow().refuses_replication(key, epoch) {
            return REFUSED;
        }
        let closed = match copy.manner {
            Manner::Closed(until) if self.shard.may_copy_closed(key) => Some(until),
            _ => None,
        };
        // A segment that is on its way in is not part of the log yet.
        let goes_on = closed.is_some() && self.shard.copied_end(key, epoch) == Some(from);
        // What is rare waits on the heap: else its 6 KiB are copied for each message.
        if !goes_on
            && self.shard.is_copying(key)
            && let Err(error) = Box::pin(self.shard.adopt_copied(key)).await
        {
            tracing::warn!(partition = %key, %error, "what has come of a leader's segment was not adopted");
            return REFUSED;
        }
        if self.awaits_leader_check(copy) {
            return REFUSED;
        }
        if matches!(copy.manner, Manner::Cut | Manner::Anew) {
            if !self.is_registered_leader(place, key) && !planted(Bug::FollowOlderLeader) {
                return REFUSED;
            }
            if let Some(offset) = self.committed_divergence(copy) {
                return (What::Ahead(offset), None);
            }
            let Some(before) = self.shard.replica_ends(key) else { return REFUSED };
            if let Err(error) = Box::pin(self.make_fit(copy)).await {
                tracing::warn!(partition = %key, from = from.0, %error, "a log was not made to fit its leader's");
                return REFUSED;
            }
            self.log_truncated_commits(key, before);
        }
        // One that only asks hears no as well: else this broker would be in sync again until the next record.
        let Some(ends) = self.shard.replica_ends(key).filter(|_| !self.shard.has_failed_file(key)) else {
            return REFUSED;
        };
        // Of what is deleted there the leader knows no epoch.
        let is_compared =
            ends.log_start < ends.log_end && from > copy.log_start && !planted(Bug::CompareEndsAlone);
        let is_same = ends.log_end == from && (!is_compared || ends.last_epoch == copy.before);
        if !(is_same || goes_on) || self.shard.is_fenced(key) {
            return (What::Parted(ends.last_epoch, ends.log_end), None);
        }
        let is_internal = self.catalog().topic_by_id(key.topic).is_some_and(|entry| entry.internal);
        let purpose = if is_internal { Purpose::Commit } else { Purpose::Produce };
        if let Err(response) = self.prepare_append(copy, &ends).await {
            return (response, None);
        }
        let (mut rest, mut last, mut end) = (&copy.records[..], None, from);
        while !rest.is_empty() {
            let bytes =
                BatchHeader::peek(rest).and_then(BatchHeader::total_bytes).filter(|&n| n <= rest.len());
            let Some((batch, after)) =
                bytes.map(|bytes| rest.split_at(bytes)).filter(|(b, _)| crc_matches(b))
            else {
                tracing::error!(partition = %key, offset = end.0, "a leader's copy is damaged");
                break;
            };
            let taken = match closed {
                Some(until) => Box::pin(self.shard.copy_closed((key, epoch, from), until, purpose, batch))
                    .await
                    .map(|end| (None, end)),
                None => {
                    match self.shard.copy_batch(|| self.now(), (key, epoch, from), purpose, batch).await {
                        Ok(appended) => Ok((Some(appended.ticket), appended.end)),
                        Err(error) => Err(CopyError::Refused(error)),
                    }
                }
            };
            match taken {
                Ok((ticket, behind)) => (last, end) = (last.max(ticket), behind),
                Err(error) => {
                    tracing::warn!(partition = %key, offset = end.0, %error, "a leader's copy was not taken");
                    break;
                }
            }
            rest = after;
        }
        self.shard.raise_high_watermark(key, copy.high_watermark);
        self.replicas.note_behind(key, copy.high_watermark, end);
        match last {
            _ if closed.is_some() && rest.is_empty() => (What::Taken(end), None),
            None if !copy.records.is_empty() => REFUSED,
            // Whoever only asks is told of all that came before.
            None if ends.durable < end => (What::Taken(end), Some(self.shard.last_ticket())),
            last => (What::Taken(end), last),
        }
    }

    /// Whether the local metadata names the sending process as the leader. The epoch alone does not prove that: a quorum that was
    /// rolled back reuses epochs, and its leaders may connect before this broker has noticed the divergence.
    fn is_registered_leader(&self, sender: Place, key: PartitionKey) -> bool {
        let catalog = self.catalog();
        catalog.image().partition(key).is_some_and(|state| state.leader == Some(sender.0))
            && catalog.image().incarnation(sender.0) == self.peers.guest_incarnation(sender)
    }

    /// Cuts the log here, or begins it anew, if the leader says so.
    async fn make_fit(&self, copy: &Copy) -> Result<(), CutError> {
        let Copy { key, epoch, before, .. } = *copy;
        let Some(ends) = self.shard.replica_ends(key) else { return Ok(()) };
        let to = match copy.manner {
            Manner::Cut => self.shard.agreed_end(key, before, copy.from),
            _ => copy.from,
        };
        match copy.manner {
            Manner::Cut | Manner::Anew if to == ends.log_end && self.shard.is_fenced(key) => {
                self.shard.cut(key, to, epoch).await
            }
            Manner::Cut if planted(Bug::NeverCut) => Ok(()),
            // The leader of an unclean election ends before this log begins.
            Manner::Cut | Manner::Anew if copy.from < ends.log_start && self.had_unclean_election(key) => {
                self.shard.begin_at(key, copy.log_start.min(copy.from), epoch).await
            }
            Manner::Cut if to < ends.log_end => self.shard.cut_near(key, to, epoch).await,
            Manner::Anew if ends.log_end > to => self.shard.cut(key, ends.log_start, epoch).await,
            Manner::Anew if ends.log_end < to => self.shard.begin_at(key, to, epoch).await,
            _ => Ok(()),
        }
    }

    pub(super) fn had_unclean_election(&self, key: PartitionKey) -> bool {
        self.catalog().image().partition(key).is_some_and(|state| state.unclean_epoch.is_some())
    }

    fn step_down(self: &Rc<Self>, key: PartitionKey, epoch: LeaderEpoch) {
        self.shard.set_role(key, Role::Follows, epoch);
        self.lose_role(key);
    }
}
