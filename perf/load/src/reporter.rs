//! A generator thread's channel to the supervisor.

use std::sync::mpsc::{Receiver, Sender, TryRecvError};
use std::time::Duration;

use super::barrier::{BarrierState, SupervisorEvent};
use super::progress::{Phase, Progress};

/// The time between progress reports. They are aligned to the start of the phase, so all threads report together.
const REPORT_NS: u64 = 250_000_000;

#[derive(Debug)]
pub(super) struct Reporter {
    thread: usize,
    events: Sender<SupervisorEvent>,
    releases: Receiver<BarrierState>,
    phase: Phase,
    phase_ns: u64,
    length: Duration,
    reported_ns: u64,
    due_ns: u64,
}

impl Reporter {
    pub(super) fn new(
        thread: usize,
        events: Sender<SupervisorEvent>,
        releases: Receiver<BarrierState>,
        now_ns: u64,
    ) -> Reporter {
        let (phase, length) = (Phase::Touch, Duration::ZERO);
        Reporter {
            thread,
            events,
            releases,
            phase,
            phase_ns: now_ns,
            length,
            reported_ns: now_ns,
            due_ns: now_ns,
        }
    }

    pub(super) fn phase(&self) -> Phase {
        self.phase
    }

    pub(super) fn enter(&mut self, phase: Phase, began_ns: u64, length: Duration) {
        (self.phase, self.phase_ns, self.length) = (phase, began_ns, length);
    }

    /// When the next report is due.
    pub(super) fn due_ns(&self) -> u64 {
        self.due_ns
    }

    /// Adds the phase and times to `figures` and sends them.
    pub(super) fn report(&mut self, now_ns: u64, figures: Progress) {
        let elapsed_ns = now_ns.saturating_sub(self.phase_ns);
        let progress = Progress {
            phase: self.phase,
            elapsed: Duration::from_nanos(elapsed_ns),
            length: self.length,
            since: Duration::from_nanos(now_ns.saturating_sub(self.reported_ns)),
            ..figures
        };
        (self.reported_ns, self.due_ns) = (now_ns, self.phase_ns + (elapsed_ns / REPORT_NS + 1) * REPORT_NS);
        self.send(SupervisorEvent::Progress { thread: self.thread, progress: Box::new(progress) });
    }

    pub(super) fn arrive(&self, state: BarrierState) {
        self.send(SupervisorEvent::Arrived { thread: self.thread, state });
    }

    /// Returns the sum of the states of all threads and workers once they have all reached the current barrier, or
    /// `None` until then.
    pub(super) fn released(&self) -> Option<BarrierState> {
        match self.releases.try_recv() {
            Err(TryRecvError::Disconnected) => {
                Some(BarrierState { stopped: true, incomplete: true, ..BarrierState::default() })
            }
            released => released.ok(),
        }
    }

    fn send(&self, event: SupervisorEvent) {
        // Ignore the result, because the receiver outlives all threads.
        let _ = self.events.send(event);
    }
}

/// Reports the thread's exit, even after a panic, so that no barrier waits for a dead thread.
impl Drop for Reporter {
    fn drop(&mut self) {
        self.send(SupervisorEvent::Exited { thread: self.thread });
    }
}
