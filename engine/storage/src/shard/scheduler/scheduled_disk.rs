//! A shard's disk, which counts and paces its I/O.

use std::cell::{Cell, OnceCell, RefCell};
use std::future::poll_fn;
use std::ops::Deref;
use std::pin::{Pin, pin};
use std::task::Poll;
use std::time::Duration;

use base::Instant;
use base::io::{Disk, DiskResult, FileName, IO_BYTES_MAX};

use super::budget::{Budget, IoClass};
use super::congestion::{Commit, CommitWindow, WINDOW};
use super::idle::{BUSY_AFTER_RECORDS, BUSY_AFTER_UPKEEP, FillPermit};
use super::load::{CommitFlush, Load, Resource};
use super::read_depth::ReadQueue;
use super::shared::DiskScheduler;

/// Background work sleeps for at most this long at a time, so that it notices a shutdown or a reason to hurry.
const BACKGROUND_SLEEP_MAX: Duration = Duration::from_millis(50);

/// How often I/O that yields to the metadata log checks whether it may start.
const METADATA_POLL: Duration = Duration::from_millis(5);

/// A commit that takes this long is slow, either because of the disk or because the core had no CPU.
const STALL_MIN: Duration = Duration::from_millis(5);

/// For this long after a slow commit, each commit runs with a timer. A disk without stalls needs no timers.
const WATCH_TIME: Duration = Duration::from_secs(2);

/// A timer that fires later than this shows that the core had no CPU.
const TIMER_LATE: Duration = Duration::from_millis(3);

/// The flushes that a file system sync is charged at most, since it combines those of its files.
const SYNC_FLUSHES_MAX: usize = 32;

/// Dereferences to the disk. The methods that transfer or flush data are shadowed by versions that count them against
/// the budget. Reads also wait for their turn here. Writers call [`Self::pace`] or [`Self::try_start`] before each piece
/// of work, because the writes and the flush of one piece must not be held apart.
pub(in crate::shard) struct ScheduledDisk<D: Disk> {
    disk: D,
    /// Unset during recovery, which is not paced.
    scheduler: OnceCell<DiskScheduler>,
    is_pacing: Cell<bool>,
    /// The total time that each class has waited.
    waited: [Cell<Duration>; IoClass::COUNT],
    writes_paced_at: Cell<Instant>,
    /// Whether a producer's batch was appended since the last commit began.
    has_new_records: Cell<bool>,
    commits: RefCell<CommitStats>,
    reads: ReadQueue,
}

/// What this shard has observed about its commits.
#[derive(Default)]
struct CommitStats {
    window: CommitWindow,
    was_congested: bool,
    /// The load of the last commit, which predicts that of the next.
    last_load: Load,
    /// The shortest journal write so far, which shows the latency of the unloaded disk.
    fastest_write: Option<Duration>,
    watch_until: Instant,
    /// When the core was last seen running while a commit was overdue.
    seen_waiting: Instant,
}

/// Holds a waiting request's place in its class's queue, also if the request is cancelled.
struct Reservation<'a>(&'a Budget, IoClass, Load);

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        self.0.release(self.1, self.2);
    }
}

impl<D: Disk> Deref for ScheduledDisk<D> {
    type Target = D;

    fn deref(&self) -> &D {
        &self.disk
    }
}

impl<D: Disk> ScheduledDisk<D> {
    pub(in crate::shard) fn new(disk: D) -> Self {
        ScheduledDisk {
            disk,
            scheduler: OnceCell::new(),
            is_pacing: Cell::new(true),
            waited: Default::default(),
            writes_paced_at: Cell::default(),
            has_new_records: Cell::new(false),
            commits: RefCell::default(),
            reads: ReadQueue::default(),
        }
    }

    /// Puts the shard's I/O under the disk's scheduler.
    pub(in crate::shard) fn join(&self, scheduler: &DiskScheduler) {
        assert!(self.scheduler.set(scheduler.clone()).is_ok(), "a shard joins only one scheduler");
        self.commits.borrow_mut().window = CommitWindow::starting_at(self.disk.now());
    }

    /// Lets all further I/O start at once, so that a shutdown takes no longer than the disk needs.
    pub(in crate::shard) fn stop_pacing(&self) {
        self.is_pacing.set(false);
    }

    /// Whether writing all new records a second time would slow the journal down.
    pub(in crate::shard) fn is_saturated(&self) -> bool {
        self.scheduler.get().is_some_and(DiskScheduler::is_saturated)
    }

