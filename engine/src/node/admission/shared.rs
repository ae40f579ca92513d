//! The admission state of the whole broker. Its cores share their links, so the minimum of one request per window
//! must not be multiplied by their number.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Waker;
use std::time::Duration;

use base::{Instant, NodeId};
use cluster::flow::{FollowerHistory, FollowerSample, FollowerVerdict, ProduceWindow};
use smallvec::SmallVec;

/// How much of their unused rate paced producers can make up for.
const PACE_BURST: Duration = Duration::from_millis(100);

/// A sorted set of follower brokers.
pub(super) type Followers = SmallVec<[NodeId; 4]>;

pub(super) type SharedWindow = Arc<Mutex<ProduceWindow<Waker>>>;

/// The windows and followers of a broker. Each core looks an entry up once, and keeps a reference.
#[derive(Debug, Default)]
pub(crate) struct SharedAdmission {
    windows: Mutex<BTreeMap<Followers, SharedWindow>>,
    followers: Mutex<BTreeMap<NodeId, Arc<SharedFollower>>>,
}

impl SharedAdmission {
    pub(super) fn window(&self, path: &[NodeId]) -> SharedWindow {
        lock(&self.windows).entry(path.into()).or_default().clone()
    }

    pub(super) fn follower(&self, node: NodeId) -> Arc<SharedFollower> {
        lock(&self.followers).entry(node).or_default().clone()
    }
}

/// What all cores know about one follower broker.
#[derive(Debug, Default)]
pub(super) struct SharedFollower {
    history: Mutex<FollowerHistory>,
    /// The monotonic time at which the next paced request may proceed.
    next_turn: AtomicU64,
}

impl SharedFollower {
    pub(super) fn record(&self, sample: FollowerSample, now: Instant) -> FollowerVerdict {
        let verdict = lock(&self.history).record(sample, now);
        if verdict.pace.is_none() {
            self.next_turn.store(0, Ordering::Relaxed);
        }
        verdict
    }

    /// Reserves the next `length` of the paced producers' time, and returns its start. Reserves nothing if that start
    /// is after `latest`.
    pub(super) fn take_turn(&self, length: Duration, now: Instant, latest: Instant) -> Instant {
        let earliest = now.0.saturating_sub(PACE_BURST.as_nanos() as u64);
        let reserve = |next: u64| (next <= latest.0).then(|| Instant(next.max(earliest)).after(length).0);

        let (Ok(start) | Err(start)) =
            self.next_turn.fetch_update(Ordering::Relaxed, Ordering::Relaxed, reserve);
        Instant(start)
    }
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
