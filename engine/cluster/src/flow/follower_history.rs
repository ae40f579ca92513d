//! Judges a follower broker from periodic samples of all streams to it.
//!
//! Backpressure gives the slower of two followers the whole queue, even if it is only slightly slower. Lag therefore
//! says nothing about their speeds. Both receive the same bytes, so the share of time in which each is busy does.

use std::time::Duration;

use base::Instant;

/// How often each core samples its streams. All cores of a broker do so at the same times.
pub const SAMPLE_INTERVAL: Duration = Duration::from_millis(50);

/// The time over which samples are counted. It covers a few batches of 1 MB on a slow link.
const PERIOD: Duration = Duration::from_secs(2);

/// A follower with fewer bytes in flight counts as idle, because light producers always keep some in flight.
const BUSY_BYTES_MIN: usize = 16 * 1024;

/// A follower has ample spare capacity if it is busy for at most this share of each period, and half of it on average.
/// A leader sees only its own part of the follower's work.
const IDLE_SHARE: f64 = 0.2;

/// A state counts as permanent if it holds for this share of a period.
const PERMANENT_SHARE: f64 = 0.8;

/// A follower gains by itself if it copies this multiple of what is produced.
const GAIN_MIN: f64 = 1.15;

/// The rate of paced producers, relative to the catch-up rate. A backlog of one second then takes three to copy.
const PACED_SHARE: f64 = 2.0 / 3.0;

/// A saturated follower is far slower than the ISR if producers reached this multiple of its rate without it. The
/// value is below `1 / IDLE_SHARE`, so that a follower is not helped back into the ISR only to be removed again.
const FAR_SLOWER: f64 = 4.0;

/// How long the rate at which a follower was busy is remembered.
const BUSY_RATE_TTL: Duration = Duration::from_mins(10);

/// A follower that copies fewer bytes per second counts as stalled. Producers do not wait for it.
const CATCH_UP_RATE_MIN: f64 = 64.0 * 1024.0;

/// The state of one core's streams to a follower broker.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct FollowerSample {
    /// The bytes of unacknowledged requests.
    pub in_flight: usize,
    /// Batches wait because a stream's window is full, or its requests are delayed.
    pub is_blocked: bool,
    /// An unthrottled replica outside the ISR has batches waiting.
    pub is_catching_up: bool,
    /// The bytes of catch-up requests that the follower has accepted since the previous sample.
    pub copied: usize,
    /// The bytes of all requests that the follower has responded to since the previous sample.
    pub drained: usize,
    /// The `acks=all` bytes since the previous sample, for partitions whose ISR lacks the follower.
    pub produced: usize,
    /// The journal latency that the follower has reported since the previous sample.
    pub commit_time: Duration,
}

/// What the last whole period showed about a follower broker.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub struct FollowerVerdict {
    /// For how long in-sync batches have been waiting for the follower.
    pub saturated_for: Duration,
    /// For how long the follower has had ample spare capacity.
    pub idle_for: Duration,
    /// The bytes of the requests that the follower responded to.
    pub drained: usize,
    /// The highest journal latency that the follower has reported, also after that period.
    pub commit_time: Duration,
    /// The bytes per second to which producers must slow down so that the follower catches up.
    pub pace: Option<f64>,
    /// The pace would cost the producers most of their throughput.
    pub is_pace_excessive: bool,
}

impl FollowerVerdict {
    /// Whether the follower is neither stalled nor far slower than `other`.
    #[must_use]
    pub fn keeps_up_with(&self, other: &FollowerVerdict) -> bool {
        let drained = self.drained as f64;
        drained >= CATCH_UP_RATE_MIN * PERIOD.as_secs_f64() && drained * FAR_SLOWER >= other.drained as f64
    }
}

/// Counts the sample intervals in which any core saw a state.
#[derive(Clone, Copy, Debug, Default)]
struct Intervals {
    count: u32,
    last: Option<u64>,
}

