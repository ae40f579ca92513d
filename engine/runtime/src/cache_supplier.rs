//! The thread that takes a record cache's memory from the system and returns it.
//!
//! Each shard has its own thread, which starts with the first order and runs on the shard's NUMA node, because Linux
//! places a page on the node that touches it first. Orders are [paced](crate::cache_pacer). Releases never wait, and nor
//! do renewals, which replace the copies that splicing has saved.
//!
//! Faulting in a huge page can take milliseconds on a virtual machine, for which a waking shard may have to wait. While
//! CPUs are mostly idle, a second thread with idle priority therefore fills the orders. A busy broker would starve that
//! thread, so the first one then fills them itself.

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
use crate::huge_pages::HugePageAllowance;

/// How often waiting orders check whether the thread with idle priority has finished. It takes about 0.2 ms for a slab
/// that the host already backs.
const IDLE_THREAD_POLL: Duration = Duration::from_micros(500);

/// If that thread takes longer, the spare CPUs are not among those that it may use.
const IDLE_THREAD_PATIENCE: Duration = Duration::from_millis(20);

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
        // This policy never preempts a shard, but still gets its share of a saturated CPU.
        set_policy(libc::SCHED_BATCH);
        serve(&budget, &inbox, &outbox);
    })?;
    Ok((requests, deliveries))
}

/// Serves requests until the [`Supplier`] is dropped. Orders are filled only while no other request waits.
fn serve(budget: &Arc<CacheBudget>, inbox: &Receiver<Request>, outbox: &Sender<Delivery>) {
    let deliver = |delivery| drop(outbox.send(delivery));
    let mut growth = Growth::new(budget, outbox);
    let mut orders = 0;

    loop {
        let request = match orders {
            0 if growth.delegated_at.is_some() => inbox.recv_timeout(IDLE_THREAD_PATIENCE),
            0 => inbox.recv().map_err(RecvTimeoutError::from),
            _ => inbox.recv_timeout(growth.next_fill.saturating_duration_since(Instant::now())),
        };

        match request {
            Ok(Request::Order) => orders += 1,
            Ok(Request::Cancel) => deliver(Delivery::Cancelled(std::mem::take(&mut orders))),
            Ok(Request::Renew(slab)) => {
                deliver(Delivery::Renewed(slab.discard().populate(&HugePageAllowance::new())))
            }
            Ok(Request::Release(slab)) => growth.release(slab),
            Err(RecvTimeoutError::Timeout) => {
                let has_finished = growth.collect_delegated();
                orders -= usize::from(orders > 0 && !has_finished && growth.try_fill());
            }
            Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}

/// The thread with idle priority. It may be starved at any point, so it must take no lock that others need. Each slab
/// therefore comes with its allowance, which returns with the CPU time that the slab took.
struct IdleThread {
    slabs: Sender<(VacantSlab, HugePageAllowance)>,
    finished: Receiver<(Duration, HugePageAllowance)>,
}

/// Fills orders at the pace that the budget allows.
struct Growth<'a> {
    budget: &'a Arc<CacheBudget>,
    outbox: &'a Sender<Delivery>,
    vacant: Vec<VacantSlab>,
    resident_bytes: usize,
    next_fill: Instant,
    idle_thread: OnceCell<Option<IdleThread>>,
    /// When that thread got the slab that it is still populating.
    delegated_at: Option<Instant>,
}

impl<'a> Growth<'a> {
    fn new(budget: &'a Arc<CacheBudget>, outbox: &'a Sender<Delivery>) -> Growth<'a> {
        Growth {
            budget,
            outbox,
            vacant: Vec::new(),
            resident_bytes: 0,
            next_fill: Instant::now(),
            idle_thread: OnceCell::new(),
            delegated_at: None,
        }
    }

    /// Charges the slab that the idle thread has finished. Returns false if there is none.
    fn collect_delegated(&mut self) -> bool {
        let Some(Some(thread)) = self.idle_thread.get() else { return false };
        let Ok((cpu_time, _allowance)) = thread.finished.try_recv() else { return false };

        self.delegated_at = None;
        self.next_fill = self.budget.charge_growth(cpu_time);
        true
    }

    /// Starts to fill one order. Returns false if the order must wait until `next_fill`.
    fn try_fill(&mut self) -> bool {
        let has_spare_cpu = self.budget.has_spare_cpu();
        if has_spare_cpu && self.delegated_at.is_some_and(|at| at.elapsed() < IDLE_THREAD_PATIENCE) {
            self.next_fill = Instant::now() + IDLE_THREAD_POLL;
            return false;
        }

        if self.vacant.is_empty() {
            self.vacant = map_slabs();
        }
        let Some(slab) = self.vacant.pop() else {
            drop(self.outbox.send(Delivery::Refused));
            return true;
        };
        self.resident_bytes += SLAB_BYTES;
        self.budget.record_growth(SLAB_BYTES);

        let allowance = HugePageAllowance::new();
        let start = || start_idle_thread(self.outbox.clone()).ok();
        let may_delegate = has_spare_cpu && self.delegated_at.is_none();
        match may_delegate.then(|| self.idle_thread.get_or_init(start)) {
            Some(Some(thread)) => {
                self.delegated_at = thread.slabs.send((slab, allowance)).is_ok().then(Instant::now)
            }
            _ => self.next_fill = self.budget.charge_growth(fill(slab, &allowance, self.outbox)),
        }
        true
    }

    fn release(&mut self, slab: UnusedSlab) {
        self.vacant.push(slab.discard());
        self.resident_bytes -= SLAB_BYTES;
        self.budget.record_release(SLAB_BYTES);
    }
}

impl Drop for Growth<'_> {
    fn drop(&mut self) {
        self.budget.record_release(self.resident_bytes);
    }
}

/// Populates and delivers a slab, and returns the CPU time that this took.
fn fill(slab: VacantSlab, allowance: &HugePageAllowance, outbox: &Sender<Delivery>) -> Duration {
    let before = cpu_time(ClockId::ThreadCPUTime);
    drop(outbox.send(Delivery::Filled(slab.populate(allowance))));
    cpu_time(ClockId::ThreadCPUTime).saturating_sub(before)
}

/// The thread inherits the caller's CPUs. It must be separate, because leaving the idle policy needs privileges.
fn start_idle_thread(outbox: Sender<Delivery>) -> io::Result<IdleThread> {
    let (slabs, inbox) = channel();
    let (cpu_times, finished) = channel();
    std::thread::Builder::new().name("cache-growth".to_owned()).spawn(move || {
        set_policy(libc::SCHED_IDLE);
        for (slab, allowance) in inbox {
            let cpu_time = fill(slab, &allowance, &outbox);
            drop(cpu_times.send((cpu_time, allowance)));
        }
    })?;
    Ok(IdleThread { slabs, finished })
}

/// Sets this thread's scheduling policy. If the call is refused, the thread keeps its policy.
fn set_policy(policy: libc::c_int) {
    // SAFETY: `sched_param` consists of integers, and the policies require a priority of 0.
    let parameters: libc::sched_param = unsafe { std::mem::zeroed() };
    // SAFETY: the call changes only this thread's policy.
    unsafe { libc::syscall(libc::SYS_sched_setscheduler, 0, policy, &raw const parameters) };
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
