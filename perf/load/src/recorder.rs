//! Records a run's measurements, with one histogram per latency kind and interval. Histograms are merged, never
//! averaged.

use std::time::Duration;

use hdrhistogram::Histogram;

use super::backlog_drain::DrainRecorder;
use super::breakdown::{Breakdown, PartitionSamples};
use super::cluster_events::{ClusterEvent, EventLog};
use super::interval::{Counts, Interval, LATENCY_NS_MAX, LatencyKind, LatencySet, latency_histogram};
use super::leader_history::LeaderHistory;
use super::leaders::Leaders;
use super::named_stats::NamedRecorder;
use super::send_delay::SendDelays;

fn record(histogram: &mut Histogram<u64>, value: u64) {
    histogram.record(value).expect("one hour is within the histogram's range");
}

fn elapsed(from_ns: u64, now_ns: u64) -> u64 {
    now_ns.saturating_sub(from_ns).min(LATENCY_NS_MAX)
}

/// Collects samples during the measurement window, and divides it into intervals.
#[derive(Debug)]
pub struct Recorder {
    window: std::ops::Range<u64>,
    interval_ns: u64,
    cut_ns: u64,
    current: Interval,
    intervals: Vec<Interval>,
    /// Counters for the progress line, which also cover the warm-up.
    live: Counts,
    live_response: Histogram<u64>,
    /// Measured response times that have yet to be added to `current` and `live_response`. Adding them in bulk saves a
    /// histogram update per record.
    recent_response: Histogram<u64>,
    before_window: Counts,
    leaders: LeaderHistory,
    breakdown: Breakdown,
    events: EventLog,
    pub(super) send_delays: SendDelays,
    pub(super) drain: Option<DrainRecorder>,
    pub(super) named: Option<Box<NamedRecorder>>,
}

impl Recorder {
    /// Creates a recorder for the window from `start_ns` to `end_ns` (`CLOCK_MONOTONIC`), with intervals of length
    /// `interval`.
    #[must_use]
    pub fn new(start_ns: u64, end_ns: u64, interval: Duration) -> Recorder {
        let interval_ns = u64::try_from(interval.as_nanos()).unwrap_or(u64::MAX).max(1);
        Recorder {
            window: start_ns..end_ns,
            interval_ns,
            cut_ns: start_ns,
            current: Interval::default(),
            intervals: Vec::new(),
            live: Counts::default(),
            live_response: latency_histogram(),
            recent_response: latency_histogram(),
            before_window: Counts::default(),
            leaders: LeaderHistory::default(),
            breakdown: Breakdown::default(),
            events: EventLog::default(),
            send_delays: SendDelays::default(),
            drain: None,
            named: None,
        }
    }

    /// Sets the measurement window. It must be called before anything has been measured. The figures for the progress
    /// line are kept.
    pub(super) fn open_window(&mut self, window: std::ops::Range<u64>) {
        (self.cut_ns, self.window) = (window.start, window);
    }

    /// Records a latency from `from_ns` to `now_ns`, for an operation scheduled at `planned_ns`. The operation counts
    /// if it was scheduled within the measurement window, even if it completes later. In a closed loop, `planned_ns`
    /// is the send time.
    pub fn latency(&mut self, clock: LatencyKind, planned_ns: u64, from_ns: u64, now_ns: u64) {
        let histogram = match (clock, self.window.contains(&planned_ns)) {
            (LatencyKind::Response, true) => {
                if let Some(drain) = &mut self.drain {
                    drain.record(planned_ns, elapsed(from_ns, now_ns));
                }
                &mut self.recent_response
            }
            (LatencyKind::Response, false) => &mut self.live_response,
            (_, true) => self.current.latency.of_mut(clock),
            (_, false) => return,
        };
        record(histogram, elapsed(from_ns, now_ns));
    }

