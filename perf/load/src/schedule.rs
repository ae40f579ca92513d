//! Computes the scheduled send time of each record in an open loop.

use std::time::Duration;

use super::random::Random;

/// The distribution of arrival times.
#[derive(
    Clone, Copy, PartialEq, Eq, Debug, Default, serde::Serialize, serde::Deserialize, clap::ValueEnum,
)]
#[serde(rename_all = "lowercase")]
pub enum Arrivals {
    /// Evenly spaced: one record every 1/rate seconds.
    Fixed,
    /// Exponential gaps, as from many independent users.
    #[default]
    Poisson,
}

impl std::fmt::Display for Arrivals {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Arrivals::Fixed => "fixed",
            Arrivals::Poisson => "poisson",
        })
    }
}

/// A rate that applies for a given duration.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Stage {
    /// Records per second over all producers, or 0 for a pause.
    pub records_per_s: f64,
    /// The duration of the stage.
    pub length: Duration,
}

/// Returns the mean rate when `stages` repeat for `length`.
#[must_use]
pub fn mean_rate(stages: &[Stage], length: Duration) -> f64 {
    let cycle: f64 = stages.iter().map(|s| s.length.as_secs_f64()).sum();
    let whole = length.as_secs_f64();
    if cycle <= 0.0 || whole <= 0.0 {
        return 0.0;
    }
    let records = |s: &Stage, seconds: f64| s.records_per_s * seconds;
    let per_cycle: f64 = stages.iter().map(|s| records(s, s.length.as_secs_f64())).sum();
    let mut left = whole % cycle;
    let mut sum = (whole / cycle).floor() * per_cycle;
    for stage in stages {
        let seconds = left.min(stage.length.as_secs_f64());
        sum += records(stage, seconds);
        left -= seconds;
    }
    sum / whole
}

/// The schedule parameters of one producer in an open loop.
#[derive(Clone, Debug)]
pub struct ScheduleSpec {
    /// Records per second if there are no stages. Must be positive.
    pub records_per_s: f64,
    /// A repeating sequence of rates, or empty for a constant rate. The first rate must be positive.
    pub stages: Vec<Stage>,
    /// Start time of the first stage, in `CLOCK_MONOTONIC` nanoseconds. Its rate also applies before that time.
    pub stages_ns: u64,
    /// Number of records per arrival, at least 1.
    pub together: u32,
    /// The distribution of arrival times.
    pub arrivals: Arrivals,
}

impl ScheduleSpec {
    /// Returns a constant-rate schedule with one record per arrival.
    #[must_use]
    pub fn steady(records_per_s: f64, arrivals: Arrivals) -> ScheduleSpec {
        ScheduleSpec { records_per_s, stages: Vec::new(), stages_ns: 0, together: 1, arrivals }
    }
}

/// A period with a constant arrival rate.
#[derive(Clone, Copy, Debug)]
struct RateSegment {
    /// Start time in nanoseconds, relative to the start of the schedule.
    start_ns: f64,
    /// Expected number of arrivals before this segment.
    before: f64,
    /// Mean time between arrivals. Infinite during a pause.
    gap_ns: f64,
    length_ns: f64,
}

/// An endless sequence of scheduled send times, in `CLOCK_MONOTONIC` nanoseconds. It is independent of actual sends,
/// so a producer that falls behind still gets every record with its original time.
///
/// Each arrival has a position, measured in *expected arrivals*. Fixed arrivals start between 0 and 1 and are exactly
/// 1 apart. Poisson arrivals have exponential gaps with mean 1. The rate segments convert positions to times.
#[derive(Clone, Debug)]
pub struct Schedule {
    start_ns: u64,
    shape: ScheduleSpec,
    /// The segment that contains the next arrival. `next_stage` is the index of the stage after it.
    leg: RateSegment,
    next_stage: usize,
    /// For fixed arrivals, the position of the first arrival. For Poisson arrivals, the position of the next arrival.
    /// Positions are measured in expected arrivals since the start.
    at: f64,
    moments: u64,
    /// The number of records already taken from the current arrival, which can consist of several records.
    taken: u32,
    /// Overrides the time of the next record; see [`Schedule::advance_within_batch`].
    held_ns: Option<u64>,
    random: Random,
}

