//! [`Led`]: a partition that this broker leads, and how far its followers are. Events go in; what to send, the high watermark and
//! wishes for other in-sync replicas come out.

use std::time::Duration;

use uuid::Uuid;

use super::copies::{Manner, What};
use crate::base::{Bug, CoreId, Instant, LeaderEpoch, NodeId, Offset, planted};

/// A follower that was as far as its leader so short a time ago joins the in-sync replicas: the high watermark waits for it from then on.
/// It is longer than any usual way to it and back, with a flush between.
const JOINS_WITHIN: Duration = Duration::from_millis(500);

/// One that waits so long to join after all is let go: it held all others back.
const JOINED_WITHIN: Duration = Duration::from_secs(1);

/// So many replicas stay in sync at least where one leaves only because it is slow.
const IN_SYNC_WITHOUT_SLOW: usize = 2;

/// A follower that refuses is asked again after this, and each further time after twice as long, up to [`ASKED_AGAIN`]: mostly it only
/// hears a little later of what there is.
const ASKED_SOON: Duration = Duration::from_millis(10);
const ASKED_AGAIN: Duration = Duration::from_millis(500);

/// What a follower is to be sent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Need {
    /// Which attempt.
    pub turn: u32,
    /// What it may do before.
    pub manner: Manner,
    /// From where on.
    pub from: Offset,
    /// Batches; else it is only asked how far it is.
    pub batches: bool,
}

/// Committed records that a follower has and the leader lacks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MissingRecords {
    /// The follower that has them.
    pub follower: NodeId,
    /// Where the two logs diverge.
    pub from: Offset,
    /// The leader has committed other records at those offsets, so resigning would lose records too.
    pub is_overwritten: bool,
}

/// A replica on another broker.
#[derive(Clone, Debug)]
struct Follower {
    node: NodeId,
    core: CoreId,
    /// The registered incarnation of its broker.
    incarnation: Option<Uuid>,
    turn: u32,
    /// What it is sent next begins here.
    next: Offset,
    manner: Manner,
    /// Its log is known to be the leader's up to `next`, once what is under way arrives.
    is_known: bool,
    /// It was asked something, and no batches go before it has answered.
    asked: bool,
    /// It refused, and is left alone until then.
    rests: Option<Instant>,
    /// How long it was left alone last.
    rest: Duration,
    /// What it has durably; `None` before its first word.
    has: Option<Offset>,
    /// When it last had all that the leader had.
    caught_up: Option<Instant>,
    /// A leader's end, and when that was: once the follower has that much, it had caught up then.
    mark: (Instant, Offset),
    /// The high watermark waits for it since then, so that it can join.
    held: Option<Instant>,
    /// What it was told last: where the log starts, and the high watermark.
    heard: (Offset, Offset),
    /// It has nothing below.
    starts: Offset,
}

impl Follower {
    /// One that has not said anything.
    fn new((node, core): (NodeId, CoreId), next: Offset, mark: (Instant, Offset)) -> Follower {
        // What a replica still says that was removed, or to an earlier leadership, answers no turn of this one.
        let turn = (mark.0.0 / 1_000_000) as u32;
        Follower {
            node,
            core,
            incarnation: None,
            turn,
            next,
            manner: Manner::Follow,
            is_known: false,
            asked: false,
            rests: None,
            rest: Duration::ZERO,
            has: None,
            caught_up: None,
            mark,
            held: None,
            heard: (Offset::ZERO, Offset::ZERO),
            starts: Offset::ZERO,
        }
    }

    /// Ignores the responses in flight, and asks the follower where its log ends.
    fn probe_again(&mut self) {
        self.turn = self.turn.wrapping_add(1);
        (self.is_known, self.asked, self.manner) = (false, false, Manner::Follow);
    }

    /// Whether it may still become one of the in-sync replicas: else nobody waits for it.
    fn joins(&self, now: Instant) -> bool {
        self.caught_up.is_some_and(|at| now.since(at) <= JOINED_WITHIN)
    }
}

