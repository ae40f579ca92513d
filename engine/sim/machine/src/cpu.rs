//! Limits the speed of a machine's cores. Without a limit, tasks take no virtual time.
//!
//! A poll takes effect at once, and leaves its task with a debt of CPU time. The tasks of a core take turns to pay their
//! debts in time slices, in the order of the real broker's [`RunQueue`]. A task is not polled again until it has paid.
//! The tasks that it wakes by replicating records also wait until then, or a busy follower would respond in no time.

use std::collections::BTreeMap;
use std::time::Duration;

use base::CoreId;
use base::io::{Priority, RunQueue};

use crate::task::Ready;

/// The cost of a poll that handles no records.
const POLL_NANOS: u64 = 20_000;

/// The longest turn. Simulated cores are about a thousand times slower than real ones, so without slices one large
/// request would block its core for a second.
const SLICE_NANOS: u64 = 2_000_000;

/// Returns the total record bytes that a core has handled.
pub(crate) type Meter = Box<dyn Fn() -> u64>;

/// A task that waits for its core.
#[derive(Default)]
struct Turn {
    debt_nanos: u64,
    is_woken: bool,
    /// The tasks that become ready once the debt is paid.
    wakes: Vec<u64>,
}

struct CoreQueue {
    meter: Meter,
    order: RunQueue<u64>,
    turns: BTreeMap<u64, Turn>,
    busy_until: u64,
}

/// The run queues of one machine.
#[derive(Default)]
pub(crate) struct Cpu {
    /// The record bytes per second that all cores together can handle.
    pub(crate) limit: Option<u64>,
    cores: BTreeMap<CoreId, CoreQueue>,
    /// The number of turns in all queues.
    waiting: usize,
}

impl Cpu {
    pub(crate) fn add_core(&mut self, core: CoreId, meter: Meter) {
        self.cores
            .insert(core, CoreQueue { meter, order: RunQueue::new(), turns: BTreeMap::new(), busy_until: 0 });
    }

    pub(crate) fn stall(&mut self, core: CoreId, until: u64) {
        self.cores.get_mut(&core).expect("the core is metered").busy_until = until;
    }

    /// Forgets the cores and their tasks, but keeps the limit.
    pub(crate) fn reset(&mut self) {
        *self = Cpu { limit: self.limit, ..Cpu::default() };
    }

    /// Queues a woken task. Returns false if the core has no limit.
    pub(crate) fn enqueue(&mut self, (core, priority): (CoreId, Priority), task: u64) -> bool {
        let Some(queue) = self.limit.and_then(|_| self.cores.get_mut(&core)) else { return false };
        let turn = queue.turns.entry(task).or_insert_with(|| {
            queue.order.push(priority, task);
            self.waiting += 1;
            Turn::default()
        });
        turn.is_woken = true;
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
    pub(crate) fn run_turn(&mut self, core: CoreId, now: u64, ready: &Ready, poll: impl FnOnce(u64)) {
        let cores = self.cores.len() as u64;
        let queue = self.cores.get_mut(&core).expect("the core has a turn");
        let (priority, task) = queue.order.pop().expect("the core has a turn");
        let turn = queue.turns.get_mut(&task).expect("the task is queued");

        if turn.debt_nanos == 0 {
            let before = (queue.meter)();
            poll(task);
            let bytes = (queue.meter)() - before;
            turn.debt_nanos =
                self.limit.map_or(0, |limit| POLL_NANOS + bytes * cores * 1_000_000_000 / limit);
            turn.is_woken = false;
            if bytes > 0 && priority == Priority::Normal {
                turn.wakes = ready.update(std::mem::take);
            }
        }

        let slice = turn.debt_nanos.min(SLICE_NANOS);
        queue.busy_until = now + slice;
        queue.order.charge(priority, Duration::from_nanos(slice));
        turn.debt_nanos -= slice;
        if turn.debt_nanos == 0 {
            ready.update(|ready| ready.append(&mut turn.wakes));
        }
        if turn.debt_nanos > 0 || turn.is_woken {
            queue.order.push(priority, task);
        } else {
            queue.turns.remove(&task);
            self.waiting -= 1;
        }
    }
}
