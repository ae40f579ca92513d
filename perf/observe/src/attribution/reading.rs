//! The admin endpoint's `/stages` page, and the change between two readings of it.

use std::collections::BTreeMap;

use serde::Deserialize;

use super::activity::{BrokerActivity, StageSeconds};

/// A broker's cumulative counters.
#[derive(Debug, Deserialize)]
pub(super) struct StagesPage {
    pub(super) node_id: i32,
    pub(super) cluster_id: Option<String>,
    incarnation: i64,
    cores: Vec<CoreCounters>,
    /// For each stage, request counts by the upper bound of their latency.
    produce_us: BTreeMap<String, BTreeMap<u64, u64>>,
    quota_throttled_requests: u64,
    cgroup: CgroupCounters,
}

#[derive(Debug, Deserialize)]
struct CoreCounters {
    /// The time since the core published its counters.
    age_s: f64,
    clock_s: f64,
    busy_s: f64,
    stalled_s: f64,
}

#[derive(Debug, Deserialize)]
struct CgroupCounters {
    cpu_limit: Option<f64>,
    memory_limit_bytes: Option<u64>,
    periods: u64,
    throttled_periods: u64,
    throttled_s: f64,
}

/// One reading of the `/stages` page, with the times at which it was requested and received.
#[derive(Debug)]
pub(super) struct StageReading {
    pub(super) requested_s: f64,
    pub(super) received_s: f64,
    pub(super) page: StagesPage,
}

impl StageReading {
    /// Returns the time up to which the counters in this reading are complete.
    pub(super) fn complete_until_s(&self) -> f64 {
        self.requested_s - self.page.cores.iter().map(|core| core.age_s).fold(0.0, f64::max)
    }

    pub(super) fn since(&self, earlier: &StageReading) -> BrokerActivity {
        let (now, before) = (&self.page, &earlier.page);
        let span = BrokerActivity {
            start_s: earlier.complete_until_s(),
            end_s: self.received_s,
            reading_gap_s: self.received_s - earlier.received_s,
            delay_read_s: self.received_s,
            restarted: now.incarnation != before.incarnation,
            cpu_limit: now.cgroup.cpu_limit,
            memory_limit_bytes: now.cgroup.memory_limit_bytes,
            ..BrokerActivity::default()
        };
        if span.restarted {
            return span;
        }
        let per_core = |of: fn(&CoreCounters) -> f64| {
            now.cores.iter().zip(&before.cores).map(move |(now, before)| of(now) - of(before))
        };
        let throttled_periods = now.cgroup.throttled_periods.saturating_sub(before.cgroup.throttled_periods);
        BrokerActivity {
            slowest: now.fold_requests(before, |slowest, seconds, _| slowest.max(seconds)),
            sum: now.fold_requests(before, |sum, seconds, count| sum + seconds * count as f64),
            clock_s: per_core(|core| core.clock_s).fold(0.0, f64::max),
            busy_s: per_core(|core| core.busy_s).fold(0.0, f64::max),
            busy_total_s: per_core(|core| core.busy_s).sum(),
            stall_s: per_core(|core| core.stalled_s).fold(0.0, f64::max),
            exceeded_client_quota: now.quota_throttled_requests > before.quota_throttled_requests,
            // Raise `periods` to at least `throttled_periods`, which can be higher because nested cgroups can each be
            // throttled in the same period.
            periods: now.cgroup.periods.saturating_sub(before.cgroup.periods).max(throttled_periods),
            throttled_periods,
            throttled_s: (now.cgroup.throttled_s - before.cgroup.throttled_s).max(0.0),
            ..span
        }
    }
}

impl StagesPage {
    /// For each stage, folds `step` over the histogram buckets that gained requests since `before`. `step` receives
    /// the accumulator, the bucket's latency in seconds and its number of new requests.
    fn fold_requests(&self, before: &StagesPage, step: fn(f64, f64, u64) -> f64) -> StageSeconds {
        let stage = |name: &str| {
            let earlier = before.produce_us.get(name);
            self.produce_us.get(name).into_iter().flatten().fold(0.0, |folded, (us, count)| {
                match count.saturating_sub(earlier.and_then(|buckets| buckets.get(us)).copied().unwrap_or(0))
                {
                    0 => folded,
                    added => step(folded, *us as f64 / 1e6, added),
                }
            })
        };
        StageSeconds {
            queue: stage("parse") + stage("append") + stage("commit"),
            disk: stage("journal") + stage("flush"),
            acknowledge: stage("acknowledge"),
            total: stage("total"),
        }
    }
}
