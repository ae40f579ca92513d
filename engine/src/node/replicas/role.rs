//! What this broker is to each of its partitions, and which replicas are in sync with what it leads.

use std::rc::Rc;
use std::time::Duration;

use crate::base::{Bug, PartitionKey, planted};
use crate::controller::{IsrChange, isr_records};
use crate::io::Runtime;
use crate::metadata::Image;
use crate::node::catalog::TopicEntry;
use crate::node::cluster::changed::Cause;
use crate::node::core::Core;
use crate::node::purgatory::produce::Lack;
use crate::partition::Role;
use crate::replica::Led;

/// How often a leader looks at its followers.
const TEND_EVERY: Duration = Duration::from_millis(50);

/// So many partitions are looked at before others have their turn.
const TENDED_AT_ONCE: usize = 256;

impl<R: Runtime> Core<R> {
    /// A start: readers see nothing of a partition with other replicas before this broker leads it. What it has shown before it shows
    /// again then, and the rest once it is known how far the others are.
    pub(in crate::node) fn begin_roles(self: &Rc<Self>) {
        let catalog = self.catalog();
        let has_peers = self.node.has_peers(catalog.image());
        for entry in catalog.topics() {
            for key in self.own_partitions(entry) {
                let state = &entry.topic.partitions[key.index as usize];
                if state.replicas.len() > 1 || has_peers && self.shard.is_fenced(key) {
                    if !planted(Bug::ShowAllAfterRestart) {
                        self.shard.hide(key);
                    }
                    self.shard.set_role(key, Role::Follows, state.leader_epoch);
                    if let Some(unclean) = state.unclean_epoch {
                        self.shard.forget_shown(key, unclean);
                    }
                }
            }
        }
    }

    /// Whether the cluster knows that this life of the broker is there: before that it leads nothing.
    fn is_registered(&self, image: &Image) -> bool {
        let session = image.session(self.node.id);
        session.is_some_and(|session| session.incarnation == self.node.incarnation && !session.is_fenced)
    }

    /// Takes the role that the cluster gives this broker in one of its partitions.
    pub(in crate::node) fn take_role(self: &Rc<Self>, image: &Image, entry: &TopicEntry, key: PartitionKey) {
        let state = &entry.topic.partitions[key.index as usize];
        let epoch = state.leader_epoch;
        if let Some(unclean) = state.unclean_epoch {
            self.shard.forget_shown(key, unclean);
        }
        if state.replicas.len() == 1 {
            self.replicas.led.borrow_mut().remove(&key);
            let is_offline = self.shard.is_fenced(key) && self.shard.follows(key, epoch);
            return self.shard.set_role(key, if is_offline { Role::Follows } else { Role::Alone }, epoch);
        }
        if !self.node.leads(state) || !self.is_registered(image) {
            if state.unclean_epoch > self.shard.leader_epoch(key) && !planted(Bug::KeepShown) {
                // What was shown here before may be gone, and does not keep this log from being cut.
                self.shard.hide(key);
            }
            self.shard.set_role(key, Role::Follows, epoch);
            return self.lose_role(key);
        }
        self.shard.set_role(key, Role::Leads, epoch);
        if self.shard.leader_epoch(key) != Some(epoch) {
            // A later leader was here before the metadata that names it.
            return;
        }
        let Some(ends) = self.shard.replica_ends(key) else { return };
        let now = self.monotonic();
        let others = state.replicas.iter().copied().filter(|&node| node != self.node.id);
        let followers = others.map(|node| (node, image.core_on(node, state)));
        {
            let mut all = self.replicas.led.borrow_mut();
            if all.get(&key).is_none_or(|led| led.epoch() != epoch) {
                if planted(Bug::ShowAllAsLeader) {
                    self.shard.raise_high_watermark(key, ends.durable);
                }
                let followers = followers.clone();
                let known = (ends.durable, ends.high_watermark);
                let mut led = Led::new((self.node.id, epoch), followers, known, ends.log_end, now);
                if state.unclean_epoch == Some(epoch) {
                    led.salvage();
                }
                all.insert(key, led);
            }
            let led = all.get_mut(&key).expect("it was just there");
            self.replicas.stir(key, led, || now);
            led.assign(followers, now);
            led.set_incarnations(|node| image.incarnation(node));
            led.set_has_elr(state.holds_high_watermark());
            let in_sync_min = usize::from(entry.settings.min_insync_replicas).min(state.replication_factor());
            led.commit(&state.isr, in_sync_min, now);
        }
        if self.replicas.has_too_few(key) {
            self.give_up_on(key, Lack::Replicas);
        }
        self.spread(key);
    }

