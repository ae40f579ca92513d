//! A task's loop that other tasks of the same core can run directly while it is idle.
//!
//! A message that passes through several tasks waits in the run queue before each of them. With a [`WorkLoop`], the task
//! that provides the work runs the next stage at once, as it would call a function. If that stage has to wait or to
//! yield, its own task continues it, and further work queues up as usual.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

/// Holds one loop, and whether there may be work for it.
#[derive(Default)]
pub struct WorkLoop {
    /// `None` while the loop is being polled, and after it has ended.
    body: Cell<Option<Pin<Box<dyn Future<Output = ()>>>>>,
    /// The task that awaits [`Self::run`].
    owner: RefCell<Option<Waker>>,
    /// Whether the loop is suspended in [`Self::until_work`].
    is_idle: Cell<bool>,
    has_work: Cell<bool>,
}

impl WorkLoop {
    /// Runs `body`, which must await [`Self::until_work`] when it has nothing to do. Dropping the future drops `body`.
    ///
    /// # Panics
    /// If an earlier call is still running.
    pub async fn run<T: 'static>(&self, body: impl Future<Output = T> + 'static) -> T {
        assert!(self.owner.borrow().is_none(), "a work loop has only one task");
        let output = Rc::new(Cell::new(None));
        let body_output = Rc::clone(&output);
        self.body.set(Some(Box::pin(async move { body_output.set(Some(body.await)) })));

        let _stop = StopOnDrop(self);
        poll_fn(|cx| {
            self.poll_as_owner(cx.waker());
            output.take().map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }

    /// Waits until work has been announced since the previous wait. Only the loop may await this, and not concurrently
    /// with another future.
    pub async fn until_work(&self) {
        poll_fn(|_| {
            let has_work = self.has_work.take();
            self.is_idle.set(!has_work);
            if has_work { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }

    /// Announces work, and leaves it to the loop's own task.
    #[inline]
    pub fn wake(&self) {
        if self.announce() {
            self.owner.borrow().iter().for_each(Waker::wake_by_ref);
        }
    }

    /// Announces work without waking the loop. If this returns true, the loop stays idle until the caller calls
    /// [`Self::run_now`].
    #[inline]
    #[must_use]
    pub fn announce(&self) -> bool {
        !self.has_work.replace(true) && self.is_idle.get()
    }

    /// Announces work. If the loop is idle, also runs it until it waits, so the caller must not hold a borrow of any
    /// state that the loop uses.
    pub fn run_now(&self) {
        self.has_work.set(true);
        if self.is_idle.get()
            && let Some(owner) = &*self.owner.borrow()
            && self.poll_body(owner).is_ready()
        {
            owner.wake_by_ref();
        }
    }

    fn poll_as_owner(&self, waker: &Waker) {
        self.owner.borrow_mut().get_or_insert_with(|| waker.clone()).clone_from(waker);
        if self.has_work.get() || !self.is_idle.get() {
            let _ = self.poll_body(waker);
        }
    }

    fn poll_body(&self, owner: &Waker) -> Poll<()> {
        let Some(mut body) = self.body.take() else { return Poll::Ready(()) };
        let polled = body.as_mut().poll(&mut Context::from_waker(owner));
        if polled.is_pending() {
            self.body.set(Some(body));
        }
        polled
    }
}

/// A loop usually holds a reference to its own [`WorkLoop`], so it would otherwise never be freed.
struct StopOnDrop<'a>(&'a WorkLoop);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.is_idle.set(false);
        drop((self.0.owner.take(), self.0.body.take()));
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::Wake;

    use super::*;
    use crate::signal::Signal;

    #[derive(Default)]
    struct WakeCount(AtomicUsize);

    impl Wake for WakeCount {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// A loop that ends after three rounds. Its second round waits for `unblocked`.
    #[derive(Default)]
    struct Stage {
        work: WorkLoop,
        rounds: Cell<u32>,
        unblocked: Signal,
        wakes: Arc<WakeCount>,
    }

    type Task<'a> = Pin<Box<dyn Future<Output = u32> + 'a>>;

    impl Stage {
        fn start(self: &Rc<Self>) -> Task<'_> {
            let stage = Rc::clone(self);
            let mut task: Task<'_> = Box::pin(self.work.run(async move {
                for round in 1..=3 {
                    stage.work.until_work().await;
                    stage.rounds.update(|rounds| rounds + 1);
                    if round == 2 {
                        stage.unblocked.wait().await;
                    }
                }
                stage.rounds.get()
            }));

            assert!(self.poll(&mut task).is_pending());
            task
        }

        fn poll(&self, task: &mut Task<'_>) -> Poll<u32> {
            task.as_mut().poll(&mut Context::from_waker(&Waker::from(self.wakes.clone())))
        }

        fn rounds_and_wakes(&self) -> (u32, usize) {
            (self.rounds.get(), self.wakes.0.load(Ordering::Relaxed))
        }
    }

    #[test]
    fn the_task_continues_a_loop_that_had_to_wait_and_finds_the_later_work() {
        let stage = Rc::new(Stage::default());
        let mut task = stage.start();

        (0..3).for_each(|_| stage.work.run_now());
        assert_eq!(stage.rounds_and_wakes(), (2, 0));

        stage.unblocked.notify();
        assert_eq!(stage.rounds_and_wakes(), (2, 1));
        assert_eq!(stage.poll(&mut task), Poll::Ready(3));
    }

    #[test]
    fn a_loop_that_ends_in_another_task_wakes_its_own() {
        let stage = Rc::new(Stage::default());
        let mut task = stage.start();
        (0..2).for_each(|_| stage.work.run_now());
        stage.unblocked.notify();
        assert!(stage.poll(&mut task).is_pending());

        stage.work.run_now();
        assert_eq!(stage.rounds_and_wakes(), (3, 2));
        assert_eq!(stage.poll(&mut task), Poll::Ready(3));
    }

    #[test]
    fn a_cancelled_loop_is_freed_and_its_successor_can_be_woken() {
        let stage = Rc::new(Stage::default());
        drop(stage.start());
        stage.work.run_now();
        assert_eq!((Rc::strong_count(&stage), stage.rounds.get()), (1, 0));

        let mut task = stage.start();
        (0..2).for_each(|_| stage.work.wake());
        assert_eq!(stage.rounds_and_wakes(), (1, 1));
        assert!(stage.poll(&mut task).is_pending());
        assert_eq!(stage.rounds.get(), 2);
    }
}