impl Schedule {
    /// Creates a schedule that starts at `start_ns`.
    #[must_use]
    pub fn new(start_ns: u64, shape: ScheduleSpec, seed: u64) -> Schedule {
        assert!(shape.records_per_s > 0.0 && shape.together > 0, "an open loop has a rate");
        let mut random = Random::new(seed);
        // Start at a random phase, so that the fixed arrivals of different producers do not coincide.
        let at = match shape.arrivals {
            Arrivals::Fixed => random.unit(),
            Arrivals::Poisson => -random.unit().ln(),
        };
        let lead_ns = shape.stages_ns.saturating_sub(start_ns) as f64;
        let leg = match shape.stages.first() {
            None => RateSegment {
                start_ns: 0.0,
                before: 0.0,
                gap_ns: gap_ns(&shape, shape.records_per_s),
                length_ns: f64::INFINITY,
            },
            Some(first) => RateSegment {
                start_ns: 0.0,
                before: 0.0,
                gap_ns: gap_ns(&shape, first.records_per_s),
                length_ns: lead_ns,
            },
        };
        let mut schedule =
            Schedule { start_ns, shape, leg, next_stage: 0, at, moments: 0, taken: 0, held_ns: None, random };
        schedule.walk();
        schedule
    }

    /// Returns the position of the next arrival, measured as the expected number of arrivals since the start.
    fn position(&self) -> f64 {
        match self.shape.arrivals {
            // Compute the position from the arrival count, so that rounding errors do not accumulate.
            Arrivals::Fixed => self.at + self.moments as f64,
            Arrivals::Poisson => self.at,
        }
    }

    /// Advances to the rate segment that contains the next arrival.
    fn walk(&mut self) {
        let position = self.position();
        while position >= self.leg.before + self.leg.length_ns / self.leg.gap_ns {
            let stage = self.shape.stages[self.next_stage % self.shape.stages.len()];
            self.next_stage += 1;
            self.leg = RateSegment {
                start_ns: self.leg.start_ns + self.leg.length_ns,
                before: self.leg.before + self.leg.length_ns / self.leg.gap_ns,
                gap_ns: gap_ns(&self.shape, stage.records_per_s),
                length_ns: stage.length.as_nanos() as f64,
            };
        }
    }

    /// Returns the scheduled time of the next record.
    #[must_use]
    pub fn due_ns(&self) -> u64 {
        let ahead = self.leg.start_ns + (self.position() - self.leg.before) * self.leg.gap_ns;
        self.held_ns.unwrap_or(self.start_ns.saturating_add(ahead as u64))
    }

    /// Like [`Schedule::advance`], but the following record is due at the same time. Later records keep their times,
    /// so the rate does not depend on the lengths of batches.
    pub(super) fn advance_within_batch(&mut self) {
        let due_ns = self.due_ns();
        self.advance();
        self.held_ns = Some(due_ns);
    }

    /// Consumes the next record and advances to the one after it.
    pub fn advance(&mut self) {
        self.held_ns = None;
        self.taken += 1;
        if self.taken < self.shape.together {
            return;
        }
        self.taken = 0;
        self.moments += 1;
        if self.shape.arrivals == Arrivals::Poisson {
            self.at -= self.random.unit().ln();
        }
        self.walk();
    }
}

