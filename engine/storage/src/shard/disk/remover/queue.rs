//! The queue of removals and the pace that the shards of a log directory share.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use base::io::FileName;
use base::{CoreId, Instant};

/// The least that a step may reclaim. Steps of 16 MiB raise the producers' p99 latency by half.
pub(super) const STEP_BYTES_MIN: u64 = 2 * 1024 * 1024;

/// A step may reclaim 1/N of the queue's peak size. The queue then keeps up with any deletion rate, and takes less than
/// two minutes for a deletion of any size.
const BACKLOG_DIVISOR: u64 = 2048;

/// The pause after a full step.
const STEP_INTERVAL: Duration = Duration::from_millis(50);

/// The pause is at least N times as long as the step, so that a slow disk is mostly left to producers.
const PAUSE_FACTOR: f64 = 3.0;

/// The longest pause, so that one stalled step does not delay the rest.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// Removing a file changes its inode, its directory and the allocation maps, which costs as much as freeing this many
/// bytes.
const FILE_COST_BYTES: u64 = 32 * 1024;

/// The steps in flight while the queue hurries. Otherwise there is one.
const HURRIED_STEPS_MAX: usize = 4;

/// A file or directory whose name is never used again.
#[derive(Clone, Debug)]
pub(super) struct Removal {
    pub(super) name: FileName,
    /// The size of a file, or an estimate for a directory. With zero, a file is removed without being truncated.
    pub(super) bytes: u64,
    pub(super) is_dir: bool,
    /// The shard whose metrics include these bytes.
    pub(super) core: CoreId,
    /// Whether the earlier name can no longer reappear in a crash.
    pub(super) is_name_durable: bool,
    pub(super) has_failed: bool,
}

/// What removing a file of `bytes` counts against the pace.
pub(super) fn cost(bytes: u64) -> u64 {
    bytes.max(FILE_COST_BYTES)
}

/// The result of [`RemovalQueue::begin_step`].
pub(super) enum NextStep {
    Idle,
    Wait(Duration),
    /// Reclaim at most this many bytes of the removal, then call [`RemovalQueue::end_step`].
    Run(Removal, u64),
}

/// The removals of one log directory, in order.
#[derive(Debug, Default)]
pub(in crate::shard) struct RemovalQueue(Mutex<QueueState>);

#[derive(Debug, Default)]
struct QueueState {
    removals: VecDeque<Removal>,
    /// The cost of the removals that are queued or in flight.
    cost: u64,
    /// The highest `cost` since the queue was last empty.
    peak_cost: u64,
    /// The bytes that are queued or in flight, by shard.
    bytes: BTreeMap<CoreId, u64>,
    in_flight: usize,
    next_step_at: Instant,
}

impl RemovalQueue {
    pub(super) fn push(&self, removal: Removal) {
        let mut state = self.state();
        state.count(&removal);
        state.removals.push_back(removal);
    }

    /// The bytes that shard `core` has queued and that are not reclaimed yet.
    pub(super) fn bytes_of(&self, core: CoreId) -> u64 {
        self.state().bytes.get(&core).copied().unwrap_or(0)
    }

    /// How long until the pace allows the next step.
    pub(super) fn delay(&self, now: Instant) -> Duration {
        self.state().next_step_at.since(now)
    }

    /// Takes the next removal if the pace allows a step now.
    pub(super) fn begin_step(&self, now: Instant, is_hurried: bool) -> NextStep {
        let mut state = self.state();
        let (delay, in_flight_max) = match is_hurried {
            true => (Duration::ZERO, HURRIED_STEPS_MAX),
            false => (state.next_step_at.since(now), 1),
        };

        if !state.removals.is_empty() && state.in_flight >= in_flight_max {
            return NextStep::Wait(STEP_INTERVAL);
        }
        if !state.removals.is_empty() && !delay.is_zero() {
            // Wake up in between to check whether the queue must hurry.
            return NextStep::Wait(delay.min(STEP_INTERVAL));
        }

        let Some(removal) = state.removals.pop_front() else { return NextStep::Idle };
        state.in_flight += 1;
        NextStep::Run(removal, state.step_bytes())
    }