    /// Like [`Recorder::latency`], for a request that was sent to the leader of `partition`.
    pub(super) fn request_latency(
        &mut self,
        partition: usize,
        clock: LatencyKind,
        planned_ns: u64,
        sent_ns: u64,
        now_ns: u64,
    ) {
        self.latency(clock, planned_ns, sent_ns, now_ns);
        if self.measures(planned_ns) {
            let broker = self.breakdown.broker(self.leaders.leader_at(partition, sent_ns));
            record(broker.latency.of_mut(clock), elapsed(sent_ns, now_ns));
        }
    }

    /// Records the response times of a batch whose records were scheduled at the times in `planned`. They are
    /// attributed to the broker that led the partition when the first record was due, so that a failover does not
    /// make the new leader look slow.
    ///
    /// In a closed loop, `planned` is empty. The whole batch then counts as one sample for its partition, unless it
    /// was never sent (`sent_ns` is 0).
    pub(super) fn batch_latency(&mut self, partition: usize, planned: &[u64], sent_ns: u64, now_ns: u64) {
        let broker = self.leaders.leader_at(partition, planned.first().copied().unwrap_or(sent_ns));
        let mut samples = PartitionSamples { broker, ..PartitionSamples::default() };
        let of_broker = self.breakdown.broker(broker).latency.of_mut(LatencyKind::Response);
        for planned_ns in planned {
            let value = elapsed(*planned_ns, now_ns);
            if self.window.contains(planned_ns) {
                record(&mut self.recent_response, value);
                record(of_broker, value);
                samples.record(value);
                if let Some(drain) = &mut self.drain {
                    drain.record(*planned_ns, value);
                }
            } else {
                record(&mut self.live_response, value);
            }
        }
        let is_whole_batch =
            planned.is_empty() && (1..self.window.end).contains(&sent_ns) && now_ns >= self.window.start;
        if is_whole_batch {
            samples.record(elapsed(sent_ns, now_ns));
        }
        self.breakdown.partitions[partition].add(&samples);

        if let Some(named) = &mut self.named {
            let measured = planned.iter().copied().filter(|planned_ns| self.window.contains(planned_ns));
            for from_ns in measured.chain(is_whole_batch.then_some(sent_ns)) {
                named.response_time(partition, elapsed(from_ns, now_ns));
            }
        }
    }

    /// Whether the run's own figures include the group with this index.
    pub(super) fn is_in_totals(&self, group: usize) -> bool {
        self.named.as_ref().is_none_or(|named| named.is_in_totals(group))
    }

    /// Records the end-to-end latency of a record that a member of `group` began to process at `now_ns`. That time
    /// `is_calculated` if the member does not wait for it.
    #[inline]
    pub(super) fn end_to_end(
        &mut self,
        group: usize,
        partition: usize,
        planned_ns: u64,
        now_ns: u64,
        is_calculated: bool,
    ) {
        if !self.measures(planned_ns) {
            return;
        }

        let value = elapsed(planned_ns, now_ns);
        if let Some(named) = &mut self.named {
            named.end_to_end(group, partition, value, is_calculated);
            if !named.is_in_totals(group) {
                return;
            }
        }
        record(self.current.latency.of_mut(LatencyKind::EndToEnd), value);
    }

    /// Adds counts for an event at `now_ns`.
    pub fn count(&mut self, now_ns: u64, counts: Counts) {
        self.live.add(&counts);
        if self.window.contains(&now_ns) {
            self.current.counts.add(&counts);
        } else if now_ns < self.window.start {
            self.before_window.add(&counts);
        }
    }

    /// Like [`Recorder::count`], for records that the leader of `partition` acknowledged or delivered.
    pub(super) fn count_records(&mut self, partition: usize, now_ns: u64, counts: Counts) {
        self.count(now_ns, counts);
        if self.measures(now_ns) {
            self.breakdown.broker(self.leaders.leader_at(partition, now_ns)).counts.add(&counts);
        }
    }

    /// Counts records that were written to `partition`.
    pub(super) fn count_written(&mut self, partition: usize, now_ns: u64, mut counts: Counts) {
        if let Some(named) = &mut self.named {
            counts.lag_correction += named.written(partition, &counts, &self.window, now_ns);
        }
        self.count_records(partition, now_ns, counts);
    }

