//! A broker without a vote follows the metadata, and so does a voter that hears no leader: it may have lost its vote, or its leader may
//! not know that it has one. It does it so: it asks another broker what was committed behind what it knows, and that one
//! answers once there is something, or after a while.
//!
//! Any broker can answer, as all of them tell the same. Who leads the quorum knows it first, so that one is asked while it answers;
//! else one after the other, each once: two that follow each other would learn nothing.

use std::rc::Rc;
use std::time::Duration;

use super::news::Written;
use super::reconnects::Reconnects;
use super::rollback::{accepts_snapshot, notify_diverged};
use super::word::Word;
use crate::base::{CoreId, Instant, NodeId};
use crate::io::Runtime;
use crate::metadata::Position;
use crate::metadata::storage::decode_snapshot;
use crate::node::control::{Asked, News};
use crate::node::core::Core;
use crate::quorum::{Committed, ELECTION_MAX, Member, NotTaken};

/// Who is asked answers after so long, also that there is nothing new.
const ANSWERED_AFTER: Duration = Duration::from_millis(500);

/// Who has not answered by then is gone, or cannot reach this broker.
const ANSWERED_WITHIN: Duration = Duration::from_secs(2);

/// A voter that hears no leader for so long asks others what is committed.
const LEADERLESS_MAX: Duration = ELECTION_MAX.saturating_mul(2);

/// How often a broker logs that the quorum has no leader.
const LEADERLESS_REPORT_INTERVAL: Duration = Duration::from_secs(15);

/// How long it waits for a connection.
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// An observer that has not asked for so long is not told of any more.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(10);

impl<R: Runtime> Core<R> {
    /// Asks for what is committed, again and again. It ends only with its job.
    pub(super) async fn follow_quorum(self: Rc<Self>) {
        let (control, mut last) = (self.control(), None);
        let mut led = self.monotonic();
        let (mut reconnects, mut reported) = (Reconnects::default(), led);
        loop {
            let now = self.monotonic();
            if control.leader().is_some() {
                led = now;
            } else if now.since(led.max(reported)) >= LEADERLESS_REPORT_INTERVAL {
                reported = now;
                self.report_no_quorum();
            }
            let mut reconnected = None;
            if control.votes() {
                let numbered = |node| (node, self.peers.connection((node, CoreId(0))));
                reconnected =
                    reconnects.next(self.peers.connected().into_iter().map(numbered), &control.voting());
                if reconnected.is_none() && now.since(led) < LEADERLESS_MAX {
                    self.runtime.sleep(ANSWERED_AFTER).await;
                    continue;
                }
            }
            let Some(source) = reconnected.or_else(|| self.source(last)) else {
                self.runtime.sleep(LOOK_EVERY).await;
                continue;
            };
            last = Some(source);
            let question = control.questions.get() + 1;
            control.questions.set(question);
            control.told.replace((question, None));
            let after = control.look(|member| member.certain().position()).await;
            if self.peers.send(source, Word::Follow { question, after }.encode()).is_err() {
                self.runtime.sleep(LOOK_EVERY).await;
                continue;
            }
            match self.until_told(self.monotonic().after(ANSWERED_WITHIN)).await {
                Some(news) => {
                    reconnects.complete(source);
                    self.take_committed(source, news).await;
                }
                None if control.led_by.get() == Some(source) => control.led_by.set(None),
                None => {}
            }
        }
    }

    fn report_no_quorum(&self) {
        let ids = |nodes: Vec<NodeId>| nodes.iter().map(|node| node.0).collect::<Vec<_>>();
        let (voters, connected) = (ids(self.control().voting()), ids(self.peers.connected()));
        let remedy = no_quorum_remedy(self.node.id.0, &voters, &connected);
        tracing::error!(?voters, ?connected, "the metadata quorum has no leader: {remedy}");
    }

    /// Whom to ask next: the quorum's leader, or the next one behind the last.
    fn source(&self, last: Option<NodeId>) -> Option<NodeId> {
        let connected = self.peers.connected();
        let leader = self
            .control()
            .led_by
            .get()
            .filter(|leader| !self.control().votes() && connected.contains(leader));
        let next = || connected.iter().copied().find(|node| Some(*node) > last);
        leader.or_else(next).or(connected.first().copied())
    }

    async fn until_told(&self, give_up: Instant) -> Option<News> {
        let control = self.control();
        loop {
            let news = control.news.wait();
            let told = control.told.borrow_mut().1.take();
            let now = self.monotonic();
            if told.is_some() || now >= give_up {
                return told;
            }
            self.within(give_up.since(now), news).await;
        }
    }

    /// An answer comes.
    pub(super) fn take_news(&self, question: u64, news: News) {
        let mut told = self.control().told.borrow_mut();
        if told.0 == question {
            told.1 = Some(news);
        }
        drop(told);
        self.control().news.notify();
    }

