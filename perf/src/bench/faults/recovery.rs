//! Finds the period of abnormal latency or throughput (the *disturbance*) that follows each fault or `--at` command.
//! Both are called commands here, as in the report.
//!
//! The intervals before the first command define what is normal. The tracker processes each interval as it completes,
//! so it keeps its precision even if a long run's intervals are later merged for the report.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use hdrhistogram::Histogram;
use load::histogram_math;
use load::interval::Interval;
use report::traffic::faults::{FaultEffect, FaultPeriod, NormalRange};

/// How many of the intervals before the first command define the normal range.
const BASELINE_INTERVALS: usize = 300;
/// One baseline interval in this many is ignored as an outlier.
const OUTLIER_EVERY: usize = 10;
/// A p99 latency counts as normal if it is at most this factor, or `LATENCY_MARGIN_US`, above the baseline's p99.
const LATENCY_FACTOR: f64 = 2.0;
const LATENCY_MARGIN_US: f64 = 10_000.0;
/// Throughput counts as normal if it reaches at least this fraction of the baseline's throughput.
const THROUGHPUT_SHARE: f64 = 0.8;
/// After this much normal operation, a later spike is no longer attributed to the command. A stall that only a
/// session timeout ends still counts, because its records show when they began to wait.
const GAP_MAX: Duration = Duration::from_secs(10);
/// This many consecutive abnormal intervals count as a lasting disturbance instead of a spike. A lasting disturbance
/// is attributed to the command however late it begins. With its catch-up, a pause of 3 s can disturb five intervals.
const LASTING_INTERVALS: usize = 10;

/// The figures by which an interval is judged.
fn figures(interval: &Interval) -> NormalRange {
    let p99 = |samples: &Option<Histogram<u64>>| {
        samples.as_ref().map_or(0.0, |samples| histogram_math::value_at_quantile(samples, 0.99) as f64 / 1e3)
    };
    let per_s = |records: u64| records as f64 / interval.length.as_secs_f64();
    NormalRange {
        response_p99_us: p99(&interval.latency.produce_response),
        end_to_end_p99_us: p99(&interval.latency.end_to_end),
        records_per_s: per_s(interval.counts.records_in),
        records_read_per_s: per_s(interval.counts.records_out),
    }
}

/// If the interval is abnormal, the latest time at which the disturbance can have begun. Latency is recorded on completion,
/// so slow records reveal a stall that began in an earlier interval.
fn disturbed_since(interval: &Interval, normal: &NormalRange) -> Option<Duration> {
    let seen = figures(interval);
    // Allows for three standard deviations of Poisson arrivals, which matter at low rates and in short intervals.
    let too_few = |records: u64, per_s: f64| {
        let floor = per_s * interval.length.as_secs_f64();
        let expected = floor / THROUGHPUT_SHARE;
        (records as f64) < floor.min(expected - 3.0 * expected.sqrt())
    };
    let abnormal = seen.response_p99_us > normal.response_p99_us
        || seen.end_to_end_p99_us > normal.end_to_end_p99_us
        || too_few(interval.counts.records_in, normal.records_per_s)
        || too_few(interval.counts.records_out, normal.records_read_per_s);
    let waited = Duration::from_secs_f64(seen.response_p99_us.max(seen.end_to_end_p99_us) / 1e6);
    abnormal.then(|| interval.end().saturating_sub(waited))
}

fn extend(period: &mut Option<Interval>, interval: &Interval) {
    match period {
        Some(period) => period.merge(interval),
        None => *period = Some(interval.clone()),
    }
}

/// The measurement intervals from the start of one command to the start of the next.
#[derive(Default)]
struct CommandWindow {
    started: Duration,
    exited: Option<Duration>,
    during: Option<Interval>,
    after: Option<Interval>,
}

impl CommandWindow {
    /// Counts all intervals so far as part of this command's disturbance, if the command can have caused the abnormal
    /// results that began at `since`.
    fn attribute(&mut self, since: Duration, is_lasting: bool) {
        let latest = match (self.exited, &self.during) {
            (None, _) => Duration::MAX,
            (Some(exited), None) => exited + GAP_MAX,
            (Some(exited), Some(during)) => exited.max(during.end()) + GAP_MAX,
        };
        if let Some(after) =
            self.after.take_if(|after| since <= after.end() && (is_lasting || since <= latest))
        {
            extend(&mut self.during, &after);
        }
    }
}

#[derive(Default)]
pub(super) struct RecoveryTracker {
    lowest_rate_share: f64,
    before: Option<Interval>,
    baseline: VecDeque<NormalRange>,
    disturbed_in_a_row: usize,
    /// The abnormal periods, whatever their cause. They are disjoint and in chronological order.
    disturbances: Vec<Range<Duration>>,
    windows: Vec<CommandWindow>,
    /// The indexes of the `windows` that receive new intervals. There are several if several commands started in the
    /// same interval.
    current: Range<usize>,
}

