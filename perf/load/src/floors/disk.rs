//! Measures the disk and file system with blocking direct I/O and no other work.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use super::aligned::AlignedBuffer;
use super::budget::LoopLimit;
use super::sample::Sample;
use crate::cpus::pin;

/// The operation to perform on each block.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Transfer {
    /// A direct write.
    Write,
    /// A direct read.
    Read,
}

/// The access pattern of a sequential test.
#[derive(Clone, Copy, Debug)]
pub struct Blocks {
    /// Block size in bytes.
    pub bytes: usize,
    /// Number of blocks in flight.
    pub depth: usize,
    /// File size in bytes.
    pub file_bytes: u64,
    /// Whether to wrap around at the end of the file.
    pub again: bool,
}

/// How an overwrite is made durable.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Flush {
    /// Call `fdatasync` after the write.
    Fdatasync,
    /// Open the file with `O_DSYNC`, so that the write itself is durable.
    Dsync,
}

/// Transfers blocks sequentially on `depth` threads. The threads are unpinned, because the test measures the device
/// rather than a core.
pub fn sequential(
    file: &File,
    transfer: Transfer,
    blocks: Blocks,
    time: Duration,
    bytes_max: u64,
) -> io::Result<Sample> {
    let in_file = blocks.file_bytes / blocks.bytes as u64;
    assert!(in_file >= blocks.depth as u64, "the file must have at least one block per worker");
    let limit = if blocks.again { bytes_max } else { blocks.file_bytes.min(bytes_max) };
    let next = AtomicU64::new(0);
    let until = LoopLimit::starting_now(time, u64::MAX);
    let work = || -> io::Result<Sample> {
        let (mut buffer, mut sample, mut until) = (AlignedBuffer::new(blocks.bytes), Sample::new(), until);
        loop {
            let block = next.fetch_add(1, Ordering::Relaxed);
            if (block + 1) * blocks.bytes as u64 > limit || until.is_over(0) {
                return Ok(sample);
            }
            let at = block % in_file * blocks.bytes as u64;
            let begun = Instant::now();
            match transfer {
                Transfer::Write => file.write_all_at(&buffer, at)?,
                Transfer::Read => file.read_exact_at(&mut buffer, at)?,
            }
            sample.take(blocks.bytes as u64, begun.elapsed());
        }
    };
    let mut whole = Sample::new();
    std::thread::scope(|scope| -> io::Result<()> {
        let workers: Vec<_> = (0..blocks.depth).map(|_| scope.spawn(work)).collect();
        for worker in workers {
            whole.join(&worker.join().expect("a worker thread does not panic")?);
        }
        Ok(())
    })?;
    whole.wall = until.elapsed();
    Ok(whole)
}

/// Overwrites and flushes one block at a time, on `core`.
pub fn overwrite(
    file: &File,
    flush: Flush,
    block_bytes: usize,
    file_bytes: u64,
    core: Option<usize>,
    time: Duration,
) -> io::Result<Sample> {
    on_thread(core, || {
        let (buffer, mut sample) = (AlignedBuffer::new(block_bytes), Sample::new());
        let in_file = file_bytes / buffer.len() as u64;
        let mut until = LoopLimit::starting_now(time, u64::MAX);
        while !until.is_over(0) {
            let at = sample.operations % in_file * buffer.len() as u64;
            let begun = Instant::now();
            file.write_all_at(&buffer, at)?;
            if flush == Flush::Fdatasync {
                file.sync_data()?;
            }
            sample.take(buffer.len() as u64, begun.elapsed());
        }
        sample.wall = until.elapsed();
        Ok(sample)
    })
}

/// Runs `work` on a new thread pinned to `core`, so that the caller's CPU affinity is unchanged.
pub(super) fn on_thread<T: Send>(
    core: Option<usize>,
    work: impl FnOnce() -> io::Result<T> + Send,
) -> io::Result<T> {
    std::thread::scope(|scope| {
        let worker = scope.spawn(move || {
            pin(core);
            work()
        });
        worker.join().expect("a worker thread does not panic")
    })
}