    async fn take_committed(self: &Rc<Self>, from: NodeId, news: News) {
        if let Committed::All(bytes) = &news.committed
            && !accepts_snapshot(self, || decode_snapshot(bytes).ok().map(|image| image.position()))
        {
            self.runtime.sleep(ANSWERED_AFTER).await;
            return;
        }
        let control = self.control();
        let mut member = control.take().await;
        let taken = match &mut member {
            Member::Voter(voter) => {
                let taken = voter.learn(news.committed).await;
                let settled = self.settle_voter(voter).await;
                if settled.is_ok() && matches!(taken, Ok(()) | Err(NotTaken::Gap { .. })) {
                    control.election_gate.borrow_mut().note_fetched(from);
                }
                self.note_failure(settled);
                // Its own leader may have been first to tell it.
                taken.or_else(|error| if matches!(error, NotTaken::Gap { .. }) { Ok(()) } else { Err(error) })
            }
            Member::Observer(observer) => {
                let taken = observer.take(news.committed).await;
                // It would never hear that it leads something.
                let since = taken.is_err().then(|| control.behind.get().unwrap_or_else(|| self.monotonic()));
                control.behind.set(since);
                control.led_by.set(news.leader.filter(|leader| *leader != self.node.id));
                control.told_voters.replace(news.voters);
                taken
            }
        };
        self.give_back(member).await;
        if let Err(error) = taken {
            if let Some(suppressed) = self.log_limiter.admit(self.monotonic()) {
                tracing::error!(suppressed, broker = from.0, %error, "changes of the cluster were not taken");
            }
            self.runtime.sleep(ANSWERED_AFTER).await;
        }
    }

    /// Another broker asks what was committed behind that.
    pub(super) async fn tell_committed(self: Rc<Self>, to: NodeId, question: u64, after: Position) {
        let (control, now) = (self.control(), self.monotonic());
        control.observers.borrow_mut().insert(to, Asked { end: after.index, at: now });
        let (leader, give_up) = (control.leader(), now.after(ANSWERED_AFTER));
        while control.known.get() <= after.index && control.leader() == leader && self.monotonic() < give_up {
            let news = control.news.wait();
            self.within(give_up.since(self.monotonic()), news).await;
        }
        if control.look(|member| member.contradicts(after)).await {
            // A snapshot would silently replace the entries that the requester has committed.
            return notify_diverged(&self, to, after.index);
        }
        let lacking = |member: &Member<R::Disk>| match member.behind(after) {
            Some(entries) => Committed::Entries(entries),
            None => Committed::All(control.snapshot.beyond(after, member.certain())),
        };
        let committed = control.look(lacking).await;
        let news = Written::new(question, control.leader(), &control.voting(), &committed).message();
        // One that has only just come is being dialled. Who hears nothing asks somebody else.
        let give_up = self.monotonic().after(ANSWERED_AFTER);
        while self.peers.send_to((to, CoreId(0)), news.clone()).is_err() && self.monotonic() < give_up {
            self.runtime.sleep(LOOK_EVERY).await;
        }
    }

    /// Who follows the quorum without a vote and asked this broker lately, with the index up to which it has everything.
    pub(crate) fn observers(&self) -> Vec<(NodeId, u64)> {
        let (now, voting) = (self.monotonic(), self.control().voting());
        let mut observers = self.control().observers.borrow_mut();
        observers.retain(|node, asked| now.since(asked.at) < FORGOTTEN_AFTER && !voting.contains(node));
        observers.iter().map(|(node, asked)| (*node, asked.end)).collect()
    }
}

fn no_quorum_remedy(own: i32, voters: &[i32], connected: &[i32]) -> String {
    let missing: Vec<_> =
        voters.iter().filter(|voter| **voter != own && !connected.contains(voter)).collect();
    if missing.is_empty() && !voters.is_empty() {
        return "all voters are reachable from this broker; check their logs and the connections between them".to_owned();
    }
    let action = if missing.len() * 2 < voters.len() {
        format!(
            "a majority is running, but a voter that was restored from a copy waits for the others. Start the missing voters {missing:?}"
        )
    } else {
        "start a majority of the voters".to_owned()
    };
    format!(
        "{action} on their data directories. If those are lost for good, stop a surviving broker and run \
         `ringlog cluster recover` on its directory"
    )
}

#[cfg(test)]
mod tests {
    use super::no_quorum_remedy;

    #[test]
    fn a_leaderless_majority_names_the_missing_voter() {
        assert!(no_quorum_remedy(1, &[1, 2, 3], &[3]).contains("Start the missing voters [2]"));
        assert!(no_quorum_remedy(1, &[1, 2, 3], &[4]).starts_with("start a majority"));
        assert!(no_quorum_remedy(1, &[1, 2, 3], &[2, 3]).starts_with("all voters are reachable"));
    }
}
