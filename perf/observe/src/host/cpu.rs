//! Measures interference on the CPUs that a run uses: steal time, and CPU time used by other processes.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fs::{read_dir, read_to_string};

use report::assess::validity::STEAL_CPUS;

use super::process::{ResourceUsage, TICKS_PER_S};

/// Cumulative CPU time of each CPU and of this process.
#[derive(Debug, Clone)]
pub(crate) struct CpuSnapshot {
    cpus: BTreeMap<usize, CpuTimes>,
    own_seconds: f64,
}

/// One CPU's line of `/proc/stat`, in seconds.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(crate) struct CpuTimes {
    /// Time spent running user or kernel code.
    pub(crate) busy: f64,
    /// Idle time, including I/O wait.
    idle: f64,
    /// Steal time: a task was runnable, but the hypervisor gave the CPU to another machine.
    pub(crate) stolen: f64,
}

impl CpuTimes {
    /// The times since an earlier reading; `None` if the counters have not advanced.
    pub(crate) fn since(&self, start: &CpuTimes) -> Option<CpuTimes> {
        let since = |of: fn(&CpuTimes) -> f64| (of(self) - of(start)).max(0.0);
        let times =
            CpuTimes { busy: since(|c| c.busy), idle: since(|c| c.idle), stolen: since(|c| c.stolen) };
        (times.total() > 0.0).then_some(times)
    }

    pub(crate) fn total(&self) -> f64 {
        self.busy + self.stolen + self.idle
    }
}

/// Averages the steal shares of the [`STEAL_CPUS`] CPUs that lost the most.
pub(crate) fn worst_steal(mut shares: Vec<f64>) -> f64 {
    shares.sort_by(|a, b| b.total_cmp(a));
    shares.truncate(STEAL_CPUS);
    shares.iter().sum::<f64>() / shares.len().max(1) as f64
}

/// Fractions (0 to 1) of the time of the CPUs in use.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct CpuInterference {
    /// Time taken by the hypervisor, averaged over the [`STEAL_CPUS`] CPUs that lost the most.
    pub(crate) steal: f64,
    /// Time used by other programs and kernel threads, excluding the broker and the generator.
    pub(crate) others: f64,
}

impl CpuSnapshot {
    /// Takes a snapshot. Returns `None` if `/proc/stat` cannot be read.
    pub(crate) fn now() -> Option<CpuSnapshot> {
        let cpus = read_to_string("/proc/stat").ok()?.lines().filter_map(cpu_line).collect();
        Some(CpuSnapshot { cpus, own_seconds: ResourceUsage::of(std::process::id()).cpu_seconds })
    }

    /// Keeps only the CPUs that this process and the `brokers` use.
    pub(crate) fn on_cpus_in_use(mut self, brokers: &[u32]) -> CpuSnapshot {
        let pids = brokers.iter().copied().chain([std::process::id()]);
        let used: BTreeSet<usize> = pids.flat_map(|pid| cpus_in_use(thread_affinities(pid))).collect();
        // A container may renumber the CPUs in `/proc/stat`. It then lists only its own.
        if !used.is_empty() && used.iter().all(|cpu| self.cpus.contains_key(cpu)) {
            self.cpus.retain(|cpu, _| used.contains(cpu));
        }
        self
    }

    /// Returns the interference since `start`, on its CPUs. `broker_seconds` is the broker's CPU time in that period.
    pub(crate) fn since(&self, start: &CpuSnapshot, broker_seconds: f64) -> Option<CpuInterference> {
        let (mut busy, mut all, mut steal) = (0.0, 0.0, Vec::new());
        for (cpu, before) in &start.cpus {
            let Some(times) = self.cpus.get(cpu).and_then(|after| after.since(before)) else { continue };
            busy += times.busy;
            all += times.total();
            steal.push(times.stolen / times.total());
        }
        let known = self.own_seconds - start.own_seconds + broker_seconds;
        (all > 0.0).then(|| CpuInterference {
            steal: worst_steal(steal),
            others: f64::max((busy - known) / all, 0.0),
        })
    }
}

/// How long the brokers' threads have been running or waiting for a CPU, and the times of their CPUs.
#[derive(Debug)]
pub(crate) struct RunnableSnapshot {
    /// Seconds by thread ID.
    threads: BTreeMap<OsString, f64>,
    cpus: BTreeMap<usize, CpuTimes>,
}

impl RunnableSnapshot {
    /// Takes a snapshot. Returns `None` without a process, or if the kernel has no scheduler statistics.
    pub(crate) fn of(pids: &[u32]) -> Option<Self> {
        let tasks =
            pids.iter().filter_map(|pid| read_dir(format!("/proc/{pid}/task")).ok()).flatten().flatten();
        let threads: BTreeMap<OsString, f64> = tasks
            .filter_map(|task| {
                let schedstat = read_to_string(task.path().join("schedstat")).ok()?;
                Some((task.file_name(), runnable_seconds(&schedstat)?))
            })
            .collect();

        let used: BTreeSet<usize> =
            pids.iter().flat_map(|pid| cpus_in_use(thread_affinities(*pid))).collect();
        let mut cpus = CpuSnapshot::now()?.cpus;
        cpus.retain(|cpu, _| used.contains(cpu));
        (!threads.is_empty() && cpus.len() == used.len()).then_some(Self { threads, cpus })
    }