fn gap_ns(shape: &ScheduleSpec, records_per_s: f64) -> f64 {
    1e9 * f64::from(shape.together) / records_per_s
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the scheduled times of `n` records at `rate` per second.
    fn times(n: usize, rate: f64, arrivals: Arrivals, seed: u64) -> Vec<u64> {
        times_of(n, Schedule::new(1_000_000, ScheduleSpec::steady(rate, arrivals), seed))
    }

    fn times_of(n: usize, mut schedule: Schedule) -> Vec<u64> {
        (0..n)
            .map(|_| {
                let due = schedule.due_ns();
                schedule.advance();
                due
            })
            .collect()
    }

    #[test]
    fn fixed_arrivals_are_evenly_spaced_and_never_drift() {
        let t = times(300_001, 30_000.0, Arrivals::Fixed, 7);
        let span = t[300_000] - t[0];
        assert!(span.abs_diff(10_000_000_000) <= 1, "ten seconds' worth: {span}");
        assert!(t.windows(2).all(|w| (33_333..=33_334).contains(&(w[1] - w[0]))));
    }

    #[test]
    fn poisson_gaps_have_exponential_mean_and_deviation() {
        for seed in 0..5 {
            let t = times(100_001, 50_000.0, Arrivals::Poisson, seed);
            let gaps: Vec<f64> = t.windows(2).map(|w| (w[1] - w[0]) as f64).collect();
            let mean = gaps.iter().sum::<f64>() / gaps.len() as f64;
            let variance = gaps.iter().map(|g| (g - mean).powi(2)).sum::<f64>() / gaps.len() as f64;
            assert!((mean / 20_000.0 - 1.0).abs() < 0.02, "seed {seed}: mean gap {mean} ns");
            assert!((variance.sqrt() / mean - 1.0).abs() < 0.03, "seed {seed}: deviation equals the mean");
        }
    }

    #[test]
    fn same_seed_gives_the_same_schedule() {
        assert_eq!(times(1_000, 1e6, Arrivals::Poisson, 42), times(1_000, 1e6, Arrivals::Poisson, 42));
        assert_ne!(times(1_000, 1e6, Arrivals::Poisson, 42), times(1_000, 1e6, Arrivals::Poisson, 43));
    }

    /// Returns stages of 1,000/s for 1 s, a pause of 500 ms, and 10,000/s for 100 ms. They follow a 1 s lead-in at
    /// the first rate.
    fn bursts(arrivals: Arrivals, together: u32) -> ScheduleSpec {
        let stage = |records_per_s, ms| Stage { records_per_s, length: Duration::from_millis(ms) };
        let stages = vec![stage(1_000.0, 1_000), stage(0.0, 500), stage(10_000.0, 100)];
        ScheduleSpec { stages, stages_ns: 1_001_000_000, together, ..ScheduleSpec::steady(1_250.0, arrivals) }
    }

    #[test]
    fn stages_apply_their_rates_in_order_and_repeat() {
        for arrivals in [Arrivals::Fixed, Arrivals::Poisson] {
            let t = times_of(30_000, Schedule::new(1_000_000, bursts(arrivals, 1), 9));
            assert!(t.is_sorted());
            let within = |from_ms: u64, to_ms: u64| {
                let range = 1_000_000 + from_ms * 1_000_000..1_000_000 + to_ms * 1_000_000;
                t.iter().filter(|t| range.contains(t)).count() as f64
            };
            // The lead-in, then two cycles of 1.6 s.
            for (from, to, records) in [
                (0, 1_000, 1_000.0),
                (1_000, 2_000, 1_000.0),
                (2_500, 2_600, 1_000.0),
                (4_100, 4_200, 1_000.0),
            ] {
                let got = within(from, to);
                let slack = if arrivals == Arrivals::Fixed { 1.0 } else { 160.0 };
                assert!((got - records).abs() <= slack, "{arrivals} {from}..{to}: {got}");
            }
            assert_eq!(within(2_001, 2_500) + within(3_601, 4_100), 0.0, "nothing is due in a pause");
        }
    }

    #[test]
    fn grouped_records_share_a_send_time_and_keep_the_rate() {
        let shape = ScheduleSpec { together: 10, ..ScheduleSpec::steady(20_000.0, Arrivals::Fixed) };
        let t = times_of(20_000, Schedule::new(0, shape, 3));
        assert!(t.chunks(10).all(|c| c.iter().all(|due| due == &c[0])));
        assert!((990_000_000..=1_000_000_000).contains(&(t[19_999] - t[0])), "{}", t[19_999] - t[0]);
    }

    #[test]
    fn mean_rate_includes_whole_and_partial_cycles() {
        let stages = bursts(Arrivals::Fixed, 1).stages;
        assert_eq!(mean_rate(&stages, Duration::from_millis(1_600)), 1_250.0);
        assert_eq!(mean_rate(&stages, Duration::from_millis(2_600)), 3_000.0 / 2.6);
        assert_eq!(mean_rate(&[], Duration::from_secs(1)), 0.0);
    }
}
