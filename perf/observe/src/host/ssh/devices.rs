//! Selects the devices to count. The kernel counts the same bytes at every layer of a stack such as LVM on RAID on
//! partitions, or a VLAN on a bond, so only the lowest layer is used.

use std::collections::BTreeSet;

use super::counters::{HostCounters, lines_after};
use crate::host::cpu::cpus_in_use;

/// The devices that a host's figures cover.
#[derive(Debug, Default)]
pub(super) struct HostDevices {
    pub(super) disks: BTreeSet<String>,
    pub(super) interfaces: BTreeSet<String>,
    /// The CPUs of the broker's process, or all if it is unknown.
    pub(super) cpus_in_use: BTreeSet<usize>,
    /// Whether `disks` are those of the data directory, rather than all.
    pub(super) found_data_disks: bool,
}

impl HostDevices {
    /// Reads the first output of `sample.sh`, from which `counters` were parsed.
    pub(super) fn select(text: &str, counters: &HostCounters) -> Self {
        let number = lines_after(text, "data-device:").find_map(|number| number.parse().ok());
        let data = counters.disks.iter().find(|(_, disk)| Some(disk.device_number) == number);
        let mut disks = DeviceStack::parse(text, "/sys/block/");
        disks
            .layers
            .extend(counters.disks.keys().filter_map(|path| Some((nvme_namespace(path)?, path.clone()))));
        let tops = data.map_or_else(|| disks.hardware.clone(), |(name, _)| vec![name.clone()]);
        Self {
            disks: disks.lowest(tops).filter(|name| counters.disks.contains_key(name)).collect(),
            interfaces: interfaces(&DeviceStack::parse(text, "/sys/class/net/"), counters),
            cpus_in_use: process_cpus(text, counters),
            found_data_disks: data.is_some(),
        }
    }
}

/// How the block devices or the network interfaces are layered.
#[derive(Default)]
struct DeviceStack {
    hardware: Vec<String>,
    /// Pairs of a device and a device directly below it.
    layers: Vec<(String, String)>,
}

impl DeviceStack {
    fn parse(text: &str, directory: &str) -> Self {
        let mut stack = Self::default();
        for path in lines_after(text, directory) {
            match path.split('/').collect::<Vec<_>>()[..] {
                [name, "device"] => stack.hardware.push(name.into()),
                [upper, "slaves", lower] | [lower, upper, "partition"] => {
                    stack.layers.push((upper.into(), lower.into()));
                }
                [upper, link] => {
                    stack
                        .layers
                        .extend(link.strip_prefix("lower_").map(|lower| (upper.into(), lower.into())));
                }
                _ => {}
            }
        }
        stack
    }

    fn below(&self, name: &str) -> impl Iterator<Item = &String> {
        self.layers.iter().filter(move |(upper, _)| upper == name).map(|(_, lower)| lower)
    }

    /// The devices at the bottom of the given ones.
    fn lowest(&self, mut pending: Vec<String>) -> impl Iterator<Item = String> {
        let mut seen = BTreeSet::new();
        while let Some(name) = pending.pop() {
            if seen.insert(name.clone()) {
                pending.extend(self.below(&name).cloned());
            }
        }
        seen.into_iter().filter(|name| self.below(name).next().is_none())
    }
}

/// Maps an NVMe path such as `nvme0c1n2` to its namespace, `nvme0n2`, which does not list its paths in `slaves`.
fn nvme_namespace(path: &str) -> Option<String> {
    let (subsystem, rest) = path.strip_prefix("nvme")?.split_once('c')?;
    Some(format!("nvme{subsystem}n{}", rest.split_once('n')?.1))
}

fn interfaces(stack: &DeviceStack, counters: &HostCounters) -> BTreeSet<String> {
    let used = counters.interfaces.iter().filter(|(name, counts)| *name != "lo" && counts.sent_bytes > 0.0);
    let (mut hardware, mut others): (BTreeSet<_>, _) =
        used.map(|(name, _)| name.clone()).partition(|name| stack.hardware.contains(name));
    // With accelerated networking, a paravirtual adapter's counters include those of its virtual function.
    for function in stack.hardware.iter().flat_map(|adapter| stack.below(adapter)) {
        hardware.remove(function);
    }
    // A container has only virtual interfaces.
    others.retain(|name| stack.below(name).next().is_none());
    if hardware.is_empty() { others } else { hardware }
}

fn process_cpus(text: &str, counters: &HostCounters) -> BTreeSet<usize> {
    let online = || counters.cpus.keys().copied();
    let affinity = |list: &str| {
        let ranges = list.trim().split(',').filter_map(|range| {
            let (first, last) = range.split_once('-').unwrap_or((range, range));
            Some(first.parse::<usize>().ok()?..=last.parse().ok()?)
        });
        ranges.flat_map(|range| online().filter(move |cpu| range.contains(cpu))).collect()
    };
    let used = cpus_in_use(lines_after(text, "Cpus_allowed_list:").map(affinity).collect());
    if used.is_empty() { online().collect() } else { used.into_iter().collect() }
}