    /// Counts records that a member of `group` read while the producers ran.
    pub(super) fn count_read(&mut self, group: usize, partition: usize, now_ns: u64, counts: Counts) {
        if let Some(named) = &mut self.named {
            named.read(group, partition, &counts, &self.window, now_ns);
        }
        if self.is_in_totals(group) {
            self.count_records(partition, now_ns, counts);
        }
    }

    /// Adjusts a group's lag in `partition` by `lag_correction` records; see [`Counts::lag_correction`].
    pub(super) fn correct_lag(&mut self, group: usize, partition: usize, now_ns: u64, lag_correction: i64) {
        self.count_read(group, partition, now_ns, Counts { lag_correction, ..Counts::default() });
    }

    /// Records the current partition leaders. It must be called before any partition is measured, and whenever
    /// `leaders` has changed.
    pub(super) fn observe_leaders(&mut self, leaders: &Leaders, now_ns: u64) {
        for (id, address) in leaders.brokers() {
            self.breakdown.broker(*id).address.clone_from(address);
        }
        self.breakdown.partitions.resize_with(leaders.ids().len(), Default::default);
        for event in self.leaders.observe(leaders.ids(), now_ns) {
            self.events.record(event, &self.window);
        }
        for partition in (0..leaders.ids().len()).filter(|partition| leaders.is_offline(*partition)) {
            self.leaders.silent_since(partition, now_ns);
        }
    }

    /// See [`LeaderHistory::failing_since`].
    pub(super) fn leader_failing(&mut self, partition: usize, since_ns: u64) {
        self.leaders.failing_since(partition, since_ns);
    }

    /// See [`LeaderHistory::silent_since`].
    pub(super) fn leader_silent(&mut self, partition: usize, since_ns: u64) {
        self.leaders.silent_since(partition, since_ns);
    }

    /// Notes that a member of `group` got a new assignment at `now_ns`, after a pause in reading that began at
    /// `paused_ns`.
    pub(super) fn rebalanced(&mut self, group: usize, paused_ns: u64, now_ns: u64) {
        let pause = paused_ns.min(now_ns)..now_ns;
        self.events.record(ClusterEvent::rebalance(pause.clone()), &self.window);
        if let Some(named) = &mut self.named {
            named.paused(group, pause, &self.window);
        }
    }

    /// The events so far, including partitions that have no leader at `now_ns`.
    pub(super) fn events(&self, now_ns: u64) -> EventLog {
        let mut events = self.events.clone();
        self.leaders.unresolved(now_ns).into_iter().for_each(|event| events.record(event, &self.window));
        events
    }

    pub(super) fn breakdown(&self) -> &Breakdown {
        &self.breakdown
    }

    pub(super) fn before_window(&self) -> Counts {
        self.before_window
    }

    /// Returns whether `now_ns` lies within the measurement window.
    #[must_use]
    pub fn measures(&self, now_ns: u64) -> bool {
        self.window.contains(&now_ns)
    }

    /// Ends the measurement window early, at `end_ns`.
    pub fn end_at(&mut self, end_ns: u64) {
        self.window.end = self.window.end.min(end_ns).max(self.window.start);
    }

    /// Closes the intervals that have ended. Call it often, because samples go to the current interval until it is
    /// closed.
    pub fn cut(&mut self, now_ns: u64) {
        loop {
            let next = self.cut_ns.saturating_add(self.interval_ns);
            // The last interval stays open for responses that arrive after the window.
            if now_ns <= next || next >= self.window.end {
                return;
            }
            self.close(next);
        }
    }

    fn flush_response(&mut self) {
        if self.recent_response.is_empty() {
            return;
        }
        let add =
            |sum: &mut Histogram<u64>| sum.add(&self.recent_response).expect("the histogram grows as needed");
        add(self.current.latency.of_mut(LatencyKind::Response));
        if self.live_response.is_empty() {
            // This is the usual case. Swapping the histograms is cheaper than adding them, which keeps the event
            // loop's pause short.
            std::mem::swap(&mut self.live_response, &mut self.recent_response);
        } else {
            add(&mut self.live_response);
            self.recent_response.reset();
        }
    }

