//! Judges the follower brokers of one leader, from periodic samples of all its streams.
//!
//! `docs/tuning.md` states the policy. Backpressure gives the slower of two followers the whole queue,
//! even if it is only slightly slower. A longer acknowledgement time therefore counts only if the other follower could
//! carry much more.
//!
//! A leader sees only its own share of a follower, which other leaders and the follower's own producers can squeeze.
//! Leaders therefore exchange the rates of saturated followers, and judge each by its highest.

use std::collections::BTreeMap;
use std::time::Duration;

use base::{Bug, Instant, NodeId, planted};
use metadata::config::LivenessSettings;

use super::probation::Probation;

/// How often each core samples its streams. All cores of a broker do so at the same times.
pub const SAMPLE_INTERVAL: Duration = Duration::from_millis(50);

/// How often followers are judged.
const PERIOD: Duration = Duration::from_secs(1);

/// A queue or a difference counts once it has lasted for the default `replica.lag.time.max.ms`.
const LASTING_PERIODS: u32 = LivenessSettings::REPLICA_LAG_DEFAULT.as_secs() as u32;

/// Kafka's default `replica.lag.time.max.ms`.
const RESPONDING_LAG_MAX: Duration = Duration::from_secs(30);

/// Requests queue if they take this long beyond the round trip.
const QUEUED_TIME_MIN: Duration = Duration::from_millis(30);

/// Fewer bytes than this show nothing, whether they are in flight, or rejected or copied in a period. Light producers always
/// keep a few bytes in flight. In a cluster that carries a megabyte per second, the last lagging partition copies little more.
const SIGNIFICANT_BYTES: f64 = 16.0 * 1024.0;

/// Two queues are alike unless one takes this many times as long as the other.
const QUEUE_RATIO: f64 = 5.0;

/// A follower is far slower if another follower, whose queue is not alike, could carry this many times its rate.
const HEADROOM: f64 = 2.0;

/// A steady load keeps even a fast follower busy all the time, so only this ratio of queues shows its headroom. Just below
/// its limit, a follower can still respond 20 times sooner than a saturated one.
const NEVER_IDLE_RATIO: f64 = 25.0;

/// A broker is the busier leader if it sends this multiple. Backpressure holds every leader to the rate of a narrow link,
/// whereas twice the leaderships on an equal link give up to twice the rate.
const BUSIER_FACTOR: f64 = 1.5;

/// A follower gains by itself if it copies this multiple of what is produced.
const GAIN_MIN: f64 = 1.15;

/// The rate of paced producers, relative to the catch-up rate. A backlog of one second then takes three to copy. It is
/// also the share of the load that a follower must carry to be worth that.
const PACED_SHARE: f64 = 2.0 / 3.0;

/// Pacing hides the demand, so it lapses for one period after this many.
const PACED_PERIODS_MAX: u32 = 8;

/// How long a follower may lag if it keeps responding. A limit below the default applies to every follower.
#[must_use]
pub fn responding_lag_max(lag_max: Duration) -> Duration {
    if lag_max < LivenessSettings::REPLICA_LAG_DEFAULT { lag_max } else { lag_max.max(RESPONDING_LAG_MAX) }
}

/// The state of one core's streams to a follower broker.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct FollowerSample {
    /// The bytes of unacknowledged requests.
    pub in_flight: usize,
    /// The bytes of all requests that the follower has accepted since the previous sample, at least in part.
    pub drained: usize,
    /// The bytes of the other requests that it has responded to.
    pub rejected: usize,
    /// The bytes of catch-up requests that the follower has accepted since the previous sample.
    pub copied: usize,
    /// The `acks=all` bytes since the previous sample, for partitions whose ISR lacks the follower.
    pub produced: usize,
    /// An unthrottled replica outside the ISR has batches waiting, and may join once it has them.
    pub is_catching_up: bool,
    /// The follower is on probation after a full disk or a hung shard, so it may not join yet.
    pub is_on_probation: bool,
    /// The longest time that a stream has been waiting for any response.
    pub silence: Duration,
}

/// What one leader gets from a follower whose requests queue.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SaturatedRate {
    /// The acknowledged bytes per second.
    pub bytes_per_second: u64,
    /// The mean time until an acknowledgement.
    pub ack_millis: u64,
}

