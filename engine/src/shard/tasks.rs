//! Starts a shard's background tasks. The server and the simulator share this code.
//!
//! A broker calls [`Shard::start_tasks`]. The other methods let tests run individual tasks in isolation.

use std::time::Duration;

use crate::base::Now;
use crate::io::{Disk, Runtime};
use crate::shard::state::Shard;

/// How often free disk space is checked.
const SPACE_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// How often the retention task checks whether a pass is due.
const RETENTION_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The longest interval between retention passes while the disk is nearly full.
const RETENTION_INTERVAL_LOW_SPACE: Duration = Duration::from_secs(5);

impl<D: Disk> Shard<D> {
    /// Starts all background tasks. The shard's clock advances every `tick` (50 to 100 ms), and `before_tick` runs
    /// first so that the caller can pass in process-wide state. Stop the tasks only after [`Shard::close`] returns.
    #[must_use]
    pub fn start_tasks<R: Runtime<Disk = D>>(
        &self,
        runtime: &R,
        tick: Duration,
        before_tick: impl FnMut(Now) + 'static,
    ) -> Vec<R::Job> {
        let mut tasks = Vec::from(self.start_writes(runtime));
        tasks.push(self.start_cleaner(runtime));
        tasks.push(self.start_clock(runtime, tick, before_tick));
        tasks.push(runtime.start(run_retention(self.clone(), runtime.clone())));
        tasks.push(runtime.start(watch_space(self.clone(), runtime.clone())));
        tasks
    }

    /// Starts the group commit and segment writer tasks.
    #[must_use]
    pub fn start_writes<R: Runtime<Disk = D>>(&self, runtime: &R) -> [R::Job; 2] {
        let (commits, writer) = (self.clone(), self.clone());
        [
            runtime.start(async move { commits.run_commits().await }),
            runtime.start(async move { writer.run_writer().await }),
        ]
    }

    /// Starts the log compaction task.
    #[must_use]
    pub fn start_cleaner<R: Runtime<Disk = D>>(&self, runtime: &R) -> R::Job {
        let cleaner = self.clone();
        runtime.start(async move { cleaner.run_cleaner().await })
    }

    /// Starts the task that calls [`Shard::tick`]. See [`Shard::start_tasks`] for the parameters.
    #[must_use]
    pub fn start_clock<R: Runtime<Disk = D>>(
        &self,
        runtime: &R,
        tick: Duration,
        mut before_tick: impl FnMut(Now) + 'static,
    ) -> R::Job {
        let (shard, time) = (self.clone(), runtime.clone());
        runtime.start(async move {
            loop {
                time.beat(tick).await;
                let now = time.now();
                before_tick(now);
                shard.set_suspended_time(time.asleep());
                shard.tick(now);
            }
        })
    }
}

/// Applies retention periodically.
async fn run_retention<D: Disk, R: Runtime<Disk = D>>(shard: Shard<D>, runtime: R) {
    let mut last = runtime.monotonic();
    loop {
        let interval = Duration::from_millis(shard.retention_check_interval_ms());
        runtime.sleep(interval.min(RETENTION_POLL_INTERVAL)).await;
        let due = if shard.is_low_on_space() { interval.min(RETENTION_INTERVAL_LOW_SPACE) } else { interval };
        let now = runtime.now();
        if now.mono.since(last) >= due {
            shard.apply_retention(now).await;
            last = now.mono;
        }
    }
}

/// Periodically checks free disk space and clock synchronization, and persists the wall-clock time.
async fn watch_space<D: Disk, R: Runtime<Disk = D>>(shard: Shard<D>, runtime: R) {
    let core = shard.inner.core.0;
    while !shard.has_lost_directory() {
        if let Err(error) = shard.poll_disk_space(runtime.now()).await {
            tracing::warn!(core, %error, "failed to check free disk space; will retry");
        }
        if shard.waits_for_clock() && runtime.is_clock_synchronised() {
            shard.clock_synchronised(runtime.now());
        }
        if let Err(error) = shard.save_time_if_due(runtime.now()).await {
            tracing::warn!(core, %error, "failed to persist the wall-clock time");
        }
        runtime.sleep(SPACE_CHECK_INTERVAL).await;
    }
}