    fn close(&mut self, at_ns: u64) {
        self.flush_response();
        self.current.start = Duration::from_nanos(self.cut_ns - self.window.start);
        self.current.length = Duration::from_nanos(at_ns - self.cut_ns);
        self.intervals.push(std::mem::take(&mut self.current));
        self.cut_ns = at_ns;
    }

    /// Returns the counts and response times since the last call, including any from the warm-up.
    pub fn live(&mut self) -> (Counts, Histogram<u64>) {
        self.flush_response();
        let taken = (std::mem::take(&mut self.live), self.live_response.clone());
        self.live_response.reset();
        taken
    }

    /// The intervals that were completed since the last call.
    pub fn take_intervals(&mut self) -> Vec<Interval> {
        std::mem::take(&mut self.intervals)
    }

    /// Ends the measurement window at `now_ns` at the latest, and completes its last interval. That interval includes
    /// responses that arrived after the window.
    pub fn close_window(&mut self, now_ns: u64) {
        self.end_at(now_ns);
        self.cut(now_ns);
        if self.window.end > self.cut_ns {
            self.close(self.window.end);
        }
    }

    /// Ends the measurement window, and sums the intervals that [`Recorder::take_intervals`] has not returned yet.
    #[must_use]
    pub fn finish(mut self, now_ns: u64) -> Measurements {
        self.close_window(now_ns);
        Measurements::of(self.intervals)
    }
}

/// Statistics of the transactions whose commit completed during the measurement.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
pub struct Commits {
    /// Number of committed records.
    pub records: u64,
    /// Number of requests retried after a retriable error.
    pub retries: u64,
    /// Time from EndTxn to its response, in nanoseconds.
    #[serde(with = "super::histogram_serde")]
    pub commit: Histogram<u64>,
    /// Time from when a transaction stops accepting records to the EndTxn response, in nanoseconds.
    #[serde(with = "super::histogram_serde")]
    pub pause: Histogram<u64>,
}

impl Commits {
    pub(super) fn new() -> Commits {
        Commits { records: 0, retries: 0, commit: latency_histogram(), pause: latency_histogram() }
    }

    pub(super) fn add(&mut self, other: &Commits) {
        self.records += other.records;
        self.retries += other.retries;
        self.commit.add(&other.commit).expect("the histogram grows as needed");
        self.pause.add(&other.pause).expect("the histogram grows as needed");
    }

    pub(super) fn record(&mut self, records: u64, commit_ns: u64, pause_ns: u64) {
        self.records += records;
        record(&mut self.commit, commit_ns.min(LATENCY_NS_MAX));
        record(&mut self.pause, pause_ns.min(LATENCY_NS_MAX));
    }
}

/// The results of a measurement.
#[derive(Clone, Debug)]
pub struct Measurements {
    /// The actual wall-clock duration of the measurement.
    pub wall: Duration,
    /// Counters for the whole measurement.
    pub counts: Counts,
    /// Latencies, merged over all intervals.
    pub latency: LatencySet,
    /// The measurement's intervals.
    pub intervals: Vec<Interval>,
}

