//! Contract scenarios for cache memory.

use base::io::{BLOCK, Disk, IO_BYTES_MAX};

use super::{CACHE_BYTES, POOL_BYTES, blocks, create};

/// Waits for a cache buffer, because a real disk prepares its memory on another thread.
async fn take<D: Disk>(disk: &D, len: usize) -> D::Buf {
    loop {
        if let Some(buf) = disk.take_cache_buffer(len) {
            return buf;
        }
        assert!(disk.cache_used() < CACHE_BYTES, "the limit is reached");
        disk.pause().await;
    }
}

pub(super) async fn cache_memory_is_limited_and_separate_from_the_pool<D: Disk>(disk: &D) {
    assert_eq!((disk.cache_limit(), disk.cache_used()), (CACHE_BYTES, 0));
    let mut held = Vec::new();
    while held.len() < CACHE_BYTES / IO_BYTES_MAX {
        held.push(disk.seal(take(disk, IO_BYTES_MAX).await, BLOCK));
    }
    assert_eq!((disk.cache_used(), disk.pool_free()), (CACHE_BYTES, POOL_BYTES));
    assert!(disk.take_cache_buffer(BLOCK).is_none());
    assert!(D::is_cache_memory(&held[0]) && !D::is_cache_memory(&blocks(disk, 1, 1)));
    held.clear();
    assert_eq!(disk.cache_used(), 0);
}

pub(super) async fn small_cache_buffers_share_memory_without_overlapping<D: Disk>(disk: &D) {
    let mut first = take(disk, IO_BYTES_MAX - 3 * BLOCK).await;
    let mut second = take(disk, 5 * BLOCK).await;
    first.fill(1);
    second.fill(2);
    assert_eq!((second.len(), disk.cache_used()), (3 * BLOCK, IO_BYTES_MAX));
    assert!(first.iter().all(|byte| *byte == 1));
    drop(first);
    assert_eq!(disk.cache_used(), IO_BYTES_MAX);
    drop(second);
    assert_eq!(disk.cache_used(), 0);
}

pub(super) async fn cache_memory_can_be_written_and_read_into<D: Disk>(disk: &D) {
    let file = create(disk, "a").await;
    let mut buf = take(disk, 2 * BLOCK).await;
    buf.fill(7);
    disk.write(&file, 0, disk.seal(buf, 2 * BLOCK)).await.unwrap();
    let read = disk.read_into(&file, 0, IO_BYTES_MAX, take(disk, IO_BYTES_MAX).await).await.unwrap();
    assert!(D::is_cache_memory(&read) && read[..] == [7; 2 * BLOCK]);
}
