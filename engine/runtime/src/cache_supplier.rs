//! The thread that takes a record cache's memory from the system and returns it.
//!
//! Each shard has its own thread, which starts with the first order and runs on the shard's NUMA node, because Linux
//! places a page on the node that touches it first. Orders are [paced](crate::cache_pacer). Releases never wait, and nor
//! do renewals, which replace the copies that splicing has saved.

use std::cell::{Cell, OnceCell};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::{Duration, Instant};

use base::io::SLAB_BYTES;
use rustix::thread::{CpuSet, sched_getaffinity, sched_getcpu, sched_setaffinity};
use rustix::time::ClockId;

use crate::cache_budget::CacheBudget;
use crate::cache_pacer::cpu_time;
use crate::cache_slab::{FreshSlab, UnusedSlab, VacantSlab, map_slabs};

enum Request {
    /// Make one more slab resident.
    Order,
    /// Drop the orders that have not been filled.
    Cancel,
    /// Give a slab new pages.
    Renew(UnusedSlab),
    /// Return a slab's pages to the system.
    Release(UnusedSlab),
}

enum Delivery {
    Filled(FreshSlab),
    /// The system refused the memory for an order.
    Refused,
    /// This many orders were dropped.
    Cancelled(usize),
    Renewed(FreshSlab),
}

/// The shard's handle to the thread.
#[derive(Debug)]
pub(crate) struct Supplier {
    budget: Arc<CacheBudget>,
    thread: OnceCell<(Sender<Request>, Receiver<Delivery>)>,
    ordered: Cell<usize>,
    renewing: Cell<usize>,
    /// Whether the latest slab that was delivered is a huge page.
    gets_huge_pages: Cell<bool>,
    /// Set after a failure, so that every write does not repeat the attempt.
    is_paused: Cell<bool>,
}

impl Supplier {
    pub(crate) fn new(budget: Arc<CacheBudget>) -> Supplier {
        Supplier {
            budget,
            thread: OnceCell::new(),
            ordered: Cell::new(0),
            renewing: Cell::new(0),
            gets_huge_pages: Cell::new(false),
            is_paused: Cell::new(false),
        }
    }

    /// Returns the number of slabs that were ordered but not accepted yet.
    pub(crate) fn ordered(&self) -> usize {
        self.ordered.get()
    }

    /// Returns the number of slabs that were sent for renewal but not accepted yet.
    pub(crate) fn renewing(&self) -> usize {
        self.renewing.get()
    }

    pub(crate) fn gets_huge_pages(&self) -> bool {
        self.gets_huge_pages.get()
    }

