//! Helpers for benchmarks that run one core's I/O runtime without a broker. They create files, write and flush them,
//! and summarize wait times.

use std::future::Future;
use std::path::Path;
use std::time::Duration;

use base::io::{Disk, FileName, IO_BYTES_MAX, Open};
use runtime::executor::{Cpu, ExecutorSettings, RingKind, start};
use runtime::{Chunk, DiskSettings, File, RingDisk};
use rustix::thread::{CpuSet, sched_getcpu, sched_setaffinity};

/// Pins this thread and any that it spawns to its current CPU, as `ringlog bench` pins a broker. Returns that CPU.
///
/// # Panics
/// If the CPU affinity cannot be set.
pub fn stay_on_one_cpu() -> usize {
    let (cpu, mut only) = (sched_getcpu(), CpuSet::new());
    only.set(cpu);
    sched_setaffinity(None, &only).expect("a thread may stay where it is");
    cpu
}

/// Runs `job` on a new core, with `dir` as its disk.
///
/// # Panics
/// If io_uring is unavailable or `job` panics.
pub fn run<F, T>(
    cpu: usize,
    ring: RingKind,
    dir: &Path,
    job: impl FnOnce(RingDisk) -> F + Send + 'static,
) -> T
where
    F: Future<Output = T> + 'static,
    T: Send + 'static,
{
    let settings = ExecutorSettings { cpu: Cpu::Pinned(cpu), ring, ..ExecutorSettings::default() };
    let (dir, how) =
        (dir.to_owned(), DiskSettings { outside_pool_bytes_max: usize::MAX, ..DiskSettings::default() });
    let main = move || async move { job(RingDisk::open(dir, how).await.expect("the directory")).await };
    start(settings, main).expect("io_uring").join().expect("the core ends")
}

/// Returns a filled buffer of `bytes` bytes from the pool.
///
/// # Panics
/// If the pool is exhausted.
#[must_use]
pub fn chunk(disk: &RingDisk, bytes: usize) -> Chunk {
    let mut buf = disk.take(bytes).expect("a free pool");
    buf.fill(7);
    disk.seal(buf, bytes)
}

/// Creates a file of `bytes` bytes that is fully written and flushed.
///
/// # Panics
/// If a disk operation fails.
pub async fn written(disk: &RingDisk, name: &str, bytes: u64) -> File {
    let file = disk.open(&FileName::new(name), Open::OrCreate).await.expect("a file");
    disk.allocate(&file, bytes).await.expect("room");
    for at in (0..bytes).step_by(IO_BYTES_MAX) {
        disk.write(&file, at, chunk(disk, IO_BYTES_MAX)).await.expect("written");
    }
    disk.flush(&file).await.expect("flushed");
    file
}

/// Writes `bytes` bytes at position `at` and flushes them.
///
/// # Panics
/// If a disk operation fails.
pub async fn commit(disk: &RingDisk, file: &File, at: u64, bytes: usize) {
    disk.write(file, at, chunk(disk, bytes)).await.expect("written");
    disk.flush(file).await.expect("flushed");
}

/// Returns this thread's CPU time.
#[must_use]
pub fn cpu_time() -> Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime);
    Duration::new(time.tv_sec.unsigned_abs(), time.tv_nsec as u32)
}

/// Returns the quantile `share` (0 to 1) of `waits`, in microseconds.
///
/// # Panics
/// If `waits` is empty.
#[must_use]
pub fn quantile_us(waits: impl IntoIterator<Item = Duration>, share: f64) -> f64 {
    let mut waits: Vec<_> = waits.into_iter().collect();
    waits.sort_unstable();
    let rank = (waits.len() as f64 * share).ceil() as usize;
    waits[rank.max(1) - 1].as_secs_f64() * 1e6
}