    /// The threads' runnable time since `start`, as a fraction of their CPUs' time. Threads also wait for each other
    /// in bursts, so the result is capped at the time in which the CPUs were not idle.
    pub(crate) fn share_since(&self, start: &Self) -> Option<f64> {
        let threads = self.threads.iter();
        let runnable: f64 =
            threads.map(|(id, seconds)| seconds - start.threads.get(id).copied().unwrap_or(0.0)).sum();

        let (mut all, mut idle) = (0.0_f64, 0.0_f64);
        for (cpu, after) in &self.cpus {
            let times = after.since(start.cpus.get(cpu)?)?;
            all += times.total();
            idle += times.idle;
        }
        (all > 0.0).then(|| runnable.min(all - idle) / all)
    }
}

/// Parses a thread's `schedstat`, which starts with its nanoseconds on a CPU and in a run queue.
fn runnable_seconds(schedstat: &str) -> Option<f64> {
    let mut fields = schedstat.split_ascii_whitespace().map_while(|field| field.parse::<f64>().ok());
    Some((fields.next()? + fields.next()?) / 1e9)
}

fn thread_affinities(pid: u32) -> Vec<Vec<usize>> {
    deploy::affinity::threads(pid).map(|id| load::cpus::cpus_of(Some(id))).collect()
}

/// Returns the number of CPUs on which these processes can work, or `None` without a process.
pub fn cpus_available(pids: &[u32]) -> Option<usize> {
    let cpus: BTreeSet<usize> = pids.iter().flat_map(|pid| cpus_in_use(thread_affinities(*pid))).collect();
    (!cpus.is_empty()).then_some(cpus.len())
}

/// Returns the CPUs of a process, given the affinity of each thread. If any threads are pinned, they do the work, and
/// the mostly idle helper threads are ignored.
pub(crate) fn cpus_in_use(mut affinities: Vec<Vec<usize>>) -> Vec<usize> {
    if affinities.iter().any(|cpus| cpus.len() == 1) {
        affinities.retain(|cpus| cpus.len() == 1);
    }
    affinities.concat()
}

/// Parses one CPU's line of `/proc/stat`. Guest time is already included in `user`.
pub(crate) fn cpu_line(line: &str) -> Option<(usize, CpuTimes)> {
    let (cpu, line) = line.strip_prefix("cpu")?.split_once(' ')?;
    let ticks: Vec<f64> = line.split_ascii_whitespace().map_while(|n| n.parse().ok()).collect();
    let &[user, nice, system, idle, iowait, irq, softirq, steal, ..] = &ticks[..] else { return None };
    let times = CpuTimes {
        busy: (user + nice + system + irq + softirq) / TICKS_PER_S,
        idle: (idle + iowait) / TICKS_PER_S,
        stolen: steal / TICKS_PER_S,
    };
    Some((cpu.parse().ok()?, times))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn look(stat: &str, own_seconds: f64) -> CpuSnapshot {
        CpuSnapshot { cpus: stat.lines().filter_map(cpu_line).collect(), own_seconds }
    }

    #[test]
    fn cpu_time_not_used_by_broker_or_generator_counts_as_others() {
        let start = look("cpu  9 9 9 9 9 9 9 9\ncpu0 100 0 100 1000 0 0 0 0 0 0\n", 1.0);
        let end = look("cpu0 500 0 300 1300 0 50 50 100 0 0\n", 4.0);
        // Of 11 s of CPU time, 1 s was stolen and 7 s were busy: 3 s in the generator and 2 s in the broker.
        let others = end.since(&start, 2.0).expect("time passed");
        assert!((others.steal - 1.0 / 11.0).abs() < 1e-9, "{others:?}");
        assert!((others.others - 2.0 / 11.0).abs() < 1e-9, "{others:?}");
        assert_eq!(start.since(&start, 0.0), None, "no time, no share");
        assert_eq!(cpu_line("cpu0 1 2 3"), None);
    }

    #[test]
    fn idle_cpus_do_not_dilute_interference_and_unused_cpus_do_not_add_to_it() {
        let stat = |cpus: std::ops::Range<usize>, ticks: &str| {
            cpus.map(|cpu| format!("cpu{cpu} {ticks}\n")).collect::<Vec<_>>().concat()
        };
        let end = look(&(stat(0..2, "50 0 0 0 0 0 0 50") + &stat(2..64, "0 0 0 100 0 0 0 0")), 0.0);
        for (used, steal, others) in [(0..2, 0.5, 0.5), (0..64, 0.5, 1.0 / 64.0), (2..64, 0.0, 0.0)] {
            let start = look(&stat(used, "0 0 0 0 0 0 0 0"), 0.0);
            assert_eq!(end.since(&start, 0.0), Some(CpuInterference { steal, others }));
        }
        assert_eq!(cpus_in_use(vec![vec![0, 1, 2, 3], vec![1], vec![3]]), [1, 3]);
        assert_eq!(cpus_in_use(vec![vec![0, 1]]), [0, 1]);
    }

    #[test]
    fn waiting_threads_count_as_runnable_up_to_the_busy_time_of_their_cpus() {
        let snapshot = |schedstat: &str, stat: &str| RunnableSnapshot {
            threads: BTreeMap::from(
                ["7", "8"].map(|id| (OsString::from(id), runnable_seconds(schedstat).unwrap())),
            ),
            cpus: look(stat, 0.0).cpus,
        };
        let start = snapshot("1000000000 0 1", "cpu0 0 0 0 0 0 0 0 0");

        for (schedstat, stat, expected) in [
            ("2500000000 3500000000 9", "cpu0 1000 0 0 0 0 0 0 0", 1.0),
            ("2500000000 3500000000 9", "cpu0 300 0 0 700 0 0 0 0", 0.3),
            ("1500000000 500000000 9", "cpu0 1000 0 0 0 0 0 0 0", 0.2),
        ] {
            let share = snapshot(schedstat, stat).share_since(&start).unwrap();
            assert!(f64::abs(share - expected) < 1e-9, "{share}, {expected}");
        }
    }
}