/// A partition that this broker leads.
#[derive(Clone, Debug)]
pub struct Led {
    epoch: LeaderEpoch,
    own: NodeId,
    /// Where the log ended when this leadership began.
    began: Offset,
    /// What is below is shown whoever is in sync: it is all that an unclean election has left.
    salvaged: Offset,
    /// As committed.
    in_sync: Vec<NodeId>,
    in_sync_min: usize,
    /// Replicas outside the ISR can be elected, so the high watermark must not advance.
    has_elr: bool,
    missing: Option<MissingRecords>,
    /// `missing` is being reported to the controller.
    is_reporting: bool,
    /// What is below is durable here.
    end: Offset,
    /// Followers may have what is below.
    offered: Offset,
    high_watermark: Offset,
    followers: Vec<Follower>,
    /// Other in-sync replicas were asked for, and nobody has said yet what became of that.
    is_asking: bool,
    /// Nobody could say: they may be in sync yet.
    is_in_doubt: bool,
    log_start: Offset,
    /// Where the log ended at the last look.
    looked: Offset,
    /// What followers are to hear although they have all batches, with which it goes else: where the log starts, and the high watermark.
    news: (Offset, Offset),
    /// They were refused: nobody joins before that, and none are asked for.
    refused: Option<Instant>,
    /// Nothing was left to do at the last look, and nothing has happened since.
    is_at_rest: bool,
}

impl Led {
    /// Begins to lead. `followers` are all other replicas, with the core that has each; `durable` is where the log is durable here.
    #[must_use]
    pub fn new(
        (own, epoch): (NodeId, LeaderEpoch),
        followers: impl Iterator<Item = (NodeId, CoreId)>,
        (durable, high_watermark): (Offset, Offset),
        began: Offset,
        now: Instant,
    ) -> Led {
        Led {
            epoch,
            own,
            began,
            salvaged: Offset::ZERO,
            in_sync: vec![own],
            in_sync_min: 1,
            has_elr: false,
            missing: None,
            is_reporting: false,
            end: durable,
            offered: durable,
            high_watermark,
            followers: followers.map(|place| Follower::new(place, began, (now, durable))).collect(),
            is_asking: false,
            is_in_doubt: false,
            log_start: Offset::ZERO,
            looked: Offset::ZERO,
            news: (Offset::ZERO, Offset::ZERO),
            refused: None,
            is_at_rest: true,
        }
    }

    /// This replica was not in sync, and nobody who was is left. All that it has is shown as soon as it is durable here, also where
    /// fewer are in sync than there should be: no other log counts any more.
    pub fn salvage(&mut self) {
        self.salvaged = self.began;
    }

    /// The leader epoch.
    #[must_use]
    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    /// Something is about to happen to it. Whether it was at rest: then it must be tended again, and until now its followers had
    /// all that there was.
    pub fn stir(&mut self, now: impl FnOnce() -> Instant) -> bool {
        let was_at_rest = std::mem::take(&mut self.is_at_rest);
        if was_at_rest {
            self.note_caught_up(now());
        }
        was_at_rest
    }

    /// Whether it need not be tended before it is stirred: every follower is in sync, has all and has heard all.
    pub fn rest(&mut self) -> bool {
        let is_done = |f: &Follower| {
            let is_asked = f.asked || f.rests.is_some() || f.held.is_some();
            let has_all = f.is_known && f.next >= self.offered && f.has.is_some_and(|has| has >= self.end);
            self.is_in_sync(f.node)
                && !is_asked
                && has_all
                && f.heard == self.news
                && f.starts >= self.log_start
        };
        let is_heard = self.looked == self.end && self.news == (self.log_start, self.high_watermark);
        let is_settled = !self.is_asking && !self.is_in_doubt && self.refused.is_none();
        self.is_at_rest =
            is_settled && is_heard && self.end == self.offered && self.followers.iter().all(is_done);
        self.is_at_rest
    }

    /// These replicas are in sync now, as the cluster has committed it. Below `in_sync_min` of them, as far as there are so many
    /// replicas, the high watermark stands still.
    pub fn commit(&mut self, in_sync: &[NodeId], in_sync_min: usize, now: Instant) {
        self.in_sync = in_sync.to_vec();
        self.in_sync_min = in_sync_min.min(self.followers.len() + 1);
        for follower in &mut self.followers {
            if in_sync.contains(&follower.node) {
                follower.held = None;
                // It has time to show itself.
                follower.caught_up.get_or_insert(now);
            }
        }
    }

    /// Sets whether the metadata lists an ELR or last known ELR.
    pub fn set_has_elr(&mut self, has_elr: bool) {
        self.has_elr = has_elr;
    }

    /// Probes followers again whose broker has restarted: they may have lost what they acknowledged.
    pub fn set_incarnations(&mut self, incarnation: impl Fn(NodeId) -> Option<Uuid>) {
        for follower in &mut self.followers {
            let before = std::mem::replace(&mut follower.incarnation, incarnation(follower.node));
            if before.is_some() && before != follower.incarnation {
                follower.probe_again();
            }
        }
    }

