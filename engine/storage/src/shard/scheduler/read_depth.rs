//! Bounds the reads in flight while commits wait behind them.
//!
//! A disk serves its queue roughly in order, so the bytes in flight, the *depth*, set both the delay of commits and the
//! readers' share. Beside commits, readers get the depth that they need for their share. Unless the disk is congested,
//! they also get the depth that it serves without queueing. Neither needs a stated limit.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::time::Duration;

use base::Signal;
use base::io::IO_BYTES_MAX;

use super::budget::IoClass;
use super::load::{Load, OPERATION_BYTES, Resource};

/// An SSD transfers this much in a fraction of a millisecond, and a basic cloud volume in 8 ms.
const DEPTH_MIN: usize = 4 * IO_BYTES_MAX;

/// The reads in flight on one disk, over all its shards.
#[derive(Debug, Default)]
pub(super) struct ReadDepth {
    /// The allowed depth, or 0 for any until the first commit.
    allowed: AtomicUsize,
    in_flight: AtomicUsize,
    /// The greatest depth in this window.
    peak: AtomicUsize,
    /// The bytes that background work has read in this window. They are not part of the readers' share.
    background: AtomicU64,
    /// The reads per second that one reader would get at the shortest latency of a page since the disk last had no reads.
    serial_rate: AtomicU64,
}

impl ReadDepth {
    pub(super) fn record_background(&self, bytes: usize) {
        self.background.fetch_add(bytes as u64, Relaxed);
    }

    pub(super) fn record_latency(&self, time: Duration) {
        self.serial_rate.fetch_max(time.as_secs_f64().recip() as u64, Relaxed);
    }

    /// Sets the depth after a window of `length`, in which the disk served `load`.
    pub(super) fn adjust(&self, load: Load, length: Duration, has_commits: bool, is_congested: bool) {
        let cost = |bytes, ops| u64::max(load[bytes], load[ops] * OPERATION_BYTES as u64);
        let all_reads = cost(Resource::ReadBytes, Resource::ReadOps);
        let read = all_reads.saturating_sub(self.background.swap(0, Relaxed)) as f64;
        let others = (all_reads + cost(Resource::WriteBytes, Resource::WriteOps)) as f64 - read;

        let peak = self.peak.swap(self.in_flight.load(Relaxed), Relaxed);
        let percent = IoClass::Read.share_percent() as f64;
        let for_share = peak as f64 * (others * percent / (100.0 - percent) / read).min(2.0);

        // By Little's law, the disk works on `in_service` bytes at once. Twice that lets the rate grow if it can.
        let rate = if peak == 0 { self.serial_rate.swap(0, Relaxed) } else { self.serial_rate.load(Relaxed) };
        let in_service = all_reads as f64 / length.as_secs_f64() / rate as f64;
        let unqueued = if is_congested || rate == 0 { 0.0 } else { 2.0 * in_service };

        // Lifting the bound at once would expose infrequent commits.
        let allowed = match has_commits || is_congested {
            true => (for_share.max(unqueued) as usize).max(DEPTH_MIN),
            false => self.allowed.load(Relaxed).saturating_mul(2),
        };
        self.allowed.store(allowed, Relaxed);
    }

    fn is_reached(&self) -> bool {
        (1..=self.in_flight.load(Relaxed)).contains(&self.allowed.load(Relaxed))
    }
}

/// Starts one shard's reads in arrival order. A shard may always read one page, so it never waits for another thread.
#[derive(Default)]
pub(super) struct ReadQueue {
    in_flight: Cell<usize>,
    /// The part of `in_flight` that may be hung. It does not take the shard's page from other reads.
    overdue: Cell<usize>,
    has_completed: Cell<bool>,
    waiting: RefCell<VecDeque<Rc<Signal>>>,
}

/// A read's place in the queue and then its part of the depth. Both are released on drop.
pub(super) struct ReadPermit<'a> {
    queue: &'a ReadQueue,
    depth: &'a ReadDepth,
    turn: Option<Rc<Signal>>,
    bytes: usize,
}

