//! The CPU time and memory of a process, from `/proc`.

/// Clock ticks per second in `/proc/stat` and `/proc/PID/stat`. The kernel ABI fixes this value.
pub(crate) const TICKS_PER_S: f64 = 100.0;

/// CPU and memory usage of a process, or the sum over several.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub struct ResourceUsage {
    /// User and system CPU time since the process started, in seconds.
    pub cpu_seconds: f64,
    /// Current resident memory in bytes. The kernel's peak value is not used, because it includes earlier benchmark
    /// runs against the same process.
    pub rss_bytes: u64,
}

impl ResourceUsage {
    /// Returns the usage of process `pid` so far, or zero if it does not exist.
    #[must_use]
    pub fn of(pid: u32) -> ResourceUsage {
        let read = |file| std::fs::read_to_string(format!("/proc/{pid}/{file}")).unwrap_or_default();
        usage(&read("stat"), &read("status"))
    }
}

impl std::iter::Sum for ResourceUsage {
    fn sum<I: Iterator<Item = ResourceUsage>>(all: I) -> ResourceUsage {
        all.fold(ResourceUsage::default(), |sum, usage| ResourceUsage {
            cpu_seconds: sum.cpu_seconds + usage.cpu_seconds,
            rss_bytes: sum.rss_bytes + usage.rss_bytes,
        })
    }
}

/// Parses the contents of `/proc/PID/stat` and `/proc/PID/status`. Missing values are zero.
pub(crate) fn usage(stat: &str, status: &str) -> ResourceUsage {
    // The process name may contain spaces and parentheses, so skip to the last `)`. Field 3 comes next.
    let fields = stat.rsplit_once(')').map(|(_, rest)| rest.split_ascii_whitespace()).into_iter().flatten();
    let ticks: f64 = fields.skip(11).take(2).filter_map(|t| t.parse::<f64>().ok()).sum();
    let resident_kib = status
        .lines()
        .find_map(|line| line.strip_prefix("VmRSS:"))
        .and_then(|rest| rest.split_ascii_whitespace().next()?.parse::<u64>().ok())
        .unwrap_or(0);
    ResourceUsage { cpu_seconds: ticks / TICKS_PER_S, rss_bytes: resident_kib.saturating_mul(1024) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resource_usage_is_parsed_from_proc_files() {
        let stat = "41 (ring) log) S 1 41 41 0 -1 4194560 900 0 0 0 250 150 0 0 20 0 3 0 77 1 2";
        let got = usage(stat, "Name:\tringlog\nVmHWM:\t   4096 kB\nVmRSS:\t 2048 kB\n");
        assert_eq!(got, ResourceUsage { cpu_seconds: 4.0, rss_bytes: 2 << 20 });
        assert_eq!(usage("", ""), ResourceUsage::default());
    }
}
