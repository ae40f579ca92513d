//! Decides when an `acks=all` request may append its batches.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use base::io::Runtime;
use base::{Instant, NodeId};
use cluster::flow::{FollowerSample, FollowerVerdict, Horizon, RecentBytes, SAMPLE_INTERVAL};
use futures_util::FutureExt;

use super::demand::{LaggingDemand, ReplicationDemand};
use super::permit::{ProducePermit, ReplicationPath};
use super::shared::{Followers, SharedFollower};
use crate::node::context::CoreContext;
use crate::node::peers::queues::PeerRpc;

/// How long admitted requests may take to drain, apart from the network's round trips. That is a tenth of the default
/// `replica.lag.time.max.ms`, and several times the latency of a slow volume.
const DRAIN_TIME: Duration = Duration::from_millis(500);

/// A connection is light if it produces at most this much per [`DRAIN_TIME`].
const LIGHT_BYTES_MAX: usize = 64 * 1024;

/// Queued batches should still be in memory when they are sent. The cores together may therefore admit
/// `1 / POOL_SHARE` of their buffer pools, and each core as much again by itself.
const POOL_SHARE: usize = 4;

/// How long a request is held at least before it times out. A client can set a `timeout_ms` far below the time for
/// which it waits, and Kafka does not count the time before the append.
const HOLD_TIMEOUT_MIN: Duration = Duration::from_secs(30);

/// Pacing reserves turns only this far ahead, so that it follows a change of the catch-up rate.
const PACE_AHEAD_MAX: Duration = Duration::from_secs(4);

/// A request was held for so long that its client has probably given up.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HoldTimedOut;

/// This core's view of a follower broker.
struct FollowerView {
    shared: Arc<SharedFollower>,
    verdict: Cell<FollowerVerdict>,
    /// Collects the next sample.
    sample: RefCell<FollowerSample>,
}

impl FollowerView {
    /// The bytes per second that apply to these bytes, if they are paced.
    fn pace(&self, lagging: &LaggingDemand) -> Option<f64> {
        let verdict = self.verdict.get();
        verdict.pace.filter(|_| !verdict.is_pace_excessive || lagging.is_only_follower)
    }
}

/// Admits the produce requests of one core's connections.
pub(crate) struct ProduceAdmission<R: Runtime> {
    context: Rc<CoreContext<R>>,
    peers: Rc<PeerRpc<R>>,
    pool_bytes: usize,
    paths: RefCell<BTreeMap<Followers, Rc<ReplicationPath>>>,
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

    /// Waits until a request may be appended. Returns a permit if it has in-sync followers. `produced` belongs to the
    /// request's connection.
    pub(crate) async fn admit(
        &self,
        demand: &ReplicationDemand,
        produced: &mut RecentBytes,
        timeout_ms: i32,
    ) -> Result<Option<ProducePermit>, HoldTimedOut> {
        if demand.bytes == 0 {
            return Ok(None);
        }
        let mut now = self.context.monotonic();
        let is_light = produced.add(demand.bytes, now, DRAIN_TIME) <= LIGHT_BYTES_MAX;

        for lagging in &demand.lagging {
            let follower = self.follower(lagging.node);
            if let Some(pace) = follower.pace(lagging) {
                self.wait_for_turn(&follower, lagging, pace, is_light).boxed_local().await;
                now = self.context.monotonic();
            }
            follower.sample.borrow_mut().produced += lagging.bytes;
        }
        if demand.in_sync.is_empty() {
            return Ok(None);
        }

        let path = self.path(demand);
        let permit = path.try_admit(demand.bytes, now);
        let permit = permit.unwrap_or_else(|| path.enter(demand.bytes, is_light, self.horizon(demand), now));
        if permit.is_held() {
            self.hold(&permit, timeout_ms).boxed_local().await?;
        }
        Ok(Some(permit))
    }

    async fn hold(&self, permit: &ProducePermit, timeout_ms: i32) -> Result<(), HoldTimedOut> {
        let timeout = Duration::from_millis(timeout_ms.try_into().unwrap_or(0)).max(HOLD_TIMEOUT_MIN);

        let began = self.context.monotonic();
        let admitted = self.context.runtime.run_with_timeout(timeout, permit.until_admitted()).await;
        self.count_held_since(began);
        admitted.ok_or(HoldTimedOut)
    }

    /// Slows a request down to `pace` bytes per second over all connections, so that a follower can catch up.
    async fn wait_for_turn(
        &self,
        follower: &FollowerView,
        lagging: &LaggingDemand,
        pace: f64,
        is_light: bool,
    ) {
        let began = self.context.monotonic();
        let (length, latest) =
            (Duration::from_secs_f64(lagging.bytes as f64 / pace), began.after(PACE_AHEAD_MAX));
        let turn = follower.shared.take_turn(length.min(PACE_AHEAD_MAX), began, latest).min(latest);
        if is_light || turn <= began {
            return;
        }

        while follower.pace(lagging).is_some() && !self.context.is_stopping() {
            let remaining = turn.since(self.context.monotonic());
            if remaining.is_zero() {
                break;
            }
            self.context.runtime.sleep(remaining.min(SAMPLE_INTERVAL)).await;
        }
        self.count_held_since(began);
    }

    fn count_held_since(&self, began: Instant) {
        self.context.counters.produce_held_nanos.add(self.context.monotonic().since(began).as_nanos() as u64);
    }

    fn horizon(&self, demand: &ReplicationDemand) -> Horizon {
        let round_trip = demand.in_sync.iter().filter_map(|node| self.peers.round_trip(*node)).max();
        Horizon {
            queue: DRAIN_TIME,
            queue_bytes_max: self.pool_bytes / POOL_SHARE * usize::from(self.context.node.cores),
            round_trip: round_trip.unwrap_or_default(),
        }
    }

    fn path(&self, demand: &ReplicationDemand) -> Rc<ReplicationPath> {
        if let Some(path) = self.paths.borrow().get(demand.path()) {
            return path.clone();
        }

        let shared = self.context.node.admission.window(demand.path());
        let path = ReplicationPath::new(shared, self.horizon(demand), self.pool_bytes / POOL_SHARE);
        self.paths.borrow_mut().insert(demand.path().into(), path.clone());
        path
    }

    fn follower(&self, node: NodeId) -> Rc<FollowerView> {
        let create = || {
            let shared = self.context.node.admission.follower(node);
            Rc::new(FollowerView { shared, verdict: Cell::default(), sample: RefCell::default() })
        };
        self.followers.borrow_mut().entry(node).or_insert_with(create).clone()
    }

    /// Lets a replication stream add its state to the next sample of its follower.
    pub(in crate::node) fn add_to_sample(&self, node: NodeId, add: impl FnOnce(&mut FollowerSample)) {
        add(&mut self.follower(node).sample.borrow_mut());
    }

    /// Publishes this core's samples, and fetches the verdicts. Call this once per [`SAMPLE_INTERVAL`].
    pub(in crate::node) fn exchange_samples(&self, now: Instant) {
        for follower in self.followers.borrow().values() {
            follower.verdict.set(follower.shared.record(follower.sample.take(), now));
        }
    }

    /// Returns what the samples of all cores show about a follower broker.
    pub(in crate::node) fn verdict(&self, node: NodeId) -> FollowerVerdict {
        self.followers.borrow().get(&node).map(|follower| follower.verdict.get()).unwrap_or_default()
    }
}