/// Another leader's [rate](FollowerVerdict::saturated_rate) for one of its followers.
#[derive(Clone, Copy, Debug)]
pub struct RateReport {
    /// What the leader gets from the follower.
    pub rate: SaturatedRate,
    /// The leader's followers lag behind `acks=1` records.
    pub has_backlog: bool,
    /// When the report expires.
    pub until: Instant,
}

/// What the latest periods showed about a follower broker.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub struct FollowerVerdict {
    /// The follower must leave the ISRs that can do without it, and stay out.
    pub is_far_slower: bool,
    /// In-sync batches are queueing, on average for at least half as long as those of any other follower.
    pub is_queueing: bool,
    /// They have been for several periods, while another follower acknowledges a similar load much sooner.
    pub is_slowest: bool,
    /// What the follower carries for this leader, if its requests queue.
    pub saturated_rate: Option<SaturatedRate>,
    /// The follower could not stay in sync unless producers gave up much of their throughput.
    pub is_outgrown: bool,
    /// The bytes per second to which producers must slow down so that the follower catches up.
    pub pace: Option<f64>,
}

/// The samples of one follower in the current period.
#[derive(Debug, Default)]
struct Period {
    in_flight: usize,
    drained: usize,
    rejected: usize,
    copied: usize,
    produced: usize,
    silence: Duration,
    is_on_probation: bool,
    /// The intervals in which the follower was catching up, and those in which requests were in flight.
    catching_up: Intervals,
    busy: Intervals,
}

/// Counts sample intervals, each once however many cores report it.
#[derive(Clone, Copy, Debug, Default)]
struct Intervals {
    count: u32,
    last: Option<u64>,
}

impl Intervals {
    fn include(&mut self, now: Instant) {
        let interval = Some(now.0 / SAMPLE_INTERVAL.as_nanos() as u64);
        if self.last < interval {
            *self = Intervals { count: self.count + 1, last: interval };
        }
    }
}

/// How a follower did in the latest period. Rates are in bytes per second, and smoothed because batches can be large.
#[derive(Clone, Copy, Debug, Default)]
struct Performance {
    drained: f64,
    copied: f64,
    produced: f64,
    /// The drain rate over several periods. A fast follower gets its batches long before a slow one.
    load: f64,
    /// The highest drain rate that another leader reports.
    elsewhere: f64,
    /// The highest rate that the follower reports as a leader, unless the queue is on this link alone. It includes catch-up copies.
    as_leader: f64,
    /// The mean time until an acknowledgement, in seconds and without the round trip.
    ack_time: f64,
    round_trip: Duration,
    has_responded: bool,
    /// The share of the time in which requests were in flight.
    busy_share: f64,
    /// The follower rejected most of the batches that it was sent.
    is_rejecting: bool,
    is_catching_up: bool,
    is_on_probation: bool,
    /// The number of consecutive periods in which requests queued.
    queued_periods: u32,
    saturated_periods: u32,
    /// The follower's queue as a share of this leader's longest, over several periods.
    queue_share: f64,
    /// The highest rate since the follower was last saturated for long.
    peak: f64,
    /// The follower has been saturated for long, so `peak` is its capacity. A brief queue can have other causes.
    is_capacity_known: bool,
}

impl Performance {
    fn update(&mut self, period: &Period, elapsed: Duration) {
        let rate = |bytes: usize| bytes as f64 / elapsed.as_secs_f64();
        let intervals = elapsed.div_duration_f64(SAMPLE_INTERVAL);
        self.drained = self.drained.midpoint(rate(period.drained));
        self.copied = self.copied.midpoint(rate(period.copied));
        self.produced = self.produced.midpoint(rate(period.produced));
        self.load += (rate(period.drained) - self.load) / f64::from(LASTING_PERIODS);
        self.has_responded = period.silence < PERIOD;
        self.is_rejecting = period.rejected as f64 > SIGNIFICANT_BYTES.max(period.drained as f64);
        self.is_catching_up = f64::from(period.catching_up.count) > intervals / 2.0;
        self.is_on_probation = period.is_on_probation;
        self.busy_share = f64::from(period.busy.count) / intervals;

        // By Little's law, which also covers requests that have no response yet. It fails if the period's only request has
        // just been sent.
        let in_flight = period.in_flight as f64 / intervals;
        let completed = period.drained + period.rejected;
        let has_just_sent = completed == 0 && self.has_responded;
        let wait =
            if has_just_sent { period.silence.as_secs_f64() } else { in_flight / rate(completed.max(1)) };
        self.ack_time = (wait - self.round_trip.as_secs_f64()).max(0.0);

        let is_queued = in_flight >= SIGNIFICANT_BYTES && self.ack_time >= QUEUED_TIME_MIN.as_secs_f64();
        self.queued_periods = if is_queued { self.queued_periods + 1 } else { 0 };
    }