    /// Ends a step on `removal`. What is `left` of it goes to the front of the queue.
    pub(super) fn end_step(&self, removal: &Removal, left: Vec<Removal>) {
        let mut state = self.state();
        state.in_flight -= 1;
        state.cost -= cost(removal.bytes);
        *state.bytes.entry(removal.core).or_default() -= removal.bytes;

        for part in left.into_iter().rev() {
            state.count(&part);
            state.removals.push_front(part);
        }
        if state.cost == 0 {
            state.peak_cost = 0;
        }
    }

    /// Delays the next step for work of `cost` that ran from `began` to `now`. The pause shrinks as the queue grows.
    pub(super) fn charge(&self, cost: u64, began: Instant, now: Instant) {
        let mut state = self.state();
        let step_bytes = state.step_bytes() as f64;

        let for_size = STEP_INTERVAL.mul_f64((cost as f64 / step_bytes).min(1.0));
        let for_time = now.since(began).mul_f64(PAUSE_FACTOR * STEP_BYTES_MIN as f64 / step_bytes);
        state.next_step_at = now.after(for_size.max(for_time).min(PAUSE_MAX));
    }

    fn state(&self) -> MutexGuard<'_, QueueState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl QueueState {
    fn count(&mut self, removal: &Removal) {
        self.cost += cost(removal.bytes);
        self.peak_cost = self.peak_cost.max(self.cost);
        *self.bytes.entry(removal.core).or_default() += removal.bytes;
    }

    fn step_bytes(&self) -> u64 {
        STEP_BYTES_MIN.max(self.peak_cost / BACKLOG_DIVISOR)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn queue_of(files: u16, bytes: u64) -> RemovalQueue {
        let queue = RemovalQueue::default();
        for number in 0..files {
            let (name, core) = (FileName::new(format!("dead-{number}")), CoreId(number % 16));
            queue.push(Removal {
                name,
                bytes,
                is_dir: false,
                core,
                is_name_durable: true,
                has_failed: false,
            });
        }
        queue
    }

    #[test]
    fn all_shards_together_run_one_step_or_a_few_in_a_hurry() {
        for (is_hurried, expected) in [(false, 1), (true, HURRIED_STEPS_MAX)] {
            let queue = queue_of(16, 1);
            let steps = (0..16).map(|_| queue.begin_step(Instant(0), is_hurried));
            assert_eq!(steps.filter(|step| matches!(step, NextStep::Run(..))).count(), expected);
        }
    }

    #[test]
    fn steps_do_not_shrink_while_a_large_deletion_drains() {
        let queue = queue_of(1024, 1 << 30);
        let mut steps = 0;
        while let NextStep::Run(removal, step_bytes) = queue.begin_step(Instant(0), true) {
            let rest = Removal { bytes: removal.bytes.saturating_sub(step_bytes), ..removal.clone() };
            queue.end_step(&removal, Vec::from_iter((rest.bytes > 0).then_some(rest)));
            steps += 1;
        }

        assert_eq!(steps, BACKLOG_DIVISOR);
        assert_eq!(queue.state().step_bytes(), STEP_BYTES_MIN);
    }

    #[test]
    fn the_pause_follows_the_step_and_shrinks_as_the_queue_grows() {
        let pause_ms = |files, cost, took_ms| {
            let (queue, now) = (queue_of(files, 1 << 30), Instant(0).after(Duration::from_millis(took_ms)));
            queue.charge(cost, Instant(0), now);
            assert!(matches!(queue.begin_step(now, false), NextStep::Wait(_)));
            assert!(matches!(queue.begin_step(now, true), NextStep::Run(..)));
            queue.delay(now).as_millis()
        };

        assert_eq!([pause_ms(1, STEP_BYTES_MIN, 1), pause_ms(1, STEP_BYTES_MIN / 2, 1)], [50, 25]);
        assert_eq!([pause_ms(1, 1, 100), pause_ms(1, 1, 9_000)], [300, 1_000]);
        assert_eq!(pause_ms(16, STEP_BYTES_MIN, 100), 75);
    }
}
