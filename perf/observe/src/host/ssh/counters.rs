//! Parses the kernel counters that `sample.sh` prints.

use std::collections::BTreeMap;

use crate::host::cpu::{CpuTimes, cpu_line};
use crate::host::process::{self, ResourceUsage};

/// `/proc/diskstats` counts in this unit regardless of a device's sector size.
const SECTOR_BYTES: f64 = 512.0;

/// A host's cumulative counters at one moment.
#[derive(Debug)]
pub(super) struct HostCounters {
    /// Rates use the host's own clock, so that network delay does not distort them.
    pub(super) uptime_s: f64,
    pub(super) cpus: BTreeMap<usize, CpuTimes>,
    pub(super) disks: BTreeMap<String, DiskCounters>,
    pub(super) interfaces: BTreeMap<String, InterfaceCounters>,
    pub(super) process: Option<ResourceUsage>,
}

#[derive(Debug)]
pub(super) struct DiskCounters {
    pub(super) device_number: u64,
    pub(super) requests: f64,
    pub(super) read_bytes: f64,
    pub(super) written_bytes: f64,
    pub(super) busy_s: f64,
}

#[derive(Debug)]
pub(super) struct InterfaceCounters {
    pub(super) received_bytes: f64,
    pub(super) sent_bytes: f64,
}

impl HostCounters {
    /// Returns `None` if the host has no Linux `/proc`.
    pub(super) fn parse(text: &str, pid: Option<u32>) -> Option<Self> {
        let process = pid.map(|pid| {
            let file =
                |name| lines_after(text, &format!("/proc/{pid}/{name}:")).collect::<Vec<_>>().join("\n");
            process::usage(&file("stat"), &file("status"))
        });
        let counters = Self {
            uptime_s: lines_after(text, "/proc/uptime:").next()?.split(' ').next()?.parse().ok()?,
            cpus: lines_after(text, "/proc/stat:").filter_map(cpu_line).collect(),
            disks: lines_after(text, "/proc/diskstats:").filter_map(disk_line).collect(),
            interfaces: lines_after(text, "/proc/net/dev:").filter_map(interface_line).collect(),
            // A process that has exited has no memory, even while it is a zombie.
            process: process.filter(|process| process.rss_bytes > 0),
        };
        (counters.uptime_s.is_finite() && !counters.cpus.is_empty()).then_some(counters)
    }
}

/// The rest of each line that starts with `prefix`.
pub(super) fn lines_after<'a>(text: &'a str, prefix: &'a str) -> impl Iterator<Item = &'a str> {
    text.lines().filter_map(move |line| line.strip_prefix(prefix))
}

fn disk_line(line: &str) -> Option<(String, DiskCounters)> {
    let fields: Vec<&str> = line.split_ascii_whitespace().collect();
    let &[major, minor, name, reads, _, read, _, writes, _, written, _, _, busy_ms, ..] = &fields[..] else {
        return None;
    };
    let counters = DiskCounters {
        device_number: rustix::fs::makedev(major.parse().ok()?, minor.parse().ok()?),
        requests: count(reads)? + count(writes)?,
        read_bytes: count(read)? * SECTOR_BYTES,
        written_bytes: count(written)? * SECTOR_BYTES,
        busy_s: count(busy_ms)? / 1e3,
    };
    Some((name.to_string(), counters))
}

fn interface_line(line: &str) -> Option<(String, InterfaceCounters)> {
    let (name, fields) = line.split_once(':')?;
    let field = |index| count(fields.split_ascii_whitespace().nth(index)?);
    Some((name.trim().to_string(), InterfaceCounters { received_bytes: field(0)?, sent_bytes: field(8)? }))
}

fn count(text: &str) -> Option<f64> {
    text.parse::<u64>().ok().map(|count| count as f64)
}
