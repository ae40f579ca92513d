//! Barriers between workers, through a one-partition control topic on the cluster under test.
//!
//! Workers need no connection to each other. Each appends a heartbeat per second and a record per barrier, and reads
//! the whole topic. `roster` interprets the records and `control_topic` does the I/O. The last worker deletes the topic.

mod control_topic;
mod roster;

use std::sync::atomic::AtomicBool;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::{Duration, Instant};

use client::Client;
use client::connection_config::ConnectionConfig;
use control_topic::ControlTopic;
use roster::{ControlMessage, ControlRecord, LOST_HEARTBEATS, Roster};

use super::LoadError;
use super::barrier::{BarrierState, SupervisorEvent};
use super::clock::unique_id;
use super::plan::{Plan, Slice, Worker};

const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);

/// The time between fetches while waiting for other workers.
const POLL_WAITING: Duration = Duration::from_millis(20);

/// The time between fetches of the control topic during the load. It is long, so that these fetches do not disturb
/// the load.
const POLL_RUNNING: Duration = Duration::from_millis(250);

/// How long the control topic may be unavailable while a worker waits at a barrier. This is long enough for a leader
/// election.
const OUTAGE_MAX: Duration = Duration::from_secs(60);

/// The handle of the thread that talks to the other workers.
#[derive(Debug)]
pub(super) struct WorkerLink {
    arrivals: Sender<BarrierState>,
    left_last: Receiver<bool>,
}

impl WorkerLink {
    /// Joins the run. Completed barriers and failures are sent to `events`.
    pub(super) fn join(
        client: &mut Client,
        plan: &Plan,
        worker: Worker,
        stop: &AtomicBool,
        events: Sender<SupervisorEvent>,
    ) -> Result<WorkerLink, LoadError> {
        // The control topic's name starts like those of the data topics, so that one prefixed ACL covers them all.
        // The prefix is truncated to stay within Kafka's limit of 249 characters.
        let name = format!("{:.230}-workers-{:08x}", plan.topic, worker.run_id);
        let mut session = WorkerSession {
            topic: ControlTopic::open(client, plan, name, stop)?,
            roster: Roster::new(worker.slice.count),
            slice: worker.slice,
            workload: workload_checksum(plan),
            incarnation: unique_id(),
            heartbeat_due: Instant::now(),
            arrival: None,
            arrival_sent: false,
            waiting: false,
            events,
        };
        let (arrivals, arrived) = channel();
        let (left, left_last) = channel();
        std::thread::Builder::new().name("workers".to_owned()).spawn(move || {
            // A send fails only if the run has ended.
            if let Err(error) = session.serve(&arrived) {
                let _ = session.events.send(SupervisorEvent::WorkersArrived(Err(error)));
            } else {
                let _ = left.send(session.leave().unwrap_or(false));
            }
        })?;
        Ok(WorkerLink { arrivals, left_last })
    }

    pub(super) fn arrive(&self, state: BarrierState) {
        // Ignore a send error. If the coordination thread has ended, it has already reported the reason.
        let _ = self.arrivals.send(state);
    }

    /// Leaves the run, and returns whether no other worker still uses its topics.
    pub(super) fn leave(self) -> bool {
        drop(self.arrivals);
        self.left_last.recv_timeout(HEARTBEAT_INTERVAL * LOST_HEARTBEATS * 2).unwrap_or(false)
    }
}

struct WorkerSession {
    topic: ControlTopic,
    roster: Roster,
    slice: Slice,
    workload: u32,
    incarnation: u64,
    heartbeat_due: Instant,
    /// This worker's barrier arrival message, until it has been read back from the control topic. It is resent with
    /// each heartbeat, because the broker under test may lose acknowledged records.
    arrival: Option<ControlMessage>,
    arrival_sent: bool,
    /// This worker is at a barrier.
    waiting: bool,
    events: Sender<SupervisorEvent>,
}

