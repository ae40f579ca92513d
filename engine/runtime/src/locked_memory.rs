//! Fits the rings and registered buffers of a process's executors into its limit on locked memory.
//!
//! Linux charges registered buffers to that limit, and some versions, such as 6.17, also charge the rings. All
//! processes of a user share the charge, and none can read it. A [`RingPlan`] is therefore only an estimate, and the
//! caller must be prepared for executors that fail to start.

use std::time::Duration;
use std::{fs, io};

use io_uring::IoUring;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use rustix::thread::{CapabilitySet, capabilities};

use crate::memory::region_bytes;
use crate::pool::rounded_pool_bytes;
use crate::ring::{COMPLETIONS_PER_ENTRY, RingKind};
use crate::rlimit::{MEMLOCK_MIN, raise_limit};

/// The size of a submission queue if locked memory is plentiful.
pub(crate) const ENTRIES_MAX: u32 = 1024;

/// The size of the smallest submission queue, which fills one page. A queue's size limits only the operations per
/// system call, not those in flight.
pub(crate) const ENTRIES_MIN: u32 = 64;

/// Rings shrink until this many brokers fit into the limit: three for a local cluster, and one part for zero-copy sends.
const LIMIT_SHARES: u64 = 4;

/// The number of rings in a glommio executor.
const GLOMMIO_RINGS: usize = 3;

/// An upper bound for the head, tail and flag fields at the start of a ring.
const RING_HEADER_BYTES: u64 = 1024;

const RETRY_INTERVAL: Duration = Duration::from_millis(100);
const RETRIES: usize = 10;

/// How a number of equal executors use io_uring.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RingPlan {
    /// The size of each executor's submission queue.
    pub entries: u32,
    /// Whether the limit covers all buffer pools. Otherwise none is registered, because the first pools would leave
    /// no locked memory for the later rings.
    pub registers_pools: bool,
    /// The limit on locked memory in bytes, or `None` if there is none.
    pub limit: Option<u64>,
    kind: RingKind,
    executors: usize,
    pool_bytes: usize,
}

impl RingPlan {
    /// Plans for executors that each have a pool of `pool_bytes`. Raises the soft limit to the hard limit.
    #[must_use]
    pub fn new(kind: RingKind, executors: usize, pool_bytes: usize) -> RingPlan {
        // glommio insists on its minimum even where the kernel does not apply the limit.
        let limit = raise_limit(Resource::Memlock).filter(|limit| *limit < MEMLOCK_MIN || !is_exempt());
        RingPlan::within(limit, kind, executors, pool_bytes)
    }

    fn within(limit: Option<u64>, kind: RingKind, executors: usize, pool_bytes: usize) -> RingPlan {
        let mut plan =
            RingPlan { entries: ENTRIES_MAX, registers_pools: true, limit, kind, executors, pool_bytes };
        let Some(limit) = limit else { return plan };
        plan.registers_pools = plan.bytes_wanted() <= limit;
        while plan.entries > ENTRIES_MIN && plan.ring_bytes(plan.entries) > limit / LIMIT_SHARES {
            plan.entries /= 2;
        }
        plan
    }

    /// Returns the plan that needs the least locked memory.
    #[must_use]
    pub fn smallest(self) -> RingPlan {
        RingPlan { entries: ENTRIES_MIN, registers_pools: false, ..self }
    }

    /// Returns the locked memory that the smallest plan needs, on a kernel that charges rings.
    #[must_use]
    pub fn bytes_needed(self) -> u64 {
        self.ring_bytes(ENTRIES_MIN).max(MEMLOCK_MIN)
    }

    /// Returns the locked memory that the rings and pools leave for zero-copy sends, if it is limited.
    #[must_use]
    pub fn send_bytes(self) -> Option<usize> {
        let taken = if self.registers_pools { self.bytes_wanted() } else { self.ring_bytes(self.entries) };
        self.limit.map(|limit| limit.saturating_sub(taken) as usize)
    }

    /// Returns the locked memory for rings of full size and registered pools.
    #[must_use]
    pub fn bytes_wanted(self) -> u64 {
        let registrations = if self.kind == RingKind::Glommio { GLOMMIO_RINGS } else { 1 };
        let pool = whole_pages(region_bytes(rounded_pool_bytes(self.pool_bytes)) as u64);
        self.ring_bytes(ENTRIES_MAX) + pool * (registrations * self.executors) as u64
    }

    /// Returns whether the kernel now has enough locked memory for the plan's rings, by opening and closing all of
    /// them. Failures for other reasons are ignored.
    #[must_use]
    pub fn rings_fit(self) -> bool {
        let open = |(entries, completions)| -> io::Result<IoUring> {
            let build = || IoUring::builder().setup_cqsize(completions).build(entries);
            retry_while_short(build, is_shortage)
        };
        let rings: io::Result<Vec<_>> = self.queue_sizes(self.entries).into_iter().map(open).collect();
        self.limit.is_none_or(|limit| limit >= MEMLOCK_MIN) && !rings.is_err_and(|error| is_shortage(&error))
    }

