//! Which CPUs there are, and who runs where.

use rustix::process::Pid;
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};

/// The CPUs that this process may use; empty if the kernel does not say.
pub fn usable_cpus() -> Vec<usize> {
    cpus_of(None)
}

/// Every CPU that we may use, as a list.
pub fn all_cpus() -> String {
    usable_cpus().iter().map(usize::to_string).collect::<Vec<_>>().join(",")
}

/// The CPUs of a list such as `0,2-3`.
pub fn listed(list: &str) -> Vec<u32> {
    let range = |item: &str| {
        let (first, last) = item.split_once('-').unwrap_or((item, item));
        Some(first.trim().parse::<u32>().ok()?..=last.trim().parse::<u32>().ok()?)
    };
    list.split(',').filter_map(range).flatten().collect()
}

/// The CPUs that a thread may use, the calling one without a name; empty if the kernel does not say.
pub fn cpus_of(thread: Option<Pid>) -> Vec<usize> {
    let Ok(set) = sched_getaffinity(thread) else { return Vec::new() };
    (0..CpuSet::MAX_CPU).filter(|&cpu| set.is_set(cpu)).collect()
}

/// Pins the calling thread. A CPU that may not be used is no reason to fail: reports name the CPUs that were asked for.
pub fn pin(core: Option<usize>) {
    if let Some(core) = core {
        let mut set = CpuSet::new();
        set.set(core);
        let _ = sched_setaffinity(None, &set);
    }
}
