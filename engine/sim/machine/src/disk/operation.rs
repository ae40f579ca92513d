//! The latency, faults and crash points that all operations of a simulated disk share.

use std::time::Duration;

use base::io::{DiskFault, DiskOp, DiskResult, FileName};

use super::{DEADLINE, EIO, ENOSPC, SimDisk};
use crate::faults::{Buggify, CrashPoint, IoOutcome, LONG_DELAY_EVERY, StepSide, delay_us, is_journal};

impl SimDisk {
    /// Counts an operation and decides whether it succeeds, fails or stalls.
    pub(super) fn begin(&self, op: DiskOp) -> IoOutcome {
        assert_eq!(self.inner.life, self.world().inner.life.get(), "a disk of a life that has ended");
        let number = self.storage(|s| {
            s.counters.ops += 1;
            s.counters.ops
        });
        let faults = self.world().volume.faults.borrow();
        let may = faults.eio_ops.is_empty() || faults.eio_ops.contains(&op);
        let draws = |ppm: u32| ppm > 0 && self.world().random(|r| r.chance(ppm));
        let fate = if faults.stall_at.contains(&number) || draws(faults.stall_ppm) {
            IoOutcome::Stalls
        } else if faults.eio_at.contains(&number) || (may && draws(faults.eio_ppm)) {
            IoOutcome::Eio
        } else {
            IoOutcome::Works
        };
        if fate != IoOutcome::Works {
            let now = self.world().now().mono;
            self.storage(|s| {
                s.counters.faults += 1;
                s.counters.last_fault = Some(now);
                s.counters.slow_journal_flushes.clear();
            });
        }
        fate
    }

    /// Waits for the operation's simulated latency.
    pub(super) async fn pass(&self, op: DiskOp) {
        let (usual, long) = delay_us(op);
        let (slow, is_quiet, late) = {
            let faults = self.world().volume.faults.borrow();
            (faults.buggify.slows(op), faults.is_quiet, faults.late(op))
        };
        let us = self.world().random(|r| {
            let is_long = r.within(0..LONG_DELAY_EVERY) == 0 || slow && r.chance(Buggify::FIRES_PPM);
            let max = if is_long && !is_quiet { long } else { usual };
            r.within(1..max)
        });
        self.world().sleep(Duration::from_micros(us) + late).await;
    }

    /// Begins a step that modifies the disk. The machine may crash here, before the step takes effect.
    pub(super) async fn persist(&self, op: DiskOp, file: &FileName, at: u64, bytes: usize) -> u64 {
        let step = self.storage(|s| {
            s.counters.persist_steps += 1;
            s.counters.persist_steps
        });
        self.world().note(&[op as u64, at, bytes as u64], || {
            let place = if bytes > 0 { format!(" {bytes} bytes at {at}") } else { String::new() };
            format!("  disk {step}: {op:?} {file}{place}")
        });
        self.stop_at(CrashPoint { step, side: StepSide::Before }).await;
        step
    }

    /// Ends a step that has taken effect. The machine may crash here, before the caller sees the result.
    pub(super) async fn persisted(&self, step: u64) {
        self.stop_at(CrashPoint { step, side: StepSide::After }).await;
    }

    async fn stop_at(&self, here: CrashPoint) {
        if self.world().stops_at(here) {
            std::future::pending::<()>().await;
        }
    }

    /// Simulates the latency and faults of an operation that either succeeds or fails without any effect.
    pub(super) async fn operate(&self, op: DiskOp, file: &FileName) -> DiskResult<()> {
        self.operate_with(op, file, self.pass(op)).await
    }

    /// Like [`Self::operate`], with a given latency.
    pub(super) async fn operate_with(
        &self,
        op: DiskOp,
        file: &FileName,
        latency: impl Future<Output = ()>,
    ) -> DiskResult<()> {
        let outcome = self.begin(op);

        let late = self.world().volume.faults.borrow().late(op);
        if op == DiskOp::Flush && !late.is_zero() && is_journal(file.as_str()) {
            self.storage(|s| s.counters.slow_journal_flushes.push((file.clone(), late)));
        }

        match outcome {
            IoOutcome::Works => {
                latency.await;
                let refusal = self.world().volume.faults.borrow().refused.get(file).copied();
                refusal.map_or(Ok(()), |fault| Err(SimDisk::error(op, file, fault, 0)))
            }
            IoOutcome::Eio => {
                latency.await;
                Err(SimDisk::error(op, file, DiskFault::Io, EIO))
            }
            IoOutcome::Stalls => {
                self.world().sleep(DEADLINE).await;
                Err(SimDisk::error(op, file, DiskFault::Timeout, 0))
            }
        }
    }

    /// Checks that the disk has space for a file to grow from `old` to `new` bytes.
    pub(super) fn grows(&self, op: DiskOp, file: &FileName, old: usize, new: usize) -> DiskResult<()> {
        let capacity = self.world().volume.faults.borrow().capacity;
        let more = new.saturating_sub(old) as u64;
        match capacity {
            Some(capacity) if more > 0 && self.storage(|s| s.used()) + more > capacity => {
                Err(SimDisk::error(op, file, DiskFault::NoSpace, ENOSPC))
            }
            _ => Ok(()),
        }
    }
}
