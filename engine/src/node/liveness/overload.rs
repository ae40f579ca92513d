//! Distinguishes overload from a slow disk. Both raise the journal's latency, but moving leadership off an overloaded
//! broker only passes the load to the next one.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use base::{Instant, NodeId};

/// A commit needs its core about eight times, and a frame also waits for the commit before it.
const WAKEUPS_PER_FRAME: u32 = 16;

/// A disk is slow only if its latency is this many times that of other brokers. Equally loaded disks differ by less.
const SLOWER_FACTOR: u32 = 4;

/// Lower latencies are not reported to other brokers. They could neither explain a latency that counts as slow, nor
/// enlarge a replication window.
pub(super) const REPORTED_LATENCY_MIN: Duration = Duration::from_millis(125);

/// How long an observation counts. The stalls of saturated disks do not coincide exactly.
const EVIDENCE_TTL: Duration = Duration::from_secs(5);

/// Overload explains no more than this, so that a hung disk is always detected.
pub(super) const EXPLAINED_LATENCY_MAX: Duration = Duration::from_secs(10);

/// A step of the Raft voter can write an entry and replace the `quorum` file, which waits for the disk as often as this
/// many commits.
const COMMITS_PER_VOTER_STEP: u32 = 4;

/// A disk that has completed this many bytes within [`BUSY_TIME`] is working through a queue. Backpressure gives the
/// most loaded broker the whole queue, so the latencies of other brokers can be much lower.
const BUSY_BYTES_MIN: u64 = 512 * 1024;
const BUSY_TIME: Duration = Duration::from_millis(1_750);

/// A busy disk is slow only at this multiple of the usual latency, unless no other broker shows any sign of load.
const BUSY_FACTOR: u32 = 3;

/// Recent signs that this broker's CPUs, or the disks of the whole cluster, are saturated.
#[derive(Default)]
pub(super) struct OverloadEvidence {
    /// The longest wait for a core in each of the latest disk checks, newest first.
    cpu_delays: [Duration; 3],
    /// The recent totals of completed writes in each log directory, oldest first.
    written: BTreeMap<usize, VecDeque<(Instant, u64)>>,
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
        self.cpu_delays[0] = self.cpu_delays[0].max(delay);
    }

    /// Records a log directory's total of completed writes, and returns whether its disk is busy.
    pub(super) fn record_written(&mut self, now: Instant, directory: usize, total: u64) -> bool {
        let totals = self.written.entry(directory).or_default();
        totals.retain(|(at, _)| now.since(*at) < BUSY_TIME);
        totals.push_back((now, total));
        total.saturating_sub(totals[0].1) >= BUSY_BYTES_MIN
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
    pub(super) fn disk_latency(
        &self,
        now: Instant,
        latency: Duration,
        peers: usize,
        is_busy: bool,
    ) -> Duration {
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
        let is_loaded = |peer: &RecentPeak| peer.peak(now) * SLOWER_FACTOR * BUSY_FACTOR > latency;

        if is_shared {
            Duration::ZERO
        } else if is_busy && self.peer_latencies.values().any(is_loaded) {
            latency / BUSY_FACTOR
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
        assert_eq!(evidence.disk_latency(NOW, 3 * SECOND, 2, false), 2 * SECOND, "a single stall");

        evidence.begin_check();
        evidence.record_cpu_delay(SECOND);
        assert_eq!(evidence.disk_latency(NOW, 3 * SECOND, 2, false), Duration::ZERO);
        assert_eq!(evidence.disk_latency(NOW, 10 * SECOND, 2, false), 10 * SECOND);
    }

    #[test]
    fn a_disk_is_excused_only_while_it_completes_writes() {
        let (mut evidence, mut now) = (OverloadEvidence::default(), NOW);
        assert_eq!(evidence.disk_latency(NOW, 3 * SECOND, 2, true), 3 * SECOND, "the others are idle");

        evidence.record_peer_latency(NOW, NodeId(2), SECOND / 2);
        let seconds = [0, 1, 2, 2, 2, 2].map(|mib: u64| {
            now = now.after(SECOND / 2);
            let is_busy = evidence.record_written(now, 0, mib << 20);
            evidence.disk_latency(now, 3 * SECOND, 2, is_busy).as_secs()
        });

        assert_eq!(seconds, [3, 1, 1, 1, 1, 3]);
    }

    #[test]
    fn a_disk_is_slow_unless_most_other_brokers_have_a_similar_latency() {
        let mut evidence = OverloadEvidence::default();
        evidence.record_peer_latency(NOW, NodeId(2), 20 * SECOND);
        assert_eq!(evidence.disk_latency(NOW, 2 * SECOND, 2, false), 2 * SECOND);
        assert_eq!(evidence.disk_latency(NOW, 2 * SECOND, 1, false), Duration::ZERO, "the only other broker");
        assert_eq!(evidence.disk_latency(NOW, 20 * SECOND, 1, false), 20 * SECOND, "both disks hang");

        evidence.record_peer_latency(NOW, NodeId(3), SECOND);
        assert_eq!(evidence.disk_latency(NOW, 2 * SECOND, 2, false), Duration::ZERO);
        assert_eq!(evidence.disk_latency(NOW, 5 * SECOND, 2, false), 5 * SECOND);
        assert_eq!(evidence.disk_latency(NOW, 2 * SECOND, 8, false), 2 * SECOND, "one zone of three");
    }
}
