//! Tracks when each client next has work to do, so that idle clients cost nothing in an event loop iteration.

use std::collections::BTreeSet;

/// At most one pending wake-up per client.
#[derive(Debug, Default)]
pub(super) struct Wakeups {
    /// The wake-up time of each client: 0 while the client is in `immediate`, `u64::MAX` if it has no wake-up, and
    /// otherwise its time in `timers`.
    due_ns: Vec<u64>,
    immediate: Vec<usize>,
    timers: BTreeSet<(u64, usize)>,
}

impl Wakeups {
    /// Sets the number of clients and makes all of them due.
    pub(super) fn reset(&mut self, clients: usize) {
        *self =
            Wakeups { due_ns: vec![0; clients], immediate: (0..clients).collect(), timers: BTreeSet::new() };
    }

    /// Wakes `client` at `at_ns` at the latest.
    pub(super) fn wake(&mut self, client: usize, at_ns: u64) {
        let before = self.due_ns[client];
        if at_ns >= before {
            return;
        }
        if before != u64::MAX {
            self.timers.remove(&(before, client));
        }
        self.due_ns[client] = at_ns;
        if at_ns == 0 {
            self.immediate.push(client);
        } else {
            self.timers.insert((at_ns, client));
        }
    }

    /// The earliest wake-up, or `u64::MAX`.
    pub(super) fn next_ns(&self) -> u64 {
        if self.immediate.is_empty() { self.timers.first().map_or(u64::MAX, |timer| timer.0) } else { 0 }
    }

    /// Replaces `due` by the clients that are due, and clears their wake-ups.
    pub(super) fn take_due(&mut self, now_ns: u64, due: &mut Vec<usize>) {
        due.clear();
        due.append(&mut self.immediate);
        while self.timers.first().is_some_and(|timer| timer.0 <= now_ns) {
            due.extend(self.timers.pop_first().map(|timer| timer.1));
        }
        due.iter().for_each(|client| self.due_ns[*client] = u64::MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_due_clients_are_visited_and_each_once() {
        let (mut wakeups, mut due) = (Wakeups::default(), Vec::new());
        wakeups.reset(1_000);
        wakeups.take_due(1, &mut due);
        assert_eq!((due.len(), wakeups.next_ns()), (1_000, u64::MAX));
        for (client, at_ns) in [(7, 50), (7, 0), (7, 0), (8, 20), (8, 90), (9, 60)] {
            wakeups.wake(client, at_ns);
        }
        wakeups.take_due(55, &mut due);
        assert_eq!((due, wakeups.next_ns()), (vec![7, 8], 60));
    }
}
