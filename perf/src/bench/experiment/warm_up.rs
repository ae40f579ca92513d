//! Warms up new brokers in steps. Each step deletes its topics, which limits the disk usage.

use std::time::{Duration, Instant};

use crate::report::terminal;

/// Bounds on the duration of one step.
pub(crate) const STEP_MIN: Duration = Duration::from_secs(1);
pub(crate) const STEP_MAX: Duration = Duration::from_secs(15);

/// Calls `step` with the duration of each load to run, and returns the time under load. After `at_least`, the warm-up
/// ends as soon as a step returns that the broker is stable.
pub(crate) fn in_steps(
    broker: &str,
    at_least: Duration,
    at_most: Duration,
    mut step: impl FnMut(Duration) -> anyhow::Result<bool>,
) -> anyhow::Result<Duration> {
    let (mut spent, mut is_stable) = (Duration::ZERO, true);
    while spent < at_least || (!is_stable && spent < at_most) {
        let left = if spent < at_least { at_least - spent } else { at_most - spent };
        terminal::note(&format!("warm-up {broker}, {:.0} s left (--broker-warmup)", left.as_secs_f64()));

        // Steps of equal length have comparable throughput.
        let steps = left.div_duration_f64(STEP_MAX).ceil();
        let (duration, began) = (left.div_f64(steps).max(STEP_MIN), Instant::now());
        is_stable = step(duration)?;
        // A fast broker reaches the byte limit early.
        spent += duration.min(began.elapsed());
    }
    Ok(spent)
}
