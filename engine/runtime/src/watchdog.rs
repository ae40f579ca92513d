//! A per-executor watchdog that detects operations that exceed their deadline.
//!
//! A timer per operation would cost three heap allocations and an entry in the runtime's timer tree, for something
//! that happens only on a broken disk. Instead, each operation takes a slot in a list, usually of a few dozen
//! entries, which one task scans every [`SCAN`].
//!
//! A deadline of n scan intervals, rounded up, expires after n to n + 1 scans. Time is counted in scans, so that a
//! pause of the executor or of the whole machine is not blamed on the disk.

use std::cell::{Cell, RefCell};
use std::future::Future;
use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use crate::ring::{Sleep, blocking, spawn};

/// The interval between watchdog scans.
pub(crate) const SCAN: Duration = Duration::from_secs(1);

#[derive(Default)]
struct WatchdogSlot {
    /// The number of the last watchdog scan that the operation may survive. Any later scan times it out.
    last_scan: u64,
    /// The waiting task. `None` if the slot is free or the operation has not been polled yet.
    waker: Option<Waker>,
}

thread_local! {
    static SCANS: Cell<u64> = const { Cell::new(0) };
    static PLACES: RefCell<Vec<WatchdogSlot>> = const { RefCell::new(Vec::new()) };
    static FREE: RefCell<Vec<usize>> = const { RefCell::new(Vec::new()) };
}

/// Awaits `work`, or drops it and returns `None` if it takes longer than `limit`. Timeouts fire only while
/// [`with_watch`] runs the watchdog.
pub(crate) async fn within<T>(limit: Duration, work: impl Future<Output = T>) -> Option<T> {
    let mut work = pin!(work);
    let watched = WatchedOp::begin(limit);
    std::future::poll_fn(|cx| match work.as_mut().poll(cx) {
        Poll::Ready(value) => Poll::Ready(Some(value)),
        Poll::Pending => watched.poll_late(cx).map(|()| None),
    })
    .await
}

/// Runs a blocking call, and returns `None` if it takes longer than `limit` from when a thread starts it.
///
/// A call that is still queued gives up only if no other call has started for that long, as on a hung disk. It then never
/// runs.
pub(crate) async fn call_within<T: Send + 'static>(
    limit: Duration,
    work: impl FnOnce() -> T + Send + 'static,
) -> Option<T> {
    let (mut call, mut left) = (blocking(work), limit);
    loop {
        if let Some(value) = within(left, &mut call).await {
            return Some(value);
        }

        left = limit.saturating_sub(call.stalled_for());
        if left.is_zero() {
            call.withdraw();
            return None;
        }
    }
}

/// The watchdog slot of an in-flight operation, freed on drop.
struct WatchedOp {
    place: usize,
}

impl WatchedOp {
    fn begin(limit: Duration) -> WatchedOp {
        let scans = limit.as_nanos().div_ceil(SCAN.as_nanos());
        let last_scan = SCANS.get().saturating_add(u64::try_from(scans).unwrap_or(u64::MAX));
        let place = WatchdogSlot { last_scan, waker: None };
        PLACES.with_borrow_mut(|places| {
            let free = FREE.with_borrow_mut(Vec::pop);
            let index = free.unwrap_or(places.len());
            match places.get_mut(index) {
                Some(empty) => *empty = place,
                None => places.push(place),
            }
            WatchedOp { place: index }
        })
    }

    fn poll_late(&self, cx: &Context<'_>) -> Poll<()> {
        PLACES.with_borrow_mut(|places| {
            let place = &mut places[self.place];
            if SCANS.get() > place.last_scan {
                return Poll::Ready(());
            }
            match &mut place.waker {
                Some(waker) => waker.clone_from(cx.waker()),
                none => *none = Some(cx.waker().clone()),
            }
            Poll::Pending
        })
    }
}

impl Drop for WatchedOp {
    fn drop(&mut self) {
        // During thread exit, the thread-local lists may be destroyed before the last operation.
        let waker = PLACES.try_with(|places| places.borrow_mut()[self.place].waker.take());
        let _ = FREE.try_with(|free| free.borrow_mut().push(self.place));
        drop(waker);
    }
}

/// Wakes the tasks whose operations have timed out.
fn scan() {
    let scans = SCANS.get() + 1;
    SCANS.set(scans);
    let late = |place: &mut WatchdogSlot| if scans > place.last_scan { place.waker.take() } else { None };
    // Wakers can run arbitrary code, so release the borrow before calling them.
    let wakers: Vec<Waker> = PLACES.with_borrow_mut(|places| places.iter_mut().filter_map(late).collect());
    wakers.into_iter().for_each(Waker::wake);
}

/// Runs the watchdog on this executor until `main` completes.
pub(crate) async fn with_watch<T>(main: impl Future<Output = T>) -> T {
    let watch = spawn(async {
        loop {
            Sleep::new(SCAN).await;
            scan();
        }
    });
    let value = main.await;
    watch.cancel().await;
    value
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::Wake;

    use super::*;

    #[derive(Default)]
    struct Woken(AtomicUsize);

    impl Wake for Woken {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn operation_times_out_only_after_its_deadline() {
        let woken = Arc::new(Woken::default());
        let waker = Waker::from(woken.clone());
        let mut cx = Context::from_waker(&waker);
        let mut hung = pin!(within(SCAN * 3 / 2, pending::<()>()));
        assert!(hung.as_mut().poll(&mut cx).is_pending());
        for _ in 0..2 {
            scan();
            assert!(hung.as_mut().poll(&mut cx).is_pending());
        }
        assert_eq!(woken.0.load(Ordering::Relaxed), 0);
        scan();
        assert_eq!(woken.0.load(Ordering::Relaxed), 1);
        assert_eq!(hung.as_mut().poll(&mut cx), Poll::Ready(None));
    }

    #[test]
    fn reused_slot_gets_a_fresh_deadline() {
        let mut cx = Context::from_waker(Waker::noop());
        let mut done = Box::pin(within(SCAN, ready(7)));
        scan();
        assert_eq!(done.as_mut().poll(&mut cx), Poll::Ready(Some(7)));
        drop(done);
        let mut next = Box::pin(within(SCAN, pending::<()>()));
        assert!(next.as_mut().poll(&mut cx).is_pending());
        scan();
        assert!(next.as_mut().poll(&mut cx).is_pending());
        assert_eq!(PLACES.with_borrow(Vec::len), 1);
        scan();
        assert_eq!(next.as_mut().poll(&mut cx), Poll::Ready(None));
    }
}