    /// Orders a slab. Returns false if that is not possible now.
    pub(crate) fn order(&self) -> bool {
        if self.is_paused.get() {
            return false;
        }
        if self.thread.get().is_none()
            && let Ok(thread) = start(Arc::clone(&self.budget))
        {
            self.thread.get_or_init(|| thread);
        }

        let is_sent = self.send(Request::Order);
        self.ordered.update(|ordered| ordered + usize::from(is_sent));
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

    pub(crate) fn renew(&self, slab: UnusedSlab) {
        let is_sent = self.send(Request::Renew(slab));
        self.renewing.update(|renewing| renewing + usize::from(is_sent));
    }

    pub(crate) fn release(&self, slab: UnusedSlab) {
        self.send(Request::Release(slab));
    }

    /// Adds the delivered slabs to `fresh`.
    pub(crate) fn accept(&self, fresh: &mut Vec<FreshSlab>) {
        let Some((_, deliveries)) = self.thread.get() else { return };
        for delivery in deliveries.try_iter() {
            if let Delivery::Filled(slab) | Delivery::Renewed(slab) = &delivery {
                self.gets_huge_pages.set(slab.is_huge_page());
            }

            match delivery {
                Delivery::Filled(slab) => {
                    self.ordered.update(|ordered| ordered - 1);
                    fresh.push(slab);
                }
                Delivery::Refused => {
                    self.ordered.update(|ordered| ordered - 1);
                    self.is_paused.set(true);
                }
                Delivery::Cancelled(orders) => self.ordered.update(|ordered| ordered - orders),
                Delivery::Renewed(slab) => {
                    self.renewing.update(|renewing| renewing - 1);
                    fresh.push(slab);
                }
            }
        }
    }

    fn send(&self, request: Request) -> bool {
        self.thread.get().is_some_and(|(requests, _)| requests.send(request).is_ok())
    }
}

fn start(budget: Arc<CacheBudget>) -> io::Result<(Sender<Request>, Receiver<Delivery>)> {
    let (requests, inbox) = channel();
    let (outbox, deliveries) = channel();
    let shard_cpu = sched_getcpu();
    std::thread::Builder::new().name("cache-memory".to_owned()).spawn(move || {
        if let Some(cpus) = cpus_near(shard_cpu) {
            let _ = sched_setaffinity(None, &cpus);
        }
        yield_to_shards();
        serve(&budget, &inbox, &outbox);
    })?;
    Ok((requests, deliveries))
}

/// Serves requests until the [`Supplier`] is dropped. Orders are filled only while no other request waits.
fn serve(budget: &CacheBudget, inbox: &Receiver<Request>, outbox: &Sender<Delivery>) {
    let deliver = |delivery| drop(outbox.send(delivery));
    let mut vacant: Vec<VacantSlab> = Vec::new();
    let mut resident = 0;
    let mut orders = 0;
    let mut next_fill = Instant::now();

    loop {
        let request = match orders {
            0 => inbox.recv().map_err(RecvTimeoutError::from),
            _ => inbox.recv_timeout(next_fill.saturating_duration_since(Instant::now())),
        };

        match request {
            Ok(Request::Order) => orders += 1,
            Ok(Request::Cancel) => deliver(Delivery::Cancelled(std::mem::take(&mut orders))),
            Ok(Request::Renew(slab)) => {
                deliver(Delivery::Renewed(slab.discard().populate()));
            }
            Ok(Request::Release(slab)) => {
                vacant.push(slab.discard());
                resident -= SLAB_BYTES;
                budget.record_release(SLAB_BYTES);
            }
            Err(RecvTimeoutError::Timeout) => {
                orders -= 1;
                if vacant.is_empty() {
                    vacant = map_slabs();
                }
                let Some(slab) = vacant.pop() else {
                    deliver(Delivery::Refused);
                    continue;
                };

                let before = cpu_time(ClockId::ThreadCPUTime);
                let slab = slab.populate();
                resident += SLAB_BYTES;
                budget.record_growth(SLAB_BYTES);
                deliver(Delivery::Filled(slab));
                next_fill = budget.charge_growth(cpu_time(ClockId::ThreadCPUTime).saturating_sub(before));
            }
            Err(RecvTimeoutError::Disconnected) => return budget.record_release(resident),
        }
    }
}

/// Keeps this thread from delaying a shard, because faulting in a huge page can take milliseconds on a virtual machine.
///
/// The batch policy never preempts a shard. Since Linux 6.12, a waking shard also preempts a thread that has a longer time
/// slice. Unlike a lower priority, neither takes away this thread's share of a saturated CPU, which it needs to grow,
/// renew and shrink the cache.
fn yield_to_shards() {
    /// Twice the longest default.
    const SLICE: Duration = Duration::from_millis(6);

    // SAFETY: `sched_attr` consists of integers.
    let mut attributes: libc::sched_attr = unsafe { std::mem::zeroed() };
    attributes.size = size_of::<libc::sched_attr>() as u32;
    attributes.sched_policy = libc::SCHED_BATCH as u32;
    attributes.sched_nice = rustix::process::getpriority_process(None).unwrap_or(0);
    attributes.sched_runtime = SLICE.as_nanos() as u64;
    // SAFETY: the call changes only this thread's policy. If it is refused, the thread keeps the default policy.
    unsafe { libc::syscall(libc::SYS_sched_setattr, 0, &raw const attributes, 0) };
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn releases_renewals_and_cancellations_overtake_paced_orders() {
        let budget = Arc::new(CacheBudget::new(64 << 20, 1).with_paced_growth(None));
        budget.charge_growth(Duration::from_secs(3600));
        let (requests, deliveries) = start(Arc::clone(&budget)).unwrap();
        (0..3).for_each(|_| requests.send(Request::Order).unwrap());

        let Ok(Delivery::Filled(slab)) = deliveries.recv() else { panic!("the first order is not paced") };
        assert_eq!(budget.used(), SLAB_BYTES);

        requests.send(Request::Renew(UnusedSlab::Fresh(slab))).unwrap();
        let Ok(Delivery::Renewed(slab)) = deliveries.recv() else { panic!("an order came first") };

        requests.send(Request::Release(UnusedSlab::Fresh(slab))).unwrap();
        requests.send(Request::Cancel).unwrap();
        assert!(matches!(deliveries.recv(), Ok(Delivery::Cancelled(2))));
        assert_eq!(budget.used(), 0);
    }
}
