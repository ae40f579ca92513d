//! Skips the segment workers while they have nothing to do.
//!
//! Every tick wakes the writer's task, and polling an idle worker costs several cache misses.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::Poll;

use base::Signal;

/// Runs `workers`, but does not poll them while `is_idle` holds. Idle workers must wait for nothing but `wakeup`.
pub(super) async fn poll_unless_idle<F: Future>(
    mut workers: Pin<&mut F>,
    wakeup: &Signal,
    is_idle: impl Fn() -> bool,
) -> F::Output {
    poll_fn(|cx| {
        if !is_idle() {
            return workers.as_mut().poll(cx);
        }

        // A new wait is never ready, so this only registers the task.
        let _ = pin!(wakeup.wait()).poll(cx);
        Poll::Pending
    })
    .await
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::future::ready;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::{Context, Wake, Waker};

    use super::*;

    struct WakeCount(AtomicUsize);

    impl Wake for WakeCount {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn idle_workers_are_not_polled_and_miss_no_wakeup() {
        let (wakeup, is_idle) = (Signal::new(), Cell::new(true));
        let wakes = Arc::new(WakeCount(AtomicUsize::new(0)));
        let waker = Waker::from(wakes.clone());
        let mut cx = Context::from_waker(&waker);
        let workers = pin!(ready(()));
        let mut task = pin!(poll_unless_idle(workers, &wakeup, || is_idle.get()));

        for tick in 1..=3 {
            assert!(task.as_mut().poll(&mut cx).is_pending());
            wakeup.notify();
            assert_eq!(wakes.0.load(Ordering::Relaxed), tick);
        }

        is_idle.set(false);
        assert!(task.as_mut().poll(&mut cx).is_ready());
    }
}
