//! Warms up new brokers in steps. Each step deletes its topics, which limits the disk usage.
//!
//! The measured loads run first, so that a JVM has seen their code paths before it optimises. It compiles a method
//! after a number of calls, so the rest of its time goes to small requests at the maximum rate.

use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

use deploy::BrokerDefinition;
use load::warm::WarmWindow;
use report::RunReport;
use report::broker::warm_up::WINDOW_STEPS;
use text::exit;
use text::{terminal, units};

use super::warm_up_loads::{lasting, rehearsal, saturating};
use crate::bench::load_options::LoadOptions;
use crate::bench::resolve::ResolvedLoad;
use crate::exit_code;

/// Bounds on the duration of one step.
const STEP_MIN: Duration = Duration::from_secs(1);
const STEP_MAX: Duration = Duration::from_secs(15);

/// How much a warm broker's throughput may still rise, unless a suite has its own rule.
pub(crate) const TOLERANCE: f64 = 0.05;

/// The most that one step writes.
pub(crate) const STEP_BYTES_MAX: u64 = 8 << 30;

/// The share of a JVM's warm-up in which the measured loads run.
const REHEARSAL_SHARE: f64 = 0.3;

/// How to warm up new brokers.
#[derive(Debug)]
pub(crate) struct WarmUpPlan<'a> {
    pub(crate) broker: &'a str,
    /// The brokers' definition, if it asks for a warm-up under a saturating load, as that of a JVM does.
    pub(crate) jvm: Option<&'a BrokerDefinition>,
    /// The shortest and the longest duration.
    pub(crate) time: RangeInclusive<Duration>,
    pub(crate) tolerance: f64,
    /// The number of hosts that generate the load.
    pub(crate) workers: usize,
}

impl WarmUpPlan<'_> {
    /// Prepares the brokers for `loads`, of which it runs those in `rehearsed`. `drive` runs a load and returns its
    /// throughput in MB/s.
    pub(crate) fn run(
        &self,
        loads: &[ResolvedLoad],
        rehearsed: &[ResolvedLoad],
        mut drive: impl FnMut(LoadOptions) -> anyhow::Result<f64>,
    ) -> anyhow::Result<BrokerWarmUp> {
        let rehearsed = self.rehearse(rehearsed, &mut drive)?;
        let Some(definition) = self.jvm else {
            return Ok(BrokerWarmUp { spent: rehearsed, mb_per_s: Vec::new(), is_warm: true });
        };

        let load = saturating(definition, loads, self.workers);
        let left = self.time.start().saturating_sub(rehearsed)..=self.time.end().saturating_sub(rehearsed);
        let steps = in_steps(self.broker, left, self.tolerance, |duration| drive(lasting(&load, duration)))?;
        Ok(BrokerWarmUp { spent: rehearsed + steps.spent, ..steps })
    }

    /// Runs as many of `loads` as fit into their share of the time. Returns the time that they took.
    fn rehearse(
        &self,
        loads: &[ResolvedLoad],
        drive: &mut impl FnMut(LoadOptions) -> anyhow::Result<f64>,
    ) -> anyhow::Result<Duration> {
        let is_jvm = self.jvm.is_some();
        let time = self.time.start().mul_f64(if is_jvm { REHEARSAL_SHARE } else { 1.0 });
        let fitting = time.div_duration_f64(STEP_MIN) as usize;
        let loads = &loads[..loads.len().min(if is_jvm { fitting } else { fitting.max(1) })];

        let mut spent = Duration::ZERO;
        for load in loads {
            let options = rehearsal(load, is_jvm)?;
            let each = time / loads.len() as u32;
            let name = format!("{} with {}", self.broker, load.name);

            match in_steps(&name, each..=each, self.tolerance, |duration| drive(lasting(&options, duration)))
            {
                Ok(steps) => spent += steps.spent,
                Err(error) if exit_code::of_error(&error) == exit::INTERRUPTED => return Err(error),
                // A load that the brokers cannot run fails when it is measured, and must not keep the others from running.
                Err(error) => {
                    terminal::note(&format!("note    cannot warm up {name}: {}", exit::sentence(&error)));
                    break;
                }
            }
        }
        Ok(spent)
    }
}

/// Returns a run's measurement as the reference for a later run's adaptive warm-up.
pub(crate) fn measured_window(report: &RunReport) -> anyhow::Result<WarmWindow> {
    let made = &report.throughput;
    let read = report.throughput_read.as_ref();
    let length = read.map_or(made.wall_s, |read| read.wall_s.max(made.wall_s));

    Ok(WarmWindow {
        start: Duration::ZERO,
        length: Duration::try_from_secs_f64(length)?,
        records: made.records + read.map_or(0, |read| read.records),
        bytes: made.bytes + read.map_or(0, |read| read.bytes),
        p50_ns: report.produce.response_us.and_then(|us| us.p50).map(|us| (us * 1e3) as u64),
    })
}

/// The result of a warm-up.
#[derive(Debug)]
pub(crate) struct BrokerWarmUp {
    /// The time under load.
    pub(crate) spent: Duration,
    /// The throughput of each step under the saturating load.
    pub(crate) mb_per_s: Vec<f64>,
    /// Also true for a broker that needs no steps.
    pub(crate) is_warm: bool,
}

