//! The state of all workers as a pure function of the control topic, so that every worker reaches the same conclusions.
//!
//! Time is counted in heartbeats. A broker outage stops all heartbeats and therefore makes no worker look lost.

use serde::{Deserialize, Serialize};

use crate::barrier::BarrierState;

/// A worker counts as lost once any other worker has sent this many heartbeats since the silent worker's last
/// message.
pub(super) const LOST_HEARTBEATS: u32 = 10;

/// Like `LOST_HEARTBEATS`, but for a worker that has not started yet. The limit is higher, because that worker may be
/// waiting for a node or a container image.
const JOIN_HEARTBEATS: u32 = 300;

/// One record of the control topic. Retries may duplicate it.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct ControlRecord {
    pub(super) worker: usize,
    /// A checksum of the settings on which workers must agree.
    pub(super) workload: u32,
    /// Distinguishes processes that use the same worker index. Only the first such process takes part in the run.
    pub(super) incarnation: u64,
    pub(super) message: ControlMessage,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum ControlMessage {
    Heartbeat,
    Arrive { barrier: u64, state: BarrierState },
    Leave,
}

#[derive(Clone, Debug, Default)]
struct Member {
    incarnation: Option<u64>,
    /// Whether the worker has left or is lost.
    gone: bool,
    arrived: bool,
    /// For each worker, the number of heartbeats that it has sent since this member's last message.
    silence: Vec<u32>,
}

#[derive(Debug)]
pub(super) struct Roster {
    members: Vec<Member>,
    /// The number of completed barriers.
    pub(super) barrier: u64,
    sum: BarrierState,
    pub(super) budget_spent: bool,
    /// The worker that left the run last, and must therefore delete the topics.
    pub(super) last: Option<usize>,
}

impl Roster {
    pub(super) fn new(workers: usize) -> Roster {
        let members = vec![Member { silence: vec![0; workers], ..Member::default() }; workers];
        Roster { members, barrier: 0, sum: BarrierState::default(), budget_spent: false, last: None }
    }

    /// Applies the next record of the control topic. If the record completes a barrier, returns the sum of all
    /// workers' states.
    pub(super) fn apply(&mut self, record: &ControlRecord) -> Option<BarrierState> {
        let member = self.members.get_mut(record.worker)?;
        if *member.incarnation.get_or_insert(record.incarnation) != record.incarnation || member.gone {
            return None;
        }
        member.silence.fill(0);
        match &record.message {
            ControlMessage::Heartbeat => self.count_heartbeat(record.worker),
            ControlMessage::Arrive { barrier, state } if *barrier == self.barrier && !member.arrived => {
                member.arrived = true;
                self.budget_spent |= state.budget_spent;
                self.sum.add(state);
            }
            ControlMessage::Arrive { .. } => {}
            ControlMessage::Leave => {
                member.gone = true;
                let is_last = self.running().next().is_none();
                self.last = is_last.then_some(record.worker);
            }
        }
        self.complete_barrier()
    }

    fn count_heartbeat(&mut self, sender: usize) {
        for (_, member) in self.members.iter_mut().enumerate().filter(|(index, _)| *index != sender) {
            member.silence[sender] += 1;
            let limit = if member.incarnation.is_some() { LOST_HEARTBEATS } else { JOIN_HEARTBEATS };
            member.gone |= member.silence[sender] >= limit;
        }
    }

    fn complete_barrier(&mut self) -> Option<BarrierState> {
        if self.members.iter().any(|member| !member.gone && !member.arrived)
            || self.running().next().is_none()
        {
            return None;
        }
        self.sum.absent_workers =
            (0..self.members.len()).filter(|index| !self.members[*index].arrived).collect();
        self.sum.incomplete = !self.sum.absent_workers.is_empty();
        self.members.iter_mut().for_each(|member| member.arrived = false);
        self.barrier += 1;
        Some(std::mem::take(&mut self.sum))
    }

    fn running(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|member| member.incarnation.is_some() && !member.gone)
    }

    /// Returns whether `worker` can leave without the risk that no worker deletes the topics. That is the case if it
    /// is the last worker, or if another worker has sent a message since the last heartbeat of `worker`.
    pub(super) fn may_leave(&self, worker: usize) -> bool {
        self.running().count() <= 1 || self.running().filter(|member| member.silence[worker] == 0).count() > 1
    }

    /// Returns the reason why this process may not join the run as `worker`, or `None` if it may.
    pub(super) fn rejection(&self, worker: usize, incarnation: u64) -> Option<&'static str> {
        let member = &self.members[worker];
        if member.incarnation.is_some_and(|first| first != incarnation) {
            return Some(
                "has already joined this run; give each worker its own index and each run a new --run-id",
            );
        }
        member.gone.then_some("was silent for too long, and the other workers continued without it")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(worker: usize, message: ControlMessage) -> ControlRecord {
        ControlRecord { worker, workload: 0, incarnation: 1, message }
    }

    fn arrive(worker: usize, ends: [i64; 2]) -> ControlRecord {
        let state = BarrierState { ends: ends.to_vec(), records_sent: 10, ..BarrierState::default() };
        record(worker, ControlMessage::Arrive { barrier: 0, state })
    }

    #[test]
    fn a_barrier_counts_each_worker_once_despite_retries() {
        let mut roster = Roster::new(2);
        assert_eq!([roster.apply(&arrive(0, [5, 1])), roster.apply(&arrive(0, [5, 1]))], [None, None]);
        let sum = roster.apply(&arrive(1, [2, 7])).expect("both have arrived");
        assert_eq!((sum.ends, sum.records_sent, sum.incomplete), (vec![5, 7], 20, false));
        assert_eq!([roster.apply(&arrive(0, [5, 1])), roster.apply(&arrive(1, [2, 7]))], [None, None]);
    }

    #[test]
    fn a_silent_worker_is_lost_and_the_survivor_cleans_up() {
        let mut roster = Roster::new(2);
        roster.apply(&record(0, ControlMessage::Heartbeat));
        roster.apply(&arrive(1, [1, 1]));
        for _ in 1..LOST_HEARTBEATS {
            assert_eq!(roster.apply(&record(1, ControlMessage::Heartbeat)), None);
            assert!(!roster.may_leave(1));
        }
        assert!(roster.apply(&record(1, ControlMessage::Heartbeat)).expect("worker 0 is lost").incomplete);
        assert!(roster.rejection(0, 1).is_some() && roster.may_leave(1));
        roster.apply(&record(1, ControlMessage::Leave));
        assert_eq!(roster.last, Some(1));
    }

    #[test]
    fn a_second_process_with_the_same_index_cannot_disturb_the_first() {
        let mut roster = Roster::new(2);
        roster.apply(&record(0, ControlMessage::Heartbeat));
        roster.apply(&ControlRecord { incarnation: 2, ..record(0, ControlMessage::Leave) });
        assert!(roster.rejection(0, 2).is_some() && roster.rejection(0, 1).is_none());
    }
}
