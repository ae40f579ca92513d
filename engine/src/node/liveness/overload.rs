//! Distinguishes overload from a slow disk. Both raise the journal's latency, but moving leadership off an overloaded
//! broker only passes the load to the next one.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use base::{Instant, NodeId};

/// A commit needs its core about eight times, and a frame also waits for the commit before it.
const WAKEUPS_PER_FRAME: u32 = 16;

/// Shorter scheduling delays also occur on an idle machine.
const CPU_DELAY_MIN: Duration = Duration::from_millis(10);

/// A disk is slow only if its latency is this many times that of other brokers. Equally loaded disks differ by less.
const SLOWER_FACTOR: u32 = 4;

/// Lower latencies are not reported to other brokers, because they could not explain a latency that counts as slow.
pub(super) const REPORTED_LATENCY_MIN: Duration = Duration::from_millis(300);

/// How long an observation counts. The stalls of saturated disks do not coincide exactly.
const EVIDENCE_TTL: Duration = Duration::from_secs(5);

/// Other brokers' latencies explain no more than this, so that disks that hang together are still detected.
const SHARED_LATENCY_MAX: Duration = Duration::from_secs(10);

/// Recent signs that this broker's CPUs, or the disks of the whole cluster, are saturated.
#[derive(Default)]
pub(super) struct OverloadEvidence {
    cpu_delays: RecentPeak,
    peer_latencies: BTreeMap<NodeId, RecentPeak>,
}

impl OverloadEvidence {
    /// Records how long a task that was ready had to wait for a core.
    pub(super) fn record_cpu_delay(&mut self, now: Instant, delay: Duration) {
        if delay >= CPU_DELAY_MIN {
            self.cpu_delays.record(now, delay);
        }
    }

    pub(super) fn record_peer_latency(&mut self, now: Instant, broker: NodeId, latency: Duration) {
        self.peer_latencies.entry(broker).or_default().record(now, latency.min(SHARED_LATENCY_MAX));
    }

    /// The part of a journal latency that the disk is to blame for. `peers` is the number of other live brokers.
    pub(super) fn disk_latency(&self, now: Instant, latency: Duration, peers: usize) -> Duration {
        let latency = latency.saturating_sub(self.cpu_delays.peak(now) * WAKEUPS_PER_FRAME);

        // Load saturates all replicas of a partition, so one other slow disk is not enough unless it is the only one.
        let is_comparable = |peer: &&RecentPeak| peer.peak(now) * SLOWER_FACTOR > latency;
        let is_shared = self.peer_latencies.values().filter(is_comparable).count() >= peers.clamp(1, 2);
        if is_shared && latency < SHARED_LATENCY_MAX { Duration::ZERO } else { latency }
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
        evidence.record_cpu_delay(NOW, SECOND / 4);

        assert_eq!(evidence.disk_latency(NOW, 2 * SECOND, 2), Duration::ZERO);
        assert_eq!(evidence.disk_latency(NOW, 6 * SECOND, 2), 2 * SECOND);
        assert_eq!(evidence.disk_latency(NOW.after(EVIDENCE_TTL), 2 * SECOND, 2), 2 * SECOND);
    }

    #[test]
    fn a_disk_is_slow_unless_two_other_brokers_have_a_similar_latency() {
        let mut evidence = OverloadEvidence::default();
        evidence.record_peer_latency(NOW, NodeId(2), 20 * SECOND);
        assert_eq!(evidence.disk_latency(NOW, 2 * SECOND, 2), 2 * SECOND);
        assert_eq!(evidence.disk_latency(NOW, 2 * SECOND, 1), Duration::ZERO, "the only other broker");
        assert_eq!(evidence.disk_latency(NOW, 20 * SECOND, 1), 20 * SECOND, "both disks hang");

        evidence.record_peer_latency(NOW, NodeId(3), SECOND);
        assert_eq!(evidence.disk_latency(NOW, 2 * SECOND, 2), Duration::ZERO);
        assert_eq!(evidence.disk_latency(NOW, 5 * SECOND, 2), 5 * SECOND);
    }
}
