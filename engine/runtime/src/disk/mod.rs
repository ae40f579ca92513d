//! [`RingDisk`]: the engine's disk. Reads, writes and flushes use the core's I/O backend. Other blocking calls run on
//! helper threads.
//!
//! A buffer stays allocated while the kernel uses it, even if the operation times out or is cancelled.

mod write;

use std::cell::{Cell, OnceCell};
use std::future::Future;
use std::io;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use base::Instant;
use base::io::{
    BLOCK, CacheUse, Credits, DirEntry, Disk, DiskError, DiskFault, DiskOp, DiskResult, DiskSpace, FileName,
    IO_BYTES_MAX, Open,
};

use crate::blocking_fs::{self, SmallFileRead};
use crate::cache_budget::CacheBudget;
use crate::cache_memory::CacheMemory;
use crate::chunk::{Buf, Chunk};
use crate::direct_io::{self, DirectFile};
use crate::disk_settings::DiskSettings;
use crate::failpoint::{Moment, Step};
use crate::faults::{FaultPoints, SkippedSync};
use crate::file::{File, OpenFile, disk_error, logged_disk_error};
use crate::memory::Memory;
use crate::pool::{Pool, PoolStats};
use crate::read_buffer::memory;
use crate::ring::{self, Sleep, spawn};
use crate::watchdog::{call_within, within};
use crate::write_back::WriteBack;
use crate::{fairness, in_place};

/// The number of files from which `flush_all` syncs the whole file system instead of each file. A sync also writes
/// unrelated dirty data on the same file system, so it does not pay off for a few files.
///
/// Median times on ext4, with one dirty block per file:
///
/// | Files | Concurrent flushes | One sync |
/// |---|---|---|
/// | 16, overwritten | 1.2 ms | 0.3 ms |
/// | 128, overwritten | 8.5 ms | 0.5 ms |
/// | 256, overwritten | 17 ms | 0.9 ms |
/// | 32, extended | 2.5 ms | 7.9 ms |
/// | 128, extended | 14 ms | 7.6 ms |
pub const SYNCFS_ABOVE: usize = 32;

/// The number of files that `flush_all` flushes concurrently. io_uring has few flush threads, and a journal flush,
/// which producers wait for, must not queue behind a checkpoint's flushes.
const FLUSHES_AT_ONCE: usize = 4;

/// The number of concurrent disk reads in one `read_outside_pool` call.
const READS_AT_ONCE: usize = 8;

/// One executor's handle to a data directory. Clones share the same state.
#[derive(Clone, Debug)]
pub struct RingDisk {
    inner: Rc<Inner>,
}

#[derive(Debug)]
struct Inner {
    root: Arc<Path>,
    /// The name of the lock file, which always exists in the data directory.
    lock: FileName,
    root_fd: Arc<OwnedFd>,
    pool: Rc<Pool>,
    cache: OnceCell<CacheMemory>,
    settings: DiskSettings,
    faults: Rc<FaultPoints>,
    next_temporary: Cell<u64>,
    write_back: WriteBack,
}

impl RingDisk {
    /// Opens the directory `root` as this executor's disk.
    ///
    /// # Errors
    /// If the directory cannot be opened, for example because it does not exist.
    ///
    /// # Panics
    /// On a thread that [`crate::executor`] did not start.
    pub async fn open(root: impl Into<PathBuf>, settings: DiskSettings) -> io::Result<RingDisk> {
        RingDisk::build(root.into(), settings, Rc::default()).await
    }

    /// Like [`RingDisk::open`], but with fault injection controlled by `faults`.
    ///
    /// # Errors
    /// The same as `open`.
    #[cfg(feature = "fault-points")]
    pub async fn open_faulty(
        root: impl Into<PathBuf>,
        settings: DiskSettings,
        faults: Rc<FaultPoints>,
    ) -> io::Result<RingDisk> {
        RingDisk::build(root.into(), settings, faults).await
    }