    /// Whether the device is said to have no volatile write cache. See [`DiskScheduler::set_write_through`].
    pub(in crate::shard) fn is_write_through(&self) -> bool {
        self.scheduler.get().is_some_and(DiskScheduler::is_write_through)
    }

    /// Records that the next commit has a producer's batch. That commit may first have to start a journal file.
    #[inline]
    pub(in crate::shard) fn record_produced(&self) {
        if !self.has_new_records.replace(true) {
            self.mark_busy();
        }
    }

    /// Records that a commit began at `now`, which pauses zero-filling on all shards of the disk.
    pub(in crate::shard) fn record_commit_start(&self, now: Instant) {
        let busy_for = if self.has_new_records.take() { BUSY_AFTER_RECORDS } else { BUSY_AFTER_UPKEEP };
        self.mark_busy_until(now.after(busy_for));
    }

    /// Pauses zero-filling as if producers' records had just been committed.
    pub(in crate::shard) fn mark_busy(&self) {
        self.mark_busy_until(self.disk.now().after(BUSY_AFTER_RECORDS));
    }

    fn mark_busy_until(&self, until: Instant) {
        if let Some(scheduler) = self.scheduler.get() {
            scheduler.idle().mark_busy_until(until);
        }
    }

    /// Whether no shard of the disk has committed recently.
    pub(in crate::shard) fn is_idle(&self) -> bool {
        self.scheduler.get().is_some_and(|scheduler| scheduler.idle().is_idle(self.disk.now()))
    }

