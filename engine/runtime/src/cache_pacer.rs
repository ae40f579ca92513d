//! Limits the CPU time that all record caches of a process spend on growing.
//!
//! The kernel zeroes each new page, which can cost a third of a busy shard's CPU. A low thread priority cannot limit
//! that: it has no effect across cgroups or autogroups, and it would also delay the release of memory under pressure.
//! The suppliers therefore measure their CPU time, and pause accordingly.

use std::time::{Duration, Instant};

use rustix::thread::{CpuSet, sched_getaffinity};
use rustix::time::{ClockId, clock_gettime};

/// The share of the shards' CPUs that growth may always use.
const BUSY_SHARE: f64 = 0.1;

/// What growth may use under the smallest quotas, in CPUs.
const BUSY_CPUS_MIN: f64 = 0.02;

/// Only idle time above this share of a CPU is spare. A saturated shard is also idle while it waits for the disk or
/// for its peers, and work in those gaps delays it.
const IDLE_RESERVE: f64 = 0.5;

/// The shortest time between samples of the load. An unused allowance is kept for as long.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(250);

/// The allowance that the suppliers of all shards share.
#[derive(Debug)]
pub(crate) struct GrowthPacer {
    /// The cgroup's quota, in CPUs.
    cpu_quota: Option<f64>,
    sample: Option<LoadSample>,
    busy_cpus: f64,
    spare_cpus: f64,
    /// The time up to which the allowance is spent.
    spent_until: Instant,
}

impl GrowthPacer {
    /// Creates the allowance for shards that run on `cpus` CPUs.
    pub(crate) fn new(cpus: usize, cpu_quota: Option<f64>) -> GrowthPacer {
        let busy_cpus = (BUSY_SHARE * cpu_quota.unwrap_or(f64::MAX).min(cpus as f64)).max(BUSY_CPUS_MIN);
        GrowthPacer { cpu_quota, busy_cpus, sample: None, spare_cpus: 0.0, spent_until: Instant::now() }
    }

    /// Measures the spare capacity, unless that was done recently.
    pub(crate) fn sample_load(&mut self) {
        if self.sample.as_ref().is_some_and(|sample| sample.at.elapsed() < SAMPLE_INTERVAL) {
            return;
        }

        let sample = LoadSample::read();
        if let Some(earlier) = &self.sample {
            self.spare_cpus = sample.spare_cpus_since(earlier, self.cpu_quota);
        }
        self.sample = Some(sample);
    }

    pub(crate) fn has_spare_cpu(&self) -> bool {
        self.spare_cpus > 0.0
    }

    /// Charges the CPU time that a supplier has used, and returns when that supplier may continue. Each charge queues
    /// behind the earlier ones, so the suppliers take turns.
    pub(crate) fn charge(&mut self, now: Instant, cpu_time: Duration) -> Instant {
        let earliest = now.checked_sub(SAMPLE_INTERVAL).unwrap_or(now);
        self.spent_until =
            self.spent_until.max(earliest) + cpu_time.div_f64(self.busy_cpus + self.spare_cpus);
        self.spent_until
    }
}

/// Cumulative CPU times.
#[derive(Debug)]
struct LoadSample {
    at: Instant,
    /// The idle seconds of each CPU that the process may use. Empty if they are unknown.
    idle: Vec<f64>,
    process: Duration,
}

impl LoadSample {
    fn read() -> LoadSample {
        let stat = std::fs::read_to_string("/proc/stat").unwrap_or_default();
        let cpus = sched_getaffinity(Some(rustix::process::getpid())).unwrap_or_else(|_| CpuSet::new());
        let ticks_per_second = rustix::param::clock_ticks_per_second() as f64;

        let idle = stat
            .lines()
            .filter_map(idle_ticks)
            .filter(|(cpu, _)| *cpu < CpuSet::MAX_CPU && cpus.is_set(*cpu))
            .map(|(_, ticks)| ticks as f64 / ticks_per_second)
            .collect();
        LoadSample { at: Instant::now(), idle, process: cpu_time(ClockId::ProcessCPUTime) }
    }

