//! A synthetic system that can be run at any rate, for tests and the `sample_report` example.

use std::time::Duration;

use crate::compare::metric::LatencyMetric;
use crate::latency::figures::Rates;
use crate::run::data::{Arrivals, Counts, Interval, LatencySet, SloResult, latency_histogram};
use crate::run::document::Validity;
use crate::{Run, RunReport, sample};

const SECONDS: u64 = 10;
const RECORD_BYTES: u64 = 1_024;

/// A system whose latency rises with its utilization, and whose queues grow beyond its capacity.
#[derive(Debug, Clone, Copy)]
pub struct SampleSystem {
    /// The records per second that the system can acknowledge.
    pub produce_max: f64,
    /// The records per second that the system's consumers can read.
    pub consume_max: f64,
    /// The system's lowest latency, in microseconds.
    pub idle_us: f64,
}

impl SampleSystem {
    /// A run at the planned `rate`, with an SLO of `limit_ms` on the percentile at `path`.
    pub fn limited_run(self, rate: f64, path: &str, limit_ms: f64) -> Run {
        let mut run = self.run(rate);
        let value = LatencyMetric::parse(path).expect("a latency percentile").value(&run.latency);
        let held = value.is_some_and(|us| us <= limit_ms * 1e3);

        let limit = format!("<= {limit_ms}ms");
        run.document.slo =
            vec![SloResult { name: None, key: path.to_string(), limit, value, held, open: None }];
        run
    }

    /// A run at the planned `rate`.
    pub fn run(self, rate: f64) -> Run {
        let produced = rate.min(self.produce_max);
        let consumed = produced.min(self.consume_max);
        let base_ns = self.idle_us * 1e3 / (1.0 - 0.85 * produced / self.produce_max);
        let interval = |second: u64| {
            let histogram = |served: f64, factor: f64| {
                let queued_ns = (1.0 - served / rate) * (second + 1) as f64 * 1e9;
                let (mut histogram, mut left) = (latency_histogram(), served as u64);
                for step in 1..400 {
                    let count = (left * step.min(20)).div_ceil(400);
                    let ns = queued_ns + base_ns * factor * 1.012_f64.powi(step as i32);
                    if count > 0 {
                        histogram.record_n(ns as u64, count).expect("the histogram grows");
                    }
                    left -= count;
                }
                Some(histogram)
            };
            let (records_in, records_out) = (produced as u64, consumed as u64);
            let (bytes_in, bytes_out) = (records_in * RECORD_BYTES, records_out * RECORD_BYTES);
            Interval {
                start: Duration::from_secs(second),
                length: Duration::from_secs(1),
                counts: Counts { records_in, records_out, bytes_in, bytes_out, ..Counts::default() },
                latency: LatencySet {
                    produce_response: histogram(produced, 1.0),
                    end_to_end: histogram(consumed, 1.4),
                    ..LatencySet::default()
                },
            }
        };
        let intervals: Vec<Interval> = (0..SECONDS).map(interval).collect();
        let mut latency = LatencySet::default();
        intervals.iter().for_each(|interval| latency.add(&interval.latency));
        let rates = |per_s: f64| {
            Rates::of(
                per_s as u64 * SECONDS,
                per_s as u64 * SECONDS * RECORD_BYTES,
                Duration::from_secs(SECONDS),
            )
        };
        let mut document = RunReport {
            duration_s: SECONDS as f64,
            throughput: rates(produced),
            throughput_read: Some(rates(consumed)),
            validity: Validity { achieved_share: produced / rate, ..Validity::default() },
            slo: Vec::new(),
            profile: None,
            ..sample::run(7).document
        };
        (document.load.arrivals, document.load.groups) = (Arrivals::Poisson { records_per_s: rate }, 1);
        document.broker.cpu_seconds = Some(0.5 + 9.0 * produced / self.produce_max);
        Run { document, latency, intervals }.with_derived_fields()
    }
}