    /// Learns the capacity. A queue shows it only if it is not far shorter than the `longest`, because even a fast follower
    /// needs some time for a large batch.
    fn update_capacity(&mut self, longest: f64) {
        let is_saturated = self.queued_periods > 0 && self.ack_time * QUEUE_RATIO > longest;
        self.saturated_periods = if is_saturated { self.saturated_periods + 1 } else { 0 };

        let share = if self.queued_periods > 0 { self.ack_time / longest.max(self.ack_time) } else { 0.0 };
        self.queue_share += (share - self.queue_share) / f64::from(LASTING_PERIODS);

        self.peak = self.peak.max(self.drained);
        if self.saturated_periods >= LASTING_PERIODS {
            (self.peak, self.is_capacity_known) = (self.drained, true);
        }
    }

    fn is_in_sync(&self) -> bool {
        self.produced * HEADROOM <= self.load
    }

    /// Whether this follower acknowledges a similar load much sooner than `slow`.
    fn responds_sooner_than(&self, slow: &Performance) -> bool {
        slow.queued_periods > 0
            && self.ack_time * QUEUE_RATIO <= slow.ack_time
            && self.load * HEADROOM >= slow.load.max(slow.elsewhere)
            && self.is_in_sync()
    }

    /// Whether this follower accepts a load that is similar to that of `slow`.
    fn accepts_load_of(&self, slow: &Performance) -> bool {
        !self.is_rejecting && self.has_responded && self.is_in_sync() && self.load * HEADROOM >= slow.load
    }

    /// Whether this follower has carried much more than the saturated follower `slow` carries for any leader, itself
    /// included.
    fn outperforms(&self, slow: &Performance) -> bool {
        self.peak > slow.drained.max(slow.elsewhere).max(slow.as_leader) * HEADROOM
    }
}

#[derive(Debug, Default)]
struct Follower {
    period: Period,
    performance: Performance,
    /// The periods in a row in which the follower was far slower than another.
    slower_periods: f64,
    /// What other leaders report about this follower, by leader.
    reported_rates: BTreeMap<NodeId, RateReport>,
    /// What this broker reports about its own followers, by follower.
    sent_rates: BTreeMap<NodeId, RateReport>,
    probation: Probation,
    on_probation_since: Option<Instant>,
    paced_periods: u32,
    /// The bytes per second that the follower would have to carry in the ISR, as of the last period without pacing.
    demand: f64,
    verdict: FollowerVerdict,
}

impl Follower {
    /// A queue at the follower delays all leaders alike. If another leader waits far less, the queue is on this link.
    fn apply_reports(&mut self, now: Instant) {
        self.reported_rates.retain(|_, report| now < report.until && !planted(Bug::IgnoreOtherLeaders));
        self.sent_rates.retain(|_, report| now < report.until);

        let ack_millis = self.performance.ack_time * 1e3;
        let rates = self.reported_rates.values().map(|report| report.rate);
        let alike = rates.filter(|rate| rate.ack_millis as f64 * QUEUE_RATIO > ack_millis);
        self.performance.elsewhere = alike.map(|rate| rate.bytes_per_second).max().unwrap_or(0) as f64;

        // The follower's own load cannot explain a queue on this link. Without a report, there may be no other leader.
        let is_on_this_link = !self.reported_rates.is_empty() && self.performance.elsewhere == 0.0;
        let sent = self.sent_rates.values().map(|report| report.rate.bytes_per_second);
        self.performance.as_leader = if is_on_this_link { 0.0 } else { sent.max().unwrap_or(0) as f64 };
    }

    /// Whether this broker replicates much more than the leader that judges it. Nothing limits `acks=1` records, so they fill its
    /// link and delay its responses. Moving them would only saturate the other brokers.
    fn is_busier_leader(&self, followers: &[Performance]) -> bool {
        let backlogged = self.sent_rates.values().filter(|report| report.has_backlog);
        let sent: u64 = backlogged.map(|report| report.rate.bytes_per_second).sum();
        let own: f64 = followers.iter().map(|follower| (follower.drained - follower.copied).max(0.0)).sum();
        sent as f64 > own * BUSIER_FACTOR && !planted(Bug::BlameBusiestLeader)
    }