    async fn build(root: PathBuf, settings: DiskSettings, faults: Rc<FaultPoints>) -> io::Result<RingDisk> {
        let root_fd: OwnedFd = ring::blocking(move || std::fs::File::open(root)).await?.into();
        // Resolve paths through the directory's descriptor, so that the broker never writes to a different directory
        // that later appears at the same path.
        let root = PathBuf::from(format!("/proc/self/fd/{}", root_fd.as_raw_fd()));
        if let Err(error) = direct_io::prime(root.clone()).await {
            tracing::info!(%error, "failed to probe the disk for polled I/O; cores may busy-wait during disk operations");
        }
        let inner = Inner {
            root: root.into(),
            lock: FileName::new("lock"),
            root_fd: Arc::new(root_fd),
            pool: Pool::here(),
            cache: OnceCell::new(),
            settings,
            faults,
            next_temporary: Cell::new(0),
            write_back: WriteBack::default(),
        };
        Ok(RingDisk { inner: Rc::new(inner) })
    }

    /// Gives this disk's shard its share of `budget` as cache memory. Only the first call has an effect.
    pub fn use_cache(&self, budget: Arc<CacheBudget>) {
        self.inner.cache.get_or_init(|| CacheMemory::new(budget));
    }

    /// Returns the statistics of this executor's buffer pool.
    #[must_use]
    pub fn pool_stats(&self) -> PoolStats {
        self.inner.pool.stats()
    }

    fn path(&self, name: &FileName) -> PathBuf {
        self.inner.root.join(name.as_str())
    }

    /// Awaits `work`, and fails with a timeout if it exceeds the disk's deadline.
    async fn in_time<T>(
        &self,
        op: DiskOp,
        file: &FileName,
        work: impl Future<Output = io::Result<T>>,
    ) -> DiskResult<T> {
        self.outcome(op, file, within(self.inner.settings.deadline, work).await)
    }

    /// Converts the result of an operation, which is `None` after a timeout.
    fn outcome<T>(&self, op: DiskOp, file: &FileName, result: Option<io::Result<T>>) -> DiskResult<T> {
        match result {
            Some(Ok(value)) => Ok(value),
            Some(Err(e)) => Err(logged_disk_error(op, file, &e)),
            None => {
                tracing::error!(?op, %file, deadline = ?self.inner.settings.deadline, "disk operation timed out");
                Err(DiskError { op, file: file.clone(), fault: DiskFault::Timeout, errno: 0 })
            }
        }
    }

    /// Runs an asynchronous file operation with a deadline and failpoints. `work` is passed as a pinned reference,
    /// because if it were passed by value, each nested future would reserve space for a copy.
    async fn run<T>(
        &self,
        op: DiskOp,
        file: &File,
        work: Pin<&mut impl Future<Output = io::Result<T>>>,
    ) -> DiskResult<T> {
        let step = Step::of(op, &file.inner.name);
        step.reached(Moment::Before);
        let work = async {
            let done = work.await;
            step.reached(Moment::After);
            done
        };
        self.in_time(op, &file.inner.name, work).await
    }

    /// Runs a blocking operation on a helper thread.
    async fn run_blocking<T: Send + 'static>(
        &self,
        op: DiskOp,
        file: &FileName,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> DiskResult<T> {
        self.run_step(Step::of(op, file), op, file, work).await
    }

    async fn run_step<T: Send + 'static>(
        &self,
        step: Step,
        op: DiskOp,
        file: &FileName,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> DiskResult<T> {
        // With a trait object, the code that runs the call is compiled once per result type instead of per caller.
        let work: Box<dyn FnOnce() -> io::Result<T> + Send> = Box::new(move || {
            step.reached(Moment::Before);
            let done = work();
            step.reached(Moment::After);
            done
        });

        self.outcome(op, file, call_within(self.inner.settings.deadline, work).await)
    }