    /// ISR members whose log has turned out to end below the high watermark.
    #[must_use]
    pub fn incomplete(&self) -> Vec<NodeId> {
        let is_short =
            |f: &&Follower| self.is_in_sync(f.node) && f.has.is_some_and(|has| has < self.high_watermark);
        self.followers.iter().filter(is_short).map(|f| f.node).collect()
    }

    /// Missing records to report to the controller. Returns `None` until [`Led::missing_records_handled`] is called.
    pub fn take_missing_records(&mut self) -> Option<MissingRecords> {
        self.missing.filter(|_| !std::mem::replace(&mut self.is_reporting, true))
    }

    /// The report did not end this leadership. A resignation is retried while its follower is a replica.
    pub fn missing_records_handled(&mut self) {
        let is_replica = |node| self.followers.iter().any(|f| f.node == node);
        self.missing = self.missing.filter(|missing| !missing.is_overwritten && is_replica(missing.follower));
        self.is_reporting = false;
    }

    /// A leader that must resign neither commits records nor changes the ISR.
    fn must_resign(&self) -> bool {
        self.missing.is_some_and(|missing| !missing.is_overwritten)
    }

    /// The log is durable here up to `end`, and followers may have what is below `offered`.
    pub fn grow(&mut self, end: Offset, offered: Offset) {
        (self.end, self.offered) = (self.end.max(end), self.offered.max(offered));
    }

    /// What is below `log_start` is deleted.
    pub fn delete(&mut self, log_start: Offset) {
        self.log_start = log_start;
    }

    /// Whether no in-sync replica has anything below `log_start` any more, nor one that is about to be in sync.
    #[must_use]
    pub fn has_deleted(&self, log_start: Offset) -> bool {
        let counts = |follower: &&Follower| follower.held.is_some() || self.is_in_sync(follower.node);
        self.followers.iter().filter(counts).all(|f| f.starts >= log_start)
    }

    /// Every follower, in the ISR or not, has the log below this offset.
    #[must_use]
    pub fn replicated_end(&self) -> Offset {
        self.followers.iter().map(|f| f.has.unwrap_or(Offset::ZERO)).min().unwrap_or(self.end)
    }

    /// Followers that could be sent something, with their cores.
    pub fn wanting(&self) -> impl Iterator<Item = (NodeId, CoreId)> {
        self.followers.iter().filter(|follower| self.need(follower).is_some()).map(|f| (f.node, f.core))
    }

    /// Whether the high watermark waits for a follower.
    #[must_use]
    pub fn is_near(&self, node: NodeId) -> bool {
        self.is_in_sync(node) || self.followers.iter().any(|f| f.node == node && f.held.is_some())
    }

    /// Whether each replica that could be elected in this one's place has taken it for the leader since its connection began.
    #[must_use]
    pub fn is_followed(&self) -> bool {
        self.followers.iter().all(|follower| follower.is_known || !self.is_near(follower.node))
    }

    /// What a follower is to be sent next.
    #[must_use]
    pub fn next(&self, node: NodeId) -> Option<Need> {
        self.followers.iter().find(|follower| follower.node == node).and_then(|follower| self.need(follower))
    }

    fn need(&self, follower: &Follower) -> Option<Need> {
        let Follower { turn, manner, next, is_known, asked, .. } = *follower;
        let has_all = is_known && next >= self.offered;
        if asked || follower.rests.is_some() || has_all && follower.heard == self.news {
            return None;
        }
        let from = if is_known || manner != Manner::Follow { next } else { self.offered };
        Some(Need { turn, manner, from, batches: is_known && !has_all })
    }

    /// A follower was sent what it needed: batches up to `next`, or a question, or news.
    pub fn sent(&mut self, node: NodeId, need: &Need, next: Offset) {
        let news = self.news;
        let Some(follower) = self.follower(node).filter(|follower| follower.turn == need.turn) else {
            return;
        };
        (follower.next, follower.heard) = (next, news);
        follower.asked = !need.batches && !follower.is_known;
    }

    /// All other replicas are these from now on, each on the core that has it. Of a new one nothing is known.
    pub fn assign(&mut self, replicas: impl Iterator<Item = (NodeId, CoreId)>, now: Instant) {
        let mut before = std::mem::take(&mut self.followers);
        for (node, core) in replicas {
            let known = before.iter().position(|follower| follower.node == node);
            let known = known.map(|at| before.swap_remove(at));
            self.followers
                .push(known.unwrap_or_else(|| Follower::new((node, core), self.end, (now, self.end))));
            // A broker may have started on more or fewer cores.
            self.find(node, core);
        }
    }