impl Intervals {
    fn record(&mut self, interval: u64, holds: bool) {
        if holds && self.last < Some(interval) {
            (self.count, self.last) = (self.count + 1, Some(interval));
        }
    }
}

#[derive(Debug, Default)]
struct Period {
    start: Option<Instant>,
    sampled: Intervals,
    busy: Intervals,
    blocked: Intervals,
    catching_up: Intervals,
    /// The bytes in flight on all cores that have sampled the current interval.
    in_flight: usize,
    copied: usize,
    drained: usize,
    produced: usize,
    commit_time: Duration,
}

impl Period {
    fn share(&self, intervals: Intervals) -> f64 {
        f64::from(intervals.count) / f64::from(self.sampled.count)
    }
}

/// The samples of one follower broker, from all cores of the leader.
#[derive(Debug, Default)]
pub struct FollowerHistory {
    period: Period,
    verdict: FollowerVerdict,
    /// The producers' bytes per second in the last period without pacing.
    unpaced_rate: f64,
    /// When a period last found the follower busy, and the most bytes that it drained in such a period.
    busy_peak: Option<(Instant, usize)>,
    /// The moving average of the share of time in which the follower was busy, capped at [`IDLE_SHARE`].
    busy_mean: f64,
}

impl FollowerHistory {
    /// Adds one core's sample.
    pub fn record(&mut self, sample: FollowerSample, now: Instant) -> FollowerVerdict {
        let elapsed = now.since(*self.period.start.get_or_insert(now));
        if elapsed >= PERIOD {
            self.judge(elapsed, now);
            self.period = Period { start: Some(now), ..Period::default() };
        }

        let (period, interval) = (&mut self.period, now.0 / SAMPLE_INTERVAL.as_nanos() as u64);
        if period.sampled.last < Some(interval) {
            period.in_flight = 0;
        }
        period.in_flight += sample.in_flight;
        period.copied += sample.copied;
        period.drained += sample.drained;
        period.produced += sample.produced;
        period.commit_time = period.commit_time.max(sample.commit_time);
        self.verdict.commit_time = self.verdict.commit_time.max(sample.commit_time);

        period.sampled.record(interval, true);
        period.busy.record(interval, period.in_flight >= BUSY_BYTES_MIN);
        period.blocked.record(interval, sample.is_blocked);
        period.catching_up.record(interval, sample.is_catching_up);
        self.verdict
    }

    /// A throttled volume is fast right up to its limit. A follower that was busy at a similar rate therefore has no
    /// spare capacity, however idle it is now.
    fn has_spare_capacity(&mut self, now: Instant) -> bool {
        let peak = self.busy_peak.filter(|(at, _)| now.since(*at) < BUSY_RATE_TTL).map(|(_, bytes)| bytes);
        let (drained, busy) = (self.period.drained, self.period.share(self.period.busy));
        self.busy_mean = self.busy_mean.midpoint(busy.min(IDLE_SHARE));

        if busy > IDLE_SHARE {
            self.busy_peak = Some((now, drained.max(peak.unwrap_or(0))));
            return false;
        }

        // A far lower peak was due to a stall.
        let similar = drained as f64 / FAR_SLOWER..drained as f64 * FAR_SLOWER;
        self.busy_mean <= IDLE_SHARE / 2.0 && peak.is_none_or(|peak| !similar.contains(&(peak as f64)))
    }