    /// Returns the right to zero-fill, unless another task of the disk's shards has it.
    pub(in crate::shard) fn try_claim_fill(&self) -> Option<FillPermit<'_>> {
        self.scheduler.get()?.idle().try_claim()
    }

    /// The total time that `class` has waited for the budget.
    pub(in crate::shard) fn waited(&self, class: IoClass) -> Duration {
        self.waited[class as usize].get()
    }

    /// When the budget last held back a segment write.
    pub(in crate::shard) fn writes_paced_at(&self) -> Instant {
        self.writes_paced_at.get()
    }

    fn budget_for(&self, load: Load) -> Option<&Budget> {
        let budget = self.scheduler.get()?.budget();
        (self.is_pacing.get() && budget.is_limited(load)).then_some(budget)
    }

    /// Waits until `load` fits the budget, and returns the length of the wait. Requests of one class start in arrival
    /// order, across all shards.
    pub(in crate::shard) async fn pace(&self, class: IoClass, load: Load) -> Duration {
        let mut yielded = Duration::ZERO;
        while self.scheduler.get().is_some_and(|shared| shared.must_yield_to_metadata(|| self.disk.now())) {
            self.sleep_for(class, METADATA_POLL).await;
            yielded += METADATA_POLL;
            if class == IoClass::Commit {
                self.commits.borrow_mut().window.yielded += METADATA_POLL;
            }
        }

        let Some(budget) = self.budget_for(load) else { return yielded };
        let now = self.disk.now();
        let delay = budget.delay(class, load, now).min(class.wait_max());
        budget.admit(class, load, now, delay);
        if !delay.is_zero() {
            budget.reserve(class, load, now);
            let _reservation = Reservation(budget, class, load);
            self.sleep_for(class, delay).await;
            if class == IoClass::Commit {
                self.commits.borrow_mut().window.paced += delay;
            }
        }
        yielded + delay
    }

    /// Returns true at once if a step of background work may start. Otherwise sleeps briefly and returns false, and the
    /// caller must check again whether the step is still wanted.
    pub(in crate::shard) async fn try_start(&self, class: IoClass, load: Load) -> bool {
        let Some(scheduler) = self.scheduler.get().filter(|_| self.is_pacing.get()) else { return true };
        let (budget, background, now) = (scheduler.budget(), scheduler.background(), self.disk.now());
        let delay = budget.delay(class, load, now).max(background.delay(class, now));
        if delay.is_zero() {
            budget.admit(class, load, now, delay);
            background.admit(class, load, now);
            if class != IoClass::Backfill {
                scheduler.read_depth().record_background(load[Resource::ReadBytes] as usize);
            }
        } else {
            self.sleep_for(class, delay.min(BACKGROUND_SLEEP_MAX)).await;
        }
        delay.is_zero()
    }

    async fn sleep_for(&self, class: IoClass, delay: Duration) {
        self.waited[class as usize].set(self.waited(class) + delay);
        if class == IoClass::SegmentWrite {
            self.writes_paced_at.set(self.disk.now());
        }
        self.disk.sleep(delay).await;
    }

    /// Waits until the next durable frame may be sealed. Returns false if it did not have to wait.
    pub(in crate::shard) async fn pace_commit(&self) -> bool {
        let load = self.commits.borrow().last_load;
        !self.pace(IoClass::Commit, load).await.is_zero()
    }

    /// Runs the I/O of a commit that writes `buffers`, and notes whether the disk keeps it waiting.
    pub(in crate::shard) async fn watch_commit<'a, T>(
        &self,
        buffers: impl Iterator<Item = &'a D::Chunk>,
        flush: CommitFlush,
        mut commit: Pin<&mut impl Future<Output = T>>,
    ) -> T {
        let load = buffers.fold(flush.load(), |load, chunk| load + Load::writes(1, chunk.len() as u64));
        let (mut began, watch_until) = (self.disk.now(), self.commits.borrow().watch_until);
        self.commits.borrow_mut().last_load = load;
        while began < watch_until {
            let mut timer = pin!(self.disk.sleep(STALL_MIN));
            let finished = poll_fn(|cx| match commit.as_mut().poll(cx) {
                Poll::Ready(result) => Poll::Ready(Some(result)),
                Poll::Pending => timer.as_mut().poll(cx).map(|()| None),
            });
            if let Some(result) = finished.await {
                return result;
            }
            let now = self.disk.now();
            if now.since(began) < STALL_MIN + TIMER_LATE {
                self.commits.borrow_mut().seen_waiting = now;
                break;
            }
            began = now;
        }
        commit.await
    }

    /// Records how long a direct write to the journal took, and returns the shortest such time.
    pub(in crate::shard) fn record_write_time(&self, time: Duration) -> Duration {
        let fastest = &mut self.commits.borrow_mut().fastest_write;
        *fastest.insert(fastest.map_or(time, |fastest| fastest.min(time)))
    }

    /// Records the commit of a flushed journal frame of `bytes`.
    pub(in crate::shard) fn record_commit(
        &self,
        sealed: Instant,
        written: Instant,
        durable: Instant,
        bytes: u64,
    ) {
        let unloaded = self.record_write_time(written.since(sealed));
        let stats = &mut *self.commits.borrow_mut();
        let commit = Commit {
            sealed,
            written,
            durable,
            bytes,
            unloaded,
            waited_for_disk: stats.seen_waiting > sealed,
        };
        stats.window.record(&commit);
        if commit.time() >= STALL_MIN {
            stats.watch_until = durable.after(WATCH_TIME);
        }
    }

    /// Records that an append must wait until the disk has written earlier ones.
    pub(in crate::shard) fn record_backpressure(&self) {
        self.commits.borrow_mut().window.had_backpressure = true;
    }

    /// Reports the shard's commits to the scheduler if a window has ended. Call it on every tick.
    pub(in crate::shard) fn report_commits(&self, oldest_frame_age: Duration) {
        // A disk that stalls starts no new commits, but it is not idle.
        if oldest_frame_age >= BUSY_AFTER_UPKEEP {
            self.mark_busy();
        }

        let (stats, now) = (&mut *self.commits.borrow_mut(), self.disk.now());
        let Some(scheduler) = self.scheduler.get().filter(|_| now.since(stats.window.start) >= WINDOW) else {
            return;
        };

        let window = std::mem::replace(&mut stats.window, CommitWindow::starting_at(now));

        // A stall must not end the congestion, because copies and backfill would then lengthen the queue further.
        let stays_congested = stats.was_congested && window.is_stalled(now, oldest_frame_age);
        stats.was_congested = stays_congested || window.is_congested(now);
        scheduler.report_window(now, window.bytes, stats.was_congested);
        self.reads.end_window();
    }

    fn record(&self, load: Load) {
        if let Some(scheduler) = self.scheduler.get() {
            scheduler.budget().record(load, || self.disk.now());
        }
    }

    async fn pace_reads(&self, ops: usize, bytes: usize) {
        let load = Load::reads(ops as u64, bytes as u64);
        self.pace(IoClass::Read, load).await;
        self.record(load);
    }

    /// Runs a read of `bytes` once the reads in flight leave space for it.
    async fn read_within_depth(
        &self,
        bytes: usize,
        read: Pin<&mut impl Future<Output = DiskResult<D::Chunk>>>,
    ) -> DiskResult<D::Chunk> {
        let Some(scheduler) = self.scheduler.get().filter(|_| self.is_pacing.get()) else {
            return read.await;
        };

        let queued = self.disk.now();
        let _permit = self.reads.enter(scheduler.read_depth(), bytes).await;
        let began = self.disk.now();
        self.waited[IoClass::Read as usize].update(|waited| waited + began.since(queued));

        let chunk = read.await?;
        if chunk.len() >= IO_BYTES_MAX {
            scheduler.read_depth().record_latency(self.disk.now().since(began));
        }
        Ok(chunk)
    }
}

