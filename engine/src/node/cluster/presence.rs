//! Who is there: this broker keeps itself registered, and the quorum's leader fences who is out of reach.
//!
//! | event | noticed by | fenced after |
//! |---|---|---|
//! | a process is killed | its connections end, and none comes again | `broker.session.timeout.ms` |
//! | a machine or a network is gone, a process stands still | its connections fall silent, in either direction | 2 s more |
//! | a disk fails, or hangs for 30 s | the broker [says so](super::ailing), or a core of it | [`FAILED_DISK_GRACE`] |
//! | a broker stops | it says so | at once |
//!
//! A partition without a leader gets one by an [election](super::elections). One whose leader's disk is slow is
//! [given to others](super::ailing) that can lead it.
//!
//! Who is there again for a while leads what it is the preferred leader of.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use uuid::Uuid;

use super::ailing::SAID_EVERY;
use super::changed::Cause;
use super::reachability::watch_reachability;
use super::rollback::{flush_progress, load_progress, report_progress, store_progress};
use super::unflushed::track_unflushed;
use super::word::Word;
use crate::base::{Bug, CoreId, Instant, NodeId, PartitionKey, Signal, planted};
use crate::controller::{
    Life, ends_life, fence_records, prefer_records, quarantine_records, register_records,
};
use crate::io::Runtime;
use crate::metadata::{BrokerSession, Image, read_unflushed};
use crate::node::catalog::Catalog;
use crate::node::core::Core;

/// A broker that reports a failed disk for this long is fenced, whatever its session timeout.
const FAILED_DISK_GRACE: Duration = Duration::from_millis(500);

/// How often the quorum's leader looks.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// So long a broker has to be there before it leads again what it is the preferred leader of. One that comes and goes would hold up
/// producers each time.
const STEADY_AFTER: Duration = Duration::from_secs(30);

/// Brokers whose disks are slow from the same moment on say so within this time: none of them is relieved by another.
const SLOW_TOGETHER: Duration = SAID_EVERY.saturating_add(LOOK_EVERY.saturating_mul(2));

/// How often partitions are given back.
const PREFER_EVERY: Duration = Duration::from_secs(1);

/// How long a broker that could not be registered waits before it tries again.
const AGAIN_AFTER: Duration = Duration::from_millis(200);

/// How long a broker that stops tries to say so.
const SAID_WITHIN: Duration = Duration::from_secs(2);

impl<R: Runtime> Core<R> {
    /// Starts this core's part in the cluster, beside its connections. [`Core::end`] takes it back.
    #[must_use]
    pub fn start_cluster(self: &Rc<Self>, life: Life) -> Vec<R::Job> {
        let mut jobs = vec![
            self.runtime.start(self.clone().hear_brokers()),
            self.runtime.start(self.clone().copy_ahead()),
            self.runtime.start(self.clone().tend_followers()),
            self.runtime.start(self.clone().mend_damage()),
            self.runtime.start(self.clone().resolve_quarantine(life.session)),
            self.runtime.start(self.clone().remove_left_replicas()),
        ];
        if self.id == CoreId(0) {
            jobs.extend(self.start_quorum(life));
        }
        jobs
    }

    fn start_quorum(self: &Rc<Self>, life: Life) -> Vec<R::Job> {
        let _ = self.peers.greeting.set(Word::Here(life.address.clone()).encode());
        load_progress(self);
        let (core, session) = (self.clone(), life.session);
        vec![
            self.runtime.start(async move {
                core.until_registered(&session).await;
                track_unflushed(&core).await;
            }),
            self.runtime.start(report_progress(self.clone())),
            self.runtime.start(store_progress(self.clone())),
            self.runtime.start(self.clone().hear_voters()),
            self.runtime.start(self.clone().keep_time()),
            self.runtime.start(self.clone().follow_quorum()),
            self.runtime.start(self.clone().tend_voters()),
            self.runtime.start(self.clone().keep_registered(life, self.catalog())),
            self.runtime.start(self.clone().run_elections()),
            self.runtime.start(self.clone().upgrade_metadata()),
            self.runtime.start(self.clone().watch_brokers()),
            self.runtime.start(self.clone().watch_unled()),
            self.runtime.start(self.clone().tell_ailments()),
            self.runtime.start(watch_reachability(self.clone())),
            self.runtime.start(self.clone().tend_moves()),
            self.runtime.start(self.clone().give_up_unwritable()),
        ]
    }

