//! The unacknowledged replication requests to one core of another broker, and their limit.

use std::collections::BTreeMap;
use std::time::Duration;

use base::{Bug, Instant, planted};

use super::drain::{Horizon, INITIAL_WINDOW_BYTES, RecentBytes};

/// How long a request may spend in socket buffers and on the follower. That covers a paced commit. Further batches
/// wait on the leader, where the batches of other topics can overtake them.
const QUEUE_TIME: Duration = Duration::from_millis(125);

/// The most bytes in socket buffers and on the follower. They fill two journal frames.
const QUEUE_BYTES_MAX: usize = 4 * 1024 * 1024;

/// All streams of a broker share its link, so their minimum windows add up to a queue that nothing can overtake. A
/// stream's minimum shrinks towards [`MINIMUM_BYTES_MIN`] while its requests spend longer than this in queues.
const CONGESTED_TIME: Duration = Duration::from_millis(500);
const MINIMUM_BYTES_MIN: usize = 16 * 1024;

/// The kind of a replication request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Traffic {
    /// For followers that are in the ISR or joining it. Producers wait for these requests.
    InSync,
    /// For the other followers.
    CatchUp,
}

#[derive(Debug)]
struct SentRequest {
    traffic: Traffic,
    bytes: usize,
    sent: Instant,
    /// The bytes in flight up to and including this request.
    queued: usize,
}

/// Each kind of [`Traffic`] may fill the window while the other kind has nothing to send. Otherwise catch-up gets a
/// third of it.
#[derive(Debug)]
pub struct StreamWindow {
    /// The requests in flight, by request ID.
    requests: BTreeMap<u64, SentRequest>,
    /// The bytes in flight, indexed by [`Traffic`].
    bytes: [usize; 2],
    drained: RecentBytes,
    horizon: Horizon,
    /// The part of the limit that does not follow the drain rate.
    minimum: usize,
    limit: usize,
}

impl Default for StreamWindow {
    fn default() -> Self {
        StreamWindow {
            requests: BTreeMap::new(),
            bytes: [0; 2],
            drained: RecentBytes::default(),
            horizon: Horizon {
                queue: QUEUE_TIME,
                queue_bytes_max: QUEUE_BYTES_MAX,
                round_trip: Duration::ZERO,
            },
            minimum: INITIAL_WINDOW_BYTES,
            limit: INITIAL_WINDOW_BYTES,
        }
    }
}

impl StreamWindow {
    /// The bytes of all unacknowledged requests.
    #[must_use]
    #[inline]
    pub fn in_flight(&self) -> usize {
        self.bytes[0] + self.bytes[1]
    }

    /// When the oldest unacknowledged request was sent.
    #[must_use]
    pub fn oldest_sent(&self) -> Option<Instant> {
        self.requests.values().next().map(|request| request.sent)
    }

    /// The size at which a request is full.
    #[must_use]
    #[inline]
    pub fn request_bytes_max(&self) -> usize {
        self.minimum
    }

    /// Whether a request may be sent now. `is_contended` says that the other kind has something to send too.
    #[must_use]
    #[inline]
    pub fn has_room(&self, traffic: Traffic, is_contended: bool) -> bool {
        let thirds = if traffic == Traffic::InSync { 2 } else { usize::from(!planted(Bug::StarveCatchUp)) };
        self.bytes[traffic as usize] < self.limit / 3 * thirds
            || !is_contended && self.in_flight() < self.limit
    }

    /// Recomputes the limit. `budget` returns the memory that the core's other streams leave to this one, and is called
    /// only if a long link needs more than every stream is guaranteed.
    pub fn resize(&mut self, round_trip: Duration, now: Instant, budget: impl FnOnce() -> usize) {
        self.horizon.round_trip = round_trip;
        let mut window = self.horizon.window(self.drained, now);
        if window > QUEUE_BYTES_MAX && self.in_flight() >= QUEUE_BYTES_MAX / 2 {
            window = window.min(budget().max(QUEUE_BYTES_MAX));
        }
        self.limit = self.minimum + window;
    }

