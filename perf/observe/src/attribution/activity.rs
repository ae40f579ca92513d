//! A broker's activity during a time span. Adjacent spans can be merged without losing their peaks.

/// The default period of a CPU quota in Linux, Docker and Kubernetes.
const QUOTA_PERIOD_S: f64 = 0.1;

/// The busy fraction at which a core counts as saturated. Such a core leaves requests waiting in their sockets, where
/// the broker's stage timings do not measure them.
const SATURATED_SHARE: f64 = 0.9;

/// The seconds that Produce requests spent in the broker's processing stages, with related stages added together.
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
    /// Returns the time that requests spent after the local commit. It is also derived from the total, because the
    /// `acknowledge` stage omits this time for a request that spans cores.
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

/// The change in a broker's counters between two readings, called a *span*. Consecutive spans overlap slightly,
/// because the counters are already somewhat old when they are read.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct BrokerActivity {
    pub(super) start_s: f64,
    pub(super) end_s: f64,
    /// The longest time between two successful readings of the broker's counters.
    pub(super) reading_gap_s: f64,
    /// The time at which the counters that showed [`Self::longest_delay_s`] were read.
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
    /// The longest stall of any core between two readings of the counters, measured as the delay of its timers.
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

    /// Returns the duration of the slowest request or the longest core stall, whichever is greater.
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
        // Cap the pause at one quota period. The estimate can be too high, because the broker's other threads also
        // add to the throttled time.
        pause_s.min(ratio(self.clock_s, self.periods as f64).max(QUOTA_PERIOD_S))
    }

    /// Returns the maximum time that CPU throttling can have added to a single wait of `wait_s` seconds.
    pub(super) fn throttled_within(&self, wait_s: f64) -> f64 {
        self.throttle_pause_s() * (wait_s / QUOTA_PERIOD_S).ceil().min(self.throttled_periods as f64)
    }
}

fn ratio(part: f64, whole: f64) -> f64 {
    if whole > 0.0 { part / whole } else { 0.0 }
}
