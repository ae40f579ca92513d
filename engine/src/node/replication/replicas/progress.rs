//! Drives a leader's state: queues requests, advances the high watermark and maintains the ISR.

use std::rc::Rc;

use base::io::{Priority, Runtime};
use base::{Instant, Offset, PartitionKey};
use cluster::controller::IsrChange;
use cluster::flow::SAMPLE_INTERVAL;
use cluster::peer::PART_BYTES_MAX;
use cluster::replica::LeaderState;
use storage::shard::ReplicaOffsets;

use super::state::ReplicaManager;
use super::stream_state::{ReplicationStream, StreamKind};
use crate::node::client::purgatory::produce::AckError;

/// The number of partitions checked before yielding to other tasks.
const PARTITIONS_PER_YIELD: usize = 256;

impl<R: Runtime> ReplicaManager<R> {
    /// Schedules requests to the followers of a partition and advances its high watermark. Called on the leader
    /// whenever the log grows.
    pub(in crate::node) fn drive_replication(self: &Rc<Self>, key: PartitionKey) {
        self.update_leader(key, |_, _| {});
    }

    /// Loads the state of a few partitions into the CPU cache, so that their cache misses overlap.
    pub(super) fn prefetch_leaders(&self, keys: impl Iterator<Item = PartitionKey>) {
        let leaders = self.leaders.borrow();
        for key in keys {
            leaders.get(&key).inspect(|leader| leader.prefetch());
            self.shard.table().prefetch_offsets(key);
        }
    }

    /// Like [`Self::drive_replication`], but first applies `change`. Returns false if this core does not lead or host
    /// the partition.
    pub(super) fn update_leader(
        self: &Rc<Self>,
        key: PartitionKey,
        change: impl FnOnce(&mut LeaderState, &ReplicaOffsets),
    ) -> bool {
        self.update_leader_and_queue(key, change, |stream| stream.sender.wake())
    }

    /// Like [`Self::update_leader`], but leaves it to `on_queued` to run the streams that have got work.
    fn update_leader_and_queue(
        self: &Rc<Self>,
        key: PartitionKey,
        change: impl FnOnce(&mut LeaderState, &ReplicaOffsets),
        mut on_queued: impl FnMut(Rc<ReplicationStream>),
    ) -> bool {
        let mut leaders = self.leaders.borrow_mut();
        let Some(leader) = leaders.get_mut(&key) else { return false };
        let Some(ends) = self.shard.replica_log().replica_offsets(key) else { return false };

        // Update the log start offset first, so that no follower joins the ISR while it still has deleted records.
        self.wake(key, leader, || self.context.monotonic());
        leader.set_log_start(ends.log_start);
        change(leader, &ends);

        leader.advance_log_end(ends.durable, ends.replicable);
        for peer in leader.ready_followers() {
            let stream = self.replication_stream(peer, StreamKind::of(leader));
            if stream.enqueue(key, leader.waits_for(peer.0)) {
                on_queued(stream);
            }
        }

        if let Some(high_watermark) = leader.advance_high_watermark() {
            if !leader.is_internal && self.context.catalog().broker().selects_by_rack {
                self.announce_at_once(key, leader, high_watermark);
            }
            drop(leaders);
            self.shard.replica_log().raise_high_watermark(key, high_watermark);
        }
        true
    }

    /// Sends a new high watermark to the followers, whose consumers would otherwise wait for the next batch or tick.
    fn announce_at_once(self: &Rc<Self>, key: PartitionKey, leader: &LeaderState, high_watermark: Offset) {
        for peer in leader.followers_at_high_watermark() {
            let stream = self.replication_stream(peer, StreamKind::of(leader));
            if stream.announce(key, leader.epoch(), high_watermark) {
                stream.sender.wake();
            }
        }
    }

    /// Replicates batches as soon as the leader has appended them. Runs until its task is cancelled.
    pub(in crate::node) async fn run_early_replication(self: Rc<Self>) {
        self.shard.replica_log().replicator().run(self.clone().replicate_appended()).await;
    }

    async fn replicate_appended(self: Rc<Self>) {
        let (log, mut keys, mut idle_streams) = (self.shard.replica_log(), Vec::new(), Vec::new());
        loop {
            log.take_replicable(&mut keys);
            for key in keys.drain(..) {
                let note_if_idle = |stream: Rc<ReplicationStream>| {
                    if stream.sender.announce() {
                        idle_streams.push(stream);
                    }
                };
                self.update_leader_and_queue(key, |_, _| {}, note_if_idle);
            }

            // The streams run last, so that one request carries all their partitions.
            self.run_streams(idle_streams.drain(..)).await;
            log.replicator().until_work().await;
        }
    }