    /// A follower has its replica on this core. Another one than before has heard nothing yet.
    fn find(&mut self, node: NodeId, core: CoreId) {
        if let Some(follower) = self.follower(node).filter(|follower| follower.core != core) {
            follower.core = core;
            self.lost((node, core));
        }
    }

    /// What was under way to a core of another broker may be lost: its replica is asked how far it is.
    pub fn lost(&mut self, (node, core): (NodeId, CoreId)) {
        let Some(follower) = self.follower(node).filter(|follower| follower.core == core) else { return };
        if planted(Bug::ForgetLostCopies) {
            return;
        }
        follower.probe_again();
    }

    /// What a follower told of a copy of that turn. `common` says up to where its log may be the leader's, which begins at `log_start`.
    pub fn told(
        &mut self,
        node: NodeId,
        (turn, what): (u32, What),
        common: impl FnOnce(LeaderEpoch, Offset) -> Option<Offset>,
        log_start: Offset,
        now: Instant,
    ) {
        let is_current =
            |follower: &&mut Follower| follower.turn == turn || planted(Bug::AcceptStaleResponse);
        let Some(follower) = self.follower(node).filter(is_current) else { return };
        match what {
            What::Taken(end) => {
                if std::mem::take(&mut follower.asked) {
                    (follower.is_known, follower.manner, follower.has) = (true, Manner::Follow, Some(end));
                }
                follower.rest = Duration::ZERO;
                // Answers of one turn may overtake each other.
                follower.has = follower.has.max(Some(end));
                follower.starts = follower.starts.max(follower.heard.0);
            }
            What::Parted(last, end) => {
                follower.turn = follower.turn.wrapping_add(1);
                (follower.is_known, follower.asked) = (false, false);
                // One more question, which it may cut its log for, tells whether the two agree there.
                (follower.next, follower.manner) = match common(last, end) {
                    Some(to) if to >= log_start => (to, Manner::Cut),
                    _ => (log_start, Manner::Anew),
                };
                // What a disk has lost that said it had it.
                follower.has = follower.has.map(|has| has.min(follower.next));
            }
            What::Refused | What::Ahead(_) => {
                follower.probe_again();
                follower.rest = (follower.rest * 2).clamp(ASKED_SOON, ASKED_AGAIN);
                follower.rests = Some(now.after(follower.rest));
            }
        }
        if let What::Ahead(from) = what
            && !self.must_resign()
        {
            self.missing =
                Some(MissingRecords { follower: node, from, is_overwritten: self.high_watermark > from });
        }
    }

    fn follower(&mut self, node: NodeId) -> Option<&mut Follower> {
        self.followers.iter_mut().find(|follower| follower.node == node)
    }

    /// Whether a replica is among the in-sync ones, as the cluster has committed them.
    #[must_use]
    pub fn is_in_sync(&self, node: NodeId) -> bool {
        self.in_sync.contains(&node)
    }

    /// Whether fewer replicas are in sync than there should be: then the high watermark stands still.
    #[must_use]
    pub fn has_too_few(&self) -> bool {
        self.in_sync.len() < self.in_sync_min
    }

    /// The high watermark, if it has risen. Followers may be further than this broker: what it could lose is not shown.
    pub fn rise(&mut self) -> Option<Offset> {
        let is_held = self.has_too_few() || self.has_elr || self.must_resign();
        let limit = if is_held { self.salvaged } else { Offset(i64::MAX) };
        let joins = |follower: &Follower| follower.held.is_some() && !planted(Bug::CountJoinedLate);
        let counts = |follower: &&Follower| joins(follower) || self.is_in_sync(follower.node);
        let theirs = self.followers.iter().filter(counts).map(|f| f.has.unwrap_or(Offset::ZERO));
        let lowest = theirs.min().map_or(self.end, |lowest| lowest.min(self.end)).min(limit);
        if lowest <= self.high_watermark {
            return None;
        }
        self.high_watermark = lowest;
        Some(lowest)
    }