    /// Syncs the whole file system, and also flushes one file to force a device cache flush.
    async fn sync_file_system(&self, files: &[File]) -> DiskResult<()> {
        if self.inner.faults.skips(SkippedSync::SyncFs) {
            return Ok(());
        }
        let root = self.inner.root_fd.clone();
        let Some(first) = files.first() else {
            let data = FileName::new("data");
            let sync = move || blocking_fs::sync_all(root.as_fd(), root.as_fd());
            return self.run_blocking(DiskOp::SyncDir, &data, sync).await;
        };
        let name = &first.inner.name;
        let witness =
            first.inner.fd().try_clone_to_owned().map_err(|e| disk_error(DiskOp::Flush, name, &e))?;
        self.run_blocking(DiskOp::Flush, name, move || blocking_fs::sync_all(root.as_fd(), witness)).await
    }

    async fn flush_one(&self, file: &File) -> DiskResult<()> {
        if self.inner.faults.skips(SkippedSync::Flush) {
            return Ok(());
        }

        let began = self.now();
        let flushed = self.run(DiskOp::Flush, file, pin!(file.flush())).await;
        self.inner.write_back.note_disk_time(began, self.now());
        flushed
    }
}

/// Returns the number of I/O operations in flight on this executor.
#[must_use]
pub fn ops_in_flight() -> usize {
    ring::in_flight()
}

fn check_transfer(at: u64, len: usize) {
    assert!(at.is_multiple_of(BLOCK as u64) && len.is_multiple_of(BLOCK), "transfer of {len} bytes at {at}");
    assert!(len > 0 && len <= IO_BYTES_MAX, "transfer of {len} bytes");
}

impl Disk for RingDisk {
    type Buf = Buf;
    type Chunk = Chunk;
    type File = File;

    fn take(&self, len: usize) -> Option<Buf> {
        let credit = self.inner.pool.credits.try_take(Credits::cost(len))?;
        Some(Buf { memory: self.inner.pool.allocate(&credit), _credit: credit })
    }

    fn take_outside_pool(&self, len: usize) -> Buf {
        let credit = self.inner.pool.credits.take_outside_pool(Credits::cost(len));
        Buf { memory: Memory::from_heap(credit.bytes()), _credit: credit }
    }

    async fn lease(&self, len: usize) -> Buf {
        let credit = self.inner.pool.credits.lease(Credits::cost(len)).await;
        memory(&self.inner.pool, credit).await
    }

    fn seal(&self, buf: Buf, len: usize) -> Chunk {
        Chunk::sealed(buf, len)
    }

    fn pool_free(&self) -> usize {
        self.inner.pool.credits.free()
    }

    fn pool_size(&self) -> usize {
        self.inner.pool.credits.size()
    }

    fn cache_limit(&self) -> usize {
        self.inner.cache.get().map_or(0, CacheMemory::limit)
    }

    fn cache_used_for(&self, purpose: CacheUse) -> usize {
        self.inner.cache.get().map_or(0, |cache| cache.used_for(purpose))
    }

    fn cache_resident(&self) -> usize {
        self.inner.cache.get().map_or(0, CacheMemory::resident)
    }

    fn needs_cache_slab(&self, purpose: CacheUse) -> bool {
        self.inner.cache.get().is_none_or(|cache| cache.needs_slab(purpose))
    }

    fn take_cache_buffer(&self, purpose: CacheUse, len: usize) -> Option<Buf> {
        let memory = self.inner.cache.get()?.take(purpose, len)?;
        Some(Buf { _credit: self.inner.pool.credits.take_outside_pool(memory.len()), memory })
    }

    fn resize_cache(&self, expected: usize) {
        self.inner.cache.get().inspect(|cache| cache.resize(expected));
    }

    fn report_cache_demand(&self, needs: usize, written: usize) {
        self.inner.cache.get().inspect(|cache| cache.report_demand(needs, written));
    }

    fn files_max(&self) -> usize {
        self.inner.settings.files_max
    }

    fn now(&self) -> Instant {
        crate::clock::monotonic()
    }

    fn blocked_since(&self, since: Instant) -> Duration {
        self.inner.write_back.blocked_since(since)
    }

