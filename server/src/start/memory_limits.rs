//! Finds every limit on the process's memory, and how much is still available under each.
//!
//! The kernel kills or throttles a process at the lowest of these limits, however much memory `/proc/meminfo` shows.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::Path;

use engine::memory::MemorySample;

use super::kernel_files::KernelFiles;
use crate::cgroup;

const NODES_DIR: &str = "/sys/devices/system/node";

/// A limit on the process's memory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MemoryLimit {
    /// The limit, or `u64::MAX` if not even the machine's memory is known.
    pub bytes: u64,
    /// What sets the limit, for display.
    pub source: &'static str,
}

/// Reads the current limits. Cgroups and cpusets can change while the broker runs.
#[derive(Clone, Debug)]
pub(super) struct MemoryLimits {
    /// `memory.limit_bytes`.
    configured: Option<u64>,
    /// The machine's NUMA nodes that have memory.
    nodes: Vec<u32>,
    /// The nodes to which the memory policy binds the process, if it does.
    policy_nodes: Vec<u32>,
}

impl MemoryLimits {
    pub(super) fn new(configured: Option<u64>) -> MemoryLimits {
        // Container runtimes deny `get_mempolicy`, but each line of this file shows the policy too.
        let maps = File::open("/proc/self/numa_maps").ok();
        let first_mapping = maps.and_then(|maps| BufReader::new(maps).lines().next()?.ok());
        MemoryLimits {
            configured,
            nodes: node_list(&read_file(&format!("{NODES_DIR}/has_memory")).unwrap_or_default()),
            policy_nodes: policy_nodes(&first_mapping.unwrap_or_default()),
        }
    }

    /// Returns the lowest limit.
    pub(super) fn lowest(&self) -> MemoryLimit {
        // A sandbox may show a cgroup's limit without the usage that a sample needs.
        let of_cgroup = cgroup::CgroupStats::read().memory_limit_bytes.map(|bytes| ("cgroup", bytes));
        let others =
            self.outside_cgroups(read_file).into_iter().map(|(source, sample)| (source, sample.total));
        let (source, bytes) =
            others.chain(of_cgroup).min_by_key(|(_, bytes)| *bytes).unwrap_or(("unknown", u64::MAX));
        MemoryLimit { bytes, source }
    }

    /// Returns one sample for each limit.
    pub(super) fn samples(&self, files: &KernelFiles) -> Vec<MemorySample> {
        let mut samples = cgroup::memory_samples(|path| files.read(path));
        let others = self.outside_cgroups(|path| files.read(Path::new(path)));
        samples.extend(others.into_iter().map(|(_, sample)| sample));

        files.close_unused();
        samples
    }

    fn outside_cgroups(&self, read: impl Fn(&str) -> Option<String>) -> Vec<(&'static str, MemorySample)> {
        let samples = [
            ("machine", machine_sample(&read)),
            ("NUMA binding", self.numa_sample(&read)),
            ("memory.limit_bytes", self.configured.map(|limit| process_sample(limit, &read))),
        ];
        samples.into_iter().filter_map(|(source, sample)| Some((source, sample?))).collect()
    }

    /// Adds up the nodes from which the process may allocate. Returns `None` if those are all nodes.
    fn numa_sample(&self, read: impl Fn(&str) -> Option<String>) -> Option<MemorySample> {
        if self.nodes.len() < 2 {
            return None;
        }
        let cpuset = node_list(field(&read("/proc/self/status")?, "Mems_allowed_list").unwrap_or_default());
        let mut allowed = self.nodes.clone();
        for binding in [&cpuset, &self.policy_nodes] {
            // The cpuset wins if it has moved away from all nodes of the policy.
            if allowed.iter().any(|node| binding.contains(node)) {
                allowed.retain(|node| binding.contains(node));
            }
        }
        if allowed == self.nodes {
            return None;
        }
        let mut sample = MemorySample { total: 0, available: 0 };
        for node in allowed {
            let meminfo = read(&format!("{NODES_DIR}/node{node}/meminfo"))?;
            let cached = sum(&meminfo, &["Active(file)", "Inactive(file)", "SReclaimable"]);
            let reclaimable = cached.saturating_sub(sum(&meminfo, &["Dirty", "Writeback"]));
            sample.total += bytes(&meminfo, "MemTotal")?;
            sample.available += bytes(&meminfo, "MemFree")? + reclaimable;
        }
        Some(sample)
    }
}

fn read_file(path: &str) -> Option<String> {
    cgroup::read_kernel_file(path)
}

