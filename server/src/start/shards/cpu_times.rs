//! Reads the CPU time of this process's threads, and the idle time of CPUs. A time that the kernel does not report is 0.

use std::fs;

use rustix::param::clock_ticks_per_second;
use rustix::process::Pid;

/// The seconds for which `thread` has run.
pub(super) fn running_s(thread: Pid) -> f64 {
    let stat = read_thread_file(thread, "stat");

    // The name in field 2 may contain spaces. Fields 14 and 15 are the user and the system time.
    stat.rsplit_once(')').map_or(0.0, |(_, rest)| sum_ticks(rest.split_ascii_whitespace().skip(11).take(2)))
}

/// The seconds for which `thread` has waited for a CPU.
pub(super) fn waiting_s(thread: Pid) -> f64 {
    let schedstat = read_thread_file(thread, "schedstat");
    schedstat.split(' ').nth(1).and_then(|nanos| nanos.parse().ok()).unwrap_or(0.0) / 1e9
}

/// The seconds for which `cpus` have had nothing to run, in total.
pub(super) fn idle_s(cpus: &[usize]) -> f64 {
    parse_idle_s(&fs::read_to_string("/proc/stat").unwrap_or_default(), cpus)
}

fn parse_idle_s(stat: &str, cpus: &[usize]) -> f64 {
    let idle_and_iowait = |line: &str| {
        let (cpu, times) = line.strip_prefix("cpu")?.split_once(' ')?;
        cpus.contains(&cpu.parse().ok()?).then(|| sum_ticks(times.split(' ').skip(3).take(2)))
    };
    stat.lines().filter_map(idle_and_iowait).sum()
}

fn read_thread_file(thread: Pid, name: &str) -> String {
    fs::read_to_string(format!("/proc/self/task/{}/{name}", thread.as_raw_nonzero())).unwrap_or_default()
}

fn sum_ticks<'a>(fields: impl Iterator<Item = &'a str>) -> f64 {
    fields.filter_map(|ticks| ticks.parse::<f64>().ok()).sum::<f64>() / clock_ticks_per_second() as f64
}

#[cfg(test)]
mod tests {
    use rustix::time::{ClockId, clock_gettime};

    use super::*;

    #[test]
    fn idle_time_covers_only_the_given_cpus() {
        let stat =
            "cpu  9 9 9 9000 900 9\ncpu0 1 2 3 400 50 6\ncpu1 1 2 3 7000 0 6\ncpu2 1 2 3 100 50 6\nintr 5";
        assert_eq!(parse_idle_s(stat, &[0, 2]), 6.0);
    }

    #[test]
    fn a_thread_that_computes_has_running_time() {
        while clock_gettime(ClockId::ThreadCPUTime).tv_nsec < 50_000_000 {}
        assert!(running_s(rustix::thread::gettid()) > 0.0);
    }
}
