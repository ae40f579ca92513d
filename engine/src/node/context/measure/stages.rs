//! Per-core latency histograms for the stages of produce and fetch requests.
//!
//! | api | stage | from | to |
//! |---|---|---|---|
//! | produce | `parse` | request received | handling begins |
//! | produce | `append` | handling begins | validated and in the open journal frame, including any backpressure |
//! | produce | `commit` | in the open frame | frame sealed |
//! | produce | `journal` | frame sealed | frame written |
//! | produce | `flush` | frame written | durable: this frame and all earlier ones are flushed |
//! | produce | `acknowledge` | durable | last response byte written to the socket |
//! | produce | `total` | request received | last response byte written to the socket |
//! | fetch | `parse` | request received | handling begins |
//! | fetch | `wait` | handling begins | enough data or timeout; recorded only for delayed fetches |
//! | fetch | `read_hot` | ready to read | records read, all from memory |
//! | fetch | `read_cold` | ready to read | records read, some from disk |
//! | fetch | `send` | records read | last response byte written to the socket |
//! | fetch | `total` | request received | last response byte written to the socket |
//!
//! A request that spans cores records `commit`, `journal` and `flush` on each core that appended part of it, and the
//! other stages on its connection's core. The wait for followers is part of `acknowledge`.
//!
//! Only the owning thread records samples. Recording takes a few nanoseconds and never allocates, because every
//! histogram is created at its final size.

use std::cell::RefCell;
use std::time::Duration;

use base::Instant;
use hdrhistogram::Histogram;

/// The resolution of the latency histograms, in nanoseconds.
const NANOS_MIN: u64 = 8;

const NANOS_MAX: u64 = 60_000_000_000;

/// Frame sizes and counts are clamped to this value.
const SIZE_MAX: u64 = 1 << 30;

/// The number of significant digits in the histograms. With two, a bucket is at most 1% or 8 ns wide, and a histogram
/// takes about 27 KiB.
const DIGITS: u8 = 2;

/// A stage of request processing. The module documentation defines each one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the module documentation defines the stages")]
pub enum Stage {
    ProduceParse,
    ProduceAppend,
    ProduceCommit,
    ProduceJournal,
    ProduceFlush,
    ProduceAcknowledge,
    ProduceTotal,
    FetchParse,
    FetchWait,
    FetchReadHot,
    FetchReadCold,
    FetchSend,
    FetchTotal,
}

impl Stage {
    /// The number of variants.
    pub const COUNT: usize = 13;

    /// The API and stage labels for metrics, in the order of the variants.
    pub const NAMES: [(&'static str, &'static str); Stage::COUNT] = [
        ("produce", "parse"),
        ("produce", "append"),
        ("produce", "commit"),
        ("produce", "journal"),
        ("produce", "flush"),
        ("produce", "acknowledge"),
        ("produce", "total"),
        ("fetch", "parse"),
        ("fetch", "wait"),
        ("fetch", "read_hot"),
        ("fetch", "read_cold"),
        ("fetch", "send"),
        ("fetch", "total"),
    ];
}

/// The timestamps needed to record a request's last stage and total latency once its response is sent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ResponseTiming {
    /// The last stage, measured from `since`.
    pub last: Stage,
    /// The stage that records the total latency, measured from `arrived`.
    pub total: Stage,
    /// When the request's bytes were received.
    pub arrived: Instant,
    /// When the last stage began.
    pub since: Instant,
}

/// All histograms of one core.
#[derive(Clone, Debug)]
pub struct Histograms {
    /// Latencies in nanoseconds, indexed by [`Stage`].
    pub stages: [Histogram<u64>; Stage::COUNT],
    /// Bytes of each flushed journal frame.
    pub flush_bytes: Histogram<u64>,
    /// The number of produce requests that each journal flush completed. Flushes that completed no request are
    /// omitted.
    pub acks_per_flush: Histogram<u64>,
}

impl Default for Histograms {
    fn default() -> Histograms {
        let sized = |low, high| Histogram::new_with_bounds(low, high, DIGITS).expect("constant bounds");
        Histograms {
            stages: std::array::from_fn(|_| sized(NANOS_MIN, NANOS_MAX)),
            flush_bytes: sized(1, SIZE_MAX),
            acks_per_flush: sized(1, SIZE_MAX),
        }
    }
}

impl Histograms {
    /// All histograms, in a fixed order.
    pub fn all(&self) -> impl Iterator<Item = &Histogram<u64>> {
        self.stages.iter().chain([&self.flush_bytes, &self.acks_per_flush])
    }
}

/// Records stage latencies and flush sizes for one core.
#[derive(Debug, Default)]
pub struct StageClocks {
    histograms: RefCell<Histograms>,
}

impl StageClocks {
    /// Records the duration of a stage, or zero if `to` is before `from`.
    pub fn record(&self, stage: Stage, from: Instant, to: Instant) {
        self.record_many(stage, to.since(from), 1);
    }

    /// Records the same stage duration for `count` requests.
    pub fn record_many(&self, stage: Stage, time: Duration, count: u64) {
        let nanos = u64::try_from(time.as_nanos()).unwrap_or(NANOS_MAX).min(NANOS_MAX);
        let histogram = &mut self.histograms.borrow_mut().stages[stage as usize];
        histogram.record_n(nanos, count).expect("within the bounds");
    }

    /// Records the last stage and total latency of a response that has been written to the socket.
    pub fn record_sent(&self, timed: &ResponseTiming, now: Instant) {
        self.record(timed.last, timed.since, now);
        self.record(timed.total, timed.arrived, now);
    }

    /// Records the size of a flushed journal frame.
    pub fn record_flush(&self, bytes: u64) {
        let sizes = &mut self.histograms.borrow_mut().flush_bytes;
        sizes.record(bytes.min(SIZE_MAX)).expect("within the bounds");
    }

    /// Records the number of requests that a durable frame completed.
    pub fn record_acks(&self, acks: u64) {
        let counts = &mut self.histograms.borrow_mut().acks_per_flush;
        counts.record(acks.min(SIZE_MAX)).expect("within the bounds");
    }

    /// Calls `read` with the current histograms.
    pub fn with<T>(&self, read: impl FnOnce(&Histograms) -> T) -> T {
        read(&self.histograms.borrow())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::HistogramSnapshots;

    #[test]
    fn samples_are_recorded_per_stage_and_copied_to_snapshots() {
        let clocks = StageClocks::default();
        clocks.record(Stage::ProduceAppend, Instant(1_000), Instant(6_000));
        clocks.record(Stage::ProduceAppend, Instant(6_000), Instant(1_000));
        clocks.record_many(Stage::ProduceFlush, Duration::from_secs(3_600), 7);
        clocks.record_flush(0);
        clocks.record_acks(3);
        let mut snapshots = HistogramSnapshots::default();
        clocks.with(|h| snapshots.copy_from(h));
        let copy = snapshots.to_histograms();
        let lens: Vec<u64> = copy.all().map(Histogram::len).filter(|n| *n > 0).collect();
        assert_eq!(lens, [2, 7, 1, 1]);
        assert_eq!(copy.stages[Stage::ProduceAppend as usize].min(), 0);
        assert!((4_950..5_050).contains(&copy.stages[Stage::ProduceAppend as usize].max()));
        clocks.record(Stage::ProduceAppend, Instant(0), Instant(64));
        clocks.with(|h| snapshots.copy_from(h));
        let copy = snapshots.to_histograms();
        assert_eq!(copy.stages[Stage::ProduceAppend as usize].len(), 3);
    }
}