impl ReadQueue {
    /// Waits until a read of `bytes` may start.
    pub(super) async fn enter<'a>(&'a self, depth: &'a ReadDepth, bytes: usize) -> ReadPermit<'a> {
        let mut permit = ReadPermit { queue: self, depth, turn: None, bytes: 0 };
        let is_full = || self.in_flight.get() - self.overdue.get() >= IO_BYTES_MAX && depth.is_reached();

        if is_full() || !self.waiting.borrow().is_empty() {
            let turn = permit.turn.insert(Rc::default());
            self.waiting.borrow_mut().push_back(turn.clone());
            while is_full() || !Rc::ptr_eq(&self.waiting.borrow()[0], turn) {
                turn.wait().await;
            }
            permit.leave_queue();
        }

        permit.bytes = bytes.max(OPERATION_BYTES);
        self.in_flight.update(|bytes| bytes + permit.bytes);
        depth.peak.fetch_max(depth.in_flight.fetch_add(permit.bytes, Relaxed) + permit.bytes, Relaxed);
        permit
    }

    /// Call this at the end of each window.
    pub(super) fn end_window(&self) {
        if !self.has_completed.take() {
            self.overdue.set(self.in_flight.get());
        }
        self.wake_first();
    }

    /// Makes the oldest waiting read check the depth again.
    fn wake_first(&self) {
        self.waiting.borrow().front().inspect(|turn| turn.notify());
    }
}

impl ReadPermit<'_> {
    fn leave_queue(&mut self) {
        if let Some(turn) = self.turn.take() {
            let mut waiting = self.queue.waiting.borrow_mut();
            let index = waiting.iter().position(|other| Rc::ptr_eq(other, &turn));
            waiting.remove(index.expect("a waiting read is queued"));
        }
        self.queue.wake_first();
    }
}

impl Drop for ReadPermit<'_> {
    fn drop(&mut self) {
        self.queue.in_flight.update(|bytes| bytes - self.bytes);
        self.queue.overdue.update(|bytes| bytes.min(self.queue.in_flight.get()));
        self.queue.has_completed.update(|has_completed| has_completed || self.bytes > 0);
        self.depth.in_flight.fetch_sub(self.bytes, Relaxed);
        self.leave_queue();
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::FutureExt;

    use super::*;

    const MIB: usize = 1 << 20;

    /// Returns the depth after a second beside commits, with that `peak` and these mebibytes transferred.
    fn depth_after(peak: usize, (read, background, written): (usize, usize, usize)) -> usize {
        let depth = ReadDepth { peak: peak.into(), ..ReadDepth::default() };
        depth.record_background(background * MIB);
        let load = Load::reading(((read + background) * MIB) as u64) + Load::writing((written * MIB) as u64);
        depth.adjust(load, Duration::from_secs(1), true, true);
        depth.allowed.into_inner()
    }

    #[test]
    fn depth_moves_towards_a_quarter_for_readers() {
        assert_eq!(depth_after(8 * MIB, (25, 0, 75)), 8 * MIB);
        assert_eq!(depth_after(6 * MIB, (40, 0, 60)), 3 * MIB);
        assert_eq!(depth_after(8 * MIB, (5, 20, 75)), 16 * MIB, "backfill is not a reader");
        assert_eq!(depth_after(8 * MIB, (100, 0, 1)), DEPTH_MIN);
        assert_eq!(depth_after(0, (0, 0, 100)), DEPTH_MIN);
    }

    #[test]
    fn hung_reads_block_their_shard_for_at_most_two_windows() {
        let (depth, queue) =
            (ReadDepth { allowed: DEPTH_MIN.into(), ..ReadDepth::default() }, ReadQueue::default());
        let _hung = queue.enter(&depth, DEPTH_MIN).now_or_never().expect("the disk is idle");
        let mut next = pin!(queue.enter(&depth, IO_BYTES_MAX));
        assert!(next.as_mut().now_or_never().is_none());
        assert!(queue.enter(&depth, IO_BYTES_MAX).now_or_never().is_none(), "this read is cancelled");

        queue.end_window();
        let _next = next.now_or_never().expect("the shard has its page again");
        assert!(queue.enter(&depth, IO_BYTES_MAX).now_or_never().is_none());
    }
}