    fn compare(&mut self, others: &[Performance], lag_max: Duration, now: Instant) {
        let is_excused = self.is_busier_leader(others) && !self.verdict.is_far_slower;
        let own = self.performance;
        let faster = || others.iter().filter(|other| other.responds_sooner_than(&own));

        // Catch-up saturates a follower of any speed, so a queue alone does not mark it.
        let is_suspect = !own.is_catching_up || self.verdict.is_far_slower;

        // A slow follower releases producers in bursts, which take a fast follower some time too. Its idle time then shows
        // its headroom. At half its capacity, each of n leaders finds it busy for 1 / (n + 1) of the time. A single leader
        // allows no more than two would, because a throttled volume takes a burst at far more than its steady rate.
        let leaders = self.reported_rates.len() + 1;
        let busy_share_max = 1.0 / (leaders.max(2) + 1) as f64;
        let seems_faster = |other: &Performance| {
            other.ack_time * NEVER_IDLE_RATIO <= own.ack_time
                || other.busy_share <= busy_share_max && !planted(Bug::IgnoreIdleFollower)
        };
        let has_headroom = |other: &Performance| {
            other.outperforms(&own)
                || is_suspect && !other.is_capacity_known && seems_faster(other)
                || planted(Bug::IgnoreFollowerCapacity)
        };

        // A prompt rejection empties the queue, although producers still wait, so it does not end a suspicion.
        let is_evading = self.slower_periods > 0.0
            && own.is_rejecting
            && !own.is_catching_up
            && !self.verdict.is_far_slower
            && others.iter().any(|other| other.accepts_load_of(&own))
            && !planted(Bug::ForgiveRejectingFollower);
        let is_slower = (faster().any(has_headroom) || is_evading) && !is_excused;

        // Silence counts half, so that a follower stays if it or one of its cores stalls for less than its lag time.
        let weight = if own.has_responded { 1.0 } else { 0.5 };

        // A narrow link releases producers in bursts too, each of which gives the faster follower a brief queue.
        let is_still_stalled = !own.has_responded && others.iter().any(|other| other.outperforms(&own));
        if is_slower {
            self.slower_periods += weight;
        } else if !is_still_stalled {
            self.slower_periods = 0.0;
        }

        let has_lasted = is_slower && self.slower_periods >= LASTING_PERIODS.into();
        let begins = has_lasted && !planted(Bug::KeepFarSlowerFollower);
        let persists = (is_slower || self.verdict.is_outgrown) && !planted(Bug::ForgetFarSlowerFollower);
        let is_on_probation = self.probation.observe(now, begins, persists);
        self.on_probation_since = is_on_probation.then(|| self.on_probation_since.unwrap_or(now));

        // A higher lag limit only delays the verdict. A longer unbroken run of periods would hardly ever occur.
        let delay = lag_max.saturating_sub(LivenessSettings::REPLICA_LAG_DEFAULT);
        let is_due = is_slower && self.on_probation_since.is_some_and(|since| now.since(since) >= delay);
        self.verdict.is_far_slower = is_on_probation && (is_due || self.verdict.is_far_slower);

        // A slow follower releases producers in bursts, which also queue on a healthy link, but for less time.
        let is_longest_queue = own.saturated_periods > 0 && own.queue_share * HEADROOM > 1.0;
        self.verdict.is_queueing = is_longest_queue && !own.is_catching_up;
        self.verdict.is_slowest = own.queued_periods >= LASTING_PERIODS && faster().next().is_some();
        self.verdict.saturated_rate = (own.queued_periods > 0).then_some(SaturatedRate {
            bytes_per_second: own.drained as u64,
            ack_millis: (own.ack_time * 1e3) as u64,
        });
    }

    /// Whether an in-sync follower cannot carry much more than this one. Fewer replicas then carry more load only because
    /// they are fewer, so the demand says nothing about this follower.
    fn has_equal(&self, others: &[Performance]) -> bool {
        let is_equal = |other: &Performance| {
            other.is_capacity_known
                && !other.is_catching_up
                && other.is_in_sync()
                && other.load * HEADROOM >= self.performance.produced
                && !other.outperforms(&self.performance)
        };
        self.performance.is_catching_up && others.iter().any(is_equal) && !planted(Bug::AbandonEqualFollower)
    }

