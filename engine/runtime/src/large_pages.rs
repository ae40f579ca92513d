//! Large pages under the memory that transfers use.
//!
//! A disk takes a transfer as a list of stretches of physical memory. On pages of 4 KiB a write of 256 KiB has 64
//! of them, and a virtio queue holds 256 in all: behind four such writes the fifth waits until one has ended, and
//! that may be the journal's. On a page of 2 MiB it is one stretch.
//!
//! The heap stays on small pages, or a broker at rest would take twice the memory: its allocator forbids large ones for
//! the whole process (`PR_SET_THP_DISABLE`). So they are allowed for as long as it takes to fill a region, which
//! is the moment before the kernel pins it: pinned pages never become large. What could not be had stays small, and
//! nothing depends on it.

use std::ptr::NonNull;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};

use rustix::thread::{disable_transparent_huge_pages, transparent_huge_pages_are_disabled};

/// What a large page has on x86-64 and, with small pages of 4 KiB, on ARM64.
const LARGE_PAGE: usize = 2 * 1024 * 1024;

/// The permission is the whole process's.
static ALLOWED: Mutex<()> = Mutex::new(());

static FILLED: AtomicUsize = AtomicUsize::new(0);

/// Bytes that were filled with large pages, as far as the machine had any.
#[must_use]
pub fn filled_bytes() -> usize {
    FILLED.load(Ordering::Relaxed)
}

/// Fills a region whose contents nobody uses yet with large pages, as far as it covers whole ones.
pub(crate) fn fill(region: NonNull<u8>, bytes: usize) {
    let start = region.addr().get().next_multiple_of(LARGE_PAGE);
    let end = (region.addr().get() + bytes) / LARGE_PAGE * LARGE_PAGE;
    if start >= end {
        return;
    }
    let (at, bytes) = (region.as_ptr().with_addr(start).cast(), end - start);
    let alone = ALLOWED.lock().unwrap_or_else(PoisonError::into_inner);
    let forbidden = transparent_huge_pages_are_disabled().unwrap_or(false);
    // Where this fails the pages are small.
    let forbid = |forbid| {
        let _ = disable_transparent_huge_pages(forbid);
    };
    if forbidden {
        forbid(false);
    }
    // SAFETY: the caller owns the region; the advice changes no byte of it.
    let filled = unsafe {
        libc::madvise(at, bytes, libc::MADV_HUGEPAGE) == 0
            && libc::madvise(at, bytes, libc::MADV_POPULATE_WRITE) == 0
    };
    if forbidden {
        forbid(true);
    }
    drop(alone);
    if filled {
        FILLED.fetch_add(bytes, Ordering::Relaxed);
    }
}
