//! The admission state of the whole broker. Its cores share their links, so the minimum of one request per window
//! must not be multiplied by their number.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Waker;
use std::time::Duration;

use base::{Instant, NodeId};
use cluster::flow::{FollowerHealth, FollowerVerdict, ProduceWindow, RateReport};
use smallvec::SmallVec;
use uuid::Uuid;

/// How much of their unused rate paced producers can make up for.
const PACE_BURST: Duration = Duration::from_millis(100);

/// How long a broker counts as overloaded after it has held a request. Windows reopen briefly after each slow commit.
const OVERLOADED_TIME: Duration = Duration::from_secs(2);

/// A sorted set of follower brokers.
pub(super) type Followers = SmallVec<[NodeId; 4]>;

/// What requests wait for. Each path has its own window, so a congested one does not hold back the others.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum PathKey {
    /// The in-sync followers of `acks=all` requests.
    Followers(Followers),
    /// One lane of the journals in one log directory, for requests that wait for no follower.
    Journals { directory: Uuid, is_relaxed: bool },
    /// Several lanes or log directories.
    MixedJournals,
}

pub(super) type SharedWindow = Arc<Mutex<ProduceWindow<Waker>>>;

/// The windows and followers of a broker. Each core looks an entry up once, and keeps a reference.
#[derive(Debug, Default)]
pub(crate) struct SharedAdmission {
    windows: Mutex<BTreeMap<PathKey, SharedWindow>>,
    pub(super) health: Mutex<FollowerHealth>,
    pacers: Mutex<BTreeMap<NodeId, Arc<Pacer>>>,
    overloaded_until: AtomicU64,
    /// For each other leader, when its latest report of a saturated follower expires.
    saturated_until: Mutex<BTreeMap<NodeId, Instant>>,
}

impl SharedAdmission {
    pub(super) fn record_held(&self, now: Instant) {
        self.overloaded_until.store(now.after(OVERLOADED_TIME).0, Relaxed);
    }

    /// Whether the broker has recently held a produce request back.
    pub(in crate::node) fn is_overloaded(&self, now: Instant) -> bool {
        now.0 < self.overloaded_until.load(Relaxed)
    }

    /// Whether another broker has recently reported that its replication requests queue.
    pub(in crate::node) fn has_saturated_follower(&self, leader: NodeId, now: Instant) -> bool {
        lock(&self.saturated_until).get(&leader).is_some_and(|until| now < *until)
    }

    pub(super) fn window(&self, path: &PathKey) -> SharedWindow {
        lock(&self.windows).entry(path.clone()).or_default().clone()
    }

    pub(super) fn pacer(&self, node: NodeId) -> Arc<Pacer> {
        lock(&self.pacers).entry(node).or_default().clone()
    }

    pub(in crate::node) fn set_round_trip(&self, node: NodeId, time: Duration) {
        lock(&self.health).set_round_trip(node, time);
    }

    pub(in crate::node) fn record_rate(&self, node: NodeId, leader: NodeId, report: RateReport) {
        lock(&self.health).record_rate(node, leader, report);
        lock(&self.saturated_until).insert(leader, report.until);
    }

    /// What the samples of all cores show about each follower broker.
    pub(in crate::node) fn verdicts(&self) -> Vec<(NodeId, FollowerVerdict)> {
        lock(&self.health).verdicts().collect()
    }
}

/// Holds the producers of all cores to the pace of one follower broker.
#[derive(Debug, Default)]
pub(super) struct Pacer {
    advanced_at: Mutex<Instant>,
    /// The bytes that paced requests have asked for, and those that the pace has allowed so far.
    requested: AtomicU64,
    allowed: AtomicU64,
}

impl Pacer {
    /// Allows the bytes of the time since the previous call, or all bytes if there is no `pace`.
    pub(super) fn advance(&self, pace: Option<f64>, now: Instant) {
        let mut advanced_at = lock(&self.advanced_at);
        let elapsed = now.since(*advanced_at);
        *advanced_at = now.max(*advanced_at);

        let (requested, allowed) = (self.requested.load(Relaxed), self.allowed.load(Relaxed));
        let allowed = pace.map_or(requested, |pace| {
            let bytes_in = |time: Duration| (pace * time.as_secs_f64()) as u64;
            (allowed + bytes_in(elapsed)).min(requested + bytes_in(PACE_BURST))
        });
        self.allowed.store(allowed, Relaxed);
    }

    /// Queues a paced request, and returns its position.
    pub(super) fn take_turn(&self, bytes: usize) -> u64 {
        self.requested.fetch_add(bytes as u64, Relaxed)
    }

    /// Passes the bytes of a request that has stopped waiting on to the others.
    pub(super) fn give_up_turn(&self, bytes: usize) {
        let _excludes_advance = lock(&self.advanced_at);
        self.allowed.fetch_add(bytes as u64, Relaxed);
    }

    /// The bytes that must pass before the request at `position`.
    pub(super) fn bytes_ahead(&self, position: u64) -> u64 {
        position.saturating_sub(self.allowed.load(Relaxed))
    }
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
