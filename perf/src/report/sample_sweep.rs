//! Synthetic searches and curves, for tests and the `sample_report` example.

use std::io;
use std::path::Path;
use std::time::Duration;

use super::curve::{self, CurveDocument, CurveLimit};
use super::data::{Arrivals, Counts, Interval, LatencySet, latency_histogram};
use super::json::{Rates, RunReport, Validity};
use super::{Run, sample};
use crate::compare::capacity::SweepInput;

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

    /// Writes a sweep and its runs to `dir`. The sweep is a search if it has a `limit`, and otherwise a curve.
    ///
    /// # Errors
    /// If a file cannot be written.
    pub fn write(self, dir: &Path, rates: &[f64], limit: Option<CurveLimit>) -> io::Result<SweepInput> {
        let mut document = CurveDocument::new(&sample::run(7).document, limit);
        document.workload_approximations = vec![
            "Values are synthetic, and latency excludes linger time.".to_string(),
            "The replay has a steady rate, without the source's short bursts.".to_string(),
        ];
        for (number, &rate) in (1..).zip(rates) {
            let (run, name) = (self.run(rate), format!("{number:02}"));
            run.write(&dir.join(&name))?;
            document.points.push(curve::assess(&run, &name, rate, document.limit.as_ref(), false));
        }
        document.max_records_per_s = document.limit.as_ref().map(|_| self.produce_max);
        document.conclude();
        curve::write(dir, &document)?;
        Ok(SweepInput { dir: dir.to_path_buf(), name: None })
    }
}

/// Writes three sweeps: a search that is limited by latency, a curve that is limited by consumer throughput, and a
/// curve that is limited by producer throughput.
///
/// # Errors
/// If a file cannot be written.
pub fn write_systems(dir: &Path) -> io::Result<Vec<SweepInput>> {
    let system = |produce_max, consume_max, idle_us| SampleSystem { produce_max, consume_max, idle_us };
    let limit = CurveLimit { percentile: "p95".to_string(), label: "p95 ≤ 10 ms".to_string(), us: 1e4 };
    Ok(vec![
        system(42e3, 1e6, 1_500.0).write(
            &dir.join("curve"),
            &[21e3, 31.5e3, 36.75e3, 34.125e3],
            Some(limit),
        )?,
        system(70e3, 50e3, 700.0).write(&dir.join("small-disks"), &[5e3, 20e3, 40e3, 60e3], None)?,
        system(90e3, 1e6, 300.0).write(
            &dir.join("large-disks"),
            &[5e3, 20e3, 40e3, 60e3, 80e3, 100e3],
            None,
        )?,
    ])
}
