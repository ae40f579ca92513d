//! Distinguishes overload from a slow disk. Both raise the journal's latency, but moving leadership off an overloaded
//! broker only passes the load to the next one.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use base::{Bug, Instant, NodeId, planted};

/// A commit needs its core about eight times, and a frame also waits for the commit before it.
const WAKEUPS_PER_FRAME: u32 = 16;

/// A disk is slow only if its latency is this many times that of other brokers. Equally loaded disks differ by less.
const SLOWER_FACTOR: u32 = 4;

/// Lower latencies are not reported to other brokers. They could not explain a latency that counts as slow.
pub(super) const REPORTED_LATENCY_MIN: Duration = Duration::from_millis(125);

/// How long an observation counts. The stalls of saturated disks do not coincide exactly.
const EVIDENCE_TTL: Duration = Duration::from_secs(5);

/// Overload explains no more than this, so that a hung disk is always detected.
pub(super) const EXPLAINED_LATENCY_MAX: Duration = Duration::from_secs(10);

/// A step of the Raft voter can write an entry and replace the `quorum` file, which waits for the disk as often as this
/// many commits.
const COMMITS_PER_VOTER_STEP: u32 = 4;

/// While any other broker's disk is loaded, a disk is slow only at this multiple of the usual latency. Backpressure gives
/// the most loaded broker the whole queue, so the latencies of the others can be much lower.
const LOADED_FACTOR: u32 = 3;

/// Recent signs that this broker's CPUs, or the disks of the whole cluster, are saturated.
#[derive(Default)]
pub(super) struct OverloadEvidence {
    /// The longest wait for a core in each of the latest disk checks, newest first.
    cpu_delays: [Duration; 3],
    own_latency: RecentPeak,
    peer_latencies: BTreeMap<NodeId, RecentPeak>,
}

impl OverloadEvidence {
    pub(super) fn begin_check(&mut self) {
        self.cpu_delays.rotate_right(1);
        self.cpu_delays[0] = Duration::ZERO;
    }

    /// Records how long a task that was ready had to wait for a core.
    pub(super) fn record_cpu_delay(&mut self, delay: Duration) {
        if !planted(Bug::BlameDiskForCpu) {
            self.cpu_delays[0] = self.cpu_delays[0].max(delay);
        }
    }

    pub(super) fn record_own_latency(&mut self, now: Instant, latency: Duration) {
        self.own_latency.record(now, latency);
    }

    /// How much of a wait for the metadata log the journals' recent latency explains.
    pub(super) fn voter_delay(&self, now: Instant) -> Duration {
        (self.own_latency.peak(now) * COMMITS_PER_VOTER_STEP).min(EXPLAINED_LATENCY_MAX)
    }

    pub(super) fn record_peer_latency(&mut self, now: Instant, broker: NodeId, latency: Duration) {
        self.peer_latencies.entry(broker).or_default().record(now, latency.min(EXPLAINED_LATENCY_MAX));
    }

    /// The part of a journal latency that the disk is to blame for. `peers` is the number of other live brokers.
    pub(super) fn disk_latency(&self, now: Instant, latency: Duration, peers: usize) -> Duration {
        if latency >= EXPLAINED_LATENCY_MAX {
            return latency;
        }

        // A single stall delays a frame once, and lasting starvation delays each of its steps.
        let mut delays = self.cpu_delays;
        delays.sort_unstable();
        let [_, typical, longest] = delays;
        let latency = latency.saturating_sub(longest + typical * WAKEUPS_PER_FRAME);

        let is_comparable = |peer: &&RecentPeak| peer.peak(now) * SLOWER_FACTOR > latency;
        let is_shared = self.peer_latencies.values().filter(is_comparable).count() > peers / 2;
        let is_loaded = |peer: &RecentPeak| peer.peak(now) * SLOWER_FACTOR * LOADED_FACTOR > latency;

        if is_shared && !planted(Bug::IgnorePeerLatency) {
            Duration::ZERO
        } else if !planted(Bug::IgnoreLoadedPeer) && self.peer_latencies.values().any(is_loaded) {
            latency / LOADED_FACTOR
        } else {
            latency
        }
    }
}

/// The highest value within [`EVIDENCE_TTL`].
#[derive(Default)]
struct RecentPeak(VecDeque<(Instant, Duration)>);

impl RecentPeak {
    fn record(&mut self, now: Instant, value: Duration) {
        self.0.retain(|&(at, earlier)| earlier > value && now.since(at) < EVIDENCE_TTL);
        self.0.push_back((now, value));
    }

    fn peak(&self, now: Instant) -> Duration {
        self.0
            .iter()
            .find(|(at, _)| now.since(*at) < EVIDENCE_TTL)
            .map_or(Duration::ZERO, |(_, value)| *value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Instant = Instant(1);
    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn cpu_starvation_hides_a_hung_disk_only_for_a_while() {
        let mut evidence = OverloadEvidence::default();
        evidence.record_cpu_delay(SECOND);
        assert_eq!(evidence.disk_latency(NOW, 3 * SECOND, 2), 2 * SECOND, "a single stall");

        evidence.begin_check();
        evidence.record_cpu_delay(SECOND);
        assert_eq!(evidence.disk_latency(NOW, 3 * SECOND, 2), Duration::ZERO);
        assert_eq!(evidence.disk_latency(NOW, 10 * SECOND, 2), 10 * SECOND);
    }

    #[test]
    fn a_disk_gets_more_time_while_another_is_loaded() {
        let mut evidence = OverloadEvidence::default();
        assert_eq!(evidence.disk_latency(NOW, 3 * SECOND, 2), 3 * SECOND, "the others are idle");

        evidence.record_peer_latency(NOW, NodeId(2), SECOND / 2);
        assert_eq!(evidence.disk_latency(NOW, 3 * SECOND, 2), SECOND);
        assert_eq!(evidence.disk_latency(NOW, 9 * SECOND, 2), 9 * SECOND);
    }

    #[test]
    fn a_latency_is_excused_if_most_other_brokers_have_a_similar_one() {
        let mut evidence = OverloadEvidence::default();
        evidence.record_peer_latency(NOW, NodeId(2), 20 * SECOND);
        assert_eq!(evidence.disk_latency(NOW, 6 * SECOND, 2), 2 * SECOND);
        assert_eq!(evidence.disk_latency(NOW, 6 * SECOND, 1), Duration::ZERO, "the only other broker");
        assert_eq!(evidence.disk_latency(NOW, 20 * SECOND, 1), 20 * SECOND, "both disks hang");

        evidence.record_peer_latency(NOW, NodeId(3), SECOND);
        assert_eq!(evidence.disk_latency(NOW, 3 * SECOND, 2), Duration::ZERO);
        assert_eq!(evidence.disk_latency(NOW, 6 * SECOND, 2), 2 * SECOND);
        assert_eq!(evidence.disk_latency(NOW, 3 * SECOND, 8), SECOND, "one zone of three");
    }
}