    /// Time passes: the in-sync replicas that there should be, if they should be others. One that was not as far as the leader for
    /// `lag_max` leaves. One whose disk `is_slow` does not join, and leaves where enough others stay. [`Led::settled`] says what became
    /// of it.
    pub fn tend(
        &mut self,
        now: Instant,
        lag_max: Duration,
        is_slow: impl Fn(NodeId) -> bool,
    ) -> Option<Vec<NodeId>> {
        self.look_for_news();
        self.note_caught_up(now);
        let (began, high_watermark) = (self.began, self.high_watermark);
        let log_start = self.log_start;
        let in_sync = self.in_sync.clone();
        let may_join = self.is_asking || self.is_in_doubt;
        self.refused = self.refused.filter(|until| now < *until);
        let is_refused = self.refused.is_some();
        for follower in &mut self.followers {
            follower.rests = follower.rests.filter(|until| now < *until);
            let Some(has) = follower.has else { continue };
            if in_sync.contains(&follower.node) {
                continue;
            }
            let is_near = follower.caught_up.is_some_and(|at| now.since(at) < JOINS_WITHIN);
            follower.held = match follower.held {
                Some(since) if now.since(since) > JOINED_WITHIN && !may_join => {
                    (has >= high_watermark && follower.joins(now)).then_some(since)
                }
                None if is_near && !is_refused && !is_slow(follower.node) => Some(now),
                held => held,
            };
        }
        if self.is_asking || is_refused || self.must_resign() {
            return None;
        }
        let belongs = |follower: &Follower| {
            let has = follower.has.unwrap_or(Offset::ZERO);
            match in_sync.contains(&follower.node) {
                true => {
                    let is_near = follower.caught_up.is_none_or(|at| now.since(at) <= lag_max);
                    is_near && follower.has.is_none_or(|has| has >= high_watermark)
                }
                // What it had before its connection ended it may have lost. What is deleted it must not bring back.
                false => {
                    let joins = follower.is_known && follower.held.is_some() && follower.joins(now);
                    joins && has >= high_watermark.max(began) && follower.starts >= log_start
                        || follower.is_known && planted(Bug::JoinIsrEarly)
                }
            }
        };
        let mut wished: Vec<NodeId> = self.followers.iter().filter(|f| belongs(f)).map(|f| f.node).collect();
        wished.push(self.own);
        let quick = |node: &NodeId| *node == self.own || !is_slow(*node);
        if wished.iter().copied().filter(quick).count() >= self.in_sync_min.max(IN_SYNC_WITHOUT_SLOW) {
            wished.retain(quick);
        }
        wished.sort_unstable();
        let mut now_in_sync = in_sync.clone();
        now_in_sync.sort_unstable();
        let has_stale_elr = self.has_elr && !self.has_too_few();
        if wished == now_in_sync && !self.is_in_doubt && !has_stale_elr {
            return None;
        }
        self.is_asking = true;
        if planted(Bug::ShrinkTooEarly) {
            self.in_sync.retain(|node| wished.contains(node));
        }
        Some(wished)
    }

    /// Notes which followers have all that the leader has, or had at the last look.
    fn note_caught_up(&mut self, now: Instant) {
        let end = self.end;
        for follower in &mut self.followers {
            let Some(has) = follower.has else { continue };
            // Of one that was not heard since its connection ended nobody knows whether it is there.
            if follower.is_known && has >= follower.mark.1 {
                let since = if has >= end { now } else { follower.mark.0 };
                follower.caught_up = follower.caught_up.max(Some(since));
                follower.mark = (now, end);
            }
        }
    }

    /// The log start changed, or the high watermark behind the last batch.
    fn look_for_news(&mut self) {
        let is_still = std::mem::replace(&mut self.looked, self.end) == self.end;
        let news = (self.log_start, if is_still { self.high_watermark } else { self.news.1 });
        let before = std::mem::replace(&mut self.news, news);
        for follower in self.followers.iter_mut().filter(|follower| before.0 != news.0 && !follower.asked) {
            // Its answers to earlier copies do not say that it has nothing older.
            follower.turn = follower.turn.wrapping_add(1);
        }
    }

    /// A wish was decided on, or nobody knows whether it was. It is uttered again while it stands.
    pub fn settled(&mut self, is_certain: bool) {
        (self.is_asking, self.is_in_doubt) = (false, !is_certain);
    }

    /// A wish was decided on, and nothing has changed: who was to join is not known to the cluster now.
    pub fn refused(&mut self, now: Instant) {
        self.settled(true);
        self.refused = Some(now.after(ASKED_AGAIN));
        self.followers.iter_mut().for_each(|follower| follower.held = None);
    }
}
