//! Backs I/O buffers with huge pages.
//!
//! A disk receives each request as a list of physical memory ranges. With 4 KiB pages, a 256 KiB write has 64 ranges,
//! and a virtio queue holds only 256. A fifth such write, which may be the journal's, must then wait for an earlier
//! one. On a 2 MiB page, the write is a single range.
//!
//! The heap stays on small pages, because an idle broker would otherwise use twice the memory. The allocator
//! therefore disables huge pages for the whole process (`PR_SET_THP_DISABLE`). This module enables them only while it
//! populates a region. That must happen before the kernel pins the region, since pinned pages never become huge. If
//! huge pages are unavailable, the region works with small pages.

use std::ptr::NonNull;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};

use rustix::thread::{disable_transparent_huge_pages, transparent_huge_pages_are_disabled};

/// The huge page size on x86-64, and on ARM64 with 4 KiB base pages.
const LARGE_PAGE: usize = base::io::SLAB_BYTES;

/// The number of threads that need `PR_SET_THP_DISABLE` to stay cleared. That flag applies to the whole process.
static ALLOWING: Mutex<usize> = Mutex::new(0);

static FILLED: AtomicUsize = AtomicUsize::new(0);

/// Returns the number of bytes that were populated after requesting huge pages for them. The kernel may have used
/// small pages for some of these bytes.
#[must_use]
pub fn filled_bytes() -> usize {
    FILLED.load(Ordering::Relaxed)
}

/// Backs a memory region with huge pages, before the region is first used. Only whole, aligned huge pages within the
/// region are affected.
pub(crate) fn fill(region: NonNull<u8>, bytes: usize) {
    let start = region.addr().get().next_multiple_of(LARGE_PAGE);
    let end = (region.addr().get() + bytes) / LARGE_PAGE * LARGE_PAGE;
    if start >= end {
        return;
    }
    let (at, bytes) = (region.as_ptr().with_addr(start).cast(), end - start);

    // SAFETY: the caller owns the region, and these `madvise` calls do not change its contents.
    let filled = allow(|| unsafe {
        libc::madvise(at, bytes, libc::MADV_HUGEPAGE) == 0
            && libc::madvise(at, bytes, libc::MADV_POPULATE_WRITE) == 0
    });
    if filled {
        FILLED.fetch_add(bytes, Ordering::Relaxed);
    }
}

/// Enables huge pages until it is dropped. Any number of threads can have one. Creating and dropping it takes locks of
/// the whole process.
pub(crate) struct HugePageAllowance {
    must_restore: bool,
}

impl HugePageAllowance {
    pub(crate) fn new() -> HugePageAllowance {
        let mut threads = ALLOWING.lock().unwrap_or_else(PoisonError::into_inner);

        // A failure here only means that the memory gets small pages.
        let must_restore = *threads > 0
            || (transparent_huge_pages_are_disabled().unwrap_or(false)
                && disable_transparent_huge_pages(false).is_ok());
        *threads += usize::from(must_restore);
        HugePageAllowance { must_restore }
    }
}

impl Drop for HugePageAllowance {
    fn drop(&mut self) {
        let mut threads = ALLOWING.lock().unwrap_or_else(PoisonError::into_inner);
        *threads -= usize::from(self.must_restore);
        if self.must_restore && *threads == 0 {
            let _ = disable_transparent_huge_pages(true);
        }
    }
}

/// Enables huge pages while `populate` runs.
fn allow<T>(populate: impl FnOnce() -> T) -> T {
    let _allowance = HugePageAllowance::new();
    populate()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn huge_pages_stay_enabled_while_another_thread_starts_and_finishes() {
        disable_transparent_huge_pages(true).unwrap();
        allow(|| {
            let other = std::thread::spawn(|| allow(transparent_huge_pages_are_disabled));
            assert!(!other.join().unwrap().unwrap());
            assert!(!transparent_huge_pages_are_disabled().unwrap());
        });
    }
}
