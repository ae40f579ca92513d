//! Cooperative scheduling, so that busy tasks do not starve I/O and timers.
//!
//! The event loop polls the ring, with its sockets and timers, only when no task is ready or the time slice (*turn*)
//! is over. A connection that always has data would starve everything else. To prevent that, a task checks the time
//! slice after each piece of work, and yields until the next poll if the slice is over. On a toy broker without
//! flushes, this cuts p99.9 latency from 20-60 ms to 2-3 ms. Any slice between 50 and 1000 µs works equally well on
//! that broker, but durable commits need a short slice (`ring::TURN`).
//!
//! A commit needs its executor about eight times, and each time waits for the running piece of work to finish. Reads
//! therefore proceed in small steps while the core is writing ([`yield_to_writes`]), and sends always do
//! ([`SEND_STEP_BYTES`]).
//!
//! Background work, such as compaction, calls [`rest`] between short steps. Such work runs at full speed on an idle
//! executor, and takes at most a quarter of a busy executor's time.

use std::cell::Cell;
use std::time::{Duration, Instant};

use crate::ring;

/// The bytes that a connection sends before it yields to commits. Copying them takes about 0.1 ms.
pub const SEND_STEP_BYTES: usize = 256 * 1024;

/// On a busy executor, background work sleeps for this multiple of each step's duration. It sleeps rather than
/// yields, because the kernel threads that write and flush for this executor share its CPU.
const REST_TIMES: u32 = 3;

/// An executor counts as busy for this long after its last piece of foreground work, and as writing for this long
/// after its last write started.
const LATELY: Duration = Duration::from_millis(2);

/// The cap on the measured duration of a step of background work. A step that took longer may have spent its time
/// waiting for the disk rather than using the CPU.
const STEP_MAX: Duration = Duration::from_millis(1);

thread_local! {
    /// When the last piece of foreground work ended.
    static WORKED: Cell<Option<Instant>> = const { Cell::new(None) };
    /// When the last write started.
    static WROTE: Cell<Option<Instant>> = const { Cell::new(None) };
    /// When background work last resumed after `rest`.
    static RESTED: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// A token for a piece of synchronous work in progress.
#[derive(Debug)]
pub struct WorkSlice(());

/// Begins a slice of synchronous work. The caller must not await before calling [`WorkSlice::end`].
#[must_use]
pub fn begin() -> WorkSlice {
    WorkSlice(())
}

impl WorkSlice {
    /// Ends the piece of work. If the time slice is over, yields until the ring has been polled.
    pub async fn end(self) {
        let now = Instant::now();
        WORKED.set(Some(now));
        if ring::turn_is_over(now) {
            ring::visit().await;
        }
    }
}

/// Records that a write is starting.
pub(crate) fn note_write() {
    WROTE.set(Some(Instant::now()));
}

/// Returns whether this executor started a write in the last 2 ms, so that a producer may be waiting for a commit.
/// Older writes do not count: on a disk that slow, the core's other work adds little to the commit latency.
fn is_writing() -> bool {
    WROTE.get().is_some_and(|at| at.elapsed() < LATELY)
}

/// While the core is writing, waits for a time slice with enough time left for one step of a long job. If several
/// futures of one task wait here, they resume in different slices, unlike with [`WorkSlice::end`].
pub async fn yield_to_writes() {
    while is_writing() && !ring::take_step(Instant::now()) {
        ring::visit().await;
    }
}

/// Yields after a step of background work, and also sleeps if the executor is busy. Only one task per executor may do
/// background work at a time.
pub async fn rest() {
    let now = Instant::now();
    if WORKED.get().is_some_and(|at| now.duration_since(at) < LATELY) {
        let step = RESTED.get().map_or(STEP_MAX, |at| now.duration_since(at).min(STEP_MAX));
        ring::Sleep::new(step * REST_TIMES).await;
    }
    ring::visit().await;
    RESTED.set(Some(Instant::now()));
}