    async fn open(&self, name: &FileName, how: Open) -> DiskResult<File> {
        let path = self.path(name);
        let fd = self.run_blocking(DiskOp::Open, name, move || blocking_fs::open(&path, how)).await?;
        let direct = self.in_time(DiskOp::Open, name, pin!(DirectFile::new(fd))).await?;
        Ok(File { inner: Rc::new(OpenFile::new(direct, name.clone())) })
    }

    async fn bytes_in_place(&self, file: &File) -> DiskResult<u64> {
        let (root, name) = (self.inner.root_fd.clone(), &file.inner.name);
        let file = file.inner.fd().try_clone_to_owned().map_err(|e| disk_error(DiskOp::Flush, name, &e))?;
        self.run_blocking(DiskOp::Flush, name, move || in_place::bytes(root, file)).await
    }

    async fn len(&self, file: &File) -> DiskResult<u64> {
        let stat = rustix::fs::fstat(file.inner.fd())
            .map_err(|e| disk_error(DiskOp::Open, &file.inner.name, &e.into()))?;
        Ok(u64::try_from(stat.st_size).unwrap_or(0))
    }

    async fn is_lost(&self, name: &FileName, open: Option<&File>, len: u64) -> bool {
        let (path, open) = (self.path(name), open.and_then(|file| file.inner.fd().try_clone_to_owned().ok()));
        self.run_blocking(DiskOp::List, name, move || blocking_fs::is_lost(&path, open, len)).await
            == Ok(true)
    }

    async fn allocate(&self, file: &File, len: u64) -> DiskResult<()> {
        self.allocate_from(file, 0, len).await
    }

    async fn allocate_from(&self, file: &File, from: u64, len: u64) -> DiskResult<()> {
        self.run(DiskOp::Allocate, file, pin!(file.allocate(from, len))).await
    }

    async fn write(&self, file: &File, at: u64, chunk: Chunk) -> DiskResult<()> {
        self.write_direct(file, at, chunk, false).await
    }

    async fn write_synced(&self, file: &File, at: u64, chunk: Chunk) -> DiskResult<()> {
        // This write replaces a flush, so it has that flush's failpoints too.
        let flush = Step::of(DiskOp::Flush, &file.inner.name);
        flush.reached(Moment::Before);
        self.write_direct(file, at, chunk, !self.inner.faults.skips(SkippedSync::Flush)).await?;
        flush.reached(Moment::After);
        Ok(())
    }

    /// Writes to the page cache with a blocking system call on the core's thread, which normally does not wait for
    /// the disk. While the kernel throttles page cache writes or the disk is slow, they run on another thread, so that
    /// the core's other work continues.
    async fn write_cached(&self, file: &File, at: u64, chunk: Chunk) -> DiskResult<()> {
        check_transfer(at, chunk.len());
        let began = self.now();
        if self.inner.write_back.is_behind(began) {
            Box::pin(self.write_on_thread(file, at, &chunk, blocking_fs::write_all_at)).await?;
            self.inner.write_back.note(began, self.now());
            return Ok(());
        }
        let step = Step::of(DiskOp::Write, &file.inner.name);
        step.reached(Moment::Before);
        fairness::note_write();
        let work = fairness::begin();
        let written = file.inner.cached().and_then(|cached| blocking_fs::write_all_at(cached, at, &chunk));
        written.map_err(|e| disk_error(DiskOp::Write, &file.inner.name, &e))?;
        step.reached(Moment::After);
        self.inner.write_back.note_on_core(began, self.now());
        work.end().await;
        Ok(())
    }

    async fn write_durably(&self, file: &File, at: u64, chunk: Chunk) -> DiskResult<()> {
        if self.inner.faults.skips(SkippedSync::Flush) {
            return self.write_cached(file, at, chunk).await;
        }
        check_transfer(at, chunk.len());
        self.write_on_thread(file, at, &chunk, blocking_fs::write_durably).await
    }