/// The counted versions of the methods of [`Disk`].
impl<D: Disk> ScheduledDisk<D> {
    pub(in crate::shard) async fn read(&self, file: &D::File, at: u64, len: usize) -> DiskResult<D::Chunk> {
        self.pace_reads(1, len).await;

        // A read that waits for memory must not count as in flight.
        let buffer = self.disk.lease(len).await;
        self.read_within_depth(len, pin!(self.disk.read_into(file, at, len, buffer))).await
    }

    pub(in crate::shard) async fn read_into(
        &self,
        file: &D::File,
        at: u64,
        len: usize,
        buffer: D::Buf,
    ) -> DiskResult<D::Chunk> {
        self.pace_reads(1, len).await;
        self.read_within_depth(len, pin!(self.disk.read_into(file, at, len, buffer))).await
    }

    /// Only backfill reads this way. It is counted here, because urgent steps skip [`Self::try_start`].
    pub(in crate::shard) async fn read_large(
        &self,
        file: &D::File,
        at: u64,
        len: usize,
    ) -> DiskResult<D::Chunk> {
        self.pace_reads(1, len).await;
        self.scheduler.get().inspect(|scheduler| scheduler.read_depth().record_background(len));
        self.read_within_depth(len, pin!(self.disk.read_large(file, at, len))).await
    }

    pub(in crate::shard) async fn read_outside_pool(
        &self,
        file: &D::File,
        parts: &[(u64, usize)],
    ) -> Vec<DiskResult<D::Chunk>> {
        // This read waits for its own memory limit, so it stays outside the read depth.
        self.pace_reads(parts.len(), parts.iter().map(|(_, len)| len).sum()).await;
        self.disk.read_outside_pool(file, parts).await
    }

    // The commit path holds many of the following futures, so they are returned without a wrapper.

    pub(in crate::shard) fn write(
        &self,
        file: &D::File,
        at: u64,
        chunk: D::Chunk,
    ) -> impl Future<Output = DiskResult<()>> {
        self.record(Load::writes(1, chunk.len() as u64));
        self.disk.write(file, at, chunk)
    }

    /// Counts as one operation, so use it only where the flush is [`CommitFlush::Free`].
    pub(in crate::shard) fn write_synced(
        &self,
        file: &D::File,
        at: u64,
        chunk: D::Chunk,
    ) -> impl Future<Output = DiskResult<()>> {
        self.record(Load::writes(1, chunk.len() as u64));
        self.disk.write_synced(file, at, chunk)
    }

    pub(in crate::shard) fn flush(&self, file: &D::File) -> impl Future<Output = DiskResult<()>> {
        self.record(Load::flushes(1));
        self.disk.flush(file)
    }

    pub(in crate::shard) fn flush_with(
        &self,
        file: &D::File,
        others: &[D::File],
        flush: CommitFlush,
    ) -> impl Future<Output = DiskResult<()>> {
        self.record(flush.load());
        self.disk.flush_with(file, others)
    }

    pub(in crate::shard) fn flush_each(&self, files: &[D::File]) -> impl Future<Output = DiskResult<()>> {
        self.record(Load::flushes(files.len()));
        self.disk.flush_each(files)
    }

    pub(in crate::shard) fn flush_all(&self, files: &[D::File]) -> impl Future<Output = DiskResult<()>> {
        self.record(Load::flushes(files.len().min(SYNC_FLUSHES_MAX)));
        self.disk.flush_all(files)
    }

    pub(in crate::shard) fn sync_all(&self, files: &[D::File]) -> impl Future<Output = DiskResult<()>> {
        self.record(Load::flushes(files.len().clamp(1, SYNC_FLUSHES_MAX)));
        self.disk.sync_all(files)
    }

    pub(in crate::shard) fn sync_dir(&self, dir: &FileName) -> impl Future<Output = DiskResult<()>> {
        self.record(Load::flushes(1));
        self.disk.sync_dir(dir)
    }

    pub(in crate::shard) fn replace(
        &self,
        name: &FileName,
        bytes: Vec<u8>,
    ) -> impl Future<Output = DiskResult<()>> {
        self.record(Load::writing(bytes.len() as u64) + Load::flushes(2));
        self.disk.replace(name, bytes)
    }
}
