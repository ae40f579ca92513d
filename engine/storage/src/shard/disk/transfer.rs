//! Helpers for writing several buffers to consecutive file positions without allocating, and for yielding.

use base::io::{Disk, DiskFault, DiskResult};
use futures_util::future::{OptionFuture, join, join4};

use crate::shard::scheduler::scheduled_disk::ScheduledDisk;

/// The maximum number of concurrent writes per call.
const CONCURRENT_WRITES: usize = 8;

/// Writes `chunks` consecutively from position `at`, and returns the position after them.
///
/// # Errors
/// Stops after the first group of concurrent writes that has a failure. Returns a timeout if there was one, because
/// that write may still complete, and otherwise the first error.
pub(in crate::shard) async fn write_chunks<D: Disk>(
    disk: &ScheduledDisk<D>,
    file: &D::File,
    at: u64,
    chunks: &[D::Chunk],
) -> DiskResult<u64> {
    let mut position = at;
    if let [chunk] = chunks {
        disk.write(file, position, chunk.clone()).await?;
        return Ok(position + chunk.len() as u64);
    }
    for group in chunks.chunks(CONCURRENT_WRITES) {
        let mut next = group.iter();
        let mut write = || {
            OptionFuture::from(next.next().map(|chunk| {
                let at = position;
                position += chunk.len() as u64;
                disk.write(file, at, chunk.clone())
            }))
        };
        let low = join4(write(), write(), write(), write());
        let high = join4(write(), write(), write(), write());
        let ((a, b, c, d), (e, f, g, h)) = join(low, high).await;
        let mut failed = None;
        for error in [a, b, c, d, e, f, g, h].into_iter().flatten().filter_map(Result::err) {
            if failed.is_none() || error.fault == DiskFault::Timeout {
                failed = Some(error);
            }
        }
        if let Some(error) = failed {
            return Err(error);
        }
    }
    Ok(position)
}

/// Like [`write_chunks`], but through the page cache, for data that only has to survive a process crash.
///
/// # Errors
/// Stops at the first failed write and returns its error.
pub(in crate::shard) async fn write_chunks_cached<D: Disk>(
    disk: &ScheduledDisk<D>,
    file: &D::File,
    at: u64,
    chunks: &[D::Chunk],
) -> DiskResult<()> {
    let mut position = at;
    for chunk in chunks {
        disk.write_cached(file, position, chunk.clone()).await?;
        position += chunk.len() as u64;
    }
    Ok(())
}

/// Yields once to the executor's other tasks.
pub(in crate::shard) async fn yield_now() {
    let mut yielded = false;
    std::future::poll_fn(|cx| {
        if std::mem::replace(&mut yielded, true) {
            return std::task::Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        std::task::Poll::Pending
    })
    .await;
}