    /// Returns the sizes of the submission and completion queues of all executors' rings.
    fn queue_sizes(self, entries: u32) -> Vec<(u32, u32)> {
        let depth = glommio_depth(self.kind, entries);
        let mut sizes = vec![(depth, 2 * depth); GLOMMIO_RINGS];
        sizes.extend((self.kind != RingKind::Glommio).then_some((entries, COMPLETIONS_PER_ENTRY * entries)));
        sizes.repeat(self.executors)
    }

    fn ring_bytes(self, entries: u32) -> u64 {
        // A ring has one mapping for its 64-byte submissions, and one for their indices and the 16-byte completions.
        let bytes = |(entries, completions): (u32, u32)| {
            whole_pages(u64::from(64 * entries))
                + whole_pages(RING_HEADER_BYTES + u64::from(4 * entries + 16 * completions))
        };
        self.queue_sizes(entries).into_iter().map(bytes).sum()
    }
}

/// Returns the size of glommio's submission queues. They carry only wake-ups, unless glommio performs the I/O.
pub(crate) fn glommio_depth(kind: RingKind, entries: u32) -> u32 {
    if kind == RingKind::Glommio { entries } else { ENTRIES_MIN }
}

fn whole_pages(bytes: u64) -> u64 {
    bytes.next_multiple_of(rustix::param::page_size() as u64)
}

/// Returns whether the kernel ignores the limit for this process. That takes `CAP_IPC_LOCK` in the initial user
/// namespace, which maps all user IDs.
fn is_exempt() -> bool {
    capabilities(None).is_ok_and(|sets| sets.effective.contains(CapabilitySet::IPC_LOCK))
        && fs::read_to_string("/proc/self/uid_map").ok().is_none_or(|map| map.contains(&u32::MAX.to_string()))
}

pub(crate) fn is_shortage(error: &io::Error) -> bool {
    error.raw_os_error() == Some(libc::ENOMEM)
}

/// Repeats `attempt` for up to a second while locked memory is short. The kernel frees closed rings in the background,
/// so those of a process that has just exited still count.
pub(crate) fn retry_while_short<T, E>(
    attempt: impl Fn() -> Result<T, E>,
    is_short: impl Fn(&E) -> bool,
) -> Result<T, E> {
    for _ in 0..RETRIES {
        match attempt() {
            Err(error) if is_short(&error) => std::thread::sleep(RETRY_INTERVAL),
            result => return result,
        }
    }
    attempt()
}

/// Checks that a small ring can be opened after this call. The trial ring stays charged for a while, so it is opened
/// under a limit that is lower by some pages.
pub(crate) fn check_spare_ring() -> io::Result<()> {
    let (limit, spare) = (getrlimit(Resource::Memlock), 4 * whole_pages(1));
    let lowered = Rlimit { current: limit.current.map(|bytes| bytes.saturating_sub(spare)), ..limit };
    // If the limit cannot be changed, the check is only less strict.
    let _ = setrlimit(Resource::Memlock, lowered);
    let trial = IoUring::new(1);
    raise_limit(Resource::Memlock);
    trial.map(drop)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    /// The usual limit, which is 8 MiB with pages of 4 KiB.
    fn usual_limit() -> u64 {
        2048 * whole_pages(1)
    }

    #[test]
    fn rings_shrink_to_leave_locked_memory_for_other_brokers() {
        for shards in 1..=96 {
            let plan = RingPlan::within(Some(usual_limit()), RingKind::Own, shards, 32 << 20);
            let brokers = usual_limit() / plan.ring_bytes(plan.entries);
            assert!(brokers >= if shards <= 64 { 3 } else { 2 }, "{plan:?}");
            assert!(shards > 8 || plan.entries == ENTRIES_MAX, "{plan:?}");
        }
        assert_eq!(RingPlan::within(None, RingKind::Own, 96, 32 << 20).entries, ENTRIES_MAX);
    }

    #[test]
    fn pools_are_registered_only_if_all_of_them_fit() {
        for (kind, pools_mib) in [(RingKind::Own, 480), (RingKind::Glommio, 1440)] {
            let plan = |limit| RingPlan::within(limit, kind, 15, 32 << 20);
            let wanted = plan(None).bytes_wanted();
            assert!((pools_mib..pools_mib + 16).contains(&(wanted >> 20)), "{wanted}");
            let registers = [None, Some(wanted), Some(wanted - 1)].map(|limit| plan(limit).registers_pools);
            assert_eq!(registers, [true, true, false]);
        }
    }

    #[test]
    fn only_a_shortage_is_retried() {
        let attempts = Cell::new(0);
        let attempt = || Err::<(), _>(attempts.replace(attempts.get() + 1));
        assert_eq!(retry_while_short(attempt, |error| *error < 2), Err(2));
    }
}