fn machine_sample(read: impl Fn(&str) -> Option<String>) -> Option<MemorySample> {
    let meminfo = read("/proc/meminfo")?;
    let available = bytes(&meminfo, "MemAvailable").or_else(|| bytes(&meminfo, "MemFree"))?;
    Some(MemorySample { total: bytes(&meminfo, "MemTotal")?, available })
}

/// Compares `limit` with the process's own memory, without the file pages that the kernel can drop.
fn process_sample(limit: u64, read: impl Fn(&str) -> Option<String>) -> MemorySample {
    let status = read("/proc/self/status").unwrap_or_default();
    let used = sum(&status, &["VmRSS", "VmSwap", "VmPTE"]).saturating_sub(sum(&status, &["RssFile"]));
    MemorySample { total: limit, available: limit.saturating_sub(used) }
}

/// Returns the value of the line `NAME: VALUE`. In a node's file, the lines start with `Node N`.
fn field<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    let mut fields = text.lines().filter_map(|line| line.split_once(':'));
    fields.find(|(key, _)| key.rsplit(' ').next() == Some(name)).map(|(_, value)| value.trim())
}

fn bytes(text: &str, name: &str) -> Option<u64> {
    Some(field(text, name)?.strip_suffix(" kB")?.parse::<u64>().ok()? * 1024)
}

fn sum(text: &str, names: &[&str]) -> u64 {
    names.iter().filter_map(|name| bytes(text, name)).sum()
}

/// Parses a list such as `0-1,3`.
fn node_list(text: &str) -> Vec<u32> {
    let range = |part: &str| {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        Some(first.parse::<u32>().ok()?..=last.parse().ok()?)
    };
    text.trim().split(',').filter_map(range).flatten().collect()
}

/// Parses a line of `numa_maps`. Only `bind` is a limit, because the other policies fall back to any node.
fn policy_nodes(mapping: &str) -> Vec<u32> {
    let binding = mapping.split(' ').nth(1).and_then(|policy| policy.strip_prefix("bind")?.split_once(':'));
    binding.map(|(_, nodes)| node_list(nodes)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the total and available KiB of every limit but the machine's, which has four nodes of 1,000 KiB.
    fn samples(configured: Option<u64>, cpuset: &str, policy: &str) -> Vec<(u64, u64)> {
        let node = "Node 1 MemTotal:  1000 kB\nNode 1 MemFree:  100 kB\nNode 1 Active(file):  30 kB\n\
                    Node 1 Inactive(file):  40 kB\nNode 1 Dirty:  20 kB\nNode 1 WritebackTmp:  9 kB\n";
        let read = |path: &str| match path {
            "/proc/self/status" => {
                Some(format!("VmRSS:\t 300 kB\nRssFile:\t 50 kB\nMems_allowed_list:\t{cpuset}\n"))
            }
            _ => path.starts_with(NODES_DIR).then(|| node.to_owned()),
        };
        let policy_nodes = policy_nodes(&format!("5565 {policy} file=/bind:2 N0=2"));
        let found =
            MemoryLimits { configured, nodes: node_list("0-3\n"), policy_nodes }.outside_cgroups(read);
        found.iter().map(|(_, sample)| (sample.total / 1024, sample.available / 1024)).collect()
    }

    #[test]
    fn a_numa_binding_limits_memory_to_the_nodes_of_both_cpuset_and_policy() {
        for (cpuset, policy, nodes) in [
            ("3", "default", 1),
            ("0-1,3", "interleave:0", 3),
            ("0-3", "bind:1-2", 2),
            ("0-1", "bind=static:1-2", 1),
            ("0-1", "bind:3", 2),
            ("", "bind:3", 1),
        ] {
            assert_eq!(samples(None, cpuset, policy), [(1000 * nodes, 150 * nodes)], "{cpuset} {policy}");
        }
        for policy in ["default", "prefer:1", "prefer (many):1-2", "bind:0-3"] {
            assert_eq!(samples(None, "0-3", policy), [], "{policy}");
        }
    }

    #[test]
    fn a_configured_limit_counts_the_own_memory_and_never_raises_another_limit() {
        assert_eq!(samples(Some(400 * 1024), "0-3", "default"), [(400, 150)]);
        assert_eq!(samples(Some(200 * 1024), "0-3", "default"), [(200, 0)]);
        let lowest = |configured| MemoryLimits::new(configured).lowest();
        assert_eq!(lowest(Some(4096)), MemoryLimit { bytes: 4096, source: "memory.limit_bytes" });
        assert_eq!(lowest(Some(1 << 60)).source, lowest(None).source);
    }
}
