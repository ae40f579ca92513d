//! Progress on standard error: a bar on a terminal, and periodic lines when it is redirected.

use std::io::IsTerminal;
use std::time::Duration;

use hdrhistogram::Histogram;
use load::interval::{Counts, latency_histogram};
use load::{Phase, Progress};
use render::live::{LiveSample, ProgressLine};
use report::latency::quantile;

/// The progress bar appears soon after a phase starts, and then slows down so that each p99 covers more samples.
const BAR_PERIOD_MIN: Duration = Duration::from_millis(100);
const BAR_PERIOD_MAX: Duration = Duration::from_secs(1);

/// The reporting interval of `kafka-producer-perf-test`.
const LOG_PERIOD: Duration = Duration::from_secs(5);

pub(super) fn phase_name(phase: Phase) -> &'static str {
    match phase {
        Phase::Touch => "prepare",
        Phase::Preload => "preload",
        Phase::Calibrate => "maximum",
        Phase::WarmUp => "warm-up",
        Phase::Measure => "measure",
        Phase::Drain => "drain",
        Phase::ReadBack => "verify",
    }
}

/// Shows the progress of one phase.
#[derive(Debug)]
pub(super) struct PhaseDisplay {
    /// `None` when standard error is not a terminal.
    bar: Option<ProgressLine>,
    phase_counts: Counts,
    /// The time since progress was last displayed. `counts` and `response` cover this period.
    pending: Duration,
    counts: Counts,
    response: Histogram<u64>,
}

impl PhaseDisplay {
    pub(super) fn start(first: &Progress) -> PhaseDisplay {
        let bar = || ProgressLine::start(phase_name(first.phase), first.length.max(Duration::from_millis(1)));
        PhaseDisplay {
            bar: std::io::stderr().is_terminal().then(bar),
            phase_counts: Counts::default(),
            pending: Duration::ZERO,
            counts: Counts::default(),
            response: latency_histogram(),
        }
    }

    pub(super) fn update(&mut self, progress: &Progress) {
        self.phase_counts.add(&progress.counts);
        self.pending += progress.since;
        self.counts.add(&progress.counts);
        progress.add_response_to(&mut self.response);

        let bar_period = (progress.elapsed / 2).clamp(BAR_PERIOD_MIN, BAR_PERIOD_MAX);
        match &self.bar {
            Some(bar) if self.pending >= bar_period => bar.update(&self.sample(progress)),
            None if self.pending >= LOG_PERIOD => eprintln!("{}", self.log_line(progress)),
            _ => return,
        }
        (self.pending, self.counts) = (Duration::ZERO, Counts::default());
        self.response = latency_histogram();
    }

    fn log_line(&self, progress: &Progress) -> String {
        let length = match progress.length.as_secs() {
            0 => String::new(),
            seconds => format!("/{seconds}"),
        };
        let (phase, elapsed) = (phase_name(progress.phase), progress.elapsed.as_secs_f64());
        format!("{phase:7} {elapsed:.0}{length} s  {}", self.sample(progress).line())
    }

    fn sample(&self, progress: &Progress) -> LiveSample {
        let per_s = |count: u64| count as f64 / self.pending.as_secs_f64();
        let response = &self.response;
        LiveSample {
            elapsed: progress.elapsed,
            bytes_in_per_s: per_s(self.counts.bytes_in),
            records_in_per_s: per_s(self.counts.records_in),
            records_out_per_s: per_s(self.counts.records_out),
            lag_records: progress.lag_records,
            p99_ns: (!response.is_empty()).then(|| quantile::value_ns(response, 0.99)),
            late_share: self.phase_counts.late_sends as f64 / self.phase_counts.sends.max(1) as f64,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_low_rate_has_a_live_p99() {
        let progress = Progress::default();
        let mut display = PhaseDisplay::start(&progress);
        assert_eq!(display.sample(&progress).p99_ns, None);

        display.response.record_n(700, 5).unwrap();
        assert_eq!(display.sample(&progress).p99_ns, Some(700));
    }
}
