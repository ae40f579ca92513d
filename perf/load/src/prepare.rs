//! The phases before the load: the first record of each partition, the preload, and finding the maximum rate.

use std::time::Duration;

use client::Client;

use super::LoadError;
use super::barrier::BarrierState;
use super::clock::now_ns;
use super::event_loop::EventLoop;
use super::first_write::touch;
use super::plan::Pace;
use super::progress::Phase;
use super::provision;
use super::totals::SetupTimes;

/// The duration of the closed-loop load that measures the maximum rate. Only its second half is measured.
pub const CALIBRATION: Duration = Duration::from_secs(6);

/// How long the local logs may stay unchanged while the preload moves to remote storage. It exceeds the 5 minutes
/// between Kafka's retention checks.
const LOCAL_UNCHANGED_MAX: Duration = Duration::from_secs(360);

/// The pause between two requests for the local start offsets.
const LOCAL_POLL: Duration = Duration::from_millis(250);

impl EventLoop<'_> {
    /// Prepares the topics, whose creation began at `began_ns`. Afterwards every thread and worker knows the topics'
    /// end offsets.
    pub(super) fn prepare(&mut self, setup: SetupTimes, began_ns: u64) -> Result<(), LoadError> {
        self.report(now_ns());
        // Every worker must have read the start offsets before the first record is written.
        self.barrier(BarrierState::default())?;
        if self.slice.owns(0) && !self.stopped() {
            touch(&self.run, &mut self.tally, self.producers[0].identity(), self.stop)?;
            self.tally.setup = Some(SetupTimes { touched_ms: (now_ns() - began_ns) as f64 / 1e6, ..setup });
        }
        if self.run.plan.preload_bytes > 0 {
            self.preload()?;
        }
        if self.run.plan.preload_remote {
            self.await_remote_preload()?;
        }
        let one_way = self.run.plan.rtt / 2;
        self.producers.iter_mut().for_each(|producer| producer.way.delay(one_way));
        let calibrates = matches!(self.run.plan.pace, Pace::OfMax { .. });
        let records_per_s = if calibrates { self.calibrate()? } else { 0.0 };
        let sum = self.barrier(BarrierState {
            records_per_s,
            ends: self.tally.ends.clone(),
            ..BarrierState::default()
        })?;
        // The rate must be positive even if nothing was acknowledged.
        self.tally.max_records_per_s = calibrates.then_some(sum.records_per_s.max(1.0));
        self.run.plan.pace = self.run.plan.pace.resolved(self.tally.max_records_per_s);
        (self.run.pace, self.run.bytes_max) = (self.run.plan.pace, u64::MAX);
        self.tally.ledgers.mark_prepared();
        Ok(())
    }

    /// Writes this thread's share of the preload in a closed loop.
    fn preload(&mut self) -> Result<(), LoadError> {
        self.barrier(BarrierState::default())?;
        let bytes = self.slice.share(self.run.plan.preload_bytes, self.run.plan.producers);
        (self.run.pace, self.run.bytes_max) = (Pace::Closed, self.tally.bytes_sent.saturating_add(bytes));
        self.enter(Phase::Preload, now_ns(), Duration::ZERO);
        self.send_until(u64::MAX);
        let is_written =
            |this: &Self| this.tally.bytes_sent >= this.run.bytes_max && this.is_drained(u64::MAX);
        let written = self.until_quiet(Duration::MAX, |this| this.stopped() || is_written(this))?;
        self.send_until(0);
        if written { Ok(()) } else { Err(LoadError::Silent) }
    }

    /// Waits until the leaders have deleted the preload from their disks. One thread polls, and the others wait for it
    /// at the next barrier.
    fn await_remote_preload(&mut self) -> Result<(), LoadError> {
        self.barrier(BarrierState { ends: self.tally.ends.clone(), ..BarrierState::default() })?;
        if !self.slice.owns(0) {
            return Ok(());
        }
        let mut client = Client::connect_any(&self.run.plan.brokers, &self.run.plan.access)?;
        let view = provision::refresh(&mut client, &self.run.topics)?;
        let (mut previous, mut changed_ns) = (Vec::new(), now_ns());
        while !self.stopped() {
            let starts = provision::local_start_offsets(&view, &self.run.plan.access)?;
            if starts.iter().zip(&self.tally.ends).all(|(start, end)| start >= end) {
                break;
            }
            if starts != previous {
                (previous, changed_ns) = (starts, now_ns());
            } else if Duration::from_nanos(now_ns() - changed_ns) > LOCAL_UNCHANGED_MAX {
                return Err(LoadError::PreloadStillLocal);
            }
            self.run_until(now_ns() + LOCAL_POLL.as_nanos() as u64)?;
        }
        Ok(())
    }

    /// Measures this thread's records per second while all threads and workers run a closed loop.
    fn calibrate(&mut self) -> Result<f64, LoadError> {
        self.barrier(BarrierState::default())?;
        (self.run.pace, self.run.bytes_max) = (Pace::Closed, u64::MAX);
        let began_ns = now_ns();
        let end_ns = began_ns + CALIBRATION.as_nanos() as u64;
        self.enter(Phase::Calibrate, began_ns, CALIBRATION);
        self.send_until(end_ns);
        let (from_ns, before) = (self.run_until(began_ns.midpoint(end_ns))?, self.tally.records_acked);
        let (until_ns, after) = (self.run_until(end_ns)?, self.tally.records_acked);
        self.send_until(0);
        // Wait for all outstanding responses, because calibration records that arrived later would be mixed with
        // those of the load.
        if !self.until_quiet(self.run.plan.answers_max, |this| this.is_drained(0))? {
            return Err(LoadError::Silent);
        }
        Ok((after - before) as f64 * 1e9 / (until_ns - from_ns).max(1) as f64)
    }

    /// Whether everything scheduled before `end_ns` has been sent and has its response.
    pub(super) fn is_drained(&self, end_ns: u64) -> bool {
        self.producers.iter().all(|producer| producer.is_drained(&self.run, &self.tally, end_ns))
    }
}
