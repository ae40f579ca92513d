//! Decides when a member restarts. Members take turns by their index, so threads and workers need no coordination.

use std::ops::Range;
use std::time::Duration;

/// The remaining restarts of one member.
#[derive(Debug)]
pub(super) struct RestartSchedule {
    next_ns: u64,
    /// The time between two restarts of this member.
    cycle_ns: u64,
    end_ns: u64,
}

impl RestartSchedule {
    pub(super) const NEVER: RestartSchedule = RestartSchedule { next_ns: u64::MAX, cycle_ns: 1, end_ns: 0 };

    /// The schedule of member `index` of `members`, in a group that restarts one member every `period` of `during`.
    pub(super) fn new(period: Duration, index: usize, members: usize, during: Range<u64>) -> RestartSchedule {
        let period_ns = u64::try_from(period.as_nanos()).unwrap_or(u64::MAX);
        RestartSchedule {
            next_ns: during.start.saturating_add(period_ns.saturating_mul(index as u64 + 1)),
            cycle_ns: period_ns.saturating_mul(members as u64),
            end_ns: during.end,
        }
    }

    pub(super) fn due_ns(&self) -> u64 {
        if self.next_ns < self.end_ns { self.next_ns } else { u64::MAX }
    }

    /// Notes a restart. It also stands for the restarts that a long rebalance has held up.
    pub(super) fn advance(&mut self, now_ns: u64) {
        let cycles = now_ns.saturating_sub(self.next_ns) / self.cycle_ns + 1;
        self.next_ns = self.next_ns.saturating_add(cycles.saturating_mul(self.cycle_ns));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_restart_in_turn_until_the_end() {
        let times = |index, delay_ns| {
            let mut schedule = RestartSchedule::new(Duration::from_nanos(10), index, 2, 100..150);
            let mut times = Vec::new();
            while schedule.due_ns() != u64::MAX {
                times.push(schedule.due_ns());
                schedule.advance(schedule.due_ns() + delay_ns);
            }
            times
        };

        assert_eq!([times(0, 0), times(1, 0)], [[110, 130], [120, 140]]);
        assert_eq!(times(0, 25), [110]);
    }
}
