//! CPU affinity helpers.

use rustix::process::Pid;
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};

/// Returns the CPUs that this process may use, or an empty list if they cannot be determined.
pub fn usable_cpus() -> Vec<usize> {
    cpus_of(None)
}

/// Returns the usable CPUs as a comma-separated list.
pub fn all_cpus() -> String {
    usable_cpus().iter().map(usize::to_string).collect::<Vec<_>>().join(",")
}

/// Parses a CPU list such as `0,2-3`.
pub fn listed(list: &str) -> Vec<u32> {
    let range = |item: &str| {
        let (first, last) = item.split_once('-').unwrap_or((item, item));
        Some(first.trim().parse::<u32>().ok()?..=last.trim().parse::<u32>().ok()?)
    };
    list.split(',').filter_map(range).flatten().collect()
}

/// Returns the CPUs that `thread` (by default the calling thread) may use, or an empty list if they cannot be
/// determined.
pub fn cpus_of(thread: Option<Pid>) -> Vec<usize> {
    let Ok(set) = sched_getaffinity(thread) else { return Vec::new() };
    (0..CpuSet::MAX_CPU).filter(|&cpu| set.is_set(cpu)).collect()
}

/// Pins the calling thread to `core`. Failure is ignored, so reports list the requested CPUs rather than the actual
/// ones.
pub fn pin(core: Option<usize>) {
    if let Some(core) = core {
        let mut set = CpuSet::new();
        set.set(core);
        let _ = sched_setaffinity(None, &set);
    }
}
