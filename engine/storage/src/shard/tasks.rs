//! Starts a shard's background tasks. The server and the simulator share this code.
//!
//! A broker calls [`Shard::start_tasks`]. The other methods let tests run individual tasks in isolation.

use std::time::Duration;

use base::io::{Disk, DiskResult, Runtime};
use base::{CoreId, Now};
use futures_util::future::{join, join4};

use super::components::Shard;
use super::disk::space::admission::SpaceLevel;
use crate::journal::Lane;

/// How often free disk space is checked.
const SPACE_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// How often the retention task checks whether a pass is due.
const RETENTION_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The longest interval between retention passes while the disk is nearly full.
const RETENTION_INTERVAL_LOW_SPACE: Duration = Duration::from_secs(5);

impl<D: Disk> Shard<D> {
    /// Runs [`Shard::refresh_disk_space`], releases reusable segment files and surplus journal files if space is low,
    /// and maintains the ballast file. Call it a few times a second, never concurrently.
    ///
    /// # Errors
    /// A disk operation failed. The next call retries.
    pub async fn poll_disk_space(&self, now: Now) -> DiskResult<()> {
        self.refresh_disk_space(now).await?;
        self.react_to_disk_space().await
    }

    /// Like [`Shard::poll_disk_space`], but uses core 0's check while space is ample.
    async fn follow_disk_space(&self, now: Now) -> DiskResult<()> {
        if !self.inner.space.adopt_shared_check(now, 2 * SPACE_CHECK_INTERVAL) {
            self.refresh_disk_space(now).await?;
        }
        self.react_to_disk_space().await
    }

    async fn react_to_disk_space(&self) -> DiskResult<()> {
        if self.inner.space.is_low_on_space() {
            self.inner.recycler.drop_reuse_candidates();
        }
        if Lane::ALL.into_iter().any(|lane| self.inner.journal.capacity.must_leave_active_file(lane)) {
            self.inner.env.signals.commit_wakeup.notify();
        }

        if self.inner.env.core == CoreId(0) { self.inner.space.maintain_ballast().await } else { Ok(()) }
    }

    /// Runs segment writing, backfill, checkpoints, read-ahead, scrubbing, trimming, erasure and file deletion until
    /// [`Shard::close`]. Spawn it once.
    pub async fn run_writer(&self) {
        join(self.run_background_writes(), self.inner.segment_reader.run_read_ahead()).await;
    }

    async fn run_background_writes(&self) {
        let workers = self.inner.writer.run_segment_workers();
        let checkpoints = join(
            self.inner.checkpointer.run_checkpoints(),
            self.inner.journal.capacity.run_journal_preallocator(),
        );
        // The next periodic check reports a failure to read the free space.
        let trimmer =
            self.inner.trimmer.run(async || drop(self.refresh_disk_space(self.inner.clock.now()).await));
        let maintenance = join4(
            self.inner.scrubber.run_scrub(),
            self.inner.remover.run_removals(),
            self.inner.eraser.run(),
            trimmer,
        );
        let backfill = join(
            self.inner.backfiller.run_accounting(),
            self.inner.backfiller.run_backfill(&self.inner.checkpointer),
        );
        join4(workers, backfill, checkpoints, maintenance).await;
    }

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
        tasks.push(runtime.start(self.clone().watch_journal_files(runtime.clone())));
        tasks
    }

    /// Starts the group commit, segment writer and read-ahead tasks.
    #[must_use]
    pub fn start_writes<R: Runtime<Disk = D>>(&self, runtime: &R) -> [R::Job; 3] {
        let (commits, writer, reader) = (self.clone(), self.clone(), self.clone());
        [
            runtime.start(async move { commits.inner.committer.run_commits().await }),
            runtime.start(async move { writer.run_background_writes().await }),
            // A task of its own, because every tick wakes the writer's task.
            runtime.start(async move { reader.inner.segment_reader.run_read_ahead().await }),
        ]
    }

    /// Starts the log compaction task.
    #[must_use]
    pub fn start_cleaner<R: Runtime<Disk = D>>(&self, runtime: &R) -> R::Job {
        let cleaner = self.clone();
        runtime.start(async move { cleaner.inner.cleaner.run_cleaner().await })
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
                time.sleep_until_tick(tick).await;
                let now = time.now();
                before_tick(now);
                shard.inner.clock.set_suspended_time(time.asleep());
                shard.tick(now);
            }
        })
    }

    /// Queries the free space and updates the space level.
    ///
    /// # Errors
    /// The file system could not be queried. The previous result stays in effect.
    pub async fn refresh_disk_space(&self, now: Now) -> DiskResult<SpaceLevel> {
        self.inner
            .space
            .refresh(now, || self.inner.buffer.unwritten_bytes() + self.inner.journal.open_bytes())
            .await
    }
}

/// Applies retention periodically.
async fn run_retention<D: Disk, R: Runtime<Disk = D>>(shard: Shard<D>, runtime: R) {
    let mut last = runtime.monotonic();
    loop {
        let interval = Duration::from_millis(shard.inner.retention.retention_check_interval_ms());
        runtime.sleep(interval.min(RETENTION_POLL_INTERVAL)).await;
        let due = if shard.inner.space.is_low_on_space() {
            interval.min(RETENTION_INTERVAL_LOW_SPACE)
        } else {
            interval
        };
        let now = runtime.now();
        if now.mono.since(last) >= due {
            shard.inner.retention.apply_retention(now).await;
            last = now.mono;
        }
    }
}

/// Periodically checks free disk space and clock synchronization, and persists the wall-clock time.
async fn watch_space<D: Disk, R: Runtime<Disk = D>>(shard: Shard<D>, runtime: R) {
    let core = shard.inner.env.core.0;
    while !shard.inner.health.has_lost_directory() {
        if let Err(error) = shard.follow_disk_space(runtime.now()).await {
            tracing::warn!(core, %error, "failed to check free disk space; will retry");
        }
        if shard.inner.clock.waits_for_clock() && runtime.is_clock_synchronised() {
            shard.inner.clock.clock_synchronised(runtime.now());
        }
        if let Err(error) = shard.inner.clock.save_time_if_due(runtime.now()).await {
            tracing::warn!(core, %error, "failed to persist the wall-clock time");
        }
        runtime.sleep_until_tick(SPACE_CHECK_INTERVAL).await;
    }
}