    /// Waits until the cluster knows that this broker is there. From then on clients may come.
    pub async fn until_registered(&self, session: &BrokerSession) {
        loop {
            let followed = self.followed.wait();
            if self.catalog().image().session(self.node.id) == Some(session) {
                return;
            }
            followed.await;
        }
    }

    /// Before this broker stops: others lead what it leads, where they can. On core 0.
    pub async fn leave_cluster(self: &Rc<Self>) {
        let has_others = self.catalog().image().sessions().len() > 1;
        let Some(control) = self.control.as_ref().filter(|_| has_others) else { return };
        control.leaves.set(true);
        let core = self.clone();
        // It goes on by itself where that takes too long: nobody may take the voter from it.
        let left = Rc::new((Cell::new(false), Signal::new()));
        let told = left.clone();
        self.runtime.spawn(async move {
            if let Some(incarnation) = core.catalog().image().session(core.node.id).map(|s| s.incarnation) {
                core.fence(core.node.id, incarnation).await;
            }
            let _ = core.with_voter(|voter| voter.transfer()).await;
            flush_progress(&core).await;
            told.0.set(true);
            told.1.notify();
        });
        let give_up = self.monotonic().after(SAID_WITHIN);
        while !left.0.get() && self.monotonic() < give_up {
            self.within(give_up.since(self.monotonic()), left.1.wait()).await;
        }
    }

    /// Registers this broker, and again whenever it was fenced. It ends only with its job.
    ///
    /// `stored` is the metadata that the data directory held at startup.
    async fn keep_registered(self: Rc<Self>, life: Life, stored: Rc<Catalog>) {
        let lacking = self.lacking().await;
        let mut quarantined = Vec::new();
        for core in (0..self.node.cores).map(CoreId) {
            quarantined
                .extend(self.call(core, |core| async move { core.shard.quarantined_followers() }).await);
        }
        let mut was_relaxed = read_unflushed(&self.disk).await.unwrap_or_default();
        // A topic may have been made durable while this broker was down.
        let relaxed = stored.topics().filter(|entry| entry.settings.is_relaxed());
        was_relaxed.extend(relaxed.map(|entry| entry.topic.id));
        drop(stored);
        let mut said = None;
        loop {
            let followed = self.followed.wait();
            let next = |catalog: &Catalog| {
                if catalog.image().incarnation(life.node) != Some(life.session.incarnation) {
                    let offline = quarantine_records(catalog.image(), life.node, &quarantined);
                    if !offline.is_empty() {
                        return offline;
                    }
                }
                let is_relaxed = |id| {
                    was_relaxed.contains(&id)
                        || catalog.topic_by_id(id).is_some_and(|entry| entry.settings.is_relaxed())
                };
                let registered = catalog.image().incarnation(life.node);
                let is_rolled_back = self.control().rollback.is_rolled_back(&self.node.starts, registered)
                    && !planted(Bug::TrustRestartedReplica);
                let may_lack = |key: PartitionKey| {
                    is_rolled_back || lacking.contains(&key) || life.unclean && is_relaxed(key.topic)
                };
                register_records(catalog.image(), &life, may_lack, |node| self.is_there(node))
            };
            let has_begun = next(&self.catalog()).is_empty();
            if has_begun || self.control().leaves.get() || self.ails(self.node.id) {
                followed.await;
                continue;
            }
            let registered =
                self.change_here(Cause::Registers(life.node), |catalog| (next(catalog), ())).await;
            if let Err(error) = registered {
                // Once for each cause: it may last for days.
                if said.as_ref() != Some(&error) {
                    tracing::warn!("this broker is not registered with its cluster: {error}");
                    said = Some(error);
                }
                self.runtime.sleep(AGAIN_AFTER).await;
            }
        }
    }

    /// The partitions here of which the journal may have lost records that were safe.
    async fn lacking(self: &Rc<Self>) -> BTreeSet<PartitionKey> {
        let mut all = BTreeSet::new();
        for core in (0..self.node.cores).map(CoreId) {
            let lacking = self.call(core, |core| async move {
                let may_lack =
                    |key: &PartitionKey| core.replicas.may_lack.get() || core.shard.is_fenced(*key);
                let catalog = core.catalog();
                let own = catalog.topics().flat_map(|entry| core.own_partitions(entry));
                own.filter(may_lack).collect::<Vec<_>>()
            });
            all.extend(lacking.await);
        }
        all
    }