    async fn read(&self, file: &File, at: u64, len: usize) -> DiskResult<Chunk> {
        check_transfer(at, len);
        // The disk deadline does not cover the wait for pool memory, because a shortage of memory is not a disk
        // failure.
        let credit = self.inner.pool.credits.lease(Credits::cost(len)).await;
        let buf = memory(&self.inner.pool, credit).await;
        self.read_into(file, at, len, buf).await
    }

    async fn read_into(&self, file: &File, at: u64, len: usize, buf: Buf) -> DiskResult<Chunk> {
        assert!(len <= buf.len(), "read of {len} bytes exceeds its buffer");
        self.run(DiskOp::Read, file, pin!(file.read_at(at, len, buf))).await
    }

    async fn read_large(&self, file: &File, at: u64, len: usize) -> DiskResult<Chunk> {
        let credit = self.inner.pool.credits.take_for_large_read(at, len);
        self.read_into(file, at, len, Buf { memory: Memory::from_heap(len), _credit: credit }).await
    }

    async fn read_outside_pool(&self, file: &File, parts: &[(u64, usize)]) -> Vec<DiskResult<Chunk>> {
        let costs = parts.iter().map(|(_, len)| Credits::cost(*len)).collect();
        let credits = self
            .inner
            .pool
            .credits
            .lease_outside_pool(costs, self.inner.settings.outside_pool_bytes_max)
            .await;
        let mut left = credits.into_iter().zip(parts);
        let mut chunks = Vec::with_capacity(parts.len());
        while chunks.len() < parts.len() {
            let reads = left.by_ref().take(READS_AT_ONCE).map(|(credit, &(at, len))| {
                check_transfer(at, len);
                let (disk, file) = (self.clone(), file.clone());
                let buf = Buf { memory: Memory::from_heap(credit.bytes()), _credit: credit };
                spawn(async move { disk.read_into(&file, at, len, buf).await })
            });
            for read in reads.collect::<Vec<_>>() {
                chunks.push(read.await);
            }
        }
        chunks
    }

    async fn flush(&self, file: &File) -> DiskResult<()> {
        self.flush_one(file).await
    }

    async fn flush_all(&self, files: &[File]) -> DiskResult<()> {
        if files.len() >= SYNCFS_ABOVE {
            return self.sync_file_system(files).await;
        }
        self.flush_each(files).await
    }

    async fn flush_each(&self, files: &[File]) -> DiskResult<()> {
        let lanes: Vec<_> = (0..FLUSHES_AT_ONCE.min(files.len()))
            .map(|lane| {
                let disk = self.clone();
                let files: Vec<File> = files.iter().skip(lane).step_by(FLUSHES_AT_ONCE).cloned().collect();
                spawn(async move {
                    let mut result = Ok(());
                    for file in &files {
                        result = result.and(disk.flush_one(file).await);
                    }
                    result
                })
            })
            .collect();
        let mut result = Ok(());
        for lane in lanes {
            result = result.and(lane.await);
        }
        result
    }

    async fn truncate(&self, file: &File, len: u64) -> DiskResult<()> {
        let fd = file.inner.fd().try_clone_to_owned();
        let fd = fd.map_err(|e| disk_error(DiskOp::Truncate, &file.inner.name, &e))?;
        self.run_blocking(DiskOp::Truncate, &file.inner.name, move || Ok(rustix::fs::ftruncate(fd, len)?))
            .await
    }

    async fn rename(&self, from: &FileName, to: &FileName) -> DiskResult<()> {
        let (old, new) = (self.path(from), self.path(to));
        let rename = move || blocking_fs::rename(&old, &new);
        self.run_step(Step::renames(from, to), DiskOp::Rename, from, rename).await
    }

    async fn rename_to_new(&self, from: &FileName, to: &FileName) -> DiskResult<()> {
        let (old, new) = (self.path(from), self.path(to));
        let rename = move || blocking_fs::rename_to_new(&old, &new);
        self.run_step(Step::renames(from, to), DiskOp::Rename, from, rename).await
    }

    async fn remove(&self, name: &FileName) -> DiskResult<()> {
        let path = self.path(name);
        self.run_blocking(DiskOp::Remove, name, move || blocking_fs::remove(&path)).await
    }

