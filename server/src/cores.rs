//! Selects the CPUs that a broker runs on. `start::shards` decides how many of them get a shard.
//!
//! | `server.cores` | CPUs |
//! |---|---|
//! | `auto` | all but the last |
//! | `auto` with a CPU set (`taskset`, a cpuset) | the whole set |
//! | `auto` with a cgroup CPU quota | one fewer than the quota, without pinning, because any CPU may be busy |
//! | `all` | every CPU that the process may use |
//! | `0,2-3` | the listed CPUs |
//! | `auto:all`, `auto:0,2-3` | the same CPUs, but a slow disk lowers the number of shards, as with `auto` |
//!
//! `auto` leaves one CPU for interrupts, helper threads and local clients. On two CPUs shared with a load generator,
//! one shard is faster than two. io_uring's workers do not use that CPU, because they share the CPUs of their shard.

use std::num::NonZero;

use runtime::executor::Cpu;
use rustix::thread::{CpuSet, sched_getaffinity};

/// The maximum number of CPUs.
const CPUS_MAX: usize = 1024;

/// The parsed value of `server.cores`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub enum CpuSelection {
    /// Chooses the CPUs automatically, leaving one for other work unless the process was given a CPU set.
    #[default]
    Auto,
    /// Uses every CPU available to the process.
    All,
    /// An explicit list of CPUs.
    These(Vec<usize>),
}

impl CpuSelection {
    /// Parses `auto`, `all`, or a CPU list such as `0,2-3`, each with an optional `auto:` in front. Returns `None` for
    /// anything else.
    #[must_use]
    pub fn parse(text: &str) -> Option<CpuSelection> {
        let text = text.strip_prefix("auto:").unwrap_or(text);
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

    /// Returns the CPU placement of each executor. There is always at least one.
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

    /// Reorders the `executors` for a broker that runs shards on only the first few of them.
    pub(crate) fn for_few_shards(&self, executors: Vec<Cpu>) -> Vec<Cpu> {
        // Brokers that share a machine would all pin their shards to the same CPUs, and leave the others idle.
        let has_whole_machine = *self == CpuSelection::Auto && Some(usable_cpus().len()) == online_cpus();
        if has_whole_machine {
            return vec![Cpu::Unbound; executors.len()];
        }

        siblings_last(executors, |cpu| {
            read_cpu_list(&format!("cpu{cpu}/topology/thread_siblings_list")).unwrap_or_default()
        })
    }
}

/// Puts one CPU of each physical core first. `siblings` returns all CPUs of the given CPU's core.
fn siblings_last(executors: Vec<Cpu>, siblings: impl Fn(usize) -> Vec<usize>) -> Vec<Cpu> {
    let lower_siblings = |executor: &Cpu| {
        let Cpu::Pinned(cpu) = *executor else { return 0 };
        siblings(cpu)
            .into_iter()
            .filter(|&other| other < cpu && executors.contains(&Cpu::Pinned(other)))
            .count()
    };

    let mut ordered = executors.clone();
    ordered.sort_by_cached_key(lower_siblings);
    ordered
}

/// The machine's CPU count and this process's CPU quota.
#[derive(Clone, Copy, Debug)]
struct CpuCapacity {
    /// The number of online CPUs.
    online: usize,
    /// The CPU time available to the process, as a number of CPUs.
    time: usize,
}

impl CpuCapacity {
    /// Queries the kernel. Any value that is unavailable defaults to `cpus`.
    fn look(cpus: usize) -> CpuCapacity {
        CpuCapacity {
            online: online_cpus().unwrap_or(cpus),
            time: std::thread::available_parallelism().map_or(cpus, NonZero::get),
        }
    }
}

fn online_cpus() -> Option<usize> {
    Some(read_cpu_list("online")?.len())
}

fn read_cpu_list(file: &str) -> Option<Vec<usize>> {
    let list = std::fs::read_to_string(format!("/sys/devices/system/cpu/{file}")).ok()?;
    let CpuSelection::These(cpus) = CpuSelection::parse(&list)? else { return None };
    Some(cpus)
}

/// Chooses the executors for `server.cores=auto`, given the process's CPU set `ours`.
fn auto(ours: &[usize], machine: CpuCapacity) -> Vec<Cpu> {
    let all_but_one = |count: usize| count.saturating_sub(1).max(1);
    if machine.time < ours.len() || ours.is_empty() {
        return vec![Cpu::Unbound; all_but_one(machine.time)];
    }
    let given = ours.len() < machine.online;
    let count = if given { ours.len() } else { all_but_one(ours.len()) };
    ours.iter().take(count).copied().map(Cpu::Pinned).collect()
}

/// Returns the CPUs in this process's affinity mask, or an empty list if the mask is unavailable.
#[must_use]
pub fn usable_cpus() -> Vec<usize> {
    let Ok(set) = sched_getaffinity(None) else { return Vec::new() };
    (0..CpuSet::MAX_CPU).filter(|&cpu| set.is_set(cpu)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_keywords_cpu_numbers_and_ranges() {
        assert_eq!(CpuSelection::parse("0,2-4"), Some(CpuSelection::These(vec![0, 2, 3, 4])));
        assert_eq!(CpuSelection::parse("all"), Some(CpuSelection::All));
        assert_eq!(CpuSelection::parse("auto"), Some(CpuSelection::Auto));
        assert_eq!(CpuSelection::parse("auto:2-3"), Some(CpuSelection::These(vec![2, 3])));
        for bad in ["", "auto:", "a", "3-1", "1,1", "99999"] {
            assert_eq!(CpuSelection::parse(bad), None, "{bad}");
        }
    }

    fn pinned(cpus: &[usize]) -> Vec<Cpu> {
        cpus.iter().copied().map(Cpu::Pinned).collect()
    }

    #[test]
    fn auto_leaves_one_cpu_free_unless_there_is_only_one() {
        let on = |ours: &[usize]| auto(ours, CpuCapacity { online: ours.len(), time: ours.len() });
        assert_eq!(on(&[0]), pinned(&[0]));
        assert_eq!(on(&[0, 1]), pinned(&[0]));
        assert_eq!(on(&[0, 1, 2, 3]), pinned(&[0, 1, 2]));
    }

    #[test]
    fn auto_uses_every_cpu_of_a_restricted_cpu_set() {
        assert_eq!(auto(&[2, 3], CpuCapacity { online: 8, time: 2 }), pinned(&[2, 3]));
    }

    #[test]
    fn few_shards_get_physical_cores_of_their_own() {
        let ordered = siblings_last(pinned(&[1, 2, 3, 4, 5, 6]), |cpu| vec![cpu & !1, cpu | 1]);
        assert_eq!(ordered, pinned(&[1, 2, 4, 6, 3, 5]));
    }

    #[test]
    fn auto_respects_the_cpu_quota_and_does_not_pin() {
        let many: Vec<usize> = (0..64).collect();
        assert_eq!(auto(&many, CpuCapacity { online: 64, time: 4 }), vec![Cpu::Unbound; 3]);
        assert_eq!(auto(&many, CpuCapacity { online: 64, time: 1 }), vec![Cpu::Unbound]);
    }
}
