//! Maps CPU numbers to physical cores and NUMA nodes. With simultaneous multithreading (SMT), several CPUs share one
//! core, and hosts differ in how they number them.

use std::collections::BTreeMap;
use std::fs;

use load::cpus::{listed, usable_cpus};

const CPU_DIR: &str = "/sys/devices/system/cpu";

/// In front of a value of `server.cores`, this leaves the number of shards to the broker.
pub const AUTO_PREFIX: &str = "auto:";

/// The physical core of each CPU. A core is identified by its lowest CPU number.
#[derive(Debug, Default)]
pub struct CpuTopology(pub BTreeMap<usize, usize>);

impl CpuTopology {
    /// Reads the topology of the online CPUs from sysfs.
    pub fn read() -> CpuTopology {
        let list = |file: &str| listed(&fs::read_to_string(format!("{CPU_DIR}/{file}")).unwrap_or_default());
        let entry = |cpu: u32| {
            let core = list(&format!("cpu{cpu}/topology/thread_siblings_list")).into_iter().min()?;
            Some((cpu as usize, core as usize))
        };
        CpuTopology(list("online").into_iter().filter_map(entry).collect())
    }

    /// Returns the physical core of `cpu`. A CPU with unknown siblings counts as a core of its own.
    pub fn core(&self, cpu: usize) -> usize {
        self.0.get(&cpu).copied().unwrap_or(cpu)
    }

    /// Counts the CPUs in `others` that are on the physical core of `cpu`.
    pub fn sharing(&self, cpu: usize, others: &[usize]) -> usize {
        let core = self.core(cpu);
        others.iter().filter(|other| self.core(**other) == core).count()
    }

    /// Divides a CPU list among `brokers` brokers, in whole physical cores if there are enough. Any other value, such
    /// as `all`, is left for each broker to interpret.
    pub fn divide(&self, list: &str, brokers: usize) -> Vec<String> {
        if let Some(list) = list.strip_prefix(AUTO_PREFIX) {
            return self.divide(list, brokers).iter().map(|part| format!("{AUTO_PREFIX}{part}")).collect();
        }
        if brokers == 1 || list.split(',').any(|item| listed(item).is_empty()) {
            return vec![list.to_string(); brokers];
        }
        let mut cpus = parse_cpus(list);
        cpus.sort_by_key(|cpu| self.core(*cpu));
        let mut units: Vec<&[usize]> = cpus.chunk_by(|a, b| self.core(*a) == self.core(*b)).collect();
        if units.len() < brokers {
            units = cpus.chunks(1).collect();
        }
        let part = |index: usize| {
            let [start, end] = [index, index + 1].map(|index| index * units.len() / brokers);
            let part = units[start..end.max(start + 1)].concat();
            part.iter().map(usize::to_string).collect::<Vec<_>>().join(",")
        };
        (0..brokers).map(part).collect()
    }
}

/// Returns the `server.cores` for CPUs that the benchmark picked. Unlike a user's list, they must not fix the number of
/// shards.
pub fn picked_cores(list: &str) -> String {
    format!("{AUTO_PREFIX}{list}")
}

/// Parses a CPU list such as `0,2-3` or `auto:0,2-3`.
pub fn parse_cpus(list: &str) -> Vec<usize> {
    listed(list.trim_start_matches(AUTO_PREFIX)).into_iter().map(|cpu| cpu as usize).collect()
}

/// Returns a usable CPU that is not in `taken`, on another physical core if possible.
pub fn separate_cpu(taken: &[usize]) -> Option<usize> {
    let topology = CpuTopology::read();
    usable_cpus()
        .into_iter()
        .filter(|cpu| !taken.contains(cpu))
        .min_by_key(|cpu| topology.sharing(*cpu, taken))
}

/// Returns the NUMA node of `cpu`, if the kernel reports one.
pub fn numa_node(cpu: usize) -> Option<usize> {
    let mut entries = fs::read_dir(format!("{CPU_DIR}/cpu{cpu}")).ok()?.flatten();
    entries.find_map(|entry| entry.file_name().to_str()?.strip_prefix("node")?.parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cpu_list_is_divided_in_whole_cores_where_possible() {
        let topology = CpuTopology((0..8).map(|cpu| (cpu, cpu % 4)).collect());
        assert_eq!(topology.divide("0-2,4-6", 3), ["0,4", "1,5", "2,6"]);
        assert_eq!(topology.divide("0-3", 3), ["0", "1", "2,3"]);
        assert_eq!(topology.divide("0,1,4", 3), ["0", "4", "1"]);
        assert_eq!(topology.divide("0-1", 3), ["0", "0", "1"]);
        assert_eq!(topology.divide("all", 2), ["all", "all"]);
        assert_eq!(topology.divide("0-7", 1), ["0-7"]);
        assert_eq!(topology.divide("auto:0-3", 2), ["auto:0,1", "auto:2,3"]);
    }

    #[test]
    fn picked_cpus_leave_the_shard_count_open() {
        assert_eq!(picked_cores("2-4"), "auto:2-4");
        assert_eq!(parse_cpus("auto:2-4"), [2, 3, 4]);
    }
}