    /// This broker no longer leads the partition, or no longer holds it.
    pub(in crate::node) fn lose_role(&self, key: PartitionKey) {
        self.replicas.led.borrow_mut().remove(&key);
        self.give_up_on(key, Lack::Leader);
    }

    /// The log of a partition that this core leads has grown, or something is known of its followers: they are sent what they need,
    /// and readers see what all in-sync replicas have.
    pub(in crate::node) fn spread(self: &Rc<Self>, key: PartitionKey) {
        let Some(ends) = self.shard.replica_ends(key) else { return };
        let (wanting, risen) = {
            let mut all = self.replicas.led.borrow_mut();
            let Some(led) = all.get_mut(&key) else { return };
            self.replicas.stir(key, led, || self.monotonic());
            led.grow(ends.durable, ends.offered);
            led.delete(ends.log_start);
            let wanting = led.wanting().map(|place| (place, led.is_near(place.0)));
            (wanting.collect::<smallvec::SmallVec<[_; 4]>>(), led.rise())
        };
        for (place, is_near) in wanting {
            self.stream(place).add(key, is_near);
        }
        if let Some(high_watermark) = risen {
            self.shard.raise_high_watermark(key, high_watermark);
        }
    }

    /// Followers are sent what is on its way to the disk here. It ends only with its job.
    pub(in crate::node) async fn copy_ahead(self: Rc<Self>) {
        loop {
            let offered = self.shard.offered_signal().wait();
            let work = self.begin_work();
            self.shard.take_offered().into_iter().for_each(|key| self.spread(key));
            self.fair(work).await;
            offered.await;
        }
    }

    /// Looks at all followers from time to time. It ends only with its job.
    pub(in crate::node) async fn tend_followers(self: Rc<Self>) {
        loop {
            self.runtime.beat(TEND_EVERY).await;
            if !self.replicas.leads() {
                continue;
            }
            self.expire_produces();
            let (now, mut wishes, mut short_logs) = (self.monotonic(), Vec::new(), Vec::new());
            let keys = self.replicas.take_restless(now);
            for keys in keys.chunks(TENDED_AT_ONCE) {
                let work = self.begin_work();
                for &key in keys {
                    let Some(ends) = self.shard.replica_ends(key) else {
                        // It was deleted, or is not here any more.
                        self.replicas.led.borrow_mut().remove(&key);
                        continue;
                    };
                    if let Some(led) = self.replicas.led.borrow_mut().get_mut(&key) {
                        self.shard.set_replicated_end(key, led.epoch(), led.replicated_end());
                        // First: nobody joins with what is deleted since the last look.
                        led.delete(ends.log_start);
                        let lag_max = self.node.settings.liveness.replica_lag_max;
                        let wish = led.tend(now, lag_max, |node| self.replicas.is_slow(node, now));
                        if let Some(isr) = wish {
                            let mut change = IsrChange::new(self.catalog().image(), key, led.epoch(), &isr);
                            change.incomplete = led.incomplete();
                            wishes.push(change);
                        }
                        short_logs
                            .extend(led.take_missing_records().map(|missing| (key, led.epoch(), missing)));
                    }
                    self.spread(key);
                    self.replicas.let_rest(key);
                }
                self.fair(work).await;
            }
            if !short_logs.is_empty() {
                self.runtime.spawn(self.clone().resolve_short_logs(short_logs));
            }
            if !wishes.is_empty() {
                let core = self.clone();
                self.runtime.spawn(async move { core.change_in_sync(wishes).await });
            }
        }
    }

    async fn change_in_sync(self: &Rc<Self>, wishes: Vec<IsrChange>) {
        let (node, asked) = (self.node.id, wishes.clone());
        // A replica that may be in sync counts until the quorum has said that it is not.
        let changed = self
            .change_surely(Cause::Followers, move |catalog| (isr_records(catalog.image(), node, &asked), ()));
        let changed = changed.await;
        if let Err(error) = &changed {
            tracing::warn!("the in-sync replicas of {} partitions stay as they are: {error}", wishes.len());
        }
        let (catalog, mut all) = (self.catalog(), self.replicas.led.borrow_mut());
        for change in wishes {
            let Some(led) = all.get_mut(&change.key).filter(|led| led.epoch() == change.leader_epoch) else {
                continue;
            };
            // A request that was granted, or overtaken by another change, needs no backoff.
            if changed.is_ok() && !change.is_stale(catalog.image()) {
                led.refused(self.monotonic());
            } else {
                led.settled(changed.is_ok());
            }
        }
    }
}
