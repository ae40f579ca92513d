//! A broker's activity during a time span. Adjacent spans can be merged without losing their peaks.

/// The default period of a CPU quota in Linux, Docker and Kubernetes.
const QUOTA_PERIOD_S: f64 = 0.1;

/// A core that is this busy leaves requests in their sockets, where no stage measures them.
const SATURATED_SHARE: f64 = 0.9;

/// Seconds that Produce requests spent in groups of stages.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct StageSeconds {
    /// The `parse`, `append` and `commit` stages.
    pub(super) queue: f64,
    /// The `journal` and `flush` stages.
    pub(super) disk: f64,
    pub(super) acknowledge: f64,
    pub(super) total: f64,
}

impl StageSeconds {
    /// Returns the time after the local commit. The `acknowledge` stage omits this time for a request that spans
    /// cores.
    pub(super) fn after_commit(&self) -> f64 {
        self.acknowledge.max(self.total - self.queue - self.disk)
    }

    fn combine(self, other: Self, with: fn(f64, f64) -> f64) -> Self {
        Self {
            queue: with(self.queue, other.queue),
            disk: with(self.disk, other.disk),
            acknowledge: with(self.acknowledge, other.acknowledge),
            total: with(self.total, other.total),
        }
    }
}

/// The change in a broker's counters. Consecutive spans overlap by the age of the counters when they were read.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct BrokerActivity {
    pub(super) start_s: f64,
    pub(super) end_s: f64,
    /// The longest time between two successful readings.
    pub(super) reading_gap_s: f64,
    /// The time of the reading that showed [`Self::longest_delay_s`].
    pub(super) delay_read_s: f64,
    pub(super) restarted: bool,
    /// The longest time that any request spent in each group of stages.
    pub(super) slowest: StageSeconds,
    /// The total time that all requests spent in each group of stages.
    pub(super) sum: StageSeconds,
    /// The time that the counters cover, on the broker's clock.
    pub(super) clock_s: f64,
    /// CPU time of the busiest core.
    pub(super) busy_s: f64,
    /// CPU time of all cores.
    pub(super) busy_total_s: f64,
    /// The longest delay of a core's timers between two readings.
    pub(super) stall_s: f64,
    pub(super) exceeded_client_quota: bool,
    pub(super) cpu_limit: Option<f64>,
    pub(super) memory_limit_bytes: Option<u64>,
    pub(super) periods: u64,
    pub(super) throttled_periods: u64,
    /// The time for which the CPU quota throttled the broker, summed over CPUs.
    pub(super) throttled_s: f64,
}

impl BrokerActivity {
    pub(super) fn merge(self, later: Self) -> Self {
        let slower = if later.longest_delay_s() > self.longest_delay_s() { &later } else { &self };
        Self {
            start_s: self.start_s,
            end_s: later.end_s,
            reading_gap_s: self.reading_gap_s.max(later.reading_gap_s),
            delay_read_s: slower.delay_read_s,
            restarted: self.restarted || later.restarted,
            slowest: self.slowest.combine(later.slowest, f64::max),
            sum: self.sum.combine(later.sum, |a, b| a + b),
            clock_s: self.clock_s + later.clock_s,
            busy_s: self.busy_s + later.busy_s,
            busy_total_s: self.busy_total_s + later.busy_total_s,
            stall_s: self.stall_s.max(later.stall_s),
            exceeded_client_quota: self.exceeded_client_quota || later.exceeded_client_quota,
            cpu_limit: self.cpu_limit.into_iter().chain(later.cpu_limit).reduce(f64::min),
            memory_limit_bytes: self.memory_limit_bytes.into_iter().chain(later.memory_limit_bytes).min(),
            periods: self.periods.saturating_add(later.periods),
            throttled_periods: self.throttled_periods.saturating_add(later.throttled_periods),
            throttled_s: self.throttled_s + later.throttled_s,
        }
    }

    /// The longest request or stall.
    pub(super) fn longest_delay_s(&self) -> f64 {
        self.slowest.total.max(self.stall_s)
    }

    pub(super) fn busy_share(&self) -> f64 {
        ratio(self.busy_s, self.clock_s)
    }

    pub(super) fn is_saturated(&self) -> bool {
        self.busy_share() >= SATURATED_SHARE
    }

    /// The mean number of Produce requests inside the broker, by Little's law.
    pub(super) fn requests_in_flight(&self) -> f64 {
        ratio(self.sum.total, self.clock_s)
    }

    /// The mean time for which a core was paused in a throttled period.
    pub(super) fn throttle_pause_s(&self) -> f64 {
        let active_cores = ratio(self.busy_total_s, self.busy_s).max(1.0);
        let pause_s = ratio(self.throttled_s / active_cores, self.throttled_periods as f64);
        // Threads other than the cores add to the throttled time, but no pause outlasts its period.
        pause_s.min(ratio(self.clock_s, self.periods as f64).max(QUOTA_PERIOD_S))
    }

    /// The most that throttling can have added to one wait of `wait_s`.
    pub(super) fn throttled_within(&self, wait_s: f64) -> f64 {
        self.throttle_pause_s() * (wait_s / QUOTA_PERIOD_S).ceil().min(self.throttled_periods as f64)
    }
}

fn ratio(part: f64, whole: f64) -> f64 {
    if whole > 0.0 { part / whole } else { 0.0 }
}
