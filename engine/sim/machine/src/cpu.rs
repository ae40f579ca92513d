//! Limits the speed of a machine's cores. Without a limit, tasks take no virtual time.
//!
//! A poll takes effect at once, and leaves its task with a debt of CPU time. The tasks of a core take turns to pay their
//! debts in time slices, and a task is not polled again until it has paid.

use std::collections::{BTreeMap, VecDeque};

use base::CoreId;

/// The cost of a poll that handles no records.
const POLL_NANOS: u64 = 20_000;

/// The longest turn. Simulated cores are about a thousand times slower than real ones, so without slices one large
/// request would block its core for a second.
const SLICE_NANOS: u64 = 2_000_000;

/// Returns the total record bytes that a core has handled.
pub(crate) type Meter = Box<dyn Fn() -> u64>;

/// A task that waits for its core.
struct Turn {
    task: u64,
    debt_nanos: u64,
    is_woken: bool,
}

struct RunQueue {
    meter: Meter,
    turns: VecDeque<Turn>,
    busy_until: u64,
}

/// The run queues of one machine.
#[derive(Default)]
pub(crate) struct Cpu {
    /// The record bytes per second that all cores together can handle.
    pub(crate) limit: Option<u64>,
    cores: BTreeMap<CoreId, RunQueue>,
    /// The number of turns in all queues.
    waiting: usize,
}

impl Cpu {
    pub(crate) fn add_core(&mut self, core: CoreId, meter: Meter) {
        self.cores.insert(core, RunQueue { meter, turns: VecDeque::new(), busy_until: 0 });
    }

    /// Forgets the cores and their tasks, but keeps the limit.
    pub(crate) fn reset(&mut self) {
        *self = Cpu { limit: self.limit, ..Cpu::default() };
    }

    /// Queues a woken task. Returns false if the core has no limit.
    pub(crate) fn enqueue(&mut self, core: CoreId, task: u64) -> bool {
        let Some(queue) = self.limit.and_then(|_| self.cores.get_mut(&core)) else { return false };
        match queue.turns.iter_mut().find(|turn| turn.task == task) {
            Some(turn) => turn.is_woken = true,
            None => {
                queue.turns.push_back(Turn { task, debt_nanos: 0, is_woken: true });
                self.waiting += 1;
            }
        }
        true
    }

    /// Returns the earliest time at which a core can start a turn, and that core.
    pub(crate) fn next_turn(&self) -> Option<(u64, CoreId)> {
        if self.waiting == 0 {
            return None;
        }
        let busy = self.cores.iter().filter(|(_, queue)| !queue.turns.is_empty());
        busy.map(|(core, queue)| (queue.busy_until, *core)).min()
    }

    /// Runs the next turn of a core. `poll` polls a task, and must not use this `Cpu`.
    pub(crate) fn run_turn(&mut self, core: CoreId, now: u64, poll: impl FnOnce(u64)) {
        let cores = self.cores.len() as u64;
        let queue = self.cores.get_mut(&core).expect("the core has a turn");
        let mut turn = queue.turns.pop_front().expect("the core has a turn");

        if turn.debt_nanos == 0 {
            let before = (queue.meter)();
            poll(turn.task);
            let bytes = (queue.meter)() - before;
            turn.debt_nanos =
                self.limit.map_or(0, |limit| POLL_NANOS + bytes * cores * 1_000_000_000 / limit);
            turn.is_woken = false;
        }

        let slice = turn.debt_nanos.min(SLICE_NANOS);
        queue.busy_until = now + slice;
        turn.debt_nanos -= slice;
        if turn.debt_nanos > 0 || turn.is_woken {
            queue.turns.push_back(turn);
        } else {
            self.waiting -= 1;
        }
    }
}