    /// The quorum's leader looks who is there. It ends only with its job.
    async fn watch_brokers(self: Rc<Self>) {
        // Of each life of a broker that is not fenced: since when it is there, and when it was last.
        let mut lives: BTreeMap<(NodeId, Uuid), (Instant, Instant)> = BTreeMap::new();
        let mut preferred = self.monotonic();
        let mut looked = self.monotonic();
        // Whose disk is slow, and since when that is known.
        let mut slow: BTreeMap<NodeId, Instant> = BTreeMap::new();
        loop {
            self.runtime.beat(LOOK_EVERY).await;
            let unseen = self.monotonic().since(looked).saturating_sub(2 * LOOK_EVERY);
            looked = self.monotonic();
            if self.control().leader() != Some(self.node.id) {
                (lives, slow) = Default::default();
                continue;
            }
            let now = self.monotonic();
            let catalog = self.catalog();
            let unfenced = catalog.image().sessions().filter(|(_, session)| !session.is_fenced);
            // While nobody looked, each may have been there.
            let seen = |(since, last): (Instant, Instant)| (since, last.after(unseen).min(now));
            let known = |life| lives.get(&life).copied().map_or((now, now), seen);
            lives = unfenced.map(|(node, s)| (node, s.incarnation)).map(|life| (life, known(life))).collect();
            if now.since(preferred) > PREFER_EVERY {
                preferred = now;
                let steady = lives.iter().filter(|(_, (since, _))| now.since(*since) > STEADY_AFTER);
                self.prefer_leaders(steady.map(|((node, _), _)| *node).collect()).await;
            }
            slow.retain(|node, _| self.is_degraded(*node));
            for (&(node, _), (since, _)) in lives.iter_mut().filter(|((node, _), _)| self.is_degraded(*node))
            {
                // It is steady once it was well for as long as one that was away.
                *since = now;
                if now.since(*slow.entry(node).or_insert(now)) < SLOW_TOGETHER {
                    continue;
                }
                self.relieve(node, |other| self.is_there(other) && !self.is_degraded(other)).await;
            }
            let mut gone = Vec::new();
            for (&(node, incarnation), (_, last)) in &mut lives {
                let session_timeout = self.node.settings.liveness.session_timeout;
                let timeout = if self.ails(node) { FAILED_DISK_GRACE } else { session_timeout };
                if self.is_there(node) {
                    *last = now;
                } else if now.since(*last) > timeout {
                    gone.push((node, incarnation));
                }
            }
            for (node, incarnation) in gone {
                // To fence those before it took a while.
                if self.is_there(node) || planted(Bug::KeepDead) {
                    continue;
                }
                let why =
                    if self.ails(node) { "a broker cannot write" } else { "another broker is out of reach" };
                tracing::warn!(broker = node.0, "{why}: others lead its partitions where they can");
                self.fence(node, incarnation).await;
                lives.remove(&(node, incarnation));
            }
        }
    }

    /// Gives partitions back to those of their preferred leaders that are steady.
    async fn prefer_leaders(self: &Rc<Self>, steady: BTreeSet<NodeId>) {
        let next = |image: &Image| prefer_records(image, |node| steady.contains(&node));
        let catalog = self.catalog();
        if !catalog.broker().rebalances_leaders || next(catalog.image()).is_empty() {
            return;
        }
        if let Err(error) = self.change_here(Cause::Preferred, |catalog| (next(catalog.image()), ())).await {
            tracing::warn!("preferred leaders do not lead again yet: {error}");
        }
    }

    /// Whether a broker can be reached and can write, as far as this one knows.
    pub(super) fn is_there(&self, node: NodeId) -> bool {
        let session = self.catalog().image().session(node).copied();
        let is_connected =
            || session.is_none_or(|session| self.peers.is_connected_both_ways(node, session.incarnation));
        // Until this process registers, the ISRs that name this broker describe the log of the previous one.
        let is_self = node == self.node.id
            && session.is_none_or(|session| session.incarnation == self.node.incarnation);
        !self.ails(node) && (is_self || is_connected())
    }

    /// Fences a life of a broker, once: it may be there again, and registered, before this broker hears that it was fenced.
    async fn fence(self: &Rc<Self>, node: NodeId, incarnation: Uuid) {
        let stops = node == self.node.id && self.control().leaves.get();
        let cause = if stops { Cause::Stops(node) } else { Cause::Fenced(node) };
        loop {
            let fenced = self.change_here(cause, |catalog| {
                let records = fence_records(catalog.image(), node, incarnation, |other| self.is_there(other));
                let is_done = ends_life(&records);
                (records, is_done)
            });
            match fenced.await {
                Ok(true) => return,
                Ok(false) => {}
                Err(error) => return tracing::warn!(broker = node.0, "a broker was not fenced: {error}"),
            }
        }
    }
}
