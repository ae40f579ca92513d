//! Gives the ring its turn.
//!
//! Tasks run until none is ready or their turn is over, and only then is the ring looked at, with its sockets and timers. A
//! connection that always has data would starve everything else. So whoever ends a piece of work waits until the ring was
//! looked at, if the turn is over. Measured on a toy broker without flushes: p99.9 falls from 20-60 ms to 2-3 ms, and any turn
//! between 50 and 1000 us does equally well; a durable commit wants a short one (`ring::TURN`).
//!
//! A commit passes through its executor about eight times, and each time waits for the piece of work that is under way. So beside
//! writes, readers go on in small steps ([`give_way`], [`is_writing`]); alone they are faster in large ones.
//!
//! Work that nobody waits for (compaction) goes on in short steps with [`rest`] between them: at full speed on
//! an executor that nobody else needs, and for a quarter of its time at most beside others.

use std::cell::Cell;
use std::time::{Duration, Instant};

use crate::ring;

/// Beside others a step of background work is followed by a rest of so many times its length. The rest is
/// slept: the kernel's threads that write and flush for this executor run on its CPU too.
const REST_TIMES: u32 = 3;

/// Others are at work on an executor if somebody has ended a piece of it within this time.
const LATELY: Duration = Duration::from_millis(2);

/// No step counts as longer: one that waited for the disk meanwhile was not all work.
const STEP_MAX: Duration = Duration::from_millis(1);

thread_local! {
    /// When a piece of work last ended.
    static WORKED: Cell<Option<Instant>> = const { Cell::new(None) };
    /// When a write last began.
    static WROTE: Cell<Option<Instant>> = const { Cell::new(None) };
    /// When background work last went on after a rest.
    static RESTED: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// A piece of work that began.
#[derive(Debug)]
pub struct WorkSlice(());

/// Begins a piece of work: synchronous, without an await before [`WorkSlice::end`].
#[must_use]
pub fn begin() -> WorkSlice {
    WorkSlice(())
}

impl WorkSlice {
    /// Ends it, and waits for the ring's turn if that has come.
    pub async fn end(self) {
        let now = Instant::now();
        WORKED.set(Some(now));
        if ring::turn_is_over(now) {
            ring::visit().await;
        }
    }
}

/// A write begins.
pub(crate) fn note_write() {
    WROTE.set(Some(Instant::now()));
}

/// Whether this executor has begun a write just now, so that somebody may wait for a commit. Behind a disk that takes longer the
/// core's other work is a small part of that wait.
#[must_use]
pub fn is_writing() -> bool {
    WROTE.get().is_some_and(|at| at.elapsed() < LATELY)
}

/// Beside writes, waits for a turn that has time left for a step of long work. Many futures of one task may wait here: they do not all
/// go on in the same turn, as they would behind [`WorkSlice::end`].
pub async fn give_way() {
    while is_writing() && !ring::take_step(Instant::now()) {
        ring::visit().await;
    }
}

/// Ends a step of background work. One task of an executor at a time is in such work.
pub async fn rest() {
    let now = Instant::now();
    if WORKED.get().is_some_and(|at| now.duration_since(at) < LATELY) {
        let step = RESTED.get().map_or(STEP_MAX, |at| now.duration_since(at).min(STEP_MAX));
        ring::Sleep::new(step * REST_TIMES).await;
    }
    ring::visit().await;
    RESTED.set(Some(Instant::now()));
}