    fn spare_cpus_since(&self, earlier: &LoadSample, cpu_quota: Option<f64>) -> f64 {
        let seconds = (self.at - earlier.at).as_secs_f64();
        let idle_shares = self.idle.iter().zip(&earlier.idle).map(|(now, before)| (now - before) / seconds);
        let spare: f64 = idle_shares.map(|idle| idle.clamp(IDLE_RESERVE, 1.0) - IDLE_RESERVE).sum();

        // Under a quota, work on an idle CPU still takes time from the shards.
        let used = self.process.saturating_sub(earlier.process).as_secs_f64() / seconds;
        cpu_quota.map_or(spare, |quota| (quota * (1.0 - IDLE_RESERVE) - used).clamp(0.0, spare))
    }
}

/// Parses a CPU's line of `/proc/stat` into the CPU's number and the sum of its `idle` and `iowait` ticks.
fn idle_ticks(line: &str) -> Option<(usize, u64)> {
    let (cpu, times) = line.strip_prefix("cpu")?.split_once(' ')?;
    let ticks = times.split_whitespace().skip(3).take(2).filter_map(|ticks| ticks.parse::<u64>().ok());
    Some((cpu.parse().ok()?, ticks.sum()))
}

/// Reads the CPU time of this thread or process.
pub(crate) fn cpu_time(clock: ClockId) -> Duration {
    let time = clock_gettime(clock);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Counts the orders of 1 ms that each supplier fills in 100 simulated seconds, after an hour without orders.
    fn orders(suppliers: usize, quota: Option<f64>, spare_cpus: f64) -> Vec<usize> {
        let mut pacer = GrowthPacer { spare_cpus, ..GrowthPacer::new(suppliers, quota) };
        let start = Instant::now() + Duration::from_secs(3600);
        let mut turns = vec![(start, 0_usize); suppliers];
        while let Some(turn) = turns.iter_mut().min().filter(|turn| turn.0 < start + Duration::from_secs(100))
        {
            *turn = (pacer.charge(turn.0, Duration::from_millis(1)).max(turn.0), turn.1 + 1);
        }
        turns.iter().map(|turn| turn.1).collect()
    }

    #[test]
    fn each_supplier_gets_a_tenth_of_its_cpu_and_an_equal_part_of_the_spare_time() {
        for (suppliers, quota, spare_cpus, each) in [
            (1, None, 0.0, 10_000..10_050),
            (7, None, 0.0, 10_000..10_050),
            (100, Some(2.0), 0.0, 200..203),
            (1, Some(0.1), 0.0, 2_000..2_010),
            (2, None, 0.3, 25_000..25_100),
        ] {
            let counts = orders(suppliers, quota, spare_cpus);
            assert!(counts.iter().all(|count| each.contains(count)), "{counts:?}");
        }
    }

    #[test]
    fn only_mostly_idle_cpus_within_the_quota_are_spare() {
        let second = Duration::from_secs(1);
        let earlier = LoadSample { at: Instant::now(), idle: vec![0.0; 3], process: Duration::ZERO };
        let spare = |idle: &[f64], quota: Option<f64>| {
            let sample = LoadSample { at: earlier.at + second, idle: idle.to_vec(), process: second };
            sample.spare_cpus_since(&earlier, quota)
        };

        assert_eq!([spare(&[0.25; 3], None), spare(&[], Some(8.0))], [0.0; 2]);
        let quotas = [None, Some(8.0), Some(2.5), Some(1.0)];
        assert_eq!(quotas.map(|quota| spare(&[0.0, 0.75, 1.0], quota)), [0.75, 0.75, 0.25, 0.0]);
    }

    #[test]
    fn idle_time_includes_iowait_and_omits_the_total() {
        let lines = ["cpu  1 2 4 8 16 32", "cpu12 1 2 4 8 16 32", "ctxt 5"];
        assert_eq!(lines.map(idle_ticks), [None, Some((12, 24)), None]);
    }
}