impl RecoveryTracker {
    /// Creates a tracker. `lowest_rate_share` is the load's lowest planned rate divided by its highest, so that a
    /// planned drop counts as normal.
    pub(super) fn new(lowest_rate_share: f64) -> Self {
        RecoveryTracker { lowest_rate_share, ..RecoveryTracker::default() }
    }

    pub(super) fn command_started(&mut self, at: Duration) {
        self.windows.push(CommandWindow { started: at, ..CommandWindow::default() });
    }

    /// Records that a command has exited. `index` numbers the commands in the order of their
    /// [`Self::command_started`] calls.
    pub(super) fn command_ended(&mut self, index: usize, at: Duration) {
        self.windows[index].exited = Some(at);
    }

    /// Adds an interval. Intervals must be added in chronological order.
    pub(super) fn add(&mut self, interval: &Interval) {
        let started = self.windows.partition_point(|window| window.started < interval.end());
        if started == 0 {
            extend(&mut self.before, interval);
            self.baseline.push_front(figures(interval));
            self.baseline.truncate(BASELINE_INTERVALS);
            return;
        }
        if started > self.current.end {
            self.current = self.current.end..started;
        }
        let Some(normal) = self.normal() else { return };
        self.windows[self.current.clone()].iter_mut().for_each(|window| extend(&mut window.after, interval));
        let since = disturbed_since(interval, &normal);
        self.disturbed_in_a_row = since.map_or(0, |_| self.disturbed_in_a_row + 1);
        if let Some(since) = since {
            let is_lasting = self.disturbed_in_a_row >= LASTING_INTERVALS;
            self.windows.iter_mut().for_each(|window| window.attribute(since, is_lasting));
            let mut start = since.min(interval.start);
            while let Some(earlier) = self.disturbances.pop_if(|earlier| earlier.end >= start) {
                start = start.min(earlier.start);
            }
            self.disturbances.push(start..interval.end());
        }
    }

    /// Returns the abnormal parts of the time from `start` to `end`.
    fn disturbed(&self, start: Duration, end: Duration) -> impl Iterator<Item = Range<Duration>> {
        let clipped = self.disturbances.iter().map(move |part| part.start.max(start)..part.end.min(end));
        clipped.filter(|part| !part.is_empty())
    }

    fn disturbed_s(&self, start: Duration, end: Duration) -> f64 {
        self.disturbed(start, end)
            .map(|part| part.end.saturating_sub(part.start))
            .sum::<Duration>()
            .as_secs_f64()
    }

    pub(super) fn before(&self) -> Option<FaultPeriod> {
        self.before.as_ref().map(FaultPeriod::from)
    }

    /// Returns the normal range, or `None` if no records were produced or consumed before the first command.
    pub(super) fn normal(&self) -> Option<NormalRange> {
        self.before.as_ref().filter(|before| before.counts.records_in + before.counts.records_out > 0)?;
        let range = |figure: fn(&NormalRange) -> f64| {
            let mut values: Vec<f64> = self.baseline.iter().map(figure).collect();
            values.sort_by(f64::total_cmp);
            let outliers = values.len() / OUTLIER_EVERY;
            (values[outliers], values[values.len() - 1 - outliers])
        };
        let ceiling = |(_, high): (f64, f64)| (high * LATENCY_FACTOR).max(high + LATENCY_MARGIN_US);
        let floor = |(low, _): (f64, f64)| low * THROUGHPUT_SHARE * self.lowest_rate_share;
        Some(NormalRange {
            response_p99_us: ceiling(range(|seen| seen.response_p99_us)),
            end_to_end_p99_us: ceiling(range(|seen| seen.end_to_end_p99_us)),
            records_per_s: floor(range(|seen| seen.records_per_s)),
            records_read_per_s: floor(range(|seen| seen.records_read_per_s)),
        })
    }

    /// Returns the effect of each command that has started. If a disturbance lasts beyond the start of the next
    /// command, its recovery time extends to the later recovery.
    pub(super) fn effects(&self) -> Vec<FaultEffect> {
        let effect = |(index, window): (usize, &CommandWindow)| {
            let recovered = self.windows[index..].iter().find_map(|window| window.after.as_ref());
            let end = recovered.map_or(Duration::MAX, |after| after.start);
            let first = self.disturbed(window.started, end).next();
            let is_assessed = window.during.is_some() || window.after.is_some();
            FaultEffect {
                onset_s: first.map(|first| first.start.saturating_sub(window.started).as_secs_f64()),
                disturbed_s: is_assessed.then(|| self.disturbed_s(window.started, end)),
                unattributed_s: window.after.as_ref().map(|after| self.disturbed_s(after.start, after.end())),
                during: window.during.as_ref().map(FaultPeriod::from),
                after: window.after.as_ref().map(FaultPeriod::from),
                recovery_s: recovered.map(|after| after.start.saturating_sub(window.started).as_secs_f64()),
            }
        };
        self.windows.iter().enumerate().map(effect).collect()
    }
}

#[cfg(test)]
mod tests {
    use load::interval::{Counts, LatencyKind};

    use super::*;

