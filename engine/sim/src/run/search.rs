//! Runs many seeds in parallel.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Mutex, PoisonError};

use sim_machine::faults::StepSide;

use super::SimulationPlan;
use super::event_counts::EventCounts;
use super::plan::Plan;

/// A failing seed and its failure message.
pub type Failure = (u64, String);

/// Runs one plan, and converts a panic into a failure. This requires a build that unwinds.
///
/// # Errors
/// The failure message.
pub fn try_plan(plan: &(impl SimulationPlan + ?Sized)) -> Result<EventCounts, String> {
    match catch_unwind(AssertUnwindSafe(|| super::run(plan, None, false))) {
        Ok(outcome) => outcome.failure.map_or(Ok(outcome.story), Err),
        Err(panic) => {
            let text = panic.downcast_ref::<String>().map(String::as_str);
            Err(format!("panic: {}", text.or(panic.downcast_ref::<&str>().copied()).unwrap_or("?")))
        }
    }
}

/// Runs seeds on `jobs` threads until they are exhausted or `goes_on` returns false. Returns the summed event counts,
/// the number of runs and all failures.
pub fn search(
    seeds: impl Iterator<Item = u64> + Send,
    jobs: usize,
    goes_on: impl Fn() -> bool + Sync,
    one: impl Fn(u64) -> Result<EventCounts, String> + Sync,
) -> (EventCounts, u64, Vec<Failure>) {
    let next = Mutex::new(seeds);
    let result = Mutex::new((EventCounts::default(), 0, Vec::new()));
    let worker = || {
        while goes_on() {
            let seed = next.lock().unwrap_or_else(PoisonError::into_inner).next();
            let Some(seed) = seed else { return };
            let outcome = one(seed);
            let mut result = result.lock().unwrap_or_else(PoisonError::into_inner);
            result.1 += 1;
            match outcome {
                Ok(story) => result.0.add(&story),
                Err(error) => result.2.push((seed, error)),
            }
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..jobs {
            scope.spawn(worker);
        }
    });
    result.into_inner().unwrap_or_else(PoisonError::into_inner)
}

/// The maximum number of extra runs that a search makes to trigger one missing event.
const AIMED_RUNS_MAX: u64 = 400;

/// Makes extra runs until every event has occurred often enough, so that coverage does not depend on the luck of the
/// seeds. For each event that `missing` finds too rare in the counts `story`, calls `aimed` with that event and new
/// seeds. Returns the events that are still too rare.
pub fn complete_coverage(
    story: &mut EventCounts,
    first_seed: u64,
    missing: impl Fn(&EventCounts) -> Vec<String>,
    aimed: impl Fn(&str, u64) -> EventCounts,
) -> Vec<String> {
    let mut seed = first_seed;
    for event in missing(story) {
        let mut runs = 0;
        while missing(story).contains(&event) {
            if runs == AIMED_RUNS_MAX {
                return missing(story);
            }
            story.add(&aimed(&event, seed));
            (seed, runs) = (seed.wrapping_add(1), runs + 1);
        }
        println!("reached {event} with {runs} aimed runs");
    }
    Vec::new()
}

/// Repeats the first actions of a plan and the following recovery, each time with a crash before or after a different
/// disk modification. Returns the summed event counts and the first failure.
pub fn stop_everywhere(
    plan: &Plan,
    one: impl Fn(&Plan) -> Result<EventCounts, String>,
) -> (EventCounts, Option<String>) {
    let mut all = EventCounts::default();
    for (recovery, side) in
        [false, true].into_iter().flat_map(|r| [(r, StepSide::Before), (r, StepSide::After)])
    {
        for step in 1.. {
            match one(&plan.stopped_at(step, side, recovery)) {
                Ok(story) if story.stops_at_steps == 0 => break,
                Ok(story) => all.add(&story),
                Err(error) => {
                    let place = if recovery { "the recovery" } else { "the load" };
                    return (all, Some(format!("stopped {side:?} step {step} of {place}: {error}")));
                }
            }
        }
    }
    (all, None)
}

/// Returns the default number of threads for a search.
#[must_use]
pub fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}