impl WorkerSession {
    /// Exchanges messages with the other workers until the [`WorkerLink`] is dropped.
    fn serve(&mut self, arrivals: &Receiver<BarrierState>) -> Result<(), LoadError> {
        let mut reached = Instant::now();
        loop {
            match arrivals.recv_timeout(if self.waiting { POLL_WAITING } else { POLL_RUNNING }) {
                Ok(state) => {
                    let arrival = ControlMessage::Arrive { barrier: self.roster.barrier, state };
                    self.arrival = Some(arrival);
                    self.arrival_sent = false;
                    self.waiting = true;
                }
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return Ok(()),
            }
            match self.exchange() {
                Ok(()) => reached = Instant::now(),
                Err(error) if is_retriable(&error) && (!self.waiting || reached.elapsed() < OUTAGE_MAX) => {}
                Err(error) => return Err(error),
            }
        }
    }

    fn exchange(&mut self) -> Result<(), LoadError> {
        // Read before appending anything, so that a misconfigured worker is rejected before it can disturb a run in
        // progress.
        self.read()?;
        if let Some(reason) = self.roster.rejection(self.slice.index, self.incarnation) {
            return Err(LoadError::Workers(format!("worker {} {reason}", self.slice.index)));
        }
        let is_heartbeat_due = Instant::now() >= self.heartbeat_due;
        if (is_heartbeat_due || !self.arrival_sent)
            && let Some(arrival) = self.arrival.clone()
        {
            self.append(arrival)?;
            self.arrival_sent = true;
        }
        if is_heartbeat_due {
            self.heartbeat_due = Instant::now() + HEARTBEAT_INTERVAL;
            self.append(ControlMessage::Heartbeat)?;
        }
        Ok(())
    }

    fn append(&mut self, message: ControlMessage) -> Result<(), LoadError> {
        let (worker, workload) = (self.slice.index, self.workload);
        self.topic.append(&ControlRecord { worker, workload, incarnation: self.incarnation, message })
    }

    fn read(&mut self) -> Result<(), LoadError> {
        for record in self.topic.read()? {
            if record.workload != self.workload {
                return Err(LoadError::Workers(format!(
                    "worker {} has a different workload, worker count or start time; give all workers the same arguments",
                    record.worker
                )));
            }
            if record.incarnation == self.incarnation
                && record.worker == self.slice.index
                && matches!(record.message, ControlMessage::Arrive { barrier, .. } if barrier == self.roster.barrier)
            {
                self.arrival = None;
            }
            if let Some(sum) = self.roster.apply(&record)
                && self.roster.rejection(self.slice.index, self.incarnation).is_none()
            {
                self.waiting = false;
                let _ = self.events.send(SupervisorEvent::WorkersArrived(Ok(sum)));
            }
        }
        if std::mem::take(&mut self.roster.budget_spent) {
            let _ = self.events.send(SupervisorEvent::WorkerBudgetSpent);
        }
        Ok(())
    }

    fn leave(&mut self) -> Result<bool, LoadError> {
        self.append(ControlMessage::Heartbeat)?;
        self.exchange()?;
        while !self.roster.may_leave(self.slice.index) {
            std::thread::sleep(POLL_WAITING);
            self.exchange()?;
        }
        self.append(ControlMessage::Leave)?;
        self.read()?;
        let is_last = self.roster.last == Some(self.slice.index);
        if is_last && let Err(error) = self.topic.delete() {
            eprintln!("ringlog: {error}");
        }
        Ok(is_last)
    }
}

/// Returns a checksum of the plan, without the settings that may differ between hosts: addresses, credentials,
/// threads and clock offsets.
fn workload_checksum(plan: &Plan) -> u32 {
    let common = Plan {
        brokers: Vec::new(),
        access: ConnectionConfig::default(),
        threads: 1,
        cpus: Vec::new(),
        worker: None,
        ..plan.clone()
    };
    crc32c::crc32c(format!("{common:?} {} {}", plan.slice().count, plan.earliest_start_ns()).as_bytes())
}

fn is_retriable(error: &LoadError) -> bool {
    matches!(error, LoadError::Client(error) if error.is_retriable())
}
