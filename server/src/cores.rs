//! Selects the CPUs that a broker runs on. `start::shards` assigns the shards to them.
//!
//! | `server.cores` | CPUs |
//! |---|---|
//! | `auto` | all but the last |
//! | `auto` with a CPU set (`taskset`, a cpuset) | the whole set |
//! | `auto` with a cgroup CPU quota | one fewer than the quota, without pinning, because any CPU may be busy |
//! | `all` | every CPU that the process may use |
//! | `0,2-3` | the listed CPUs |
//!
//! `auto` leaves one CPU for the kernel's I/O threads and for local clients. On two CPUs shared with a load generator,
//! one shard is faster than two (`docs/internals/architecture.md`).

use std::num::NonZero;

use runtime::executor::Cpu;
use rustix::thread::{CpuSet, sched_getaffinity};

/// No machine has more.
const CPUS_MAX: usize = 1024;

/// What `server.cores` says.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub enum CpuSelection {
    /// As many as leave a CPU for everything else.
    #[default]
    Auto,
    /// Every CPU that the process may use.
    All,
    /// These CPUs.
    These(Vec<usize>),
}

impl CpuSelection {
    /// Reads `auto`, `all`, or a list such as `0,2-3`; `None` if it is none of these.
    #[must_use]
    pub fn parse(text: &str) -> Option<CpuSelection> {
        match text {
            "auto" => return Some(CpuSelection::Auto),
            "all" => return Some(CpuSelection::All),
            _ => {}
        }
        let mut cpus = Vec::new();
        for item in text.split(',') {
            let (lo, hi) = item.split_once('-').unwrap_or((item, item));
            let (lo, hi): (usize, usize) = (lo.trim().parse().ok()?, hi.trim().parse().ok()?);
            if lo > hi || hi >= CPUS_MAX {
                return None;
            }
            for cpu in lo..=hi {
                if cpus.contains(&cpu) {
                    return None;
                }
                cpus.push(cpu);
            }
        }
        Some(CpuSelection::These(cpus))
    }

    /// Where the executors of this process run, at least one.
    #[must_use]
    pub fn executors(&self) -> Vec<Cpu> {
        let ours = match self {
            CpuSelection::These(cpus) => return cpus.iter().copied().map(Cpu::Pinned).collect(),
            CpuSelection::Auto | CpuSelection::All => usable_cpus(),
        };
        match self {
            CpuSelection::Auto => auto(&ours, CpuCapacity::look(ours.len())),
            _ if ours.is_empty() => vec![Cpu::Unbound],
            _ => ours.into_iter().map(Cpu::Pinned).collect(),
        }
    }
}

/// What there is beside the CPUs that the process may use.
#[derive(Clone, Copy, Debug)]
struct CpuCapacity {
    /// CPUs that run.
    online: usize,
    /// How many CPUs' worth of time the process gets.
    time: usize,
}

impl CpuCapacity {
    /// What the kernel does not say is as much as the process's own `cpus`.
    fn look(cpus: usize) -> CpuCapacity {
        CpuCapacity {
            online: online_cpus().unwrap_or(cpus),
            time: std::thread::available_parallelism().map_or(cpus, NonZero::get),
        }
    }
}

fn online_cpus() -> Option<usize> {
    let list = std::fs::read_to_string("/sys/devices/system/cpu/online").ok()?;
    let CpuSelection::These(cpus) = CpuSelection::parse(&list)? else { return None };
    Some(cpus.len())
}

/// The executors of a process that may use the CPUs `ours`.
fn auto(ours: &[usize], machine: CpuCapacity) -> Vec<Cpu> {
    let all_but_one = |count: usize| count.saturating_sub(1).max(1);
    if machine.time < ours.len() || ours.is_empty() {
        return vec![Cpu::Unbound; all_but_one(machine.time)];
    }
    let given = ours.len() < machine.online;
    let count = if given { ours.len() } else { all_but_one(ours.len()) };
    ours.iter().take(count).copied().map(Cpu::Pinned).collect()
}

/// The CPUs that this process may use; empty if the kernel does not say.
#[must_use]
pub fn usable_cpus() -> Vec<usize> {
    let Ok(set) = sched_getaffinity(None) else { return Vec::new() };
    (0..CpuSet::MAX_CPU).filter(|&cpu| set.is_set(cpu)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cores_are_words_or_a_list_of_numbers_and_ranges() {
        assert_eq!(CpuSelection::parse("0,2-4"), Some(CpuSelection::These(vec![0, 2, 3, 4])));
        assert_eq!(CpuSelection::parse("all"), Some(CpuSelection::All));
        assert_eq!(CpuSelection::parse("auto"), Some(CpuSelection::Auto));
        for bad in ["", "a", "3-1", "1,1", "99999"] {
            assert_eq!(CpuSelection::parse(bad), None, "{bad}");
        }
    }

    fn pinned(cpus: &[usize]) -> Vec<Cpu> {
        cpus.iter().copied().map(Cpu::Pinned).collect()
    }

    #[test]
    fn one_cpu_is_left_to_others_unless_there_is_only_one() {
        let on = |ours: &[usize]| auto(ours, CpuCapacity { online: ours.len(), time: ours.len() });
        assert_eq!(on(&[0]), pinned(&[0]));
        assert_eq!(on(&[0, 1]), pinned(&[0]));
        assert_eq!(on(&[0, 1, 2, 3]), pinned(&[0, 1, 2]));
    }

    #[test]
    fn cpus_that_the_process_was_given_are_all_used() {
        assert_eq!(auto(&[2, 3], CpuCapacity { online: 8, time: 2 }), pinned(&[2, 3]));
    }

    #[test]
    fn a_share_of_many_cpus_is_not_taken_for_all_of_them() {
        let many: Vec<usize> = (0..64).collect();
        assert_eq!(auto(&many, CpuCapacity { online: 64, time: 4 }), vec![Cpu::Unbound; 3]);
        assert_eq!(auto(&many, CpuCapacity { online: 64, time: 1 }), vec![Cpu::Unbound]);
    }
}
