//! Contract scenarios for cache memory.

use base::io::{BLOCK, CacheUse, Disk, IO_BYTES_MAX, SLAB_BYTES};

use super::{CACHE_BYTES, POOL_BYTES, blocks, create};

/// Waits for a cache buffer, because a real disk prepares its memory on another thread.
async fn take<D: Disk>(disk: &D, purpose: CacheUse, len: usize) -> D::Buf {
    loop {
        if let Some(buf) = disk.take_cache_buffer(purpose, len) {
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
        held.push(disk.seal(take(disk, CacheUse::Written, IO_BYTES_MAX).await, BLOCK));
    }
    assert_eq!((disk.cache_used(), disk.pool_free()), (CACHE_BYTES, POOL_BYTES));
    assert!(disk.take_cache_buffer(CacheUse::Written, BLOCK).is_none());
    assert!(D::is_cache_memory(&held[0]) && !D::is_cache_memory(&blocks(disk, 1, 1)));
    held.clear();
    assert_eq!(disk.cache_used(), 0);
}

pub(super) async fn cache_memory_is_freed_by_slab<D: Disk>(disk: &D) {
    let mut written = vec![take(disk, CacheUse::Written, 3 * BLOCK).await];
    let page = take(disk, CacheUse::Pages, IO_BYTES_MAX).await;
    while !disk.needs_cache_slab(CacheUse::Written) {
        written.push(take(disk, CacheUse::Written, IO_BYTES_MAX).await);
    }
    assert_eq!(written.iter().map(|buf| buf.len()).sum::<usize>(), SLAB_BYTES, "the last buffer is short");

    (0..).zip(&mut written).for_each(|(number, buf)| buf.fill(number));
    assert!((0..).zip(&written).all(|(number, buf)| buf.iter().all(|byte| *byte == number)));

    written.truncate(1);
    assert_eq!(disk.cache_used_for(CacheUse::Written), SLAB_BYTES, "one buffer keeps its slab in use");
    assert!(disk.needs_cache_slab(CacheUse::Written), "a slab is filled only once");
    written.clear();
    assert_eq!((disk.cache_used_for(CacheUse::Written), disk.cache_used()), (0, SLAB_BYTES));
    drop(page);
    assert_eq!(disk.cache_used(), 0);
}

pub(super) async fn cache_memory_can_be_written_and_read_into<D: Disk>(disk: &D) {
    let file = create(disk, "a").await;
    let mut buf = take(disk, CacheUse::Written, 2 * BLOCK).await;
    buf.fill(7);
    disk.write(&file, 0, disk.seal(buf, 2 * BLOCK)).await.unwrap();
    let read = disk
        .read_into(&file, 0, IO_BYTES_MAX, take(disk, CacheUse::Pages, IO_BYTES_MAX).await)
        .await
        .unwrap();
    assert!(D::is_cache_memory(&read) && read[..] == [7; 2 * BLOCK]);
}
