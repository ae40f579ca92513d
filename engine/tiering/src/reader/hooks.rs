//! The reader's access to its core.

use std::fmt;
use std::pin::{Pin, pin};
use std::time::Duration;

use base::io::Runtime;
use base::{Instant, PartitionKey, Signal};
use futures_util::future::select;

/// A task that stays on its core.
pub type LocalTask = Pin<Box<dyn Future<Output = ()>>>;

/// The services that a reader needs from its core. They keep the reader independent of the runtime's type.
pub struct ReaderHooks {
    /// Spawns a detached task, without polling it.
    pub spawn: Box<dyn Fn(LocalTask)>,
    /// Returns a future that completes after the given time.
    pub sleep: Box<dyn Fn(Duration) -> LocalTask>,
    /// Reads the monotonic clock.
    pub now: Box<dyn Fn() -> Instant>,
    /// Reports that the fetches that wait for a partition should try again. Only the reader's own tasks call it.
    pub on_loaded: Box<dyn Fn(PartitionKey)>,
}

impl ReaderHooks {
    /// Creates the hooks for a core's runtime.
    #[must_use]
    pub fn for_runtime<R: Runtime>(runtime: &R, on_loaded: impl Fn(PartitionKey) + 'static) -> ReaderHooks {
        let (spawner, timer, clock) = (runtime.clone(), runtime.clone(), runtime.clone());
        ReaderHooks {
            spawn: Box::new(move |task| spawner.spawn(task)),
            sleep: Box::new(move |time| {
                let timer = timer.clone();
                Box::pin(async move { timer.sleep(time).await })
            }),
            now: Box::new(move || clock.monotonic()),
            on_loaded: Box::new(on_loaded),
        }
    }

    /// Waits for `job`, but no longer than `limit`.
    pub(super) async fn wait_at_most(&self, limit: Duration, job: impl Future<Output = ()>) {
        select(pin!(job), (self.sleep)(limit)).await;
    }
}

impl fmt::Debug for ReaderHooks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReaderHooks").finish_non_exhaustive()
    }
}

/// Waits until `condition` holds. Whatever makes it true must notify `signal`.
pub(super) async fn until(signal: &Signal, mut condition: impl FnMut() -> bool) {
    while !condition() {
        signal.wait().await;
    }
}