    fn set_pace(&mut self, others: &[Performance]) {
        let has_equal = self.has_equal(others);
        let Performance { drained, copied, produced, is_catching_up, queued_periods, .. } = self.performance;
        let was_paced = self.verdict.pace.is_some();
        if !was_paced || self.verdict.is_outgrown {
            self.demand = drained - copied + produced;
        }
        self.verdict.is_outgrown = queued_periods > 0 && drained < self.demand * PACED_SHARE && !has_equal;

        let is_needed = self.paced_periods > 0 || copied < produced * GAIN_MIN;
        let is_stalled = copied * PERIOD.as_secs_f64() < SIGNIFICANT_BYTES;
        let is_paced = is_catching_up && is_needed && !is_stalled && !self.performance.is_on_probation;
        self.paced_periods = if is_paced { self.paced_periods + 1 } else { 0 };

        let lapses = self.paced_periods % (PACED_PERIODS_MAX + 1) == PACED_PERIODS_MAX
            && !has_equal
            && !planted(Bug::FreezeDemand);
        self.verdict.pace = (is_paced && !lapses && !planted(Bug::NeverPace)).then_some(copied * PACED_SHARE);
    }
}

/// The samples of all follower brokers, from all cores of the leader.
#[derive(Debug, Default)]
pub struct FollowerHealth {
    period_start: Option<Instant>,
    followers: BTreeMap<NodeId, Follower>,
}

impl FollowerHealth {
    /// Adds one core's sample of a follower. `lag_max` is `replica.lag.time.max.ms`.
    pub fn record(
        &mut self,
        node: NodeId,
        sample: FollowerSample,
        lag_max: Duration,
        now: Instant,
    ) -> FollowerVerdict {
        let elapsed = now.since(*self.period_start.get_or_insert(now));
        if elapsed >= PERIOD {
            self.judge(elapsed, lag_max, now);
            self.period_start = Some(now);
        }

        let Follower { period, verdict, .. } = self.followers.entry(node).or_default();
        period.in_flight += sample.in_flight;
        period.drained += sample.drained;
        period.rejected += sample.rejected;
        period.copied += sample.copied;
        period.produced += sample.produced;
        period.silence = period.silence.max(sample.silence);
        period.is_on_probation |= sample.is_on_probation;

        if sample.is_catching_up {
            period.catching_up.include(now);
        }
        if sample.in_flight > 0 {
            period.busy.include(now);
        }
        *verdict
    }

    /// Sets the time that heartbeats to a broker currently take, which is no fault of that broker.
    pub fn set_round_trip(&mut self, node: NodeId, time: Duration) {
        self.followers.entry(node).or_default().performance.round_trip = time;
    }

    /// Records what another `leader` reports about its follower `node`. Either may be a follower of this broker.
    pub fn record_rate(&mut self, node: NodeId, leader: NodeId, report: RateReport) {
        if let Some(follower) = self.followers.get_mut(&node) {
            follower.reported_rates.insert(leader, report);
        }
        if let Some(follower) = self.followers.get_mut(&leader) {
            follower.sent_rates.insert(node, report);
        }
    }

    /// The current verdict on each follower broker.
    pub fn verdicts(&self) -> impl Iterator<Item = (NodeId, FollowerVerdict)> {
        self.followers.iter().map(|(node, follower)| (*node, follower.verdict))
    }

    fn judge(&mut self, elapsed: Duration, lag_max: Duration, now: Instant) {
        for follower in self.followers.values_mut() {
            follower.performance.update(&std::mem::take(&mut follower.period), elapsed);
            follower.apply_reports(now);
        }

        let queued =
            self.followers.values().map(|follower| follower.performance).filter(|own| own.queued_periods > 0);
        let longest = queued.map(|own| own.ack_time).fold(0.0, f64::max);
        for follower in self.followers.values_mut() {
            follower.performance.update_capacity(longest);
        }

        let all: Vec<_> = self.followers.values().map(|follower| follower.performance).collect();
        for follower in self.followers.values_mut() {
            follower.set_pace(&all);
            follower.compare(&all, lag_max, now);
        }
    }
}

#[cfg(test)]
mod tests;
