//! The thread that takes a record cache's memory from the system and returns it.
//!
//! Each shard has its own thread, which starts with the first order and runs on the shard's NUMA node, because Linux
//! places a page on the node that touches it first. Orders are [paced](crate::cache_pacer), but releases never wait.

use std::cell::{Cell, OnceCell};
use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::path::Path;
use std::ptr::with_exposed_provenance_mut;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::Instant;

use base::io::{BLOCK, IO_BYTES_MAX};
use rustix::thread::{CpuSet, sched_getaffinity, sched_getcpu, sched_setaffinity};
use rustix::time::ClockId;

use crate::cache_budget::CacheBudget;
use crate::cache_pacer::cpu_time;
use crate::huge_pages::{self, LARGE_PAGE};

/// The frames of one huge page.
pub(crate) const FRAMES_PER_ORDER: usize = LARGE_PAGE / IO_BYTES_MAX;

/// Address space is mapped in steps of this size, which keeps a cache of any size far below `vm.max_map_count`.
const ARENA_BYTES: usize = 64 << 20;

enum Request {
    /// Make this many frames resident.
    Order(usize),
    /// Drop the orders that have not been filled.
    Cancel,
    /// Return the frames at these addresses to the system.
    Release(Vec<usize>),
}

/// The response to an order, or to a cancellation.
struct Delivery {
    ordered: usize,
    frames: Vec<usize>,
    /// Whether the system refused memory.
    is_refused: bool,
}

/// The shard's handle to the thread. Dropping it unmaps all frames.
#[derive(Debug)]
pub(crate) struct Supplier {
    budget: Arc<CacheBudget>,
    thread: OnceCell<(Sender<Request>, Receiver<Delivery>)>,
    ordered: Cell<usize>,
    /// Set after a failure, so that every write does not repeat the attempt.
    is_paused: Cell<bool>,
}

impl Supplier {
    pub(crate) fn new(budget: Arc<CacheBudget>) -> Supplier {
        Supplier { budget, thread: OnceCell::new(), ordered: Cell::new(0), is_paused: Cell::new(false) }
    }

    /// Returns the number of frames that were ordered but not accepted yet.
    pub(crate) fn ordered(&self) -> usize {
        self.ordered.get()
    }

    /// Orders `frames` frames. Returns false if that is not possible now.
    pub(crate) fn order(&self, frames: usize) -> bool {
        if self.is_paused.get() {
            return false;
        }
        if self.thread.get().is_none()
            && let Ok(thread) = start(Arc::clone(&self.budget))
        {
            self.thread.get_or_init(|| thread);
        }
        let is_sent = self.send(Request::Order(frames));
        self.ordered.update(|ordered| ordered + if is_sent { frames } else { 0 });
        self.is_paused.set(!is_sent);
        is_sent
    }

    /// Cancels the orders that have not been filled.
    pub(crate) fn cancel(&self) {
        if self.ordered() > 0 {
            self.send(Request::Cancel);
        }
    }

    /// Allows orders again after a failure.
    pub(crate) fn resume(&self) {
        self.is_paused.set(false);
    }

    /// Adds the addresses of the delivered frames to `free`.
    pub(crate) fn accept(&self, free: &mut Vec<usize>) {
        let Some((_, deliveries)) = self.thread.get() else { return };
        for Delivery { ordered, frames, is_refused } in deliveries.try_iter() {
            self.ordered.update(|all| all - ordered);
            self.is_paused.update(|is_paused| is_paused || is_refused);
            free.extend(frames);
        }
    }

    /// Returns free frames to the system.
    pub(crate) fn release(&self, frames: Vec<usize>) {
        self.send(Request::Release(frames));
    }

    fn send(&self, request: Request) -> bool {
        self.thread.get().is_some_and(|(requests, _)| requests.send(request).is_ok())
    }
}

fn start(budget: Arc<CacheBudget>) -> io::Result<(Sender<Request>, Receiver<Delivery>)> {
    let ((requests, inbox), (outbox, deliveries)) = (channel(), channel());
    let shard_cpu = sched_getcpu();
    std::thread::Builder::new().name("cache-memory".to_owned()).spawn(move || {
        if let Some(cpus) = cpus_near(shard_cpu) {
            let _ = sched_setaffinity(None, &cpus);
        }
        avoid_preempting();
        serve(Arenas::new(budget), &inbox, &outbox);
    })?;
    Ok((requests, deliveries))
}