    /// Records that a request was sent.
    pub fn record_sent(&mut self, request_id: u64, traffic: Traffic, bytes: usize, now: Instant) {
        self.bytes[traffic as usize] += bytes;
        self.requests.insert(request_id, SentRequest { traffic, bytes, sent: now, queued: self.in_flight() });
    }

    /// Records a response. Returns the kind and size of its request, or `None` if that request was given up.
    /// `commit_time` estimates the follower's journal latency, which a smaller window would not shorten.
    pub fn acknowledge(
        &mut self,
        request_id: u64,
        commit_time: Duration,
        now: Instant,
    ) -> Option<(Traffic, usize)> {
        let SentRequest { traffic, bytes, sent, queued } = self.requests.remove(&request_id)?;
        self.bytes[traffic as usize] -= bytes;
        self.drained.add(bytes, now, self.horizon.time());

        let commit_time = if planted(Bug::IgnoreCommitTime) { Duration::ZERO } else { commit_time };
        let uncongested_max = CONGESTED_TIME + 2 * (self.horizon.round_trip + commit_time);
        let minimum = if now.since(sent) > uncongested_max && !planted(Bug::KeepStreamMinimum) {
            // Shrinking only with each acknowledged byte would take longer than a follower may lag.
            let drained_in_time =
                queued.max(self.minimum) as f64 * uncongested_max.div_duration_f64(now.since(sent));
            self.minimum.saturating_sub(bytes / 2).min(drained_in_time as usize)
        } else {
            // All streams grow by the same amount per round trip, so that a small one regains its share of a follower.
            self.minimum + bytes.min(self.minimum) * MINIMUM_BYTES_MIN / self.minimum
        };
        self.minimum = minimum.clamp(MINIMUM_BYTES_MIN, INITIAL_WINDOW_BYTES);
        Some((traffic, bytes))
    }

    /// Asserts the invariants.
    ///
    /// # Panics
    /// If an invariant is violated.
    pub fn check(&self) {
        let bytes: usize = self.requests.values().map(|request| request.bytes).sum();
        assert!(bytes == self.in_flight(), "a stream miscounts its bytes in flight");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1024 * 1024;

    /// Keeps the window full for 40 round trips of 200 ms, and returns the bytes of each kind in the last one.
    fn fill(kinds: &[Traffic], budget: usize) -> [usize; 2] {
        let (mut window, round_trip, mut now) =
            (StreamWindow::default(), Duration::from_millis(200), Instant(0));
        let mut sent = 0;
        for _ in 0..40 {
            now = now.after(round_trip);
            (0..std::mem::take(&mut sent))
                .for_each(|id| assert!(window.acknowledge(id, Duration::ZERO, now).is_some()));

            while let Some(&kind) = kinds.iter().find(|&&kind| {
                window.resize(round_trip, now, || budget);
                window.has_room(kind, kinds.len() > 1)
            }) {
                window.record_sent(sent, kind, MIB / 4, now);
                sent += 1;
            }
        }
        window.bytes.map(|bytes| bytes / MIB)
    }

    #[test]
    fn either_kind_alone_fills_a_long_link_up_to_the_memory_budget() {
        for (budget, expected) in [(0, 4), (12, 12), (60, 60)] {
            assert_eq!(fill(&[Traffic::InSync], budget * MIB), [expected, 0]);
            assert_eq!(fill(&[Traffic::CatchUp], budget * MIB), [0, expected]);
        }
    }

    #[test]
    fn catch_up_gets_a_third_of_a_contended_window() {
        assert_eq!(fill(&[Traffic::InSync, Traffic::CatchUp], 30 * MIB), [20, 10]);
        assert_eq!(fill(&[Traffic::CatchUp, Traffic::InSync], 30 * MIB), [20, 10]);
    }
}
