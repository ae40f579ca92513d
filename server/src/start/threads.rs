//! Compares the threads that a broker needs with the limits on them.
//!
//! io_uring cancels a disk operation for which it cannot start a worker thread, so a shortage must be named before it
//! looks like a failing disk.

use std::sync::RwLock;
use std::{fmt, thread};

use runtime::executor::raise_limit;
use rustix::process::{Resource, getuid};

use super::error::StartError;
use crate::cgroup;

/// The threads that run before the limit is checked: the main thread, and those for signals, the log and the heap.
const STARTED_EARLIER: usize = 4;

/// The threads that watch memory, the shards and the data directory, and serve the admin endpoint.
const OF_MONITORS: usize = 5;

/// The fewest threads of a shard: its executor, one for blocking calls, and one each for reads and writes.
const OF_SHARD_MIN: usize = 4;

/// The threads of a busy shard: its executor, a helper, 8 for blocking calls and up to 64 io_uring workers.
const OF_SHARD_MAX: usize = 74;

/// Room for the bucket client, name lookups and other occasional threads.
const OF_HELPERS: usize = 64;

/// The compute workers for each CPU.
const PER_CPU: usize = 2;

/// The threads that a broker needs, and the lowest limit that the process can see.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ThreadBudget {
    /// The number below which the broker does not start.
    pub needed: u64,
    /// The number that the broker can use under load.
    pub wanted: u64,
    /// The limit, which other processes may share.
    pub limit: Option<ThreadLimit>,
}

/// A limit on the number of threads.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ThreadLimit {
    /// The most threads.
    pub threads: u64,
    source: &'static str,
}

impl fmt::Display for ThreadLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.threads, self.source)
    }
}

impl ThreadBudget {
    /// How to provide more threads.
    pub const REMEDY: &str = "raise pids.max (systemd: TasksMax, Docker: --pids-limit) or `ulimit -u` (systemd: \
                              LimitNPROC), or lower server.shards";

    /// Raises the process's own limit as far as allowed, and reads the limits.
    pub(super) fn of_process(shards: usize) -> ThreadBudget {
        let cpus = rustix::thread::sched_getaffinity(None).map_or(1, |cpus| cpus.count() as usize);
        let fixed = STARTED_EARLIER + OF_MONITORS;

        // The kernel does not apply `RLIMIT_NPROC` to root.
        let of_user = raise_limit(Resource::Nproc).filter(|_| !getuid().is_root());
        let limits = [(of_user, "ulimit -u"), (cgroup::thread_limit(), "pids.max")];
        let limits = limits
            .into_iter()
            .filter_map(|(threads, source)| Some(ThreadLimit { threads: threads?, source }));

        ThreadBudget {
            needed: (fixed + shards * OF_SHARD_MIN) as u64,
            wanted: (fixed + OF_HELPERS + cpus * PER_CPU + shards * OF_SHARD_MAX) as u64,
            limit: limits.min(),
        }
    }

    /// Returns whether the limit is at least `threads`.
    #[must_use]
    pub fn allows(self, threads: u64) -> bool {
        self.limit.is_none_or(|limit| limit.threads >= threads)
    }

    /// Warns of a limit that the broker can reach under load.
    ///
    /// # Errors
    /// If the needed threads cannot be started.
    pub(super) fn check(self) -> Result<(), StartError> {
        let ThreadBudget { needed, wanted, limit } = self;
        let remedy = ThreadBudget::REMEDY;

        // Only an attempt reveals what other processes use, and the limits of cgroups outside a container.
        if !can_start(needed as usize - STARTED_EARLIER) {
            let limit = limit.map(|limit| format!(" of {limit}")).unwrap_or_default();
            return Err(StartError::precondition(format!(
                "the broker needs at least {needed} threads and can use {wanted}, but fewer are free under the thread \
                 limit{limit}: {remedy}"
            )));
        }

        if let Some(limit) = limit.filter(|_| !self.allows(wanted)) {
            tracing::warn!(
                "the thread limit is {limit}, but the broker can use {wanted} threads, so disk I/O may be slow or \
                 fail: {remedy}"
            );
        }
        Ok(())
    }
}

/// Returns whether `count` more threads can run at the same time.
fn can_start(count: usize) -> bool {
    let gate = RwLock::new(());

    thread::scope(|scope| {
        let closed = gate.write();
        let start =
            |_| thread::Builder::new().stack_size(64 << 10).spawn_scoped(scope, || drop(gate.read())).ok();
        let started: Vec<_> = (0..count).map_while(start).collect();
        drop(closed);

        // The end of the scope does not wait until the threads have exited.
        started.into_iter().filter_map(|thread| thread.join().ok()).count() == count
    })
}