/// Serves requests until the [`Supplier`] is dropped. Orders are filled only while no other request waits.
fn serve(mut arenas: Arenas, inbox: &Receiver<Request>, outbox: &Sender<Delivery>) {
    let mut orders: VecDeque<usize> = VecDeque::new();
    let mut next_fill = Instant::now();
    loop {
        let request = match orders.is_empty() {
            true => inbox.recv().map_err(RecvTimeoutError::from),
            false => inbox.recv_timeout(next_fill.saturating_duration_since(Instant::now())),
        };

        match request {
            Ok(Request::Order(frames)) => orders.push_back(frames),
            Ok(Request::Release(frames)) => arenas.release(frames),
            Ok(Request::Cancel) => {
                let ordered = orders.drain(..).sum();
                drop(outbox.send(Delivery { ordered, frames: Vec::new(), is_refused: false }));
            }
            Err(RecvTimeoutError::Timeout) => {
                let ordered = orders.pop_front().expect("only an order sets a timeout");
                let before = cpu_time(ClockId::ThreadCPUTime);
                let frames = arenas.fill(ordered);
                drop(outbox.send(Delivery { ordered, is_refused: frames.len() < ordered, frames }));
                next_fill =
                    arenas.budget.charge_growth(cpu_time(ClockId::ThreadCPUTime).saturating_sub(before));
            }
            Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}

/// Keeps this thread from preempting a shard when an order wakes it, because faulting in a huge page can take
/// milliseconds on a virtual machine. Unlike a lower priority, this policy still gets its share of a saturated CPU.
fn avoid_preempting() {
    // SAFETY: `sched_param` consists of integers, and the policy requires a priority of 0.
    let parameters: libc::sched_param = unsafe { std::mem::zeroed() };
    // SAFETY: the call changes only this thread's policy. If it is refused, the thread keeps the default policy.
    unsafe { libc::syscall(libc::SYS_sched_setscheduler, 0, libc::SCHED_BATCH, &raw const parameters) };
}

/// Returns the process's other CPUs on the NUMA node of `cpu`, if there are any.
fn cpus_near(cpu: usize) -> Option<CpuSet> {
    let directory = |cpu: usize| format!("/sys/devices/system/cpu/cpu{cpu}");
    let entries = std::fs::read_dir(directory(cpu)).into_iter().flatten().flatten();
    let node =
        entries.map(|entry| entry.file_name()).find(|name| name.as_encoded_bytes().starts_with(b"node"));
    let is_near =
        |other: usize| node.as_ref().is_none_or(|node| Path::new(&directory(other)).join(node).exists());
    let mut cpus = sched_getaffinity(Some(rustix::process::getpid())).ok()?;
    for other in 0..CpuSet::MAX_CPU {
        if cpus.is_set(other) && (other == cpu || !is_near(other)) {
            cpus.unset(other);
        }
    }
    (cpus.count() > 0).then_some(cpus)
}

/// The address space of one cache.
struct Arenas {
    budget: Arc<CacheBudget>,
    /// The start address of each mapping.
    mappings: Vec<usize>,
    /// The addresses of the frames that are mapped but not resident.
    vacant: BTreeSet<usize>,
    resident: usize,
}

/// A mapping is one huge page longer than its arena, so that the arena can be aligned.
const MAPPING_BYTES: usize = ARENA_BYTES + LARGE_PAGE;

impl Arenas {
    fn new(budget: Arc<CacheBudget>) -> Arenas {
        Arenas { budget, mappings: Vec::new(), vacant: BTreeSet::new(), resident: 0 }
    }

    /// Makes up to `count` frames resident, and returns their addresses.
    fn fill(&mut self, count: usize) -> Vec<usize> {
        if self.vacant.len() < count {
            self.map_arena();
        }
        // Prefer a whole huge page. Frames that were released individually get small pages.
        let whole = (count == FRAMES_PER_ORDER).then(|| self.vacant_huge_page()).flatten();
        let frames: Vec<usize> = self.vacant.range(whole.unwrap_or(0)..).take(count).copied().collect();

        if let Some(start) = whole {
            advise(start, LARGE_PAGE, libc::MADV_HUGEPAGE);
            huge_pages::allow(|| touch(start));
            // The huge page stays, but `khugepaged` must not restore it after a part of it was released.
            advise(start, LARGE_PAGE, libc::MADV_NOHUGEPAGE);
        }
        for frame in &frames {
            self.vacant.remove(frame);
            (*frame..frame + IO_BYTES_MAX).step_by(BLOCK).for_each(touch);
        }

        self.resident += frames.len();
        self.budget.record_growth(frames.len() * IO_BYTES_MAX);
        frames
    }

    /// Returns the address of a huge page whose frames are all vacant. Only the last pages are examined, so that the
    /// cost does not grow with the cache.
    fn vacant_huge_page(&self) -> Option<usize> {
        let mut starts = self.vacant.iter().rev().take(ARENA_BYTES / IO_BYTES_MAX).copied();
        starts.find(|start| {
            start.is_multiple_of(LARGE_PAGE)
                && self.vacant.range(*start..start + LARGE_PAGE).count() == FRAMES_PER_ORDER
        })
    }

    fn map_arena(&mut self) {
        let (access, flags) = (libc::PROT_READ | libc::PROT_WRITE, libc::MAP_PRIVATE | libc::MAP_ANONYMOUS);
        // SAFETY: this creates a new private mapping at an address that the kernel chooses.
        let mapping = unsafe { libc::mmap(std::ptr::null_mut(), MAPPING_BYTES, access, flags, -1, 0) };
        if mapping == libc::MAP_FAILED {
            return;
        }
        let mapping = mapping.expose_provenance();
        advise(mapping, MAPPING_BYTES, libc::MADV_NOHUGEPAGE);
        self.mappings.push(mapping);
        let start = mapping.next_multiple_of(LARGE_PAGE);
        self.vacant.extend((start..start + ARENA_BYTES).step_by(IO_BYTES_MAX));
    }

    fn release(&mut self, mut frames: Vec<usize>) {
        frames.sort_unstable();
        let is_same_run = |a: &usize, b: &usize| a + IO_BYTES_MAX == *b && !b.is_multiple_of(LARGE_PAGE);
        for run in frames.chunk_by(is_same_run) {
            let bytes = run.len() * IO_BYTES_MAX;
            if bytes < LARGE_PAGE {
                // This splits the huge page. Linux would otherwise keep all of it until memory runs short.
                advise(run[0], bytes, libc::MADV_COLD);
            }
            advise(run[0], bytes, libc::MADV_DONTNEED);
            self.budget.record_release(bytes);
        }
        self.resident -= frames.len();
        self.vacant.extend(frames);
    }
}

impl Drop for Arenas {
    fn drop(&mut self) {
        for mapping in &self.mappings {
            // SAFETY: the thread ends only after its `Supplier` was dropped, and every frame in use keeps that alive.
            unsafe { libc::munmap(with_exposed_provenance_mut(*mapping), MAPPING_BYTES) };
        }
        self.budget.record_release(self.resident * IO_BYTES_MAX);
    }
}

/// Makes a page of a vacant frame resident. Since Linux 6.4, a page fault locks only its own mapping, whereas
/// `MADV_POPULATE_WRITE` would block every `mmap` of the process while the page is zeroed.
fn touch(page: usize) {
    // SAFETY: the page lies in a mapping of `Arenas`, and no buffer refers to it.
    unsafe { with_exposed_provenance_mut::<u8>(page).write_volatile(0) };
}

/// Calls `madvise` on frames that are not in use. An old kernel may reject a hint, which is harmless.
fn advise(start: usize, bytes: usize, advice: libc::c_int) {
    // SAFETY: the range lies in a mapping of `Arenas`, and no buffer refers to it.
    unsafe { libc::madvise(with_exposed_provenance_mut(start), bytes, advice) };
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn releases_and_cancellations_overtake_paced_orders() {
        let budget = Arc::new(CacheBudget::new(ARENA_BYTES, 1).with_paced_growth(None));
        budget.charge_growth(Duration::from_secs(3600));
        let (requests, deliveries) = start(Arc::clone(&budget)).unwrap();
        (0..3).for_each(|_| requests.send(Request::Order(2)).unwrap());

        let first = deliveries.recv().unwrap();
        assert_eq!(budget.used(), 2 * IO_BYTES_MAX);

        requests.send(Request::Release(first.frames)).unwrap();
        requests.send(Request::Cancel).unwrap();
        let rest = deliveries.recv().unwrap();
        assert_eq!((rest.ordered, rest.frames.len(), rest.is_refused, budget.used()), (4, 0, false, 0));
    }
}
