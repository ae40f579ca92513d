//! Warms up new brokers in steps. Each step deletes its topics, which limits the disk usage.

use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

pub(crate) use crate::report::warm_up::{WINDOW_STEPS, is_cold_jvm};
use crate::report::{terminal, units};

/// Bounds on the duration of one step.
pub(crate) const STEP_MIN: Duration = Duration::from_secs(1);
const STEP_MAX: Duration = Duration::from_secs(15);

/// How much a warm broker's throughput may still rise, unless a suite has its own rule.
pub(crate) const TOLERANCE: f64 = 0.05;

/// The result of [`in_steps`].
#[derive(Debug)]
pub(crate) struct BrokerWarmUp {
    /// The time under load.
    pub(crate) spent: Duration,
    /// The throughput of each step.
    pub(crate) mb_per_s: Vec<f64>,
    /// Also true for a broker that needs no steps.
    pub(crate) is_warm: bool,
}

/// Calls `step`, which runs a load for the given duration and returns its throughput in MB/s. Within `time`, the
/// warm-up ends as soon as the throughput has stopped rising.
pub(crate) fn in_steps(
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
    fn a_warm_up_continues_after_its_minimum_while_throughput_rises() {
        let mut rising = (1..).map(|step| f64::from(step.min(5)));
        let time = Duration::from_nanos(1)..=Duration::from_secs(3600);
        let warm_up = in_steps("broker", time, TOLERANCE, |_| Ok(rising.next().unwrap())).unwrap();

        assert_eq!((warm_up.mb_per_s.len(), warm_up.is_warm), (10, true));
    }
}
