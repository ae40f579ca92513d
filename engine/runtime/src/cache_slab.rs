//! The address space of a record cache, and the states of its slabs.
//!
//! ```text
//! VacantSlab --populate--> FreshSlab --fill--> FilledSlab --retire--> FreshSlab or SplicedSlab
//! FreshSlab, SplicedSlab --discard--> VacantSlab
//! ```
//!
//! No state can be copied, and only a [`FreshSlab`] can be filled. A page that a socket may hold is therefore never
//! written again: discarding removes it from the address space, and the kernel frees it after its last reader.

use std::ptr::{NonNull, with_exposed_provenance_mut};
use std::sync::Arc;

use base::io::{BLOCK, CacheUse, SLAB_BYTES, SlabPages, SpliceBudget};

use crate::huge_pages::HugePageAllowance;

/// Address space is mapped in steps of this size, which keeps a cache of any size far below `vm.max_map_count`.
const ARENA_BYTES: usize = 64 << 20;

/// A mapping is one slab longer than its arena, so that the arena can be aligned.
const MAPPING_BYTES: usize = ARENA_BYTES + SLAB_BYTES;

/// A mapping, which its slabs keep alive.
#[derive(Debug)]
struct Arena(usize);

/// The exclusive right to one slab's addresses.
#[derive(Debug)]
struct SlabAddress {
    start: usize,
    _arena: Arc<Arena>,
}

/// A slab without pages.
#[derive(Debug)]
pub(crate) struct VacantSlab(SlabAddress);

/// A slab with pages that no socket has seen.
#[derive(Debug)]
pub(crate) struct FreshSlab {
    address: SlabAddress,
    is_huge_page: bool,
}

/// A slab whose bytes are written once, and may then be spliced.
#[derive(Debug)]
pub(crate) struct FilledSlab {
    slab: FreshSlab,
    pages: Arc<SlabPages>,
}

/// A slab whose pages a socket may hold.
#[derive(Debug)]
pub(crate) struct SplicedSlab(SlabAddress);

/// A slab with pages and without buffers.
#[derive(Debug)]
pub(crate) enum UnusedSlab {
    Fresh(FreshSlab),
    Spliced(SplicedSlab),
}

/// Maps empty memory that prefers huge pages. With a `start`, it replaces the mapping there.
///
/// # Safety
/// Nothing may refer to the memory that is replaced.
unsafe fn map(start: Option<usize>, bytes: usize) -> Option<*mut libc::c_void> {
    let access = libc::PROT_READ | libc::PROT_WRITE;
    let flags = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | start.map_or(0, |_| libc::MAP_FIXED);
    // SAFETY: the mapping is private, and replaces only what the caller has given up.
    let mapping =
        unsafe { libc::mmap(with_exposed_provenance_mut(start.unwrap_or(0)), bytes, access, flags, -1, 0) };
    if mapping == libc::MAP_FAILED {
        return None;
    }

    // SAFETY: the hint does not change the contents. If the kernel rejects it, the slabs get small pages.
    unsafe { libc::madvise(mapping, bytes, libc::MADV_HUGEPAGE) };
    Some(mapping)
}

/// Maps more address space. The result is empty if the system refuses.
pub(crate) fn map_slabs() -> Vec<VacantSlab> {
    // SAFETY: nothing is replaced.
    let Some(mapping) = (unsafe { map(None, MAPPING_BYTES) }) else { return Vec::new() };

    let arena = Arc::new(Arena(mapping.expose_provenance()));
    let first = arena.0.next_multiple_of(SLAB_BYTES);
    let slab = |start| VacantSlab(SlabAddress { start, _arena: Arc::clone(&arena) });
    (first..first + ARENA_BYTES).step_by(SLAB_BYTES).map(slab).collect()
}

impl Drop for Arena {
    fn drop(&mut self) {
        // SAFETY: no slab of the mapping is left. The kernel keeps its own references to spliced pages.
        unsafe { libc::munmap(with_exposed_provenance_mut(self.0), MAPPING_BYTES) };
    }
}

impl VacantSlab {
    /// Makes the slab resident. This may wait for the kernel to compact memory, so a shard must not call it.
    pub(crate) fn populate(self, _allowance: &HugePageAllowance) -> FreshSlab {
        self.touch(0);

        let is_huge_page = self.is_resident(SLAB_BYTES - BLOCK);
        if !is_huge_page {
            (0..SLAB_BYTES).step_by(BLOCK).for_each(|at| self.touch(at));
        }
        FreshSlab { address: self.0, is_huge_page }
    }

    /// Since Linux 6.4, a page fault locks only its own mapping, whereas `MADV_POPULATE_WRITE` would block every `mmap`
    /// of the process while the page is zeroed.
    fn touch(&self, at: usize) {
        // SAFETY: the byte lies in the slab, which has no buffers.
        unsafe { with_exposed_provenance_mut::<u8>(self.0.start + at).write_volatile(0) };
    }

    fn is_resident(&self, at: usize) -> bool {
        let mut state = 0_u8;
        // SAFETY: the kernel writes at most one byte, because the range is within one page.
        unsafe { libc::mincore(with_exposed_provenance_mut(self.0.start + at), BLOCK, &raw mut state) };
        state & 1 == 1
    }
}

impl FreshSlab {
    pub(crate) fn is_huge_page(&self) -> bool {
        self.is_huge_page
    }

    /// Only a huge page may be spliced, because replacing small pages costs more than copying them.
    pub(crate) fn fill(self, purpose: CacheUse, budget: &Arc<SpliceBudget>) -> FilledSlab {
        let pages = SlabPages::new(purpose, self.is_huge_page.then(|| Arc::clone(budget)));
        FilledSlab { slab: self, pages }
    }
}

impl FilledSlab {
    pub(crate) fn start(&self) -> NonNull<u8> {
        NonNull::new(with_exposed_provenance_mut(self.slab.address.start)).expect("a mapping is not at 0")
    }

    pub(crate) fn pages(&self) -> &Arc<SlabPages> {
        &self.pages
    }

    /// Ends the slab's use, after its last buffer was dropped.
    pub(crate) fn retire(self) -> UnusedSlab {
        match self.pages.is_spliced() {
            true => UnusedSlab::Spliced(SplicedSlab(self.slab.address)),
            false => UnusedSlab::Fresh(self.slab),
        }
    }
}

impl UnusedSlab {
    /// Gives up the slab's pages.
    pub(crate) fn discard(self) -> VacantSlab {
        let address = match self {
            // Before Linux 6.14, `MADV_DONTNEED` keeps the table of the small pages, which rules out a huge page.
            UnusedSlab::Fresh(FreshSlab { address, is_huge_page: false }) => {
                // SAFETY: the range is one slab, which has no buffers.
                unsafe { map(Some(address.start), SLAB_BYTES) };
                address
            }
            UnusedSlab::Fresh(FreshSlab { address, .. }) | UnusedSlab::Spliced(SplicedSlab(address)) => {
                address
            }
        };

        // SAFETY: the range is one slab, which has no buffers.
        let result = unsafe {
            libc::madvise(with_exposed_provenance_mut(address.start), SLAB_BYTES, libc::MADV_DONTNEED)
        };
        assert_eq!(result, 0, "failed to discard cache memory: {}", std::io::Error::last_os_error());
        VacantSlab(address)
    }
}