    /// Runs idle streams at once. Beyond the bytes of one full request, the leader's own write and the other tasks get
    /// their turns in between.
    async fn run_streams(&self, streams: impl Iterator<Item = Rc<ReplicationStream>>) {
        let sent = || self.context.counters.replication_bytes_out.get();
        let sent_before = sent();

        for stream in streams {
            if sent() - sent_before >= PART_BYTES_MAX as u64 {
                self.context.end_work(self.context.begin_work()).await;
            }
            stream.sender.run_now();
        }
    }

    /// Periodically checks follower lag, proposes ISR changes and times out produce requests. Runs until
    /// its task is cancelled.
    pub(in crate::node) async fn run_isr_maintenance(self: Rc<Self>) {
        let mut next_tail_check = self.context.monotonic();
        loop {
            self.context.runtime.sleep_until_tick(SAMPLE_INTERVAL).await;
            let now = self.context.monotonic();
            self.sample_followers(now);
            self.refresh_reports(now);

            if self.has_followers() {
                self.purgatory.expire_produces();
                self.poll_tail_expiry(now, &mut next_tail_check);
                self.check_due_partitions(now).await;
            } else {
                self.publish_ack_backlog(false, now);
            }
            self.watch_streams(now);
        }
    }

    async fn check_due_partitions(self: &Rc<Self>, now: Instant) {
        let (mut proposals, mut short_logs) = (Vec::new(), Vec::new());
        let mut has_unreplicated_acks = false;
        let is_isolated = self.context.node.is_isolated();

        for keys in self.take_due_partitions(now).chunks(PARTITIONS_PER_YIELD) {
            let work = self.context.begin_work();
            for &key in keys {
                if is_isolated && self.may_be_stale_leader(key) {
                    self.purgatory.fail_delayed_produces(key, AckError::NotLeader);
                }

                let is_hosted = self.update_leader(key, |leader, _| {
                    has_unreplicated_acks |= leader.has_unreplicated_acks();
                    self.ack_backlogs.borrow_mut().add(key, leader);
                    proposals.extend(self.check_followers(key, leader, now));
                    short_logs
                        .extend(leader.take_missing_records().map(|missing| (key, leader.epoch(), missing)));
                });

                if is_hosted {
                    self.quiesce_or_requeue(key);
                } else {
                    self.leaders.borrow_mut().remove(&key);
                }
            }
            self.context.end_work(work).await;
        }

        self.publish_ack_backlog(has_unreplicated_acks, now);
        if !short_logs.is_empty() {
            self.context.runtime.spawn(self.clone().resolve_short_logs(short_logs));
        }
        if !proposals.is_empty() {
            let replicas = self.clone();
            self.context
                .runtime
                .spawn_with(Priority::Control, async move { replicas.propose_isr_changes(proposals).await });
        }
    }

    /// Runs a partition's periodic checks, and returns the ISR change that they call for.
    fn check_followers(
        self: &Rc<Self>,
        key: PartitionKey,
        leader: &mut LeaderState,
        now: Instant,
    ) -> Option<IsrChange> {
        let (epoch, kind) = (leader.epoch(), StreamKind::of(leader));
        self.shard.replica_log().set_replicated_end(key, epoch, leader.replicated_end());

        let standing = self.follower_standing(key, leader, now);
        let proposal = leader.tick(now, |node| standing.lag_max(node), |node| standing.fitness(node));
        leader.announce_high_watermark(|peer, offset| {
            self.replication_stream(peer, kind).announce(key, epoch, offset)
        });

        let isr = proposal?;
        let mut change = IsrChange::new(self.context.catalog().image(), key, epoch, &isr);
        change.incomplete = leader.incomplete();
        Some(change)
    }

    async fn propose_isr_changes(self: &Rc<Self>, proposals: Vec<IsrChange>) {
        // The outcome must be confirmed by the quorum. A follower that was proposed for the ISR holds back the high
        // watermark until the leader knows for certain that it was not added.
        let changed = self.metadata.change_isrs(proposals.clone()).await;
        if let Err(error) = &changed
            && !self.peers.is_shut_down()
        {
            tracing::warn!("failed to update the ISR of {} partitions; retrying: {error}", proposals.len());
        }

        let (catalog, mut leaders) = (self.context.catalog(), self.leaders.borrow_mut());
        for change in proposals {
            let Some(leader) =
                leaders.get_mut(&change.key).filter(|leader| leader.epoch() == change.leader_epoch)
            else {
                continue;
            };
            // Back off only if the ISR change was rejected, and not if it was applied or superseded by another
            // change.
            if changed.is_ok() && !change.is_stale(catalog.image()) {
                leader.reject_proposal(self.context.monotonic());
            } else {
                leader.finish_proposal(changed.is_ok());
            }
        }
    }
}
