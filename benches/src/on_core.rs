//! A core as the broker has it, without a broker: its files, its commits, and how long something waited.

use std::future::Future;
use std::path::Path;
use std::time::Duration;

use base::io::{Disk, FileName, IO_BYTES_MAX, Open};
use runtime::executor::{Cpu, ExecutorSettings, RingKind, start};
use runtime::{Chunk, DiskSettings, File, RingDisk};
use rustix::thread::{CpuSet, sched_getcpu, sched_setaffinity};

/// Holds this thread and all that it starts to the CPU that it is on, as the lab holds a broker. That CPU.
///
/// # Panics
/// If the system refuses.
pub fn stay_on_one_cpu() -> usize {
    let (cpu, mut only) = (sched_getcpu(), CpuSet::new());
    only.set(cpu);
    sched_setaffinity(None, &only).expect("a thread may stay where it is");
    cpu
}

/// Runs `job` on a core of its own, with `dir` as its disk.
///
/// # Panics
/// Without io_uring, and if `job` does.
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
        (dir.to_owned(), DiskSettings { beside_bytes_max: usize::MAX, ..DiskSettings::default() });
    let main = move || async move { job(RingDisk::open(dir, how).await.expect("the directory")).await };
    start(settings, main).expect("io_uring").join().expect("the core ends")
}

/// So many bytes of the pool, filled.
///
/// # Panics
/// If the pool has none.
#[must_use]
pub fn chunk(disk: &RingDisk, bytes: usize) -> Chunk {
    let mut buf = disk.take(bytes).expect("a free pool");
    buf.fill(7);
    disk.seal(buf, bytes)
}

/// A file of so many bytes, all of them written and flushed.
///
/// # Panics
/// If the disk fails.
pub async fn written(disk: &RingDisk, name: &str, bytes: u64) -> File {
    let file = disk.open(&FileName::new(name), Open::OrCreate).await.expect("a file");
    disk.allocate(&file, bytes).await.expect("room");
    for at in (0..bytes).step_by(IO_BYTES_MAX) {
        disk.write(&file, at, chunk(disk, IO_BYTES_MAX)).await.expect("written");
    }
    disk.flush(&file).await.expect("flushed");
    file
}

/// Writes so many bytes and flushes them.
///
/// # Panics
/// If the disk fails.
pub async fn commit(disk: &RingDisk, file: &File, at: u64, bytes: usize) {
    disk.write(file, at, chunk(disk, bytes)).await.expect("written");
    disk.flush(file).await.expect("flushed");
}

/// CPU time that this thread has had.
#[must_use]
pub fn cpu_time() -> Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime);
    Duration::new(time.tv_sec.unsigned_abs(), time.tv_nsec as u32)
}

/// The wait in µs that this share of them (0 to 1) did not exceed.
///
/// # Panics
/// Of no waits.
#[must_use]
pub fn quantile_us(waits: impl IntoIterator<Item = Duration>, share: f64) -> f64 {
    let mut waits: Vec<_> = waits.into_iter().collect();
    waits.sort_unstable();
    let rank = (waits.len() as f64 * share).ceil() as usize;
    waits[rank.max(1) - 1].as_secs_f64() * 1e6
}