    fn judge(&mut self, elapsed: Duration, now: Instant) {
        let is_idle = self.has_spare_capacity(now);
        let (period, verdict) = (&self.period, &mut self.verdict);
        let is_blocked = period.share(period.blocked) >= PERMANENT_SHARE;
        let is_catching_up = period.share(period.catching_up) >= PERMANENT_SHARE;

        // Catch-up saturates a follower of any speed.
        let is_saturated = is_blocked && period.share(period.catching_up) <= IDLE_SHARE;
        let extend = |time, holds| if holds { time + PERIOD } else { Duration::ZERO };
        verdict.saturated_for = extend(verdict.saturated_for, is_saturated);
        (verdict.drained, verdict.commit_time) = (period.drained, period.commit_time);
        verdict.idle_for = extend(verdict.idle_for, is_idle);

        let [copied, produced] =
            [period.copied, period.produced].map(|bytes| bytes as f64 / elapsed.as_secs_f64());
        if verdict.pace.is_none() || verdict.is_pace_excessive {
            self.unpaced_rate = produced;
        }
        let needs_pace = verdict.pace.is_some() || copied < produced * GAIN_MIN;
        verdict.pace =
            (is_catching_up && needs_pace && copied >= CATCH_UP_RATE_MIN).then_some(copied * PACED_SHARE);
        verdict.is_pace_excessive = is_blocked && copied * FAR_SLOWER < self.unpaced_rate;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the verdict after 6 s. `sample` receives the numbers of the interval and the core.
    fn judge(cores: u32, sample: impl Fn(u32, u32) -> FollowerSample) -> FollowerVerdict {
        let (mut history, mut verdict) = (FollowerHistory::default(), FollowerVerdict::default());
        for interval in 0..=120 {
            for core in 0..cores {
                verdict =
                    history.record(sample(interval, core), Instant(0).after(SAMPLE_INTERVAL * interval));
            }
        }
        verdict
    }

    fn catching_up(copied: usize, produced: usize) -> FollowerSample {
        FollowerSample {
            in_flight: 1 << 20,
            is_blocked: true,
            is_catching_up: true,
            copied,
            drained: copied,
            produced,
            commit_time: Duration::ZERO,
        }
    }

    #[test]
    fn a_follower_is_idle_only_if_all_cores_together_leave_it_idle() {
        let in_turn = |interval, core| FollowerSample {
            in_flight: if interval % 10 == core { 1 << 20 } else { 1000 },
            ..FollowerSample::default()
        };

        assert_eq!([1, 2, 5, 10].map(|cores| judge(cores, in_turn).idle_for.as_secs()), [6, 0, 0, 0]);
    }

    #[test]
    fn a_follower_is_not_idle_near_a_rate_at_which_it_was_busy() {
        let idle_seconds = |busy_at| {
            let sample = |interval, _| {
                let (in_flight, drained) = if interval < 40 { (1 << 20, busy_at) } else { (0, 1000) };
                FollowerSample { in_flight, drained, ..FollowerSample::default() }
            };
            judge(1, sample).idle_for.as_secs()
        };

        assert_eq!([0, 700, 1100, 3000, 5000].map(idle_seconds), [4, 0, 0, 0, 4]);
    }

    #[test]
    fn only_in_sync_traffic_saturates_a_follower() {
        let in_sync = FollowerSample { is_catching_up: false, ..catching_up(0, 0) };

        assert_eq!(judge(1, |_, _| in_sync).saturated_for.as_secs(), 6);
        assert_eq!(judge(1, |_, _| catching_up(1 << 20, 0)).saturated_for.as_secs(), 0);
    }

    #[test]
    fn producers_are_paced_only_for_a_follower_that_progresses_without_gaining() {
        let pace = |copied, produced| {
            let verdict = judge(3, |_, _| catching_up(copied, produced));
            verdict.pace.map(|pace| (pace.round(), verdict.is_pace_excessive))
        };

        assert_eq!(pace(100_000, 80_000), None);
        assert_eq!(pace(100_000, 100_000), Some((4e6, false)));
        assert_eq!(pace(100_000, 300_000), Some((4e6, false)));
        assert_eq!(pace(100_000, 2_000_000), Some((4e6, true)));
        assert_eq!(pace(0, 100_000), None);
    }

    #[test]
    fn pacing_lasts_until_the_follower_has_caught_up() {
        let paced = |interval, _| catching_up(90_000, if interval < 40 { 90_000 } else { 60_000 });
        let ended =
            |interval, core| if interval < 80 { paced(interval, core) } else { FollowerSample::default() };

        assert!(judge(1, paced).pace.is_some());
        assert_eq!(judge(1, ended).pace, None);
    }
}