impl Measurements {
    /// Sums the intervals of a window.
    #[must_use]
    pub fn of(intervals: Vec<Interval>) -> Measurements {
        let mut whole = Interval::default();
        intervals.iter().for_each(|interval| whole.merge(interval));
        Measurements { wall: whole.length, counts: whole.counts, latency: whole.latency, intervals }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: u64 = 1_000_000;
    const SECOND: Duration = Duration::from_secs(1);

    /// Simulates a broker that responds within 1 ms but stalls once for 500 ms. The stall must affect the response
    /// time of every record due during it, but the service time of only the in-flight request.
    #[test]
    fn stall_affects_response_time_but_not_service_time() {
        let mut recorder = Recorder::new(0, 10_000 * MS, SECOND);
        let (stall_from, stall_until) = (2_000 * MS, 2_500 * MS);
        let mut free_at = 0;
        for i in 0..10_000u64 {
            let planned = i * MS;
            let sent = planned.max(free_at);
            let answered =
                if (stall_from..stall_until).contains(&sent) { stall_until } else { sent } + MS / 2;
            free_at = answered;
            recorder.cut(answered);
            recorder.latency(LatencyKind::Response, planned, planned, answered);
            recorder.latency(LatencyKind::Service, planned, sent, answered);
        }
        let measured = recorder.finish(10_001 * MS);
        let response = measured.latency.of(LatencyKind::Response).expect("samples");
        let service = measured.latency.of(LatencyKind::Service).expect("samples");
        assert_eq!(response.len(), 10_000);
        // Of 10,000 records, 500 were due during the stall and another 500 while catching up.
        assert!(response.value_at_quantile(0.97) > 100 * MS, "{}", response.value_at_quantile(0.97));
        assert!(service.value_at_quantile(0.999) < MS, "{}", service.value_at_quantile(0.999));
        assert!(service.max() >= 499 * MS);
    }

    #[test]
    fn intervals_sum_to_the_total_and_exclude_the_warm_up() {
        let start = 5_000 * MS;
        let mut recorder = Recorder::new(start, start + 3_500 * MS, SECOND);
        for i in 0..9_000u64 {
            let now = i * MS;
            recorder.cut(now);
            recorder.count(now, Counts { records_in: 1, bytes_in: 10, ..Counts::default() });
            recorder.latency(LatencyKind::Response, now, now, now + i);
        }
        let measured = recorder.finish(9_000 * MS);
        assert_eq!(measured.counts.records_in, 3_500);
        assert_eq!(measured.latency.of(LatencyKind::Response).expect("samples").len(), 3_500);
        assert_eq!(measured.wall, Duration::from_millis(3_500));
        let lengths: Vec<u128> = measured.intervals.iter().map(|i| i.length.as_millis()).collect();
        assert_eq!(lengths, [1_000, 1_000, 1_000, 500]);
        assert_eq!(measured.intervals.iter().map(|i| i.counts.records_in).sum::<u64>(), 3_500);
    }

    #[test]
    fn each_response_counts_once_in_progress_reports_and_once_in_intervals() {
        let (mut recorder, mut live) = (Recorder::new(500 * MS, 2_500 * MS, SECOND), Vec::new());
        for i in 1..=2_800 {
            recorder.cut(i * MS + 1);
            recorder.latency(LatencyKind::Response, i * MS, i * MS, i * MS + 1);
            if i % 700 == 0 {
                live.push(recorder.live().1.len());
            }
        }
        let intervals = recorder.finish(3_000 * MS).intervals;
        let samples =
            intervals.iter().filter_map(|i| i.latency.of(LatencyKind::Response)).map(Histogram::len);
        assert_eq!((live, samples.collect()), (vec![700; 4], vec![1_000; 2]));
    }

    #[test]
    fn interrupted_measurement_reports_its_actual_length() {
        let mut recorder = Recorder::new(0, 30_000 * MS, SECOND);
        recorder.count(100 * MS, Counts { records_in: 5, ..Counts::default() });
        let measured = recorder.finish(1_250 * MS);
        assert_eq!(measured.wall, Duration::from_millis(1_250));
        assert_eq!(measured.intervals.len(), 2);
        assert_eq!(measured.counts.records_in, 5);
    }

    #[test]
    fn responses_during_the_drain_count_towards_the_measurement() {
        let mut recorder = Recorder::new(0, 1_000 * MS, SECOND);
        recorder.cut(1_200 * MS);
        recorder.latency(LatencyKind::Response, 999 * MS, 999 * MS, 1_200 * MS);
        let measured = recorder.finish(1_300 * MS);
        assert_eq!(measured.latency.of(LatencyKind::Response).expect("samples").len(), 1);
    }
}
