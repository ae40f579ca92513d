//! The order in which a core runs its ready tasks.

use std::collections::VecDeque;
use std::time::Duration;

/// Client tasks keep their place in the queue until they have delayed other tasks by this much. Below capacity, the
/// requests that arrive together therefore still share one commit.
const CLIENT_BURST: Duration = Duration::from_micros(250);

/// Beyond the burst, other tasks get this many times the CPU time of client tasks. With three replicas, storing and
/// replicating a batch takes about three times as long as accepting it.
const NORMAL_WEIGHT: u32 = 4;

/// The longest run that counts in full. The thread was probably descheduled during a longer one.
const RUN_MAX: Duration = Duration::from_millis(5);

/// Which tasks go first on a busy core.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Priority {
    /// Raft, heartbeats and ISR changes, which go before everything else.
    Control,
    /// Work that the broker has already accepted, such as commits and replication.
    Normal,
    /// Client connections, which bring new work.
    Client,
}

/// A core's ready tasks. Apart from control tasks, they run in the order of their wake-ups, unless clients would get
/// more than their share of a busy core.
#[derive(Debug)]
pub struct RunQueue<T> {
    control: VecDeque<T>,
    normal: VecDeque<(u64, T)>,
    clients: VecDeque<(u64, T)>,
    wake_ups: u64,
    /// The CPU time that normal tasks are owed, because client tasks ran while they waited.
    owed: Duration,
}

impl<T> Default for RunQueue<T> {
    fn default() -> Self {
        RunQueue::new()
    }
}

impl<T> RunQueue<T> {
    /// Creates an empty queue.
    #[must_use]
    pub const fn new() -> Self {
        RunQueue {
            control: VecDeque::new(),
            normal: VecDeque::new(),
            clients: VecDeque::new(),
            wake_ups: 0,
            owed: Duration::ZERO,
        }
    }

    /// Whether no task is ready.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.control.is_empty() && self.normal.is_empty() && self.clients.is_empty()
    }

    /// Adds a task that has become ready.
    pub fn push(&mut self, priority: Priority, task: T) {
        self.wake_ups += 1;
        match priority {
            Priority::Control => self.control.push_back(task),
            Priority::Normal => self.normal.push_back((self.wake_ups, task)),
            Priority::Client => self.clients.push_back((self.wake_ups, task)),
        }
    }

    /// Takes the next task. Report its running time with [`RunQueue::charge`].
    pub fn pop(&mut self) -> Option<(Priority, T)> {
        if let Some(task) = self.control.pop_front() {
            return Some((Priority::Control, task));
        }

        let Some((normal, _)) = self.normal.front() else {
            self.owed = Duration::ZERO;
            return self.clients.pop_front().map(|(_, task)| (Priority::Client, task));
        };

        let is_client_first = self.clients.front().is_some_and(|(client, _)| client < normal);
        if is_client_first && self.owed < CLIENT_BURST * NORMAL_WEIGHT {
            self.clients.pop_front().map(|(_, task)| (Priority::Client, task))
        } else {
            self.normal.pop_front().map(|(_, task)| (Priority::Normal, task))
        }
    }

    /// Records that a task ran for `time`.
    pub fn charge(&mut self, priority: Priority, time: Duration) {
        match priority {
            Priority::Control => {}
            Priority::Normal => self.owed = self.owed.saturating_sub(time),
            Priority::Client => self.owed += time.min(RUN_MAX) * NORMAL_WEIGHT,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_tasks_run_in_wake_up_order_after_control_tasks() {
        let mut queue = RunQueue::new();
        let priorities = [Priority::Client, Priority::Normal, Priority::Client, Priority::Control];
        priorities.into_iter().zip(0..).for_each(|(priority, task)| queue.push(priority, task));

        let mut order = Vec::new();
        while let Some((priority, task)) = queue.pop() {
            queue.charge(priority, Duration::from_micros(20));
            order.push(task);
        }

        assert_eq!(order, [3, 0, 1, 2]);
    }

    #[test]
    fn any_number_of_clients_gets_a_fifth_of_a_busy_core() {
        for clients in [1, 30, 1000] {
            let mut queue = RunQueue::new();
            (0..clients).for_each(|_| queue.push(Priority::Client, Duration::from_millis(1)));
            queue.push(Priority::Normal, Duration::from_micros(30));

            let (mut total, mut of_clients) = (Duration::ZERO, Duration::ZERO);
            while total < Duration::from_millis(500) {
                let (priority, time) = queue.pop().unwrap();
                queue.charge(priority, time);
                queue.push(priority, time);
                total += time;
                of_clients += time * u32::from(priority == Priority::Client);
            }

            assert!((98..=102).contains(&of_clients.as_millis()), "{clients} clients ran for {of_clients:?}");
        }
    }
}