    async fn remove_if_empty(&self, dir: &FileName) -> DiskResult<()> {
        let path = self.path(dir);
        self.run_blocking(DiskOp::Remove, dir, move || blocking_fs::remove_if_empty(&path)).await
    }

    async fn make_dir(&self, dir: &FileName) -> DiskResult<()> {
        let (root, name) = (self.inner.root.clone(), dir.clone());
        let sync = !self.inner.faults.skips(SkippedSync::SyncDir);
        self.run_blocking(DiskOp::MakeDir, dir, move || {
            let made = blocking_fs::make_dir(&root, &name)?;
            if sync { made.sync() } else { Ok(()) }
        })
        .await
    }

    async fn add_dir(&self, dir: &FileName) -> DiskResult<()> {
        let (root, name) = (self.inner.root.clone(), dir.clone());
        self.run_blocking(DiskOp::MakeDir, dir, move || blocking_fs::make_dir(&root, &name).map(drop)).await
    }

    async fn sync_all(&self, files: &[File]) -> DiskResult<()> {
        self.sync_file_system(files).await
    }

    async fn sync_dir(&self, dir: &FileName) -> DiskResult<()> {
        let path = self.path(dir);
        if self.inner.faults.skips(SkippedSync::SyncDir) {
            return Ok(());
        }
        self.run_blocking(DiskOp::SyncDir, dir, move || blocking_fs::sync_dir(&path)).await
    }

    async fn list(&self, dir: &FileName) -> DiskResult<Vec<DirEntry>> {
        let (root, name) = (self.inner.root.clone(), dir.clone());
        self.run_blocking(DiskOp::List, dir, move || blocking_fs::list(&root, &name)).await
    }

    async fn lengths(&self, files: Vec<FileName>) -> DiskResult<Vec<Option<u64>>> {
        let Some(first) = files.first().cloned() else { return Ok(Vec::new()) };
        let root = self.inner.root.clone();
        self.run_blocking(DiskOp::List, &first, move || blocking_fs::lengths(&root, &files)).await
    }

    async fn replace(&self, name: &FileName, bytes: Vec<u8>) -> DiskResult<()> {
        let number = self.inner.next_temporary.replace(self.inner.next_temporary.get() + 1);
        let path = self.path(name);
        let temporary = path.with_file_name(format!("tmp-{}-{number}", name.base()));
        let step = Step::of(DiskOp::Replace, name);
        self.run_blocking(DiskOp::Replace, name, move || {
            blocking_fs::replace(&path, &temporary, &bytes, || step.reached(Moment::Inside))
        })
        .await
    }

    async fn write_small(&self, name: &FileName, bytes: Vec<u8>) -> DiskResult<()> {
        let path = self.path(name);
        self.run_blocking(DiskOp::Write, name, move || blocking_fs::write_small(&path, &bytes)).await
    }

    async fn read_small(&self, name: &FileName, max: usize) -> DiskResult<Option<Vec<u8>>> {
        let path = self.path(name);
        match self.run_blocking(DiskOp::Read, name, move || blocking_fs::read_small(&path, max)).await? {
            SmallFileRead::Missing => Ok(None),
            SmallFileRead::Bytes(bytes) => Ok(Some(bytes)),
            SmallFileRead::TooLarge => {
                Err(DiskError { op: DiskOp::Read, file: name.clone(), fault: DiskFault::TooLarge, errno: 0 })
            }
        }
    }

    async fn sleep(&self, time: Duration) {
        Sleep::new(time).await;
    }

    async fn pause(&self) {
        fairness::rest().await;
    }

    async fn yield_to_writes(&self) {
        fairness::yield_to_writes().await;
    }

    async fn space(&self) -> DiskResult<DiskSpace> {
        // This is called several times a second, so it avoids allocating a path.
        let root = self.inner.root.clone();
        self.run_blocking(DiskOp::List, &self.inner.lock, move || blocking_fs::space(&root)).await
    }
}
