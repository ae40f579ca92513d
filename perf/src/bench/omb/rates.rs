//! Translates `producerRateList`, from AutoMQ's fork of the OpenMessaging Benchmark, into a rate plan.
//!
//! The fork changes the rate linearly between entries, on a 24-hour cycle. An entry is either `[minutes, rate]` since
//! the start or `[hour, minute, rate]` on the wall clock. Ringlog starts a wall-clock list at its earliest entry, so
//! that the load does not depend on when a run or a worker starts.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{bail, ensure};
use load::plan::Stage;

use crate::quantity::RatePlan;

/// The number of constant-rate steps that approximate a linear rate change. Ten steps keep the error within 5 % of
/// the change, and the plan short enough to print.
pub(super) const RAMP_STEPS: u32 = 10;

/// The maximum number of entries, enough for one every quarter of an hour.
const ENTRIES_MAX: usize = 100;

const DAY_MINUTES: u32 = 24 * 60;

pub(super) fn rate_plan(entries: &[Vec<u32>]) -> anyhow::Result<RatePlan> {
    ensure!((1..=ENTRIES_MAX).contains(&entries.len()), "expected 1 to {ENTRIES_MAX} entries");
    let is_wall_clock = entries[0].len() == 3;
    let mut rates = BTreeMap::new();
    for entry in entries {
        match entry[..] {
            [minutes @ ..DAY_MINUTES, rate] if !is_wall_clock => rates.insert(minutes, rate),
            [hour @ ..24, minute @ ..60, rate] if is_wall_clock => rates.insert(hour * 60 + minute, rate),
            _ => bail!(
                "invalid entry {entry:?}; use either [minutes, rate] or [hour, minute, rate] throughout, within one day"
            ),
        };
    }
    let points = Vec::from_iter(rates.clone());
    let ((start, first_rate), (_, last_rate)) = (points[0], points[points.len() - 1]);
    if is_wall_clock {
        rates.insert(start + DAY_MINUTES, first_rate);
    } else {
        rates.extend([(0, first_rate), (DAY_MINUTES, last_rate)]);
    }
    Ok(RatePlan(Vec::from_iter(rates).windows(2).flat_map(|pair| ramp(pair[0], pair[1])).collect()))
}

/// Approximates a ramp with steps. Each step uses the rate at its midpoint, which preserves the number of records.
fn ramp((start, from): (u32, u32), (end, to): (u32, u32)) -> impl Iterator<Item = Stage> {
    let steps = if from == to { 1 } else { RAMP_STEPS };
    let length = Duration::from_secs(60) * (end - start) / steps;
    (0..steps).map(move |step| {
        let (middle, steps) = (f64::from(step) + 0.5, f64::from(steps));
        Stage { records_per_s: (f64::from(from) * (steps - middle) + f64::from(to) * middle) / steps, length }
    })
}
