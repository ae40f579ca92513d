//! Finds the broker events that can affect latency in successive readings of a broker's counters.

use std::time::Duration;

use client::admin;
use report::broker::stages::{BrokerEvent, BrokerEventKind};

/// The maximum number of events of a whole cluster, enough for one of each kind per second for an hour. Beyond that,
/// neighbouring events are merged.
const MARKS_MAX: usize = 5 * 3_600;

/// Event counters by kind, summed over all cores.
type Counts = [f64; BrokerEventKind::ALL.len()];

/// The events of one broker during a measurement.
#[derive(Debug)]
pub(super) struct EventLog {
    capacity: usize,
    /// The events of one kind are merged within a period of this length.
    period: Duration,
    /// The time and the counters of the last reading.
    last: Option<(Duration, Counts)>,
    found: Vec<BrokerEvent>,
}

impl EventLog {
    /// Creates the log for one of `brokers` brokers.
    pub(super) fn new(brokers: usize) -> EventLog {
        let capacity = (MARKS_MAX / brokers).max(BrokerEventKind::ALL.len());
        EventLog { capacity, period: Duration::from_secs(1), last: None, found: Vec::new() }
    }

    pub(super) fn events(&self) -> &[BrokerEvent] {
        &self.found
    }

    /// Adds the events that a `/metrics` page reveals. It was read at `now`, counted from the start of the measurement.
    pub(super) fn record(&mut self, now: Duration, page: &str) {
        if let Some(counts) = counts(page) {
            self.take(now, counts);
        }
    }

    fn take(&mut self, now: Duration, counts: Counts) {
        let Some((last, before)) = self.last.replace((now, counts)) else { return };
        let start_s = last.as_secs_f64();
        let length_s = (now - last).as_secs_f64();

        for (index, kind) in BrokerEventKind::ALL.into_iter().enumerate() {
            let count = (counts[index] - before[index]).max(0.0) as u64;
            if count > 0 {
                self.found.push(BrokerEvent { kind, start_s, length_s, count });
            }
        }

        while self.found.len() > self.capacity {
            self.coarsen();
        }
    }

    /// Doubles the period and merges the events of one kind that then share a period.
    fn coarsen(&mut self) {
        self.period *= 2;
        let slot =
            |event: &BrokerEvent| ((event.start_s / self.period.as_secs_f64()) as u64, event.kind as u8);
        self.found.sort_by_key(slot);
        self.found.dedup_by(|later, kept| {
            let merges = slot(later) == slot(kept);
            if merges {
                kept.count += later.count;
                kept.length_s = later.start_s + later.length_s - kept.start_s;
            }
            merges
        });
        self.found.sort_by(|a, b| a.start_s.total_cmp(&b.start_s));
    }
}

/// Extracts the event counters from a metrics page. Returns `None` if the page lacks one of them.
fn counts(page: &str) -> Option<Counts> {
    let mut counts = Counts::default();
    for (count, kind) in counts.iter_mut().zip(BrokerEventKind::ALL) {
        *count = count_of(kind, page)?;
    }
    Some(counts)
}

fn count_of(kind: BrokerEventKind, page: &str) -> Option<f64> {
    let sum = |name: &str, with: &str| {
        let samples =
            admin::samples(page).filter(|(found, labels, _)| *found == name && labels.contains(with));
        samples.map(|(.., value)| value).reduce(|sum, value| sum + value)
    };

    match kind {
        BrokerEventKind::SegmentRolled => sum("ringlog_segments_rolled_total", ""),
        BrokerEventKind::Checkpoint => sum("ringlog_checkpoints_total", ""),
        BrokerEventKind::Retention => sum("ringlog_segments_deleted_total", ""),
        BrokerEventKind::Compaction => sum("ringlog_compactions_total", ""),
        BrokerEventKind::SlowFlush => {
            let flushes = sum("ringlog_request_seconds_count", "stage=\"flush\"")?;
            let fast = sum("ringlog_request_seconds_bucket", "stage=\"flush\",le=\"0.01\"")?;
            Some(flushes - fast)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAGE: &str = "# TYPE ringlog_checkpoints_total counter\nringlog_checkpoints_total{core=\"0\"} 3\n\
        ringlog_checkpoints_total{core=\"1\"} 4\nringlog_checkpoints_failed_total{core=\"0\"} 9\nringlog_segments_rolled_total{core=\"0\"} 5\n\
        ringlog_segments_deleted_total{core=\"0\"} 1\nringlog_compactions_total{core=\"0\"} 0\n\
        ringlog_request_seconds_bucket{core=\"0\",api=\"produce\",stage=\"flush\",le=\"0.01\"} 90\n\
        ringlog_request_seconds_bucket{core=\"0\",api=\"produce\",stage=\"flush\",le=\"+Inf\"} 92\n\
        ringlog_request_seconds_count{core=\"0\",api=\"produce\",stage=\"flush\"} 92\n";

    /// The test of `ringlog bench` with a real broker relies on this to notice a metric that is no longer exported.
    #[test]
    fn a_missing_counter_is_not_read_as_zero() {
        for name in
            ["rolled_total", "checkpoints_total", "deleted_total", "compactions_total", "_count", "_bucket"]
        {
            assert_eq!(counts(&PAGE.replace(name, "other")), None, "{name}");
        }
    }

    #[test]
    fn counters_are_summed_over_cores_and_an_increase_records_an_event() {
        let before = counts(PAGE).unwrap();
        assert_eq!(before, [5.0, 7.0, 1.0, 0.0, 2.0]);
        let mut marking = EventLog::new(1);
        marking.take(Duration::ZERO, before);
        marking.take(Duration::from_secs(1), before);
        assert!(marking.found.is_empty(), "nothing happened");
        marking
            .take(Duration::from_secs(2), counts(&PAGE.replace("core=\"1\"} 4", "core=\"1\"} 6")).unwrap());
        let mark = BrokerEvent { kind: BrokerEventKind::Checkpoint, start_s: 1.0, length_s: 1.0, count: 2 };
        assert_eq!(marking.found, [mark]);

        marking = EventLog::new(3);
        marking.take(Duration::from_secs(2), [0.0; 5]);
        (1..=8_000).for_each(|second| marking.take(Duration::from_secs(2 + second), [second as f64; 5]));
        assert!(marking.found.len() <= MARKS_MAX / 3);
        assert_eq!(
            marking.found.iter().map(|event| event.count).sum::<u64>(),
            40_000,
            "a long run loses no event"
        );
    }
}