    /// Feeds the tracker one interval of a second per character of `trace`. `.` is normal, `s` is slow, `0` is a full
    /// stall, `2` is a stall of one broker in three, `c` is a stall of the consumers, and `L` has records that waited
    /// for 15 s. Commands are `(start, exit)` in seconds.
    fn tracked(trace: &str, commands: &[(u64, u64)], lowest_rate_share: f64) -> RecoveryTracker {
        let mut tracker = RecoveryTracker::new(lowest_rate_share);
        for (second, symbol) in (0..).zip(trace.chars()) {
            let start = Duration::from_secs(second);
            for (index, (started, exited)) in commands.iter().enumerate() {
                if *started == second {
                    tracker.command_started(start);
                }
                if *exited == second {
                    tracker.command_ended(index, start);
                }
            }
            let (records_in, records_out, latency_ms) = match symbol {
                '.' => (3000, 3000, 2),
                's' => (3000, 3000, 200),
                '0' => (0, 0, 2),
                '2' => (2000, 2000, 2),
                'c' => (3000, 0, 2),
                _ => (3000, 3000, 15_000),
            };
            let counts = Counts { records_in, records_out, ..Counts::default() };
            let mut interval =
                Interval { start, length: Duration::from_secs(1), counts, ..Interval::default() };
            interval
                .latency
                .of_mut(LatencyKind::Response)
                .record_n(latency_ms * 1_000_000, records_in)
                .unwrap();
            tracker.add(&interval);
        }
        tracker
    }

    fn recovery(trace: &str, commands: &[(u64, u64)]) -> Vec<Option<f64>> {
        tracked(trace, commands, 1.0).effects().iter().map(|effect| effect.recovery_s).collect()
    }

    #[test]
    fn recovery_ends_with_the_last_disturbed_interval() {
        for (trace, expected) in [
            (".......", Some(0.0)),
            ("...00s...", Some(3.0)),
            ("...22..", Some(2.0)),
            ("...cccc.", Some(4.0)),
            ("...s...s..", Some(5.0)),
            ("...2222", None),
            // A delayed effect counts, but an unrelated spike after 10 normal seconds does not.
            ("...........s.", Some(9.0)),
            ("..................s.", Some(0.0)),
            ("..................000ss.", Some(0.0)),
            ("..................L.", Some(16.0)),
            ("...s..............s.", Some(1.0)),
            ("...s..............ssssssssss", None),
            // Records that waited for 15 s show that a few partitions were stalled the whole time.
            ("...s..............L.", Some(16.0)),
            ("000....", None),
        ] {
            assert_eq!(recovery(trace, &[(3, 3)]), [expected], "{trace}");
        }
    }

    #[test]
    fn onset_and_disturbed_time_exclude_normal_seconds_and_later_spikes() {
        for (trace, onset_s, disturbed_s, unattributed_s) in [
            (".....s..0s............s.", Some(2.0), Some(3.0), Some(1.0)),
            ("..................0s.", None, Some(0.0), Some(2.0)),
            (".......s..........L.", Some(1.0), Some(15.0), Some(0.0)),
            ("....222", Some(1.0), Some(3.0), None),
            ("000....", None, None, None),
        ] {
            let effect = tracked(trace, &[(3, 3)], 1.0).effects()[0];
            let found =
                [effect.onset_s, effect.disturbed_s, effect.unattributed_s].map(|s| s.map(f64::round));
            assert_eq!(found, [onset_s, disturbed_s, unattributed_s], "{trace}");
        }
    }

    #[test]
    fn every_disturbance_counts_while_the_command_runs() {
        assert_eq!(recovery("...s..............s.", &[(3, 17)]), [Some(16.0)]);
    }

    #[test]
    fn a_disturbance_can_last_until_a_later_command_ends_it() {
        assert_eq!(recovery("...0000s..", &[(3, 3), (7, 7)]), [Some(5.0), Some(1.0)]);
        assert_eq!(recovery("...0...s..", &[(3, 3), (7, 7)]), [Some(1.0), Some(1.0)]);
        assert_eq!(recovery("..................L.", &[(3, 3), (18, 18)]), [Some(16.0), Some(1.0)]);
        assert_eq!(recovery("...00..", &[(3, 3), (3, 3)]), [Some(2.0), Some(2.0)]);
    }

    #[test]
    fn a_baseline_spike_hides_no_disturbance_and_a_planned_rate_drop_is_normal() {
        assert_eq!(recovery("..L.......ss.", &[(10, 10)]), [Some(2.0)]);
        assert_eq!(tracked("...222", &[(3, 3)], 0.6).effects()[0].recovery_s, Some(0.0));
    }

    #[test]
    fn each_sample_belongs_to_one_period() {
        let tracker = tracked("...0ss....", &[(3, 3)], 1.0);
        let FaultEffect { during, after, .. } = tracker.effects().remove(0);
        let periods = [tracker.before(), during, after].map(|period| {
            let latency = period.unwrap().response_us.unwrap();
            (latency.count, (latency.max / 1e3).round())
        });
        assert_eq!(periods, [(9000, 2.0), (6000, 200.0), (12_000, 2.0)]);
    }
}
