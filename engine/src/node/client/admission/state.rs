//! Decides when a produce request may append its batches.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use base::io::Runtime;
use base::{Bug, Instant, NodeId, planted};
use cluster::flow::{FollowerSample, FollowerVerdict, Horizon, RecentBytes, SAMPLE_INTERVAL};
use futures_util::FutureExt;

use super::demand::{LaggingDemand, ProduceDemand};
use super::permit::{ProducePath, ProducePermit};
use super::shared::{Followers, Pacer, PathKey, lock};
use crate::node::context::core_context::CoreContext;
use crate::node::context::peers::queues::PeerRpc;

/// How long admitted requests may take to drain, apart from the network's round trips. That is a tenth of the default
/// `replica.lag.time.max.ms`, and several times the latency of a slow volume.
const DRAIN_TIME: Duration = Duration::from_millis(500);

/// The same for requests that wait for no follower. They queue in this broker's disk, ahead of Raft and replication.
const JOURNAL_DRAIN_TIME: Duration = Duration::from_millis(250);

/// A connection is light if it produces at most this much per [`DRAIN_TIME`].
const LIGHT_BYTES_MAX: usize = 64 * 1024;

/// Queued batches should still be in memory when they are sent. The cores together may therefore admit
/// `1 / POOL_SHARE` of their buffer pools, and each core as much again by itself.
const POOL_SHARE: usize = 4;

/// How long a request is held at least before it times out. A client can set a `timeout_ms` far below the time for
/// which it waits, and Kafka does not count the time before the append.
const HOLD_TIMEOUT_MIN: Duration = Duration::from_secs(30);

/// How often a held request checks whether it is still wanted.
const HOLD_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The limits of the pause between two checks of a polled hold. The longest is well below the tick in which a partition may
/// be released.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(2);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(25);

/// A light connection skips a queue of paced requests up to this length. Very many of them are paced too.
const LIGHT_PACE_LEAD: Duration = Duration::from_secs(2);

/// Beyond this many paths, requests whose partitions have different followers share one. A large cluster has too many
/// combinations of followers, each of which would admit a request.
const PATHS_MAX: usize = 64;

/// A held request has timed out, its connection has closed, or the broker is stopping.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HoldAbandoned;

/// This core's view of a follower broker.
struct FollowerView {
    pacer: Arc<Pacer>,
    verdict: Cell<FollowerVerdict>,
    /// Collects the next sample.
    sample: RefCell<FollowerSample>,
}

impl FollowerView {
    /// The bytes per second that apply to these bytes, if they are paced.
    fn pace(&self, lagging: &LaggingDemand) -> Option<f64> {
        let verdict = self.verdict.get();

        // A partition keeps its second replica at any speed, so that follower stays in sync once it has joined.
        let could_stay =
            !verdict.is_outgrown || lagging.is_only_follower && !planted(Bug::AbandonOnlyFollower);
        verdict.pace.filter(|_| could_stay || planted(Bug::PaceForOutgrownFollower))
    }
}

/// Admits the produce requests of one core's connections.
pub(crate) struct ProduceAdmission<R: Runtime> {
    context: Rc<CoreContext<R>>,
    peers: Rc<PeerRpc<R>>,
    pool_bytes: usize,
    paths: RefCell<BTreeMap<PathKey, Rc<ProducePath>>>,
    followers: RefCell<BTreeMap<NodeId, Rc<FollowerView>>>,
}

impl<R: Runtime> ProduceAdmission<R> {
    pub(in crate::node) fn new(
        context: &Rc<CoreContext<R>>,
        peers: &Rc<PeerRpc<R>>,
        pool_bytes: usize,
    ) -> Rc<Self> {
        let (paths, followers) = Default::default();
        Rc::new(ProduceAdmission {
            context: context.clone(),
            peers: peers.clone(),
            pool_bytes,
            paths,
            followers,
        })
    }

    /// Waits until a request may be appended. Returns a permit if it has any demand. `produced` belongs to the
    /// request's connection.
    pub(crate) async fn admit(
        &self,
        demand: &ProduceDemand,
        produced: &mut RecentBytes,
        timeout_ms: i32,
        is_closed: impl Fn() -> bool,
    ) -> Result<Option<ProducePermit>, HoldAbandoned> {
        let Some(key) = demand.path() else { return Ok(None) };
        let mut now = self.context.monotonic();
        let is_light = produced.add(demand.bytes, now, DRAIN_TIME) <= LIGHT_BYTES_MAX;

        let began = now;
        let is_abandoned = || is_closed() || self.has_expired(began, timeout_ms);

        for lagging in &demand.lagging {
            let follower = self.follower(lagging.node);
            if follower.pace(lagging).is_some() {
                self.wait_for_turn(&follower, lagging, is_light, &is_abandoned).boxed_local().await?;
                now = self.context.monotonic();
            }
            follower.sample.borrow_mut().produced += lagging.bytes;
        }

        let path = self.path(key, demand);
        let permit = path.try_admit(demand.bytes, now);
        let permit = permit.unwrap_or_else(|| path.enter(demand.bytes, is_light, self.horizon(demand), now));
        if permit.is_held() {
            self.hold(&permit, &is_abandoned).boxed_local().await?;
        }
        Ok(Some(permit))
    }