/// Calls `step`, which runs a load for the given duration and returns its throughput in MB/s. Within `time`, the
/// warm-up ends as soon as the throughput has stopped rising.
fn in_steps(
    broker: &str,
    time: RangeInclusive<Duration>,
    tolerance: f64,
    mut step: impl FnMut(Duration) -> anyhow::Result<f64>,
) -> anyhow::Result<BrokerWarmUp> {
    let (at_least, at_most) = time.into_inner();
    let (mut spent, mut mb_per_s, mut is_warm) = (Duration::ZERO, Vec::new(), true);
    while spent < at_least || (!is_warm && spent < at_most) {
        let left = if spent < at_least { at_least - spent } else { at_most - spent };
        terminal::note(&format!("warm-up {broker}, {:.0} s left (--broker-warmup)", left.as_secs_f64()));

        // Steps of equal length have comparable throughput.
        let steps = left.div_duration_f64(STEP_MAX).ceil();
        let (duration, began) = (left.div_f64(steps).max(STEP_MIN), Instant::now());
        let throughput = step(duration)?;
        terminal::note(&format!("warm    {broker}: {} MB/s", units::significant(throughput)));

        // A fast broker reaches the byte limit early.
        spent += duration.min(began.elapsed());
        mb_per_s.push(throughput);
        is_warm = has_stopped_rising(&mb_per_s, tolerance);
    }
    Ok(BrokerWarmUp { spent, mb_per_s, is_warm })
}

/// Returns whether the last window of steps was at most `tolerance` faster than the window before it. Fewer steps
/// prove nothing, because a cold JVM's throughput also pauses. A warm-up of two minutes has enough.
fn has_stopped_rising(mb_per_s: &[f64], tolerance: f64) -> bool {
    let mut sums = mb_per_s.rchunks_exact(WINDOW_STEPS).map(|window| window.iter().sum::<f64>());
    let (Some(last), Some(before)) = (sums.next(), sums.next()) else { return false };
    last > 0.0 && last <= (1.0 + tolerance) * before
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broker_is_warm_when_its_mean_throughput_stops_rising() {
        let steps_needed = |steps: &[f64]| (0..=steps.len()).find(|&n| has_stopped_rising(&steps[..n], 0.05));

        // Two starts of Kafka on one CPU: a noisy plateau, and a rise whose last two steps agree.
        assert_eq!(steps_needed(&[4.49, 6.59, 9.33, 9.46, 12.9, 17.7, 19.4, 14.0, 17.9, 20.5]), Some(10));
        assert_eq!(steps_needed(&[4.95, 5.73, 4.71, 8.09, 11.6, 16.2, 14.4, 16.2, 18.4, 18.9]), None);

        assert_eq!(steps_needed(&[100.0; 8]), Some(6));
        assert_eq!(steps_needed(&[0.0; 8]), None);
    }

    #[test]
    fn a_jvm_runs_the_measured_loads_and_then_a_saturating_one_even_if_a_load_fails() {
        let peers = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("peers");
        let kafka = BrokerDefinition::read(&peers, "kafka").unwrap();
        let loads = [4, 5].map(|partitions| {
            let options = LoadOptions { partitions: Some(partitions), ..LoadOptions::default() };
            crate::bench::resolve::resolve_load(&options, &LoadOptions::default(), String::new())
        });

        let time = Duration::from_secs(20);
        let plan =
            WarmUpPlan { broker: "b", jvm: Some(&kafka), time: time..=time, tolerance: 0.0, workers: 1 };
        let mut seen = Vec::new();
        let ended = plan.run(&loads, &loads, |options| {
            seen.push((options.partitions.unwrap(), options.rate == Some(0.0)));
            anyhow::bail!("refused")
        });

        assert!(ended.is_err());
        assert_eq!(seen, [(4, false), (16, true)]);
    }

    #[test]
    fn the_saturating_load_has_consumers_for_a_load_that_is_not_rehearsed() {
        let peers = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("peers");
        let kafka = BrokerDefinition::read(&peers, "kafka").unwrap();
        let load = crate::bench::resolve::resolve_load(
            &LoadOptions::default(),
            &LoadOptions::default(),
            String::new(),
        );

        let time = Duration::from_secs(20);
        let plan =
            WarmUpPlan { broker: "b", jvm: Some(&kafka), time: time..=time, tolerance: 0.0, workers: 1 };
        let mut seen = Vec::new();
        let ended = plan.run(&[load], &[], |options| {
            seen.push(options.consumers);
            anyhow::bail!("refused")
        });

        assert!(ended.is_err());
        assert_eq!(seen, [Some(2)]);
    }

    #[test]
    fn a_warm_up_continues_after_its_minimum_while_throughput_rises() {
        let mut rising = (1..).map(|step| f64::from(step.min(5)));
        let time = Duration::from_nanos(1)..=Duration::from_secs(3600);
        let warm_up = in_steps("broker", time, TOLERANCE, |_| Ok(rising.next().unwrap())).unwrap();

        assert_eq!((warm_up.mb_per_s.len(), warm_up.is_warm), (10, true));
    }
}
