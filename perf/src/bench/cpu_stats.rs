//! Measures CPU interference during a run: steal time, and CPU time used by other processes.

use std::fs::read_to_string;

use super::child::{ResourceUsage, TICKS_PER_S};

/// Cumulative CPU time of the whole machine and of this process.
#[derive(Debug, Clone, Copy)]
pub(super) struct CpuSnapshot {
    cpus: CpuTimes,
    own_seconds: f64,
}

/// The totals from the first line of `/proc/stat`, in seconds.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
struct CpuTimes {
    /// Time spent running user or kernel code.
    busy: f64,
    /// Idle time, including I/O wait.
    idle: f64,
    /// Steal time: a task was runnable, but the hypervisor gave the CPU to another machine.
    stolen: f64,
}

/// Fractions (0 to 1) of the total CPU time during the measurement.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct CpuInterference {
    /// Time taken by the hypervisor.
    pub(super) steal: f64,
    /// Time used by other programs and kernel threads, excluding the broker and the generator.
    pub(super) others: f64,
}

impl CpuSnapshot {
    /// Takes a snapshot. Returns `None` if `/proc/stat` cannot be read.
    pub(super) fn now() -> Option<CpuSnapshot> {
        let cpus = cpus(&read_to_string("/proc/stat").ok()?)?;
        Some(CpuSnapshot { cpus, own_seconds: ResourceUsage::of(std::process::id()).cpu_seconds })
    }

    /// Returns the interference since `start`. `broker_seconds` is the broker's CPU time in that period.
    pub(super) fn since(&self, start: &CpuSnapshot, broker_seconds: f64) -> Option<CpuInterference> {
        let since = |of: fn(&CpuTimes) -> f64| (of(&self.cpus) - of(&start.cpus)).max(0.0);
        let (busy, stolen) = (since(|c| c.busy), since(|c| c.stolen));
        let all = busy + stolen + since(|c| c.idle);
        let known = self.own_seconds - start.own_seconds + broker_seconds;
        (all > 0.0).then(|| CpuInterference { steal: stolen / all, others: ((busy - known) / all).max(0.0) })
    }
}

/// Parses the first line of `/proc/stat`. Guest time is already included in `user`.
fn cpus(stat: &str) -> Option<CpuTimes> {
    let line = stat.lines().next()?.strip_prefix("cpu ")?;
    let ticks: Vec<f64> = line.split_ascii_whitespace().map_while(|n| n.parse().ok()).collect();
    let &[user, nice, system, idle, iowait, irq, softirq, steal, ..] = &ticks[..] else { return None };
    Some(CpuTimes {
        busy: (user + nice + system + irq + softirq) / TICKS_PER_S,
        idle: (idle + iowait) / TICKS_PER_S,
        stolen: steal / TICKS_PER_S,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn look(stat: &str, own_seconds: f64) -> CpuSnapshot {
        CpuSnapshot { cpus: cpus(stat).expect("a line"), own_seconds }
    }

    #[test]
    fn cpu_time_not_used_by_broker_or_generator_counts_as_others() {
        let start = look("cpu  100 0 100 1000 0 0 0 0 0 0\ncpu0 1 2 3\n", 1.0);
        let end = look("cpu  500 0 300 1300 0 50 50 100 0 0\n", 4.0);
        // Of 11 s of CPU time, 1 s was stolen and 7 s were busy: 3 s in the generator and 2 s in the broker.
        let others = end.since(&start, 2.0).expect("time passed");
        assert!((others.steal - 1.0 / 11.0).abs() < 1e-9, "{others:?}");
        assert!((others.others - 2.0 / 11.0).abs() < 1e-9, "{others:?}");
        assert_eq!(start.since(&start, 0.0), None, "no time, no share");
        assert_eq!(cpus("cpu  1 2 3\n"), None);
    }
}