    /// Waits while `is_held` returns true. It is polled, because any core can change its result.
    pub(crate) async fn hold_while(
        &self,
        is_held: &mut dyn FnMut() -> bool,
        timeout_ms: i32,
        is_closed: &dyn Fn() -> bool,
    ) -> Result<(), HoldAbandoned> {
        let began = self.context.monotonic();
        loop {
            let now = self.context.monotonic();
            self.context
                .runtime
                .sleep((now.since(began) / 4).clamp(POLL_INTERVAL_MIN, POLL_INTERVAL_MAX))
                .await;
            self.count_held_since(now);

            if is_closed() || self.has_expired(began, timeout_ms) {
                return Err(HoldAbandoned);
            }
            if !is_held() {
                return Ok(());
            }
        }
    }

    fn has_expired(&self, held_since: Instant, timeout_ms: i32) -> bool {
        let timeout = Duration::from_millis(timeout_ms.try_into().unwrap_or(0)).max(HOLD_TIMEOUT_MIN);
        self.context.is_stopping() || self.context.monotonic().since(held_since) > timeout
    }

    async fn hold(
        &self,
        permit: &ProducePermit,
        is_abandoned: &dyn Fn() -> bool,
    ) -> Result<(), HoldAbandoned> {
        loop {
            let began = self.context.monotonic();
            let admitted =
                self.context.runtime.run_with_timeout(HOLD_CHECK_INTERVAL, permit.until_admitted()).await;
            self.count_held_since(began);

            if is_abandoned() {
                return Err(HoldAbandoned);
            }
            if admitted.is_some() {
                permit.admitted_at.set(self.context.monotonic());
                return Ok(());
            }
        }
    }

    /// Slows a request down, so that a follower can catch up.
    async fn wait_for_turn(
        &self,
        follower: &FollowerView,
        lagging: &LaggingDemand,
        is_light: bool,
        is_abandoned: &dyn Fn() -> bool,
    ) -> Result<(), HoldAbandoned> {
        let position = follower.pacer.take_turn(lagging.bytes);
        let lead = if is_light { LIGHT_PACE_LEAD.as_secs_f64() } else { 0.0 };

        while follower
            .pace(lagging)
            .is_some_and(|pace| follower.pacer.bytes_ahead(position) as f64 > pace * lead)
        {
            let began = self.context.monotonic();
            self.context.runtime.sleep_until_tick(SAMPLE_INTERVAL).await;
            self.count_held_since(began);

            if is_abandoned() {
                follower.pacer.give_up_turn(lagging.bytes);
                return Err(HoldAbandoned);
            }
        }
        Ok(())
    }

    fn count_held_since(&self, began: Instant) {
        let now = self.context.monotonic();
        self.context.node.admission.record_held(now);
        self.context.counters.produce_held_nanos.add(now.since(began).as_nanos() as u64);
    }

    fn horizon(&self, demand: &ProduceDemand) -> Horizon {
        let round_trip = demand.in_sync.iter().filter_map(|node| self.peers.round_trip(*node)).max();
        Horizon {
            queue: if demand.in_sync.is_empty() { JOURNAL_DRAIN_TIME } else { DRAIN_TIME },
            queue_bytes_max: self.pool_bytes / POOL_SHARE * usize::from(self.context.node.cores),
            round_trip: round_trip.unwrap_or_default(),
        }
    }

    fn path(&self, key: PathKey, demand: &ProduceDemand) -> Rc<ProducePath> {
        let mut paths = self.paths.borrow_mut();
        if let Some(path) = paths.get(&key) {
            return path.clone();
        }

        let is_merged =
            paths.len() >= PATHS_MAX && demand.has_mixed_followers() || planted(Bug::ShareOneWindow);
        let key = if is_merged { PathKey::Followers(Followers::new()) } else { key };
        let create = |key: &PathKey| {
            let shared = self.context.node.admission.window(key);
            ProducePath::new(shared, self.horizon(demand), self.pool_bytes / POOL_SHARE)
        };
        paths.entry(key).or_insert_with_key(create).clone()
    }

    fn follower(&self, node: NodeId) -> Rc<FollowerView> {
        let create = || {
            let pacer = self.context.node.admission.pacer(node);
            Rc::new(FollowerView { pacer, verdict: Cell::default(), sample: RefCell::default() })
        };
        self.followers.borrow_mut().entry(node).or_insert_with(create).clone()
    }

    /// Lets a replication stream add its state to the next sample of its follower.
    pub(in crate::node) fn add_to_sample(&self, node: NodeId, add: impl FnOnce(&mut FollowerSample)) {
        add(&mut self.follower(node).sample.borrow_mut());
    }

    /// Publishes this core's samples, and fetches the verdicts. Call this once per [`SAMPLE_INTERVAL`].
    pub(in crate::node) fn exchange_samples(&self, now: Instant) {
        let (node, followers) = (&self.context.node, self.followers.borrow());
        if followers.is_empty() {
            return;
        }

        let (mut health, lag_max) = (lock(&node.admission.health), node.settings.liveness.replica_lag_max);
        for (&broker, follower) in followers.iter() {
            follower.verdict.set(health.record(broker, follower.sample.take(), lag_max, now));
        }
        drop(health);

        followers.values().for_each(|follower| follower.pacer.advance(follower.verdict.get().pace, now));
    }
}
