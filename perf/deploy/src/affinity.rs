//! The CPUs on which a broker's threads run.

use std::collections::BTreeMap;
use std::fs;

use anyhow::Context;
use load::cpus::{cpus_of, listed};
use rustix::process::Pid;
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};

/// Runs `spawn` with this thread restricted to the CPU list `cores`, which its child processes inherit.
pub(crate) fn on_cpus<T>(
    cores: Option<&str>,
    spawn: impl FnOnce() -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let Some(cores) = cores else { return spawn() };
    let mut set = CpuSet::new();
    let cpus = listed(cores).into_iter().map(|cpu| cpu as usize);
    cpus.filter(|cpu| *cpu < CpuSet::MAX_CPU).for_each(|cpu| set.set(cpu));

    let before = sched_getaffinity(None)?;
    sched_setaffinity(None, &set)
        .with_context(|| format!("cannot pin the broker to CPUs {cores}; check --broker-cores"))?;
    let spawned = spawn();

    sched_setaffinity(None, &before)?;
    spawned
}

/// Returns the CPU that each core of the Ringlog broker `pid` is pinned to, in core order. Unpinned cores are omitted.
pub fn pinned_cpus(pid: u32) -> Vec<usize> {
    let mut cpus = BTreeMap::new();
    for thread in threads(pid) {
        let name = fs::read_to_string(format!("/proc/{pid}/task/{}/comm", thread.as_raw_nonzero()))
            .unwrap_or_default();
        let core = name.trim_end().strip_prefix("core-").and_then(|core| core.parse::<u32>().ok());

        if let (Some(core), &[cpu]) = (core, &cpus_of(Some(thread))[..]) {
            cpus.insert(core, cpu);
        }
    }
    cpus.into_values().collect()
}

/// Lets the kernel move the threads of process `pid` among the CPUs of this process.
pub fn unpin(pid: u32) {
    let Ok(usable) = sched_getaffinity(None) else { return };
    for thread in threads(pid) {
        // Fails for threads that have exited and for io_uring workers.
        let _ = sched_setaffinity(Some(thread), &usable);
    }
}

/// Returns the threads of process `pid`.
pub fn threads(pid: u32) -> impl Iterator<Item = Pid> {
    let entries = fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
    entries.filter_map(|entry| Pid::from_raw(entry.file_name().to_str()?.parse().ok()?))
}
